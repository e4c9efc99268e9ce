"""The rules of multipart uploads: begin, copy a part, complete in steps, abort, expire (doc/adr/extents.md).

Invariants, each needed by the model in dfs.metaserver.test.models.extents: a part holds its bytes by a count of its
own, so the end of an upload takes nothing from the file that it became; the list that is being filled belongs to the
upload until the entry that names the file, and to the file alone from then on.
"""

from attrs import evolve

from dfs.metaserver.apply import walks
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import BeginMultipart, CompleteMultipart, CopyPart, EndMultipart
from dfs.metaserver.apply.files import extents, files, locks, past
from dfs.metaserver.apply.files.trees import Row
from dfs.metaserver.apply.files.uploads import check_shape, new_id, open_multipart
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.multipart import describe, describe_part, known
from dfs.metaserver.tables.records import Assembly, MultipartRecord, PartRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, PreconditionFailed
from dfs.protocol.levels import ERASING_LEVEL, LEVEL_6
from dfs.protocol.messages import AbortMultipart, ChosenPart, Completion, Done, MultipartUpload, Part
from dfs.protocol.messages.audit import AuditedName, Effect
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.history import Cause
from dfs.protocol.messages.multipart import MAX_EDIT_RANGES, MAX_PARTS
from dfs.protocol.values import APPEND, CHUNK_SIZE, HOLE, NO_DIGEST, check_name, check_properties, file_digest


def begin(state: Transaction, command: BeginMultipart) -> MultipartUpload:
    check_name(command.name)
    check_properties(command.properties)
    check_shape(None, CHUNK_SIZE, command.replication, 1)
    locks.check_wanted(state, command.name, command.spec)
    upload_id = new_id(state)
    began_ms = state.head.time_ms if state.has_level(LEVEL_6) else 0
    record = MultipartRecord(command.name, command.replication, command.properties, command.wall_ms, state.head.time_ms)
    state.put_multipart(upload_id, evolve(record, spec=command.spec, began_ms=began_ms))
    return describe(upload_id, record)


def copy_part(state: Transaction, command: CopyPart) -> Part:
    """Add a part that is a range of an existing file.  It takes constant time, because the part refers to the source's
    content or to its whole extent list.
    """
    check_properties(command.properties)
    file_id, file, length = extents.find_source(state, command.source)
    part = PartRecord(
        new_id(state), file_id, file.extents, command.source.offset, length, command.wall_ms, command.properties
    )
    extents.keep_part(state, command.name, command.part, part)
    return describe_part(command.part.number, part)


def complete(state: Transaction, command: CompleteMultipart) -> Completion:
    """Run one step of completing a multipart upload: add at most MAX_ROWS rows to its extent list.  With the last part
    the file gets its name.
    """
    record = known(state.get(schema.MULTIPARTS, command.upload_id), command.name)
    if record.file is None or record.choice != command.choice:
        record = _step(state, command, open_multipart(state, command.name, command.upload_id))
        state.put_multipart(command.upload_id, record)
    place = command.count if record.assembly is None else record.assembly.place
    return Completion(place, describe(command.upload_id, record).file)


def _step(state: Transaction, command: CompleteMultipart, record: MultipartRecord) -> MultipartRecord:
    limit = MAX_EDIT_RANGES if command.is_edit else MAX_PARTS
    if not max(1, command.first + len(command.parts)) <= command.count <= limit or command.replaces == APPEND:
        raise BadRequest(f"a multipart upload makes a new file of 1 to {limit} parts")
    check_properties(command.properties)
    files.check_target(state, command.name, command.replaces)

    assembly = record.assembly
    if assembly is None or record.choice != command.choice:
        if not command.begins:
            raise PreconditionFailed("somebody else completes this upload with other parts")
        if assembly is not None:
            extents.hold(state, assembly.extents, -1)
        assembly = Assembly(extents.new_list(state, command.count), 0, 0, NO_DIGEST)
    assembly = (_add_ranges if command.is_edit else _add_parts)(state, command, assembly)
    size = state.extent_list(assembly.extents).length
    if size > past.MAX_SHOWN_BYTES:
        raise BadRequest("the parts have more bytes than can be counted", hint="choose fewer parts")
    record = evolve(record, choice=command.choice, assembly=assembly)
    if assembly.place < command.count:
        return record

    stored = files.Stored(size, assembly.digest, record.replication, CHUNK_SIZE, extents=assembly.extents)
    stored = stored._replace(holes=state.extent_list(assembly.extents).holes)
    if not size:
        extents.hold(state, assembly.extents, -1)
        stored = stored._replace(digest=file_digest(b""), extents=0)
    has_foreign_parts = not command.is_edit or _may_show_other_folders(state, command)
    described = evolve(record, properties=command.properties or record.properties)
    file_id = files.take_name(state, files.new_file(described, stored, command.wall_ms), Cause.MULTIPART).file_id
    state.audited.append(AuditedName(Effect.STORED, record.name, file_id))
    file = state.file(file_id)
    if has_foreign_parts:
        walks.moved(state, file_id)
    return evolve(record, is_open=False, active_ms=0, assembly=None, file_id=file_id, file=file)


def _add_parts(state: Transaction, command: CompleteMultipart, assembly: Assembly) -> Assembly:
    """Add the next chosen parts to the extent list of the file being assembled.  Go on where the last step stopped,
    which may be within a part that was copied from many rows.
    """
    record = state.extent_list(assembly.extents)
    if record.height:
        raise PreconditionFailed("somebody else completes this upload as an edit")
    place = assembly.place
    taken = assembly.taken
    rows: list[Row] = []
    while 0 <= place - command.first < len(command.parts) and len(rows) < extents.MAX_ROWS:
        rows_left = extents.MAX_ROWS - len(rows)
        chosen = command.parts[place - command.first]
        part = state.part(command.upload_id, chosen.number)
        if part is None or part.version != chosen.version or taken > part.length:
            raise BadRequest(f"part {chosen.number} is missing, or was sent again", hint="list the parts anew")
        offset = part.offset + taken
        length = part.length - taken
        for row in extents.first_rows(state, part.content, part.extents, offset, length, rows_left):
            rows.append(evolve(row, part=place + 1))
            taken += row.length
        if taken == part.length:
            place += 1
            taken = 0
    return Assembly(assembly.extents, place, taken, extents.add_rows(state, assembly.extents, rows, assembly.digest))


def _add_ranges(state: Transaction, command: CompleteMultipart, assembly: Assembly) -> Assembly:
    """Like :func:`_add_parts`, for an edit.  Each step makes a new list, which shares what it can with the one of the
    last step and with the trees of the parts.
    """
    place = assembly.place
    taken = assembly.taken
    rows: list[Row] = []
    while 0 <= place - command.first < len(command.parts) and len(rows) < extents.MAX_ROWS:
        chosen = command.parts[place - command.first]
        found = _rows_of_range(state, command.upload_id, chosen, taken, extents.MAX_ROWS - len(rows))
        rows += found
        taken += sum(row.length for row in found)
        if taken == chosen.length:
            place += 1
            taken = 0
    if not rows:
        return assembly

    record = state.extent_list(assembly.extents)
    if record.rows > extents.MAX_ROWS:
        raise PreconditionFailed("somebody else completes this upload with whole parts")
    earlier = extents.shared_rows(state, 0, assembly.extents, 0, record.length, record.rows)
    joined, digest = extents.joined(state, earlier + rows)
    extents.hold(state, assembly.extents, -1)
    return Assembly(joined, place, taken, digest)


def _rows_of_range(state: Transaction, upload_id: int, chosen: ChosenPart, taken: int, limit: int) -> list[Row]:
    """The next rows of a range of an edit, after its first ``taken`` bytes.  Raises BadRequest."""
    length = chosen.length - taken
    if length > 0 and not chosen.number:
        return [Row(HOLE, 0, length)]
    part = state.part(upload_id, chosen.number)
    if part is None or part.version != chosen.version:
        raise BadRequest(f"part {chosen.number} is missing, or was sent again", hint="list the parts anew")
    if length <= 0 or chosen.offset + chosen.length > part.length:
        raise BadRequest(f"a range of part {chosen.number} is empty, or lies beyond its end")
    return extents.shared_rows(state, part.content, part.extents, part.offset + chosen.offset + taken, length, limit)


def _may_show_other_folders(state: Transaction, command: CompleteMultipart) -> bool:
    """Whether a part of an edit may have bytes that do not follow the policy of its folder yet."""
    keys = state.keys(schema.PARTS, extents.MAX_ROWS, command.upload_id)
    for part in filter(None, (state.part(*key) for key in keys)):
        source = state.file(part.content)
        is_foreign = source is None or top_folder(source.name) != top_folder(command.name)
        if is_foreign or walks.is_moving(state, part.content):
            return True
    return len(keys) == extents.MAX_ROWS


def abort(state: Transaction, command: AbortMultipart) -> Done:
    """Abort a multipart upload.  Its parts are removed later, in bounded log entries."""
    close(state, command.upload_id, open_multipart(state, command.name, command.upload_id))
    return Done()


def close(state: Transaction, upload_id: int, record: MultipartRecord) -> None:
    """End a multipart upload that has made no file."""
    if record.assembly is not None:
        extents.hold(state, record.assembly.extents, -1)
    state.put_multipart(upload_id, evolve(record, is_open=False, active_ms=0, assembly=None))


def end(state: Transaction, command: EndMultipart) -> Changed:
    """Remove some parts of a multipart upload that has ended or is idle.  After the last part, a completed upload is
    remembered for one more period, for callers that complete it again.
    """
    upload_id = command.upload_id
    record = state.get(schema.MULTIPARTS, command.upload_id)
    if record is None or record.active_ms > command.idle_since_ms:
        return Changed(0)
    close(state, upload_id, record)
    numbers = [number for _, number in state.keys(schema.PARTS, extents.MAX_ROWS, upload_id)]
    is_unfinished = record.file is None and state.has_level(ERASING_LEVEL)
    for number in numbers:
        part = state.part(upload_id, number)
        extents.drop_part(state, upload_id, number)
        if is_unfinished and part is not None:
            _note_unfinished(state, part.content)
    if len(numbers) < extents.MAX_ROWS:
        is_remembered = record.file is not None and not record.active_ms
        state.put_multipart(upload_id, evolve(record, active_ms=state.head.time_ms) if is_remembered else None)
    return Changed(len(numbers))


def _note_unfinished(state: Transaction, content: int) -> None:
    """If a part has just become garbage, mark it as that of an unfinished upload.  A history that was lost may have
    completed the upload (dfs.metaserver.background.garbage)."""
    if (ended := state.garbage(content)) is not None:
        state.put_garbage(content, evolve(ended, was_committed=False))
