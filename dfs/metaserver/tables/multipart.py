"""Reads of multipart uploads, their parts, and recipes.  Each call reads one bounded page."""

import hashlib
from bisect import bisect_right

from attrs import astuple

from dfs.codec.record import evolve
from dfs.kv.interfaces import IKeyValueStore, prefix_end
from dfs.metaserver.tables import extents as lists
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.paging import PAGE_BYTES
from dfs.metaserver.tables.queries import MAX_PAGE, ROW_BYTES
from dfs.metaserver.tables.records import ExtentRecord, FileState, MultipartRecord, PartRecord
from dfs.protocol import messages as m
from dfs.protocol.errors import FileNotFound, PreconditionFailed, UploadGone
from dfs.protocol.messages.recipes import RECIPE_ROWS, encode_recipe, owner_of
from dfs.protocol.values import FileId, PartKey, length_of, with_checksums

RECIPE_FIELDS = 9
"""Of FileInfo.  Clients store recipes too, and their bytes must be those that the leader vouches for."""


def known(record: MultipartRecord | None, name: str) -> MultipartRecord:
    """Return the record, after checking that it is an open or completed multipart upload of this name.  Raises
    UploadGone.
    """
    if record is None or record.name != name or not (record.is_open or record.file):
        raise UploadGone("there is no such multipart upload: it was aborted or has expired", hint="start it again")
    return record


def describe(upload_id: int, record: MultipartRecord) -> m.MultipartUpload:
    """Convert the record of a multipart upload to its message."""
    file = None if record.file is None else queries.describe(record.file_id, record.file, True)
    return m.MultipartUpload(record.name, upload_id, record.created_ms, record.replication, record.properties, file)


def describe_part(number: int, part: PartRecord) -> m.Part:
    """Convert the record of a part to its message."""
    return m.Part(number, part.version, part.length, part.created_ms, part.properties)


def list_parts(store: IKeyValueStore, request: m.ListParts) -> m.PartPage:
    """A page of the parts of a multipart upload.  Raises UploadGone."""
    upload_id = request.upload_id
    limit = min(request.limit, MAX_PAGE)
    record = known(schema.MULTIPARTS.get(store, upload_id), request.name)
    start = schema.PARTS.key(upload_id, request.after + 1)
    pairs = store.scan(start, prefix_end(schema.PARTS.prefix(upload_id)), limit + 1) if record.is_open else []
    parts = []
    size = 0
    for key, value in pairs[:limit]:
        parts.append(describe_part(schema.place_of(key)[1], schema.PARTS.codec.decode(value)))
        size += len(value)
        if size > PAGE_BYTES:
            break
    return m.PartPage(describe(upload_id, record), tuple(parts), len(parts) < len(pairs))


def list_uploads(store: IKeyValueStore, request: m.ListMultiparts) -> m.MultipartPage:
    """A page of the open multipart uploads."""
    begin = schema.OPEN_MULTIPARTS.letter + request.prefix.encode()
    start = max(begin, schema.OPEN_MULTIPARTS.key(request.after, request.after_id) + b"\x00")
    pairs = store.scan(start, prefix_end(begin), MAX_PAGE + 1)
    uploads = []
    size = 0
    for key, _ in pairs[:MAX_PAGE]:
        record = schema.MULTIPARTS.get(store, schema.file_id_of(key))
        assert record is not None
        uploads.append(describe(schema.file_id_of(key), record))
        size += len(key) + ROW_BYTES + length_of(record.properties)
        if size > PAGE_BYTES:
            break
    return m.MultipartPage(tuple(uploads), len(uploads) < len(pairs))


def idle_uploads(store: IKeyValueStore, since_ms: int, limit: int) -> list[int]:
    """The multipart uploads unused since the cluster time ``since_ms``, and ended ones that still hold parts."""
    pairs = store.scan(schema.MULTIPART_USE.key(0, 0), schema.MULTIPART_USE.key(since_ms + 1, 0), limit)
    return [schema.file_id_of(key) for key, _ in pairs]


def locate_part(store: IKeyValueStore, request: m.LocatePart) -> m.PartRange:
    """The byte range of one part of a file that a multipart upload made.  The extents carry their part's position, so a
    binary search finds its ends.  Raises FileNotFound.
    """
    file = queries.readable_file(store, request.file_id)
    if not file.extents:
        return m.PartRange(0, 0, 0)
    extents = queries.extent_list(store, file.extents)

    def place_of(row: int) -> int:
        return queries.extent(store, file.extents, row).part or 1 << 16  # appended rows lie behind all parts

    def end_of(place: int) -> int:
        rows = bisect_right(range(extents.rows), place, key=place_of)
        return queries.extent(store, file.extents, rows - 1).end if rows else 0

    if end_of(extents.parts) != file.size:
        return m.PartRange(0, 0, 0)
    start = end_of(request.place - 1)
    checksums = None
    if length := end_of(request.place) - start:
        (first,) = queries.list_extents(store, request.file_id, start, 1).extents
        if first.length == first.content.size == length:
            checksums = with_checksums(None, queries.readable_file(store, first.content.file_id).properties)
    return m.PartRange(start, length, extents.parts, checksums)


def patched(store: IKeyValueStore, request: m.GetPatched) -> m.FileInfo:
    """The version that a patch has made.  Raises PreconditionFailed if that has ended already."""
    patch = schema.FILES.get(store, request.patch)
    file_id = patch.past.patched if patch is not None and patch.name == request.name else 0
    if (file := schema.FILES.get(store, file_id)) is None:
        raise PreconditionFailed(f"{request.name!r} was replaced again meanwhile")
    return evolve(queries.describe(file_id, file, file.name == request.name), name=request.name)


def next_recipe(store: IKeyValueStore, name: str, version: int = 0) -> m.Recipe | m.TreeRecipe | m.Done:
    """Answer a GetRecipe request: the next recipe (a copy of a composed file's extents) to store on chunk servers, or
    Done if none is missing.  Raises FileNotFound.
    """
    file_id = version or queries.get_file(store, name, None).file_id
    recipe = _recipe(store, file_id, None)
    if recipe is None or owner_of(recipe)[0] != name:
        return m.Done()
    stored = store.get(schema.PARTS.key(file_id, 0))
    is_named = stored and queries.readable_file(store, schema.PARTS.codec.decode(stored).content).name == name
    return m.Done() if is_named and isinstance(recipe, m.Recipe) and not recipe.rows else recipe


def check_recipe(store: IKeyValueStore, name: str, key: PartKey) -> None:
    """Check that the recipe which a client wants to store has the SHA-256 of the file's present one.  Raises
    FileNotFound, PreconditionFailed.
    """
    recipe = _recipe(store, key.owner, key.first_row)
    if recipe is None or owner_of(recipe)[0] != name:
        raise FileNotFound(f"there is no file with id {key.owner}")
    is_tree = isinstance(recipe, m.TreeRecipe) or not recipe.count
    last_place = recipe.last_place if isinstance(recipe, m.TreeRecipe) else 0
    if hashlib.sha256(encode_recipe(recipe)).digest() != key.sha256 or (is_tree and key.first_row != last_place):
        raise PreconditionFailed(f"this is not the present recipe of {name!r}")


def _recipe(store: IKeyValueStore, file_id: int, first_row: int | None) -> m.Recipe | m.TreeRecipe | None:
    """
    A file's recipe from ``first_row`` on, or from the first row that no stored recipe has.  None for a plain file.

    A tree first needs the recipes of its lists, and then one that only names its root.
    """
    file = queries.readable_file(store, file_id)
    info = m.FileInfo(*astuple(queries.describe(file_id, file, True), recurse=False)[:RECIPE_FIELDS])
    list_id = file.extents
    if not list_id:
        return None
    extents = queries.extent_list(store, list_id)
    if extents.height:
        return m.Recipe(info, list_id, 0, 0, 0, ()) if extents.recorded else _tree_recipe(store, info, list_id)

    count = bisect_right(range(extents.rows), info.size, key=lambda row: queries.extent(store, list_id, row).end)
    first = min(extents.recorded if first_row is None else first_row, count)
    rows = (queries.extent(store, list_id, number) for number in range(first, min(count, first + RECIPE_ROWS)))
    return m.Recipe(info, list_id, extents.parts, count, first, tuple(_recipe_row(store, row) for row in rows))


def _tree_recipe(store: IKeyValueStore, info: m.FileInfo, root: int) -> m.TreeRecipe:
    get = lists.reader(store)
    unrecorded = lists.unrecorded(get, root)
    found = (
        m.RecipeList(
            extents, head.height, tuple(_recipe_row(store, row) for row in lists.rows(get, extents, head.rows))
        )
        for _, extents, head in unrecorded
    )
    return m.TreeRecipe(info.name, info.file_id, info.replication, unrecorded[-1][0], tuple(found))


def _recipe_row(store: IKeyValueStore, row: ExtentRecord) -> m.RecipeRow:
    content = schema.FILES.get(store, row.content)  # a hole and a list have none
    nameless = content is not None and content.state is FileState.CONTENT
    return m.RecipeRow(FileId(row.content), row.offset, row.length, row.part, nameless)
