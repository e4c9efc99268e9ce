"""All metadata of a simulated cluster is lost and rebuilt from its chunk servers."""

from dfs.client.rebuild import rebuild
from dfs.simulation.scenarios.test.case import ScenarioCase


class RebuildingScenarios(ScenarioCase):
    """Scenarios about a namespace that is made anew."""

    def test_files_in_parts(self) -> None:
        """A rebuild also works if each file is reported in many parts and it is cut off between them (S16, S26)."""
        self.patch(rebuild, "MAX_RECOVERED", 1)
        self.play("S16", "metadata is lost")
