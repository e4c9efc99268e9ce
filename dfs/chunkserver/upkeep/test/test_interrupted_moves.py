"""A compaction that is slow at any step, while the index is saved and the power fails, loses nothing."""

from collections.abc import Callable
from itertools import count
from random import Random
from typing import Any

from twisted.internet.defer import Deferred, maybeDeferred

from dfs.chunkserver.files import segment_scan
from dfs.chunkserver.store import saved
from dfs.chunkserver.test.fakes import ENDED, InlineThreads, fake_runtime
from dfs.chunkserver.test.packed import ref
from dfs.chunkserver.upkeep.compaction import Compactor
from dfs.chunkserver.upkeep.test.test_compaction import CompactingCase
from dfs.simulation.world.disk import SimulatedDisk
from dfs.test.marks import slow


class StallingThreads(InlineThreads):
    """Runs calls at once, but for one that never returns.

    :ivar left: the calls before that one.  Negative if there is none to come.
    """

    left = -1
    has_stalled = False

    def run(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        self.left -= 1
        if self.left != -1:
            return maybeDeferred(function, *arguments)
        self.has_stalled = True
        return Deferred()


class InterruptedMoveTests(CompactingCase):
    def setUp(self) -> None:
        self.patch(saved, "MIN_REPLICAS", 1)
        super().setUp()

    def stall_and_save(self, step: int) -> bool:
        """Compact a new disk up to this call on a thread, and save the index.  Returns whether there is such a call."""
        self.disk = SimulatedDisk()
        self.fill(threads := StallingThreads())
        self.run_now(self.store.saved.save())
        threads.left = step
        compacting = Deferred.fromCoroutine(Compactor(fake_runtime(), self.store).round())
        threads.left = -1
        self.assertEqual(compacting.called, not threads.has_stalled)
        self.run_now(self.store.saved.save())
        return threads.has_stalled

    def records(self) -> list[int]:
        """The files of all records on the disk that are not removed."""
        numbers = segment_scan.numbers_of(self.disk, self.layout)
        scans = [segment_scan.scan(self.disk, self.layout, number, durable=False) for number in numbers]
        return sorted(head.ref.file_id for found in scans for head in found.replicas)

    @slow
    def test_every_step(self) -> None:
        """S09, S15, S17: after the start each replica is in exactly one place, and stays removed once it is deleted."""
        doubled = 0
        for step, seed in ((step, seed) for step in count() for seed in (None, 1, 2)):
            has_stalled = self.stall_and_save(step)
            self.disk.end_process() if seed is None else self.disk.crash(Random(seed))
            doubled += len(self.records()) > 2

            self.store = self.start()
            self.assertEqual((self.held(), self.records()), ([2, 4], [2, 4]), (step, seed))
            self.assertTrue(self.holds(2) and self.holds(4))
            self.run_now(self.store.delete(ref(2), ENDED))
            self.restart()
            self.assertEqual(self.held(), [4], (step, seed))
            if not has_stalled:
                break
        self.assertGreater(doubled, 0)
