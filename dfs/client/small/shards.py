"""Stores the shards of several medium files at once: each server gets one stream with its shard of every file.

The files were coded and proven as any chunk is (:mod:`dfs.client.upload.stripe`).
"""

from collections.abc import Sequence

from dfs.client.context import Context
from dfs.client.small.batch import BegunUpload, put_batch
from dfs.client.upload.stripe import Shard, put_at_all
from dfs.codec.record import record
from dfs.protocol.blocks import cut_blocks
from dfs.protocol.errors import InternalError
from dfs.protocol.interfaces import IConnection
from dfs.protocol.messages import (
    ChunkOutcome,
    CodedCommit,
    CommitShards,
    PutShards,
    Refusal,
    SmallChunk,
    WholeChunk,
    WrittenShard,
)


@record
class CodedPut:
    """An erasure-coded file that waits to be sent in a batch.  ``label`` is the name that its shards are to keep."""

    begun: BegunUpload
    label: str
    whole: WholeChunk
    shards: list[Shard]


async def put_shards(context: Context, files: Sequence[CodedPut]) -> list[CommitShards | Refusal]:
    """
    Store the shards of files that share one placement.  Returns for each file its commit, or why a shard is missing.
    Raises QuorumFailed.
    """
    placement = files[0].begun.placement
    scheme = placement.scheme
    wholes = tuple([file.whole for file in files])
    assert scheme is not None

    async def put(position: int, connection: IConnection) -> Sequence[ChunkOutcome]:
        request = PutShards(
            placement.chunk_size,
            placement.replication,
            placement.targets,
            position,
            placement.quorum,
            placement.expires_ms,
            tuple([_part(file, position) for file in files]),
            scheme,
            wholes,
        )
        blocks = [block for file in files for block in file.shards[position].blocks]
        if len(files) > 1:
            blocks = cut_blocks(memoryview(b"".join([piece for block in blocks for piece in block.pieces])), 0)
        outcomes = await put_batch(context, connection, request, blocks)
        if any(each.refusal is None and (each.receipt is None or len(each.replicas) != 1) for each in outcomes):
            raise InternalError("it gave no receipt")
        return outcomes

    by_server = await put_at_all(context, placement.targets, scheme, put)
    return [_commit(file, outcomes) for file, *outcomes in zip(files, *by_server, strict=True)]


def _part(file: CodedPut, position: int) -> SmallChunk:
    """
    Describe one shard for a batch.  Its checksums predate the proof of the coding, so the server stores only what was
    proven.
    """
    begun = file.begun
    shard = file.shards[position]
    first, *more = [crc for block in shard.blocks for crc in block.crcs]
    named = begun.file_id, begun.generation
    return SmallChunk(*named, shard.length, first, shard.digest, begun.mac, file.label, tuple(more))


def _commit(file: CodedPut, outcomes: Sequence[ChunkOutcome]) -> CommitShards | Refusal:
    if refusal := next((each.refusal for each in outcomes if each.refusal), None):
        return refusal
    begun = file.begun
    whole = file.whole
    assert begun.placement.scheme is not None
    written = tuple(
        WrittenShard(shard.digest, outcome.replicas[0].node, outcome.replicas[0].number)
        for shard, outcome in zip(file.shards, outcomes, strict=True)
    )
    place = (begun.file_id, 0, begun.generation)
    chunk = CodedCommit(*place, whole.length, whole.sha256, begun.placement.scheme, written)
    return CommitShards(chunk, tuple([each.receipt for each in outcomes if each.receipt]))
