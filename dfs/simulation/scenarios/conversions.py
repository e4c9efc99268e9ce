"""Scenarios of conversions between schemes that are interrupted, forgotten by the metadata, short of free space, or of
shared bytes (S63 to S67).
"""

from collections import Counter
from collections.abc import Callable, Mapping
from functools import partial
from itertools import count

from attrs import evolve

from dfs.chunkserver.store.store import ChunkStore
from dfs.client.errors import BadRequest, ClusterFull
from dfs.disk.watermarks import Fullness, watermarks_of
from dfs.metaserver.tables import schema
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import ChunkRef
from dfs.simulation.cluster.cluster import DATA
from dfs.simulation.cluster.disk_view import clone
from dfs.simulation.cluster.inspection import leader_of, store_of
from dfs.simulation.cluster.nodes import SimulatedNode
from dfs.simulation.scenarios import rebuilding
from dfs.simulation.scenarios.coding import CHUNK, SIX, coded, converted, findings, schemes
from dfs.simulation.scenarios.moves import nodes
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, outcome, refused
from dfs.simulation.world.disk import SimulatedDisk

POLL_INTERVAL = 0.004  # seconds between two looks for the next step


async def log_entries_are_lost(before: str, after: str, knows_policy: bool, env: Environment) -> None:
    """The metadata goes back to before a conversion, as after `dfs serve --recover`.  Two disks are lost as well, so
    that there is no place to complete the new scheme."""
    env.durability.stop()  # it watches one history of the metadata
    await env.put("d/odd", CHUNK + 70_001)
    await converted(env, before)
    (member,) = env.cluster.meta.values()
    survivor = SimulatedDisk()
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
    check(bool((await env.client.files.monitor.lineage()).open_forks), "no fork is shown")
    await rebuilding.rebuilt(env, [])  # keeps the served state, so that surplus pieces may be deleted
    await converted(env, after, 120.0)
    check(schemes(env) == ({after} if "+" in after else set()), f"{schemes(env)} are in force")
    check(not await findings(env), "fsck finds fault with the recovered file")


async def replaced_copy_returns(is_full: bool, env: Environment) -> None:
    """A disk with a copy is away during a conversion, so that copy is retired but not deleted.  It returns
    when too few of the new shards are left."""
    await env.put("d/one", 70_001)
    await converted(env, "3")
    stores = {name: server.store for name, server in env.cluster.chunk_servers() if server.store}
    away = _held(stores)[0][0]
    env.cluster.chunks[away].kill()
    del stores[away]
    await env.client.files.folders.set_redundancy("d", "2+2")
    await env.until(lambda: schemes(env) == {"2+2"} and len(_held(stores)) == 4, 120.0, "only the shards are left")
    for name, _ in _held(stores)[:3]:
        env.cluster.chunks[name].kill()
    await env.sleep(12.0)
    node = env.cluster.chunks[away]
    if is_full:
        node.host.disk.fill(20_000)
    node.start()
    await env.sleep(5.0)
    if is_full:
        node.host.disk.fill(node.host.disk.capacity // 2)
        await env.sleep(65.0)
    found = await outcome(env.cluster.client().download("d/one"))
    check(found == env.stored["d/one"], f"the file is not readable: {found!r:.200}")
    env.cluster.start()
    await converted(env, timeout=240.0)
    check(schemes(env) == {"2+2"} and not await findings(env), "the file is not coded again")


async def with_little_room(env: Environment) -> None:
    """Copies have filled the disks until uploads are refused.  A conversion to an erasure code still succeeds, but one
    back to copies is refused.
    """
    await env.put("d/many", 3 * CHUNK)
    for node in env.cluster.chunks.values():
        node.host.disk.fill(watermarks_of(node.host.disk.capacity).uploads - CHUNK)
    await env.sleep(1.0)
    for length in (100, CHUNK):
        full = await refused(env.client.files.upload(env.content(length), "d/more"), ClusterFull)
        check(full.message.startswith("the disks are full (other programs "), f"an upload is told: {full}")
    levels = [server.fullness for server in (await env.client.files.status()).chunk_servers]
    check(levels == [Fullness.FULL] * 6, f"not 6 of 6 disks are full for uploads only: {levels}")
    await converted(env, "4+2")
    await env.sleep(1.0)
    error = await refused(env.client.files.folders.set_redundancy("d", "6"), BadRequest)
    check("would find no room" in str(error), f"it says {error}")


async def written_wrongly(env: Environment) -> None:
    """Each shard in turn reaches its disk with a flipped bit, while the page cache has the right bytes.  The
    conversion's verification notices, so all shards are intact when the copies are deleted.
    """
    stores = {name: server.store for name, server in env.cluster.chunk_servers() if server.store}
    for index in Scheme(2, 2).indexes(0):
        await converted(env, "3")
        await env.put(name := f"d/{index}", CHUNK)
        await (client := env.client.files).folders.set_redundancy("d", "2+2")
        file_id = (await client.stat(name)).file_id
        found = list[tuple[str, ChunkRef]]()
        while not found:
            await env.sleep(POLL_INTERVAL / 8)
            found = [(node, ref) for node, ref in _held(stores) if (ref.file_id, ref.index) == (file_id, index)]
        node, ref = found[0]
        env.cluster.chunks[node].host.disk.flip_bits(stores[node].disk.layout.path(ref), 7, hidden=True)
        await converted(env)
        for node, ref in _held(stores):
            verdict = await outcome(stores[node].verify(ref))
            check(not isinstance(verdict, Exception), f"the copies went although {node} says: {verdict}")
        await client.delete(name)
        del env.stored[name]
        await env.until(lambda: not _held(stores), 60.0, "the shards are deleted")


def _held(stores: Mapping[str, ChunkStore]) -> list[tuple[str, ChunkRef]]:
    pages = ((node, store.index.page(b"", 99)[0]) for node, store in stores.items())
    return [(node, ChunkRef(each.file_id, each.index, each.generation)) for node, page in pages for each in page]


# ---- bytes that files of several folders show


async def forms(env: Environment, *names: str) -> list[str]:
    """Return the redundancy of each of these files, as `dfs ls -l` shows it."""
    client = env.client.files
    return [each.word for each in await client.folders.schemes([await client.stat(name) for name in names])]


async def soon(env: Environment, expected: dict[str, str]) -> None:
    """Check that the files get the expected redundancy within seconds, and so not by the hourly walk."""
    for _ in range(40):
        await env.sleep(0.25)
        coding = await env.client.files.folders.coding()
        if not coding.waiting_bytes and await forms(env, *expected) == list(expected.values()):
            return await converted(env, timeout=15.0)
    check(False, f"{list(expected)} are stored as {await forms(env, *expected)}, not as {list(expected.values())}")


async def shared_bytes(env: Environment) -> None:
    """Files leave a folder with one copy by rename, copy and multipart copy.  Each becomes as safe as its new folder
    says, and stays so when the first folder changes."""
    client = await env.client.enter()
    await client.folders.set_redundancy("scratch", "1")
    await client.folders.set_redundancy("d", "4+2")
    for name in ("moved", "copied", "unset", "log", "stays", "deleted"):
        await env.put(f"scratch/{name}", 70_000)
    await client.upload(more := env.content(70_001), "scratch/log", append=True)
    env.stored["scratch/log"] += more
    await env.sleep(62.0)  # the walks that follow a new policy are over
    for name, target in (("moved", "d/moved"), ("unset", "other/unset"), ("log", "d/log")):
        await client.rename(f"scratch/{name}", target)
        env.stored[target] = env.stored.pop(f"scratch/{name}")
    await client.copy("scratch/copied", "d/copied")
    env.stored["d/copied"] = env.stored["scratch/copied"]
    await client.copy("scratch/deleted", "d/kept")  # as S3 clients move a file
    await client.delete("scratch/deleted")
    env.stored["d/kept"] = env.stored.pop("scratch/deleted")
    check((await client.folders.coding()).is_counting, "status does not know that files were moved")
    safe = dict.fromkeys(("d/moved", "d/copied", "scratch/copied", "d/log", "d/kept"), "4+2")
    await soon(env, safe | {"other/unset": "3", "scratch/stays": "1"})
    explained = [str(each.scheme) async for each in client.explain_file(await client.stat("d/log"))]
    check(explained == ["4+2"] * 2, f"the chunks of a composed file are explained as {explained}")
    await client.folders.set_redundancy("scratch", "2")
    await soon(env, safe | {"scratch/stays": "2"})
    await env.sleep(20.0)  # until the trash has let go of the former names
    await client.rename("d/log", "scratch/log")
    env.stored["scratch/log"] = env.stored.pop("d/log")
    await soon(env, {"scratch/log": "2"})


async def lowered_beside_a_copy(env: Environment) -> None:
    """Bytes were shared before any policy was set.  Their first folder is then set to one copy, which must not touch
    them for a moment.  While a conversion is held up, status says what is less safe than it should be."""
    client = await env.client.enter()
    await env.put("scratch/a", 70_000)
    await env.put("scratch/b", 70_000)
    await client.copy("scratch/a", "d/a")
    env.stored["d/a"] = env.stored["scratch/a"]
    await client.folders.set_redundancy("scratch", "1")
    for _ in range(60):
        await env.sleep(0.05)
        check(await forms(env, "d/a") == ["3"], "shared bytes were lowered")
    await soon(env, {"scratch/b": "1"})
    await client.folders.set_redundancy("e", "3+3")
    await soon(env, {"d/a": "3"})
    env.cluster.chunks["chunk-6"].kill()
    await env.sleep(5.0)
    await client.rename("d/a", "e/a")
    env.stored["e/a"] = env.stored.pop("d/a")
    await env.sleep(3.0)
    coding = await client.folders.coding()
    check(await forms(env, "e/a") == ["4"], "the file has not got further copies while it cannot be coded")
    check(coding.waiting_bytes == 70_000 and coding.obstacle, f"status says {coding}")


# ---- a kill at each step

type Victims = Callable[[Environment], list[SimulatedNode]]


def the_leader(env: Environment) -> list[SimulatedNode]:
    return list(filter(None, [env.cluster.leader()]))


def everything(env: Environment) -> list[SimulatedNode]:
    return list(env.cluster.nodes.values())


def coding_servers(env: Environment) -> list[SimulatedNode]:
    """Return the chunk servers that have a job of a conversion or a repair."""
    node = env.cluster.leader()
    if node is None or (leader := leader_of(node.program)) is None:
        return []
    numbers = (+leader.conversions.busy).keys() | (+Counter(leader.repair_planner._streams.busy)).keys()
    return [env.cluster.chunks[leader.services.roster.name(number)] for number in sorted(numbers)]


def _progress(env: Environment) -> object:
    """Return a value that changes with each step of a conversion: a job is ordered or ends, a piece is written or
    deleted, or a record changes.
    """
    leader = env.cluster.leader()
    records = leader and schema.CHUNKS.scan(store_of(leader.program), 100)
    pieces = [len(server.store.index) for _, server in env.cluster.chunk_servers() if server.store]
    return records, pieces, coding_servers(env)


async def _kill_at(env: Environment, step: int, victims: Victims) -> bool:
    """Kill the victims after so many steps of a conversion, and restart them.  Returns whether the work had so many
    steps.
    """
    seen = _progress(env)
    idle = 0.0
    while step and idle < 5.0:
        await env.sleep(POLL_INTERVAL)
        former = seen
        seen = _progress(env)
        step, idle = (step, idle + POLL_INTERVAL) if former == seen else (step - 1, 0.0)
    for node in () if step else victims(env):
        env.dice.pick([node.kill, node.crash])()
        env.counts["kill"] += 1
    await env.sleep(env.dice.pick([0.1, 0.1, 4.0]))
    env.cluster.start()
    await env.cluster.wait_ready()
    check(await env.client.download("d/one") == env.stored["d/one"], "the file came back as other bytes")
    await converted(env, timeout=240.0)
    return not step


async def killed_at_each_step(victims: Victims, env: Environment) -> None:
    """A chunk is coded, changes its scheme, has a shard rebuilt, and goes back to copies.  In the n-th round each of
    these is interrupted after n steps."""
    await env.put("d/one", 70_001)
    for step in count(1):
        were_killed = []
        for scheme in ("2+2", "3+2", "", "3"):
            if scheme:
                await env.client.files.folders.set_redundancy("d", scheme)
            else:
                env.cluster.chunks[nodes(env)[env.dice.pick(coded(env)[0]).record.nodes[0]].name].kill()
            were_killed.append(await _kill_at(env, step, victims))
        if not any(were_killed):
            return


SCENARIOS = (
    Scenario("S63", "coding with little room", with_little_room, SIX),
    Scenario("S63", "a disk writes a shard wrongly", written_wrongly, evolve(SIX, chunk_servers=4, segments=False)),
    Scenario("S66", "files leave a folder with one copy", shared_bytes, evolve(SIX, keep_deleted=20.0)),
    Scenario("S66", "a folder is lowered beside a copy", lowered_beside_a_copy, SIX),
    Scenario("S67", "the leader dies at each step", partial(killed_at_each_step, the_leader), SIX),
    Scenario("S67", "the coder dies at each step", partial(killed_at_each_step, coding_servers), SIX),
    Scenario("S67", "everything dies at each step", partial(killed_at_each_step, everything), SIX),
    Scenario("S63", "a replaced copy returns", partial(replaced_copy_returns, False), SIX),
    Scenario("S63", "a replaced copy returns on a full disk", partial(replaced_copy_returns, True), SIX),
    Scenario("S65", "coding is forgotten", partial(log_entries_are_lost, "3", "4+2", True), SIX),
    Scenario("S65", "the way back is forgotten", partial(log_entries_are_lost, "4+2", "3", False), SIX),
    Scenario("S65", "a change of scheme is forgotten", partial(log_entries_are_lost, "2+2", "4+2", False), SIX),
)
