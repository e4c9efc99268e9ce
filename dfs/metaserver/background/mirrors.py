"""Alarms about mirrors.  A mirror's name often tells its folder, so only those who may list that are shown them."""

from __future__ import annotations

from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables.mirrors import list_mirrors
from dfs.protocol.messages import ProblemKind
from dfs.protocol.messages.mirrors import RESTORED, MirrorLag, waiting
from dfs.runtime.units import format_duration


async def round(leader: Leader) -> bool:
    services = leader.services
    mirrors = await services.database.look(list_mirrors, services.wall_ms(), leader.now_ms())
    if leader.active:
        found = {each.mirror.name: alarm for each in mirrors if (alarm := _alarm(each))}
        services.alarms.replace(ProblemKind.MIRROR, found, {each.mirror.name: each.mirror.folder for each in mirrors})
    return False


def _alarm(found: MirrorLag) -> str:
    mirror, name = found.mirror, found.mirror.name
    if mirror.doubted == RESTORED:
        refusal = waiting(name)
        return f"{refusal.message}; {refusal.hint}"
    if held := mirror.report.held_deletes:
        return (
            f"the mirror {name} holds deletes back, because most of its folder is gone; bring the files back with "
            f"`dfs undo`, or run `dfs mirror confirm {name} --count {held}` to delete them at the target too"
        )
    if (found.lag_ms or 0) > mirror.alarm_ms:
        limit = format_duration(mirror.alarm_ms / 1000)
        what = f"is more than {limit} behind" if mirror.position else f"has not finished its first round in {limit}"
        return f"the mirror {name} {what}; check that `dfs mirror run` is running, and see `dfs mirror list`"
    if mirror.report.refused:
        return f"the mirror {name} cannot copy or delete some files; `dfs mirror check` names them"
    return ""
