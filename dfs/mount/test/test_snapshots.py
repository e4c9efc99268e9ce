"""The folder ``.snapshot``, on a simulated cluster and without a kernel."""

import errno
import os
import stat as modes

from twisted.trial.unittest import SynchronousTestCase

from dfs.mount.files import Files
from dfs.mount.inodes import Inodes
from dfs.mount.namespace import Namespace
from dfs.mount.sending import WriteOptions
from dfs.mount.snapshots import time_name
from dfs.protocol.values import Properties
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.world.host import World


class SnapshotTests(SynchronousTestCase):
    def setUp(self):
        self.world = World(1)
        self.cluster = SimulatedCluster(self.world, ClusterSettings())
        self.cluster.start()
        self.do = self.cluster.run
        self.do(self.cluster.wait_ready())
        self.fs = self.do(self.cluster.client().enter())
        self.do(self.fs.upload(b"", "box/", properties=Properties(mode=0o750)))
        self.do(self.fs.upload(b"old", "box/sub/a"))
        self.do(self.fs.upload(b"same", "box/b"))
        self.monday = self.do(self.fs.history.create_snapshot("box/", "monday"))
        self.do(self.fs.upload(b"newer", "box/sub/a", replace=True))
        self.do(self.fs.upload(b"", "box/added"))
        self.mount()

    def mount(self, prefix=""):
        self.inodes = Inodes(self.fs._context.runtime.reactor, prefix)
        self.files = Files(self.fs, None, self.inodes, WriteOptions("/unused", None, None), self.fail)
        self.namespace = Namespace(self.fs, self.inodes, self.files)

    def find(self, path):
        inode = self.inodes.root
        for part in path.split("/"):
            inode = self.do(self.namespace.lookup.look_up(inode, part, False))
        return inode

    def names(self, path):
        return [name.part for name in self.do(self.namespace.lookup.listing(self.find(path)).names(0, 100))][2:]

    def read(self, path):
        handle = self.do(self.files.open(self.find(path), os.O_RDONLY))
        return self.do(self.files.read(handle, 0, 100))

    def refused(self, number, call, *arguments):
        self.assertEqual(self.assertRaises(OSError, call, *arguments).errno, number)

    def test_read(self):
        """A snapshot has the names, bytes and modes of its moment, by its label and by its time."""
        self.assertEqual(self.names("box/.snapshot"), ["monday"])
        self.assertEqual(self.names("box/.snapshot/.by-time"), [time_name(self.monday)])
        for path in ("box/.snapshot/monday", f"box/.snapshot/.by-time/{time_name(self.monday)}"):
            self.assertEqual(sorted(self.names(path)), ["b", "sub"])
            self.assertEqual(self.read(f"{path}/sub/a"), b"old")
            self.assertEqual(self.find(path).mode, modes.S_IFDIR | 0o750)
        self.assertEqual(self.read("box/sub/a"), b"newer")

    def test_only_where_asked(self):
        """No listing shows it, and the name is free wherever there is no snapshot to show."""
        self.find("box/.snapshot")
        self.assertEqual(sorted(self.names("box")), ["added", "b", "sub"])
        self.do(self.fs.upload(b"", "other/a"))
        for path in (".snapshot", "other/.snapshot", "box/sub/.snapshot", "box/.snapshot/monday/.snapshot"):
            self.refused(errno.ENOENT, self.find, path)

    def test_prefix(self):
        """A mount of a folder within a bucket shows only that folder of each snapshot."""
        self.mount("box/sub/")
        self.assertEqual(self.names(".snapshot/monday"), ["a"])
        self.assertEqual(self.read(".snapshot/monday/a"), b"old")

    def test_own_name(self):
        """A stored file or folder of that name comes first, also after the snapshots were looked at."""
        for name in ("box/.snapshot", "box/.snapshot/mine"):
            self.find("box/.snapshot/monday")
            self.do(self.fs.upload(b"mine", name))
            self.assertEqual(self.read(name), b"mine")
            self.assertIn(".snapshot", self.names("box"))
            self.do(self.fs.delete(name))

    def test_rights(self):
        """A snapshot shows a user only the names whose history the user has, and only from when that began."""
        admin = self.fs
        self.cluster.login = self.do(admin.users.add("ann", ["box/sub/:all"]))
        self.do(admin.history.create_snapshot("box/", "tuesday"))
        self.fs = self.do(self.cluster.client().enter())
        self.mount()
        self.refused(errno.EACCES, self.find, "box/.snapshot/tuesday/b")
        self.mount("box/sub/")
        self.assertEqual(self.names(".snapshot"), ["tuesday"])
        self.assertEqual(self.read(".snapshot/tuesday/a"), b"newer")

        self.do(admin.users.change("ann", ["box/sub/:read,list"]))
        self.mount("box/sub/")
        self.refused(errno.ENOENT, self.find, ".snapshot")

    def test_serials(self):
        """An unchanged file has another inode number in a snapshot, and the present one keeps its own."""
        old = self.find("box/.snapshot/monday/b")
        present = self.find("box/b")
        self.assertNotEqual(old.serial, present.serial)
        self.assertEqual(present.serial, present.version + 1)

    def test_labels(self):
        """A label that is used again shows the new snapshot, and one that is no file name is shown as its time."""
        self.find("box/.snapshot/monday/sub/a")
        self.do(self.fs.history.delete_snapshot("box/", "monday"))
        odd = self.do(self.fs.history.create_snapshot("box/", "a/b"))
        self.assertEqual(self.names("box/.snapshot"), [time_name(odd)])
        self.refused(errno.ENOENT, self.find, "box/.snapshot/monday")
        self.do(self.fs.history.create_snapshot("box/", "monday"))
        self.assertEqual(self.read("box/.snapshot/monday/sub/a"), b"newer")

    def test_read_only(self):
        """Nothing in a snapshot can be changed, and no change there reaches the present file of that name."""
        box, index, past, file = map(
            self.find, ("box", "box/.snapshot", "box/.snapshot/monday", "box/.snapshot/monday/b")
        )
        self.find("box/b")
        namespace = self.namespace
        for change in (
            namespace.make(past, "new", modes.S_IFDIR | 0o755, (0, 0), {}),
            namespace.make(index, "new", modes.S_IFDIR | 0o755, (0, 0), {}),
            namespace.unlink(past, "b"),
            namespace.remove_folder(index, "monday"),
            namespace.remove_folder(box, ".snapshot"),
            namespace.rename(box, ".snapshot", box, "new", True),
            namespace.rename(past, "b", box, "new", True),
            namespace.rename(box, "b", past, "new", True),
            namespace.truncate(file, 0),
            namespace.change_xattrs(file, lambda properties: Properties()),
            self.files.open(file, os.O_RDWR),
            self.files.open(file, os.O_RDONLY | os.O_TRUNC),
        ):
            self.refused(errno.EROFS, self.do, change)
