"""The kernel's file system keeps the contract, and its errors come out as ours."""

import contextlib
import ctypes
import errno
import fcntl
import mmap
import os
import resource
import signal
import subprocess
import sys
from collections.abc import Callable
from types import SimpleNamespace

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from dfs.disk import real
from dfs.disk.errors import DiskError, DiskFull, Locked, NotFound, ReadOnly, SyncFailed
from dfs.disk.interfaces import Space
from dfs.disk.preallocation import take_back
from dfs.disk.real import ERRORS, RealDisk, offset_function
from dfs.disk.test.contract import DiskContract

HOLDER = """
import sys
from dfs.disk.real import RealDisk
lock = RealDisk().lock(sys.argv[1])
print("held", flush=True)
sys.stdin.read()
"""


def file_system_of(path: str) -> str:
    """The type of the file system that holds a path, as in ext4."""
    device = os.stat(path).st_dev
    wanted = f"{os.major(device)}:{os.minor(device)}"
    with open("/proc/self/mountinfo", encoding="utf-8", errors="replace") as file:
        mounts = [line.split(" - ") for line in file]
    return next((after.split()[0] for before, after in mounts if before.split()[2] == wanted), "")


class RealDiskContractTests(DiskContract, SynchronousTestCase):
    """The shared contract on a temporary folder."""

    def setUp(self) -> None:
        self.disk = RealDisk()
        self.root = os.path.abspath(self.mktemp())
        os.makedirs(self.root)


def steps_to(folder: str, root: str) -> list[str]:
    """The folders on the way."""
    above = os.path.dirname(folder)
    return [] if above == root else [above, *steps_to(above, root)]


class RealDiskTests(SynchronousTestCase):
    """What only the kernel can show."""

    def setUp(self) -> None:
        self.disk = RealDisk()
        self.root = os.path.abspath(self.mktemp())
        os.makedirs(self.root)

    def test_errors_table(self) -> None:
        """Each of the system's numbers in the table becomes its error, the others a plain DiskError."""
        for number, expected in {**ERRORS, errno.EIO: DiskError}.items():
            with self.assertRaises(expected) as caught, real.translated("/p"):
                raise OSError(number, "why")
            self.assertIs(type(caught.exception), expected)
            self.assertEqual((caught.exception.path, caught.exception.errno), ("/p", number))

    def test_full_disk_is_told(self) -> None:
        """Writing to a full device is DiskFull (S21)."""
        file = self.disk.open("/dev/full")
        self.addCleanup(file.close)
        self.assertRaises(DiskFull, file.pwrite, [b"x"], 0)

    def test_proof_reads_the_disk(self) -> None:
        """S17: a page in the middle of a long write comes from the disk, even while the kernel has to keep it."""
        file = self.disk.open(f"{self.root}/f", create=True)
        self.addCleanup(file.close)
        file.pwrite([b"x" * (1 << 20)], 0)
        file.sync()

        def is_from_disk() -> bool:
            before = resource.getrusage(resource.RUSAGE_THREAD).ru_inblock
            self.assertEqual(file.pread(100, 500_000), b"x" * 100)
            return resource.getrusage(resource.RUSAGE_THREAD).ru_inblock > before

        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        if not is_from_disk():
            raise SkipTest("the temporary folder is on a file system without a disk")
        with mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as mapped:
            self.assertEqual(mapped[500_000], ord("x"))
            file.distrust_cache()
            self.assertEqual([is_from_disk(), is_from_disk()], [True, True])

    def test_failed_writeback_fails_the_sync(self) -> None:
        """An error that the kernel tells when writeback begins is the next sync's, even if that would find nothing."""

        def broken(descriptor: int, length: int, offset: int) -> None:
            raise OSError(errno.EIO, "Input/output error")

        self.patch(real, "write_back", broken)
        file = self.disk.open(os.path.join(self.root, "f"), create=True)
        self.addCleanup(file.close)
        file.pwrite([b"x" * 100], 0)
        file.begin_writeback(100, 0)
        self.assertEqual(self.assertRaises(SyncFailed, file.sync).errno, errno.EIO)

    def test_writeback_where_the_system_has_none(self) -> None:
        """A system or file system that cannot begin writeback is no error: the sync does all."""
        file = self.disk.open(os.path.join(self.root, "f"), create=True)
        self.addCleanup(file.close)
        file.pwrite([b"x" * 100], 0)
        self.patch(real, "_sync_file_range", None)
        file.begin_writeback(100, 0)
        file.sync()

        def refuse(*arguments: int) -> int:
            ctypes.set_errno(errno.ENOSYS)
            return -1

        self.patch(real, "_sync_file_range", refuse)
        file.begin_writeback(100, 0)
        file.sync()

    def test_allocate_too_much_takes_nothing(self) -> None:
        """A reservation that cannot fit is DiskFull before the kernel takes one block for it (S21)."""
        taken: list[int] = []
        self.patch(real, "reserve", lambda descriptor, length: taken.append(length))
        self.patch(real, "free_bytes", lambda descriptor: 1_000_000)
        file = self.disk.open(os.path.join(self.root, "f"), create=True)
        self.addCleanup(file.close)
        self.assertRaises(DiskFull, file.allocate, 1_000_001)
        self.assertEqual(taken, [])
        file.allocate(1_000_000)
        self.assertEqual(taken, [1_000_000])

    def test_failed_allocate_gives_back(self) -> None:
        """When the kernel refuses half-way, the blocks that it took are given back (S21)."""
        whole = real.reserve

        def half(descriptor: int, length: int) -> None:
            whole(descriptor, length // 2)
            raise OSError(errno.ENOSPC, "No space left on device")

        self.patch(real, "reserve", half)
        path = os.path.join(self.root, "f")
        file = self.disk.open(path, create=True)
        self.addCleanup(file.close)
        file.pwrite([b"x" * 100], 0)
        self.assertRaises(DiskFull, file.allocate, 8_000_000)
        self.assertEqual(file.size(), 100)
        self.assertLess(os.stat(path).st_blocks * 512, 1_000_000)

    def test_failed_allocate_keeps_what_it_had(self) -> None:
        """Another program was faster.  The space that the file held before stays."""
        file = self.disk.open(f"{self.root}/a", create=True)
        self.addCleanup(file.close)
        file.allocate(1 << 20)
        before = self.disk.stat(file.path).allocated

        def refuse(descriptor: int, length: int) -> None:
            raise OSError(errno.ENOSPC, "No space left on device")

        self.patch(real, "reserve", refuse)
        self.assertRaises(DiskFull, file.allocate, 2 << 20)
        self.assertEqual(self.disk.stat(file.path).allocated, before)

    def test_take_back(self) -> None:
        """A file takes most of what is left, although that is less than it had."""
        file = self.disk.open(f"{self.root}/a", create=True)
        self.addCleanup(file.close)
        self.patch(self.disk, "space", lambda path: Space(1 << 30, (1 << 20) - self.disk.stat(path).allocated))
        take_back(self.disk, file, 4 << 20)
        self.assertTrue(900_000 < self.disk.stat(file.path).allocated <= 1 << 20)

    def test_allocate_where_nothing_can_be_reserved(self) -> None:
        """A file system without reservations is no error while there is room."""

        def refuse(descriptor: int, length: int) -> None:
            raise OSError(errno.EOPNOTSUPP, "Operation not supported")

        self.patch(real, "reserve", refuse)
        file = self.disk.open(os.path.join(self.root, "f"), create=True)
        self.addCleanup(file.close)
        file.allocate(1000)
        self.assertEqual(file.size(), 0)

    def test_short_writes_are_finished(self) -> None:
        """When the kernel takes only a part, the rest follows at the right offset."""
        whole = os.pwritev

        def short(descriptor: int, pieces: list[bytes], offset: int) -> int:
            return whole(descriptor, [b"".join(pieces)[:5]], offset)

        self.patch(os, "pwritev", short)
        file = self.disk.open(os.path.join(self.root, "f"), create=True)
        self.addCleanup(file.close)
        self.assertEqual(file.pwrite([b"abc", b"", b"defgh", b"ijklmn"], 2), 14)
        self.assertEqual(file.pread(100, 0), b"\0\0abcdefghijklmn")

    def test_short_reads_are_finished(self) -> None:
        """When the kernel gives only a part, the rest is read too."""
        whole = os.pread
        file = self.disk.open(os.path.join(self.root, "f"), create=True)
        self.addCleanup(file.close)
        file.pwrite([b"abcdefghij"], 0)
        self.patch(os, "pread", lambda descriptor, length, offset: whole(descriptor, min(length, 3), offset))
        self.assertEqual(file.pread(8, 1), b"bcdefghi")
        self.assertEqual(file.pread(80, 1), b"bcdefghij")

    def test_failed_sync_is_final(self) -> None:
        """After one failed fdatasync the file refuses every further sync, though the kernel would say yes (S31)."""
        answers = [OSError(errno.EIO, "Input/output error")]
        asked: list[int] = []

        def kernel(descriptor: int) -> None:
            asked.append(descriptor)
            if answers:
                raise answers.pop()

        self.patch(real, "sync_descriptor", kernel)
        file = self.disk.open(os.path.join(self.root, "f"), create=True)
        self.addCleanup(file.close)
        self.assertRaises(SyncFailed, file.sync)
        self.assertRaises(SyncFailed, file.sync)
        self.assertEqual(len(asked), 1)

    def test_folder_without_sync(self) -> None:
        """A file system that cannot sync folders is no broken disk; any other error is."""
        answer = [errno.EINVAL]

        def kernel(descriptor: int) -> None:
            raise OSError(answer[0], "no")

        self.patch(os, "fsync", kernel)
        self.disk.sync_folder(self.root)
        answer[0] = errno.EIO
        self.assertRaises(SyncFailed, self.disk.sync_folder, self.root)

    def test_blocks_for_root(self) -> None:
        """On ext4 root may write them.  What btrfs keeps back is its own."""
        found = {"f_blocks": 1000, "f_frsize": 1 << 20, "f_bavail": 0, "f_bfree": 50}
        self.patch(os, "geteuid", lambda: 0)
        for files, writable in ((100, 34 << 20), (0, 0)):
            counted = SimpleNamespace(**found, f_files=files, f_favail=files)
            self.patch(os, "statvfs", lambda path, counted=counted: counted)
            self.assertEqual(self.disk.space(self.root).writable, writable)

    def test_no_inodes(self) -> None:
        """A disk that takes no new file has no free space, unless its file system does not count files."""
        found = {"f_blocks": 9, "f_frsize": 10, "f_bavail": 5, "f_bfree": 5}
        for files, free_files, free in ((100, 1, 50), (100, 0, 0), (0, 0, 50), (100, -1, 50)):
            counted = SimpleNamespace(**found, f_files=files, f_favail=free_files)
            self.patch(os, "statvfs", lambda path, counted=counted: counted)
            self.assertEqual(self.disk.space(self.root), Space(90, free, free > 0))

    def test_no_write_through_links(self) -> None:
        """A symbolic link in the place of a file is not written through, and its target stays."""
        target, link = os.path.join(self.root, "target"), os.path.join(self.root, "link")
        self.disk.open(target, create=True).close()
        os.symlink(target, link)
        self.assertRaises(DiskError, self.disk.open, link, create=True)
        self.disk.open(link, writable=False).close()

    def test_remove_tree_leaves_link_targets(self) -> None:
        """Removing a tree removes links in it, never what they point to."""
        for name in ("kept", "gone"):
            self.disk.make_folders(os.path.join(self.root, name))
        self.disk.open(os.path.join(self.root, "kept", "f"), create=True).close()
        os.symlink(os.path.join(self.root, "kept"), os.path.join(self.root, "gone", "link"))
        self.disk.remove_tree(os.path.join(self.root, "gone"))
        self.assertEqual(self.disk.list_folder(self.root), ["kept"])
        self.assertEqual(self.disk.list_folder(os.path.join(self.root, "kept")), ["f"])

    def test_read_only_folder(self) -> None:
        """A file system that takes no writes is ReadOnly."""
        with self.assertRaises((ReadOnly, NotFound)) as caught:
            self.disk.open("/proc/dfs-cannot-be-made", create=True)
        self.assertIn("/proc/dfs-cannot-be-made", str(caught.exception))

    def test_made_folders_are_synced(self) -> None:
        """Each parent that got a new folder is fsynced."""
        synced: list[str] = []
        self.patch(self.disk, "sync_folder", synced.append)
        self.disk.make_folders(os.path.join(self.root, "a", "b"))
        self.assertEqual(synced[1:], [self.root, os.path.join(self.root, "a")])

    def test_killed_while_folders_are_made(self) -> None:
        """Wherever the process is killed, the next start leaves no name on the way to the folder that is not durable
        (S09, R26)."""
        folder = os.path.join(self.root, "srv", "dfs", "meta-1")
        for kill_at in range(5):
            self.disk.remove_tree(os.path.join(self.root, "srv"))
            durable: set[str] = set()
            left = kill_at

            def sync(path: str) -> None:
                nonlocal left
                if left == 0:
                    raise KeyboardInterrupt
                left -= 1
                durable.update(os.path.join(path, name) for name in os.listdir(path))  # noqa: B023

            self.patch(self.disk, "sync_folder", sync)
            with contextlib.suppress(KeyboardInterrupt):
                self.disk.make_folders(folder)
            left = 100
            self.disk.make_folders(folder)
            self.assertEqual([step for step in (folder, *steps_to(folder, self.root)) if step not in durable], [])

    def test_many_folders_share_syncs(self) -> None:
        """Folders that are made together cost one sync a parent, not one each: a disk takes milliseconds for one."""
        synced: list[str] = []
        self.patch(self.disk, "sync_folder", synced.append)
        self.disk.make_folders(*(os.path.join(self.root, "a", name) for name in "xyz"))
        self.assertEqual(synced[1:], [self.root, os.path.join(self.root, "a")])

    def test_a_folder_that_is_there_is_synced(self) -> None:
        """A folder whose maker was killed before its sync is durable before anybody counts on it (S09, R26)."""
        synced: list[str] = []
        os.mkdir(os.path.join(self.root, "a"))
        self.patch(self.disk, "sync_folder", synced.append)
        self.disk.make_folders(os.path.join(self.root, "a"))
        self.disk.make_folders(os.path.join(self.root, "a", "b"))
        self.assertEqual(synced, [self.root, self.root, os.path.join(self.root, "a")])

    def test_nothing_is_inherited(self) -> None:
        """Files and locks are not passed on to child processes."""
        file = self.disk.open(os.path.join(self.root, "f"), create=True)
        lock = self.disk.lock(os.path.join(self.root, "lock"))
        self.addCleanup(file.close)
        self.addCleanup(lock.release)
        for descriptor in (file._descriptor, lock._descriptor):
            self.assertFalse(os.get_inheritable(descriptor))

    def test_lock_of_a_file_that_was_renamed(self) -> None:
        """S41: a lock is the path's: who took one on a file that has another name by now did not get it."""
        part, final = f"{self.root}/part", f"{self.root}/final"
        first, flock = self.disk.lock(part), fcntl.flock

        def after_the_rename(descriptor: int, how: int) -> None:
            self.disk.rename(part, final)
            first.release()
            flock(descriptor, how)

        self.patch(fcntl, "flock", after_the_rename)
        self.assertRaises(Locked, self.disk.lock, part)
        self.patch(fcntl, "flock", flock)
        self.disk.lock(part).release()

    def test_lock_ends_with_its_process(self) -> None:
        """A lock excludes other processes and ends when its holder is killed."""
        path = os.path.join(self.root, "lock")
        holder = subprocess.Popen(
            [sys.executable, "-c", HOLDER, path],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)},
        )
        assert holder.stdout is not None and holder.stdin is not None
        finish: Callable[[], int] = holder.wait
        self.addCleanup(finish)
        self.addCleanup(holder.stdout.close)
        self.addCleanup(holder.stdin.close)
        self.addCleanup(holder.kill)
        self.assertEqual(holder.stdout.readline(), b"held\n")
        self.assertRaises(Locked, self.disk.lock, path)
        holder.send_signal(signal.SIGKILL)
        holder.wait()
        self.disk.lock(path).release()


class LibraryTests(SynchronousTestCase):
    """Functions of libc that Python does not offer."""

    def test_offsets(self) -> None:
        """On 32-bit machines `fallocate` takes offsets of 32 bits, and `fallocate64` is what we mean; where there is
        one function only, it takes 64."""
        self.assertEqual(offset_function(SimpleNamespace(fallocate=32, fallocate64=64), "fallocate"), 64)
        self.assertEqual(offset_function(SimpleNamespace(fallocate=64), "fallocate"), 64)

    def test_interrupted(self) -> None:
        """Space is reserved though a signal came meanwhile."""
        answers = [-1, 0]

        def interrupted(*_: object) -> int:
            ctypes.set_errno(errno.EINTR)
            return answers.pop(0)

        self.patch(real, "_fallocate", interrupted)
        real.reserve(0, 1)
        self.assertEqual(answers, [])
