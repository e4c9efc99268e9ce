"""The traffic of the last hour."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.cluster.traffic import Traffic
from dfs.protocol.messages import Metrics, TrafficSample


def counters(uptime_ms, received, sent):
    return Metrics(uptime_ms, 0, 0, received, sent, (), (), None)


class TrafficTests(SynchronousTestCase):
    def test_sums(self):
        """The reports of one minute add up, also across the restart of a gateway."""
        traffic = Traffic()
        traffic.add(counters(1, 10, 20), counters(2, 15, 20), 60)
        traffic.add(counters(9, 0, 20), counters(1, 1, 30), 119)
        traffic.add(counters(1, 1, 30), counters(2, 1, 30), 120)
        self.assertEqual(traffic.samples(120), (TrafficSample(1, 6, 30), TrafficSample(2, 0, 0)))

    def test_bound(self):
        """Only the last hour is kept, also when the clock is set back."""
        traffic = Traffic()
        for minute in range(200):
            traffic.add(counters(1, 0, 0), counters(2, 1, 1), 60 * minute)
        self.assertEqual([each.minute for each in traffic.samples(60 * 199)], list(range(140, 200)))
        traffic.add(counters(1, 0, 0), counters(2, 1, 1), 0)
        self.assertEqual(traffic.samples(0), (TrafficSample(0, 1, 1),))
