"""The rules of renaming files and folders.

Names are flat, so a folder is renamed in steps of at most NAMES_PER_ENTRY names.  The tables record where the next step
begins, and any leader goes on from there (dfs.metaserver.background.folders).
"""

from attrs import evolve

from dfs.metaserver.apply.commands import ContinueRename
from dfs.metaserver.apply.files import names, quota, settings
from dfs.metaserver.apply.files.folders import check_folder, has_content
from dfs.metaserver.apply.files.uploads import named_file
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.folders import MAX_RENAMES, NAMES_PER_ENTRY
from dfs.metaserver.tables.queries import describe
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import RenameRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, Busy, DFSError, FileExists, FileNotFound, FolderNotEmpty
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.messages import Done
from dfs.protocol.messages.audit import AuditedName, Effect
from dfs.protocol.messages.files import FileInfo, RenameFile
from dfs.protocol.messages.folders import FolderRename, RenameFolder, top_folder
from dfs.protocol.messages.public import check_protection_stays
from dfs.protocol.values import check_name


def rename_file(state: Transaction, command: RenameFile) -> FileInfo:
    return _move(state, command.name, command.target, command.replace)


def _move(state: Transaction, name: str, target: str, replace: bool, checks_quota: bool = True) -> FileInfo:
    """Rename a file atomically: it is never seen under both names, or under neither."""
    check_name(name)  # first, as ever: refusals are remembered, and all members give the same
    check_name(target)
    file_id, file = named_file(state, name)
    if target == name:
        return describe(file_id, file)
    if state.name(target) is not None and not replace:
        raise FileExists(
            f"there is a file named {quoted(target)} already", hint="choose another name, or replace it with --force"
        )
    checks_quota &= top_folder(name) != top_folder(target)
    return describe(file_id, names.relink(state, file_id, file, evolve(file, name=target), checks_quota))


def _overlap(one: str, other: str) -> bool:
    return one.startswith(other) or other.startswith(one)


def rename_folder(state: Transaction, command: RenameFolder) -> FolderRename:
    """Begin a folder rename and take its first step, which for a small folder is the only one."""
    folder = command.folder
    target = command.target
    check_folder(folder)
    check_folder(target)
    if _overlap(folder, target):
        raise BadRequest(
            f"of {quoted(folder)} and {quoted(target)} one lies below the other", hint="rename by way of a third name"
        )

    numbers = [number for (number,) in state.keys(schema.RENAMES, MAX_RENAMES)]
    renames = {number: each for number in numbers if (each := state.get(schema.RENAMES, number))}
    running = [each for each in renames.values() if each.progress.number]
    if command.exclusive and (has_content(state, target) or any(each.target.startswith(target) for each in running)):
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

    # A target that holds nothing takes over the settings of the folder.
    is_empty = not has_content(state, target)
    is_empty &= not quota.has_versions(state, target) or state.folder(target).is_removed
    has_own_quota = is_empty and not command.leaves_settings and settings.copy(state, folder, target)
    if state.has_level(LEVEL_11):
        _leave_public_access(state, command)

    progress = FolderRename(state.index, 0, 0, 0)
    record = RenameRecord(folder, target, command.replace, "", progress, has_own_quota, state.audit_fields)
    record = _step(state, record)
    if not record.progress.number:  # the first step was the last
        return record.progress

    if len(renames) == MAX_RENAMES:
        oldest_finished = min(number for number, each in renames.items() if not each.progress.number)
        state.put(schema.RENAMES, oldest_finished, None)
    number = max(renames, default=0) + 1
    record = evolve(record, progress=evolve(record.progress, number=number))
    state.put(schema.RENAMES, number, record)
    return record.progress


def _leave_public_access(state: Transaction, command: RenameFolder) -> None:
    """End the public access of a folder whose rename begins, so that nothing new under its old name is public.  Raises
    Forbidden for a bucket that would lose a protection.
    """
    folder = command.folder
    if folder == top_folder(folder):  # its public access ends with its other settings
        of_target = state.folder(command.target).settings.public
        check_protection_stays(folder, state.folder(folder).settings.public, of_target)
    else:
        settings.end_public_access(state, folder)
    if command.exclusive:  # as in rename(2), the folder replaces an empty target
        settings.end_public_access(state, command.target)


def continue_rename(state: Transaction, command: ContinueRename) -> Done:
    record = state.get(schema.RENAMES, command.number)
    if record is not None and record.progress.number:
        state.audit_fields = record.audit_fields
        state.put(schema.RENAMES, command.number, _step(state, record))
    return Done()


def _step(state: Transaction, record: RenameRecord) -> RenameRecord:
    """
    Move the next files of a folder rename.  A file stays where it is if its new name is taken or too long, or if it
    does not fit the quota.
    """
    step = state.names(record.folder, record.after, NAMES_PER_ENTRY + 1)
    moved = record.progress.moved
    size = record.progress.bytes
    left = record.progress.left
    for name in step[:NAMES_PER_ENTRY]:
        target = record.target + name.removeprefix(record.folder)
        state.begin(state.index)
        try:
            is_marker = target.endswith("/") and state.name(target) and not named_file(state, target)[1].size
            size += _move(state, name, target, record.replace or bool(is_marker), not record.has_own_quota).size
            state.audited.append(AuditedName(Effect.RENAMED, name, target=target))
            moved += 1
        except DFSError:
            state.roll_back()
            left += 1

    if len(step) <= NAMES_PER_ENTRY:
        settings.end_if_empty(state, record.folder)
        return evolve(record, after="", progress=FolderRename(0, moved, size, left))
    return evolve(
        record, after=step[NAMES_PER_ENTRY - 1], progress=FolderRename(record.progress.number, moved, size, left)
    )
