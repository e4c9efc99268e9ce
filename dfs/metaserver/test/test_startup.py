"""What a metadata server says when it stops."""

from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from dfs.disk import failed_sync
from dfs.disk.errors import DiskError, SyncFailed
from dfs.disk.real import RealDisk
from dfs.kv.errors import StoreFailed
from dfs.kv.guard import Guard
from dfs.metaserver.startup import FolderGone, fatal_message
from dfs.raft.errors import StorageFailed
from dfs.raft.storage.segment import NoSpace


class SentenceTests(SynchronousTestCase):
    def test_dead_disk(self):
        """Only a server that was started by hand needs a restart.  `dfs serve` starts or replaces its own."""
        for kind in FolderGone, StorageFailed, StoreFailed:
            failure = Failure(kind("the disk is gone"))
            self.assertIn("start the server again", fatal_message("meta-1", "/data", failure))
            self.assertEqual(
                fatal_message("nas-1.m1", "/mnt/1/metadata", failure),
                "nas-1.m1 stops: the disk is gone; check its disk, and leave `dfs serve` running",
            )

    def test_io_error(self):
        """`dfs serve` itself tries again to start a member whose disk gave an error."""
        failure = Failure(DiskError("/mnt/1/metadata/LOCK", "Input/output error", 5))
        self.assertIn("leave `dfs serve` running", fatal_message("nas-1.m1", "/mnt/1", failure, "cannot start"))

    def test_sync_fails_now(self):
        """The cure is named at once, also if a later call to the store is the first to report the failure."""
        guard = Guard("tables", None, "/mnt/1")
        guard.fail(error := SyncFailed("/mnt/1/tables", "sync failed", 5))
        for each in error, self.assertRaises(StoreFailed, guard.check):
            for node in "nas-1.m1", "meta-1":
                self.assertIn("reboot the machine", fatal_message(node, "/mnt/1", Failure(each)))

    def test_full_disk(self):
        """A disk that another program fills while a member is made there is no defect."""
        self.assertEqual(
            fatal_message("nas-1.m1", "/mnt/1/metadata", Failure(NoSpace("no space for a new log segment"))),
            "nas-1.m1 stops: no space for a new log segment; free some room on its disk",
        )

    def test_failed_sync(self):
        """Its mark refuses every start until a reboot, so the owner is not told to leave `dfs serve` running."""
        disk, folder = RealDisk(), self.mktemp()
        disk.make_folders(folder)
        failed_sync.leave_mark(disk, folder)
        sentence = fatal_message("nas-1.m1", folder, Failure(StoreFailed(failed_sync.reason_to_refuse(disk, folder))))
        self.assertIn("reboot the machine", sentence)
        self.assertNotIn("leave `dfs serve` running", sentence)
