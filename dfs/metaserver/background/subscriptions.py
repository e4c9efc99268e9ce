"""Alarms about bucket notifications: a target that does not take its events, and events that were lost."""

from __future__ import annotations

from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables.clock import DAY_MS, age_ms
from dfs.metaserver.tables.quoting import quoted
from dfs.metaserver.tables.subscriptions import progress
from dfs.protocol.messages import ProblemKind

LATE_MS = 300_000
KINDS = ProblemKind.EVENTS_LATE, ProblemKind.EVENTS_LOST


async def round(leader: Leader) -> bool:
    found = await leader.services.database.look(progress)
    now_ms, late, lost = leader.now_ms(), {}, {}
    for folder, target, waiting, missed_ms in found:
        if waiting and age_ms(waiting, now_ms) > LATE_MS:
            late[target] = f"events have waited for the target {target} for more than {LATE_MS // 60_000} minutes"
        if missed_ms and now_ms < missed_ms + DAY_MS:
            lost[folder] = f"the feed of {quoted(folder)} has dropped changes before the target {target} got them"
    if leader.active:
        leader.services.alarms.replace(ProblemKind.EVENTS_LATE, late)
        leader.services.alarms.replace(ProblemKind.EVENTS_LOST, lost, {folder: folder for folder in lost})
    return False
