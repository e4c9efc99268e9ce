"""The rules of renaming files and folders.

Names are flat, so a folder is renamed in steps of at most NAMES_PER_ENTRY names.  The tables record where the next step
begins, and any leader goes on from there (dfs.metaserver.background.folders).

A rename to an empty target is *whole*.  Its first steps only check that every name can move, and a refusal changes
nothing.  While its names move, readers wait (dfs.metaserver.tables.moving).  Any other rename merges two folders file
by file, and leaves behind what cannot move.
"""

from contextlib import nullcontext

from attrs import evolve

from dfs.metaserver.apply.answers import encode_answer
from dfs.metaserver.apply.commands import ContinueRename
from dfs.metaserver.apply.files import folder_times, names, quota, settings, versions
from dfs.metaserver.apply.files.folders import check_folder, has_content
from dfs.metaserver.apply.files.uploads import named_file
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.folders import MAX_RENAMES, NAMES_PER_ENTRY
from dfs.metaserver.tables.queries import describe
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import RenameCheck, RenameRecord
from dfs.metaserver.tables.table import MARK
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, Busy, DFSError, FileExists, FileNotFound, FolderNotEmpty, QuotaExceeded
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.messages import Done
from dfs.protocol.messages.audit import AuditedName, Effect
from dfs.protocol.messages.files import FileInfo, RenameFile
from dfs.protocol.messages.folders import FolderRename, RenameFolder, top_folder
from dfs.protocol.messages.public import check_protection_stays
from dfs.protocol.values import MAX_NAME, check_name

KEYS_PER_ENTRY = 4096  # names that one log entry checks if it need not read their files


def rename_file(state: Transaction, command: RenameFile) -> FileInfo:
    return _move(state, command.name, command.target, command.replace)


def _move(
    state: Transaction, name: str, target: str, replace: bool, checks_quota: bool = True, fits: bool = False
) -> FileInfo:
    """Rename a file atomically: it is never seen under both names, or under neither.

    :param fits: the quota was checked for the whole folder.
    """
    check_name(name)  # first, as ever: refusals are remembered, and all members give the same
    check_name(target)
    file_id, file = named_file(state, name)
    if target == name:
        return describe(file_id, file)
    if state.name(target) is not None and not replace:
        raise FileExists(
            f"there is a file named {quoted(target)} already", hint="choose another name, or replace it with --force"
        )
    checks_quota &= top_folder(name) != top_folder(target) and not fits
    return describe(file_id, names.relink(state, file_id, file, evolve(file, name=target), checks_quota, fits))


def _overlap(one: str, other: str) -> bool:
    return one.startswith(other) or other.startswith(one)


def _renames(state: Transaction) -> dict[int, RenameRecord]:
    numbers = [number for (number,) in state.keys(schema.RENAMES, MAX_RENAMES)]
    return {number: each for number in numbers if (each := state.get(schema.RENAMES, number))}


def _put(state: Transaction, number: int, record: RenameRecord) -> None:
    state.put(schema.RENAMES, number, record)
    if record.is_moving_whole:
        state.put(schema.MOVING, MARK)
    elif record.is_whole and not any(each.is_moving_whole for each in _renames(state).values()):
        state.put(schema.MOVING, None)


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

    renames = _renames(state)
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

    progress = FolderRename(state.index, 0, 0, 0)
    record = RenameRecord(folder, target, command.replace, "", progress, audit_fields=state.audit_fields)
    check = RenameCheck(command.exclusive, command.leaves_settings)
    if state.has_level(LEVEL_11) and not has_content(state, target):
        record = _check_step(state, evolve(record, is_whole=True), check)
    else:
        record = _begin_moving(state, record, check)
    if not record.progress.number:  # the first step was the last
        return record.progress

    if len(renames) == MAX_RENAMES:
        oldest_finished = min(number for number, each in renames.items() if not each.progress.number)
        state.put(schema.RENAMES, oldest_finished, None)
    number = max(renames, default=0) + 1
    record = evolve(record, progress=evolve(record.progress, number=number))
    _put(state, number, record)
    return record.progress


def _takes_settings(state: Transaction, target: str, check: RenameCheck) -> bool:
    """Whether a target holds nothing, and so takes over the settings of the folder."""
    has_versions = quota.has_versions(state, target) and not state.folder(target).is_removed
    return not (has_content(state, target) or has_versions or check.leaves_settings)


def _check_step(state: Transaction, record: RenameRecord, check: RenameCheck) -> RenameRecord:
    """Check the next names of a whole rename, and after the last begin to move them.  Raises BadRequest, QuotaExceeded,
    FolderNotEmpty and Forbidden before it has moved any.
    """
    folder = record.folder
    target = record.target
    growth = len(target.encode()) - len(folder.encode())
    changes_bucket = top_folder(folder) != top_folder(target)
    has_quota = quota.usage(state, top_folder(target)).quota is not None
    counts_bytes = has_quota and (changes_bucket or bool(versions.mode(state, folder)))
    limit = NAMES_PER_ENTRY if counts_bytes else KEYS_PER_ENTRY
    step = state.names(folder, record.after, limit + 1) if counts_bytes or growth > 0 else []

    needed = check.needed
    for name in step[:limit]:
        if len(name.encode()) + growth > MAX_NAME:
            raise BadRequest(f"the new name of {quoted(name)} would be too long", hint="choose a shorter name")
        if counts_bytes:
            file = named_file(state, name)[1]
            needed += file.size if changes_bucket or versions.outlives(state, file) else 0
    if needed and not quota.fits(state, target, needed):
        raise QuotaExceeded(
            f"the files of {quoted(folder)} do not fit the quota of {quoted(top_folder(target))}, so none was moved",
            hint="delete files there, or raise the quota with `dfs quota set`",
        )
    if len(step) > limit:
        return evolve(record, after=step[limit - 1], check=evolve(check, needed=needed))

    if has_content(state, target):
        raise FolderNotEmpty(f"{quoted(target)} is no longer empty", hint="choose another name")
    return _begin_moving(state, evolve(record, after="", check=None), check)


def _begin_moving(state: Transaction, record: RenameRecord, check: RenameCheck) -> RenameRecord:
    """Pass on a folder's settings, and move its first names.  Raises Forbidden before it has moved any."""
    has_own_quota = _takes_settings(state, record.target, check) and settings.copy(state, record.folder, record.target)
    if state.has_level(LEVEL_11):
        _leave_public_access(state, record.folder, record.target, check.exclusive)
    return _step(state, evolve(record, has_own_quota=has_own_quota))


def _leave_public_access(state: Transaction, folder: str, target: str, exclusive: bool) -> None:
    """End the public access of a folder whose rename begins, so that nothing new under its old name is public.  Raises
    Forbidden for a bucket that would lose a protection.
    """
    if folder == top_folder(folder):  # its public access ends with its other settings
        of_target = state.folder(target).settings.public
        check_protection_stays(folder, state.folder(folder).settings.public, of_target)
    else:
        settings.end_public_access(state, folder)
    if exclusive:  # as in rename(2), the folder replaces an empty target
        settings.end_public_access(state, target)


def continue_rename(state: Transaction, command: ContinueRename) -> Done:
    record = state.get(schema.RENAMES, command.number)
    if record is None or not record.progress.number:
        return Done()

    state.audit_fields = record.audit_fields
    if record.check is None:
        record = _step(state, record)
    else:
        try:
            record = _check_step(state, record, record.check)
        except DFSError as error:  # the client learns of it when it asks for the progress
            state.roll_back()
            record = evolve(record, after="", progress=FolderRename(0, 0, 0, 0), refusal=encode_answer(error))
    _put(state, command.number, record)
    return Done()


def _step(state: Transaction, record: RenameRecord) -> RenameRecord:
    """
    Move the next files of a folder rename.  A file stays where it is if its new name is taken or too long, or if it
    does not fit the quota.  In a whole rename that happens only to a name that was written since its check.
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
            replace = record.replace or bool(is_marker)
            with folder_times.carried(state, name, record.folder, record.target) if record.is_whole else nullcontext():
                size += _move(state, name, target, replace, not record.has_own_quota, record.is_whole).size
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
