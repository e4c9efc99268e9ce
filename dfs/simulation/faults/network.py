"""Network faults: partitions in one or both directions, broken connections, and slow or narrow links."""

from collections.abc import Callable

from dfs.simulation.cluster.cluster import PORT
from dfs.simulation.faults.context import FaultContext
from dfs.simulation.world.host import SimulatedHost


def _heal(context: FaultContext, one: str, other: str) -> None:
    context.world.network.heal(context.ip(one), context.ip(other))


def cut_pair(context: FaultContext) -> None:
    """Partition two random machines for a while, in both directions or in one."""
    one, other = context.pair()
    both = context.dice.chance(0.6)
    context.note("partition" if both else "one-way partition", f"{one} {other}")
    context.world.partition(one, other, both)
    context.later(0.3, 6.0, lambda: _heal(context, one, other))


def cut_meta(context: FaultContext) -> None:
    """Cut the link from one metadata server to another for a while.  The other direction still works (S35)."""
    names = list(context.cluster.meta)
    if len(names) > 1:
        one = context.dice.pick(names)
        other = context.dice.pick([name for name in names if name != one])
        context.note("one-way partition", f"{one} {other}")
        context.world.partition(one, other, both=False)
        context.later(0.3, 6.0, lambda: _heal(context, one, other))


def split(context: FaultContext) -> None:
    """Partition the machines into two groups for a while.  Some machines may still reach both groups."""
    choices = [("left", 4.0), ("right", 4.0), ("both", 1.0)]
    sides = {name: context.dice.weighted(choices) for name in context.world.hosts}
    cut = [
        (one, other) for one, side in sides.items() for other, far in sides.items() if side == "left" and far == "right"
    ]
    context.note("partial partition" if "both" in sides.values() else "split", f"{len(cut)} pairs")
    for one, other in cut:
        context.world.partition(one, other)
    context.later(0.5, 6.0, lambda: _heal_all(context, cut))


def _heal_all(context: FaultContext, pairs: list[tuple[str, str]]) -> None:
    for one, other in pairs:
        _heal(context, one, other)


def isolate(context: FaultContext) -> None:
    """Cut one server off from all machines for a while.  In half of the cases it is the leader."""
    leader = context.cluster.leader()
    if leader is not None and context.dice.chance(0.5):
        name = leader.name
    else:
        name = context.dice.pick(list(context.cluster.nodes))
    context.note("isolation", name)
    context.world.isolate(name)
    context.later(0.5, 6.0, lambda: _join(context, name))


def lose_large(context: FaultContext) -> None:
    """Drop the large packets from and to one machine for a while, as behind a tunnel with a small MTU."""
    name = context.dice.pick(list(context.world.hosts))
    context.note("large packets lost", name)
    for other in context.world.hosts:
        if other != name:
            context.world.network.limit_packets(context.ip(name), context.ip(other), 1400)
    context.later(0.5, 8.0, lambda: _join(context, name))


def _join(context: FaultContext, name: str) -> None:
    for other in context.world.hosts:
        if other != name:
            _heal(context, name, other)


def reset(context: FaultContext) -> None:
    """Reset all connections between two random machines."""
    one, other = context.pair()
    context.note("reset", f"{one} {other}")
    context.world.network.reset(context.ip(one), context.ip(other))


def refuse(context: FaultContext) -> None:
    """Reset a server's connections, and let its port refuse new ones for a while."""
    node = context.any_node()
    context.note("refused connections", node.name)
    network = context.world.network
    address = (node.host.ip, PORT)
    network.refusing.add(address)
    for host in context.world.hosts.values():
        network.reset(node.host.ip, host.ip)
    context.later(0.2, 3.0, lambda: network.refusing.discard(address))


def lost_answers(context: FaultContext) -> None:
    """Break a client's connections to the metadata servers for a while, before most answers arrive (S26)."""
    clients = [client.host for client in context.cluster.clients]
    if not clients:
        return
    client = context.dice.pick(clients)
    context.note("lost answers", client.name)
    for node in context.cluster.meta.values():
        context.world.network.slow(node.host.ip, client.ip, 0.02)
    _break(context, client, 2 + context.dice.below(30))


def _break(context: FaultContext, client: SimulatedHost, left: int) -> None:
    for node in context.cluster.meta.values():
        context.world.network.reset(node.host.ip, client.ip)
        if not left:
            context.world.network.restore(node.host.ip, client.ip)
    if left:
        context.later(0.02, 0.2, lambda: _break(context, client, left - 1))


def slow_link(context: FaultContext) -> None:
    """Add latency to one direction between two machines for a while, and perhaps limit its bandwidth."""
    one, other = context.pair()
    latency = context.dice.pick([0.02, 0.1, 0.4])
    bandwidth = context.dice.pick([0.0, 200e3, 2e6])
    context.note("slow link", f"{one} {other} {latency} {bandwidth}")
    source = context.ip(one)
    target = context.ip(other)
    context.world.network.slow(source, target, latency, bandwidth)
    context.later(0.5, 8.0, lambda: context.world.network.restore(source, target))


def narrow(context: FaultContext) -> None:
    """Limit the bandwidth of all links of one machine for a while."""
    name = context.dice.pick(list(context.world.hosts))
    bandwidth = context.dice.pick([100e3, 1e6, 5e6])
    context.note("limited bandwidth", f"{name} {bandwidth}")
    network = context.world.network
    here = context.ip(name)
    for host in context.world.hosts.values():
        if host.ip != here:
            network.slow(here, host.ip, network.latency, bandwidth)
            network.slow(host.ip, here, network.latency, bandwidth)
    context.later(0.5, 8.0, lambda: _widen(context, here))


def _widen(context: FaultContext, here: str) -> None:
    for host in context.world.hosts.values():
        if host.ip != here:
            context.world.network.restore(here, host.ip)
            context.world.network.restore(host.ip, here)


type Kind = Callable[[FaultContext], None]

KINDS: dict[str, tuple[Kind, float]] = {
    "cut_pair": (cut_pair, 3.0),
    "cut_meta": (cut_meta, 1.0),
    "split": (split, 1.0),
    "isolate": (isolate, 2.0),
    "lose_large": (lose_large, 1.0),
    "reset": (reset, 2.0),
    "refuse": (refuse, 0.7),
    "lost_answers": (lost_answers, 4.0),
    "slow_link": (slow_link, 2.0),
    "narrow": (narrow, 1.0),
}
"""Each kind with its usual weight."""
