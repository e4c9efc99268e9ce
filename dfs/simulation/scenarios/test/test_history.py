"""Undo, snapshots, versions and locks, in a simulated cluster."""

from dfs.simulation.scenarios.test.case import ScenarioCase


class HistoryScenarios(ScenarioCase):
    def test_slip_of_the_hand(self):
        """Undo works from the trash alone (S52)."""
        self.play("S52", "a slip of the hand")

    def test_stored_again(self):
        """An upload does not take content that has no name for its own finished file (S52)."""
        self.play("S52", "stored again")

    def test_stolen_key(self):
        """Windows and snapshots outlive a user with all rights (S53)."""
        self.play("S53", "a stolen key")

    def test_checked_past(self):
        """Fsck, whatif and healing cover a deleted file from its first day in the trash (S53)."""
        self.play("S53", "a checked past")

    def test_coded_past(self):
        """History works on a coded folder, and all its space comes back (S53)."""
        self.play("S53", "a coded past")

    def test_locked_backup(self):
        """A lock in compliance mode binds everybody (S54)."""
        self.play("S54", "a locked backup")

    def test_kept_by_rules(self):
        """Schedules and the expiry of older versions run by themselves (S55)."""
        self.play("S55", "kept by rules")

    def test_dead_mirror(self):
        """A mirror's snapshot and lag outlive its process and the leader (S56)."""
        self.play("S56", "a dead mirror")
