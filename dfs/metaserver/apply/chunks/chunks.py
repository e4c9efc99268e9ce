"""The rules for committing chunks, and for recording and removing their replicas.

A record says: this node made these bytes of this generation durable, under this number.  It is made by a commit of the
generation that is allocated in the present epoch, or later by an add that names the committed generation, length and
SHA-256.  It is deleted only by a removal that names the very number recorded (and the model).
"""

from attrs import evolve

from dfs.metaserver.apply import walks
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import BeginCopies, RemoveReplicas
from dfs.metaserver.apply.files import ranges
from dfs.metaserver.apply.files.uploads import LEAP, NO_HASH, mark_garbage
from dfs.metaserver.tables.records import MAX_NODES_OF_A_CHUNK, Check, ChunkRecord, ReplicaRecord, UploadRecord
from dfs.metaserver.tables.transaction import ShortChunk, SparePiece, Transaction
from dfs.protocol.levels import LEVEL_5, LEVEL_6
from dfs.protocol.messages import AddReplicas, ChunkCommit, CommitChunks, CommitOutcome, CommitOutcomes, DurableReplica
from dfs.protocol.redundancy import chunk_of, is_piece_of, is_shard, piece_length
from dfs.protocol.values import Generation, may_delete


def commit(state: Transaction, command: CommitChunks) -> CommitOutcomes:
    return CommitOutcomes(tuple(_commit(state, each) for each in command.commits))


def _commit(state: Transaction, item: ChunkCommit) -> CommitOutcome:
    upload = state.upload(item.file_id)
    chunk = state.chunk(item.file_id, item.index)
    if upload is None and state.file(item.file_id) is None:
        if chunk is None and state.has_level(LEVEL_6):
            chunk = _mark_garbage_abandoned(state, item)
        if chunk is not None:
            _note_tried(state, item, chunk)  # they hold it now: the order to delete reaches them as well
        return CommitOutcome.GONE
    if chunk is None:
        return CommitOutcome.STALE
    if chunk.committed:
        if not _matches(chunk, item):
            return CommitOutcome.STALE
        _record(state, item, chunk, _known(state, item), wanted(state, item.file_id, item.index) or 0)
        return CommitOutcome.COMMITTED

    if upload is None or chunk.generation != item.generation or chunk.epoch != upload.epoch:
        return CommitOutcome.STALE
    replicas = _known(state, item)
    if len(replicas) < upload.quorum or not 0 < item.length <= upload.chunk_size:
        return CommitOutcome.STALE  # no primary that keeps the protocol sends this
    _commit_first(state, item, chunk, replicas, upload)
    return CommitOutcome.COMMITTED


def _commit_first(
    state: Transaction,
    item: ChunkCommit,
    chunk: ChunkRecord,
    replicas: tuple[DurableReplica, ...],
    upload: UploadRecord,
) -> None:
    durable = {replica.node for replica in replicas}
    tried = tuple(node for node in chunk.tried + chunk.nodes if node not in durable)
    fresh = ChunkRecord(
        generation=chunk.generation,
        epoch=chunk.epoch,
        committed=True,
        length=item.length,
        sha256=item.sha256,
        nodes=(),
        tried=tried,
    )
    count_commit(state, item.file_id, item.index, item.length, upload)
    _record(state, item, fresh, replicas, upload.replication)


def count_commit(state: Transaction, file_id: int, index: int, length: int, upload: UploadRecord) -> None:
    """Count one more committed chunk of an upload."""
    extent = max(upload.extent, index + 1)
    state.put_upload(file_id, evolve(upload, count=upload.count + 1, bytes=upload.bytes + length, extent=extent))
    state.head.chunks += 1


def _matches(chunk: ChunkRecord, item: ChunkCommit) -> bool:
    same_bytes = chunk.sha256 == item.sha256 and chunk.length == item.length
    return chunk.committed and chunk.generation == item.generation and same_bytes


def _known(state: Transaction, item: ChunkCommit) -> tuple[DurableReplica, ...]:
    """The replicas of a commit that are at registered nodes, at most one for each node."""
    by_node = {replica.node: replica for replica in item.replicas}
    return tuple(replica for node, replica in by_node.items() if state.has_node(node))


def _record(
    state: Transaction, item: ChunkCommit, chunk: ChunkRecord, replicas: tuple[DurableReplica, ...], replication: int
) -> None:
    """Add replicas to the record of a committed chunk."""
    nodes = chunk.nodes
    has_died = False
    for replica in replicas:
        known = replica.node in nodes
        if not known and len(nodes) >= MAX_NODES_OF_A_CHUNK:
            continue
        former = state.replica(replica.node, item.file_id, item.index)
        if former is not None and former.number >= replica.number:
            continue  # a late report of an older write
        if not _may_return(state, item, replica):
            continue
        state.put_replica(replica.node, item.file_id, item.index, ReplicaRecord(replica.number, item.length))
        if not known:
            nodes = (*nodes, replica.node)
        has_died |= state.is_dead(replica.node)  # since it was written: the walk over what it held may have gone by
        state.invalidate_drains((replica.node,))

    tried = tuple(node for node in chunk.tried if node not in nodes)
    state.put_chunk(item.file_id, item.index, evolve(chunk, nodes=nodes, tried=tried))
    state.index_replica_count(item.file_id, item.index, len(nodes), replication, has_died, had_none=not chunk.nodes)
    if not replication:
        walks.mark(state, Check.SCHEME, item.file_id)
        state.notify(SparePiece(item.file_id, chunk_of(item.index)))
    elif is_shard(item.index) and len(nodes) > replication:  # a conversion and a repair may both have written it
        state.notify(ShortChunk(item.file_id, item.index))


def _may_return(state: Transaction, item: ChunkCommit, replica: DurableReplica) -> bool:
    """Whether a reported replica may be recorded.  A retired one may only under a higher number, which also ends its
    retirement: the order to delete the old one is on its way.
    """
    retired = state.retired(replica.node, item.file_id, item.index)
    if retired is None:
        return True
    if replica.number <= retired.number:
        return False
    state.put_retired(replica.node, item.file_id, item.index, None)
    return True


def wanted(state: Transaction, file_id: int, index: int) -> int | None:
    """How many replicas a chunk or a shard needs.  None if its file has ended, and 0 if the piece does not belong to
    the scheme in force.
    """
    owner = state.upload(file_id) or state.file(file_id)
    whole = state.chunk(file_id, chunk_of(index))
    if owner is None:
        return None
    return 0 if whole is None else whole.wants(chunk_of(index), index, owner.replication)


def add(state: Transaction, command: AddReplicas) -> Changed:
    """Record further replicas whose generation, length and SHA-256 are the committed ones.  If the file has ended, the
    node is only noted, so that the order to delete reaches it as well.
    """
    count = 0
    for item in command.replicas:
        chunk = state.chunk(item.file_id, item.index) or unrecorded_shard(state, item)
        chunk = chunk or _mark_garbage_abandoned(state, item)
        if chunk is None:
            continue
        replication = wanted(state, item.file_id, item.index)
        is_new_shard = is_shard(item.index) and not chunk.committed and replication is not None
        if is_new_shard and (chunk.generation, chunk.length) == (item.generation, item.length):
            chunk = evolve(chunk, committed=True, sha256=item.sha256)
        if replication is not None and _matches(chunk, item):
            _record(state, item, chunk, _known(state, item), replication)
            count += 1
        elif replication is None or not chunk.committed:
            _note_tried(state, item, chunk)
    return Changed(count)


def begin_copies(state: Transaction, command: BeginCopies) -> Changed:
    """Record the nodes to which replicas are about to be copied.  If the report of a copy is lost, the order to delete
    its file still reaches that node.
    """
    count = 0
    for target in command.targets:
        chunk = state.chunk(target.file_id, target.index)
        if chunk is not None and target.node not in chunk.nodes + chunk.tried and state.has_node(target.node):
            state.put_chunk(target.file_id, target.index, evolve(chunk, tried=tried_with(chunk.tried, target.node)))
            count += 1
    return Changed(count)


def blank_shard(chunk: ChunkRecord, index: int) -> ChunkRecord:
    """The record of a shard that no node has reported yet."""
    return ChunkRecord(chunk.generation, chunk.epoch, False, piece_length(index, chunk.length), NO_HASH, (), ())


def unrecorded_shard(state: Transaction, item: ChunkCommit) -> ChunkRecord | None:
    """A blank record for a reported shard that has none, if the shard fits a committed chunk; else None.  The log
    entries that made it may have been lost, and it may be all that is left of the chunk.  It counts for nothing until
    it has passed a proof.
    """
    index = chunk_of(item.index)
    if not is_shard(item.index) or not is_piece_of(item.index, index) or not state.has_level(LEVEL_5):
        return None
    chunk = state.chunk(item.file_id, index)
    if chunk is None or not chunk.committed:
        return None
    blank = blank_shard(chunk, item.index)
    return blank if (blank.generation, blank.length) == (item.generation, item.length) else None


def _mark_garbage_abandoned(state: Transaction, item: ChunkCommit) -> ChunkRecord | None:
    """Mark a reported replica without a record as garbage, if its reserved id was abandoned or its file has ended.
    Returns the new chunk record, or None.  Such a replica is reported by whoever has just written it, or by an
    inventory if this lineage has issued its id.
    """
    unused = None if chunk_of(item.index) else ranges.unused(state, item.file_id, item.generation)
    is_abandoned = unused is ranges.Unused.ABANDONED
    if not is_abandoned and not has_ended(state, item):
        return None
    chunk = ChunkRecord(item.generation, 1, False, 0, NO_HASH, (), ())
    state.put_chunk(item.file_id, item.index, chunk)
    if state.garbage(item.file_id) is None:
        mark_garbage(state, item.file_id, was_committed=False)
    return chunk


def has_ended(state: Transaction, item: ChunkCommit) -> bool:
    """Whether a replica certainly belongs to a file that has ended: this metadata issued its generation, and has no
    such file any more.  A file from before a recovery or a rebuild may only have been forgotten.
    """
    issued = Generation(state.head.generation)
    if not may_delete(issued, item.generation) or wanted(state, item.file_id, item.index) is not None:
        return False
    if not state.has_level(LEVEL_6):
        return state.has_level(LEVEL_5) and is_shard(item.index)
    return issued - item.generation < LEAP // 2 and ranges.unused(state, item.file_id) is not ranges.Unused.PENDING


def _note_tried(state: Transaction, item: ChunkCommit, chunk: ChunkRecord) -> None:
    tried = chunk.tried
    for replica in _known(state, item):
        if replica.node not in chunk.nodes:
            tried = tried_with(tried, replica.node)
    if tried != chunk.tried:
        state.put_chunk(item.file_id, item.index, evolve(chunk, tried=tried))


def tried_with(tried: tuple[int, ...], node: int) -> tuple[int, ...]:
    """
    Add a node to those that may hold a chunk's bytes.  At the limit the oldest is forgotten; its bytes stay, unlisted.
    """
    return tried if node in tried else (*tried, node)[-MAX_NODES_OF_A_CHUNK:]


def remove(state: Transaction, command: RemoveReplicas) -> Changed:
    """Remove the records of lost or corrupt replicas.  Each must still have the number that the leader saw, because a
    copy may have recreated the replica since.
    """
    count = 0
    for item in command.items:
        recorded = state.replica(command.node, item.file_id, item.index)
        if recorded is None or recorded.number != item.number or recorded.number > command.as_of:
            continue
        state.remove_replica(command.node, item.file_id, item.index)
        count += 1

        chunk = state.chunk(item.file_id, item.index)
        if chunk is not None and command.node in chunk.nodes:
            nodes = tuple(node for node in chunk.nodes if node != command.node)
            tried = tried_with(chunk.tried, command.node)
            state.put_chunk(item.file_id, item.index, evolve(chunk, nodes=nodes, tried=tried))
            replication = wanted(state, item.file_id, item.index) or 0
            state.index_replica_count(item.file_id, item.index, len(nodes), replication, may_be_dead=bool(nodes))
            state.invalidate_drains(nodes)
    return Changed(count)
