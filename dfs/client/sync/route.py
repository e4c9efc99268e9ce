"""The base classes of routes.  A *route* copies and deletes files in one direction between the cluster and another
side.
"""

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Any

from attrs import Factory, define, field, frozen

from dfs.client.base import BaseClient
from dfs.client.errors import ClusterFull, DFSError, Unavailable
from dfs.client.many_files.many import Ended, OnFileDone
from dfs.client.progress import Meter, Observer
from dfs.client.remote_file import RemoteFile
from dfs.client.sync.compare import Change, Entry
from dfs.client.sync.long_files import LONG_FILE, LongFiles
from dfs.client.sync.options import TransferOptions
from dfs.runtime.byte_semaphore import ByteSemaphore
from dfs.runtime.concurrency import for_each, gather, pause
from dfs.runtime.interfaces import Runtime
from dfs.runtime.locks import Semaphore, locked

READ_LENGTH = 4 << 20
"""Bytes that are read at a time.  A file up to this size is held in memory whole."""

MIN_READ_LENGTH = 64 << 10
MAX_SMALL_FILE = 256 << 10


class RequestFailed(DFSError):
    """The other side failed on one request, and did not say that it is full or busy.  Other names may succeed."""


@frozen
class Route(ABC):
    """Carries out changes in one direction between ``prefix`` in the cluster and another side."""

    client: BaseClient
    options: TransferOptions
    runtime: Runtime
    prefix: str

    @abstractmethod
    async def transfer(self, changes: AsyncIterator[Change], on_file_done: OnFileDone, progress: Observer) -> None:
        """Copy files.  ``on_file_done`` hears of each under its name in the cluster.  Raises Unavailable."""

    @abstractmethod
    async def remove(self, change: Change) -> bool:
        """Delete a path from the target.  Returns whether it is gone.  Raises DFSError or OSError."""

    @property
    def removals_at_once(self) -> int:
        """The number of paths that are deleted at once."""
        return self.options.at_once

    async def clean_up(self, warn: Callable[[str, str], None]) -> None:
        """Remove from the target what interrupted copies have left, and no later one will use.  Call it after
        ``transfer``.  Raises Unavailable.
        """
        return

    async def remove_stored(self, change: Change) -> bool:
        """Delete a file of the cluster, unless it was replaced since the comparison."""
        assert change.entry.info is not None
        await self.client.delete(self.prefix + change.path, if_version=change.entry.info.file_id)
        return True


@define
class RateLimit:
    """A rate limit in bytes a second that all transfers of a run share.  Time that was not used is not saved up."""

    reactor: Any
    rate: int
    _free_at: float = 0.0

    @property
    def piece(self) -> int:
        """The bytes to read at once: about a quarter of a second's worth, in whole checksummed pieces."""
        return max(1, min(self.rate // 4, READ_LENGTH) // MIN_READ_LENGTH) * MIN_READ_LENGTH

    async def take(self, count: int) -> None:
        """Wait until the rate limit allows ``count`` more bytes."""
        now = self.reactor.seconds()
        turn = max(now, self._free_at)
        self._free_at = turn + count / self.rate
        await pause(self.reactor, turn - now)

    async def take_in_pieces(self, count: int) -> None:
        """Wait for ``count`` bytes that are sent at once.  Unlike after ``take``, all but a piece is paid for then."""
        for start in range(0, count, self.piece):
            await self.take(min(self.piece, count - start))


class Budget:
    """The semaphores that bound the memory of transfers.  Routes that run side by side share one Budget.

    :ivar large_files: a turn for each file above MAX_SMALL_FILE bytes that is in flight.
    :ivar long_files: a further turn for each of those that is above LONG_FILE bytes.
    :ivar directory_reads: a turn for each file that is read for a directory, where many more wait for their commit.
    """

    def __init__(self, options: TransferOptions) -> None:
        self.large_files = Semaphore(options.at_once)
        self.long_files = Semaphore(options.long_at_once)
        self.directory_reads = Semaphore(options.at_once)
        self._memory: dict[int, ByteSemaphore] = {}

    def memory(self, limit: int) -> ByteSemaphore:
        """The shared semaphore of ``limit`` bytes, which is made at its first use."""
        if limit not in self._memory:
            self._memory[limit] = ByteSemaphore(limit)
        return self._memory[limit]


@frozen
class FlatRoute(Route):
    """A route whose other side has flat names as the cluster has: a bucket, or a second cluster.

    :ivar long_files: those of its transfer.  A route carries out one transfer at a time.
    """

    limit: RateLimit | None = field(default=None, kw_only=True)
    budget: Budget = field(default=Factory(lambda self: Budget(self.options), takes_self=True), kw_only=True, eq=False)
    long_files: LongFiles = field(factory=LongFiles, init=False, eq=False)

    @abstractmethod
    async def is_same(self, path: str, one: Entry, other: Entry) -> bool:
        """Whether two entries of one size are copies of each other.  If in doubt they are not, and the attempt to copy
        reports what is wrong.  Raises Unavailable."""

    @abstractmethod
    async def _copy(self, change: Change, advance: Callable[[int], None]) -> int:
        """Copy one file, and return its size.  That of a long file raises Paused if ``long_files`` asks for it."""

    async def transfer(self, changes: AsyncIterator[Change], on_file_done: OnFileDone, progress: Observer) -> None:
        reactor = self.runtime.reactor
        meter = Meter(reactor.seconds, None, progress)
        long_files = self.long_files
        long_files.reset()
        in_flight = Semaphore(self._small_at_once())

        async def work(change: Change) -> None:
            size = 0
            error = None
            copy = partial(self._copy, change, meter.advance)
            try:
                size = await (copy() if change.entry.size <= MAX_SMALL_FILE else locked(self.budget.large_files, copy))
            except Unavailable, ClusterFull:
                raise
            except DFSError as failure:
                error = failure
            on_file_done(Ended(self.prefix + change.path, "", size, False, error))

        async def work_in_turn(change: Change) -> None:
            await locked(in_flight, partial(work, change))

        async def work_or_queue(change: Change) -> None:
            await (long_files.add(change) if change.entry.size > LONG_FILE else work_in_turn(change))

        async def take_changes() -> None:
            await for_each(reactor, changes, work_or_queue, self._small_at_once())
            long_files.close()

        copy_long = long_files.run(reactor, work_in_turn, self.budget.long_files, self.options.long_at_once)
        await gather(reactor, (copy_long, take_changes()))

    def _small_at_once(self) -> int:
        """The number of files of up to MAX_SMALL_FILE bytes that are copied at once."""
        return self.options.at_once

    async def read(self, file: RemoteFile, offset: int, length: int) -> bytes:
        """Read a range of a stored file, within the rate limit."""
        if self.limit is None:
            return await file.read_range(offset, length)
        pieces = []
        end = min(offset + length, file.size)
        for start in range(offset, end, self.limit.piece):
            await self.limit.take(count := min(self.limit.piece, end - start))
            pieces.append(await file.read_range(start, count))
        return b"".join(pieces)
