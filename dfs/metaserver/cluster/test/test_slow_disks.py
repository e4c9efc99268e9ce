"""Which disks count as slow, and for how long."""

from collections.abc import Iterable

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.cluster.slow_disks import ALARM_AFTER, PROBATION, SlowDisks

FAST = 0.02
ONE_SLOW = (2.0, FAST, FAST)
ALL_FAST = (FAST, FAST, FAST)


class SlowDisksTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.disks = SlowDisks()
        self.now = 0.0

    def after(self, seconds: float, times: Iterable[float], busy: Iterable[int] = ()) -> list[int]:
        """The slow disks, once these sync times have lasted so long.  0 stands for a disk that is away."""
        for _ in range(int(seconds)):
            self.now += 1
            self.disks.review({node: each for node, each in enumerate(times) if each}, set(busy), self.now)
        return sorted(self.disks.slow)

    def test_who_is_slow(self) -> None:
        """A disk is slow with long syncs that take ten times those of the others.  At most half of the disks are."""
        for times, slow in (
            (ONE_SLOW, [0]),
            ((2.0,), []),
            ((2.0, FAST), [0]),
            ((0.4, 0.0001, 0.0001), []),  # a spinning disk among SSDs
            ((2.0, 0.3, 0.3), []),
            ((2.0, 2.0, 2.0), []),
            ((2.0, 2.0, FAST), []),
            ((2.0, 3.0, FAST, FAST), [0, 1]),
            ((2.0, 2.0, 2.0, FAST, FAST), []),
        ):
            self.disks = SlowDisks()
            self.assertEqual(self.after(5, times), slow, times)

    def test_all_slow_down(self) -> None:
        """The first disk to report a load on all is not slow, or only until the others have reported it."""
        self.assertEqual(self.after(2, ONE_SLOW), [])
        self.assertEqual(self.after(3, ONE_SLOW), [0])
        self.assertEqual(self.after(1, (2.0, 2.0, 2.0)), [])

    def test_disks_take_turns(self) -> None:
        """A disk's probation ends early if most disks would be slow, so that uploads can avoid the one that is."""
        self.after(5, ONE_SLOW)
        self.assertEqual(self.after(5, (FAST, 2.0, FAST)), [1])

    def test_busy(self) -> None:
        """A disk that a heal fills does not become slow.  One that is slow stays so while its copies are made up."""
        self.assertEqual(self.after(600, ONE_SLOW, busy=[0]), [])
        self.after(5, ONE_SLOW)
        self.assertEqual(self.after(600, ONE_SLOW, busy=[0]), [0])

    def test_no_flapping(self) -> None:
        """A disk is taken back once it has been clearly fast for a while, and for twice as long after a relapse."""
        self.after(5, ONE_SLOW)
        self.assertEqual(self.after(600, (0.4, FAST, FAST)), [0])
        for probation in PROBATION, 2 * PROBATION:
            self.after(5, ONE_SLOW)
            self.assertEqual(self.after(probation - 1, ALL_FAST), [0])
            self.assertEqual(self.after(1, ALL_FAST), [])

    def test_owner_is_told(self) -> None:
        """Only slowness that lasts is told, with figures that do not follow every report."""
        self.after(ALARM_AFTER - 10, ONE_SLOW)
        self.after(PROBATION - 1, ALL_FAST)
        self.assertEqual(self.disks.lasting, {})
        self.after(1, ONE_SLOW)
        self.after(1, (2.5, FAST, FAST))
        self.assertEqual(self.disks.lasting, {0: (2.0, FAST)})
        self.after(1, (5.0, FAST, FAST))
        self.assertEqual(self.disks.lasting, {0: (5.0, FAST)})
        self.after(PROBATION, ALL_FAST)
        self.assertEqual(self.disks.lasting, {})

    def test_away(self) -> None:
        """A disk stays slow over a short hang.  One that has failed for good is not also slow."""
        self.after(ALARM_AFTER + 5, ONE_SLOW)
        self.assertEqual((self.after(10, (0, FAST, FAST)), list(self.disks.lasting)), ([0], [0]))
        self.assertEqual((self.after(PROBATION, (0, FAST, FAST)), self.disks.lasting), ([], {}))
