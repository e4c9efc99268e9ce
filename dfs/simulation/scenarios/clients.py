"""Scenarios of clients: killed in uploads and downloads, files of every length, two clients that want one name, Ctrl-C
(S40 to S48).
"""

from collections.abc import Callable, Coroutine
from typing import Any

from twisted.internet.defer import Deferred, DeferredList

from dfs.client.errors import ChunkUnreadable, DFSError, FileExists, FileNotFound, LocalFileChanged
from dfs.simulation.cluster.cluster import LOCAL, ClusterSettings
from dfs.simulation.cluster.disk_view import paths, peek
from dfs.simulation.scenarios.collection import uploads
from dfs.simulation.scenarios.replicas import FOUR
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, ending, refused
from dfs.simulation.world.disk import SimulatedDisk

CHUNK = 64 << 10


async def killed_upload_resumes(env: Environment) -> None:
    """A killed upload resumes where it stopped.  If the local file has changed, it begins anew."""
    content = env.content(40 * CHUNK)
    client = env.client
    client.put_local(content, "big")
    path = f"{LOCAL}/big"
    await client.enter()
    ending(client.run(client.files.upload(path, "big", chunk_size=CHUNK, parallel=2)))
    await env.until(lambda: held(env) >= 3 * 12, 20.0, "a part is stored")
    client.host.kill()
    await env.sleep(1.0)
    client.open()
    await client.enter()
    result = await client.files.upload(path, "big", chunk_size=CHUNK, parallel=2)
    check(result.resumed >= 5 * CHUNK, f"only {result.resumed} bytes were not sent again")
    check(result.resumed + result.sent == len(content), f"{result.resumed} + {result.sent} bytes")
    again = await client.files.upload(path, "big", chunk_size=CHUNK)
    check(again.sent == 0 and again.file_id == result.file_id, f"finished again, it sent {again.sent} bytes")
    env.stored["big"] = content
    ending(client.run(client.files.upload(client.put_local(content, "two"), "two", chunk_size=CHUNK, parallel=2)))
    await env.until(lambda: held(env) >= 3 * 50, 20.0, "a part is stored")
    client.host.kill()
    client.open()
    changed = env.content(1) + content[1:]
    await client.enter()
    await env.sleep(0.01)
    path = client.put_local(changed, "two")
    result = await client.files.upload(path, "two", chunk_size=CHUNK)
    check(result.resumed == 0, "chunks of the file as it was before were taken for its own")
    env.stored["two"] = changed
    await changed_behind_its_time(env)


async def changed_behind_its_time(env: Environment) -> None:
    """A resumed upload notices that the local file has changed, even if that kept its size and time."""
    client = env.client
    content = env.content(20 * CHUNK)
    path = client.put_local(content, "three")
    began = held(env)
    ending(client.run(client.files.upload(path, "three", chunk_size=CHUNK, parallel=2)))
    await env.until(lambda: held(env) >= began + 3 * 6, 20.0, "a part is stored")
    client.host.kill()
    client.open()
    client.host.disk.flip_bits(path, 0)
    await client.enter()
    await refused(client.files.upload(path, "three", chunk_size=CHUNK), LocalFileChanged)
    check("three" not in await client.names(), "a mix of two files has the name")


def held(env: Environment) -> int:
    """Count the replicas on all disks."""
    return sum(map(len, env.replicas.all_names().values()))


async def killed_download_resumes(env: Environment) -> None:
    """A download is killed at any point, or with ``sync`` loses power.  No partial file gets the final name, and the
    next download resumes and succeeds.
    """
    await env.put("f", 30 * CHUNK)
    client = env.cluster.client()
    client.host.disk.make_folders(LOCAL)
    out = f"{LOCAL}/out"
    await client.enter()
    began = env.world.clock.now
    await client.files.download("f", out, parallel=2)
    whole = env.world.clock.now - began
    remove_durably(client.host.disk, out)
    for turn in range(12):
        await client.enter()
        power_cut = turn % 2 == 0
        ending(client.run(client.files.download("f", out, parallel=2, sync=power_cut)))
        await env.sleep(whole * env.dice.between(0.2, 1.02))
        if power_cut:
            client.host.crash()
        else:
            client.host.kill()
        found = peek(client.host.disk, out)
        check(found is None or found == env.stored["f"], "a half file has the final name")
        client.open()
        if found is not None:
            remove_durably(client.host.disk, out)
    await client.enter()
    result = await client.files.download("f", out)
    check(peek(client.host.disk, out) == env.stored["f"], "other bytes came back")
    check(result.size == 30 * CHUNK, f"{result.size} bytes")
    check(paths(client.host.disk, LOCAL) == [out], f"left are {paths(client.host.disk, LOCAL)}")


def remove_durably(disk: SimulatedDisk, path: str) -> None:
    """Delete a local file and sync its folder, so that no power cut brings the file back."""
    disk.unlink(path)
    disk.sync_folder(LOCAL)


async def every_replica_fails(env: Environment) -> None:
    """Every replica of a chunk is corrupt: the error names file, chunk and what was tried at which node."""
    await env.put("f", 3 * CHUNK)
    await env.until(lambda: not env.durability.replica_problem(full=True), 10.0, "three replicas of each chunk")
    victim = min(min(names) for names in env.replicas.all_names().values())
    for name, node in env.cluster.chunks.items():
        for replica in env.replicas.stored(name):
            if replica.name == victim:
                replica.rot(node.host.disk, 70)
    error = await refused(env.client.download("f"), ChunkUnreadable)
    for word in ("'f'", "chunk", *env.cluster.chunks):
        check(word in str(error), f"{word} is not named: {error}")
    check(error.exit_code == 6, f"exit code {error.exit_code}")
    await refused(env.client.files.download("f", f"{LOCAL}/out"), DFSError)
    check(peek(env.client.host.disk, f"{LOCAL}/out") is None, "a half file has the final name")


async def every_length(env: Environment) -> None:
    """Files of boundary lengths are stored right, from paths and from streams: empty, one byte, whole chunks, and one
    byte more or less.
    """
    for length in (0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 3 * CHUNK - 1, 3 * CHUNK, 3 * CHUNK + 1):
        result = await env.put(f"file-{length}", length)
        check((result.size, result.chunks) == (length, -(-length // CHUNK)), f"{result}")
        content = env.content(length)

        async def stream(content: bytes = content) -> Any:
            for start in range(0, len(content), 50_000):
                yield content[start : start + 50_000]

        result = await env.client.files.upload(stream(), f"stream-{length}", chunk_size=CHUNK)
        check((result.size, result.chunks) == (length, -(-length // CHUNK)), f"{result}")
        env.stored[f"stream-{length}"] = content
    await env.check_readable()


async def two_want_one_name(env: Environment) -> None:
    """Several clients upload to one name at once: one file wins whole, and the other clients get an error."""
    clients = [env.cluster.client() for _ in range(3)]
    for turn in range(4):
        contents = [env.content(100_000) for _ in clients]
        tries = [
            client.run(client.upload(content, f"n{turn}")) for client, content in zip(clients, contents, strict=True)
        ]
        if turn == 3:
            await env.sleep(0.03)
            (await env.leader()).kill()
        results: Any = await DeferredList(tries, consumeErrors=True)
        winners = [number for number, (succeeded, _) in enumerate(results) if succeeded]
        losers = [result.value for succeeded, result in results if not succeeded]
        check(len(winners) == 1, f"{len(winners)} uploads of one name were acknowledged: {losers}")
        check(all(isinstance(error, FileExists) for error in losers), f"the others are told {losers}")
        check([error.exit_code for error in losers] == [4, 4], "not exit code 4")
        env.stored[f"n{turn}"] = contents[winners[0]]
        env.cluster.start()
        await env.check_readable()
    await env.until(lambda: uploads(env) == 0, 60.0, "what the others left has expired")


async def reader_of_a_deleted_file(env: Environment) -> None:
    """A file is deleted and uploaded again under its name while it is read.  The reader gets the old bytes to the end,
    or an error.
    """
    readers = [env.cluster.client() for _ in range(3)]
    outcomes: set[str] = set()
    for turn in range(6):
        await env.put("f", 20 * CHUNK)
        old = env.stored["f"]
        for reader in readers:
            await reader.enter()
        reads = [reader.run(reader.download("f", parallel=1)) for reader in readers]
        await env.sleep(0.003 * (turn + 1))
        await env.client.files.delete("f")
        await env.put("f", 20 * CHUNK)
        new = env.stored["f"]
        results: Any = await DeferredList(reads, consumeErrors=True)
        for succeeded, result in results:
            if succeeded:
                check(result in (old, new), "old and new bytes were mixed")
                outcomes.add("read")
            else:
                check(isinstance(result.value, ChunkUnreadable | FileNotFound), f"a reader met {result.value!r}")
                outcomes.add("told")
        await env.client.files.delete("f")
        del env.stored["f"]
    env.counts.update(outcomes)


async def ended_by_ctrl_c(env: Environment) -> None:
    """Commands are cancelled at any moment, with and without a leader.  Each ends within a second, leaves no partial
    file under a final name locally or in the cluster, and works when it is repeated.
    """
    await env.put("there", 12 * CHUNK)
    client = env.cluster.client()
    client.host.disk.make_folders(LOCAL)
    files = await client.enter()
    content = env.content(12 * CHUNK)
    out = f"{LOCAL}/out"
    path = client.put_local(content, "in")

    async def listing() -> None:
        async for _ in files.list():
            pass

    commands: dict[str, Callable[[], Coroutine[Any, Any, Any]]] = {
        "upload": lambda: files.upload(path, "new", chunk_size=CHUNK, parallel=2),
        "download": lambda: files.download("there", out, parallel=2),
        "delete": lambda: files.delete("none"),
        "stat": lambda: files.stat("there"),
        "list": listing,
    }
    for turn in range(6):
        leader = await env.leader()
        if turn % 3 == 2:
            leader.kill()
        for name, command in commands.items():
            doing = Deferred.fromCoroutine(command())
            ends = ending(doing)
            await env.sleep(env.dice.between(0.0, 0.03 if turn % 2 else 0.003))
            doing.cancel()
            await env.until(lambda: ends, 1.0, f"{name} ends within a second of Ctrl-C")  # noqa: B023 - called here
            env.counts[f"{name} {type(ends[0]).__name__}"] += 1
            found = peek(client.host.disk, out)
            check(found is None or found == env.stored["there"], "a half file has the final name")
        leader.start()
    await env.leader()
    if "new" not in await client.names():
        await files.upload(path, "new", chunk_size=CHUNK)
    env.stored["new"] = content
    await files.download("there", f"{LOCAL}/again")
    check(peek(client.host.disk, f"{LOCAL}/again") == env.stored["there"], "other bytes came back")
    check(env.counts["upload CancelledError"] > 0, f"no upload was cut short: {env.counts}")


SCENARIOS = (
    Scenario("S40", "a killed upload resumes", killed_upload_resumes, FOUR),
    Scenario("S41", "a killed download resumes", killed_download_resumes),
    Scenario("S42", "every replica fails", every_replica_fails, heals=False),
    Scenario("S45", "files of every length", every_length),
    Scenario("S46", "two want one name", two_want_one_name),
    Scenario("S48", "ended by Ctrl-C", ended_by_ctrl_c, FOUR),
    Scenario("S47", "a reader of a deleted file", reader_of_a_deleted_file, ClusterSettings(chunk_servers=3)),
)
