"""Reads the audit log of changes from the tables.  It is a queue whose keys are byte positions (doc/adr/audit.md)."""

from dfs.codec.compile import Codec
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages.audit import (
    MAX_AUDITED_CHANGES,
    MAX_AUDITED_MEMBERS,
    AuditedChange,
    AuditedChangePage,
    GapCause,
    PlacedChange,
)

CODEC = Codec(AuditedChange, version=1)

PAGE_LENGTH = 256 << 10
"""A page has the changes that begin within so many bytes.  With the longest change behind them it fits a message."""


def open_gap(state: Transaction) -> GapCause:
    """Why audit lines may be missing after the last stored one, or GapCause.NONE.  Before the first line some are,
    unless the cluster is unused.
    """
    head = state.head
    if head.audit_end:
        return head.audit_gap
    if state.has(schema.REBUILD):
        return GapCause.RECOVERY

    had_files = head.files or head.waiting or head.highest_floor or state.first(schema.FORMER)
    was_used = had_files or state.first(schema.USERS)
    return GapCause.NOT_RECORDED if was_used else GapCause.NONE


def list_changes(store: IKeyValueStore, position: int) -> AuditedChangePage:
    """A page of audited changes from a position on, or from the oldest one that is left."""
    head = schema.HEAD.get(store)
    if head is None:
        return AuditedChangePage((), 0, 0, 0, GapCause.NONE)

    first = min(max(position, head.audit_start), head.audit_end)
    rows = store.scan(schema.AUDIT.key(first), schema.AUDIT.key(first + PAGE_LENGTH), MAX_AUDITED_CHANGES)
    changes = tuple(PlacedChange(schema.AUDIT.parse(key)[0], CODEC.decode(value)) for key, value in rows)
    following = changes[-1].position + len(rows[-1][1]) if rows else first
    gap = open_gap(Transaction.for_reading(store))
    members = () if changes else _all_members(store)
    return AuditedChangePage(changes, following, head.audit_start, head.audit_end, gap, members)


def _all_members(store: IKeyValueStore) -> tuple[str, ...]:
    """The names of the present and former metadata members.  The other rows of MEMBERS have names that begin with a
    slash.
    """
    return tuple(name for name, _ in schema.MEMBERS.page(store, MAX_AUDITED_MEMBERS) if not name.startswith("/"))


def name_of_id(store: IKeyValueStore, file_id: int) -> str:
    """The name of an upload or a file, or "" if there is none with this id."""
    found = schema.UPLOADS.get(store, file_id) or schema.FILES.get(store, file_id)
    return found.name if found else ""
