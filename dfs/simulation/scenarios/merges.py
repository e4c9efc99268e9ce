"""Appends merge the small pieces of their file, and nobody notices (S59)."""

from collections.abc import AsyncIterator
from functools import partial

from twisted.internet.defer import Deferred, gatherResults

from dfs.client.api import Client
from dfs.metaserver.tables.merges import MIN_PIECES
from dfs.protocol.messages import ExtentPage, ListExtents
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.scenarios import rebuilding
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, ending

LINE = 50  # bytes


async def pieces(files: Client, name: str) -> int:
    """Count the pieces of a composed file, up to 1,000."""
    info = await files.stat(name)
    return len((await files._context.ask(ListExtents(info.file_id, 0, 1000), ExtentPage)).extents)


async def append(env: Environment, files: Client, name: str, count: int = 1) -> None:
    for _ in range(count):
        await files.upload(line := env.content(LINE), name, append=True)
        env.stored[name] = env.stored.get(name, b"") + line


async def unnoticed(env: Environment) -> None:
    """An open reader, a copy and a snapshot keep their bytes across a merge, and it makes no version of its own."""
    files = await env.client.enter()
    await append(env, files, "d/log", MIN_PIECES)
    before = env.stored["d/copy"] = env.stored["d/log"]
    reader = await files.open("d/log")
    await files.copy("d/log", "d/copy")
    await files.history.create_snapshot("d", "before")
    moment = await files.history.moment("d/", "before")
    await append(env, files, "d/log")

    check(await pieces(files, "d/log") == 2, "the pieces were not merged")
    check(await reader.read() == before, "the open file has changed")
    sizes = sorted([each.info.size async for each in files.trash()])
    check(sizes == list(range(LINE, len(before) + 1, LINE)), f"the former versions have {sizes} bytes")
    check(not [each async for each in files.multipart.list()], "the upload of the merge is still open")
    await env.sleep(env.cluster.settings.keep_deleted + 5.0)
    check(await files.at(moment).read("d/log") == before, "the snapshot has changed")


async def racing(env: Environment) -> None:
    """Three clients append and merge at once.  Each line is there once, and in its writer's order."""

    async def write(number: int) -> None:
        files = await env.cluster.client().enter()
        for line in range(20):
            await files.upload(b"%d %d\n" % (number, line), "log", append=True)

    await gatherResults([Deferred.fromCoroutine(write(number)) for number in range(3)])
    files = await env.client.enter()
    env.stored["log"] = await files.read("log")
    lines = sorted(env.stored["log"].splitlines(), key=lambda line: line[0])
    check(lines == [b"%d %d" % (number, line) for number in range(3) for line in range(20)], f"the log has {lines}")
    check(await pieces(files, "log") < 20, "the pieces were not merged")


async def rotated(is_replaced: bool, env: Environment) -> None:
    """The log is deleted or replaced after its merge was prepared.  None of its bytes come back."""
    files = await env.client.enter()
    other = await env.cluster.client().enter()
    await append(env, files, "log", MIN_PIECES)

    async def late_line() -> AsyncIterator[bytes]:
        await other.delete("log")
        env.stored["log"] = b""
        await append(env, other, "log", MIN_PIECES if is_replaced else 0)
        yield b"late"

    await files.upload(late_line(), "log", append=True)
    env.stored["log"] += b"late"
    check(not [each async for each in files.multipart.list()], "the upload of the merge is still open")


async def power_cuts(env: Environment) -> None:
    """The writer dies and all servers lose power at a drawn moment of a merge.  The file is the old or the new one."""
    files = await env.client.enter()
    await append(env, files, "timed", MIN_PIECES)
    began = env.world.clock.now
    await append(env, files, "timed")
    seconds = env.world.clock.now - began

    for name in "first", "second", "third":
        writer = env.cluster.client()
        await append(env, await writer.enter(), name, MIN_PIECES)
        ended = ending(writer.run(writer.files.upload(b"last", name, append=True)))
        await env.sleep(env.dice.between(0.0, 1.2 * seconds))
        is_acknowledged = bool(ended)
        writer.host.kill()
        for node in env.cluster.nodes.values():
            node.crash()
        env.heal()
        await env.cluster.wait_ready()
        await env.sleep(3.0)

        found = await files.read(name)
        old = env.stored[name]
        check(found == old + b"last" or (found == old and not is_acknowledged), f"{name!r} has other bytes")
        env.stored[name] = found
        await append(env, files, name)
        check(await pieces(files, name) <= 3, "the next append has not merged the pieces")


async def unreadable(env: Environment) -> None:
    """The pieces are on a server that is away.  The append goes on without its merge."""
    files = await env.client.enter()
    for _ in range(MIN_PIECES):
        await files.upload(b"line", "log", append=True, replication=1)
    info = await files.stat("log")
    chunk = (await files._context.ask(ListExtents(info.file_id, 0, 1), ExtentPage)).extents[0].chunk
    assert chunk is not None
    env.cluster.nodes[chunk.replicas[0].node].kill()
    await files.upload(b"last", "log", append=True, replication=1)
    env.stored["log"] = MIN_PIECES * b"line" + b"last"
    check(await pieces(files, "log") == MIN_PIECES + 1, "pieces that cannot be read were replaced")


async def rebuilt_log(env: Environment) -> None:
    """A log that was merged comes back after all metadata is lost."""
    env.durability.stop()
    await append(env, await env.client.enter(), "log", 2 * MIN_PIECES + 2)
    await env.sleep(10.0)
    rebuilding.lose_metadata(env, moved=False)
    await env.leader()
    await rebuilding.rebuilt(env, [])
    await rebuilding.check_stored(env, env.cluster.client())


SCENARIOS = (
    Scenario("S59", "a merge is not noticed", unnoticed, ClusterSettings(keep_deleted=10.0)),
    Scenario("S59", "appenders merge at once", racing),
    Scenario("S59", "a log is deleted during a merge", partial(rotated, False)),
    Scenario("S59", "a log is replaced during a merge", partial(rotated, True)),
    Scenario("S59", "the power is cut during a merge", power_cuts),
    Scenario("S59", "pieces cannot be read for a merge", unreadable),
    Scenario("S59", "a merged log is rebuilt", rebuilt_log, heals=False),
)
