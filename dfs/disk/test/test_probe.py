"""The probe of a disk, and the watch that repeats it."""

import errno
import os
import shutil

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.errors import DiskError, DiskFull, ReadOnly
from dfs.disk.probe import PROBE_TIMEOUT_TICKS, SOUND, Condition, DiskState, DiskWatch, Probe
from dfs.disk.real import RealDisk


class RefusingDisk(RealDisk):
    """Raises the error that ``refuses`` returns for the name of a file that is opened."""

    def refuses(self, name, writable):
        return None

    def open(self, path, create=False, exclusive=False, writable=True):
        if error := self.refuses(os.path.basename(path), writable):
            raise error
        return super().open(path, create, exclusive, writable)


EIO = DiskError("", "Input/output error", errno.EIO)
EROFS = ReadOnly("", "Read-only file system", errno.EROFS)


class ProbeCase(SynchronousTestCase):
    def setUp(self):
        self.disk, self.folder = RefusingDisk(), os.path.abspath(self.mktemp())
        self.disk.make_folders(self.folder)
        for name in ("identity", "numbers"):
            self.disk.open(f"{self.folder}/{name}", create=True).close()
        self.addCleanup(self.disk.lock(f"{self.folder}/lock").release)
        self.probe = Probe(self.disk, self.folder, "lock", ("identity", "numbers"))


class ProbeTests(ProbeCase):
    def state(self, refuses):
        self.disk.refuses = refuses
        found = self.probe.run()
        return found and found.state

    def test_states(self):
        """Only a disk that reads nothing has failed; one bad file or a lack of space or descriptors proves nothing."""
        for refuses, state in (
            (lambda name, writable: None, DiskState.SOUND),
            (lambda name, writable: name == "probe" and EIO, DiskState.SOUND),
            (lambda name, writable: writable and DiskFull("", "full", errno.ENOSPC), DiskState.SOUND),
            (lambda name, writable: writable and EROFS, DiskState.READ_ONLY),
            (lambda name, writable: name != "numbers" and EIO, DiskState.READ_ONLY),
            (lambda name, writable: EIO, DiskState.FAILED),
            (lambda name, writable: DiskError("", "Too many open files", errno.EMFILE), None),
        ):
            self.assertEqual(self.state(refuses), state)

    def test_empty_mount_point(self):
        """An empty folder in the place of the data folder is not written to, and the data folder counts again."""
        os.rename(self.folder, f"{self.folder}.away")
        os.mkdir(self.folder)
        found = self.probe.run()
        self.assertEqual((found.is_gone, found.is_remounted, os.listdir(self.folder)), (True, False, []))
        os.rename(f"{self.folder}.away", self.folder)
        self.assertEqual(self.probe.run(), SOUND)

    def test_other_mount(self):
        """A folder with the same files is not the one that this process has locked."""
        os.rename(self.folder, f"{self.folder}.away")
        shutil.copytree(f"{self.folder}.away", self.folder)
        self.assertTrue(self.probe.run().is_remounted)


class WatchTests(ProbeCase):
    def setUp(self):
        super().setUp()
        self.calls, self.found = [], []
        self.watch = DiskWatch(self.probe, self.call, 5.0, self.found.append)

    def call(self, function):
        self.calls.append(Deferred())
        return self.calls[-1]

    def test_hang(self):
        """A probe that hangs is not repeated, fails the disk and releases those who wait, until it returns."""
        self.watch.tick()
        checked = self.watch.check()
        for _ in range(PROBE_TIMEOUT_TICKS):
            self.assertEqual(self.found, [])
            self.watch.tick(100)
        self.assertEqual((self.successResultOf(checked).state, len(self.calls)), (DiskState.FAILED, 1))
        self.calls[0].callback(SOUND)
        self.assertEqual(self.watch.condition, SOUND)

    def ticks_until_a_probe(self):
        probes = len(self.calls)
        return next(count for count in range(1, 1000) if self.watch.tick() or len(self.calls) > probes)

    def test_long_interval(self):
        """A sound disk is left alone for the whole interval.  One that has failed is probed until it works again."""
        self.watch = DiskWatch(self.probe, self.call, 3600.0, self.found.append)
        for found, seconds in ((SOUND, 3600), (Condition(DiskState.FAILED), 3600), (SOUND, 20), (SOUND, 3600)):
            self.assertEqual(self.ticks_until_a_probe() * self.watch.tick_length, seconds)
            self.calls[-1].callback(found)

    def test_hang_with_a_long_interval(self):
        """A disk for which calls wait is probed at the next tick, and has failed a minute later."""
        self.watch = DiskWatch(self.probe, self.call, 3600.0, self.found.append)
        self.watch.is_in_doubt = lambda: True
        self.assertEqual(self.ticks_until_a_probe(), 1)
        for _ in range(PROBE_TIMEOUT_TICKS):
            self.watch.tick()
        self.assertEqual(self.found, [Condition(DiskState.FAILED, "it has not answered for more than 60 s")])

    def test_check_is_fresh(self):
        """A check is not answered by a probe that began before it."""
        self.watch.tick()
        checked = self.watch.check()
        self.calls[0].callback(SOUND)
        self.assertNoResult(checked)
        self.calls[1].callback(SOUND)
        self.assertEqual(self.successResultOf(checked), SOUND)
