"""Uploads when all disks but one are dead, in a simulated cluster."""

from __future__ import annotations

from dfs.simulation.scenarios.test.case import ScenarioCase


class LastDiskScenarios(ScenarioCase):
    """The write quorum falls only where the other disks are dead."""

    def test_one_left(self) -> None:
        """Uploads of every kind get one copy, Health says so, and healing catches up (S58)."""
        for count in ("two", "three", "four"):
            self.play("S58", f"one disk of {count} is left")

    def test_under_way(self) -> None:
        """Uploads that began before the death go on, or can be resumed (S58)."""
        self.play("S58", "a disk dies during uploads")

    def test_back_again(self) -> None:
        """The later chunks of an upload need two disks again once there are two (S58)."""
        self.play("S58", "a disk returns during an upload")

    def test_not_dead(self) -> None:
        """A full disk, a silent one and one in maintenance still count (S58)."""
        self.play("S58", "the other disk is not dead")

    def test_fixed(self) -> None:
        """A write quorum that may not fall is obeyed (S58)."""
        self.play("S58", "the write quorum is fixed")
