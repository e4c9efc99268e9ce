"""Running several coroutines at once, waiting for them, and cancelling them."""

from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable
from typing import Any

from twisted.internet.defer import Deferred, DeferredList, gatherResults
from twisted.python.failure import Failure

from dfs.runtime.cleanup import Afterwards
from dfs.runtime.locks import Lock, locked


async def gather[T](reactor: Any, coroutines: Iterable[Coroutine[Deferred[Any], Any, T]]) -> list[T]:
    """Run coroutines concurrently, and return their results in order.

    At the first failure, or when this is cancelled, the others are cancelled and waited for, so that nothing goes on
    behind the caller's back.  Then that first failure is raised.
    """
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


async def next_or[T, D](items: AsyncIterator[T], default: D) -> T | D:
    """The next item, or ``default`` at the end.

    ``anext(items, default)`` cannot be used with Twisted, which sends each Deferred's result into the coroutine.
    CPython takes a tuple that is sent through it for a list of arguments, and raises TypeError.
    """
    try:
        return await anext(items)
    except StopAsyncIteration:
        return default


async def for_each[T](
    reactor: Any, items: AsyncIterator[T], work: Callable[[T], Awaitable[None]], at_once: int
) -> None:
    """Run ``work`` on the items, ``at_once`` at a time.  No item may be None.  It fails as :func:`gather` does."""
    feeding = Lock()

    async def take() -> T | None:
        return await next_or(items, None)

    async def worker() -> None:
        while (item := await locked(feeding, take)) is not None:
            await work(item)

    await gather(reactor, (worker() for _ in range(at_once)))


async def batches[T](items: AsyncIterator[T], size: int) -> AsyncIterator[list[T]]:
    """Yield the items in lists of ``size``.  The last list is shorter, and may be empty."""
    batch = []
    async for item in items:
        batch.append(item)
        if len(batch) == size:
            yield batch
            batch = []
    yield batch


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


def cancellable[T](inner: Deferred[T], unwanted: Callable[[T], object] = lambda _: None) -> Deferred[T]:
    """Wrap ``inner`` so that cancelling the wrapper raises CancelledError at once, whatever ``inner`` makes of it.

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
    """A Deferred that fires when ``work`` has ended, whether it succeeded or failed.  Cancelling it leaves the work
    alone.
    """
    ended: Deferred[None] = Deferred()

    def end[T](result: T) -> T:
        if not ended.called:
            ended.callback(None)
        return result

    work.addBoth(end)  # type: ignore[unused-awaitable]  # whoever has it awaits it
    return ended


def when(done: Deferred[Any], then: Callable[[Any], object], failed: Callable[[Failure], object]) -> None:
    """Call ``then`` with the result; ``failed`` with the failure of ``done`` or of ``then``."""
    _ = done.addCallback(then).addErrback(failed)
