"""Long files that are sent while they are written, on a simulated cluster and without the kernel."""

import errno
import os
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.client import Properties
from dfs.disk.errors import DiskFull
from dfs.mount import early_upload, files, local_copy, pace, sending
from dfs.mount.callers import UNKNOWN
from dfs.mount.fences import FENCE
from dfs.mount.namespace import Namespace
from dfs.mount.test.test_drafts import on_mount
from dfs.mount.test.test_edits import errno_of
from dfs.protocol.values import MIN_CHUNK_SIZE as CHUNK
from dfs.runtime.concurrency import pause
from dfs.test.marks import simulated

FILM = Random(1).randbytes(20 * CHUNK)
BLOCK = CHUNK // 4
BACKLOG = 3 * CHUNK + BLOCK  # the most that may be left for the close


@simulated
class EarlyUploadTests(SynchronousTestCase):
    def setUp(self):
        self.patch(early_upload, "TAIL_BYTES", 100)
        self.patch(early_upload, "MAX_RESENT", 2 * CHUNK)
        self.patch(early_upload, "MIN_BACKLOG", 2 * CHUNK)
        self.patch(early_upload, "MAX_BACKLOG", 2 * CHUNK)
        self.patch(local_copy, "MAX_KEPT", 3 * CHUNK)
        self.patch(files, "MAX_WAITING", 6 * CHUNK)
        self.patch(sending, "MIN_PART_CHUNKS", 1)
        self.patch(files, "MAX_UNSHARED", 1000)
        folder = TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = folder.name

    async def create(self, mount, name="a/film"):
        mount.files.sender.options = sending.WriteOptions(self.folder, None, CHUNK)
        return await mount.create(name)

    async def write(self, mount, handle, offset, data):
        await mount.files.admit_write(handle.file, offset, len(data))
        await mount.write(handle, offset, data)

    async def copy(self, mount, handle, start=0, end=len(FILM)):
        for offset in range(start, end, BLOCK):
            await self.write(mount, handle, offset, FILM[offset : offset + BLOCK])

    async def half_written(self, mount, name="a/film"):
        handle = await self.create(mount, name)
        await self.copy(mount, handle, end=len(FILM) // 2)
        self.assertTrue(handle.file.is_freed)
        return handle

    def local_bytes(self):
        return sum(each.stat().st_blocks * 512 for each in Path(self.folder).iterdir())

    async def names(self):
        return [each.name async for each in self.fs.list("") if each.size]

    async def assert_stored(self, mount, handle, content=FILM, name="a/film"):
        await mount.files.release(handle)
        self.assertTrue(await mount.stored(name) == content)
        self.assertEqual((mount.warnings, os.listdir(self.folder)), ([], []))

    @on_mount
    async def test_size_first(self, mount):
        """A copy with its size set first and writes out of order leaves little for the close and on the local disk.  It
        appears in one step.
        """
        handle = await self.create(mount)
        await mount.files.allocate(handle.file, 0, len(FILM), True, False, UNKNOWN)
        for number in range(len(FILM) // BLOCK):
            offset = (number ^ 1) * BLOCK
            await self.write(mount, handle, offset, FILM[offset : offset + BLOCK])
            self.assertLessEqual(handle.file.unsent, BACKLOG)
            self.assertLessEqual(self.local_bytes(), BACKLOG + 4 * CHUNK)
        self.assertEqual(await self.names(), [])
        await self.assert_stored(mount, handle)
        self.assertEqual([each async for each in self.fs.trash()], [])

    @on_mount
    async def test_freed_front(self, mount):
        """What was freed can be read, changed and cut off.  The upload then follows the writer again."""
        middle = len(FILM) // 2
        handle = await self.half_written(mount)
        self.assertEqual(await mount.files.read(handle, 10, 10), FILM[10:20])
        await self.copy(mount, handle, middle)
        self.assertLessEqual(handle.file.unsent, BACKLOG)
        self.assertTrue(handle.file.is_freed)
        await self.write(mount, handle, 5, b"head")
        await self.write(mount, handle, middle + 5, b"middle")
        changed = FILM[:5] + b"head" + FILM[9 : middle + 5] + b"middle" + FILM[middle + 11 :]
        await self.assert_stored(mount, handle, changed)

        handle = await self.half_written(mount, "a/cut")
        await mount.files.truncate(handle.file, CHUNK + 1, UNKNOWN)
        await self.assert_stored(mount, handle, FILM[: CHUNK + 1], "a/cut")

    @on_mount
    async def test_image(self, mount):
        """An image may be larger than the cluster, and keeps its holes.  ``fallocate`` asks for what fits."""
        handle = await self.create(mount)
        size = 2 * (await mount.files.space.total_and_free(handle.file.inode))[1]
        self.patch(files, "MAX_FILE_SIZE", size)
        self.assertEqual(await errno_of(mount.files.allocate(handle.file, 0, size, True, False, UNKNOWN)), errno.ENOSPC)
        await mount.files.truncate(handle.file, size, UNKNOWN)
        await self.write(mount, handle, size - BLOCK, FILM[:BLOCK])
        await self.copy(mount, handle)
        await mount.files.release(handle)
        reader = await self.fs.open("a/film")
        self.assertEqual(reader.info.holes, size - len(FILM) - BLOCK)
        self.assertTrue(await reader.read(len(FILM) + 1) == FILM + b"\0")

    @on_mount
    async def test_backwards(self, mount):
        """A file that no upload can follow is stored as drafts, so its close has little to do as well."""
        handle = await self.create(mount)
        self.patch(sending, "MIN_PART_CHUNKS", 100)
        for offset in reversed(range(0, len(FILM), BLOCK)):
            await self.write(mount, handle, offset, FILM[offset : offset + BLOCK])
            self.assertLessEqual(handle.file.unsent, files.MAX_WAITING + BLOCK)
        await self.assert_stored(mount, handle)

    @on_mount
    async def test_name_leaves(self, mount):
        """A program loses no freed bytes if its file's folder is renamed, or its file is removed."""
        namespace = Namespace(self.fs, mount.inodes, mount.files)
        root = mount.inodes.root
        folder = await namespace.make(root, "b", 0o40755, (0, 0), {})
        mount.files.sender.options = sending.WriteOptions(self.folder, None, CHUNK)
        inode = mount.inodes.add(folder, "film", 0o100000, Properties(), 1)
        handle = await mount.files.open(inode, os.O_RDWR, is_fresh=True)
        await self.copy(mount, handle, end=len(FILM) // 2)
        await namespace.rename(root, "b", root, "c", True)
        await self.copy(mount, handle, len(FILM) // 2)
        self.assertEqual((await self.names(), handle.file.is_freed), (["c/film"], True))
        await namespace.unlink(folder, "film")
        self.assertTrue(await mount.files.read(handle, 0, len(FILM)) == FILM)
        await mount.files.release(handle)
        self.assertEqual((await self.names(), mount.warnings), ([], []))

    @on_mount
    async def test_removed_after_first_store(self, mount):
        """A long file that is removed while it is open can still be read, although its local copy is gone."""
        handle = await self.half_written(mount)
        await mount.files.sync(handle)
        await self.fs.delete("a/film")
        self.assertTrue(await mount.files.read(handle, 0, len(FILM)) == FILM[: len(FILM) // 2])
        await mount.files.release(handle)

    @on_mount
    async def test_outage(self, mount):
        """While the cluster is away the writes wait.  Then they go on with the same upload."""
        handle = await self.half_written(mount)
        leader = self.cluster.leader()
        leader.kill()
        copying = Deferred.fromCoroutine(self.copy(mount, handle, len(FILM) // 2))
        await pause(self.reactor, 100)
        self.assertFalse(copying.called)
        self.assertTrue(mount.files.is_held_up(2))
        leader.start()
        await copying
        await self.assert_stored(mount, handle)

    @on_mount
    async def test_failed_upload(self, mount):
        """An upload that fails is made again if the copy is whole.  Otherwise every call fails, and the copy does not
        pass for the file.
        """
        handle = await self.create(mount, "a/whole")
        await self.copy(mount, handle, end=2 * CHUNK)
        await handle.file.early.cancel()
        await self.copy(mount, handle, 2 * CHUNK)
        await self.assert_stored(mount, handle, name="a/whole")

        handle = await self.half_written(mount)
        await handle.file.early.cancel()
        for call in (mount.files.sync(handle), mount.write(handle, 0, b"x"), mount.files.read(handle, 0, 1)):
            self.assertEqual(await errno_of(call), errno.EIO)
        self.assertEqual(await errno_of(mount.files.release(handle)), errno.EIO)
        self.assertEqual(await self.names(), ["a/whole"])
        self.assertRegex(*mount.warnings, rf"from offset 0 to \d+ are lost.*\{local_copy.INCOMPLETE}$")

    @on_mount
    async def test_ended_by_the_writer_that_it_woke(self, mount):
        """An upload ends although it has itself resumed the call that ends it."""
        handle = await self.create(mount)
        copy = handle.file.copy
        await mount.write(handle, 0, FILM[:BLOCK])
        early = early_upload.EarlyUpload(self.reactor, copy, "a/film", 0, CHUNK, lambda: None)
        woken = Deferred()

        async def upload(source):
            await pause(self.reactor, 1)
            woken.callback(None)
            await source.next_body()

        early.send_file(upload)
        await woken
        await early.cancel()
        self.assertIsInstance(early.failure, CancelledError)
        await mount.files.release(handle)

    @on_mount
    async def test_lock_during_the_upload(self, mount):
        """An upload that began without a lock commits no byte that was written under one."""
        handle = await self.half_written(mount)
        lost = (await self.fs.upload(b"", "a/holder")).file_id
        await self.fs.delete("a/holder")
        token = FENCE.set(lost)
        await mount.write(handle, len(FILM) // 2, b"late")
        FENCE.reset(token)
        self.assertEqual(await errno_of(mount.files.release(handle)), errno.ESTALE)
        self.assertTrue(await mount.stored("a/film") == FILM[: len(FILM) // 2])

    @on_mount
    async def test_long_recording(self, mount):
        """Freed bytes are stored as a draft after a while, however fast the writer is."""
        self.patch(pace, "MIN_SPEED", 0)
        self.patch(pace, "MAX_AT_RISK", 30)
        handle = await self.half_written(mount)
        for expected in ([], [handle.file]):
            await pause(self.reactor, pace.STORE_AFTER)
            self.assertEqual(mount.files.due(), expected)
        await mount.files.release(handle)

    @on_mount
    async def test_local_disk_fills(self, mount):
        """A write that the local disk cuts short leaves the file as it was, and no copy to be kept."""

        def cut_short(file, pieces, offset):
            file.pwrite([pieces[0][:100]], offset)
            raise DiskFull(file.path, "full", errno.ENOSPC)

        handle = await self.create(mount)
        await mount.files.truncate(handle.file, CHUNK, UNKNOWN)
        full = self.patch(local_copy, "write_sparse", cut_short)
        for offset in (0, CHUNK):
            self.assertEqual(await errno_of(mount.write(handle, offset, FILM[:CHUNK])), errno.ENOSPC)
        full.restore()
        await mount.write(handle, CHUNK + 50, b"x")
        self.assertTrue(await mount.files.read(handle, 0, 2 * CHUNK) == bytes(CHUNK + 50) + b"x")
        await self.assert_stored(mount, handle, bytes(CHUNK + 50) + b"x")

    @on_mount
    async def test_model(self, mount):
        """Whatever interrupts a long run of writes, the file has the bytes that a local one would have."""
        random = Random(1)
        handle = await self.create(mount)
        model = bytearray()
        at = 0
        for _ in range(30):
            for _ in range(random.randrange(12)):
                data = random.randbytes(random.randrange(1, CHUNK))
                await self.write(mount, handle, at, data)
                model += bytes(max(0, at - len(model)))
                model[at : at + len(data)] = data
                at += len(data)
            offset = random.randrange(len(model) + 1)
            length = random.choice((10, 5000, CHUNK))
            match random.choice(("read", "jump", "skip", "back", "truncate", "grow", "punch", "sync", "empty")):
                case "read":
                    self.assertTrue(await mount.files.read(handle, offset, length) == model[offset : offset + length])
                case "jump":
                    at = offset
                case "skip":
                    at += length
                case "back":
                    at = max(0, at - length)
                case "truncate" | "grow" | "empty" as kind:
                    size = {"truncate": offset, "grow": len(model) + 20 * length, "empty": 0}[kind]
                    await mount.files.truncate(handle.file, size, UNKNOWN)
                    model = model[:size].ljust(size, b"\0")
                    at = min(at, size)
                case "punch":
                    await mount.files.allocate(handle.file, offset, offset + length, False, True, UNKNOWN)
                    model[offset : offset + length] = bytes(len(model[offset : offset + length]))
                case "sync":
                    await mount.files.sync(handle)
                    self.assertTrue(await mount.stored("a/film") == model)
        await self.assert_stored(mount, handle, model)
