"""What a log costs its readers and its writers, counted in calls of Python functions and in requests."""

import sys

from twisted.trial.unittest import SynchronousTestCase

from bench.counts import is_counted, periodic_jobs_held
from dfs.client.parts.multipart import Multipart
from dfs.metaserver.tables import merges
from dfs.protocol.errors import QuotaExceeded
from dfs.protocol.messages import Source
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.scenarios.merges import pieces
from dfs.simulation.world.host import World


def line(number):
    return b"%49d\n" % number


class CostTests(SynchronousTestCase):
    def setUp(self):
        self.cluster = cluster = SimulatedCluster(World(1), ClusterSettings(meta_nodes=1, chunk_servers=3))
        cluster.start()
        self.go = cluster.run
        self.go(cluster.wait_ready())
        self.fs = self.go(cluster.client().enter())

    def append(self, numbers):
        for number in numbers:
            self.go(self.fs.upload(line(number), "d/log", append=True))

    def calls(self, name, content):
        """Read a file, and count the calls in the client and in all servers."""
        codes = []
        self.cluster.world.run_until(self.cluster.sleep(2.0), 10.0)  # in which its recipe is stored
        self.assertEqual(self.go(self.fs.read(name)), content)
        with periodic_jobs_held(self.cluster.world.clock):
            sys.setprofile(lambda frame, event, _: codes.append(frame.f_code) if event == "call" else None)
            try:
                self.go(self.fs.read(name))
            finally:
                sys.setprofile(None)
        return sum(is_counted(code.co_filename) for code in codes)

    def ratio(self, content):
        """What reading the log costs, beside a fresh file with its bytes."""
        self.go(self.fs.upload(content, "d/fresh", replace=True))
        return self.calls("d/log", content) / self.calls("d/fresh", content)

    def test_log(self):
        """A log of 100 appends is read for about three times the cost of a fresh file."""
        self.append(range(100))
        self.assertLess(self.ratio(b"".join(map(line, range(100)))), 3.3)

    def test_unmerged(self):
        """The pieces that a former release has left are read in batches.  One append merges them all, even of no bytes,
        and though they are too many for one log entry.
        """
        without_merges = self.patch(merges, "MIN_PIECES", 1000)
        self.append(range(10))
        self.go(self.fs.compose(30 * [Source("d/log")], "d/log", replace=True))
        content = 30 * b"".join(map(line, range(10)))
        self.assertEqual(self.go(self.fs.read("d/log")), content)
        self.assertIn(sum(each.batches for each in self.fs._requests._gets.values()), range(1, 7))
        self.assertLess(self.ratio(content), 45)

        without_merges.restore()
        self.go(self.fs.upload(b"", "d/log", append=True))
        self.assertEqual(self.go(pieces(self.fs, "d/log")), 1)
        self.assertLess(self.ratio(content), 2)

    def test_refused(self):
        """An append whose merge is refused succeeds, leaves no upload open, and the next one does not try again."""
        tries = []

        async def refuse(*arguments, **options):
            tries.append(arguments)
            raise QuotaExceeded("no room")

        async def uploads():
            return [each async for each in self.fs.multipart.list()]

        self.patch(Multipart, "upload_part", refuse)
        self.append(range(12))
        self.assertEqual(self.go(self.fs.read("d/log")), b"".join(map(line, range(12))))
        self.assertEqual((len(tries), self.go(uploads())), (1, []))
