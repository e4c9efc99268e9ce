"""Accidents on the kernel's own TCP.  These tests count bytes and read sentences."""

import atexit
from contextlib import ExitStack

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from bench.lab.cluster import CHUNK, CLIENT, FAR, MIB, NEAR, laboratory, wait_until
from bench.lab.network import HOSTS, NotPermitted
from dfs.protocol.values import CHUNK_SIZE

SIZE = 96 * MIB


class AccidentTests(SynchronousTestCase):
    """Each has a new cluster.  Every download is compared with the file."""

    def setUp(self):
        cleanup = ExitStack()
        self.addCleanup(cleanup.close)
        atexit.register(cleanup.close)  # trial runs no cleanups when it is interrupted
        try:
            self.cluster = cleanup.enter_context(laboratory())
        except NotPermitted as error:
            raise SkipTest(str(error)) from error
        self.network = self.cluster.network
        self.cluster.make_file(SIZE)

    def status(self):
        return self.cluster.run_dfs("status").stdout.decode()

    def sent_in_download(self, hosts):
        before = self.network.sent(hosts)
        self.cluster.download("a")
        return self.network.sent(hosts) - before

    def test_vanished_server(self):
        """A host that vanishes while a chunk is forwarded to it is noticed by its missing acknowledgements."""
        self.network.vanish_after(4, CHUNK, CHUNK_SIZE // 2)
        self.cluster.upload("a")
        self.cluster.download("a")
        self.assertIn("nothing has reached chunk-4", self.cluster.logs())

    def test_slow_server(self):
        """A server behind 10 Mbit/s is hardly read from, and it alone is called slow."""
        self.cluster.upload("a")
        self.network.rate(4, 10)
        self.assertLess(self.sent_in_download([4]), SIZE / 10)
        self.cluster.upload("b")
        self.cluster.download("b")
        wait_until(lambda: "chunk-4 is slow" in self.status())
        self.assertEqual(self.status().count("is slow"), 1)

    def test_two_sites(self):
        """No chunk is read from the far site."""
        self.cluster.upload("a")
        self.network.path(NEAR, FAR, round_trip=0.03, mbit=50)
        self.assertLess(self.sent_in_download(FAR), MIB)

    def assert_nobody_is_slow(self):
        self.cluster.upload("a")
        self.cluster.download("a")
        self.assertEqual([line for line in self.cluster.logs().splitlines() if "is slow" in line], [])

    def test_loss_everywhere(self):
        """1 % loss makes no server count as slow."""
        self.network.path(HOSTS, HOSTS, loss=0.01)
        self.assert_nobody_is_slow()

    def test_narrow_everywhere(self):
        """100 Mbit/s everywhere makes no server count as slow.

        No upload may come before the limit: a sender remembers the rate of a path until it uses that path again.
        """
        for host in CHUNK:
            self.network.rate(host, 100)
        self.assert_nobody_is_slow()

    def test_small_mtu(self):
        """Between servers it is worked around and is an alarm; between client and leader the error names it."""
        self.network.path([self.cluster.leading_host()], CHUNK, mtu=1400)
        self.cluster.upload("a")
        self.cluster.download("a")
        wait_until(lambda: "check the MTU" in self.status())
        self.network.path(HOSTS, HOSTS)
        self.network.path([CLIENT], HOSTS, mtu=1400)
        done = self.cluster.run_dfs("upload", "--file", "file", "--name", "b")
        self.assertEqual(done.returncode, 5)
        self.assertIn("check the MTU", done.stderr.decode())

    def test_unplugged_client(self):
        """When everybody is silent, the error points at the client's own network."""
        self.network.path([CLIENT], HOSTS, loss=1)
        self.assertIn("own network", self.cluster.run_dfs("list").stderr.decode())
