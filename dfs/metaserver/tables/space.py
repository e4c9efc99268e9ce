"""Queries for the space that is used by other things than named files: trash, history and unfinished uploads.  Each
call reads one bounded page.
"""

from dfs.codec.record import record
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import clock, schema, stored_bytes
from dfs.metaserver.tables.records import FolderRecord, MultipartRecord, StoredBytes, UploadRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages.history import Snapshot
from dfs.protocol.redundancy import DEFAULT_COPIES, Scheme
from dfs.protocol.values import Lock

PAGE_ROWS = 256


@record
class MirrorHold:
    """A mirror whose snapshot is older than a change of the folder, and so may keep files that have lost their name.

    :ivar is_stuck: it fails or is far behind, so it will not let go of them soon.
    """

    name: str
    is_stuck: bool


@record
class FolderPast:
    """The space that a top folder's trash, versions and snapshots use, and what may prevent freeing it.

    :ivar has_history: a window, or a snapshot that is no mirror's, may take over what leaves the trash.
    :ivar has_locked_snapshots, may_lock_versions: then nobody can promise to free what these hold.
    :ivar mirrors: the one with the oldest snapshot comes first.
    """

    folder: str
    stored: StoredBytes
    has_history: bool
    has_locked_snapshots: bool
    may_lock_versions: bool
    mirrors: tuple[MirrorHold, ...]

    @property
    def frees_trash(self) -> bool:
        """Whether files that leave the trash soon give their space back."""
        return not self.has_history and not any(each.is_stuck for each in self.mirrors)


def folder_pasts(store: IKeyValueStore, start: str, time_ms: int) -> tuple[list[FolderPast], str | None]:
    """A page of the history usage of folders from ``start`` on, and the folder at which the next page begins."""
    rows = schema.USAGE.page(store, PAGE_ROWS + 1, start=(start,))
    found = [_past(store, folder, time_ms) for folder, usage in rows[:PAGE_ROWS] if usage.past is not None]
    return found, rows[PAGE_ROWS][0] if len(rows) > PAGE_ROWS else None


def _past(store: IKeyValueStore, folder: str, time_ms: int) -> FolderPast:
    record = schema.FOLDERS.get(store, folder) or FolderRecord()
    rows = schema.SNAPSHOTS.page(store, len(record.snapshots), folder + "\0") if record.snapshots else []
    snapshots = [row.snapshot for _, row in rows]
    own = [each for each in snapshots if not each.mirror]

    holds: dict[str, MirrorHold] = {}
    for each in snapshots:
        if each.mirror and each.mirror not in holds and (hold := _hold(store, folder, record, each, time_ms)):
            holds[each.mirror] = hold

    return FolderPast(
        folder,
        stored_bytes.of_folder(store, folder),
        has_history=bool(own or Transaction.for_reading(store).history(folder).window_ms),
        has_locked_snapshots=any(each.lock not in (None, Lock()) for each in own),
        may_lock_versions=record.settings.locking is not None,
        mirrors=tuple(holds.values()),
    )


def _hold(
    store: IKeyValueStore, folder: str, record: FolderRecord, snapshot: Snapshot, time_ms: int
) -> MirrorHold | None:
    """What a mirror's snapshot may keep.  None if the folder has not changed since it was taken."""
    changed_at = snapshot.stamp  # at the earliest, if the feed does not reach back
    if snapshot.stamp >= record.feed_from:
        rows = schema.FEED.page(store, 1, folder + "\0", start=(folder, snapshot.stamp + 1))
        if not rows:
            return None
        changed_at = rows[0][1].stamp
    mirror = schema.MIRRORS.get(store, snapshot.mirror)
    assert mirror is not None
    is_late = clock.age_ms(changed_at, time_ms) > mirror.alarm_ms
    return MirrorHold(mirror.name, is_late or schema.MIRROR_FAILURES.get(store, mirror.name) is not None)


def trashed_bytes(store: IKeyValueStore, folder: str) -> int:
    """The stored bytes that only the trash of a top folder holds."""
    return stored_bytes.of_folder(store, folder).trash


def uploads(store: IKeyValueStore, start: int) -> list[tuple[int, UploadRecord]]:
    """A page of the unfinished uploads, from the file id ``start`` on."""
    return schema.UPLOADS.page(store, PAGE_ROWS, start=(start,))


def open_multiparts(store: IKeyValueStore, start: int) -> tuple[list[tuple[int, MultipartRecord]], int | None]:
    """A page of the open multipart uploads from the id ``start`` on, and where the next page begins."""
    rows = schema.MULTIPARTS.page(store, PAGE_ROWS + 1, start=(start,))
    found = [(upload_id, record) for upload_id, record in rows[:PAGE_ROWS] if record.is_open]
    return found, rows[PAGE_ROWS][0] if len(rows) > PAGE_ROWS else None


def parts_length(store: IKeyValueStore, upload_id: int, start: int) -> tuple[int, int | None]:
    """The bytes that were sent for some parts of a multipart upload from the number ``start`` on, and where the next
    page begins.  A part that was copied from a file takes no space.
    """
    rows = schema.PARTS.page(store, PAGE_ROWS + 1, upload_id, start=(upload_id, start))
    sent = sum(part.length for _, part in rows[:PAGE_ROWS] if part.version == part.content)
    return sent, rows[PAGE_ROWS][0] if len(rows) > PAGE_ROWS else None


def scheme_for(store: IKeyValueStore, name: str) -> Scheme:
    """The scheme of a name's top folder, or else the cluster's default."""
    state = Transaction.for_reading(store)
    policy = state.folder(name).settings.policy or state.folder("").settings.policy
    return policy.scheme if policy else Scheme.copies(DEFAULT_COPIES)
