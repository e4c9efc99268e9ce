"""Seeds of `dfs sim --focus mirror` that, between them, find each bug that is planted for it."""

from itertools import count

from twisted.trial.unittest import SynchronousTestCase

from dfs.simulation.runs.run import Run
from dfs.simulation.thresholds.draw import draw_thresholds
from dfs.simulation.thresholds.table import Needs

TEST_PERIOD = "metaserver.tables.mirrors.TEST_PERIOD_MS"


class HuntTests(SynchronousTestCase):
    def test_seeds(self):
        """No promise is broken, and each kind of check has had something to judge."""
        checked = set()
        for seed in (10, 7, 6, 18):
            (result,) = Run(seed, focus="mirror", is_real=True).results()
            self.assertEqual(result.violations, (), seed)
            checked.update(result.operations)
        self.assertLessEqual({"restore", "promotion", "held", "read by time", "ended by age", "health"}, checked)

    def test_all_buckets(self):
        """Buckets and users come and go under a mirror of all buckets, and a new cluster gets what was there last."""
        checked = set()
        for seed in (1, 5):
            (result,) = Run(seed, focus="mirror", is_real=True).results()
            self.assertEqual(result.violations, (), seed)
            checked.update(result.operations)
        self.assertLessEqual({"restore of all", "restore of a lost file", "bucket held"}, checked)

    def test_usb_disk(self):
        """A backup on USB disks keeps its promises, and each kind of check has had something to judge."""
        (result,) = Run(1083, focus="mirror", is_real=True).results()
        self.assertEqual(result.violations, ())
        self.assertLessEqual({"restore from a disk", "restore of the past", "held"}, set(result.operations))

    def test_move_and_ransomware(self):
        """A file that moves to a lagging bucket comes back, and so does the state before ransomware."""
        (result,) = Run(70195, focus="mirror").results()
        self.assertEqual(result.violations, ())
        self.assertLessEqual({"restore of the last moment", "state before ransomware"}, set(result.operations))

    def test_repository(self):
        """Each snapshot restores, and so do the states before ransomware and before a rollback of the cluster."""
        (result,) = Run(11, focus="mirror").results()
        self.assertEqual(result.violations, ())
        checks = {"restore of a snapshot", "state before ransomware", "state before a rollback"}
        self.assertLessEqual(checks, set(result.operations))

    def test_damaged_copy(self):
        """In a seed with a short week, the test finds a damaged copy, and nothing else."""
        seeds = (
            seed for seed in count() if seed % 8 != 3 and TEST_PERIOD in draw_thresholds(seed, Needs.NOTHING).values
        )
        (result,) = Run(next(seeds), focus="mirror").results()
        self.assertEqual(result.violations, ())
        self.assertIn("repair of a copy", result.operations)

    def test_default_pace(self):
        """The promises also hold for the mirror of one bucket that has no --interval."""
        (result,) = Run(2, focus="mirror", is_real=True).results()
        self.assertEqual(result.violations, ())

    def test_repeatable(self):
        """A seed gives the same trace again, although processes were killed in the middle of their coroutines."""
        run = Run(6, keep=frozenset(range(3)), focus="mirror")
        self.assertEqual(run.results()[0].trace, run.results()[0].trace)
