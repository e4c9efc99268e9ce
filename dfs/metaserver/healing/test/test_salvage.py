"""Which nodes are asked for stale replicas of lost chunks, and how often."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.healing.salvage import MAX_ORDERED, MAX_WAITING, ORDER_TIMEOUT, REFUSAL_SECONDS, Salvage
from dfs.metaserver.tables.queries import ChunkCopies

NODE = 1


def lost(index):
    return ChunkCopies(7, index, 2, 100, bytes(32), (), 3, tried=(NODE,))


class SalvageTests(SynchronousTestCase):
    def setUp(self):
        self.salvage = Salvage(first_job=50)
        self.assertEqual(self.offer(0.0), [(50, lost(0))])

    def offer(self, now):
        self.salvage.offer(NODE, lost(0), now)
        return self.salvage.orders(NODE, now)

    def test_unanswered(self):
        """A node has one order for a chunk at a time."""
        self.assertEqual((self.offer(1.0), self.offer(ORDER_TIMEOUT)), ([], [(51, lost(0))]))

    def test_refused(self):
        """A node that has no such replica is left alone for a while."""
        self.salvage.ended(NODE, 50, is_refused=True)
        self.assertEqual((self.offer(REFUSAL_SECONDS - 1), self.offer(REFUSAL_SECONDS)), ([], [(51, lost(0))]))

    def test_failed(self):
        """A node that had no free space is asked again."""
        self.salvage.ended(NODE, 50, is_refused=False)
        self.assertEqual(self.offer(1.0), [(51, lost(0))])

    def test_restarted(self):
        """A new process gets the orders of the former one."""
        self.salvage.restarted(NODE)
        self.assertEqual(self.salvage.orders(NODE, 1.0), [(51, lost(0))])

    def test_many(self):
        """A few are ordered at a time, and a bounded number waits."""
        self.salvage.forget(NODE)
        for index in range(MAX_WAITING + 100):
            self.salvage.offer(NODE, lost(index), 0.0)
        counts = []
        while orders := self.salvage.orders(NODE, 0.0):
            counts.append(len(orders))
            for job, _ in orders:
                self.salvage.ended(NODE, job, is_refused=True)
        self.assertEqual((max(counts), sum(counts)), (MAX_ORDERED, MAX_WAITING))
