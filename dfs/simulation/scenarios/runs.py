"""Small copies and shards are healed and moved in runs, whatever happens to a run on its way (S07, S12, S18)."""

from twisted.internet.defer import Deferred, gatherResults

from dfs.protocol.messages import NodeChange
from dfs.protocol.values import NodeState
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.cluster.inspection import Chunk
from dfs.simulation.cluster.nodes import SimulatedNode
from dfs.simulation.scenarios.coding import converted
from dfs.simulation.scenarios.moves import change, chunks, nodes
from dfs.simulation.scenarios.replicas import state
from dfs.simulation.scenarios.scenario import Environment, Scenario, check

FOUR = ClusterSettings(meta_nodes=1, chunk_servers=4, chunk_size=128 << 10, tick=0.2, scrub_period=86400.0)
SMALL_FILES = 80
CODED_FILES = 16
SHARD = 33_000  # bytes that each shard has at least, and no copy has
SOURCES = ("chunk-1", "chunk-2", "chunk-3")
OLD = "chunk-4"
NEW = "chunk-5"


async def with_new_disk(env: Environment) -> SimulatedNode:
    """Store small files as copies and as small shards of 2+2.  Then add a fifth disk, and return it."""
    files = await env.client.enter()
    await files.folders.set_redundancy("d", "2+2")
    lengths = [100 + 50 * number for number in range(SMALL_FILES)] + [
        2 * SHARD + number for number in range(CODED_FILES)
    ]
    env.stored |= {f"d/{number}": env.content(length) for number, length in enumerate(lengths)}
    await gatherResults([Deferred.fromCoroutine(files.upload(content, name)) for name, content in env.stored.items()])
    await converted(env)

    new = env.cluster.add_chunk_server(NEW)
    new.start()
    await env.until(lambda: state(env, NEW) is NodeState.ALIVE, 10.0, "the new disk is known")
    return new


def lacking(env: Environment) -> list[Chunk]:
    """The chunks and shards that are not recorded as often as wanted, if the old disk is left out."""
    old = {number for number, record in nodes(env).items() if record.name == OLD}
    return [chunk for chunk in chunks(env) if len(set(chunk.record.nodes) - old) < chunk.wanted]


async def healed(env: Environment) -> None:
    """Wait until nothing needs the old disk, and check that all is intact on the others that were not damaged."""
    await env.cluster.until(lambda: not lacking(env), 90.0, "nothing needs the old disk", interval=0.5)
    names = {number: record.name for number, record in nodes(env).items()}
    for chunk in chunks(env):
        for name in (names[number] for number in chunk.record.nodes):
            check(name in env.durability.damaged or env.durability.holds(name, chunk), f"{name} lacks {chunk}")


async def is_receiving(env: Environment, new: SimulatedNode) -> None:
    """Slow the new disk down, and wait until a put has come to it."""
    new.host.disk.slowness = 200.0
    await env.cluster.until(lambda: new.program.service.streams, 30.0, "a run has come", interval=0.005)
    new.host.disk.slowness = 1.0


async def disk_is_replaced(env: Environment) -> None:
    """A disk dies, and its small copies and shards are made anew.  Status never owes less than is missing."""
    await with_new_disk(env)
    env.cluster.chunks[OLD].crash()
    await env.until(lambda: state(env, OLD) is NodeState.DEAD, 20.0, "the old disk is dead")
    while True:
        owed = await (await env.client.enter()).operator.redundancy()
        missing = len(lacking(env))
        check(owed.counting or owed.chunks >= missing, f"status owes {owed.chunks} chunks, and {missing} are missing")
        if not missing:
            break
        await env.sleep(0.1)
    await healed(env)


async def rot_within_runs(env: Environment) -> None:
    """The sources have rotten copies and shards among their sound ones.  None spreads, and none holds up the others."""
    await with_new_disk(env)
    sources = [env.cluster.chunks[name] for name in SOURCES]
    env.durability.damaged = SOURCES
    names = sorted({name for source in sources for name in env.replicas.names(source.name)})
    for turn, source in enumerate(sources):
        spoilt = names[turn::8]  # so no chunk has two rotten copies
        for replica in env.replicas.stored(source.name):
            if replica.name in spoilt and replica.size < SHARD:
                replica.rot(source.host.disk, 50)
    for replica in [each for each in env.replicas.stored(SOURCES[0]) if each.size >= SHARD][::3]:
        replica.rot(sources[0].host.disk, 50)
    env.cluster.chunks[OLD].crash()
    await healed(env)

    check(not env.replicas.half(NEW), "rot has spread to the new disk")
    check(any(source.program.store.damage.corrupt for source in sources), "no run has met a rotten replica")
    await (await env.client.enter()).check("", lambda finding: None, deep=True)  # finds those that no run has read


async def target_dies(env: Environment) -> None:
    """The target loses power while it stores a run, and returns."""
    new = await with_new_disk(env)
    env.cluster.chunks[OLD].crash()
    await is_receiving(env, new)
    new.crash()
    await env.sleep(1.0)
    new.start()
    await healed(env)


async def sources_die(env: Environment) -> None:
    """The sources are killed while their runs are on the way, so that no result is reported.  Then they return."""
    new = await with_new_disk(env)
    env.cluster.chunks[OLD].crash()
    await is_receiving(env, new)
    sources = [env.cluster.chunks[name] for name in SOURCES]
    for source in sources:
        source.kill()
    await env.sleep(1.0)
    for source in sources:
        source.start()
    await healed(env)


async def target_fills_up(env: Environment) -> None:
    """Another program fills the target after its runs were planned.  They are refused, and go on once it has space."""
    new = await with_new_disk(env)
    free_space = new.program.store.disk.free_space
    free = new.host.disk.free
    env.cluster.chunks[OLD].crash()
    await is_receiving(env, new)
    new.host.disk.fill(free_space.watermarks.healing + (40 << 10))
    await env.sleep(8.0)
    check(lacking(env), "the full disk has taken everything")
    check(new.host.disk.free >= free_space.watermarks.log, "healing has taken the space of the metadata")
    new.host.disk.fill(free)
    await healed(env)


async def disk_is_retired(env: Environment) -> None:
    """A drained disk is done only when all its small copies and shards are on the others."""
    await with_new_disk(env)
    await change(env, OLD, NodeChange.DRAIN)
    await env.until(lambda: state(env, OLD) is NodeState.DRAINED, 90.0, "the disk is drained")
    check(not lacking(env), "the drain ended too early")
    await healed(env)
    await env.check_readable()


SCENARIOS = (
    Scenario("S12", "small files heal in runs", disk_is_replaced, FOUR),
    Scenario("S07", "rot within runs", rot_within_runs, FOUR),
    Scenario("S12", "the target of a run dies", target_dies, FOUR),
    Scenario("S12", "the sources of runs die", sources_die, FOUR),
    Scenario("S12", "the target of a run fills up", target_fills_up, FOUR),
    Scenario("S18", "small files leave a disk in runs", disk_is_retired, FOUR, heals=False),
)
