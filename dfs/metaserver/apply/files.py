"""The rules of names: commit, delete and rename.

A committed name is unique; it appears whole, by one entry, or not at all; what was ended never appears again (S36,
S46).
"""

from __future__ import annotations

from attrs import evolve

from dfs.metaserver.apply import extents
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import CommitFile, ComposeFile, PurgeTrash, SetTrashTime
from dfs.metaserver.apply.names import link, unlink
from dfs.metaserver.apply.quoting import quoted
from dfs.metaserver.apply.uploads import RECOVERED, check_version, end_upload, named_file, new_id, writer
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.queries import describe
from dfs.metaserver.tables.records import KEPT, FileRecord, NumberRecord, PartRecord, UploadRecord
from dfs.metaserver.tables.table import MARK
from dfs.metaserver.tables.transaction import Transaction, UploadCommitted
from dfs.protocol.errors import BadRequest, FileExists, FileNotFound, PreconditionFailed
from dfs.protocol.messages import DeleteFile, FileInfo, RenameFile, RestoreFile, SetProperties
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.values import (
    APPEND,
    NOTHING,
    FileId,
    PartKey,
    Properties,
    check_name,
    check_properties,
    for_other_bytes,
    with_checksums,
)

MOST_SHOWN = (1 << 63) - 1
"""Bytes of all files.  Copies cost no space, so their sum could outgrow its field: no entry may do that."""


def commit(state: Transaction, command: CommitFile) -> FileInfo:
    """O(1): count and bytes were kept by the commits of the chunks (S37)."""
    done = state.file(command.file_id)
    if done is not None and (done.epoch, done.size, done.digest) == (command.epoch, command.size, command.digest):
        there = state.name(done.name) if done.ends_ms == KEPT else None  # what was appended shows there
        file = None if there is None else state.file(there)
        if there is not None and file is not None:
            return describe(there, file)
        return describe(command.file_id, done)  # said again beyond the session's memory
    return publish(state, command, writer(state, command.file_id, command.epoch))


def publish(state: Transaction, command: CommitFile, upload: UploadRecord) -> FileInfo:
    """The upload becomes a file, if it is whole and may have its name.  What had the name ends in the same entry."""
    _check_whole(state, command, upload)
    if command.properties is not None:
        check_properties(command.properties)
        upload = evolve(upload, properties=command.properties)
    if upload.part is not None:
        return _keep_part(state, command, upload, upload.part)
    check_version(state, upload.name, upload.replaces)
    if state.name(upload.name) is not None:
        if upload.replaces == NOTHING:
            raise FileExists(
                f"{quoted(upload.name)} was created by somebody else meanwhile", hint="choose another name"
            )
        if upload.replaces == APPEND:
            return _append(state, command, upload)
        remove(state, upload.name, None)
    file = FileRecord(
        name=upload.name,
        size=command.size,
        digest=command.digest,
        replication=upload.replication,
        chunk_size=upload.chunk_size,
        count=command.count,
        created_ms=command.wall_ms,
        epoch=upload.epoch,
        properties=upload.properties,
    )
    state.put_upload(command.file_id, None)
    state.tell(UploadCommitted(command.file_id))
    state.put_file(command.file_id, file)
    link(state, command.file_id, file)
    state.head.uploads -= 1
    return describe(command.file_id, file)


def _keep_content(state: Transaction, command: CommitFile, upload: UploadRecord) -> FileRecord:
    """What was uploaded becomes content without a name; the caller gives it an owner."""
    content = FileRecord(
        upload.name, command.size, command.digest, upload.replication, upload.chunk_size, command.count,
        command.wall_ms, upload.epoch, ends_ms=KEPT, properties=upload.properties if upload.part else None,
    )  # fmt: skip
    state.put_upload(command.file_id, None)
    state.head.uploads -= 1
    state.tell(UploadCommitted(command.file_id))
    state.put_file(command.file_id, content)
    return content


def _keep_part(state: Transaction, command: CommitFile, upload: UploadRecord, key: PartKey) -> FileInfo:
    content = _keep_content(state, command, upload)
    part = PartRecord(command.file_id, command.file_id, 0, 0, command.size, command.wall_ms, upload.properties)
    if key.number:
        extents.keep_part(state, upload.name, key, part)
    else:
        extents.keep_recipe(state, upload.name, key, command.file_id)
    return describe(command.file_id, content, True)


def _append(state: Transaction, command: CommitFile, upload: UploadRecord) -> FileInfo:
    """What was uploaded becomes content of the file that has the name, behind what is there."""
    file_id, file = named_file(state, upload.name)
    content = _keep_content(state, command, upload)
    row = extents.Row(command.file_id, 0, command.size)
    grown = extents.appended(state, file_id, file, [row] if command.size else [])
    if not command.size:
        extents.release(state, command.file_id, content)
    given_ns = upload.properties.modified_ns if upload.properties else 0
    properties = _for_other_bytes(state, file.properties, given_ns or command.wall_ms * 1_000_000)
    return take_name(state, upload.name, evolve(grown, created_ms=command.wall_ms, properties=properties))


def _for_other_bytes(state: Transaction, properties: Properties | None, changed_ns: int) -> Properties | None:
    if properties is None or not state.has_level(4):
        return properties
    return evolve(for_other_bytes(properties), modified_ns=properties.modified_ns and min(changed_ns, (1 << 64) - 1))


def _with_checksums(state: Transaction, properties: Properties | None, of: Properties | None) -> Properties | None:
    """Checksums follow the bytes, once every member applies this rule.  Raises BadRequest."""
    changed = with_checksums(properties, of)
    if changed is properties or not state.has_level(4):
        return properties
    check_properties(changed)
    return changed


def check_target(state: Transaction, name: str, replaces: int) -> None:
    """Whether a new file may take the name.  Raises FileExists, PreconditionFailed."""
    if replaces == NOTHING and state.name(name) is not None:
        raise FileExists(f"there is a file named {quoted(name)} already", hint="replace it with --force")
    check_version(state, name, replaces)


def compose(state: Transaction, command: ComposeFile) -> FileInfo:
    """A file of what others show; no stored byte moves."""
    check_name(command.target)
    check_properties(command.properties)
    there = state.name(command.target)
    check_target(state, command.target, command.replaces)
    former = state.file(there) if there is not None and command.replaces == APPEND else None
    file = extents.compose(state, command.sources, None if there is None or former is None else (there, former))
    source = named_file(state, command.sources[0].name)[1]
    is_copy = former is None and len(command.sources) == 1 and source.size == file.size
    inherited = file.properties if is_copy else _for_other_bytes(state, file.properties, command.wall_ms * 10**6)
    properties = _with_checksums(state, command.properties or inherited, source.properties if is_copy else None)
    return take_name(state, command.target, evolve(file, created_ms=command.wall_ms, properties=properties))


def take_name(state: Transaction, name: str, file: FileRecord) -> FileInfo:
    """A new version with this name; what had it ends, or waits."""
    if state.head.file_bytes + state.head.waiting_bytes + file.size > MOST_SHOWN:
        raise BadRequest("the files would show more bytes than can be counted", hint="delete some copies")
    file_id = new_id(state)
    if state.name(name) is not None:
        remove(state, name, None)
    file = evolve(file, name=name, ends_ms=0)
    state.put_file(file_id, file)
    link(state, file_id, file)
    return describe(file_id, file)


def _check_whole(state: Transaction, command: CommitFile, upload: UploadRecord) -> None:
    """Every chunk is at most chunk_size long, so if the last one has what is left and the sum is right, each other one
    is full."""
    if (command.count, command.count) != (upload.count, upload.extent) or command.size != upload.bytes:
        raise BadRequest(
            f"{upload.count} chunks with {upload.bytes} bytes are committed, the last at {upload.extent - 1}; "
            f"{command.count} with {command.size} were named",
            hint="upload the missing chunks, then commit the file again",
        )
    if upload.size is not None and upload.size != command.size:
        raise BadRequest(f"the upload was begun for {upload.size} bytes, not {command.size}")
    if command.count:
        last = state.chunk(command.file_id, command.count - 1)
        rest = command.size - (command.count - 1) * upload.chunk_size
        if last is None or last.length != rest:
            raise BadRequest("a chunk before the last one is not full")


def delete(state: Transaction, command: DeleteFile) -> FileInfo:
    if command.version:
        named_file(state, command.name or "", command.version)
    return remove(state, command.name, command.file_id)


def remove(state: Transaction, name: str | None, file_id: int | None) -> FileInfo:
    """One record moves to the garbage; the chunks follow in bounded commands."""
    if (name is None) == (file_id is None):
        raise BadRequest("exactly one of name and file id is needed")
    if name is not None:
        check_name(name)
        file_id = state.name(name)
        if file_id is None:
            raise FileNotFound(f"there is no file named {quoted(name)}")
    assert file_id is not None
    file = state.file(file_id)
    if file is None:
        return _delete_upload(state, file_id)
    if file.ends_ms == KEPT:
        raise FileNotFound(f"there is no file with id {file_id}")
    if file.ends_ms:  # deleted before: it is not to wait any longer
        _end(state, file_id, file)
        return describe(file_id, file)
    unlink(state, file)
    if state.head.keep_ms:
        waiting = evolve(file, ends_ms=state.head.time_ms + state.head.keep_ms)
        state.put_file(file_id, waiting)
        _put_waiting(state, file_id, waiting, True)
    else:
        _end(state, file_id, file)
    return describe(file_id, file)


def _put_waiting(state: Transaction, file_id: int, file: FileRecord, is_waiting: bool) -> None:
    state.put(schema.WAITING, file.ends_ms, file_id, MARK if is_waiting else None)
    state.head.waiting += 1 if is_waiting else -1
    state.head.waiting_bytes += file.size if is_waiting else -file.size


def _end(state: Transaction, file_id: int, file: FileRecord) -> None:
    """Nobody reads it any more."""
    if file.ends_ms:
        _put_waiting(state, file_id, file, False)
    extents.release(state, file_id, file)


def keep(state: Transaction, command: SetTrashTime) -> Changed:
    """How long files wait that are deleted from now on."""
    state.head.keep_ms = command.keep_ms
    return Changed(1)


def end_waiting(state: Transaction, command: PurgeTrash) -> Changed:
    """Those that were restored meanwhile, or wait for longer, are left alone."""
    count = 0
    for file_id in command.files:
        file = state.file(file_id)
        if file is not None and 0 < file.ends_ms < KEPT and (command.early or file.ends_ms <= state.head.time_ms):
            _end(state, file_id, file)
            count += 1
    return Changed(count)


def restore(state: Transaction, command: RestoreFile) -> FileInfo:
    """It gets its name again, or another one."""
    file = state.file(command.file_id)
    if file is None or file.ends_ms in (0, KEPT):
        raise FileNotFound(f"no deleted file has the id {command.file_id}", hint="`dfs trash list` shows them")
    name = command.name or file.name
    check_name(name)
    if state.name(name) is not None:
        raise FileExists(f"there is a file named {quoted(name)} already", hint="restore it under another name")
    _put_waiting(state, command.file_id, file, False)
    restored = evolve(file, name=name, ends_ms=0)
    state.put_file(command.file_id, restored)
    link(state, command.file_id, restored)
    return describe(command.file_id, restored)


def set_properties(state: Transaction, command: SetProperties) -> FileInfo:
    """What is said of the file is all new; its bytes and its id stay."""
    check_properties(command.properties)
    file_id, file = named_file(state, command.name, command.version)
    if command.former not in (None, file.properties or Properties()):
        raise PreconditionFailed(f"somebody else changed the properties of {quoted(command.name)}")
    file = evolve(file, properties=_with_checksums(state, command.properties, file.properties))
    state.put_file(file_id, file)
    return describe(file_id, file, True)


def rename(state: Transaction, command: RenameFile) -> FileInfo:
    return move(state, command.name, command.target, command.replace)


def move(state: Transaction, name: str, target: str, replace: bool) -> FileInfo:
    """Two names change with one entry: nobody sees the file under both, or under none."""
    check_name(name)  # first, as ever: refusals are remembered, and all members give the same
    check_name(target)
    file_id, file = named_file(state, name)
    if target == name:
        return describe(file_id, file)
    if state.name(target) is not None:
        if not replace:
            raise FileExists(
                f"there is a file named {quoted(target)} already",
                hint="choose another name, or replace it with --force",
            )
        remove(state, target, None)
    renamed = evolve(file, name=target)
    unlink(state, file)
    link(state, file_id, renamed, top_folder(name) == top_folder(target))
    state.put_file(file_id, renamed)
    return describe(file_id, renamed)


def _delete_upload(state: Transaction, file_id: int) -> FileInfo:
    upload = state.upload(file_id)
    if upload is None:
        raise FileNotFound(f"there is no file with id {file_id}")
    if upload.epoch == RECOVERED:
        state.put(schema.DELETED, file_id, NumberRecord(state.index))
    end_upload(state, file_id)
    return FileInfo(
        name=upload.name,
        file_id=FileId(file_id),
        size=upload.bytes,
        digest=bytes(32),
        replication=upload.replication,
        chunk_size=upload.chunk_size,
        count=upload.count,
        created_ms=upload.created_ms,
    )
