"""The emulated spinning disk keeps its bytes, and counts what a real one would pay for."""

import os
import random
from contextlib import ExitStack
from pathlib import Path

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from bench.lab.disks import run
from bench.lab.network import NotPermitted
from bench.lab.spinning import SEEK, Counts, SpinningDisk

CONTENT = random.Random(1).randbytes(16 << 20)
PAGE = 4096
QUEUE = 32
READS = 3 * QUEUE


def new_disk(test: SynchronousTestCase, sorts: bool = True) -> SpinningDisk:
    folder = Path(test.mktemp()).absolute()
    folder.mkdir()
    cleanup = ExitStack()
    test.addCleanup(cleanup.close)
    try:
        return SpinningDisk(folder, "disk", cleanup, 64 << 20, sorts=sorts)
    except NotPermitted as error:
        raise SkipTest(str(error)) from None


class SpinningDiskTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.disk = new_disk(self)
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


class SortingTests(SynchronousTestCase):
    def read_backwards(self, disk: SpinningDisk, step: int) -> Counts:
        """Ask a sleeping drive for pages at falling offsets, all at once.  Returns what they cost."""
        offsets = [number * step for number in reversed(range(READS))]
        disk.unmount()
        with open(disk.image, "r+b") as image:
            for offset in offsets:
                os.pwrite(image.fileno(), offset.to_bytes(PAGE), offset)

        with open(disk.device, "rb", buffering=0) as device:
            os.posix_fadvise(device.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            before = disk.counts()
            disk.spin_down(0.5)
            for offset in offsets:
                os.posix_fadvise(device.fileno(), offset, PAGE, os.POSIX_FADV_WILLNEED)
            self.assertEqual([int.from_bytes(os.pread(device.fileno(), PAGE, offset)) for offset in offsets], offsets)
        return disk.counts() - before

    def test_neighbours(self) -> None:
        """Waiting reads that lie close together share a seek.  A full sweep takes no more, so none starves."""
        seeks = self.read_backwards(new_disk(self), 16 * PAGE).read_seeks
        self.assertGreaterEqual(seeks, READS // QUEUE)
        self.assertLess(seeks, READS // 4)

    def test_scattered(self) -> None:
        """Waiting reads that lie far apart cost a seek each, which is about half as long as that of a lone read."""
        counts = self.read_backwards(new_disk(self), 128 * PAGE)
        self.assertGreaterEqual(counts.read_seeks, READS)
        self.assertApproximates(counts.busy / counts.read_seeks, 0.55 * SEEK, 0.15 * SEEK)

    def test_unsorted(self) -> None:
        """A drive that does not sort pays a whole seek for each of them."""
        counts = self.read_backwards(new_disk(self, sorts=False), 16 * PAGE)
        self.assertGreaterEqual(counts.read_seeks, READS)
        self.assertGreaterEqual(counts.busy, READS * SEEK)
