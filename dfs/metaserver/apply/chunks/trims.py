"""The rules for trimming surplus replicas.  A replica is first retired in the tables, by its number, and only then is
its node ordered to delete it.

What is retired does not return to the record under its number: an inventory that was taken before the order was carried
out would make metadata count on a replica that is about to go, or is gone.  A node that serves it again gives it
a new number.
"""

from attrs import evolve

from dfs.metaserver.apply.answers import Changed, Retired
from dfs.metaserver.apply.chunks.chunks import tried_with, wanted
from dfs.metaserver.apply.commands import Retirement, RetireReplicas, TrimmedReplicas
from dfs.metaserver.placement.replication import RecordedReplica, retirement_refusal
from dfs.metaserver.tables.records import ChunkRecord, DesiredState, RetiredRecord, Standing
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.redundancy import chunk_of, is_shard

KEEP_MS = 3_600_000
"""A report of what a node held before it gave a replica up has arrived by then, or never will."""
STAYING = (Standing.ALIVE, Standing.MAINTENANCE)


def stays(state: Transaction, node: int) -> bool:
    """Whether a node is neither dead nor leaving, so that its replicas can be relied on."""
    record = state.node(node)
    return record is not None and record.standing in STAYING and state.life(node).wish == DesiredState.STAY


def retire(state: Transaction, command: RetireReplicas) -> Retired:
    taken = tuple(place for place, item in enumerate(command.retirements) if _retire(state, item))
    return Retired(state.index, taken)


def _retire(state: Transaction, item: Retirement) -> bool:
    chunk = state.chunk(item.file_id, item.index)
    replication = wanted(state, item.file_id, item.index)
    if chunk is None or not chunk.committed or not replication or chunk.generation != item.generation:
        return False
    recorded = _recorded(state, item, chunk)
    if retirement_refusal(item.node, item.number, item.survivors, recorded, replication):
        return False
    nodes = take_off(state, item.node, item.file_id, item.index)
    state.index_replica_count(item.file_id, item.index, len(nodes), replication)
    state.invalidate_drains(nodes)
    return True


def take_off(state: Transaction, node: int, file_id: int, index: int) -> tuple[int, ...]:
    """Retire a recorded replica.  Returns the nodes of those that are left."""
    chunk = state.chunk(file_id, index)
    replica = state.replica(node, file_id, index)
    assert chunk is not None and replica is not None
    state.remove_replica(node, file_id, index)
    nodes = tuple(each for each in chunk.nodes if each != node)
    state.put_chunk(file_id, index, evolve(chunk, nodes=nodes, tried=tried_with(chunk.tried, node)))
    state.put_retired(node, file_id, index, RetiredRecord(chunk.generation, replica.number, state.index))
    return nodes


def _nodes_of_other_shards(state: Transaction, file_id: int, index: int) -> set[int]:
    whole = state.chunk(file_id, chunk_of(index))
    indexes = whole.scheme.indexes(chunk_of(index)) if whole and whole.scheme else ()
    return {node for each in indexes if each != index and (shard := state.chunk(file_id, each)) for node in shard.nodes}


def _recorded(state: Transaction, item: Retirement, chunk: ChunkRecord) -> dict[int, RecordedReplica]:
    """The present records of the replica to retire and of its survivors, by node.  A survivor does not count if that
    would leave a shard on a disk with another shard of its chunk, in place of a disk of its own.
    """
    recorded: dict[int, RecordedReplica] = {}
    shared = _nodes_of_other_shards(state, item.file_id, item.index)
    for node in (item.node, *(survivor.node for survivor in item.survivors)):
        replica = state.replica(node, item.file_id, item.index)
        if replica is not None and node in chunk.nodes:
            keeps_spread = node not in shared or item.node in shared
            recorded[node] = RecordedReplica(replica.number, stays(state, node) and keeps_spread)
    return recorded


def trimmed(state: Transaction, command: TrimmedReplicas) -> Changed:
    """Record that nodes have deleted their retired replicas.  When the same is reported again after KEEP_MS, the record
    of the retirement is removed too.
    """
    count = 0
    now = state.head.time_ms
    for item in command.trimmed:
        retired = state.retired(item.node, item.file_id, item.index)
        if retired is None or retired.number != item.number:
            continue
        if retired.gone_ms:
            if now - retired.gone_ms >= KEEP_MS:
                state.put_retired(item.node, item.file_id, item.index, None)
                _drop_if_unused(state, item.file_id, item.index)
                count += 1
            continue
        state.put_retired(item.node, item.file_id, item.index, evolve(retired, gone_ms=max(1, now)))
        count += 1
        chunk = state.chunk(item.file_id, item.index)
        if chunk is not None and item.node in chunk.tried and wanted(state, item.file_id, item.index) is not None:
            tried = tuple(node for node in chunk.tried if node != item.node)
            state.put_chunk(item.file_id, item.index, evolve(chunk, tried=tried))
    return Changed(count)


def _drop_if_unused(state: Transaction, file_id: int, index: int) -> None:
    """Remove the record of a shard of a former scheme, once no node can hold it or report it."""
    shard = state.chunk(file_id, index) if is_shard(index) else None
    if shard is not None and not shard.nodes and not shard.tried and wanted(state, file_id, index) == 0:
        state.put_chunk(file_id, index, None)
