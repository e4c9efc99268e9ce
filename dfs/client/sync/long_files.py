"""The queue in which the long files of a transfer wait, so that the other files pass them.

Only a few long files are copied at once.  They then arrive one after another, and a break of the line finds few parts
in flight.
"""

from collections.abc import Awaitable, Callable
from typing import Any

from twisted.internet.defer import CancelledError, Deferred, DeferredQueue

from dfs.client.sync.compare import Change
from dfs.runtime.cleanup import Afterwards
from dfs.runtime.concurrency import cancel_each, gather
from dfs.runtime.locks import Semaphore

LONG_FILE = 16 << 20
"""Bytes above which a file is long.  Its copy can be resumed."""

MAX_WAITING = 10_000
"""With more long files than this in the queue, the files behind them wait too."""


class Paused(Exception):
    """The copy of a long file has stopped as it was asked to.  What it has copied is kept for the next one."""


class LongFiles:
    """The long files of one transfer.

    :ivar paths: of those that have not ended yet.
    :ivar begun: the paths of those that are under way.
    :ivar are_alone: all other files of the transfer have ended.
    :ivar is_paused: no further file or part is to be begun.
    """

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Begin the next transfer."""
        self._queue: DeferredQueue[Change | None] = DeferredQueue()
        self._room = Semaphore(MAX_WAITING)
        self._asking: set[Deferred[Any]] = set()  # for a turn
        self.begun: set[str] = set()
        self.paths: set[str] = set()
        self.are_alone = self.is_paused = False

    async def add(self, change: Change) -> None:
        await self._room.acquire()
        self.paths.add(change.path)
        self._queue.put(change)

    def close(self) -> None:
        """Note that the other files have ended, and that no further long one comes."""
        self.are_alone = True
        self._queue.put(None)

    def pause(self) -> None:
        """End the transfer as soon as nothing is lost by that.  Call it only after ``close``."""
        self.is_paused = True
        cancel_each(list(self._asking))

    async def run(
        self, reactor: Any, copy: Callable[[Change], Awaitable[None]], turns: Semaphore, at_once: int
    ) -> None:
        """Copy the files in their order, until the queue is closed and empty, or paused.

        :param turns: each file takes one.  Transfers that run side by side share them.
        """

        async def work() -> None:
            while (change := await self._queue.get()) is not None and await self._take(turns):
                self._room.release()
                self.begun.add(change.path)
                try:
                    with Afterwards(turns.release):
                        await copy(change)
                except Paused:
                    break
                finally:
                    self.begun.remove(change.path)
                self.paths.remove(change.path)
            self._queue.put(None)  # for the next worker

        await gather(reactor, (work() for _ in range(at_once)))

    async def _take(self, turns: Semaphore) -> bool:
        """Wait for a turn.  Returns False, and has taken none, if the transfer is paused."""
        if self.is_paused:
            return False
        self._asking.add(asking := turns.acquire())
        try:
            await asking
        except CancelledError:
            if not self.is_paused:
                raise
            return False
        finally:
            self._asking.remove(asking)
        return True
