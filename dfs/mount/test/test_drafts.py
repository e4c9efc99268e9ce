"""Files that stay open on a mount, on a simulated cluster and without the kernel."""

import errno
import os
from tempfile import TemporaryDirectory

from twisted.internet.defer import Deferred, fail
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.errors import Forbidden
from dfs.client.parts import edits
from dfs.client.watch import events_of
from dfs.metaserver.background import housekeeping
from dfs.metaserver.cluster.feature_level import FeatureLevel
from dfs.metaserver.database import Database
from dfs.metaserver.tables import queries, schema
from dfs.mount import files, pace, sending
from dfs.mount.callers import UNKNOWN
from dfs.mount.namespace import Namespace
from dfs.mount.test.test_edits import NEW, OLD, Mount, errno_of
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.messages import CloseDraft, HistorySettings, SetHistory
from dfs.protocol.values import MIN_CHUNK_SIZE
from dfs.runtime.concurrency import pause
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.cluster.inspection import store_of
from dfs.simulation.world.host import World
from dfs.test.marks import simulated

MIB = 1 << 20


class PaceTests(SynchronousTestCase):
    def due_at(self, writes):
        """The first second at which a file is stored, if ``writes`` gives the range that is written in each."""
        file = pace.Pace(0.0)
        for second in range(100):
            file.wrote(*writes(second))
            if file.is_due(second):
                return second
        return None

    def test_due(self):
        """Only a file that is written from start to end at speed waits for its close."""
        fast = 2 * MIB
        for name, writes, expected in (
            ("a copy", lambda at: (at * fast, (at + 1) * fast), None),
            ("a slow log", lambda at: (at * 100, (at + 1) * 100), 20),
            ("a copy that stalls", lambda at: (min(at, 30) * fast, min(at + 1, 30) * fast), 40),
            ("appends to a file that is stored", lambda at: ((at + 1) * fast, (at + 2) * fast), 20),
            ("a busy database", lambda at: (0, 5 * fast), 20),
            ("far jumps in an image", lambda at: (at << 30, (at << 30) + 4096), 20),
        ):
            self.assertEqual(self.due_at(writes), expected, name)


def on_mount(script):
    """The test gets a mount of a cluster that has a trash, and a feed in ``a/``."""

    def test(self):
        self.cluster = cluster = SimulatedCluster(World(1), ClusterSettings(meta_nodes=1, keep_deleted=86_400.0))

        async def run():
            cluster.start()
            await cluster.wait_ready()
            self.fs = fs = await cluster.client().enter()
            self.reactor = fs._context.runtime.reactor
            await fs.upload(b"", "a/")
            await fs._context.mutate(
                lambda each: SetHistory(each, "a/", HistorySettings(feed=True), HistorySettings()), object
            )
            self.began = (await fs.history.changes("a/")).position
            await script(self, Mount(self, fs))

        cluster.run(run(), 1000.0)

    test.__doc__ = script.__doc__
    return test


@simulated
class DraftTests(SynchronousTestCase):
    def setUp(self):
        self.patch(files, "MAX_UNSHARED", 1000)
        self.patch(sending, "MAX_IN_MEMORY", 5000)
        self.patch(edits, "MAX_MEDIUM", 5000)
        folder = TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = folder.name

    async def events(self):
        """The sizes in the events so far."""
        return [each.size for each in events_of(await self.fs.history.changes("a/", self.began))]

    async def trash(self):
        return [each.info.size async for each in self.fs.trash()]

    async def grow(self, mount, handle, times, at_end=False):
        for _ in range(times):
            await mount.write(handle, None if at_end else handle.file.inode.size, b"x")
            await mount.files.sync(handle)

    @on_mount
    async def test_each_way(self, mount):
        """Whole files, edits and appends are drafts until the close, whether or not that has new bytes."""
        for name, size, at_end in (("a/whole", 10, False), ("a/edited", 2000, False), ("a/appended", 3000, True)):
            await self.fs.upload(OLD[:size], name)
            handle = await mount.open(name)
            await self.grow(mount, handle, 3, at_end)
            self.assertTrue(await mount.stored(name) == OLD[:size] + b"xxx")
            await mount.files.flush(handle, UNKNOWN)
            await self.grow(mount, handle, 2, at_end)
            await mount.write(handle, None if at_end else size + 5, b"x")
            await mount.files.release(handle)
            self.assertEqual((await self.events())[-3:], [size, size + 3, size + 6])
            self.assertEqual((await self.trash())[-4:], [size, size + 1, size + 3, size + 4])
        self.assertEqual((len(await self.events()), mount.warnings), (9, []))

    async def sync_and_close(self, mount, handle):
        await self.grow(mount, handle, 2)
        await mount.files.release(handle)

    @on_mount
    async def test_close_waits_for_the_next_change(self, mount):
        """Without events and versions, only a draft that keeps its name costs a log entry for its ``close``.  The trash
        has each closed state all the same."""
        closed = []
        propose = Database.propose

        def noting(database, command, *rest):
            if isinstance(command, CloseDraft):
                closed.append(command.name)
            return propose(database, command, *rest)

        self.patch(Database, "propose", noting)
        await self.fs.upload(b"", "file")
        for _ in range(3):
            await self.sync_and_close(mount, await mount.open("file"))
        await self.sync_and_close(mount, await mount.create("journal"))
        await self.fs.delete("journal")
        await self.cluster.until(lambda: not schema.OPEN_DRAFTS.scan(self.tables(), 1), 3, "the close")
        await pause(self.reactor, 3)
        self.assertEqual(closed, ["file"])
        self.assertEqual(sorted(await self.trash()), [0, 1, 1, 2, 2, 3, 4, 5])

    @on_mount
    async def test_close_with_versions(self, mount):
        """In a bucket with versions, the file is an ordinary version when ``close`` returns."""
        await self.fs.upload(b"", "b/")
        await self.fs.versions.enable("b")
        await self.sync_and_close(mount, await mount.create("b/file"))
        self.assertFalse(schema.OPEN_DRAFTS.scan(self.tables(), 1))

    @on_mount
    async def test_early_upload(self, mount):
        """A long file whose upload runs beside the writing is one event, also with an ``fsync`` in between."""
        mount.files.sender.options = sending.WriteOptions(self.folder, None, MIN_CHUNK_SIZE)
        for name, syncs in (("a/closed", 0), ("a/synced", 1)):
            handle = await mount.create(name)
            await mount.write(handle, 0, OLD)
            self.assertIsNotNone(handle.file.early)
            await self.grow(mount, handle, 2 * syncs)
            await mount.files.release(handle)
        self.assertEqual(await self.events(), [len(OLD), len(OLD) + 2])

    @on_mount
    async def test_close_of_another_process(self, mount):
        """A child that only inherited the descriptor does not close the draft."""
        handle = await mount.create("a/file")
        await mount.files.write(handle.file, 0, memoryview(b"x"), os.getppid(), False)
        await mount.files.sync(handle)
        await mount.files.flush(handle, os.getpid())
        self.assertEqual(await self.events(), [])
        await mount.files.flush(handle, os.getppid())
        self.assertEqual(await self.events(), [1])
        await mount.files.release(handle)

    @on_mount
    async def test_second_open(self, mount):
        """The past keeps the state from before another program truncates an open log, but not for a mere ``open``."""
        handle = await mount.create("a/log")
        await self.grow(mount, handle, 2)
        idle = await mount.files.open(handle.file.inode, os.O_RDWR)
        await self.grow(mount, handle, 2)
        await Namespace(self.fs, mount.inodes, mount.files).truncate(handle.file.inode, 0)
        self.assertEqual(await self.trash(), [1, 4])
        for each in (idle, handle):
            await mount.files.release(each)

    @on_mount
    async def test_emptied_while_open(self, mount):
        """``: > log`` is stored at once, although the log's writer keeps it open."""
        handle = await mount.create("a/log")
        for offset in range(2):
            await mount.files.write(handle.for_change(), offset, memoryview(b"x"), os.getppid(), False)
            await mount.files.sync(handle)
        shell = await mount.files.open(handle.file.inode, os.O_WRONLY | os.O_TRUNC)
        await mount.files.empty(shell.for_change())
        await mount.files.release(shell)
        self.assertEqual((await mount.stored("a/log"), await self.trash()), (b"", [1, 2]))
        await mount.files.release(handle)

    @on_mount
    async def test_quota_with_versions(self, mount):
        """The mount does not reckon that a draft will go on counting as a version."""
        await self.fs.versions.enable("a")
        await self.fs.folders.set_quota("a", 150)
        handle = await mount.create("a/file")
        await mount.write(handle, 0, bytes(100))
        await mount.files.sync(handle)
        await mount.files.space.admit(handle.file.inode, 101)
        await mount.files.release(handle)
        await pause(self.reactor, 2)
        self.assertEqual(await errno_of(mount.files.space.admit(handle.file.inode, 101)), errno.EDQUOT)

    @on_mount
    async def test_open_reader(self, mount):
        """A reader keeps a superseded draft for the grace.  Then it is gone."""
        handle = await mount.create("a/file")
        await self.grow(mount, handle, 2)
        info = await self.fs.stat("a/file")
        await self.grow(mount, handle, 1)
        await pause(self.reactor, 590)
        self.assertEqual(await (await self.fs.reopen((info, 1, None, 0))).read(), b"xx")
        await pause(self.reactor, 60)
        self.assertIsNone(schema.FILES.get(self.tables(), info.file_id))
        await mount.files.release(handle)

    @on_mount
    async def test_dead_mount(self, mount):
        """The leader closes a draft that does not change any more, so that it gets its event."""
        self.patch(housekeeping, "IDLE_DRAFT_MS", 100_000)
        handle = await mount.create("a/file")
        await self.grow(mount, handle, 2)
        await pause(self.reactor, 90)
        self.assertEqual(await self.events(), [])
        await self.cluster.until(lambda: not schema.OPEN_DRAFTS.scan(self.tables(), 1), 600, "the close", 10)
        await mount.files.release(handle)
        self.assertEqual(await self.events(), [2])

    @on_mount
    async def test_close_in_an_outage(self, mount):
        """A program that has synced all its bytes does not wait for the cluster as long as a store does."""
        handle = await mount.create("a/file")
        await self.grow(mount, handle, 2)
        self.cluster.leader().kill()
        began = self.reactor.seconds()
        await mount.files.flush(handle, UNKNOWN)
        await mount.files.release(handle)
        self.assertLess(self.reactor.seconds() - began, 60)
        self.assertIn("is stored, but stays a draft", *mount.warnings)

    def tables(self):
        return store_of(self.cluster.leader().program)

    @on_mount
    async def test_unasked(self, mount):
        """Changes are stored after a while, but no file that was only emptied.  A refusal costs no change."""
        await self.fs.upload(b"old", "a/emptied")
        emptied, log = await mount.open("a/emptied"), await mount.create("a/log")
        await mount.files.empty(emptied.file)
        await mount.write(log, 0, b"line")
        self.assertEqual(mount.files.due(), [])
        await self.fs.folders.set_quota("a", 4)
        for quota in (4, 100):
            await pause(self.reactor, pace.STORE_AFTER)
            self.assertEqual(mount.files.due(), [log.file])
            self.assertTrue(await mount.files.can_store_unasked(log.file))
            await mount.files.store_unasked(log.file)
            await self.fs.folders.set_quota("a", quota)
        self.assertEqual(len(mount.warnings), 1)
        await mount.files.store_unasked(log.file)
        self.assertEqual((await mount.stored("a/log"), await self.events()), (b"line", [3]))
        for handle in (emptied, log):
            await mount.files.release(handle)

    @on_mount
    async def test_writer_who_may_not_read(self, mount):
        """Such a user cannot edit.  So only appends are stored unasked, and each ``fsync`` sends the whole file."""
        self.cluster.login = await self.fs.users.add("camera", ["a/:write,list"])
        blind = Mount(self, await self.cluster.client().enter())
        await blind.files.check_writable("a/film")
        handle = await blind.create("a/film")
        for part in (OLD[:2000], NEW[:2000]):
            await blind.write(handle, handle.file.inode.size, part)
            self.assertFalse(await blind.files.can_store_unasked(handle.file))
            await blind.files.sync(handle)
        await blind.write(handle, None, b"line")
        self.assertTrue(await blind.files.can_store_unasked(handle.file))
        await blind.files.release(handle)
        self.assertTrue(await mount.stored("a/film") == OLD[:2000] + NEW[:2000] + b"line")

    @on_mount
    async def test_former_release(self, mount):
        """While a server of 0.8.0 is among the members, each ``fsync`` is a version, and nothing is stored unasked."""
        self.patch(FeatureLevel, "has", lambda _, level: level < LEVEL_11)
        self.fs._context.policies.forget()
        handle = await mount.create("a/file")
        await self.grow(mount, handle, 2)
        self.assertFalse(await mount.files.can_store_unasked(handle.file))
        await mount.files.release(handle)
        self.assertEqual((await self.events(), mount.warnings), ([1, 2], []))

    async def remove_while_storing(self, mount, name):
        """Returns the result of the removal, and how many chunks the store sent."""
        mount.files.sender.options = sending.WriteOptions(self.folder, None, MIN_CHUNK_SIZE)
        handle = await mount.open(name)
        for offset in reversed(range(len(OLD) // 2, 60 * len(NEW), len(NEW))):
            await mount.write(handle, offset, NEW)
        before = queries.head(self.tables()).chunks
        closing = Deferred.fromCoroutine(mount.files.release(handle))
        await self.cluster.until(lambda: queries.head(self.tables()).chunks > before, 60, "a chunk", 0.001)
        try:
            await Namespace(self.fs, mount.inodes, mount.files).unlink(mount.inodes.root, name)
        finally:
            await closing
        return queries.head(self.tables()).chunks - before

    @on_mount
    async def test_removal(self, mount):
        """A removal does not wait for the store of its file, and that stores nothing."""
        for size in (1, len(OLD)):
            await self.fs.upload(OLD[:size], "a/file")
            self.assertLess(await self.remove_while_storing(mount, "a/file"), 30)
        self.assertEqual((await self.trash(), mount.warnings, os.listdir(self.folder)), ([1, len(OLD)], [], []))

    @on_mount
    async def test_removal_that_fails(self, mount):
        """If the removal is refused, the file is stored after all."""
        await self.fs.upload(OLD, "a/file")
        self.patch(type(self.fs), "delete", lambda *_: fail(Forbidden("no")))
        with self.assertRaises(Forbidden):
            await self.remove_while_storing(mount, "a/file")
        self.assertTrue(await mount.stored("a/file") == OLD[: len(OLD) // 2] + 60 * NEW)
