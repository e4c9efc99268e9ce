"""The reboot of one of three machines of `dfs serve`."""

from bench.lab import reboots


class RebootTests(reboots.RebootCase):
    def test_leader_reboots(self) -> None:
        """It is away for longer than a disk may be.  No request fails, and only what is new is copied."""
        self.environment["DFS_DEAD_AFTER"] = "6"
        self.found(disks=2, old_objects=6)
        figures = self.reboot(self.leading_host(), seconds=9.0)
        self.assertEqual((figures["failed"], figures["problems"], figures["copied while away"]), ([], [], 0))
        self.assertLessEqual(figures["copied"], 2 * figures["written"], figures)
