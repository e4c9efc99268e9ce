"""Seeds that follow from a commit."""

from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from dfs.simulation.runs.fresh import Batch, append, first_unused

COMMIT, OTHER = "00000000ff" + "a" * 30, "0000000100" + "a" * 30


class FreshTests(SynchronousTestCase):
    def test_no_seed_is_run_twice(self):
        """A further run goes on behind the recorded ones of its commit and focus."""
        record = Path(self.mktemp())
        self.assertEqual(first_unused(COMMIT, "serve", record), 255)
        append(Batch(COMMIT, False, "serve", 255, 10, 20.0, (257,)), record)
        self.assertEqual(first_unused(COMMIT, "serve", record), 265)
        self.assertEqual(first_unused(COMMIT, "mirror", record), 255)
        self.assertEqual(first_unused(OTHER, "serve", record), 256)
