"""Requests that many share."""

from collections.abc import Sequence
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from dfs.client.errors import Unavailable
from dfs.client.small.coalesce import LINGER_SECONDS, Coalescer


class CoalescerTests(SynchronousTestCase):
    def test_patience_is_shared(self) -> None:
        """Who waited behind a batch as long as it was tried is told the same when patience ends, and not after another
        patience of his own; who came later is still tried."""
        clock, sent = Clock(), list[tuple[Sequence[int], Deferred[Any]]]()

        async def send(parts: Sequence[int]) -> Sequence[int]:
            sent.append((parts, Deferred()))
            await sent[-1][1]
            return parts

        coalescer = Coalescer[int, int](clock, send, lambda part: None, lambda part: 1, 2, 100)
        early = [coalescer.add(part) for part in range(5)]
        clock.advance(0)
        late = coalescer.add(5)
        sent[0][1].errback(Unavailable("nobody answers"))
        for each in early:
            self.failureResultOf(each, Unavailable)
        clock.advance(0)
        self.assertEqual([parts for parts, _ in sent], [[0, 1], [5]])
        sent[1][1].callback(None)
        self.assertEqual(self.successResultOf(late), 5)


class GatheringTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock, self.ahead, self.sent = Clock(), 6, []

        async def send(parts: Sequence[int]) -> Sequence[int]:
            self.sent.append(parts)
            return parts

        self.coalescer = Coalescer(self.clock, send, lambda part: None, int, 64, 100, ahead=lambda: self.ahead)

    def add(self, *parts: int) -> None:
        for part in parts:
            self.coalescer.add(part)
            self.clock.advance(0)

    def test_half_of_those_ahead(self) -> None:
        """Behind six parts a batch leaves with its third, or once it is more than half full."""
        self.add(1, 2, 3, 4, 50, 50, 50)
        self.assertEqual((self.sent, self.clock.getDelayedCalls()), ([[1, 2, 3], [4, 50], [50, 50]], []))

    def test_those_ahead_end(self) -> None:
        """A part does not wait for company once few are ahead of it."""
        self.add(1)
        self.ahead = 2
        self.coalescer.schedule_flush()
        self.clock.advance(0)
        self.assertEqual((self.sent, self.clock.getDelayedCalls()), ([[1]], []))

    def test_those_ahead_hang(self) -> None:
        """Parts that wait for a hanging disk hold up later ones for LINGER_SECONDS at most."""
        self.add(1)
        self.clock.advance(LINGER_SECONDS / 2)
        self.add(2)
        self.assertEqual(self.sent, [])
        self.clock.advance(LINGER_SECONDS / 2)
        self.assertEqual(self.sent, [[1, 2]])
