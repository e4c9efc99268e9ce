"""Bounds the files of a tree that move side by side: by their bytes, and in a download also by the link."""

from collections.abc import Callable, Coroutine
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from dfs.protocol.limits import MAX_SMALL
from dfs.runtime.byte_semaphore import ByteSemaphore

READ_AHEAD = 16
"""Local files read by one call on a thread."""

MAX_BYTES = 72 << 20
"""Bytes of all files in flight.  That is enough for 16 medium files, which is the default of ``parallel``."""

FIRST_WINDOW = 2  # files
MAX_FILE_SECONDS = 0.4  # of a quick download.  Twice that is still less than a hedged read waits


class Budget:
    """Bounds the bytes and the chunks of the files in flight.

    A file above MAX_SMALL has its share from before its first byte is read until its last is stored or written.  One
    that needs more than the whole budget goes alone, and its transfer bounds its chunks.  Small files never wait here,
    because the most that they can hold, with those read ahead, is set aside.
    """

    def __init__(self, parallel: int) -> None:
        self._bytes = ByteSemaphore(MAX_BYTES - (parallel + READ_AHEAD) * MAX_SMALL)
        self._chunk_share = self._bytes.size // parallel  # so at most ``parallel`` chunks are in flight

    def holding[T](
        self, size: int, chunk_size: int, work: Callable[[], Coroutine[Deferred[Any], Any, T]]
    ) -> Coroutine[Deferred[Any], Any, T]:
        """Run the transfer of a file once there is room for it."""
        chunks = -(-size // chunk_size)
        return self._bytes.holding(max(size, chunks * self._chunk_share), work)


class Window:
    """Finds how many downloads the link carries at once: one more after a quick file, and one fewer after a slow one.

    Many reads on a slow link each look silent.  Other shards would be fetched in their place, over the same link.
    """

    def __init__(self, clock: IReactorTime, parallel: int) -> None:
        self._clock = clock
        self._width = min(FIRST_WINDOW, parallel)
        self._places = ByteSemaphore(parallel)
        self._places.acquire(parallel - self._width)  # type: ignore[unused-awaitable]  # they are free

    async def holding[T](self, work: Callable[[], Coroutine[Deferred[Any], Any, T]]) -> T:
        """Run the download of a file once the window has a place for it."""
        await self._places.acquire(1)
        began = self._clock.seconds()
        try:
            result = await work()
        except Exception:
            self._places.release(1)
            raise

        is_quick = self._clock.seconds() - began < MAX_FILE_SECONDS
        former = self._width
        self._width = min(former + 1, self._places.size) if is_quick else max(former - 1, 1)
        self._places.release(1 + self._width - former)
        return result
