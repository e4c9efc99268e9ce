"""Jobs read long runs, and hold up neither clients nor one another."""

from collections.abc import Callable
from itertools import groupby

from twisted.internet.defer import CancelledError, Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.errors import Unreadable
from dfs.chunkserver.files.reader import READ, WantedRange
from dfs.chunkserver.store.turns import MAX_PAUSE, ROUND_SECONDS, TURN_SECONDS, Turn, Turns
from dfs.chunkserver.test.fakes import InlineThreads
from dfs.chunkserver.test.packed import PackedCase, bytes_of, ref
from dfs.protocol.errors import ReplicaCorrupt

LENGTH = 3 * READ + 5


class TurnsTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.turns = Turns(self.clock)

    def job(self, call: Callable[[], Deferred[None]] = lambda: succeed(None)) -> Deferred[None]:
        """A job that makes one call, and does not leave."""
        return Deferred.fromCoroutine(Turn(self.turns).run(call))

    def test_pause(self) -> None:
        """A job whose peer is slow keeps the disk idle only for as long as a seek takes."""
        self.successResultOf(self.job())
        second = self.job()
        self.clock.advance(MAX_PAUSE / 2)
        self.assertNoResult(second)
        self.clock.advance(MAX_PAUSE / 2)
        self.successResultOf(second)

    def test_hanging(self) -> None:
        """A call that hangs holds up the next job for one turn."""
        self.job(Deferred)
        second = self.job()
        self.clock.advance(TURN_SECONDS / 2)
        self.assertNoResult(second)
        self.clock.advance(TURN_SECONDS / 2)
        self.successResultOf(second)

    def test_many(self) -> None:
        """The last of very many jobs waits a few seconds, so that its peer does not give it up."""
        for _ in range(128):
            self.job(Deferred)
        last = self.job()
        self.clock.pump([ROUND_SECONDS / 1000] * 3500)
        self.successResultOf(last)

    def test_cancel(self) -> None:
        """A job that is cancelled while it waits leaves nothing behind."""
        self.job(Deferred)
        second = self.job()
        second.cancel()
        self.failureResultOf(second, CancelledError)
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_stop(self) -> None:
        """Nobody waits at a server that stops."""
        self.job(Deferred)
        waiting = [self.job(), self.job()]
        self.turns.stop()
        self.assertEqual([self.successResultOf(each) for each in (*waiting, self.job())], [None] * 3)
        self.assertEqual(self.clock.getDelayedCalls(), [])


class RunsTests(PackedCase):
    def setUp(self) -> None:
        super().setUp()
        self.store = self.start(threads := InlineThreads())
        self.threads = threads
        self.put(1, 2, 3, length=LENGTH)
        self.order: list[int] = []
        threads.held = True

    async def read(self, file_id: int) -> bytes:
        """Read a replica as a job does, and note the order of the reads."""
        reading = await self.store.open_in_turns(ref(file_id), WantedRange(0, LENGTH, from_disk=True))
        blocks = []
        try:
            for offset in range(0, LENGTH, READ):
                blocks += await reading.read(offset, READ)
                self.order.append(file_id)
        finally:
            reading.close()
        return b"".join(piece for block in blocks for piece in block.pieces)

    def read_all(self) -> list[Deferred[bytes]]:
        """Read the three replicas at once.  No time passes, so a turn that was not given up would hold up the rest."""
        reads = [Deferred.fromCoroutine(self.read(file_id)) for file_id in (1, 2, 3)]
        while self.threads.waiting:
            self.threads.release()
            self.clock.advance(0)
        return reads

    def test_runs(self) -> None:
        """Replicas that are asked for at once are read one after the other."""
        for file_id, read in enumerate(self.read_all(), 1):
            self.assertTrue(self.successResultOf(read) == bytes_of(file_id, LENGTH))
        self.assertEqual([file_id for file_id, _ in groupby(self.order)], [1, 2, 3])

    def test_damage(self) -> None:
        """A bad sector inside a run, or damage that the cache hides, fails that replica alone."""
        self.disk.bad_sector(self.layout.path(ref(1)), 2 * READ + 4096)
        self.disk.flip_bits(self.layout.path(ref(2)), 100, hidden=True)
        unreadable, corrupt, sound = self.read_all()
        self.assertIn(str(2 * READ), str(self.failureResultOf(unreadable, Unreadable).value))
        self.failureResultOf(corrupt, ReplicaCorrupt)
        self.assertTrue(self.successResultOf(sound) == bytes_of(3, LENGTH))
        self.assertEqual(self.held(), [3])

    def test_clients_do_not_wait(self) -> None:
        """A client's read goes to the disk at once, behind one read of all the jobs."""
        jobs = [Deferred.fromCoroutine(self.read(file_id)) for file_id in (1, 2, 3)]
        self.assertEqual(len(self.threads.waiting), 1)
        client = Deferred.fromCoroutine(self.store.open_reader(ref(3), WantedRange(0, 100)))
        self.threads.release()
        self.successResultOf(client).close()
        for job in jobs:
            self.assertNoResult(job)
