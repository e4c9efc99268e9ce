"""Receives shards that a client has erasure-coded itself: one, or a batch with one shard of each of several files.

A shard is stored like a chunk with a single target.  The chunk cannot be committed here, because no server sees all of
its shards.  So the answer carries a receipt, which the writer shows to metadata.

This server compares the shard's hash, unless the writer has just computed it on the same machine.  The CRCs are
compared in any case (doc/adr/checksums.md).
"""

from collections.abc import Callable, Sequence

from attrs import evolve

from dfs.chunkserver.transfer.put import ChunkPayload, PutServices
from dfs.chunkserver.transfer.put_batch import BatchPayload, NewReplica, description_of, refusal_of
from dfs.chunkserver.transfer.targets import Quorum
from dfs.protocol.errors import BadRequest, DFSError
from dfs.protocol.messages import (
    ChunkOutcome,
    ChunksWritten,
    ChunkWritten,
    DurableReplica,
    HeldReplica,
    PutChunks,
    PutShard,
    PutShards,
    WholeChunk,
    WrittenShard,
)
from dfs.protocol.redundancy import ShardLabel, data_of, piece_length, position_of
from dfs.protocol.security.keys import Receipt
from dfs.protocol.security.labels import check_label
from dfs.protocol.values import ChunkRef


class ShardPayload(ChunkPayload):
    """The payload of a put that carries one shard.  It is answered with a signed receipt instead of a commit.  The
    caller has checked the grant's signature.  Raises BadRequest, Forbidden, DiskFailed.

    :param sign: signs a receipt with the cluster's key.
    :param is_local: the writer is on this machine.
    """

    def __init__(
        self, services: PutServices, request: PutShard, sign: Callable[[Receipt], bytes], is_local: bool
    ) -> None:
        self._label = _checked_label(request)
        self._sign = sign
        alone = evolve(request, targets=(request.targets[request.position],), position=0, quorum=1, commit=False)
        super().__init__(services, alone, is_hashed=is_local)

    async def commit(self, own: Sequence[HeldReplica | DFSError], quorum: Quorum) -> ChunkWritten:
        written = await super().commit(own, quorum)
        ref = self.ref
        label = self._label
        shard = WrittenShard(written.sha256, written.replicas[0].node, written.replicas[0].number)
        receipt = Receipt(ref.file_id, ref.index, ref.generation, label.length, label.sha256, shard)
        return evolve(written, receipt=self._sign(receipt))


class ShardBatchPayload(BatchPayload):
    """The payload of a put that carries one shard of each of several files, and is answered with receipts.  The caller
    has checked the grants and the lengths.  Raises BadRequest.  The parameters are those of ShardPayload.
    """

    def __init__(
        self, services: PutServices, request: PutShards, sign: Callable[[Receipt], bytes], is_local: bool
    ) -> None:
        self._shards = request
        self._sign = sign
        alone = evolve(request, targets=(request.targets[request.position],), position=0, quorum=1)
        super().__init__(services, alone, is_hashed=is_local)

    def _describe(self, request: PutChunks) -> list[NewReplica]:
        scheme = self._shards.scheme
        position = self._shards.position
        index = scheme.indexes(0)[position]
        is_parity = position >= scheme.data
        replicas = []
        for shard, whole in zip(request.chunks, self._shards.wholes, strict=True):
            label = ShardLabel(scheme.parity, whole.length, whole.sha256, description_of(request, shard, whole.length))
            ref = ChunkRef(shard.file_id, index, shard.generation)
            replicas.append(NewReplica(ref, label.encode(), is_parity))
        return replicas

    async def commit(self, own: Sequence[HeldReplica | DFSError], quorum: Quorum) -> ChunksWritten:
        return ChunksWritten(tuple(map(self._outcome, own, self._shards.wholes, strict=True)), ())

    def _outcome(self, held: HeldReplica | DFSError, whole: WholeChunk) -> ChunkOutcome:
        if isinstance(held, DFSError):
            return ChunkOutcome((), False, refusal_of(held))
        shard = WrittenShard(held.sha256, self.request.targets[0].node, held.number)
        receipt = Receipt(held.file_id, held.index, held.generation, whole.length, whole.sha256, shard)
        return ChunkOutcome((DurableReplica(shard.node, shard.number),), False, None, self._sign(receipt))


def _checked_label(request: PutShard) -> ShardLabel:
    """Decode a shard's label, and check it against the grant and the shard's length.  A rebuild of lost metadata relies
    on the label.
    """
    label = ShardLabel.decode(request.description)
    if label is None or label.description is None:
        raise BadRequest("a shard needs a label that describes its chunk")
    check_label(request.grant, label.description.label)
    if position_of(request.index) != request.position or label.parity != len(request.targets) - data_of(request.index):
        raise BadRequest("the shard does not belong to this position or scheme")
    is_possible = 0 < label.length <= label.description.label.chunk_size
    if not is_possible or request.length != piece_length(request.index, label.length):
        raise BadRequest(f"a chunk of {label.length} bytes has no shard of {request.length} bytes in this file")
    return label
