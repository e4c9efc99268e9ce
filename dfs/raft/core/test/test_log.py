"""The cache of log entries takes little memory, however long the log is.  `dfs serve` runs three members."""

import tracemalloc

from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.codec import encode_entry
from dfs.raft.core import Config
from dfs.raft.core.log import Log
from dfs.raft.core.types import LogView
from dfs.raft.messages import EntryKind

MAX_MEMORY = 7 << 20  # bytes


def append(log, count, length):
    for index in range(log.last_index + 1, log.last_index + 1 + count):
        log.append([encode_entry(index, 1, EntryKind.COMMAND, bytes(length), log.last_checksum)])


class CacheTests(SynchronousTestCase):
    def setUp(self):
        self.log = Log(LogView(), Config("a").cache_bytes)

    def peak_memory(self, count, length):
        """Write so many entries, and return the most memory that they have taken."""
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)
        for _ in range(count // 100):
            append(self.log, 100, length)
            self.log.take_unhanded()
            self.log.mark_durable(self.log.last_index)
        return tracemalloc.get_traced_memory()[1]

    def test_short_entries(self):
        """Python needs several times the length of a short entry."""
        self.assertLess(self.peak_memory(30_000, 50), MAX_MEMORY)

    def test_long_entries(self):
        """The cache is bounded by its bytes too, not only by the number of its entries."""
        self.assertLess(self.peak_memory(5000, 4000), MAX_MEMORY)

    def test_not_durable(self):
        """Entries that the disk does not have yet stay, however many they are."""
        append(self.log, 10_000, 0)
        self.log.take_unhanded()
        self.log.mark_durable(10)
        self.assertEqual(len(self.log.cached(11, 10_000, 1 << 30)), 9990)
