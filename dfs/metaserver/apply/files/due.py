"""Keeps the time at which each name is next due for a lifecycle check, so that the leader reads only due names
(doc/adr/walks.md).

Invariant: once a folder's names are scheduled, nothing of a name expires more than one rest before its due time.  A
time that is too early costs only a read.  The time of the present file is known here.  Those of older versions
depend on all versions of the name, so after a change the leader reads these, and reports the result with PostponeNames.
"""

from attrs import evolve

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import PostponeNames, ScheduleNames
from dfs.metaserver.apply.files import quota
from dfs.metaserver.tables import expiry
from dfs.metaserver.tables.records import NEVER, DueRecord, FileRecord
from dfs.metaserver.tables.schema import ALL_COUNTED, CLOCKS, DUE_NAMES, DUE_TIMES, EXPIRY, VERSIONS
from dfs.metaserver.tables.table import MARK
from dfs.metaserver.tables.transaction import MAX_TIME_MS, Transaction
from dfs.protocol.levels import LEVEL_6
from dfs.protocol.messages import ExpiryRule
from dfs.protocol.messages.folders import top_folder

NAMES_PER_ENTRY = 64  # names that one entry schedules.  Each may cost a seek, during which the member serves nothing.


def changed(state: Transaction, name: str, file: FileRecord | None) -> None:
    """Update a name's due time after its file, versions, tags or lock have changed.  ``file`` has the name now."""
    folder = top_folder(name)
    record = state.get(EXPIRY, folder) if folder else None
    if record is None or not state.has_level(LEVEL_6):
        return
    if rules := expiry.rules_for(record.expiry, name):
        due_ms = _file_due_ms(state, rules, file)
        if quota.has_versions(state, folder):
            former = state.get(DUE_TIMES, name)
            due_ms = min(due_ms, state.head.time_ms + expiry.rest_ms(rules), former.due_ms if former else NEVER)
        _put(state, name, due_ms)


def schedule_names(state: Transaction, command: ScheduleNames) -> Changed:
    """Give the next names of a folder their due times by its lifecycle rules.  This also migrates older tables."""
    record = state.get(EXPIRY, command.folder)
    if record is None or record.scheduled == ALL_COUNTED:
        return Changed(0)

    prefix = expiry.common_prefix(record.expiry)
    after = record.scheduled.decode()
    after = after if after.startswith(prefix or "") else ""  # some of the rules have ended meanwhile
    names: list[str] = []
    with_versions: list[str] = []
    if prefix is not None:
        names = state.names(prefix, after, NAMES_PER_ENTRY)
        versions = state.keys(VERSIONS, NAMES_PER_ENTRY, prefix, after=(after, NEVER) if after else ())
        with_versions = [name for name, _ in versions]

    # Both tables are known only up to the lower of their last names.
    end = min(
        (each[-1].encode() for each in (names, with_versions) if len(each) == NAMES_PER_ENTRY), default=ALL_COUNTED
    )
    state.put(EXPIRY, command.folder, evolve(record, scheduled=end))

    has_versions = dict.fromkeys(names, False) | dict.fromkeys(with_versions, True)
    for name in (each for each in has_versions if each.encode() <= end):
        rules = expiry.rules_for(record.expiry, name)
        is_due = bool(rules) and has_versions[name]
        _put(state, name, state.head.time_ms if is_due else _file_due_ms(state, rules, _present(state, name)))
    return Changed(1)


def postpone(state: Transaction, command: PostponeNames) -> Changed:
    """Set the next due times of names that the leader has checked.  A name that is overdue, or has changed meanwhile,
    is checked again after a pause.
    """
    for each in command.names:
        if (former := state.get(DUE_TIMES, each.name)) is None:
            continue
        record = state.get(EXPIRY, top_folder(each.name))
        now_ms = state.head.time_ms
        rules = expiry.rules_for(record.expiry, each.name) if record else []
        rested_ms = now_ms + expiry.rest_ms(rules)
        file_ms = _file_due_ms(state, rules, _present(state, each.name))
        versions_ms = NEVER if each.due_ms is None else max(each.due_ms, rested_ms)
        if former.index > each.index and quota.has_versions(state, top_folder(each.name)):
            versions_ms = rested_ms
        if file_ms <= now_ms:
            file_ms = rested_ms
        _put(state, each.name, min(file_ms, versions_ms) if rules else NEVER)
    return Changed(len(command.names))


def _present(state: Transaction, name: str) -> FileRecord | None:
    return found[1] if (found := state.named_file(name)) else None


def _file_due_ms(state: Transaction, rules: list[ExpiryRule], file: FileRecord | None) -> int:
    """The cluster time at which a file expires by these rules, or NEVER.  Its age is reckoned as in
    dfs.metaserver.tables.clock.file_age_ms.
    """
    if file is None:
        return NEVER
    after_ms = expiry.lifetime_ms(rules, file)
    if not after_ms:
        return NEVER
    if file.aged_from:
        return max(0, file.aged_from // 1000 + after_ms - (file.past.former_age_ms or 0))
    key = state.first(CLOCKS)
    first = state.get(CLOCKS, *key) if key else None
    return max(0, file.created_ms - (first.number if first else 0) + after_ms)


def _put(state: Transaction, name: str, due_ms: int) -> None:
    if (former := state.get(DUE_TIMES, name)) is not None:
        state.put(DUE_NAMES, former.due_ms, name, None)
    if due_ms < MAX_TIME_MS:
        state.put(DUE_NAMES, due_ms, name, MARK)
    state.put(DUE_TIMES, name, DueRecord(due_ms, state.index) if due_ms < MAX_TIME_MS else None)
