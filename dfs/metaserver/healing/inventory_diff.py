"""Anti-entropy: compares the inventory of a chunk server with the replicas that the tables record for it.

An inventory "as of n" proves absence only of what was recorded under a number at or below n.  What is held and
not recorded is added where it is the committed generation, length and SHA-256; of an ended file, so that it is
deleted; what metadata does not know at all, and what another history stored under a file id of this one, is counted and
left alone.  A folder that was put back holds replicas of files that have ended and were forgotten since.  They are
added to be deleted only if this lineage has issued their id and generation, after its last recovery (S85).
Bytes under a reserved id wait for their commit, or are added to be deleted once the id is abandoned.  A shard without a
record is added if it fits a committed chunk, because the log entries of its conversion may have been lost.
"""

from functools import cache, partial

from dfs.codec.record import record
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.chunks.chunks import has_ended, unrecorded_shard
from dfs.metaserver.apply.cluster import lineage
from dfs.metaserver.apply.commands import Lost
from dfs.metaserver.apply.files.ranges import Unused, unused
from dfs.metaserver.healing.stale import is_stale
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages import ChunkCommit, DurableReplica, HeldReplica, Inventory
from dfs.protocol.redundancy import chunk_of, is_shard
from dfs.protocol.values import HISTORY_SHIFT, Generation, NodeNumber

MAX_COMPARED = 1000  # records examined by one call


@record
class Differences:
    """The differences between an inventory and the tables.  ``missing`` goes into RemoveReplicas(node,
    as_of=inventory.number), and ``found`` into AddReplicas, both at most 256 a command.  ``stale`` are replicas of
    abandoned generations.  ``after`` is where the next call goes on, or None at the end of the page.
    """

    missing: tuple[Lost, ...]
    found: tuple[ChunkCommit, ...]
    unknown: int
    stale: tuple[HeldReplica, ...]
    after: bytes | None


def compare(
    store: IKeyValueStore, inventory: Inventory, after: bytes | None = None, is_forked: bool = False
) -> Differences:
    """Compare a bounded part of an inventory page with the tables.

    :param after: ``Differences.after`` of the call before; None at the page's beginning.
    :param is_forked: bytes under an abandoned id are left alone, because the other branch may have committed them.
    """
    begin = inventory.after if after is None else after
    prefix = schema.REPLICAS.prefix(inventory.node)
    start = prefix + begin + b"\x00" if begin else prefix
    pairs = store.scan(start, prefix + inventory.upto + b"\x00", MAX_COMPARED + 1)
    end = pairs[MAX_COMPARED - 1][0][-12:] if len(pairs) > MAX_COMPARED else inventory.upto
    recorded = {schema.place_of(key): schema.REPLICAS.codec.decode(value).number for key, value in pairs[:MAX_COMPARED]}

    held: dict[tuple[int, int], list[HeldReplica]] = {}
    for replica in inventory.replicas:
        where = schema.place(replica.file_id, replica.index)
        if begin < where <= end:
            held.setdefault((replica.file_id, replica.index), []).append(replica)

    missing = tuple(
        Lost(file_id, index, number)
        for (file_id, index), number in recorded.items()
        if number <= inventory.number and not _holds(store, number, held.get((file_id, index), ()))
    )
    for each in missing:  # an older replica may be there in its place
        del recorded[each.file_id, each.index]

    head = queries.head(store)
    issued = Generation(head.generation if head is not None else 0)
    found, unknown = _found(store, inventory.node, recorded, held, issued, is_forked)
    stale = tuple(each for replicas in held.values() for each in replicas if _is_stale(store, each))
    return Differences(missing, found, unknown, stale, None if end == inventory.upto else end)


def _is_stale(store: IKeyValueStore, held: HeldReplica) -> bool:
    chunk = queries.chunk(store, held.file_id, chunk_of(held.index))
    return chunk is not None and chunk.committed and is_stale(held.generation, chunk.generation)


def _is_a_writers(store: IKeyValueStore, shard: HeldReplica) -> bool:
    """Whether a shard has no record because its writer has not committed it yet, or has given it up."""
    chunk = queries.chunk(store, shard.file_id, chunk_of(shard.index))
    if chunk is None:
        return False
    is_pending = shard.generation == chunk.generation and not chunk.committed
    return is_pending or is_stale(shard.generation, chunk.generation)


def _holds(store: IKeyValueStore, number: int, held: list[HeldReplica] | tuple[()]) -> bool:
    """Whether the replicas that a node lists for a chunk include the one recorded under ``number``."""
    if not (held := [each for each in held if each.number >= number]):
        return False
    chunk = queries.chunk(store, held[0].file_id, held[0].index)
    return chunk is None or any(each.generation == chunk.generation and each.sha256 == chunk.sha256 for each in held)


def _found(
    store: IKeyValueStore,
    node: int,
    recorded: dict[tuple[int, int], int],
    held: dict[tuple[int, int], list[HeldReplica]],
    issued: Generation,
    is_forked: bool,
) -> tuple[tuple[ChunkCommit, ...], int]:
    """Return the listed replicas that should be added to the tables, and the number of those that the tables do not
    know.
    """
    found = []
    unknown = 0
    state = Transaction.for_reading(store)
    runs = cache(partial(lineage.read, state))
    rebuild = cache(partial(state.get, schema.REBUILD))

    def is_of_forgotten_file(commit: ChunkCommit) -> bool:
        """Whether the replica's file has ended, and this lineage has issued its id after the last recovery (S85)."""
        if not has_ended(state, commit):
            return False
        is_recent = lineage.has_issued(state.head, runs(), commit.file_id)
        if not is_recent and not lineage.has_issued_long_ago(store, commit.file_id):
            return False
        last = rebuild()
        return last is None or commit.file_id > last.file_id

    for (file_id, index), replicas in held.items():
        chunk = queries.chunk(store, file_id, index)
        if chunk is None:
            for each in replicas:
                kind = None if chunk_of(index) else unused(state, file_id, each.generation)
                commit = _as_commit(node, each)
                is_garbage = is_of_forgotten_file(commit) or kind is Unused.ABANDONED
                if (is_garbage and not is_forked) or unrecorded_shard(state, commit):
                    found.append(commit)
                elif kind is None and not (is_shard(index) and _is_a_writers(store, each)):
                    unknown += 1
            continue

        is_ended = queries.upload(store, file_id) is None and queries.in_force(store, file_id, index) is None
        for each in replicas:
            is_committed = chunk.committed and (each.generation, each.sha256) == (chunk.generation, chunk.sha256)
            is_unreported_shard = is_shard(index) and not chunk.committed and each.generation == chunk.generation
            matches_record = is_committed or is_unreported_shard
            is_of_other_history = each.generation >> HISTORY_SHIFT != issued >> HISTORY_SHIFT
            if is_of_other_history and not matches_record:
                unknown += 1
                continue

            is_newer = each.number > recorded.get((file_id, index), 0)
            is_unrecorded_replica = matches_record and is_newer and not is_ended
            is_unrecorded_garbage = is_ended and node not in chunk.nodes + chunk.tried
            if is_unrecorded_replica or is_unrecorded_garbage:
                found.append(_as_commit(node, each))
    return tuple(found), unknown


def _as_commit(node: int, held: HeldReplica) -> ChunkCommit:
    durable = (DurableReplica(NodeNumber(node), held.number),)
    return ChunkCommit(held.file_id, held.index, held.generation, held.length, held.sha256, durable)
