"""Memory that servers share without waking one another."""

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.runtime.budget import POLL_INTERVAL, Budget


class BudgetTests(SynchronousTestCase):
    def setUp(self):
        self.clock, self.budget = Clock(), Budget(10)

    def claim(self, count, clock=None):
        return Deferred.fromCoroutine(self.budget.claim(clock or self.clock, count, 5.0))

    def test_order(self):
        """A small claim does not overtake a large one, and one beyond the size gets all."""
        first, large, small = self.successResultOf(self.claim(6)), self.claim(99), self.claim(1)
        first.keep(1)
        self.clock.advance(POLL_INTERVAL)
        self.assertEqual((large.called, small.called), (False, False))
        first.keep(0)
        self.clock.advance(POLL_INTERVAL)
        self.assertNoResult(small)
        self.successResultOf(large).keep(9)
        self.clock.advance(POLL_INTERVAL)
        self.successResultOf(small)

    def test_server_that_ended(self):
        """What a server held or waited for is free again after its time, although its reactor never runs again."""
        ended = Clock()
        self.successResultOf(self.claim(10, ended))
        self.assertNoResult(self.claim(10, ended))
        waiting = self.claim(10)
        self.clock.pump([1.0] * 4)
        self.assertNoResult(waiting)
        self.clock.advance(1.1)
        self.successResultOf(waiting)
