"""Batches of small replicas that wait for the disk, and for one another."""

from twisted.internet.defer import Deferred

from dfs.chunkserver.store import group_sync
from dfs.chunkserver.test.fakes import InlineThreads
from dfs.chunkserver.test.packed import PackedCase, small
from dfs.protocol.errors import Busy
from dfs.protocol.messages import HeldReplica


class TogetherTests(PackedCase):
    def test_many_wait(self) -> None:
        """Work that waits for the disk is bounded: beyond it the sender hears Busy, of all of a batch."""
        self.patch(group_sync, "MAX_WAITING_BYTES", 3000)
        threads = InlineThreads()
        self.disk.end_process()
        self.store = self.start(threads)
        self.successResultOf(self.store.put_small([small(1)]))
        threads.held = True
        done = [self.begin_put([small(first + each) for each in range(3)]) for first in (2, 5, 8)]
        while threads.waiting:
            threads.release()
        outcomes = [[type(outcome) for outcome in self.successResultOf(each)] for each in done]
        self.assertEqual(outcomes, [[HeldReplica] * 3, [HeldReplica] * 3, [Busy] * 3])
        self.assertEqual(self.store.numbers.as_of, 10)  # none stays open (S06)

    def test_while_one_is_worked_on(self) -> None:
        """Who comes for a chunk of a batch that is on its way waits for it, and finds it there (S08)."""
        threads = InlineThreads()
        self.disk.end_process()
        self.store = self.start(threads)
        threads.held = True
        batch = self.begin_put([small(1), small(2)])
        again = self.begin_put([small(2), small(3)])
        deleted: list[str] = []

        async def work() -> None:
            async with self.store.locks.hold(small(1).ref):
                deleted.append("alone")

        waiting = Deferred.fromCoroutine(work())
        self.assertEqual(deleted, [])
        while threads.waiting:
            threads.release()
        self.assertEqual(self.successResultOf(batch)[1], self.successResultOf(again)[0])
        self.successResultOf(waiting)
        self.assertEqual(deleted, ["alone"])
        self.assertEqual(len(self.store.locks), 0)
