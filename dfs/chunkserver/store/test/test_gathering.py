"""Healed replicas share their syncs, and are durable all the same before anybody hears of them."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random

from twisted.internet.defer import Deferred, succeed
from zope.interface import implementer

from dfs.chunkserver.files.segment_format import SMALL
from dfs.chunkserver.store import damage, saved
from dfs.chunkserver.store.gathering import IDLE_TIMEOUT, MAX_DELAY, MAX_GROUP_BYTES, MAX_GROUP_SIZE
from dfs.chunkserver.store.store import MAX_READ_BACKS
from dfs.chunkserver.store.test.test_crash import DyingThreads
from dfs.chunkserver.test.fakes import InlineThreads, sha256_of
from dfs.chunkserver.test.packed import PackedCase, bytes_of, ref
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDiskFile, ISharedSync
from dfs.protocol.blocks import cut_blocks
from dfs.protocol.errors import DiskFailed
from dfs.protocol.messages import HeldReplica
from dfs.simulation.world.disk import SimulatedDisk

FILE = SMALL + 1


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


class GatheringTests(PackedCase):
    def heal(self, file_id: int, length: int = FILE) -> Deferred[HeldReplica]:
        content = bytes_of(file_id, length)
        writing = self.store.begin(ref(file_id), length, length, is_upload=False)
        blocks = cut_blocks(memoryview(content), 0)
        finish = self.store.healed.with_others(lambda: writing.finish(blocks, length, sha256_of(content)))
        return Deferred.fromCoroutine(finish)

    def overlap(self) -> None:
        """Two replicas meet, so that the next ones are gathered."""
        first: Deferred[None] = Deferred()
        both = [Deferred.fromCoroutine(self.store.healed.with_others(lambda: first)) for _ in range(2)]
        first.callback(None)
        self.clock.advance(IDLE_TIMEOUT)
        for each in both:
            self.successResultOf(each)

    def test_alone(self) -> None:
        """Replicas that come one after the other do not wait."""
        for file_id in (1, 2, 3):
            self.successResultOf(self.heal(file_id))

    def test_shared(self) -> None:
        """Files that come within a moment share one sync, and so do small replicas.  None is listed before."""
        self.disk = disk = SharingDisk()
        self.store = self.start()
        self.put(99)
        self.overlap()
        syncs = self.store.packed.groups.syncs
        healing = [self.heal(file_id, FILE if file_id % 2 else 1000) for file_id in range(1, 21)]
        self.assertEqual(self.held(), [99])
        self.clock.advance(IDLE_TIMEOUT)
        self.assertEqual([self.successResultOf(each).file_id for each in healing], list(range(1, 21)))
        self.assertEqual((disk.shared, self.store.packed.groups.syncs - syncs), ((10, 10), 1))

    def test_large(self) -> None:
        """Large replicas go on once their bytes are worth a flush, because the leader may order no further one."""
        self.overlap()
        for _ in range(2):
            waiting = []
            for _ in range(4):
                self.assertFalse(any(each.called for each in waiting))
                publishing = self.store.healed.with_others(lambda: succeed(None), MAX_GROUP_BYTES // 4)
                waiting.append(Deferred.fromCoroutine(publishing))
                self.clock.advance(0)
            self.assertEqual([self.successResultOf(each) for each in waiting], [None] * 4)

    def test_longest(self) -> None:
        """A steady trickle does not hold the first replica for ever."""
        self.overlap()
        healing = []
        for file_id in range(1, 7):
            healing.append(self.heal(file_id))
            self.clock.advance(MAX_DELAY / 5)
        self.successResultOf(healing[0])

    def test_one_fails(self) -> None:
        """A file that cannot be renamed fails alone, and leaves nothing behind."""
        self.store = self.start(InlineThreads())
        self.overlap()
        healing = [self.heal(file_id) for file_id in (1, 2, 3)]
        self.disk.inject("rename", self.layout.folder(ref(2)), DiskError)
        self.clock.advance(IDLE_TIMEOUT)
        self.failureResultOf(healing[1], DiskFailed)
        self.assertEqual((self.held(), self.disk.list_folder(self.layout.folder(ref(2)))), ([1, 3], []))

    def test_power_cut(self) -> None:
        """After a power cut at any step each acknowledged file is there, and each that is there is whole."""
        self.patch(saved, "MIN_REPLICAS", 1)
        self.patch(saved, "MIN_FILES_TO_SKIP_LISTING", 0)
        for count in range(1, 200):
            self.disk = SharingDisk() if count % 2 else SimulatedDisk()
            self.store = self.start(threads := DyingThreads())
            self.put(99)
            self.run_now(self.store.saved.save())
            self.overlap()
            healing = [self.heal(file_id) for file_id in (1, 2, 3)]
            self.disk.crash_at(count)
            self.clock.advance(IDLE_TIMEOUT)
            self.disk.crash(Random(count))
            self.store = self.start()
            for file_id, each in enumerate(healing, 1):
                self.assertTrue(self.holds(file_id, FILE) or not each.called, (count, file_id))
            self.assertEqual(self.report.set_aside, 0)
            if not threads.dead and count % 8 == 0:
                return
        self.fail("the group never ended")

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
