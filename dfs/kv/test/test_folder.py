"""Tests of the store's folder: marker, choice of engine, switch, conversion."""

import os
import shutil
from collections.abc import Callable
from itertools import count
from random import Random

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.errors import Locked
from dfs.disk.real import RealDisk
from dfs.kv import folder
from dfs.kv.convert import convert
from dfs.kv.engines import BERKELEYDB, MEMORY, SEMIDBM, is_installed
from dfs.kv.errors import MarkerLost, StoreCorrupt, StoreError, WrongStore
from dfs.kv.folder import Marker, StoreFolder, choose, decode_marker
from dfs.kv.interfaces import Batch, scan_all
from dfs.kv.test.batch_file_contract import flip
from dfs.kv.test.opened import OpenedStore
from dfs.simulation.world.disk import SimulatedCrash, SimulatedDisk

OTHER = BERKELEYDB if is_installed(BERKELEYDB) else MEMORY


class StoreFolderTests(SynchronousTestCase):
    """One folder, one engine at a time."""

    def setUp(self) -> None:
        self.path = os.path.abspath(self.mktemp())
        self.disk = RealDisk()

    def fill(self, engine: str = SEMIDBM) -> list[tuple[bytes, bytes]]:
        store = OpenedStore(engine, self.path)
        store.apply(Batch({b"%03d" % i: b"%d" % i * 9 for i in range(200)}))
        pairs = list(scan_all(store, b""))
        store.close()
        return pairs

    def content(self, engine: str = "auto") -> list[tuple[bytes, bytes]]:
        store = OpenedStore(engine, self.path)
        try:
            return list(scan_all(store, b""))
        finally:
            store.close()

    def test_marker(self) -> None:
        """The marker's bytes are fixed; cut anywhere or with any bit flipped it is refused."""
        content = Marker("semidbm", 12).encode()
        self.assertEqual(content, b"dfs-store 1 semidbm 12 9a48395f\n")
        self.assertEqual(decode_marker(content, "STORE"), Marker("semidbm", 12))
        bad = [content[:cut] for cut in range(len(content))]
        for index in range(len(content) * 8):
            damaged = bytearray(content)
            damaged[index // 8] ^= 1 << (index % 8)
            bad.append(bytes(damaged))
        for each in bad:
            self.assertRaises(StoreCorrupt, decode_marker, each, "STORE")

    def test_auto(self) -> None:
        """auto takes what the folder has, else berkeleydb where it is installed, else semidbm."""
        self.assertEqual(choose("auto", None, self.path), BERKELEYDB if is_installed(BERKELEYDB) else SEMIDBM)
        self.patch(folder, "is_installed", lambda engine: False)
        store = OpenedStore("auto", self.path)
        self.assertEqual(store.engine, SEMIDBM)
        store.close()
        self.patch(folder, "is_installed", lambda engine: True)
        self.assertEqual(self.content("auto"), [])

    def test_another_engine(self) -> None:
        """A folder of another engine is refused with the command that converts it, and is left alone."""
        pairs = self.fill(SEMIDBM)
        with self.assertRaises(WrongStore) as caught:
            OpenedStore(BERKELEYDB, self.path)
        self.assertIn("dfs store convert --data DIR --to berkeleydb", str(caught.exception))
        self.assertEqual(self.content(), pairs)
        self.assertRaises(WrongStore, OpenedStore, "lmdb", self.path + "-new")

    def test_locked(self) -> None:
        """A folder in use is refused until its store is closed."""
        store = OpenedStore(SEMIDBM, self.path)
        self.assertRaises(Locked, OpenedStore, SEMIDBM, self.path)
        self.assertRaises(Locked, convert, self.path, OTHER)
        store.close()
        self.assertEqual(self.content(), [])

    def test_damaged_marker(self) -> None:
        """A marker with two damaged copies is an error, not a new store, and one sound copy is enough."""
        self.fill()
        for name in ("STORE", "STORE.copy"):
            flip(f"{self.path}/{name}", 20, 1)
        self.assertRaises(StoreCorrupt, OpenedStore, "auto", self.path)
        flip(f"{self.path}/STORE.copy", 20, 1)
        self.assertEqual(len(self.content()), 200)

    def test_outdated_copy(self) -> None:
        """A copy that an earlier release has left behind at a switch does not make an opening remove the tables."""
        self.fill()
        os.rename(f"{self.path}/tables-000001", f"{self.path}/tables-000002")
        flip(f"{self.path}/STORE", 20, 1)
        self.assertRaises(StoreCorrupt, OpenedStore, "auto", self.path)
        self.assertIn("tables-000002", os.listdir(self.path))

    def test_switch(self) -> None:
        """A replacement comes into force with the switch; until then, and if it is abandoned, the former stays."""
        pairs = self.fill()
        place = StoreFolder(self.disk, self.path)
        place.open()
        place.begin().apply(Batch({b"lost": b""}))
        place.begin().apply(Batch({b"new": b"1"}))
        shutil.copytree(self.path, self.path + "-crashed")
        self.assertEqual(place.switch().scan(b""), [(b"new", b"1")])
        place.begin().apply(Batch({b"abandoned": b""}))
        place.close()
        self.assertEqual(self.content(), [(b"new", b"1")])
        self.assertEqual(sorted(os.listdir(self.path)), ["LOCK", "STORE", "STORE.copy", "tables-000002"])
        self.path += "-crashed"
        self.assertEqual(self.content(), pairs)
        self.assertEqual(sorted(os.listdir(self.path)), ["LOCK", "STORE", "STORE.copy", "tables-000001"])

    def test_order_of_misuse(self) -> None:
        """A switch without a replacement and a replacement without a store are refused."""
        place = StoreFolder(self.disk, self.path)
        self.assertRaises(StoreError, place.begin)
        self.assertRaises(StoreError, place.switch)
        place.close()
        place.close()

    def test_convert(self) -> None:
        """A conversion keeps every pair, there and back."""
        pairs = self.fill(SEMIDBM)
        there = convert(self.path, OTHER)
        self.assertEqual((self.content(OTHER), there), (pairs, 200))
        self.assertEqual(convert(self.path, SEMIDBM), there)
        self.assertEqual(self.content(SEMIDBM), pairs)

    def test_nothing_to_convert(self) -> None:
        """An empty folder and a store of that engine are refused with a message."""
        self.assertRaises(StoreError, convert, self.path, SEMIDBM)
        self.fill(SEMIDBM)
        self.assertRaises(StoreError, convert, self.path, SEMIDBM)

    def test_conversion_that_dies(self) -> None:
        """A conversion that dies at any change of a name on disk leaves the old store or the new one, whole."""
        pairs = self.fill(SEMIDBM)
        original = self.path
        for step in range(1, 40):
            self.path = f"{original}-{step}"
            shutil.copytree(original, self.path)
            disk = DyingDisk(step)
            try:
                convert(self.path, MEMORY, disk)
            except Died:
                self.assertEqual(self.content(), pairs)
            else:
                self.assertEqual(self.content(MEMORY), pairs)
                self.assertTrue(step > 6, step)
                return
        self.fail("the conversion never ended")


class Died(BaseException):
    """The process is gone: nothing handles it."""


class DyingDisk(RealDisk):
    """Dies at the n-th call that changes names, and at every call after."""

    def __init__(self, calls: int) -> None:
        super().__init__()
        self.calls = calls

    def _count(self, call: Callable[[str], None], path: str) -> None:
        self.calls -= 1
        if self.calls <= 0:
            raise Died
        call(path)

    def rename(self, source: str, target: str) -> None:
        self._count(lambda path: RealDisk.rename(self, path, target), source)

    def sync_folder(self, path: str) -> None:
        self._count(lambda name: RealDisk.sync_folder(self, name), path)

    def remove_tree(self, path: str) -> None:
        self._count(lambda name: RealDisk.remove_tree(self, name), path)

    def make_folders(self, *paths: str, private: bool = True) -> None:
        self._count(lambda name: RealDisk.make_folders(self, *paths, private=private), paths[0])


class FoundingAgainTests(SynchronousTestCase):
    """A server has set its damaged tables aside, and makes empty ones."""

    def found(self, disk: SimulatedDisk) -> None:
        tables = StoreFolder(disk, "/data/tables", MEMORY, proof_of_use="/data/raft")
        tables.open()
        tables.close()

    def test_cut_off(self) -> None:
        """After a power cut at any step the next start goes on.  A marker that is lost later is still missed."""
        for step in count(1):
            disk = SimulatedDisk()
            disk.make_folders("/data/raft")
            disk.crash_at(step)
            try:
                self.found(disk)
                break
            except SimulatedCrash:
                disk.crash(Random(step))
            self.found(disk)
            disk.unlink("/data/tables/STORE")
            disk.unlink("/data/tables/STORE.copy")
            self.assertRaises(MarkerLost, self.found, disk)
        self.assertGreater(step, 10)
