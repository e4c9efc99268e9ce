"""Queries for the work that the leader's long scans (walks) have left: their saved positions, and the files marked for
a check.
"""

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import Check, Stage, Walker, WalkRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.levels import LEVEL_6

ROUTINE_MS = 30 * 86_400_000
"""From one walk to the next if nothing asks for one.  Such a walk is expected to find nothing."""

KEEP_EVERY = 30.0
"""Seconds between two records of a walk's place, and so the work that an election may cost."""

NEVER_WALKED = WalkRecord(stage=Stage.TRACING)
"""Tables of a released format have no marks, so their first walk is due at once."""


def conversions_walk(state: Transaction) -> WalkRecord | None:
    """The saved state of the scan for files to convert.  None while entries below level 6 are replayed, which keep no
    marks.
    """
    return (state.get(schema.WALKS, Walker.CONVERSIONS) or NEVER_WALKED) if state.has_level(LEVEL_6) else None


def read_conversions_walk(store: IKeyValueStore) -> WalkRecord | None:
    return conversions_walk(Transaction.for_reading(store))


def is_traced(state: Transaction) -> bool:
    """Whether the scan since the last change of a redundancy policy has found out which folders show shared bytes."""
    walk = conversions_walk(state)
    return walk is None or walk.stage is not Stage.TRACING


def marked(store: IKeyValueStore, check: Check, after: int, limit: int) -> list[int]:
    """The next ``limit`` ids above ``after`` of the files that are marked for this check."""
    return [file_id for file_id, _ in schema.MARKS.page(store, limit, check, start=(check, after + 1))]


def first_unfinished(store: IKeyValueStore) -> int:
    """The lowest file id that may still be committed.  Every file with a lower id is committed or has ended."""
    head = Transaction.for_reading(store).head
    unfinished: list[int] = [key for each in (schema.UPLOADS, schema.OPEN_RANGES) for key, _ in each.page(store, 1)]
    return min([(head.incarnation << 48 | head.file_counter) + 1, *unfinished])
