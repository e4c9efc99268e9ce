"""The counts of a disk's errors and damaged replicas."""

import errno

from twisted.internet.defer import Deferred

from dfs.chunkserver.errors import Unreadable
from dfs.chunkserver.store import stats
from dfs.chunkserver.test.fakes import REF
from dfs.chunkserver.test.storecase import StoreCase
from dfs.disk import small_files
from dfs.disk.errors import DiskError, DiskFull
from dfs.protocol.errors import DFSError
from dfs.protocol.messages.health import DiskStats


def fail_with(error: Exception) -> None:
    raise error


class StatsTests(StoreCase):
    def setUp(self) -> None:
        super().setUp()
        self.start()

    def start(self) -> None:
        """Open the store as after a crash of the process."""
        self.store = self.reopened()
        self.successResultOf(Deferred.fromCoroutine(self.store.stats.open()))

    def call_fails(self, error: Exception) -> None:
        self.failureResultOf(self.store.disk.run(fail_with, error), DFSError)

    def test_bytes(self) -> None:
        """The file has these bytes, and is refused with any flipped bit or cut at any byte."""
        content = stats.encode(DiskStats(1, 2, 3, 4))
        golden = "01 0000000000000001 0000000000000002 0000000000000003 01 0000000000000004"
        self.assertEqual(content[:-4], bytes.fromhex(golden))
        self.assertEqual(stats.decode(content), DiskStats(1, 2, 3, 4))
        for at in range(len(content)):
            self.assertIsNone(stats.decode(content[:at]))
            self.assertIsNone(stats.decode(content[:at] + bytes([content[at] ^ 1]) + content[at + 1 :]))

    def test_outlast_a_crash(self) -> None:
        """I/O errors and damaged replicas are counted across restarts.  A full disk is no error."""
        since_ms = self.store.stats.current.since_ms
        self.put()
        self.spoil(5)
        self.successResultOf(Deferred.fromCoroutine(self.store.damage.recheck(REF, "a test")))
        self.call_fails(DiskError("a", "Input/output error", errno.EIO))
        self.call_fails(DiskFull("a", "No space left on device", errno.ENOSPC))

        self.clock.advance(100)
        self.start()
        self.call_fails(Unreadable("a", None))
        self.start()
        self.assertEqual(self.store.stats.current, DiskStats(since_ms, errors=2, damaged=1))

    def test_no_write_without_news(self) -> None:
        """A start and a stop leave the file alone."""
        self.store.stats.scrub_ended()
        self.patch(small_files, "write_draft", lambda *_: self.fail("the disk was written"))
        self.start()
        self.successResultOf(Deferred.fromCoroutine(self.store.stats.close()))
        self.assertIsNotNone(self.store.stats.current.scrub_ended_ms)

    def test_failed_write(self) -> None:
        """A write of the counts that fails is not counted itself, and is made up for at the stop."""
        patch = self.patch(small_files, "write_draft", lambda *_: fail_with(DiskError("a", "b", errno.EIO)))
        self.store.stats.count_error()
        patch.restore()
        self.successResultOf(Deferred.fromCoroutine(self.store.stats.close()))
        self.start()
        self.assertEqual(self.store.stats.current.errors, 1)

    def test_damaged_file(self) -> None:
        """Without a valid file the counts begin anew, and say when."""
        self.store.stats.count_error()
        with open(self.layout.stats, "ab") as file:
            file.write(b"x")
        self.clock.advance(100)
        self.start()
        self.assertEqual(self.store.stats.current, DiskStats(int(self.runtime.wall_time() * 1000)))
