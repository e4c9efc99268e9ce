"""Summaries of segments: true, or not believed."""

from collections.abc import Callable
from random import Random
from typing import Any

from attrs import evolve
from crc32c import crc32c
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from dfs.chunkserver.errors import RefusedStart
from dfs.chunkserver.files import segment_format, segment_scan, segment_summary
from dfs.chunkserver.files.segment_format import PAGE, REPLICA, RecordHead, RecordLocation, SegmentHead
from dfs.chunkserver.files.segment_scan import SegmentContent
from dfs.chunkserver.files.segment_writer import Work
from dfs.chunkserver.store.test.test_crash import DyingThreads
from dfs.chunkserver.test.fakes import ENDED, fake_runtime
from dfs.chunkserver.test.packed import PackedCase, open_packed, ref
from dfs.chunkserver.upkeep.compaction import Compactor
from dfs.disk.errors import DiskFull
from dfs.protocol.messages import HeldReplica
from dfs.protocol.values import FileId, Generation
from dfs.simulation.world.disk import SimulatedDisk
from dfs.test.marks import slow

SEGMENT = SegmentHead(3, bytes(16), b"12345678")
HELD = HeldReplica(FileId(5), 2, Generation(9), 1000, bytes(range(32)), 77)
SAMPLE = SegmentContent(
    3, 3 * PAGE, [RecordHead(REPLICA, 2, RecordLocation(3, 8192), b"12345678", PAGE, 1112, HELD)], gone=PAGE
)
GOLDEN = (
    "01444658 00000003 3132333435363738 0000000000003000 0000000000001000 00000001 00000002"
    "00002000 00000458 0000000000000005 00000002 0000000000000009 000000000000004d 000003e8"
    "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f"
)


class SummaryTests(PackedCase):
    """The first segment has replicas 1 to 3, and a summary after the first restart."""

    def setUp(self) -> None:
        super().setUp()
        self.put(1, 2, 3)
        self.run_now(self.store.packed.abandon(1))
        self.restart()

    def summary(self) -> bytes:
        file = self.disk.open(self.layout.summary(1))
        return file.pread(file.size(), 0)

    def unscanned(self) -> list[int]:
        """What a start lists that looks through no segment."""

        def refuse(*arguments: object) -> None:
            raise AssertionError("a segment is looked through")

        patch = self.patch(segment_scan, "scan", refuse)
        self.restart()
        patch.restore()
        return self.held()

    def test_golden(self) -> None:
        """The bytes are those of doc/internals/formats.md (S39)."""
        body = bytes.fromhex(GOLDEN)
        content = body + crc32c(body).to_bytes(4, "big")
        self.assertEqual(segment_summary.encode(SAMPLE, b"12345678"), content)
        self.assertEqual(segment_summary.decode(content, SEGMENT, 3 * PAGE), SAMPLE)

    def test_another_segments(self) -> None:
        """A summary of another segment, of another nonce or length, and one that is flipped or cut, is none."""
        content = segment_summary.encode(SAMPLE, b"12345678")
        for other in (SegmentHead(4, bytes(16), b"12345678"), SegmentHead(3, bytes(16), b"12345679")):
            self.assertIsNone(segment_summary.decode(content, other, 3 * PAGE))
        self.assertIsNone(segment_summary.decode(content, SEGMENT, 4 * PAGE))
        for at in range(len(content)):
            self.assertIsNone(segment_summary.decode(content[:at], SEGMENT, 3 * PAGE), at)
            for bit in range(8):
                flipped = bytearray(content)
                flipped[at] ^= 1 << bit
                self.assertIsNone(segment_summary.decode(bytes(flipped), SEGMENT, 3 * PAGE), (at, bit))

    def test_start(self) -> None:
        """A start takes what a summary says, places, numbers and bytes, and looks through nothing."""
        before = self.store.index.page(b"", 10)[0]
        self.assertEqual(self.unscanned(), [1, 2, 3])
        self.assertEqual(self.store.index.page(b"", 10)[0], before)
        self.assertTrue(all(self.holds(file_id) for file_id in (1, 2, 3)))
        self.run_now(self.store.delete(ref(2), ENDED))
        self.restart()
        self.assertEqual(self.held(), [1, 3])

    def test_flipped_on_disk(self) -> None:
        """A summary that rotted is not believed; the segment is looked through and gets another (S11)."""
        self.disk.flip_bits(self.layout.summary(1), 60)
        self.restart()
        self.assertTrue(all(self.holds(file_id) for file_id in (1, 2, 3)))
        self.assertEqual(self.unscanned(), [1, 2, 3])

    def test_not_for_damage(self) -> None:
        """A segment with a bad place has no summary, so that every start tells of it."""
        self.run_now(self.store.delete(ref(3), ENDED))
        self.disk.flip_bits(self.segment(), 2 * PAGE)
        for _ in range(2):
            self.restart()
            self.assertEqual((self.held(), self.report.damaged), ([1], 1))
            self.assertFalse(self.disk.exists(self.layout.summary(1)))
        self.flushLoggedErrors()

    def test_newer_segment(self) -> None:
        """A segment that a newer program wrote refuses the start with a sentence, with a summary too (S39)."""
        self.assertTrue(self.disk.exists(self.layout.summary(1)))
        head = bytes([segment_format.MEDIUM_VERSION + 1]) + self.content()[1:32]
        self.disk.open(self.segment()).pwrite([head + crc32c(head).to_bytes(4, "big")], 0)
        self.disk.end_process()
        failure = self.failureResultOf(Deferred.fromCoroutine(open_packed(self.disk)), RefusedStart)
        self.assertIn("upgrade dfs", str(failure.value))

    def test_full_disk(self) -> None:
        """Without room for a summary a start goes on without one (S21)."""
        self.run_now(self.store.delete(ref(3), ENDED))
        self.disk.inject("pwrite", self.layout.summary(1), DiskFull, 28, count=None)
        self.restart()
        self.assertEqual(self.held(), [1, 2])
        self.restart()
        self.assertEqual(self.held(), [1, 2])

    @slow
    def test_every_step_of_a_delete(self) -> None:
        """A power cut at any operation of a removal from a segment with a summary leaves the replica whole or absent,
        absent if it was answered, at this start and the next (S09, S15)."""
        outcomes = set()
        for count in range(1, 40):
            for seed in range(5):
                self.disk, threads = SimulatedDisk(), DyingThreads()
                self.store = self.start()
                self.put(1, 2)
                self.disk.end_process()
                self.store = self.start(threads)
                self.assertTrue(self.disk.exists(self.layout.summary(1)))
                self.store.numbers.settle(self.run_now(self.store.numbers.take()))  # numbers are reserved
                self.disk.crash_at(count)
                deleted = Deferred.fromCoroutine(self.store.delete(ref(2), ENDED))
                answered = bool(deleted.called)
                self.disk.crash(Random(100 * count + seed))
                self.store = self.start()
                there = self.holds(2)
                self.assertFalse(there and answered, (count, seed))
                self.assertTrue(self.holds(1))
                self.restart()
                self.assertEqual(self.holds(2), there, (count, seed))
                outcomes.add((there, answered))
            if not threads.dead:
                self.assertLessEqual({(True, False), (False, True)}, outcomes)
                return
        self.fail("the removal never ended")

    def marked_meanwhile(self, late: bool) -> None:
        """Replica 5 is deleted just after the segment was read for its summary; ``late``: the reactor hears of it after
        what it hears of the reading."""
        self.put(4, 5)
        self.run_now(self.store.packed.abandon(2))
        groups, scan, told = self.store.packed.groups, segment_scan.scan, list[Callable[[], object]]()
        add = groups.add

        def add_late(work: Work) -> Deferred[Any]:
            done, answer = add(work), Deferred[Any]()
            told.append(lambda: done.chainDeferred(answer))
            return answer

        def scanned(*arguments: Any) -> SegmentContent:
            found = scan(*arguments)
            patch = self.patch(groups, "add", add_late if late else add)
            task = Deferred.fromCoroutine(self.store.delete(ref(5), ENDED))
            self.assertEqual(task.called, not late)
            patch.restore()
            return found

        patch = self.patch(segment_scan, "scan", scanned)
        self.run_now(self.store.packed.summarise())
        patch.restore()
        for tell in told:
            tell()
        self.restart()
        self.assertEqual(self.held(), [1, 2, 3, 4])

    def test_marked_meanwhile(self) -> None:
        """A replica that is deleted while its segment gets a summary does not come back (S15)."""
        self.marked_meanwhile(late=False)

    def test_marked_and_told_late(self) -> None:
        """Nor where the reading is told of first."""
        self.marked_meanwhile(late=True)

    def test_in_the_background(self) -> None:
        """A segment gets its summary once it is full.  A removal does not have it read again."""
        self.rules = evolve(self.rules, segment_size=4 * PAGE)
        self.restart()
        clock = Clock()
        compactor = Compactor(fake_runtime(clock), self.store, interval=1.0)
        compactor.start()
        self.addCleanup(lambda: self.run_now(compactor.stop()))
        self.put(4, 5, 6)
        clock.advance(1.0)
        self.assertTrue(self.disk.exists(self.layout.summary(2)))

        self.run_now(self.store.delete(ref(6), ENDED))
        clock.advance(1.0)
        self.assertFalse(self.disk.exists(self.layout.summary(2)))
