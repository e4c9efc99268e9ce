"""Retention of files that have lost their name, as versions, in the trash or for a folder's history.  Only this module
ends such a file (doc/adr/history.md).

It has one holder at a time.  They are tried in this order, and when one lets go :func:`_with_next_holder` tries the
next:

1. *version*: it is an S3 version.  Only its erasure ends that, which a lock forbids.
2. *trash*: for the cluster's trash time.  Only a lack of free space or the owner's limit ends this early.
3. *window*: it lost its name within the folder's window.
4. *snapshot*: it had its name at the moment of a snapshot.

A file that ends raises its folder's floor to its ``until``.  So every moment from the floor on is exact.

A fleeting draft (dfs.metaserver.apply.files.drafts) is in the trash only for the grace of open readers, and no window
holds it.  When it ends, the state before it takes over its span, so the floor stays where it is.

Tables that came from a backup do not know which files were restored since.  So what had no name in the backup is
*spared*: when its holder lets go, it waits in the trash until a person empties that.  The same holds after
a fork for what had no name when the branches parted, because the branch that was given up may have restored it.
"""

from bisect import bisect_left

from dfs.codec.record import evolve
from dfs.metaserver.apply import walks
from dfs.metaserver.apply.commands import EndExtents
from dfs.metaserver.apply.files import extents, quota
from dfs.metaserver.apply.files.uploads import new_id
from dfs.metaserver.tables.records import (
    HELD,
    NEVER,
    UNENDING_MS,
    FileRecord,
    FileState,
    Holder,
    NumberRecord,
    VersionRecord,
)
from dfs.metaserver.tables.schema import (
    FORMER,
    IN_SNAPSHOT,
    IN_WINDOW,
    LINEAGE,
    NULL_VERSIONS,
    REBUILD,
    TRASHED_DRAFTS,
    VERSIONS,
    WAITING,
)
from dfs.metaserver.tables.table import MARK
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest
from dfs.protocol.levels import LEVEL_5, SPARING_LEVEL
from dfs.protocol.messages.folders import top_folder

MAX_SHOWN_BYTES = (1 << 63) - 1
"""Bytes of all files.  Copies cost no space, so their sum could outgrow its field: no entry may do that."""

MAX_CHAIN = 64  # stand-ins that are purged together with their file


def check_countable(state: Transaction, size: int) -> None:
    """Raises BadRequest if a new file that shares ``size`` bytes would overflow the byte counters."""
    if state.head.file_bytes + state.head.waiting_bytes + state.head.held_bytes + size > MAX_SHOWN_BYTES:
        raise BadRequest("the files would show more bytes than can be counted", hint="delete some copies")


def keep(state: Transaction, file_id: int, file: FileRecord, is_version: bool, is_spared: bool = False) -> None:
    """Hand a file that has just lost its name to its first holder: a version, the trash, the window or a snapshot.  If
    none holds it, it ends.
    """
    file = _with_next_holder(state, _closed(state, file), is_version, wants_trash=True)
    _store_or_end(state, file_id, _spared(file) if is_spared and not is_version else file)


def let_go(state: Transaction, file_id: int, file: FileRecord) -> None:
    """Release a file from its holder, and pass it to the next one or end it.  An erased version goes to the trash,
    where it can be seen like any deleted file.
    """
    _hold(state, file_id, file, -1)
    was_version = file.past.holder is Holder.VERSION
    if was_version:
        file = evolve(file, history=evolve(file.past, is_stand_in=False))
    passed_on = _with_next_holder(state, file, False, was_version)
    if passed_on.state is FileState.LIVE and file.past.holder in (Holder.WINDOW, Holder.SNAPSHOT):
        if _was_nameless_in_backup(state, file):
            passed_on = _spared(file)
    is_ending = passed_on.state is FileState.LIVE
    if is_ending and file.past.holder is not Holder.TRASH and was_nameless_at_fork(state, file):
        passed_on = _spared(file)
    _store_or_end(state, file_id, passed_on)
    if passed_on.state is FileState.HELD and file.state is FileState.TRASHED and file.past.is_stand_in:
        walks.moved(state, file_id)  # in the trash it may have been too fleeting for its bytes to follow it


def _was_nameless_in_backup(state: Transaction, file: FileRecord) -> bool:
    rebuild = state.get(REBUILD)
    return rebuild is not None and file.past.until <= rebuild.stamp


def outlives_trash(state: Transaction, file: FileRecord) -> bool:
    """Whether a file would be kept if it were purged from the trash now."""
    passed_on = _with_next_holder(state, file, is_version=False, wants_trash=False)
    return passed_on.state is not FileState.LIVE or was_nameless_at_fork(state, file)


def was_nameless_at_fork(state: Transaction, file: FileRecord) -> bool:
    """Whether a branch that the owner has given up may have restored this file.  A stand-in does not count, as in
    :func:`spare_in_trash`.
    """
    record = state.get(LINEAGE)
    spared_until = record.spared_until if record else 0
    return bool(spared_until) and file.past.until <= spared_until and not file.past.is_stand_in


def spare_in_trash(state: Transaction, file_id: int) -> None:
    """Keep a file in the trash until a person purges it.  This skips a stand-in, the record that a rename leaves in the
    history: the renamed file has the same bytes, and is kept for longer.
    """
    file = state.file(file_id)
    if file is not None and not file.past.is_stand_in:
        _hold(state, file_id, file, -1)
        _store_or_end(state, file_id, _spared(file))


def _spared(file: FileRecord) -> FileRecord:
    history = file.history and evolve(file.past, holder=Holder.TRASH, snapshot=0, is_stand_in=False, is_fleeting=False)
    return evolve(file, ends_ms=UNENDING_MS, history=history)


def purge_early(state: Transaction, file_id: int, file: FileRecord) -> None:
    """Purge a file from the trash early, along with its stand-ins there, which hold the same bytes."""
    let_go(state, file_id, file)
    for _ in range(MAX_CHAIN):
        stand_in_id = file.past.stand_in
        stand_in = state.file(stand_in_id) if stand_in_id else None
        if stand_in is None or not stand_in.past.is_stand_in:
            return
        if stand_in.state is FileState.TRASHED:
            let_go(state, stand_in_id, stand_in)
        file = stand_in


def leave_stand_in(state: Transaction, file_id: int, file: FileRecord, is_version: bool) -> int:
    """Store a file's old state under a new id, a stand-in, because the file keeps its own id through a rename or
    restore.  Returns the new id, or 0 if the history does not need the old state.
    """
    if file.state is FileState.LIVE:
        file = _with_next_holder(state, _closed(state, file), is_version, wants_trash=True)
    else:
        _hold(state, file_id, file, -1)
        # A spared file that is restored leaves an ordinary stand-in, or that would hold its bytes for good.
        was_spared = file.ends_ms == UNENDING_MS and state.has_level(SPARING_LEVEL)
        if was_spared or (file.past.holder is Holder.VERSION and not is_version):
            file = _with_next_holder(state, file, False, wants_trash=True)
    if not file.past.until:
        return 0  # it lost its name before there were stamps
    if file.state is FileState.LIVE:
        _forget(state, file)
        return 0

    check_countable(state, 2 * file.size)
    digest = file.past.origin_digest or file.digest
    if file.extents:
        extents.hold(state, file.extents, 1)
    else:
        file = extents.composed(state, file, extents.rows_of(state, file_id, file, 0, file.size))
    history = evolve(file.past, origin=file.past.origin or file_id, origin_digest=digest, is_stand_in=True)
    stand_in = new_id(state)
    _store_or_end(state, stand_in, evolve(file, epoch=1, history=history))
    walks.stored(state, stand_in, file)
    return stand_in


def window_start(state: Transaction, name: str) -> int:
    """The stamp at which the history window of a name's top folder begins: it holds the files that lost their name
    later.  NEVER if the folder has no window.
    """
    if not (window_ms := state.history(name).window_ms):
        return NEVER
    return max(state.folder(name).dropped_before, (state.head.time_ms - window_ms) * 1000)


def leaves_window_ms(state: Transaction, folder: str, stamp: int) -> int:
    """The first cluster time at which :func:`window_start` is not below this stamp."""
    window_ms = state.history(folder).window_ms
    if not window_ms or stamp <= state.folder(folder).dropped_before:
        return 0
    return -(-stamp // 1000) + window_ms


def note_gap(state: Transaction, name: str, until: int) -> None:
    """Record that the history of the name's folder is incomplete before the stamp ``until``."""
    folder = top_folder(name)
    usage = quota.usage(state, folder)
    state.head.highest_floor = max(state.head.highest_floor, until)
    quota.put_usage(state, folder, evolve(usage, floor=max(usage.floor, until)))


def _closed(state: Transaction, file: FileRecord) -> FileRecord:
    return evolve(file, history=evolve(file.past, until=state.stamp())) if state.has_level(LEVEL_5) else file


def _with_next_holder(state: Transaction, file: FileRecord, is_version: bool, wants_trash: bool) -> FileRecord:
    """The file's record with the next holder that wants it, or with ``ends_ms`` 0 if none does."""
    holder = Holder.TRASH
    snapshot = 0
    ends_ms = HELD
    record = state.folder(file.name)
    until = file.past.until
    later = bisect_left(record.snapshots, file.since)  # the first snapshot since it got its name
    if is_version:
        holder = Holder.VERSION
    elif wants_trash and state.head.keep_ms:
        keep_ms = min(state.head.keep_ms, state.head.grace_ms) if file.past.is_fleeting else state.head.keep_ms
        ends_ms = min(state.head.time_ms + keep_ms, HELD - 1)
    elif until > window_start(state, file.name) and not file.past.is_fleeting:
        holder = Holder.WINDOW
    elif later < len(record.snapshots) and record.snapshots[later] < until:
        holder = Holder.SNAPSHOT
        snapshot = record.snapshots[later]
    else:
        ends_ms = 0
    return evolve(file, ends_ms=ends_ms, history=file.history and evolve(file.past, holder=holder, snapshot=snapshot))


def _store_or_end(state: Transaction, file_id: int, file: FileRecord) -> None:
    """Store a file under the holder that its record names, or end it if nothing holds it."""
    if file.state is FileState.LIVE:
        _forget(state, file)
        extents.release(state, file_id, file)
        if file.past.origin and state.extent_list(file.extents).rows == 1:  # spares each rename a later log entry
            extents.end(state, EndExtents(file.extents))
        return
    state.put_file(file_id, file)
    if file.past.until:
        state.put(FORMER, file.name, file.past.until, NumberRecord(file_id))
    _hold(state, file_id, file, 1)


def _forget(state: Transaction, file: FileRecord) -> None:
    if file.past.until:
        state.put(FORMER, file.name, file.past.until, None)
        if not (file.past.is_fleeting and _pass_on_span(state, file)):
            note_gap(state, file.name, file.past.until)


def _pass_on_span(state: Transaction, draft: FileRecord) -> bool:
    """Give the span of a fleeting draft that ends to the state before it.  Returns False if that is gone, or if it may
    have to be spared, which depends on its ``until``.
    """
    file_id = state.number(FORMER, draft.name, draft.since)
    file = state.file(file_id) if file_id else None
    if not file_id or file is None or _was_nameless_in_backup(state, file) or was_nameless_at_fork(state, file):
        return False

    until = draft.past.until
    longer = evolve(file, history=evolve(file.past, until=until))
    if file.state is FileState.TRASHED and file.ends_ms != UNENDING_MS and not file.past.is_fleeting:
        longer = evolve(longer, ends_ms=min(file.ends_ms + until // 1000 - draft.since // 1000, HELD - 1))
    _index(state, file_id, file, -1)
    _index(state, file_id, longer, 1)
    state.put(FORMER, file.name, draft.since, None)
    state.put(FORMER, file.name, until, NumberRecord(file_id))
    state.put_file(file_id, longer)
    return True


def _index(state: Transaction, file_id: int, file: FileRecord, step: int) -> None:
    """Add a file to the index of the trash, the window or its snapshot, or with ``step`` -1 remove it."""
    history = file.past
    mark = MARK if step > 0 else None
    if history.holder is Holder.TRASH:
        state.put(WAITING, file.ends_ms, file_id, mark)
        if file.is_draft and file.ends_ms != UNENDING_MS:
            state.put(TRASHED_DRAFTS, file.ends_ms, file_id, mark)
    elif history.holder is Holder.WINDOW:
        state.put(IN_WINDOW, top_folder(file.name), history.until, file_id, mark)
    elif history.holder is Holder.SNAPSHOT:
        state.put(IN_SNAPSHOT, top_folder(file.name), history.snapshot, file_id, mark)


def _hold(state: Transaction, file_id: int, file: FileRecord, step: int) -> None:
    """Add a file to its holder's index and to the usage counters, or with ``step`` -1 remove it from them."""
    head = state.head
    history = file.past
    folder = top_folder(file.name)
    size = step * file.size

    _index(state, file_id, file, step)
    if history.holder is Holder.VERSION:
        row = VersionRecord(history.version_id, file_id, file.last_change_ms)
        put_version(state, file.name, file.order, row, step, file.size)
    elif history.holder is Holder.TRASH:
        if history.until:
            quota.count_past(state, folder, trashed=step, trashed_bytes=size if file.is_listed else 0)
    else:
        quota.count_past(state, folder, held=step, held_bytes=size)

    if history.holder is Holder.TRASH and file.is_listed:
        head.waiting += step
        head.waiting_bytes += size
    else:
        head.stand_ins += step if history.holder is Holder.TRASH else 0
        head.held_bytes += size


def put_version(state: Transaction, name: str, order: int, row: VersionRecord, step: int, size: int = 0) -> None:
    """Add the row of an older version or of a delete marker, or with ``step`` -1 remove it."""
    state.put(VERSIONS, name, NEVER - order, row if step > 0 else None)
    if not row.version_id:
        state.put(NULL_VERSIONS, name, NumberRecord(order) if step > 0 else None)
    quota.count_past(state, top_folder(name), versions=step, version_bytes=step * size)
