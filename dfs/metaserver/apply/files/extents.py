"""The rules for composed files, which share stored bytes through reference-counted extent lists (doc/adr/extents.md).

Invariants, each needed by the model in dfs.metaserver.test.models.extents: a row refers only to content that is held in
this entry; content ends when neither a file nor a row needs it; a list is taken apart only after the last file that
shows it has ended; rows are added where a file shows the whole flat list, else to a list of its own.  A row of a tree
holds the list that it refers to, as a file does, and no list of a tree ever changes.
"""

from bisect import bisect_right

from attrs import evolve

from dfs.metaserver.apply import walks
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import EndExtents
from dfs.metaserver.apply.files import trees
from dfs.metaserver.apply.files.trees import Row
from dfs.metaserver.apply.files.uploads import RECOVERED, mark_garbage, named_file, new_id, open_multipart
from dfs.metaserver.tables import extents as lists
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.history import version_file
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import (
    KEPT,
    ExtentList,
    ExtentRecord,
    FileRecord,
    FileState,
    NumberRecord,
    PartRecord,
)
from dfs.metaserver.tables.table import MARK
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, FileNotFound, PreconditionFailed
from dfs.protocol.messages import Source
from dfs.protocol.messages.recipes import RECIPE_ROWS
from dfs.protocol.values import HOLE, NO_DIGEST, FileSpec, PartKey, extended_digest, file_digest, first_digest

MAX_ROWS = 256
"""Rows that one entry adds, or takes away."""

MAX_LENGTH = (1 << 64) - 1  # bytes of a list


def _row(state: Transaction, extents: int, number: int) -> ExtentRecord:
    record = state.extent(extents, number)
    assert record is not None
    return record


def _rows_before(state: Transaction, extents: int, offset: int) -> int:
    """How many rows of an extent list end at or before this offset."""
    return bisect_right(range(state.extent_list(extents).rows), offset, key=lambda row: _row(state, extents, row).end)


def first_rows(state: Transaction, content: int, extents: int, offset: int, length: int, limit: int) -> list[Row]:
    """The first extents, at most ``limit``, that cover a byte range of the list ``extents``.  If that is 0, the range
    is one of the plain file ``content``.
    """
    if not extents:
        return [Row(content, offset, length)] if length else []
    found: list[Row] = []
    for record in lists.pieces(state.get, extents, offset):
        if not length or len(found) >= limit:
            break
        skip = offset - (record.end - record.length)
        taken = min(record.length - skip, length)
        found.append(Row(record.content, 0 if record.content == HOLE else record.offset + skip, taken))
        offset += taken
        length -= taken
    return found


def shared_rows(state: Transaction, content: int, extents: int, offset: int, length: int, limit: int) -> list[Row]:
    """Like :func:`first_rows`, but of a tree it gives the whole range, in a few rows that refer to its lists."""
    if extents and state.extent_list(extents).height:
        return trees.cut(state, extents, offset, length)
    return first_rows(state, content, extents, offset, length, limit)


def rows_of(state: Transaction, file_id: int, file: FileRecord, offset: int, length: int) -> list[Row]:
    """The extents that cover a byte range of a file.  Raises BadRequest if they are too many for one log entry."""
    found = first_rows(state, file_id, file.extents, offset, length, MAX_ROWS + 1)
    if len(found) > MAX_ROWS:
        raise BadRequest(f"{quoted(file.name)} has more than {MAX_ROWS} parts here", "download it and store it anew")
    return found


def find_source(state: Transaction, source: Source) -> tuple[int, FileRecord, int]:
    """Look up the source of a copy.  Returns its file id, its record and the length of the range.  Raises FileNotFound,
    PreconditionFailed, BadRequest.
    """
    if source.version_id is None:
        file_id, file = named_file(state, source.name, source.version)
    else:
        file_id, file = version_file(state.get, source.name, source.version_id)
        if source.version not in (0, file_id):
            raise PreconditionFailed(f"this version of {quoted(source.name)} is another file by now")
    length = max(0, file.size - source.offset) if source.length is None else source.length
    if source.offset + length > file.size:
        raise BadRequest(f"{quoted(source.name)} has {file.size} bytes, not {source.offset + length}")
    return file_id, file, length


def new_list(state: Transaction, parts: int = 0) -> int:
    """Create an empty extent list, held by the caller."""
    extents = new_id(state)
    state.put(schema.EXTENT_LISTS, extents, ExtentList(1, 0, 0, parts))
    return extents


def add_rows(state: Transaction, extents: int, rows: list[Row], digest: bytes) -> bytes:
    """Append rows to an extent list.  Returns the file's new digest, given the ``digest`` of the earlier rows."""
    record = state.extent_list(extents)
    length = record.length
    holes = record.holes
    pieces = record.pieces
    for number, row in enumerate(rows, record.rows):
        length += row.length
        if length > MAX_LENGTH:
            raise BadRequest("the parts have more bytes than can be counted", hint="choose fewer parts")
        state.put_extent(extents, number, ExtentRecord(length, row.content, row.offset, row.length, row.part))
        if record.has_branches:
            lower = state.extent_list(row.content)
            hold(state, row.content, 1)
            shown = lower.digest
            holes += lower.holes
            pieces += lower.pieces
        else:
            shown = _show(state, row.content)
            holes += row.length if row.content == HOLE else 0
            pieces += 1
        digest = extended_digest(digest, shown, row.offset, row.length)

    record = evolve(record, rows=record.rows + len(rows), length=length, holes=holes)
    if record.height:
        if pieces > lists.MAX_PIECES:
            raise BadRequest(f"a file has at most {lists.MAX_PIECES} pieces", hint="download it and store it anew")
        record = evolve(record, pieces=pieces, digest=digest)
    state.put(schema.EXTENT_LISTS, extents, record)
    return digest


def _show(state: Transaction, content_id: int) -> bytes:
    """Count a new row that refers to content, and return the digest of that."""
    if content_id == HOLE:
        return NO_DIGEST
    content = state.file(content_id)
    assert content is not None  # held by what it was taken from
    refer(state, content_id, 1)
    return content.digest


def put_tree_list(state: Transaction, extents: int, height: int, rows: list[Row]) -> None:
    """Store a list of a tree.  It has no holder, until the caller adds a row that refers to it, or holds it."""
    state.put(schema.EXTENT_LISTS, extents, ExtentList(0, 0, 0, height=height))
    add_rows(state, extents, rows, first_digest(height))


def joined(state: Transaction, rows: list[Row]) -> tuple[int, bytes]:
    """Store a list that shows these rows, of which there is at least one.  Returns its id and its digest.  The caller
    holds it.

    A few pieces make a flat list, and anything else makes a tree.
    """
    rows = trees.without_seams(rows)
    if len(rows) <= trees.MAX_WIDTH and not any(row.height for row in rows):
        extents = new_list(state)
        return extents, add_rows(state, extents, rows, NO_DIGEST)

    def store(height: int, its_rows: list[Row]) -> int:
        extents = new_id(state)
        put_tree_list(state, extents, height, its_rows)
        return extents

    root = trees.build(state, rows, store)
    hold(state, root, 1)
    return root, state.extent_list(root).digest


def edited(state: Transaction, file: FileRecord, rows: list[Row]) -> FileRecord:
    """A copy of the file's record that shows these rows, which may refer to lists of trees."""
    extents, digest = joined(state, rows)
    record = state.extent_list(extents)
    return evolve(file, size=record.length, digest=digest, count=0, extents=extents, holes=record.holes)


def hold(state: Transaction, extents: int, step: int) -> None:
    """Change an extent list's reference count by ``step``.  At zero the list is queued for removal."""
    record = state.extent_list(extents)
    state.put(schema.EXTENT_LISTS, extents, evolve(record, holders=record.holders + step))
    if not record.holders + step:
        state.put(schema.ENDED_LISTS, extents, MARK)
    elif step < 0 and record.holders + step == 1:
        if row := state.extent(extents, 0):
            walks.sharing_changed(state, row.content)


def refer(state: Transaction, content: int, step: int) -> None:
    """Change the reference count of content by ``step``.  At zero it is garbage, unless it is a file itself."""
    count = (state.number(schema.REFERENCES, content) or 0) + step
    state.put(schema.REFERENCES, content, NumberRecord(count) if count else None)
    file = None if count else state.file(content)
    if file is not None and file.state is FileState.CONTENT:
        _mark_garbage(state, content, file)
    elif step < 0:
        walks.sharing_changed(state, content)


def composed(state: Transaction, file: FileRecord, rows: list[Row]) -> FileRecord:
    """A copy of the file's record whose content is just these rows, in a newly stored extent list."""
    if not rows:
        return evolve(file, size=0, digest=file_digest(b""), count=0, extents=0, holes=0)
    extents = new_list(state)
    digest = add_rows(state, extents, rows, NO_DIGEST)
    record = state.extent_list(extents)
    return evolve(file, size=record.length, digest=digest, count=0, extents=extents, holes=record.holes)


def appended(state: Transaction, file_id: int, file: FileRecord, rows: list[Row]) -> FileRecord:
    """A copy of the file's record with these rows appended.  Its extent list is extended if the file shows all of it,
    and otherwise a new one is stored.  No hole is added to a list, so all files that show it have the same holes.
    """
    record = state.extent_list(file.extents)
    if record.height:
        return edited(state, file, trees.cut(state, file.extents, 0, file.size) + rows)
    if file.extents and record.length == file.size and all(row.content != HOLE for row in rows):
        hold(state, file.extents, 1)
        digest = add_rows(state, file.extents, rows, file.digest)
        return evolve(file, size=file.size + sum(row.length for row in rows), digest=digest)
    return composed(state, file, rows_of(state, file_id, file, 0, file.size) + rows)


def compose(state: Transaction, sources: tuple[Source, ...], target: tuple[int, FileRecord] | None) -> FileRecord:
    """The record of a file that joins the ranges of the sources, after the bytes of ``target`` if that is given.  The
    caller gives it its id and name.
    """
    rows: list[Row] = []
    first: FileRecord | None = None
    for source in sources:
        file_id, file, length = find_source(state, source)
        if target is None and len(sources) == 1 and file.extents and length == file.size:
            hold(state, file.extents, 1)  # the same list, however long it is
            return file
        rows += rows_of(state, file_id, file, source.offset, length)
        first = first or file
    if first is None or len(rows) > MAX_ROWS:
        raise BadRequest(f"a file is composed of 1 to {MAX_ROWS} parts at a time, not {len(rows)}")
    return composed(state, first, rows) if target is None else appended(state, *target, rows)


# ---- parts of multipart uploads, and recipes


def keep_part(state: Transaction, name: str, key: PartKey, part: PartRecord) -> None:
    """Store a part, replacing any part with the same number.  Raises UploadGone."""
    open_multipart(state, name, key.owner)
    _put_part(state, key.owner, key.number, part)


def keep_recipe(state: Transaction, name: str, key: PartKey, content: int) -> None:
    """Record a stored recipe: a copy of a composed file's extents on chunk servers, for a rebuild.  The file keeps its
    latest recipe, and the extent list keeps each one with rows that no other has.  Raises FileNotFound.
    """
    file = state.file(key.owner)
    if file is None or file.name != name or not file.extents:
        raise FileNotFound(f"{quoted(name)} is another file by now")
    if state.extent_list(file.extents).height:
        _keep_tree_recipe(state, file, key, content)
        return
    end = min(key.first_row + RECIPE_ROWS, _rows_before(state, file.extents, file.size))
    if key.first_row <= state.extent_list(file.extents).recorded < end:
        record_rows(state, file.extents, end, content)
    hold_recipe(state, key.owner, 0, content)


def _keep_tree_recipe(state: Transaction, file: FileRecord, key: PartKey, content: int) -> None:
    """Record the recipe of a file that shows a tree, or that of the tree's lists up to the place ``key.first_row``.

    The latter has all lists that were unrecorded when its upload began, and so all that still are.
    """
    if not key.first_row:
        hold_recipe(state, key.owner, 0, content)
        return
    fresh = [each for each in lists.unrecorded(state.get, file.extents) if each[0] <= key.first_row]
    if not fresh:
        raise PreconditionFailed(f"somebody else has stored this recipe of {quoted(file.name)}")
    for _, extents, record in fresh:
        record_rows(state, extents, record.rows, content)


def record_rows(state: Transaction, extents: int, end: int, content: int) -> None:
    """Record that with the stored recipe ``content``, chunk servers have the first ``end`` rows of an extent list."""
    state.put(schema.EXTENT_LISTS, extents, evolve(state.extent_list(extents), recorded=end))
    hold_recipe(state, extents, end - 1, content)


def hold_recipe(state: Transaction, owner: int, number: int, content: int) -> None:
    _put_part(state, owner, number, PartRecord(content, content, 0, 0, 0, 0, None))


def _put_part(state: Transaction, owner: int, number: int, part: PartRecord) -> None:
    _count_part(state, part, 1)
    drop_part(state, owner, number)
    state.put_part(owner, number, part)


def drop_part(state: Transaction, owner: int, number: int) -> None:
    if (part := state.part(owner, number)) is not None:
        state.put_part(owner, number, None)
        _count_part(state, part, -1)


def _count_part(state: Transaction, part: PartRecord, step: int) -> None:
    if part.extents:
        hold(state, part.extents, step)
    else:
        refer(state, part.content, step)


# ---- the end


def release(state: Transaction, file_id: int, file: FileRecord) -> None:
    """Release the bytes of a file that can no longer be read."""
    if file.extents:
        state.put_file(file_id, None)
        hold(state, file.extents, -1)
        drop_part(state, file_id, 0)
        if (rebuild := state.get(schema.REBUILD)) is not None and file_id <= rebuild.file_id:
            state.put(schema.DELETED, file_id, NumberRecord(state.index))
    elif state.has(schema.REFERENCES, file_id):
        spec = FileSpec(copies=file.spec.copies) if file.spec and file.spec.copies else None
        state.put_file(file_id, evolve(file, ends_ms=KEPT, history=None, spec=spec))
        walks.sharing_changed(state, file_id)
    else:
        _mark_garbage(state, file_id, file)


def _mark_garbage(state: Transaction, file_id: int, file: FileRecord) -> None:
    """Delete the record of content that nothing refers to, and mark its chunks as garbage."""
    state.put_file(file_id, None)
    if state.has(schema.FOLLOWED, file_id):
        state.put(schema.FOLLOWED, file_id, None)
    if file.epoch == RECOVERED:
        state.put(schema.DELETED, file_id, NumberRecord(state.index))
    mark_garbage(state, file_id, was_committed=True)


def end(state: Transaction, command: EndExtents) -> Changed:
    """Remove up to MAX_ROWS rows from the end of an unused extent list, and then of the lists that only it has held.
    Content that nothing else refers to becomes garbage.
    """
    removed = 0
    waiting = [command.extents]
    while waiting and removed < MAX_ROWS:
        extents = waiting.pop()
        record = state.extent_list(extents)
        if record.holders or not state.has(schema.ENDED_LISTS, extents):
            continue
        first = max(0, record.rows - (MAX_ROWS - removed))
        for number in reversed(range(first, record.rows)):
            row = _row(state, extents, number)
            drop_part(state, extents, number)
            state.put_extent(extents, number, None)
            if record.has_branches:
                hold(state, row.content, -1)
                waiting.append(row.content)
            elif row.content != HOLE:
                refer(state, row.content, -1)
        state.put(schema.EXTENT_LISTS, extents, evolve(record, rows=first) if first else None)
        if not first:
            state.put(schema.ENDED_LISTS, extents, None)
        removed += record.rows - first
    return Changed(removed)
