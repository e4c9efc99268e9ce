"""The store of replicas, on the real disk and on one that fails on order."""

import errno

from twisted.internet.defer import Deferred

from dfs.chunkserver.files.numbers import LEAP, SLOT, read_reserved
from dfs.chunkserver.files.writer import WriteRules
from dfs.chunkserver.store.store import ChunkStore
from dfs.chunkserver.test.fakes import ENDED, REF, blocks_of, content_of, keeping, put, sha256_of
from dfs.chunkserver.test.storecase import CONTENT, StoreCase
from dfs.disk import real
from dfs.disk.errors import DiskError, DiskFull, NotFound, SyncFailed
from dfs.disk.interfaces import Space
from dfs.disk.real import RealDisk
from dfs.disk.watermarks import watermarks_of
from dfs.protocol.errors import BadRequest, DiskFailed, NoSpace, ReplicaCorrupt, StaleGeneration
from dfs.protocol.values import PIECE, ChunkRef, FileId, Generation


class WriteTests(StoreCase):
    def test_every_boundary(self) -> None:
        """Chunks of 0 and 1 bytes, whole pieces, one more and one less come back whole, also after a restart (S45)."""
        lengths = (0, 1, PIECE - 1, PIECE, PIECE + 1, 4 * PIECE, 4 * PIECE + 1, 9 * PIECE - 1)
        for index, length in enumerate(lengths):
            ref = ChunkRef(FileId(1), index, Generation(1))
            self.put(ref, content_of(length, index))
        self.store = self.reopened()
        self.assertEqual(len(self.store.index), len(lengths))
        for index, length in enumerate(lengths):
            self.assertEqual(self.read(ChunkRef(FileId(1), index, Generation(1))), content_of(length, index))

    def test_order_of_durability(self) -> None:
        """Bytes are synced before the rename, the folder after it, and only then does anybody hear of it (S05)."""
        self.disk.calls.clear()
        self.threads.held = True
        result = Deferred.fromCoroutine(put(self.store, REF, CONTENT))
        while self.threads.waiting:
            self.assertIsNone(self.store.index.get(REF))
            self.threads.release()
        self.successResultOf(result)
        done = [operation for operation, name in self.disk.calls if name != "numbers" and operation != "space"]
        self.assertEqual(
            done, ["open", "pwrite", "begin_writeback", "pwrite", "sync", "close", "rename", "sync_folder"]
        )

    def test_two_writers_of_one_chunk(self) -> None:
        """A retry beside the first try: each has its own temporary file, both get the same answer (S08)."""
        first = self.store.begin(REF, len(CONTENT), len(CONTENT))
        second = self.store.begin(REF, len(CONTENT), len(CONTENT))
        blocks = blocks_of(CONTENT)
        self.successResultOf(first.append(blocks[:1]))
        self.successResultOf(second.append(blocks[:1]))
        self.assertEqual(len(set(self.left())), 2)
        answers = []
        for writing in (second, first):
            finish = Deferred.fromCoroutine(writing.finish(blocks[1:], len(CONTENT), sha256_of(CONTENT)))
            answers.append(self.successResultOf(finish))
        self.assertEqual(answers[0], answers[1])
        self.assertEqual(self.left(), [self.layout.name(REF)])
        self.assertEqual(self.read(), CONTENT)

    def test_same_generation_other_bytes(self) -> None:
        """Other bytes under a generation that is held never replace it."""
        self.put()
        self.put_fails(StaleGeneration, content=content_of(len(CONTENT), 9))
        self.assertEqual(self.read(), CONTENT)
        self.assertEqual(self.left(), [self.layout.name(REF)])

    def test_bad_crc(self) -> None:
        """A block that does not match its CRC-32C is refused and nothing is left."""
        spoiled = blocks_of(content_of(len(CONTENT), 1))[0]
        good = blocks_of(CONTENT)[0]
        writing = self.store.begin(REF, len(CONTENT), None)
        block = type(good)(0, good.length, good.crcs, spoiled.pieces)
        self.failureResultOf(writing.append([block]), ReplicaCorrupt)
        self.successResultOf(Deferred.fromCoroutine(writing.abort()))
        self.assertEqual(self.left(), [])

    def test_temporary_file_outlasts_an_outage(self) -> None:
        """It goes when the disk is next measured after it has come back."""
        for error in NotFound("/", "not mounted", errno.ENOENT), DiskError("/", "it fails", errno.EIO):
            writing = self.store.begin(REF, len(CONTENT), None)
            self.successResultOf(writing.append(blocks_of(CONTENT)[:1]))
            self.disk.fail("unlink", error)
            self.successResultOf(Deferred.fromCoroutine(writing.abort()))
            self.assertEqual(len(self.left()), 1)
            self.disk.faults.clear()
            self.successResultOf(Deferred.fromCoroutine(self.store.disk.measure()))
            self.assertEqual(self.left(), [])

    def test_bad_sha(self) -> None:
        """Bytes that are not what the sender hashed are never published (S07)."""
        writing = self.store.begin(REF, len(CONTENT), None)
        finish = Deferred.fromCoroutine(writing.finish(blocks_of(CONTENT), len(CONTENT), b"x" * 32))
        self.failureResultOf(finish, ReplicaCorrupt)
        self.assertEqual(self.left(), [])

    def test_gaps_and_limits(self) -> None:
        """A gap, a piece cut short in the middle, more than the limit and a wrong length are refused."""
        blocks = blocks_of(CONTENT, size=PIECE)
        cases = [([blocks[1]], 10**6), ([blocks[3], blocks[0]], 10**6), (blocks, PIECE)]
        for wrong, limit in cases:
            writing = self.store.begin(REF, limit, None)
            self.failureResultOf(writing.append(wrong), BadRequest)
            self.successResultOf(Deferred.fromCoroutine(writing.abort()))
        writing = self.store.begin(REF, 10**6, len(CONTENT) + 1)
        finish = Deferred.fromCoroutine(writing.finish(blocks, len(CONTENT), sha256_of(CONTENT)))
        self.failureResultOf(finish, BadRequest)
        self.assertEqual(self.left(), [])

    def test_disk_full_in_the_middle(self) -> None:
        """A disk that fills up in the middle of a chunk: NoSpace, and nothing half is left (S21)."""
        writing = self.store.begin(REF, len(CONTENT), None)
        blocks = blocks_of(CONTENT, size=PIECE)
        self.successResultOf(writing.append(blocks[:1]))
        self.disk.fail("pwrite", DiskFull("/x", "no space", 28))
        self.failureResultOf(writing.append(blocks[1:]), NoSpace)
        self.successResultOf(Deferred.fromCoroutine(writing.abort()))
        self.assertEqual(self.left(), [])
        self.assertEqual(self.store.disk.failure, "")

    def test_reserve(self) -> None:
        """Writes leave the reserve free (S21)."""
        self.store = ChunkStore(
            self.runtime, self.disk, self.layout, "chunk-1", WriteRules(watermarks=keeping(1 << 60))
        )
        self.put_fails(NoSpace)

    def test_healing_goes_further_than_uploads(self) -> None:
        """Each stops at its own mark, and the marks rise with the tables (S21)."""
        total = 1 << 30
        self.patch(RealDisk, "space", lambda disk, path: Space(total, watermarks_of(total).uploads))
        self.store = ChunkStore(self.runtime, self.disk, self.layout, "chunk-1")
        blocks = blocks_of(CONTENT, size=PIECE)[:1]
        self.failureResultOf(self.store.begin(REF, len(CONTENT), None).append(blocks), NoSpace)
        healing = self.store.begin(REF, len(CONTENT), None, is_upload=False)
        self.successResultOf(healing.append(blocks))
        self.successResultOf(Deferred.fromCoroutine(healing.abort()))
        self.store.disk.free_space.tables = 12 << 20
        self.failureResultOf(self.store.begin(REF, len(CONTENT), None, is_upload=False).append(blocks), NoSpace)

    def test_reserve_beside_other_writes(self) -> None:
        """What other writes have still to bring counts as taken, until they end (S21)."""
        free = 1 << 30
        self.patch(RealDisk, "space", lambda disk, path: Space(free, free))
        rules = WriteRules(watermarks=keeping(free - len(CONTENT) - PIECE))
        self.store = ChunkStore(self.runtime, self.disk, self.layout, "chunk-1", rules)
        first = self.store.begin(REF, len(CONTENT), len(CONTENT))
        self.successResultOf(first.append(blocks_of(CONTENT, size=PIECE)[:1]))
        other = ChunkRef(FileId(1), 1, Generation(1))
        self.put_fails(NoSpace, other)
        self.successResultOf(Deferred.fromCoroutine(first.abort()))
        self.put(other)

    def test_error_of_early_writeback(self) -> None:
        """An error that the disk met while the chunk still came fails its sync: nobody hears that it is there (S31)."""

        def broken(descriptor: int, length: int, offset: int) -> None:
            raise OSError(errno.EIO, "Input/output error")

        self.patch(real, "write_back", broken)
        self.put_fails(DiskFailed)
        self.assertIsNone(self.store.index.get(REF))
        self.assertIn("sync failed", self.store.disk.failure)
        self.flushLoggedErrors()

    def test_full_disk_told_by_the_sync(self) -> None:
        """Some file systems tell only at the sync that they are full: that costs the chunk, not the server (S21).  For
        a while it gets nothing new, and says why; then it is tried again."""
        self.put(ChunkRef(FileId(1), 0, Generation(1)))
        self.disk.fail("sync", SyncFailed("/x", "no space left on device", errno.ENOSPC))
        self.put_fails(NoSpace)
        self.assertEqual((self.store.disk.failure, self.left()), ("", []))
        self.assertEqual(self.successResultOf(Deferred.fromCoroutine(self.store.disk.space())).free, 0)
        self.assertIn("takes no new files (no space left on device)", self.store.damage.trouble)
        self.disk.faults.clear()
        self.clock.advance(61)
        self.assertEqual(self.store.damage.trouble, "")
        self.put()

    def test_failed_sync_is_final(self) -> None:
        """After a failed fdatasync the server takes no write and never syncs that file again (S31)."""
        self.put(ChunkRef(FileId(1), 0, Generation(1)))
        told: list[str] = []
        self.store.disk.on_failure = told.append
        self.disk.fail("sync", SyncFailed("/x", "input/output error", 5))
        self.put_fails(DiskFailed)
        syncs = [call for call in self.disk.calls if call[0] == "sync"]
        self.put_fails(DiskFailed, ChunkRef(FileId(1), 1, Generation(1)))
        self.assertEqual([call for call in self.disk.calls if call[0] == "sync"], syncs)
        self.assertEqual(len(told), 1)
        self.assertEqual(self.successResultOf(Deferred.fromCoroutine(self.store.disk.space())).free, 0)
        self.assertEqual(self.read(ChunkRef(FileId(1), 0, Generation(1))), CONTENT)
        self.flushLoggedErrors()


class RestTests(StoreCase):
    def test_idle(self) -> None:
        """The store is at rest when its last call on a thread ended, and at once where none runs: only then may
        another process have the folder (S19)."""
        self.successResultOf(self.store.disk.idle())
        self.threads.held = True
        deleting = Deferred.fromCoroutine(self.store.delete(REF, ENDED))
        resting = self.store.disk.idle()
        for _ in ("its number", "the file"):
            self.assertNoResult(resting)
            self.threads.release()
            self.clock.advance(0)
        self.successResultOf(deleting)
        self.successResultOf(resting)


class DeleteTests(StoreCase):
    def test_durable_and_numbered(self) -> None:
        """A delete syncs the folder, gets a number above the add's, and succeeds again when all is gone (S15)."""
        added = self.put()
        self.disk.calls.clear()
        number = self.successResultOf(Deferred.fromCoroutine(self.store.delete(REF, ENDED)))
        self.assertGreater(number, added.number)
        self.assertEqual([call[0] for call in self.disk.calls], ["unlink", "sync_folder"])
        self.assertGreater(self.successResultOf(Deferred.fromCoroutine(self.store.delete(REF, ENDED))), number)
        self.assertEqual(len(self.reopened().index), 0)

    def test_on_a_full_disk(self) -> None:
        """Deletes need no space (S21)."""
        self.put()
        full = DiskFull("/x", "no space", 28)
        self.store = self.reopened()
        self.disk.fail("rename", full)
        self.successResultOf(Deferred.fromCoroutine(self.store.delete(REF, ENDED)))
        self.assertEqual(self.left(), [])

    def test_failed_unlink_keeps_the_record(self) -> None:
        """A replica that could not be removed is still listed."""
        held = self.put()
        self.disk.fail("unlink", DiskError("/x", "input/output error", 5))
        self.failureResultOf(Deferred.fromCoroutine(self.store.delete(REF, ENDED)), DiskFailed)
        self.assertEqual(self.store.index.get(REF), held)


class NumberTests(StoreCase):
    def test_never_go_back(self) -> None:
        """Numbers of adds and removes rise over restarts, also where the highest was a remove (S06)."""
        highest = 0
        for _ in range(3):
            added = self.put().number
            removed = self.successResultOf(Deferred.fromCoroutine(self.store.delete(REF, ENDED)))
            self.assertLess(highest, added)
            self.assertLess(added, removed)
            highest = removed
            self.store = self.reopened()

    def test_killed_after_the_leap(self) -> None:
        """A start that leapt over damaged slots and was killed before its first write is followed by one that begins
        no lower (S06)."""
        file = self.disk.open(self.layout.numbers)
        file.pwrite([b"\xff" * 2 * SLOT], 0)
        file.close()
        leapt = self.reopened().numbers.as_of
        self.assertGreater(leapt, LEAP)
        self.assertGreaterEqual(self.reopened().numbers.as_of, leapt)

    def test_unreadable_numbers_are_not_written_over(self) -> None:
        """An error of the moment while the numbers are read does not end the reservation (S06)."""
        self.put()
        reserved = read_reserved(RealDisk(), self.layout.numbers)
        errors = [DiskError(self.layout.numbers, "input/output error", errno.EIO)]

        def note(operation: str, path: str) -> None:
            if operation == "pread" and path == self.layout.numbers and errors:
                raise errors.pop()

        self.patch(self.disk, "note", note)
        self.assertEqual((self.reopened().numbers.last, errors), (reserved, []))

    def test_as_of_during_a_write(self) -> None:
        """While an add is on its way to the disk, an inventory is as of a number below it (S06)."""
        self.put(ChunkRef(FileId(1), 0, Generation(1)))
        before = self.store.numbers.as_of
        self.threads.held = True
        results: list[Deferred[object]] = [Deferred.fromCoroutine(put(self.store, REF, CONTENT))]
        self.threads.release()  # the bytes are written, and the add has its number
        results.append(Deferred.fromCoroutine(self.store.delete(ChunkRef(FileId(1), 0, Generation(1)), ENDED)))
        self.threads.waiting.pop()()
        self.assertTrue(results[1].called)
        self.assertEqual(self.store.numbers.as_of, before)
        while self.threads.waiting:
            self.threads.release()
        self.assertEqual(self.store.numbers.as_of, before + 2)
        for result in results:
            self.successResultOf(result)
