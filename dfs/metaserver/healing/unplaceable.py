"""Tracks the chunks that cannot get a copy now, because every copy is lost or no node can take another one.

They delay nothing: they take no place in the backlog, and no scan ends because of them.  There may be millions,
so only some are *held*, by name.  The others are counted, each by one of the scans that find it, its *home*
(dfs.metaserver.healing.scans).

They are examined again in rounds: the held ones a page at a time, the others by scans that begin again.  A round
begins when something changed that may help, otherwise after ROUND_SECONDS; and as a round takes time in proportion to
what is here, so does the pause before the next one.  Only a node that returns helps a lost chunk: for lost chunks alone
no other scans are made.  Pure, for one leadership.
"""

from collections import OrderedDict
from collections.abc import Container, Iterator
from itertools import islice

from attrs import define, field

from dfs.codec.record import record
from dfs.metaserver.healing.debt import OBSTACLES, Tally, explained
from dfs.metaserver.tables.queries import ChunkCopies, Key
from dfs.protocol.messages import RepairObstacle

ROUND_SECONDS = 60.0  # until the next round where nothing happened
REST_FACTOR = 10.0  # times as long as the last round took, at least, until such a round
WOKEN_REST_FACTOR = 3.0  # the same, until one that begins because something changed
MAX_REPORTED = 100_000  # chunks that are remembered as reported


@record
class Held:
    """An unplaceable chunk that is kept in memory, with its reason and the round in which it was last examined."""

    chunk: ChunkCopies
    live: int
    reason: str
    round: int


@define
class Sum:
    """The totals of the unplaceable chunks that one scan has counted but that are not kept in memory.  ``is_due``: the
    next round scans for them even if no node has returned.
    """

    tally: Tally = field(factory=Tally)
    chunks: int = 0
    is_due: bool = False


class Unplaceable:
    """
    The chunks that need a copy which no node can take.

    :param limit: chunks that are held.
    :ivar held: in the order in which they are examined.
    :ivar tally: their sums.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self.held: OrderedDict[Key, Held] = OrderedDict()
        self.tally = Tally()
        self._sums: dict[int, Sum] = {}
        self._counting: dict[int, Sum] = {}  # of scans that have not ended yet
        self._reported: set[Key] = set()
        self._round = 0
        self._scanning: list[int] = []  # of the present round
        self._began: float | None = None
        self._ended = self._took = 0.0
        self._may_help = self._has_returned = False

    def __len__(self) -> int:
        """The number of unplaceable chunks.  Those not held in memory are counted once their scan has ended."""
        return len(self.held) + sum(each.chunks for each in self._sums.values())

    # ---- who comes and goes

    def put(
        self, key: Key, chunk: ChunkCopies, live: int, reason: str, home: int, met_by: int | None, now: float
    ) -> None:
        """Add an unplaceable chunk.  Beyond the limit it is only counted.

        :param met_by: the scan that found it just now: only its home counts it.  None: the chunk itself was asked for,
            and may be counted already: the next round corrects the sum.
        """
        if self._began is None and not self.held and not len(self):
            self._ended = now
            self._took = 0.0
            self._may_help = False
        if len(self.held) < self._limit:
            self.held[key] = Held(chunk, live, reason, self._round)
            self.tally.count(chunk, live)
        else:
            self._count(chunk, live, home, met_by)

    def is_news(self, key: Key) -> bool:
        """Whether to report a chunk.  Each is reported once until it has healed, up to MAX_REPORTED chunks."""
        if len(self._reported) >= MAX_REPORTED and len(self) < MAX_REPORTED // 2:
            self._reported.clear()  # most of them are not here any more
        is_new = key not in self._reported and len(self._reported) < MAX_REPORTED
        if is_new:
            self._reported.add(key)
        return is_new

    def _count(self, chunk: ChunkCopies, live: int, home: int, met_by: int | None) -> None:
        into = self._counting.get(home)
        if into is None:
            into = self._sums.setdefault(home, Sum())
        into.is_due |= live > 0 or met_by is None
        if met_by in (home, None):
            into.tally.count(chunk, live)
            into.chunks += 1

    def drop(self, key: Key) -> bool:
        """Remove a chunk.  Returns whether it was held."""
        held = self.held.pop(key, None)
        if held is not None:
            self.tally.count(held.chunk, held.live, -1)
        return held is not None

    def forgive(self, key: Key) -> None:
        """Forget that a chunk was reported, because it needs no repair any more.  Idempotent."""
        self._reported.discard(key)

    # ---- scans

    def scan_began(self, scan: int) -> None:
        """Start a new count for a scan.  The previous count is used until the scan ends."""
        fresh = self._counting[scan] = Sum()
        self._sums.setdefault(scan, fresh)

    def scan_ended(self, scan: int) -> None:
        """Replace the previous count of a scan with the one that has just finished."""
        found = self._counting.pop(scan, None)
        if found is not None:
            self._sums[scan] = found
            if not (found.chunks or found.is_due):
                del self._sums[scan]

    def node_back(self, scan: int) -> bool:
        """Drop the count of a node's scan, because the node is alive again or removed.  Returns whether counted chunks
        existed that the node may help.
        """
        self._counting.pop(scan, None)
        had = any(each.chunks or each.is_due for each in self._sums.values())
        self._sums.pop(scan, None)
        return had

    # ---- rounds

    def wake(self, has_returned: bool) -> None:
        """Bring the next round forward, because a node has gained free space or (``has_returned``) is back with its
        replicas.
        """
        self._may_help = True
        self._has_returned |= has_returned

    def recount(self) -> None:
        """Make the next round count the lost chunks again.  Files may have been deleted since, and the sweep counts
        some twice.
        """
        self._has_returned = True

    def begin(self, now: float, scans: Container[int]) -> list[int]:
        """
        Begin a round if one is due.  Returns the scans that it needs.

        :param scans: those that have not ended yet.
        """
        if self._began is not None:
            is_examining = bool(self.held) and next(iter(self.held.values())).round < self._round
            if is_examining or any(scan in scans for scan in self._scanning):
                return []
            self._ended = now
            self._took = now - self._began
            self._began = None

        due = self._ended + WOKEN_REST_FACTOR * self._took if self._may_help else self.next()
        if now < due or not (self.held or self._sums):
            return []

        self._scanning = [scan for scan, each in self._sums.items() if each.is_due or self._has_returned]
        self._may_help = self._has_returned = False
        self._began = now
        self._round += 1
        return self._scanning

    def next(self) -> float:
        """When the next round begins if nothing changes, in monotonic seconds."""
        return self._ended + max(ROUND_SECONDS, REST_FACTOR * self._took)

    def due(self, limit: int) -> list[Key]:
        """Up to ``limit`` held chunks that this round has not retried.  Each is returned once a round."""
        found = list(islice(self._behind(), limit))
        for key in found:
            held = self.held[key]
            self.held[key] = Held(held.chunk, held.live, held.reason, self._round)
            self.held.move_to_end(key)
        return found

    def _behind(self) -> Iterator[Key]:
        for key, held in self.held.items():
            if held.round == self._round:
                return
            yield key

    # ---- for status

    def tallies(self) -> list[Tally]:
        """The sums of all unplaceable chunks, in memory or only counted."""
        return [self.tally, *(each.tally for each in self._sums.values())]

    def summary(self) -> tuple[int, int, str, RepairObstacle]:
        """The number of unplaceable chunks, their bytes, and the reason of the first one, as text and as an enum."""
        size = sum(tally.bytes for tally in self.tallies())
        first = next(iter(self.held.values()), None)
        if first is None:
            return len(self), size, "", RepairObstacle.OTHER
        obstacle = OBSTACLES.get(first.reason, RepairObstacle.OTHER)
        return len(self), size, explained(first.reason, first.chunk.scheme), obstacle
