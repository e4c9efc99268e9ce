"""A put that carries a batch of small chunks in one stream: stored here with shared syncs.

A batch has at most MAX_BATCH bytes, so it is held in memory until it is whole, here and in each child's transport; a
slow member does not hold up its sender.  Otherwise it goes the way of a single chunk (dfs.chunkserver.transfer.put).

Each chunk has an outcome of its own.  One that is bad, or that has no quorum, is refused; the others are stored.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from attrs import evolve

from dfs.chunkserver.files.segment_writer import SmallPut
from dfs.chunkserver.transfer.put import BlockQueue, PutServices
from dfs.chunkserver.transfer.targets import Quorum
from dfs.protocol.errors import BadRequest, DFSError
from dfs.protocol.messages import (
    ChunkCommit,
    ChunkOutcome,
    ChunksWritten,
    DurableReplica,
    HeldReplica,
    PutChunks,
    Refusal,
)
from dfs.protocol.values import ChunkRef, Description, Label


def refusal_of(error: DFSError) -> Refusal:
    """The error as one part's outcome."""
    return Refusal(error.code, error.message[:500], error.hint[:250])


def small_puts(request: PutChunks, content: bytes) -> list[SmallPut]:
    """The chunks of a whole batch."""
    puts, start = [], 0
    for chunk in request.chunks:
        end = start + chunk.length
        ref = ChunkRef(chunk.file_id, 0, chunk.generation)
        label = Label(chunk.name, chunk.length, request.chunk_size, request.replication)
        description = Description(label, True, 0)
        puts.append(SmallPut(ref, content[start:end], (chunk.crc,), chunk.sha256, description))
        start = end
    return puts


class BatchPayload:
    """Many small chunks."""

    is_clients = True
    is_bounded = True

    def __init__(self, services: PutServices, request: PutChunks) -> None:
        """The request's tree, grants and limits were checked by the caller."""
        self.request, self.count = request, len(request.chunks)
        self._services = services

    async def store(self, blocks: BlockQueue, forward_end: Callable[[], None]) -> list[HeldReplica | DFSError]:
        length, received, last = sum(chunk.length for chunk in self.request.chunks), 0, False
        pieces: list[memoryview] = []
        while not last:
            batch, last = await blocks.read()
            pieces += [piece for block in batch for piece in block.pieces]
            received += sum(block.length for block in batch)
            if received > length or (last and received < length):
                raise BadRequest(f"a batch of {length} bytes came with {received}")
        forward_end()
        return await self._services.store.put_small(small_puts(self.request, b"".join(pieces)))

    def forwarded(self, position: int) -> PutChunks:
        return evolve(self.request, position=position)

    def stored_by(self, name: str, answer: object, end: tuple[int, bytes] | None) -> list[tuple[DurableReplica, ...]]:
        if not isinstance(answer, ChunksWritten) or len(answer.outcomes) != self.count:
            raise BadRequest(f"{name} gave an unexpected answer to a batch")
        return [outcome.replicas for outcome in answer.outcomes]

    def commit_of(self, at: int, replicas: Sequence[DurableReplica]) -> ChunkCommit:
        chunk = self.request.chunks[at]
        return ChunkCommit(chunk.file_id, 0, chunk.generation, chunk.length, chunk.sha256, tuple(replicas))

    async def commit(self, own: Sequence[HeldReplica | DFSError], quorum: Quorum) -> ChunksWritten:
        outcomes: list[DFSError | bool] = [
            held if isinstance(held, DFSError) else quorum.failure(at) or False for at, held in enumerate(own)
        ]
        replicas, dropped = [quorum.replicas(at) for at in range(self.count)], tuple(quorum.lost)
        taken = [at for at, outcome in enumerate(outcomes) if outcome is False]
        if self.request.position == 0 and taken:
            done = await self._services.finish_all([self.commit_of(at, replicas[at]) for at in taken])
            for at, outcome in zip(taken, done, strict=True):
                outcomes[at] = outcome
        return ChunksWritten(
            tuple(
                ChunkOutcome((), False, refusal_of(outcome))
                if isinstance(outcome, DFSError)
                else ChunkOutcome(held, outcome, None)
                for held, outcome in zip(replicas, outcomes, strict=True)
            ),
            dropped,
        )
