"""The rule for committing a chunk that its writer has erasure-coded itself.

Such a chunk never has copies, so it is only acknowledged in the state that a conversion would have left it in:

- all k+m shards are durable, each on the node that was allocated for it, and none of these is dead or leaving;
- no machine has more shards than the leader has allowed when it chose these nodes.  Only it knows which disks are
  full.  Below CROWDING_LEVEL, the limit is that of the folder's policy;
- m is at least the write quorum minus one.  A quorum of copies survives that many lost disks, so the shards survive no
  fewer.

If any of this fails the commit is refused, and the writer gets a new generation for copies.
"""

from collections import Counter

from attrs import evolve

from dfs.metaserver.apply.chunks import chunks
from dfs.metaserver.apply.chunks.trims import stays
from dfs.metaserver.apply.commands import CreateUpload
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import ChunkRecord, UploadRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest
from dfs.protocol.levels import CROWDING_LEVEL
from dfs.protocol.messages import AddReplicas, ChunkCommit, CodedCommit, CommitOutcome, CommitOutcomes, DurableReplica
from dfs.protocol.messages.metadata_backups import BACKUP_PART
from dfs.protocol.redundancy import MAX_CODED_CHUNKS, Policy, can_be_coded, follows_policy, piece_length
from dfs.protocol.values import is_patch


def coded_policy(state: Transaction, name: str, quorum: int) -> Policy | None:
    """The policy of a name's folder, if its shards survive as many lost disks as this quorum of copies."""
    policy = state.folder(name).settings.policy or state.folder("").settings.policy
    if policy is None or not policy.scheme.is_coded or policy.scheme.parity < quorum - 1:
        return None
    return policy


def policy_for_writer(state: Transaction, upload: UploadRecord | CreateUpload) -> Policy | None:
    """The policy by which the writer of this upload may code its chunks.  None if it must write copies."""
    if (policy := coded_policy(state, upload.name, upload.quorum)) is None:
        return None
    part = None if upload.part == BACKUP_PART or is_patch(upload.spec) else upload.part
    owner = state.get(schema.MULTIPARTS, part.owner) if part else upload
    return policy if owner is not None and follows_policy(upload.replication, owner.spec) else None


def check_commit(command: CodedCommit) -> None:
    """Raises BadRequest unless this chunk can have shards of this scheme."""
    command.scheme.check()
    if not command.scheme.is_coded or command.index >= MAX_CODED_CHUNKS:
        raise BadRequest(f"chunk {command.index} cannot be coded as {command.scheme}")
    if len(command.fast_hashes) not in (0, command.scheme.data):
        raise BadRequest("a chunk has a fast hash for each data shard, or none")


def commit(state: Transaction, command: CodedCommit) -> CommitOutcomes:
    check_commit(command)
    return CommitOutcomes((_commit(state, command),))


def _commit(state: Transaction, command: CodedCommit) -> CommitOutcome:
    file_id = command.file_id
    index = command.index
    upload = state.upload(file_id)
    chunk = state.chunk(file_id, index)
    if upload is None and state.file(file_id) is None:
        chunks.add(state, _as_replicas(command))  # they may have been written after the garbage was collected
        return CommitOutcome.GONE
    if chunk is None or chunk.generation != command.generation:
        return CommitOutcome.STALE
    if chunk.committed:
        is_same = (chunk.length, chunk.sha256) == (command.length, command.sha256)
        return CommitOutcome.COMMITTED if is_same else CommitOutcome.STALE
    if upload is None or chunk.epoch != upload.epoch or not _is_safe(state, upload, chunk, command):
        return CommitOutcome.STALE

    chunk = evolve(chunk, committed=True, length=command.length, sha256=command.sha256, nodes=())
    state.put_chunk(file_id, index, evolve(chunk, fast_hashes=command.fast_hashes))
    chunks.count_commit(state, file_id, index, command.length, upload)

    shards = _as_replicas(command)
    for shard in shards.replicas:
        record = ChunkRecord(chunk.generation, chunk.epoch, True, shard.length, shard.sha256, (), ())
        state.put_chunk(file_id, shard.index, record)
    chunks.add(state, shards)
    return CommitOutcome.COMMITTED


def _is_safe(state: Transaction, upload: UploadRecord, chunk: ChunkRecord, command: CodedCommit) -> bool:
    policy = policy_for_writer(state, upload)
    nodes = tuple(shard.node for shard in command.shards)
    if policy is None or not policy.scheme == chunk.scheme == command.scheme:
        return False
    if command.length > upload.chunk_size or not can_be_coded(command.index, command.length, upload.name):
        return False
    if nodes != chunk.nodes or not all(stays(state, node) for node in nodes):
        return False
    if state.has_level(CROWDING_LEVEL):
        return True
    machines = Counter(record.machine for record in map(state.node, nodes) if record is not None)
    return max(machines.values()) <= policy.per_machine


def _as_replicas(command: CodedCommit) -> AddReplicas:
    commits = []
    for index, shard in zip(command.scheme.indexes(command.index), command.shards, strict=False):
        length = piece_length(index, command.length)
        durable = (DurableReplica(shard.node, shard.number),)
        commits.append(ChunkCommit(command.file_id, index, command.generation, length, shard.sha256, durable))
    return AddReplicas(tuple(commits))
