"""Space of removed records given back, and nothing else lost on the way."""

from random import Random

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock

from dfs.chunkserver.files import segment_scan
from dfs.chunkserver.files.segment_format import PAGE, RecordLocation
from dfs.chunkserver.files.segment_writer import Record
from dfs.chunkserver.store.damage import Damage
from dfs.chunkserver.store.store import ChunkStore
from dfs.chunkserver.store.test.test_crash import DyingThreads
from dfs.chunkserver.test.fakes import ENDED, fake_runtime, held_by, keeping
from dfs.chunkserver.test.packed import PACK, PackedCase, ref, small
from dfs.chunkserver.upkeep import compaction
from dfs.chunkserver.upkeep.compaction import ROUND_INTERVAL, Compactor, read_body
from dfs.protocol.errors import DiskFailed, ReplicaCorrupt, ReplicaNotFound
from dfs.protocol.messages import DamageKind
from dfs.runtime.interfaces import IThreads
from dfs.simulation.world.disk import SimulatedDisk
from dfs.test.marks import slow


class CompactingCase(PackedCase):
    """A segment of four replicas, of which two were removed; another life writes elsewhere."""

    rules = evolve(PACK, segment_size=5 * PAGE)

    def setUp(self) -> None:
        super().setUp()
        self.fill()

    def fill(self, threads: IThreads | None = None) -> None:
        self.disk.end_process()
        self.store = self.start(threads)
        self.successResultOf(self.store.put_small([small(file_id) for file_id in (1, 2, 3, 4)]))
        for file_id in (1, 3):
            self.run_now(self.store.delete(ref(file_id), ENDED))

    def compact(self) -> int:
        return self.run_now(Compactor(fake_runtime(), self.store).round())

    def names(self) -> list[str]:
        return self.disk.list_folder(self.layout.segments)


class MediumTests(PackedCase):
    def test_version(self) -> None:
        """A replica of several pieces is only ever in a segment of version 2, also after it was moved."""
        self.put(1)
        self.successResultOf(self.store.put_small([small(2, 70_000), small(3, 80_000)]))
        self.assertEqual([self.content(number)[0] for number in (1, 2)], [1, 2])
        self.run_now(self.store.delete(ref(3), ENDED))
        self.restart()
        compactor = Compactor(fake_runtime(), self.store)
        self.assertEqual([self.run_now(compactor.round()) for _ in range(2)], [1, 2])
        self.restart()
        self.assertEqual((self.store.index.location(ref(2)), self.content(4)[0]), (RecordLocation(4, PAGE), 2))
        self.assertTrue(self.holds(1) and self.holds(2, 70_000))

    def test_memory(self) -> None:
        """No more than BATCH_BYTES are moved at once."""
        self.patch(compaction, "BATCH_BYTES", 150_000)
        self.successResultOf(self.store.put_small([small(file_id, 70_000) for file_id in range(1, 6)]))
        heads = segment_scan.scan(self.disk, self.layout, 1, False).replicas
        self.assertEqual([len(batch) for batch in compaction.batches(heads)], [2, 2, 1])


class CompactingTests(CompactingCase):
    def test_space_comes_back(self) -> None:
        """A segment of which half is removed goes when the rest has another place; numbers, digests and bytes stay as
        they were (S06, S17)."""
        index = self.store.index
        before = index.page(b"", 10)[0], index.ranges(b"", 10, 10), self.store.numbers.as_of
        self.assertEqual(self.compact(), 1)
        self.assertEqual(self.names(), ["00000002.seg"])
        self.assertEqual((index.page(b"", 10)[0], index.ranges(b"", 10, 10), self.store.numbers.as_of), before)
        self.assertTrue(self.holds(2) and self.holds(4))
        self.assertEqual(self.compact(), 0)
        self.restart()
        self.assertEqual(self.held(), [2, 4])
        self.assertTrue(self.holds(2) and self.holds(4))

    def test_empty(self) -> None:
        """A segment with nothing left in it goes without a copy, on a full disk too (S21)."""
        for file_id in (2, 4):
            self.run_now(self.store.delete(ref(file_id), ENDED))
        self.disk.capacity = self.disk.used
        self.assertEqual(self.compact(), 1)
        self.assertEqual(self.names(), [])

    def test_full_disk(self) -> None:
        """Without room for the copies everything stays as it is (S21)."""
        self.disk.capacity = self.disk.used
        self.assertEqual(self.compact(), 0)
        self.assertEqual(self.held(), [2, 4])
        self.assertTrue(self.holds(2) and self.holds(4))

    def test_rotten(self) -> None:
        """S11: a replica that rotted is set aside and told like one that a reader met, and the rest goes on."""
        told: list[Damage] = []
        self.store.damage.on_damage = told.append
        self.disk.flip_bits(self.segment(), self.offset(2) + 200)
        self.compact()
        self.assertTrue(self.holds(4))
        self.assertEqual((self.held(), len(self.store.quarantine), self.names()), ([4], 1, ["00000002.seg"]))
        self.assertEqual([(damage.replica.file_id, damage.kind) for damage in told], [(2, DamageKind.CORRUPT)])
        self.flushLoggedErrors()

    def test_off_the_list(self) -> None:
        """A replica that is off the list and could not be set aside keeps its segment."""
        self.store.index.remove(ref(2))
        self.compact()
        self.assertEqual(self.names(), ["00000001.seg", "00000002.seg"])
        self.restart()
        self.assertEqual(self.held(), [2, 4])

    def test_bad_location(self) -> None:
        """A segment with a damaged place is never removed."""
        self.disk.flip_bits(self.segment(), 2 * PAGE)
        self.compact()
        self.assertIn("00000001.seg", self.names())

    def test_bad_copy(self) -> None:
        """A copy that does not read back as it was written takes nobody's place, and does not come back (S17)."""
        spoiled: list[RecordLocation] = []
        grown = self.store.packed.grown

        def spoil(location: RecordLocation, body: int) -> None:
            if not spoiled:
                spoiled.append(location)
                self.disk.flip_bits(self.segment(location.segment), location.offset + 300)
            grown(location, body)

        self.patch(self.store.packed, "grown", spoil)
        self.failureResultOf(Deferred.fromCoroutine(Compactor(fake_runtime(), self.store).round()))
        self.assertEqual((len(spoiled), self.names()), (1, ["00000001.seg", "00000002.seg"]))
        self.assertTrue(self.holds(2) and self.holds(4))
        for file_id in (2, 4):
            self.run_now(self.store.delete(ref(file_id), ENDED))
        self.restart()
        self.assertEqual(self.held(), [])

    def test_mark_made_up_for(self) -> None:
        """An old place that could not be marked is marked by a later round, so that nothing comes back from there after
        its removal (S15)."""
        self.cut_short()
        self.assertEqual(self.compact(), 1)
        self.assertEqual(self.names(), ["00000002.seg"])
        for file_id in (2, 4):
            self.assertTrue(self.holds(file_id))
            self.run_now(self.store.delete(ref(file_id), ENDED))
        self.restart()
        self.assertEqual(self.held(), [])

    def test_mark_not_made_up_for(self) -> None:
        """It is not marked where the new place does not hold the same bytes whole any more (S17)."""
        self.cut_short()
        self.disk.flip_bits(self.segment(2), self.offset(2) + 300)
        self.compact()
        self.assertEqual(self.names(), ["00000001.seg", "00000002.seg"])
        self.failureResultOf(Deferred.fromCoroutine(self.store.verify(ref(2))), ReplicaCorrupt)
        self.restart()
        self.assertTrue(self.holds(2) and self.holds(4))
        self.flushLoggedErrors()

    def cut_short(self) -> None:
        """A round that moves replicas and cannot mark them in their old place."""

        async def refuse(*arguments: object, punches: bool) -> None:
            raise DiskFailed("too many open files")

        patch = self.patch(self.store.packed, "erase", refuse)
        self.failureResultOf(Deferred.fromCoroutine(Compactor(fake_runtime(), self.store).round()), DiskFailed)
        patch.restore()
        self.assertEqual(self.store.index.location(ref(2)), RecordLocation(2, PAGE))

    def test_empty_ones_first(self) -> None:
        """A segment with nothing left goes before one that gives back more but needs room for what it holds (S21)."""
        self.put(5)
        self.run_now(self.store.delete(ref(5), ENDED))
        self.restart()
        self.disk.capacity = self.disk.used
        self.assertEqual(self.compact(), 2)
        self.assertEqual(self.names(), ["00000001.seg", "00000001.sum"])

    def test_begun_only(self) -> None:
        """A segment that was begun and holds no byte goes too."""
        self.disk.open(self.segment(2), create=True).close()
        self.restart()
        self.assertEqual((self.compact(), self.report.damaged), (2, 0))
        self.assertNotIn("00000002.seg", self.names())

    def test_open_reader(self) -> None:
        """A reader that is in a record reads it to its end though the segment goes, and the next one finds the new
        place."""
        reading = self.run_now(self.store.open_reader(ref(2)))
        self.compact()
        self.assertEqual(self.run_now(reading.read(0, 1000))[0].length, 1000)
        reading.close()
        reading = self.run_now(self.store.open_reader(ref(2)))
        self.assertEqual(self.run_now(reading.read(0, 1000))[0].length, 1000)
        reading.close()

    def test_short_segments(self) -> None:
        """Short segments that former processes left are put together; a single one is left as it is."""
        self.compact()
        self.rules = evolve(self.rules, segment_size=100 * PAGE)
        self.restart()
        self.assertEqual(self.compact(), 0)
        self.put(5)
        while self.compact():
            pass
        self.assertEqual(len(self.names()), 1)
        self.assertEqual(self.held(), [2, 4, 5])

    def test_in_the_background(self) -> None:
        """It looks for a segment every half a minute, and for none after its stop."""
        clock = Clock()
        compactor = Compactor(fake_runtime(clock), self.store)
        compactor.start()
        clock.advance(ROUND_INTERVAL)
        self.assertEqual((compactor.removed, compactor.moved), (1, 2))
        self.run_now(compactor.stop())
        self.assertEqual(clock.getDelayedCalls(), [])

    def test_much_removed(self) -> None:
        """What was removed gives its space back at once, however much it is, and not a segment each half a minute."""
        self.fill_segments(20)
        for file_id in range(100, 180):
            self.run_now(self.store.delete(ref(file_id), ENDED))
        clock = Clock()
        compactor = Compactor(fake_runtime(clock), self.store)
        compactor.start()
        clock.advance(ROUND_INTERVAL)
        self.assertEqual(compactor.removed, 21)
        self.run_now(compactor.stop())

    def test_little_removed_of_a_full_disk(self) -> None:
        """S21: where the disk is full, a quarter removed from each segment makes room; else it is not worth copies."""
        self.fill_segments(20)
        while self.compact():
            pass
        for file_id in range(100, 180, 4):
            self.run_now(self.store.delete(ref(file_id), ENDED))
        self.assertEqual(self.compact(), 0)
        full = self.disk.used
        self.disk.capacity = full + 8 * PAGE
        self.patch(self.store.disk.free_space, "_watermarks_of", keeping(32 * PAGE))
        while self.compact():
            pass
        self.assertLess(self.disk.used, full - 15 * PAGE)
        self.assertTrue(all(self.holds(file_id) for file_id in range(100, 180) if file_id % 4))

    def fill_segments(self, count: int) -> None:
        """Four replicas in each, from file 100 on."""
        for file_id in range(100, 100 + 4 * count, 4):
            self.successResultOf(self.store.put_small([small(each) for each in range(file_id, file_id + 4)]))

    def test_removed_meanwhile(self) -> None:
        """What is removed while its segment is compacted stays removed."""
        self.run_now(self.store.delete(ref(2), ENDED))
        self.compact()
        self.restart()
        self.failureResultOf(Deferred.fromCoroutine(self.store.open_reader(ref(2))), ReplicaNotFound)
        self.assertTrue(self.holds(4))


class TwiceTests(PackedCase):
    def twice(self, spoil: int) -> None:
        """Replica 1 in two places with one number, as a compaction leaves it that was cut short; one is spoilt."""
        self.put(1, 2)
        first = self.content()
        held = held_by(self.store, ref(1))
        assert held is not None
        body = read_body(self.disk, self.layout, ref(1), RecordLocation(1, PAGE))
        self.restart()
        self.put(3)
        self.successResultOf(self.store.packed.groups.add(Record(held, body)))
        self.assertEqual(self.content(), first)
        self.disk.flip_bits(self.segment(spoil), 2 * PAGE + 300 if spoil == 2 else PAGE + 300)
        self.put(4)

    def test_older_is_bad(self) -> None:
        """A start keeps the newer place, and the older one does not come back."""
        self.twice(1)
        number = self.store.numbers.as_of
        self.restart()
        self.assertEqual(self.store.index.location(ref(1)), RecordLocation(2, 2 * PAGE))
        self.assertGreaterEqual(self.store.numbers.as_of, number)
        self.assertTrue(self.holds(1))
        self.run_now(self.store.delete(ref(1), ENDED))
        self.restart()
        self.assertEqual(self.held(), [2, 3, 4])

    def test_newer_is_bad(self) -> None:
        """A start goes back to the older place where the newer one is bad, which it sets aside; and no number is given
        again (S06, S11)."""
        self.twice(2)
        number = self.store.numbers.as_of
        self.restart()
        self.assertEqual(self.store.index.location(ref(1)), RecordLocation(1, PAGE))
        self.assertTrue(self.holds(1))
        self.assertEqual(len(self.store.quarantine), 1)
        self.assertGreater(self.store.numbers.as_of, number)
        self.flushLoggedErrors()


class PowerCutTests(CompactingCase):
    def cut(self, count: int, seed: int) -> bool:
        """Cut the power in the place of the compaction's ``count``-th operation; whether it went at all."""
        self.disk, threads = SimulatedDisk(), DyingThreads()
        self.store: ChunkStore = self.start()
        self.fill(threads)
        self.disk.crash_at(count)
        task = Deferred.fromCoroutine(Compactor(fake_runtime(), self.store).round())
        self.assertIsNotNone(task)
        self.disk.crash(Random(count * 1000 + seed))
        self.store = self.start()
        return threads.dead

    @slow
    def test_every_step(self) -> None:
        """A power cut at any operation of a compaction loses no replica and brings none back, and none comes back after
        it was removed then (S09, S15, S17)."""
        for count in range(1, 200):
            died = False
            for seed in range(3):
                died = self.cut(count, seed)
                where = f"operation {count}, seed {seed}"
                self.assertEqual(self.held(), [2, 4], where)
                self.assertTrue(self.holds(2) and self.holds(4), where)
                self.run_now(self.store.delete(ref(2), ENDED))
                self.restart()
                self.assertEqual(self.held(), [4], where)
                self.assertTrue(self.holds(4), where)
            if not died:
                self.assertGreater(count, 10)
                return
        self.fail("the compaction never ended")
