"""Long files in coded folders get large chunks, and are read in bounded memory also while disks are away."""

import io
from random import Random

from attrs import evolve
from twisted.internet.defer import Deferred, gatherResults
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.jobs import recode
from dfs.client.context.context import LONG_STREAMS
from dfs.client.destination import FileDestination
from dfs.client.download import download, shards
from dfs.client.download.receive import ChunkSink
from dfs.client.errors import ChunkUnreadable, LocalFileError
from dfs.client.sync import cluster as to_cluster
from dfs.client.sync.compare import Change, Entry
from dfs.client.sync.options import TransferOptions
from dfs.client.upload.begin import coded_chunk_size
from dfs.client.upload.sources import from_iterator
from dfs.codec import erasure
from dfs.metaserver.tables import schema
from dfs.protocol.values import CHUNK_SIZE, PIECE
from dfs.runtime.budget import Budget
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.cluster.inspection import store_of
from dfs.simulation.world.host import World
from dfs.test.marks import simulated

KIB, MIB = 1 << 10, 1 << 20
DATA = Random(1).randbytes(9 * MIB + 70_001)
SHORT = 128 * KIB  # the usual chunk size of the streams here


def rows(cluster, *tables):
    store = store_of(cluster.leader().program)
    return sum(len(each.scan(store, 10_000)) for each in tables)


@simulated
class Case(SynchronousTestCase):
    settings = ClusterSettings(meta_nodes=1, chunk_servers=6, tick=0.2, large_chunk=8 * MIB, suspect_after=10.0,
                               dead_after=600.0, heartbeat_interval=1.0, probe_interval=600.0)  # fmt: skip

    def start(self, **changes):
        self.cluster = cluster = SimulatedCluster(World(1), evolve(self.settings, **changes))
        cluster.start()
        self.go = cluster.run
        self.go(cluster.wait_ready())
        self.client = cluster.client()
        self.fs = self.go(self.client.enter())
        self.go(self.fs.folders.set_redundancy("d", "4+2"))

    def stored(self, source, name, content, **options):
        """The chunk size that the file gets."""
        self.go(self.fs.upload(source, name, **options))
        self.assertTrue(self.go(self.client.download(name)) == content)
        return self.go(self.fs.stat(name)).chunk_size


async def trickle(content, last=None):
    """:param last: is waited for before the end."""
    for at in range(0, len(content), 50_000):
        yield content[at : at + 50_000]
    if last is not None:
        await last


class ChoiceTests(Case):
    def test_medium_files(self):
        """Only a file of a few large chunks gets shorter ones, and none gets less than 16 MiB for that."""
        cases = {  # the advised size and the file's length: the chunk size, all in MiB
            (32, 32): 32,
            (32, 33): 16,
            (32, 255): 16,
            (32, 256): 32,
            (33, 34): 16.5,
            (16, 64): 16,
            (0, 64): 0,
        }
        for (large, length), expected in cases.items():
            self.assertEqual(coded_chunk_size(large * MIB, length * MIB) / MIB, expected)

    def test_paths_and_streams(self):
        """A long file gets the advised size, whether or not its length is known, and no upload is left behind."""
        self.start()
        self.assertEqual(self.stored(self.client.put_local(DATA), "d/path", DATA), 8 * MIB)
        self.assertEqual(self.stored(io.BytesIO(DATA), "d/stream", DATA), 8 * MIB)
        self.assertEqual(self.go(self.fs.stat("d/path")).digest, self.go(self.fs.stat("d/stream")).digest)
        self.assertEqual(rows(self.cluster, schema.UPLOADS), 0)

    def test_where_it_begins(self):
        """A stream grows only if a byte follows its first chunk, in a coded folder, where nobody chose a size."""
        self.start(large_chunk=4 * SHORT)
        cases = [
            ("d/", SHORT, {}, SHORT),
            ("d/", SHORT + 1, {}, 4 * SHORT),
            ("d/", 9 * SHORT, {}, 4 * SHORT),
            ("d/", 3 * SHORT, {"chunk_size": SHORT}, SHORT),
            ("d/", 3 * SHORT, {"replication": 3}, SHORT),
            ("copies/", 3 * SHORT, {}, SHORT),
        ]
        for number, (folder, length, options, expected) in enumerate(cases):
            source = from_iterator(trickle(DATA[:length]), SHORT)
            self.assertEqual(self.stored(source, f"{folder}{number}", DATA[:length], **options), expected, number)

    def test_many_streams(self):
        """Only a few open streams of a client gather large chunks, and their places come back."""
        self.start(large_chunk=4 * SHORT)
        ends, content = [Deferred() for _ in range(LONG_STREAMS + 2)], DATA[: 2 * SHORT]
        sources = [from_iterator(trickle(content, end), SHORT) for end in ends]
        uploads = [Deferred.fromCoroutine(self.fs.upload(each, f"d/{at}")) for at, each in enumerate(sources)]
        self.cluster.world.run(1.0)
        self.assertEqual(sorted(each.chunk_size for each in sources), [SHORT] * 2 + [4 * SHORT] * LONG_STREAMS)
        for end in ends:
            end.callback(None)
        self.cluster.world.run_until(gatherResults(uploads))
        self.assertEqual(self.stored(from_iterator(trickle(content), SHORT), "d/later", content), 4 * SHORT)

    def advice(self):
        return self.go(self.fs.folders.redundancy("d")).large_chunk

    def test_whole_blocks(self):
        """Each shard of a large chunk has a whole number of MiB."""
        self.start()
        self.go(self.fs.folders.set_redundancy("d", "3+2"))
        self.assertEqual(self.advice(), 9 * MIB)

    def test_full_disk(self):
        """On disks with little room files get the usual chunks, which fit to the end."""
        self.start()
        self.assertEqual(self.advice(), 8 * MIB)
        self.start(capacity=256 * MIB)
        self.assertEqual(self.stored(self.client.put_local(DATA), "d/path", DATA), CHUNK_SIZE)


def refuse(*_):
    raise LocalFileError("the disk is full")


class ReadTests(Case):
    """One chunk with shards of 512 KiB."""

    content = DATA[: 2 * MIB - 3]

    def setUp(self):
        self.start(chunk_size=2 * MIB)
        self.go(self.client.upload(self.content, "d/file"))
        self.file, self.received = self.go(self.fs.open("d/file")), []
        receive = ChunkSink.block_received
        self.patch(ChunkSink, "block_received", lambda *given: (self.received.append(given[1].length), receive(*given)))

    def holder(self, position):
        return self.cluster.chunks[self.file.state[2].stripe.shards[position].replicas[0].node]

    def read(self, offset, length):
        """The bytes that came from the servers for this range."""
        self.received.clear()
        self.assertTrue(self.go(self.file.read_range(offset, length)) == self.content[offset : offset + length])
        return sum(self.received)

    def test_range_of_a_lost_shard(self):
        """64 KiB cost as much of four shards, also with a second disk away.  Other shards are read as ever."""
        for position in (1, 2):
            self.holder(position).kill()
            self.assertEqual(self.read(512 * KIB + PIECE, PIECE), 4 * PIECE)
            self.assertEqual(self.read(PIECE, PIECE), PIECE)
        self.patch(shards, "DECODE_WINDOW", 3 * PIECE)
        for offset, length in ((512 * KIB - 5, 10), (MIB - 1, 2), (512 * KIB, 512 * KIB), (1, 2 * MIB - 4)):
            self.read(offset, length)
        self.holder(3).kill()
        self.assertRaises(ChunkUnreadable, self.read, MIB, 1)
        self.assertEqual(self.fs._context.decoding_memory._free, self.fs._context.decoding_memory.size)

    def test_end_of_a_lost_shard(self):
        """The padding of the last shard is decoded and dropped."""
        self.holder(3).kill()
        self.read(len(self.content) - 10, 100)
        self.read(3 * 512 * KIB, MIB)

    def test_hanging_disk(self):
        """The first range waits for a silent server, and the next one does not."""
        self.holder(0).host.disk.freeze()
        clock, hedge = self.cluster.world.clock, self.fs._context.hedge_after
        for least, most in ((hedge, 2 * hedge), (0.0, hedge)):
            began = clock.now
            self.read(PIECE, PIECE)
            self.assertTrue(least <= clock.now - began < most, clock.now - began)

    def test_wrong_decoder(self):
        """A range that was decoded wrongly is not served."""
        inverted = erasure._inverted
        self.patch(erasure, "_inverted", lambda positions: inverted(positions)[::-1])
        self.holder(1).kill()
        self.assertRaises(ChunkUnreadable, self.read, 512 * KIB, PIECE)

    def test_wrong_slice(self):
        """A whole slice that was decoded is compared with the SHA-256 of its shard."""
        recover = erasure.recover
        self.patch(erasure, "recover", lambda found, position: recover(found, 0))
        self.holder(1).kill()
        self.assertRaises(ChunkUnreadable, self.read, 512 * KIB, 512 * KIB)

    def test_full_local_disk(self):
        """A download that cannot write a coded chunk says so."""
        self.client.host.disk.make_folders("/out")
        self.patch(FileDestination, "write", refuse)
        self.assertRaises(LocalFileError, self.go, self.fs.download("d/file", "/out/file"))

    def test_stream_within_memory(self):
        """A stream never holds more than it may.  It reads whole shards if one fits, so that each is hashed."""
        portions = {2 * MIB: len(self.content), 1200 * KIB: MIB, 600 * KIB: 512 * KIB, PIECE: PIECE}
        for memory, portion in portions.items():
            written, ahead = [], []
            self.received.clear()

            async def write(piece, written=written, ahead=ahead):
                await self.cluster.sleep(0.05)
                ahead.append(sum(self.received) - sum(map(len, written)))
                written.append(piece)

            self.go(self.file.stream(write, memory=memory))
            self.assertTrue(b"".join(written) == self.content)
            self.assertEqual(len(written[0]), portion)
            self.assertLessEqual(max(ahead), memory)


class MemoryTests(Case):
    """Chunks of SHORT bytes stand for large ones."""

    content = DATA[: 6 * SHORT]

    def setUp(self):
        self.start(chunk_size=SHORT)
        self.go(self.client.upload(self.content, "d/file"))

    def count_calls(self, owner, name):
        """For each call of the coroutine function, how many were under way with it."""
        original, running, counts = getattr(owner, name), [], []

        async def counted(*given):
            running.append(None)
            counts.append(len(running))
            result = await original(*given)
            running.pop()
            return result

        self.patch(owner, name, counted)
        return counts

    def test_download(self):
        """A download into a file holds a bounded number of coded bytes, however many chunks it may fetch at once."""
        self.patch(download, "CODED_MEMORY", 2 * SHORT)
        counts = self.count_calls(download, "read_into")
        self.client.host.disk.make_folders("/out")
        self.go(self.fs.download("d/file", "/out/file", parallel=6))
        self.assertEqual((len(counts), max(counts)), (6, 2))

    def test_mirror(self):
        """Only a few files with large chunks are copied to another cluster at once, and they keep their digests."""
        self.patch(to_cluster, "LARGE_CHUNK_SIZE", SHORT // 2)
        self.patch(to_cluster, "LARGE_CHUNKS", 2 * SHORT)
        counts, ended = self.count_calls(to_cluster.ToCluster, "_copy_now"), []

        async def changes():
            for name in "abcd":
                yield Change("copy", name, Entry(len(self.content), info=await self.fs.stat(f"d/{name}")))

        for name in "abcd":
            self.go(self.client.upload(self.content, f"d/{name}"))
        route = to_cluster.ToCluster(self.fs, TransferOptions(), self.client.host.runtime, "d/", self.fs, "e/")
        self.go(route.transfer(changes(), ended.append, lambda _: None))
        self.assertEqual(([each.error for each in ended], max(counts)), ([None] * 4, 2))
        self.assertEqual(self.go(self.fs.stat("e/d")).digest, self.go(self.fs.stat("d/file")).digest)


class RepairTests(Case):
    def test_shared_memory(self):
        """The servers of a process rebuild only as many chunks at once as their common budget allows."""
        self.start(chunk_servers=7, chunk_size=4 * MIB, suspect_after=2.5, dead_after=4.0)
        self.go(self.client.upload(DATA, "d/file"))
        budget, reading, counts = Budget(6 * MIB), set(), []
        clock = self.client.host.reactor  # simulated hosts have different ones
        for _, server in self.cluster.chunk_servers():
            self.patch(server.runtime.budget, "claim", lambda _, *asked: budget.claim(clock, *asked))
        enough = recode.Recoding._enough

        async def slowly(job, sources):
            reading.add(job)
            counts.append(len(reading))
            await self.cluster.sleep(1.0)
            reading.remove(job)
            return await enough(job, sources)

        self.patch(recode.Recoding, "_enough", slowly)
        self.cluster.chunks["chunk-1"].kill()
        self.go(self.cluster.until(lambda: len(counts) >= 2, 60.0, "two repairs"))
        self.assertEqual(max(counts), 1)
