"""Scenarios of repair and garbage collection during other failures, and of two servers with the same folder (S12, S15,
S19).
"""

from collections.abc import AsyncIterator

from twisted.internet.defer import Deferred

from dfs.client.errors import DFSError
from dfs.metaserver.tables import queries
from dfs.protocol.values import NodeState
from dfs.simulation.cluster.cluster import DATA, ClusterSettings
from dfs.simulation.cluster.disk_view import clone as copy_folder
from dfs.simulation.cluster.inspection import chunk_server_states, committed_chunks, machine_of, store_of
from dfs.simulation.scenarios.replicas import FIVE, FOUR, state
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, ending
from dfs.simulation.workload.workload import pieces_of


def short_chunks(env: Environment, wanted: int = 0) -> int:
    """Count the committed chunks that have too few recorded replicas on live nodes: all, or only those of which
    ``wanted`` copies are wanted.  Returns -1 without a leader.
    """
    leader = env.cluster.leader()
    if leader is None:
        return -1
    store = store_of(leader.program)
    states = chunk_server_states(leader.program)
    alive = {number for number, record in queries.nodes_page(store) if states.get(record.name) is NodeState.ALIVE}
    return sum(
        len(alive.intersection(chunk.record.nodes)) < chunk.wanted
        for chunk in committed_chunks(store)
        if wanted in (0, chunk.wanted)
    )


async def repair_never_stops(env: Environment) -> None:
    """While a dead node's chunks are copied, the leader dies, a source dies and a target dies: it all heals."""
    for number in range(8):
        await env.put(f"f{number}", 250_000)
    env.cluster.chunks["chunk-1"].crash()
    await env.until(lambda: state(env, "chunk-1") is NodeState.DEAD, 10.0, "chunk-1 declared dead")
    (await env.leader()).kill()
    await env.leader()
    await env.sleep(0.3)
    env.cluster.chunks["chunk-2"].kill()
    await env.sleep(0.5)
    env.cluster.chunks["chunk-3"].crash()
    await env.sleep(1.0)
    env.cluster.chunks["chunk-2"].start()
    await env.sleep(1.0)
    env.cluster.chunks["chunk-3"].start()
    for node in env.cluster.meta.values():
        node.start()
    check(not env.cluster.chunks["chunk-1"].up, "chunk-1 is not to come back")
    await env.until(lambda: short_chunks(env) == 0, 90.0, "three live replicas of each chunk without chunk-1")


async def deleted_is_collected(env: Environment) -> None:
    """The chunks of deleted files and of an abandoned upload go from every disk."""
    for number in range(4):
        await env.put(f"f{number}", 200_000)
    abandoned = env.cluster.client()
    ending(abandoned.run(abandoned.upload(env.content(2_000_000), "never", parallel=1)))
    await env.until(lambda: uploads(env) == 1 and some_chunks(env) > 4 * 4 + 6, 10.0, "an upload in progress")
    abandoned.host.kill()
    await env.sleep(6.0)  # what its primaries still wait for ends
    await delete_all(env)
    await env.until(lambda: uploads(env) == 0, 60.0, "the abandoned upload has expired")
    await env.until(lambda: not any(env.replicas.all_names().values()), 150.0, "no replica is left on any disk")


async def delete_all(env: Environment) -> None:
    """Delete every file."""
    for name in list(env.stored):
        await env.client.files.delete(name)
        del env.stored[name]


async def deleted_during_repair(env: Environment) -> None:
    """Files are deleted while a dead node's chunks are copied: the repair ends, and the collection too, that of
    the node that comes back included."""
    for number in range(8):
        await env.put(f"f{number}", 300_000)
    env.cluster.chunks["chunk-4"].crash()
    await env.until(lambda: state(env, "chunk-4") is NodeState.DEAD, 10.0, "chunk-4 declared dead")
    await env.sleep(0.1)
    await delete_all(env)
    env.cluster.chunks["chunk-4"].start()
    await env.until(lambda: garbage(env) == 0, 150.0, "all garbage is collected")
    await env.until(lambda: not env.replicas.names("chunk-4"), 10.0, "nothing is left on chunk-4")
    await env.put("after")
    await env.until(lambda: short_chunks(env) == 0, 30.0, "nothing waits for repair")


def garbage(env: Environment) -> int:
    """Count the ended files that the leader's tables still hold, or return -1 without a leader."""
    leader = env.cluster.leader()
    machine = machine_of(leader.program) if leader is not None else None
    return -1 if machine is None else machine.head.garbage


def uploads(env: Environment) -> int:
    """Count the open uploads in the leader's tables, or return -1 without a leader."""
    leader = env.cluster.leader()
    machine = machine_of(leader.program) if leader is not None else None
    return -1 if machine is None else machine.head.uploads


def some_chunks(env: Environment) -> int:
    """Count the replicas on all disks."""
    return sum(len(names) for names in env.replicas.all_names().values())


async def two_servers_on_one_folder(env: Environment) -> None:
    """A second server on a folder in use is refused, and a cloned folder on another machine is refused."""
    await env.put("f")
    first = env.cluster.chunks["chunk-1"]
    reasons: list[str] = []
    ended: Deferred[None] = Deferred()

    def fatal(message: str) -> None:
        reasons.append(message)
        if not ended.called:
            ended.callback(None)

    second = first.build(first.host.runtime, first.host.disk, fatal)
    second.startService()
    await ended
    check("use" in reasons[0], f"the second server says: {reasons[0]}")
    before = env.replicas.names("chunk-1")
    clone = env.cluster.add_chunk_server("chunk-9")
    copy_folder(first.host.disk, clone.host.disk, DATA)
    clone.start()
    await env.until(lambda: clone.fatal, 10.0, "the server on the cloned folder ends")
    check("chunk-1" in clone.fatal[0], f"the server on the cloned folder says: {clone.fatal[0]}")
    del env.cluster.chunks["chunk-9"]
    check(env.replicas.names("chunk-1") == before and first.up, "the first server was disturbed")


async def delete_of_an_upload(env: Environment) -> None:
    """A running upload is deleted by its id: its writer gets an error, and its chunks are collected."""
    content = env.content(3_000_000)
    writer = env.cluster.client()
    await writer.enter()
    found = ending(writer.run(writer.files.upload(slow_pieces(env, content), "gone", chunk_size=65536)))
    await env.until(lambda: uploads(env) == 1 and some_chunks(env) > 3, 10.0, "an upload in progress")
    file_id = queries.uploads_page(store_of((await env.leader()).program))[0][0]
    await env.client.enter()
    await env.client.files.delete(file_id=file_id)
    await env.until(lambda: found, 20.0, "the writer is told")
    check(isinstance(found[0], DFSError), f"the writer met {found[0]!r}")
    check(await env.client.names() == [], "the name appeared")
    await env.until(lambda: not any(env.replicas.all_names().values()), 150.0, "no replica is left on any disk")


async def slow_pieces(env: Environment, content: bytes) -> AsyncIterator[bytes]:
    """Yield content in pieces of 64 KiB, one every tenth of a second."""
    async for piece in pieces_of(content, 65536):
        await env.sleep(0.1)
        yield piece


SCENARIOS = (
    Scenario("S12", "repair through the deaths of leader, source and target", repair_never_stops, FIVE),
    Scenario("S15", "what was deleted or abandoned is collected", deleted_is_collected, FOUR),
    Scenario("S15", "files are deleted during their repair", deleted_during_repair, FOUR),
    Scenario("S19", "two servers on one folder", two_servers_on_one_folder),
    Scenario("S36", "a delete during an upload", delete_of_an_upload, ClusterSettings(chunk_servers=4)),
)
