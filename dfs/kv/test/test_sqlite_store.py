"""Tests of the SQLite store."""

import os
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from pathlib import Path
from random import Random

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from dfs.disk import real
from dfs.kv import sqlite_store
from dfs.kv.blocks import Block, decode_block
from dfs.kv.engines import SQLITE, open_engine
from dfs.kv.errors import StoreCorrupt, StoreFailed
from dfs.kv.interfaces import Batch, IKeyValueStore, scan_all
from dfs.kv.sqlite_file import PAGE, TABLES
from dfs.kv.test.contract import StoreContract
from dfs.test.marks import slow

KILLED_IN_A_COMMIT = """
import os, sys
from dfs.disk.real import RealDisk
from dfs.kv.engines import open_engine
from dfs.kv.interfaces import Batch
store = open_engine("sqlite", RealDisk(), sys.argv[1], 16 << 10)
store.reserve(4 << 20)
store._file._db.set_trace_callback(lambda statement: statement == "COMMIT" and os._exit(9))
store.apply(Batch({b"%06d" % i: bytes(100) for i in range(5000)}))
store.sync()
"""


class SqliteStoreTests(StoreContract, SynchronousTestCase):
    """The SQLite store keeps the contract, with a cache of a few blocks."""

    def make(self, folder: str) -> IKeyValueStore:
        return open_engine(SQLITE, self.disk, folder, cache=16 << 10)

    def test_block_bytes(self) -> None:
        """The bytes of a block do not change."""
        content = Block(7, b"a", b"c", [b"a", b"bb"], [b"", b"xyz"]).encode()
        self.assertEqual(content.rstrip(b"\x00").hex(), "75c77a9c00000019000200130014001600166361626278797a")
        block = decode_block(7, b"a", content)
        self.assertEqual((block.high, block.keys, block.values), (b"c", [b"a", b"bb"], [b"", b"xyz"]))

    @slow
    def test_blocks_split_and_join(self) -> None:
        """Keys and values of all lengths come and go over many blocks, and the store holds what a dict holds."""
        self.patch(sqlite_store, "COMMIT_EVERY", 200 << 10)
        chance, store = Random(1), self.opened()
        keys = [b"p" * chance.choice((0, 0, 0, 900, 8000)) + b"%d" % i for i in range(600)]
        model: dict[bytes, bytes] = {}
        for turn in range(120):
            batch = Batch()
            for key in chance.sample(keys, 60):
                if chance.random() < (0.97 if turn // 30 % 2 else 0.2):
                    batch.delete(key)
                    model.pop(key, None)
                else:
                    batch.put(key, model.setdefault(key, chance.randbytes(chance.choice((0, 50, 300, 300, 70_000)))))
            store.apply(batch)
            if turn % 10 == 0:
                store.close()
                store = self.opened()
            start, end = sorted(chance.sample(keys, 2))
            inside = sorted(pair for pair in model.items() if start <= pair[0] < end)
            self.assertEqual((store.scan(start, end), store.scan(start, end, reverse=True)), (inside, inside[::-1]))
        self.assertEqual((self.pairs(store), store.count()), (sorted(model.items()), len(model)))

    def test_space(self) -> None:
        """Ascending keys fill their pages, also ahead of other keys, and deleted records give their pages back."""
        store, keys = self.opened(), [b"a%059d" % i for i in range(10_000)]
        store.apply(Batch({b"z%d" % i: bytes(88) for i in range(20)}))
        store.apply(Batch(dict.fromkeys(keys, bytes(35))))
        store.sync()
        self.assertLess(store.length(), 1_150_000)
        store.apply(Batch({key: None for key in keys if not key.endswith(b"00")}))
        store.sync()
        self.assertLess(store.length(), 80_000)

    def test_idle(self) -> None:
        """A sync without a change writes nothing."""
        store, statements = self.opened(), list[str]()
        store.apply(Batch({b"a": b"1"}))
        store.sync()
        store._file._db.set_trace_callback(statements.append)
        store.sync()
        self.assertEqual(statements, [])

    def test_reserve_outlasts_a_rollback(self) -> None:
        """The rollback after a kill in the middle of a commit gives none of the reserve away."""
        killed = subprocess.run([sys.executable, "-c", KILLED_IN_A_COMMIT, self.base], check=False, timeout=60)
        self.assertEqual(killed.returncode, 9)
        if self.disk.stat(f"{self.base}/{TABLES}").allocated < 4 << 20:
            raise SkipTest("this file system cannot allocate space in advance")
        self.assertNotEqual(Path(f"{self.base}/{TABLES}-journal").read_bytes()[0], 0)
        store = self.opened()
        self.assertEqual((self.pairs(store), store.reserved >= 4 << 20), ([], True))

    def test_sync_does_not_raise_the_reserve(self) -> None:
        """A member that is read-only for lack of reserve stays so when its tables are synced."""
        store = self.opened()
        store.reserve(1 << 20)
        if not store.reserved:
            raise SkipTest("this file system cannot allocate space in advance")
        for value in (b"a", b"b"):
            store.apply(Batch({b"%03d" % number: value * 1000 for number in range(100)}))
            before = store.reserved
            store.sync()
            self.assertLessEqual(store.reserved, before)

    def test_no_allocation(self) -> None:
        """Where no space can be allocated in advance, free pages and a long journal do not count as a reserve."""
        self.patch(real, "reserve", lambda *_: None)
        store = self.opened()
        for value in (bytes(100_000), None):
            store.apply(Batch({b"a": value}))
            store.sync()
        store.reserve(1 << 20)
        self.assertEqual(store.reserved, 0)

    def test_locked(self) -> None:
        """Another program's SQLite cannot touch the database, also after the reserve has grown."""
        self.opened().reserve(1 << 20)
        script = "import sqlite3, sys; sqlite3.connect(sys.argv[1], timeout=0).execute('SELECT * FROM blocks')"
        command = [sys.executable, "-c", script, f"{self.base}/{TABLES}"]
        self.assertIn(b"locked", subprocess.run(command, capture_output=True, check=False, timeout=60).stderr)

    def test_full_disk(self) -> None:
        """A commit that finds no free space ends the store, is not taken for damage, and leaves what was synced."""
        store = self.opened()
        store.apply(Batch({b"a": b"1"}))
        store.sync()
        store._file._db.execute("PRAGMA max_page_count = 8")
        store.apply(Batch({b"b": bytes(100_000)}))
        self.assertIn("full", str(self.assertRaises(StoreFailed, store.sync)))
        store.close()
        self.assertEqual(self.pairs(self.opened()), [(b"a", b"1")])

    def test_path_that_has_gone(self) -> None:
        """Tables whose folder was moved or unmounted under the store have failed, but are not damaged."""
        store = self.opened()
        store.apply(Batch({b"a": b"1"}))
        store.sync()
        store._file._lock()  # SQLite looks for the path when it next opens its journal
        folder = os.path.dirname(store._file._path)
        os.rename(folder, f"{folder}-moved")
        store.apply(Batch({b"b": b"2"}))
        self.assertIn("readonly", str(self.assertRaises(StoreFailed, store.sync)))
        store.close()
        os.rename(f"{folder}-moved", folder)
        self.assertEqual(self.pairs(self.opened()), [(b"a", b"1")])

    def test_unforeseen_error(self) -> None:
        """A batch that an unforeseen error cuts off is not committed by the close."""
        store = self.opened()

        def fail(*_: object) -> None:
            raise MemoryError

        patched = self.patch(Block, "split", fail)
        self.assertRaises(MemoryError, store.apply, Batch({b"a": b"1", b"b": bytes(5000)}))
        patched.restore()
        store.close()
        self.assertEqual(self.pairs(self.opened()), [])

    def filled(self) -> dict[bytes, bytes]:
        """A closed store of some pages, with free ones and a long value.  Its many copies are not synced."""
        self.patch(real, "sync_descriptor", lambda _: None)
        self.patch(real, "sync_folder_descriptor", lambda _: None)
        store, model = self.opened(), {b"key%04d" % i: b"%050d" % i for i in range(400)}
        model[b"key0100"] = bytes(range(256)) * 30
        store.apply(Batch({**dict.fromkeys((b"gone%d" % i for i in range(20)), bytes(500)), **model}))
        store.sync()
        store.apply(Batch(dict.fromkeys(b"gone%d" % i for i in range(20))))
        store.close()
        return model

    def is_noticed(self, content: bytes | bytearray, model: dict[bytes, bytes]) -> bool:
        """Whether a database of these bytes raises StoreCorrupt.  Each answer before that must be right."""
        folder, pairs = f"{self.base}-damaged", sorted(model.items())
        os.makedirs(folder, exist_ok=True)
        Path(folder, TABLES).write_bytes(content)
        try:
            with closing(self.make(folder)) as store:
                self.assertEqual(store.scan(b"", reverse=True, limit=100), pairs[::-1][:100])
                self.assertEqual([store.get(key) for key, _ in pairs[::-30]], [value for _, value in pairs[::-30]])
                self.assertEqual((list(scan_all(store, b"")), store.count()), (pairs, len(pairs)))
        except StoreCorrupt:
            return True
        finally:
            shutil.rmtree(folder)
        return False

    def test_zeroed_page(self) -> None:
        """Each page in use that is zeroed raises StoreCorrupt, and none shortens a scan."""
        model, sound = self.filled(), Path(self.base, TABLES).read_bytes()
        pages = range(0, len(sound), PAGE)
        noticed = sum(self.is_noticed(sound[:at] + bytes(PAGE) + sound[at + PAGE :], model) for at in pages)
        self.assertEqual(noticed, self.opened().length() // PAGE)

    def test_flipped_bit(self) -> None:
        """A flipped bit in the head of a page, which counts its cells and points to them, or in a record, raises
        StoreCorrupt or changes no answer."""
        model, sound = self.filled(), Path(self.base, TABLES).read_bytes()
        heads = [*range(100, 112), *range(PAGE, PAGE + 16), *range(2 * PAGE, 2 * PAGE + 12)]
        heads.append(sound.index(b"INTEGER PRIMARY"))
        records = [sound.index(b"key0200"), sound.index(b"%050d" % 200), 3 * PAGE - 3]
        for offset in (*heads, *records):
            for bit in (1, 2):
                damaged = bytearray(sound)
                damaged[offset] ^= bit
                self.assertTrue(self.is_noticed(damaged, model) or offset not in records[:2])

    def test_missing_block(self) -> None:
        """A block that is gone from a sound database is an error for each kind of read, and never an absent key."""
        self.filled()
        with closing(sqlite3.connect(f"{self.base}/{TABLES}")) as database, database:
            database.execute("DELETE FROM blocks WHERE low = (SELECT max(low) FROM blocks)")
        self.assertRaises(StoreCorrupt, self.opened(self.copied()).get, b"key0399")
        self.assertRaises(StoreCorrupt, self.opened(self.copied()).scan, b"")
        self.assertRaises(StoreCorrupt, self.opened(self.copied()).scan, b"", reverse=True)
