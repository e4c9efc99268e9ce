"""Who may read what a download made."""

import os

from twisted.trial.unittest import SynchronousTestCase

from dfs.client.many_files.many import Ended
from dfs.client.test.fakes import CHUNK, FakeCluster, sample
from dfs.disk.real import RealDisk


class PermissionTests(SynchronousTestCase):
    """With a umask of 0o022, on a file system of the kernel's."""

    def setUp(self) -> None:
        self.out = os.path.abspath(self.mktemp())
        os.makedirs(self.out)
        self.cluster = FakeCluster()
        self.cluster.context = self.cluster.new_context(disk=RealDisk())
        self.addCleanup(os.umask, os.umask(0o022))

    def mode(self, *name: str) -> int:
        return os.stat(os.path.join(self.out, *name)).st_mode & 0o777

    def test_a_file(self) -> None:
        """It gets the permissions that a new file gets here, whoever asked for it: a program as well as `dfs`."""
        self.cluster.store("large", sample(3 * CHUNK))
        self.cluster.run(self.cluster.client.download("large", os.path.join(self.out, "large")))
        self.assertEqual(oct(self.mode("large")), "0o644")

    def test_a_tree(self) -> None:
        """So do the folders that were made for it, and small files."""
        self.cluster.store("tree/folder/small", b"x")
        ends: list[Ended] = []
        self.cluster.run(self.cluster.client.trees.download("tree", self.out, ends.append))
        self.assertEqual([end.error for end in ends], [None])
        self.assertEqual(oct(self.mode("folder", "small")), "0o644")
        self.assertEqual(oct(self.mode("folder")), "0o755")
