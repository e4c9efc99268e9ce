"""Scenarios again, with encrypted folders."""

from dfs.simulation.scenarios.test.case import ScenarioCase


class EncryptedScenarios(ScenarioCase):
    def test_rot(self):
        """Rot in an encrypted folder is found by the scrub and healed (S11)."""
        self.play("S11", "rot that nobody reads", encrypted=True)

    def test_rebuild(self):
        """Names are rebuilt from encrypted folders (S16)."""
        self.play("S16", "metadata is lost", encrypted=True)
