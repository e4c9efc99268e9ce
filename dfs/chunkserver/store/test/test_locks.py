"""Who may work on which generation of a chunk."""

from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import SynchronousTestCase

from dfs.chunkserver.store.locks import RefLocks
from dfs.protocol.values import ChunkRef, FileId, Generation

A, B, C = (ChunkRef(FileId(number), 0, Generation(1)) for number in (1, 2, 3))


class LockTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.locks = RefLocks()
        self.events: list[str] = []

    def work(self, name: str, *refs: ChunkRef) -> tuple[Deferred[None], Deferred[None]]:
        """Somebody who works on these until the first Deferred fires; the second fires when that is over."""
        end: Deferred[None] = Deferred()

        async def run() -> None:
            async with self.locks.hold(*refs):
                self.events.append(name)
                await end

        return end, Deferred.fromCoroutine(run())

    def test_in_order(self) -> None:
        """Who comes for one of several waits for all of them, and whoever comes later waits for him (S08)."""
        first, _ = self.work("first", A, B)
        second, _ = self.work("second", B, C)
        third, _ = self.work("third", C)
        self.work("alone", ChunkRef(FileId(9), 0, Generation(1)))[0].callback(None)
        self.assertEqual(self.events, ["first", "alone"])
        first.callback(None)
        self.assertEqual(self.events, ["first", "alone", "second"])
        second.callback(None)
        third.callback(None)
        self.assertEqual((self.events[3:], len(self.locks)), (["third"], 0))

    def test_cancelled_while_it_waits(self) -> None:
        """Who gives up while he waits lets nobody in beside the one who works."""
        first, _ = self.work("first", A)
        _, given_up = self.work("second", A)
        third, _ = self.work("third", A)
        given_up.cancel()
        self.failureResultOf(given_up, CancelledError)
        self.assertEqual(self.events, ["first"])
        first.callback(None)
        third.callback(None)
        self.assertEqual((self.events, len(self.locks)), (["first", "third"], 0))

    def test_dropped(self) -> None:
        """When the work of a server that has ended is collected as garbage, the work that waited does not begin."""

        async def run() -> None:
            async with self.locks.hold(A):
                await Deferred()

        dropped = run()
        dropped.send(None)
        self.work("second", A)
        dropped.close()
        self.assertEqual(self.events, [])
