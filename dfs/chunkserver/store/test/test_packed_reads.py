"""Small replicas read together: what one of them lacks costs no other, and is not passed over."""

import errno

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.chunkserver.errors import CorruptPiece, Unreadable
from dfs.chunkserver.files.reader import WantedRange
from dfs.chunkserver.files.segment_format import PAGE
from dfs.chunkserver.store.damage import Damage
from dfs.chunkserver.test.fakes import ENDED, InlineThreads, fake_runtime
from dfs.chunkserver.test.packed import PACK, PackedCase, bytes_of, ref, small
from dfs.chunkserver.upkeep.compaction import Compactor
from dfs.disk.errors import DiskError, DiskFull
from dfs.disk.test.test_read_ahead import watch_read_ahead
from dfs.protocol.errors import DFSError, DiskFailed, ReplicaCorrupt

MAX_READ_BYTES = 1 << 20


class SmallReadTests(PackedCase):
    """Replicas 1 to 4 in a segment."""

    rules = evolve(PACK, segment_size=5 * PAGE)

    def setUp(self) -> None:
        super().setUp()
        self.threads = InlineThreads()
        self.disk.end_process()
        self.store = self.start(self.threads)
        self.successResultOf(self.store.put_small([small(file_id) for file_id in (1, 2, 3, 4)]))
        self.told: list[Damage] = []
        self.store.damage.on_damage = self.told.append

    def get(self, *file_ids: int, limit: int = MAX_READ_BYTES) -> Deferred[list[memoryview | DFSError]]:
        return Deferred.fromCoroutine(self.store.get_small([ref(file_id) for file_id in file_ids], limit))

    def got(self, *file_ids: int, limit: int = MAX_READ_BYTES) -> list[bytes | type[DFSError]]:
        return [told_apart(each) for each in self.successResultOf(self.get(*file_ids, limit=limit))]

    def test_batches_read_ahead(self) -> None:
        """Batches that go forward in a segment have it read ahead."""
        fetched = watch_read_ahead(self)
        self.assertEqual(self.got(1, 2) + self.got(3, 4), [bytes_of(file_id) for file_id in (1, 2, 3, 4)])
        self.assertEqual(len(fetched), 1)

    def test_single_reads_read_ahead(self) -> None:
        """Single reads do so too, unless they are to bypass the cache."""
        fetched = watch_read_ahead(self)
        for from_disk, expected in (True, 0), (False, 1):
            for file_id in 1, 2, 3, 4:
                opening = self.store.open_reader(ref(file_id), WantedRange(0, 1, from_disk=from_disk))
                self.successResultOf(Deferred.fromCoroutine(opening))
            self.assertEqual(len(fetched), expected)

    def test_bad_ones_are_told(self) -> None:
        """A replica that is found bad in a batch is set aside and told, as one that is read alone; the reader has the
        others (S11)."""
        self.disk.flip_bits(self.segment(), self.offset(2) + 200)
        self.disk.flip_bits(self.segment(), self.offset(3) + 20)
        self.assertEqual(self.got(1, 2, 3, 4), [bytes_of(1), CorruptPiece, ReplicaCorrupt, bytes_of(4)])
        self.assertEqual([damage.replica.file_id for damage in self.told], [2, 3])
        self.assertEqual((self.held(), len(self.store.quarantine)), ([1, 4], 2))
        self.flushLoggedErrors()

    def test_unreadable_ones_are_told(self) -> None:
        """So is one that the disk does not read, and the disk is not given up for it."""
        self.disk.inject("pread", self.segment(), DiskError, errno.EIO, count=None)
        self.assertEqual(self.got(1), [Unreadable])
        self.assertEqual([damage.replica.file_id for damage in self.told], [1])
        self.disk.recover()
        self.assertEqual((self.got(2), self.store.disk.failure), ([bytes_of(2)], ""))
        self.flushLoggedErrors()

    def test_set_aside_later(self) -> None:
        """S16: one that cannot be set aside at once (a full disk) is set aside when that works again, without a new
        start: it may be whole after all, and the last."""
        self.disk.flip_bits(self.segment(), self.offset(2) + 200)
        self.disk.inject("open", self.layout.quarantine, DiskFull, errno.ENOSPC)
        self.assertEqual(self.got(2), [CorruptPiece])
        self.assertEqual((self.held(), len(self.store.quarantine)), ([1, 3, 4], 0))
        for location in list(self.store.packed.unreadable):
            self.assertIsNotNone(self.run_now(self.store.packed.retry(location)))
        self.assertEqual(len(self.store.quarantine), 1)
        self.flushLoggedErrors()

    def test_no_verdict(self) -> None:
        """What another error of the disk keeps from being read proves nothing of the replica."""
        self.disk.inject("open", self.segment(), DiskError, errno.EMFILE, count=None)
        self.assertEqual(self.got(1), [DiskFailed])
        self.disk.recover()
        self.assertEqual((self.told, self.got(1)), ([], [bytes_of(1)]))

    def test_read_wrongly_once(self) -> None:
        """A replica that is whole at the second look is given after all."""
        self.disk.inject("pread", self.segment(), DiskError, errno.EIO, count=3)
        self.assertEqual(self.got(1, 2), [bytes_of(1), bytes_of(2)])
        self.assertEqual((self.told, self.held()), ([], [1, 2, 3, 4]))

    def test_moved_meanwhile(self) -> None:
        """A replica that gets another place before the batch comes to it is found there."""
        self.threads.held = True
        reading = self.get(2, 4)
        self.threads.held = False
        for file_id in (1, 3):
            self.run_now(self.store.delete(ref(file_id), ENDED))
        self.assertEqual(self.run_now(Compactor(fake_runtime(), self.store).round()), 1)
        self.threads.release()
        self.assertEqual([told_apart(each) for each in self.successResultOf(reading)], [bytes_of(2), bytes_of(4)])
        self.assertEqual(self.told, [])


def told_apart(each: memoryview | DFSError) -> bytes | type[DFSError]:
    return type(each) if isinstance(each, DFSError) else bytes(each)
