"""Disks that members share with chunk servers fill up, at the real marks (S21)."""

from dfs.simulation.scenarios.test.case import ScenarioCase


class FullDiskScenarios(ScenarioCase):
    def test_versions(self):
        """Dropping the past frees what the refusal has named."""
        self.play("S21", "versions hold the space", encrypted=True)
