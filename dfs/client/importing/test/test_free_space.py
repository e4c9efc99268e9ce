"""Whether an import fits."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.errors import ClusterFull
from dfs.client.importing.free_space import Drives, Reclaimable, Space
from dfs.health.layout import Disk
from dfs.protocol.redundancy import Scheme

GIB = 1 << 30


def space(free, path="/mnt/.dfs"):
    """Four disks of 1,000 GiB with 2+2."""
    return Space([Disk("d", "h:1", path, ("h", n), free=free * GIB, size=1000 * GIB) for n in "1234"], Scheme(2, 2))


class RoomTests(SynchronousTestCase):
    def test_copy(self):
        """A copy leaves 2 % of each disk, and names --move otherwise."""
        space(100).check_copy(300 * GIB)
        self.assertIn("--move", self.assertRaises(ClusterFull, space(100).check_copy, 330 * GIB).hint)
        space(0).check_copy(0)

    def test_move(self):
        """It counts what MinIO frees, but only on disks that both have, and the largest object must fit at once."""
        four, three = (Drives(((1000 * GIB, 500 * GIB),) * 4, parity, 4) for parity in (2, 1))
        space(100).check_move(four, 3000 * GIB, GIB, Reclaimable(3000 * GIB))
        for disks, drives, at_once, freed, word in (
            (space(100, "/elsewhere"), four, GIB, 3000, "add a disk"),
            (space(100), three, GIB, 2000, "dfs redundancy 3+1"),
            (space(100), four, 400 * GIB, 3000, "wait five minutes"),
        ):
            reclaimable = Reclaimable(freed * GIB)
            refusal = self.assertRaises(ClusterFull, disks.check_move, drives, 3000 * GIB, at_once, reclaimable)
            self.assertIn(word, refusal.hint)

    def test_filled_since_it_was_measured(self):
        """On MinIO's own drives, the smaller of the two figures counts."""
        drives = Drives(((1000 * GIB, 100 * GIB),) * 4, 2, 4)
        self.assertLess(space(500).beside(drives).available(), 400 * GIB)
        for unchanged in space(500, "/elsewhere"), space(50):
            self.assertEqual(unchanged.beside(drives), unchanged)

    def test_more_than_the_disks_hold(self):
        """A size that the owner has mistyped frees no more than is there."""
        drives = Drives(((1000 * GIB, 100 * GIB),) * 4, 2, 4)
        self.assertRaises(ClusterFull, space(100).check_move, drives, 5000 * GIB, GIB, Reclaimable(9000 * GIB))

    def test_trash(self):
        """The trash counts as lost if the copy would fill the disks that far."""
        self.assertEqual([space(100).keeps_trash(cost * GIB) for cost in (100, 200)], [True, False])
        self.assertFalse(space(50).keeps_trash(0))
