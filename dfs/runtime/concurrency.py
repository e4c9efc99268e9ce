"""Several coroutines at once, locks, and waiting that can be cancelled."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Sequence
from typing import Any, TypeVar

from twisted.internet.defer import CancelledError, Deferred, DeferredList, gatherResults
from twisted.python.failure import Failure

from dfs.runtime.cleanup import Afterwards
from dfs.runtime.locks import Lock, Semaphore

T = TypeVar("T")


async def gather(reactor: Any, coroutines: Iterable[Coroutine[Deferred[Any], Any, T]]) -> list[T]:
    """Run all; their results in order.  At the first failure, or when cancelled, the others are cancelled and
    waited for, so that nothing goes on behind the caller's back; then that first failure is raised."""
    running = [Deferred.fromCoroutine(each) for each in coroutines]
    everything = gatherResults(running, consumeErrors=True)
    try:
        return await everything
    except Exception as reason:
        await cancel_all(reactor, running)
        first = getattr(reason, "subFailure", None)
        if isinstance(first, Failure) and first.value is not None:
            raise first.value from None
        raise


async def for_each(reactor: Any, items: AsyncIterator[T], work: Callable[[T], Awaitable[None]], at_once: int) -> None:
    """Run ``work`` on the items, ``at_once`` at a time.  No item may be None.  It fails as :func:`gather` does."""
    feeding = Lock()

    async def take() -> T | None:
        return await anext(items, None)

    async def worker() -> None:
        while (item := await locked(feeding, take)) is not None:
            await work(item)

    await gather(reactor, (worker() for _ in range(at_once)))


async def cancel_all(reactor: Any, works: Iterable[Deferred[Any]]) -> None:
    """
    Cancel the Deferreds, and wait until all have ended.  Their failures are dropped, also if this is cancelled itself.

    The caller may run within a call of one of them (a lock or a connection passed on), and a coroutine that runs cannot
    be cancelled: so the reactor has a turn first.
    """
    if not (running := list(works)):
        return
    ended = DeferredList(running, consumeErrors=True)
    with Afterwards(lambda: cancel_each(running)):
        await pause(reactor, 0.0)
    await ended


def cancel_each(works: Iterable[Deferred[Any]]) -> None:
    """Cancel the Deferreds now, without waiting for their ends."""
    for each in works:
        each.cancel()


async def locked(lock: Lock | Semaphore, work: Callable[[], Coroutine[Deferred[Any], Any, T]]) -> T:
    """Do this while holding the lock.  A coroutine that is dropped (its program died) passes the lock to nobody."""
    await lock.acquire()
    try:
        result = await work()
    except Exception:
        lock.release()
        raise
    lock.release()
    return result


class ByteSemaphore:
    """Bytes that several may hold at once, given in the order of asking.  Who asks for more than there are gets all.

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
        """Give back what :meth:`acquire` gave for the same number."""
        self._free += min(count, self.size)
        self._give()

    async def holding(self, count: int, work: Callable[[], Coroutine[Deferred[Any], Any, T]]) -> T:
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


async def holding_any(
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


def cancellable(inner: Deferred[T], unwanted: Callable[[T], object] = lambda _: None) -> Deferred[T]:
    """``inner``, to be awaited: who cancels the waiting sees CancelledError at once, whatever ``inner`` makes of it.

    So our own giving up is never mistaken for a Cancelled that a peer told, which may be tried again.  A result
    that comes too late goes to ``unwanted``, to be let go of.
    """
    given_up: list[bool] = []

    def cancel(outer: Deferred[T]) -> None:
        given_up.append(True)
        inner.cancel()

    def fire(result: T | Failure) -> None:
        if not given_up:
            waiting.callback(result)  # a Failure makes it an errback
        elif not isinstance(result, Failure):
            unwanted(result)

    waiting: Deferred[T] = Deferred(cancel)
    inner.addBoth(fire)  # type: ignore[unused-awaitable]  # its result goes to `waiting`
    return waiting


def pause(reactor: Any, seconds: float) -> Deferred[None]:
    """A Deferred that fires after ``seconds``; cancelling it stops the timer."""
    waiting: Deferred[None] = Deferred(lambda _: call.cancel())
    call = reactor.callLater(seconds, waiting.callback, None)
    return waiting


def after(work: Deferred[Any]) -> Deferred[None]:
    """Fires when ``work`` has ended, good or bad.  Cancelling it leaves the work alone."""
    ended: Deferred[None] = Deferred()

    def end(result: T) -> T:
        if not ended.called:
            ended.callback(None)
        return result

    work.addBoth(end)  # type: ignore[unused-awaitable]  # whoever has it awaits it
    return ended


def when(done: Deferred[Any], then: Callable[[Any], object], failed: Callable[[Failure], object]) -> None:
    """Call ``then`` with the result; ``failed`` with the failure of ``done`` or of ``then``."""
    _ = done.addCallback(then).addErrback(failed)


class FlowSwitch:
    """Open or closed: coroutines wait until it is open.  The producer side of a transport's flow control."""

    def __init__(self) -> None:
        self._waiting: list[Deferred[None]] = []
        self.is_open = True

    def shut(self) -> None:
        self.is_open = False

    def open(self) -> None:
        self.is_open = True
        waiting = self._waiting
        self._waiting = []
        for each in waiting:
            each.callback(None)

    async def passed(self) -> None:
        """Wait until the gate is open."""
        while not self.is_open:
            waiter: Deferred[None] = Deferred(self._waiting.remove)
            self._waiting.append(waiter)
            await waiter
