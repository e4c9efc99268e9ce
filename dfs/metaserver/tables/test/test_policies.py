"""Which policy bytes follow that several folders show."""

from itertools import permutations

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.tables.policies import _safest
from dfs.protocol.redundancy import Policy, Scheme


class SafestTests(SynchronousTestCase):
    def test_limit_for_a_machine(self):
        """The strictest limit holds in whichever order the folders come, unless it was set for fewer pieces."""
        wide, narrow = Scheme(4, 2), Scheme(2, 2)
        for policies, expected in (
            ([Policy(wide, 6), Policy(wide, 2)], Policy(wide, 2)),
            ([Policy(narrow, 4), Policy(wide, 2)], Policy(narrow, 2)),
            ([Policy(wide, 2), Policy(Scheme(2, 1), 1)], Policy(wide, 2)),
        ):
            for order in permutations(policies):
                self.assertEqual(_safest(order), expected)
