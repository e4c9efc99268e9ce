"""The rules that mark files for a redundancy check, so that the leader rarely needs a walk (a full scan) over all files
(doc/adr/walks.md).

A command that may leave a file different from its folder's policy *marks* the file.  The mark stays until a leader has
found nothing left to do, so the next leader reads only the marks.  A change of a policy asks for a walk, which marks
the files that differ and keeps its position in the tables.
"""

from attrs import evolve

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import KeepPlace, MarkFiles, UnmarkFiles
from dfs.metaserver.tables.clock import DAY_MS
from dfs.metaserver.tables.records import Check, FileRecord, MarkRecord, Stage, Walker, WalkRecord
from dfs.metaserver.tables.schema import FOLLOWED, MARKS, USAGE, WALKS
from dfs.metaserver.tables.transaction import FileMoved, FileStored, Transaction
from dfs.metaserver.tables.walks import conversions_walk
from dfs.protocol.levels import LEVEL_6
from dfs.protocol.redundancy import follows_policy
from dfs.protocol.values import PIECE

# ---- marks


def mark(state: Transaction, check: Check, file_id: int, is_recounting: bool = False) -> None:
    if not state.has_level(LEVEL_6):
        return
    if (former := state.get(MARKS, check, file_id)) is None:
        file = state.file(file_id) if check is Check.SCHEME else None
        former = MarkRecord(0, file.size if file and file.count else 0)
        state.head.marked_bytes += former.size
    state.put(MARKS, check, file_id, MarkRecord(state.index, former.size, is_recounting or former.is_recounting))


def mark_files(state: Transaction, command: MarkFiles) -> Changed:
    for file_id in command.files:
        mark(state, Check.SCHEME, file_id)
    return Changed(len(command.files))


def unmark_files(state: Transaction, command: UnmarkFiles) -> Changed:
    """Remove the marks that the leader has dealt with.  A file that was marked again since keeps its mark."""
    count = 0
    for each in command.marks:
        record = state.get(MARKS, each.check, each.file_id)
        if record is not None and record.index == each.index:
            state.put(MARKS, each.check, each.file_id, None)
            state.head.marked_bytes -= record.size
            count += 1
    return Changed(count)


def stored(state: Transaction, file_id: int, file: FileRecord, has_new_chunks: bool = False) -> None:
    """Mark a file that was just uploaded or named, if it may differ from its folder's redundancy policy.  Its writer
    may have followed a former policy, or none.
    """
    policy = state.folder(file.name).settings.policy or state.default_policy()
    if policy is None or not follows_policy(file.replication, file.spec):
        return
    is_right = file.replication == policy.scheme.written_copies
    if is_right and has_new_chunks and file.size > PIECE:
        chunk = state.chunk(file_id, 0) if file.count == 1 else None
        is_right = chunk is not None and chunk.scheme == (policy.scheme if policy.scheme.is_coded else None)
    if not is_right:
        mark(state, Check.SCHEME, file_id)
        state.notify(FileStored(file_id))


def moved(state: Transaction, file_id: int) -> None:
    """Mark a file whose bytes may have to follow the redundancy policies of other folders than before."""
    mark(state, Check.SHARING, file_id)
    if (file := state.file(file_id)) is not None and not file.extents:
        mark(state, Check.SCHEME, file_id)
    state.notify(FileMoved(file_id))


def is_moving(state: Transaction, file_id: int | None) -> bool:
    """Whether a file is marked because its bytes may not follow its folder's policy yet.  A file that is composed from
    it is then marked too.
    """
    return file_id is not None and state.has(MARKS, Check.SHARING, file_id)


# ---- walks


def policy_changed(state: Transaction, folder: str) -> None:
    """Restart the scan for files to convert, because a folder's redundancy policy has changed.  If the folder is empty
    nobody has to wait for the scan: only shared bytes can be affected.
    """
    if (former := conversions_walk(state)) is None:
        return
    is_routine = bool(folder) and not state.has(USAGE, folder)
    if former.stage is not Stage.RESTING:
        folder = folder if folder == former.folder else ""
        is_routine = is_routine and former.is_routine
    walk = WalkRecord(state.index, former.due_ms, Stage.TRACING, b"", is_routine, folder)
    state.put(WALKS, Walker.CONVERSIONS, walk)


def sharing_changed(state: Transaction, content: int) -> None:
    """Bring the next scan forward to within a day, because content that follows several folders has lost a file and may
    be safer than needed.  No table says which files still show it.
    """
    if (followed := state.get(FOLLOWED, content)) is None or len(followed.folders) < 2:
        return
    walk = conversions_walk(state)
    due_ms = state.head.time_ms + DAY_MS
    if walk is not None and due_ms < walk.due_ms:
        state.put(WALKS, Walker.CONVERSIONS, evolve(walk, due_ms=due_ms))


def save_position(state: Transaction, command: KeepPlace) -> Changed:
    """Save how far one of the leader's scans has come.  Returns Changed(0) if it was restarted meanwhile.  A due time
    that was brought forward stays.
    """
    former = state.get(WALKS, command.walker) or WalkRecord()
    walk = command.walk
    if former.asked != walk.asked:
        return Changed(0)
    if former.due_ms > state.head.time_ms:
        walk = evolve(walk, due_ms=min(walk.due_ms, former.due_ms))
    state.put(WALKS, command.walker, walk)
    return Changed(1)
