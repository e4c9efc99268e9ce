"""The space of a removed record comes back at once, or counts as free until compaction needs it."""

import errno
from itertools import count
from random import Random
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from dfs.chunkserver.files import reader, segment_scan
from dfs.chunkserver.files.segment_format import PAGE
from dfs.chunkserver.store import saved
from dfs.chunkserver.store.test.test_crash import DyingThreads
from dfs.chunkserver.test.fakes import ENDED, encrypted_disk, fake_runtime
from dfs.chunkserver.test.packed import PACK, ROOT, PackedCase, bytes_of, ref, small
from dfs.chunkserver.upkeep.compaction import ROUND_INTERVAL, Compactor
from dfs.disk.errors import DiskFull
from dfs.disk.watermarks import Watermarks
from dfs.protocol.errors import ReplicaNotFound
from dfs.simulation.world.disk import SimulatedDisk
from dfs.test.marks import slow

LENGTH = 80_000
RECORD = 20 * PAGE
HOLE = RECORD - PAGE


class HolesCase(PackedCase):
    """Replicas 1 to 4 fill the first segment."""

    rules = evolve(PACK, segment_size=4 * RECORD + PAGE)

    def setUp(self) -> None:
        super().setUp()
        self.fill()

    def new_disk(self) -> SimulatedDisk:
        return SimulatedDisk()

    def fill(self, threads: DyingThreads | None = None) -> None:
        self.disk = self.new_disk()
        self.store = self.start(threads)
        self.successResultOf(self.store.put_small([small(file_id, LENGTH) for file_id in (1, 2, 3, 4)]))
        self.full = self.taken()

    def taken(self) -> int:
        return self.disk.stat(self.segment()).allocated

    def delete(self, *file_ids: int) -> None:
        for file_id in file_ids:
            self.run_now(self.store.delete(ref(file_id), ENDED))

    def delete_without_hole(self, file_id: int) -> None:
        """As 0.5.0 did, and then start again."""
        self.disk.has_holes = False
        self.delete(file_id)
        self.run_now(self.store.close())
        self.disk.has_holes = True
        self.restart()

    def upkeep(self) -> Compactor:
        """Let one round of the compactor pass."""
        clock = Clock()
        compactor = Compactor(fake_runtime(clock), self.store)
        compactor.start()
        clock.advance(ROUND_INTERVAL)
        self.run_now(compactor.stop())
        return compactor

    def intact(self) -> list[int]:
        return [file_id for file_id in (1, 2, 3, 4) if self.holds(file_id, LENGTH)]


class HoleTests(HolesCase):
    def test_space_comes_back(self) -> None:
        """A removal frees all but one page of its record.  Nothing is copied, and a start finds no damage."""
        self.delete(1, 2, 4)
        self.assertEqual((self.full - self.taken(), self.upkeep().moved), (3 * HOLE, 0))
        self.disk.crash(Random(1))
        self.store = self.start()
        self.assertEqual((self.full - self.taken(), self.intact(), self.report.damaged), (3 * HOLE, [3], 0))
        self.assertEqual((self.upkeep().moved, self.store.packed.usage[1].gone), (0, 3 * PAGE))

    @slow
    def test_power_cuts(self) -> None:
        """S09 S15: a power cut at any step of a removal leaves the replica whole or absent, and its neighbours whole.
        The space comes back all the same."""
        outcomes = set()
        for step in count(1):
            for seed in range(4):
                self.fill(threads := DyingThreads())
                self.disk.crash_at(step)
                is_answered = Deferred.fromCoroutine(self.store.delete(ref(2), ENDED)).called
                self.disk.crash(Random(100 * step + seed))
                self.store = self.start()
                is_there = 2 in (intact := self.intact())
                self.assertEqual(intact, [1, 2, 3, 4] if is_there and not is_answered else [1, 3, 4], (step, seed))
                self.assertTrue(self.store.packed.usage[1].whole, (step, seed))
                outcomes.add((is_there, self.taken() == self.full))
                self.upkeep()
                self.assertEqual(self.full - self.taken(), 0 if is_there else HOLE, (step, seed))
            if not threads.dead:
                break
        self.assertEqual(outcomes, {(True, True), (False, True), (False, False)})

    def test_open_reader(self) -> None:
        """A reader whose record becomes a hole hears that the replica is gone, not that it is damaged."""
        reading = self.run_now(self.store.open_reader(ref(2)))
        self.delete(2)
        self.failureResultOf(Deferred.fromCoroutine(reading.read(0, LENGTH)), ReplicaNotFound)

    def test_removed_while_opened(self) -> None:
        """The same between the reads of the record's head and of its footer."""
        read_footer = reader.read_footer

        def delete_first(file: Any) -> Any:
            self.delete(2)
            return read_footer(file)

        self.patch(reader, "read_footer", delete_first)
        self.failureResultOf(Deferred.fromCoroutine(self.store.open_reader(ref(2))), ReplicaNotFound)

    def test_reader_of_moved_record(self) -> None:
        """Compaction punches no hole under a reader."""
        self.disk.has_holes = False
        self.delete(1, 2, 3)
        self.disk.has_holes = True
        self.restart()
        self.patch(self.store.packed, "may_punch", lambda number: False)
        reading = self.run_now(self.store.open_reader(ref(4)))
        self.assertEqual(self.upkeep().moved, 1)
        (block,) = self.run_now(reading.read(0, LENGTH))
        self.assertEqual(bytes(block.pieces[0]), bytes_of(4, LENGTH))

    def test_no_room_for_the_hole(self) -> None:
        """S21: a removal succeeds if its hole does not, and the hole is tried again."""
        self.disk.inject("punch_hole", self.segment(), DiskFull, errno.ENOSPC)
        self.delete(2)
        self.assertEqual((self.intact(), self.taken()), ([1, 3, 4], self.full))
        self.upkeep()
        self.assertEqual((self.full - self.taken(), self.store.packed.usage[1].gone), (HOLE, PAGE))

    def test_earlier_release(self) -> None:
        """Records that were removed without a hole get one in the background, with or without a saved index, and
        however much of the segment they are."""
        for least, removed in (1, [2]), (1, [1, 2, 3]), (100, [2]), (100, [1, 2, 3]):
            self.patch(saved, "MIN_REPLICAS", least)
            self.fill()
            for file_id in removed:
                self.delete_without_hole(file_id)
            self.assertEqual((self.upkeep().moved, self.full - self.taken()), (0, len(removed) * HOLE))
            self.assertEqual(len(self.intact()), 4 - len(removed))

    def test_punched_once(self) -> None:
        """The saved index remembers that a segment has its holes."""
        self.patch(saved, "MIN_REPLICAS", 1)
        self.delete_without_hole(2)
        self.upkeep()
        self.run_now(self.store.saved.save())
        self.restart()
        self.assertFalse(self.store.packed.may_punch(1))

    def test_mark_that_is_not_durable(self) -> None:
        """S85: no hole is punched by a scan that may have seen the mark of a removal under way."""
        self.delete_without_hole(2)
        scan = segment_scan.scan

        def mark_first(*arguments: Any) -> Any:
            self.delete(3)
            return scan(*arguments)

        patch = self.patch(segment_scan, "scan", mark_first)
        self.run_now(self.store.packed.punch(1))
        patch.restore()
        self.assertEqual(self.full - self.taken(), HOLE)
        self.upkeep()
        self.assertEqual((self.full - self.taken(), self.store.packed.usage[1].gone), (2 * HOLE, 2 * PAGE))


class EncryptedHoleTests(HoleTests):
    """The same in an encrypted folder, where a hole reads as noise."""

    def new_disk(self) -> SimulatedDisk:
        return encrypted_disk(ROOT)


class NoHolesTests(HolesCase):
    """A quarter of the segment is removed, on a file system without holes."""

    watermarks = Watermarks(
        warning=50 * RECORD, quarantine=40 * RECORD, trash=20 * RECORD, uploads=10 * RECORD, healing=0, member=0, log=0,
        step=RECORD,
    )  # fmt: skip
    rules = evolve(HolesCase.rules, watermarks=lambda total, tables: NoHolesTests.watermarks)

    def setUp(self) -> None:
        super().setUp()
        self.disk.has_holes = False
        self.delete(2)

    def reported(self, free: int) -> int:
        """The free space that a heartbeat tells, if the file system has so much."""
        self.disk.fill(free)
        self.run_now(self.store.disk.measure())
        return self.run_now(self.store.disk.space()).free

    def test_counts_as_free(self) -> None:
        """What compaction could free is reported as free and spares the quarantine.  It is not copied for nothing."""
        self.assertEqual(self.reported(39 * RECORD), 40 * RECORD)
        self.assertEqual((self.store.disk.is_short, self.upkeep().moved), (False, 0))

    def test_is_freed_in_time(self) -> None:
        """It is freed before uploads need it."""
        self.assertEqual(self.reported(20 * RECORD), 21 * RECORD)
        self.assertEqual((self.upkeep().moved, self.intact()), (3, [1, 3, 4]))
        self.assertGreater(self.disk.free, 21 * RECORD - PAGE)

    def test_compaction_is_behind(self) -> None:
        """A disk that is about to refuse uploads reports only what it has."""
        self.assertEqual(self.reported(10 * RECORD), 10 * RECORD)

    def test_not_what_stays(self) -> None:
        """Waste in the open segment or beside damage does not count, because compaction would not free it."""
        self.successResultOf(self.store.put_small([small(file_id, LENGTH) for file_id in (5, 6)]))
        self.delete(5)
        self.assertEqual(self.reported(39 * RECORD), 40 * RECORD)
        self.store.packed.keep(1)
        self.assertEqual(self.reported(39 * RECORD), 39 * RECORD)

    def test_no_scan_for_holes(self) -> None:
        """A segment is not read in the hope of holes once the file system has refused one."""
        before = self.disk.operations
        self.run_now(Compactor(fake_runtime(), self.store).punch_next())
        self.assertEqual(self.disk.operations, before)
