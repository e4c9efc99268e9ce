"""Lifecycle expiration: the rules that delete files and versions by age.  The leader proposes the commands
(dfs.metaserver.background.expiry).
"""

from contextlib import suppress

from attrs import evolve

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import ExpireFiles, ExpireVersions, SetExpiry
from dfs.metaserver.apply.files import names, versions
from dfs.metaserver.apply.files.folders import check_top_folder
from dfs.metaserver.tables import clock, schema
from dfs.metaserver.tables.expiry import covers, is_expired
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import ExpiryRecord, FileRecord, FileState
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, FileNotFound, Locked, PreconditionFailed
from dfs.protocol.levels import LEVEL_6
from dfs.protocol.messages import Done, Expiry
from dfs.protocol.messages.audit import AuditedName, Effect
from dfs.protocol.messages.folders import MAX_FILTER_BYTES

CATCH_UP = 10
"""Where an age counts by the wall clock, it grows at most so many times faster than cluster time passes."""


def set_expiry(state: Transaction, command: SetExpiry) -> Done:
    folder = command.folder
    check_top_folder(folder)
    for rule in command.expiry.rules:
        if not rule.prefix.startswith(folder):
            raise BadRequest(f"a rule for {quoted(rule.prefix)} does not belong to {quoted(folder)}")
        rule.check()
    tags = (tag for rule in command.expiry.rules if rule.filter for tag in rule.filter.tags)
    if sum(len((tag.key + tag.value).encode()) for tag in tags) > MAX_FILTER_BYTES:
        raise BadRequest(f"the tags in the rules of a folder have at most {MAX_FILTER_BYTES} bytes together")
    record = state.get(schema.EXPIRY, folder)
    if command.former not in (None, record.expiry if record else Expiry(())):
        raise PreconditionFailed(f"somebody else changed the rules of {quoted(folder)}", hint="try again")
    scheduled = record.scheduled if record and record.expiry == command.expiry else b""
    record = ExpiryRecord(command.expiry, command.wall_ms, state.head.time_ms, 0, scheduled)
    state.put(schema.EXPIRY, folder, record if command.expiry.rules else None)
    return Done()


def expire(state: Transaction, command: ExpireFiles) -> Changed:
    """Delete expired files.  Each is checked again, since it or the rules may have changed after the leader read
    them."""
    record = state.get(schema.EXPIRY, command.folder)
    if record is None:
        return Changed(0)

    now_ms = min(command.wall_ms, record.wall_ms + CATCH_UP * max(0, state.head.time_ms - record.cluster_ms))
    due_ms = state.head.time_ms + command.rest_ms if command.rules == record.expiry else record.due_ms
    reached_ms = max(now_ms, record.wall_ms)  # a clock that is behind does not hold up later leaders
    record = evolve(record, wall_ms=reached_ms, cluster_ms=state.head.time_ms, due_ms=due_ms)
    state.put(schema.EXPIRY, command.folder, record)
    count = 0
    for file_id in command.files:
        file = state.file(file_id)
        if file and file.state is FileState.LIVE and is_expired(record.expiry, file, _age_ms(state, file, now_ms)):
            state.next_change()
            names.unlink(state, file_id, file)
            state.audited.append(AuditedName(Effect.DELETED, file.name, file_id))
            count += 1
    return Changed(count)


def _age_ms(state: Transaction, file: FileRecord, wall_ms: int) -> int:
    """The age of a file for expiry.  One from before there were stamps gets the lower of its ages by the first recorded
    clock and by the leader's, since either may be ahead.
    """
    if not state.has_level(LEVEL_6):
        return wall_ms - file.created_ms
    if file.aged_from:
        return clock.file_age_ms(file, state.head.time_ms, 0)
    key = state.first(schema.CLOCKS)
    first = state.get(schema.CLOCKS, *key) if key else None
    return min(wall_ms - file.created_ms, clock.file_age_ms(file, state.head.time_ms, first.number if first else 0))


def expire_versions(state: Transaction, command: ExpireVersions) -> Changed:
    """
    Erase the versions that the leader has found too old by these rules.  One stays if it is locked, has become the
    latest, or has lost a tag that its rule asks for.
    """
    record = state.get(schema.EXPIRY, command.folder)
    if record is None or record.expiry != command.rules:
        return Changed(0)

    count = 0
    for each in command.versions:
        state.begin(state.index)
        with suppress(FileNotFound, Locked, BadRequest):
            found = versions.find(state, each.name, each.version_id)
            is_lone = not found.info and len(state.keys(schema.VERSIONS, 2, each.name + "\0")) == 1
            is_covered = each.rule is None or covers(command.rules.rules[each.rule], found)
            if is_covered and found.changed_ms == each.changed_ms and (is_lone or not found.is_latest):
                names.erase(state, each.name, each.version_id)
                state.audited.append(AuditedName(Effect.ERASED, each.name))
                count += 1
    return Changed(count)
