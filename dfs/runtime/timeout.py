"""Timeouts for Deferreds.

There is one mechanism, Twisted's ``addTimeout``: work that is late is cancelled.  Choose by what the caller wants then:

=====================  ==========================================================================================
:func:`deadline`       being late is an error.  It raises DeadlineExceeded.  This is the usual choice.
:func:`result_within`  being late is normal, as for a fast path that has a fallback.  It gives None.
:func:`wait_at_most`   the caller wants neither result nor error, and does not wait for cancelled work to end.
=====================  ==========================================================================================

To let late work go on, pass ``after(work)`` (dfs.runtime.concurrency) instead of the work.
"""

from typing import Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from dfs.runtime.cleanup import Afterwards
from dfs.runtime.concurrency import after
from dfs.runtime.errors import DeadlineExceeded


def deadline[T](deferred: Deferred[T], seconds: float, clock: IReactorTime, what: str = "the call") -> Deferred[T]:
    """Fail ``deferred`` with DeadlineExceeded unless it fires within ``seconds``; return it.

    At the deadline it is cancelled, so that whatever it stands for can let go of what it holds.  A result
    that comes in spite of the cancellation is passed on.  Cancelling from outside stays CancelledError.
    """

    def timed_out(result: T | Failure, timeout: float) -> T:
        if isinstance(result, Failure):
            raise DeadlineExceeded(what, seconds) from None
        return result

    return deferred.addTimeout(seconds, clock, timed_out)


def result_within[T](clock: IReactorTime, seconds: float, work: Deferred[T]) -> Deferred[T | None]:
    """The result of ``work``, or None if it had to be cancelled after ``seconds``.  Its own errors are passed on."""
    return work.addTimeout(seconds, clock, _none_if_cancelled)


def _none_if_cancelled[T](result: T | Failure, timeout: float) -> T | None:
    if isinstance(result, Failure):
        result.trap(CancelledError)
        return None
    return result


async def wait_at_most(clock: IReactorTime, seconds: float, work: Deferred[Any]) -> None:
    """Wait until ``work`` has ended or ``seconds`` have passed, and then cancel it.  Its result or error is dropped."""
    ended = after(work.addBoth(lambda _: None))
    with Afterwards(work.cancel):
        await result_within(clock, seconds, ended)
