"""Queries for the space that is used by other things than named files: trash, history and unfinished uploads.  Each
call reads one bounded page.
"""

from __future__ import annotations

from dfs.codec.record import record
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import FolderRecord, UploadRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages.folders import PastUsage
from dfs.protocol.redundancy import DEFAULT_COPIES, Scheme
from dfs.protocol.values import Lock

PAGE_ROWS = 256


@record
class FolderPast:
    """The space that a top folder's trash, versions and snapshots use, and what may prevent freeing it.

    :ivar outlives_trash: a window or a snapshot may take over what leaves the trash.
    :ivar has_locked_snapshots, may_lock_versions: then nobody can promise to free what these hold.
    """

    folder: str
    usage: PastUsage
    outlives_trash: bool
    has_locked_snapshots: bool
    may_lock_versions: bool


def folder_pasts(store: IKeyValueStore, start: str) -> tuple[list[FolderPast], str | None]:
    """A page of the history usage of folders from ``start`` on, and the folder at which the next page begins."""
    rows = schema.USAGE.page(store, PAGE_ROWS + 1, start=(start,))
    found = []
    for folder, usage in rows[:PAGE_ROWS]:
        if usage.past is not None:
            record = schema.FOLDERS.get(store, folder) or FolderRecord()
            outlives = bool(record.snapshots or record.settings.history.window_ms)
            is_locked = bool(record.snapshots) and _has_locked_snapshot(store, folder, len(record.snapshots))
            found.append(FolderPast(folder, usage.past, outlives, is_locked, record.settings.locking is not None))
    return found, rows[PAGE_ROWS][0] if len(rows) > PAGE_ROWS else None


def _has_locked_snapshot(store: IKeyValueStore, folder: str, count: int) -> bool:
    snapshots = (row.snapshot for _, row in schema.SNAPSHOTS.page(store, count, folder + "\0"))
    return any(each.mirror or each.lock not in (None, Lock()) for each in snapshots)


def uploads(store: IKeyValueStore, start: int) -> list[tuple[int, UploadRecord]]:
    """A page of the unfinished uploads, from the file id ``start`` on."""
    return schema.UPLOADS.page(store, PAGE_ROWS, start=(start,))


def open_multiparts(store: IKeyValueStore, start: int) -> tuple[list[tuple[int, int]], int | None]:
    """A page of the open multipart uploads from the id ``start`` on, each as its id and the cluster time of its last
    use.  Also returns where the next page begins.
    """
    rows = schema.MULTIPARTS.page(store, PAGE_ROWS + 1, start=(start,))
    found = [(upload_id, record.active_ms) for upload_id, record in rows[:PAGE_ROWS] if record.is_open]
    return found, rows[PAGE_ROWS][0] if len(rows) > PAGE_ROWS else None


def parts_length(store: IKeyValueStore, upload_id: int, start: int) -> tuple[int, int | None]:
    """The bytes of some parts of a multipart upload from the number ``start`` on, and where the next page begins."""
    rows = schema.PARTS.page(store, PAGE_ROWS + 1, upload_id, start=(upload_id, start))
    return sum(part.length for _, part in rows[:PAGE_ROWS]), rows[PAGE_ROWS][0] if len(rows) > PAGE_ROWS else None


def scheme_for(store: IKeyValueStore, name: str) -> Scheme:
    """The scheme of a name's top folder, or else the cluster's default."""
    state = Transaction.for_reading(store)
    policy = state.folder(name).settings.policy or state.folder("").settings.policy
    return policy.scheme if policy else Scheme.copies(DEFAULT_COPIES)
