"""The client's smaller parts, each alone."""

import io
from collections.abc import AsyncIterator
from hashlib import sha256
from itertools import count
from typing import Any

from twisted.internet.defer import CancelledError, Deferred, fail, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from dfs.client.context.session import IDLE_MS, Session
from dfs.client.destination import MemoryDestination
from dfs.client.download.receive import HIGH_WATER, ChunkSink, Expected
from dfs.client.errors import LocalFileError
from dfs.client.progress import Meter, Progress
from dfs.client.test.fake_servers import FakeConnection
from dfs.client.test.fakes import CHUNK, FakeCluster, sample
from dfs.client.upload.send import BodyContent, ChunkSender, GateProducer
from dfs.client.upload.sources import READ_LENGTH, BufferedBody, ISource, PathSource, from_file_object, from_iterator
from dfs.protocol import messages as m
from dfs.protocol.blocks import cut_blocks
from dfs.protocol.digests import fast_hash_of
from dfs.protocol.errors import Cancelled, DFSError, ReplicaCorrupt
from dfs.protocol.interfaces import IBlockSink
from dfs.protocol.values import FileId, Generation, Grant, GrantKind, NodeNumber, Target
from dfs.runtime.byte_semaphore import ByteSemaphore, holding_any
from dfs.runtime.concurrency import cancel_all, cancellable, gather
from dfs.runtime.timeout import wait_at_most


class ConcurrencyTests(SynchronousTestCase):
    """Waiting, together and until given up."""

    def test_first_failure_ends_the_others(self) -> None:
        """The first failure cancels the others and is what is raised, once they have ended."""
        clock = Clock()
        never: Deferred[None] = Deferred()
        ended: list[str] = []

        async def wait() -> None:
            try:
                await never
            except CancelledError:
                ended.append("cancelled")
                raise

        async def break_down() -> None:
            raise ValueError("first")

        together = Deferred.fromCoroutine(gather(clock, [wait(), break_down()]))
        clock.advance(0)
        self.failureResultOf(together, ValueError)
        self.assertEqual(ended, ["cancelled"])

    def test_cancelled_while_it_cancels(self) -> None:
        """The others are cancelled all the same, and leave no failure for the log."""
        others: list[Deferred[None]] = [Deferred(), Deferred()]
        cancelling = Deferred.fromCoroutine(cancel_all(Clock(), others))
        cancelling.cancel()
        self.failureResultOf(cancelling, CancelledError)
        self.assertEqual([self.successResultOf(each) for each in others], [None, None])

    def test_own_cancel_is_told_from_a_peers(self) -> None:
        """Our giving up is CancelledError though the inner one says Cancelled; a Cancelled that is told stays one."""
        inner: Deferred[None] = Deferred(lambda waiting: waiting.errback(Cancelled("the caller gave up")))
        waiting = cancellable(inner)
        waiting.cancel()
        self.failureResultOf(waiting, CancelledError)
        self.failureResultOf(cancellable(fail(Cancelled("the node goes down"))), Cancelled)

    def test_late_results_are_let_go_of(self) -> None:
        """What comes after the waiting was given up goes to whoever lets go of it."""
        unwanted: list[int] = []
        inner: Deferred[int] = Deferred(lambda waiting: waiting.callback(7))
        waiting = cancellable(inner, unwanted.append)
        waiting.cancel()
        self.failureResultOf(waiting, CancelledError)
        self.assertEqual(unwanted, [7])

    def test_wait_at_most(self) -> None:
        """Work is waited for, but not longer than told; then it is cancelled."""
        clock = Clock()
        work: Deferred[None] = Deferred()
        waiting = Deferred.fromCoroutine(wait_at_most(clock, 2.0, work))
        clock.advance(1.9)
        self.assertNoResult(waiting)
        clock.advance(0.2)
        self.successResultOf(waiting)
        self.assertTrue(work.called)
        self.successResultOf(Deferred.fromCoroutine(wait_at_most(clock, 2.0, succeed(None))))
        self.assertEqual(clock.getDelayedCalls(), [])

    def test_wait_at_most_is_closed(self) -> None:
        """The collector closes the coroutines of a simulated process that was killed.  That resumes none of them."""
        coroutine = wait_at_most(Clock(), 2.0, Deferred())
        waiting = Deferred.fromCoroutine(coroutine)
        coroutine.close()
        self.assertNoResult(waiting)


class HoldingAnyTests(SynchronousTestCase):
    """Work waits for two semaphores that are both taken."""

    def setUp(self) -> None:
        self.semaphores = [ByteSemaphore(10), ByteSemaphore(10)]
        for semaphore in self.semaphores:
            self.successResultOf(semaphore.acquire(6))
        self.work: Deferred[str] = Deferred()
        self.coroutine = holding_any(self.semaphores, 5, self.do_work)
        self.holding = Deferred.fromCoroutine(self.coroutine)
        self.behind = [semaphore.acquire(4) for semaphore in self.semaphores]

    async def do_work(self) -> str:
        return await self.work

    def test_first_that_gives(self) -> None:
        """The request to the other one is withdrawn, and the bytes go back after the work."""
        self.semaphores[1].release(6)
        self.assertEqual([each.called for each in self.behind], [True, True])
        rest = self.semaphores[1].acquire(6)
        self.assertNoResult(rest)
        self.work.callback("done")
        self.assertEqual(self.successResultOf(self.holding), "done")
        self.successResultOf(rest)

    def test_cancelled(self) -> None:
        """A waiter that is cancelled lets those behind it go on."""
        self.holding.cancel()
        self.failureResultOf(self.holding, CancelledError)
        self.assertEqual([each.called for each in self.behind], [True, True])

    def test_closed(self) -> None:
        """The collector closes the coroutines of a simulated process that was killed.  That resumes none of them."""
        self.coroutine.close()
        self.assertNoResult(self.holding)
        self.assertEqual([each.called for each in self.behind], [False, False])


class SessionTests(SynchronousTestCase):
    """Operations (R44)."""

    def test_floor(self) -> None:
        """The floor is the lowest number that still waits for its answer (R44)."""
        session = Session(lambda length: bytes(length), lambda: 5)
        with session.operation() as first:
            with session.operation() as second:
                self.assertEqual((first.sequence, first.floor, second.sequence, second.floor), (1, 1, 2, 1))
        with session.operation() as third:
            self.assertEqual((third.sequence, third.floor), (3, 3))
        self.assertEqual(first.session, (5).to_bytes(8, "big") + bytes(8))

    def test_held_up_operation_blocks_nothing(self) -> None:
        """However many operations pass one that is held up, no session has more answers above its floor than
        metadata remembers, and sessions are used again (R44)."""
        births = count(1)
        session = Session(lambda length: next(births).to_bytes(length, "big"), lambda: 5)
        issued = set()
        with session.operation() as waits:
            for _ in range(1000):
                with session.operation() as operation:
                    issued.add(operation.session)
                    self.assertLess(operation.sequence - operation.floor, 64)
        self.assertEqual((len(issued), waits.session in issued), (2, True))
        with session.operation() as later:
            self.assertEqual(later.session, waits.session)

    def test_end_of_an_old_sessions_operation(self) -> None:
        """An operation that outlives its session does not raise the floor of the next one (R44)."""
        session = Session(lambda length: bytes(length), lambda: 5)
        with session.operation():
            session.expire(5)
            with session.operation() as waits:
                self.assertEqual(waits.sequence, 1)
                with session.operation() as other:
                    self.assertEqual(other.floor, 1)

    def test_born_by_the_leaders_time(self) -> None:
        """Cluster time stands while nobody leads; a client whose own went on begins its next session at a time that
        metadata takes (R44)."""
        now = [1_000_000]
        session = Session(lambda length: bytes(length), lambda: now[0])
        session.expire(900_000)
        now[0] += 5
        with session.operation() as operation:
            self.assertEqual(int.from_bytes(operation.session[:8], "big"), 900_005)

    def test_rested(self) -> None:
        """After a quiet hour another session begins: metadata may forget the former one before its next operation, and
        a delete would fail for it (R44)."""
        now, births = [0], count(1)
        session = Session(lambda length: next(births).to_bytes(length, "big"), lambda: now[0])
        with session.operation() as first:
            now[0] += IDLE_MS
            with session.operation() as second:
                self.assertEqual(second.session, first.session)  # its first operation still waits
        now[0] += IDLE_MS
        with session.operation() as third:
            self.assertNotEqual(third.session, first.session)


class SourceTests(SynchronousTestCase):
    """Bytes cut into chunks."""

    def setUp(self) -> None:
        self.cluster = FakeCluster()
        self.threads = self.cluster.host.runtime.threads

    def bodies(self, source: Any) -> bytes:
        async def read() -> bytes:
            pieces: list[bytes] = []
            while (body := await source.next_body()) is not None:
                starts = range(0, body.length, READ_LENGTH)
                pieces += [bytes(body.read(at, min(READ_LENGTH, body.length - at))) for at in starts]
            return b"".join(pieces)

        return self.cluster.run(read())

    def test_cuts(self) -> None:
        """However a stream's pieces are cut, its chunks are the same bytes (S45)."""
        data = sample(3 * READ_LENGTH + 5)

        async def pieces(lengths: tuple[int, ...]) -> AsyncIterator[bytes]:
            at = 0
            while at < len(data):
                for length in lengths:
                    yield data[at : at + length]
                    at += length

        for lengths in ((READ_LENGTH,), (READ_LENGTH - 1,), (1 << 16, 3), (len(data),), (0, 700_000)):
            source = from_iterator(pieces(lengths), 2 * READ_LENGTH)
            self.assertTrue(verifyObject(ISource, source))
            self.assertEqual(self.bodies(source), data, lengths)
            self.assertEqual(source.size, len(data))

    def test_body_read_across_its_segments(self) -> None:
        """A body that is held in segments is read at any offset."""
        data = sample(2 * READ_LENGTH + 9)
        body = BufferedBody(
            0, len(data), tuple(data[at : at + READ_LENGTH] for at in range(0, len(data), READ_LENGTH)), True
        )
        for offset in (0, 1, READ_LENGTH - 1, READ_LENGTH, 2 * READ_LENGTH, 2 * READ_LENGTH + 8):
            for length in (1, READ_LENGTH, READ_LENGTH + 2, len(data)):
                wanted = min(length, len(data) - offset)
                self.assertEqual(bytes(body.read(offset, wanted)), data[offset : offset + wanted])

    def test_streams_that_give_no_bytes(self) -> None:
        """A non-blocking stream without data is not the end of the file, and text is no bytes."""

        class NotReady(io.RawIOBase):
            def read(self, length: int = -1) -> bytes | None:
                return None

        for file in (NotReady(), io.StringIO("text")):
            source = from_file_object(file, self.threads, CHUNK)  # type: ignore[arg-type]
            self.assertRaises(LocalFileError, self.cluster.run, source.next_body())

    def test_what_only_looks_empty(self) -> None:
        """Something of length 0 that gives bytes (a pipe, a file of the kernel) is not stored as an empty file."""
        self.cluster.write_file("/pipe", b"x")
        disk = self.cluster.host.disk
        stat = disk.stat("/pipe")

        class Looks:
            """A disk on which it seems empty."""

            open = disk.open

            def stat(self, path: str) -> Any:
                return type(stat)(0, stat.modified, False)

        source = PathSource(Looks(), self.threads, "/pipe", CHUNK)  # type: ignore[arg-type]
        self.assertRaises(LocalFileError, self.cluster.run, source.open())


class RecordingStream:
    """A stream that notes what its reader does."""

    def __init__(self) -> None:
        self.events: list[str] = []

    def pause(self) -> None:
        self.events.append("pause")

    def resume(self) -> None:
        self.events.append("resume")

    def refuse(self, error: DFSError) -> None:
        self.events.append("refuse")


class SinkTests(SynchronousTestCase):
    """A replica's blocks on their way to a destination."""

    def setUp(self) -> None:
        self.cluster = FakeCluster()
        self.stream = RecordingStream()

    def sink(self, data: bytes) -> ChunkSink:
        self.destination = MemoryDestination(0, len(data))
        expected = Expected("chunk-1", 0, len(data), len(data), b"")
        sink = ChunkSink(self.cluster.host.runtime.threads, self.destination, expected)
        sink.attach(self.stream)  # type: ignore[arg-type]
        return sink

    def test_interface(self) -> None:
        """It is a sink as the protocol wants it."""
        self.assertTrue(verifyObject(IBlockSink, self.sink(b"x")))

    def test_damage_under_right_checksums(self) -> None:
        """A shard with a fast hash is refused if its last byte differs, although every CRC is right (S60)."""
        data = sample(3 << 20)
        expected = Expected("chunk-1", 0, len(data), len(data), sha256(data).digest(), fast_hash_of([data]))
        sink = ChunkSink(self.cluster.host.runtime.threads, MemoryDestination(0, len(data)), expected)
        for block in cut_blocks(memoryview(data[:-1] + bytes([data[-1] ^ 1])), 0):
            sink.block_received(block)
        sink.end_received(len(data), expected.sha256)
        self.assertRaises(ReplicaCorrupt, self.cluster.run, sink.finished())

    def test_flow(self) -> None:
        """A stream that is ahead of the threads is paused at the high-water mark and resumed once half is written."""
        data = sample(2 * HIGH_WATER)
        sink = self.sink(data)
        for block in cut_blocks(memoryview(data), 0):
            sink.block_received(block)
        self.assertEqual(self.stream.events[0], "pause")
        self.cluster.world.run(1.0)
        self.assertEqual(self.stream.events[-1], "resume")
        sink.end_received(len(data), b"")
        self.cluster.run(sink.finished())
        self.assertEqual(bytes(self.destination.data), data)

    def test_bad_checksum(self) -> None:
        """A block whose CRC is wrong refuses the stream and is not kept (S11)."""
        data = sample(CHUNK)
        sink = self.sink(data)
        (block,) = cut_blocks(memoryview(data), 0)
        sink.block_received(type(block)(0, CHUNK, (block.crcs[0] ^ 1,), block.pieces))
        sink.end_received(CHUNK, b"")
        self.assertRaises(ReplicaCorrupt, self.cluster.run, sink.finished())
        self.assertEqual(bytes(self.destination.data), bytes(CHUNK))

    def test_out_of_order_and_too_few(self) -> None:
        """Blocks out of order, and an end that comes too early, are corruption (S11)."""
        data = sample(8 * CHUNK)
        half = len(data) // 2
        (first,), (second,) = cut_blocks(memoryview(data)[:half], 0), cut_blocks(memoryview(data)[half:], half)
        sink = self.sink(data)
        sink.block_received(second)
        self.assertRaises(ReplicaCorrupt, self.cluster.run, sink.finished())
        self.assertEqual(self.stream.events, ["refuse"])
        sink = self.sink(data)
        sink.block_received(first)
        sink.end_received(len(data), b"")
        self.assertRaises(ReplicaCorrupt, self.cluster.run, sink.finished())

    def test_nothing_is_written_after_it_was_given_up(self) -> None:
        """A cancelled reader comes back when the thread writes no more, and the stream is refused (S48)."""
        data = sample(8 * CHUNK)
        sink = self.sink(data)
        finished = Deferred.fromCoroutine(sink.finished())
        for block in cut_blocks(memoryview(data), 0):
            sink.block_received(block)
        sink.end_received(len(data), b"")
        finished.cancel()
        self.cluster.world.run(0.1)
        self.failureResultOf(finished, CancelledError)
        before = bytes(self.destination.data)
        self.cluster.world.run(1.0)
        self.assertEqual(bytes(self.destination.data), before)


class SendingTests(SynchronousTestCase):
    """A body on its way to its primary."""

    def test_flow(self) -> None:
        """While the transport is full no more than one batch is read ahead; it goes on when it drains."""
        cluster = FakeCluster()
        server = cluster.servers["chunk-1"]
        connection = FakeConnection(server)
        data = sample(4 * READ_LENGTH)
        body = BufferedBody(
            0, len(data), tuple(data[at : at + READ_LENGTH] for at in range(0, len(data), READ_LENGTH)), True
        )
        grant = Grant(GrantKind.PUT, FileId(1), 0, Generation(1), 10**12, 0, bytes(32))
        target = Target(NodeNumber(1), "chunk-1", "chunk-1:1")
        request = m.PutChunk(FileId(1), 0, Generation(1), len(data), len(data), (target,), 0, 1, True, grant)
        cluster.run(cluster.client.upload(_one(data), "name", chunk_size=4 * READ_LENGTH, replication=1))
        moved: list[int] = []
        sending = ChunkSender(connection, request, BodyContent(body, cluster.host.runtime.threads), 1.0, moved.append)  # type: ignore[arg-type]
        sending._gate.shut()
        running = Deferred.fromCoroutine(sending.send())
        cluster.world.run(1.0)
        self.assertEqual(sum(moved), READ_LENGTH)
        GateProducer(sending._gate).resumeProducing()
        cluster.world.run(1.0)
        self.successResultOf(running)
        self.assertEqual(self.successResultOf(Deferred.fromCoroutine(sending.answer())).length, len(data))
        self.assertEqual(sum(moved), len(data))


async def _one(data: bytes) -> AsyncIterator[bytes]:
    yield data


class MeterTests(SynchronousTestCase):
    """How far a transfer is."""

    def test_progress(self) -> None:
        """Done, rate and time to go; bytes found done do not count towards the rate; a retry takes its bytes back."""
        clock = Clock()
        seen: list[Progress] = []
        meter = Meter(clock.seconds, 1000, seen.append)
        meter.skip(200)
        clock.advance(1.0)
        meter.advance(400)
        self.assertEqual(seen[-1], Progress(600, 1000, 400.0, 1.0))
        meter.advance(-400)
        self.assertEqual(seen[-1].done, 200)
