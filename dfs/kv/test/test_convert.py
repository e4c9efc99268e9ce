"""A conversion of a store that stays in use."""

import errno
import os
import random
from contextlib import closing

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.errors import DiskFull, SyncFailed
from dfs.disk.interfaces import IDisk
from dfs.disk.real import RealDisk
from dfs.kv import convert
from dfs.kv.convert import Conversion
from dfs.kv.engines import ENGINES, MEMORY, SEMIDBM, is_installed
from dfs.kv.errors import NotConverted
from dfs.kv.folder import StoreFolder
from dfs.kv.interfaces import Batch, scan_all
from dfs.kv.test.contract import after, numbered
from dfs.simulation.world.disk import SimulatedCrash, SimulatedDisk

FOLDER = "/tables"
COPY = f"{FOLDER}/tables-000002"


class ConversionTests(SynchronousTestCase):
    """Slices are of five records, and a batch comes after each."""

    def setUp(self) -> None:
        self.patch(convert, "SLICE_RECORDS", 5)

    def fill(self, disk: IDisk, path: str = FOLDER, engine: str = MEMORY) -> None:
        self.folder = StoreFolder(disk, path, engine)
        self.store, self.applied = self.folder.open(), 6
        for index in range(1, self.applied + 1):
            self.store.apply(numbered(index))
        self.store.sync()

    def converted(self, engine: str = MEMORY, reserve: int = 0) -> None:
        conversion = Conversion(self.folder, self.store, engine)
        while conversion.step():
            self.applied += 1
            self.store.apply(numbered(self.applied))
            conversion.follow(numbered(self.applied))
        self.store = conversion.finish(reserve)

    def assert_unchanged(self, disk: IDisk) -> None:
        self.assertEqual(list(scan_all(self.store, b"")), after(self.applied))
        self.assertFalse(disk.exists(COPY))

    def test_in_use(self) -> None:
        """What is written and deleted during a conversion is in the new store, with each engine."""
        for engine in filter(is_installed, ENGINES):
            path = os.path.abspath(self.mktemp())
            self.fill(RealDisk(), path, SEMIDBM)
            with closing(self.folder):
                self.converted(engine)
            with closing(StoreFolder(RealDisk(), path, engine)) as folder:
                self.assertEqual(list(scan_all(folder.open(), b"")), after(self.applied))
            self.assertGreater(self.applied, 12)

    def test_copy_that_differs(self) -> None:
        """A copy with another value, a record less or one more is never switched to."""
        wrongs: list[dict[bytes, bytes | None]] = [{b"counter": b"x"}, {b"counter": None}, {b"a": b""}, {b"z": b""}]
        for wrong in wrongs:
            self.fill(disk := SimulatedDisk())
            conversion = Conversion(self.folder, self.store, MEMORY)
            conversion.step()
            conversion.follow(Batch(wrong))
            with self.assertRaises(NotConverted):
                while conversion.step():
                    pass
                conversion.finish()
            self.assert_unchanged(disk)

    def test_full_disk(self) -> None:
        """Whichever write finds the disk full, the copy is removed, the store goes on, and the next try works."""
        for operation, path in (("open", COPY), ("pwrite", COPY), ("pwrite", f"{FOLDER}/STORE.new")):
            self.fill(disk := SimulatedDisk())
            disk.inject(operation, path, DiskFull, errno.ENOSPC)
            self.assertRaises(NotConverted, self.converted)
            self.assert_unchanged(disk)
            self.converted()
            self.assertEqual(list(scan_all(self.store, b"")), after(self.applied))

    def test_failure_between_slices(self) -> None:
        """A batch that the copy cannot take is no error for its writer, and the copy is never used."""
        self.fill(disk := SimulatedDisk())
        conversion = Conversion(self.folder, self.store, MEMORY)
        while conversion.step():
            pass
        disk.inject("pwrite", COPY, DiskFull, errno.ENOSPC)
        conversion.follow(Batch({b"counter": b"7"}))
        self.assertRaises(NotConverted, conversion.finish)
        self.assert_unchanged(disk)

    def test_reserve(self) -> None:
        """The new store has its reserve before it is used.  Without space for that the former stays."""
        self.fill(disk := SimulatedDisk())
        self.assertRaises(NotConverted, self.converted, reserve=disk.space(FOLDER).total)
        self.assert_unchanged(disk)
        self.converted(reserve=1 << 20)
        self.assertGreaterEqual(self.store.reserved, 1 << 20)

    def test_marker_in_doubt(self) -> None:
        """If the sync after the marker's rename fails, the close keeps both stores, because it may name either."""
        self.fill(disk := SimulatedDisk())
        self.folder.begin()
        disk.inject("sync_folder", FOLDER, SyncFailed, errno.EIO)
        self.assertRaises(SyncFailed, self.folder.switch)
        self.folder.close()
        self.assertEqual([disk.exists(f"{FOLDER}/tables-000001"), disk.exists(COPY)], [True, True])

    def test_power_cut(self) -> None:
        """At whatever operation the power fails, a prefix of the batches with every synced one is left."""
        for step in range(1, 500):
            self.fill(disk := SimulatedDisk())
            disk.crash_at(step)
            try:
                self.converted()
            except SimulatedCrash:
                disk.crash(random.Random(step))
                disk.crash_at(None)
                store = StoreFolder(disk, FOLDER).open()
                count = int(store.get(b"counter") or b"0")
                self.assertTrue(6 <= count <= self.applied, (step, count))
                self.assertEqual(list(scan_all(store, b"")), after(count))
            else:
                self.assertGreater(step, 30)
                return
        self.fail("the conversion never ended")
