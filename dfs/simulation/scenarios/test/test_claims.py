"""What Health says is survived, is survived in a copy of the cluster."""

from dfs.simulation.scenarios.test.case import ScenarioCase
from dfs.simulation.workload.draw import health_plan_of
from dfs.simulation.workload.workload import run_plan


class ClaimScenarios(ScenarioCase):
    def test_dying_disks(self):
        """The claims shrink with each lost disk, and stay true (S57)."""
        self.play("S57", "dying disks")

    def test_fragile_past(self):
        """A file that only a snapshot keeps counts like any other (S57)."""
        self.play("S57", "a fragile past")

    def test_members_on_disks(self):
        """Members are lost with the disk or the machine that they share with a chunk server (S57)."""
        self.play("S57", "members on the disks")

    def test_unequal_machines(self):
        """The claims follow from where the shards lie, not from the scheme (S57)."""
        self.play("S57", "unequal machines")

    def test_fresh_failed_sync(self):
        """The mark of a sync that has just failed does not keep the copy from starting (S57)."""
        self.play("S57", "a sync has just failed")

    def test_full_disks(self):
        """No upload is promised to full disks (S57)."""
        self.play("S57", "full disks")

    def test_drawn_moments(self):
        """The claims hold among clients and faults, and the same seed checks the same ones again (S57)."""
        first, again = (run_plan(1, health_plan_of(1)) for _ in range(2))
        self.flushLoggedErrors()  # what is a defect among them is a violation
        self.assertEqual(first.violations, (), "repeat it: dfs sim --seed 1 --focus health")
        self.assertEqual(first.trace, again.trace)
        self.assertLessEqual({"claim checked", "claim read live", "claim read held"}, set(first.operations))
