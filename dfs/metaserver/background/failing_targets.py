"""Stores which targets of problems and heartbeats fail, and raises an alarm for each that keeps failing.

The gateway that sends tells the leader of its failures, and the tables keep them across restarts.  The alarm is itself
a problem that the gateway sends, so a failing target is tried until it works.  The targets of bucket notifications have
their own alarm, in feed_readers.py.
"""

from dfs.metaserver.access.user_keys import UserKeys
from dfs.metaserver.apply.commands import NoteFailingTargets
from dfs.metaserver.leader.leader import Leader
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.messages import Done, ProblemKind

ALARM_AFTER_MS = 120_000  # a router or a receiver restarts in less
ALARMS = ProblemKind.NOTIFY_FAILS, ProblemKind.HEARTBEAT_FAILS


async def watch(leader: Leader) -> None:
    """Do one round's work.  The job of warnings.py calls it."""
    _update_alarms(leader)
    if leader.feature_level.has(LEVEL_11) and not leader.disk_space.is_read_only:
        await _store_failures(leader)
        await _record_time(leader)


def _update_alarms(leader: Leader) -> None:
    services = leader.services
    found: dict[ProblemKind, dict[str, str]] = {kind: {} for kind in ALARMS}
    for stored, since_ms in services.machine.accounts.failing_targets.items():
        if leader.now_ms() - since_ms < ALARM_AFTER_MS:
            continue
        target = UserKeys(services).unseal_notify_target(stored)
        if target.is_heartbeat:
            found[ProblemKind.HEARTBEAT_FAILS][target.host] = f"{target.label} keeps failing"
        else:
            found[ProblemKind.NOTIFY_FAILS][target.host] = f"{target.label} keeps failing, so it is told of no problem"
    for kind, messages in found.items():
        services.alarms.replace(kind, messages)


async def _store_failures(leader: Leader) -> None:
    services = leader.services
    accounts = services.machine.accounts
    failed = leader.failed_targets
    if failed is None or not (failed or accounts.failing_targets):
        return
    keys = UserKeys(services)
    failing = tuple(each for each in accounts.notify_targets if keys.unseal_notify_target(each) in failed)
    if set(failing) != set(accounts.failing_targets):
        await services.database.propose(NoteFailingTargets(failing), Done)


async def _record_time(leader: Leader) -> None:
    """Record the cluster time once an alarm has begun.  A restart goes back to the recorded time."""
    machine = leader.services.machine
    recorded_ms = machine.head.time_ms if machine.head else 0
    begins = (since_ms + ALARM_AFTER_MS for since_ms in machine.accounts.failing_targets.values())
    if any(recorded_ms < begin_ms <= leader.now_ms() for begin_ms in begins):
        await leader.record_time()
