"""The rules for the settings of a top folder (a bucket).  They move with a rename of the folder, and end when it is
removed.

A folder is removed when its marker and all its names are gone, in any order and by any command.  A folder that never
had a marker may be empty for a while, as a spool is, so only RemoveFolder or a rename ends its settings.  Its window,
schedules and snapshots stay in any case: only an admin ends them.

Older S3 versions outlast a removal, and so does what governs them: versioning, the default lock, the quota, the
redundancy and the expiry of versions.  These end with the last version, unless the folder was made again: by a new file
or a new setting.

Settings that have ended are kept for an undo, for as long as anything can hold the folder's files.  The rules of bucket
notifications only end: neither a rename nor an undo needs the right to set them.
"""

from typing import Any

from attrs import evolve, fields

from dfs.metaserver.apply import walks
from dfs.metaserver.apply.files import past, quota, subscriptions
from dfs.metaserver.tables.folders import folder_properties
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import NEVER, RemovalRecord
from dfs.metaserver.tables.schema import EXPIRY, NAMED_POLICIES, NAMES, REMOVALS, USERS
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import FileNotFound, PreconditionFailed
from dfs.protocol.levels import LEVEL_5, LEVEL_6, LEVEL_11
from dfs.protocol.messages import Done, SetExempt
from dfs.protocol.messages.folders import (
    MAX_REMOVALS,
    Expiry,
    FolderSettings,
    HistorySettings,
    RestoreSettings,
    SetFolderProperties,
    SetQuota,
    Versioning,
    top_folder,
)
from dfs.protocol.messages.public import Public, PublicPolicy, folder_of
from dfs.protocol.messages.users import MAX_USERS
from dfs.protocol.patterns import Pattern
from dfs.protocol.values import MAX_NAME, check_name, check_properties


def change(state: Transaction, folder: str, **changes: Any) -> None:
    """Set some fields of the folder's FolderSettings.  Raises BadRequest unless it is a top folder, or ""."""
    quota.check_top(folder)
    check_name(folder or "/")
    record = state.folder(folder)
    new = evolve(record.settings, **changes)
    is_removed = record.is_removed and evolve(new, history=record.settings.history) == record.settings
    if folder and record.default_stamp and not new.history.inherits_schedules:
        record = evolve(record, default_stamp=0, schedule_ms=0)
    state.put_folder(folder, evolve(record, settings=new, is_removed=is_removed))
    if new.policy != record.settings.policy:
        walks.policy_changed(state, folder)


def set_quota(state: Transaction, command: SetQuota) -> Done:
    """Set or remove the quota of a top folder.  A quota below the usage deletes nothing; it only refuses more."""
    folder = command.folder
    quota.check_top(folder)
    quota.put_usage(state, folder, evolve(quota.usage(state, folder), quota=command.quota))
    if command.quota is not None:
        _make_again(state, folder)
    return Done()


def set_exempt(state: Transaction, command: SetExempt) -> Done:
    if command.on and command.folder and state.first(NAMES, command.folder) is None:
        raise FileNotFound(f"there is no bucket named {quoted(command.folder)}", hint="`dfs ls` lists them")
    change(state, command.folder, is_exempt=command.on)
    return Done()


def _make_again(state: Transaction, folder: str) -> None:
    if (record := state.folder(folder)).is_removed:
        state.put_folder(folder, evolve(record, is_removed=False))


def set_properties(state: Transaction, command: SetFolderProperties) -> Done:
    check_properties(command.properties)
    if state.first(NAMES, command.folder) is None:
        raise FileNotFound(f"there is no folder named {quoted(command.folder)}")
    marker = state.named_file(command.folder)
    if command.former != folder_properties(state.folder(command.folder), marker and marker[1]):
        raise PreconditionFailed(f"somebody else changed the properties of {quoted(command.folder)}", hint="try again")
    change(state, command.folder, properties=command.properties)
    return Done()


def copy(state: Transaction, folder: str, target: str) -> bool:
    """Copy a folder's settings to the empty folder that it is being renamed to, except those that the target has
    already.

    Returns whether a quota is among them.
    """
    if folder != top_folder(folder) or target != top_folder(target) or not state.has_level(LEVEL_5):
        return False
    given = _settings_of(state, folder)
    if quota.has_versions(state, target) and _for_versions(_moved(given, target)) != _rules(state, target):
        given = evolve(given, expiry=None)  # its rules would erase the versions of a removed folder
    return _give(state, given, target)


def _rules(state: Transaction, folder: str) -> Expiry:
    record = state.get(EXPIRY, folder)
    return record.expiry if record else Expiry(())


def _moved(given: RemovalRecord, target: str) -> Expiry:
    """A folder's expiry rules, with their prefixes moved to ``target``."""
    former = given.expiry.expiry.rules if given.expiry else ()
    rules = [evolve(rule, prefix=target + rule.prefix.removeprefix(given.folder)) for rule in former]
    return Expiry(tuple(rule for rule in rules if len(rule.prefix.encode()) <= MAX_NAME))


def _for_versions(expiry: Expiry) -> Expiry:
    """The lifecycle rules reduced to their actions on older versions and delete markers."""
    rules = [evolve(rule, after_ms=0, uploads_after_ms=0) for rule in expiry.rules]
    return Expiry(tuple(rule for rule in rules if rule.has_action))


def _settings_of(state: Transaction, folder: str) -> RemovalRecord:
    limit = quota.usage(state, folder).quota
    return RemovalRecord(folder, state.folder(folder).settings, limit, state.get(EXPIRY, folder))


def _give(state: Transaction, given: RemovalRecord, target: str) -> bool:
    """Give the target folder those of these settings that it does not have yet.  Returns whether a quota is among
    them."""
    ours = evolve(given.settings, history=_sparing_history(state, given.settings.history, target))
    theirs = state.folder(target).settings
    unset = FolderSettings()
    names = [each.name for each in fields(FolderSettings) if getattr(theirs, each.name) == getattr(unset, each.name)]
    # Neither a rename nor an undo needs the right to manage, so they make nothing public.
    change(state, target, **{name: getattr(ours, name) for name in names if name != "public"})
    if state.has_level(LEVEL_11):
        change(state, target, public=_protected(theirs.public, ours.public))
    _make_again(state, target)
    if ours.locking is not None:
        change(state, target, versioning=Versioning.ENABLED)
    if ours.history.feed and not theirs.history.feed:
        state.put_folder(target, evolve(state.folder(target), feed_from=state.stamp()))

    if (record := given.expiry) is not None:
        rules = _moved(given, target)
        is_remnant = state.has_level(LEVEL_6) and _rules(state, target) == _for_versions(rules)
        if is_remnant or not state.has(EXPIRY, target):
            state.put(EXPIRY, target, evolve(record, expiry=rules, scheduled=b""))

    usage = quota.usage(state, target)
    if given.quota is None or usage.quota is not None:
        return False
    quota.put_usage(state, target, evolve(usage, quota=given.quota))
    return True


def _protected(own: Public, given: Public) -> Public:
    """A bucket's public access with the given block and denials, unless it has a block or a policy of its own."""
    policy = given.policy.only_denials() if own.policy == PublicPolicy() else own.policy
    return Public(policy, own.acl, own.block or given.block)


def _sparing_history(state: Transaction, given: HistorySettings, target: str) -> HistorySettings:
    """The part of these history settings that erases nothing of the target's past.

    The target may be a deleted bucket whose files the default keeps.  A rename needs no admin, so it must not shorten
    that window, nor replace those schedules.
    """
    inherited = state.default_history(target)
    if given.window_ms < inherited.window_ms and quota.usage(state, target).past is not None:
        given = evolve(given, window_ms=0, is_window_off=False)
    if inherited.schedules and state.folder(target).snapshots:
        given = evolve(given, schedules=(), are_schedules_off=False)
    return given


def name_came(state: Transaction, name: str) -> None:
    """Note that a file took this name, which revives a removed top folder.  An older version that reappears because a
    newer one was erased does not count.
    """
    folder = top_folder(name)
    _make_again(state, folder)
    if folder and state.defaults().default_stamp and state.default_history(folder).schedules:
        _begin_inherited_schedules(state, folder)
    if not folder and (record := state.defaults()).schedule_ms == NEVER:  # they rest while no file lies outside buckets
        state.put_folder(folder, evolve(record, schedule_ms=0))
    if name == folder and (record := state.folder(name)).is_closing:
        state.put_folder(name, evolve(record, is_closing=False))


def _begin_inherited_schedules(state: Transaction, folder: str) -> None:
    """Give a new bucket that inherits schedules a row, because only that tells the leader that a snapshot is due."""
    record = state.folder(folder)
    stamp = state.defaults().default_stamp
    if record.settings.history.inherits_schedules and record.default_stamp != stamp:
        state.put_folder(folder, evolve(record, default_stamp=stamp, schedule_ms=0))


def name_left(state: Transaction, name: str) -> None:
    """Note that a name was deleted or renamed, and no other file took it.  If that completes the removal of its top
    folder, end the folder's settings.  If it was the last name of a public folder, end that one's public access.
    """
    folder = top_folder(name)
    record = state.folder(name)
    if name == folder and state.has_level(LEVEL_5):
        state.put_folder(folder, evolve(record, is_closing=True))
    if name == folder or record.is_closing or (record.is_removed and not quota.has_versions(state, folder)):
        end_if_empty(state, folder)

    for prefix in state.folder(name).settings.public.policy.tied or ():
        public_folder = folder_of(prefix)
        if public_folder != folder and name.startswith(public_folder) and state.first(NAMES, public_folder) is None:
            end_public_access(state, public_folder)


def end_public_access(state: Transaction, folder: str) -> None:
    """End the rules of public access that are tied to a folder, or to one below it (public_folders.py)."""
    public = state.folder(folder).settings.public
    if ended := [each for each in public.policy.tied or () if each.startswith(folder)]:
        change(state, top_folder(folder), public=evolve(public, policy=public.policy.without(ended)))


def end_if_empty(state: Transaction, folder: str) -> bool:
    """End the settings of a top folder that has no name left.  Returns whether it had any."""
    if folder != top_folder(folder) or not state.has_level(LEVEL_5) or state.first(NAMES, folder) is not None:
        return False
    had_rules = subscriptions.end(state, folder)
    if quota.has_versions(state, folder):
        return (state.has_level(LEVEL_6) and _end_beside_versions(state, folder)) or had_rules

    usage = quota.usage(state, folder)
    record = state.folder(folder)
    past_only = FolderSettings(history=record.settings.history)
    left = evolve(record, settings=past_only, is_closing=False, is_removed=False)
    ends_quota = usage.quota is not None and not _is_granted(state, folder)
    had_any = ends_quota or state.has(EXPIRY, folder) or record != left
    if had_any:
        _keep_for_undo(state, _settings_of(state, folder))

    state.put_folder(folder, left)
    if record.settings.policy is not None:
        walks.policy_changed(state, folder)
    state.put(EXPIRY, folder, None)
    if ends_quota:
        quota.put_usage(state, folder, evolve(usage, quota=None))
    return had_any or had_rules


def _end_beside_versions(state: Transaction, folder: str) -> bool:
    """End the settings of a removed folder that still has versions, except those that govern the versions.  Returns
    whether anything changed.
    """
    record = state.folder(folder)
    before = _settings_of(state, folder)
    old = record.settings
    left = FolderSettings(history=old.history, versioning=old.versioning, locking=old.locking, policy=old.policy)
    state.put_folder(folder, evolve(record, settings=left, is_closing=False, is_removed=True))
    if before.expiry is not None:
        rules = _for_versions(before.expiry.expiry)
        state.put(EXPIRY, folder, evolve(before.expiry, expiry=rules) if rules.rules else None)
    has_ended = _settings_of(state, folder) != before
    if has_ended:
        _keep_for_undo(state, before)
    return has_ended or not record.is_removed


def _is_granted(state: Transaction, folder: str) -> bool:
    """Whether a user's rights name the folder.  Its quota then stays, or the user could lift it by removing the folder
    and making it again."""
    groups = state.groups()
    for (name,) in state.keys(USERS, MAX_USERS + 1):
        account = state.account(name)
        assert account is not None
        names = (*account.policies, *(each for group in groups if name in group.members for each in group.policies))
        policies = [policy.for_user(name) for each in names if (policy := state.get(NAMED_POLICIES, each))]
        prefixes = [permit.prefix for policy in policies for permit in policy.allowed]
        allowing = (each for policy in policies for each in policy.statements if not each.denies)
        prefixes += [Pattern(text).beginning for each in allowing for text in each.patterns]
        if any(prefix.startswith(folder) for prefix in (*prefixes, *(rule.prefix for rule in account.user.rules))):
            return True
    return False


# ---- undo


def _removals(state: Transaction, folder: str) -> list[int]:
    """The stamps of a folder's recorded removals, oldest first."""
    return [stamp for _, stamp in state.keys(REMOVALS, MAX_REMOVALS, folder + "\0")]


def _keep_for_undo(state: Transaction, ended: RemovalRecord) -> None:
    folder = ended.folder
    ended = evolve(ended, settings=evolve(ended.settings, history=HistorySettings()))
    if ended != RemovalRecord(folder, FolderSettings(), None, None) and _can_be_undone(state, folder, state.stamp()):
        if len(stamps := _removals(state, folder)) == MAX_REMOVALS:
            state.put(REMOVALS, folder, stamps[0], None)
        state.put(REMOVALS, folder, state.stamp(), ended)


def _can_be_undone(state: Transaction, folder: str, stamp: int) -> bool:
    """Whether the trash, the window, a snapshot or versions may still hold files from before this stamp."""
    keep_ms = state.head.keep_ms
    is_in_trash = keep_ms > 0 and stamp // 1000 + keep_ms >= state.head.time_ms
    return is_in_trash or stamp > past.window_start(state, folder) or _is_held(state, folder, stamp)


def _is_held(state: Transaction, folder: str, stamp: int) -> bool:
    """Whether a snapshot or versions may hold files from before this stamp.  Time alone does not end that."""
    record = state.folder(folder)
    if record.is_removed or (state.has_level(LEVEL_6) and quota.has_versions(state, folder)):
        return True
    return any(each < stamp for each in record.snapshots[:1])


def outdated_removals(state: Transaction, folder: str) -> list[int]:
    """The stamps of a folder's removals that can no longer be undone."""
    return [stamp for stamp in _removals(state, folder) if not _can_be_undone(state, folder, stamp)]


def removals_due_ms(state: Transaction, folder: str) -> int:
    """The first cluster time at which a removal of the folder is outdated, or NEVER."""
    keep_ms = state.head.keep_ms
    times = [NEVER]
    for stamp in _removals(state, folder):
        if not _is_held(state, folder, stamp):
            leaves_trash_ms = stamp // 1000 + keep_ms + 1 if keep_ms else 0
            times.append(max(leaves_trash_ms, past.leaves_window_ms(state, folder, stamp)))
    return min(times)


def restore(state: Transaction, command: RestoreSettings) -> Done:
    folder = command.folder
    quota.check_top(folder)
    check_name(folder)
    if (ended := state.get(REMOVALS, folder, command.stamp)) is None:
        raise FileNotFound(f"the former settings of {quoted(folder)} are no longer kept", hint="set them again")
    _give(state, ended, folder)
    for stamp in _removals(state, folder):
        if stamp >= command.stamp:
            state.put(REMOVALS, folder, stamp, None)
    return Done()
