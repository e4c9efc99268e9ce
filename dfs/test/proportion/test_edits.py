"""An edit costs by its change, however large and however used its file is."""

from random import Random

from dfs.client.download import read
from dfs.client.parts.edits import Edit
from dfs.gateway.test.simulated import GatewayCase
from dfs.metaserver.tables import merges, queries, schema
from dfs.protocol.values import Properties
from dfs.simulation.cluster.inspection import store_of
from dfs.simulation.workload.edited_file import EditedFile
from dfs.test.marks import slow
from dfs.test.proportion import operations, shapes, test_proportion
from dfs.test.proportion.costs import FACTOR, Meter

MIB = 1 << 20
PAGE = 4096
PAGES_PER_MIB = 20  # scattered writes that a used file has had: too few to be merged


@slow
class EditTests(GatewayCase):
    settings = test_proportion.ProportionTests.settings

    def setUp(self):
        super().setUp()
        self.cluster.run(self.fs.folders.set_redundancy("", "1"))
        self.random = Random(1)
        self.store = store_of(self.cluster.leader().program)

    def scatter(self, file, pages):
        for _ in range(pages):
            file.write(self.random.randrange(len(file.content) // PAGE) * PAGE, self.random.randbytes(PAGE))
        self.cluster.run(file.store())

    def used_file(self, size):
        file = self.cluster.run(EditedFile.upload(self.fs, f"box/{size}", self.random.randbytes(size), 4 * MIB))
        self.scatter(file, PAGES_PER_MIB * size // MIB)
        self.cluster.world.run(10.0)
        return file

    def read(self, name):
        return self.cluster.run(self.cluster.run(self.fs.open(name)).read())

    def stored_bytes(self):
        """Of all contents and recipes.  The trash keeps them."""
        return sum(file.size for _, file in schema.FILES.page(self.store, 100_000) if file.count)

    def count_rows(self):
        return len(schema.EXTENTS.page(self.store, 100_000))

    def test_file_ten_times_as_large(self):
        """The same edit in a file ten times as large reads, writes and stores at most twice as much, recipes too."""
        meter = Meter(self)
        costs = []
        for size in (3 * MIB, FACTOR * 3 * MIB):
            file = self.used_file(size)
            rows, stored = self.count_rows(), self.stored_bytes()

            def edit(file=file):
                for _ in range(5):
                    self.scatter(file, 1)
                    self.cluster.world.run(test_proportion.REST)

            cost = meter.measure(edit, with_memory=False)
            costs.append((cost.rows, cost.requests, self.count_rows() - rows, self.stored_bytes() - stored))
        self.assertEqual([small for small, large in zip(*costs, strict=True) if large > 2 * small], [], costs)

    def test_bytes_for_each_byte_changed(self):
        """Scattered pages store at most ten times their bytes, and the pieces of their file stay bounded."""
        file = self.used_file(2 * MIB)
        before = self.stored_bytes()
        for _ in range(75):
            self.scatter(file, 4)
            pieces = queries.list_extents(self.store, file.info.file_id, 0, 1000).extents
            self.assertLessEqual(len(pieces), 2 * (merges.REGION // merges.PIECE_PRICE + 2))
        self.assertLessEqual(self.stored_bytes() - before, 10 * 300 * PAGE)
        self.assertTrue(self.read(file.info.name) == file.content)

    def test_one_entry(self):
        """A small edit is one entry of the log."""
        file = self.used_file(MIB)
        self.scatter(file, 1)  # the next recipes wait for a second now
        self.cluster.world.run(0.3)
        before = queries.head(self.store).index
        self.scatter(file, 3)
        self.assertEqual(queries.head(self.store).index - before, 1)

    def test_reading(self):
        """A used file is read in a few requests for each MiB, and not in one for each piece."""
        file = self.used_file(4 * MIB)
        remote = self.cluster.run(self.fs.open(file.info.name))
        cost = Meter(self).measure(lambda: self.assertTrue(self.cluster.run(remote.read()) == file.content), False)
        self.assertLessEqual(cost.requests, 4 * 4)

    def test_hole(self):
        """A hole of a TiB stores nothing but its recipe, and is read and passed over without a chunk server."""
        size = 1 << 40

        async def source(start, end):
            return b"data"

        holes = [(0, MIB), (MIB + 4, size)]
        before = self.stored_bytes()
        info = self.cluster.run(self.fs.store_edit(Edit("box/image", 0, size, [], source, Properties(), holes=holes)))
        self.cluster.world.run(test_proportion.REST)
        self.assertEqual(info.holes, size - 4)
        self.assertLess(self.stored_bytes() - before, 1000)

        async def look():
            remote = await self.fs.open("box/image")
            self.assertEqual(await remote.read_range(MIB - 2, 8), b"\0\0data\0\0")
            self.assertEqual([await remote.seek_data(at) for at in (0, MIB + 1, MIB + 4)], [MIB, MIB + 1, size])
            self.assertEqual([await remote.seek_hole(at) for at in (0, MIB, size)], [0, MIB + 4, size])
            self.assertEqual([chunk.length async for chunk in self.fs.chunks(info)], [4])
            self.patch(read, "Fetch", None)
            self.assertEqual(await (await self.fs.open("box/image", offset=size - 9)).read_range(size - 9), bytes(9))

        self.cluster.run(look())

    def test_backup(self):
        """A backup has the bytes of a used file with holes."""
        file = self.used_file(MIB)
        file.punch(PAGE, 9 * PAGE)
        file.truncate(2 * MIB)
        self.scatter(file, 1)
        operations.Backup(self, shapes.Flat(self.fs, self.random)).round_after_growth()
        self.assertTrue(self.read(file.info.name.replace("box", "target")) == file.content)
