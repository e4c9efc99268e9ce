"""Lists all committed files with the recorded locations of their chunks, a page at a time, for `dfs fsck` and `dfs
whatif`.

Every file that has chunks is shown, with or without a name.  The trash is only the first holder of a deleted file: a
snapshot, a window or a copy may show the same bytes.

The order is that of file ids and indexes, so a page is a short range of two tables and costs the same whatever the
cluster holds.  A page is linearizable; over pages, a file that is there throughout is shown whole, and one that comes
or goes meanwhile may be shown or not.  Under a prefix the order is that of the names, and no other file is read.
"""

import struct
from collections.abc import Iterator
from typing import Any

from dfs.kv.interfaces import IKeyValueStore, prefix_end
from dfs.metaserver.tables import extents as lists
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.queries import describe
from dfs.metaserver.tables.records import ChunkRecord, FileRecord, FileState, Standing
from dfs.metaserver.tables.table import Table
from dfs.protocol.errors import BadRequest
from dfs.protocol.messages import SurveyedChunk, SurveyedFile, SurveyedNode, SurveyedShard, SurveyedStripe, SurveyPage
from dfs.protocol.values import FileId, Generation, NodeState

PLACE_LENGTH = 12  # file id u64, index u32
LAST_INDEX = 0xFFFFFFFF
ROW_BYTES = 64  # of a chunk, a file or a node besides names and numbers, at most

BY_NAME: tuple[Table[Any], ...] = (schema.NAMES, schema.FORMER, schema.OPEN_MULTIPARTS)
SCAN_ROWS = 64  # rows that one scan reads
_WITHIN = struct.Struct(">BBI")
"""Under a prefix a token has a place, which is that of a file that may go on in the next page.  Then come one of
BY_NAME, a section and a number (see :func:`_shown`), and the key in that table without its letter."""


class _Page:
    """Collects the files, chunks and nodes of one page of a survey, within its limits of rows and bytes.

    :ivar at: the place of the last row that is in it, b"" before the first.
    """

    def __init__(self, store: IKeyValueStore, states: queries.States, limit: int) -> None:
        self._store = store
        self._states = states
        self._left = limit
        self._bytes = queries.PAGE_BYTES
        self._nodes: dict[int, SurveyedNode] = {}
        self._files: list[SurveyedFile] = []
        self.at = b""

    @property
    def full(self) -> bool:
        return self._left <= 0 or self._bytes <= 0

    def take(self, file_id: int, raw: bytes, first_index: int) -> bool:
        """Add a file's chunks from ``first_index`` on, until the page is full.  Returns whether all of them were
        added."""
        record = schema.FILES.codec.decode(raw)
        if record.extents or record.past.is_stand_in:  # its content is shown by itself
            self.at = schema.place(file_id, LAST_INDEX)
            self._left -= 1  # it was looked at: a page that is not full is the last one
            return True
        info = describe(file_id, record)
        self._bytes -= len(info.name.encode()) + 2 * ROW_BYTES
        # a stream was given places beyond its end, which stay on record as long as the file
        start = schema.CHUNKS.key(file_id, first_index)
        end = schema.CHUNKS.key(file_id, info.count)
        pairs = self._store.scan(start, end, self._left + 1)
        chunks: list[SurveyedChunk] = []
        for key, value in pairs:
            if chunks and self.full:
                break
            chunks.append(self._chunk(*schema.place_of(key), schema.CHUNKS.codec.decode(value)))
        if not pairs:
            self._left -= 1  # an empty file is a row too

        is_nameless = record.state in (FileState.TRASHED, FileState.HELD)
        is_past = is_nameless and schema.REFERENCES.get(self._store, file_id) is None
        has_ended = is_nameless or (record.state is FileState.CONTENT and bool(record.since))
        is_shared = has_ended and not is_past and not self._is_part_of_successor(record)
        self._files.append(SurveyedFile(info, tuple(chunks), is_past, is_shared))
        complete = len(chunks) == len(pairs)
        self.at = schema.place(file_id, LAST_INDEX if complete else chunks[-1].index)
        return complete

    def pass_over(self) -> None:
        """Count a row that was read but adds nothing against the page's limit."""
        self._left -= 1

    def _is_part_of_successor(self, file: FileRecord) -> bool:
        """Whether a composed file has the name that a shared content once had, as after an append or an edit."""
        file_id = queries.named(self._store, file.name)
        present = schema.FILES.get(self._store, file_id) if file_id else None
        return present is not None and bool(present.extents)

    def _chunk(self, file_id: int, index: int, record: ChunkRecord) -> SurveyedChunk:
        nodes = record.nodes if record.committed else ()
        shards = queries.shards(self._store, file_id, index, record.scheme) if record.scheme else ()
        for holders in (nodes, *(shard.nodes for shard in shards)):
            for number in holders:
                self._name(number)
            self._bytes -= ROW_BYTES + 4 * len(holders)
            self._left -= 1
        surveyed = tuple(SurveyedShard(shard.sha256, shard.nodes) for shard in shards)
        stripe = SurveyedStripe(record.scheme, surveyed) if record.scheme else None
        return SurveyedChunk(index, Generation(record.generation), record.length, record.sha256, nodes, None, stripe)

    def _name(self, number: int) -> None:
        if number in self._nodes:
            return
        record = queries.node(self._store, number)
        if record is None:
            return  # the asker takes a number without a name for a node that is gone
        state = self._states.get(number, NodeState.ALIVE)
        if record.standing == Standing.DEAD:
            state = NodeState.DEAD
        self._nodes[number] = SurveyedNode(number, record.name, record.address, state, record.rack)
        self._bytes -= ROW_BYTES + len(f"{record.name}{record.address}{record.rack}".encode())

    def finish(self, ends: bool, within: bytes = b"") -> SurveyPage:
        return SurveyPage(tuple(self._files), tuple(self._nodes.values()), b"" if ends else self.at + within)


def survey(store: IKeyValueStore, after: bytes, limit: int, states: queries.States, prefix: str = "") -> SurveyPage:
    """Answer a Survey request: a page of files with their chunks, after the token ``after``.  ``states`` is the
    leader's view of the nodes by number.  Raises BadRequest.
    """
    within = after[PLACE_LENGTH:]
    after = after[:PLACE_LENGTH]
    is_token = len(within) >= _WITHIN.size if prefix else len(after) == PLACE_LENGTH and not within
    if not 1 <= limit <= queries.MAX_PAGE or (after and not is_token):
        raise BadRequest(f"a page has 1 to {queries.MAX_PAGE} rows and begins after a place that a page gave")

    page = _Page(store, states, limit)
    file_id, index = schema.place_of(after) if after else (0, LAST_INDEX)
    if after and index != LAST_INDEX:
        raw = store.get(schema.FILES.key(file_id))
        if raw is not None and not page.take(file_id, raw, index + 1):
            return page.finish(False, within)
    if prefix:
        return _by_name(store, page, prefix, within)
    pairs = store.scan(schema.FILES.key(file_id + 1), prefix_end(schema.FILES.letter), limit + 1)
    for key, value in pairs:
        if page.full or not page.take(FileId(schema.file_id_of(key)), value, 0):
            return page.finish(ends=False)
    return page.finish(ends=True)


def _by_name(store: IKeyValueStore, page: _Page, prefix: str, within: bytes) -> SurveyPage:
    page.at = page.at or schema.place(0, LAST_INDEX)
    for file_id, is_named, following in _under(store, prefix, within):
        if page.full:
            return page.finish(False, within)
        raw = store.get(schema.FILES.key(file_id))
        within = following
        if raw is None or (not is_named and _is_listed(schema.FILES.codec.decode(raw), prefix)):
            page.pass_over()
        elif not page.take(file_id, raw, 0):
            return page.finish(False, within)
    return page.finish(ends=True)


def _is_listed(content: FileRecord, prefix: str) -> bool:
    """Whether some content is itself a present or former file under the prefix, and so is surveyed under its own
    name."""
    return content.name.startswith(prefix) and (content.state is FileState.LIVE or bool(content.past.until))


def _under(store: IKeyValueStore, prefix: str, within: bytes) -> Iterator[tuple[int, bool, bytes]]:
    """Yield each file whose bytes belong to a name under the prefix: its id, whether it was found by its own name, and
    the rest of the token that resumes after it.
    """
    first, *resumed = _WITHIN.unpack_from(within) if within else (0, 0, 0)
    for number, table in enumerate(BY_NAME[first:], first):
        begin = table.prefix(prefix)
        start = table.letter + within[_WITHIN.size :] if number == first else b""
        for key, value in _rows(store, max(begin, start), begin):
            section, row = resumed if key == start else (0, 0)
            for at, file_id in _shown(store, table, key, value, (section, row)):
                yield file_id, not at[0], _WITHIN.pack(number, at[0], at[1] + 1) + key[1:]


def _rows(store: IKeyValueStore, start: bytes, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
    while start.startswith(prefix) and (pairs := store.scan(start, prefix_end(prefix), SCAN_ROWS)):
        yield from pairs
        start = pairs[-1][0] + b"\0" if len(pairs) == SCAN_ROWS else b""


def _shown(
    store: IKeyValueStore, table: Table[Any], key: bytes, value: bytes, start: tuple[int, int]
) -> Iterator[tuple[tuple[int, int], int]]:
    """Yield ((section, number), file id) for each stored file that a row of a BY_NAME table needs, from the position
    ``start`` on.  Section 0 is the file itself, 1 the rows of its extent list, 2 the recipes of that list, and 3 its
    own recipe or the parts of an upload.
    """
    is_upload = table is schema.OPEN_MULTIPARTS
    owner = schema.file_id_of(key) if is_upload else table.codec.decode(value).number
    if start == (0, 0):
        yield start, owner

    file = None if is_upload else schema.FILES.get(store, owner)
    extents = file.extents if file else 0
    if file and extents and table is schema.FORMER:  # after an append the present file shows all that this one does
        present = schema.FILES.get(store, queries.named(store, file.name) or 0)
        if present and present.extents == extents and present.size >= file.size:
            extents = 0

    may_own_parts = not file or file.extents
    sections: tuple[tuple[Table[Any], int], ...] = (
        (schema.EXTENTS, extents),
        (schema.PARTS, extents),
        (schema.PARTS, owner if may_own_parts else 0),
    )
    first_section, first_row = start
    for section, (rows, holder) in enumerate(sections, 1):
        if not holder or section < first_section:
            continue
        first = first_row if section == first_section else 0
        if holder == extents and queries.extent_list(store, extents).has_branches:
            yield from (((section, number), content) for number, content in _of_tree(store, rows, extents, first))
            continue
        for row_key, raw in _rows(store, rows.key(holder, first), rows.prefix(holder)):
            row = rows.codec.decode(raw)
            is_beyond_file = file and rows is schema.EXTENTS and row.end - row.length >= file.size
            if is_beyond_file:
                break
            yield (section, schema.place_of(row_key)[1]), row.content


def _of_tree(store: IKeyValueStore, rows: Table[Any], root: int, first: int) -> Iterator[tuple[int, int]]:
    """Yield (number, file id) for the pieces of a tree, or else for its recipes, from the number ``first`` on."""
    get = lists.reader(store)
    if rows is schema.EXTENTS:
        yield from enumerate((piece.content for piece in lists.pieces_from(get, root, first)), first)
        return
    for place, extents, head in lists.tree_lists(get, root, lambda place, *_: place >= first):
        recipe = schema.PARTS.get(store, extents, head.rows - 1)
        yield place, recipe.content if recipe else 0
