"""The pace of the scrub of the tables.  What it finds is tested by the scenarios of S80."""

from twisted.internet.defer import Deferred
from twisted.internet.task import LoopingCall, deferLater
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.cluster import own_tables
from dfs.metaserver.tables import queries
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.world.host import World


class PaceTests(SynchronousTestCase):
    def rates(self, slice_seconds):
        """The records a second of a pass without end, beside a quiet client and beside a busy one."""
        self.patch(own_tables, "FIRST_SCRUB_DELAY", 0.0)
        world, slices, rates = World(1), [], []
        cluster = SimulatedCluster(world, ClusterSettings(meta_nodes=1))
        cluster.start()
        cluster.run(cluster.wait_ready())
        server = cluster.leader().program
        services, executor = server._service.services, server._own_tables._executor
        reactor, run = services.runtime.reactor, executor.run

        def slowly(function, *arguments):
            if function == server._own_tables._slice:
                return deferLater(reactor, slice_seconds, run, function, *arguments)
            return run(function, *arguments)

        executor.run, services.machine.scrub_next, services.machine.scrub.ended = slowly, slices.append, 0
        reading = LoopingCall(lambda: Deferred.fromCoroutine(services.database.read(queries.head)))
        reading.clock = reactor
        for interval in (0.1, 0.01):
            reading.start(interval)
            world.run(3.0)
            slices.clear()
            world.run(10.0)
            reading.stop()
            rates.append(sum(slices) / 10)
        return rates

    def test_clients_come_first(self):
        """Beside busy clients the scrub takes a twentieth of the time, and not a quarter."""
        quiet, busy = self.rates(0.02)
        self.assertApproximates(busy / quiet, 0.2, 0.05)

    def test_slow_tables(self):
        """A scrub that crawls already is not slowed further, or its pass would never end."""
        quiet, busy = self.rates(0.1)
        self.assertApproximates(busy / quiet, 1.0, 0.1)
