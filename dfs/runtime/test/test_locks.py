"""Long queues at a lock."""

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.runtime.locks import Lock, Semaphore


class QueueTests(SynchronousTestCase):
    def test_holders_that_finish_at_once(self):
        """Thousands of waiters are served in order, and the lock is free afterwards."""
        for lock in (Lock(), Semaphore(1)):
            served = []

            async def wait(number, lock=lock, served=served):
                async with lock:
                    served.append(number)

            self.successResultOf(lock.acquire())
            for number in range(3000):
                Deferred.fromCoroutine(wait(number))
            lock.release()
            self.assertEqual(served, list(range(3000)))
            self.successResultOf(lock.acquire())
            self.assertNoResult(lock.acquire())
