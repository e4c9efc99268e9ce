"""Scenarios of medium files that are erasure-coded in memory, and share their streams and their log entry (S68).

Several scenarios append, since an append that took effect twice shows.
"""

from collections.abc import Iterable
from functools import partial

from attrs import evolve
from twisted.internet.defer import Deferred, gatherResults

from dfs.client.api import Client
from dfs.client.errors import FileExists, FileNotFound
from dfs.metaserver.leader.leader import Leader
from dfs.protocol.limits import MAX_MEDIUM, MAX_SMALL
from dfs.protocol.messages import ProblemKind
from dfs.protocol.redundancy import is_shard
from dfs.protocol.values import Properties
from dfs.simulation.scenarios.coded_uploads import POLL_INTERVAL, THREE_MEMBERS, coded_folder, delete_all, forms, held
from dfs.simulation.scenarios.coding import SIX, converted, findings, rebuild_without_two_disks
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, ending, outcome
from dfs.simulation.scenarios.small_files import leadership

MEDIUM = 100_001


async def put_all(env: Environment, client: Client, lengths: Iterable[int], prefix: str = "d/") -> list[str]:
    """Store files of these lengths at once, and return their names."""
    files = {f"{prefix}{number}": env.content(length) for number, length in enumerate(lengths)}
    uploads = [client.upload(content, name, chunk_size=MAX_MEDIUM) for name, content in files.items()]
    await gatherResults(list(map(Deferred.fromCoroutine, uploads)), consumeErrors=True)
    env.stored |= files
    return list(files)


async def warmed(env: Environment) -> tuple[Leader, Client]:
    """Store a first file, ``d/0``, so that the leader has a range of ids and the client is connected to every chunk
    server.  Returns both.
    """
    client = await coded_folder(env)
    leader = await leadership(env)
    await put_all(env, client, [MEDIUM])
    return leader, client


async def until_held(env: Environment, count: int) -> None:
    """Wait until the disks have ``count`` pieces.  It returns before their writer can have committed them."""
    for _ in range(round(5.0 / POLL_INTERVAL)):
        if len(held(env)) >= count:
            return
        await env.sleep(POLL_INTERVAL)
    check(False, f"the disks have {len(held(env))} pieces, not {count}")


async def one_entry(env: Environment) -> None:
    """Sixteen files take few log entries and no copies, and survive a power cut and two lost disks right after."""
    leader, client = await warmed(env)
    before = leader.services.database.applied
    await put_all(env, client, range(MEDIUM, MEDIUM + 16), "d/batch/")
    entries = leader.services.database.applied - before
    check(entries <= 4, f"the batch took {entries} entries")
    check(len(held(env)) == 17 * 6 and all(is_shard(each.index) for each in held(env)), "copies were written")
    for node in env.cluster.nodes.values():
        node.crash()
    env.cluster.start()
    await env.cluster.wait_ready()
    for name in ("chunk-1", "chunk-4"):
        env.cluster.chunks[name].crash()
    await env.check_readable()


async def every_length(env: Environment) -> None:
    """Files above 64 KiB are stored as shards when they are acknowledged, unless their folder or their writer wants
    copies.
    """
    _, client = await warmed(env)
    lengths = [MAX_SMALL, MAX_SMALL + 1, 4 * MAX_SMALL + 3, 1 << 20, (1 << 20) + 1, MAX_MEDIUM]
    found = [await forms(client, name) for name in await put_all(env, client, lengths, "d/lengths/")]
    check(found == list("csssss"), f"they are stored as {found}")
    env.stored["d/own"] = env.stored["elsewhere"] = content = env.content(MEDIUM)
    await client.upload(content, "d/own", replication=3)
    await client.upload(content, "elsewhere")
    check(await forms(client, "d/own") + await forms(client, "elsewhere") == "cc", "a wish for copies was ignored")
    check(not await findings(env), "fsck finds fault with what the writer coded")
    await env.check_readable()
    await delete_all(env)


async def plainly(env: Environment) -> None:
    """Store three coded files, of which two are packed, and check them with fsck.  Nothing fails, unless a test makes
    it.
    """
    client = await coded_folder(env)
    await leadership(env)
    await put_all(env, client, [MEDIUM, 10 * MEDIUM, 20 * MEDIUM])
    check(not await findings(env), "fsck finds fault with what the writer coded")


async def disk_away(env: Environment) -> None:
    """While a disk is away, a file is stored as copies: after a failed try while the leader does not know yet, and at
    once when it does.
    """
    _, client = await warmed(env)
    env.cluster.chunks["chunk-3"].kill()
    for prefix in ("d/unknown/", "d/known/"):
        (name,) = await put_all(env, client, [MEDIUM], prefix)
        check(await forms(client, name) == "c", "a chunk was acknowledged without one of its shards")
        await env.sleep(10.0)
    shards = sum(is_shard(each.index) for each in held(env))
    check(shards <= 5 + 5, f"{shards} shards are left, although the batch was given up")
    env.cluster.start()
    await env.cluster.wait_ready()
    await converted(env)


async def server_hangs(env: Environment) -> None:
    """When a chunk server hangs, the writer gives its batch up after seconds and writes copies.  The shards are deleted
    without waiting for an inventory.
    """
    _, client = await warmed(env)
    env.cluster.chunks["chunk-3"].host.pause(20.0)
    began = env.world.clock.now
    for name in await put_all(env, client, [MEDIUM] * 3, "d/hung/"):
        check(await forms(client, name) == "c", "a chunk was acknowledged without one of its shards")
    check(env.world.clock.now - began < 17.0, f"the uploads took {env.world.clock.now - began:.0f} s")
    await delete_all(env)


async def read_together(env: Environment) -> None:
    """Readers share their requests for data shards.  Parity stands in for a server that hangs, and other reads do
    not wait for it."""
    _, client = await warmed(env)
    names = await put_all(env, client, [MEDIUM] * 16, "d/batch/")

    async def read(name: str) -> None:
        check(await client.read(name) == env.stored[name], f"{name} has other bytes")

    await gatherResults([Deferred.fromCoroutine(read(name)) for name in names], consumeErrors=True)
    gets = sum(each.batches for each in client._requests._gets.values())
    check(0 < gets <= 12, f"sixteen files took {gets} requests")
    (chunk,) = [each async for each in client.chunks(await client.stat(names[0]))]
    assert chunk.stripe is not None
    hanging = chunk.stripe.shards[0].replicas[0].node
    for number in range(20):
        (small,) = await put_all(env, client, [100], f"d/small {number}/")
        (chunk,) = [each async for each in client.chunks(await client.stat(small))]
        if hanging not in {replica.node for replica in chunk.replicas}:
            break
    env.cluster.chunks[hanging].host.pause(20.0)
    began = env.world.clock.now
    reading = []
    for name in [names[0]] * 20:
        reading.append(Deferred.fromCoroutine(read(name)))
        await env.sleep(0.01)
    await read(small)
    check(env.world.clock.now - began < 0.4, "a read from other servers waited for the one that hangs")
    await gatherResults(reading, consumeErrors=True)
    check(env.world.clock.now - began < 0.9, f"the reads took {env.world.clock.now - began:.1f} s")


async def one_name_twice(env: Environment) -> None:
    """Two files are granted one name; the second is refused, and its shards go (S46)."""
    _, client = await warmed(env)
    contents = [env.content(MEDIUM), env.content(MEDIUM)]
    ends = await gatherResults([Deferred.fromCoroutine(outcome(client.upload(each, "d/x"))) for each in contents])
    refused = [isinstance(end, FileExists) for end in ends]
    check(sorted(refused) == [False, True], f"they ended with {ends}")
    env.stored["d/x"] = contents[refused.index(False)]
    await env.until(lambda: len(held(env)) == 12, 30.0, "the shards of the refused file go")


async def policy_changes(env: Environment) -> None:
    """The folder's scheme changes during an upload.  The shards of the former scheme are refused, and deleted."""
    _, client = await warmed(env)
    disk = env.cluster.chunks["chunk-3"].host.disk
    disk.freeze()
    appending = Deferred.fromCoroutine(client.upload(more := env.content(MEDIUM), "d/0", append=True))
    await until_held(env, 6 + 5)
    await (await env.cluster.client().enter()).folders.set_redundancy("d", "3")
    disk.thaw()
    await appending
    env.stored["d/0"] += more
    await converted(env)
    await env.until(lambda: not any(is_shard(each.index) for each in held(env)), 30.0, "no shard is left")


async def lost_answer(env: Environment) -> None:
    """The file is committed, and the leader's answer never comes. The upload succeeds and takes effect once, although
    the file is deleted before the writer asks the next leader (S26)."""
    _, client = await warmed(env)
    other = await env.cluster.client().enter()
    leader = await env.leader()
    end = ending(Deferred.fromCoroutine(client.upload(env.content(MEDIUM), "d/brief")))
    await until_held(env, 7)
    env.world.partition(leader.host.name, env.client.host.name, both=False)
    await env.sleep(0.5)
    await other.delete("d/brief")
    check(not end, f"the answer was not lost: {end}")
    leader.crash()
    env.heal()
    await env.until(partial(bool, end), 30.0, "the upload ends")
    check(not isinstance(end[0], Exception), f"the upload failed: {end[0]!r}")
    check(isinstance(await outcome(other.stat("d/brief")), FileNotFound), "the file came back")


async def killed(victim: str, env: Environment) -> None:
    """The leader or a chunk server dies when the first or the last shard is durable.  The upload goes on, and takes
    effect once.
    """
    _, client = await warmed(env)
    for count in (1, 6):
        await leadership(env)
        leader = await env.leader()
        before = len(held(env))
        appending = Deferred.fromCoroutine(client.upload(more := env.content(MEDIUM), "d/0", append=True))
        await until_held(env, before + count)
        node = leader if victim == "leader" else env.dice.pick(list(env.cluster.chunks.values()))
        env.dice.pick([node.kill, node.crash])()
        await env.sleep(env.dice.pick([0.1, 2.0]))
        env.cluster.start()
        await appending
        await env.cluster.wait_ready()
        env.stored["d/0"] += more
        await env.check_readable()
    await delete_all(env)


async def interrupted(env: Environment) -> None:
    """Writer and leader die between shards and commit. The shards raise no alarm, and go when the range is closed
    (S15)."""
    _, client = await warmed(env)
    ending(env.client.run(client.upload(env.content(MEDIUM), "d/never")))
    await until_held(env, 12)
    env.client.host.kill()
    (await env.leader()).kill()
    await env.sleep(10.0)
    services = (await leadership(env)).services
    alarms = [each for each in services.alarms.present(services.roster) if each.kind == ProblemKind.UNKNOWN_REPLICAS]
    check(not alarms, f"there is an alarm: {alarms}")
    check(len(held(env)) == 12, "shards were deleted while their range was open")
    await env.until(lambda: len(held(env)) == 6, 90.0, "the shards are deleted")


async def rebuilt(env: Environment) -> None:
    """All metadata and two disks are lost.  The labels of packed shards give the files back."""
    env.durability.stop()  # it watches one history of the metadata
    _, client = await warmed(env)
    env.stored["d/typed"] = env.content(MEDIUM)
    kept = Properties(7, 0o640, "text/plain")
    await client.upload(env.stored["d/typed"], "d/typed", properties=kept)
    await put_all(env, client, [1 << 20, 2 << 20], "d/long/")
    check(all(is_shard(each.index) for each in held(env)), "copies were written")
    await rebuild_without_two_disks(env)
    check((await (await env.client.enter()).stat("d/typed")).properties == kept, "the properties are lost")


SCENARIOS = (
    Scenario("S68", "coded files share a log entry", one_entry, SIX),
    Scenario("S68", "bytes in memory are coded at every length", every_length, SIX),
    Scenario("S68", "a batch of shards is stored or replaced", plainly, SIX),
    Scenario("S68", "a disk is away for a batch of shards", disk_away, SIX),
    Scenario("S68", "a server hangs under a batch of shards", server_hangs, SIX),
    Scenario("S60", "coded files are read together", read_together, SIX),
    Scenario("S68", "two coded files want one name", one_name_twice, SIX),
    Scenario("S68", "the scheme changes under a batch of shards", policy_changes, SIX),
    Scenario("S68", "the answer for a batch of shards is lost", lost_answer, THREE_MEMBERS),
    Scenario("S68", "a server is killed under a batch of shards", partial(killed, "server"), SIX),
    Scenario("S68", "the leader is killed under a batch of shards", partial(killed, "leader"), THREE_MEMBERS),
    Scenario("S68", "a batch of shards is interrupted", interrupted, THREE_MEMBERS),
    Scenario("S68", "a rebuild from a batch of shards", rebuilt, evolve(SIX, encrypted=True)),
)
