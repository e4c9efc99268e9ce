"""Reads of bucket notifications.  How far a target is behind follows from the feeds, also while no gateway runs."""

from __future__ import annotations

from typing import NamedTuple

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import schema
from dfs.protocol.messages.events import MAX_SUBSCRIBED, Subscriptions


class Progress(NamedTuple):
    """How far a target has got in the feed of a folder.

    :ivar waiting: the stamp of the oldest change that it has not got, or None.  The folder's removal counts as one.
    :ivar missed_ms: see FeedPosition.
    """

    folder: str
    target: str
    waiting: int | None
    missed_ms: int


def of_folder(store: IKeyValueStore, folder: str) -> Subscriptions:
    return schema.SUBSCRIPTIONS.get(store, folder) or Subscriptions()


def progress(store: IKeyValueStore) -> list[Progress]:
    """That of every target in every folder whose rules name it."""
    found = []
    for folder, record in schema.SUBSCRIPTIONS.page(store, MAX_SUBSCRIBED):
        for position in record.positions:
            rows = schema.FEED.page(store, 1, folder + "\0", start=(folder, position.stamp + 1))
            stamps = [each.until for each in record.rules if each.until and each.rule.target == position.target]
            stamps += [change.stamp for _, change in rows]
            found.append(Progress(folder, position.target, min(stamps, default=None), position.missed_ms))
    return found
