"""How many copies a node takes part in."""

from __future__ import annotations

from itertools import count
from types import SimpleNamespace
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from dfs.metaserver.healing.pending import Copy
from dfs.metaserver.healing.rate_limit import RateLimit
from dfs.metaserver.healing.streams import QUICK, Streams

CHUNK: Any = SimpleNamespace(length=1, nodes=(1,))
TARGET: Any = SimpleNamespace(number=2, clients=0)


class StreamsTests(SynchronousTestCase):
    def test_follows_the_pace(self) -> None:
        """Quick copies allow more at once, up to a bound.  Slow and failed ones take that back."""
        streams, jobs = Streams(8, RateLimit(), 40), count()

        def round_of(seconds: float | None) -> int:
            copies = []
            while streams.has_free(TARGET):
                copies.append(Copy(next(jobs), 1, 2, CHUNK))
                streams.begin(copies[-1], 0.0)
            for copy in copies:
                streams.end(copy, seconds)
            return len(copies)

        for setback in (QUICK + 1, None):
            counts = [round_of(QUICK) for _ in range(10)]
            self.assertEqual((counts[0], counts[-1], sorted(counts)), (8, 48, counts))
            self.assertEqual([round_of(setback), round_of(setback)], [48, 8])

    def test_clients(self) -> None:
        """A node that serves clients takes part in half as many copies, however quick they are."""
        streams, jobs = Streams(8, RateLimit(), 40), count()
        serving: Any = SimpleNamespace(number=2, clients=1)
        for _ in range(50):
            copies = []
            while streams.has_free(serving):
                copies.append(Copy(next(jobs), 1, 2, CHUNK))
                streams.begin(copies[-1], 0.0)
            for copy in copies:
                streams.end(copy, QUICK)
        self.assertEqual(len(copies), 24)
