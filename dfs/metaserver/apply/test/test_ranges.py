"""Reserved ids: each is used once, and only abandoned bytes become garbage."""

from attrs import evolve
from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.apply import commands
from dfs.metaserver.apply.files import ranges
from dfs.metaserver.leader.reserved_ids import MAX_PENDING, ReservedIds
from dfs.metaserver.tables import queries
from dfs.metaserver.tables.records import RANGE_IDS
from dfs.metaserver.test.bench import CHUNK, Bench
from dfs.protocol.messages import AbortReserved, AddReplicas, DeleteFile, FinishOutcome, NewUpload

FINISHED, GONE = FinishOutcome.FINISHED, FinishOutcome.GONE


class RangeTests(SynchronousTestCase):
    def setUp(self):
        self.bench = Bench()
        self.bench.nodes(3)
        self.range = self.bench.do(commands.ReserveRange(2))
        self.id = self.range.first + 1
        self.written = self.bench.written(self.id, 0, self.range.generation, length=10)
        self.reserved = commands.ReservedUpload(self.id, CHUNK, 3, 2, (1, 2, 3), NewUpload("a", 10))

    def commit(self, **changes):
        written = evolve(self.written, **changes)
        reserved = evolve(self.reserved, file_id=written.file_id)
        return self.bench.do(commands.CreateFiles(7, (written,), (reserved,))).outcomes[0]

    def abort(self):
        return self.bench.do(AbortReserved("a", self.id)).in_time

    def close(self, after_ms=2000, granted=None):
        self.bench.time_ms += after_ms
        return self.bench.do(commands.CloseRange(self.range.first, granted)).count

    def is_garbage_once_found(self, **changes):
        self.bench.do(AddReplicas((evolve(self.written, **changes),)))
        return queries.garbage(self.bench.machine.store, self.id) is not None

    def test_used_once(self):
        """A commit that comes again finds its file, and never brings a deleted one back (S26, S36)."""
        self.assertEqual([self.commit(), self.commit(), self.abort()], [FINISHED, FINISHED, False])
        self.bench.do(DeleteFile(self.bench.operation(), "a", None))
        self.bench.do(commands.CollectGarbage(self.id, tuple(commands.Freed(0, node) for node in (1, 2, 3))))
        self.assertEqual([self.commit(), self.abort(), self.bench.machine.head.files], [GONE, False, 0])

    def test_aborted(self):
        """An aborted id is never committed, and its bytes are garbage (S26)."""
        self.assertEqual([self.abort(), self.commit(), self.abort()], [True, GONE, True])
        self.assertTrue(self.is_garbage_once_found())

    def test_closed(self):
        """Nothing of a closed range is committed; bytes of its own generation are garbage, others are not (S16)."""
        self.assertEqual([self.close(granted=1), self.commit(), self.abort()], [1, GONE, True])
        self.assertFalse(self.is_garbage_once_found(generation=self.range.generation - 1))
        self.assertFalse(self.is_garbage_once_found(index=1))
        self.assertTrue(self.is_garbage_once_found())

    def test_open(self):
        """Bytes whose commit may still come are no garbage, and a file outlives its range (S16)."""
        self.assertEqual(self.close(after_ms=1999, granted=1), 0)
        self.assertFalse(self.is_garbage_once_found())
        self.assertEqual([self.commit(), self.close(), self.is_garbage_once_found()], [FINISHED, 1, False])

    def test_not_as_granted(self):
        """Another id, generation or length, or less than a quorum, makes no file (S05)."""
        wrong = {"file_id": self.id - 1, "generation": 99, "length": 9, "replicas": self.written.replicas[:1]}
        self.assertEqual([self.commit(**{field: value}) for field, value in wrong.items()], [GONE] * 4)
        self.assertEqual(self.commit(), FINISHED)

    def test_closed_ranges_are_dropped(self):
        """After their time the bytes are unknown, and kept."""
        self.patch(ranges, "KEEP_MS", 1000)
        self.close()
        self.range = self.bench.do(commands.ReserveRange(2))
        self.close()
        self.assertFalse(self.is_garbage_once_found())

    def test_no_id_twice(self):
        """Ids and generations of the log and of several ranges never meet (S28)."""
        leader, issued = ReservedIds(1000), []
        for _ in range(2):
            leader.add(self.bench.do(commands.ReserveRange(2)), 0)
            issued += leader.take(RANGE_IDS, 0, 0)
            self.assertEqual(leader.take(1, 0, 0), [])
            issued += [(each.file_id, each.placements[0].generation) for each in map(self.bench.create, "abc")]
        self.assertEqual([len(set(each)) for each in zip(*issued, strict=True)], [2 * RANGE_IDS + 6] * 2)

    def test_leader_forgets_the_oldest(self):
        """Writers that never put take a bounded part of the leader's memory (S44)."""
        leader = ReservedIds(1000)
        for file_id in range(MAX_PENDING + 1):
            leader.remember(evolve(self.reserved, file_id=file_id))
        self.assertEqual([each.file_id for each in leader.pending([0, 1])], [1])
