"""Twisted's lock and semaphore, made safe for long queues.

``DeferredLock.release`` runs the next holder inside the call.  If each holder finishes at once, as when the first has
filled a cache for the others, the stack grows with the queue.  After about a hundred waiters a RecursionError is lost
in a callback, and the rest wait for ever.  Here a release that happens inside another is carried out by its loop.
"""

from collections.abc import Callable, Coroutine
from typing import Any

from twisted.internet.defer import Deferred, DeferredLock, DeferredSemaphore, succeed  # noqa: TID251


class _Releases:
    _due = 0
    release: Callable[[], None]

    def __aexit__(self, kind: type[BaseException] | None, *_: object) -> Deferred[Any]:
        """Release the lock, unless its holder is being collected as garbage.  In a killed simulated process, that must
        not run those that wait.
        """
        if kind is not GeneratorExit:
            self.release()
        return succeed(False)

    def _in_turn(self, release: Callable[[], None]) -> None:
        self._due += 1
        if self._due == 1:
            while self._due:
                try:
                    release()
                finally:
                    self._due -= 1


class Lock(_Releases, DeferredLock):
    def release(self) -> None:
        self._in_turn(super().release)


class Semaphore(_Releases, DeferredSemaphore):
    def release(self) -> None:
        self._in_turn(super().release)


async def locked[T](lock: Lock | Semaphore, work: Callable[[], Coroutine[Deferred[Any], Any, T]]) -> T:
    """Run ``work`` while holding the lock.  A coroutine that is dropped, because its process died, does not release
    it."""
    await lock.acquire()
    try:
        result = await work()
    except Exception:
        lock.release()
        raise
    lock.release()
    return result
