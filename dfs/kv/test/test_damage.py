"""Damage in the real files of each engine gives an error, and never a short or a wrong answer (R31)."""

import ctypes
import os
import shutil
import sqlite3
from collections.abc import Callable
from contextlib import closing
from errno import EIO
from functools import partial
from pathlib import Path
from random import Random

from twisted.trial.unittest import SynchronousTestCase

from dfs.disk.errors import DiskError
from dfs.disk.real import RealDisk, RealFile
from dfs.kv import page_check
from dfs.kv.engines import BERKELEYDB, SEMIDBM, SQLITE, is_installed, open_engine
from dfs.kv.errors import StoreCorrupt, StoreFailed
from dfs.kv.interfaces import Batch, IKeyValueStore
lazy from dfs.kv import berkeley

PAGE = 4096
ROUNDS = 15
RECORDS = {b"name-%04d" % number: b"%d," % number * (1500 if number % 200 == 0 else 12) for number in range(1200)}


def overwrite(path: str, offset: int, content: bytes) -> None:
    with open(path, "r+b") as file:
        file.seek(offset)
        file.write(content)


class DamageContract:
    engine: str

    def setUp(self) -> None:
        self.sound = os.path.abspath(self.mktemp())
        self.addCleanup(shutil.rmtree, os.path.dirname(self.sound))
        keys = sorted(RECORDS)
        Random(0).shuffle(keys)
        with closing(self.open(self.sound)) as store:
            for at in range(0, len(keys), 100):
                store.apply(Batch({key: RECORDS[key] for key in keys[at : at + 100]}))
        (self.name,) = (name for name in os.listdir(self.sound) if name in ("data", "tables.db", "tables.sqlite"))
        with open(f"{self.sound}/{self.name}", "rb") as file:
            self.content = file.read().rstrip(b"\x00")

    def open(self, folder: str) -> IKeyValueStore:
        return open_engine(self.engine, RealDisk(), folder, cache=1 << 20)

    def copy(self) -> str:
        shutil.rmtree(f"{self.sound}.copy", ignore_errors=True)
        return shutil.copytree(self.sound, f"{self.sound}.copy")

    def readers(self) -> list[Callable[[IKeyValueStore], None]]:
        pairs = sorted(RECORDS.items())

        def snapshot(store: IKeyValueStore) -> None:
            view = store.snapshot()
            self.assertEqual([pair for piece in iter(partial(view.read, 9000), []) for pair in piece], pairs)

        def change(store: IKeyValueStore) -> None:
            store.apply(Batch({key + b"+": b"" for key in RECORDS}))
            self.assertEqual(store.scan(b"", None, 9999)[::2], pairs)

        return [
            lambda store: self.assertEqual({key: store.get(key) for key in RECORDS}, RECORDS),
            lambda store: self.assertEqual(store.scan(b"name", b"namf", 9999), pairs),
            lambda store: self.assertEqual(store.scan(b"", None, 9999, reverse=True), pairs[::-1]),
            snapshot,
            change,
        ]

    def is_found(self, offset: int, content: bytes, read: Callable[[IKeyValueStore], None]) -> bool:
        """Whether the damage gives StoreCorrupt; else the answers are right."""
        folder = self.copy()
        overwrite(f"{folder}/{self.name}", offset, content)
        try:
            with closing(self.open(folder)) as store:
                read(store)
        except StoreCorrupt:
            return True
        return False

    def check(self, damage: Callable[[Random, int], tuple[int, bytes]]) -> None:
        """Each round damages one page.  The last is spared: its damage may pass for a write that a crash tore."""
        readers, found = self.readers(), 0
        for seed in range(ROUNDS):
            chance = Random(seed)
            offset, content = damage(chance, chance.randrange(len(self.content) // PAGE - 3) * PAGE)
            found += self.is_found(offset, content, readers[seed % len(readers)])
        self.assertGreater(found, ROUNDS // 4)

    def test_zeroed_pages(self) -> None:
        """A page or its first sector is zeroed."""
        self.check(lambda chance, page: (page, bytes(chance.choice((512, PAGE)))))

    def test_flipped_bits(self) -> None:
        """A bit flips, in every other round in the head of a page."""

        def flip(chance: Random, page: int) -> tuple[int, bytes]:
            offset = page + chance.randrange(chance.choice((32, PAGE)))
            return offset, bytes([self.content[offset] ^ 1 << chance.randrange(8)])

        self.check(flip)

    def test_misdirected_pages(self) -> None:
        """A sound page is written to the place of another."""

        def misdirect(chance: Random, page: int) -> tuple[int, bytes]:
            other = chance.randrange(len(self.content) // PAGE) * PAGE
            return page, self.content[other : other + PAGE]

        self.check(misdirect)

    def test_damage_while_it_is_open(self) -> None:
        """Damage that a running store meets is damage for every later call too, so that its member acts on it."""
        with closing(self.open(self.sound)) as store:
            overwrite(f"{self.sound}/{self.name}", PAGE, bytes(len(self.content) - PAGE))
            self.assertRaises(StoreCorrupt, store.scan, b"", None, 9999)
            self.assertRaises(StoreCorrupt, store.get, b"absent")


class SemidbmDamageTests(DamageContract, SynchronousTestCase):
    engine = SEMIDBM

    def test_unreadable_sector(self) -> None:
        """It counts as damage, or every start would fail on it."""

        def fail(file: RealFile, length: int, offset: int) -> bytes:
            raise DiskError(file.path, "Input/output error", EIO)

        self.patch(RealFile, "pread", fail)
        self.assertRaises(StoreCorrupt, self.open, self.sound)


class SqliteDamageTests(DamageContract, SynchronousTestCase):
    engine = SQLITE

    def test_unreadable_sector(self) -> None:
        """It counts as damage, or every start would fail on it.  A failed write does not."""
        error = sqlite3.OperationalError("disk I/O error")

        def fail(*args: object, **options: object) -> None:
            raise error

        self.patch(sqlite3, "connect", fail)
        for code in (8458, sqlite3.SQLITE_IOERR_READ):  # the first is SQLITE_IOERR_CORRUPTFS, for EIO
            error.sqlite_errorcode = code
            self.assertRaises(StoreCorrupt, self.open, self.sound)
        error.sqlite_errorcode = sqlite3.SQLITE_IOERR_WRITE
        self.assertRaises(StoreFailed, self.open, self.sound)

    def test_unreadable_journal(self) -> None:
        """The opening overwrites it in whole pages, because a commit could not write a part of such a page."""

        def fail(file: RealFile, length: int, offset: int) -> bytes:
            raise DiskError(file.path, "Input/output error", EIO)

        journal = Path(self.sound, "tables.sqlite-journal")
        journal.write_bytes(bytes(512) + b"old" * PAGE)
        self.patch(RealFile, "pread", fail)
        with closing(self.open(self.sound)) as store:
            self.assertEqual(journal.read_bytes(), bytes(4 * PAGE))
            self.readers()[-1](store)


class BerkeleyDamageTests(DamageContract, SynchronousTestCase):
    engine = BERKELEYDB
    skip = None if is_installed(BERKELEYDB) else "berkeleydb is not installed"

    def setUp(self) -> None:
        self.patch(berkeley, "LOG_FILE", 1 << 20)
        self.patch(berkeley, "LOG_BUFFER", 64 << 10)
        super().setUp()
        self.leaf = self.content.index(b"name-0601") // PAGE * PAGE

    def test_zeroed_leaf(self) -> None:
        """The engine takes it for the end of the tables, and its search never leaves it.  Every reader fails."""
        self.assertTrue(self.is_found(self.leaf, bytes(PAGE), self.readers()[1]))
        for read in self.readers():
            self.assertTrue(self.is_found(self.leaf, bytes(PAGE), read))

    def test_misdirected_leaf(self) -> None:
        """Its checksum is sound, and a search would end there without its key."""
        other = self.content.index(b"name-0101") // PAGE * PAGE
        self.assertTrue(self.is_found(self.leaf, self.content[other : other + PAGE], self.readers()[0]))

    def test_scans_without_the_check_of_pages(self) -> None:
        """A scan that ends at a zeroed page fails even where that page has reached the engine."""
        for read in self.readers()[1:4]:
            folder = self.copy()
            overwrite(f"{folder}/{self.name}", self.leaf, bytes(PAGE))
            with closing(self.open(folder)) as store, page_check.recovery():
                self.assertRaises(StoreCorrupt, read, store)

    def test_zeroed_page_that_recovery_reads(self) -> None:
        """Recovery may read such a page, but it does not stay in the cache, where nothing would check it."""
        crashed = f"{self.sound}.crashed"
        with closing(self.open(self.sound)) as store:
            store.apply(Batch({b"name-0601": b"x"}))
            store.sync()
            shutil.copytree(self.sound, crashed)

        overwrite(f"{crashed}/{self.name}", self.leaf, bytes(PAGE))
        with closing(self.open(crashed)) as store:
            self.assertIn("fails its checks", str(self.assertRaises(StoreCorrupt, store.scan, b"", None, 9999)))

    def test_unreadable_page(self) -> None:
        """It is read once and counts as damage.  If the error passes, the tables open as they were."""
        reads = []

        def fail(descriptor: int, buffer: int, length: int, offset: int) -> int:
            reads.append(offset)
            ctypes.set_errno(EIO)
            return -1

        with closing(self.open(self.sound)) as store:
            patch = self.patch(page_check, "_pread", fail)
            self.assertRaises(StoreCorrupt, store.get, b"name-0601")
            patch.restore()
        self.assertEqual(len(reads), 1)
        with closing(self.open(self.sound)) as store:
            self.readers()[0](store)
