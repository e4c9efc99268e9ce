"""What a seed draws from the table of thresholds, and for how long that holds."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.config import ChunkServerConfig
from dfs.chunkserver.files import numbers as number_files
from dfs.chunkserver.store import numbers
from dfs.metaserver.config import MetaConfig
from dfs.metaserver.healing import collector, stale
from dfs.simulation.thresholds.draw import Thresholds, draw_thresholds
from dfs.simulation.thresholds.table import GROUPS, MAX_RUNS, SEGMENT_SIZE, Needs

ALL = Needs.SERVE | Needs.ONE_HISTORY | Needs.MOUNTS


def drawn_names(offers):
    return [set(draw_thresholds(seed, offers).values) for seed in range(40)]


class DrawTests(SynchronousTestCase):
    def test_some_of_each(self):
        """A seed always draws the same.  Few seeds draw each threshold, and none draws them all."""
        self.assertEqual(draw_thresholds(7, ALL), draw_thresholds(7, ALL))
        names = {name for group in GROUPS for name in group.small}
        self.assertEqual(set().union(*drawn_names(ALL)), names)
        self.assertNotIn(names, drawn_names(ALL))

    def test_needs(self):
        """A run draws no group whose needs it does not meet."""
        self.assertEqual(set().union(*drawn_names(Needs.SERVE)) & {MAX_RUNS, SEGMENT_SIZE}, {SEGMENT_SIZE})
        self.assertEqual(set().union(*drawn_names(Needs.ONE_HISTORY)) & {MAX_RUNS, SEGMENT_SIZE}, {MAX_RUNS})


class InForceTests(SynchronousTestCase):
    def test_importers(self):
        """A module that has imported the constant gets the value too, and loses it even if the run fails."""
        real = numbers.RANGE
        with self.assertRaises(KeyError), Thresholds({"chunkserver.files.numbers.RANGE": 2}).in_force():
            self.assertEqual((number_files.RANGE, numbers.RANGE), (2, 2))
            raise KeyError
        self.assertEqual((number_files.RANGE, numbers.RANGE), (real, real))

    def test_namesakes(self):
        """Another module's constant of the same name and value is left alone."""
        self.assertEqual(collector.PAGE, real := stale.PAGE)
        with Thresholds({"metaserver.healing.collector.PAGE": 1}).in_force():
            self.assertEqual((collector.PAGE, stale.PAGE), (1, real))

    def test_settings(self):
        """A field goes to its own class of configuration."""
        thresholds = Thresholds({SEGMENT_SIZE: 4096, MAX_RUNS: 3})
        self.assertEqual(thresholds.settings_of(ChunkServerConfig), {"segment_size": 4096})
        self.assertEqual(thresholds.settings_of(MetaConfig), {})
