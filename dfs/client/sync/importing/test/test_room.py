"""Whether an import fits."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.errors import ClusterFull
from dfs.client.health.layout import Disk
from dfs.client.sync.importing.room import Drives, Space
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
        space(100).check_move(four, 3000 * GIB, GIB, 0, 1500 * GIB)
        for disks, drives, at_once, word in (
            (space(100, "/elsewhere"), four, GIB, "add a disk"),
            (space(100), three, GIB, "dfs redundancy 3+1"),
            (space(100), four, 400 * GIB, "wait five minutes"),
        ):
            refusal = self.assertRaises(ClusterFull, disks.check_move, drives, 3000 * GIB, at_once, 0, 1500 * GIB)
            self.assertIn(word, refusal.hint)

    def test_trash(self):
        """The trash counts as lost if the copy would fill the disks that far."""
        self.assertEqual([space(100).keeps_trash(cost * GIB) for cost in (100, 200)], [True, False])
        self.assertFalse(space(50).keeps_trash(0))
