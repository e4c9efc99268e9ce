"""What batches of copies and of shards have in common: their grants, and the stream that carries one to a server."""

from collections.abc import Sequence

from dfs.client.context import Context
from dfs.codec.record import record
from dfs.protocol.errors import InternalError
from dfs.protocol.interfaces import Block, IConnection
from dfs.protocol.messages import ChunkOutcome, ChunksWritten, PutChunks
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import FileId, Generation, Target
from dfs.runtime.concurrency import cancellable


@record
class BatchPlacement:
    """The chunk servers, quorum and redundancy that all uploads of one batch share."""

    targets: tuple[Target, ...]
    quorum: int
    expires_ms: int
    chunk_size: int
    replication: int
    scheme: Scheme | None = None  # if the targets are for shards


@record
class BegunUpload:
    """An upload that was granted a reserved id."""

    file_id: FileId
    generation: Generation
    mac: bytes
    placement: BatchPlacement
    note: str = ""  # stands before the name in its label


async def put_batch(
    context: Context, connection: IConnection, request: PutChunks, blocks: Sequence[Block]
) -> Sequence[ChunkOutcome]:
    """Send a batch of chunks to a server in one stream, and return the outcome of each.  Raises DFSError."""
    stream = connection.open_put(request, context.idle_timeout)
    for block in blocks:
        stream.write(block)
    stream.end(blocks[-1].offset + blocks[-1].length, b"")
    written = await cancellable(stream.answer)
    if not isinstance(written, ChunksWritten):
        raise InternalError(f"{request.targets[request.position].name} answered a batch with {type(written).__name__}")
    return as_many(written.outcomes, request.chunks)


def as_many[Outcome](outcomes: Sequence[Outcome], parts: Sequence[object]) -> Sequence[Outcome]:
    """Return ``outcomes``.  Raises InternalError unless there is exactly one for each part."""
    if len(outcomes) != len(parts):
        raise InternalError(f"{len(outcomes)} outcomes were answered for {len(parts)} parts")
    return outcomes
