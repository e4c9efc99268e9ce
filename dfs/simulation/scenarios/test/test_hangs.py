"""A simulated cluster whose machines hang, at the times of production."""

from dfs.simulation.scenarios.test.case import ScenarioCase


class HangScenarios(ScenarioCase):
    """Puts take under 10 s, gets under 6 s, and listings and deletes under 3 s."""

    def test_the_leaders_machine(self):
        """Requests on open connections leave the leader and its disks (S22)."""
        self.play("S22", "the leader's machine hangs")

    def test_an_idle_leaders_machine(self):
        """So do requests that have to connect first (S22)."""
        self.play("S22", "an idle leader's machine hangs")

    def test_a_followers_machine(self):
        """A request does not wait in full for each of the machine's four disks (S22)."""
        self.play("S22", "a follower's machine hangs")

    def test_all_machines_stall(self):
        """Servers that are overloaded make no request fail (S22)."""
        self.play("S22", "all machines stall")
