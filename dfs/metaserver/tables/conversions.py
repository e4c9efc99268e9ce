"""Queries for converting files to another redundancy: which chunks differ from their folder's policy, and where their
pieces are.
"""

from collections.abc import Iterable, Iterator, Mapping

from attrs import define, field, frozen

from dfs.kv.interfaces import IKeyValueStore, prefix_end
from dfs.metaserver.tables import queries, schema, stored_bytes, walks
from dfs.metaserver.tables.policies import Policies, contents, scheme_of
from dfs.metaserver.tables.queries import Key
from dfs.metaserver.tables.records import Check, ChunkRecord, FileRecord, FileState, RetiredRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages import FolderPolicy
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.redundancy import Policy, Scheme, can_be_coded, follows_policy
from dfs.protocol.values import PIECE

PAGE_ROWS = 200  # files and chunks that one call of :func:`walk` looks at
MAX_TRACED = 10_000


def policy_of(store: IKeyValueStore, folder: str) -> FolderPolicy:
    """The policy of a top folder, or else the default."""
    for each in dict.fromkeys((folder, "")):
        record = schema.FOLDERS.get(store, each)
        if record is not None and record.settings.policy is not None:
            return FolderPolicy(each, record.settings.policy)
    return FolderPolicy("", None)


def schemes(store: IKeyValueStore, file_ids: Iterable[int]) -> tuple[Scheme | None, ...]:
    """How the first bytes of each file are stored; None for a file that is gone."""
    state = Transaction.for_reading(store)
    return tuple(scheme_of(state, each, file) if (file := state.file(each)) else None for each in file_ids)


def size_of(store: IKeyValueStore, folder: str, others: Iterable[str]) -> int:
    """The stored bytes of a top folder's files, including its trash and history.  For "", those of all files outside
    the folders ``others``.
    """
    if folder:
        return stored_bytes.of_folder(store, folder).total
    head = Transaction.for_reading(store).head
    apart = sum(size_of(store, each, ()) for each in others if each)
    return max(0, stored_bytes.total(head).total - apart)


def policies(store: IKeyValueStore, after: str | None) -> tuple[list[FolderPolicy], str | None]:
    """The policies of a page of folders, and the folder after which the next page begins."""
    page = schema.FOLDERS.page(store, queries.MAX_PAGE, start=() if after is None else (after + "\0",))
    found = [FolderPolicy(name, record.settings.policy) for name, record in page if record.settings.policy]
    return found, page[-1][0] if len(page) == queries.MAX_PAGE else None


def goal_of(file: FileRecord, index: int, chunk: ChunkRecord, policy: Policy | None) -> Policy:
    """The policy by which a chunk should be stored, given its folder's ``policy``.  Without one it stays as it is."""
    scheme = chunk.scheme or Scheme.copies(file.replication)
    if policy is not None and follows_policy(file.replication, file.spec):
        is_coded = policy.scheme.is_coded and can_be_coded(index, chunk.length, file.name)
        # A coded chunk never goes back to fewer copies than are asked for, even if its file is not recounted yet.
        copies = max(file.replication, policy.scheme.written_copies) if chunk.scheme else file.replication
        scheme = policy.scheme if is_coded else Scheme.copies(copies)
    return policy if policy is not None and policy.scheme == scheme else Policy(scheme, scheme.pieces)


@frozen
class Piece:
    """A chunk's copies or one shard: its record, the number of each replica by node, and the retired replicas that are
    not deleted yet.
    """

    record: ChunkRecord
    numbers: Mapping[int, int]
    retired: Mapping[int, RetiredRecord]


@frozen
class Pieces:
    """A chunk with all its copies and shards, of whichever scheme, by index.

    :ivar is_traced: see dfs.metaserver.tables.walks.is_traced.  Until then the goal may be too low.
    """

    file_id: int
    index: int
    scheme: Scheme
    goal: Policy
    by_index: Mapping[int, Piece]
    is_traced: bool = True

    @property
    def chunk(self) -> ChunkRecord:
        return self.by_index[self.index].record


def pieces(store: IKeyValueStore, file_id: int, index: int) -> Pieces | None:
    """The recorded pieces of a chunk, or None unless it belongs to a committed file."""
    file = schema.FILES.get(store, file_id)
    chunk = queries.chunk(store, file_id, index)
    if file is None or chunk is None or not chunk.committed:
        return None
    found = {}
    for at, record in ((index, chunk), *_shards(store, file_id, index)):
        replicas = ((node, queries.replica(store, node, file_id, at)) for node in record.nodes)
        retired = ((node, queries.retired(store, node, file_id, at)) for node in record.tried)
        numbers = {node: replica.number for node, replica in replicas if replica}
        found[at] = Piece(record, numbers, {node: each for node, each in retired if each and not each.gone_ms})
    state = Transaction.for_reading(store)
    goal = goal_of(file, index, chunk, Policies(state).of_file(file_id, file))
    return Pieces(file_id, index, chunk.scheme or Scheme.copies(file.replication), goal, found, walks.is_traced(state))


def _shards(store: IKeyValueStore, file_id: int, index: int) -> Iterator[tuple[int, ChunkRecord]]:
    if prefix := schema.shards_of(file_id, index):
        for key, value in store.scan(prefix, prefix_end(prefix), 256):
            yield schema.place_of(key)[1], schema.CHUNKS.codec.decode(value)


@frozen
class Due:
    """A chunk to convert: it has another scheme than its ``goal``.  If it only has surplus pieces to remove, ``length``
    is 0.

    :ivar is_exposed: it survives fewer lost disks than its goal would.
    """

    key: Key
    length: int
    goal: Policy
    has_spare_pieces: bool
    is_exposed: bool


@define
class Walked:
    """The work that one step of a scan for conversions has found.

    :ivar recounted: (file id, its chunks, the copies that it is to have) for files that have another number.
    :ivar lowered: those of them that are to have fewer.  They wait unless ``is_traced``.
    :ivar shared: (file id, row) from which a file shows content that does not follow its folder yet.
    :ivar next: where the walk goes on, None at its end.
    :ivar mark: for one file, the log entry that has marked it.  0 if it has no mark, or has to keep it.
    """

    due: list[Due] = field(factory=list)
    recounted: list[tuple[int, int, int]] = field(factory=list)
    lowered: set[int] = field(factory=set)
    is_traced: bool = True
    shared: list[Key] = field(factory=list)
    next: Key | None = None
    mark: int = 0


def _files(state: Transaction, store: IKeyValueStore, first: int, is_one_file: bool) -> list[tuple[int, FileRecord]]:
    if not is_one_file:
        return schema.FILES.page(store, PAGE_ROWS + 1, start=(first,))
    return [] if (file := state.file(first)) is None else [(first, file)]


def _mark(state: Transaction, check: Check, file_id: int) -> int:
    """The index of the log entry that marked a file, or 0 if it has no mark to remove.  An upload keeps its mark until
    it is a file.
    """
    record = state.get(schema.MARKS, check, file_id)
    return 0 if record is None or state.has(schema.UPLOADS, file_id) else record.index


def is_short_lived(store: IKeyValueStore, file_id: int) -> bool:
    """Whether a new file is in the trash already, where it will probably end soon."""
    file = schema.FILES.get(store, file_id)
    return file is not None and file.state is FileState.TRASHED and schema.REFERENCES.get(store, file_id) is None


def trace(store: IKeyValueStore, start: Key, is_one_file: bool, traced: dict[tuple[int, str], int]) -> Walked:
    """Scan a bounded number of files and extents for shared content that must follow the policies of other folders than
    it does.

    :param traced: by list and folder, the rows that earlier calls have seen.  All versions of a file that was appended
        to share one list.
    """
    found = Walked()
    rows = PAGE_ROWS
    state = Transaction.for_reading(store)
    found.mark = _mark(state, Check.SHARING, start[0]) if is_one_file else 0
    if state.first(schema.EXTENT_LISTS) is None and state.first(schema.FOLLOWED) is None:
        return found
    policies = Policies(state)
    for file_id, file in _files(state, store, start[0], is_one_file):
        place = file.extents, top_folder(file.name)
        first = max(start[1] if file_id == start[0] else 0, traced.get(place, 0))
        if rows <= 0:
            found.next = file_id, first
            break
        rows -= 1

        if file.extents and not policies.is_fleeting(file):
            shown = list(contents(state, file, first, PAGE_ROWS))
            rows -= len(shown)
            if len(traced) >= MAX_TRACED:
                traced.clear()
            traced[place] = first + len(shown)
        else:
            shown = [file_id] if file.state is not FileState.CONTENT and state.has(schema.FOLLOWED, file_id) else []
        if any(policies.after_showing(file, content) for content in shown):
            found.shared.append((file_id, first))
        if len(shown) == PAGE_ROWS:
            found.next = file_id, first + PAGE_ROWS
            break
    return found


def walk(store: IKeyValueStore, start: Key, is_one_file: bool, folder: str = "") -> Walked:
    """Scan a bounded number of files and chunks, in the order of their ids, for those that differ from their redundancy
    policy.

    :param folder: pass over the files that the policy of this top folder cannot affect.
    """
    state = Transaction.for_reading(store)
    rows = PAGE_ROWS
    found = Walked(is_traced=walks.is_traced(state))
    policies = Policies(state)
    found.mark = _mark(state, Check.SCHEME, start[0]) if is_one_file else 0
    for file_id, file in _files(state, store, start[0], is_one_file):
        first = start[1] if file_id == start[0] else 0
        if rows <= 0:
            found.next = file_id, first
            break
        rows -= 1
        if not file.name.startswith(folder) and not state.has(schema.FOLLOWED, file_id):
            continue

        # The number of copies is a property of the file, so it is checked only at its first chunk.
        policy = policies.of_file(file_id, file)
        if not first and policy is not None and _needs_recount(store, file_id, file, policy.scheme):
            found.recounted.append((file_id, file.count, policy.scheme.written_copies))
            if policy.scheme.written_copies < file.replication:
                found.lowered.add(file_id)
        elif not first and is_one_file:
            mark = state.get(schema.MARKS, Check.SCHEME, file_id)
            if mark and mark.is_recounting:
                found.recounted.append((file_id, file.count, file.replication))

        may_be_coded = min(file.size, file.chunk_size) > PIECE
        last = min(file.count, first + PAGE_ROWS) if may_be_coded else 0
        chunks = queries.chunks_page(store, file_id, first, last - first) if first < last else []
        for index, chunk in chunks:
            rows -= 1
            goal = goal_of(file, index, chunk, policy)
            scheme = chunk.scheme or Scheme.copies(file.replication)
            length = chunk.length if goal.scheme != scheme else 0
            has_spare = _has_spare_pieces(store, file_id, index, chunk)
            if has_spare or length:
                is_exposed = scheme.parity < goal.scheme.parity
                found.due.append(Due((file_id, index), length, goal, has_spare, is_exposed))
        if 0 < last < file.count:
            found.next = file_id, last
            break
    return found


def _has_spare_pieces(store: IKeyValueStore, file_id: int, index: int, chunk: ChunkRecord) -> bool:
    records = (index, chunk), *_shards(store, file_id, index)
    return any(record.nodes and not chunk.wants(index, at, 1) for at, record in records)


def _needs_recount(store: IKeyValueStore, file_id: int, file: FileRecord, scheme: Scheme) -> bool:
    """Whether a file's number of copies must be changed to the one that this scheme writes.  A file whose every chunk
    is about to be coded gets no further copies first, unless it came from a less safe folder: its coding may be held up
    for long.
    """
    if file.replication == scheme.written_copies or not follows_policy(file.replication, file.spec):
        return False
    if file.replication <= scheme.parity and schema.FOLLOWED.get(store, file_id) is not None:
        return True
    last = queries.chunk(store, file_id, file.count - 1) if scheme.is_coded and file.count else None
    return last is None or last.scheme is not None or not can_be_coded(file.count - 1, last.length, file.name)
