"""A test for each scripted scenario, in a class for each line of doc/internals/failures.md.

An example is ``S05.test_below_the_quorum``.
"""

from dfs.simulation.scenarios import SCENARIOS
from dfs.simulation.scenarios.test.case import ScenarioCase, name_of_test


def playing(scenario):
    def test(self):
        self.play(scenario.line, scenario.name)

    return test


for line, scenarios in SCENARIOS.items():
    tests = {name_of_test(scenario): playing(scenario) for scenario in scenarios}
    assert len(tests) == len(scenarios), f"two scenarios of {line} would be one test"
    globals()[line] = type(line, (ScenarioCase,), tests | {"__module__": __name__})
