"""Small files under reserved ids (S15, S16, S26).  Several append, since an append that took effect twice shows."""

from twisted.internet.defer import Deferred, gatherResults

from dfs.client.api import Client
from dfs.client.errors import FileExists
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.tables import schema
from dfs.protocol.messages import ProblemKind
from dfs.simulation.cluster.inspection import leader_of
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, ending, outcome


async def leadership(env: Environment) -> Leader:
    """Wait until the leader has the inventories of the chunk servers, and return it."""
    await env.sleep(3.0)
    leader = leader_of((await env.leader()).program)
    assert leader is not None
    return leader


async def put(env: Environment, name: str, length: int) -> int:
    """Store a file from memory, and return its id."""
    env.stored[name] = env.content(length)
    return (await (await env.client.enter()).upload(env.stored[name], name)).file_id


async def warmed(env: Environment) -> tuple[Leader, Client]:
    """Store some files, so that the leader has a range of ids and the client is connected to every chunk server.
    Returns both.
    """
    leader = await leadership(env)
    for number in range(20):
        await put(env, f"f{number}", 100)
    return leader, env.client.files


def cut_from_metadata(env: Environment) -> None:
    """Partition every chunk server from every metadata server."""
    for chunk in env.cluster.chunks:
        for meta in env.cluster.meta:
            env.world.partition(chunk, meta)


def replicas(env: Environment) -> int:
    return sum(map(len, env.replicas.all_names().values()))


async def one_entry(env: Environment) -> None:
    """Sixteen files take one log entry and survive a power cut of all servers right after it."""
    leader, files = await warmed(env)
    before = leader.services.database.applied
    batch = {f"batch/{number}": env.content(4096) for number in range(16)}
    await gatherResults([Deferred.fromCoroutine(files.upload(content, name)) for name, content in batch.items()])
    env.stored |= batch
    entries = leader.services.database.applied - before
    check(entries == 1, f"the batch took {entries} entries")
    for node in env.cluster.nodes.values():
        node.crash()


async def few_rounds(env: Environment) -> None:
    """A folder of 64 small files comes down in four rounds of sixteen, each with one request to one chunk server."""
    await leadership(env)
    for number in range(64):
        await put(env, f"top/{number // 10}/{number}", 100)
    files = await env.cluster.client().enter()
    await files.trees.download("top", "/out", lambda ended: check(not ended.error, str(ended)), real_path=str)
    rounds = files._requests._opens.batches, sum(each.batches for each in files._requests._gets.values())
    check(rounds == (4, 4), f"there were {rounds} opens and gets")


async def ids_rise(env: Environment) -> None:
    """Later files have higher ids, small or not, which a rebuild relies on.  A range of ids without failures leaves no
    record.
    """
    leader, _ = await warmed(env)
    ids = [await put(env, f"g{at}", length) for at, length in enumerate([1, 0, 0, 70_000, 1, 1, 70_000, 1])]
    check(ids == sorted(set(ids)), f"the ids are {ids}")
    store = leader.services.machine.store
    await env.until(lambda: not store.scan(schema.CLOSED_RANGES.letter, b"h", 1), 25.0, "no range is left")


async def one_name_twice(env: Environment) -> None:
    """Two files are granted one name; the entry that commits them refuses the second."""
    _, files = await warmed(env)
    first, second = await gatherResults([Deferred.fromCoroutine(outcome(files.upload(b, "x"))) for b in (b"1", b"2")])
    check(isinstance(second, FileExists), f"they ended with {first} and {second}")
    env.stored["x"] = b"1"


async def lost_answer(env: Environment) -> None:
    """An append is committed, but the primary's answer never reaches the client.  It still takes effect once."""
    _, files = await warmed(env)
    for chunk in env.cluster.chunks:
        env.world.partition(chunk, env.client.host.name, both=False)
    await files.upload(b"more", "f0", append=True)
    env.stored["f0"] += b"more"


async def late_commit(env: Environment) -> None:
    """The commit of an append arrives after the writer has given up its id.  The append still takes effect once."""
    _, files = await warmed(env)
    cut_from_metadata(env)
    appending = Deferred.fromCoroutine(files.upload(b"more", "f0", append=True))
    await env.sleep(12.0)
    env.heal()
    await appending
    env.stored["f0"] += b"more"


async def interrupted(env: Environment) -> None:
    """Writer and leader die between bytes and commit.  The bytes raise no alarm, and go when the range is closed."""
    _, files = await warmed(env)
    before = replicas(env)
    cut_from_metadata(env)
    ending(env.client.run(files.upload(b"never", "never")))
    await env.until(lambda: replicas(env) == before + 3, 1.0, "the bytes are stored")
    env.client.host.kill()
    (await env.leader()).kill()
    env.heal()
    await env.sleep(10.0)
    services = (await leadership(env)).services
    alarms = [each for each in services.alarms.present(services.roster) if each.kind == ProblemKind.UNKNOWN_REPLICAS]
    check(not alarms, f"there is an alarm: {alarms}")
    check(replicas(env) == before + 3, "bytes were deleted while their range was open")
    await env.until(lambda: replicas(env) == before, 60.0, "the bytes are deleted")


SCENARIOS = (
    Scenario("S05", "small files take one entry", one_entry),
    Scenario("S45", "small files come down together", few_rounds),
    Scenario("S28", "reserved ids rise", ids_rise),
    Scenario("S46", "two small files want one name", one_name_twice),
    Scenario("S26", "the answer for a small file is lost", lost_answer),
    Scenario("S26", "the commit of a small file is late", late_commit),
    Scenario("S15", "a small file is interrupted", interrupted),
)
