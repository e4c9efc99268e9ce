"""Decides when the cluster waits for a whole machine, so that a reboot does not copy all its data.

The wait is the ``until_ms`` of a maintenance with the flag ``is_awaited``.  Both are in the tables, so the wait ends at
the same time under every leader.  It also ends when the chunk server returns.  The standing says what is known:

- *Stopped* (MAINTENANCE): all chunk servers of the machine have said that they stop.  Their replicas were sound then,
  and still count.  So nothing is copied for them, whatever the scheme.
- *Silent* (DEAD): they went silent together, and may be lost.  Their replicas do not count.  But the planner copies
  only the chunks that have no redundancy left.

A scheme is chosen to survive one machine.  So a stopped machine counts as silent once a second machine is awaited.
Nobody waits for a failed disk, for the only machine, or for a disk of a machine that runs (doc/adr/reboots.md).
"""

from dfs.disk.probe import DiskState
from dfs.metaserver.apply.commands import BeginMaintenance, Command, EndMaintenance, NodeDied, NodeReturned
from dfs.metaserver.cluster.roster import ChunkServerEntry
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables.records import DesiredState, Standing
from dfs.protocol.values import NodeState
from dfs.runtime.disk_names import machine_of


def after_stop(leader: Leader, number: int) -> list[Command]:
    """The commands that follow a node's notice that it stops.  The last notice of a machine begins its maintenance."""
    roster = leader.services.roster
    nodes = {each: entry for each in (number, *roster.machine_peers(number)) if (entry := roster.entry(each))}
    working = {each: entry for each, entry in nodes.items() if entry.disk_state is not DiskState.FAILED}
    if not all(map(leader.liveness.has_stopped, working)):
        return []

    until_ms = leader.now_ms() + int(1000 * leader.services.config.machine_wait)
    awaited = (each for each, entry in sorted(working.items()) if _may_await(leader, entry))
    alive = (each for each in awaited if working[each].record.standing == Standing.ALIVE)
    return [BeginMaintenance(each, until_ms, is_awaited=True) for each in alive]


def after_timeout(leader: Leader, number: int) -> NodeDied | None:
    """The command for a node that has been silent for too long, or None while its maintenance excuses that."""
    entry = leader.services.roster.entry(number)
    if entry is None:
        return NodeDied(number)
    if entry.record.standing == Standing.MAINTENANCE:
        is_second = entry.life.is_awaited and _is_other_machine_awaited(leader, entry)
        return NodeDied(number, entry.life.until_ms) if is_second else None

    wait_ms = _wait_for_silent(leader, number, entry)
    return NodeDied(number, leader.now_ms() + wait_ms if wait_ms else 0)


def repair_in_ms(leader: Leader, number: int) -> int | None:
    """How long repair still waits for a node's machine, or None.  For a suspect node this is a forecast."""
    entry = leader.services.roster.entry(number)
    if entry is not None and entry.life.is_awaited:
        return max(0, entry.life.until_ms - leader.now_ms())
    if entry is not None and leader.state(number) is NodeState.SUSPECT:
        return _wait_for_silent(leader, number, entry) or None
    return None


def review(leader: Leader) -> list[Command]:
    """The commands for the awaited nodes that are back, are overdue, or whose machine is back without them."""
    roster = leader.services.roster
    commands: list[Command] = []
    for number in roster.numbers():
        entry = roster.entry(number)
        if entry is None or not entry.life.is_awaited:
            continue
        if _answers(leader, number):
            commands.append(NodeReturned(number))
        elif entry.life.until_ms <= leader.now_ms():
            commands.append(EndMaintenance(number, lapsed=True))
        elif _machine_runs(leader, number, entry):
            commands += as_for_one_disk(leader, number)
    return commands


def as_for_one_disk(leader: Leader, number: int) -> list[Command]:
    """The command, if one is needed, that cuts the wait for a node down to the timeout of a single disk."""
    entry = leader.services.roster.entry(number)
    until_ms = leader.now_ms() + int(1000 * leader.services.config.dead_after)
    if entry is None or not entry.life.is_awaited or entry.life.until_ms <= until_ms:
        return []
    return [BeginMaintenance(number, until_ms, is_awaited=True)]


def _wait_for_silent(leader: Leader, number: int, entry: ChunkServerEntry) -> int:
    """The milliseconds that are left of the wait for a silent node's machine, or 0 if the machine is not awaited."""
    config = leader.services.config
    if not _may_await(leader, entry) or _machine_runs(leader, number, entry):
        return 0
    silence = leader.services.seconds() - leader.liveness.heard_last(number)
    return max(0, int(1000 * (config.machine_wait - silence)))


def _may_await(leader: Leader, entry: ChunkServerEntry) -> bool:
    config = leader.services.config
    if config.machine_wait <= config.dead_after:
        return False
    is_wanted = entry.life.wish == DesiredState.STAY and entry.disk_state is not DiskState.FAILED
    return is_wanted and any(other.record.standing != Standing.DEAD for other in _on_other_machines(leader, entry))


def _is_other_machine_awaited(leader: Leader, entry: ChunkServerEntry) -> bool:
    """Whether all disks of another machine are away.  One that has just come back may still lack a slow disk."""
    roster = leader.services.roster
    awaited = {other.record.machine for other in _on_other_machines(leader, entry) if other.life.is_awaited}
    answering = (roster.entry(number) for number in roster.numbers() if _answers(leader, number))
    return bool(awaited - {other.record.machine for other in answering if other})


def _on_other_machines(leader: Leader, entry: ChunkServerEntry) -> list[ChunkServerEntry]:
    roster = leader.services.roster
    entries = filter(None, map(roster.entry, roster.numbers()))
    return [other for other in entries if other.record.machine != entry.record.machine]


def _answers(leader: Leader, number: int) -> bool:
    """Whether this leader hears a node.  That a new leader takes every node for alive does not count."""
    liveness = leader.liveness
    return bool(liveness.boot(number)) and liveness.state(number, leader.services.seconds()) is NodeState.ALIVE


def _machine_runs(leader: Leader, number: int, entry: ChunkServerEntry) -> bool:
    """Whether the machine of a silent node runs: another of its chunk servers answers, or its `dfs serve` reports."""
    services = leader.services
    host = entry.record.machine
    if any(_answers(leader, each) for each in services.roster.living_on(host)):
        return True
    if _has_moved(leader, entry):
        return True

    reported_at, report = leader.machine_reports.get(host, (0.0, None))
    if report is None:
        return False
    is_missing = any(label.name == entry.record.name for label in report.absent)
    return is_missing or reported_at > leader.liveness.heard_last(number) + services.config.suspect_after


def _has_moved(leader: Leader, entry: ChunkServerEntry) -> bool:
    """Whether an awaited node's machine is back at another address, as a pod is after each restart.

    A `dfs serve` there has the name that the node was named after.  It must have come up after the node left, because a
    disk keeps its name when it is moved to another machine.
    """
    if not entry.life.is_awaited:
        return False
    roster = leader.services.roster
    name = machine_of(entry.record.name)
    for host, (_, report) in leader.machine_reports.items():
        if any(label.machine == name for label in report.present):
            others = (roster.entry(each) for each in roster.living_on(host) if _answers(leader, each))
            if any(other and other.record.since > entry.record.since for other in others):
                return True
    return False
