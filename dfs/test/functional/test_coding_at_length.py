"""Scenarios of erasure coding in the simulator that take too long for `make test`."""

from dfs.simulation.scenarios.machines import GUIDE
from dfs.simulation.scenarios.test.case import ScenarioCase


class LongScenarios(ScenarioCase):
    def test_three_by_four(self):
        """Three machines of four disks heal a disk, serve with a machine off, and fill a new disk (S62)."""
        self.play("S62", "three machines of four disks")

    def test_guide(self):
        """`dfs whatif` agrees with each row of the guide's table (S60)."""
        for machines, disks in GUIDE:
            self.play("S60", f"the guide's row {machines} x {disks}")

    def test_leader_dies(self):
        """The leader dies at each step of coding, repair and a change of scheme (S67)."""
        self.play("S67", "the leader dies at each step")

    def test_coder_dies(self):
        """The coding server dies at each step (S67)."""
        self.play("S67", "the coder dies at each step")

    def test_everything_dies(self):
        """All processes die at each step (S67)."""
        self.play("S67", "everything dies at each step")
