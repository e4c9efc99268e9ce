"""A batch that goes through shared memory: one request to the leader stores and commits it (doc/adr/neighbours.md)."""

from __future__ import annotations

from collections.abc import Sequence

from dfs.client.context import Context
from dfs.client.small.batch import BegunUpload, as_many
from dfs.client.upload.stripe import Shard, fast_hashes
from dfs.codec.record import record
from dfs.protocol.messages import FinishOutcome, PutShared, SharedPiece, SharedUpload, UploadsFinished, WholeChunk


@record
class SharedPut:
    """A file on its way.  ``pieces`` are its shards, or the bytes of all its copies."""

    begun: BegunUpload
    name: str
    whole: WholeChunk
    pieces: list[Shard]


async def put_shared(context: Context, files: Sequence[SharedPut]) -> Sequence[FinishOutcome | None]:
    """
    Store files with one placement through shared memory.  Returns None for each if they must go over sockets.  Raises
    DFSError.
    """
    uploads = tuple([_described(file) for file in files])

    async def put(memory: str) -> Sequence[FinishOutcome]:
        answer = await context.mutate(lambda operation: PutShared(operation, memory, uploads), UploadsFinished)
        return answer.outcomes and as_many(answer.outcomes, files)

    by_position = zip(*[file.pieces for file in files], strict=True)
    views = [view for pieces in by_position for piece in pieces for block in piece.blocks for view in block.pieces]
    assert context.shared_memory is not None
    return await context.shared_memory.offer(views, put) or [None] * len(files)


def _described(file: SharedPut) -> SharedUpload:
    """
    Describe a file in shared memory.  Its checksums predate the proof of the coding, so the servers store only what was
    proven.
    """
    pieces = [SharedPiece(one.digest, tuple([crc for each in one.blocks for crc in each.crcs])) for one in file.pieces]
    return SharedUpload(file.name, file.begun.file_id, file.whole.sha256, tuple(pieces), fast_hashes(file.pieces))
