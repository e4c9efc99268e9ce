"""The rules for deleting files, and for the trash, in which deleted files stay readable and can be restored."""

from attrs import evolve

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import PurgeTrash, SetTrashTime, filled
from dfs.metaserver.apply.files import locks, names, past, provenance, versions
from dfs.metaserver.apply.files.uploads import RECOVERED, check_version, end_upload, named_file
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.clock import DAY_MS
from dfs.metaserver.tables.queries import describe
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import FileState, NumberRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, FileExists, FileNotFound, PermissionDenied
from dfs.protocol.levels import LEVEL_6
from dfs.protocol.messages.audit import AuditedName, Effect
from dfs.protocol.messages.files import DeleteFile, FileInfo, RestoreFile
from dfs.protocol.messages.history import EraseOlderVersion, EraseVersion, MarkDeleted, PurgeFile, Version
from dfs.protocol.messages.space import TrashCut
from dfs.protocol.values import APPEND, NOTHING, check_name


def delete(state: Transaction, command: DeleteFile) -> FileInfo:
    if command.version:
        named_file(state, command.name or "", command.version)
    return remove(state, command.name, command.file_id, command.keeps_trash)


def remove(state: Transaction, name: str | None, file_id: int | None, keeps_trash: bool = False) -> FileInfo:
    """Delete a file by name or id.  An id may also be that of an upload, which is aborted, or of a file in the trash,
    which is purged unless ``keeps_trash`` is set.  The chunks are removed later, in bounded commands.
    """
    if (name is None) == (file_id is None):
        raise BadRequest("exactly one of name and file id is needed")
    file_id = file_id if name is None else named_file(state, name)[0]
    assert file_id is not None
    file = state.file(file_id)
    if file is None:
        return _delete_upload(state, file_id)
    if file.state is FileState.CONTENT:
        raise FileNotFound(f"there is no file with id {file_id}")
    if file.state is FileState.HELD:
        raise BadRequest(
            f"the file with id {file_id} is not in the trash: a {file.past.holder.name.lower()} keeps it",
            hint="`dfs versions` and `dfs history` show what is kept",
        )

    if file.state is FileState.LIVE:
        names.unlink(state, file_id, file)
        effect = Effect.DELETED
    elif keeps_trash:
        message = f"permission denied: the file with id {file_id} is in the trash, and only an admin erases it there"
        raise PermissionDenied(message, hint="ask an admin, or wait until its time in the trash is over")
    else:
        past.purge_early(state, file_id, file)
        effect = Effect.ERASED
    state.audited.append(AuditedName(effect, file.name, file_id))
    return describe(file_id, file)


def purge_file(state: Transaction, command: PurgeFile) -> FileInfo:
    file = state.file(command.file_id)
    if file is None or file.state is not FileState.TRASHED:
        raise FileNotFound(f"no file in the trash has the id {command.file_id}")
    return remove(state, None, command.file_id)


def mark_deleted(state: Transaction, command: MarkDeleted) -> Version:
    name = command.name
    check_name(name)
    if not versions.mode(state, name):
        raise BadRequest(f"{quoted(name)} has no versions", hint="enable versioning for its top folder first")
    if coming := command.provenance:
        provenance.check(state, coming)
        locks.check_null_version(state, name, coming)
        if not command.file_id and state.name(name) is not None:
            raise FileExists(f"{quoted(name)} was created by somebody else meanwhile")
        coming = provenance.believed(state, coming)
    if command.file_id or state.name(name) is not None:
        return names.unlink(state, *named_file(state, name, command.file_id), coming)
    return names.vacate(state, name, None, coming)


def erase_version(state: Transaction, command: EraseVersion) -> Version:
    return names.erase(state, command.name, command.version_id, command.bypass)


def erase_older_version(state: Transaction, command: EraseOlderVersion) -> Version:
    found = versions.find(state, command.name, command.version_id)
    if found.is_latest or found.changed_ms != command.changed_ms:
        raise FileNotFound(f"{quoted(command.name)} no longer has that older version")
    return names.erase(state, command.name, command.version_id)


def set_time(state: Transaction, command: SetTrashTime) -> Changed:
    state.head.keep_ms = command.keep_ms
    state.head.grace_ms = command.grace_ms
    return Changed(1)


def purge(state: Transaction, command: PurgeTrash) -> Changed:
    """Purge files from the trash.  Those that were restored meanwhile, or whose time is not over, are left alone,
    unless ``early`` overrides the time.  One that the other branch of a fork may have restored is spared instead.
    """
    count = 0
    now_ms = state.head.time_ms
    cut_short = list[int]()
    for file_id in command.files:
        file = state.file(file_id)
        if file and file.state is FileState.TRASHED and (command.early or file.ends_ms <= now_ms):
            if past.was_nameless_at_fork(state, file):
                past.spare_in_trash(state, file_id)
                continue
            past.let_go(state, file_id, file)
            count += 1
            if file.ends_ms > now_ms and not file.past.is_fleeting:
                cut_short.append(file.ends_ms)

    if command.cause is not None and cut_short:
        cut = TrashCut(command.cause, len(cut_short), min(max(cut_short), now_ms + DAY_MS))
        former = state.get(schema.TRASH_CUT)
        if former and former.until_ms > now_ms:
            cut = TrashCut(cut.cause, cut.files + former.files, max(cut.until_ms, former.until_ms))
        state.put(schema.TRASH_CUT, cut)
    return Changed(count)


def restore(state: Transaction, command: RestoreFile) -> FileInfo:
    """Restore a deleted file, under its former name or another.  For a version that only a delete marker hides, the
    marker is erased, so that the bytes do not count twice.
    """
    file = state.file(command.file_id)
    if file is None or file.state not in (FileState.TRASHED, FileState.HELD):
        raise FileNotFound(f"no deleted file has the id {command.file_id}", hint="`dfs trash list` shows them")
    name = command.name or file.name
    check_name(name)
    check_version(state, name, command.replaces)
    if state.name(name) is not None and command.replaces in (NOTHING, APPEND):
        raise FileExists(f"there is a file named {quoted(name)} already", hint="restore it under another name")
    marker = versions.marker_above(state, command.file_id, file)
    if marker is not None and name == file.name and state.has_level(LEVEL_6):
        names.erase(state, name, marker)
        return describe(*named_file(state, name))
    return describe(command.file_id, names.relink(state, command.file_id, file, evolve(file, name=name), True))


def _delete_upload(state: Transaction, file_id: int) -> FileInfo:
    upload = state.upload(file_id)
    if upload is None:
        raise FileNotFound(f"there is no file with id {file_id}")
    if upload.epoch == RECOVERED:
        state.put(schema.DELETED, file_id, NumberRecord(state.index))
    end_upload(state, file_id)
    state.audited.append(AuditedName(Effect.ABORTED, upload.name, file_id))
    return filled(FileInfo, upload, file_id=file_id, size=upload.bytes, digest=bytes(32), properties=None, spec=None)
