"""How many copies a node takes part in."""

from itertools import count
from types import SimpleNamespace
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.healing.pending import Copy
from dfs.metaserver.healing.rate_limit import RateLimit
from dfs.metaserver.healing.streams import QUICK_SECONDS, Streams, first_streams

CHUNK: Any = SimpleNamespace(length=1, nodes=(1,))
TARGET: Any = SimpleNamespace(number=2, has_clients=False)


class StreamsTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.streams, self.jobs = Streams(8, RateLimit(), 40), count()

    def round_of(self, seconds: float | None, target: Any = TARGET) -> int:
        """Begin as many copies as are allowed, and end them after so many seconds.  Returns their number."""
        copies = []
        while self.streams.has_free(target):
            copies.append(Copy(next(self.jobs), 1, 2, CHUNK))
            self.streams.begin(copies[-1], 0.0)
        for copy in copies:
            self.streams.end(copy, seconds)
        return len(copies)

    def test_follows_the_pace(self) -> None:
        """Quick copies allow more at once, up to a bound.  Slow and failed ones take that back."""
        for setback in (QUICK_SECONDS + 1, None):
            counts = [self.round_of(QUICK_SECONDS) for _ in range(10)]
            self.assertEqual((counts[0], counts[-1], sorted(counts)), (8, 48, counts))
            self.assertEqual([self.round_of(setback), self.round_of(setback)], [48, 8])

    def test_clients(self) -> None:
        """A node that serves clients takes part in half as many copies, however quick they are."""
        counts = [self.round_of(QUICK_SECONDS, SimpleNamespace(number=2, has_clients=True)) for _ in range(50)]
        self.assertEqual(counts[-1], 24)

    def test_room_for_clients(self) -> None:
        """Copies take at most 48 of a server's 64 writes, unless the setting itself asks for more."""
        self.assertEqual([first_streams(each) for each in (1, 2, 12, 16, 48, 60)], [4, 8, 48, 48, 48, 60])
