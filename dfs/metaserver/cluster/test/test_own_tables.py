"""The pace of the scrub of the tables.  What it finds is tested by the scenarios of S80."""

from twisted.internet.defer import Deferred
from twisted.internet.task import LoopingCall
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.cluster import own_tables
from dfs.metaserver.tables import queries
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.world.host import World


class PaceTests(SynchronousTestCase):
    def test_clients_come_first(self):
        """The scrub goes on beside busy clients, but at a small part of its speed."""
        self.patch(own_tables, "FIRST_SCRUB", 0.0)
        self.patch(own_tables, "SLICE_TIME", 0.0)
        world, slices, counts = World(1), [], []
        cluster = SimulatedCluster(world, ClusterSettings(meta_nodes=1))
        cluster.start()
        cluster.run(cluster.wait_ready())
        services = cluster.leader().program._service.services
        services.machine.scrub_next, services.machine.scrub.ended = slices.append, 0
        reading = LoopingCall(lambda: Deferred.fromCoroutine(services.database.read(queries.head)))
        reading.clock = services.runtime.reactor
        for interval in (0.1, 0.01):
            reading.start(interval)
            world.run(2.0)
            slices.clear()
            world.run(3.0)
            reading.stop()
            counts.append(len(slices))
        self.assertTrue(0 < 3 * counts[1] < counts[0], counts)
