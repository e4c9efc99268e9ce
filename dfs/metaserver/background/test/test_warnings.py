"""Which alarms a leader raises about chunk servers."""

from types import SimpleNamespace

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.background import warnings
from dfs.metaserver.healing.debt import Debt, Work


class SingleCopyTests(SynchronousTestCase):
    """Chunks with one copy that cannot get another."""

    def found(self, single, unplaceable, copying=0, away=()):
        debt = Debt(chunks=5, bytes=5, single=single, lost=0, unplaceable=unplaceable, scanning=False)
        work = Work(0, copying, 0, unplaceable, 5, "all other chunk servers are dead")
        planner = SimpleNamespace(debt=lambda: debt, work=lambda: work)
        services = SimpleNamespace(roster=SimpleNamespace(away=lambda: away))
        return warnings._singles(SimpleNamespace(repair_planner=planner, services=services))

    def test_alarm(self):
        """It says how many, why, and what to do; not while copies are made, nor where two copies are left."""
        (sentence,) = self.found(3, 5).values()
        self.assertIn("no server for another: 3 (all other chunk servers are dead)", sentence)
        self.assertEqual([self.found(3, 0), self.found(3, 5, copying=1), self.found(0, 5)], [{}] * 3)

    def test_server_that_is_expected_back(self):
        """There is no alarm while a machine reboots, because it will take the other copy."""
        self.assertEqual(self.found(3, 5, away={2}), {})
