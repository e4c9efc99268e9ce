"""Decides when the trash purges files before their time, and reports that to the owner.

It has three causes.  The disks need the space (dfs.metaserver.background.space), the owner has set a limit, or the
tables have no space to grow.  In the last case the files with and without a name stay as many as they were when the
space ran out.  So a delete costs the trash nothing, and each new file ends the oldest deleted one.  Ending more would
not help, because tables do not shrink.
"""

from __future__ import annotations

from typing import NamedTuple

from dfs.disk.watermarks import Fullness
from dfs.kv.engines import SEMIDBM
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import PurgeTrash
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.space import Margins
from dfs.metaserver.tables import queries, space
from dfs.metaserver.tables.records import Head
from dfs.protocol.messages.space import SPARED_MS, TrashCause, TrashState
from dfs.protocol.values import NodeState

MIN_TRASH_FILES = 50_000  # that the trash may hold, however little space the tables have


class Limit(NamedTuple):
    files: int
    cause: TrashCause


def limit(leader: Leader, head: Head) -> Limit | None:
    """The most files that the trash may hold now, and why; None if there is no limit.  The first call that finds the
    tables short of space remembers how many files there are.
    """
    config = leader.services.config
    limits = []
    if config.trash_files is not None:
        limits.append(Limit(config.trash_files, TrashCause.SETTING))
    is_in_memory = config.store == SEMIDBM or leader.services.machine.is_provisional
    if not (is_in_memory or leader.disk_space.is_tight()):
        leader.max_files = None
    elif leader.max_files is None:
        leader.max_files = head.files + head.waiting + head.stand_ins
    if leader.max_files is not None:
        limits.append(Limit(max(MIN_TRASH_FILES, leader.max_files - head.files), TrashCause.TABLES))
    return min(limits, default=None)


async def end_early(leader: Leader, files: tuple[int, ...], cause: TrashCause) -> int:
    """Purge these files from the trash before their time, and return how many were purged.  Raises DFSError."""
    command = PurgeTrash(files, True, cause)
    return (await leader.services.database.propose(command, Changed)).count


async def state(leader: Leader, head: Head) -> TrashState:
    """Describe the trash for the status: its size, its limit, and what cuts it short.  Raises DFSError."""
    read_stale = leader.services.database.read_stale
    files = head.waiting + head.stand_ins
    bound = limit(leader, head) if head.keep_ms > SPARED_MS else None
    threat = None
    if await _lacks_disks(leader):
        threat = TrashCause.DISKS
    elif bound and files > bound.files:
        oldest = await read_stale(queries.next_in_trash, 1)  # none if a restore has spared them all
        threat = bound.cause if oldest else None
    cut = await leader.trash_cut.read_stale()
    is_recent = cut is not None and cut.until_ms > leader.now_ms()
    return TrashState(files, bound.files if bound else None, threat, cut if is_recent else None)


async def _lacks_disks(leader: Leader) -> bool:
    """Whether fewer disks have free space than a new file needs for its first copies."""
    roster = leader.services.roster
    alive = [roster.entry(view.number) for view in leader.views() if view.state is NodeState.ALIVE]
    if not (short := sum(roster.fullness(entry) >= Fullness.YIELDING for entry in alive if entry)):
        return False
    if Margins(roster, leader.views(), None).are_short_disks_outgrown:
        return False
    return len(alive) - short < (await leader.services.database.read_stale(space.scheme_for, "")).written_copies
