"""Retries failed copies with exponential backoff.  Pure, for one leadership."""

from collections.abc import Iterator, Mapping
from heapq import heappop, heappush

from attrs import define, field

from dfs.metaserver.healing.debt import Tally, live_copies
from dfs.metaserver.healing.pending import Copy
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.tables.queries import ChunkCopies, Key

BACK_OFF = (1.0, 60.0)  # seconds: the first delay, doubled by each failure, and the longest


@define
class Retries:
    """Holds the chunks that wait for a retry after a failed copy.  An entry of ``heap`` is valid only while ``times``
    has the same time for its key.  ``refused`` are the chunks of which a node could not restore the replica that it was
    to remove.
    """

    times: dict[Key, float] = field(factory=dict)
    heap: list[tuple[float, Key]] = field(factory=list)
    failures: dict[Key, int] = field(factory=dict)
    refused: set[Key] = field(factory=set)
    chunks: dict[Key, ChunkCopies] = field(factory=dict)  # those of ``times``

    def failed(self, key: Key, now: float, limit: int, copy: Copy) -> None:
        """Schedule the retry of a failed copy.  The failures of at most ``limit`` chunks are remembered."""
        failures = self.failures.get(key, 0)
        if len(self.failures) >= limit:
            self.failures.clear()  # they begin with the shortest delay again
            self.refused.clear()
        if copy.is_restore:
            self.refused.add(key)
        self.failures[key] = min(failures + 1, 16)
        self.chunks[key] = copy.chunk
        self.put(key, now + min(BACK_OFF[0] * 2**failures, BACK_OFF[1]))

    def tally(self, nodes: Mapping[int, NodeView]) -> Tally:
        """Sum up the chunks that wait for a retry."""
        found = Tally()
        for chunk in self.chunks.values():
            found.count(chunk, live_copies(chunk, nodes))
        return found

    def forgive(self, key: Key) -> None:
        """Forget the failures of a chunk that was copied or needs no copy.  Idempotent."""
        self.failures.pop(key, None)
        self.refused.discard(key)

    def holds(self, key: Key, live: int) -> bool:
        """
        Whether a chunk must wait before its next try.  A chunk without a live copy does not, unless a node that was to
        remove its replica has already been asked.
        """
        if live == 0 and key not in self.refused:
            self.times.pop(key, None)
            self.chunks.pop(key, None)
        return key in self.times

    def put(self, key: Key, when: float) -> None:
        self.times[key] = when
        heappush(self.heap, (when, key))

    def due(self, now: float) -> Iterator[Key]:
        """Yield and remove the chunks whose retry is due."""
        while self.heap and self.heap[0][0] <= now:
            when, key = heappop(self.heap)
            if self.times.get(key) == when:
                del self.times[key]
                self.chunks.pop(key, None)
                yield key


BUSY = "every disk that has a copy is busy or away"
STUCK_SECONDS = 5.0
VAIN_SECONDS = 10.0
FAILED_TRIES_PER_COPY = 16  # failed tries that one copy makes up for


@define
class Attempts:
    """
    Limits futile tries to start copies while all possible targets are busy.  In VAIN_SECONDS each chunk is tried once,
    and some more for each copy that begins.  ``vain`` counts tries that began nothing.
    """

    vain: int = 0
    until: float = 0.0
    went_on: float = 0.0

    def is_over(self, now: float, goes_on: bool) -> bool:
        """Whether no copy has begun for STUCK_SECONDS, although nodes are idle and not all chunks are in memory.  The
        chunks that wait for busy or absent nodes then make way for the others.

        :param goes_on: a copy begins, or none is expected.
        """
        if goes_on:
            self.went_on = now
        return now >= self.went_on + STUCK_SECONDS

    def tried(self, now: float, has_begun: bool) -> None:
        """Count a try to begin a copy, successful or not."""
        if now >= self.until:
            self.vain = 0
            self.until = now + VAIN_SECONDS
        self.vain = max(0, self.vain - FAILED_TRIES_PER_COPY) if has_begun else self.vain + 1
