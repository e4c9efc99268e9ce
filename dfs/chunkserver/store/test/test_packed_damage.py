"""Small replicas in segments that rot, cannot be read, or were taken away."""

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.chunkserver.files.segment_format import BODY
from dfs.chunkserver.store.damage import Damage
from dfs.chunkserver.store.test.test_crash import keeper_of
from dfs.chunkserver.test.fakes import ENDED, held_by, sha256_of
from dfs.chunkserver.test.packed import PackedCase, bytes_of, ref, small
from dfs.chunkserver.upkeep.quarantine import MAX_FAILURES
from dfs.protocol.errors import DiskFailed, ReplicaCorrupt, ReplicaNotFound
from dfs.protocol.values import Description, Label


class DamageTests(PackedCase):
    def test_rot(self) -> None:
        """A record that rotted is never served; it is told with its offset and set aside, and nobody else suffers
        (S11)."""
        self.put(1, 2)
        told: list[Damage] = []
        self.store.damage.on_damage = told.append
        self.disk.flip_bits(self.segment(), self.offset(1) + 200)
        reading = self.run_now(self.store.open_reader(ref(1)))
        self.failureResultOf(Deferred.fromCoroutine(reading.read(0, 1000)), ReplicaCorrupt)
        self.assertEqual([(damage.replica.file_id, damage.offset) for damage in told], [(1, 0)])
        self.assertEqual((self.held(), len(self.store.quarantine)), ([2], 1))
        self.restart()
        self.assertEqual((self.held(), len(self.store.quarantine)), ([2], 1))
        self.flushLoggedErrors()

    def test_rotten_head(self) -> None:
        """So is one whose head rotted; its bytes are in the quarantine."""
        self.put(1, 2)
        self.disk.flip_bits(self.segment(), self.offset(1) + 20)
        self.failureResultOf(Deferred.fromCoroutine(self.store.verify(ref(1))), ReplicaCorrupt)
        self.assertEqual((self.held(), len(self.store.quarantine)), ([2], 1))
        entry = self.store.quarantine.of(ref(1))[0]
        kept = self.disk.open(f"{self.layout.quarantine}/{entry.name}", writable=False)
        self.assertEqual(kept.pread(1000, 0), bytes_of(1))
        self.flushLoggedErrors()

    def test_rotten_head_of_a_named_file(self) -> None:
        """What is kept of a record whose head rotted is whole, with all that its footer says, so that it can be served
        again: nobody else may have the chunk (S11, S17)."""
        described = Description(Label("a file's name", 1000, 1 << 16, 2), True, 5)
        self.successResultOf(self.store.put_small([evolve(small(1), description=described), small(2)]))
        self.disk.flip_bits(self.segment(), self.offset(1) + 20)
        self.failureResultOf(Deferred.fromCoroutine(self.store.verify(ref(1))), ReplicaCorrupt)
        again = self.run_now(keeper_of(self.store).restore(ref(1), sha256_of(bytes_of(1))))
        self.assertEqual((again, self.holds(1)), (held_by(self.store, ref(1)), True))
        self.assertEqual(self.run_now(self.store.verify(ref(1))).description, described)
        self.flushLoggedErrors()

    def test_unreadable(self) -> None:
        """A record that the disk does not read is set aside in its place, over restarts, and the disk is not given up;
        as soon as it can be read it is in the quarantine, where it is offered and served again (S11)."""
        self.put(1, 2)
        before = held_by(self.store, ref(1))
        assert before is not None
        at = self.offset(1)
        fault = self.disk.inject("pread", self.segment(), count=None, area=(at + BODY, at + BODY + 1))
        failure = Deferred.fromCoroutine(self.store.verify(ref(1)))
        self.failureResultOf(failure, DiskFailed)
        self.assertEqual((self.held(), self.store.disk.failure, self.holds(2)), ([2], "", True))
        self.restart()
        keeper = keeper_of(self.store)
        self.store.quarantine.time_ms = lambda: 1000
        self.run_now(keeper.round())
        self.assertEqual((self.held(), len(self.store.quarantine)), ([2], 0))
        self.disk.recover(fault)
        self.run_now(keeper.round())
        self.assertEqual((self.held(), len(self.store.quarantine), self.store.packed.unreadable), ([2], 1, {}))
        self.restart()
        self.assertEqual((self.held(), len(self.store.quarantine)), ([2], 1))
        self.run_now(keeper_of(self.store).restore(ref(1), before.sha256))
        self.assertTrue(self.holds(1))
        self.flushLoggedErrors()

    def test_bad_places_keep_none_waiting(self) -> None:
        """However many places stay bad, a record that is read again gets its turn (S11)."""
        files = range(1, MAX_FAILURES + 3)
        self.put(*files)
        faults = []
        for file_id in files:
            at = self.offset(file_id) + BODY
            faults.append(self.disk.inject("pread", self.segment(), count=None, area=(at, at + 1)))
            self.failureResultOf(Deferred.fromCoroutine(self.store.verify(ref(file_id))), DiskFailed)
        self.disk.recover(faults[-1])
        self.store.quarantine.time_ms = lambda: 1000
        keeper = keeper_of(self.store)
        for _ in range(2):
            self.run_now(keeper.round())
        self.assertEqual((len(self.store.quarantine), len(self.store.packed.unreadable)), (1, len(files) - 1))
        self.flushLoggedErrors()

    def test_unreadable_and_deleted(self) -> None:
        """An order to delete reaches a record that the disk did not read: it does not come back (S15)."""
        self.put(1, 2)
        at = self.offset(1)
        fault = self.disk.inject("pread", self.segment(), count=None, area=(at + BODY, at + BODY + 1))
        self.failureResultOf(Deferred.fromCoroutine(self.store.verify(ref(1))), DiskFailed)
        self.run_now(keeper_of(self.store).garbage(ref(1).file_id, 0, ref(1).generation, ENDED))
        self.disk.recover(fault)
        self.restart()
        self.assertEqual((self.held(), self.store.packed.unreadable), ([2], {}))
        self.flushLoggedErrors()

    def test_adjacent_records_are_deleted(self) -> None:
        """A record whose head the disk does not read cannot be deleted now; those that are to go with it are (S15)."""
        self.put(1, 2, 3)
        at = self.offset(1)
        self.disk.inject("pread", self.segment(), count=None, area=(at, at + 1))
        with self.store.packed.groups.together():
            bad, good = [Deferred.fromCoroutine(self.store.delete(ref(file_id), ENDED)) for file_id in (1, 2)]
        self.failureResultOf(bad, DiskFailed)
        self.successResultOf(good)
        self.assertEqual(self.held(), [1, 3])
        self.disk.recover()
        self.restart()
        self.assertEqual(self.held(), [1, 3])

    def test_taken_away(self) -> None:
        """Somebody deletes the segment that is being written: once one of its replicas is missed nothing more goes to
        what has no name, and what is stored then is there at the next start (S11, S05)."""
        self.put(1)
        self.disk.unlink(self.segment())
        self.failureResultOf(Deferred.fromCoroutine(self.store.verify(ref(1))), ReplicaNotFound)
        self.put(2)
        self.restart()
        self.assertEqual(self.held(), [2])
        self.assertTrue(self.holds(2))
        self.flushLoggedErrors()
