"""Write-back, on a simulated cluster and without the kernel."""

import errno
import os
import stat
from contextlib import contextmanager
from pathlib import Path
from random import Random
from struct import unpack_from
from tempfile import TemporaryDirectory

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.errors import Unavailable
from dfs.metaserver.cluster.feature_level import FeatureLevel
from dfs.metaserver.tables import schema
from dfs.mount import cluster_locks, files, write_back
from dfs.mount.folder_claims import FOLDER_TURN
from dfs.mount.local_copy import abandoned
from dfs.mount.operations import ATTRIBUTES, ENTRY, KEEP_CACHE, NO_REPLACE
from dfs.mount.test.test_cluster_locks import EXCLUSIVE, UNLOCKED, File, Mount
from dfs.mount.write_back import DELAY, MAX_AGE, NOTE
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.messages import HOLDER_LEASE
from dfs.protocol.values import time_of
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.cluster.inspection import store_of
from dfs.simulation.world.host import World
from dfs.test.marks import simulated

TIME = 10**18
SUSPENSION = 3.0


class Paths(Mount):
    """A mount that is used by paths below ``box/``, through a kernel that forgets every inode as soon as it may."""

    async def _look_up(self, folder, part, found):
        try:
            answer = await self.call("lookup", folder, rest=f"{part}\0".encode())
        except FileNotFoundError:
            return None
        found.append(self.inodes.known[unpack_from("=Q", answer)[0]])
        return found[-1]

    async def _find(self, path, found):
        """The folder of a path, its last part, and its inode or None."""
        *folders, part = ("box", *filter(None, path.split("/")))
        folder = self.inodes.root
        for each in folders:
            folder = await self._look_up(folder, each, found)
        return folder, part, await self._look_up(folder, part, found)

    @contextmanager
    def _known(self):
        found = []
        try:
            yield found
        finally:
            for inode in reversed(found):
                self.inodes.forget(inode.number, 1)

    async def _opened(self, path, flags, found):
        folder, part, inode = await self._find(path, found)
        if inode is not None and flags & os.O_EXCL:
            raise FileExistsError(errno.EEXIST, path)
        if inode is not None:
            return File(self, inode, await self.call("open", inode, flags, 0), 1)
        answer = await self.call("create", folder, flags, stat.S_IFREG | 0o644, rest=f"{part}\0".encode())
        found.append(folder.child(part))
        return File(self, found[-1], answer[ENTRY.size + ATTRIBUTES.size :], 1)

    async def opened(self, path, flags=os.O_RDWR):
        return await self._opened(path, flags, [])

    async def write(self, path, content, flags=os.O_TRUNC):
        with self._known() as found:
            file = await self._opened(path, os.O_WRONLY | flags, found)
            await file.write(content, 0, flags)
            await file.close()

    async def read(self, path):
        with self._known() as found:
            if (inode := (await self._find(path, found))[2]) is None:
                return None
            file = File(self, inode, await self.call("open", inode, os.O_RDONLY, 0), 1)
            content = await file.read()
            await file.close()
            return content

    async def change(self, handler, path, *fields):
        with self._known() as found:
            folder, part, _ = await self._find(path, found)
            if await self.call(handler, folder, *fields, rest=f"{part}\0".encode()):
                found.append(folder.child(part))

    def mkdir(self, path):
        return self.change("mkdir", path, 0o755)

    def unlink(self, path):
        return self.change("unlink", path)

    def rmdir(self, path):
        return self.change("rmdir", path)

    async def move(self, path, target, flags=0):
        with self._known() as found:
            new_folder, new_part, _ = await self._find(target, found)
            folder, part, _ = await self._find(path, found)
            await self.call("rename", folder, new_folder.number, flags, rest=f"{part}\0{new_part}\0".encode())

    async def set(self, path, mode=None, time_ns=None):
        with self._known() as found:
            await self.operations.namespace.set_attributes(
                (await self._find(path, found))[2], mode, None, None, time_ns
            )

    async def attributes(self, path):
        with self._known() as found:
            inode = (await self._find(path, found))[2]
            return stat.S_IMODE(inode.mode), inode.modified_ns

    async def names(self, path=""):
        with self._known() as found:
            listing = self.operations.namespace.lookup.listing((await self._find(path, found))[2])
            return sorted(each.part for each in (await listing.names(0, 1000))[2:])

    async def sync(self, path=""):
        with self._known() as found:
            await self.call("fsyncdir", (await self._find(path, found))[2])


def on_mounts(script):
    """The test gets a mount with write-back, and one without.  The cluster has the file ``box/old``."""

    def test(self):
        settings = ClusterSettings(meta_nodes=1, chunk_servers=1, tick=0.5, suspect_after=60.0, dead_after=600.0)
        self.cluster = cluster = SimulatedCluster(World(1), settings)

        async def run():
            cluster.start()
            await cluster.wait_ready()
            self.fs = await cluster.client().enter()
            await self.fs.upload(b"", "box/", replication=1)
            await self.put("old", b"old")
            await script(self, await self.mount(writes_back=True), await self.mount())

        cluster.run(run(), 2000.0)

    test.__doc__ = script.__doc__
    return test


@simulated
class WriteBackCase(SynchronousTestCase):
    def setUp(self):
        self.patch(cluster_locks, "session_of", lambda thread: thread)
        self.patch(write_back, "SUSPENSION", SUSPENSION)
        folder = TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = folder.name

    async def mount(self, login=None, **options):
        admin = self.cluster.login
        self.cluster.login = login or admin
        client = self.cluster.client()
        self.cluster.login = admin
        return Paths(self, client, await client.enter(), **options)

    def put(self, path, content):
        return self.fs.upload(content, f"box/{path}", replication=1, replace=True)

    async def stored(self):
        """The paths that the cluster has."""
        return [info.name.removeprefix("box/") async for info in self.fs.list("box/")][1:]

    async def content(self):
        return {path: await self.fs.read(f"box/{path}") for path in await self.stored()}

    def kept(self):
        """What status counts as not stored, by the beginning of each file's name."""
        return {Path(path).stem.removeprefix("box%2F"): Path(path).read_bytes() for path in abandoned(self.folder)}

    def applied(self):
        return schema.HEAD.get(store_of(self.cluster.leader().program)).index

    async def refused(self, number, call):
        with self.assertRaises(OSError) as caught:
            await call
        self.assertEqual(errno.errorcode[caught.exception.errno], errno.errorcode[number])

    def stop_disk(self):
        """Let files with bytes wait, while names can still be changed."""
        for node in self.cluster.chunks.values():
            node.kill()

    def start_disk(self):
        for node in self.cluster.chunks.values():
            node.start()


class BatchTests(WriteBackCase):
    @on_mounts
    async def test_tree(self, a, b):
        """A tree comes and goes in a few entries, unasked, with the modes and times that rsync sets afterwards."""
        await a.write("first", b"1", os.O_EXCL)  # registers the mount
        await a.sync()
        before = self.applied()
        for folder in "top", "top/empty", "top/full":
            await a.mkdir(folder)
        self.assertEqual(await self.stored(), ["first", "old"])
        for number in range(40):
            await a.write("top/full/.tmp", b"%d" % number, os.O_EXCL)
            await a.set("top/full/.tmp", 0o600, TIME)
            await a.move("top/full/.tmp", f"top/full/{number}")
        for folder in "top/empty", "top/full", "top":
            await a.set(folder, 0o700, TIME)

        await self.cluster.sleep(MAX_AGE)
        self.assertLessEqual(self.applied() - before, 10)
        self.assertEqual(await b.read("top/full/7"), b"7")
        for mount in a, b:
            found = [await mount.attributes(path) for path in ("top", "top/empty", "top/full", "top/full/7")]
            self.assertEqual(found, [(0o700, TIME)] * 3 + [(0o600, TIME)])

        before = self.applied()
        await self.refused(errno.ENOTEMPTY, a.rmdir("top/full"))
        for number in range(40):
            await a.unlink(f"top/full/{number}")
        for folder in "top/empty", "top/full", "top":
            await a.rmdir(folder)
        await a.sync()
        self.assertLessEqual(self.applied() - before, 3)
        self.assertEqual((await self.stored(), a.warnings, os.listdir(self.folder)), (["first", "old"], [], []))
        self.assertEqual((list(a.inodes.known), a.files.opened), ([1], {}))

    @on_mounts
    async def test_fsync(self, a, b):
        """The fsync of a file stores it with the folder above it, and the unmount stores the rest."""
        await a.mkdir("new")
        file = await a.opened("new/file")
        await file.write(b"1")
        await file.call("fsync")
        self.assertEqual(await self.stored(), ["new/", "new/file", "old"])
        await a.unlink("old")
        await a.write("last", b"2")
        await a.operations.release_all()
        self.assertEqual(await self.content(), {"last": b"2", "new/": b"", "new/file": b"1"})

    @on_mounts
    async def test_closed_state(self, a, b):
        """A file that is emptied again is stored as it was closed.  What a shell opens for a command waits for that."""
        await a.write("old", b"closed")
        await a.opened("old", os.O_WRONLY | os.O_TRUNC)
        output = await a.opened("output", os.O_WRONLY)
        await output.call("flush", output.owner)
        await output.write(b"half")
        await self.cluster.sleep(MAX_AGE)
        self.assertEqual(await self.content(), {"old": b"closed"})

    @on_mounts
    async def test_outgrown(self, a, b):
        """A file that has grown too large to wait is stored whole, also if only its release follows."""
        self.patch(files, "MAX_SIZE", 3)
        output = await a.opened("output", os.O_WRONLY)
        await output.call("flush", output.owner)
        await output.write(b"large")
        await output.call("release")
        self.assertEqual(await self.fs.read("box/output"), b"large")

    @on_mounts
    async def test_stored_folder(self, a, b):
        """The time of a folder outlasts the changes before it, and what others have set on the folder stays."""
        await b.mkdir("folder")
        await b.write("folder/gone", b"1")
        await a.write("folder/new", b"2")
        await a.unlink("folder/gone")
        await a.set("folder", 0o700, TIME)
        marker = await self.fs.stat("box/folder/")
        await self.fs.set_properties(marker.name, marker.properties.changed({"theirs": "stays"}))
        await a.sync()
        properties = (await self.fs.stat(marker.name)).properties
        self.assertEqual((properties.get("theirs"), time_of(properties)), ("stays", TIME))
        self.assertEqual(await b.attributes("folder"), (0o700, TIME))

    @on_mounts
    async def test_deletes_make_room(self, a, b):
        """A write fits into the quota that a waiting delete frees."""
        await self.put("old", bytes(1000))
        await self.fs.folders.set_quota("box/", 1500)
        await a.unlink("old")
        await a.write("new", bytes(1000))
        await a.sync()
        self.assertEqual(await self.stored(), ["new"])

    @on_mounts
    async def test_older_servers(self, a, b):
        """While a server is of 0.8.0, a late delete has a request of its own, which names its version too."""

        async def ask(level):
            """Nobody has the new level."""

        self.patch(FeatureLevel, "has", lambda level, number: number < LEVEL_11)
        self.patch(FeatureLevel, "ask", ask)
        await a.write("new", b"1", os.O_EXCL)
        await a.unlink("old")
        await a.sync()
        self.assertEqual(await self.stored(), ["new"])

    @on_mounts
    async def test_model(self, a, b):
        """After random calls the mount shows what a local folder would, and after a sync so does the cluster."""
        for seed in range(2):
            random = Random(seed)
            model = await self.content()
            for step in range(120):
                await self.random_call(a, random, model, b"%d" % step)
                path = random_path(random, model)
                folder = path[: path.rfind("/") + 1]
                inside = [each.removeprefix(folder).rstrip("/") for each in model if each.startswith(folder)]
                self.assertEqual(await a.names(folder), sorted(each for each in inside if each and "/" not in each))
                if f"{path}/" not in model and random.random() < 0.3:
                    self.assertEqual(await a.read(path), model.get(path))
                await self.cluster.sleep(random.choice((0, 0, 0, 0.002, 0.05, DELAY)))
            await a.sync()
            self.assertEqual((await self.content(), a.warnings, os.listdir(self.folder)), (model, [], []))

    async def random_call(self, mount, random, model, content):
        path, target = random_path(random, model), random_path(random, model)
        below = [each for each in model if each.startswith(f"{path}/")]
        choice = random.randrange(4)
        if below and choice == 0:
            await mount.set(path, random.choice((0o700, 0o755)), TIME)
        elif below and choice == 1 and not ({target, f"{target}/"} & model.keys() or target.startswith(f"{path}/")):
            await mount.move(path, target)
            model.update({target + each.removeprefix(path): model.pop(each) for each in below})
        elif len(below) > 1:
            await self.refused(errno.ENOTEMPTY, mount.rmdir(path))
        elif below:
            await mount.rmdir(path)
            del model[f"{path}/"]
        elif path not in model and choice == 0 and path.count("/") < 2:
            await mount.mkdir(path)
            model[f"{path}/"] = b""
        elif path not in model:
            await mount.write(path, content, random.choice((os.O_EXCL, os.O_EXCL, os.O_TRUNC, os.O_APPEND)))
            model[path] = content
            choice = random.choice((0, 1, None))

        if path not in model or choice is None:
            return
        if choice == 0:
            await mount.unlink(path)
            del model[path]
        elif choice == 1 and target != path and f"{target}/" not in model:
            await mount.move(path, target, NO_REPLACE * (target not in model and random.random() < 0.2))
            model[target] = model.pop(path)
        else:
            await mount.write(path, content, os.O_APPEND if choice == 2 else os.O_TRUNC)
            model[path] = model[path] + content if choice == 2 else content


def random_path(random, model):
    return random.choice(["", *sorted(each for each in model if each.endswith("/"))]) + random.choice("abc")


class FailureTests(WriteBackCase):
    @on_mounts
    async def test_outage(self, a, b):
        """While a file cannot be stored, nothing that it may replace is destroyed, and calls soon wait again."""
        await self.put("copied", b"copied")
        await a.write("backup", await a.read("copied"))
        self.stop_disk()
        emptied = await a.opened("copied", os.O_WRONLY | os.O_TRUNC)
        await emptied.close()
        await a.unlink("old")
        await self.cluster.sleep(MAX_AGE)
        closing = Deferred.fromCoroutine(a.write("late", b"late"))
        with self.assertRaises(Unavailable):
            await a.mkdir("refused")
        self.assertNoResult(closing)
        self.assertEqual((await self.stored(), (await self.fs.stat("box/copied")).size), (["copied", "old"], 6))

        self.start_disk()
        await closing
        await a.sync()
        self.assertEqual(await self.content(), {"backup": b"copied", "copied": b"", "late": b"late"})

    @on_mounts
    async def test_bounds(self, a, b):
        """A close waits while too many changes or bytes do."""
        for limit, value in ("MAX_CHANGES", 3), ("MAX_BYTES", 3):
            patch = self.patch(write_back, limit, value)
            for number in range(3):
                await a.write(f"{limit}{number}", b"1")
            self.assertIn(f"{limit}0", await self.stored())
            patch.restore()

    @on_mounts
    async def test_failed_file(self, a, b):
        """A file that fails keeps its bytes, and later deletes are given up.  For a while calls wait again."""
        await self.put("copied", b"copied")
        await a.write(".tmp", await a.read("copied"))
        await a.move(".tmp", "new")
        await a.write("copied", b"changed")
        await a.unlink("old")
        await self.put("new", b"theirs")
        await self.refused(errno.EIO, a.sync())
        await a.sync()

        self.assertEqual(await self.content(), {"copied": b"copied", "new": b"theirs", "old": b"old"})
        self.assertEqual([await a.read(path) for path in await a.names()], [b"copied", b"theirs", b"old"])
        note = b"cannot store the delete of 'box/old': a file that was written before could not be stored\n"
        self.assertEqual(self.kept(), {"new": b"copied", "copied": b"changed", NOTE: note})
        self.assertEqual((len(a.warnings), a.files.opened), (3, {}))

        await a.write("at once", b"1")
        self.assertIn("at once", await self.stored())
        await self.cluster.sleep(SUSPENSION)
        await a.write("later", b"1")
        self.assertNotIn("later", await self.stored())

    @on_mounts
    async def test_cached_pages(self, a, b):
        """The kernel may keep the pages that a write has left only once the mount has seen a read of that file."""
        file = await a.opened("new")
        await file.write(b"1")
        await file.close()
        for flags in 0, KEEP_CACHE:
            opened = await a.call("open", file.inode, os.O_RDONLY, 0)
            self.assertEqual(unpack_from("=8xI", opened), (flags,))
            await File(a, file.inode, opened, 1).read()

    @on_mounts
    async def test_rights(self, a, b):
        """What a user may not do is refused at once.  Who may write only some names of a folder can create those."""
        rules = ["box/:read,list", "box/mine*:read,list,write"]
        limited = await self.mount(await self.fs.users.add("ann", rules), writes_back=True)
        await self.refused(errno.EACCES, limited.unlink("old"))
        await self.refused(errno.EACCES, limited.mkdir("folder"))
        await limited.write("mine", b"1", os.O_EXCL)
        await limited.sync()
        self.assertEqual(await self.stored(), ["mine", "old"])

    @on_mounts
    async def test_rename_after_failure(self, a, b):
        """A rename that finds an earlier file failed replaces nothing."""
        await self.put("other", b"other")
        await a.write("backup", b"old")
        await self.put("backup", b"theirs")
        await self.refused(errno.EIO, a.move("other", "old"))
        self.assertEqual(await b.read("old"), b"old")

    @on_mounts
    async def test_sync_after_close(self, a, b):
        """A program that opens its file again for ``fsync`` hears of the failure, once, and so does its folder."""
        await a.write("old", b"ours")
        await self.put("old", b"theirs")
        await self.cluster.sleep(MAX_AGE)
        file = await a.opened("old", os.O_RDONLY)
        await self.refused(errno.EIO, file.call("fsync"))
        await file.call("fsync")
        await self.refused(errno.EIO, a.sync())

    @on_mounts
    async def test_written_again(self, a, b):
        """A file that has failed, and is written anew, is synced without an error."""
        await a.write("old", b"ours")
        await self.put("old", b"theirs")
        await self.cluster.sleep(MAX_AGE)
        await a.write("old", b"again")
        await (await a.opened("old")).call("fsync")
        self.assertEqual(await self.content(), {"old": b"again"})

    @on_mounts
    async def test_newer_version_stays(self, a, b):
        """Neither a delete nor a rename destroys a version that somebody has stored after the call."""
        await self.put("other", b"other")
        await a.unlink("old")
        await self.put("old", b"newer")
        await self.refused(errno.EIO, a.sync())
        await self.cluster.sleep(SUSPENSION)
        await a.write(".tmp", b"ours")
        await a.move(".tmp", "other")
        await self.put("other", b"newer")
        await self.refused(errno.EIO, a.sync())

        self.assertEqual(await self.content(), {"old": b"newer", "other": b"newer"})
        note = b"cannot store the delete of 'box/old': it was changed elsewhere meanwhile\n"
        self.assertEqual(self.kept(), {"other": b"ours", NOTE: note})


class LockTests(WriteBackCase):
    @on_mounts
    async def test_unlock(self, a, b):
        """Whoever gets a lock sees all that its last holder has done, also to other files."""
        await self.put("lock", b"")
        here = await a.opened("lock")
        await here.lock(EXCLUSIVE)
        await a.write("new", b"new")
        await a.unlink("old")
        await here.lock(UNLOCKED)
        self.assertEqual(await b.names(), ["lock", "new"])

    @on_mounts
    async def test_lock_file(self, a, b):
        """A lock file that was never stored keeps its name taken, until what was written under it is stored."""
        for end in a.unlink, lambda path: a.move(path, "index"):
            self.stop_disk()
            await a.write("lock", b"", os.O_EXCL)
            await a.write("guarded", b"new")
            await end("lock")
            await self.refused(errno.EEXIST, b.write("lock", b"", os.O_EXCL))
            self.start_disk()
            await a.sync()
            await b.write("lock", b"", os.O_EXCL)
            await b.unlink("lock")

    @on_mounts
    async def test_shared_claim(self, a, b):
        """Creations in one folder share a claim.  Another mount waits for a moment, and gets only the free names."""
        box = (await a.opened("old", os.O_RDONLY)).inode.dentry.parent
        await self.put("taken", b"")  # as if it had come after the look-up
        await self.refused(errno.EEXIST, a.call("create", box, os.O_EXCL, stat.S_IFREG, rest=b"taken\0"))
        await a.opened("open", os.O_WRONLY | os.O_EXCL)
        for number in range(20):
            await a.write(str(number), b"1", os.O_EXCL)
        self.assertEqual(a.claims._holder.last, 1)

        began = b.host.reactor.seconds()
        others = [Deferred.fromCoroutine(b.write(path, b"2", os.O_EXCL)) for path in ("7", "open", "free")]
        await self.refused(errno.EEXIST, others[0])
        await self.refused(errno.EEXIST, others[1])
        await others[2]
        self.assertLess(b.host.reactor.seconds() - began, 2 * FOLDER_TURN + 1.5)

    @on_mounts
    async def test_claimed_name(self, a, b):
        """No mount gets a folder in which another is creating a file."""
        await b.opened("open", os.O_WRONLY | os.O_EXCL)
        await a.write("free", b"1", os.O_EXCL)
        await self.refused(errno.EEXIST, a.write("open", b"1", os.O_EXCL))

    @on_mounts
    async def test_dead_mount(self, a, b):
        """The folder of a mount that has died is free once its claims have lapsed, and its files are not stored."""
        self.stop_disk()
        await a.write("new", b"1", os.O_EXCL)
        a.host.kill()
        self.start_disk()
        began = b.host.reactor.seconds()
        await b.write("new", b"2", os.O_EXCL)
        self.assertLess(b.host.reactor.seconds() - began, HOLDER_LEASE + 5)
