"""How much of a disk's free space a member reserves."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.interfaces import Space
from dfs.disk.watermarks import LAST_PART, LOG_SEGMENT, MIB, watermarks_of
from dfs.metaserver.cluster.disk_space import MIN_SPARE, to_reserve

TOTAL = 1 << 40
MARKS = watermarks_of(TOTAL)


def settled(free, reserved=0):
    """What the log has reserved and what is free, once it takes no more."""
    while length := to_reserve(MARKS, Space(TOTAL, free), reserved, MARKS.log_reserve):
        free, reserved = free - (length - reserved), length
    return reserved, free


class ReserveTests(SynchronousTestCase):
    def test_roomy(self):
        """The log takes its whole reserve."""
        self.assertGreaterEqual(settled(TOTAL // 2)[0], MARKS.log_reserve)

    def test_ballast_was_given_back(self):
        """Most of it stays free, so the log can begin new segments and remove old ones."""
        reserved, free = settled(MARKS.ballast)
        self.assertGreaterEqual(reserved, LAST_PART + MIN_SPARE)
        self.assertGreater(free, MARKS.ballast - 2 * LOG_SEGMENT)

    def test_last_free_bytes(self):
        """A reserve that is nearly used up takes them, before another program does."""
        self.assertGreater(settled(7 * MIB, LAST_PART)[0], LAST_PART + 3 * MIB)
