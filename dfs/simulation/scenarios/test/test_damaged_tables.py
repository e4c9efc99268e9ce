"""Tables that are damaged, hang, or are slow, in a simulated cluster."""

from __future__ import annotations

from dfs.simulation.scenarios.test.case import ScenarioCase


class DamagedTablesScenarios(ScenarioCase):
    def test_failed_check(self) -> None:
        """A leader whose engine finds damage replaces its tables, and Health tells of it meanwhile (S80)."""
        self.play("S80", "a check of the tables fails")

    def test_scrub(self) -> None:
        """So does one whose damage only the scrub can see (S80)."""
        self.play("S80", "only the scrub sees the damage")

    def test_backup(self) -> None:
        """No backup of damaged tables is kept (S80)."""
        self.play("S80", "a backup of damaged tables")

    def test_snapshot(self) -> None:
        """A leader that cannot send its tables makes way for one that can (S80)."""
        self.play("S80", "damage is found while the tables are sent")

    def test_scrub_over_restarts(self) -> None:
        """The scrub ends on a machine that restarts often, and then leaves the disk alone (S80)."""
        self.play("S80", "the scrub outlasts restarts")

    def test_spin(self) -> None:
        """Tables whose thread spins are replaced (S81)."""
        self.play("S81", "the tables spin")

    def test_slow(self) -> None:
        """Slow tables are kept (S81)."""
        self.play("S81", "the tables are slow")

    def test_blocked(self) -> None:
        """Tables that never answer are replaced, unless their whole disk hangs (S81)."""
        self.play("S81", "the tables wait for ever")

    def test_blocked_with_rare_probes(self) -> None:
        """A disk that hangs costs no tables either where the next probe is hours away (S81)."""
        self.play("S81", "the tables wait, and probes are rare")

    def test_only_member(self) -> None:
        """It keeps its tables, and serves from them only if all of them are sound (S82)."""
        self.play("S82", "the only member is damaged")

    def test_only_member_with_its_whole_log(self) -> None:
        """It needs no other member (S82)."""
        self.play("S82", "the only member has its whole log")
