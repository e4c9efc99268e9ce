"""Scenarios of writers that erasure-code their chunks themselves (S68)."""

import io
from collections.abc import Callable
from functools import partial

from attrs import evolve

from dfs.chunkserver.store.index import ListedReplica
from dfs.client.api import Client
from dfs.client.progress import Progress
from dfs.protocol.redundancy import is_shard
from dfs.protocol.values import Properties
from dfs.simulation.cluster.cluster import HostDown
from dfs.simulation.cluster.inspection import head_of
from dfs.simulation.scenarios.coding import CHUNK, SIX, converted, findings, rebuild_without_two_disks, stored_bytes
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, ending

POLL_INTERVAL = 0.0002  # seconds between two looks at a running upload; a message takes longer


async def coded_folder(env: Environment) -> Client:
    client = await env.client.enter()
    await client.folders.set_redundancy("d", "4+2")
    return client


async def forms(client: Client, name: str) -> str:
    """Return a letter for each chunk of a file: "s" if it is stored as shards, and "c" if as copies."""
    return "".join(["s" if chunk.stripe else "c" async for chunk in client.chunks(await client.stat(name))])


def held(env: Environment) -> list[ListedReplica]:
    stores = [server.store for _, server in env.cluster.chunk_servers() if server.store]
    return [each for store in stores for each in store.index.page(b"", 999)[0]]


async def delete_all(env: Environment) -> None:
    for name in list(env.stored):
        await env.client.files.delete(name)
        del env.stored[name]
    await env.until(lambda: not held(env), 90.0, "the deleted files leave no shard")


async def every_source(env: Environment) -> None:
    """Paths, streams, parts and appended bytes are coded when they are acknowledged, and no copy of them is written."""
    client = await coded_folder(env)
    reported = list[Progress]()
    await env.put("d/path", CHUNK + 70_001, progress=reported.append)
    check(
        reported[-1].done == reported[-1].total == max(each.done for each in reported),
        f"the progress ends with {reported[-1]}",
    )
    env.stored["d/stream"] = content = env.content(3 * CHUNK + 10)
    await client.upload(io.BytesIO(content), "d/stream", chunk_size=CHUNK)
    check(await forms(client, "d/stream") == "sssc", "only the short end of a stream has copies")
    await client.upload(more := env.content(2 * CHUNK), "d/stream", append=True, chunk_size=CHUNK)
    env.stored["d/stream"] += more
    upload = await client.multipart.begin("d/parts")
    env.stored["d/parts"] = env.content(CHUNK)
    part = await client.multipart.upload_part(upload, 1, env.stored["d/parts"], chunk_size=CHUNK)
    await client.multipart.complete(upload, [part])
    shards = sum(each.length for each in held(env) if is_shard(each.index))
    check(shards == 6 * (7 * CHUNK // 4 + -(-70_001 // 4)), f"the disks hold {shards} bytes of shards")
    check(stored_bytes(env) - shards < 2000, "copies were written besides the short end and the recipes")
    await env.put("d/own", CHUNK, replication=3)
    await env.put("elsewhere", CHUNK)
    upload = await client.multipart.begin("d/own parts", None, 3)
    env.stored["d/own parts"] = env.content(CHUNK)
    part = await client.multipart.upload_part(upload, 1, env.stored["d/own parts"], chunk_size=CHUNK)
    await client.multipart.complete(upload, [part])
    check(sum(each.length for each in held(env) if is_shard(each.index)) == shards, "a wish for copies was ignored")
    check(not await findings(env), "fsck finds fault with what the writer coded")
    for name in ("chunk-1", "chunk-4"):
        env.cluster.chunks[name].crash()
    await env.check_readable()
    await env.put("d/two disks off", 2 * CHUNK)
    check(await forms(client, "d/two disks off") == "cc", "a chunk was coded although two of its disks are away")


async def plainly(env: Environment) -> None:
    """Store one coded file, and check it with fsck.  Nothing fails, unless a test makes it."""
    await coded_folder(env)
    await env.put("d/file", CHUNK)
    check(not await findings(env), "fsck finds fault with what the writer coded")


async def server_hangs(env: Environment) -> None:
    """When a chunk server hangs, the writer gives the shards up and writes copies.  Those shards are deleted with their
    file, or with its conversion.
    """
    client = await coded_folder(env)
    await env.put("d/first", CHUNK)
    for name, ends in (("d/deleted", delete_all), ("d/converted", converted)):
        env.cluster.chunks["chunk-3"].host.pause(60.0)
        began = env.world.clock.now
        await env.put(name, CHUNK)
        check(env.world.clock.now - began < 12.0, f"the upload took {env.world.clock.now - began:.0f} s")
        check(await forms(client, name) == "c", "a chunk was acknowledged without one of its shards")
        env.cluster.chunks["chunk-3"].kill()
        env.cluster.start()
        await env.cluster.wait_ready()
        await ends(env)
    (await env.leader()).kill()  # a new leader asks for inventories
    env.cluster.start()
    await env.until(lambda: stored_bytes(env) == 6 * CHUNK // 4, 90.0, "the abandoned shards are gone")


def steps(env: Environment) -> list[Callable[[], bool]]:
    """Return four conditions on the next upload: it has begun, has a durable shard, has all shards of one chunk, and
    has committed a chunk.
    """
    before = len(held(env))

    def counted(field: str) -> int:
        return max(getattr(head_of(server), field, 0) for _, server in env.cluster.meta_servers())

    chunks = counted("chunks")
    return [
        lambda: counted("uploads") > 0,
        lambda: len(held(env)) >= before + 1,
        lambda: len(held(env)) >= before + 6,
        lambda: counted("chunks") > chunks,
    ]


async def killed_at_each_step(victim: str, env: Environment) -> None:
    """The victim is killed at each step of a coded upload.  The upload goes on or is resumed, and its file is whole."""
    await coded_folder(env)
    for step in range(4):
        name = f"d/{step}"
        content = env.content(2 * CHUNK)
        writer = env.cluster.client()
        files = await writer.enter()
        path = writer.put_local(content)
        leader = await env.leader()
        is_reached = steps(env)[step]
        end = ending(writer.run(files.upload(path, name, chunk_size=CHUNK, parallel=1)))
        while not is_reached():
            check(not end, f"the upload ended before step {step}: {end}")
            await env.sleep(POLL_INTERVAL)
        servers = {"leader": [leader], "server": [env.dice.pick(list(env.cluster.chunks.values()))], "writer": []}
        for node in servers.get(victim, list(env.cluster.nodes.values())):
            env.dice.pick([node.kill, node.crash])()
        if victim in ("writer", "everything"):
            writer.host.kill()
            writer.open()
        await env.sleep(env.dice.pick([0.1, 2.0]))
        env.cluster.start()
        await env.until(partial(bool, end), 60.0, "the upload ends")
        await env.cluster.wait_ready()
        if isinstance(end[0], HostDown):
            end[0] = await (await writer.enter()).upload(path, name, chunk_size=CHUNK)
        check(not isinstance(end[0], Exception), f"the upload failed at step {step}: {end[0]!r}")
        env.stored[name] = content
    await env.check_readable()
    await delete_all(env)


async def rebuilt(env: Environment) -> None:
    """All metadata and two disks are lost right after the uploads.  The labels of the shards give the files back."""
    env.durability.stop()  # it watches one history of the metadata
    client = await coded_folder(env)
    kept = Properties(7, 0o640, "text/plain")
    await env.put("d/path", CHUNK + 70_001, properties=kept)
    env.stored["d/stream"] = content = env.content(2 * CHUNK)
    await client.upload(io.BytesIO(content), "d/stream", chunk_size=CHUNK)
    check(all(is_shard(each.index) for each in held(env)), "copies were written")
    await rebuild_without_two_disks(env)
    check((await (await env.client.enter()).stat("d/path")).properties == kept, "the properties are lost")


THREE_MEMBERS = evolve(SIX, meta_nodes=3)

SCENARIOS = (
    Scenario("S68", "every source is coded by its writer", every_source, SIX),
    Scenario("S68", "a writer codes a chunk", plainly, SIX),
    Scenario("S68", "the server of a shard hangs", server_hangs, SIX),
    Scenario("S68", "the writer of shards is killed", partial(killed_at_each_step, "writer"), SIX),
    Scenario("S68", "the server of a shard is killed", partial(killed_at_each_step, "server"), SIX),
    Scenario("S68", "the leader is killed under shards", partial(killed_at_each_step, "leader"), THREE_MEMBERS),
    Scenario("S68", "everything is killed under shards", partial(killed_at_each_step, "everything"), SIX),
    Scenario("S68", "a rebuild from a writer's shards", rebuilt, evolve(SIX, encrypted=True)),
)
