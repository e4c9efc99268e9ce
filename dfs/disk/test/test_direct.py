"""Writes past the page cache, on the real file system."""

import errno
import fcntl
import os
import subprocess
from random import Random

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from dfs.disk import direct
from dfs.disk.direct import BUFFER_BYTES, MIN_DIRECT_BYTES, DirectDisk
from dfs.disk.encrypted import EncryptedDisk
from dfs.disk.errors import DiskError, DiskFull
from dfs.disk.real import PAGE
from dfs.test.marks import as_root

CONTENT = Random(1).randbytes(2 * BUFFER_BYTES + PAGE + 77)


class DirectTests(SynchronousTestCase):
    def setUp(self):
        self.disk, self.path = DirectDisk(), os.path.abspath(self.mktemp())
        self.file = self.disk.open(self.path, create=True)
        self.addCleanup(self.file.close)
        self.file.bypass_cache()
        self.file.pwrite([bytes(MIN_DIRECT_BYTES)], 0)
        if self.disk.pages.is_refused:
            raise SkipTest("this file system has no O_DIRECT")
        self.file.truncate(0)
        self.direct, self.kernel = [], os.pwrite
        self.patch(direct.os, "pwrite", self.pwrite)

    def pwrite(self, descriptor, pages, offset):
        self.assertTrue(fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_DIRECT)
        self.direct.append((offset, len(pages)))
        return self.kernel(descriptor, pages, offset)

    def check(self, expected):
        self.file.sync()
        self.assertTrue(self.file.pread(len(expected) + 1, 0) == expected)

    def test_long_write(self):
        """Its whole pages are direct, however the pieces are cut, and the rest follows in the ordinary way."""
        pieces = [CONTENT[:5], b"", memoryview(CONTENT)[5 : BUFFER_BYTES + 9], bytearray(CONTENT[BUFFER_BYTES + 9 :])]
        self.assertEqual(self.file.pwrite(pieces, 0), len(CONTENT))
        self.assertEqual(self.direct, [(0, BUFFER_BYTES), (BUFFER_BYTES, BUFFER_BYTES), (2 * BUFFER_BYTES, PAGE)])
        self.check(CONTENT)

    def test_beside_cached_writes(self):
        """Short and unaligned writes use the cache, and a direct write over them wins."""
        self.file.pwrite([b"x" * MIN_DIRECT_BYTES], 1)
        self.file.pwrite([b"y" * (MIN_DIRECT_BYTES - 1)], 0)
        self.assertEqual(self.direct, [])
        self.file.pwrite([CONTENT[:MIN_DIRECT_BYTES]], PAGE)
        self.check(b"y" * PAGE + CONTENT[:MIN_DIRECT_BYTES])

    def test_not_asked(self):
        """A file that was not told to bypass the cache does not."""
        self.file = self.disk.open(self.path)
        self.addCleanup(self.file.close)
        self.file.pwrite([CONTENT], 0)
        self.assertEqual(self.direct, [])

    def test_refused(self):
        """Where the file system refuses, the bytes are written all the same, and it is not asked again."""

        def refuse(*_):
            raise OSError(errno.EINVAL, "refused")

        self.kernel = refuse
        self.file.pwrite([CONTENT], 0)
        self.file.pwrite([CONTENT], 0)
        self.assertEqual(len(self.direct), 1)
        self.check(CONTENT)

    def test_short_write(self):
        """A write goes on where the kernel stopped."""
        write = self.kernel
        self.kernel = lambda descriptor, pages, offset: write(descriptor, pages[:PAGE], offset)
        self.assertEqual(self.file.pwrite([CONTENT], 0), len(CONTENT))
        self.check(CONTENT)

    def test_errors(self):
        """A full or failing disk is reported, and the file takes ordinary writes afterwards."""
        for number, kind in ((errno.ENOSPC, DiskFull), (errno.EIO, DiskError)):

            def fail(*_, number=number):
                raise OSError(number, "failed")

            self.kernel = fail
            self.assertEqual(self.assertRaises(kind, self.file.pwrite, [CONTENT], 0).errno, number)
            self.file.pwrite([b"abc"], 0)
            self.check(b"abc")

    def test_encrypted(self):
        """An encrypted file is written directly too, though each write ends in a partial page."""
        self.file = EncryptedDisk(self.disk, bytes(32), os.urandom).open(self.path)
        self.addCleanup(self.file.close)
        self.file.bypass_cache()
        self.file.pwrite([CONTENT[:MIN_DIRECT_BYTES]], 0)
        self.file.pwrite([CONTENT[MIN_DIRECT_BYTES : 3 * MIN_DIRECT_BYTES]], MIN_DIRECT_BYTES)
        self.assertEqual(len(self.direct), 2)
        self.check(CONTENT[: 3 * MIN_DIRECT_BYTES])


class RefusingTests(SynchronousTestCase):
    @as_root
    def test_ramfs(self):
        """On a real file system without O_DIRECT the bytes are written in the ordinary way."""
        os.mkdir(folder := os.path.abspath(self.mktemp()))
        if subprocess.run(["mount", "-t", "ramfs", "ramfs", folder], capture_output=True, check=False).returncode:
            raise SkipTest("ramfs cannot be mounted here")
        self.addCleanup(subprocess.run, ["umount", folder], check=True)
        disk = DirectDisk()
        file = disk.open(f"{folder}/file", create=True)
        self.addCleanup(file.close)
        file.bypass_cache()
        self.assertEqual(file.pwrite([CONTENT], 0), len(CONTENT))
        self.assertTrue(disk.pages.is_refused)
        self.assertTrue(file.pread(len(CONTENT) + 1, 0) == CONTENT)
