"""Reads of bucket notifications.  How far a target is behind follows from the feeds, also while no gateway runs."""

from collections.abc import Iterable
from typing import NamedTuple

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.touched import TouchedFolders
from dfs.protocol.messages.events import MAX_SUBSCRIBED, Skipped, Subscriptions


class Progress(NamedTuple):
    """How far a target has got in the feed of a folder.

    :ivar waiting: the stamp of the oldest change that it has not got, or None.  The folder's removal counts as one.
    :ivar missed_ms: see FeedPosition, which has ``skipped`` too.
    """

    folder: str
    target: str
    waiting: int | None
    missed_ms: int
    skipped: Skipped | None


def of_folder(store: IKeyValueStore, folder: str) -> Subscriptions:
    return schema.SUBSCRIPTIONS.get(store, folder) or Subscriptions()


class KnownProgress:
    """Caches how far each notification target has got in each folder, and reads again only the folders that have
    changed.

    It is no part of the replicated state.  Only the tables' thread uses it.
    """

    def __init__(self) -> None:
        self._touched = TouchedFolders((schema.SUBSCRIPTIONS, schema.FEED))
        self._by_folder: dict[str, list[Progress]] = {}

    def note(self, keys: Iterable[bytes]) -> None:
        """Note the folders to read again, from the keys that a batch has changed."""
        self._touched.note(keys)

    def read(self, store: IKeyValueStore) -> list[Progress]:
        """The progress of every notification target, in every folder whose rules name it."""
        touched = self._touched.take()
        if touched is None or len(touched) > MAX_SUBSCRIBED:
            self._by_folder = {}
            records = list(schema.SUBSCRIPTIONS.page(store, MAX_SUBSCRIBED))
        else:
            records = [(folder, of_folder(store, folder)) for folder in sorted(touched)]

        for folder, record in records:
            if record.positions:
                self._by_folder[folder] = _progress(store, folder, record)
            else:
                self._by_folder.pop(folder, None)
        return [each for folder in sorted(self._by_folder) for each in self._by_folder[folder]]


def _progress(store: IKeyValueStore, folder: str, record: Subscriptions) -> list[Progress]:
    found = []
    for position in record.positions:
        rows = schema.FEED.page(store, 1, folder + "\0", start=(folder, position.stamp + 1))
        stamps = [each.until for each in record.rules if each.until and each.rule.target == position.target]
        stamps += [change.stamp for _, change in rows]
        waiting = min(stamps, default=None)
        found.append(Progress(folder, position.target, waiting, position.missed_ms, position.skipped))
    return found
