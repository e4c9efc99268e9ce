"""Sparse files on a mount, on a simulated cluster and without the kernel."""

import errno
from random import Random
from tempfile import TemporaryDirectory

from twisted.trial.unittest import SynchronousTestCase

from dfs.mount import files
from dfs.mount.callers import UNKNOWN
from dfs.mount.test.test_edits import NEW, OLD, SIZE, Mount, errno_of
from dfs.runtime.concurrency import pause
from dfs.test.marks import simulated
from dfs.test.test_multipart import on_cluster

BLOCK = 4096
TIB = 1 << 40


@simulated
class HoleTests(SynchronousTestCase):
    def setUp(self):
        folder = TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = folder.name

    async def data(self, mount, handle):
        """The start and the end of each range that ``lseek`` reports as data."""
        found = []
        end = 0
        while await errno_of(mount.files.seek(handle, end, False)) != errno.ENXIO:
            start = await mount.files.seek(handle, end, False)
            end = await mount.files.seek(handle, start, True)
            found.append((start, end))
        return found

    async def sent(self, mount, name):
        """The bytes of the contents that a file shows."""
        return sum(size for content, size in (await mount.contents(name)).items() if content)

    @on_cluster
    async def test_image(self, fs):
        """An image of 1 TiB stores only what is written.  It has the same holes before and after each store."""
        mount = Mount(self, fs)
        handle = await mount.create("image")
        await mount.files.truncate(handle.file, TIB, UNKNOWN)
        await mount.files.sync(handle)
        self.assertEqual((await self.data(mount, handle), await self.sent(mount, "image")), ([], 0))

        await mount.write(handle, TIB // 2 + 5, NEW[:20_000])
        await mount.files.allocate(handle.file, TIB // 2 + 100, TIB // 2 + 3 * BLOCK + 1, False, True, UNKNOWN)
        await mount.write(handle, 2 * TIB, b"end")
        middle = [(TIB // 2 + start * BLOCK, TIB // 2 + end * BLOCK) for start, end in ((0, 1), (3, 5))]
        stored = 20_000 - (3 * BLOCK + 1 - 100) + 3
        for _ in range(2):
            self.assertEqual(await self.data(mount, handle), [*middle, (2 * TIB, 2 * TIB + 3)])
            self.assertEqual(handle.file.inode.size - mount.files.hole_bytes(handle.file.inode), stored)
            await mount.files.release(handle)
            handle = await mount.open("image")
        self.assertEqual(await self.sent(mount, "image"), stored)
        await mount.files.empty(handle.file)
        self.assertEqual(mount.files.hole_bytes(handle.file.inode), 0)
        await mount.files.release(handle)

    @on_cluster
    async def test_removed_image(self, fs):
        """A removed file is fetched when it changes, but not its holes."""
        mount = Mount(self, fs)
        handle = await mount.create("image")
        await mount.write(handle, TIB, b"end")
        await mount.files.release(handle)
        handle = await mount.open("image")
        handle.file.inode.dentry.is_removed = True
        await mount.write(handle, 0, b"new")
        await fs.delete("image")
        self.assertEqual(await mount.files.read(handle, TIB - 1, 9), b"\0end")
        await pause(mount.inodes.reactor, 10)
        self.assertEqual(await mount.files.seek(handle, TIB, False), TIB)
        await mount.files.release(handle)

    @on_cluster
    async def test_killed_mount(self, fs):
        """The local copy and its list give the file with its holes."""
        self.patch(files, "MAX_UNSHARED", 1000)
        await fs.upload(OLD, "file")
        mount = Mount(self, fs)
        handle = await mount.open("file")
        await mount.files.allocate(handle.file, 10, 9000, False, True, UNKNOWN)
        await mount.files.allocate(handle.file, SIZE, SIZE + 9000, True, False, UNKNOWN)
        self.assertTrue(mount.recovered(OLD) == OLD[:10] + bytes(8990) + OLD[9000:] + bytes(9000))
        await mount.files.release(handle)

    @on_cluster
    async def test_crowded(self, fs):
        """A file whose many ranges are all long is to be stored, so that none of them is sent."""
        self.patch(files, "MAX_RANGES", 3)
        mount = Mount(self, fs)
        for name, step, expected in (("near", 2 * BLOCK, False), ("far", 1 << 30, True)):
            handle = await mount.create(name)
            for number in range(1, 4):
                await mount.write(handle, number * step, b"x")
            self.assertEqual(mount.files.is_crowded(handle.file), expected)
            await mount.files.release(handle)

    @on_cluster
    async def test_random_changes(self, fs):
        """After any changes the file is right, and no byte that is not zero lies in a reported hole."""
        self.patch(files, "MAX_UNSHARED", 1000)
        self.patch(files, "MAX_RANGES", 8)
        mount = Mount(self, fs)
        handle = await mount.create("file")
        model = bytearray()
        random = Random(1)
        for _ in range(200):
            start = random.randrange(SIZE)
            end = start + random.choice([30, 5000, 20_000])
            act = random.choice(["write", "write", "punch", "clear", "truncate", "copy", "sync", "reopen"])
            if act == "write":
                await mount.write(handle, start, NEW[: end - start])
                model = model.ljust(start, b"\0")
                model[start:end] = NEW[: end - start]
            elif act in ("punch", "clear"):
                await mount.files.allocate(handle.file, start, end, act == "clear", True, UNKNOWN)
                model = model.ljust(end if act == "clear" else 0, b"\0")
                model[start:end] = bytes(len(model[start:end]))
            elif act == "truncate":
                await mount.files.truncate(handle.file, end, UNKNOWN)
                model = model[:end].ljust(end, b"\0")
            elif act == "copy" and len(model) > 30_000:
                await mount.files.sync(handle)
                await mount.copy(handle, 0, handle, start + 30_000, 30_000)
                model = model.ljust(start + 30_000, b"\0")
                model[start + 30_000 : start + 60_000] = model[:30_000]
            else:
                await mount.files.sync(handle)
                self.assertTrue(await mount.stored("file") == model)
                if act == "reopen":
                    await mount.files.release(handle)
                    handle = await mount.open("file")

            found = bytearray(len(model))
            for first, last in await self.data(mount, handle):
                found[first:last] = await mount.files.read(handle, first, last - first)
            self.assertTrue(found == model, act)
            self.assertLessEqual(mount.files.hole_bytes(handle.file.inode), model.count(0))
        await mount.files.release(handle)
