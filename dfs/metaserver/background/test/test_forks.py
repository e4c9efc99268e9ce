"""What the owner is told of a fork."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.background.forks import sentence
from dfs.protocol.lineage import Lineage, Run, without_runs
from dfs.protocol.messages import Fork


class SentenceTests(SynchronousTestCase):
    def test_side_without_runs(self):
        """Each of its entries counts as a change, although it may be none.  So no change is claimed or counted."""
        served = Lineage((Run(0), Run(1, 5, 4)), 9, 6)
        for epoch in 0, 7:
            said = sentence(served, Fork(without_runs(epoch, 6), "nas:/old", has_member=True))
            self.assertRegex(said, r"may have forked: nas:/old .* before 0\.5\.0, and may have changes [a-z ]*$")
