"""Reads a store's file into the kernel's cache from start to end, once its look-ups have to wait for the disk.

A look-up in cold tables costs a seek, and all of them go to one disk.  In the time of a seek that disk reads the
records of a thousand files.  So each page that a look-up has read from the disk moves a *sweep* on by one stride.  The
kernel reads the stride in the background, and skips what it has already.

So a lone request causes little reading, a sweep costs at most a few times as much as the misses that drive it, and a
disk that sleeps is not woken.  The sweep starts again at the end of the file, for what the cache has dropped since.
"""

from collections.abc import Callable
from contextlib import suppress

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDiskFile

STRIDE = 2 << 20  # bytes; a spinning disk reads them in about the time of one seek
MAX_STRIDES = 8  # at once, because other reads of the disk wait behind them
MEMORY_PART = 8  # a file is swept only if it fits into one part in so many of the memory


class Warmer:
    """Drives the sweep.  Only the store's thread may use it.

    :param memory: the bytes of memory of this machine or container.
    :param pages_read: tells how many pages the calling thread has had read from disks so far.
    """

    def __init__(self, memory: int, pages_read: Callable[[], int]) -> None:
        self._memory = memory
        self._pages_read = pages_read
        self._seen: int | None = None
        self._offset = 0

    def after_use(self, file: IDiskFile | None) -> None:
        """Move the sweep on if this thread has read from the disk since the last call.

        :param file: the store's own open file.  To close another descriptor of it would drop SQLite's lock.
        """
        if file is None:
            return
        seen = self._pages_read()
        if self._seen is not None and seen > self._seen:
            with suppress(DiskError):  # the next look-up reports it
                self._sweep(file, min(seen - self._seen, MAX_STRIDES) * STRIDE)
            seen = self._pages_read()  # the sweep's own reads are no misses
        self._seen = seen

    def _sweep(self, file: IDiskFile, length: int) -> None:
        size = file.size()
        if size > self._memory // MEMORY_PART:
            return
        start = self._offset if self._offset < size else 0
        self._offset = min(start + length, size)
        file.read_ahead(self._offset - start, start)
