"""Tickets and grants expire, keys are revoked, and the cluster's key is rotated (S43)."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial

from twisted.internet.defer import Deferred

from dfs.client.admin.keys import Rotation
from dfs.protocol.errors import BadRequest, PermissionDenied
from dfs.protocol.security.keys import key_file_text, replace_file
from dfs.simulation.cluster.cluster import KEY_FILE, ClusterSettings
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, refused


async def _become_user(env: Environment) -> None:
    """Make all later clients use a new admin, whose key is not derived from the cluster's key."""
    env.cluster.login = await (await env.client.enter()).users.add("operator", admin=True)
    env.client = env.cluster.client()


@asynccontextmanager
async def _traffic(env: Environment) -> AsyncIterator[None]:
    """Upload and download files while the block runs.  None of that may fail."""

    async def work() -> None:
        while running:
            name = f"file-{len(env.stored)}"
            await env.put(name, env.dice.pick([1_000, 100_000]))
            check(await env.client.download(name) == env.stored[name], f"{name} came back as other bytes")
            await env.sleep(0.3)

    running = True
    working = Deferred.fromCoroutine(work())
    yield
    running = False
    await working


async def rotation(env: Environment) -> None:
    """The cluster's key is rotated under traffic, and no request fails.  Nodes that were down catch up, and all start
    again with their first key file.
    """
    cluster = env.cluster
    first_admin = env.client
    await _become_user(env)
    away = [(await env.followers())[0], cluster.chunks["chunk-1"]]
    async with _traffic(env):
        for node in away:
            node.crash()
        state = await env.client.change_keys(Rotation.rotate)
        check(state.absent == tuple(node.name for node in away), f"{state.absent} are said to be absent")
        await refused(env.client.change_keys(Rotation.retire), BadRequest)
        await first_admin.names()
        cluster.start()
        await cluster.wait_ready()
        await env.client.change_keys(Rotation.rotate)
        await env.client.change_keys(Rotation.retire)
        await env.sleep(2)
    await refused(first_admin.names(), PermissionDenied)
    for node in cluster.nodes.values():
        node.crash()


async def shut_out(env: Environment) -> None:
    """A node with a retired key is refused, status says what to do, and that works."""
    await _become_user(env)
    await env.put("file")
    node = env.cluster.chunks["chunk-1"]
    node.crash()
    await env.client.change_keys(Rotation.rotate)
    state = await env.client.change_keys(partial(Rotation.retire, force=True))
    node.start()
    await env.sleep(2)
    alarms = (await env.client.files.status()).alarms
    check(any("chunk-1 holds a retired key" in alarm for alarm in alarms), f"the alarms are {alarms}")
    replace_file(node.host.disk, KEY_FILE, key_file_text(state.ring.encode()))
    node.crash()
    node.start()
    await env.cluster.wait_ready()


async def protection_changes(env: Environment) -> None:
    """A client with a login notices neither `protect off` nor `protect on`."""
    users = (await env.client.enter()).users
    async with _traffic(env):
        for on in (False, True, False, True):
            await users.protect(on)
            await env.sleep(env.dice.between(0.5, 2))


async def policy_changes(env: Environment) -> None:
    """A changed policy and a disabled user hold at once, and under the next leader."""
    users = (await env.client.enter()).users
    admin = env.cluster.login
    await env.put("box/file")
    await users.set_policy("team", "box/:read")
    env.cluster.login = await users.add("ann", policies=["team"])
    ann = await env.cluster.client().enter()
    env.cluster.login = admin
    for _ in range(6):
        prefix, is_on = env.dice.pick([("box/", True), ("box/", False), ("other/", True)])
        await users.set_policy("team", f"{prefix}:read")
        await users.enable("ann", on=is_on)
        if env.dice.pick([True, False]):
            (leader := await env.leader()).crash()
            leader.start()
        if prefix == "box/" and is_on:
            await ann.stat("box/file")
        else:
            await refused(ann.stat("box/file"), PermissionDenied)


async def temporary_keys(env: Environment) -> None:
    """They work under each leader and cluster key, keep to their prefix, and end by their time or with their user."""
    await _become_user(env)
    users = (await env.client.enter()).users
    operator = env.cluster.login
    env.cluster.login = await users.add("ann", ["box/:all"])
    ann = await env.cluster.client().enter()
    clients = []
    for lifetime in (10, None):
        env.cluster.login = await ann.users.temporary_key(lifetime, "box/in/:all")
        clients.append(await env.cluster.client().enter())
    env.cluster.login = operator
    brief, usual = clients
    for step in (Rotation.rotate, Rotation.retire):
        await env.client.change_keys(step)
        await env.put(name := f"box/in/{step.__name__}")
        (leader := await env.leader()).crash()
        leader.start()
        await env.sleep(env.dice.between(5, 7))
        check(await usual.read(name) == env.stored[name], f"{name} came back as other bytes")
        await refused(usual.stat("box/out"), PermissionDenied)
    await refused(brief.stat(name), PermissionDenied)
    await users.revoke("ann")
    await refused(usual.stat(name), PermissionDenied)


async def long_read(env: Environment) -> None:
    """A download takes longer than its grant and its ticket last.  Chunk servers end it once the key is revoked."""
    users = (await env.client.enter()).users
    admin = env.cluster.login
    await env.put("file", 24 * env.cluster.settings.chunk_size)
    await _become_user(env)
    env.cluster.login = admin
    chunks: list[bytes] = []

    async def take(chunk: bytearray) -> None:
        chunks.append(bytes(chunk))
        if len(chunks) <= 6:
            await env.sleep(110)
        elif len(chunks) == 12:
            await users.revoke("operator")
            await env.sleep(10)

    await refused((await env.client.enter()).download("file", take, parallel=1), PermissionDenied)
    check(12 <= len(chunks) <= 14, f"{len(chunks)} chunks came, where the key was revoked after 12")
    check(env.stored["file"].startswith(b"".join(chunks)), "other bytes came")


async def unregistered(env: Environment) -> None:
    """A chunk server that starts without reaching the leader still serves its replicas, which are the last ones."""
    await env.put("file")
    node = env.cluster.chunks["chunk-1"]
    for each in env.cluster.chunks.values():
        each.crash()
    env.world.partition(node.name, (await env.leader()).name)
    node.start()
    await env.check_readable()


_SMALL = ClusterSettings(meta_nodes=1, chunk_servers=3)
_QUIET = ClusterSettings(
    meta_nodes=1, chunk_servers=3, heartbeat_interval=9, suspect_after=30, dead_after=60, tick=0.5, scrub_period=0
)

SCENARIOS = (
    Scenario("S43", "the cluster's key is rotated", rotation),
    Scenario("S43", "a node holds a retired key", shut_out, _SMALL),
    Scenario("S43", "protection goes off and on", protection_changes, _SMALL),
    Scenario("S43", "policies change while leaders do", policy_changes, ClusterSettings(chunk_servers=3)),
    Scenario("S43", "temporary keys outlast leaders", temporary_keys, ClusterSettings(chunk_servers=3)),
    Scenario("S43", "a read outlasts its grant", long_read, _QUIET),
    Scenario("S43", "a server that cannot register checks tickets", unregistered, ClusterSettings(chunk_servers=3)),
)
