"""Small replicas in segments: stored, read, taken away, found again."""

import errno

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.chunkserver.errors import RefusedStart
from dfs.chunkserver.files import segment_format, segment_scan, segment_summary
from dfs.chunkserver.files.identity import read
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.segment_format import PAGE, SMALL, RecordLocation
from dfs.chunkserver.files.segment_writer import SmallPut
from dfs.chunkserver.files.writer import WriteRules
from dfs.chunkserver.store.handles import SmallWriteHandle, WriteHandle
from dfs.chunkserver.store.test.test_crash import keeper_of
from dfs.chunkserver.test.fakes import ENDED, InlineThreads, blocks_of, held_by, keeping, put, sha256_of
from dfs.chunkserver.test.packed import PACK, ROOT, PackedCase, bytes_of, open_packed, ref, small
from dfs.disk.errors import DiskFull, SyncFailed
from dfs.disk.probe import PROBE_TIMEOUT_TICKS, DiskWatch, Probe
from dfs.protocol.errors import (
    DiskFailed,
    NoSpace,
    ReplicaCorrupt,
    ReplicaNotFound,
    StaleGeneration,
)
from dfs.protocol.interfaces import Block
from dfs.protocol.messages import HeldReplica
from dfs.simulation.world.disk import SimulatedDisk


class StoreTests(PackedCase):
    def syncs(self) -> int:
        return self.store.packed.groups.syncs

    def test_small_is_packed(self) -> None:
        """Chunks of up to 64 KiB go into a segment and are read back with the client's checksums; longer ones, known to
        be so or not, get a file of their own (S07)."""
        for file_id, length in ((1, 0), (2, 1), (3, SMALL), (4, SMALL + 1)):
            content = bytes_of(file_id, length)
            writing = self.store.begin(ref(file_id), 1 << 20, length if file_id % 2 else None)
            self.run_now(writing.finish(blocks_of(content), length, sha256_of(content)))
            reading = self.run_now(self.store.open_reader(ref(file_id)))
            blocks = self.run_now(reading.read(0, length)) if length else []
            reading.close()
            self.assertEqual(b"".join(bytes(view) for block in blocks for view in block.pieces), content)
            self.assertEqual([block.crcs for block in blocks], [block.crcs for block in blocks_of(content)])
        locations = [self.store.index.location(ref(file_id)) for file_id in (1, 2, 3, 4)]
        self.assertEqual(
            locations, [RecordLocation(1, PAGE), RecordLocation(1, 2 * PAGE), RecordLocation(1, 3 * PAGE), None]
        )

    def test_stream_in_parts(self) -> None:
        """A chunk whose length nobody knew goes over to a file with its first bytes when it becomes too long; a short
        one stays in memory until its end."""
        content = bytes_of(1, 3 * SMALL + 5)
        writing = self.store.begin(ref(1), 1 << 20, None)
        for block in blocks_of(content, size=SMALL):
            self.run_now(appended(writing, block))
        self.run_now(writing.finish((), len(content), sha256_of(content)))
        self.assertEqual(self.run_now(self.store.verify(ref(1))).length, len(content))
        self.assertIsNone(self.store.index.location(ref(1)))
        self.assertEqual(self.disk.list_folder(self.layout.segments), [])

    def test_refused(self) -> None:
        """Bytes that are not what the client sent are not stored, whatever is wrong with them, and cost nobody else in
        the group his put (S07)."""
        good, bad = small(1), small(2)
        wrong = [
            SmallPut(bad.ref, bad.content, (bad.crcs[0] ^ 1,), bad.sha256),
            SmallPut(bad.ref, bad.content, bad.crcs, good.sha256),
            SmallPut(bad.ref, bad.content, (), bad.sha256),
        ]
        outcomes = self.successResultOf(self.store.put_small([*wrong[:1], good, *wrong[1:]]))
        kinds = [type(outcome) for outcome in outcomes]
        self.assertEqual(kinds, [ReplicaCorrupt, HeldReplica, ReplicaCorrupt, ReplicaCorrupt])
        self.restart()
        self.assertEqual(self.held(), [1])

    def test_group(self) -> None:
        """What comes while a sync is under way shares the next one; each hears of its own, and the inventory claims no
        number that is under way (S05, S06)."""
        threads = InlineThreads()
        self.disk.end_process()
        self.store = self.start(threads)
        first = self.successResultOf(self.store.put_small([small(1)]))
        threads.held = True
        done = [self.begin_put([small(file_id)]) for file_id in range(2, 30)]
        before = self.syncs()
        self.assertNoResult(done[0])
        self.assertIsInstance(first[0], HeldReplica)
        self.assertEqual(self.store.numbers.as_of, first[0].number)  # type: ignore[union-attr]
        threads.release()  # the first of them alone
        self.assertIsInstance(self.successResultOf(done[0])[0], HeldReplica)
        self.assertNoResult(done[1])
        threads.release()
        self.assertEqual(self.syncs() - before, 1)
        for each in done[1:]:
            self.assertIsInstance(self.successResultOf(each)[0], HeldReplica)
        self.assertEqual(self.held(), list(range(1, 30)))

    def test_disk_hangs_during_a_put(self) -> None:
        """The put is refused, but its record is listed.  So a delete erases it once the disk works again."""
        threads = InlineThreads()
        self.disk.end_process()
        self.store = self.start(threads)
        self.put(9)
        probe = Probe(self.disk, ROOT, "lock", ["segments"])
        watch = self.store.disk.watch = DiskWatch(probe, threads.run, 5.0, self.store.disk.probed)
        threads.held = True
        putting = self.begin_put([small(1)])
        for _ in range(1 + PROBE_TIMEOUT_TICKS):
            watch.tick()
        threads.held = False
        threads.waiting.pop(0)()
        self.assertIsInstance(self.successResultOf(putting)[0], DiskFailed)
        threads.release()
        self.assertEqual((self.store.disk.failure, self.held()), ("", [1, 9]))

        self.run_now(self.store.delete(ref(1), ENDED))
        self.restart()
        self.assertEqual(self.held(), [9])

    def test_at_rest(self) -> None:
        """The store is at rest when what waits behind a sync is done as well, and nothing begins after that: another
        process may have the folder then (S19)."""
        threads = InlineThreads()
        self.disk.end_process()
        self.store = self.start(threads)
        self.put(9)
        threads.held = True
        done = [self.begin_put([small(file_id)]) for file_id in (1, 2)]
        resting = self.store.disk.idle()
        threads.release()
        self.clock.advance(0)
        self.successResultOf(done[0])
        self.assertNoResult(resting)
        threads.release()
        self.clock.advance(0)
        self.successResultOf(done[1])
        self.successResultOf(resting)
        self.assertEqual(threads.waiting, [])

    def test_put_again(self) -> None:
        """The same generation with the same bytes is answered with the same number, with others refused (S08)."""
        first, again, other = (
            self.successResultOf(self.store.put_small([each]))[0]
            for each in (small(1), small(1), SmallPut(ref(1), *small_fields(2)))
        )
        self.assertEqual(first, again)
        self.assertIsInstance(other, StaleGeneration)

    def test_restart(self) -> None:
        """A start lists what was there, with the same numbers, and goes on in a segment of its own (S05, S06)."""
        self.put(1, 2, 3)
        before = self.store.index.page(b"", 10)[0]
        self.restart()
        self.assertEqual(self.store.index.page(b"", 10)[0], before)
        self.assertEqual((self.report.replicas, self.report.damaged), (3, 0))
        self.put(4)
        self.assertEqual(self.store.index.location(ref(4)), RecordLocation(2, PAGE))
        self.assertGreater(self.store.numbers.as_of, before[-1].number)
        self.restart()
        self.assertTrue(all(self.holds(file_id) for file_id in (1, 2, 3, 4)))

    def test_off_again(self) -> None:
        """Where nothing is packed any more, what was packed is served and removed; new ones get files."""
        self.put(1, 2)
        self.disk.end_process()
        self.store = self.start(rules=WriteRules(watermarks=keeping(0)))
        self.put(3)
        self.assertIsInstance(self.successResultOf(self.store.put_small([small(4)]))[0], HeldReplica)
        self.assertEqual([self.holds(file_id) for file_id in (1, 2, 3, 4)], [True] * 4)
        self.assertIsNone(self.store.index.location(ref(3)))
        self.run_now(self.store.delete(ref(1), ENDED))
        self.restart()
        self.assertEqual(self.held(), [2, 3, 4])

    def test_identity(self) -> None:
        """A folder that may have segments says so in its identity before it has one, so that a program that knows none
        refuses it; one without stays as it was (S39)."""
        disk = SimulatedDisk()
        self.run_now(open_packed(disk, rules=WriteRules(watermarks=keeping(0))))
        self.assertEqual((read(disk, ROOT).version, disk.exists(self.layout.segments)), (1, False))
        disk.end_process()
        self.run_now(open_packed(disk))
        self.assertEqual((read(disk, ROOT).version, disk.exists(self.layout.segments)), (2, True))

    def test_delete(self) -> None:
        """A removed replica is gone, also after a start, and its neighbours stay; a removal needs no free space (S15,
        S21)."""
        self.put(1, 2, 3)
        self.disk.capacity = self.disk.used
        number = self.run_now(self.store.delete(ref(2), ENDED))
        self.assertEqual(self.store.numbers.as_of, number)
        self.failureResultOf(Deferred.fromCoroutine(self.store.open_reader(ref(2))), ReplicaNotFound)
        self.restart()
        self.assertEqual(self.held(), [1, 3])
        self.assertTrue(self.holds(1) and self.holds(3))

    def test_trim_and_restore(self) -> None:
        """A trimmed replica is kept in the quarantine, with its bytes, and served again from there under a new number
        (S16, S17)."""
        self.put(1, 2)
        former = held_by(self.store, ref(1))
        assert former is not None
        self.run_now(self.store.trim(ref(1), former.number, "surplus"))
        self.assertEqual((self.held(), len(self.store.quarantine)), ([2], 1))
        self.restart()
        self.assertEqual((self.held(), len(self.store.quarantine)), ([2], 1))
        again = self.run_now(keeper_of(self.store).restore(ref(1), former.sha256))
        self.assertGreater(again.number, former.number)
        self.assertEqual((self.holds(1), len(self.store.quarantine)), (True, 0))

    def test_trim_on_a_full_disk(self) -> None:
        """Without room for a copy a trim is refused, the replica stays, and nothing half is left (S17, S21)."""
        self.put(1)
        held = self.store.index.get(ref(1))
        assert held is not None
        self.disk.capacity = self.disk.used + 500
        self.failureResultOf(Deferred.fromCoroutine(self.store.trim(ref(1), held.number, "surplus")), NoSpace)
        self.assertTrue(self.holds(1))
        self.assertEqual(self.disk.list_folder(self.layout.quarantine), [])

    def test_trims_leave_half_of_the_reserve(self) -> None:
        """Each trim takes room for a copy: with less than half of the reserve free it is refused, and the replica
        stays.  What is damaged is set aside all the same (S21)."""
        self.disk.end_process()
        self.store = self.start(rules=evolve(PACK, watermarks=keeping(1 << 20)))
        self.successResultOf(self.store.put_small([small(file_id) for file_id in (1, 2, 3)]))
        held = self.store.index.page(b"", 2)[0]
        self.disk.capacity = self.disk.used + (1 << 19)
        trims = [Deferred.fromCoroutine(self.store.trim(ref(one.file_id), one.number, "surplus")) for one in held]
        self.successResultOf(trims[0])
        self.failureResultOf(trims[1], NoSpace)
        self.assertTrue(self.holds(2))
        self.disk.flip_bits(self.segment(), self.offset(3) + 200)
        self.failureResultOf(Deferred.fromCoroutine(self.store.verify(ref(3))), ReplicaCorrupt)
        self.assertEqual((self.held(), len(self.store.quarantine)), ([2], 2))
        self.flushLoggedErrors()

    def test_full_disk(self) -> None:
        """A group that finds no room is refused, whatever of it was written; what was stored before is whole, and when
        there is room again the next one is stored (S21)."""
        self.put(1)
        self.disk.capacity = self.disk.used + 6000
        outcomes = self.successResultOf(self.store.put_small([small(2), small(3)]))
        self.assertEqual([type(outcome) for outcome in outcomes], [HeldReplica, NoSpace])
        self.disk.capacity = 1 << 30
        self.disk.inject("pwrite", self.segment(), DiskFull, errno.ENOSPC)
        self.assertIsInstance(self.successResultOf(self.store.put_small([small(4)]))[0], NoSpace)
        self.put(5)
        self.restart()
        self.assertEqual((self.held(), self.report.damaged), ([1, 2, 5], 0))
        self.assertTrue(all(self.holds(file_id) for file_id in (1, 2, 5)))

    def test_filler_needs_no_measurement(self) -> None:
        """An append over filler takes no space, so the disk is not asked for its own.  It is refused all the same once
        a measurement has found no room, and the append that uses it up measures by itself (S21)."""
        for is_measured, stored in (True, 0), (False, 2):
            self.disk = SimulatedDisk()
            self.store = self.start(rules=evolve(PACK, watermarks=keeping(1 << 20)))
            self.put(1, 2)  # three pages, and as many of filler
            self.disk.capacity = self.disk.used + (1 << 19)
            if is_measured:
                self.run_now(self.store.disk.measure())
            outcomes = [self.run_now(self.store.put_small([small(file_id)]))[0] for file_id in range(3, 8)]
            self.assertEqual([type(each) for each in outcomes], [HeldReplica] * stored + [NoSpace] * (5 - stored))

    def test_reserve_beside_large_chunks(self) -> None:
        """What the writes of large chunks have still to bring counts as taken, until they end (S21)."""
        content = bytes_of(1, 4 * SMALL)
        self.disk.capacity = self.disk.used + len(content) + SMALL
        writing = self.store.begin(ref(1), len(content), len(content))
        self.run_now(appended(writing, blocks_of(content, size=SMALL)[0]))
        self.assertIsInstance(self.successResultOf(self.store.put_small([small(2, SMALL)]))[0], NoSpace)
        self.run_now(writing.abort())
        self.put(2)

    def test_full_in_the_middle(self) -> None:
        """A write that ran out of space half way leaves nothing behind the last group (S21)."""
        self.put(1)
        before = self.content()
        self.disk.capacity = self.disk.used + 6000
        self.patch(self.store.disk.free_space, "left", lambda is_upload: 1 << 30)
        outcomes = self.successResultOf(self.store.put_small([small(2), small(3)]))
        self.assertEqual([type(outcome) for outcome in outcomes], [NoSpace, NoSpace])
        self.assertEqual(self.content(), before)

    def test_full_disk_told_by_the_sync(self) -> None:
        """Some file systems tell only at the sync that they are full: that costs what it covered, not the server, and
        nothing of it is left (S21)."""
        self.put(1)
        before = self.content()
        for number, (full, error) in enumerate(((1, errno.EDQUOT), (2, errno.ENOSPC)), 2):
            self.disk.inject("sync", self.segment(full), SyncFailed, error)
            self.assertIsInstance(self.successResultOf(self.store.put_small([small(number)]))[0], NoSpace)
        self.assertEqual((self.content(), self.content(2), self.store.disk.failure), (before, b"", ""))
        self.disk.inject("sync", self.layout.quarantine, SyncFailed, errno.EDQUOT)
        held = self.store.index.page(b"", 1)[0][0]
        self.failureResultOf(Deferred.fromCoroutine(self.store.trim(ref(1), held.number, "surplus")), NoSpace)
        self.assertEqual(self.disk.list_folder(self.layout.quarantine), [])
        self.put(4)
        self.restart()
        self.assertEqual(self.held(), [1, 4])

    def test_failed_sync(self) -> None:
        """After a failed sync nobody hears that his replica is durable, nothing more is written, nor what waited, and a
        start refuses before a reboot (S31)."""
        threads = InlineThreads()
        self.disk.end_process()
        self.store = self.start(threads)
        self.put(9)
        threads.held = True
        done = [self.begin_put([small(file_id)]) for file_id in (1, 2, 3)]
        self.disk.inject("sync", self.layout.segments)
        threads.release()
        length = len(self.content())
        threads.release()
        for each in done:
            self.assertIsInstance(self.successResultOf(each)[0], DiskFailed)
        self.assertEqual((self.held(), len(self.content())), ([9], length))
        self.assertEqual(self.disk.list_folder(self.layout.segments), ["00000001.seg"])
        self.assertTrue(self.store.disk.failure)
        self.disk.end_process()
        self.failureResultOf(Deferred.fromCoroutine(open_packed(self.disk)), RefusedStart)
        self.flushLoggedErrors()

    def test_rotation(self) -> None:
        """A segment has a bounded size: then another begins, also in the middle of a group."""
        self.disk.end_process()
        self.rules = evolve(PACK, segment_size=5 * PAGE)
        self.store = self.start()
        self.successResultOf(self.store.put_small([small(file_id) for file_id in range(1, 12)]))
        self.assertEqual(len(self.disk.list_folder(self.layout.segments)), 3)
        self.restart()
        self.assertEqual(self.held(), list(range(1, 12)))
        self.assertTrue(all(self.holds(file_id) for file_id in range(1, 12)))

    def test_foreign(self) -> None:
        """A segment of another cluster, or one with a damaged name, refuses the start and nothing is moved (S28)."""
        self.put(1)
        self.disk.end_process()
        file = self.disk.open(f"{self.layout.segments}/0000000X.seg", create=True)
        file.close()
        self.failureResultOf(Deferred.fromCoroutine(open_packed(self.disk)), RefusedStart)
        self.disk.unlink(f"{self.layout.segments}/0000000X.seg")
        self.disk.end_process()
        self.assertEqual(self.restart().index.location(ref(1)), RecordLocation(1, PAGE))
        theirs = Layout(ROOT, b"another-cluster!")
        self.assertRaises(RefusedStart, segment_scan.scan, self.disk, theirs, 1, True)
        self.assertIsNone(segment_summary.load(self.disk, theirs, 1))

    def test_newer(self) -> None:
        """A record, or a footer in one, that a newer program wrote refuses the start, and nothing is moved (S39)."""
        self.put(1)
        head = segment_format.decode_head(self.content()[PAGE:], RecordLocation(1, PAGE), None)
        assert head is not None
        for changed in (evolve(head, footer_version=99), evolve(head, kind=99)):
            self.disk.end_process()
            file = self.disk.open(self.segment())
            file.pwrite([segment_format.encode_head(changed)], PAGE)
            self.failureResultOf(Deferred.fromCoroutine(open_packed(self.disk)), RefusedStart)
            self.assertEqual(self.disk.list_folder(self.layout.segments), ["00000001.seg"])

    def test_stored_through_put(self) -> None:
        """The ordinary way in packs as well."""
        self.run_now(put(self.store, ref(1), bytes_of(1)))
        self.assertEqual(self.store.index.location(ref(1)), RecordLocation(1, PAGE))
        self.assertEqual(PACK.segments, True)


def small_fields(file_id: int) -> tuple[bytes, tuple[int, ...], bytes]:
    """Of another put's bytes."""
    other = small(file_id)
    return other.content, other.crcs, other.sha256


async def appended(writing: WriteHandle | SmallWriteHandle, block: Block) -> None:
    await writing.append([block])
