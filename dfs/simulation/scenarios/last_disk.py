"""Uploads when all disks but one are dead (S58).  The metadata lies elsewhere, and goes on."""

from functools import partial

from attrs import evolve

from dfs.client.errors import ClusterFull, DFSError, Unavailable
from dfs.protocol.messages import AllocateChunks, CreateUpload, NodeChange, Placements, UploadGranted
from dfs.protocol.values import NodeState
from dfs.simulation.cluster.cluster import DATA
from dfs.simulation.scenarios.coding import is_in
from dfs.simulation.scenarios.failing_disks import DEFAULTS
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, ending, refused

TWO = evolve(DEFAULTS, chunk_servers=2, disks=4, lowers_quorum=True)
ONE_COPY = "New files get only one copy."


async def _begin(env: Environment, scheme: str = "2") -> None:
    await (await env.client.enter()).folders.set_redundancy("", scheme)


async def _until(env: Environment, name: str, state: NodeState) -> None:
    await env.until(partial(is_in, env, name, state), 60.0, f"{name} is {state.name.lower()}")


async def _headline(env: Environment) -> str:
    return (await env.client.files.monitor.health()).verdict.headline


async def one_left(scheme: str, env: Environment) -> None:
    """With one disk left every kind of upload goes on, and Health says with how many copies.  Empty disks then get the
    other pieces.
    """
    await _begin(env, scheme)
    client = env.client.files
    _, *others = env.cluster.chunks.values()
    for node in others:
        node.crash()
    for node in others:
        await _until(env, node.name, NodeState.DEAD)
    for length in (1000, 60_000, 300_000):
        check((await env.put(f"file of {length}", length)).degraded, "an upload with one copy is not called degraded")
    upload = await client.multipart.begin("parts")
    parts = [env.content(200_000), env.content(1000)]
    sent = [await client.multipart.upload_part(upload, at, part) for at, part in enumerate(parts, 1)]
    await client.multipart.complete(upload, sent)
    await client.upload(b"more", "parts", append=True)
    env.stored["parts"] = b"".join(parts) + b"more"
    await env.check_readable()
    health = await client.monitor.health()
    check((health.verdict.headline, health.can_upload) == (ONE_COPY, True), f"Health says {health.verdict}")
    for node in others:
        node.host.disk.remove_tree(DATA)
        node.start()
        await _until(env, node.name, NodeState.ALIVE)
    await env.until(lambda: not env.durability.replica_problem(full=True), 60.0, "the new disks are filled")
    check(await _headline(env) != ONE_COPY, "Health still says that new files get one copy")


async def under_way(env: Environment) -> None:
    """An upload that began with two disks goes on with one, and so does one that failed and is resumed."""
    await _begin(env)
    content = env.content(3_000_000)
    other = env.cluster.client()
    path = env.client.put_local(content)
    env.cluster.settings = evolve(env.cluster.settings, patience=5.0)
    env.client.open()
    hasty = partial((await env.client.enter()).upload, path, "resumed", chunk_size=TWO.chunk_size)
    ends = [ending(other.run(env.put("patient", len(content), other)))]
    ends.append(ending(env.client.run(hasty())))
    await env.until(lambda: len(env.replicas.names("chunk-2")) > 8, 10.0, "uploads in progress")
    env.cluster.chunks["chunk-2"].crash()
    await env.until(lambda: all(ends), 90.0, "the uploads end")
    check(not isinstance(ends[0][0], DFSError) and isinstance(ends[1][0], Unavailable), f"they ended with {ends}")
    check((await hasty()).resumed, "the upload began anew")
    env.stored["resumed"] = content


async def back_again(env: Environment) -> None:
    """An upload that began with one disk asks for two copies again once the other disk is back."""
    await _begin(env)
    client = env.client.files
    second = env.cluster.chunks["chunk-2"]
    second.kill()
    await _until(env, second.name, NodeState.DEAD)
    creating = partial(CreateUpload, name="long", size=None, chunk_size=TWO.chunk_size, replication=2, count=1)
    granted = await client._context.mutate(creating, UploadGranted)
    second.start()
    await _until(env, second.name, NodeState.ALIVE)
    allocating = partial(AllocateChunks, file_id=granted.file_id, epoch=granted.epoch, first_index=1, count=1)
    later = await client._context.mutate(allocating, Placements)
    quorums = [each.quorum for each in (*granted.placements, *later.placements)]
    check(quorums == [1, 2], f"the chunks have the write quorums {quorums}")


async def not_dead(env: Environment) -> None:
    """A disk that is full, read-only, silent or in maintenance does not lower the write quorum."""
    await _begin(env)
    second = env.cluster.chunks["chunk-2"]
    capacity = second.host.disk.capacity
    second.host.disk.capacity = 1 << 20
    await env.sleep(7.0)
    error = await refused(env.put("full"), ClusterFull)
    check("DFS_WRITE_QUORUM=1" in error.hint, f"the refusal advises: {error.hint}")
    second.host.disk.capacity = capacity
    await env.sleep(7.0)
    await env.put("both")
    second.host.disk.read_only = True
    await refused(env.put("not yet noticed"), DFSError)
    await env.sleep(7.0)
    await refused(env.put("read-only"), Unavailable)
    second.host.disk.read_only = False
    second.kill()
    await _until(env, second.name, NodeState.SUSPECT)
    await refused(env.put("silent"), Unavailable)
    await env.client.files.operator.change(second.name, NodeChange.MAINTENANCE, 600)
    await env.sleep(60.0)
    await refused(env.put("in maintenance"), Unavailable)
    await env.client.files.operator.change(second.name, NodeChange.END_MAINTENANCE)


async def fixed_quorum(env: Environment) -> None:
    """With one disk left, uploads are refused in a cluster that was made by hand, or whose owner has set the write
    quorum.
    """
    await _begin(env)
    env.cluster.chunks["chunk-2"].kill()
    await _until(env, "chunk-2", NodeState.DEAD)
    await refused(env.put("refused"), Unavailable)
    check(await _headline(env) == "Uploads are refused.", "Health does not say that uploads are refused")


HASTY = evolve(TWO, patience=5.0)

SCENARIOS = (
    Scenario("S58", "one disk of two is left", partial(one_left, "2"), TWO),
    Scenario("S58", "one disk of three is left", partial(one_left, "3"), evolve(TWO, chunk_servers=3)),
    Scenario("S58", "one disk of four is left", partial(one_left, "2+2"), evolve(TWO, chunk_servers=4)),
    Scenario("S58", "a disk dies during uploads", under_way, evolve(TWO, patience=60.0, upload_ttl=3600.0)),
    Scenario("S58", "a disk returns during an upload", back_again, TWO),
    Scenario("S58", "the other disk is not dead", not_dead, HASTY),
    Scenario("S58", "the write quorum is fixed", fixed_quorum, evolve(HASTY, lowers_quorum=False)),
)
