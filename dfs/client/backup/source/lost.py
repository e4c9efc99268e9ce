"""Recognises a file whose bytes the cluster has lost, and the bytes that belong in it.

The metadata of a lost file is whole: it has the file's size, its digest and the SHA-256 of each chunk.  So a comparison
of metadata takes it for a good file, and its recorded hashes can prove a copy.  All of this needs only the right to
read the file.
"""

import hashlib
from collections.abc import AsyncIterator, Awaitable, Callable

from attrs import evolve

from dfs.client.base import BaseClient
from dfs.client.download.chunk_map import ChunkMap, has_enough
from dfs.client.download.read import read_chunk
from dfs.client.download.replicas import ChunkRange
from dfs.client.errors import ChunkUnreadable, FileGone, FileNotFound
from dfs.client.sync.route import READ_LENGTH
from dfs.protocol.messages import ChunkInfo, FileInfo
from dfs.protocol.values import NodeState

CHECKS_AT_ONCE = 64
"""Files whose chunks are looked up side by side."""

_GONE = (NodeState.DEAD,)
_DOUBTFUL = (*_GONE, NodeState.SUSPECT, NodeState.MAINTENANCE)

type Read = Callable[[int], Awaitable[bytes]]
"""Gives the next bytes of a copy: as many as are asked for, and fewer only at its end."""


class OtherBytes(ChunkUnreadable):
    """A copy does not have the bytes that are recorded for a file."""


async def _is_chunk_lost(client: BaseClient, part: ChunkRange) -> bool:
    """Whether a chunk cannot be read.  The metadata tells, unless the chunk depends on a server that may be away."""
    if has_enough(part.chunk, _DOUBTFUL):
        return False
    if not has_enough(part.chunk, _GONE):
        return True
    try:
        await read_chunk(client._context, evolve(part, length=1))
    except FileGone:
        raise
    except ChunkUnreadable:
        return True
    return False


async def is_lost(client: BaseClient, info: FileInfo, only: ChunkInfo | None = None) -> bool:
    """Whether a present or former file has a chunk that cannot be read.  Damage that no read or scrub has met yet is
    not found.  A file that was erased meanwhile is not lost.

    :param only: the file's chunk, if it has just one and that is known.
    """
    chunks = ChunkMap(client._context, info, only).walk(skips_holes=True)
    try:
        while taken := await chunks.take():
            if await _is_chunk_lost(client, taken[1]):
                return True
    except FileGone:
        return False
    return False


async def lost_file(client: BaseClient, name: str) -> FileInfo | None:
    """The file of this name, if it cannot be read.  This uses ``open``, because those calls are batched."""
    try:
        info, _, only, _ = (await client.open(name)).state
    except FileNotFound:
        return None
    return info if await is_lost(client, info, only) else None


async def verified(
    client: BaseClient, info: FileInfo, read: Read, is_vouched_for: Callable[[], Awaitable[bool]]
) -> AsyncIterator[bytes]:
    """Yield the bytes of a copy that has the size of the file ``info``.  Raises OtherBytes, at the latest before the
    end, unless they are the file's.

    :param is_vouched_for: whether the copy was made from this very file.  It is asked if the file uses only a part of
        some chunk, because a part has no recorded hash.
    """
    threads = client._context.runtime.threads
    chunks = ChunkMap(client._context, info).walk()
    has_asked = False
    while taken := await chunks.take():
        part = taken[1]
        if not part.whole and not has_asked:
            has_asked = True
            if not await is_vouched_for():
                raise OtherBytes("it is not recorded as a copy of this version")

        digest = hashlib.sha256()
        for done in range(0, part.length, READ_LENGTH):
            length = min(READ_LENGTH, part.length - done)
            piece = await read(length)
            if len(piece) != length:
                raise OtherBytes("it is shorter")
            await threads.run(digest.update, piece)
            yield piece
        if part.whole and digest.digest() != part.chunk.sha256:
            raise OtherBytes("its bytes do not have the recorded digest")
    chunks.check()
