"""The invariants of erasure-coded chunks.

At any time:

- the disks can give each coded chunk, and hold each shard that is recorded at a node whose disk was not damaged;
- every shard of a scheme in force is exactly what the formula gives, computed here without ISA-L.

Once all is well again, each chunk has the scheme that its folder asks for, one shard on a disk, and no other pieces.
"""

import hashlib
from collections.abc import Callable, Container, Iterator

from dfs.codec import erasure
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import conversions, queries, schema
from dfs.metaserver.tables.records import FileState
from dfs.protocol.digests import fast_hash_of, matches
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.redundancy import chunk_of, follows_policy, is_shard, position_of
from dfs.simulation.cluster.inspection import Chunk, committed_chunks

MANY = 100_000  # more files than a run has

type Read = Callable[[str, Chunk], bytes | None]
"""The bytes of a piece on a node's disk, if they are the recorded ones."""


def stripes(store: IKeyValueStore) -> Iterator[list[Chunk]]:
    """Yield the shards of each coded chunk in the tables, ordered by position."""
    shards: list[Chunk] = []
    for each in committed_chunks(store):
        if each.coded is not None:
            shards.append(each)
            if len(shards) == each.coded.scheme.pieces:
                yield shards
                shards = []


class ShardCheck:
    """Checks that the disks hold enough shards of each coded chunk, and that these have the right bytes.

    :param nodes: the names of all chunk servers.
    """

    def __init__(self, nodes: Callable[[], list[str]], holds: Callable[[str, Chunk], bool], read: Read) -> None:
        self._nodes = nodes
        self._holds = holds
        self._read = read
        self._computed: set[tuple[bytes, ...]] = set()

    def problem(self, store: IKeyValueStore, damaged: Container[str]) -> str:
        """Return the first violation among the coded chunks, or "".  ``store`` must be the newest state."""
        names = {number: record.name for number, record in queries.nodes_page(store)}
        nodes = self._nodes()
        for shards in stripes(store):
            coded = shards[0].coded
            assert coded is not None

            holders = {}  # by position: a server whose disk has that shard
            for shard in shards:
                for name in (names[number] for number in shard.record.nodes):
                    is_undamaged = name in nodes and name not in damaged
                    if is_undamaged and not self._holds(name, shard):
                        return f"{shard} is recorded on {name}, whose disk does not hold it"
                if holder := next((name for name in nodes if self._holds(name, shard)), None):
                    holders[position_of(shard.index)] = holder

            excused = sum(name in damaged for name in nodes)  # each damaged disk may have lost a shard
            if len(holders) + excused < coded.scheme.data:
                return f"only the shards {sorted(holders)} are left beside {shards[0]}"

            # Decoding is costly, so each set of shards is verified only once.
            hashes = tuple(shard.record.sha256 for shard in shards if shard.record.committed)
            if len(holders) >= coded.scheme.data and hashes not in self._computed:
                self._computed.add(hashes)
                found = {at: self._read(holders[at], shards[at]) or b"" for at in list(holders)[: coded.scheme.data]}
                if wrong := _wrong(shards, found, coded):
                    return wrong
        return ""


def _wrong(shards: list[Chunk], found: dict[int, bytes], coded: queries.CodedChunk) -> str:
    chunk = erasure.joined(erasure.decode(found, erasure.portable), coded.record.length)
    if hashlib.sha256(chunk).digest() != coded.record.sha256:
        return f"the shards {sorted(found)} beside {shards[0]} do not give their chunk"
    right = erasure.encode(chunk, coded.scheme.data, range(len(shards)), erasure.portable)
    for shard, content in zip(shards, right, strict=True):
        if shard.record.committed and not matches(content, shard.record.sha256):
            return f"{shard} is not what the formula gives"
    fast = coded.record.fast_hashes
    if len(fast) == coded.scheme.data and fast != tuple(fast_hash_of([each]) for each in right[: len(fast)]):
        return f"the fast hashes beside {shards[0]} are not those of the data shards"
    return ""


def _less_safe_than_its_folder(store: IKeyValueStore) -> str:
    """Describe a file with less parity than its folder asks for, or return "".  This goes by the names, not by the
    table of followed folders.
    """
    for file_id, file in schema.FILES.page(store, MANY):
        policy = conversions.policy_of(store, top_folder(file.name)).policy
        if policy is None or file.state is not FileState.LIVE or not file.size:
            continue
        extents = queries.list_extents(store, file_id, 0, queries.MAX_PAGE).extents if file.extents else ()
        for content in [each.content for each in extents] or [queries.describe(file_id, file)]:
            for index in range(content.count) if follows_policy(content.replication, content.spec) else ():
                chunk = queries.in_force(store, content.file_id, index)
                if chunk is not None and chunk.scheme.parity < policy.scheme.parity:
                    return f"{file.name!r} has a chunk as {chunk.scheme}, and its folder asks for {policy.scheme}"
    return ""


def unconverted(store: IKeyValueStore) -> str:
    """Describe work that the conversions between schemes have left to do, or return ""."""
    at: tuple[int, int] | None = (0, 0)
    while at is not None:
        found = conversions.walk(store, at, False)
        if found.due or found.recounted:
            return f"conversions are left: {found.due[:1] or found.recounted[:1]}"
        at = found.next
    if problem := _less_safe_than_its_folder(store):
        return problem
    for shards in stripes(store):
        nodes = [node for shard in shards for node in shard.record.nodes]
        if len(set(nodes)) < len(nodes) or len(nodes) > len(shards):
            return f"the shards beside {shards[0]} lie on the nodes {nodes}"
    for node, (file_id, index), record in queries.retired_page(store):
        whole = queries.chunk(store, file_id, chunk_of(index))
        if not record.gone_ms and whole is not None and (is_shard(index) or whole.scheme):
            return f"node {node} still has to delete piece {index} of file {file_id:x}"
    return ""
