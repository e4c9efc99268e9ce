"""Reads of mirrors.  Their lag follows from the feed, so it is known even while no process runs them."""

from __future__ import annotations

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import FolderRecord
from dfs.protocol.messages.mirrors import MAX_MIRRORS, RESTORED, Mirror, MirrorLag


def list_mirrors(store: IKeyValueStore, wall_ms: int) -> list[MirrorLag]:
    """All mirrors by name, with their lag at this wall time."""
    found = [(mirror, _oldest_change_ms(store, mirror)) for _, mirror in schema.MIRRORS.page(store, MAX_MIRRORS)]
    return [MirrorLag(mirror, None if at_ms is None else max(0, wall_ms - at_ms)) for mirror, at_ms in found]


def _oldest_change_ms(store: IKeyValueStore, mirror: Mirror) -> int | None:
    """Where the feed does not reach back to the position, the time of the position stands for it."""
    folder = mirror.folder
    if mirror.doubted == RESTORED:
        return mirror.position_ms
    if not mirror.position or mirror.position < (schema.FOLDERS.get(store, folder) or FolderRecord()).feed_from:
        return mirror.position_ms
    rows = schema.FEED.page(store, 1, folder + "\0", start=(folder, mirror.position + 1))
    return rows[0][1].wall_ms if rows else None
