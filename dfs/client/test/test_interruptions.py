"""Downloads over links that are interrupted."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.test.fakes import FakeCluster
from dfs.protocol.errors import Disconnected


class InterruptionTests(SynchronousTestCase):
    def test_now_and_then(self) -> None:
        """Interruptions between which bytes move for longer than the patience end no download."""
        cluster = FakeCluster()
        cluster.store("long", bytes(4 << 20), chunk_size=4 << 20)
        for server in cluster.servers.values():
            server.pace = 2.0
            server.get_faults += [Disconnected("gone")] * 3
        cluster.run(cluster.client.download("long", "/out"), 300.0)
        self.assertEqual([server.get_faults for server in cluster.servers.values()], [[]] * 3)
