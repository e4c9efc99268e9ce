"""Records that are read in order are fetched ahead, and others are not."""

from random import Random

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.read_ahead import MAX_RUNS, MIN_STEPS, WINDOW, RecordReadAhead
from dfs.simulation.world.disk import SimulatedDisk, SimulatedFile

RECORD = 60_000


def watch_read_ahead(case: SynchronousTestCase) -> list[range]:
    """A list that gets the offsets of each read-ahead on any simulated disk."""
    fetched: list[range] = []
    case.patch(SimulatedFile, "read_ahead", lambda _, length, offset: fetched.append(range(offset, offset + length)))
    return fetched


class RunTests(SynchronousTestCase):
    def setUp(self):
        self.fetched = watch_read_ahead(self)
        self.disk = SimulatedDisk()
        self.disk.open("/segment", create=True).close()
        self.ahead = RecordReadAhead()

    def misses(self, offsets):
        """Read at these offsets, and count the reads that were not fetched ahead."""
        count = 0
        for offset in offsets:
            count += not any(offset in each for each in self.fetched)
            self.ahead.note(self.disk, "/segment", offset)
        return count

    def test_in_order(self):
        """Only the first reads of a run miss, and each byte is fetched once, in long pieces."""
        self.assertEqual(self.misses(range(0, 600 * RECORD, RECORD)), MIN_STEPS + 1)
        self.assertEqual([each.start for each in self.fetched[1:]], [each.stop for each in self.fetched[:-1]])
        self.assertGreaterEqual(min(map(len, self.fetched)), WINDOW // 2)

    def test_nearly_in_order(self):
        """Files that were uploaded four at a time form a run too."""
        self.assertLess(self.misses((number ^ 3) * RECORD for number in range(600)), 20)

    def test_no_run(self):
        """Nothing is fetched for reads at random, backwards, or of one record again and again."""
        offsets = range(0, 1000 * RECORD, RECORD)
        self.misses([*Random(1).sample(offsets, 500), *reversed(offsets), *[0] * 10])
        self.assertEqual(self.fetched, [])

    def test_gone(self):
        """A segment that was deleted meanwhile fails no read."""
        self.disk.unlink("/segment")
        self.assertEqual(self.misses(range(0, 10 * RECORD, RECORD)), 10)

    def test_bound(self):
        """Only the files that were read last are remembered."""
        for number in range(2 * MAX_RUNS):
            self.ahead.note(self.disk, f"/{number}", 0)
        self.assertEqual(len(self.ahead._runs), MAX_RUNS)
