"""Reads from the files of chunk servers, with real threads: a disk that hangs holds up no other."""

import hashlib
import os
import threading

from twisted.internet.defer import CancelledError, Deferred, gatherResults
from twisted.trial.unittest import TestCase

from dfs.client.context.local_files import LONG_STEP_LENGTH, MAX_QUEUED_READS, STEP_LENGTH, LocalFiles
from dfs.client.context.read_queue import MAX_JOB_READS
from dfs.client.destination import MemoryDestination, PieceDestination
from dfs.disk.read_ahead import WINDOW
from dfs.disk.real import MAX_ADVICE, RealDisk
from dfs.protocol.messages import ChunkInfo, ReplicaPlace
from dfs.runtime.real import real_runtime
from dfs.runtime.threads import PoolThreads

CONTENT = b"the bytes"
CHUNK = ChunkInfo(0, bytes(32), 1, len(CONTENT), hashlib.sha256(CONTENT).digest(), ())


class Machine:
    """The disk of the server "hung" answers only after ``released`` is set."""

    def __init__(self):
        self.released = threading.Event()
        self.opened = 0

    def disk_of(self, server):
        return self if server == "hung" else RealDisk()

    def open(self, path, writable):
        self.released.wait(60)
        self.opened += 1
        return RealDisk().open(path, writable=writable)


class LocalFilesTests(TestCase):
    def setUp(self):
        from twisted.internet import reactor  # noqa: PLC0415 - importing it installs the reactor

        self.path, self.machine, threads = os.path.abspath(self.mktemp()), Machine(), PoolThreads(reactor)
        with open(self.path, "wb") as file:
            file.write(b"head" + CONTENT)
        self.runtime = real_runtime(reactor, threads)
        self.addCleanup(threads.stop)

    def files(self, patience):
        files = LocalFiles(self.runtime, self.machine, patience)
        self.addCleanup(files.close)
        self.addCleanup(self.machine.released.set)
        return files

    def read(self, files, node, offset=4, path=None):
        return Deferred.fromCoroutine(files.read([ReplicaPlace(node, path or self.path, offset, None)], [CHUNK]))

    async def test_moved(self):
        """Bytes that have moved are read otherwise, and their disk is still used."""
        files = self.files(60.0)
        self.assertIsNone(await self.read(files, "sound", offset=3))
        self.assertIsNone(await self.read(files, "sound", path=self.path + "-gone"))
        self.assertEqual(await self.read(files, "sound"), [CONTENT])

    async def test_shared_job(self):
        """The reads of one turn open their segment once for each job, and each has its own outcome."""
        self.machine.released.set()
        files, count = self.files(60.0), 2 * MAX_JOB_READS - 2
        reads = [self.read(files, "hung", path=self.path + "-gone"), self.read(files, "hung", offset=3)]
        reads += [self.read(files, "hung") for _ in range(count)]
        self.assertEqual(await gatherResults(reads), [None, None] + [[CONTENT]] * count)
        self.assertEqual(self.machine.opened, 3)

    async def test_read_ahead(self):
        """Reads that go forward in a segment have the kernel fetch what follows, in pieces that it does not cut."""
        with open(self.path, "wb") as file:
            file.write(CONTENT * 10)
        advised = []
        self.patch(os, "posix_fadvise", lambda _, offset, length, advice: advised.append((length, advice)))
        files = self.files(60.0)
        for number in range(10):
            self.assertEqual(await self.read(files, "sound", offset=number * len(CONTENT)), [CONTENT])
        self.assertEqual(advised, [(MAX_ADVICE, os.POSIX_FADV_WILLNEED)] * (WINDOW // MAX_ADVICE))

    async def test_cancelled(self):
        """A reader that gives up does not harm the others of its job."""
        files = self.files(60.0)
        first, second = self.read(files, "sound"), self.read(files, "sound")
        first.cancel()
        self.failureResultOf(first, CancelledError)
        self.assertEqual(await second, [CONTENT])

    def copy(self, content, stored, destination):
        with open(self.path, "wb") as file:
            file.write(b"head" + stored)
        self.machine.released.set()
        piece = ChunkInfo(0, bytes(32), 1, len(content), hashlib.sha256(content).digest(), ())
        self.moves = []
        place = ReplicaPlace("hung", self.path, 4, None)
        return self.files(60.0).copy(place, piece, destination, lambda: self.moves.append(None))

    async def test_steps(self):
        """A long piece takes few jobs if its destination keeps what is read, and else little memory at a time."""
        content = os.urandom(LONG_STEP_LENGTH + 5)
        self.assertTrue(await self.copy(content, content + b"next", kept := PieceDestination(0, len(content))))
        self.assertEqual((b"".join(kept.pieces) == content, self.machine.opened), (True, 2))
        self.assertEqual(len(self.moves), 2)  # so the hedge does not take it for silent
        self.machine.opened = 0
        self.assertTrue(await self.copy(content, content + b"next", copied := MemoryDestination(0, len(content))))
        self.assertEqual((copied.data == content, self.machine.opened), (True, LONG_STEP_LENGTH // STEP_LENGTH + 1))

    async def test_long_piece_differs(self):
        """A long piece is refused if a byte of any step differs or is missing."""
        content = bytes(LONG_STEP_LENGTH + 5)
        for stored in b"x" + content[1:], content[:-1] + b"x", content[:-1], content[:STEP_LENGTH]:
            self.assertFalse(await self.copy(content, stored, PieceDestination(0, len(content))))

    async def test_other_disks_go_on(self):
        """Few reads wait for a disk that hangs, and none for another disk (S83)."""
        files = self.files(60.0)
        waiting = [self.read(files, "hung") for _ in range(MAX_QUEUED_READS)]
        self.assertIsNone(self.successResultOf(self.read(files, "hung")))
        self.assertEqual(await self.read(files, "sound"), [CONTENT])
        self.machine.released.set()
        self.assertEqual(await gatherResults(waiting), [[CONTENT]] * MAX_QUEUED_READS)

    async def test_delay(self):
        """A reader gives a hanging disk up, and the next one does not try it (S83)."""
        files = self.files(0.01)
        self.assertIsNone(await self.read(files, "hung"))
        self.assertIsNone(self.successResultOf(self.read(files, "hung")))
