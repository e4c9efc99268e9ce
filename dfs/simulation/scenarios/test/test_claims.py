"""What Health says is survived, is survived in a copy of the cluster."""

from dfs.simulation.scenarios.test.case import ScenarioCase
from dfs.simulation.workload.draw import health_plan_of
from dfs.simulation.workload.workload import run_plan


class ClaimScenarios(ScenarioCase):
    def test_drawn_moments(self):
        """The claims hold among clients and faults, and the same seed checks the same ones again (S57)."""
        first, again = (run_plan(1, health_plan_of(1)) for _ in range(2))
        self.flushLoggedErrors()  # what is a defect among them is a violation
        self.assertEqual(first.violations, (), "repeat it: dfs sim --seed 1 --focus health")
        self.assertEqual(first.trace, again.trace)
        self.assertLessEqual({"claim checked", "claim read live", "claim read held"}, set(first.operations))
