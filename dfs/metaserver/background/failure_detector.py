"""The failure detector: a chunk server that is silent for too long is recorded as dead.

Who is silent, and for how long, is in dfs.metaserver.leader.liveness.  A node in maintenance was announced to be away.
When the cluster waits for a whole machine is in dfs.metaserver.leader.reboots.
"""

from twisted.logger import Logger

from dfs.metaserver.leader import reboots
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.periodic_job import PeriodicJob

_log = Logger()

INTERVAL = 0.5
IDLE_INTERVAL = 1.0  # of an idle leader, while no node can become suspect in between


async def round(leader: Leader) -> bool:
    """Record each chunk server as dead that has been silent for too long, unless it is in maintenance."""
    services = leader.services
    liveness = leader.liveness
    stood_still = liveness.begin_check(services.seconds())
    if stood_still:
        _log.warn(
            "this process was paused for {seconds:.1f} s; that time does not count as silence", seconds=stood_still
        )
    try:
        leader.check_states()
        timed_out = (reboots.after_timeout(leader, number) for number in liveness.newly_dead(services.seconds()))
        await leader.change_nodes([*filter(None, timed_out), *reboots.review(leader)])
    finally:
        _schedule_next_check(leader)
    return False


def _schedule_next_check(leader: Leader) -> None:
    now = leader.services.seconds()
    may_sleep = leader.pace.is_slow and not leader.liveness.may_become_suspect(now + IDLE_INTERVAL)
    interval = IDLE_INTERVAL if may_sleep else INTERVAL
    leader.periodic[PeriodicJob.FAILURE_DETECTOR].slow_down(interval)
    leader.liveness.next_check(now + interval)
