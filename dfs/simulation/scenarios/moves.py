"""Moves of replicas: surplus, drains, maintenance, racks, balance (S03, S04, S16, S17, S18, S20)."""

from attrs import evolve

from dfs.metaserver.placement.racks import closeness
from dfs.metaserver.tables import queries
from dfs.metaserver.tables.records import NodeRecord
from dfs.protocol.messages import NodeChange, RebalanceAction
from dfs.protocol.values import NodeState
from dfs.simulation.cluster.cluster import DATA, ClusterSettings
from dfs.simulation.cluster.disk_view import paths
from dfs.simulation.cluster.inspection import Chunk, committed_chunks, store_of
from dfs.simulation.scenarios.replicas import state
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, outcome

FIVE = ClusterSettings(chunk_servers=5)
RACKS = ClusterSettings(chunk_servers=6, racks=("dc1/r1", "dc1/r2", "dc1/r3"))


def chunks(env: Environment) -> list[Chunk]:
    """Every committed chunk by the leader's tables; none without a leader."""
    leader = env.cluster.leader()
    return [] if leader is None else list(committed_chunks(store_of(leader.program)))


def nodes(env: Environment) -> dict[int, NodeRecord]:
    """Every chunk server that the leader's tables have."""
    leader = env.cluster.leader()
    return {} if leader is None else dict(queries.nodes_page(store_of(leader.program)))


def is_exact(env: Environment) -> bool:
    """Whether each chunk is recorded as often as wanted, and no trim is under way."""
    leader = env.cluster.leader()
    found = chunks(env)
    if leader is None or not found or any(len(chunk.record.nodes) != chunk.wanted for chunk in found):
        return False
    return all(record.gone_ms for _, _, record in queries.retired_page(store_of(leader.program)))


def whole_without(env: Environment, name: str) -> bool:
    """Whether each chunk is intact on as many disks as wanted, not counting the disk of this node."""
    found = chunks(env)
    others = [other for other in env.cluster.chunks if other != name]
    return bool(found) and all(
        sum(env.durability.holds(other, chunk) for other in others) >= chunk.wanted for chunk in found
    )


def quarantined(env: Environment) -> int:
    """Count the files in the quarantine on all disks."""
    return sum(len(paths(node.host.disk, f"{DATA}/quarantine")) for node in env.cluster.chunks.values())


async def change(env: Environment, name: str, wish: NodeChange, seconds: float = 0.0) -> None:
    """Ask for a change of a chunk server's state, such as a drain, as an operator does."""
    client = await env.client.enter()
    await client.operator.change(name, wish, seconds)


async def fill(env: Environment, count: int = 6) -> None:
    """Store ``count`` files, and wait until each chunk has all its replicas."""
    for number in range(count):
        await env.put(f"f{number}")
    await env.until(lambda: not env.durability.replica_problem(full=True), 10.0, "three replicas of each chunk")


async def surplus_is_trimmed(env: Environment) -> None:
    """A dead node's chunks were copied when it comes back: the surplus is trimmed, into quarantine, and every chunk
    keeps as many whole replicas as wanted at any time (S16)."""
    await fill(env)
    env.cluster.chunks["chunk-1"].crash()
    await env.until(lambda: whole_without(env, "chunk-1"), 60.0, "three replicas without chunk-1")
    env.cluster.chunks["chunk-1"].start()
    await env.until(lambda: state(env, "chunk-1") is NodeState.ALIVE, 10.0, "chunk-1 alive again")
    check(not is_exact(env), "there is surplus to trim")
    await env.until(lambda: is_exact(env) and not env.durability.replica_problem(full=True), 60.0, "no surplus")
    check(quarantined(env) > 0, "what was trimmed is in quarantine")


async def rotten_survivors(env: Environment) -> None:
    """Surplus replicas are to be trimmed, but most of those that would stay have rotted unnoticed.  No intact replica
    is dropped in their favour.
    """
    await fill(env)
    env.cluster.chunks["chunk-1"].crash()
    await env.until(lambda: whole_without(env, "chunk-1"), 60.0, "three replicas without chunk-1")
    for name in ("chunk-2", "chunk-3"):
        disk = env.cluster.chunks[name].host.disk
        for replica in env.replicas.stored(name):
            replica.rot(disk, 1000)
    env.cluster.chunks["chunk-1"].start()
    for _ in range(100):
        await env.sleep(0.25)
        for chunk in chunks(env):
            good = [name for name in env.cluster.chunks if env.durability.holds(name, chunk)]
            check(good, f"no good replica of {chunk} is left in its place")
    await env.until(lambda: is_exact(env) and not env.durability.replica_problem(full=True), 90.0, "all whole again")


async def moves_through_crashes(env: Environment) -> None:
    """Nodes are drained and undrained while random servers are killed or lose power at any moment."""
    await fill(env)
    everybody = list(env.cluster.nodes)
    for turn in range(8):
        drained = f"chunk-{1 + turn % 5}"
        await outcome(change(env, drained, NodeChange.DRAIN))
        for _ in range(3):
            await env.sleep(env.dice.between(0.0, 1.5))
            victim = env.cluster.nodes[env.dice.pick(everybody)]
            if env.dice.pick([True, False]):
                victim.crash()
            else:
                victim.kill()
            await env.sleep(env.dice.between(0.0, 0.5))
            victim.start()
        await env.cluster.wait_leader()
        await outcome(change(env, drained, NodeChange.UNDRAIN))
        problem = env.durability.replica_problem()
        check(not problem, problem)
    for record in nodes(env).values():
        await outcome(change(env, record.name, NodeChange.UNDRAIN))


async def drained_while_written(env: Environment) -> None:
    """A node is drained while files are written to it; when it says drained, everything is whole without it, and it
    can be removed."""
    await fill(env, 3)
    writers = [env.cluster.client() for _ in range(2)]
    uploads = [writer.run(env.put(f"w{number}", 1_500_000, writer)) for number, writer in enumerate(writers)]
    await env.until(lambda: len(env.replicas.names("chunk-2")) > 8, 10.0, "uploads in progress")
    await change(env, "chunk-2", NodeChange.DRAIN)
    for _ in range(4_000):
        if state(env, "chunk-2") is NodeState.DRAINED:
            check(whole_without(env, "chunk-2"), "it says drained, and something is not whole without it")
        if state(env, "chunk-2") is NodeState.DRAINED and all(upload.called for upload in uploads):
            break
        await env.sleep(0.05)
    for upload in uploads:
        await upload
    await env.until(lambda: state(env, "chunk-2") is NodeState.DRAINED, 60.0, "drained after the uploads")
    check(whole_without(env, "chunk-2"), "everything is whole without it")
    await change(env, "chunk-2", NodeChange.REMOVE)
    await env.until(
        lambda: "chunk-2" not in {record.name for record in nodes(env).values()}, 60.0, "chunk-2 is forgotten"
    )
    removed = env.cluster.chunks.pop("chunk-2")
    await env.until(lambda: not removed.up, 20.0, "its process ends by itself")
    await env.check_readable()


async def dead_node_is_removed(env: Environment) -> None:
    """A node that never comes back is forgotten, with the garbage that it held; nothing waits for it any more."""
    await fill(env)
    env.cluster.chunks["chunk-1"].crash()
    await env.until(lambda: state(env, "chunk-1") is NodeState.DEAD, 10.0, "chunk-1 declared dead")
    await env.client.files.delete("f0")
    del env.stored["f0"]
    await change(env, "chunk-1", NodeChange.REMOVE)
    await env.until(
        lambda: "chunk-1" not in {record.name for record in nodes(env).values()}, 90.0, "chunk-1 is forgotten"
    )
    del env.cluster.chunks["chunk-1"]


async def announced_restart(env: Environment) -> None:
    """A node in announced maintenance is away much longer than the timeout, and nothing is copied.  When the announced
    time is over and it is still away, it counts as dead and everything is healed.
    """
    await fill(env)
    before = env.replicas.all_names()
    settings = env.cluster.settings
    await change(env, "chunk-1", NodeChange.MAINTENANCE, settings.dead_after * 4)
    node = env.cluster.chunks["chunk-1"]
    await node.stop()
    await env.sleep(settings.dead_after * 3)
    check(env.replicas.all_names() == before, "an announced restart made copies")
    check(state(env, "chunk-1") is NodeState.MAINTENANCE, f"it is {state(env, 'chunk-1')}")
    await env.until(lambda: state(env, "chunk-1") is NodeState.DEAD, settings.dead_after * 3, "dead in the end")
    await env.until(lambda: whole_without(env, "chunk-1"), 60.0, "three replicas without chunk-1")


def badly_spread(env: Environment) -> list[str]:
    """Describe the chunks whose replicas could lie farther apart, by the racks in the leader's tables."""
    records = nodes(env)
    racks = sorted({record.rack for record in records.values()})
    found = []
    for chunk in chunks(env):
        mine = [records[number].rack for number in chunk.record.nodes]
        for place, rack in enumerate(mine):
            others = mine[:place] + mine[place + 1 :]
            if any(closeness(other, others) < closeness(rack, others) for other in racks):
                found.append(f"{chunk} lies in {mine}")
                break
    return found


async def labels_change(env: Environment) -> None:
    """Two replicas of a chunk never share a rack while another rack has space.  When rack labels change the placement
    is corrected, and nothing is trimmed before it is copied.
    """
    await fill(env)
    check(not badly_spread(env), f"from the beginning: {badly_spread(env)[:3]}")
    for name, rack in (("chunk-2", "dc1/r1"), ("chunk-5", "dc2/r1")):
        node = env.cluster.chunks[name]
        env.cluster.relabel(name, rack)
        node.kill()
        node.start()
    await env.until(lambda: badly_spread(env), 20.0, "the labels have changed")
    for _ in range(1_200):
        problem = env.durability.replica_problem()
        check(not problem, problem)
        if not badly_spread(env) and is_exact(env):
            break
        await env.sleep(0.1)
    check(not badly_spread(env), f"in the end: {badly_spread(env)[:3]}")


async def rebalanced(env: Environment) -> None:
    """A new node is empty while the others fill up: rebalancing moves replicas there, and stops by itself."""
    for node in env.cluster.chunks.values():
        node.host.disk.capacity = 1 << 27
    await fill(env, 12)
    joined = env.cluster.add_chunk_server("chunk-9")
    joined.host.disk.capacity = 1 << 27
    joined.start()
    await env.until(lambda: state(env, "chunk-9") is NodeState.ALIVE, 10.0, "chunk-9 is known")
    client = await env.client.enter()
    await client.operator.rebalance(RebalanceAction.START, 1)

    def spread() -> int:
        held = [record.bytes for record in nodes(env).values()]
        return max(held) - min(held)

    before = spread()
    await env.until(lambda: spread() < before // 3, 200.0, "the nodes are filled alike")
    await env.until(lambda: is_exact(env), 60.0, "nothing is left over")
    await client.operator.rebalance(RebalanceAction.STOP)


async def healed_as_announced(env: Environment) -> None:
    """While a dead node's chunks are copied at a set rate, each estimate of the time that is left proves right."""
    await env.put("film", 100 * env.cluster.settings.chunk_size)
    operator = (await env.client.enter()).operator
    clock = env.world.clock
    estimates: list[tuple[float, float]] = []
    env.cluster.chunks["chunk-4"].kill()
    while (found := await operator.redundancy()).chunks or not estimates:
        if found.left_ms is not None:
            estimates.append((clock.now, found.left_ms / 1000))
        await env.sleep(1.0)
    check(len(estimates) > 10, f"there were only these estimates: {estimates}")
    for at, seconds in estimates[3:]:  # the first second's worth goes at once
        took = clock.now - at
        check(abs(seconds - took) <= 2 + took / 3, f"{seconds} s were announced, and it took {took:.1f} s")


SCENARIOS = (
    Scenario("S12", "healing ends when it was announced", healed_as_announced, evolve(FIVE, move_rate=128 << 10)),
    Scenario("S03", "the surplus of a node that came back is trimmed", surplus_is_trimmed, FIVE),
    Scenario("S04", "an announced restart", announced_restart, FIVE),
    Scenario("S15", "a dead node is removed", dead_node_is_removed, FIVE),
    Scenario("S16", "rotten survivors", rotten_survivors, FIVE),
    Scenario("S17", "moves through crashes", moves_through_crashes, FIVE),
    Scenario("S18", "a node is drained while it is written to", drained_while_written, FIVE),
    Scenario("S20", "labels of racks change", labels_change, RACKS),
    Scenario("S20", "rebalanced onto a new node", rebalanced, ClusterSettings(chunk_servers=4)),
)
