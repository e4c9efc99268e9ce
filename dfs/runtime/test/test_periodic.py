"""Periodic jobs that are coroutines."""

from collections.abc import Callable

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.errors import Unavailable
from dfs.runtime.periodic import Periodic, Rounds


class PeriodicTests(SynchronousTestCase):
    """Rounds of one job, a second apart."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.events: list[object] = []
        self.then: Callable[[], Deferred[bool] | bool] = lambda: False
        self.job = Periodic(self.clock, "job", 1.0, self.round, expected=(Unavailable,))
        self.addCleanup(self.job.stop)

    async def round(self) -> bool:
        self.events.append(self.clock.seconds())
        result = self.then()
        return await result if isinstance(result, Deferred) else result

    def test_again_and_again(self) -> None:
        """A round a second, the first at once."""
        self.job.start()
        self.clock.pump([0.5] * 4)
        self.assertEqual(self.events, [0.0, 1.0, 2.0])

    def test_failures_do_not_end_it(self) -> None:
        """S12: neither an error that was foreseen nor a defect ends a job; a defect is logged."""
        failures: list[Exception] = [Unavailable("no quorum"), ZeroDivisionError()]

        def fail() -> bool:
            if failures:
                raise failures.pop(0)
            return False

        self.then = fail
        self.job.start()
        self.clock.pump([1.0] * 3)
        self.assertEqual(len(self.events), 4)
        self.assertEqual(len(self.flushLoggedErrors(ZeroDivisionError)), 1)

    def test_a_cancelled_wait_does_not_end_it(self) -> None:
        """S12: what a round waits for may be cancelled by others; the job goes on."""
        waiting: Deferred[bool] = Deferred()
        self.then = lambda: waiting
        self.job.start()
        waiting.cancel()
        self.then = lambda: False
        self.clock.advance(1.0)
        self.assertEqual(self.events, [0.0, 1.0])

    def test_rounds_never_overlap(self) -> None:
        """A slow round delays the next; a wake-up meanwhile makes that one follow at once."""
        waiting: Deferred[bool] = Deferred()
        self.then = lambda: waiting
        self.job.start()
        self.clock.advance(5.0)
        self.job.wake()
        self.assertEqual(self.events, [0.0])
        self.then = lambda: False
        waiting.callback(False)
        self.clock.advance(0.0)
        self.assertEqual(self.events, [0.0, 5.0])

    def test_more_is_waiting(self) -> None:
        """A round that found more than it could do is followed at once."""
        rounds = [True, True, False]
        self.then = lambda: rounds.pop(0)
        self.job.start()
        self.clock.pump([0.0] * 3)
        self.assertEqual(self.events, [0.0, 0.0, 0.0])

    def test_stop(self) -> None:
        """Stopping cancels what the round waits for; no round follows, and no call is left."""
        cancelled: list[object] = []
        self.then = lambda: Deferred(cancelled.append)
        self.job.start()
        self.job.stop()
        self.job.wake()
        self.clock.advance(5.0)
        self.assertEqual((len(cancelled), self.events, self.clock.getDelayedCalls()), (1, [0.0], []))

    def test_out_of_turn(self) -> None:
        """A round that somebody asks for waits for the one that runs, and tells how it ended."""
        waiting: Deferred[bool] = Deferred()
        self.then = lambda: waiting
        self.job.start()
        asked = Deferred.fromCoroutine(self.job.run())
        self.assertEqual(len(self.events), 1)
        self.then = lambda: True
        waiting.callback(False)
        self.assertTrue(self.successResultOf(asked))
        self.assertEqual(len(self.events), 2)


class RoundsTests(SynchronousTestCase):
    def test_stop_gives_up(self) -> None:
        """A round that hangs is cancelled with the stop that waits for it, and that is no defect."""

        async def hang() -> None:
            await Deferred()

        rounds = Rounds(Clock(), 1.0, hang, "scrub")
        rounds.extra(hang)
        stopping = Deferred.fromCoroutine(rounds.stop())
        self.assertNoResult(stopping)
        stopping.cancel()
        self.successResultOf(stopping)
        self.assertEqual(self.flushLoggedErrors(), [])
