"""A disk that takes no writes any more: mounted read-only, taken away, or after a failed sync."""

import errno

from twisted.internet.defer import Deferred

from dfs.chunkserver.files.segment_format import SMALL
from dfs.chunkserver.test.fakes import put
from dfs.chunkserver.test.packed import PackedCase, bytes_of, ref
from dfs.disk.errors import ReadOnly
from dfs.disk.interfaces import Space
from dfs.protocol.errors import DiskFailed


class NoWritesTests(PackedCase):
    def check_told(self, word: str) -> None:
        """Metadata hears of no room and of the trouble; what is there is read."""
        self.assertEqual(self.run_now(self.store.disk.space()).free, 0)
        self.assertIn(word, self.store.damage.trouble)
        self.assertTrue(self.holds(1))
        self.flushLoggedErrors()

    def put_fails(self, length: int) -> None:
        self.failureResultOf(Deferred.fromCoroutine(put(self.store, ref(2), bytes_of(2, length))), DiskFailed)

    def test_read_only(self) -> None:
        """S31: the system mounts the disk read-only after an error: no more is written, whatever the size of what
        comes, and the node says so."""
        for length, operation in ((1000, "pwrite"), (SMALL + 1, "open")):
            self.put(1)
            self.disk.inject(operation, error=ReadOnly, number=errno.EROFS)
            self.put_fails(length)
            self.put_fails(length)
            self.check_told("read-only")
            self.restart()
            self.assertEqual(self.store.damage.trouble, "")

    def test_failed_sync(self) -> None:
        """S31: so it is after a failed sync."""
        self.put(1)
        self.disk.inject("sync")
        self.put_fails(1000)
        self.check_told("a sync failed")

    def test_no_inodes(self) -> None:
        """A disk that has no inodes left is named at once, before a write fails, and until it has some."""
        self.put(1)
        space = [Space(1 << 30, 0, has_inodes=False)]
        self.patch(self.disk, "space", lambda path: space[0])
        self.run_now(self.store.disk.space())
        self.check_told("(no inodes are left)")
        space[0] = Space(1 << 30, 1 << 29)
        self.assertEqual((self.run_now(self.store.disk.space()), self.store.damage.trouble), (space[0], ""))

    def test_taken_away(self) -> None:
        """S23: where the data folder is gone nobody knows of room, though there was some; when it is back, there is."""
        self.put(1)
        before = self.run_now(self.store.disk.space())
        fault = self.disk.inject("space", self.layout.quarantine, count=None)
        self.run_now(self.store.disk.space())
        self.check_told("data folder")
        self.disk.recover(fault)
        self.run_now(self.store.disk.space())
        self.assertEqual((self.run_now(self.store.disk.space()), self.store.damage.trouble), (before, ""))
