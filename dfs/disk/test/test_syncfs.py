"""One sync for many files."""

import ctypes
import errno
import os
from pathlib import Path
from types import SimpleNamespace

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk import syncfs
from dfs.disk.errors import SyncFailed
from dfs.disk.real import RealDisk
from dfs.disk.shared_memory import memory_file


class SyncTogetherTests(SynchronousTestCase):
    def together(self, whole: int = 0, each: int = 0, dirty: int = 0) -> bool:
        """With a kernel whose syncfs and sync_file_range fail with these errors, and that has so many dirty bytes."""

        def answer(number: int) -> int:
            ctypes.set_errno(number)
            return -bool(number)

        kernel = SimpleNamespace(syncfs=lambda _: answer(whole), sync_file_range=lambda *_: answer(each))
        self.patch(syncfs, "_libc", kernel)
        self.patch(syncfs, "is_safe", lambda descriptor: True)
        self.patch(syncfs, "MEMINFO", self.mktemp())
        Path(syncfs.MEMINFO).write_text(f"Cached: 1 kB\nDirty:    {dirty >> 10} kB\n")
        self.files = [RealDisk().open(os.path.abspath(self.mktemp()), create=True) for _ in range(2)]
        for file in self.files:
            self.addCleanup(file.close)
        return RealDisk().sync_together(self.files)

    def test_errors(self) -> None:
        """An error of the file system is final.  A lack of space is left to each file's own sync."""
        self.assertEqual((self.together(), self.together(errno.ENOSPC)), (True, False))
        self.assertRaises(SyncFailed, self.together, errno.EIO)

    def test_error_of_one_file(self) -> None:
        """The kernel tells it only once, so it is kept for that file's own sync."""
        for error in (errno.EIO, errno.ENOSPC):
            self.assertFalse(self.together(each=error))
            self.files[0].sync()
            self.assertEqual(self.assertRaises(SyncFailed, self.files[1].sync).errno, error)

    def test_no_sync_file_range(self) -> None:
        """Where a sandbox lacks the call, files are synced one by one."""
        self.assertFalse(self.together(each=errno.ENOSYS))
        self.files[1].sync()

    def test_folders(self) -> None:
        """Folders are synced together on the same terms."""
        os.mkdir(folder := os.path.abspath(self.mktemp()))
        for error, expected in ((0, True), (errno.ENOSPC, False)):
            self.together(error)
            self.assertEqual(RealDisk().sync_folders_together([folder] * 2), expected)
        self.assertRaises(SyncFailed, self.together, errno.EIO)
        self.assertRaises(SyncFailed, RealDisk().sync_folders_together, [folder] * 2)

    def test_two_file_systems(self) -> None:
        """One call does not do for files or folders of which one lies in another file system."""
        self.assertTrue(self.together())
        elsewhere = RealDisk().open("/proc/self/stat", writable=False)
        self.addCleanup(elsewhere.close)
        self.assertFalse(RealDisk().sync_together([*self.files, elsewhere]))
        self.assertFalse(RealDisk().sync_folders_together([os.getcwd(), "/proc"]))

    def test_busy_kernel(self) -> None:
        """Files are synced one by one while a syncfs would wait for much that others have written."""
        self.assertEqual([self.together(dirty=times * syncfs.MAX_DIRTY) for times in (1, 2)], [True, False])

    def test_other_file_systems(self) -> None:
        """Nothing is promised for a file system that is not known to be safe."""
        descriptor = memory_file("test")
        self.addCleanup(os.close, descriptor)
        self.assertFalse(syncfs.sync(descriptor))
