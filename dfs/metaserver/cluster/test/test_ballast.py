"""When a member gives its ballast back, and when it takes it again."""

import zlib

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.interfaces import Space
from dfs.disk.watermarks import LAST_PART, MIB, Fullness, watermarks_of
from dfs.metaserver.cluster import ballast
from dfs.simulation.world.disk import SimulatedDisk

TOTAL = 512 * MIB
MARKS = watermarks_of(TOTAL)
WHOLE = MARKS.ballast


def wanted(held, free, before=None, for_root=0):
    space = Space(TOTAL, free, for_root=for_root)
    return ballast.wanted(MARKS, held, space, free if before is None else before, False)


class BallastTests(SynchronousTestCase):
    def test_kept_while_the_log_has_room(self):
        """Blocks that only root may write count too, for a server that runs as root."""
        self.assertEqual(wanted(WHOLE, MARKS.log), WHOLE)
        self.assertEqual(wanted(WHOLE, 0, for_root=MARKS.log), WHOLE)

    def test_kept_from_a_program_that_still_writes(self):
        """That program would take it at once."""
        self.assertEqual(wanted(WHOLE, MIB, before=3 * MIB), WHOLE)

    def test_given_back(self):
        """Once that program has met the end of the disk."""
        self.assertEqual(wanted(WHOLE, MARKS.log - 1), 0)

    def test_taken_before_any_chunk(self):
        """It gets all that returns above the mark of healing, until it is whole."""
        self.assertEqual([wanted(0, MARKS.healing + more) for more in (0, 5 * MIB, TOTAL)], [0, 5 * MIB, WHOLE])

    def test_whole_reserve(self):
        """Once it is given back, the member can take changes, and its disk is still so full that it is moved."""
        for total in (200 * MIB, TOTAL, 2048 * MIB):
            marks = watermarks_of(total)
            length = ballast.wanted(marks, 0, Space(total, total), total, True)
            self.assertGreaterEqual(length - marks.log, 2 * LAST_PART)
            self.assertIs(marks.fullness(length), Fullness.OVERFULL)

    def test_start_on_a_full_disk(self):
        """It is given back before the tables open, but only on a full disk.  That of earlier releases always is."""
        disk = SimulatedDisk(TOTAL)
        disk.make_folders("/data/raft")
        disk.open("/data/raft/reserve", create=True).allocate(16 * MIB)
        ballast.resize(disk, "/data", WHOLE)
        ballast.before_start(disk, "/data")
        self.assertEqual(disk.used, WHOLE)
        disk.fill(0)
        ballast.before_start(disk, "/data")
        self.assertEqual(disk.free, WHOLE)

    def test_written_where_nothing_can_be_allocated(self):
        """It has its least length at once, grows in steps up to a limit, cannot be compressed, and is given back."""
        disk = SimulatedDisk(TOTAL)
        disk.make_folders("/data")
        file = disk.open("/data/ballast", create=True)
        self.patch(type(file), "allocate", lambda file, length: None)
        self.patch(ballast, "MAX_WRITTEN", 22 * MIB)
        lengths = []
        for _ in range(4):
            ballast.resize(disk, "/data", 100 * MIB)
            lengths.append(ballast.held(disk, "/data") // MIB)
        self.assertEqual((lengths, disk.used), ([16, 20, 22, 22], 22 * MIB))
        self.assertGreater(len(zlib.compress(file.pread(MIB, 0))), MIB)
        ballast.resize(disk, "/data", 0)
        self.assertEqual(disk.used, 0)
