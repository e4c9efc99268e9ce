"""Seeds of `dfs sim --focus events`."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.simulation.runs.run import Run


class HuntTests(SynchronousTestCase):
    def test_seed(self):
        """All events arrive, some of them again, and the seed gives the same trace a second time."""
        (first,), (second,) = (Run(1, focus="events", is_real=True).results() for _ in range(2))
        self.assertEqual((first.violations, first.trace), ((), second.trace))
        self.assertGreater(first.operations["repeated event"], 0)
