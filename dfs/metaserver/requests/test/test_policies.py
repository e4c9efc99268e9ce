"""A leader that has not heard from every chunk server yet asks for patience, and refuses nothing for good."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.requests.policies import _excess
from dfs.metaserver.test.cluster import Cluster
from dfs.protocol.errors import NotReady
from dfs.protocol.redundancy import Scheme

CODE = Scheme(2, 1)


class NewLeaderTests(SynchronousTestCase):
    def setUp(self):
        cluster = Cluster()
        cluster.start(3)
        self.addCleanup(cluster.stop)
        self.leader = cluster.leader().term
        self.entry = self.leader.services.roster.entry(1)

    def test_unknown_space(self):
        """Files are said not to fit only when every disk has reported its free space."""
        self.assertEqual(_excess(self.leader, CODE, 1, Scheme.copies(3)), 0)
        self.entry.total = self.entry.available = 0
        self.assertRaises(NotReady, _excess, self.leader, CODE, 1, Scheme.copies(3))
        self.entry.total = 1 << 40
        self.assertEqual(_excess(self.leader, CODE, 1, Scheme.copies(3)), 1)
