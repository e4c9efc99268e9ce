"""Process faults: servers that are killed, lose power, are stopped or paused; clocks that step and drift."""

from collections.abc import Callable
from functools import partial

from twisted.internet.defer import Deferred

from dfs.protocol.interfaces import PROTOCOL_VERSIONS
from dfs.simulation.cluster.nodes import SimulatedNode
from dfs.simulation.faults.context import FaultContext

NEVER_DOWN_AT_ONCE = 2
"""Chunk servers that are down at most, of those that there are, so that writes go on now and then."""

RELEASES = (1, 2, 3)
"""The highest version of the protocol that each release speaks; all speak the lowest, too."""


def down(context: FaultContext, node: SimulatedNode) -> None:
    """Kill a server, cut its power or stop it, and start it again later."""
    how = context.dice.weighted([("kill", 4.0), ("crash", 4.0), ("stop", 2.0)])
    context.note(how, node.name)
    if how == "stop" and not node.host.paused:
        context.world.note(f"SIGTERM {node.name}")
        node.stop().addErrback(lambda failure: context.world.note(str(failure.value)))  # type: ignore[unused-awaitable]
    elif how == "crash":
        node.crash()
    else:
        node.kill()
    node.host.clock_rate = context.dice.pick([0.95, 1.0, 1.0, 1.05])
    if node.host.clock_rate != 1.0:
        context.note("clock drift", f"{node.name} {node.host.clock_rate}")
    context.later(0.2, 6.0, lambda: context.start(node))


def kill_meta(context: FaultContext) -> None:
    """Stop a metadata server, while a majority keeps running."""
    up = [node for node in context.cluster.meta.values() if node.up]
    if len(up) > len(context.cluster.meta) // 2 + 1:
        down(context, context.dice.pick(up))


def kill_leader(context: FaultContext) -> None:
    """Stop the leader."""
    leader = context.cluster.leader()
    if leader is not None:
        down(context, leader)


def kill_chunk(context: FaultContext) -> None:
    """Stop a chunk server, while enough keep running; or all disks of one machine."""
    nodes = list(context.cluster.chunks.values())
    up = [node for node in nodes if node.up]
    if context.cluster.settings.disks > 1 and up == nodes and context.dice.chance(0.4):
        context.note("machine off", "")
        for node in context.dice.pick(context.cluster.machines()):
            down(context, node)
    elif len(up) > max(1, len(nodes) - NEVER_DOWN_AT_ONCE):
        down(context, context.dice.pick(up))


def kill_all_meta(context: FaultContext) -> None:
    """Take every metadata server down at once (S27)."""
    for node in context.cluster.meta.values():
        if node.up:
            down(context, node)


def power_cut(context: FaultContext) -> None:
    """Every server loses power at once (S01, S27)."""
    context.note("power cut of the room", "")
    for node in context.cluster.nodes.values():
        node.crash()
        context.later(0.2, 4.0, partial(context.start, node))


def crash_at(context: FaultContext) -> None:
    """Cut the power in the middle of a disk operation."""
    node = context.any_node()
    if node.up:
        count = 1 + context.dice.below(60)
        context.note("crash at an operation", f"{node.name} {count}")
        node.host.disk.crash_at(count)
        node.host.on_down.append(context.bound(lambda: context.later(0.2, 4.0, partial(context.start, node))))


def pause(context: FaultContext) -> None:
    """Pause a process (SIGSTOP, SIGCONT); in half of the cases the leader's."""
    leader = context.cluster.leader()
    node = leader if leader is not None and context.dice.chance(0.5) else context.any_node()
    if node.up and not node.stopping:
        seconds = context.dice.pick([0.1, 0.5, 1.0, 2.5, 5.0])
        context.note("pause", f"{node.name} {seconds}")
        node.host.pause(seconds)


def pause_client(context: FaultContext) -> None:
    """Pause a client, sometimes for longer than its uploads live (S40)."""
    clients = [client.host for client in context.cluster.clients if client.host.up and not client.host.paused]
    if clients:
        host = context.dice.pick(clients)
        seconds = context.dice.pick([0.5, 3.0, 1.5 * context.cluster.settings.upload_ttl])
        context.note("pause of a client", f"{host.name} {seconds}")
        host.pause(seconds)


def rolling_restart(context: FaultContext) -> None:
    """Restart every server, one after the other."""
    roll(context, "rolling restart", None)


def rolling_upgrade(context: FaultContext) -> None:
    """Restart every server in turn with a release that speaks other protocol versions.  The upgrade may stop halfway,
    or be taken back by a later one (S39).
    """
    highest = context.dice.pick([version for version in RELEASES if version != context.highest])
    context.highest = highest
    roll(context, "rolling upgrade", (PROTOCOL_VERSIONS[0], highest))


def roll(context: FaultContext, kind: str, versions: tuple[int, int] | None) -> None:
    """Restart one server after the other, in a random order if it is an upgrade."""
    context.note(kind, "" if versions is None else f"to {versions}")
    Deferred.fromCoroutine(_roll(context, versions)).addErrback(  # type: ignore[unused-awaitable]
        lambda failure: context.world.note(f"{kind}: {failure.value}")
    )


async def _roll(context: FaultContext, versions: tuple[int, int] | None) -> None:
    dice = context.dice
    nodes = list(context.cluster.nodes.values())
    count = len(nodes)
    if versions is not None:
        nodes = dice.shuffled(nodes)
        count = dice.pick([count, count, 1 + dice.below(count)])
    for node in nodes[:count]:
        if not context.active:
            return
        if versions is not None:
            context.cluster.versions[node.name] = versions
        if node.up and not node.stopping and not node.host.paused:
            await node.stop()
            await context.cluster.sleep(dice.between(0.05, 0.3))
            if context.active:
                context.start(node)
                await context.cluster.sleep(dice.between(0.3, 1.5))


def step_clock(context: FaultContext) -> None:
    """Change a wall clock by seconds, hours or days (S34)."""
    host = context.world.hosts[context.dice.pick(list(context.world.hosts))]
    host.wall_offset += context.dice.pick([-86400.0, -3600.0, -1.0, 5.0, 3600.0, 1e6])
    context.note("clock step", host.name)


type Kind = Callable[[FaultContext], None]

KINDS: dict[str, tuple[Kind, float]] = {
    "kill_meta": (kill_meta, 3.0),
    "kill_leader": (kill_leader, 3.0),
    "kill_chunk": (kill_chunk, 4.0),
    "kill_all_meta": (kill_all_meta, 0.3),
    "power_cut": (power_cut, 0.2),
    "crash_at": (crash_at, 2.0),
    "pause": (pause, 2.0),
    "pause_client": (pause_client, 0.5),
    "rolling_restart": (rolling_restart, 0.3),
    "rolling_upgrade": (rolling_upgrade, 0.3),
    "step_clock": (step_clock, 1.0),
}
"""Each kind with its usual weight."""
