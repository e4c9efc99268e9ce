"""A used file is read at no more than three times the cost of a fresh one, also by a user who is no admin."""

from random import Random

from attrs import evolve

from dfs.chunkserver.service import ChunkService
from dfs.gateway.test.simulated import GatewayCase
from dfs.protocol.errors import BadRequest
from dfs.protocol.messages import GetChunks
from dfs.protocol.security.partial_grants import range_of
from dfs.simulation.workload.edited_file import EditedFile
from dfs.test.marks import slow
from dfs.test.proportion import test_proportion
from dfs.test.proportion.costs import Meter
from dfs.test.proportion.test_edits import MIB, PAGE, PAGES_PER_MIB

MAX_RATIO = 3  # of the simulated times
MAX_REQUESTS_PER_MIB = 8  # of a file with 40 pieces in each


async def at_once(file):
    return await file.read()


async def as_stream(file):
    found = bytearray()

    async def write(data):
        found.extend(data)

    await file.stream(write)
    return found


@slow
class ReadingTests(GatewayCase):
    settings = evolve(test_proportion.ProportionTests.settings, chunk_servers=3, dead_after=600.0)

    def setUp(self):
        super().setUp()
        self.random = Random(1)
        self.meter = Meter(self)
        admin = self.cluster.login
        self.cluster.login = self.cluster.run(self.fs.users.add("reader", ["box/:read,list"]))
        self.user = self.cluster.run(self.cluster.client().enter())
        self.cluster.login = admin

    def store(self, scheme, size, pages_per_edit):
        """Store a fresh file, and one that has had scattered writes."""
        self.cluster.run(self.fs.folders.set_redundancy("", scheme))
        self.fresh, self.used = (
            self.cluster.run(EditedFile.upload(self.fs, name, self.random.randbytes(size), 4 * MIB))
            for name in ("box/fresh", "box/used")
        )
        for _ in range(PAGES_PER_MIB * size // MIB // pages_per_edit):
            for _ in range(pages_per_edit):
                self.used.write(self.random.randrange(size // PAGE) * PAGE, self.random.randbytes(PAGE))
            self.cluster.run(self.used.store())
        self.cluster.world.run(10.0)

    def cost(self, read, client, file):
        """Read a whole file.  Returns the simulated seconds that it took, and its requests."""
        clock = self.cluster.world.clock
        times = []

        async def timed():
            times.append(clock.seconds())
            self.assertTrue(await read(await client.open(file.info.name)) == file.content)
            times.append(clock.seconds())

        cost = self.meter.measure(lambda: self.cluster.run(timed()), with_memory=False)
        return times[1] - times[0], cost.requests

    def check(self, read, client):
        for file in self.fresh, self.used:  # so that connections and probes are not counted
            self.cost(read, client, file)
        fresh, _ = self.cost(read, client, self.fresh)
        used, requests = self.cost(read, client, self.used)
        self.assertLessEqual(used / fresh, MAX_RATIO)
        self.assertLessEqual(requests, MAX_REQUESTS_PER_MIB * len(self.used.content) // MIB)

    def test_one_large_edit(self):
        """The pieces of a chunk come in spans, of which several are read at once."""
        self.store("1", 16 * MIB, pages_per_edit=320)
        self.check(at_once, self.fs)
        self.check(at_once, self.user)
        self.check(as_stream, self.user)

    def test_small_edits(self):
        """The pieces of small uploads come in batches."""
        self.store("3", 4 * MIB, pages_per_edit=4)
        self.check(at_once, self.user)

    def test_coded(self):
        """Spans are read from shards, and decoded while any one server is away."""
        self.store("2+1", 4 * MIB, pages_per_edit=20)
        self.check(at_once, self.user)
        for node in self.cluster.chunks.values():
            node.crash()
            self.cluster.world.run(self.settings.suspect_after + 5)
            self.check(at_once, self.user)
            node.start()
            self.cluster.run(self.cluster.wait_ready())

    def test_beside_older_chunk_servers(self):
        """Chunk servers of 0.8.0 refuse further grants, and partial ones in a batch.  Each piece is read alone then."""
        self.store("2+1", MIB, pages_per_edit=4)
        get_opened = ChunkService.get_opened
        refused = set()

        def as_older(service, connection, request, stream):
            is_batch = isinstance(request, GetChunks)
            if any(range_of(each.grant) for each in request.chunks) if is_batch else request.more_grants:
                refused.add(type(request))
                raise BadRequest("the request has unknown fields")
            return get_opened(service, connection, request, stream)

        self.patch(ChunkService, "get_opened", as_older)
        self.cost(at_once, self.user, self.used)
        self.assertEqual(len(refused), 2)
