"""Reads of mirrors.  Their lag follows from the feed, so it is known even while no process runs them."""

from __future__ import annotations

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import clock, queries, schema
from dfs.metaserver.tables.records import FolderRecord
from dfs.protocol.messages.mirrors import MAX_MIRRORS, RESTORED, Mirror, MirrorLag


def list_mirrors(store: IKeyValueStore, wall_ms: int, time_ms: int = 0) -> list[MirrorLag]:
    """All mirrors by name, with their lag at this wall time.  A wrong clock cannot make it less than the cluster has
    run since.

    :param time_ms: cluster time, if it is later than that of the tables.
    """
    head = queries.head(store)

    def lag_ms(mirror: Mirror) -> int | None:
        if head is None or (change := _oldest_change(store, mirror)) is None:
            return None
        stamp, at_ms = change
        return max(0, wall_ms - at_ms, clock.age_ms(stamp, max(time_ms, head.time_ms)))

    return [MirrorLag(mirror, lag_ms(mirror)) for _, mirror in schema.MIRRORS.page(store, MAX_MIRRORS)]


def _oldest_change(store: IKeyValueStore, mirror: Mirror) -> tuple[int, int] | None:
    """
    The stamp and wall time of the oldest change that a mirror has not copied.  Where the feed does not reach back to
    the position, the position stands for it.
    """
    folder = mirror.folder
    feed_from = (schema.FOLDERS.get(store, folder) or FolderRecord()).feed_from
    if mirror.doubted == RESTORED or not mirror.position or mirror.position < feed_from:
        return mirror.position or mirror.added, mirror.position_ms
    rows = schema.FEED.page(store, 1, folder + "\0", start=(folder, mirror.position + 1))
    return (rows[0][1].stamp, rows[0][1].wall_ms) if rows else None
