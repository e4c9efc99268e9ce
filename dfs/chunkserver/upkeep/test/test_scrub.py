"""The scrub: its order and pace, its file, and what it finds."""

import os

from attrs import evolve
from crc32c import crc32c
from hypothesis import strategies as st
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.files import footer as footers
from dfs.chunkserver.files.reader import WantedRange, read_footer
from dfs.chunkserver.files.segment_format import RecordLocation
from dfs.chunkserver.store.damage import Damage
from dfs.chunkserver.store.index import FIRST, LAST, POSITION
from dfs.chunkserver.test.fakes import ENDED, content_of
from dfs.chunkserver.test.storecase import StoreCase
from dfs.chunkserver.upkeep import scrub
from dfs.chunkserver.upkeep.scrub import IDLE_RATE, MAX_RATE, SLOT, Scrubber, ScrubPass
from dfs.disk import real
from dfs.disk.errors import DiskError
from dfs.protocol.messages import DamageKind
from dfs.protocol.values import PIECE, ChunkRef, FileId, Generation
from dfs.simulation.world.disk import SimulatedDisk
from dfs.test.marks import slow
from dfs.test.properties import given

PERIOD = 1000.0
U64 = st.integers(0, 2**64 - 1)


def ref(index: int) -> ChunkRef:
    return ChunkRef(FileId(1), index, Generation(1))


class PaceTests(SynchronousTestCase):
    def test_rate(self) -> None:
        """S11: with clients at work the scrub takes what the period demands and no more; in quiet it goes ahead; it is
        never faster than its limit, nor still."""
        gib = 1 << 30
        self.assertEqual(scrub.rate(9 * gib, 0.0, 1e6, busy=True), 9 * gib / 9e5)
        self.assertEqual(scrub.rate(9 * gib, 0.0, 1e6, busy=False), IDLE_RATE)
        self.assertEqual(scrub.rate(9000 * gib, 0.0, 1e6, busy=True), 9000 * gib / 9e5)
        self.assertEqual(scrub.rate(9000 * gib, 2e6, 1e6, busy=True), MAX_RATE)
        self.assertEqual(scrub.rate(0, 0.0, 1e6, busy=True), 1.0)


class CursorTests(SynchronousTestCase):
    @slow
    @given(U64, U64, st.binary(min_size=12, max_size=12), st.integers(0, 2**50), U64, st.integers(0, 64 * 8 - 1))
    def test_slot(self, number: int, top: int, after: bytes, elapsed_ms: int, done: int, bit: int) -> None:
        """A pass comes back from its slot as it was; a slot with any flipped bit is no slot."""
        state = ScrubPass(number, top, after, elapsed_ms / 1000, done, top)
        slot = scrub.encode_slot(state)
        self.assertEqual(scrub.decode_slot(slot), state)
        spoiled = bytearray(slot)
        spoiled[bit // 8] ^= 1 << bit % 8
        self.assertIsNone(scrub.decode_slot(bytes(spoiled)))

    def test_golden(self) -> None:
        """The bytes of version 2."""
        slot = scrub.encode_slot(ScrubPass(2, 300, POSITION.pack(40, 1), 5.5, 6, 7))
        golden = "0244465600000000 0000000000000002 000000000000012c 000000000000002800000001 000000000000157c"
        self.assertEqual(slot[:60], bytes.fromhex(golden + "0000000000000006 0000000000000007"))
        self.assertEqual((len(slot), slot[64:]), (SLOT, bytes(SLOT - 64)))

    def test_version_1(self) -> None:
        """A pass that an older release began goes on with the adds that it had left."""
        body = bytes.fromhex(
            "01444656000000000000000000000002000000000000012c0000000000000028000000000000157c0000000000000006"
        )
        slot = (body + crc32c(body).to_bytes(4, "big")).ljust(SLOT, b"\0")
        self.assertEqual(scrub.decode_slot(slot), ScrubPass(2, 40, FIRST, 5.5, 6))

    def test_torn_write(self) -> None:
        """S09: slots are written in turn, so a torn one leaves the one before it."""
        disk = SimulatedDisk()
        disk.make_folders("/d")
        self.assertEqual(scrub.load(disk, "/d/scrub"), (None, 0))
        first, second = ScrubPass(1, 9, FIRST, 1.0, 10), ScrubPass(1, 9, LAST, 2.0, 20)
        scrub.save(disk, "/d/scrub", first, 0)
        scrub.save(disk, "/d/scrub", second, 1)
        self.assertEqual(scrub.load(disk, "/d/scrub"), (second, 0))
        disk.flip_bits("/d/scrub", SLOT + 20)
        self.assertEqual(scrub.load(disk, "/d/scrub"), (first, 1))


class ScrubTests(StoreCase):
    def setUp(self) -> None:
        super().setUp()
        self.busy = False
        self.told: list[Damage] = []
        self.seen: list[int] = []

    def scrubber(self) -> Scrubber:
        """A process with its scrub; ``seen`` gets the indexes of the chunks that it opens."""
        self.store = self.reopened()
        self.store.damage.on_damage = self.told.append
        real = self.store.open_reader

        async def open_reader(ref: ChunkRef, wanted: WantedRange | None = None) -> object:
            self.seen.append(ref.index)
            return await real(ref, wanted)

        self.patch(self.store, "open_reader", open_reader)
        scrubber = Scrubber(self.runtime, self.store, PERIOD, lambda: self.busy)
        scrubber.start()
        return scrubber

    def stop(self, scrubber: Scrubber) -> None:
        self.successResultOf(Deferred.fromCoroutine(scrubber.stop()))

    def pump(self, seconds: float, step: float = 0.25) -> None:
        self.clock.pump([step] * int(seconds / step))

    def test_reads_the_disk(self) -> None:
        """S11: rot is found although the cache has the good bytes, also in the footer."""
        self.put(ref(1))
        read_direct = real.read_direct

        def rotten(descriptor: int, length: int, offset: int) -> bytes:
            content = read_direct(descriptor, length, offset) or os.pread(descriptor, length, offset)
            return content.replace(b"DFCE", b"DFCF")

        self.patch(real, "read_direct", rotten)
        self.scrubber()
        self.pump(10)
        self.assertEqual((self.store.index.get(ref(1)), self.store.damage.corrupt), (None, 1))

    def test_key_order(self) -> None:
        """S11: a pass reads every replica once, in the order of the index, and the next one comes a period later."""
        self.patch(scrub, "BATCH_REPLICAS", 3)
        order = [3, 0, 6, 1, 5, 2, 4]
        for index in order:
            self.put(ref(index))
        scrubber = self.scrubber()
        self.pump(60)
        self.assertEqual(self.seen, sorted(order))
        self.assertEqual(scrubber.progress, (7 * (3 * PIECE + 5),) * 2)
        self.pump(PERIOD - 70, 5.0)
        self.assertEqual(len(self.seen), 7)
        self.pump(80)
        self.assertEqual(self.seen, sorted(order) * 2)
        self.stop(scrubber)

    def test_no_pass_ends_early(self) -> None:
        """S11: a pass that is stopped while it chooses what is next, or whose choice is deleted meanwhile, is not done:
        what it has not read would wait for the next one."""
        self.patch(scrub, "BATCH_REPLICAS", 2)
        for index in range(7)[::-1]:
            self.put(ref(index))
        scrubber = self.scrubber()
        self.assertIsNotNone(scrubber.state)  # so it chooses
        self.successResultOf(Deferred.fromCoroutine(self.store.delete(ref(1), ENDED)))
        for _ in range(100):
            self.pump(0.25 * (len(self.seen) < 4))
        self.stop(scrubber)
        self.stop(self.scrubber())
        scrubber = self.scrubber()
        self.pump(60)
        self.stop(scrubber)
        self.assertEqual(sorted({*self.seen}), [0, 2, 3, 4, 5, 6])

    def test_goes_on_after_a_restart(self) -> None:
        """S11: a restart in the middle of a pass goes on where it stood; replicas that are new wait for the next
        pass."""
        for index in range(20):
            self.put(ref(index), content_of(PIECE))
        self.busy = True
        scrubber = self.scrubber()
        self.pump(300)
        self.stop(scrubber)
        first, self.seen = self.seen, []
        self.assertTrue(3 < len(first) < 15, len(first))
        self.put(ref(99))
        self.busy = False
        scrubber = self.scrubber()
        self.pump(30)
        self.stop(scrubber)
        self.assertEqual(self.seen[0], first[-1])  # that one was not read to its end
        self.assertEqual(sorted({*first, *self.seen}), list(range(20)))
        self.assertLessEqual(len(first) + len(self.seen), 21)

    def test_linear(self) -> None:
        """A pass takes each replica from the index once."""
        self.patch(scrub, "BATCH_REPLICAS", 2)
        for index in range(12):
            self.put(ref(index), b"x")
        scrubber, taken = self.scrubber(), list[int]()
        page = self.store.index.page

        def counted(after: bytes, limit: int) -> object:
            found = page(after, limit)
            taken.extend(held.index for held in found[0])
            return found

        self.patch(self.store.index, "page", counted)
        self.pump(30)
        self.assertEqual((self.seen, taken), (list(range(12)), list(range(2, 12))))
        self.stop(scrubber)

    def test_rests(self) -> None:
        """Between two passes the scrub does not touch the disk.  The rest counts although the process is killed."""
        self.runtime = evolve(self.runtime, wall_time=lambda: 1e9 + self.clock.seconds())
        self.put(ref(0))
        killed = self.scrubber()
        self.pump(10)
        calls: list[object] = []

        def never_ends(*call: object) -> Deferred[None]:
            calls.append(call)
            return Deferred()

        self.patch(self.store.disk, "run", never_ends)
        self.pump(PERIOD - 100, 5.0)
        self.assertEqual((calls, self.seen), ([], [0]))
        Deferred.fromCoroutine(killed.stop())  # its last save never reaches the disk
        scrubber = self.scrubber()
        self.pump(80, 5.0)
        self.assertEqual(self.seen, [0])
        self.pump(20)
        self.assertEqual(self.seen, [0, 0])
        self.stop(scrubber)

    def test_seeks(self) -> None:
        """Tiny files are paced by their seeks.  A packed replica beside the one before costs none."""
        for index in range(40):
            self.put(ref(index), b"x")
        scrubber = self.scrubber()
        self.pump(1, 1 / 256)
        self.assertLessEqual(len(self.seen), 1 + IDLE_RATE // (2 * scrub.SEEK_COST))
        self.stop(scrubber)
        costs = [
            scrub.seek_cost(RecordLocation(1, 8192), former)
            for former in (RecordLocation(1, 4096), RecordLocation(2, 4096), None)
        ]
        self.assertEqual(costs, [scrub.NEAR_COST, scrub.SEEK_COST, scrub.SEEK_COST])

    def test_finds_rot(self) -> None:
        """S11: rot and a vanished file are found without any reader, told with the offset of the bad piece, and the
        pass goes on."""
        for index in range(4):
            self.put(ref(index))
        self.spoil(2 * PIECE + 1, ref(2))
        scrubber = self.scrubber()
        self.disk.unlink(self.layout.path(ref(1)))
        self.pump(60)
        told = [(damage.replica.index, damage.kind, damage.offset) for damage in self.told]
        self.assertEqual(told, [(1, DamageKind.MISSING, None), (2, DamageKind.CORRUPT, 2 * PIECE)])
        self.assertEqual(self.seen, [0, 1, 2, 3])
        self.stop(scrubber)
        self.flushLoggedErrors()

    def test_wrong_sum_of_right_pieces(self) -> None:
        """S07: pieces that all match their checksums and are not the chunk that was hashed are found by the scrub."""
        self.put(ref(0))
        self.respell(ref(0))
        scrubber = self.scrubber()
        self.pump(30)
        self.assertEqual([damage.kind for damage in self.told], [DamageKind.CORRUPT])
        self.stop(scrubber)
        self.flushLoggedErrors()

    def respell(self, which: ChunkRef) -> None:
        """Give a replica's footer another SHA-256 and a right checksum."""
        file = self.disk.open(self.layout.path(which))
        footer = read_footer(file)
        file.pwrite([footers.encode(evolve(footer, sha256=b"\x01" * 32))], footer.length)
        file.close()

    def test_yields(self) -> None:
        """S11: while clients are at work the scrub reads no faster than its period demands; when they stop it speeds
        up within seconds."""
        for index in range(30):
            self.put(ref(index), content_of(PIECE))
        self.busy = True
        scrubber = self.scrubber()
        self.pump(90)
        self.assertTrue(2 <= len(self.seen) <= 5, len(self.seen))
        self.busy = False
        self.pump(10)
        self.assertEqual(len(self.seen), 30)
        self.stop(scrubber)

    def test_errors_of_the_disk(self) -> None:
        """S11: a disk that cannot open files for a while ends no pass and condemns nothing."""
        for index in range(3):
            self.put(ref(index))
        scrubber = self.scrubber()
        self.disk.fail("pread", DiskError("/x", "no memory", 12))
        self.pump(20)
        del self.disk.faults["pread"]
        self.assertEqual((self.told, len(self.store.index)), ([], 3))
        self.pump(PERIOD + 100, 5.0)
        self.assertEqual(self.seen[-3:], [0, 1, 2])
        self.stop(scrubber)
        self.flushLoggedErrors()
