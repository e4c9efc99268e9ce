"""A stream reads ahead on all disks, one portion on each, and only as far as its reader needs."""

from collections import Counter
from random import Random

from attrs import evolve
from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.client import remote_file
from dfs.client.destination import MemoryDestination
from dfs.client.download import long_read, prefetch
from dfs.client.download.chunk_map import ChunkMap
from dfs.client.download.download import stream_chunks
from dfs.client.download.prefetch import STALL_TIMEOUT
from dfs.client.errors import ChunkUnreadable
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.world.host import World
from dfs.test.marks import simulated

SHARD = 128 << 10
CONTENT = Random(1).randbytes(24 * SHARD - 5)
READ_SECONDS = 0.1  # for one shard


@simulated
class Case(SynchronousTestCase):
    """A file of twelve chunks at 2+2 on four disks.  Shards of 128 KiB stand for long ones.

    :ivar running: the reads in progress, by disk.
    :ivar begun: for each read, those that ran with it.
    """

    settings = ClusterSettings(meta_nodes=1, chunk_servers=4, tick=0.2, chunk_size=2 * SHARD, suspect_after=60.0,
                               dead_after=600.0, heartbeat_interval=1.0, probe_interval=600.0)  # fmt: skip

    def setUp(self):
        self.cluster = cluster = SimulatedCluster(World(1), self.settings)
        cluster.start()
        self.go = cluster.run
        self.clock = cluster.world.clock
        self.go(cluster.wait_ready())
        client = cluster.client()
        self.fs = self.go(client.enter())
        self.go(self.fs.folders.set_redundancy("d", "2+2"))
        self.go(client.upload(CONTENT, "d/file"))
        self.file = self.go(self.fs.open("d/file"))

        for module, name, value in (
            (prefetch, "PORTION_LENGTH", SHARD), (prefetch, "CHUNK_SIZE", SHARD // 2),
            (remote_file, "MAX_WINDOW", SHARD), (remote_file, "MIN_RUN", 2 * SHARD), (long_read, "MIN_RUN", 2 * SHARD),
        ):  # fmt: skip
            self.patch(module, name, value)
        self.running, self.begun, self.got = Counter(), [], bytearray()
        read_into = prefetch.read_into

        async def read_slowly(context, wanted, *others):
            disk = wanted.chunk.stripe.shards[wanted.offset > SHARD // 2].replicas[0].node
            self.running[disk] += 1
            self.begun.append(+self.running)
            try:
                await cluster.sleep(READ_SECONDS)
                await read_into(context, wanted, *others)
            finally:
                self.running[disk] -= 1

        self.patch(prefetch, "read_into", read_slowly)

    async def take(self, data):
        self.got += data

    def seconds_for(self, work):
        began = self.clock.now
        self.go(work)
        self.assertTrue(self.got == CONTENT)
        return self.clock.now - began


class StreamTests(Case):
    def test_all_disks(self):
        """Each of the four disks has a quarter of the data shards, and they are read side by side, one on each."""
        self.assertLess(self.seconds_for(self.file.stream(self.take)), 8 * READ_SECONDS)
        self.assertEqual({count for each in self.begun for count in each.values()}, {1})
        self.assertEqual(max(map(len, self.begun)), 4)

    def test_jump(self):
        """A stream that jumps into a shard reads only a short head before its first bytes.  A whole shard and the part
        of a parallel download are not cut.
        """
        self.patch(prefetch, "HEAD_LENGTH", 1024)
        self.patch(prefetch, "PIECE", 512)
        start = 5 * SHARD + 100
        for offset, end, first_length in (
            (start, len(CONTENT), 1536 - 100), (5 * SHARD, len(CONTENT), SHARD), (start, 7 * SHARD, SHARD - 100),
        ):  # fmt: skip
            self.begun.clear()
            walk = self.file._chunks.walk(offset, end)
            stream = prefetch.Prefetch(self.fs._context, walk, MemoryDestination, 4, None, SHARD, lambda *_: True)
            got = self.go(stream.next()).data
            self.assertEqual(len(got), first_length)
            self.assertLessEqual(len(self.begun), 2)  # the second has only begun
            while (portion := self.go(stream.next())) is not None:
                got += portion.data
            self.assertTrue(got == CONTENT[offset:end])

    def test_fast_disks(self):
        """While each portion comes quickly, the read-ahead stays short although the reader waits."""
        self.patch(prefetch, "FAST_RATE", SHARD / (2 * READ_SECONDS))
        self.patch(prefetch, "SHORT_READ_AHEAD", 2 * SHARD)
        self.seconds_for(self.file.stream(self.take, memory=SHARD, borrow=lambda holds, more: True))
        self.assertEqual(max(map(len, self.begun)), 2)

    def test_slow_reader(self):
        """Once the reader sets the pace, only one portion is read ahead."""
        ahead = []

        async def take(data):
            await self.cluster.sleep(5 * READ_SECONDS)
            await self.take(data)
            ahead.append(len(self.begun) - len(ahead) - 1)

        self.seconds_for(self.file.stream(take))
        self.assertEqual(set(ahead[8:-1]), {1})

    def test_stalled_reader(self):
        """A reader that stalls gives back what it has borrowed, delays nobody, and later gets all bytes."""
        goes_on, held = Deferred(), []

        def borrow(holds, more):
            held.append(holds + more)
            return True

        async def take(data):
            await self.take(data)
            if len(self.got) == 3 * SHARD:
                await goes_on

        streaming = Deferred.fromCoroutine(self.file.stream(take, memory=SHARD, borrow=borrow))
        self.clock.advance(1.0)
        self.assertGreater(held[-1], 6 * SHARD)
        self.assertTrue(self.go(self.file.read_range(5 * SHARD, SHARD)) == CONTENT[5 * SHARD : 6 * SHARD])
        self.clock.advance(STALL_TIMEOUT)
        self.assertEqual(held[-1], 2 * SHARD)

        goes_on.callback(None)
        self.clock.advance(5.0)
        self.successResultOf(streaming)
        self.assertTrue(self.got == CONTENT)

    def test_reader_slows_down(self):
        """Borrowed memory goes back as the read-ahead shrinks, so a reader that stalls later keeps none in vain."""
        held, spare = [], []

        def borrow(holds, more):
            held.append(holds + more)
            return True

        async def take(data):
            await self.take(data)
            await self.cluster.sleep(10 * READ_SECONDS if len(self.got) > 2 * SHARD else 0)
            spare.append(held[-1] - (len(self.begun) - len(spare)) * SHARD)

        self.seconds_for(self.file.stream(take, memory=SHARD, borrow=borrow))
        self.assertLessEqual(max(spare[2:]), 0)

    def test_little_memory(self):
        """In a small container a stream holds only its part of the memory."""
        context = self.fs._context
        small = evolve(context, runtime=evolve(context.runtime, memory=3 * SHARD * prefetch.MEMORY_PART))
        chunks = ChunkMap(small, self.file.info, None).walk(0, len(CONTENT))
        self.seconds_for(stream_chunks(small, chunks, MemoryDestination, lambda got: self.take(got.data), 4))
        self.assertEqual(max(each.total() for each in self.begun), 3)

    def test_cancelled_reader(self):
        """Cancelling ends the reads that run, and those that wait for their turn never begin."""
        streaming = Deferred.fromCoroutine(self.file.stream(self.take))
        self.clock.advance(READ_SECONDS / 2)
        self.assertEqual(self.running.total(), 4)
        streaming.cancel()
        self.clock.advance(0.001)
        self.failureResultOf(streaming, CancelledError)
        self.assertEqual(self.running.total(), 0)
        self.assertLessEqual(len(self.begun), 5)  # the first one may have passed its turn on

    def test_hanging_disk(self):
        """The shards of a hanging disk are decoded from the others, and only the first waits for it."""
        next(iter(self.cluster.chunks.values())).host.disk.freeze()
        self.assertLess(self.seconds_for(self.file.stream(self.take)), 4 * self.fs._context.hedge_after)


class ShortCircuitTests(StreamTests):
    """The same where the client reads the disks itself, with the disk key."""

    settings = evolve(Case.settings, short_circuit=True, encrypted=True)

    def test_no_sockets(self):
        """All bytes come from the files."""
        self.assertEqual(self.go(self.fs.download("d/file", self.take)).short_circuit, len(CONTENT))
        self.assertTrue(self.got == CONTENT)


class OpenFileTests(Case):
    """A program reads an open file in pieces, as the mount does."""

    def setUp(self):
        super().setUp()
        self.file = self.go(self.fs.open("d/file"))
        self.long_reads = self.fs._context.long_reads

    async def read(self, file, length, step=50_000):
        while length > 0 and (piece := await file.read(min(step, length))):
            self.assertTrue(piece == CONTENT[file.tell() - len(piece) : file.tell()])
            length -= len(piece)

    def test_in_order(self):
        """Short and long reads in order use all disks."""
        for step in 50_000, 3 * SHARD:
            self.begun.clear()
            self.file.seek(0)
            self.go(self.read(self.file, len(CONTENT), step))
            self.assertEqual((self.file.tell(), max(map(len, self.begun)), self.long_reads), (len(CONTENT), 4, set()))

    def test_ends(self):
        """A jump, a stall and closing each end the read-ahead."""
        for end in (
            lambda: (self.file.seek(7), self.go(self.read(self.file, 10))),
            lambda: self.clock.advance(STALL_TIMEOUT),
            self.file.close,
        ):
            self.go(self.read(self.file, 4 * SHARD))
            self.assertEqual(len(self.long_reads), 1)
            end()
            self.clock.advance(0.001)
            self.assertEqual((self.long_reads, self.running.total()), (set(), 0))

    def test_one_file_at_a_time(self):
        """A second file is read without the deep read-ahead."""
        self.go(self.read(self.file, 4 * SHARD))
        self.go(self.read(self.go(self.fs.open("d/file")), 4 * SHARD))
        self.assertEqual(self.long_reads, {self.file._long})

    def test_failure(self):
        """A read that fails frees the read-ahead, and the next read goes on at the same place."""
        self.go(self.read(self.file, 4 * SHARD))

        async def fail(*_):
            raise ChunkUnreadable("no disk has it")

        patch = self.patch(prefetch, "read_into", fail)
        self.assertRaises(ChunkUnreadable, self.go, self.read(self.file, len(CONTENT)))
        self.assertEqual(self.long_reads, set())
        patch.restore()
        self.go(self.read(self.file, len(CONTENT)))
        self.assertEqual(self.file.tell(), len(CONTENT))
