"""Locks across two real mounts."""

import errno
import fcntl
import mmap
import os
import sqlite3
import subprocess
import sys
from contextlib import closing

from dfs.mount.test.functional.mounts import MountCase
from dfs.test.functional.cluster import end

ROWS = int(os.environ.get("DFS_TEST_ROWS", "15"))  # of each mount
INSERTS = """
import sqlite3, sys
database = sqlite3.connect(sys.argv[1], timeout=60)
for row in range(int(sys.argv[2])):
    with database:
        database.execute("insert into rows values (?, ?, zeroblob(300))", (sys.argv[1], row))
"""


class LockTests(MountCase):
    timeout = 120 + ROWS

    def test_two_mounts(self):
        """Locks, O_EXCL and mkdir exclude the other mount, and SQLite loses no row."""
        self.a, self.b = self.mount("a"), self.mount("b")
        for step in self.cached_pages, self.removed_file, self.names, self.database:
            step()
        self.assertEqual(self.log(), "")

    def cached_pages(self):
        (self.a / "count").write_bytes(b"0")
        with (self.a / "count").open("r+b", 0) as here, (self.b / "count").open("r+b", 0) as there:
            for count, file in enumerate((here, there) * 2):
                os.pread(file.fileno(), 100, 0)
                fcntl.flock(file, fcntl.LOCK_EX)
                self.assertEqual(os.pread(file.fileno(), 100, 0), b"0" * (count + 1))
                self.assertTrue(os.path.samestat(os.fstat(file.fileno()), os.stat(file.name)))
                os.pwrite(file.fileno(), b"0", count + 1)
                fcntl.flock(file, fcntl.LOCK_UN)

            fcntl.lockf(here, fcntl.LOCK_EX)
            self.assertEqual(subprocess.run(["flock", "-w", "0.1", there.name, "true"]).returncode, 1)
            with mmap.mmap(here.fileno(), 0) as mapped:
                mapped[:3] = b"map"
                fcntl.lockf(here, fcntl.LOCK_UN)
                fcntl.lockf(there, fcntl.LOCK_SH)
                self.assertEqual(os.pread(there.fileno(), 100, 0), b"map00")

    def removed_file(self):
        with (self.a / "pid").open("wb") as here:
            os.fsync(here)
            fcntl.flock(here, fcntl.LOCK_EX)
            there = self.enterContext((self.b / "pid").open("rb"))
            (self.a / "pid").unlink()
        fcntl.flock(there, fcntl.LOCK_EX)
        self.assertFalse((self.b / "pid").exists())
        there.close()

    def names(self):
        for mount, other in (self.a, self.b), (self.b, self.a):
            with (mount / "index.lock").open("xb"):
                self.refused(errno.EEXIST, open, other / "index.lock", "xb")
            (mount / "index.lock").rename(mount / "index")
            (mount / "folder.lock").mkdir()
            self.refused(errno.EEXIST, (other / "folder.lock").mkdir)
            (mount / "folder.lock").rmdir()

    def database(self):
        with closing(sqlite3.connect(self.a / "db")) as database:
            database.execute("create table rows (mount, row, filling)")
        writers = [subprocess.Popen([sys.executable, "-c", INSERTS, at / "db", str(ROWS)]) for at in (self.a, self.b)]
        for writer in writers:
            self.addCleanup(end, writer)
        self.assertEqual([each.wait(self.timeout) for each in writers], [0, 0])
        with closing(sqlite3.connect(self.b / "db")) as database:
            self.assertEqual(database.execute("pragma integrity_check").fetchall(), [("ok",)])
            counts = database.execute("select count(distinct row) from rows group by mount").fetchall()
        self.assertEqual(counts, [(ROWS,), (ROWS,)])
