"""Look-ups that wait for the disk have the store's file read from start to end."""

import os
from contextlib import closing
from random import Random

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from dfs.disk.real import RealDisk
from dfs.kv.engines import BERKELEYDB, SEMIDBM, SQLITE, is_installed, open_engine
from dfs.kv.interfaces import Batch
from dfs.kv.warming import MAX_STRIDES, MEMORY_PART, STRIDE, Warmer
from dfs.runtime.real import pages_read

SIZE = 20 * STRIDE


class SweepTests(SynchronousTestCase):
    """The test stands for the file, and for the kernel that counts the pages."""

    def setUp(self):
        self.pages, self.fetched = 7, []
        self.begin(MEMORY_PART * SIZE)

    def begin(self, memory):
        self.warmer = Warmer(memory, lambda: self.pages)
        self.warmer.after_use(self)

    def size(self):
        return SIZE

    def read_ahead(self, length, offset):
        self.fetched.append((offset // STRIDE, length // STRIDE))
        self.pages += 500

    def use(self, *misses):
        for count in misses:
            self.pages += count
            self.warmer.after_use(self)
        return self.fetched

    def test_strides(self):
        """Each miss moves the sweep by a stride, and a hit by none.  At the end it starts again."""
        expected = [(0, 1), (1, 2), (3, MAX_STRIDES), (11, MAX_STRIDES), (19, 1), (0, 1)]
        self.assertEqual(self.use(0, 1, 0, 0, 2, 100, 100, 100, 0, 1), expected)

    def test_too_large(self):
        """A file that would crowd the cache is not read ahead."""
        self.begin(MEMORY_PART * SIZE - 1)
        self.assertEqual(self.use(1, 100), [])


class EngineTests(SynchronousTestCase):
    def check(self, engine):
        """Of 300 look-ups at random in a cold store, few read from the disk."""
        if not is_installed(engine):
            raise SkipTest(f"{engine} is not installed")
        folder = os.path.abspath(self.mktemp())
        records = {b"%05d" % number: Random(number).randbytes(1500) for number in range(2000)}
        with closing(open_engine(engine, RealDisk(), folder)) as store:
            store.apply(Batch(dict(records)))
        store = self.enterContext(closing(open_engine(engine, RealDisk(), folder)))
        store.file.sync()
        os.posix_fadvise(store.file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

        warmer = Warmer(1 << 40, pages_read)
        warmer.after_use(store.file)
        misses = 0
        for key in Random(1).sample(sorted(records), 300):
            before = pages_read()
            self.assertEqual(store.get(key), records[key])
            misses += pages_read() > before
            warmer.after_use(store.file)
        if not misses:
            raise SkipTest("the temporary folder is on a file system without a disk")
        self.assertLess(misses, 30)

    def test_semidbm(self):
        """The sweep warms the data file of semidbm."""
        self.check(SEMIDBM)

    def test_sqlite(self):
        """The sweep warms the database of SQLite."""
        self.check(SQLITE)

    def test_berkeleydb(self):
        """The sweep warms the database of Berkeley DB."""
        self.check(BERKELEYDB)
