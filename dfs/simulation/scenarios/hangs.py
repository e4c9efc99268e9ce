"""All processes of a machine hang, while its kernel still acknowledges what they are sent (S22).

The cluster has the shape of three machines of `dfs serve`.  Servers and clients have the times of production.
"""

from collections.abc import Awaitable, Callable
from functools import partial

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.client.api import Client, ClientOptions, connect
from dfs.protocol.limits import IDLE_BULK_TIMEOUT, PING_INTERVAL
from dfs.runtime.concurrency import gather
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.scenarios.networks import MIB, within
from dfs.simulation.scenarios.scenario import Environment, Scenario, check

HANG = 25.0
WATCHED = 12.0  # seconds of the hang in which requests begin; by then the leader suspects the disks
SMALL = 4096
MEDIUM = 100_000
CHUNK = 256 << 10


class User:
    """A client that repeats one kind of request.  Each has its own connections, so none learns from another."""

    def __init__(self, env: Environment) -> None:
        self._env = env
        self._machine = env.cluster.client()
        host = self._machine.host
        options = ClientOptions(state_folder="/state", login=env.cluster.login)
        self._files: Client = connect(
            env.cluster.meta_addresses, None, runtime=host.runtime, disk=host.disk, options=options
        )
        self._count = 0

    def _name(self, folder: str) -> str:
        self._count += 1
        return f"{folder}/{self._machine.host.name}-{self._count}"

    async def put(self, folder: str, length: int) -> None:
        """Upload a file under a new name, which would be refused if the upload took effect twice."""
        name = self._name(folder)
        content = self._env.content(length)
        source = content if length < CHUNK else self._machine.put_local(content)
        await self._files.upload(source, name, chunk_size=CHUNK)
        self._env.stored[name] = content

    async def get(self, name: str) -> None:
        check(await self._files.read(name) == self._env.stored[name], f"{name} came back as other bytes")

    async def list(self) -> None:
        check([each async for each in self._files.list("copies/", 1)], "nothing is listed")

    async def delete(self) -> None:
        if self._count:
            await self._files.delete(self._machine.host.name)
        self._count += 1
        await self._files.upload(b"", self._machine.host.name)
        self._env.stored[self._machine.host.name] = b""


async def requests(env: Environment) -> list[tuple[str, float, Callable[[], Awaitable[None]]]]:
    """Prepare one client with open connections for each kind of request.  Returns each kind's name, time limit in
    seconds, and function.
    """
    await env.sleep(7.0)  # until the followers know the chunk servers too
    files = await env.client.enter()
    await files.folders.set_redundancy("coded", "4+2")
    found: list[tuple[str, float, Callable[[], Awaitable[None]]]]
    found = [("a listing", 3.0, User(env).list), ("a delete", 3.0, User(env).delete)]
    for folder, length in (("copies", SMALL), ("copies", MIB), ("coded", MEDIUM), ("coded", MIB)):
        name = f"{folder}/{length}"
        env.stored[name] = env.content(length)
        await files.upload(env.stored[name], name, chunk_size=CHUNK)
        for _ in range(4 if length == SMALL else 1):  # a small file meets the machine only by chance
            found.append((f"a put like {name}", 10.0, partial(User(env).put, folder, length)))
            found.append((f"a get of {name}", 6.0, partial(User(env).get, name)))
    for _, _, request in found * 3:
        await request()
    return found


async def hang(env: Environment, is_leader: bool, seconds: float) -> None:
    member = await env.leader() if is_leader else (await env.followers())[0]
    for node in (member, *env.cluster.machines()[0]):
        node.host.pause(seconds)


async def a_machine_hangs(env: Environment, is_leader: bool, idle: float = 0.0) -> None:
    """One machine hangs after ``idle`` seconds of rest, and no request fails or waits long."""
    kinds = await requests(env)
    await env.sleep(idle)
    await hang(env, is_leader, HANG)
    end = env.world.clock.now + WATCHED

    async def repeat(what: str, seconds: float, request: Callable[[], Awaitable[None]]) -> None:
        while env.world.clock.now < end:
            await within(env, seconds, what, request())
            await env.sleep(2.5)

    await gather(env.client.host.reactor, [repeat(*kind) for kind in kinds])


async def all_machines_stall(env: Environment) -> None:
    """The chunk servers are so overloaded that they run for a moment every four seconds.  No request fails."""
    kinds = await requests(env)
    timed = [within(env, 20.0, what, request()) for what, _, request in kinds]
    running = Deferred.fromCoroutine(gather(env.client.host.reactor, timed))
    while not running.called:
        for node in env.cluster.chunks.values():
            node.host.pause(4.0)
        await env.sleep(4.1)
    await running


SERVE = ClusterSettings(
    chunk_servers=6, disks=2, heartbeat_interval=3.0, suspect_after=10.0, dead_after=30.0, lease=60.0, upload_ttl=60.0,
    scrub_period=3600.0,
)  # fmt: skip
IDLE = IDLE_BULK_TIMEOUT + 2 * PING_INTERVAL  # the connections to chunk servers are closed by then

SCENARIOS = (
    Scenario("S22", "the leader's machine hangs", partial(a_machine_hangs, is_leader=True), SERVE),
    Scenario("S22", "an idle leader's machine hangs", partial(a_machine_hangs, is_leader=True, idle=IDLE), SERVE),
    Scenario(
        "S22", "a follower's machine hangs", partial(a_machine_hangs, is_leader=False),
        evolve(SERVE, chunk_servers=12, disks=4),
    ),
    Scenario("S22", "all machines stall", all_machines_stall, SERVE),
)  # fmt: skip
