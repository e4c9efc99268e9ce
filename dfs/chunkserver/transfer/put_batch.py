"""A put that carries a batch of small or medium chunks in one stream: stored here with shared syncs.

A batch has at most MAX_MEDIUM bytes, so it is held in memory until it is whole, here and in each child's transport.
A slow member does not hold up its sender.  Otherwise it goes the way of a single chunk (dfs.chunkserver.transfer.put).

Each chunk has an outcome of its own.  One that is bad, or that has no quorum, is refused; the others are stored.

Every server compares the SHA-256 of a small chunk.  That of a medium chunk is compared by the primary, before it
forwards the end of the stream.  If it is wrong the whole batch fails, because the children would not notice.

Only the primary keeps a medium chunk in the kernel's cache.  It is recorded first, and readers ask it first.
"""

from collections.abc import Callable, Sequence

from attrs import evolve

from dfs.chunkserver.files.segment_format import SMALL
from dfs.chunkserver.files.segment_writer import SmallPut
from dfs.chunkserver.transfer.put import BlockQueue, PutServices
from dfs.chunkserver.transfer.targets import Quorum
from dfs.codec.record import record
from dfs.protocol.digests import matches
from dfs.protocol.errors import BadRequest, DFSError, ReplicaCorrupt
from dfs.protocol.messages import (
    ChunkCommit,
    ChunkOutcome,
    ChunksWritten,
    DurableReplica,
    HeldReplica,
    PutChunks,
    Refusal,
    RunPiece,
    SmallChunk,
)
from dfs.protocol.values import ChunkRef, Description, Label


def refusal_of(error: DFSError) -> Refusal:
    """Convert an error into the Refusal that reports it for one chunk of a batch."""
    return Refusal(error.code, error.message[:500], error.hint[:250])


async def receive_all(blocks: BlockQueue, length: int) -> list[memoryview]:
    """Wait for all bytes of a batch.  Raises BadRequest unless they have this length, and the put's error."""
    received = 0
    last = False
    pieces: list[memoryview] = []
    while not last:
        batch, last = await blocks.read()
        pieces += [piece for block in batch for piece in block.pieces]
        received += sum(block.length for block in batch)
        if received > length or (last and received < length):
            raise BadRequest(f"a batch of {length} bytes came with {received}")
    return pieces


def split(chunks: Sequence[SmallChunk | RunPiece], received: Sequence[memoryview]) -> list[list[memoryview]]:
    """Split the received bytes of a batch into its chunks, without copying.  Returns a list of views for each chunk."""
    views = iter(received)
    rest = memoryview(b"")
    contents = []
    for chunk in chunks:
        content = []
        missing = chunk.length
        while missing:
            rest = rest or next(views)
            content.append(rest[:missing])
            rest = rest[missing:]
            missing = missing - len(content[-1])
        contents.append(content)
    return contents


def compare_hashes(medium: Sequence[SmallPut]) -> None:
    """Verify the hash of each medium chunk.  Blocks.  Raises ReplicaCorrupt."""
    for put in medium:
        if not matches(put.content, put.sha256):
            raise ReplicaCorrupt(f"the SHA-256 of the {len(put.content)} bytes received differs from the sender's")


def description_of(request: PutChunks, chunk: SmallChunk, size: int) -> Description:
    """Build the description of a file of this size, for the footer of its only chunk."""
    return Description(Label(chunk.name, size, request.chunk_size, request.replication), True, 0)


@record
class NewReplica:
    """The name and description under which one chunk of a batch is stored.  ``is_spare``: readers will ask another
    replica first.
    """

    ref: ChunkRef
    description: Description
    is_spare: bool


class BatchPayload:
    """The payload of a put that carries a batch of small or medium chunks."""

    is_clients = True
    is_bounded = True

    def __init__(self, services: PutServices, request: PutChunks, is_hashed: bool = False) -> None:
        """Prepare to receive a batch.  The request's tree, grants and limits were checked by the caller.

        :param is_hashed: the sender's word for the SHA-256 is enough, as that of a chunk server of this cluster is.
        """
        self.request = request
        self.count = len(request.chunks)
        self.length: int | None = sum([chunk.length for chunk in request.chunks])
        self._services = services
        self._hashes = services.all_hash or not is_hashed
        self._replicas = self._describe(request)

    def _describe(self, request: PutChunks) -> list[NewReplica]:
        return [
            NewReplica(
                ChunkRef(chunk.file_id, 0, chunk.generation),
                description_of(request, chunk, chunk.length),
                chunk.length > SMALL and request.position > 0,
            )
            for chunk in request.chunks
        ]

    async def store(self, blocks: BlockQueue, forward_end: Callable[[], None]) -> list[HeldReplica | DFSError]:
        chunks = self.request.chunks
        contents = split(chunks, await receive_all(blocks, self.length or 0))
        puts = list(map(_small_put, self._replicas, chunks, contents, strict=True))
        if self._hashes and (medium := [put for put in puts if not put.hashes]):
            await self._services.runtime.threads.run(compare_hashes, medium)
        forward_end()
        return await self._services.store.put_small(puts)

    def forwarded(self, position: int) -> PutChunks:
        return evolve(self.request, position=position)

    def stored_by(self, name: str, answer: object, end: tuple[int, bytes] | None) -> list[tuple[DurableReplica, ...]]:
        if not isinstance(answer, ChunksWritten) or len(answer.outcomes) != self.count:
            raise BadRequest(f"{name} gave an unexpected answer to a batch")
        return [outcome.replicas for outcome in answer.outcomes]

    def commit_of(self, at: int, replicas: Sequence[DurableReplica]) -> ChunkCommit:
        chunk = self.request.chunks[at]
        primary = self.request.targets[0].node
        in_order = sorted(replicas, key=lambda replica: replica.node != primary)
        return ChunkCommit(chunk.file_id, 0, chunk.generation, chunk.length, chunk.sha256, tuple(in_order))

    async def commit(self, own: Sequence[HeldReplica | DFSError], quorum: Quorum) -> ChunksWritten:
        outcomes: list[DFSError | bool] = [
            held if isinstance(held, DFSError) else quorum.failure(at) or False for at, held in enumerate(own)
        ]
        replicas = [quorum.replicas(at) for at in range(self.count)]
        dropped = tuple(quorum.lost)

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


def _small_put(replica: NewReplica, chunk: SmallChunk, content: Sequence[memoryview]) -> SmallPut:
    whole = content[0] if len(content) == 1 else b"".join(content)
    crcs = (chunk.crc, *chunk.more_crcs)
    return SmallPut(
        replica.ref, whole, crcs, chunk.sha256, replica.description, chunk.length <= SMALL, replica.is_spare
    )
