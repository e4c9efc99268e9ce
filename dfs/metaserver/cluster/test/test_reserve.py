"""When a member gives its reserve back, and when it takes it again."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.interfaces import Space
from dfs.disk.marks import MIB, marks_of
from dfs.metaserver.cluster import reserve
from dfs.simulation.world.disk import SimulatedDisk

TOTAL = 512 * MIB
MARKS = marks_of(TOTAL)
WHOLE = MARKS.member


def wanted(held, free, before=None, for_root=0):
    return reserve.wanted(MARKS, held, Space(TOTAL, free, for_root=for_root), free if before is None else before)


class ReserveTests(SynchronousTestCase):
    def test_kept_while_the_log_has_room(self):
        """Blocks that only root may write count too, for a server that runs as root."""
        self.assertEqual(wanted(WHOLE, MARKS.log), WHOLE)
        self.assertEqual(wanted(WHOLE, 0, for_root=MARKS.log), WHOLE)

    def test_kept_from_a_program_that_still_writes(self):
        """That program would take it at once."""
        self.assertEqual(wanted(WHOLE, MIB, before=3 * MIB), WHOLE)

    def test_given_back_in_halves(self):
        """The second half is left for the case that another program takes the first."""
        self.assertEqual([wanted(WHOLE, 0), wanted(WHOLE // 2, 0)], [WHOLE // 2, 0])

    def test_taken_before_any_chunk(self):
        """It gets all that returns above the mark of healing, until it is whole."""
        self.assertEqual([wanted(0, MARKS.healing + more) for more in (0, 5 * MIB, TOTAL)], [0, 5 * MIB, WHOLE])

    def test_start_on_a_full_disk(self):
        """It is given back before the tables open, but only on a full disk.  That of earlier releases always is."""
        disk = SimulatedDisk(TOTAL)
        disk.make_folders("/data/raft")
        disk.open("/data/raft/reserve", create=True).allocate(16 * MIB)
        reserve.resize(disk, "/data", WHOLE)
        reserve.before_start(disk, "/data")
        self.assertEqual(disk.used, WHOLE)
        disk.fill(0)
        reserve.before_start(disk, "/data")
        self.assertEqual(disk.free, WHOLE)
