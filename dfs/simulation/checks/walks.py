"""Whatever a walk over everything would find is noted in the tables, so that the leader needs none."""

from __future__ import annotations

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import conversions, expiry, queries, schema, walks
from dfs.metaserver.tables.records import Check, Stage
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.messages.folders import top_folder
from dfs.simulation.checks.history import rows


def walks_problem(store: IKeyValueStore) -> str:
    """What is wrong, or "".  It holds after every log entry."""
    head = Transaction.for_reading(store).head
    marks = rows(store, schema.MARKS)
    times = rows(store, schema.DUE_TIMES)
    if head.marked_bytes != sum(mark.size for mark in marks.values()):
        return f"the marked files do not have {head.marked_bytes} bytes"
    if set(rows(store, schema.DUE_NAMES)) != {(row.due_ms, name) for (name,), row in times.items()}:
        return "the two tables of due times differ"
    return _unmarked(store) or _unscheduled(store)


def _unmarked(store: IKeyValueStore) -> str:
    """Bytes that follow several folders are left out.  They may be safer than needed until the next walk."""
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
    now_ms = Transaction.for_reading(store).head.time_ms
    for name in {key[0] for table in (schema.NAMES, schema.VERSIONS) for key in rows(store, table)}:
        record = schema.EXPIRY.get(store, top_folder(name))
        if record is None or record.scheduled != schema.ALL_COUNTED:
            continue
        rules = expiry.rules_for(record.expiry, name)
        look = expiry.VersionScan(name)
        while not look.is_over:
            look.read(store, rules, now_ms)
        times = [] if look.due_ms is None else [look.due_ms]
        file = schema.FILES.get(store, queries.named(store, name) or 0)
        if file is not None and file.aged_from and not expiry.is_marker(file):
            own = [rule for rule in rules if rule.matches(file.size, file.properties)]
            stored_ms = file.aged_from // 1000 - (file.past.former_age_ms or 0)
            times += [stored_ms + rule.after_ms for rule in own if rule.after_ms]
        due = schema.DUE_TIMES.get(store, name)
        if times and (due is None or due.due_ms > max(min(times), now_ms) + expiry.rest_ms(rules)):
            return f"{name!r} expires at {min(times)}, and is due at {due}"
    return ""
