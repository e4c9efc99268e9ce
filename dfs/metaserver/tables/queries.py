"""The basic queries of the tables, for clients, the leader's planners and status.  Each call reads one bounded page.
Those of clients run after a read index, so they are linearizable.
"""

from collections.abc import Container
from typing import Protocol

from dfs.codec.record import record
from dfs.kv.interfaces import IKeyValueStore, prefix_end
from dfs.metaserver.tables import extents, schema
from dfs.metaserver.tables.name_row import copied_file
from dfs.metaserver.tables.paging import NO_LIMIT, PageBudget, TimeLimit
from dfs.metaserver.tables.paging import PAGE_BYTES as PAGE_BYTES
from dfs.metaserver.tables.records import (
    UNENDING_MS,
    ChunkRecord,
    ExtentList,
    ExtentRecord,
    FileRecord,
    FileState,
    GarbageRecord,
    Head,
    NodeAdminRecord,
    NodeRecord,
    ReplicaRecord,
    RetiredRecord,
    Standing,
    UploadRecord,
)
from dfs.protocol.errors import BadRequest, FileNotFound
from dfs.protocol.limits import MAX_CHUNK_SERVERS
from dfs.protocol.messages import (
    ChunkInfo,
    ChunkPage,
    DiskLabel,
    Extent,
    ExtentPage,
    FileInfo,
    FilePage,
    Replica,
    Shard,
    Stripe,
)
from dfs.protocol.redundancy import FIRST_SHARD, Scheme, chunk_of, is_shard
from dfs.protocol.values import (
    CHUNK_SIZE,
    HOLE,
    NO_DIGEST,
    FileId,
    Generation,
    NodeState,
    check_name,
    chunk_id,
    length_of,
)

MAX_PAGE = 1000
SCAN_NAMES = 128
"""Names that a listing reads at once, about eight pages of the disk."""
LEVEL_SCAN = 2
"""The same behind a folder, because the next names may all lie in another one."""
AFTER_ALL = b"\xff"
"""No name has this byte, which is greater than each that one has: a page after ``reports/`` and this is after all names
below ``reports/``."""
ROW_BYTES = 224  # of a row besides its names, at most

NO_CONTENT = FileInfo("", HOLE, 0, NO_DIGEST, 0, CHUNK_SIZE, 0, 0)  # of a hole

type Key = tuple[int, int]  # of a chunk: file id, index


class States(Protocol):
    """The states of nodes by number: a dict, or an object that computes them on demand."""

    def get(self, number: int, default: NodeState, /) -> NodeState:
        """The state of a node, with a default as in ``dict.get``."""


class ReaderStates(States, Protocol):
    """The states of nodes, and which of them have slow disks, by which readers rank replicas."""

    @property
    def slow(self) -> Container[int]: ...


@record
class CodedChunk:
    """The record of a coded chunk, and those of its shards by position."""

    scheme: Scheme
    record: ChunkRecord
    shards: tuple[ChunkRecord, ...]


@record
class ChunkCopies:
    """A committed chunk or shard of a living file, as the repair planner needs it.  ``nodes`` are its recorded holders,
    including dead ones.  ``retired`` are nodes whose surplus replica may not be deleted yet.  ``tried`` are other nodes
    that may have bytes of it, damaged or of another generation.

    A shard is healed like a chunk that wants one replica.  ``coded`` is then the chunk that it belongs to.
    """

    file_id: int
    index: int
    generation: int
    length: int
    sha256: bytes
    nodes: tuple[int, ...]
    wanted: int
    retired: tuple[int, ...] = ()
    tried: tuple[int, ...] = ()
    coded: CodedChunk | None = None

    @property
    def former(self) -> tuple[int, ...]:
        """The nodes that may still have bytes of a chunk for which no holder is recorded."""
        return () if self.nodes else tuple(node for node in self.tried if node not in self.retired)

    @property
    def scheme(self) -> Scheme:
        return Scheme.copies(self.wanted) if self.coded is None else self.coded.scheme

    @property
    def siblings(self) -> dict[int, ChunkRecord]:
        """The other shards of its chunk, by index."""
        if self.coded is None:
            return {}
        shards = zip(self.coded.scheme.indexes(chunk_of(self.index)), self.coded.shards, strict=True)
        return {index: shard for index, shard in shards if index != self.index}

    @property
    def others(self) -> tuple[int, ...]:
        """The nodes that hold the other shards of its chunk; () if it is not a shard."""
        return () if self.coded is None else tuple(node for each in self.siblings.values() for node in each.nodes)

    def is_whole_on(self, nodes: Container[int]) -> bool:
        """Whether these nodes hold all its replicas, and every other shard of its chunk."""
        has_siblings = all(any(node in nodes for node in each.nodes) for each in self.siblings.values())
        return has_siblings and sum(node in nodes for node in self.nodes) >= self.wanted


def head(store: IKeyValueStore) -> Head | None:
    """The head record, with the last applied index and the counters.  None before the first entry is applied."""
    return schema.HEAD.get(store)


def named(store: IKeyValueStore, name: str) -> int | None:
    """The id of the file that has the name."""
    record = schema.NAMES.get(store, name)
    return None if record is None else record.number


def file_in_row(store: IKeyValueStore, name: bytes, value: bytes) -> tuple[int, FileRecord | None]:
    """The id and the record of the file in a row of NAMES.  Only a row without a copy costs a further read."""
    if (found := copied_file(name, value)) is not None:
        return found
    file_id = schema.NAMES.codec.decode(value).number
    return file_id, schema.FILES.get(store, file_id)


def named_file(store: IKeyValueStore, name: str) -> tuple[int, FileRecord] | None:
    """The file that has the name, with its id."""
    value = store.get(schema.NAMES.key(name))
    file_id, file = (0, None) if value is None else file_in_row(store, name.encode(), value)
    return None if file is None else (file_id, file)


def upload(store: IKeyValueStore, file_id: int) -> UploadRecord | None:
    """The record of an upload in progress, or None."""
    return schema.UPLOADS.get(store, file_id)


def chunk(store: IKeyValueStore, file_id: int, index: int) -> ChunkRecord | None:
    return schema.CHUNKS.get(store, file_id, index)


def node(store: IKeyValueStore, number: int) -> NodeRecord | None:
    return schema.NODES.get(store, number)


def life(store: IKeyValueStore, number: int) -> NodeAdminRecord:
    """A node's administrative record: whether it is to stay or leave, its maintenance, and its recent returns."""
    return schema.NODE_ADMIN.get(store, number) or NodeAdminRecord()


def replica(store: IKeyValueStore, number: int, file_id: int, index: int) -> ReplicaRecord | None:
    return schema.REPLICAS.get(store, number, file_id, index)


def retired(store: IKeyValueStore, number: int, file_id: int, index: int) -> RetiredRecord | None:
    return schema.RETIRED.get(store, number, file_id, index)


def garbage(store: IKeyValueStore, file_id: int) -> GarbageRecord | None:
    """The record of an ended file whose chunks are not all deleted yet, or None."""
    return schema.GARBAGE.get(store, file_id)


def describe(file_id: int, file: FileRecord, with_properties: bool = False) -> FileInfo:
    """Convert a file's record to a FileInfo.  It has the properties only if they are asked for."""
    past = file.past
    return FileInfo(  # by position, which is twice as quick
        file.name,
        FileId(file_id),
        file.size,
        file.digest,
        file.replication,
        file.chunk_size,
        file.count,
        file.created_ms,
        file.properties if with_properties else None,
        file.changed_ms,
        file.spec,
        past.version_id,
        past.origin,
        past.origin_digest,
        file.restored_ms,
        file.holes,
    )


def get_file(store: IKeyValueStore, name: str | None, file_id: int | None, with_properties: bool = False) -> FileInfo:
    """Look up a file by name or by id.  Raises FileNotFound, BadRequest."""
    if (name is None) == (file_id is None):
        raise BadRequest("exactly one of name and file id is needed")
    if name is not None:
        check_name(name)
        file_id, file = named_file(store, name) or (None, None)
    else:
        file = schema.FILES.get(store, file_id)
    if file is None or file_id is None or file.state in (FileState.TRASHED, FileState.HELD):
        what = f"named {name!r}" if name is not None else f"with id {file_id}"
        raise FileNotFound(f"there is no file {what}")
    return describe(file_id, file, with_properties)


def list_files(
    store: IKeyValueStore,
    prefix: str,
    token: bytes,
    limit: int,
    delimiter: str = "",
    with_properties: bool = False,
    time: TimeLimit = NO_LIMIT,
) -> FilePage:
    """
    A page of files, in byte order of their names.  A name that is there throughout appears exactly once over all pages.
    A folder costs one scan at most, however many names lie below it.
    """
    check_limit(limit)
    begin = schema.NAMES.prefix(prefix)
    mark = delimiter.encode()
    budget = PageBudget(limit, time)
    end = prefix_end(begin)
    ahead = LEVEL_SCAN if mark else SCAN_NAMES
    files: list[FileInfo] = []
    folders: list[str] = []

    while True:
        at = max(begin, schema.NAMES.letter + token + b"\0") if token else begin
        wanted = min(ahead, budget.left + 1)
        pairs = store.scan(at, end, wanted)
        ahead = min(2 * ahead, SCAN_NAMES)
        for key, value in pairs:
            if (name := key[1:]) <= token:  # it lies in the last folder
                continue
            if budget.is_full:
                return FilePage(tuple(files), token, tuple(folders))
            if mark and (cut := key.find(mark, len(begin))) >= 0:
                folder = key[1 : cut + len(mark)]
                folders.append(folder.decode())
                budget.add(len(folder))
                token = folder + AFTER_ALL
                ahead = LEVEL_SCAN
                continue
            token = name
            file_id, file = file_in_row(store, name, value)
            if file is not None:
                files.append(describe(file_id, file, with_properties))
                is_long = with_properties and len(value) == 9  # a copy is a quicker measure than the properties
                budget.add(len(name) + ROW_BYTES + (length_of(file.properties) if is_long else len(value)))
        if len(pairs) < wanted:
            return FilePage(tuple(files), b"", tuple(folders))


def list_extents(store: IKeyValueStore, file_id: int, offset: int, limit: int) -> ExtentPage:
    """A page of a composed file's extents.  A binary search finds the first."""
    check_limit(limit)
    file = readable_file(store, file_id)
    if not file.extents:
        raise BadRequest("this file has chunks of its own")
    found: list[Extent] = []
    contents: dict[int, FileInfo] = {HOLE: NO_CONTENT}
    size = 0
    for row in extents.pieces(extents.reader(store), file.extents, offset):
        if offset >= file.size:
            break
        if (content := contents.get(row.content)) is None:
            content = contents[row.content] = describe(row.content, readable_file(store, row.content))
        skip = offset - (row.end - row.length)
        length = min(row.length - skip, file.size - offset)
        found.append(Extent(offset, length, row.offset + skip, content))
        size += len(content.name.encode()) + ROW_BYTES
        offset += length
        if len(found) == limit or size > PAGE_BYTES:
            break
    return ExtentPage(tuple(found), bool(extent_list(store, file.extents).height))


def whole_extent(store: IKeyValueStore, file_id: int, offset: int) -> Extent:
    """The extent of a composed file that includes the byte at ``offset``, from its beginning.  Raises FileNotFound."""
    row = next(extents.pieces(extents.reader(store), readable_file(store, file_id).extents, offset))
    return list_extents(store, file_id, row.end - row.length, 1).extents[0]


def readable_file(store: IKeyValueStore, file_id: int) -> FileRecord:
    """The record of a committed file, whether or not it still has a name.  Raises FileNotFound."""
    file = schema.FILES.get(store, file_id)
    if file is None:
        raise FileNotFound(f"there is no file with id {file_id}")
    return file


def extent_list(store: IKeyValueStore, list_id: int) -> ExtentList:
    raw = store.get(schema.EXTENT_LISTS.key(list_id))
    assert raw is not None
    return schema.EXTENT_LISTS.codec.decode(raw)


def extent(store: IKeyValueStore, list_id: int, row: int) -> ExtentRecord:
    raw = store.get(schema.EXTENTS.key(list_id, row))
    assert raw is not None
    return schema.EXTENTS.codec.decode(raw)


def ended_lists(store: IKeyValueStore, limit: int) -> list[int]:
    """The ids of up to ``limit`` extent lists that no file uses any more, and that wait to be removed."""
    return [list_id for list_id, _ in schema.ENDED_LISTS.page(store, limit)]


def next_in_trash(store: IKeyValueStore, limit: int, after: tuple[int, int] = (0, 0)) -> list[tuple[int, FileRecord]]:
    """The ids and records of the files whose trash time ends first, including stand-ins.  Files that a recovery keeps
    until a person purges them are left out.

    :param after: the ``ends_ms`` and the id of the last file of the previous page.
    """
    table = schema.WAITING
    start = table.key(after[0], after[1] + 1)
    pairs = store.scan(start, table.prefix(UNENDING_MS), limit) if after[0] < UNENDING_MS else []
    if len(pairs) < limit:
        pairs += store.scan(max(start, table.prefix(UNENDING_MS + 1)), prefix_end(table.letter), limit - len(pairs))
    return [(file_id := schema.file_id_of(key), readable_file(store, file_id)) for key, _ in pairs]


def drafts_in_trash(store: IKeyValueStore, limit: int, after: tuple[int, int] = (0, 0)) -> list[tuple[int, FileRecord]]:
    """Like :func:`next_in_trash`, for the superseded drafts alone."""
    table = schema.TRASHED_DRAFTS
    pairs = store.scan(table.key(after[0], after[1] + 1), prefix_end(table.letter), limit)
    return [(file_id := schema.file_id_of(key), readable_file(store, file_id)) for key, _ in pairs]


def oldest_open_drafts(store: IKeyValueStore, limit: int) -> list[tuple[int, FileRecord]]:
    """The ids and records of the drafts that have had their names for the longest time."""
    names = (schema.OPEN_DRAFTS.parse(key)[1] for key, _ in schema.OPEN_DRAFTS.scan(store, limit))
    return [found for name in names if (found := named_file(store, name))]


def due_in_trash(store: IKeyValueStore, now_ms: int, at_least: int, limit: int) -> list[tuple[int, FileRecord]]:
    """Like :func:`next_in_trash`, but only the files whose trash time is over, or the first ``at_least`` if those are
    more.  The leader asks every second, and mostly none is due.
    """
    table = schema.WAITING
    due = len(store.scan(table.letter, table.prefix(now_ms + 1), limit))
    wanted = min(max(due, at_least), limit)
    return next_in_trash(store, wanted) if wanted else []


def check_limit(limit: int) -> None:
    if not 1 <= limit <= MAX_PAGE:
        raise BadRequest(f"a page has 1 to {MAX_PAGE} entries, not {limit}")


def list_chunks(
    store: IKeyValueStore,
    cluster_id: bytes,
    file_id: int,
    first_index: int,
    limit: int,
    states: ReaderStates,
) -> ChunkPage:
    """A page of the committed chunks of a file or an upload, with their replicas.  It may be short, because uncommitted
    chunks are skipped.  ``states`` is the leader's view of the nodes by number; for a node that it lacks, the recorded
    standing counts.
    """
    check_limit(limit)
    if schema.FILES.get(store, file_id) is None and upload(store, file_id) is None:
        raise FileNotFound(f"there is no file with id {file_id}")
    start = schema.CHUNKS.key(file_id, first_index)
    pairs = store.scan(start, max(start, schema.CHUNKS.key(file_id, FIRST_SHARD)), limit + 1)
    known: dict[int, Replica] = {}
    chunks: list[ChunkInfo] = []
    taken = size = 0
    for key, value in pairs[:limit]:
        if size > PAGE_BYTES:
            break
        taken += 1
        record = schema.CHUNKS.codec.decode(value)
        if record.committed:
            info = _chunk_info(store, cluster_id, file_id, schema.place_of(key)[1], record, states, known)
            chunks.append(info)
            size += chunk_bytes(info)
    return ChunkPage(tuple(chunks), schema.place_of(pairs[taken][0])[1] if len(pairs) > taken else None)


def only_chunk(
    store: IKeyValueStore, cluster_id: bytes, file_id: int, states: ReaderStates, known: dict[int, Replica]
) -> ChunkInfo | None:
    """The chunk of a single-chunk file, as :func:`list_chunks` describes it, or None.

    :param known: nodes that were looked up, for files that are asked for together lie at the same few.
    """
    record = chunk(store, file_id, 0)
    return None if record is None else _chunk_info(store, cluster_id, file_id, 0, record, states, known)


def _chunk_info(
    store: IKeyValueStore,
    cluster_id: bytes,
    file_id: int,
    index: int,
    record: ChunkRecord,
    states: ReaderStates,
    known: dict[int, Replica],
) -> ChunkInfo:
    replicas = tuple([known.get(number) or _replica(store, number, states, known) for number in record.nodes])
    identity = chunk_id(cluster_id, FileId(file_id), index)
    stripe = None
    fast = record.fast_hashes if record.scheme and len(record.fast_hashes) == record.scheme.data else ()
    if record.scheme is not None:
        each = shards(store, file_id, index, record.scheme)
        held = [Shard(one.sha256, tuple(_replica(store, node, states, known) for node in one.nodes)) for one in each]
        stripe = Stripe(record.scheme, tuple(held))
    generation = Generation(record.generation)
    return ChunkInfo(index, identity, generation, record.length, record.sha256, replicas, None, stripe, fast)


def chunk_bytes(info: ChunkInfo) -> int:
    """About how much of a page a chunk takes."""
    return ROW_BYTES + sum(map(_size, info.holders)) + (56 * len(info.stripe.shards) if info.stripe else 0)


def _size(replica: Replica) -> int:
    return len(replica.node.encode()) + len(replica.address.encode()) + 16


def _replica(store: IKeyValueStore, number: int, states: ReaderStates, known: dict[int, Replica]) -> Replica:
    if number not in known:
        record = node(store, number)
        assert record is not None  # a node goes after the last of its replicas
        state = states.get(number, NodeState.ALIVE)
        if record.standing == Standing.DEAD:
            state = NodeState.DEAD
        known[number] = Replica(record.name, record.address, state, number in states.slow)
    return known[number]


def nodes_page(store: IKeyValueStore, after: int = 0, limit: int = MAX_PAGE) -> list[tuple[int, NodeRecord]]:
    """A page of the nodes whose numbers are above ``after``."""
    return schema.NODES.page(store, limit, start=(after + 1,))


def labels(store: IKeyValueStore) -> dict[str, DiskLabel]:
    """The disk labels, by the name of the chunk server."""
    return dict(schema.LABELS.page(store, MAX_CHUNK_SERVERS))


def uploads_page(store: IKeyValueStore, after: int = 0, limit: int = MAX_PAGE) -> list[tuple[int, UploadRecord]]:
    """A page of the uploads whose file ids are above ``after``.  A new leader reads them to grant each a full lease."""
    return schema.UPLOADS.page(store, limit, start=(after + 1,))


def expired_range(store: IKeyValueStore, now_ms: int) -> int | None:
    """The first id of the oldest open range of reserved ids, if its time is over; else None."""
    return next((first for first, record in schema.OPEN_RANGES.page(store, 1) if record.ends_ms <= now_ms), None)


def garbage_page(store: IKeyValueStore, after: int = 0, limit: int = MAX_PAGE) -> list[tuple[int, GarbageRecord]]:
    """A page of the ended files that await garbage collection, with file ids above ``after``."""
    return schema.GARBAGE.page(store, limit, start=(after + 1,))


def chunks_page(
    store: IKeyValueStore, file_id: int, first_index: int, limit: int = MAX_PAGE
) -> list[tuple[int, ChunkRecord]]:
    """Chunk records of a file, upload or garbage, committed or not, from ``first_index``."""
    return schema.CHUNKS.page(store, limit, file_id, start=(file_id, first_index))


def short_page(store: IKeyValueStore, after: bytes = b"", limit: int = MAX_PAGE) -> list[tuple[int, int]]:
    """A page of the under-replicated chunks as (file id, index), after the cursor ``after`` (12 bytes,
    schema.place)."""
    return [schema.place_of(key) for key, _ in schema.UNDER_REPLICATED.scan(store, limit, after=after)]


def all_chunks_page(store: IKeyValueStore, after: bytes = b"", limit: int = MAX_PAGE) -> list[tuple[int, int]]:
    """A page of all chunks as (file id, index), after the cursor ``after`` (12 bytes, schema.place)."""
    return [schema.place_of(key) for key, _ in schema.CHUNKS.scan(store, limit, after=after)]


def retired_page(
    store: IKeyValueStore, after: bytes = b"", limit: int = MAX_PAGE
) -> list[tuple[int, tuple[int, int], RetiredRecord]]:
    """A page of the retired surplus replicas as (node, (file id, index), record), after the cursor ``after`` (16 bytes,
    :func:`retired_place`).
    """
    pairs = schema.RETIRED.scan(store, limit, after=after)
    return [(int.from_bytes(key[1:5]), schema.place_of(key), schema.RETIRED.codec.decode(raw)) for key, raw in pairs]


def retired_place(number: int, place: tuple[int, int]) -> bytes:
    """The cursor with which :func:`retired_page` goes on after this node's replica of this chunk."""
    return schema.RETIRED.key(number, *place)[1:]


def replicas_page(
    store: IKeyValueStore, number: int, after: bytes = b"", limit: int = MAX_PAGE
) -> list[tuple[int, int, ReplicaRecord]]:
    """A page of a node's recorded replicas as (file id, index, record), after the cursor ``after`` (12 bytes,
    schema.place).
    """
    prefix = schema.REPLICAS.prefix(number)
    start = prefix + after + b"\x00" if after else prefix
    pairs = store.scan(start, prefix_end(prefix), limit)
    return [(*schema.place_of(key), schema.REPLICAS.codec.decode(value)) for key, value in pairs]


def copies(store: IKeyValueStore, file_id: int, index: int) -> ChunkCopies | None:
    """
    The replicas of a chunk or shard, for repair.  None where there is nothing to heal: the chunk is not committed, the
    file has ended, or the piece does not belong to the scheme in force.
    """
    record = whole = chunk(store, file_id, index)
    if is_shard(index):
        whole = chunk(store, file_id, chunk_of(index))
    if record is None or whole is None or not whole.committed:
        return None
    owner: FileRecord | UploadRecord | None = schema.FILES.get(store, file_id) or upload(store, file_id)
    wanted = 0 if owner is None else whole.wants(chunk_of(index), index, owner.replication)
    if not wanted:
        return None

    scheme = whole.scheme
    coded = None if scheme is None else CodedChunk(scheme, whole, shards(store, file_id, chunk_of(index), scheme))
    retired = tuple(node for node in record.tried if store.get(schema.RETIRED.key(node, file_id, index)) is not None)
    return ChunkCopies(
        file_id=file_id,
        index=index,
        generation=record.generation,
        length=record.length,
        sha256=record.sha256,
        nodes=record.nodes,
        wanted=wanted,
        retired=retired,
        tried=record.tried,
        coded=coded,
    )


def shards(store: IKeyValueStore, file_id: int, index: int, scheme: Scheme) -> tuple[ChunkRecord, ...]:
    """The records of a coded chunk's shards, by position.  Each has one while the scheme is in force."""
    return tuple([record for each in scheme.indexes(index) if (record := chunk(store, file_id, each))])


def in_force(store: IKeyValueStore, file_id: int, index: int) -> ChunkCopies | None:
    """Like :func:`copies`, but for a piece of a former scheme it returns the first piece of the scheme in force, which
    must be whole before the former piece may go.
    """
    whole = chunk(store, file_id, chunk_of(index))
    first = whole.scheme.indexes(chunk_of(index))[0] if whole and whole.scheme else chunk_of(index)
    return copies(store, file_id, index) or copies(store, file_id, first)


def is_known(store: IKeyValueStore, file_id: int) -> bool:
    """Whether the id is that of a file, in any state, or of an upload."""
    return any(store.get(table.key(file_id)) is not None for table in (schema.FILES, schema.UPLOADS))


def max_disks_needed(store: IKeyValueStore, number: int, limit: int = 256) -> int:
    """The highest number of disks that any of a node's first ``limit`` chunks needs; 0 if the node holds none."""
    held = [copies(store, file_id, index) for file_id, index, _ in replicas_page(store, number, limit=limit)]
    return max((chunk.scheme.pieces for chunk in held if chunk is not None), default=0)
