"""Edits where not all is well, on a simulated cluster."""

from contextlib import closing
from random import Random

from twisted.trial.unittest import SynchronousTestCase

from dfs.client import Source
from dfs.client.download.download import partial_path
from dfs.client.errors import ChunkUnreadable
from dfs.client.parts import edits
from dfs.client.parts.edits import Edit, Shared
from dfs.client.parts.recipes import RecipeQueue
from dfs.client.upload_route import upload_any
from dfs.metaserver.cluster.feature_level import FeatureLevel
from dfs.metaserver.tables import queries
from dfs.protocol.errors import BadRequest, ClusterFull, PreconditionFailed, Unavailable, UnknownRequest
from dfs.protocol.values import Properties
from dfs.simulation.cluster.disk_view import write_file
from dfs.simulation.cluster.inspection import store_of
from dfs.simulation.scenarios.scenario import refused
from dfs.simulation.workload.edited_file import EditedFile
from dfs.test.marks import slow
from dfs.test.test_multipart import on_cluster

OLD = Random(1).randbytes(50_000)


async def new_bytes(start, end):
    if end > 40_000:
        raise ChunkUnreadable("the rest of the file is lost")
    return b"n" * (end - start)


class EditTests(SynchronousTestCase):
    @on_cluster
    async def test_older_cluster(self, fs):
        """While a metadata server is of the previous release, an edit is made of whole parts, and holes are zeros."""

        async def refuse(*_):
            raise UnknownRequest("a member is older")

        file = await EditedFile.upload(fs, "file", OLD)
        self.patch(FeatureLevel, "require", refuse)
        file.write(10, b"new")
        file.truncate(60_000)
        self.assertEqual((await file.store()).holes, 0)
        self.assertTrue(await self.client.download("file") == file.content)

    @on_cluster
    async def test_download(self, fs):
        """A download checks the digest of a few pieces with holes, and accepts that of a tree."""
        file = await EditedFile.upload(fs, "file", Random(1).randbytes(1 << 20))
        for count in (1, 12):
            for number in range(count):
                file.punch(1000 + number * 9000, 100)
            self.assertEqual((await file.store()).holes, count * 100)
            self.assertTrue(await self.client.download("file") == file.content)

    @on_cluster
    async def test_resumed_download(self, fs):
        """A download trusts no byte of an earlier try, not even within a hole."""
        file = await EditedFile.upload(fs, "file", OLD)
        file.punch(1000, 5000)
        info = await file.store()
        disk = fs._context.disk
        write_file(disk, partial_path("/out/file", info.file_id), OLD)
        await fs.download("file", "/out/file")
        with closing(disk.open("/out/file", writable=False)) as out:
            self.assertTrue(out.pread(len(OLD), 0) == file.content)

    @on_cluster
    async def test_unreadable_rest(self, fs):
        """An edit that would store the rest of a content again goes on without that, if it cannot be read."""
        info = (await EditedFile.upload(fs, "file", OLD)).info
        rest = [Shared(40_000, 50_000, info, 40_000)]

        await fs.store_edit(Edit("file", info.file_id, 50_000, rest, new_bytes, Properties()))
        self.assertTrue(await self.client.download("file") == b"n" * 40_000 + OLD[40_000:])

    @on_cluster
    async def test_no_space_for_rest(self, fs):
        """It also goes on without that if the disks have space only for the change."""

        async def upload(requests, source, options):
            if len(source) > 40_000:
                raise ClusterFull("the disks are full")
            return await upload_any(requests, source, options)

        file = await EditedFile.upload(fs, "file", OLD)
        self.patch(edits, "upload_any", upload)
        file.write(0, b"n" * 40_000)
        await file.store()
        self.assertTrue(await self.client.download("file") == file.content)

    @on_cluster
    async def test_refusals(self, fs):
        """An edit of a former version is refused, and so are ranges that overlap."""
        file = await EditedFile.upload(fs, "file", OLD)
        whole = [Shared(0, 50_000, file.info, 0)]
        edit = Edit("file", file.info.file_id, 50_000, whole, new_bytes, Properties(), holes=[(5, 6)])
        await refused(fs.store_edit(edit), BadRequest)
        await fs.upload(b"other", "file", replace=True)
        file.write(0, b"late")
        await refused(file.store(), PreconditionFailed)

    @on_cluster
    async def test_replaced_at_once(self, fs):
        """An edit that was stored is not reported as refused, even if its version has ended before it is looked up."""

        async def replace(*_):
            await fs.upload(b"other", "file", replace=True)
            store = store_of(self.cluster.leader().program)
            await self.cluster.until(lambda: not queries.head(store).waiting, 60, "an empty trash")

        file = await EditedFile.upload(fs, "file", OLD)
        self.patch(RecipeQueue, "add", replace)
        file.write(0, b"new")
        self.assertIn("was stored", (await refused(file.store(), Unavailable)).message)

    @slow
    @on_cluster
    async def test_long_flat_list(self, fs):
        """The first edit of a file that an earlier release has left in many pieces makes a tree of it, in steps."""
        await fs.upload(OLD, "source")
        await fs.compose([Source("source", offset=1, length=30_000)] * 20, "some")
        file = EditedFile(fs, await fs.compose(["some"] * 15, "file"), OLD[1:30_001] * 300)
        for start in (4_000_000, 10):
            file.write(start, b"new")
            await file.store()
            self.assertTrue(await (await fs.open("file")).read() == file.content)
