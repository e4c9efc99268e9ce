"""What the folder cache asks of the cluster, and where it stands aside.  The simulator checks its answers."""

import errno
from functools import partial, wraps

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.config import MetaConfig
from dfs.metaserver.requests.watching import WatchRequests
from dfs.metaserver.tables import folders, trees
from dfs.mount import folder_cache
from dfs.protocol import messages as m
from dfs.protocol.errors import Forbidden, UnknownRequest
from dfs.runtime.concurrency import gather
from dfs.simulation.cluster import cluster as simulated_cluster
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.mounts.kernel import Kernel
from dfs.simulation.world.host import World
from dfs.test.marks import slow

TREE = ["top/a", "top/sub/b", "top/sub/c"]


def in_world(script):
    """The test is a coroutine, which runs on virtual time."""

    @wraps(script)
    def test(self):
        self.world = World(1)
        self.world.run_until(Deferred.fromCoroutine(script(self)), 600)

    return test


@slow
class FolderCacheTests(SynchronousTestCase):
    async def start(self, names=TREE, is_local=False, members=1):
        """Store files that hold their own names, and return a mount."""
        settings = ClusterSettings(meta_nodes=members, chunk_servers=1, short_circuit=is_local)
        self.cluster = SimulatedCluster(self.world, settings)
        self.cluster.start()
        await self.cluster.wait_ready()
        self.fs = await self.cluster.client().enter()
        await gather(self.world.clock, (self.fs.upload(name.encode(), name, replication=1) for name in names))
        await self.cluster.sleep(2)  # the uploads' last log entries
        return await self.mount()

    async def mount(self):
        return Kernel(await self.cluster.client().enter(), self.fail)

    async def walk(self, mount):
        """List and read TREE, and return the requests that this took."""
        mount.requests.clear()
        self.assertEqual([await mount.names("top"), await mount.names("top/sub")], [["a", "sub"], ["b", "c"]])
        for name in TREE:
            self.assertEqual(await mount.read(name), name.encode())
        return dict(mount.requests)

    async def check_stands_aside(self, mount):
        """The mount is refused once, and then asks for each name and each open."""
        self.assertEqual((await self.walk(mount))["WatchNames"], 1)
        again = await self.walk(mount)
        self.assertEqual(again.keys() & {"WatchNames", "ListTree"}, set())
        self.assertGreaterEqual(sum(again.values()), 2 + len(TREE))

    @in_world
    async def test_second_walk_on_the_machine(self):
        """On the leader's machine a second walk asks nothing, and a change is still seen at once."""
        mount = await self.start(is_local=True, members=3)
        self.assertEqual((await self.walk(mount))["ListTree"], 1)
        self.assertEqual(await self.walk(mount), {})
        await self.fs.upload(b"new", "top/a", replace=True, replication=1)
        self.assertEqual(await mount.read("top/a"), b"new")

    @in_world
    async def test_second_walk_elsewhere(self):
        """On another machine each open and opendir is one request."""
        mount = await self.start()
        await self.walk(mount)
        self.assertEqual(await self.walk(mount), {"WatchNames": 2 + len(TREE)})

    @in_world
    async def test_member_in_another_process(self):
        """The counter is not offered then, because that member could lead without moving it."""
        mount = await self.start(is_local=True, members=3)
        follower = next(each for each in self.cluster.meta.values() if each is not self.cluster.leader())
        follower.kill()
        self.cluster.machine.change_counters = {}
        follower.start()
        await self.walk(mount)
        self.assertEqual(await self.walk(mount), {"WatchNames": 2 + len(TREE)})

    @in_world
    async def test_small_files(self):
        """Small files that are read in a row come in a few batches."""
        names = [f"top/{folder}/{number:02}" for folder in "ab" for number in range(30)]
        mount = await self.start(names, is_local=True)
        await mount.names("top")
        mount.requests.clear()
        for name in names:
            self.assertEqual(await mount.read(name), name.encode())
        self.assertLessEqual(mount.requests.total(), 8, mount.requests)

    @in_world
    async def test_large_folder(self):
        """A folder that is too large is listed by pages, and is not tried again at once."""
        self.patch(folder_cache, "MAX_FOLDER_BYTES", 2000)
        self.patch(trees, "PAGE_ENTRIES", 4)
        parts = [*"abcdefgh"]
        mount = await self.start([f"top/{part}" for part in parts])
        self.assertEqual(await mount.names("top"), parts)
        self.assertEqual((mount.requests["ListTree"], mount.files.cache.peek("top/")), (1, None))
        self.assertEqual(await mount.names("top"), parts)
        self.assertEqual(mount.requests["ListTree"], 1)
        with self.assertRaises(OSError) as raised:
            await mount.namespace.lookup.in_any_case((await mount.stat("top")).node.inode, "A")
        self.assertEqual(raised.exception.errno, errno.ENOTSUP)

    @in_world
    async def test_previous_release(self):
        """A leader of 0.8.0 does not know the requests."""

        def unknown(*_):
            raise UnknownRequest("no such request")

        self.patch(WatchRequests, "_check", unknown)
        await self.check_stands_aside(await self.start())

    @in_world
    async def test_audited_reads(self):
        """Where the audit log records reads, each open reaches the leader."""
        self.patch(simulated_cluster, "MetaConfig", partial(MetaConfig, audit_reads=True))
        await self.check_stands_aside(await self.start())

    @in_world
    async def test_folder_without_a_time(self):
        """A folder of an older release has the time of its first file, as without the cache."""
        self.patch(folders, "changed_ms", lambda store, name: 0)
        mount = await self.start()
        await self.walk(mount)
        first = await self.fs.stat("top/sub/b")
        self.assertEqual(mount.files.cache.peek("top/").folders, {"sub": (None, first.last_change_ms)})
        self.assertEqual((await mount.stat("top/sub")).node.inode.modified_ns, first.last_change_ms * 10**6)

    @in_world
    async def test_deep_names(self):
        """Changes are seen on both sides of the deepest level that is kept."""
        paths = ["/".join("d" * depth) for depth in range(m.MAX_WATCHED_DEPTH - 2, m.MAX_WATCHED_DEPTH + 3)]
        mount = await self.start([f"{paths[-1]}/old"])
        await mount.names("d")
        self.assertEqual([await mount.names(path) for path in paths], [["d"]] * 4 + [["old"]])
        self.assertEqual([bool(mount.files.cache.peek(f"{path}/")) for path in paths], [True] * 2 + [False] * 3)
        for path in paths:
            await self.fs.upload(b"", f"{path}/new")
        await self.fs.delete(f"{paths[-1]}/old")
        self.assertEqual([await mount.names(path) for path in paths], [["new", "d"]] * 4 + [["new"]])
        for path in paths[1:]:
            await self.fs.delete(f"{path}/new")
        self.assertEqual(await mount.names(paths[0]), ["new"])

    @in_world
    async def test_any_case(self):
        """A name is found in any case, the exact one first, and changes from elsewhere count at once."""
        mount = await self.start(["top/Report", "top/REPORT", "top/Übung/x", "top/straße"])
        top = (await mount.stat("top")).node.inode

        async def find(part):
            try:
                return await mount.namespace.lookup.in_any_case(top, part)
            except OSError as error:
                return error.errno

        found = [await find(part) for part in ("Report", "report", "üBUNG", "STRASSE", "new")]
        self.assertEqual(found, ["Report", "REPORT", "Übung", errno.ENODATA, errno.ENODATA])
        await self.fs.rename("top/REPORT", "top/New")
        self.assertEqual([await find("report"), await find("new")], ["Report", "New"])

    @in_world
    async def test_rights_that_last_only_for_a_load(self):
        """A folder is not kept if it was read under other rights than those of the rounds before and after."""
        await self.start([*TREE, "other/x"])
        self.cluster.login = await self.fs.users.add("reader", ["other/:list"])
        mount = await self.mount()
        cache = mount.files.cache
        tree = cache._watched.tree

        async def with_rights(*arguments):
            await self.fs.users.change("reader", [":list,read"])
            page = await tree(*arguments)
            await self.fs.users.change("reader", ["other/:list"])
            return page

        self.patch(cache._watched, "tree", with_rights)
        await mount.names("")
        with self.assertRaises(Forbidden):
            await mount.stat("top/a", is_fresh=True)
