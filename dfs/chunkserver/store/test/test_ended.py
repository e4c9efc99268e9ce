"""Orders to delete are remembered for a while, and no longer."""

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.store.ended import REMEMBER_SECONDS, EndedFiles


class EndedTests(SynchronousTestCase):
    def test_expired_orders_take_no_memory(self):
        """Each new order drops those that have expired."""
        clock, order = Clock(), object()
        ended = EndedFiles(clock)
        for file_id in (1, 2, 3):
            ended.note(file_id, 5, order)
            clock.advance(0.6 * REMEMBER_SECONDS)
        self.assertEqual(list(ended._orders), [2, 3])
        self.assertIs(ended.order_for(3, 5), order)
