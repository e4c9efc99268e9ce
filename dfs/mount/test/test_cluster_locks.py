"""Locks across mounts, on a simulated cluster and without the kernel."""

import errno
import fcntl
import os
import stat
from itertools import count
from struct import unpack_from
from tempfile import TemporaryDirectory

from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.client import claims as client_claims
from dfs.client.api import claims_of
from dfs.client.errors import Fenced, PermissionDenied
from dfs.metaserver.cluster.disk_space import ClusterDiskSpace
from dfs.metaserver.cluster.feature_level import FeatureLevel
from dfs.metaserver.leader import claims as leader_claims
from dfs.metaserver.tables import schema
from dfs.mount import cluster_locks, files
from dfs.mount.cluster_locks import ClusterLocks
from dfs.mount.inodes import Inodes
from dfs.mount.namespace import Namespace
from dfs.mount.operations import ATTRIBUTES, ENTRY, FLOCK, Operations, Request
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.messages import HOLDER_LEASE, RECLAIMED_AT_ONCE, ClaimMode
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.cluster.inspection import store_of
from dfs.simulation.world.host import World
from dfs.test.marks import simulated

SHARED, EXCLUSIVE, UNLOCKED = fcntl.F_RDLCK, fcntl.F_WRLCK, fcntl.F_UNLCK
LARGE = bytes(range(250)) * 20
_owners = count(1)


class Mount:
    """A mount's handlers.  The thread of a request stands for its session."""

    def __init__(self, case, client, fs, is_read_only=False, writes_back=False):
        self.host = client.host
        self.warnings = []
        self.inodes = Inodes(client.host.reactor, "")
        options = files.WriteOptions(case.folder, 1, None, writes_back=writes_back)
        self.files = files.Files(fs, client.host.threads, self.inodes, options, self.warnings.append)
        self.claims = claims_of(fs)
        locks = ClusterLocks(self.claims, self.inodes, self.files, self.warnings.append, is_read_only)
        self.operations = Operations(self.inodes, Namespace(fs, self.inodes, self.files), self.files, locks)

    async def call(self, handler, inode, *fields, rest=b"", session=1):
        self.request = request = Request(inode, (0, 0), session, memoryview(rest), 0)
        body = await getattr(self.operations, handler)(request, *fields)
        return await request.rest_of_work if request.rest_of_work else body

    async def by_name(self, handler, *names, fields=(), session=1):
        rest = "\0".join((*names, "")).encode()
        return await self.call(handler, self.inodes.root, *fields, rest=rest, session=session)

    async def open(self, name, flags=os.O_RDWR, session=1):
        inode = self.inodes.root
        for part in name.split("/"):
            await self.call("lookup", inode, rest=f"{part}\0".encode())
            inode = inode.child(part)
        return File(self, inode, await self.call("open", inode, flags, 0, session=session), session)

    async def create(self, name, flags=0):
        answer = await self.by_name("create", name, fields=(os.O_RDWR | flags, stat.S_IFREG | 0o644))
        return File(self, self.inodes.root.child(name), answer[ENTRY.size + ATTRIBUTES.size :], 1)

    async def rename(self, name, target):
        await self.by_name("rename", name, target, fields=(self.inodes.root.number,))


class File:
    """A descriptor of a process of its own."""

    def __init__(self, mount, inode, opened, session):
        self.mount, self.inode, self.session = mount, inode, session
        (self.handle,) = unpack_from("=Q", opened)
        self.owner = next(_owners)

    def call(self, handler, *fields, rest=b""):
        calling = self.mount.call(handler, self.inode, self.handle, *fields, rest=rest, session=self.session)
        return Deferred.fromCoroutine(calling)

    def lock(self, kind, waits=False, flags=0):
        return self.call("setlkw" if waits else "setlk", self.owner, 0, 99, kind, 1, flags)

    async def obstacle(self):
        return unpack_from("=16xI", await self.call("getlk", self.owner, 0, 99, EXCLUSIVE, 1, 0))[0]

    def read(self):
        return self.call("read", 0, 1 << 16)

    def write(self, data, offset=0, flags=0):
        return self.call("write", offset, 0, flags, rest=data)

    async def close(self):
        try:
            await self.call("flush", self.owner)
        finally:
            await self.call("release")


def on_mounts(script):
    """The test gets two mounts of a cluster that has the file ``f``."""

    def test(self):
        settings = ClusterSettings(meta_nodes=1, chunk_servers=1, tick=0.5, suspect_after=60.0, dead_after=600.0)
        self.cluster = cluster = SimulatedCluster(World(1), settings)

        async def run():
            cluster.start()
            await cluster.wait_ready()
            self.fs = await cluster.client().enter()
            await self.fs.upload(b"0", "f", replication=1)
            await script(self, await self.mount(), await self.mount())

        cluster.run(run(), 2000.0)

    test.__doc__ = script.__doc__
    return test


@simulated
class ClusterLockTests(SynchronousTestCase):
    def setUp(self):
        self.patch(files, "MAX_UNSHARED", 1000)
        self.patch(cluster_locks, "session_of", lambda thread: thread)
        folder = TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = folder.name

    async def mount(self, login=None, **options):
        admin = self.cluster.login
        self.cluster.login = login or admin
        client = self.cluster.client()
        self.cluster.login = admin
        return Mount(self, client, await client.enter(), **options)

    async def refused(self, number, call):
        with self.assertRaises(OSError) as caught:
            await call
        self.assertEqual(errno.errorcode[caught.exception.errno], errno.errorcode[number])

    def holders(self):
        return len(schema.LOCK_HOLDERS.scan(store_of(self.cluster.leader().program), 10))

    def applied(self):
        return schema.HEAD.get(store_of(self.cluster.leader().program)).index

    async def restart_leader(self):
        leader = self.cluster.leader()
        leader.kill()
        leader.start()
        await self.cluster.wait_ready()

    @on_mounts
    async def test_sees_last_holder(self, a, b):
        """Descriptors that were open before see what was written up to an unlock, a downgrade or a close."""
        here, there = await a.open("f"), await b.open("f")
        for content, end in (
            (b"11", lambda: here.lock(UNLOCKED)), (b"222", lambda: here.lock(SHARED)), (b"3333", here.close)
        ):  # fmt: skip
            await here.lock(EXCLUSIVE)
            await here.write(content)
            await self.refused(errno.EAGAIN, there.lock(SHARED))
            self.assertEqual(await there.obstacle(), EXCLUSIVE)
            await end()
            await there.lock(SHARED)
            self.assertEqual(await there.read(), content)
            await there.lock(UNLOCKED)
        self.assertEqual((await there.obstacle(), a.warnings, b.warnings), (UNLOCKED, [], []))

    @on_mounts
    async def test_two_versions_open(self, a, b):
        """Two programs of one mount that have opened different versions see each other's writes."""
        older = await a.open("f")
        await self.fs.upload(b"1", "f", replication=1, replace=True)
        newer = await a.open("f")
        for file, old, new in (older, b"1", b"2"), (newer, b"2", b"3"), (older, b"3", b"4"), (newer, b"4", b"5"):
            await file.lock(EXCLUSIVE)
            self.assertEqual(await file.read(), old)
            await file.write(new)
            await file.lock(UNLOCKED)

    @on_mounts
    async def test_conversions(self, a, b):
        """Of two readers who both want to write, the second gets EDEADLK, or with flock gives way."""
        for flags in 0, FLOCK:
            here, there = await a.open("f"), await b.open("f")
            await here.lock(SHARED, flags=flags)
            await there.lock(SHARED, flags=flags)
            first = here.lock(EXCLUSIVE, True, flags)
            await self.cluster.sleep(0.1)
            second = there.lock(EXCLUSIVE, True, flags)
            if not flags:
                await self.refused(errno.EDEADLK, second)
                second = there.lock(UNLOCKED)
            await first
            await here.close()
            await second
            await there.close()

    @on_mounts
    async def test_turn_beside_busy(self, a, b):
        """A mount gets the lock beside one that is never without a lock, and also if it only polls."""
        busy = [await a.open("f"), await a.open("f")]
        there = await b.open("f")

        async def work(file, kind):
            while not is_over:
                await file.lock(kind, True)
                await self.cluster.sleep(0.1)
                await file.lock(UNLOCKED)

        for kind in SHARED, EXCLUSIVE:
            is_over = False
            workers = []
            for file in busy:
                workers.append(Deferred.fromCoroutine(work(file, kind)))
                await self.cluster.sleep(0.05)
            await there.lock(EXCLUSIVE)
            is_over = True
            await there.lock(UNLOCKED)
            for worker in workers:
                await worker

    @on_mounts
    async def test_signal(self, a, b):
        """A wait that a signal has ended leaves no claim behind."""
        here, there = await a.open("f"), await b.open("f")
        await here.lock(EXCLUSIVE)
        waiting = there.lock(EXCLUSIVE, True)
        await self.cluster.sleep(0.2)
        b.request.wait.interrupt()
        self.failureResultOf(waiting, CancelledError)
        await here.lock(UNLOCKED)
        await self.cluster.sleep(0.2)
        await here.lock(EXCLUSIVE)

    @on_mounts
    async def test_lock_files(self, a, b):
        """Both mounts may create or empty the file that they then lock, as `flock` and a shell do."""
        for opening in lambda mount: mount.create("new"), lambda mount: mount.open("new", os.O_WRONLY | os.O_TRUNC):
            here, loser, waiter = await opening(a), await opening(b), await opening(await self.mount())
            await here.lock(EXCLUSIVE, flags=FLOCK)
            await self.refused(errno.EAGAIN, loser.lock(EXCLUSIVE, flags=FLOCK))
            await loser.close()
            await here.close()
            await waiter.lock(EXCLUSIVE, flags=FLOCK)
            await waiter.close()
            self.assertEqual(a.warnings + b.warnings + waiter.mount.warnings, [])

    @on_mounts
    async def test_exclusive_creation(self, a, b):
        """Only one mount creates a name with O_EXCL, until that is renamed or removed."""
        for leave in lambda: a.by_name("unlink", "x"), lambda: a.rename("x", "y"):
            made = await a.create("x", os.O_EXCL)
            await self.refused(errno.EEXIST, b.create("x", os.O_EXCL))
            await leave()
            await (await b.create("x", os.O_EXCL)).close()
            await self.refused(errno.EEXIST, a.create("x", os.O_EXCL))
            await b.by_name("unlink", "x")
            await made.close()

    @on_mounts
    async def test_created_log_is_rotated(self, a, b):
        """A name that O_EXCL has made is free when another mount has renamed its file, although that is still open."""
        log = await a.create("log", os.O_EXCL)
        await log.call("fsync")
        await self.fs.rename("log", "log.1")
        await (await b.create("log", os.O_EXCL)).close()

    @on_mounts
    async def test_rename(self, a, b):
        """A lock follows the rename on its mount, unless another mount has locked the new name."""
        await self.fs.upload(b"", "taken", replication=1)
        here = await a.open("f")
        await here.lock(EXCLUSIVE)
        await (await b.open("taken")).lock(SHARED)
        await self.refused(errno.EBUSY, a.rename("f", "taken"))
        await a.rename("f", "g")
        there = await b.open("g")
        await self.refused(errno.EAGAIN, there.lock(SHARED))
        await a.by_name("unlink", "g")
        await self.refused(errno.EAGAIN, there.lock(SHARED))
        await here.close()
        await there.lock(SHARED)

    @on_mounts
    async def test_folder_rename(self, a, b):
        """A lock follows the rename of its folder."""
        await self.fs.upload(b"", "old/f", replication=1)
        await self.fs.upload(b"", "old/", replication=1)
        await (await a.open("old/f")).lock(EXCLUSIVE)
        await a.rename("old", "new")
        await self.refused(errno.EAGAIN, (await b.open("new/f")).lock(SHARED))

    @on_mounts
    async def test_cut_off(self, a, b):
        """The leader refuses each kind of change under a lost lock, and the mount only those of that session."""
        names = "whole", "edited", "appended"
        for name in (*names, "journal"):
            await self.fs.upload(LARGE if name == "edited" else b"0", name, replication=1)
        here = await a.open("f")
        await here.lock(EXCLUSIVE)
        changed = [await a.open(name) for name in names]
        for file, name in zip(changed, names, strict=True):
            await file.write(b"1", flags=os.O_APPEND * (name == "appended"))
        changed.append(await a.create("created", os.O_EXCL))
        unrelated = await a.open("journal", session=2)
        await unrelated.write(b"2")

        a.claims.stop()  # so it never hears of the loss, and only the leader can refuse
        there = await b.open("f")
        began = self.cluster.world.clock.now
        await there.lock(EXCLUSIVE, True)
        self.assertApproximates(self.cluster.world.clock.now - began, HOLDER_LEASE, 2)
        for file in changed:
            await self.refused(errno.ESTALE, file.close())
        for change in a.by_name("unlink", "journal"), a.rename("journal", "moved"):
            with self.assertRaises(Fenced):
                await change
        await unrelated.close()
        self.assertEqual([await self.fs.read(name) for name in (*names, "journal")], [b"0", LARGE, b"0", b"2"])

        await (await a.open("journal", session=2)).lock(SHARED)
        self.assertIn("has lost its locks on 'f'", a.warnings[-1])
        for change in here.write(b"1"), here.lock(SHARED), a.by_name("unlink", "whole"):
            await self.refused(errno.EIO, change)
        await here.close()
        await a.by_name("unlink", "whole")

    @on_mounts
    async def test_new_leader(self, a, b):
        """A silent mount keeps a lock that nobody wants, and a new leader waits for it."""
        here, there = await a.open("f"), await b.open("f")
        for number in range(RECLAIMED_AT_ONCE):  # so the lock is on the second page
            await a.create(f"new {number}", os.O_EXCL)
        await here.lock(EXCLUSIVE)
        a.host.pause(2 * HOLDER_LEASE)
        await self.cluster.sleep(2 * HOLDER_LEASE + 1)
        a.host.pause(10)
        await self.restart_leader()
        await self.refused(errno.EAGAIN, there.lock(SHARED))
        await here.write(b"1")
        await here.close()
        self.assertEqual((await self.fs.read("f"), a.warnings), (b"1", []))

    @on_mounts
    async def test_full_metadata_disks(self, a, b):
        """A dead mount's lock lapses while the metadata is read-only, although cluster time stands still."""
        await (await a.open("f")).lock(EXCLUSIVE)
        a.claims.stop()
        self.patch(ClusterDiskSpace, "is_exhausted", lambda _: True)
        await self.restart_leader()
        locking = (await b.open("f")).lock(SHARED, True)
        await self.cluster.sleep(HOLDER_LEASE + 5)
        self.successResultOf(locking)

    @on_mounts
    async def test_cost(self, a, b):
        """After the first, a lock takes no log entry, and a busy mount shares a request among many.  An idle one leaves
        the tables.
        """
        self.patch(client_claims, "MAX_IDLE", 5.0)
        here = await a.open("f")
        await here.lock(SHARED)
        index = self.applied()
        for _ in range(100):
            await here.lock(UNLOCKED)
            await self.cluster.sleep(0.001)
            await here.lock(SHARED)
        await here.lock(UNLOCKED)
        self.assertEqual((self.applied(), self.holders()), (index, 1))
        self.assertLess(a.claims._holder.last, 5)
        await self.cluster.until(lambda: not self.holders(), 10, "the holder's end", 1)
        await here.lock(EXCLUSIVE)
        await a.claims.close()
        await (await b.open("f")).lock(EXCLUSIVE)

    @on_mounts
    async def test_readers(self, a, b):
        """Who cannot write gets shared locks only, and cannot fill the leader's table for others."""
        self.patch(leader_claims, "MAX_CLAIMS_OF_USER", 2)
        reader = await self.mount(await self.fs.users.add("ann", ["f*:read,list"]))
        for mount in reader, await self.mount(is_read_only=True):
            file = await mount.open("f", os.O_RDONLY)
            await self.refused(errno.EBADF, file.lock(EXCLUSIVE, flags=FLOCK))
            await file.lock(SHARED)
        with self.assertRaises(PermissionDenied):
            await reader.claims.take("g", ClaimMode.SHARED)
        await reader.claims.take("f2", ClaimMode.SHARED)
        await self.cluster.sleep(1)
        await self.refused(errno.ENOLCK, (await reader.open("f", os.O_RDONLY)).lock(SHARED))
        await (await a.open("f")).lock(SHARED)

    @on_mounts
    async def test_older_servers(self, a, b):
        """While a server is of 0.8.0, locks hold on their mount, and the log says so once."""

        async def ask(level):
            """Nobody has the new level."""

        self.patch(FeatureLevel, "has", lambda level, number: number < LEVEL_11)
        self.patch(FeatureLevel, "ask", ask)
        await (await a.open("f")).lock(EXCLUSIVE)
        await self.refused(errno.EAGAIN, (await a.open("f")).lock(SHARED))
        await a.create("x", os.O_EXCL)
        self.assertEqual(a.warnings, ["locks hold only on this mount, until all servers are upgraded to 0.9.0"])
