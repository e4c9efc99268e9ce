"""The rules of bucket notifications, and the position of each target in the folder's feed.

A target has a position in a folder exactly while a rule there names it, and the feed is on for as long.  No position
lies before the beginning of the feed.
"""

import shlex
from collections.abc import Iterable

from attrs import evolve

from dfs.metaserver.apply.files import feed, quota
from dfs.metaserver.tables.history import present_stamp
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.records import NotifyRecord
from dfs.metaserver.tables.schema import NAMES, NOTIFY_TARGETS, SUBSCRIPTIONS
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, FileNotFound
from dfs.protocol.messages.events import LISTEN_MS, MAX_EVENT_RULES, MAX_SUBSCRIBED, MAX_SUBSCRIBED_NAME
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.values import check_name


def set_rules(state: Transaction, command: m.SetEventRules) -> m.Done:
    """Replace the notification rules of a bucket.  A rule that stays keeps its pending events, and a removed rule loses
    them.
    """
    folder = command.folder
    _check_exists(state, folder)
    known = {each.name for each in (state.get(NOTIFY_TARGETS) or NotifyRecord()).targets if each.name}
    if unknown := {rule.target for rule in command.rules} - known:
        hint = "an admin adds one with `dfs notify add URL --name NAME`"
        raise BadRequest(f"there is no target named {quoted(min(unknown))}", hint=hint)
    former = state.get(SUBSCRIPTIONS, folder) or m.Subscriptions()
    if command.rules and not former.rules:
        _subscribe(state, folder)
    began = {_meaning(each.rule): each.since for each in former.rules if not each.until}
    rules = [m.DatedRule(rule, began.get(_meaning(rule), state.stamp())) for rule in command.rules]
    rules += [each for each in former.rules if each.until]
    new = [m.FeedPosition(rule.target, state.stamp()) for rule in command.rules]
    _put(state, folder, rules[:MAX_EVENT_RULES], (*new, *former.positions))
    return m.Done()


def _meaning(rule: m.EventRule) -> tuple[object, ...]:
    return rule.target, frozenset(rule.events), rule.prefix, rule.suffix


def _subscribe(state: Transaction, folder: str) -> None:
    """Turn on a folder's change feed for its first notification rule.  It stays on after the last rule, because others
    may read it.
    """
    if len(folder.encode()) > MAX_SUBSCRIBED_NAME:
        raise BadRequest(f"a folder with notifications has a name of at most {MAX_SUBSCRIBED_NAME} bytes")
    if len(state.keys(SUBSCRIPTIONS, MAX_SUBSCRIBED)) == MAX_SUBSCRIBED:
        raise BadRequest(f"{MAX_SUBSCRIBED} buckets have notifications, which is the limit")
    record = feed.begun(state, state.folder(folder))
    settings = evolve(record.settings, history=evolve(record.settings.history, feed=True))
    state.put_folder(folder, evolve(record, settings=settings))


def _check_exists(state: Transaction, folder: str) -> None:
    quota.check_top(folder)
    check_name(folder)
    if state.first(NAMES, folder) is None and not quota.has_versions(state, folder):
        raise FileNotFound(f"there is no folder named {quoted(folder)}")


def _put(state: Transaction, folder: str, rules: Iterable[m.DatedRule], positions: Iterable[m.FeedPosition]) -> None:
    """Store a folder's notification rules and its targets' positions.  Ended rules whose events were all delivered are
    dropped.  Of several positions of a target the last one counts.
    """
    of = {each.target: each for each in positions}
    left = tuple(each for each in rules if not 0 < each.until <= of[each.rule.target].stamp)
    needed = tuple(of[target] for target in sorted({each.rule.target for each in left}))
    state.put(SUBSCRIPTIONS, folder, m.Subscriptions(left, needed) if left else None)


def keep_position(state: Transaction, command: m.KeepPosition) -> m.Done:
    record = state.get(SUBSCRIPTIONS, command.folder)
    if record is not None and command.offset == state.head.position_offset:
        stamp = min(command.stamp, present_stamp(state.head))
        moved = [evolve(at, stamp=max(at.stamp, stamp)) for at in record.positions if at.target == command.target]
        _put(state, command.folder, record.rules, (*record.positions, *moved))
    return m.Done()


def skip_event(state: Transaction, command: m.SkipEvent) -> m.Done:
    """Mark an event that a target is not to get.  The sender then moves the target's position past it, as past one that
    no rule asks for.
    """
    event = command.event
    folder = top_folder(event.name)
    stamp = event.stamp - state.head.position_offset
    if not folder or "\0" in folder or stamp > present_stamp(state.head):
        raise BadRequest("there is no such event", hint="`dfs notify list` names the one that a target waits at")

    record = state.get(SUBSCRIPTIONS, folder) or m.Subscriptions()
    position = next((each for each in record.positions if each.target == command.target), None)
    if position is None or stamp <= position.stamp:
        return m.Done()
    former = position.skipped
    if former is not None and event.order <= former.last.order:
        return m.Done()

    now_ms = state.head.time_ms
    count = former.count if former is not None and former.is_recent(now_ms) else 0
    marked = evolve(position, skipped=m.Skipped(event, now_ms, count + 1))
    _put(state, folder, record.rules, (*record.positions, marked))
    return m.Done()


def keep_feed(state: Transaction, command: m.KeepFeed) -> m.Done:
    _check_exists(state, command.folder)
    record = feed.begun(state, state.folder(command.folder))
    state.put_folder(command.folder, evolve(record, listened_ms=state.head.time_ms + LISTEN_MS))
    return m.Done()


def end(state: Transaction, folder: str) -> bool:
    """End the notification rules of a removed folder.  Its last changes are still delivered.  Returns whether it had
    rules.
    """
    record = state.get(SUBSCRIPTIONS, folder)
    if record is None or not record.in_force:
        return False
    _put(state, folder, [evolve(each, until=each.until or state.stamp()) for each in record.rules], record.positions)
    return True


def note_missed(state: Transaction, folder: str) -> None:
    """Move the targets that are behind a trimmed change feed to its oldest remaining row, and record that they have
    missed events.
    """
    if (record := state.get(SUBSCRIPTIONS, folder)) is not None:
        first = state.folder(folder).feed_from
        now_ms = state.head.time_ms
        if moved := [evolve(each, stamp=first, missed_ms=now_ms) for each in record.positions if each.stamp < first]:
            _put(state, folder, record.rules, (*record.positions, *moved))


def forget_target(state: Transaction, target: str) -> None:
    """Drop the pending events of removed folders for a target that is being removed.  Raises BadRequest while a rule in
    force names it.
    """
    for (folder,) in state.keys(SUBSCRIPTIONS, MAX_SUBSCRIBED):
        record = state.get(SUBSCRIPTIONS, folder)
        assert record is not None
        if any(rule.target == target for rule in record.in_force):
            hint = f"remove them first, with `dfs notify events BUCKET --off --to {shlex.quote(target)}`"
            raise BadRequest(f"rules of {quoted(folder)} name the target {target}", hint=hint)
        if any(each.target == target for each in record.positions):
            _put(state, folder, [each for each in record.rules if each.rule.target != target], record.positions)
