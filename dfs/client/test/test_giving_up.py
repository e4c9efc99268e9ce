"""Reads that are given up while a thread works for them: nobody hears of the end before it has let go."""

from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.test.fakes import InlineThreads, blocks_of
from dfs.client.destination import MemoryDestination, write_to
from dfs.client.download.receive import MAX_INLINE_LENGTH, ChunkSink, Expected

CONTENT = bytes(MAX_INLINE_LENGTH + 1)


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


class LocalTests(SynchronousTestCase):
    def test_given_up_twice(self) -> None:
        """S41: the same for bytes that were read from a file of this machine, or decoded."""
        threads, destination = InlineThreads(), MemoryDestination(0, 3)
        threads.held = True
        writing = Deferred.fromCoroutine(write_to(threads, destination, 0, [memoryview(b"abc")]))
        for _ in range(3):
            writing.cancel()
            self.assertNoResult(writing)
        threads.release()
        self.failureResultOf(writing, CancelledError)
        self.assertEqual(destination.data, b"abc")
