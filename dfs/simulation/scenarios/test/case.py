"""What tests of scripted scenarios share."""

import re

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.simulation.scenarios import SCENARIOS
from dfs.simulation.scenarios.scenario import Scenario, run_scenario

SEED = 1


def name_of_test(scenario: Scenario) -> str:
    return "test_" + re.sub(r"\W+", "_", scenario.name.replace("'", "")).strip("_").lower()


class ScenarioCase(SynchronousTestCase):
    """Runs scenarios; `dfs sim --scenario S24` runs the same."""

    def play(self, line: str, name: str, **settings: bool) -> None:
        """Run one scenario of a line, with these ClusterSettings changed; no violation may be found."""
        (scenario,) = [scenario for scenario in SCENARIOS[line] if scenario.name == name]
        result = run_scenario(evolve(scenario, settings=evolve(scenario.settings, **settings)), SEED)
        self.flushLoggedErrors()  # what is a defect among them is a violation
        self.assertEqual(result.violations, (), f"repeat it: dfs sim --scenario {line} --seed {SEED}")
