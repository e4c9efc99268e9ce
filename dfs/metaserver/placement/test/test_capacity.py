"""How much the disks take together, and how much they lack."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.placement.capacity import max_file_size, shortfall
from dfs.protocol.redundancy import Scheme

GB = 10**9


class RoomTests(SynchronousTestCase):
    def fits(self, scheme, *free):
        return round(max_file_size(scheme, 2, [each * GB for each in free]) / GB, 1)

    def test_equal_disks(self):
        """Copies hold as much as one disk, and shards as much as the disks of their data."""
        self.assertEqual([self.fits(Scheme.copies(3), 3, 3, 3), self.fits(Scheme(4, 2), *[3] * 6)], [3, 12])

    def test_one_disk_is_full_first(self):
        """The others go on with two copies, so a file that fits only in that way is not refused."""
        self.assertEqual([self.fits(Scheme.copies(3), 1, 5, 5), self.fits(Scheme(2, 2), 0, 4, 4, 4)], [5, 6])

    def test_one_large_disk(self):
        """A file needs two disks, so the space of one large disk does not let it pass."""
        self.assertEqual([self.fits(Scheme.copies(2), 1, 9), self.fits(Scheme.copies(3), 1, 1, 9)], [1, 1])

    def test_shortfall(self):
        """Only the roomiest disks count, but what is freed lies on all of them."""
        self.assertEqual([shortfall([5, 5, 5, -9], needed) for needed in (3, 4)], [0, 9])
        self.assertEqual(shortfall([-1] * 6, 3), 6)
        self.assertEqual(shortfall([], 3), 0)
