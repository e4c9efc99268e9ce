"""Multipart uploads, compositions and checksums through the client's API, on a simulated cluster."""

import io
import random

from twisted.internet.defer import Deferred, gatherResults
from twisted.trial.unittest import SynchronousTestCase

from dfs.client import Properties, Source
from dfs.client.parts import multipart
from dfs.kv.interfaces import prefix_end
from dfs.metaserver.apply.files import extents
from dfs.metaserver.tables import merges
from dfs.metaserver.tables.multipart import next_recipe
from dfs.protocol.errors import BadRequest, FileExists, FileNotFound, PreconditionFailed, UploadGone
from dfs.protocol.messages import Done, ExpiryRule, OpenRange, PartRange
from dfs.protocol.values import ETAG, LINK, SPECIAL
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.cluster.inspection import store_of
from dfs.simulation.scenarios.scenario import refused
from dfs.simulation.world.host import World
from dfs.test.marks import slow

LARGE = random.Random(1).randbytes(200_000)


def tagged(etag):
    return Properties().changed({ETAG: etag})


def on_cluster(script):
    """The test gets a client.  Afterwards all files are deleted, and nothing of them may stay in the tables."""

    def test(self):
        self.cluster = cluster = SimulatedCluster(World(1), ClusterSettings(meta_nodes=1))

        def is_empty():
            store = store_of(cluster.leader().program)
            return not any(store.scan(bytes([table]), prefix_end(bytes([table])), 1) for table in b"FUCXYVJpxyz")

        async def run():
            cluster.start()
            await cluster.wait_ready()
            self.client = cluster.client()
            fs = await self.client.enter()
            await script(self, fs)
            for name in await self.client.names():
                await fs.delete(name)
            await cluster.until(is_empty, 60, "empty tables", 1)

        cluster.run(run())

    test.__doc__ = script.__doc__
    test.__module__ = script.__module__  # a mark holds only in that module
    return test


class MultipartTests(SynchronousTestCase):
    def setUp(self):
        self.patch(extents, "MAX_ROWS", 3)
        self.patch(multipart, "PARTS_AT_ONCE", 4)

    @on_cluster
    async def test_life(self, fs):
        """Parts of any size come in any order, again, and from a file that is deleted.  Completing twice gives one
        file, which an abort does not harm, and whose parts can be found."""
        m = fs.multipart
        await fs.upload(LARGE, "source")
        upload = await m.begin("a", Properties(content_type="x/y"))
        last = await m.upload_part(upload, 9, b"end", lambda: tagged("e"))
        stale = await m.upload_part(upload, 1, b"wrong")
        first = await m.upload_part(upload, 1, self.client.put_local(LARGE))
        empty = await m.upload_part(upload, 2, b"")
        copied = await m.copy_part(upload, 5, Source("source", offset=7, length=70_000))
        unused = await m.upload_part(upload, 10, b"unused")
        await fs.delete("source")
        parts = [first, empty, copied, last]
        self.assertEqual([part async for part in m.parts(upload)], [*parts, unused])
        self.assertEqual((last.properties.get(ETAG), await self.client.names()), ("e", []))
        await refused(m.complete(upload, [stale, last]), BadRequest)
        await refused(m.complete(upload, []), BadRequest)
        await refused(m.get("b", upload.upload_id), UploadGone)
        info = await m.complete(upload, parts)
        await refused(m.abort(upload), UploadGone)
        await refused(m.complete(upload, [first]), UploadGone)
        await self.cluster.sleep(8)
        self.assertEqual([await m.complete(upload, parts), (await m.get("a", upload.upload_id)).file], [info, info])
        self.assertEqual((await fs.stat("a")).properties.content_type, "x/y")
        self.assertEqual(await self.client.download("a"), LARGE + LARGE[7:70_007] + b"end")
        await fs.copy("a", "b")
        await fs.upload(b"more", "b", append=True)
        ranges = [(0, 200_000), (200_000, 0), (200_000, 70_000), (270_000, 3), (270_003, 0)]
        for place, each in enumerate(ranges, 1):
            self.assertEqual(await m.part_range(info, place), PartRange(*each, 4, tagged("e") if place == 4 else None))
        self.assertEqual((await m.part_range(await fs.stat("b"), 1)).count, 0)

    @on_cluster
    async def test_conditions_and_races(self, fs):
        """A refusal leaves the upload open; two callers that complete at once get the same file."""
        m = fs.multipart
        old = await fs.upload(b"old", "a")
        upload = await m.begin("a")
        parts = [await m.upload_part(upload, n, b"%d" % n) for n in range(1, 10)]
        await refused(m.complete(upload, parts), FileExists)
        await refused(m.complete(upload, parts, if_version=5), PreconditionFailed)
        parts.append(await m.upload_part(upload, 10, b"stale"))
        await m.upload_part(upload, 10, b"again")
        await refused(m.complete(upload, parts, replace=True), BadRequest)  # leaves a list half filled
        both = [Deferred.fromCoroutine(m.complete(upload, parts[1:9], if_version=old.file_id)) for _ in range(2)]
        self.assertEqual(*await gatherResults(both))
        await refused(fs.delete("a", if_version=old.file_id), PreconditionFailed)
        self.assertEqual(await self.client.download("a"), b"23456789")
        await fs.delete("a", if_version=(await fs.stat("a")).file_id)

    @on_cluster
    async def test_ends(self, fs):
        """Uploads are listed until an abort, a rule or idleness ends them; a part that comes late is refused."""
        m = fs.multipart
        idle, used, aborted, ruled = [await m.begin(name) for name in ("d/a", "d/a", "d/a!", "e/a")]
        self.assertEqual([each async for each in m.list("d/", ("d/a", idle.upload_id))], [used, aborted])
        await m.upload_part(idle, 1, b"x")

        async def late():
            yield LARGE
            await m.abort(aborted)

        await refused(m.upload_part(aborted, 1, late()), UploadGone)
        await fs.folders.set_expiry("e/", [ExpiryRule("e/", 0, 1000)])
        for listed in ([idle, used], [used]):
            await self.cluster.sleep(12)
            part = await m.upload_part(used, 1, b"")
            self.assertEqual([each async for each in m.list()], listed)
        await refused(m.abort(ruled), UploadGone)
        await m.complete(used, [part])
        self.assertEqual(await self.client.download("d/a"), b"")

    @on_cluster
    async def test_many_rows(self, fs):
        """More sources and rows than one entry takes are composed all the same."""
        self.patch(merges, "MIN_PIECES", 100)  # or the appends would merge the rows
        await fs.upload(b"abc", "a", properties=Properties(mode=0o600))
        await fs.compose(["a"] * 9, "b")
        await fs.copy(Source("b", offset=1, length=25), "c")
        self.assertEqual(await self.client.download("c"), (b"abc" * 9)[1:26])
        self.assertEqual((await fs.stat("c")).properties.mode, 0o600)
        await refused(fs.copy(Source("b", offset=28), "d"), BadRequest)
        self.assertEqual([each async for each in fs.multipart.list()], [])
        for name in ("d", "e"):
            await fs.copy("b", name)
        for name, more in (("b", b"1"), ("d", b"2"), ("e", LARGE)):  # only the first can grow in the shared list
            await fs.upload(more, name, append=True)
            self.assertEqual(await self.client.download(name), b"abc" * 9 + more)

    @on_cluster
    async def test_checksums(self, fs):
        """A checksum comes after the last byte, and stays exactly as long as the bytes are the same."""
        for name, stream in (("small", io.BytesIO(b"ab")), ("large", io.BytesIO(LARGE))):
            await fs.upload(stream, name, properties=lambda stream=stream: tagged(str(stream.tell())))
        await refused(fs.upload(LARGE, "bad", properties=lambda: 1 / 0), ZeroDivisionError)
        await refused(fs.stat("bad"), FileNotFound)
        await fs.set_properties("large", Properties(mode=1))
        await fs.copy("small", "copy", properties=tagged("wrong"))
        await fs.copy(Source("small", length=1), "range")
        await fs.compose([Source("small", length=1)] * 2, "composed")
        await fs.upload(b"other", "rewritten", properties=(await fs.stat("small")).properties)
        await fs.upload(b"c", "small", append=True)
        found = {info.name: etag async for info in fs.list() if (etag := info.properties.get(ETAG))}
        self.assertEqual(found, {"large": "200000", "copy": "2"})

    @on_cluster
    async def test_outdated_properties(self, fs):
        """A link that grows becomes a file, and what S3 clients noted of the old bytes is dropped."""
        own = dict.fromkeys((ETAG, LINK, SPECIAL, "md5chksum", "s3cmd-attrs", "mtime", "place"), "1")
        await fs.upload(b"1", "grown", properties=lambda: Properties().changed(own))
        await fs.upload(b"1", "plain", properties=Properties().changed({"mtime": "1"}))
        await fs.copy("grown", "copy")
        await fs.compose(["grown", "plain"], "joined")
        for name in ("grown", "plain"):
            await fs.upload(b"2", name, append=True)
        found = {info.name: {each.key for each in info.properties.own} async for info in fs.list()}
        self.assertEqual(found, {"copy": set(own), "grown": {"place"}, "joined": {"place"}, "plain": {"mtime"}})

    @on_cluster
    async def test_time_of_composed(self, fs):
        """A copy keeps the time of change; other bytes get a new one, or `dfs sync` would miss them."""
        await fs.upload(b"1", "a", properties=Properties(modified_ns=5))
        await fs.copy("a", "copy")
        await fs.compose(["a", "a"], "joined")
        self.assertEqual([info.name async for info in fs.list() if info.properties.modified_ns == 5], ["a", "copy"])

    @on_cluster
    async def test_ranges(self, fs):
        """A range of any file takes one request to metadata, read or streamed; the rest of the file can be read too."""
        await self.client.upload(LARGE, "plain", properties=Properties(mode=1))
        await fs.compose([Source("plain", offset=5), "plain"], "composed")
        await self.cluster.sleep(3)
        asked, pieces, call = [], [], fs._context.caller.call
        fs._context.caller.call = lambda request, **options: asked.append(type(request)) or call(request, **options)

        async def write(*data):
            pieces.extend(data)

        for name, data in (("plain", LARGE), ("composed", LARGE[5:] + LARGE)):
            for offset, length in ((0, 1), (65_530, 70_000), (199_990, 70_000), (131_072, None), (1 << 40, 5), (9, 0)):
                del asked[:], pieces[:]
                file = await fs.open(name, offset=offset, length=length)
                await file.stream(write, offset, length)
                self.assertEqual({b"".join(pieces), await file.read(offset, length)}, {data[offset:][:length]})
                del pieces[:]
                await file.stream_pieces(write, offset, length)
                self.assertEqual(b"".join(pieces), data[offset:][:length])
                self.assertEqual((asked, file.info.properties.mode), ([OpenRange], 1))
                self.assertEqual(await file.read(), data)
            self.assertEqual((await fs.open(name)).info.properties.mode, 1)

    @on_cluster
    async def test_time_of_an_append(self, fs):
        """An append sets the time of change, to the one given or to the present, and keeps the other properties."""
        await fs.upload(b"a", "a", properties=Properties(1, 0o600))
        await fs.upload(b"b", "a", append=True, properties=Properties(2, 0o777))
        self.assertEqual((await fs.stat("a")).properties, Properties(2, 0o600))
        await fs.upload(b"c", "a", append=True)
        info = await fs.stat("a")
        self.assertEqual(info.properties, Properties(info.created_ms * 1_000_000, 0o600))

    @on_cluster
    async def test_chunk_sizes(self, fs):
        """The parts of one upload may have chunks of different sizes."""
        upload, sizes = await fs.multipart.begin("a"), {1: 64 << 10, 2: 128 << 10}
        parts = [await fs.multipart.upload_part(upload, n, LARGE, chunk_size=size) for n, size in sizes.items()]
        await fs.multipart.complete(upload, parts)
        file = await fs.open("a")
        self.assertEqual(await file.read(70_000, 300_000), (LARGE * 2)[70_000:370_000])
        self.assertEqual([each.content.count for each in file._chunks._extents], [4, 2])

    @slow
    @on_cluster
    async def test_recipes(self, fs):
        """A client stores all its recipes before it closes; a repair stores those of a client that died."""
        await fs.upload(b"a", "a")
        names = [f"copy/{number}" for number in range(80)]
        dying, closing = self.cluster.client(), await self.cluster.client().enter()
        await (await dying.enter()).copy("a", "missed")
        dying.host.kill()
        for name in names:
            await closing.copy("a", name)
        await closing.close()
        store = store_of(self.cluster.leader().program)
        self.assertEqual([name for name in ("missed", *names) if next_recipe(store, name) != Done()], ["missed"])
        await fs.check("miss", self.fail, repair=True)
        await self.cluster.until(lambda: next_recipe(store, "missed") == Done(), 5, "the recipe")
