"""The emulated spinning disk keeps its bytes, and counts what a real one would pay for."""

from __future__ import annotations

import os
import random
from contextlib import ExitStack
from pathlib import Path

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from bench.lab.disks import run
from bench.lab.network import NotPermitted
from bench.lab.spinning import SpinningDisk

CONTENT = random.Random(1).randbytes(16 << 20)


class SpinningDiskTests(SynchronousTestCase):
    def setUp(self) -> None:
        folder = Path(self.mktemp()).absolute()
        folder.mkdir()
        cleanup = ExitStack()
        self.addCleanup(cleanup.close)
        try:
            self.disk = SpinningDisk(folder, "disk", cleanup, 64 << 20)
        except NotPermitted as error:
            raise SkipTest(str(error)) from None
        self.file = self.disk.path / "file"
        self.file.write_bytes(CONTENT)
        self.disk.drop_cache()

    def test_bytes(self) -> None:
        """What was written is there after the disk was plugged in again."""
        self.disk.replug()
        self.assertEqual(self.file.read_bytes(), CONTENT)

    def test_seeks(self) -> None:
        """Reading backwards costs a seek each time, and reading in order hardly any."""
        before = self.disk.counts()
        with self.file.open("rb", buffering=0) as file:
            for mebibyte in reversed(range(16)):
                os.pread(file.fileno(), 4096, mebibyte << 20)
        self.disk.drop_cache()
        between = self.disk.counts()
        self.file.read_bytes()
        self.assertGreaterEqual((between - before).read_seeks, 16)
        self.assertGreaterEqual((between - before).busy, 0.16)
        self.assertLess((self.disk.counts() - between).read_seeks, 12)

    def test_stall_and_spin_up(self) -> None:
        """A stall is served once, and a disk that has spun down spins up for the next request."""
        self.disk.stall(0.01)
        self.disk.spin_down(0.01)
        for _ in range(2):
            self.file.write_bytes(b"new")
            run("sync", self.file)
        self.assertEqual(self.disk.counts().stalls, 1)
        self.assertEqual(self.disk.counts().spin_ups, 1)
