"""Raises alarms when a reader of a change feed falls behind or fails: a mirror, or a target of bucket notifications.

A mirror's name often tells its folder, so only those who may list that are shown its alarms.
"""

import shlex

from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables.clock import age_ms
from dfs.metaserver.tables.mirrors import failing_since, list_mirrors
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.subscriptions import Progress
from dfs.protocol.messages import ProblemKind, RemovableState
from dfs.protocol.messages.events import LOSS_SHOWN_MS
from dfs.protocol.messages.mirrors import DEFAULT_ALARM_MS, RESTORED, MirrorLag, waiting
from dfs.protocol.reported_target import is_outside_dfs
from dfs.runtime.units import format_duration

LATE_MS = 300_000  # that events may wait for their target
HOLDS_SPACE = "until it goes on, deleted files keep their space"
ALARMS = ProblemKind.MIRROR, ProblemKind.EVENTS_LATE, ProblemKind.EVENTS_LOST


async def round(leader: Leader) -> bool:
    services = leader.services
    mirrors = await services.database.read_stale(list_mirrors, services.wall_ms(), leader.now_ms())
    failures = await services.database.read_stale(failing_since) if mirrors else {}
    targets = await leader.feed_progress.read_stale()
    if leader.active:
        failing_ms = {name: age_ms(stamp, leader.now_ms()) for name, stamp in failures.items()}
        alarms = {
            each.mirror.name: _alarm(each, failing_ms.get(each.mirror.name, 0)) or _unsafe(each) for each in mirrors
        }
        found = {name: alarm for name, alarm in alarms.items() if alarm}
        services.alarms.replace(ProblemKind.MIRROR, found, {each.mirror.name: each.mirror.folder for each in mirrors})
        _update_target_alarms(leader, targets)
    return False


def _update_target_alarms(leader: Leader, targets: list[Progress]) -> None:
    now_ms = leader.now_ms()
    late = {}
    lost = {}
    for folder, target, oldest, missed_ms, skipped in targets:
        if oldest and age_ms(oldest, now_ms) > LATE_MS:
            late[target] = f"events have waited for the target '{target}' for more than {LATE_MS // 60_000} minutes"
        if missed_ms and now_ms < missed_ms + LOSS_SHOWN_MS:
            lost[folder] = f"events of the bucket {quoted(folder)} were dropped before the target '{target}' got them"
        elif skipped and skipped.is_recent(now_ms):
            events = "an event" if skipped.count == 1 else f"{skipped.count:,} events"
            what = f"{events} of the bucket {quoted(folder)} that the target '{target}' did not take"
            lost.setdefault(folder, f"dfs has passed over {what}; `dfs notify list` names the last one")
    leader.services.alarms.replace(ProblemKind.EVENTS_LATE, late)
    leader.services.alarms.replace(ProblemKind.EVENTS_LOST, lost, {folder: folder for folder in lost})


def _unsafe(found: MirrorLag) -> str:
    """The alarm for a backup that is readable or has no history, if the owner has not accepted that."""
    name = found.mirror.name
    report = found.mirror.report
    details = found.details
    if is_outside_dfs(report.target) and not (details.is_encrypted or details.accepts_plain):
        return (
            f"the backup {name} is not encrypted, so whoever holds its target can read every file. "
            "Add an encrypted one with `dfs mirror add NAME --all --to TARGET`, and then remove this one. "
            f"To keep it as it is, run `dfs mirror change {shlex.quote(name)} --no-encrypt`"
        )
    if report.keeps_past is False and not details.accepts_no_history:
        remedy = "Schedule snapshots there" if report.target.startswith("dfs:") else "Turn on the bucket's versioning"
        return (
            f"the target of the backup {name} keeps no history, so a file that is overwritten here is lost there too. "
            f"{remedy}. To keep it as it is, run `dfs mirror change {shlex.quote(name)} --no-history`"
        )
    return ""


def _alarm(found: MirrorLag, failing_ms: int) -> str:
    mirror = found.mirror
    name = found.mirror.name
    if mirror.doubted == RESTORED:
        refusal = waiting(name)
        return f"{refusal.message}; {refusal.hint}"
    if (held := mirror.report.held_deletes) and found.details.is_repository:
        word = shlex.quote(name)
        return (
            f"the backup {name} keeps an earlier state, because most of a bucket is gone or was rewritten, "
            "as ransomware does, or because a file that cannot be read was deleted or replaced; "
            "look at your files, and bring them back with `dfs undo`, or with `dfs mirror restore` and a time from "
            f"`dfs mirror times {word}`. Only if you meant it, run `dfs mirror confirm {word} --count {held:d}`, "
            "after which the former files expire"
        )
    if held:
        what = "a bucket" if mirror.is_whole else "its folder"
        return (
            f"the mirror {name} holds deletes and overwrites back, because most of {what} is gone or was rewritten, "
            "as ransomware does, or because a file that cannot be read was deleted or replaced; "
            "look at your files, and bring them back with `dfs undo` or `dfs mirror restore`. Only if you meant it, "
            f"run `dfs mirror confirm {shlex.quote(name)} --count {held:d}`, which gives up the former files"
        )

    # A disk may be away for long, so its mirror has a late alarm.  One that is there and fails gets an early one.
    disk = found.details.disk if mirror.report.target.startswith("/") else None
    is_plugged_in = disk not in (None, RemovableState.ABSENT)
    failure_ms = min(mirror.alarm_ms, DEFAULT_ALARM_MS) if is_plugged_in else mirror.alarm_ms
    if failing_ms > failure_ms:
        limit = format_duration(failure_ms / 1000)
        return f"the mirror {name} has failed for more than {limit}; `dfs mirror list` shows the error; {HOLDS_SPACE}"
    if (found.lag_ms or 0) > mirror.alarm_ms:
        limit = format_duration(mirror.alarm_ms / 1000)
        what = f"is more than {limit} behind" if mirror.position else f"has not finished its first round in {limit}"
        runner = f"`dfs serve` on {machine}" if (machine := found.details.machine) else "`dfs mirror run`"
        todo = f"check that {runner} is running, and see `dfs mirror list`"
        if disk is RemovableState.ABSENT:
            word = shlex.quote(name)
            todo = f"plug its disk in and mount it, or run `dfs mirror remove {word}` if that disk is gone for good"
        return f"the mirror {name} {what}; {todo}; {HOLDS_SPACE}"
    if (test := found.details.test) and test.wrong:
        return f"a test of the mirror {name} has found missing or damaged files at its target"
    if mirror.report.refused:
        return (
            f"the mirror {name} cannot copy or delete some files; `dfs mirror check {shlex.quote(name)}` names them, "
            "and the mirror's log says why (for the service: `sudo journalctl -u dfs`)"
        )
    return ""
