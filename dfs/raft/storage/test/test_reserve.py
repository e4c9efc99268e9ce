"""The space that the log holds behind its end (R32)."""

import random

from twisted.trial.unittest import SynchronousTestCase

from dfs.raft.codec import encode_entry
from dfs.raft.messages import EntryKind
from dfs.raft.storage.segment import NoSpace, segment_name, segment_sequences
from dfs.raft.storage.storage import Write, open_storage
from dfs.raft.storage.test.test_storage import FOLDER, FOUNDER, SEGMENT_LENGTH, entry
from dfs.simulation.world.disk import SimulatedDisk, SimulatedFile

RESERVE = 16 * SEGMENT_LENGTH
SPARE = 1000
BATCH = 512


class ReserveTests(SynchronousTestCase):
    def setUp(self):
        self.disk = SimulatedDisk(1 << 20)
        self.open()
        self.storage.reserve(RESERVE)

    def open(self):
        self.storage = open_storage(self.disk, FOLDER, FOUNDER, SEGMENT_LENGTH, SPARE)
        self.storage.machine_reserved = lambda: SPARE

    def append(self, count=1):
        for _ in range(count):
            self.storage.write(Write(entries=(entry(self.storage.last_index + 1, 1),)))

    def test_full_disk(self):
        """The last segment grows until the reserve is used up.  With room again, a new segment begins."""
        for _ in range(RESERVE // BATCH):
            self.disk.fill(0)
            self.append()
        self.assertEqual((self.storage.reserved, segment_sequences(self.disk, FOLDER)), (0, [1]))
        self.assertRaises(NoSpace, self.append)
        self.disk.volume.foreign = 0
        self.append()
        self.disk.end_process()
        self.open()
        self.assertEqual(self.storage.last_index, RESERVE // BATCH + 2)
        self.assertEqual(segment_sequences(self.disk, FOLDER), [1, 2])

    def test_new_segment(self):
        """The reserve moves to it, and the former segment keeps only its length."""
        self.append(8)
        former = self.disk.stat(f"{FOLDER}/{segment_name(1)}")
        self.assertEqual((former.allocated, self.storage.reserved), (SEGMENT_LENGTH, RESERVE - 8 * BATCH))

    def test_torn_tail(self):
        """A start erases it without giving a byte back, not even for a moment.  The next segment begins cleanly."""
        self.append()
        file = self.disk.open(f"{FOLDER}/{segment_name(1)}")
        file.pwrite([b"torn" * SEGMENT_LENGTH], file.size())
        file.sync()
        self.disk.crash(random.Random(0))
        file = self.disk.open(file.path)
        truncating = self.patch(SimulatedFile, "truncate", lambda *_: self.fail("the reserve is given back"))
        self.open()
        self.assertEqual(self.storage.reserved, RESERVE - BATCH)
        self.assertNotIn(b"torn", file.pread(file.size(), 0))
        truncating.restore()
        self.append(8)
        self.disk.end_process()
        self.open()
        self.assertEqual((self.storage.last_index, segment_sequences(self.disk, FOLDER)), (10, [1, 2]))

    def test_tables_come_first(self):
        """The log waits when the state machine could not write what follows from it."""
        self.storage.machine_reserved = lambda: SPARE - 100
        self.disk.fill(99)
        self.assertRaises(NoSpace, self.append)
        self.storage.write(Write(entries=(encode_entry(2, 1, EntryKind.NOOP, b"", 0),)))  # a new leader does not wait
        self.storage.is_slight = b"clock".__eq__
        self.assertRaises(NoSpace, self.storage.write, Write(entries=(entry(3, 1, b"short"),)))
        self.storage.write(Write(entries=(entry(3, 1, b"clock"),)))
        self.disk.fill(100)
        self.append()
