"""Lets an edit that overwrites a lost chunk end the loss, as when par2 or a torrent client mends a file in place.

The cluster keeps a content whole while a file shows any byte of it.  So the lost chunk would stay for good: in the
status, in the queue of repairs, and in the way of a rebuild.  Such an edit therefore stores the rest of that content
again, and the content ends with the file's past.
"""

import math
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence

from attrs import evolve

from dfs.client.context import Context
from dfs.client.download.chunk_map import ChunkMap, has_enough
from dfs.client.download.replicas import ChunkRange
from dfs.client.parts.edits import Edit, Shared
from dfs.protocol.messages import GetRedundancy, Redundancy
from dfs.protocol.values import MIN_CHUNK_SIZE, FileId, NodeState

TRUST_SECONDS = 5.0  # for which the leader's word holds that no chunk is lost


class LostChunks:
    """Finds out for the edits of one client whether they mend a lost chunk."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._none_until = -math.inf

    async def mending(self, edit: Edit) -> Edit | None:
        """The edit without the ranges that it shares of contents whose lost chunks it overwrites.  None if there are no
        such contents.  Raises DFSError.
        """
        own = [each for each in edit.shared if each.file.file_id == edit.version]
        dropped = list(_dropped(own, own[0].file.size)) if own else []
        if sum(end - start for start, end in dropped) < MIN_CHUNK_SIZE or not await self._are_any_lost():
            return None

        chunks = ChunkMap(self._context, own[0].file)
        damaged = {part.file_id async for _, part in _parts(chunks, dropped) if _is_lost(part)}
        if not damaged:
            return None
        kept = [(each.offset, each.offset + each.end - each.start) for each in own]
        damaged -= {part.file_id async for _, part in _parts(chunks, kept) if _is_lost(part)}  # the rest cannot be read
        if not damaged:
            return None

        shared = [each for each in edit.shared if each not in own]
        for each in own:
            shared += [rest async for rest in _without(chunks, each, damaged)]
        return evolve(edit, shared=sorted(shared, key=lambda each: each.start))

    async def _are_any_lost(self) -> bool:
        now = self._context.runtime.reactor.seconds()
        if now < self._none_until:
            return False
        repairs = await self._context.ask(GetRedundancy(), Redundancy)
        if not (may_be_lost := bool(repairs.lost) or repairs.counting):
            self._none_until = now + TRUST_SECONDS
        return may_be_lost


def _dropped(own: Sequence[Shared], size: int) -> Iterator[tuple[int, int]]:
    """The ranges of the former version that the new one does not show."""
    at = 0
    for each in sorted(own, key=lambda each: each.offset):
        if at < each.offset:
            yield at, each.offset
        at = max(at, each.offset + each.end - each.start)
    if at < size:
        yield at, size


async def _parts(chunks: ChunkMap, ranges: Iterable[tuple[int, int]]) -> AsyncIterator[tuple[int, ChunkRange]]:
    for start, end in ranges:
        walk = chunks.walk(start, end, skips_holes=True)
        while taken := await walk.take():
            yield taken


def _is_lost(part: ChunkRange) -> bool:
    return not has_enough(part.chunk, (NodeState.DEAD,))


async def _without(chunks: ChunkMap, shared: Shared, contents: set[FileId]) -> AsyncIterator[Shared]:
    """The parts of a shared range that lie outside these contents."""
    shift = shared.start - shared.offset
    at = shared.offset
    async for offset, part in _parts(chunks, [(shared.offset, shared.end - shift)]):
        if part.file_id in contents:
            if at < offset:
                yield Shared(at + shift, offset + shift, shared.file, at)
            at = offset + part.length
    if at + shift < shared.end:
        yield Shared(at + shift, shared.end, shared.file, at)
