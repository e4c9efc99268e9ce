"""Links that are slow, far or silent, or that lose large packets (S22, S23).  Times are virtual."""

from collections.abc import Awaitable, Iterable
from itertools import product

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.protocol.connecting.probes import REMEMBER_SECONDS
from dfs.protocol.errors import Unavailable
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, refused
from dfs.simulation.world.network import Link

MIB = 1 << 20
FILE = 24 * MIB
FAR = ("chunk-3", "chunk-4")


def links(env: Environment, here: Iterable[str], there: Iterable[str] | None = None) -> list[Link]:
    """Return the links in both directions between two groups of machines.  Without a second group, that is all other
    machines.
    """
    hosts = env.world.hosts
    network = env.world.network
    pairs = product(here, [name for name in hosts if name not in here] if there is None else there)
    return [network.link(hosts[one].ip, hosts[other].ip) for pair in pairs for one, other in (pair, pair[::-1])]


def shape(chosen: Iterable[Link], bandwidth: float, latency: float = 0.0002) -> None:
    for link in chosen:
        link.bandwidth = bandwidth
        link.latency = latency


def lose_large(chosen: Iterable[Link]) -> None:
    for link in chosen:
        link.mtu = 1400


def carried(chosen: Iterable[Link]) -> int:
    return sum(link.carried for link in chosen)


async def within(env: Environment, seconds: float, what: str, doing: Awaitable[object]) -> None:
    began = env.world.clock.now
    await doing
    took = env.world.clock.now - began
    check(took < seconds, f"{what} took {took:.2f} s, not under {seconds:g}")


async def alarms(env: Environment) -> str:
    """Wait two seconds for pending reports, and return the alarms of `dfs status`, one on each line."""
    await env.sleep(2.0)
    return "\n".join((await env.client.files.status()).alarms)


async def a_dripping_server(env: Environment) -> None:
    """One server's link is very slow.  Reads and writes go on without it, an alarm names it, and it gets no new
    chunks."""
    await env.put("before", FILE)
    shape(links(env, ["chunk-3"]), 200e3)
    await within(env, 3.0, "the download", env.check_readable(env.client))
    await within(env, 5.0, "the upload", env.put("meanwhile", FILE))
    said = await alarms(env)
    check("chunk-3 is slow" in said and said.count("is slow") == 1, f"the alarms are {said!r}")
    if len(env.cluster.chunks) > 3:
        check(not (await env.put("after", 6 * MIB)).degraded, "chunks are still placed on the slow server")
        env.heal()
        await env.sleep(REMEMBER_SECONDS)
        await env.put("mended", 6 * MIB)
        check("is slow" not in await alarms(env), "the alarm stays")


async def nobody_is_slow(env: Environment) -> None:
    """Neither a busy server nor a network that is slow everywhere costs a replica, or makes a server count as slow."""
    await env.put("first", 4 * MIB)
    env.cluster.chunks["chunk-3"].host.disk.slowness = 50.0
    check(not (await env.put("busy", 8 * MIB)).degraded, "a busy server was dropped")
    shape(links(env, env.cluster.chunks, env.cluster.chunks), 500e3)
    check(not (await env.put("narrow", 8 * MIB)).degraded, "one of equally slow servers was dropped")
    check("slow" not in await alarms(env), "a server is called slow")


async def a_vanished_server(env: Environment) -> None:
    """A host goes silent in the middle of an upload, which waits for it once."""
    uploading = Deferred.fromCoroutine(env.put("file", FILE))
    to_it = links(env, ["chunk-3"], [env.client.host.name])
    await env.cluster.until(lambda: carried(to_it) > MIB or uploading.called, 10.0, "a chunk at chunk-3", 0.0005)
    env.world.isolate("chunk-3")
    await within(env, 7.0, "the upload", uploading)
    await within(env, 1.0, "the download", env.check_readable(env.client))


async def two_sites(env: Environment) -> None:
    """In a cluster on two sites, no chunk travels between a client and the far site."""
    reader = env.cluster.client()
    shape(links(env, FAR), 0, 0.015)
    await env.put("file", FILE)
    await env.check_readable(reader)
    crossed = carried(links(env, FAR, [env.client.host.name, reader.host.name]))
    check(crossed < 50_000, f"{crossed} bytes went between the clients and the far site")


async def a_leader_behind_a_small_mtu(env: Environment) -> None:
    """Large packets between a client and the leader are lost, and the client's error names the MTU."""
    lose_large(links(env, [(await env.leader()).name], [env.client.host.name]))
    error = await refused(env.put("file", MIB), Unavailable)
    check("MTU" in error.hint, f"the error is {error}")


async def a_chunk_server_behind_a_small_mtu(env: Environment) -> None:
    """Large packets to one chunk server are lost.  Uploads go on without it, and an alarm names the MTU until they pass
    again.
    """
    lose_large(links(env, ["chunk-3"], env.cluster.chunks))
    await within(env, 25.0, "the upload", env.put("file", MIB))
    await env.sleep(4.0)
    said = await alarms(env)
    check("MTU" in said and all("chunk-3" in line for line in said.splitlines() if "MTU" in line), f"alarms: {said!r}")
    env.heal()
    await env.sleep(5.0)
    check("MTU" not in await alarms(env), "the alarm stays")


async def an_unplugged_client(env: Environment) -> None:
    """When no server answers a client, its error points at the client's own network."""
    await env.put("before")
    env.world.isolate(env.client.host.name)
    error = await refused(env.put("file"), Unavailable)
    check("own network" in error.hint, f"the hint is {error.hint!r}")


async def a_small_file_from_afar(env: Environment) -> None:
    """A new, distant client stores a small file in seven round trips, whichever member it asks first.  The same call
    again finds the file.
    """
    await env.sleep(2.0)  # until followers know the chunk servers too
    for number in range(4):
        client = env.cluster.client()
        shape(links(env, [client.host.name]), 0, 0.1)
        await within(env, 7.5 * 0.2, "the upload", env.put(f"file {number}", 4096, client))
    env.stored["twice"] = env.content(4096)
    path = client.put_local(env.stored["twice"])
    first, again = [await client.files.upload(path, "twice") for _ in range(2)]
    check((again.file_id, again.digest, again.sent) == (first.file_id, first.digest, 0), "it was not found stored")


FOUR = ClusterSettings(chunk_servers=4)
LARGE = evolve(FOUR, meta_nodes=1, chunk_size=2 * MIB, suspect_after=10.0, dead_after=60.0, scrub_period=3600.0)

SCENARIOS = (
    Scenario("S22", "a vanished server", a_vanished_server, LARGE),
    Scenario("S22", "a leader behind a small MTU", a_leader_behind_a_small_mtu),
    Scenario("S22", "a chunk server behind a small MTU", a_chunk_server_behind_a_small_mtu, FOUR),
    Scenario("S22", "an unplugged client", an_unplugged_client),
    Scenario("S23", "one of four drips", a_dripping_server, LARGE),
    Scenario("S23", "one of three drips", a_dripping_server, evolve(LARGE, chunk_servers=3)),
    Scenario("S23", "nobody is slow", nobody_is_slow, LARGE),
    Scenario("S23", "two sites", two_sites, LARGE),
    Scenario("S23", "a small file from afar", a_small_file_from_afar),
)
