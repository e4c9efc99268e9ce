"""Reads for the conversion of stored files: which chunks differ from their folder's policy, and all pieces of one."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import cache, partial

from attrs import define, field, frozen

from dfs.kv.interfaces import IKeyValueStore, prefix_end
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.queries import Key
from dfs.metaserver.tables.records import ChunkRecord, FileRecord, FileState, RetiredRecord
from dfs.protocol.messages import FolderPolicy
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.redundancy import Policy, Scheme, can_be_coded, follows_policy
from dfs.protocol.values import PIECE

ROWS = 200  # files and chunks that one call of :func:`walk` looks at


def policy_of(store: IKeyValueStore, folder: str) -> FolderPolicy:
    """The policy of a top folder, or else the default."""
    for each in dict.fromkeys((folder, "")):
        record = schema.FOLDERS.get(store, each)
        if record is not None and record.settings.policy is not None:
            return FolderPolicy(each, record.settings.policy)
    return FolderPolicy("", None)


def policies(store: IKeyValueStore, after: str | None) -> tuple[list[FolderPolicy], str | None]:
    """The policies of a page of folders, and the folder after which the next page begins."""
    page = schema.FOLDERS.page(store, queries.MAX_PAGE, start=() if after is None else (after + "\0",))
    found = [FolderPolicy(name, record.settings.policy) for name, record in page if record.settings.policy]
    return found, page[-1][0] if len(page) == queries.MAX_PAGE else None


def goal_of(file: FileRecord, index: int, chunk: ChunkRecord, policy: Policy | None) -> Policy:
    """How the chunk is to be stored.  Without a policy it stays as it is."""
    scheme = chunk.scheme or Scheme.copies(file.replication)
    if policy is not None and follows_policy(file.replication, file.spec):
        is_coded = policy.scheme.is_coded and can_be_coded(index, chunk.length, file.name)
        scheme = policy.scheme if is_coded else Scheme.copies(file.replication)
    return policy if policy is not None and policy.scheme == scheme else Policy(scheme, scheme.pieces)


@frozen
class Piece:
    """A chunk or a shard, with the numbers of its replicas and what is retired of it but not deleted yet, by node."""

    record: ChunkRecord
    numbers: Mapping[int, int]
    retired: Mapping[int, RetiredRecord]


@frozen
class Pieces:
    """A chunk with all its copies and shards, of whichever scheme, by index."""

    file_id: int
    index: int
    scheme: Scheme
    goal: Policy
    by_index: Mapping[int, Piece]

    @property
    def chunk(self) -> ChunkRecord:
        return self.by_index[self.index].record


def pieces(store: IKeyValueStore, file_id: int, index: int) -> Pieces | None:
    """None unless it is a chunk of a committed file."""
    file, chunk = schema.FILES.get(store, file_id), queries.chunk(store, file_id, index)
    if file is None or chunk is None or not chunk.committed:
        return None
    found = {}
    for at, record in ((index, chunk), *_shards(store, file_id, index)):
        replicas = ((node, queries.replica(store, node, file_id, at)) for node in record.nodes)
        retired = ((node, queries.retired(store, node, file_id, at)) for node in record.tried)
        numbers = {node: replica.number for node, replica in replicas if replica}
        found[at] = Piece(record, numbers, {node: each for node, each in retired if each and not each.gone_ms})
    goal = goal_of(file, index, chunk, policy_of(store, top_folder(file.name)).policy)
    return Pieces(file_id, index, chunk.scheme or Scheme.copies(file.replication), goal, found)


def _shards(store: IKeyValueStore, file_id: int, index: int) -> Iterator[tuple[int, ChunkRecord]]:
    if prefix := schema.shards_of(file_id, index):
        for key, value in store.scan(prefix, prefix_end(prefix), 256):
            yield schema.place_of(key)[1], schema.CHUNKS.codec.decode(value)


@frozen
class Due:
    """A chunk that has another scheme than its ``goal``, or pieces that it does not need (then ``length`` is 0)."""

    key: Key
    length: int
    goal: Policy
    has_spare_pieces: bool


@define
class Walked:
    """:ivar recounted: (file id, its chunks, the copies that it is to have) for files that have another number.
    :ivar next: where the walk goes on, None at its end.
    """

    due: list[Due] = field(factory=list)
    recounted: list[tuple[int, int, int]] = field(factory=list)
    next: Key | None = None


def walk(store: IKeyValueStore, start: Key, is_one_file: bool) -> Walked:
    """Look at a bounded number of files and chunks, in the order of their ids."""
    found, rows, policy_in = Walked(), ROWS, cache(partial(policy_of, store))
    for file_id, file in schema.FILES.page(store, 1 if is_one_file else ROWS + 1, start=start[:1]):
        first, policy = start[1] if file_id == start[0] else 0, policy_in(top_folder(file.name)).policy
        if rows <= 0:
            found.next = file_id, first
            break
        if is_one_file and file.state is FileState.TRASHED:  # it was short-lived, and will probably be purged soon
            break
        rows -= 1
        if not first and policy is not None and _needs_recount(store, file_id, file, policy.scheme):
            found.recounted.append((file_id, file.count, policy.scheme.written_copies))
        last = min(file.count, first + ROWS) if min(file.size, file.chunk_size) > PIECE else 0
        for index, chunk in queries.chunks_page(store, file_id, first, last - first) if first < last else ():
            rows -= 1
            goal, scheme = goal_of(file, index, chunk, policy), chunk.scheme or Scheme.copies(file.replication)
            length = chunk.length if goal.scheme != scheme else 0
            if (has_spare := _has_spare_pieces(store, file_id, index, chunk)) or length:
                found.due.append(Due((file_id, index), length, goal, has_spare))
        if 0 < last < file.count:
            found.next = file_id, last
            break
    return found


def _has_spare_pieces(store: IKeyValueStore, file_id: int, index: int, chunk: ChunkRecord) -> bool:
    records = (index, chunk), *_shards(store, file_id, index)
    return any(record.nodes and not chunk.wants(index, at, 1) for at, record in records)


def _needs_recount(store: IKeyValueStore, file_id: int, file: FileRecord, scheme: Scheme) -> bool:
    """A file whose every chunk is about to be coded gets no further copies first."""
    if file.replication == scheme.written_copies or not follows_policy(file.replication, file.spec):
        return False
    last = queries.chunk(store, file_id, file.count - 1) if scheme.is_coded and file.count else None
    return last is None or last.scheme is not None or not can_be_coded(file.count - 1, last.length, file.name)
