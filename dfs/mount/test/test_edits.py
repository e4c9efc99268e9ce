"""Edits of a mount's open files, on a simulated cluster and without the kernel."""

import errno
import os
import stat
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from twisted.trial.unittest import SynchronousTestCase

from dfs.client import Properties
from dfs.client.errors import Unavailable
from dfs.client.parts import edits
from dfs.client.s3_formats.s3_metadata import etag_of
from dfs.metaserver.tables import merges, schema
from dfs.mount import files, sending
from dfs.mount.callers import UNKNOWN
from dfs.mount.inodes import Inodes
from dfs.mount.local_copy import RANGES, abandoned
from dfs.mount.names import Name
from dfs.protocol.messages import ExtentPage, ListExtents
from dfs.protocol.values import CHECKSUM, ETAG, MIN_CHUNK_SIZE, chunk_id
from dfs.simulation.cluster import replica_view
from dfs.simulation.cluster.inspection import store_of
from dfs.test.marks import slow
from dfs.test.test_multipart import on_cluster

SIZE = 100_000
OLD = Random(1).randbytes(SIZE)
NEW = Random(2).randbytes(SIZE)


class Mount:
    """The open files of a mount."""

    def __init__(self, case, fs):
        self.fs = fs
        self.folder = case.folder
        self.warnings = []
        runtime = fs._context.runtime
        self.inodes = Inodes(runtime.reactor, "")
        options = sending.WriteOptions(case.folder, None, None)
        self.files = files.Files(fs, runtime.threads, self.inodes, options, self.warnings.append)

    async def open(self, name):
        info = await self.fs.stat(name)
        inode = self.inodes.learn(self.inodes.root, Name(name, stat.S_IFREG, info=info), self.inodes.reactor.seconds())
        return await self.files.open(inode, os.O_RDWR)

    async def create(self, name):
        inode = self.inodes.add(self.inodes.root, name, stat.S_IFREG, Properties(), 1)
        return await self.files.open(inode, os.O_RDWR, is_fresh=True)

    async def write(self, handle, offset, data):
        await self.files.write(handle.for_change(), offset, memoryview(data), UNKNOWN, False)

    async def copy(self, source, offset, target, start, length):
        return await self.files.copy_range(source, offset, target, start, length, UNKNOWN)

    async def stored(self, name):
        return await (await self.fs.open(name)).read()

    async def extents(self, name):
        info = await self.fs.stat(name)
        return (await self.fs._context.ask(ListExtents(info.file_id, 0, 256), ExtentPage)).extents

    async def contents(self, name):
        """The sizes of the contents that a file keeps in the cluster, by their ids."""
        return {each.content.file_id: each.content.size for each in await self.extents(name)}

    def local(self):
        (path,) = Path(self.folder).glob("file." + "?" * 8)
        return path

    def recovered(self, old):
        """The file that a user makes of the local copy and the list of its ranges."""
        copy = self.local().read_bytes()
        content = bytearray(old[: len(copy)].ljust(len(copy), b"?"))
        for line in Path(f"{self.local()}{RANGES}").read_text().splitlines():
            offset, length = map(int, line.split())
            content[offset : offset + length] = copy[offset : offset + length]
        return content


async def lose_chunk(cluster, fs, content, index):
    """Let all replicas of a chunk rot, and a check find that."""
    await cluster.sleep(5)
    name = chunk_id(cluster.cluster_id, content, index).hex()
    for node in cluster.chunks.values():
        for replica in replica_view.stored(node.host.disk, cluster.cluster_id):
            if replica.name.startswith(name):
                replica.rot(node.host.disk, 0)
    await fs.check("", lambda finding: None, deep=True, repair=True)
    await cluster.sleep(5)


async def errno_of(call):
    try:
        await call
    except OSError as error:
        return error.errno
    return 0


class EditTests(SynchronousTestCase):
    def setUp(self):
        self.patch(files, "MAX_UNSHARED", 1000)
        self.patch(sending, "MAX_IN_MEMORY", 5000)
        self.patch(edits, "MAX_SLICE", 5000)
        self.patch(sending, "MAX_SLICE", 5000)
        folder = TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = folder.name

    async def opened(self, fs, properties=None):
        self.first = (await fs.upload(OLD, "file", properties=properties)).file_id
        mount = Mount(self, fs)
        return mount, await mount.open("file")

    @on_cluster
    async def test_fetch_in_an_outage(self, fs):
        """A write that cannot fetch its small file is no append that must be given up."""

        async def away(*_):
            raise Unavailable("away")

        await fs.upload(b"old", "file")
        mount = Mount(self, fs)
        handle = await mount.open("file")
        outage = self.patch(mount.files.sender, "fetch", away)
        with self.assertRaises(Unavailable):
            await mount.write(handle, 0, b"t")
        outage.restore()
        await mount.write(handle, 0, b"O")
        await mount.files.release(handle)
        self.assertEqual((await mount.stored("file"), mount.warnings), (b"Old", []))

    @on_cluster
    async def test_only_the_change(self, fs):
        """An edit fetches nothing and sends only its own bytes.  The ETag and the checksum of the old bytes go."""
        mount, handle = await self.opened(fs, Properties().changed({ETAG: "old", CHECKSUM: "old", "place": "coast"}))
        await mount.write(handle, 5000, b"page")
        self.assertTrue(mount.local().read_bytes() == bytes(5000) + b"page" + bytes(SIZE - 5004))
        self.assertEqual(await mount.files.read(handle, 4998, 8), OLD[4998:5000] + b"page" + OLD[5004:5006])
        await mount.files.sync(handle)
        self.assertEqual(sorted((await mount.contents("file")).values()), [4, SIZE])
        self.assertTrue(await mount.stored("file") == OLD[:5000] + b"page" + OLD[5004:])
        first = await fs.stat("file")
        self.assertEqual([each.key for each in first.properties.own], ["place"])
        await mount.write(handle, 5000, b"PAGE")
        await mount.files.release(handle)
        self.assertNotEqual(etag_of(await fs.stat("file")), etag_of(first))
        self.assertEqual(os.listdir(self.folder), [])

    @on_cluster
    async def test_space_comes_back(self, fs):
        """The first upload is freed once less than half of it is in use, after a truncation too."""
        mount, handle = await self.opened(fs)
        await mount.write(handle, 0, NEW[:40_000])
        await mount.files.sync(handle)
        self.assertIn(self.first, await mount.contents("file"))
        await mount.files.truncate(handle.file, 80_000, UNKNOWN)
        await mount.files.release(handle)
        self.assertEqual(sum((await mount.contents("file")).values()), 80_000)
        self.assertTrue(await mount.stored("file") == NEW[:40_000] + OLD[40_000:80_000])
        store = store_of(self.cluster.leader().program)
        await self.cluster.until(lambda: not schema.FILES.get(store, self.first), 60, "the end of the first upload", 1)

    @slow
    @on_cluster
    async def test_random_changes(self, fs):
        """After any writes, truncations and copies, the file is right, in few pieces, and of at most twice its size."""
        self.patch(files, "MAX_RANGES", 5)
        self.patch(edits, "SWEEPS", SIZE * 10)  # each edit looks for half unused content
        mount, handle = await self.opened(fs)
        model = bytearray(OLD)
        random = Random(3)
        for _ in range(400):
            offset = random.randrange(SIZE)
            length = random.choice([1, 30, 30, 700, 8000])
            act = random.choice([*["write"] * 12, "read", "read", "sync", "sync", "truncate", "copy", "reopen"])
            if act == "write":
                data = random.choice([NEW[:length], bytes(length)])
                await mount.write(handle, offset, data)
                model = model.ljust(offset, b"\0")
                model[offset : offset + length] = data
            elif act == "truncate":
                size = offset + SIZE // 2
                await mount.files.truncate(handle.file, size, UNKNOWN)
                model = model[:size].ljust(size, b"\0")
            elif act == "copy":
                await mount.files.sync(handle)
                self.assertEqual(await mount.copy(handle, 100, handle, offset + 5000, 3000), 3000)
                model = model.ljust(offset + 5000, b"\0")
                model[offset + 5000 : offset + 8000] = model[100:3100]
            elif act == "read":
                self.assertTrue(await mount.files.read(handle, offset, 30_000) == model[offset : offset + 30_000])
            else:
                await mount.files.sync(handle)
                self.assertTrue(await mount.stored("file") == model)
                self.assertLessEqual(len(await mount.extents("file")), 3 * merges.MIN_PIECES)
                self.assertLessEqual(sum((await mount.contents("file")).values()), 2 * len(model))
                if act == "reopen":
                    await mount.files.release(handle)
                    handle = await mount.open("file")
            self.assertLessEqual(len(handle.file.copy.stored) if handle.file.copy else 0, 6)
        await mount.files.release(handle)

    @on_cluster
    async def test_many_ranges(self, fs):
        """Beyond the bound on ranges, a write fetches the shortest gap, however far away that is."""
        self.patch(files, "MAX_RANGES", 4)
        mount, handle = await self.opened(fs)
        for offset in (10, 20, 30, 50_000, 70_000):
            await mount.write(handle, offset, b"x")
        self.assertEqual([each.start for each in handle.file.copy.missing()], [0, 31, 50_001, 70_001])
        await mount.files.release(handle)

    @on_cluster
    async def test_killed_mount(self, fs):
        """Until the store the cluster has the old file.  The local copy and its list give the new one."""
        mount, handle = await self.opened(fs)
        await mount.write(handle, SIZE + 3, b"end")
        await mount.write(handle, 7, bytes(5))
        await mount.files.truncate(handle.file, 90_000, UNKNOWN)
        await mount.write(handle, 95_000, b"again")
        self.assertTrue(await mount.stored("file") == OLD)
        self.assertTrue(mount.recovered(OLD) == OLD[:7] + bytes(5) + OLD[12:90_000] + bytes(5000) + b"again")
        self.assertEqual(abandoned(self.folder), [])
        await mount.files.release(handle)

    @on_cluster
    async def test_two_writers(self, fs):
        """The second writer gets ESTALE, and keeps its whole version in the local copy."""
        mount, handle = await self.opened(fs)
        other = Mount(self, fs)
        winner = await other.open("file")
        await mount.write(handle, 0, b"loser")
        await other.write(winner, 50, b"winner")
        await other.files.release(winner)
        self.assertEqual(await errno_of(mount.files.sync(handle)), errno.ESTALE)
        self.assertTrue(await mount.stored("file") == OLD[:50] + b"winner" + OLD[56:])
        self.assertTrue(mount.local().read_bytes() == b"loser" + OLD[5:])
        self.assertEqual(os.listdir(self.folder), [mount.local().name])
        self.assertIn(f"its bytes are in {mount.local()}", mount.warnings[0])
        self.assertEqual([each async for each in fs.multipart.list()], [])

    @on_cluster
    async def test_copy(self, fs):
        """A copy shares the bytes of its source, also in another bucket.  It outlasts the source's name."""
        mount, source = await self.opened(fs)
        for name, is_shared in (("copy", True), ("bucket/copy", True), ("late", False)):
            target = await mount.create(name)
            self.assertEqual(await mount.copy(source, 0, target, 0, 60_000), 60_000)
            self.assertEqual(await mount.copy(source, 60_000, target, 60_000, SIZE), SIZE - 60_000)
            if not is_shared:
                await fs.delete("file")
            await mount.files.release(target)
            self.assertEqual(list(await mount.contents(name)) == [self.first], is_shared)
            self.assertTrue(await mount.stored(name) == OLD)

    @on_cluster
    async def test_copy_with_other_redundancy(self, fs):
        """The kernel has to copy bytes whose copies a writer has chosen, also from within a file that follows."""
        await fs.upload(OLD, "frail", replication=1)
        await fs.upload(OLD, "sound")
        await fs.compose(["sound", "frail"], "mixed")
        mount = Mount(self, fs)
        for source, offset, target, error in (
            ("frail", 0, "sound", errno.EOPNOTSUPP),
            ("sound", 0, "frail", errno.EOPNOTSUPP),
            ("mixed", SIZE, "sound", errno.EOPNOTSUPP),
            ("mixed", 0, "sound", 0),
        ):
            copying = mount.copy(await mount.open(source), offset, await mount.open(target), 0, SIZE)
            self.assertEqual(await errno_of(copying), error, (source, offset, target))

    @on_cluster
    async def test_mended_in_place(self, fs):
        """A check names the edited file that shows a lost chunk.  Overwritten, the chunk goes with the file's past."""
        content = Random(3).randbytes(6 * MIN_CHUNK_SIZE)
        first = (await fs.upload(content, "file", chunk_size=MIN_CHUNK_SIZE)).file_id
        mount = Mount(self, fs)
        handle = await mount.open("file")
        await mount.write(handle, 0, content[:10])
        await mount.files.sync(handle)
        await lose_chunk(self.cluster, fs, first, 2)

        found = []
        await fs.check("", found.append)
        self.assertEqual([(each.name, each.file_id) for each in found], [("file", (await fs.stat("file")).file_id)])
        for start, end, is_kept in ((1.25, 2.5, True), (2.5, 3.75, False)):
            start, end = int(start * MIN_CHUNK_SIZE), int(end * MIN_CHUNK_SIZE)
            await mount.write(handle, start, content[start:end])
            await mount.files.sync(handle)
            self.assertEqual(first in await mount.contents("file"), is_kept)
        self.assertTrue(await mount.stored("file") == content)

    @on_cluster
    async def test_copy_of_unstored_bytes(self, fs):
        """The kernel has to copy from a file that was changed, here or elsewhere."""
        mount, source = await self.opened(fs)
        target = await mount.create("copy")
        await mount.write(source, 0, b"new")
        self.assertEqual(await errno_of(mount.copy(source, 0, target, 0, SIZE)), errno.EOPNOTSUPP)
        await mount.files.sync(source)
        await fs.upload(NEW, "file", replace=True)
        self.assertEqual(await errno_of(mount.copy(source, 0, target, 0, SIZE)), errno.EOPNOTSUPP)
        await mount.files.release(target)

    @on_cluster
    async def test_copy_beyond_a_quota(self, fs):
        """A copy that does not fit fails at once, as a write does."""
        mount, source = await self.opened(fs)
        await fs.folders.set_quota("bucket", SIZE - 1)
        target = await mount.create("bucket/copy")
        self.assertEqual(await errno_of(mount.copy(source, 0, target, 0, SIZE)), errno.EDQUOT)
        await mount.files.release(target)

    @on_cluster
    async def test_removed_file(self, fs):
        """A file that is changed after its removal can be read when the cluster has let go of it."""
        mount, handle = await self.opened(fs)
        handle.file.inode.dentry.is_removed = True
        await mount.write(handle, 0, b"new")
        await fs.delete("file")
        self.assertTrue(await mount.files.read(handle, 0, SIZE) == b"new" + OLD[3:])
        await mount.files.release(handle)
