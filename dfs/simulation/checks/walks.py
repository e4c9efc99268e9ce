"""Checks that the tables note all pending conversions and expiries, so that the leader needs no scan of all files to
find them.
"""

from collections.abc import Sequence

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import conversions, expiry, queries, schema, walks
from dfs.metaserver.tables.records import Check, Stage
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages.folders import ExpiryRule, top_folder
from dfs.simulation.checks.history import rows


def walks_problem(store: IKeyValueStore) -> str:
    """Return the first conversion or expiry that the tables do not note correctly, or "".  There must be none after any
    log entry.
    """
    head = Transaction.for_reading(store).head
    marks = rows(store, schema.MARKS)
    times = rows(store, schema.DUE_TIMES)
    if head.marked_bytes != sum(mark.size for mark in marks.values()):
        return f"the marked files do not have {head.marked_bytes} bytes"
    if set(rows(store, schema.DUE_NAMES)) != {(row.due_ms, name) for (name,), row in times.items()}:
        return "the two tables of due times differ"
    return _unmarked(store) or _unscheduled(store)


def _unmarked(store: IKeyValueStore) -> str:
    """Describe a file that differs from its redundancy policy and is not marked for conversion, or return "".  Bytes
    that follow several folders are left out: they may be safer than needed until the next walk.
    """
    walk = walks.read_conversions_walk(store)
    at: tuple[int, int] | None = (0, 0) if walk is not None and walk.stage is Stage.RESTING else None
    while at is not None:
        found = conversions.walk(store, at, False)
        for file_id in {due.key[0] for due in found.due} | {each[0] for each in found.recounted}:
            if not schema.MARKS.get(store, Check.SCHEME, file_id) and not schema.FOLLOWED.get(store, file_id):
                return f"file {file_id} differs from its policy, and is not marked"
        at = found.next
    return ""


def _unscheduled(store: IKeyValueStore) -> str:
    """Describe a name that expires, but has no due time or too late a one; "" if there is none."""
    now_ms = Transaction.for_reading(store).head.time_ms
    for name in {key[0] for table in (schema.NAMES, schema.VERSIONS) for key in rows(store, table)}:
        record = schema.EXPIRY.get(store, top_folder(name))
        if record is None or record.scheduled != schema.ALL_COUNTED:
            continue

        rules = expiry.rules_for(record.expiry, name)
        times = _expiry_times(store, name, rules, now_ms)
        if not times:
            continue

        due = schema.DUE_TIMES.get(store, name)
        if due is None or due.due_ms > max(min(times), now_ms) + expiry.rest_ms(rules):
            return f"{name!r} expires at {min(times)}, and is due at {due}"
    return ""


def _expiry_times(store: IKeyValueStore, name: str, rules: Sequence[ExpiryRule], now_ms: int) -> list[int]:
    """Return the times, in milliseconds, at which the rules expire an older version of this name or its file."""
    scan = expiry.VersionScan(name)
    while not scan.is_over:
        scan.read(store, rules, now_ms)
    times = [] if scan.due_ms is None else [scan.due_ms]

    file = schema.FILES.get(store, queries.named(store, name) or 0)
    if file is not None and file.aged_from and not expiry.is_marker(file):
        matching = [rule for rule in rules if rule.matches(file.size, file.properties)]
        stored_ms = file.aged_from // 1000 - (file.past.former_age_ms or 0)
        times += [stored_ms + rule.after_ms for rule in matching if rule.after_ms]
    return times
