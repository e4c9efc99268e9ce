"""The rules of folders: removal, renaming and expiry.

Names are flat, so whatever concerns a whole folder is done in steps of at most STEP names.  The tables record where the
next step begins, and any leader goes on from there (dfs.metaserver.background.folders).
"""

from __future__ import annotations

from attrs import evolve

from dfs.metaserver.apply import files, quota
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import ContinueRename, ExpireFiles, SetExpiry
from dfs.metaserver.apply.quoting import quoted
from dfs.metaserver.apply.uploads import named_file
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.folders import MAX_RENAMES, STEP, expiry_time, is_expired
from dfs.metaserver.tables.records import ExpiryRecord, RenameRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, Busy, DFSError, FileNotFound, FolderNotEmpty, PreconditionFailed
from dfs.protocol.messages import Done, Expiry, FolderRename, RemoveFolder, RenameFolder
from dfs.protocol.values import check_name


def _check_folder(folder: str) -> None:
    check_name(folder)
    if not folder.endswith("/"):
        raise BadRequest(f"the name of a folder ends in /, and {quoted(folder)} does not")


def _has_content(state: Transaction, folder: str) -> bool:
    """Whether it holds more than its marker.  A file that has the marker's name and holds bytes counts as content."""
    return any(name != folder or named_file(state, name)[1].size for name in state.names(folder, "", 2))


def remove(state: Transaction, command: RemoveFolder) -> Done:
    folder = command.folder
    _check_folder(folder)
    if not state.names(folder, "", 1):
        raise FileNotFound(f"there is no folder named {quoted(folder)}")
    if _has_content(state, folder):
        raise FolderNotEmpty(f"{quoted(folder)} is not empty", hint="`dfs rm --recursive` deletes it with its files")
    files.remove(state, folder, None)
    return Done()


# ---- renaming


def _overlap(one: str, other: str) -> bool:
    return one.startswith(other) or other.startswith(one)


def rename(state: Transaction, command: RenameFolder) -> FolderRename:
    """Begin it and take the first step, which is the only one for a small folder."""
    folder, target = command.folder, command.target
    _check_folder(folder)
    _check_folder(target)
    if _overlap(folder, target):
        raise BadRequest(
            f"of {quoted(folder)} and {quoted(target)} one lies below the other", hint="rename by way of a third name"
        )
    numbers = [number for (number,) in state.keys(schema.RENAMES, MAX_RENAMES)]
    renames = {number: each for number in numbers if (each := state.get(schema.RENAMES, number))}
    running = [each for each in renames.values() if each.progress.number]
    if command.exclusive and (_has_content(state, target) or any(each.target.startswith(target) for each in running)):
        raise FolderNotEmpty(f"{quoted(target)} is not empty", hint="choose another name")
    for each in running:
        if (each.folder, each.target, each.replace) == (folder, target, command.replace):
            return each.progress  # the command was typed again
        if any(_overlap(ours, theirs) for ours in (folder, target) for theirs in (each.folder, each.target)):
            raise Busy("another rename is moving files of these folders", hint="try again when it is over")
    if len(running) == MAX_RENAMES:
        raise Busy(f"{MAX_RENAMES} folders are being renamed", hint="try again when one is over")
    if not state.names(folder, "", 1):
        raise FileNotFound(f"there is no folder named {quoted(folder)}")
    record = _step(state, RenameRecord(folder, target, command.replace, "", FolderRename(state.index, 0, 0, 0)))
    if record.progress.number:
        if len(renames) == MAX_RENAMES:
            state.put(schema.RENAMES, min(number for number, each in renames.items() if not each.progress.number), None)
        number = max(renames, default=0) + 1
        record = evolve(record, progress=evolve(record.progress, number=number))
        state.put(schema.RENAMES, number, record)
    return record.progress


def continue_rename(state: Transaction, command: ContinueRename) -> Done:
    record = state.get(schema.RENAMES, command.number)
    if record is not None and record.progress.number:
        state.put(schema.RENAMES, command.number, _step(state, record))
    return Done()


def _step(state: Transaction, record: RenameRecord) -> RenameRecord:
    """A file stays where it is if its new name is taken or too long, or if it does not fit the quota."""
    names = state.names(record.folder, record.after, STEP + 1)
    moved, size, left = record.progress.moved, record.progress.bytes, record.progress.left
    for name in names[:STEP]:
        target = record.target + name.removeprefix(record.folder)
        state.begin(state.index)
        try:
            is_marker = target.endswith("/") and state.name(target) and not named_file(state, target)[1].size
            size += files.move(state, name, target, record.replace or bool(is_marker)).size
            moved += 1
        except DFSError:
            state.roll_back()
            left += 1
    if len(names) <= STEP:
        return evolve(record, after="", progress=FolderRename(0, moved, size, left))
    return evolve(record, after=names[STEP - 1], progress=FolderRename(record.progress.number, moved, size, left))


# ---- expiry


def set_expiry(state: Transaction, command: SetExpiry) -> Done:
    folder = command.folder
    _check_folder(folder)
    quota.check_top(folder)
    for rule in command.expiry.rules:
        if not rule.prefix.startswith(folder):
            raise BadRequest(f"a rule for {quoted(rule.prefix)} does not belong to {quoted(folder)}")
    record = state.get(schema.EXPIRY, folder)
    if command.former not in (None, record.expiry if record else Expiry(())):
        raise PreconditionFailed(f"somebody else changed the rules of {quoted(folder)}", hint="try again")
    record = ExpiryRecord(command.expiry, command.wall_ms, state.head.time_ms, due_ms=0)
    state.put(schema.EXPIRY, folder, record if command.expiry.rules else None)
    return Done()


def expire(state: Transaction, command: ExpireFiles) -> Changed:
    """Each file is judged again, since it or the rules may have changed after the leader looked."""
    record = state.get(schema.EXPIRY, command.folder)
    if record is None:
        return Changed(0)
    now_ms = expiry_time(record, command.wall_ms, state.head.time_ms)
    due_ms = state.head.time_ms + command.rest_ms if command.rules == record.expiry else record.due_ms
    reached_ms = max(now_ms, record.wall_ms)  # a clock that is behind does not hold up later leaders
    state.put(schema.EXPIRY, command.folder, ExpiryRecord(record.expiry, reached_ms, state.head.time_ms, due_ms))
    count = 0
    for file_id in command.files:
        file = state.file(file_id)
        if file is not None and not file.ends_ms and is_expired(record.expiry, file, now_ms):
            files.remove(state, file.name, None)
            count += 1
    return Changed(count)
