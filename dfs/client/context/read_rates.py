"""Tracks how fast each chunk server has lately delivered bytes to this client, whatever the cause: link, disk or
load."""

from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from dfs.protocol.limits import MAX_CHUNK_SERVERS

RATE_TTL = 60.0  # seconds after which a slow server is tried again
SLOW_RATIO = 8


class ReadRates:
    """
    The recent read rates of chunk servers, by name.  Pure.

    :ivar reads: the number of reads in progress, by server.
    """

    def __init__(self) -> None:
        self.reads: Counter[str] = Counter()
        self._rates: dict[str, tuple[float, float]] = {}  # bytes/s of one stream, and when

    @contextmanager
    def reading(self, node: str) -> Iterator[None]:
        self.reads[node] += 1
        try:
            yield
        finally:
            self.reads[node] -= 1
            if not self.reads[node]:
                del self.reads[node]

    def note(self, node: str, rate: float, now: float) -> None:
        if len(self._rates) > MAX_CHUNK_SERVERS:
            self._rates.clear()
        self._rates[node] = (rate, now)

    def get(self, node: str, now: float) -> float | None:
        """A server's read rate, or None if there is no recent measurement."""
        found = self._rates.get(node)
        return found[0] if found is not None and now - found[1] < RATE_TTL else None

    def slow(self, nodes: Iterable[str], now: float) -> set[str]:
        """The servers among ``nodes`` that are far slower than the fastest of them."""
        known = {node: last[0] for node in nodes if (last := self._rates.get(node)) and now - last[1] < RATE_TTL}
        best = max(known.values(), default=0.0)
        return {node for node, rate in known.items() if best > SLOW_RATIO * rate}
