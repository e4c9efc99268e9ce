"""Erasure coding on machines with several disks (S60, S62)."""

from collections import Counter
from collections.abc import Collection
from functools import partial
from itertools import combinations

from attrs import evolve

from dfs.client.admin.survey import Part
from dfs.client.admin.whatif import Losses, WhatIf
from dfs.protocol.messages import RebalanceAction
from dfs.protocol.values import NodeState
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.scenarios.coding import CHUNK, SIX, check_ranges, coded, converted, is_in, schemes
from dfs.simulation.scenarios.moves import nodes
from dfs.simulation.scenarios.scenario import Environment, Scenario, check


def shape(machines: int, disks: int) -> ClusterSettings:
    return evolve(SIX, chunk_servers=machines * disks, disks=disks)


def is_spread_without(env: Environment, lost: Collection[str]) -> bool:
    """Whether the other disks hold each chunk as six shards, two on each machine."""
    records = nodes(env)
    for shards in coded(env):
        holders = [records[node] for shard in shards for node in shard.record.nodes if records[node].name not in lost]
        if len({each.name for each in holders}) != 6 or set(Counter(each.machine for each in holders).values()) != {2}:
            return False
    return bool(coded(env))


async def spread_again(env: Environment) -> None:
    env.cluster.start()
    await env.cluster.wait_ready()
    await converted(env, timeout=120.0)
    await env.until(partial(is_spread_without, env, ()), 120.0, "the shards are back at two on each machine")


async def three_by_four(env: Environment) -> None:
    """Three machines of four disks heal a lost disk by themselves, serve with any machine off, and fill a thirteenth
    disk."""
    await env.put("d/odd", CHUNK + 70_001)
    await env.put("d/many", 14 * CHUNK)
    await converted(env, "auto")
    check(schemes(env) == {"4+2"} and is_spread_without(env, ()), "the shards do not lie two on each machine")
    env.cluster.chunks["chunk-2"].crash()
    await env.until(partial(is_spread_without, env, ["chunk-2"]), 60.0, "the lost disk is healed within its machine")
    for machine in env.cluster.machines():
        await spread_again(env)
        for node in machine:
            node.crash()
        await check_ranges(env, "d/odd")
        await env.put(f"d/without-{machine[0].name}", CHUNK)
        await env.check_readable()
    await spread_again(env)
    new = env.cluster.add_chunk_server("chunk-13", beside="chunk-1")
    for node in env.cluster.chunks.values():
        node.host.disk.capacity = 90 << 20
    new.start()
    await env.until(partial(is_in, env, new.name, NodeState.ALIVE), 10.0, "the new disk is known")
    await env.client.files.operator.rebalance(RebalanceAction.START, 1)

    def is_filled() -> bool:
        held = {record.name: record.bytes for record in nodes(env).values()}
        return held[new.name] >= 0.6 * sum(held.values()) / len(held) and is_spread_without(env, ())

    await env.until(is_filled, 120.0, "the new disk has its share, and no machine has three shards of a chunk")
    await env.client.files.operator.rebalance(RebalanceAction.STOP)


def losses(parts: list[Part], names: Collection[str], disks: int) -> Losses:
    whatif = WhatIf(lambda node: node.name in names, disks - len(names))
    for part in parts:
        whatif.take(part)
    return whatif.losses


async def as_the_guide_says(scheme: str, disks: int, machines: int, has_spare: bool, env: Environment) -> None:
    """The redundancy that `auto` chooses survives exactly so many lost disks and machines, as `dfs whatif` shows for
    every combination.
    """
    await (await env.client.enter()).folders.set_redundancy("d", "auto")
    await env.put("d/some", 3 * CHUNK)
    await converted(env)
    check(schemes(env) == ({scheme} if "+" in scheme else set()), f"auto chose {schemes(env)}, not {scheme}")
    parts = [part async for part in env.client.files.survey()]
    count = len(env.cluster.chunks)
    by_machine = [[node.name for node in machine] for machine in env.cluster.machines()]
    for groups, survived in (([[name] for name in env.cluster.chunks], disks), (by_machine, machines)):
        for lost in (survived, survived + 1):
            choices = ([name for group in some for name in group] for some in combinations(groups, lost))
            is_fatal = any(losses(parts, names, count).files_lost for names in choices)
            check(is_fatal == (lost > survived), f"whatif is wrong about losing {lost} of {groups}")
    is_stuck = any(losses(parts, [name], count).chunks_without_place for name in env.cluster.chunks)
    check(is_stuck != has_spare, "whatif is wrong about a spare disk")


GUIDE = {
    (1, 2): ("2", 1, 0, False),
    (1, 3): ("2+1", 1, 0, False),
    (1, 4): ("2+2", 2, 0, False),
    (1, 5): ("3+2", 2, 0, False),
    (1, 12): ("4+2", 2, 0, True),
    (2, 4): ("2+2", 2, 1, True),
    (3, 1): ("2+1", 1, 1, False),
    (3, 4): ("4+2", 2, 1, True),
    (6, 1): ("4+2", 2, 2, False),
}
"""The table of doc/redundancy.md, by machines and their disks."""

SCENARIOS = (
    Scenario("S62", "three machines of four disks", three_by_four, shape(3, 4)),
    *(
        Scenario("S60", "the guide's row {} x {}".format(*size), partial(as_the_guide_says, *row), shape(*size))
        for size, row in GUIDE.items()
    ),
)
