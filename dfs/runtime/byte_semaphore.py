"""A semaphore that counts bytes.  It bounds the memory that concurrent transfers hold, and makes the others wait."""

from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from typing import Any

from twisted.internet.defer import CancelledError, Deferred, DeferredList

from dfs.runtime.concurrency import after, cancellable


class ByteSemaphore:
    """A semaphore of ``size`` bytes, which serves its waiters in order.  A request for more than that gets all of it.

    :ivar waits: how many have had to wait so far.
    """

    def __init__(self, size: int) -> None:
        self.size = self._free = size
        self.waits = 0
        self._is_giving = False
        self._waiting: deque[tuple[int, Deferred[None]]] = deque()

    @property
    def is_wanted(self) -> bool:
        return bool(self._waiting)

    def acquire(self, count: int) -> Deferred[None]:
        """Acquire ``count`` bytes.  Cancelling the Deferred withdraws the request."""
        waiting: Deferred[None] = Deferred(lambda _: self._forget(waiting))
        self._waiting.append((min(count, self.size), waiting))
        self._give()
        self.waits += not waiting.called
        return waiting

    def release(self, count: int) -> None:
        """Release bytes.  ``count`` must be the number that :meth:`acquire` was called with."""
        self._free += min(count, self.size)
        self._give()

    async def holding[T](self, count: int, work: Callable[[], Coroutine[Deferred[Any], Any, T]]) -> T:
        """Run ``work`` while holding ``count`` bytes of the semaphore."""
        await self.acquire(count)
        try:
            result = await work()
        except Exception:
            self.release(count)
            raise
        self.release(count)
        return result

    def _forget(self, waiting: Deferred[None]) -> None:
        self._waiting = deque(each for each in self._waiting if each[1] is not waiting)
        self._give()  # those behind it may ask for less

    def _give(self) -> None:
        if self._is_giving:  # by a caller further up, whose loop goes on; see dfs.runtime.locks
            return
        self._is_giving = True
        while self._waiting and self._waiting[0][0] <= self._free:
            count, waiting = self._waiting.popleft()
            self._free -= count
            waiting.callback(None)
        self._is_giving = False


async def holding_any[T](
    semaphores: Sequence[ByteSemaphore], count: int, work: Callable[[], Coroutine[Deferred[Any], Any, T]]
) -> T:
    """Run ``work`` while holding ``count`` bytes of the semaphore that gives them first."""
    requests: dict[ByteSemaphore, Deferred[None]] = {}
    for semaphore in semaphores:
        requests[semaphore] = semaphore.acquire(count)
        if requests[semaphore].called:
            break

    if not any(request.called for request in requests.values()):
        try:
            await cancellable(DeferredList(map(after, requests.values()), fireOnOneCallback=True, consumeErrors=True))
        except Exception:  # not `finally`: the garbage collector would resume the work of a process that has ended
            _withdraw(requests, count)
            raise

    chosen = next(semaphore for semaphore, request in requests.items() if request.called)
    del requests[chosen]
    _withdraw(requests, count)

    try:
        result = await work()
    except Exception:
        chosen.release(count)
        raise
    chosen.release(count)
    return result


def _withdraw(requests: dict[ByteSemaphore, Deferred[None]], count: int) -> None:
    """Cancel the requests for ``count`` bytes that still wait, and give back what the others got."""
    for semaphore, request in requests.items():
        if request.called:
            semaphore.release(count)
        else:
            request.addErrback(lambda failure: failure.trap(CancelledError)).cancel()
