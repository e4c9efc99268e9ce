"""Reads that are given up while a thread works for them: nobody hears of the end before it has let go."""

from __future__ import annotations

import hashlib
from collections.abc import Sequence
from typing import cast

from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.test.fakes import InlineThreads, blocks_of, fake_runtime
from dfs.client.destination import MemoryDestination
from dfs.client.download.receive import INLINE, ChunkSink, Expected
from dfs.client.download.short_circuit import AT_ONCE, ShortCircuit
from dfs.client.download.test.test_short_circuit import MemoryFile
from dfs.disk.interfaces import IFilePassing
from dfs.protocol import messages as m
from dfs.protocol.values import FileId, Generation

CONTENT = bytes(INLINE + 1)


class OrdinaryTests(SynchronousTestCase):
    def test_given_up_twice(self) -> None:
        """S41: who cancels a second time, as a gathering of many does, waits for the thread that writes as well."""
        threads = InlineThreads()
        threads.held = True
        expected = Expected("chunk-1", 0, len(CONTENT), len(CONTENT), b"")
        sink = ChunkSink(threads, MemoryDestination(0, len(CONTENT)), expected)
        for block in blocks_of(CONTENT):
            sink.block_received(block)
        sink.end_received(len(CONTENT), b"")
        finished = Deferred.fromCoroutine(sink.finished())
        for _ in range(3):
            finished.cancel()
            self.assertNoResult(finished)
        threads.release()
        self.failureResultOf(finished, CancelledError)


class ShortCircuitTests(SynchronousTestCase):
    """Of a file that a server on this machine passed."""

    def setUp(self) -> None:
        self.threads = InlineThreads()
        self.threads.held = True
        runtime = fake_runtime(threads=self.threads)
        self.reads = ShortCircuit(runtime, cast(IFilePassing, self), 1.0, 10.0)
        digest = hashlib.sha256(CONTENT).digest()
        self.chunk = m.ChunkInfo(0, bytes(32), Generation(1), len(CONTENT), digest, ())
        self.written = False

    def ask_for_file(self, name: str, question: bytes, timeout: float) -> MemoryFile:
        """See IFilePassing."""
        return MemoryFile(CONTENT)

    def write(self, offset: int, pieces: Sequence[memoryview]) -> None:
        """See dfs.client.destination.Destination.  The reader goes while this runs."""
        for _ in range(2):
            self.reading.cancel()
            self.assertNoResult(self.reading)
        self.written = True

    def begin(self) -> Deferred[bool]:
        return Deferred.fromCoroutine(self.reads.read(b"", "chunk-1", FileId(1), self.chunk, self))

    def test_given_up_twice(self) -> None:
        """S41: the same for a chunk that is copied from its file."""
        self.reading = self.begin()
        self.threads.release()
        self.failureResultOf(self.reading, CancelledError)
        self.assertTrue(self.written)

    def test_threads_that_hang(self) -> None:
        """S23: a thread that hangs in a disk counts until it ends, so reads that are given up never take them all."""
        for _ in range(AT_ONCE):
            reading = self.begin()
            reading.cancel()
            self.failureResultOf(reading, CancelledError)
        self.assertIs(self.successResultOf(self.begin()), False)
        self.assertEqual(len(self.threads.waiting), AT_ONCE)
