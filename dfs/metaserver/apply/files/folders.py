"""The rules of removing a folder, of deleting its files and versions by age, and of its versioning and locking."""

from __future__ import annotations

from contextlib import suppress

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import ExpireFiles, ExpireVersions, SetExpiry
from dfs.metaserver.apply.files import names, quota, settings, versions
from dfs.metaserver.apply.files.uploads import named_file
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.folders import expiry_time, is_expired
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import ExpiryRecord, FileState
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import BadRequest, FileNotFound, FolderNotEmpty, Locked, PreconditionFailed
from dfs.protocol.messages import Done, Expiry, RemoveFolder
from dfs.protocol.messages.folders import Versioning
from dfs.protocol.messages.history import SetLocking, SetVersioning
from dfs.protocol.values import LockMode, check_name


def check_folder(folder: str) -> None:
    check_name(folder)
    if not folder.endswith("/"):
        raise BadRequest(f"the name of a folder ends in /, and {quoted(folder)} does not")


def check_top_folder(folder: str) -> None:
    check_folder(folder)
    quota.check_top(folder)


def has_content(state: Transaction, folder: str) -> bool:
    """Whether it holds more than its marker.  A file that has the marker's name and holds bytes counts as content."""
    return any(name != folder or named_file(state, name)[1].size for name in state.names(folder, "", 2))


def remove(state: Transaction, command: RemoveFolder) -> Done:
    folder = command.folder
    check_folder(folder)
    if quota.has_versions(state, folder):
        hint = "`dfs versions FOLDER` lists them, and `dfs expire --versions-after` erases them"
        raise FolderNotEmpty(f"{quoted(folder)} still has versions", hint=hint)
    if not state.names(folder, "", 1):
        if settings.end_if_empty(state, folder):
            return Done()
        raise FileNotFound(f"there is no folder named {quoted(folder)}")
    if has_content(state, folder):
        raise FolderNotEmpty(f"{quoted(folder)} is not empty", hint="`dfs rm --recursive` deletes it with its files")
    names.unlink(state, *named_file(state, folder))
    return Done()


# ---- expiry


def set_expiry(state: Transaction, command: SetExpiry) -> Done:
    folder = command.folder
    check_top_folder(folder)
    for rule in command.expiry.rules:
        if not rule.prefix.startswith(folder):
            raise BadRequest(f"a rule for {quoted(rule.prefix)} does not belong to {quoted(folder)}")
    record = state.get(schema.EXPIRY, folder)
    if command.former not in (None, record.expiry if record else Expiry(())):
        raise PreconditionFailed(f"somebody else changed the rules of {quoted(folder)}", hint="try again")
    record = ExpiryRecord(command.expiry, command.wall_ms, state.head.time_ms, due_ms=0)
    state.put(schema.EXPIRY, folder, record if command.expiry.rules else None)
    return Done()


def expire(state: Transaction, command: ExpireFiles) -> Changed:
    """Each file is judged again, since it or the rules may have changed after the leader looked."""
    record = state.get(schema.EXPIRY, command.folder)
    if record is None:
        return Changed(0)
    now_ms = expiry_time(record, command.wall_ms, state.head.time_ms)
    due_ms = state.head.time_ms + command.rest_ms if command.rules == record.expiry else record.due_ms
    reached_ms = max(now_ms, record.wall_ms)  # a clock that is behind does not hold up later leaders
    state.put(schema.EXPIRY, command.folder, ExpiryRecord(record.expiry, reached_ms, state.head.time_ms, due_ms))
    count = 0
    for file_id in command.files:
        file = state.file(file_id)
        if file is not None and file.state is FileState.LIVE and is_expired(record.expiry, file, now_ms):
            state.next_change()
            names.unlink(state, file_id, file)
            count += 1
    return Changed(count)


def expire_versions(state: Transaction, command: ExpireVersions) -> Changed:
    """The leader has found them too old by these rules.  One that is locked, or has become the latest, stays."""
    record, count = state.get(schema.EXPIRY, command.folder), 0
    for each in command.versions if record is not None and record.expiry == command.rules else ():
        state.begin(state.index)
        with suppress(FileNotFound, Locked, BadRequest):
            found = versions.find(state, each.name, each.version_id)
            is_lone = not found.info and len(state.keys(schema.VERSIONS, 2, each.name + "\0")) == 1
            if found.changed_ms == each.changed_ms and (is_lone or not found.is_latest):
                names.erase(state, each.name, each.version_id)
                count += 1
    return Changed(count)


def set_versioning(state: Transaction, command: SetVersioning) -> Done:
    check_top_folder(command.folder)
    if not command.versioning:
        raise BadRequest("versioning can be suspended, but not turned off")
    if command.versioning is Versioning.SUSPENDED and state.folder(command.folder).settings.locking is not None:
        raise Locked(f"{quoted(command.folder)} allows locks, so its versioning cannot be suspended")
    settings.change(state, command.folder, versioning=command.versioning)
    return Done()


def set_locking(state: Transaction, command: SetLocking) -> Done:
    folder, locking = command.folder, command.locking
    check_top_folder(folder)
    if bool(locking.mode) != bool(locking.default_ms):
        raise BadRequest("a default lock needs both a mode and a duration")
    if locking.mode is LockMode.COMPLIANCE and locking.default_ms > locking.longest_ms:
        longest = f"{locking.longest_ms / 86_400_000:.10g} days"
        raise BadRequest(f"a lock in compliance mode lasts at most {longest} here; see `dfs lock enable --longest`")
    if state.folder(folder).settings.versioning is not Versioning.ENABLED:
        raise PreconditionFailed(f"locks need versions, and {quoted(folder)} has none", hint="enable versioning first")
    settings.change(state, folder, locking=locking)
    return Done()
