"""Tickets, grants and the cluster's key in a simulated cluster."""

from dfs.simulation.scenarios.test.case import ScenarioCase


class KeyScenarios(ScenarioCase):
    def test_rotation(self):
        """No transfer fails, and nodes that were down catch up."""
        self.play("S43", "the cluster's key is rotated")

    def test_retired_key(self):
        """A node that holds only a retired key is refused and named (S43)."""
        self.play("S43", "a node holds a retired key")

    def test_protection_changes(self):
        """Clients with a login go on."""
        self.play("S43", "protection goes off and on")

    def test_policy_changes(self):
        """Policies and disabled users hold under each leader."""
        self.play("S43", "policies change while leaders do")

    def test_long_read(self):
        """Tickets and grants are renewed until the key is revoked (S43)."""
        self.play("S43", "a read outlasts its grant")

    def test_unregistered(self):
        """Protection takes no replica out of reach."""
        self.play("S43", "a server that cannot register checks tickets")
