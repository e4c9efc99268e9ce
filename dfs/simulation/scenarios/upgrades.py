"""Servers of several releases in one cluster (S39)."""

from dfs.protocol.values import NodeState
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.cluster.inspection import spoken_versions
from dfs.simulation.cluster.nodes import SimulatedNode
from dfs.simulation.scenarios.moves import whole_without
from dfs.simulation.scenarios.replicas import state
from dfs.simulation.scenarios.scenario import Environment, Scenario, check

OLD = (1, 1)
NEW = (1, 2)


async def restarted(env: Environment, node: SimulatedNode, versions: tuple[int, int]) -> None:
    """Stop a server cleanly, and start it again with a release that speaks these protocol versions."""
    env.cluster.versions[node.name] = versions
    await node.stop()
    node.start()


async def rolling_upgrade(env: Environment) -> None:
    """The servers are upgraded in turn to a release that also speaks a later protocol version, and one is downgraded
    midway.  Clients of the old release work all the while, and each pair speaks the highest version that both know.
    """
    await env.put("before")
    for number, node in enumerate(list(env.cluster.nodes.values())):
        upload = env.client.run(env.put(f"f{number}", 300_000))
        await restarted(env, node, NEW)
        await upload
        if number == 2:  # the metadata servers are new, the chunk servers old
            leader = await env.leader()
            await env.until(lambda: env.cluster.leader() is not None, 10.0, "a leader")
            await env.sleep(2.0)
            check(spoken_versions(leader.program) == {1, 2}, f"it speaks {spoken_versions(leader.program)}")
            await restarted(env, node, OLD)
            await env.put("gone back")
            await restarted(env, node, NEW)
        await env.check_readable()


async def packing_on_and_off(env: Environment) -> None:
    """Chunk servers turn the packing of small chunks on in turn, and off again, so replicas of one chunk have both
    layouts.  Stored replicas stay where they are, and can be read, copied between the layouts, and deleted.
    """
    await env.put("files")
    check(layouts(env) == {name: {FILE} for name in env.cluster.chunks}, f"at first: {layouts(env)}")
    for name, node in list(env.cluster.chunks.items()):
        before = env.replicas.names(name)
        await packs(env, node, True)
        check(env.replicas.names(name) == before, "a start that packs has touched what is there")
        await env.put(f"with {name}")
        await env.check_readable()
    found = layouts(env)
    check(sum(len(each) == 2 for each in found.values()) > 1, f"in between: {found}")
    await env.until(lambda: not env.durability.replica_problem(full=True), 10.0, "all replicas of each chunk")
    env.cluster.chunks["chunk-1"].kill()
    await packs(env, env.cluster.chunks["chunk-2"], False)
    await env.until(lambda: state(env, "chunk-1") is NodeState.DEAD, 20.0, "chunk-1 is dead to the others")
    await env.until(lambda: whole_without(env, "chunk-1"), 60.0, "copies between both layouts")
    for node in list(env.cluster.chunks.values())[1:]:
        await packs(env, node, False)
        await env.put(f"without {node.name}")
        await env.check_readable()
    for name in list(env.stored):
        await env.client.files.delete(name)
        del env.stored[name]
    others = list(env.cluster.chunks)[1:]
    await env.until(lambda: not any(map(env.replicas.names, others)), 150.0, "nothing is left of either layout")


async def packs(env: Environment, node: SimulatedNode, wanted: bool) -> None:
    """Stop a chunk server cleanly, and start it again with DFS_SEGMENTS on or off."""
    env.cluster.packs[node.name] = wanted
    await node.stop()
    node.start()
    await env.until(lambda: env.replicas.is_open(node.name), 20.0, "it has gone through its folder")


FILE = "file"
SEGMENT = "segment"


def layouts(env: Environment) -> dict[str, set[str]]:
    """Return for each chunk server whether its replicas lie in files of their own, in segments, or both."""
    return {
        name: {FILE if replica.sha256 is None else SEGMENT for replica in env.replicas.stored(name)}
        for name in env.cluster.chunks
    }


SCENARIOS = (
    Scenario("S39", "packing on and off", packing_on_and_off, ClusterSettings(chunk_servers=4, segments=False)),
    Scenario("S39", "a rolling upgrade", rolling_upgrade, ClusterSettings(chunk_servers=4)),
)
