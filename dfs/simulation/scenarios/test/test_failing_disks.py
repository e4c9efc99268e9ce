"""Disks that fail as a whole, in a simulated cluster."""

from __future__ import annotations

from dfs.simulation.scenarios.test.case import ScenarioCase


class FailingDiskScenarios(ScenarioCase):
    """Scenarios about the probe and what follows from it."""

    def test_shut_down(self) -> None:
        """With default times a disk that fails everything is an alarm in 30 s, healed in 60 s, and returns (S49)."""
        self.play("S49", "a disk that fails everything")

    def test_unmounted(self) -> None:
        """The same holds for a folder that is gone (S49)."""
        self.play("S49", "a disk that is unmounted")

    def test_hanging(self) -> None:
        """The same holds for a disk that never answers (S49)."""
        self.play("S49", "a disk that hangs")

    def test_hanging_between_rare_probes(self) -> None:
        """A long probe interval does not hide a disk that hangs under requests (S49)."""
        self.play("S49", "a disk that hangs between rare probes")

    def test_only_copy_on_a_failed_disk(self) -> None:
        """Reads that meet a failed disk take no replica off the record (S49)."""
        self.play("S49", "the only copy on a failed disk")

    def test_only_copy_on_an_unmounted_disk(self) -> None:
        """Replicas in a folder that is gone are not taken for deleted (S49)."""
        self.play("S49", "the only copy on an unmounted disk")

    def test_stays_dead(self) -> None:
        """A restart of all metadata servers keeps the server dead and the alarm on (S49)."""
        self.play("S49", "a failed disk stays dead")

    def test_hanging_leader(self) -> None:
        """A leader whose disk hangs raises an alarm and lets another member lead (S49)."""
        self.play("S49", "the leader's disk hangs")

    def test_member_without_folder(self) -> None:
        """A metadata server whose folder is gone stops (S49)."""
        self.play("S49", "a member loses its folder")

    def test_read_only(self) -> None:
        """A read-only disk is emptied, and used again when it takes writes (S50)."""
        self.play("S50", "a disk that refuses writes")

    def test_sound_disks(self) -> None:
        """Single bad sectors and slow disks condemn no disk (S51)."""
        self.play("S51", "bad sectors and slow disks")
