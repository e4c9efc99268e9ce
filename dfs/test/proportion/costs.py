"""Counts what an operation costs, and says whether that has outgrown its request and its answer."""

import enum
import gc
import tracemalloc

from attrs import asdict, define, frozen

from dfs.kv.memory import MemoryStore
from dfs.protocol.connection import buffers
from dfs.protocol.connection.connection import Connection

FACTOR = 10
"""By which a shape grows."""

SAME = 1.3
TENFOLD = 13
"""By how much a count may grow if it should stay, and if it should grow with the shape.  A cost that grows with the
square of the shape gives 100."""


@define
class Cost:
    """The ``rows`` that the metadata server read, the ``requests`` to all servers, and the peak ``memory`` in bytes."""

    rows: int = 0
    requests: int = 0
    memory: int = 0


SLACK = Cost(rows=40, requests=6, memory=256 << 10)
"""What the servers' own jobs, a cache or the end of a page may add."""


@frozen
class Factors:
    """By how much each count may grow with the shape."""

    rows: float
    requests: float
    memory: float


class Growth(enum.Enum):
    """How the request and the answer of an operation grow with the shape."""

    NONE = Factors(SAME, SAME, SAME)
    ONE_PAGE = Factors(TENFOLD, SAME, TENFOLD)  # the answer grows, and still fits a page
    LINEAR = Factors(TENFOLD, TENFOLD, TENFOLD)


def excesses(small, large, growth):
    """A sentence for each count that has grown more than it may."""
    factors, slack, after = asdict(growth.value), asdict(SLACK), asdict(large)
    return [
        f"{name} grew from {before} to {after[name]}"
        for name, before in asdict(small).items()
        if after[name] > factors[name] * before + slack[name]
    ]


class Meter:
    """Counts the rows and requests of all servers and clients in this process, until the test ends."""

    def __init__(self, test):
        self._cost = Cost()
        get, scan = MemoryStore.get, MemoryStore.scan

        def counted_get(store, key):
            self._cost.rows += 1
            return get(store, key)

        def counted_scan(store, *arguments, **options):
            pairs = scan(store, *arguments, **options)
            self._cost.rows += max(1, len(pairs))
            return pairs

        # A pooled buffer would count as a whole MiB, however little of it an answer fills.
        test.patch(buffers, "MAX_UNPOOLED_LENGTH", buffers.BUFFER_LENGTH)
        test.patch(MemoryStore, "get", counted_get)
        test.patch(MemoryStore, "scan", counted_scan)
        for name in "call", "open_get", "open_put":
            test.patch(Connection, name, self._counted_request(getattr(Connection, name)))

    def _counted_request(self, send):
        def counted(*arguments, **options):
            self._cost.requests += 1
            return send(*arguments, **options)

        return counted

    def measure(self, work, with_memory):
        """Run ``work`` and return its cost."""
        cost = self._cost = Cost()
        if with_memory:
            gc.collect(1)
            tracemalloc.start()
        try:
            work()
            cost.memory = tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()
            self._cost = Cost()
        return cost
