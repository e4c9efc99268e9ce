"""Disks that fail as a whole under a running server, and disks that only seem to (S49, S50, S51)."""

from collections.abc import Callable
from functools import partial
from typing import Any

from attrs import evolve

from dfs.client.admin.check import Damage, Finding
from dfs.client.admin.status import disk_state
from dfs.disk.errors import DiskError
from dfs.metaserver.tables import queries
from dfs.protocol.messages import EventKind
from dfs.protocol.values import NodeState
from dfs.simulation.cluster.cluster import DATA, ClusterSettings
from dfs.simulation.cluster.disk_view import length_of, paths
from dfs.simulation.cluster.inspection import chunk_server_states, committed_chunks, store_of
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, outcome
from dfs.simulation.world.disk import SimulatedDisk
from dfs.simulation.world.inode import SECTOR

INTERVAL = 5.0
FOUR = ClusterSettings(chunk_servers=4)
DEFAULTS = evolve(
    FOUR, meta_nodes=1, tick=0.5, heartbeat_interval=3.0, suspect_after=10.0, dead_after=30.0, probe_interval=INTERVAL
)
"""The times of production."""
RESTING = evolve(DEFAULTS, probe_interval=43_200.0)

type Accident = Callable[[SimulatedDisk], None]


def _unmount(disk: SimulatedDisk) -> None:
    disk.unmount(DATA)


async def _fill(env: Environment) -> None:
    for number in range(3):
        await env.put(f"f{number}", 300_000)
    await env.until(lambda: not env.durability.replica_problem(full=True), 20.0, "three replicas of each chunk")
    check(env.replicas.stored("chunk-1"), "chunk-1 got nothing")


async def _status(env: Environment) -> dict[str, Any]:
    return await (await env.client.enter()).monitor.status()


async def _alarm(env: Environment, node: str, seconds: float, what: str = "has failed") -> None:
    """Wait for an alarm that names the node and its folder, and says what is wrong."""
    end = env.world.clock.now + seconds
    words = f"{node}: the disk of {DATA} {what}"
    while not any(each.startswith(words) for each in (await _status(env))["alarms"]):
        check(env.world.clock.now < end, f"no alarm says {words!r} after {seconds:g} s")
        await env.sleep(0.5)


def _state(env: Environment) -> NodeState | None:
    leader = env.cluster.leader()
    return None if leader is None else chunk_server_states(leader.program).get("chunk-1")


def _is_whole_without_it(env: Environment) -> bool:
    """Whether every chunk is recorded on enough servers other than chunk-1."""
    leader = env.cluster.leader()
    if leader is None:
        return False
    store = store_of(leader.program)
    others = {number for number, record in queries.nodes_page(store) if record.name != "chunk-1"}
    return all(len(others.intersection(chunk.record.nodes)) >= chunk.wanted for chunk in committed_chunks(store))


async def _findings(env: Environment, deep: bool = False) -> list[Finding]:
    found: list[Finding] = []
    await (await env.client.enter()).check("", found.append, deep=deep, repair=deep)
    return found


async def failed_disk(accident: Accident, env: Environment) -> None:
    """A disk fails while nobody uses the cluster.  There is an alarm within 30 s and healing within 60 s.  When the
    disk works again, the same process counts again."""
    await _fill(env)
    node = env.cluster.chunks["chunk-1"]
    await env.sleep(env.dice.between(0.0, INTERVAL))
    accident(node.host.disk)
    failed = env.world.clock.now
    await _alarm(env, "chunk-1", 30.0)
    check(disk_state((await _status(env))["chunk_servers"][0]) == "failed", "status does not show the disk")
    found = {(finding.damage, finding.node) for finding in await _findings(env)}
    check(found == {(Damage.UNREACHABLE, "chunk-1")}, f"fsck finds {found}")
    await env.check_readable()
    await env.until(lambda: _is_whole_without_it(env), failed + 60.0 - env.world.clock.now, "the chunks are healed")
    check(_state(env) is NodeState.DEAD, "chunk-1 is not dead")
    check(not await _findings(env), "fsck still finds something")
    node.host.disk.recover()
    await env.until(lambda: _state(env) is NodeState.ALIVE, 20.0, "chunk-1 counts again")
    await env.sleep(7.0)  # two heartbeats, until the free space is known again
    check(node.boots == 1 and not (await _status(env))["alarms"], "it was restarted, or the alarm stays")


async def hang_between_probes(env: Environment) -> None:
    """The chunks of a disk that hangs in use are healed within minutes, even though its next probe is hours away."""
    await _fill(env)
    disk = env.cluster.chunks["chunk-1"].host.disk
    disk.freeze()
    for number in range(3):
        await env.put(f"later{number}", 300_000)
    await _alarm(env, "chunk-1", 100.0)
    await env.until(lambda: _is_whole_without_it(env), 60.0, "the chunks are healed")
    disk.recover()
    await env.until(lambda: _state(env) is NodeState.ALIVE, 30.0, "chunk-1 counts again")


async def only_copy(accident: Accident, env: Environment) -> None:
    """Readers, fsck --repair and the scrub meet a disk that is away.  Nothing is taken off the record or set aside."""
    for number in range(8):
        await env.put(f"f{number}", 200_000, replication=1)
    node = env.cluster.chunks["chunk-1"]
    held = len(node.program.store.index)
    check(held, "chunk-1 got nothing")
    accident(node.host.disk)
    await _findings(env, deep=True)
    for name in env.stored:
        await outcome(env.client.download(name))
    await env.until(lambda: _state(env) is NodeState.DEAD, 20.0, "chunk-1 is dead")
    node.host.disk.recover()
    await env.until(lambda: _state(env) is NodeState.ALIVE, 20.0, "chunk-1 counts again")
    check(len(node.program.store.index) == held, "replicas were given up")
    check(not await _findings(env, deep=True), "fsck finds something")


async def stays_dead(env: Environment) -> None:
    """New connections and a new leader do not bring back a server whose disk has failed."""
    await _fill(env)
    env.cluster.chunks["chunk-1"].host.disk.shut_down()
    await env.until(lambda: _state(env) is NodeState.DEAD, 20.0, "chunk-1 is dead")
    for member in env.cluster.meta.values():
        member.kill()
        member.start()
    await env.leader()
    await env.sleep(2.0)
    await _alarm(env, "chunk-1", 20.0)
    await env.sleep(5.0)
    kinds = [event.kind async for event in (await env.client.enter()).operator.events()]
    check(_state(env) is NodeState.DEAD and EventKind.RETURNED not in kinds, "it came back")
    env.cluster.chunks["chunk-1"].host.disk.recover()


async def read_only_disk(env: Environment) -> None:
    """A disk that refuses writes is emptied, also of chunks that have no other copy.  Later it is written again."""
    await _fill(env)
    for number in range(8):
        await env.put(f"single{number}", 100_000, replication=1)
    node = env.cluster.chunks["chunk-1"]
    node.host.disk.read_only = True
    await _alarm(env, "chunk-1", 5.0, "takes no more writes")
    await env.until(lambda: _is_whole_without_it(env), 30.0, "every chunk has its copies elsewhere")
    check(_state(env) is NodeState.ALIVE, "a disk that reads was given up")
    node.host.disk.recover()
    await env.sleep(5.0)
    check(not (await _status(env))["alarms"], "the alarm stays")
    await env.put("everywhere", replication=4)


async def hanging_leader(env: Environment) -> None:
    """The disk of the leading metadata server hangs.  An alarm names that server, and another member takes over the
    lead.
    """
    await _fill(env)
    leader = await env.leader()
    leader.host.disk.freeze()
    await _alarm(env, leader.name, 10.0)
    await env.until(lambda: env.cluster.leader() not in (None, leader), 10.0, "another member leads")
    await env.put("meanwhile")
    leader.host.disk.recover()
    await env.sleep(5.0)
    check(not (await _status(env))["alarms"], "the alarm stays")


async def member_without_folder(env: Environment) -> None:
    """The folder of a metadata server is unmounted.  The server stops, and status still knows the folder."""
    await _fill(env)
    await env.sleep(6.0)
    member = (await env.followers())[0]
    _unmount(member.host.disk)
    await env.until(lambda: not member.up, 5.0, "the member stops")
    check(f"{DATA}: the folder is gone" in member.fatal[0], member.fatal[0])
    (shown,) = [each for each in (await _status(env))["meta"] if each["name"] == member.name]
    check(shown["role"] == "unreachable" and shown["disk"]["folder"] == DATA, f"status shows {shown}")
    member.host.disk.recover()


async def sound_disks(env: Environment) -> None:
    """Every chunk server has one bad sector, in a replica or in a file of its own, and all disks are slow.  None is
    called failed or read-only, and no server dies."""
    await _fill(env)
    in_replica = env.dice.pick(list(env.cluster.chunks))  # on one server only, so that every chunk keeps good copies
    for name, node in env.cluster.chunks.items():
        disk = node.host.disk
        files = paths(disk, DATA) if name == in_replica else [f"{DATA}/{each}" for each in OWN_FILES]
        path = env.dice.pick(files)
        disk.bad_sector(path, env.dice.below(length_of(disk, path) // SECTOR + 1) * SECTOR)
        disk.slowness = env.dice.pick([1.0, 100.0, 1000.0, 10_000.0])  # up to 4 s for a sync
    await _findings(env, deep=True)
    for _ in range(30):
        await env.sleep(3.0)
        for server in (await _status(env))["chunk_servers"]:
            check((server["state"], disk_state(server)) == ("alive", "sound"), f"status shows {server}")
    for node in env.cluster.chunks.values():
        node.host.disk.slowness = 1.0


OWN_FILES = ("probe", "probe", "identity", "numbers", "founding")

SCENARIOS = (
    Scenario("S49", "a disk that fails everything", partial(failed_disk, SimulatedDisk.shut_down), DEFAULTS),
    Scenario("S49", "a disk that is unmounted", partial(failed_disk, _unmount), DEFAULTS),
    Scenario("S49", "a disk that hangs", partial(failed_disk, SimulatedDisk.freeze), DEFAULTS),
    Scenario("S49", "a disk that hangs between rare probes", hang_between_probes, RESTING),
    Scenario("S49", "the only copy on a failed disk", partial(only_copy, SimulatedDisk.shut_down), FOUR),
    Scenario("S49", "the only copy on an unmounted disk", partial(only_copy, _unmount), FOUR),
    Scenario("S49", "a failed disk stays dead", stays_dead, FOUR),
    Scenario("S49", "the leader's disk hangs", hanging_leader),
    Scenario("S49", "a member loses its folder", member_without_folder),
    Scenario("S50", "a disk that refuses writes", read_only_disk, FOUR),
    Scenario("S51", "bad sectors and slow disks", sound_disks, DEFAULTS, expected=(DiskError,)),
)
