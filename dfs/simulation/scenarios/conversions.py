"""Conversions that are interrupted, forgotten by the metadata, or short of room (S63, S65)."""

from __future__ import annotations

from functools import partial

from dfs.simulation.cluster.cluster import DATA
from dfs.simulation.cluster.disk_view import clone
from dfs.simulation.scenarios.coding import CHUNK, SIX, converted, findings, schemes
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, outcome
from dfs.simulation.world.disk import SimulatedDisk


async def log_entries_are_lost(before: str, after: str, knows_policy: bool, env: Environment) -> None:
    """The metadata goes back to before a conversion, as after `dfs serve --recover`.  Two disks are lost as well, so
    that there is no place to complete the new scheme."""
    env.durability.stop()  # it watches one history of the metadata
    await env.put("d/odd", CHUNK + 70_001)
    await converted(env, before)
    (member,), survivor = env.cluster.meta.values(), SimulatedDisk()
    if knows_policy:
        await env.client.files.folders.set_redundancy("d", after)
    await member.stop()
    clone(member.host.disk, survivor, DATA)
    member.start()
    await env.cluster.wait_ready()
    await converted(env, after)
    member.kill()
    member.host.disk.remove_tree(DATA)
    clone(survivor, member.host.disk, DATA)
    for name in ("chunk-2", "chunk-5"):
        env.cluster.chunks[name].kill()
    member.start()
    await env.cluster.wait_ready()
    await env.sleep(12.0)
    found = await outcome(env.cluster.client().download("d/odd"))
    check(found == env.stored["d/odd"], f"the file is not readable: {found!r:.200}")
    env.cluster.start()
    env.client = env.cluster.client()
    await env.cluster.wait_ready()
    await converted(env, after, 120.0)
    check(schemes(env) == ({after} if "+" in after else set()), f"{schemes(env)} are in force")
    check(not await findings(env), "fsck finds fault with the recovered file")


SCENARIOS = (
    Scenario("S65", "coding is forgotten", partial(log_entries_are_lost, "3", "4+2", True), SIX),
    Scenario("S65", "the way back is forgotten", partial(log_entries_are_lost, "4+2", "3", False), SIX),
    Scenario("S65", "a change of scheme is forgotten", partial(log_entries_are_lost, "2+2", "4+2", False), SIX),
)
