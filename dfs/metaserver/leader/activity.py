"""Sums up the healing and rebalancing of one leadership: their rates for the status, and totals for the event log.

An event is a line for each kind, node and reason now and then, not one for each chunk.
"""

from collections.abc import Mapping

from dfs.codec.record import record
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.cluster import events as eventlog
from dfs.metaserver.apply.commands import NoteEvent
from dfs.metaserver.database import Database
from dfs.metaserver.healing.debt import Meter, explained
from dfs.metaserver.healing.pending import Copy
from dfs.metaserver.placement.replication import Need
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.queries import ChunkCopies
from dfs.metaserver.tables.records import Balancing, EventRecord
from dfs.protocol.limits import MAX_PAGE
from dfs.protocol.messages import EventKind
from dfs.protocol.messages.metrics import MAX_ROUTES

MAX_SUMS = 1_000
"""Kinds, nodes and reasons that are summed up apart; more are not recorded until the next round."""

ROUTE_SECONDS = 5.0  # that a copy is shown after its end

REBALANCED = "balance"
REASONS: Mapping[int, str] = {Need.LEAVING: "drained", Need.RACK: "too close to others", Need.BALANCE: REBALANCED}
"""Why a copy was made, in the log of events."""

_OFF = Balancing.OFF.name.lower()


class Activity:
    """
    Sums up the leader's work, for the event log and the status.

    :ivar healing, rebalancing: how fast copies go that chunks lack, and those that only rebalance the nodes.
    """

    def __init__(self) -> None:
        self.healing = Meter()
        self.rebalancing = Meter()
        self._sums: dict[tuple[EventKind, int, str], tuple[int, int]] = {}
        self._routes: dict[tuple[int, int], float] = {}

    def routes(self, now: float) -> list[tuple[int, int]]:
        """The (source, target) pairs of the copies that ended in the last ROUTE_SECONDS."""
        return sorted(route for route, ended in self._routes.items() if now - ended < ROUTE_SECONDS)

    def copied(self, copy: Copy, now: float) -> None:
        """Count a copy that has succeeded."""
        if not copy.is_restore:
            meter = self.rebalancing if copy.urgency == Need.BALANCE else self.healing
            meter.add(copy.chunk.length, now)
            self._routes[copy.source, copy.target] = now
            if len(self._routes) > MAX_ROUTES:
                del self._routes[next(iter(self._routes))]
        kind = EventKind.RESTORED if copy.is_restore else EventKind.COPIED
        self.add(kind, copy.target, copy.chunk.length, REASONS.get(copy.urgency, "lacked copies"))

    def unplaceable(self, chunk: ChunkCopies, reason: str) -> None:
        """Count a chunk for which no server can take a copy."""
        self.add(EventKind.SET_ASIDE, 0, chunk.length, explained(reason, chunk.scheme))

    def add(self, kind: EventKind, node: int, length: int, why: str) -> None:
        """Add a chunk of ``length`` bytes to the totals of an event."""
        key = (kind, node, why)
        if key in self._sums or len(self._sums) < MAX_SUMS:
            count, total = self._sums.get(key, (0, 0))
            self._sums[key] = (count + 1, total + length)

    def take(self) -> list[NoteEvent]:
        """Return the events to record now, and reset their totals."""
        sums = self._sums
        self._sums = {}
        return [NoteEvent(int(kind), node, count, total, why) for (kind, node, why), (count, total) in sums.items()]


@record
class Rebalanced:
    """The chunks and bytes that rebalancing has copied."""

    chunks: int = 0
    bytes: int = 0


async def rebalanced(database: Database) -> Rebalanced:
    """
    The chunks and bytes moved since rebalancing was switched on, under any leader, as far as the event log reaches.
    """
    found = Rebalanced()
    before = 0
    while before != 1:
        before, events = await database.read_stale(_page_before, before)
        for event in reversed(events):
            if event.kind == EventKind.REBALANCE and event.detail.startswith(_OFF):
                return found
            if event.kind == EventKind.COPIED and event.detail == REBALANCED:
                found = Rebalanced(found.chunks + event.count, found.bytes + event.bytes)
    return found


def _page_before(store: IKeyValueStore, before: int) -> tuple[int, list[EventRecord]]:
    """Read the page of events below the number ``before``, or the newest page if that is 0.  Returns the page's first
    number (1 if nothing is before it) and its events.
    """
    bounds = eventlog.events_and_balance(store)
    last = before or bounds.next
    first = max(bounds.first, last - MAX_PAGE)
    pairs = store.scan(schema.EVENTS.key(first), schema.EVENTS.key(last), MAX_PAGE) if first < last else []
    return (1 if first <= bounds.first else first), [schema.EVENTS.codec.decode(value) for _, value in pairs]
