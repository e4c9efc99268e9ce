"""Tickers, deadlines and back-off, on a clock turned by hand."""

from random import Random
from typing import Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.runtime.backoff import Backoff, full_jitter
from dfs.runtime.errors import DeadlineExceeded
from dfs.runtime.periodic import Ticker
from dfs.runtime.timeout import deadline, result_within


class TickerTests(SynchronousTestCase):
    """Ticker"""

    def setUp(self) -> None:
        self.clock = Clock()
        self.ticks: list[int] = []
        self.ticker = Ticker(self.clock, 1.0, self.ticks.append, "test")

    def test_ticks(self) -> None:
        """The body is called once an interval from start to stop, and both may be repeated."""
        self.ticker.start()
        self.ticker.start()
        self.clock.pump([1.0] * 3)
        self.ticker.stop()
        self.ticker.stop()
        self.clock.pump([1.0] * 3)
        self.assertEqual(self.ticks, [1, 1, 1])
        self.assertEqual(self.clock.getDelayedCalls(), [])
        self.ticker.start()
        self.clock.advance(1)
        self.assertEqual(len(self.ticks), 4)

    def test_now(self) -> None:
        """Asked to, it ticks within start."""
        self.ticker.start(now=True)
        self.assertEqual(self.ticks, [1])

    def test_missed_ticks_are_counted(self) -> None:
        """After a stall the ticks that were due come as one call that tells how many (R60)."""
        self.ticker.start()
        self.clock.advance(1)
        self.clock.advance(12)
        self.clock.advance(1)
        self.assertEqual(self.ticks, [1, 12, 1])

    def test_exceptions_do_not_end_it(self) -> None:
        """What the body raises is logged, and the next tick comes (R60)."""

        def body(ticks: int) -> None:
            self.ticks.append(ticks)
            if len(self.ticks) == 1:
                raise ZeroDivisionError

        ticker = Ticker(self.clock, 1.0, body)
        ticker.start()
        self.clock.pump([1.0] * 3)
        self.assertEqual(self.ticks, [1, 1, 1])
        self.assertTrue(ticker.running)
        self.assertEqual(ticker.errors, 1)
        self.assertEqual(len(self.flushLoggedErrors(ZeroDivisionError)), 1)

    def test_body_may_stop_it(self) -> None:
        """A body that stops its ticker ends it there."""
        ticker = Ticker(self.clock, 1.0, lambda ticks: ticker.stop())
        ticker.start()
        self.clock.pump([1.0] * 3)
        self.assertFalse(ticker.running)
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_rest(self) -> None:
        """One that rests ticks at the clock's multiples, and no interval is lost; it may be called for sooner."""

        def body(ticks: int) -> None:
            self.ticks.append(ticks)
            ticker.rest(3)

        ticker = Ticker(self.clock, 1.0, body)
        ticker.start()
        self.clock.pump([1.0] * 7)
        self.assertEqual(self.ticks, [1, 2, 3])
        self.clock.advance(0.5)
        ticker.rest(1)
        self.clock.advance(0.5)
        self.assertEqual(self.ticks, [1, 2, 3, 2])

    def test_poll(self) -> None:
        """Asked in between, it tells what went by, once."""
        self.ticker.start()
        self.ticker.rest(4)
        self.clock.advance(1)
        self.clock.advance(2)
        self.ticker.poll()
        self.ticker.poll()
        self.assertEqual(self.ticks, [1, 2])
        self.clock.advance(1)
        self.assertEqual(self.ticks, [1, 2, 1])


class LateTickerTests(SynchronousTestCase):
    """After a pause of the process what waits in sockets and from threads is heard before time is counted."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.late: list[float] = []
        self.ticks: list[int] = []
        self.ticker = Ticker(self.clock, 1.0, self.tick)
        self.ticker.start()

    def tick(self, ticks: int) -> None:
        self.ticks.append(ticks)
        self.late.append(self.ticker.late)

    def test_poll(self) -> None:
        """R11, R61: once the loop's own call is due a poll leaves the counting, and the lag, to it."""
        self.clock.rightNow = 3.5  # the process stood still; the reactor reads sockets before it looks at its timers
        self.ticker.poll()
        self.assertEqual(self.ticks, [])
        self.clock.advance(0)
        self.assertEqual((self.ticks, self.late), ([3], [2.5]))

    def test_rest(self) -> None:
        """What is overdue is never put off by somebody who rests anew."""
        self.ticker.rest(3)
        self.clock.advance(1.0)
        for _ in range(5):
            self.clock.rightNow += 1.0
            self.ticker.rest(1)
        self.clock.advance(0)
        self.assertEqual(sum(self.ticks), 6)


class DeadlineTests(SynchronousTestCase):
    """deadline"""

    def setUp(self) -> None:
        self.clock = Clock()

    def test_in_time(self) -> None:
        """A result or failure before the deadline passes through and leaves no timer."""
        slow: Deferred[int] = Deferred()
        bad: Deferred[int] = Deferred()
        limited, failed = deadline(slow, 5, self.clock), deadline(bad, 5, self.clock)
        self.clock.advance(4)
        slow.callback(3)
        bad.errback(ZeroDivisionError())
        self.assertEqual(self.successResultOf(limited), 3)
        self.failureResultOf(failed, ZeroDivisionError)
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_too_late(self) -> None:
        """At the deadline it fails with a sentence and the loser is cancelled."""
        cancelled: list[Any] = []
        never: Deferred[int] = Deferred(cancelled.append)
        limited = deadline(never, 5, self.clock, "the write")
        self.clock.advance(4.9)
        self.assertNoResult(limited)
        self.clock.advance(0.2)
        failure = self.failureResultOf(limited, DeadlineExceeded)
        self.assertEqual(str(failure.value), "the write did not end within 5 s")
        self.assertEqual(cancelled, [never])

    def test_cancelled_from_outside(self) -> None:
        """Cancelling it is not a missed deadline."""
        limited: Deferred[int] = deadline(Deferred(), 5, self.clock)
        limited.cancel()
        self.failureResultOf(limited, CancelledError)
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_canceller_with_its_own_error(self) -> None:
        """Whatever error the cancelled loser ends with, the caller sees the deadline."""
        loser: Deferred[int] = Deferred(lambda deferred: deferred.errback(ZeroDivisionError()))
        limited = deadline(loser, 5, self.clock)
        self.clock.advance(5)
        self.failureResultOf(limited, DeadlineExceeded)

    def test_result_in_spite_of_cancelling(self) -> None:
        """A loser that answers its cancellation with a result has its result used."""
        limited: Deferred[int] = deadline(Deferred(lambda deferred: deferred.callback(3)), 5, self.clock)
        self.clock.advance(5)
        self.assertEqual(self.successResultOf(limited), 3)


class OnlyRandom(Random):
    """A generator of which only random() may be used."""

    def __init__(self, draws: list[float]) -> None:
        super().__init__(0)
        self.draws = draws

    def random(self) -> float:
        return self.draws.pop(0)

    def getrandbits(self, k: int, /) -> int:
        raise AssertionError("only random() draws the same everywhere at one call each")


class BackoffTests(SynchronousTestCase):
    """Backoff and its policy"""

    def test_full_jitter(self) -> None:
        """The bound doubles up to the limit; the wait is a uniform draw below it."""
        policy = full_jitter(OnlyRandom([0.5] * 6), first=1.0, limit=6.0)
        self.assertEqual([policy(attempt) for attempt in (0, 1, 2, 3, 4, 10_000)], [0.5, 1.0, 2.0, 3.0, 3.0, 3.0])

    def test_draws(self) -> None:
        """Each wait is drawn anew."""
        policy = full_jitter(OnlyRandom([0.0, 0.25, 0.75]), first=4.0)
        self.assertEqual([policy(0), policy(0), policy(0)], [0.0, 1.0, 3.0])

    def test_count(self) -> None:
        """Failures in a row raise the bound, a success takes it back."""
        backoff = Backoff(full_jitter(OnlyRandom([1.0] * 4), first=1.0, limit=100.0))
        waits = [backoff.next_delay() for _ in range(3)]
        backoff.reset()
        self.assertEqual(waits + [backoff.next_delay()], [1.0, 2.0, 4.0, 1.0])


class ResultWithinTests(SynchronousTestCase):
    """A timeout at which being late is no error."""

    def setUp(self) -> None:
        self.clock = Clock()

    def test_in_time(self) -> None:
        """A result that comes in time is passed on, and no timer is left."""
        work: Deferred[int] = Deferred()
        limited = result_within(self.clock, 5, work)
        work.callback(3)
        self.assertEqual((self.successResultOf(limited), self.clock.getDelayedCalls()), (3, []))

    def test_late(self) -> None:
        """Late work is cancelled, and gives None."""
        cancelled: list[object] = []
        limited: Deferred[int | None] = result_within(self.clock, 5, Deferred(cancelled.append))
        self.clock.advance(5)
        self.assertEqual((self.successResultOf(limited), len(cancelled)), (None, 1))

    def test_error_while_cancelled(self) -> None:
        """An error of the work's own is not taken for lateness, even if the cancellation brings it out."""
        work: Deferred[int] = Deferred(lambda deferred: deferred.errback(ZeroDivisionError()))
        limited = result_within(self.clock, 5, work)
        self.clock.advance(5)
        self.failureResultOf(limited, ZeroDivisionError)

    def test_cancelled_by_the_caller(self) -> None:
        """Cancelling from outside stays CancelledError, so the caller does not go on to its fallback."""
        limited: Deferred[int | None] = result_within(self.clock, 5, Deferred())
        limited.cancel()
        self.failureResultOf(limited, CancelledError)
