"""A folder in which an earlier release has erased replicas and left them in the index."""

from __future__ import annotations

from collections.abc import Sequence

from attrs import evolve
from twisted.internet.task import Clock

from dfs.chunkserver.files import saved_index
from dfs.chunkserver.files.segment_format import PAGE
from dfs.chunkserver.store import saved
from dfs.chunkserver.store.damage import Damage
from dfs.chunkserver.test.fakes import ENDED, fake_runtime
from dfs.chunkserver.test.packed import PACK, PackedCase, ref, small
from dfs.chunkserver.upkeep.compaction import ROUND_INTERVAL, Compactor
from dfs.chunkserver.upkeep.index_check import check_next
from dfs.chunkserver.upkeep.quarantine import QuarantineReview
from dfs.erasing import gate
from dfs.protocol.messages import DamageKind, QuarantineVerdict, SetAside

LONG = 10_000  # a hole destroys such a replica


class HarmedFolderTests(PackedCase):
    """Segment 1 has the files 1 to 4, of which 4 is long.  Segment 2 has the files 5 to 7."""

    rules = evolve(PACK, segment_size=7 * PAGE)

    def setUp(self) -> None:
        self.patch(saved, "MIN_REPLICAS", 1)
        super().setUp()
        self.run_now(self.store.put_small([small(1), small(2), small(3), small(4, LONG)]))
        self.run_now(self.store.close())
        self.put(5, 6, 7)

    def harm(self, *file_ids: int) -> None:
        """Erase these replicas and leave them listed, save the index as 0.6.0 does, and upgrade."""
        permit = gate.permit(self.store.fork_evidence.proof(ENDED))
        for file_id in file_ids:
            self.run_now(self.store.packed.erase(self.store.index.location(ref(file_id)), ref(file_id), permit))
        earlier = self.patch(saved_index, "_CHECKED", 0)
        self.store.saved._changes = None  # a snapshot
        self.run_now(self.store.close())
        earlier.restore()

        self.restart()
        self.assertEqual(self.held(), [1, 2, 3, 4, 5, 6, 7])
        self.told: list[Damage] = []
        self.store.damage.on_damage = self.told.append
        self.addCleanup(self.flushLoggedErrors)

    def missing(self) -> list[int]:
        return [each.replica.file_id for each in self.told if each.kind is DamageKind.MISSING]

    def test_first_round(self) -> None:
        """S11: the losses are reported half a minute after the start, although nobody reads these replicas."""
        self.harm(2, 6)
        compactor = Compactor(fake_runtime(clock := Clock()), self.store)
        compactor.start()
        clock.advance(ROUND_INTERVAL)
        self.run_now(compactor.stop())
        self.assertEqual((self.missing(), self.held()), ([6, 2], [1, 3, 4, 5, 7]))

    def test_only_once(self) -> None:
        """A restart goes on with the segments that are left."""
        self.harm(2)
        for expected in (2, 1, 0):
            self.assertEqual(self.run_now(check_next(self.store)), expected)
            self.run_now(self.store.close())
            self.restart()
        self.assertEqual(self.held(), [1, 3, 4, 5, 6, 7])

    def test_own_index(self) -> None:
        """An index that this release has saved needs no check."""
        self.run_now(self.store.close())
        self.assertEqual(self.run_now(check_next(self.restart())), 0)

    def test_rescue(self) -> None:
        """A replica whose bytes are still there is served again at once if metadata wants it."""
        self.harm(2, 4)
        while self.run_now(check_next(self.store)):
            pass
        short, long = self.told
        self.assertEqual((self.store.quarantine.all(), long.rescued), ([short.rescued], None))
        self.assertEqual(len(self.disk.list_folder(self.layout.quarantine)), 1)

        async def admit(offers: tuple[SetAside, ...]) -> Sequence[QuarantineVerdict]:
            return [QuarantineVerdict.ADMIT] * len(offers)

        review = QuarantineReview(fake_runtime(), "chunk-1", self.store, 80.0, admit, lambda held: None)
        review.start()
        review.review_soon(short.rescued)
        self.run_now(review.stop())
        self.assertEqual((self.holds(2), self.holds(4), len(self.store.quarantine)), (True, False, 0))

    def test_compaction_comes_first(self) -> None:
        """S17: a segment does not go while the index lists one of its records."""
        self.harm(5, 6, 7)
        self.assertEqual(self.run_now(Compactor(fake_runtime(), self.store).round()), 2)
        self.assertEqual((self.missing(), len(self.store.quarantine)), ([5, 6, 7], 3))
        self.assertFalse(self.disk.exists(self.segment(2)))
