"""Numbers for durable adds and removes, reserved on disk ahead of use (see dfs.chunkserver.files.numbers)."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from twisted.logger import Logger

from dfs.chunkserver.files import numbers as number_files
from dfs.chunkserver.files.numbers import RANGE, NumberRange
from dfs.chunkserver.store.disk import StoreDisk
from dfs.runtime.locks import Lock

_log = Logger()


class Numbers:
    """Gives numbers, each backed by a durable reservation.  :meth:`open` comes first.

    :param reserving: is awaited before each new reservation, with its number.
    """

    def __init__(self, disk: StoreDisk, reserving: Callable[[int], Awaitable[None]]) -> None:
        self._disk, self._path, self._reserving = disk, disk.layout.numbers, reserving
        self._range = NumberRange(0, 0)
        self._extending = Lock()

    async def open(self, highest: int) -> None:
        """Go on after every number that may ever have been given.  Raises DFSError.

        :param highest: the highest number of a replica in the folder.
        """
        disk = self._disk
        reserved: int | None = await disk.run(number_files.read_reserved, disk.files, self._path)
        self._range = number_files.first_range(reserved, highest)
        if reserved is None:
            _log.warn("the change counter's file is damaged: counting resumes far above any number used so far")
            await disk.run(number_files.format_numbers, disk.files, self._path, self._range.reserved)
            await disk.run(disk.files.sync_folder, disk.layout.root)

    @property
    def as_of(self) -> int:
        """The highest number with everything at or below it in the index."""
        return self._range.as_of

    @property
    def last(self) -> int:
        """The highest number given, settled or not."""
        return self._range.last

    async def take(self) -> int:
        """The next number, open until :meth:`settle`.  What it counts must not be durable before this returns."""
        while self._range.left == 0:
            await self._extending.acquire()
            try:
                await self._extend()
            except Exception:
                self._extending.release()
                raise
            self._extending.release()  # not in a finally: one that is dropped with its program passes it to nobody
        return self._range.give()

    async def _extend(self) -> None:
        """Reserve more, unless another did while we waited for the lock."""
        if self._range.left == 0:
            wanted = self._range.reserved + RANGE
            await self._reserving(wanted)
            await self._disk.run(number_files.reserve, self._disk.files, self._path, wanted)
            self._range.reserved = wanted

    def settle(self, number: int) -> None:
        """What the number counts is in the index, or will never be."""
        self._range.settle(number)
