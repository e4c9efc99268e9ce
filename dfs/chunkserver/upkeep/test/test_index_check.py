"""A folder in which an earlier release has erased replicas and left them in the index."""

import errno
from collections.abc import Sequence
from math import inf

from attrs import evolve
from twisted.internet.task import Clock

from dfs.chunkserver.files import saved_index
from dfs.chunkserver.files.segment_format import PAGE
from dfs.chunkserver.store import saved
from dfs.chunkserver.store.damage import Damage
from dfs.chunkserver.test.fakes import ENDED, fake_runtime
from dfs.chunkserver.test.packed import PACK, PackedCase, ref, small
from dfs.chunkserver.upkeep import compaction
from dfs.chunkserver.upkeep.compaction import ROUND_INTERVAL, Compactor
from dfs.chunkserver.upkeep.index_check import check_next
from dfs.chunkserver.upkeep.quarantine import QuarantineReview
from dfs.disk.errors import ReadOnly
from dfs.disk.interfaces import IDiskFile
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

    def harm(self, *file_ids: int, punches: bool = True) -> None:
        """Erase these replicas and leave them listed, save the index as 0.6.0 does, and upgrade.

        :param punches: False as in 0.5.0, which made no holes.
        """
        permit = gate.permit(self.store.fork_evidence.proof(ENDED))
        for file_id in file_ids:
            location = self.store.index.location(ref(file_id))
            self.run_now(self.store.packed.erase(location, ref(file_id), permit, punches))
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

    def first_round(self) -> None:
        compactor = Compactor(fake_runtime(clock := Clock()), self.store)
        compactor.start()
        clock.advance(ROUND_INTERVAL)
        self.run_now(compactor.stop())

    def rescued(self) -> list[int]:
        return [each.replica.file_id for each in self.told if each.rescued]

    def test_first_round(self) -> None:
        """S11: the losses are reported half a minute after the start, although nobody reads these replicas."""
        self.harm(2, 6)
        self.first_round()
        self.assertEqual((self.missing(), self.held()), ([6, 2], [1, 3, 4, 5, 7]))

    def test_hole_in_a_wasteful_segment(self) -> None:
        """S17: a hole does not destroy a listed replica in a segment that the check has not reached."""
        self.harm(1, 2, 3, 4, punches=False)
        self.store.packed.usage[1] = self.store.packed.usage[1]._replace(gone=5 * PAGE)  # sparse, and not empty
        self.assertEqual(self.run_now(Compactor(fake_runtime(), self.store).round()), 1)
        self.assertEqual(self.rescued(), [1, 2, 3, 4])

    def test_hole_in_the_oldest_segment(self) -> None:
        """S17: nor does one that is punched in a round whose time is over after the check of the newest segment."""
        self.harm(4, punches=False)
        self.patch(compaction, "TIME_SHARE_DIVISOR", inf)
        self.patch(Compactor, "_choose", lambda compactor: 0)
        self.first_round()
        self.assertFalse(self.store.packed.may_punch(1))
        self.assertEqual(self.rescued(), [4])

    def test_segment_that_cannot_be_opened(self) -> None:
        """The check waits for that segment, and the others give their space back meanwhile."""
        self.harm(1, 2, 3, 4, 6)
        plain_open = self.disk.open

        def refuse(path: str, **flags: bool) -> IDiskFile:
            if path == self.segment(2):
                raise ReadOnly(path, "Permission denied", errno.EACCES)
            return plain_open(path, **flags)

        self.patch(self.disk, "open", refuse)
        self.first_round()
        self.assertEqual((self.disk.exists(self.segment(1)), self.store.saved.unchecked_upto), (False, 2))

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
