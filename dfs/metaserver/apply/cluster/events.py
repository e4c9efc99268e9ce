"""The replicated, bounded event log: what happened to nodes, and what repair and rebalancing did."""

from attrs import evolve

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import NoteEvent, filled
from dfs.metaserver.tables import clock, schema
from dfs.metaserver.tables.records import EventRecord, EventsAndBalance
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.limits import MAX_MESSAGE_TEXT
from dfs.protocol.messages import Event, EventKind, EventPage

MAX_KEPT = 10_000


def note(
    state: Transaction, kind: EventKind | int, node: int = 0, detail: str = "", count: int = 0, length: int = 0
) -> None:
    """Append an event, and drop the oldest beyond MAX_KEPT.  A long detail is truncated, because a record that cannot
    be encoded would stop every member for ever.
    """
    detail = detail.encode()[:MAX_MESSAGE_TEXT].decode(errors="ignore")
    record = state.node(node) if node else None
    name = record.name if record is not None else ""
    stored = state.events_and_balance()
    event = EventRecord(state.index, state.head.time_ms, int(kind), name, count, length, detail)
    state.put(schema.EVENTS, stored.next, event)
    first = stored.first
    if stored.next - first >= MAX_KEPT:
        state.put(schema.EVENTS, first, None)
        first += 1
    state.put(schema.EVENTS_AND_BALANCE, evolve(stored, first=first, next=stored.next + 1))


def note_event(state: Transaction, command: NoteEvent) -> Changed:
    """Append an event in which the leader sums up its work."""
    note(state, command.kind, command.node, command.detail, command.count, command.bytes)
    return Changed(1)


def events_and_balance(store: IKeyValueStore) -> EventsAndBalance:
    """The EventsAndBalance record, or its default if none is stored."""
    return schema.EVENTS_AND_BALANCE.get(store) or EventsAndBalance()


def page(store: IKeyValueStore, after: int, limit: int) -> EventPage:
    """A page of the events with a sequence above ``after``, oldest first.  With ``after`` 0, the newest ``limit``
    events.
    """
    kept = events_and_balance(store)
    first = max(kept.first, after + 1 if after else kept.next - limit)
    rows = schema.EVENTS.page(store, max(0, limit), start=(first,))
    clocks = clock.read(store) if rows else ()
    return EventPage(tuple(_event(sequence, record, clocks) for sequence, record in rows), kept.first)


def _event(sequence: int, record: EventRecord, clocks: clock.Clocks) -> Event:
    # A leader records its clock before it does anything else, possibly in the same millisecond.
    last_stamp = record.at_ms * 1000 + 999
    wall_ms = clock.wall_time(clocks, last_stamp)
    return filled(Event, record, sequence=sequence, kind=EventKind(record.kind), wall_ms=wall_ms)
