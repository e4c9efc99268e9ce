"""Replicas take turns at their disk and share their syncs, and are durable all the same before anybody hears of it."""

import errno
from collections.abc import Sequence
from itertools import count, groupby
from random import Random

from twisted.internet.defer import Deferred
from zope.interface import implementer

from dfs.chunkserver.files import writer
from dfs.chunkserver.files.segment_format import SMALL
from dfs.chunkserver.store import damage, publishing, saved, write_queue
from dfs.chunkserver.store.damage import SLOW_DISK_SECONDS
from dfs.chunkserver.store.publishing import MAX_SYNCS
from dfs.chunkserver.store.store import MAX_READ_BACKS
from dfs.chunkserver.store.write_queue import (
    HOLD_OFF_SECONDS,
    IDLE_TIMEOUT,
    MAX_GROUP_SIZE,
    MAX_HEALING_DELAY,
    MAX_UPLOAD_DELAY,
    MAX_WRITES,
    SAMPLE_COUNT,
    UPLOAD_DELAY_SYNCS,
)
from dfs.chunkserver.test.fakes import InlineThreads, encrypted_disk, faulty, sha256_of
from dfs.chunkserver.test.packed import ROOT, PackedCase, bytes_of, ref
from dfs.disk.errors import DiskError, DiskFull, ReadOnly, SyncFailed
from dfs.disk.interfaces import IDiskFile, ISharedSync
from dfs.disk.probe import SOUND
from dfs.protocol.blocks import cut_blocks
from dfs.protocol.errors import DiskFailed, NoSpace, ReplicaCorrupt
from dfs.protocol.messages import HeldReplica
from dfs.protocol.values import PIECE, Description, Label
from dfs.simulation.world.disk import SimulatedCrash, SimulatedDisk

FILE = SMALL + 1
SPINNING = 0.02  # seconds of each call on a spinning disk


@implementer(ISharedSync)
class SharingDisk(SimulatedDisk):
    """:ivar shared: how many files or folders each shared sync had."""

    shared: tuple[int, ...] = ()

    def sync_together(self, files: Sequence[IDiskFile]) -> bool:
        self.shared += (len(files),)
        for file in files:
            file.sync()
        return True

    def sync_folders_together(self, paths: Sequence[str]) -> bool:
        self.shared += (len(paths),)
        for path in paths:
            self.sync_folder(path)
        return True


class HeldThreads(InlineThreads):
    """A call in which the power goes is never answered."""

    dead = False

    def run(self, function, *arguments):
        def call():
            try:
                return function(*arguments)
            except SimulatedCrash:
                self.dead = True
                return Deferred()

        return super().run(call)


class QueueCase(PackedCase):
    """Gives a store whose calls on threads end when the test says so."""

    def begin_on(self, disk, seconds: float = SPINNING) -> None:
        """Start on this disk, and let the store learn that each call takes so long."""
        self.disk, self.seconds = disk, seconds
        self.threads = HeldThreads()
        self.store = self.start(self.threads)
        self.threads.held = True
        self.put(99, length=FILE)

    def put(self, *file_ids: int, length: int = 1000) -> None:
        for file_id in file_ids:
            uploading = self.upload(file_id, length=length)
            self.work()
            self.successResultOf(uploading)

    def step(self) -> None:
        """End the calls that are running."""
        self.clock.advance(self.seconds)
        self.threads.release()

    def work(self) -> None:
        """End calls until the disk is idle."""
        while self.threads.waiting:
            self.step()

    def upload(self, file_id: int, is_last: bool = True, length: int = FILE) -> Deferred[HeldReplica]:
        said = Description(Label("name", None, 1 << 20, 3), is_last, 0)
        return self.finish(self.store.begin(ref(file_id), length, length, said), file_id, length)

    def heal(self, file_id: int, length: int = FILE) -> Deferred[HeldReplica]:
        writing = self.store.begin(ref(file_id), length, length, is_upload=False, is_healed=True)
        return self.finish(writing, file_id, length)

    def finish(self, writing, file_id: int, length: int = FILE) -> Deferred[HeldReplica]:
        content = bytes_of(file_id, length)
        return Deferred.fromCoroutine(writing.finish(cut_blocks(memoryview(content), 0), length, sha256_of(content)))

    def steps(self) -> list[tuple[str, int]]:
        """The writes, syncs and renames that a FaultyDisk has seen, each with how often in a row."""
        wanted = ("pwrite", "sync", "rename", "sync_folder")
        done = [operation for operation, _ in self.disk.calls if operation in wanted]
        return [(operation, len(list(run))) for operation, run in groupby(done)]

    def groups(self) -> list[int]:
        return [times for operation, times in self.steps() if operation == "rename"]

    def watched(self, seconds: float = SPINNING) -> None:
        self.begin_on(faulty(SimulatedDisk()), seconds)
        self.disk.calls.clear()

    def left(self, file_id: int) -> list[str]:
        return self.disk.list_folder(self.layout.folder(ref(file_id)))


class TurnTests(QueueCase):
    def test_order_of_durability(self) -> None:
        """All bytes of a group are synced before any file gets its name, and all names before anybody hears of one."""
        self.watched()
        uploads = [self.upload(file_id) for file_id in (1, 2, 3)]
        while self.threads.waiting:
            self.assertEqual((self.held(), [each for each in uploads if each.called]), ([99], []))
            self.step()
        self.assertEqual(self.steps(), [("pwrite", 6), ("sync", 3), ("rename", 3), ("sync_folder", 3)])
        self.assertEqual([self.successResultOf(each).file_id for each in uploads], [1, 2, 3])

    def test_short_writes(self) -> None:
        """A long shard is written in pieces, between which reads and the log can pass."""
        self.patch(writer, "MAX_WRITE_BYTES", 2 * PIECE)
        self.watched()
        self.put(1, length=5 * PIECE)
        self.assertEqual(self.steps()[0], ("pwrite", 3 + 1))
        self.threads.held = False
        self.assertTrue(self.holds(1, 5 * PIECE))

    def test_slow_disk_writes_or_syncs(self) -> None:
        """A write that comes during a sync waits for it."""
        self.watched()
        first = self.upload(1)
        self.step()
        second = self.upload(2)
        self.work()
        self.assertEqual(self.steps(), [("pwrite", 2), ("sync", 1), ("rename", 1), ("sync_folder", 1)] * 2)
        self.successResultOf(first)
        self.successResultOf(second)

    def test_fast_disk_does_several_things(self) -> None:
        """Where syncs are fast, several files are written at once, and no chunk of an upload waits for others."""
        self.watched(0.001)
        uploads = [self.upload(file_id, is_last=False) for file_id in range(1, MAX_WRITES + 3)]
        self.step()
        self.assertEqual(self.steps(), [("pwrite", MAX_WRITES)])
        self.work()
        self.assertEqual([self.successResultOf(each).file_id for each in uploads], list(range(1, MAX_WRITES + 3)))

    def test_one_stall_does_not_make_a_disk_slow(self) -> None:
        """The turns begin only when all of the latest syncs were slow."""
        self.watched(0.001)
        self.seconds = SPINNING
        for file_id in range(1, SAMPLE_COUNT + 2):
            streams = [self.store.begin(ref(number), FILE, FILE) for number in (50, 51)]
            self.disk.calls.clear()
            appends = [each.append(cut_blocks(memoryview(bytes_of(50, PIECE)), 0)) for each in streams]
            self.step()
            self.assertEqual([each.called for each in appends], [True, file_id <= SAMPLE_COUNT])
            self.put(file_id, length=FILE)

    def test_later_writes_do_not_starve_a_sync(self) -> None:
        """Writes pass a last chunk only for a short time."""
        self.watched()
        last = self.upload(1)
        stream = self.store.begin(ref(2), 100 * PIECE, 100 * PIECE)

        async def append_for_long() -> None:
            for block in range(100):
                await stream.append(cut_blocks(memoryview(bytes_of(2, PIECE)), block * PIECE))

        streaming = Deferred.fromCoroutine(append_for_long())
        for _ in range(UPLOAD_DELAY_SYNCS + 5):
            self.step()
        self.successResultOf(last)
        self.assertNoResult(streaming)


class WaitTests(QueueCase):
    def overlap(self, begin) -> None:
        """Two replicas meet, so that the next ones of their kind wait."""
        both = [begin(file_id) for file_id in (97, 98)]
        for _ in range(2):
            self.work()
            self.clock.advance(IDLE_TIMEOUT)
        self.work()
        for each in both:
            self.successResultOf(each)

    def chunk(self, file_id: int) -> Deferred[HeldReplica]:
        return self.upload(file_id, is_last=False)

    def overlap_chunks(self, *file_ids: int) -> None:
        """Two chunks meet, and the last chunk of their file ends their wait."""
        uploads = [self.upload(file_id, is_last=file_id == file_ids[-1]) for file_id in file_ids]
        self.work()
        for each in uploads:
            self.successResultOf(each)

    def test_wait_in_vain(self) -> None:
        """A writer that can send no more until it is answered stands still once, and not in every round."""
        self.watched()
        first = [self.chunk(1), self.chunk(2)]
        self.work()
        self.clock.advance(MAX_UPLOAD_DELAY)
        self.work()
        second = [self.chunk(3), self.chunk(4)]
        self.work()
        self.assertEqual([self.successResultOf(each).file_id for each in first + second], [1, 2, 3, 4])

        self.clock.advance(HOLD_OFF_SECONDS)
        self.overlap_chunks(5, 6, 7)
        later = self.chunk(8)
        self.work()
        self.assertNoResult(later)

    def test_steady_chunks_keep_waiting(self) -> None:
        """A wait that has brought a further chunk near its end was not in vain."""
        self.watched()
        self.overlap_chunks(1, 2, 3)
        self.disk.calls.clear()
        for file_id in (4, 6):
            for each in (file_id, file_id + 1):
                self.chunk(each)
                self.work()
                self.clock.advance(UPLOAD_DELAY_SYNCS * SPINNING / 2 - SPINNING / 4)
            self.work()
        self.assertEqual(self.groups(), [2, 2])

    def test_alone(self) -> None:
        """Replicas that come one after the other do not wait, also on a slow disk."""
        self.watched()
        for file_id, begin in enumerate([self.heal, self.chunk, self.upload] * 3, 1):
            storing = begin(file_id)
            self.work()
            self.successResultOf(storing)

    def test_last_chunk_ends_the_wait(self) -> None:
        """The chunks of an upload wait for their successors, and all go on at once with the last."""
        self.watched()
        self.overlap_chunks(96, 97, 98)
        self.disk.calls.clear()
        uploads = []
        for file_id in (1, 2, 3):
            self.assertEqual(self.groups(), [])
            uploads.append(self.upload(file_id, is_last=file_id == 3))
            self.work()
        self.assertEqual((self.groups(), [self.successResultOf(each).file_id for each in uploads]), ([3], [1, 2, 3]))

    def test_aborted_upload(self) -> None:
        """A chunk whose successor is aborted goes on soon, and nothing is left of the successor."""
        self.watched()
        self.overlap_chunks(96, 97, 98)
        first = self.chunk(1)
        second = self.store.begin(ref(2), 2 * PIECE, 2 * PIECE)
        appending = second.append(cut_blocks(memoryview(bytes_of(2, PIECE)), 0))
        self.work()
        self.successResultOf(appending)
        aborting = Deferred.fromCoroutine(second.abort())
        self.clock.advance(MAX_UPLOAD_DELAY)
        self.work()
        self.successResultOf(first)
        self.successResultOf(aborting)
        self.assertEqual((self.left(2), self.clock.getDelayedCalls()), ([], []))

    def test_healed_share_a_sync(self) -> None:
        """Healed files that come within a moment share one sync, and so do small replicas.  None is listed before."""
        self.begin_on(disk := SharingDisk())
        self.put(96)
        self.overlap(self.heal)
        disk.shared = ()
        syncs = self.store.packed.groups.syncs
        healing = [self.heal(file_id, FILE if file_id % 2 else 1000) for file_id in range(1, 21)]
        self.work()
        self.assertEqual(self.held(), [96, 97, 98, 99])
        self.clock.advance(IDLE_TIMEOUT)
        self.work()
        self.assertEqual([self.successResultOf(each).file_id for each in healing], list(range(1, 21)))
        self.assertEqual((disk.shared, self.store.packed.groups.syncs - syncs), ((10, 10), 1))

    def test_few_healed(self) -> None:
        """A group of four large shards is synced without syncfs, which would cost a spinning disk more."""
        self.begin_on(disk := SharingDisk())
        self.overlap(self.heal)
        disk.shared = ()
        healing = [self.heal(file_id) for file_id in range(1, 5)]
        self.work()
        self.clock.advance(IDLE_TIMEOUT)
        self.work()
        self.assertEqual(([self.successResultOf(each).file_id for each in healing], disk.shared), ([1, 2, 3, 4], ()))

    def test_upload_takes_healed_along(self) -> None:
        """A client waits neither for healed replicas nor, by syncfs, for the writes of other programs."""
        self.patch(publishing, "MIN_SYNCFS_FILES", 2)
        self.begin_on(disk := SharingDisk())
        self.overlap(self.heal)
        disk.shared = ()
        storing = [self.heal(1), self.heal(2), self.upload(3)]
        self.work()
        self.assertEqual(([self.successResultOf(each).file_id for each in storing], disk.shared), ([1, 2, 3], ()))

    def test_full_group(self) -> None:
        """A group goes on once its bytes are worth a sync, ahead of the writes that wait."""
        self.patch(write_queue, "MAX_GROUP_BYTES", 4 * FILE)
        self.watched()
        healing = [self.heal(file_id) for file_id in range(1, 13)]
        self.work()
        self.assertEqual((self.groups(), [each.called for each in healing]), ([4, 4, 4], [True] * 12))

    def test_longest(self) -> None:
        """A steady trickle does not hold the first replica for ever."""
        self.watched()
        self.overlap(self.heal)
        healing = []
        for file_id in range(1, 7):
            healing.append(self.heal(file_id))
            self.work()
            self.clock.advance(MAX_HEALING_DELAY / 5)
        self.successResultOf(healing[0])

    def test_stop(self) -> None:
        """Once the server stops, no replica waits while its disk is idle."""
        self.watched()
        self.overlap(self.heal)
        healing = [self.heal(1)]
        self.work()
        self.store.queue.stop()
        self.work()
        healing.append(self.heal(2))
        self.work()
        self.assertEqual([self.successResultOf(each).file_id for each in healing], [1, 2])


class FaultTests(QueueCase):
    def test_one_fails(self) -> None:
        """A file that fails at any step but a sync of the disk fails alone, and leaves nothing behind."""
        for operation, fault, error in (
            ("open", DiskFull, NoSpace),
            ("pwrite", DiskError, DiskFailed),
            ("rename", DiskError, DiskFailed),
        ):
            for bad in (1, 2, 3):
                self.begin_on(SimulatedDisk())
                self.disk.inject(operation, self.layout.folder(ref(bad)), fault)
                self.assert_fails_alone(bad, error)

    def test_full_at_the_footer_or_the_sync(self) -> None:
        """A file that does not fit fails alone, also if only its footer or its sync shows that."""
        for method in ("seal", "sync"):
            for bad in (1, 2, 3):
                self.begin_on(SimulatedDisk())
                works = getattr(writer.ChunkWriter, method)

                def refuse(each, *arguments, bad=bad, works=works) -> None:
                    if each.folder == self.layout.folder(ref(bad)):
                        raise DiskFull(each.folder, "no space left on device", errno.ENOSPC)
                    works(each, *arguments)

                patch = self.patch(writer.ChunkWriter, method, refuse)
                self.assert_fails_alone(bad, NoSpace)
                patch.restore()

    def assert_fails_alone(self, bad: int, error: type[Exception]) -> None:
        uploads = {file_id: self.upload(file_id) for file_id in (1, 2, 3)}
        self.work()
        self.failureResultOf(uploads.pop(bad), error)
        self.assertEqual((self.held(), self.left(bad), self.store.disk.failure), ([*uploads, 99], [], ""))

    def test_corrupt_while_it_waits(self) -> None:
        """Bytes that are verified while another file has the disk are refused like any others."""
        self.begin_on(SimulatedDisk())
        first = self.upload(1)
        (block, *rest) = cut_blocks(memoryview(bytes_of(2, FILE)), 0)
        spoiled = type(block)(0, block.length, block.crcs, (memoryview(bytes(block.length)),))
        writing = self.store.begin(ref(2), FILE, FILE, hashes=False)
        second = Deferred.fromCoroutine(writing.finish([spoiled, *rest], FILE, sha256_of(bytes_of(2, FILE))))
        self.work()
        self.successResultOf(first)
        self.failureResultOf(second, ReplicaCorrupt)
        self.assertEqual(self.left(2), [])

    def test_failed_sync_fails_all(self) -> None:
        """After a failed sync of any file or folder none of the group is listed, and what waits is not written."""
        for operation in ("sync", "sync_folder"):
            for bad in (1, 2, 3):
                self.begin_on(SimulatedDisk())
                self.disk.inject(operation, self.layout.folder(ref(bad)), SyncFailed)
                uploads = [self.upload(file_id) for file_id in (1, 2, 3)]
                while not self.store.numbers.last > 1:  # until the group's turn has come
                    self.step()
                uploads.append(self.upload(4))
                self.work()
                for each in uploads:
                    self.failureResultOf(each, DiskFailed)
                self.assertEqual((self.held(), self.left(4)), ([99], []))
                if operation == "sync":
                    self.assertEqual([self.left(file_id) for file_id in (1, 2, 3)], [[], [], []])
        self.flushLoggedErrors()

    def test_read_only(self) -> None:
        """A disk that turns read-only fails all that is in its queue, and the queue works again when the disk does."""
        self.watched()
        uploads = [self.upload(file_id) for file_id in (1, 2, 3)]
        self.step()
        self.disk.fail("pwrite", ReadOnly(ROOT, "read-only file system", errno.EROFS))
        self.work()
        for each in uploads:
            self.failureResultOf(each, DiskFailed)
        self.disk.faults.clear()
        self.store.disk.probed(SOUND)
        self.put(1, length=FILE)
        self.flushLoggedErrors()

    def test_hanging(self) -> None:
        """A disk that hangs in a write or in any step of a group is reported, and keeps few threads however many
        wait.  All goes on when it answers."""
        for steps in range(7):
            self.begin_on(SimulatedDisk())
            uploads = [self.upload(file_id) for file_id in (1, 2, 3)]
            for _ in range(steps):
                self.step()
            self.clock.advance(SLOW_DISK_SECONDS + 1)
            self.assertIn("has not answered", self.store.damage.trouble)
            self.assertLessEqual(len(self.threads.waiting), MAX_SYNCS)
            self.work()
            self.assertEqual([self.successResultOf(each).file_id for each in uploads], [1, 2, 3])

    def test_long_queue_is_no_hang(self) -> None:
        """A slow disk is not blamed for the length of its queue, or for the size of a group."""
        self.watched(SLOW_DISK_SECONDS / 4)
        uploads = [self.upload(file_id) for file_id in range(1, 21)]
        while self.threads.waiting:
            self.clock.advance(self.seconds)
            self.assertEqual(self.store.damage.trouble, "")
            waiting, self.threads.waiting = self.threads.waiting, []
            for call in waiting:
                self.disk.calls.clear()
                call()
                self.assertLessEqual(sum(times for step, times in self.steps() if step.startswith("sync")), 1)
        self.assertTrue(all(each.called for each in uploads))


class PowerCutTests(QueueCase):
    def cut_at_every_step(self, new_disk, begin) -> None:
        """After a power cut at any step each acknowledged file is there, and each that is there is whole."""
        self.patch(saved, "MIN_REPLICAS", 1)
        self.patch(saved, "MIN_FILES_TO_SKIP_LISTING", 0)
        self.patch(publishing, "MIN_SYNCFS_FILES", 2)
        ended = 0
        for step in count(1):
            self.begin_on(new_disk())
            self.threads.held = False
            self.run_now(self.store.saved.save())
            self.threads.held = True
            storing = [begin(file_id) for file_id in (1, 2, 3)]
            self.disk.crash_at(step)
            for _ in range(2):
                while self.threads.waiting and not self.threads.dead:
                    self.clock.advance(SPINNING)
                    self.threads.waiting.pop(0)()
                self.clock.advance(IDLE_TIMEOUT)
            answered = [each.called for each in storing]
            self.disk.crash(Random(step))
            self.store = self.start()
            for file_id, is_answered in enumerate(answered, 1):
                self.assertTrue(self.holds(file_id, FILE) or not is_answered, (step, file_id))
            self.assertEqual(self.report.set_aside, 0)
            ended += all(answered)
            if ended == 4:
                return
            self.assertLess(step, 200, "the group never ended")

    def test_uploads(self) -> None:
        """A group of uploaded files is whole or absent after a power cut at any step, and whole once answered."""
        self.cut_at_every_step(SimulatedDisk, self.upload)

    def test_encrypted(self) -> None:
        """The same holds with a disk key."""
        self.cut_at_every_step(lambda: encrypted_disk(ROOT), self.upload)

    def test_healed(self) -> None:
        """The same holds for healed files that share a syncfs."""
        self.cut_at_every_step(SharingDisk, self.heal)

    def test_healed_and_encrypted(self) -> None:
        """A disk key passes the shared syncs on to the disk."""
        self.cut_at_every_step(lambda: encrypted_disk(ROOT, SharingDisk()), self.heal)


class ReadBackTests(PackedCase):
    def test_sample(self) -> None:
        """The first shards are read back, then a sample, and all again once the disk has shown damage."""
        check = self.store.damage
        self.assertTrue(all(check.is_sampled() for _ in range(damage.FIRST_READ_BACKS)))
        self.assertEqual(sum(check.is_sampled() for _ in range(3 * damage.READ_BACK_ONE_IN)), 3)
        check.corrupt = 1
        self.assertTrue(all(check.is_sampled() for _ in range(damage.READ_BACK_ONE_IN)))

    def test_read_backs_take_turns(self) -> None:
        """A slow disk that reads back a whole group is not blamed for it, and most threads stay free."""
        self.store = self.start(threads := InlineThreads())
        self.put(*range(1, MAX_GROUP_SIZE + 1))
        threads.held = True
        reads = [self.store.read_back(ref(file_id)) for file_id in range(1, MAX_GROUP_SIZE + 1)]
        for _ in reads:
            self.assertIn(len(threads.waiting), range(1, MAX_READ_BACKS + 1))
            self.clock.advance(1.0)
            self.assertEqual(self.store.damage.trouble, "")
            threads.waiting.pop(0)()
        self.assertEqual([self.successResultOf(each).ref.file_id for each in reads], list(range(1, MAX_GROUP_SIZE + 1)))
