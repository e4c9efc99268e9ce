"""Scenarios of erasure coding: conversions, reads, repair and rebuilds (S60 to S64)."""

from collections.abc import Callable
from functools import partial
from weakref import WeakKeyDictionary

from attrs import evolve

from dfs.client.admin.check import Finding
from dfs.client.errors import BadRequest, ChunkUnreadable
from dfs.client.rebuild.recovery import Finding as RebuildFinding
from dfs.client.rebuild.recovery import Verdict
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import conversions
from dfs.protocol.messages import NodeChange, RebalanceAction
from dfs.protocol.values import NodeState
from dfs.simulation.checks.shards import stripes, unconverted
from dfs.simulation.cluster.cluster import DATA, ClusterSettings
from dfs.simulation.cluster.inspection import Chunk, chunk_server_states, head_of, leader_of, store_of
from dfs.simulation.scenarios import rebuilding
from dfs.simulation.scenarios.failing_disks import DEFAULTS
from dfs.simulation.scenarios.moves import change, chunks, nodes
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, refused

CHUNK = 128 << 10
SIX = ClusterSettings(meta_nodes=1, chunk_servers=6, chunk_size=CHUNK, tick=0.2, patience=8.0)
SEVEN = evolve(SIX, chunk_servers=7)
RETURNING = evolve(DEFAULTS, chunk_servers=5, chunk_size=CHUNK, settle_after=150.0, scrub_period=86400.0)


async def fill(env: Environment) -> None:
    """Store files with whole chunks, with a chunk whose shards need padding, and with chunks that are too small to be
    coded.
    """
    await env.put("d/whole", 2 * CHUNK)
    await env.put("d/odd", CHUNK + 70_001)
    await env.put("d/tail", CHUNK + 10)
    await env.put("d/small", 1000)


async def converted(env: Environment, scheme: str | None = None, timeout: float = 60.0) -> None:
    """Set the redundancy scheme, if one is given, and wait until all conversions have ended."""
    if scheme is not None:
        await (await env.client.enter()).folders.set_redundancy("d", scheme)

    def left() -> str:
        leader = env.cluster.leader()
        return (leader and unconverted(store_of(leader.program))) or env.durability.replica_problem(full=True)

    end = env.world.clock.now + timeout
    while problem := left():
        check(env.world.clock.now < end, f"it is not converted within {timeout:g} s: {problem}")
        await env.sleep(0.1)


def schemes(env: Environment) -> set[str]:
    return {str(chunk.coded.scheme) for chunk in chunks(env) if chunk.coded}


def stored_bytes(env: Environment) -> int:
    """Sum the lengths of all replicas and shards on the chunk servers, without footers."""
    servers = env.cluster.chunk_servers()
    return sum(held.length for _, server in servers if server.store for held in server.store.index.page(b"", 999)[0])


def is_in(env: Environment, name: str, state: NodeState) -> bool:
    leader = env.cluster.leader()
    return leader is not None and chunk_server_states(leader.program).get(name) is state


async def check_ranges(env: Environment, name: str) -> None:
    """Check reads of ranges of a file: within a shard, across shards and across chunks."""
    file = await (await env.cluster.client().enter()).open(name)
    content = env.stored[name]
    for offset, length in ((5, 10), (CHUNK // 4 - 3, 7), (CHUNK - 9, 40_000), (len(content) - 1, 9), (1, len(content))):
        check(await file.read_range(offset, length) == content[offset : offset + length], f"{offset}+{length} differs")


async def findings(env: Environment) -> list[Finding]:
    found: list[Finding] = []
    await (await env.client.enter()).check("", found.append, deep=True)
    return found


async def two_disks_away(env: Environment) -> None:
    """At 4+2 the chunks take 1.5 times their size, and are read with any two disks away but not with three."""
    await fill(env)
    await env.put("d/own", 2 * CHUNK, replication=1)
    await refused((await env.client.enter()).folders.set_redundancy("d", "5+2"), BadRequest)
    await converted(env, "4+2")
    expected = 6 * (4 * CHUNK // 4 + -(-70_001 // 4)) + 3 * 1010 + 2 * CHUNK
    check(stored_bytes(env) == expected, f"the disks hold {stored_bytes(env)} bytes, not {expected}")
    check(not await findings(env), "fsck finds fault with a healthy cluster")
    await env.client.files.delete("d/own")
    del env.stored["d/own"]
    servers = list(env.cluster.chunks.values())
    for away in (servers[:2], servers[2:4], servers[4:]):
        for node in away:
            node.kill()
        await env.check_readable()
        await check_ranges(env, "d/odd")
        env.cluster.start()
        await env.cluster.wait_ready()
    for node in servers[:3]:
        node.kill()
    await refused(env.client.download("d/whole"), ChunkUnreadable)
    env.cluster.start()
    await env.cluster.wait_ready()
    for name in list(env.stored):
        await env.client.files.delete(name)
        del env.stored[name]
    await env.until(lambda: not stored_bytes(env), 90.0, "the deleted files leave no shard")


async def there_and_back(env: Environment) -> None:
    """A folder goes through several schemes.  Files that were opened before a change are read after it."""
    await fill(env)
    client = await env.client.enter()
    for scheme in ("2+1", "4+2", "4+1", "4+2", "2", "3"):
        file = await client.open("d/odd", offset=0, length=2 * CHUNK)
        await converted(env, scheme)
        check(schemes(env) == ({scheme} if "+" in scheme else set()), f"{schemes(env)} are in force, not {scheme}")
        check(await file.read() == env.stored["d/odd"], f"a reader did not follow the change to {scheme}")
    check(stored_bytes(env) == 3 * sum(map(len, env.stored.values())), "pieces of former schemes are left")
    await client.folders.set_redundancy("d", "2+2")
    await env.put("d/later", CHUNK)
    await env.put("elsewhere", CHUNK)
    await converted(env)
    for name, is_coded in (("d/later", True), ("elsewhere", False)):
        async for chunk in client.chunks(await client.stat(name)):
            check((chunk.stripe is not None) == is_coded, f"{name} is stored as {chunk}")


async def changed_meanwhile(env: Environment) -> None:
    """The scheme changes again while the shards of the former one are being proven."""
    await env.put("d/one", CHUNK)
    await (await env.client.enter()).folders.set_redundancy("d", "4+2")
    leader = env.cluster.leader()
    assert leader is not None
    file_id = chunks(env)[0].ref.file_id
    store = store_of(leader.program)
    while not (chunk := conversions.pieces(store, file_id, 0)) or sum(map(_is_held, chunk.by_index.values())) < 7:
        await env.sleep(0.001)
    await env.sleep(0.01)
    await converted(env, "3+2", timeout=20.0)


def _is_held(piece: conversions.Piece) -> bool:
    return bool(piece.numbers)


async def repaired(env: Environment) -> None:
    """Lost and rotten shards are rebuilt on disks that have none of their chunk; drains and rebalancing move shards."""
    await fill(env)
    await env.put("d/more", 6 * CHUNK)
    await converted(env, "3+2")
    lost = [env.cluster.chunks[name] for name in ("chunk-1", "chunk-2")]
    for node in lost:
        node.kill()
    others = [name for name in env.cluster.chunks if name not in ("chunk-1", "chunk-2")]

    def is_whole_on(names: list[str]) -> bool:
        held = [[sum(env.durability.holds(name, each) for each in shards) for name in names] for shards in coded(env)]
        return bool(held) and all(sorted(counts)[-5:] == [1] * 5 for counts in held)

    await env.until(partial(is_whole_on, others), 60.0, "each chunk has five shards on five disks")
    env.cluster.start()
    await converted(env)
    shard = coded(env)[0][0]
    name = nodes(env)[shard.record.nodes[0]].name
    env.durability.damaged = {name}
    file_name = env.durability.path(shard).rpartition("/")[2].removesuffix(".chunk")
    (replica,) = [each for each in env.replicas.stored(name) if each.name == file_name]
    replica.rot(env.cluster.chunks[name].host.disk, 7)
    await env.check_readable()
    await converted(env)
    await change(env, "chunk-3", NodeChange.DRAIN)
    await env.until(partial(is_in, env, "chunk-3", NodeState.DRAINED), 60.0, "chunk-3 is drained")
    await change(env, "chunk-3", NodeChange.REMOVE)
    await env.until(lambda: len(nodes(env)) == 6, 60.0, "chunk-3 is removed")
    env.cluster.chunks.pop("chunk-3").kill()
    for node in env.cluster.chunks.values():
        node.host.disk.capacity = 80 << 20
    env.cluster.add_chunk_server("chunk-9").start()
    await env.until(partial(is_in, env, "chunk-9", NodeState.ALIVE), 10.0, "chunk-9 is known")
    await env.client.files.operator.rebalance(RebalanceAction.START, 1)
    holds = partial(env.durability.holds, "chunk-9")
    await env.until(lambda: any(any(map(holds, shards)) for shards in coded(env)), 90.0, "chunk-9 gets shards")
    await env.client.files.operator.rebalance(RebalanceAction.STOP)


async def after_a_return(is_drained: bool, env: Environment) -> None:
    """A disk was healed onto the only spare one, and is back.  The next disk that dies or is drained is healed long
    before the surplus shards are trimmed, and in the end each disk has one shard of a chunk."""
    await (await env.client.enter()).folders.set_redundancy("d", "2+2")
    await env.put("d/many", 8 * CHUNK)
    await converted(env)

    def is_whole_without(name: str) -> bool:
        others = [each for each in env.cluster.chunks if each != name]
        return all(any(env.durability.holds(each, shard) for each in others) for row in coded(env) for shard in row)

    env.cluster.chunks["chunk-5"].kill()
    await env.until(partial(is_whole_without, "chunk-5"), 60.0, "the first loss is healed")
    await env.sleep(10.0)
    env.cluster.start()
    await env.cluster.wait_ready()
    if is_drained:
        await change(env, "chunk-4", NodeChange.DRAIN)
        await env.until(partial(is_in, env, "chunk-4", NodeState.DRAINED), 60.0, "chunk-4 is drained")
    env.cluster.chunks["chunk-4"].kill()
    await env.until(partial(is_whole_without, "chunk-4"), 60.0, "the second loss is healed")
    await env.until(partial(is_in, env, "chunk-4", NodeState.DEAD), 60.0, "chunk-4 is dead")
    await change(env, "chunk-4", NodeChange.REMOVE)
    env.cluster.chunks.pop("chunk-4")

    def is_spread() -> bool:
        holders = [[node for shard in row for node in shard.record.nodes] for row in coded(env)]
        return all(len(each) == len(set(each)) == 4 for each in holders)

    await env.until(is_spread, RETURNING.settle_after + 60.0, "each chunk has four shards on four disks")


def coded(env: Environment) -> list[list[Chunk]]:
    leader = env.cluster.leader()
    head = leader and head_of(leader.program)
    return _stripes_at(store_of(leader.program), head.index) if leader and head else []


_known_stripes: WeakKeyDictionary[IKeyValueStore, tuple[int, list[list[Chunk]]]] = WeakKeyDictionary()
"""Weak, since a store keeps its whole world alive, which the garbage collector would walk in each later scenario."""


def _stripes_at(store: IKeyValueStore, applied: int) -> list[list[Chunk]]:
    """Return the shards of each coded chunk, cached by the ``applied`` index.  A condition is tested after every event,
    but the tables change only with that index.
    """
    known = _known_stripes.get(store)
    if known is None or known[0] != applied:
        known = _known_stripes[store] = applied, list(stripes(store))
    return known[1]


async def through_crashes(env: Environment) -> None:
    """The leader, a chunk server or everything is killed or loses power in the middle of conversions and repairs."""
    await fill(env)

    def is_at_work() -> bool:
        leader = env.cluster.leader()
        state = leader and leader_of(leader.program)
        return bool(state and (state.conversions.running or state.repair_planner.is_busy()))

    for scheme in ("2+2", "3+2", "3", "2+2"):
        await (await env.client.enter()).folders.set_redundancy("d", scheme)
        for _ in range(2):
            await wait_for(env, is_at_work)
            await env.sleep(env.dice.between(0.0, 1.5))
            everyone = list(env.cluster.nodes.values())
            for node in env.dice.pick([everyone, [await env.leader()], [env.dice.pick(everyone)]]):
                env.dice.pick([node.kill, node.crash])()
            await env.sleep(env.dice.pick([0.1, 4.0]))
            env.cluster.start()
            await env.cluster.wait_ready()
        await env.check_readable()


async def wait_for(env: Environment, predicate: Callable[[], bool]) -> None:
    """Wait until the predicate holds, but at most five virtual seconds.  A timeout is no failure."""
    for _ in range(100):
        if predicate():
            return
        await env.sleep(0.05)


async def plainly(env: Environment) -> None:
    """Store a file, and convert it to 2+2.  Nothing fails, unless a test makes it."""
    await env.put("d/odd", CHUNK + 70_001)
    await converted(env, "2+2")


async def disk_fills(env: Environment) -> None:
    """A disk is full while chunks are coded: they keep their copies, and the cluster says why, until there is free
    space.
    """
    await fill(env)
    client = await env.client.enter()
    disk = env.cluster.chunks["chunk-4"].host.disk
    capacity = disk.capacity
    disk.capacity = disk.used + 1000
    await client.folders.set_redundancy("d", "4+2")
    await env.sleep(12.0)
    coding = await client.folders.coding()
    check(not schemes(env), "chunks were switched though a shard had no place")
    check(coding.waiting_bytes == 4 * CHUNK + 70_001 and "6 working disks" in coding.obstacle, f"it reports {coding}")
    await env.check_readable()
    disk.capacity = capacity
    await converted(env, timeout=120.0)


async def rebuild_without_two_disks(env: Environment) -> None:
    """Lose two disks and all metadata, rebuild, and start the cluster again."""
    for name in ("chunk-2", "chunk-5"):
        env.cluster.chunks[name].kill()
        env.cluster.chunks[name].host.disk.remove_tree(DATA)
    rebuilding.lose_metadata(env, moved=False)
    await env.sleep(rebuilding.LOST_FOR)
    found: list[RebuildFinding] = []
    await rebuilding.rebuilt(env, found, allow_missing=True)
    check({each.verdict for each in found} == {Verdict.RECOVERED}, f"the rebuild found {found}")
    await env.sleep(1.0)
    env.cluster.start()
    env.client = env.cluster.client()
    await env.cluster.wait_ready()


async def rebuilt_from_shards(env: Environment) -> None:
    """All metadata and two disks are lost.  A multipart object and plain files come back from their shards."""
    env.durability.stop()  # it watches one history of the metadata
    await env.put("d/odd", CHUNK + 70_001)
    client = await env.client.enter()
    parts = [env.content(CHUNK + 1), env.content(90_000)]
    upload = await client.multipart.begin("d/parts")
    sent = [await client.multipart.upload_part(upload, at, part, chunk_size=CHUNK) for at, part in enumerate(parts, 1)]
    await client.multipart.complete(upload, sent)
    env.stored["d/parts"] = b"".join(parts)
    await env.sleep(2.0)
    await converted(env, "4+2")
    await rebuild_without_two_disks(env)
    await converted(env, timeout=120.0)
    check(schemes(env) == {"4+2"} and not await findings(env), "the files are not whole as 4+2 again")


SCENARIOS = (
    Scenario("S60", "two disks of six are away", two_disks_away, SIX),
    Scenario("S61", "a folder changes its scheme", there_and_back, SIX),
    Scenario("S61", "a scheme changes during a proof", changed_meanwhile, SIX),
    Scenario("S62", "shards are repaired and moved", repaired, SEVEN),
    Scenario("S62", "a disk dies after another has returned", partial(after_a_return, False), RETURNING),
    Scenario("S62", "a disk is drained after another has returned", partial(after_a_return, True), RETURNING),
    Scenario("S63", "conversions through crashes", through_crashes, evolve(SIX, meta_nodes=3)),
    Scenario("S63", "a folder is coded", plainly, evolve(SIX, chunk_servers=4)),
    Scenario("S63", "a disk fills during coding", disk_fills, SIX),
    Scenario("S64", "a rebuild from shards", rebuilt_from_shards, SIX),
)
