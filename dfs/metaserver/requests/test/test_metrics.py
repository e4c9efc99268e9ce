"""Which gateways the leader remembers, in a simulated cluster."""

from dfs.metaserver.requests.test import test_safety
from dfs.protocol.counters import RequestCounters
from dfs.protocol.messages import GetMetrics, MetaMetrics, NodeChange, ReportGateway
from dfs.test.marks import slow


class GatewayTests(test_safety.SafetyCase):
    def report(self, host):
        metrics = RequestCounters(lambda: 0.0).metrics()
        self.do(self.fs.monitor.report(ReportGateway(f"{host}:9443", f"https://{host}:9443", metrics)))

    def missed(self):
        return {each["name"] for each in self.do(self.fs.monitor.status())["gateways"]}

    def uptime_ms(self):
        (report,) = self.do(self.fs._context.ask(GetMetrics(), MetaMetrics)).gateways
        return report.metrics.uptime_ms

    def test_idle_gateway_ages(self):
        """Its uptime goes on until the next report is due, so `dfs top` finds rates of zero."""
        self.report("idle")
        uptimes = []
        for seconds in 0.5, 2.0, 4.0, 2.0:
            self.wait(seconds)
            uptimes.append(self.uptime_ms())
        self.assertEqual(uptimes[0], 0)
        self.assertApproximates(uptimes[1], 1500, 200)
        self.assertEqual(uptimes[2:], [5000, 5000])

    @slow
    def test_leaves_with_its_machine(self):
        """A silent gateway is forgotten with the last chunk server of its machine.  One that has no such neighbour, or
        that has gone on without it, is still missed."""
        gone, stays = (disk.host for disk in self.health().layout.disks[:2])
        for host in (gone, stays, "alone"):
            self.report(host)
        self.cluster.chunks["chunk-1"].kill()
        self.wait(120)
        self.assertEqual(self.missed(), {f"{host}:9443" for host in (gone, stays, "alone")})
        self.do(self.fs.operator.change("chunk-1", NodeChange.REMOVE))
        self.wait(10)
        self.assertEqual({each.subject for each in self.health().problems}, {f"{stays}:9443", "alone:9443"})
        self.report(gone)
        self.wait(20)
        self.assertIn(f"{gone}:9443", self.missed())
