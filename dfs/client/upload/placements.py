"""Asks the leader for the placements of an upload's chunks, several at once and ahead of the writers."""

from collections.abc import Iterable

from dfs.client.context import Context
from dfs.protocol.errors import InternalError
from dfs.protocol.messages import AllocateChunks, Placement, Placements, Preference, ReplaceChunk, UploadGranted
from dfs.protocol.redundancy import Scheme
from dfs.runtime.locks import Lock, locked

MAX_AHEAD = 16  # indexes asked for at once
MAX_AHEAD_BYTES = 256 << 20  # of their chunks; the leader reserves that space for this upload


def placed_at_once(chunk_size: int) -> int:
    return min(MAX_AHEAD, MAX_AHEAD_BYTES // max(1, chunk_size) or 1)


class PlacementsAhead:
    """Prefetches and hands out the placements of one upload: the chunk servers to which each chunk goes.

    :param count: chunks in all, or None while unknown.
    :param scheme: the erasure code with which the writer offers to code them.
    """

    def __init__(self, context: Context, granted: UploadGranted, count: int | None, scheme: Scheme | None) -> None:
        self._context = context
        self._granted = granted
        self._count = count
        self._scheme = scheme
        self._lock = Lock()
        self._known: dict[int, Placement] = {}
        self._keep(granted.placements)

    def _keep(self, placements: Iterable[Placement]) -> None:
        for placement in placements:
            self._known[placement.index] = placement

    async def take(self, index: int) -> Placement:
        """The placement of a chunk; each index is taken once."""
        if index not in self._known:
            await locked(self._lock, lambda: self._allocate(index))
        if index not in self._known:
            raise InternalError(f"metadata gave no place for chunk {index}", "run the same command again")
        return self._known.pop(index)

    async def _allocate(self, index: int) -> None:
        if index in self._known:
            return  # another writer asked for it meanwhile
        limit = placed_at_once(self._granted.chunk_size)
        count = limit if self._count is None else max(1, min(limit, self._count - index))
        upload = self._granted
        scheme = self._scheme
        answer = await self._context.mutate(
            lambda operation: AllocateChunks(operation, upload.file_id, upload.epoch, index, count, scheme), Placements
        )
        self._keep(answer.placements)

    async def replace(self, failed: Placement, avoid: Iterable[str], preference: Preference | None) -> Placement:
        """Ask for another placement after a failed write.  The answer may instead say that the chunk was committed
        after all.
        """
        file_id = self._granted.file_id
        epoch = self._granted.epoch
        index = failed.index
        generation = failed.generation
        names = tuple(sorted(avoid))
        answer = await self._context.mutate(
            lambda operation: ReplaceChunk(operation, file_id, epoch, index, generation, names, preference),
            Placements,
        )
        if [placement.index for placement in answer.placements] != [index]:
            raise InternalError(f"metadata gave no other place for chunk {index}", "run the same command again")
        return answer.placements[0]
