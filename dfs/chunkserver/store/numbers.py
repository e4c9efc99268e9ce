"""Hands out the change numbers of durable adds and removes of replicas (see dfs.chunkserver.files.numbers)."""

from collections.abc import Awaitable, Callable

from twisted.logger import Logger

from dfs.chunkserver.files import numbers as number_files
from dfs.chunkserver.files.numbers import RANGE, NumberRange
from dfs.chunkserver.store.disk import StoreDisk
from dfs.runtime.locks import Lock

_log = Logger()


class Numbers:
    """Hands out change numbers for adds and removes of replicas, each reserved on disk before its use.  :meth:`open`
    comes first.

    :param reserving: is awaited before each new reservation, with its number.
    """

    def __init__(self, disk: StoreDisk, reserving: Callable[[int], Awaitable[None]]) -> None:
        self._disk = disk
        self._path = disk.layout.numbers
        self._reserving = reserving
        self._range = NumberRange(0, 0)
        self._extending = Lock()
        self._floor = 0

    async def open(self, highest: int) -> None:
        """Read the reservation, and continue above every number that may ever have been used.  Raises DFSError.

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
        """The highest change number up to which all adds and removes are in the index."""
        return self._range.as_of

    @property
    def last(self) -> int:
        """The highest change number handed out so far, even if its change is still in progress."""
        return self._range.last

    @property
    def is_behind(self) -> bool:
        """Whether changes are unsettled below the number that :meth:`raise_to` jumped to, so that an inventory would
        not yet cover all that metadata has recorded.
        """
        return self.as_of < self._floor

    async def raise_to(self, highest: int) -> None:
        """Continue above ``highest``, a number that this folder had used before it was restored from an older copy.
        Raises DFSError.
        """
        if highest > self.last:
            await self._extending.run(self._leap, highest)

    async def _leap(self, highest: int) -> None:
        if highest > self._range.reserved:
            self._disk.check_writable()
            base = number_files.first_range(highest, 0).reserved
            for wanted in (base, base + RANGE):  # both slots, because either may be all that a start can read
                await self._reserve(wanted)
        self._range.last = max(self.last, highest)
        self._floor = highest

    async def take(self) -> int:
        """Hand out the next change number, which is unsettled until :meth:`settle`.  Its add or remove must not become
        durable before this returns.
        """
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
        """Reserve the next range of numbers, unless another caller did so while this one waited for the lock."""
        if self._range.left == 0:
            await self._reserve(self._range.reserved + RANGE)

    async def _reserve(self, wanted: int) -> None:
        await self._reserving(wanted)
        await self._disk.run(number_files.reserve, self._disk.files, self._path, wanted)
        self._range.reserved = wanted

    def settle(self, number: int) -> None:
        """Mark a change number as settled: its add or remove is in the index, or will never be."""
        self._range.settle(number)
