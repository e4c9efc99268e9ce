"""A client that was not entered, as in a worker or under fsspec, has not heard the cluster's time yet.  One that
has waited through an outage reckons too late a time."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.runtime.concurrency import gather
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.world.host import World


class FirstChangeTests(SynchronousTestCase):
    def test_with_a_login(self):
        """Its first calls may be changes that must not happen twice, also several at once."""
        cluster = SimulatedCluster(World(1), ClusterSettings(meta_nodes=1))
        cluster.start()
        cluster.run(cluster.wait_ready())
        owner, worker = cluster.run(cluster.client().enter()), cluster.client().files
        for name in ("a", "b"):
            cluster.run(owner.upload(b"", name))
        cluster.run(gather(cluster.world.clock, [worker.delete("a"), worker.rename("b", "c")]))
        self.assertEqual([info.name for info in cluster.run(owner.folders.page("")).files], ["c"])

    def test_after_an_outage(self):
        """A client that has outlived hours without its cluster can delete at once."""
        cluster = SimulatedCluster(World(1), ClusterSettings(meta_nodes=1))
        cluster.start()
        cluster.run(cluster.wait_ready())
        files = cluster.run(cluster.client().enter())
        cluster.run(files.upload(b"", "a"))
        for node in cluster.nodes.values():
            node.kill()
        cluster.clients[0].host.pause(7200.0)
        cluster.world.run(7200.0)
        cluster.start()
        self.assertEqual(cluster.run(files.delete("a")).name, "a")
