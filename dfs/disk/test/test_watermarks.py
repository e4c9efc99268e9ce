"""The marks of a disk."""

from attrs import astuple
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.watermarks import LOG_SEGMENT, MIB, Fullness, watermarks_of
from dfs.test.marks import slow
from dfs.test.properties import given

TOTALS = st.integers(64 * MIB, 100 * 10**12)


class WatermarksTests(SynchronousTestCase):
    @slow
    @given(TOTALS, st.integers(0, 100 << 30))
    def test_order(self, total, tables):
        """On a disk of any size each mark comes before the next, and the member has room for its log."""
        watermarks = watermarks_of(total, tables)
        falling = astuple(watermarks)[:7]
        self.assertEqual(list(falling), sorted(set(falling), reverse=True))
        self.assertGreater(watermarks.member, watermarks.log + 2 * LOG_SEGMENT)
        self.assertGreaterEqual(watermarks.uploads - watermarks.healing, 16 * MIB)

    @slow
    @given(TOTALS, st.integers(0, 1000))
    def test_tables(self, total, permille):
        """The member's part has room for the growth of the tables and for a second copy."""
        tables = total // 8 * permille // 1000
        self.assertEqual(watermarks_of(total, tables).member - watermarks_of(total).member, 2 * tables)

    @slow
    @given(TOTALS, st.integers(0, 100 << 30))
    def test_reserve(self, total, tables):
        """Its parts are as large as the member's part together, and the ballast alone lets the log go on."""
        watermarks = watermarks_of(total, tables)
        self.assertEqual(watermarks.log_reserve + watermarks.tables_reserve + watermarks.ballast, watermarks.member)
        self.assertGreater(watermarks.ballast, watermarks.log)

    def test_documented(self):
        """The figures of the manual."""
        small, large = watermarks_of(512 * MIB), watermarks_of(20 * 10**12)
        self.assertEqual([round(each / MIB) for each in astuple(small)[:6]], [131, 117, 106, 80, 56, 48])
        self.assertEqual([each // MIB for each in astuple(large)[3:6]], [792, 280, 216])

    def test_own_log(self):
        """A member whose log grows on a disk that healing has filled is no reason to move it."""
        watermarks = watermarks_of(128 * MIB)
        self.assertIs(watermarks.fullness(watermarks.healing - 2 * LOG_SEGMENT), Fullness.NO_HEALING)

    def test_fullness(self):
        """A disk that stands exactly at a mark has not passed it."""
        watermarks = watermarks_of(512 * MIB)
        free = (
            watermarks.warning,
            watermarks.quarantine,
            watermarks.uploads,
            watermarks.healing,
            watermarks.member // 2,
            0,
        )
        self.assertEqual([watermarks.fullness(each) for each in free], list(Fullness))

    def test_backlog(self):
        """The log for an absent member is bounded by 1 GiB and by the tables, and ends before the owner is warned."""
        watermarks, large = watermarks_of(16 * 10**12), 100 << 30
        self.assertEqual(watermarks.backlog(10**13, large), 1 << 30)
        self.assertEqual(watermarks.backlog(10**13, 50 * MIB), 50 * MIB)
        self.assertEqual(
            [watermarks.backlog(watermarks.warning + more, large) for more in (2 * MIB, 0, -1)], [MIB, 0, 0]
        )
