"""Full disks, slow and unreachable servers, snapshots all the time, strangers, odd names (S13, S14, S22, S23, S33, S43,
S44)."""

from functools import partial

from twisted.internet.endpoints import TCP4ClientEndpoint, connectProtocol
from twisted.internet.protocol import Protocol

from dfs.chunkserver.transfer.put import STALL_TIMEOUT
from dfs.client.errors import BadName
from dfs.protocol.values import NodeState
from dfs.simulation.cluster.cluster import DATA, PORT, ClusterSettings
from dfs.simulation.cluster.disk_view import paths
from dfs.simulation.cluster.inspection import core_of, raft_term
from dfs.simulation.scenarios.collection import short_chunks
from dfs.simulation.scenarios.replicas import FOUR, state
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, refused

SOON = 8.0
"""Seconds within which an upload of some chunks must be done while one server is in trouble."""


async def no_place_for_some(env: Environment) -> None:
    """A server is gone for good.  Chunks that had a copy on every server have no place for a new one.  They do not hold
    up the healing of other chunks, and are copied as soon as a server joins.
    """
    for number in range(5):
        await env.put(f"stuck/{number}", 60_000, replication=4)
        await env.put(f"movable/{number}", 60_000, replication=3)
    await env.until(lambda: not env.durability.replica_problem(full=True), 10.0, "as many replicas as wanted")
    env.cluster.chunks["chunk-1"].crash()
    await env.until(partial(is_dead, env, "chunk-1"), 10.0, "chunk-1 declared dead")
    stuck = short_chunks(env, 4)
    check(stuck == 5 and short_chunks(env, 3), "chunk-1 had nothing that can be copied")
    await env.until(lambda: short_chunks(env, 3) == 0, 5.0, "a third copy of each chunk that had two left")
    check(short_chunks(env, 4) == stuck, "a server counts twice")
    env.cluster.add_chunk_server("chunk-5").start()
    await env.until(lambda: short_chunks(env) == 0, 60.0, "a fourth copy of each chunk")


async def one_candidate(env: Environment) -> None:
    """Two of three copies are lost, and only one server can take another.  It gets one, and the third copy is made by
    itself when another server joins.
    """
    for number in range(4):
        await env.put(f"f{number}", 150_000)
    await env.until(lambda: not env.durability.replica_problem(full=True), 10.0, "three replicas of each chunk")
    for name in ("chunk-1", "chunk-2"):
        env.cluster.chunks[name].crash()
    for name in ("chunk-1", "chunk-2"):
        await env.until(partial(is_dead, env, name), 10.0, f"{name} declared dead")
    short = short_chunks(env)
    check(short == 4 * 3, f"{short} chunks are short")
    env.cluster.add_chunk_server("chunk-4").start()
    await env.until(lambda: len(env.replicas.names("chunk-4")) == short, 60.0, "a second copy of each chunk")
    check(short_chunks(env) == short, "two copies are not three")
    env.cluster.add_chunk_server("chunk-5").start()
    await env.until(lambda: short_chunks(env) == 0, 60.0, "a third copy of each chunk")


def is_dead(env: Environment, node: str) -> bool:
    """Whether the leader takes a chunk server for dead."""
    return state(env, node) is NodeState.DEAD


async def a_pair_that_does_not_hear(env: Environment) -> None:
    """Two chunk servers cannot reach each other, but both reach the leader.  Every upload still ends soon."""
    env.world.partition("chunk-1", "chunk-2")
    for number in range(12):
        began = env.world.clock.now
        await env.put(f"f{number}", 200_000)
        waited = env.world.clock.now - began
        check(waited < SOON, f"upload {number} took {waited:.1f} s")


async def a_slow_disk(env: Environment) -> None:
    """Syncs take ten seconds on a chunk server's disk, and then on the leader's.  Only the first upload that meets the
    slow disk may wait, up to its timeout for a disk.  Leadership moves to a member with a healthy disk.
    """
    env.cluster.chunks["chunk-1"].host.disk.slowness = 25_000.0
    met = 0
    for number in range(8):
        began = env.world.clock.now
        await env.put(f"f{number}", 130_000)
        waited = env.world.clock.now - began
        met += waited >= SOON
        check(met <= 1 and waited < 1.5 * STALL_TIMEOUT, f"upload {number} took {waited:.1f} s")
    env.cluster.chunks["chunk-1"].host.disk.slowness = 1.0
    leader = await env.leader()
    leader.host.disk.slowness = 25_000.0
    began = env.world.clock.now
    for number in range(4):
        await env.put(f"g{number}", 1000)
    waited = env.world.clock.now - began
    check(waited < 2 * SOON, f"with a leader whose disk hangs four small uploads took {waited:.1f} s")
    check(env.cluster.leader() is not leader, "it leads on with a disk that does not answer")
    leader.host.disk.slowness = 1.0


async def snapshots_all_the_time(env: Environment) -> None:
    """The log keeps three entries, a follower falls behind again and again, and snapshots are sent all the time: no
    heartbeat is missed, the leader stays the same."""
    leader = await env.leader()
    term = raft_term(leader.program)
    for turn in range(6):
        away = (await env.followers())[turn % 2]
        away.kill()
        for number in range(4):
            await env.put(f"{turn}/{number}", 1000)
        away.start()
        core = core_of(leader.program)
        assert core is not None
        goal = core.commit_index

        def caught_up(name: str = away.name, goal: int = goal) -> bool:
            core = core_of(env.cluster.meta[name].program)
            return core is not None and core.applied_index >= goal

        await env.until(caught_up, 20.0, f"{away.name} has caught up")
    check(raft_term(leader.program) == term, "there was an election")
    check(leader.up and env.cluster.leader() is leader, "the leader changed")


async def strangers(env: Environment) -> None:
    """Strangers send noise to every port, drip single bytes, and open connections that say nothing: clients are served
    meanwhile, and no server ends."""
    stranger = env.world.host("stranger")
    for turn in range(5):
        for node in env.cluster.nodes.values():
            for kind in range(3):
                endpoint = TCP4ClientEndpoint(stranger.reactor, node.host.ip, PORT)
                protocol = await connectProtocol(endpoint, Protocol())
                transport = protocol.transport
                assert transport is not None
                if kind:
                    transport.write(env.content(1 if kind == 1 else 5000))
        await env.put(f"f{turn}", 100_000)
    await env.check_readable()
    check(all(node.up and not node.fatal for node in env.cluster.nodes.values()), "a server ended")


async def odd_names(env: Environment) -> None:
    """Names that look like paths out of the store, have line ends or other scripts, or have 4,096 bytes are stored as
    data, and no server writes outside its folder.  A name with NUL, an empty one, and one that is a byte too long are
    refused.
    """
    before = {name: outside(env, name) for name in env.cluster.nodes}
    for name in ("../../etc/passwd", "/etc/cluster.key", "a\nb\r\n", "名前/ключ", "..", ".", "//", " ", "é" * 2048):
        await env.put(name, 100)
    for name in ("", "a\x00b", "x" * 4097, "\udcff"):
        await refused(env.client.upload(b"x", name), BadName)
    await env.check_readable()
    for name, files in before.items():
        check(outside(env, name) == files, f"{name} wrote outside its folder")


def outside(env: Environment, node: str) -> list[str]:
    """The files of a server that are not below its data folder."""
    found = paths(env.cluster.nodes[node].host.disk, "/")
    return [path for path in found if not path.startswith(f"{DATA}/")]


TINY_LOG = ClusterSettings(trailing_entries=3, sync_interval=0.1, segment_length=4096)

SCENARIOS = (
    Scenario("S13", "no place for some", no_place_for_some, FOUR),
    Scenario("S14", "one candidate for two copies", one_candidate, ClusterSettings(chunk_servers=3)),
    Scenario("S22", "a pair that does not hear one another", a_pair_that_does_not_hear, FOUR),
    Scenario("S23", "a slow disk", a_slow_disk, FOUR),
    Scenario("S33", "snapshots all the time", snapshots_all_the_time, TINY_LOG),
    Scenario("S43", "strangers", strangers),
    Scenario("S44", "odd names", odd_names),
)
