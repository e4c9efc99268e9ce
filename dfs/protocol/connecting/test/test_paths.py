"""What is concluded from the kernel's figures."""

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.protocol.connecting.paths import TICK, Paths
from dfs.runtime.tcp import TcpInfo


class Connection:
    """Has a backlog all the time."""

    is_local = False

    def __init__(self):
        self.info = TcpInfo(0, 0, 300, 0, 0, 1 << 20, 300, 0, 0)

    def tcp_info(self):
        return self.info

    def tick(self, rate, unread=0.0):
        """``unread``: the share of the time in which the peer's window was closed."""
        self.info = self.info._replace(
            unacked=int(unread < 1),
            bytes_acked=self.info.bytes_acked + int(rate * TICK),
            busy_time=self.info.busy_time + TICK * 1e6,
            rwnd_limited=self.info.rwnd_limited + unread * TICK * 1e6,
        )


class PathTests(SynchronousTestCase):
    """Path a beside path b, which carries 100 MB/s."""

    def setUp(self):
        self.clock, self.cuts, self.a, self.b = Clock(), [], Connection(), Connection()
        self.paths = Paths(self.clock, lambda *server: Deferred(), self.cut)
        for name, connection in (("a", self.a), ("b", self.b)):
            self.paths.wanted(name, name)
            self.paths.watch(name, connection)

    def cut(self, address, sentence):
        self.cuts.append(self.clock.seconds())
        self.paths.unwatch(address, self.a)
        self.paths.watch(address, self.a)

    def is_slow_after(self, seconds, rate, unread=0.0, other_rate=100e6):
        for _ in range(int(seconds / TICK)):
            self.a.tick(rate, unread)
            self.b.tick(other_rate)
            self.clock.advance(TICK)
        return self.paths.is_slow("a", ["b"])

    def test_slow_and_mended(self):
        """A link is slow after a second of dripping, and no longer once it carries more."""
        self.assertFalse(self.is_slow_after(0.75, 1e6))
        self.assertTrue(self.is_slow_after(0.25, 1e6))
        self.assertEqual([(path.node, path.rate) for path in self.paths.bad()], [("a", 1e6)])
        self.assertFalse(self.is_slow_after(0.25, 100e6))
        self.assertEqual(self.paths.bad(), ())

    def test_alarm_outlasts_a_poor_sample(self):
        """A link is reported as slow until the other one is slow too, in two samples in a row."""
        self.assertTrue(self.is_slow_after(1, 1e6))
        self.is_slow_after(0.25, 1e6, other_rate=5e6)
        self.assertEqual([path.node for path in self.paths.bad()], ["a"])
        self.is_slow_after(0.25, 1e6, other_rate=5e6)
        self.assertEqual(self.paths.bad(), ())

    def test_doubt(self):
        """A smaller difference has to last longer."""
        self.assertFalse(self.is_slow_after(1, 3e6))
        self.assertTrue(self.is_slow_after(1, 3e6))

    def test_busy_peer(self):
        """A server that reads little or nothing is neither slow nor silent."""
        self.assertFalse(self.is_slow_after(20, 1e6, unread=0.99))
        self.assertFalse(self.is_slow_after(20, 0, unread=1))
        self.assertEqual(self.cuts, [])

    def test_own_pause(self):
        """The time for which our own process stood still is not the peer's silence."""
        self.a.tick(0)
        self.clock.advance(20)
        self.assertEqual(self.cuts, [])

    def test_dropouts(self):
        """Silence is not slowness, and each cut doubles how long it is endured."""
        self.assertFalse(self.is_slow_after(20, 0))
        self.assertEqual(self.cuts, [2.25, 6.5, 14.75])
