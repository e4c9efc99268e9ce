"""The leader's jobs on time: it records cluster time and the wall time in the tables, and reports a wrong clock."""

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import SetClock
from dfs.metaserver.apply.machine import MAX_IDLE_MS
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.tables import clock, queries
from dfs.metaserver.tables.history import present_stamp
from dfs.protocol.messages import ProblemKind

MAX_DRIFT_MS = 500
IDLE_LAG_MS = 3_600_000  # of the tables' time behind the leader's
MAX_UNRECORDED_MS = MAX_IDLE_MS - 600_000


async def advance_time(leader: Leader) -> bool:
    """Record the cluster time now and then on an idle cluster, so that a power cut loses little of it.  This happens
    right after a disk probe, which has woken the disk anyway.
    """
    services = leader.services
    lag_ms = services.clock.unrecorded_ms()
    if lag_ms >= MAX_UNRECORDED_MS or (lag_ms >= IDLE_LAG_MS and services.own_disk.was_just_probed):
        await leader.record_time()
    return False


async def set_clock(leader: Leader) -> bool:
    """Record the wall time in the tables, if the time that they compute is off by more than MAX_DRIFT_MS."""
    head = await leader.head.read_stale()
    command = SetClock(leader.services.wall_ms())
    if head is not None and leader.active:
        offset_ms = max(1, command.wall_ms - leader.now_ms())
        if not head.wall_offset_ms or abs(offset_ms - head.wall_offset_ms) > MAX_DRIFT_MS:
            await leader.services.database.propose(command, Changed)
            leader.wake(PeriodicJob.CLOCK)
    return False


async def check_clock(leader: Leader) -> bool:
    """Raise or clear the alarm about a wall clock that is plainly wrong."""
    services = leader.services
    found = await services.database.read_stale(_clock_problem, services.wall_ms())
    if leader.active:
        message = f"the cluster's clock, which is that of {services.config.node}, {found}"
        services.alarms.replace(ProblemKind.CLOCK, {"": message} if found else {})
    return False


def _clock_problem(store: IKeyValueStore, wall_ms: int) -> str:
    """This runs on the tables' thread, because an old cluster has recorded thousands of clocks."""
    head = queries.head(store)
    return clock.describe_problem(clock.read(store), present_stamp(head), wall_ms) if head is not None else ""
