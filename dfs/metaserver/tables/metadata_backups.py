"""Reads which backups of the metadata exist, and decides when the next one is due."""

from attrs import define

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.overlay import Overlay
from dfs.metaserver.tables.records import (
    ExpiryRecord,
    FileRecord,
    FileState,
    FolderRecord,
    Head,
    LineageRecord,
    Standing,
)
from dfs.protocol.messages import Backups, KeepBackup
from dfs.protocol.values import FileId
from dfs.raft.survivor import epoch_of
from dfs.runtime.rest import rest_after

MAX_ROWS = 256
HOUR_MS = 3_600_000
HOURLY_LENGTH = 100 << 20
"""Tables that are n times as long are backed up every n hours, and at least daily, unless the backup has to rest."""
URGENT_SPEEDUP = 60
MIN_READ_RATE = 400
"""Bytes a millisecond: a page for each seek.  If a backup seems to have been slower, the wall clock has jumped."""

_OF_RIGHTS = (schema.USERS.letter, schema.NAMED_POLICIES.letter, schema.GROUPS.letter)
_SEEN_BY_USERS = frozenset(
    table.letter
    for table in (
        schema.NAMES, schema.USAGE, schema.FOLDERS, schema.VERSIONS, schema.SNAPSHOTS, schema.ACCESS,
        schema.NOTIFY_TARGETS, schema.SUBSCRIPTIONS, schema.ENDED_TOKENS,
    )
)  # fmt: skip
_WATCHED = _SEEN_BY_USERS | {schema.FILES.letter, schema.EXPIRY.letter}


@define
class Changes:
    """Tracks the last log index that changed something which a restore from a backup would miss.  It is not part of the
    replicated state, so a member that starts assumes a change.

    :ivar urgent: the same for users, and for the redundancy of folders.  Restored tables would let a revoked key in,
        and take copies away that were added since.
    :ivar policies: the same for the redundancy alone.
    """

    index: int
    urgent: int = 0
    policies: int = 0

    def note(self, index: int, overlay: Overlay, keys: dict[bytes, bytes | None]) -> None:
        """Update the indexes for a batch that ends at ``index`` and has changed these keys."""
        for key in keys:
            letter = key[:1]
            if letter == schema.FOLDERS.letter and _has_new_policy(overlay, key):
                self.index = self.urgent = self.policies = index
            elif letter in _OF_RIGHTS:
                self.index = self.urgent = index
            elif self.index != index and letter in _WATCHED and (letter in _SEEN_BY_USERS or _is_change(overlay, key)):
                self.index = index


def _has_new_policy(overlay: Overlay, key: bytes) -> bool:
    raw = overlay.originals[key]
    after = overlay.read(schema.FOLDERS, *schema.FOLDERS.parse(key)) or FolderRecord()
    return after.settings.policy != (schema.FOLDERS.codec.decode(raw) if raw else FolderRecord()).settings.policy


def _is_change(overlay: Overlay, key: bytes) -> bool:
    """Whether a changed file or expiry record is something that a backup would miss.  A lock or a tag changes only the
    file's record.  An expiry record counts only if its rules differ, because each check rewrites it.
    """
    record = overlay.changes.get(key)
    if key[:1] == schema.EXPIRY.letter:
        raw = overlay.originals[key]
        former = schema.EXPIRY.codec.decode(raw).expiry if raw else None
        return not isinstance(record, ExpiryRecord) or record.expiry != former
    return isinstance(record, FileRecord) and record.state is not FileState.CONTENT


def lost(store: IKeyValueStore) -> tuple[FileId, ...]:
    """The ids of the backups that cannot be read without dead disks.  One that a rebuild has found is left out, because
    it is recorded at no node until the inventories have come.
    """

    def is_there(nodes: tuple[int, ...]) -> bool:
        return any((node := queries.node(store, each)) and node.standing != Standing.DEAD for each in nodes)

    def is_readable(file_id: int, index: int) -> bool:
        chunk = queries.chunk(store, file_id, index)
        if chunk is None or chunk.scheme is None:
            return chunk is not None and is_there(chunk.nodes)
        shards = queries.shards(store, file_id, index, chunk.scheme)
        return sum(is_there(shard.nodes) for shard in shards) >= chunk.scheme.data

    return tuple(
        FileId(file_id)
        for file_id, row in schema.BACKUPS.page(store, MAX_ROWS)
        if row.checked
        and not all(is_readable(file_id, index) for index in range(queries.readable_file(store, file_id).count))
    )


def newest_index(store: IKeyValueStore) -> int:
    """The last entry of the log that the newest checked backup covers, or 0."""
    checked = [row.checked for _, row in schema.BACKUPS.page(store, MAX_ROWS) if row.checked]
    return checked[-1].moment.index if checked else 0


def _took_ms(backup: KeepBackup, file: FileRecord) -> int:
    """How long a backup read the tables: its file was committed at the end of that."""
    return max(0, min(file.created_ms - backup.moment.wall_ms, backup.length // MIN_READ_RATE))


def _has_changed(store: IKeyValueStore, head: Head) -> bool:
    """Whether anything has changed in the present epoch.  A disk that is recovered elsewhere only to be read should
    return without a backup that its cluster does not know.
    """
    runs = (schema.LINEAGE.get(store) or LineageRecord()).runs
    return any(epoch_of(run.term) == epoch_of(head.term) and run.changes < head.changes for run in runs)


def describe(
    store: IKeyValueStore,
    changes: Changes,
    wall_ms: int,
    key_number: int,
    time_ms: int = 0,
    reach: tuple[int, int] = (0, 0),
) -> Backups:
    """Describe the metadata backups, and say whether a new one is due.  The first backup is due once the cluster holds
    a chunk, and has run for an hour or was rebuilt.  One is also due within a minute if another was lost, since that
    ends the lost one, at the first change after a recovery, or if the log has grown long.  A log that does not reach
    back to the newest backup counts as a change.  Only the replacement of a backup that is lost, or whose key is, does
    not wait for the rest that a routine job owes.

    :param key_number: of the cluster's present key.  A backup is of no use once its key is retired.
    :param time_ms: cluster time, if it is later than that of the tables.
    :param reach: see RaftNode.reach.
    """
    head = queries.head(store)
    rows = schema.BACKUPS.page(store, MAX_ROWS)
    assert head is not None
    time_ms = max(time_ms, head.time_ms)

    files = {file_id: queries.readable_file(store, file_id) for file_id, _ in rows}
    has_files = head.chunks > sum(file.count for file in files.values())
    count = sum(row.counts for _, row in rows)
    checked = [row.checked for _, row in rows if row.checked]
    outrun, stale = reach
    rebuild = schema.REBUILD.get(store)

    if not checked:
        is_time = time_ms >= HOUR_MS or rebuild is not None
        is_needed = has_files or outrun > 0
        is_due = stale > 0 or (is_time and is_needed)
        return Backups(count, None, 0, False, is_due, has_files)

    newest = checked[-1]
    moment = newest.moment
    must_replace = moment.key_number != key_number or bool(lost(store))
    is_before_recovery = rebuild is not None and newest.file_id <= rebuild.file_id  # no log goes on from it
    is_urgent = changes.urgent > moment.index or must_replace or (is_before_recovery and _has_changed(store, head))
    is_current = changes.index <= moment.index and not is_urgent
    is_urgent |= moment.index <= stale

    hours = min(24, max(1, newest.length / HOURLY_LENGTH))
    interval = HOUR_MS * hours / (URGENT_SPEEDUP if is_urgent else 1)
    if not must_replace:
        took_ms = _took_ms(newest, files[newest.file_id])
        interval = max(interval, took_ms + rest_after(took_ms))
    is_outdated = not is_current or moment.index <= max(reach)
    is_due = is_outdated and time_ms - moment.time_ms >= interval
    return Backups(count, max(0, wall_ms - moment.wall_ms), files[newest.file_id].size, is_current, is_due, has_files)
