"""Two mounts count under a lock, among faults."""

from dfs.simulation.locks import run_hunt
from dfs.simulation.scenarios.test.case import ScenarioCase


class LockScenarios(ScenarioCase):
    def test_drawn_faults(self):
        """No acknowledged step is lost, although a mount loses its lock and the leader changes."""
        results = [run_hunt(seed) for seed in (7, 8)]
        self.flushLoggedErrors()  # what is a defect among them is a violation
        for result in results:
            self.assertEqual(result.violations, (), f"repeat it: dfs sim --seed {result.seed} --focus locks")
        self.assertIn("lost lock", [name for result in results for name in result.operations])
