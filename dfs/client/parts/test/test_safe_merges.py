"""A merge never lowers what the bytes of a log survive, and none is begun that cannot succeed."""

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.parts.merges import Merges
from dfs.metaserver.tables.merges import MIN_PIECES
from dfs.protocol.messages import ChunkPage, ExtentPage, ListChunks, ListExtents
from dfs.protocol.redundancy import Scheme
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.world.host import World


class SafeMergeTests(SynchronousTestCase):
    def start(self, **settings):
        self.cluster = cluster = SimulatedCluster(World(1), ClusterSettings(meta_nodes=1, dead_after=600.0, **settings))
        cluster.start()
        self.go = cluster.run
        self.go(cluster.wait_ready())
        self.fs = self.go(cluster.client().enter())
        self.content = b""
        self.tries = 0
        store = Merges._store

        async def counted(merges, plan):
            self.tries += 1
            return await store(merges, plan)

        self.patch(Merges, "_store", counted)

    def append(self, count, length=50, **options):
        for _ in range(count):
            line = b"%*d\n" % (length - 1, len(self.content))
            self.go(self.fs.upload(line, "d/log", append=True, **options))
            self.content += line

    def pieces(self):
        """The first chunk of each piece of the log."""
        ask = self.fs._context.ask
        extents = self.go(ask(ListExtents(self.go(self.fs.stat("d/log")).file_id, 0, 1000), ExtentPage)).extents
        return [self.go(ask(ListChunks(each.content.file_id, 0, 1), ChunkPage)).chunks[0] for each in extents]

    def copies(self):
        return [len(chunk.replicas) for chunk in self.pieces()]

    def wait(self, seconds):
        self.cluster.world.run_until(self.cluster.sleep(seconds), seconds + 10.0)

    def kill(self, nodes):
        for node in nodes:
            node.kill()

    def assert_readable(self):
        self.assertEqual(self.go(self.fs.read("d/log")), self.content)

    def test_disk_away(self):
        """Pieces with three copies stay while two disks work.  Those with two are merged, and later all are."""
        self.start(chunk_servers=3)
        self.append(MIN_PIECES)
        disk = self.cluster.machines()[0][0]
        disk.kill()
        self.wait(3.0)
        self.append(MIN_PIECES + 1)
        self.assertEqual((self.copies(), self.tries), (MIN_PIECES * [3] + [2, 2], 1))

        disk.start()
        self.wait(5.0)
        self.append(1)
        self.assertEqual(self.copies(), [3, 3])
        self.assert_readable()

    def test_disk_fails_meanwhile(self):
        """A merged piece that has got too few copies is dropped."""
        self.start(chunk_servers=3)
        self.append(MIN_PIECES)
        store = Merges._store

        async def late(merges, plan):
            self.cluster.machines()[0][0].kill()
            await self.cluster.sleep(3.0)
            uploads.append(await store(merges, plan))
            return uploads[-1]

        uploads = []
        self.patch(Merges, "_store", late)
        self.append(1)
        self.assertIsNotNone(uploads[0])
        self.assertEqual(self.copies(), MIN_PIECES * [3] + [2])
        self.assert_readable()

    def test_machine_away(self):
        """Pieces on two machines are not replaced by three copies on one."""
        self.start(chunk_servers=6, disks=3)
        self.append(MIN_PIECES)
        self.kill(self.cluster.machines()[0])
        self.wait(3.0)
        self.append(1)
        self.assertEqual((len(self.pieces()), self.tries), (MIN_PIECES + 1, 0))

    def test_more_copies(self):
        """Pieces keep the copies that their writers asked for, though the file was made with fewer."""
        self.start(chunk_servers=3)
        self.append(1, replication=1)
        self.append(2 * MIN_PIECES, replication=3)
        self.assertEqual(set(self.copies()[1:]), {3})
        self.assertGreater(len(self.pieces()), 2)

    def test_unreadable(self):
        """A piece that cannot be read delays no append, and the pieces behind it are merged."""
        self.start(chunk_servers=3)
        self.append(1, replication=1)
        self.append(1, replication=1)
        self.kill({self.cluster.nodes[chunk.replicas[0].node] for chunk in self.pieces()})
        self.wait(3.0)
        began = self.cluster.world.clock.now
        self.append(MIN_PIECES + 1, replication=1)
        self.assertLess(self.cluster.world.clock.now - began, 2.0)
        self.assertEqual((len(self.pieces()), self.tries), (4, 1))

    def test_coded(self):
        """In a coded folder the merged piece is coded, even if small pieces have more copies to spare than it."""
        self.start(chunk_servers=3)
        self.go(self.fs.folders.set_redundancy("d", "2+1"))
        self.append(MIN_PIECES + 1, 20_000)
        self.assertEqual([chunk.stripe and chunk.stripe.scheme for chunk in self.pieces()], [Scheme(2, 1), None])
        self.cluster.machines()[0][0].kill()
        self.assert_readable()

    def test_coded_pieces(self):
        """Coded pieces are read in batches and merged, also under a disk key."""
        self.start(chunk_servers=6, disks=2, encrypted=True)
        self.go(self.fs.folders.set_redundancy("d", "4+2"))
        self.append(MIN_PIECES, 700_000)
        self.assert_readable()
        self.append(1)
        self.assertEqual([chunk.stripe and chunk.stripe.scheme for chunk in self.pieces()], [Scheme(4, 2), None])
        self.kill(self.cluster.machines()[0])
        self.assert_readable()

    def test_quota(self):
        """A log near its quota is still merged, and takes appends until it is full."""
        self.start(chunk_servers=3)
        self.go(self.fs.folders.make("d"))
        self.go(self.fs.folders.set_quota("d", 50 * (MIN_PIECES + 1)))
        self.append(MIN_PIECES + 1)
        self.assertEqual(len(self.pieces()), 2)
        self.assert_readable()
