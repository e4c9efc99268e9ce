"""Scenarios of scrubbing: bit rot that no reader meets is found and repaired (S11)."""

from dfs.chunkserver.store.damage import Damage
from dfs.chunkserver.store.store import ChunkStore
from dfs.disk.errors import DiskError
from dfs.protocol.messages import DamageKind
from dfs.simulation.cluster.cluster import DATA, ClusterSettings
from dfs.simulation.cluster.disk_view import paths
from dfs.simulation.cluster.replica_view import StoredReplica
from dfs.simulation.scenarios.scenario import Environment, Scenario, check

THREE = ClusterSettings(scrub_period=20.0, quarantine=60.0)
FOUR = ClusterSettings(chunk_servers=4, scrub_period=20.0)


async def _stored(env: Environment) -> list[StoredReplica]:
    """Store three files with three replicas of each chunk, and return the replicas on chunk-1."""
    for number in range(3):
        await env.put(f"f{number}", 300_000)
    await env.until(lambda: not env.durability.replica_problem(full=True), 10.0, "three replicas of each chunk")
    found = env.replicas.stored("chunk-1")
    check(bool(found), "chunk-1 got nothing")
    return found


def _store(env: Environment) -> ChunkStore:
    """Return the chunk store of the server chunk-1."""
    store = dict(env.cluster.chunk_servers())["chunk-1"].store
    assert store is not None
    return store


async def rot_that_nobody_reads(env: Environment) -> None:
    """Replicas rot and nobody reads them: the scrub finds all of them, they are set aside and replaced."""
    rotten = await _stored(env)
    disk = env.cluster.chunks["chunk-1"].host.disk
    for replica in rotten:
        replica.rot(disk, 1000)
    aside = f"{DATA}/quarantine"
    await env.until(lambda: len(paths(disk, aside)) >= len(rotten), 120.0, "all that is rotten is set aside")
    await env.until(lambda: not env.durability.replica_problem(full=True), 60.0, "three good replicas again")


async def rot_through_restarts(env: Environment) -> None:
    """A node restarts again and again, by SIGTERM and by SIGKILL. Its scrub still completes, and finds the rotten
    replicas.
    """
    rotten = await _stored(env)
    node = env.cluster.chunks["chunk-1"]
    for replica in rotten:
        replica.rot(node.host.disk, 1000)
    for turn in range(30):
        await env.until(lambda: env.replicas.is_open("chunk-1"), 20.0, "chunk-1 has gone through its folder")
        if not env.replicas.half("chunk-1"):
            break
        await env.sleep(6.0)
        if turn % 2:
            node.kill()
        else:
            await node.stop()
        node.start()
    check(env.replicas.is_open("chunk-1") and not env.replicas.half("chunk-1"), "what is rotten was not found")
    await env.until(lambda: not env.durability.replica_problem(full=True), 60.0, "three good replicas again")


async def unreadable_sector(env: Environment) -> None:
    """One replica has an unreadable sector.  It is quarantined and replaced, and its node goes on serving.  The
    status still tells of it after a power cut.
    """
    bad = (await _stored(env))[0]
    node = env.cluster.chunks["chunk-1"]
    node.host.disk.inject("pread", bad.path, DiskError, count=None, area=bad.area)
    damaged = _store(env).damage
    await env.until(lambda: damaged.unreadable == 1, 120.0, "the sector is found")
    check(not damaged.trouble, "one sector is not the disk")
    await env.until(lambda: not env.durability.replica_problem(full=True), 60.0, "three good replicas again")

    counted = _store(env).stats.current
    for server in (node, *env.cluster.meta.values()):
        server.crash()
        server.start()
    await env.cluster.wait_ready()
    await env.sleep(60.0)
    health = await env.client.files.monitor.health()
    disk = next(each for each in health.layout.disks if each.name == "chunk-1")
    check(disk.stats is not None and disk.stats.since_ms == counted.since_ms, "the counts outlast a power cut")
    assert disk.stats is not None
    check(disk.stats.errors >= counted.errors > 0, f"the errors are counted: {disk.stats}")
    check(health.repaired(disk) == disk.stats.damaged >= 1, f"the damage is repaired: {disk.stats}")
    check(disk.stats.scrub_ended_ms is not None, "the end of the scrub is known")


async def vanished_file(env: Environment) -> None:
    """Somebody deletes the files of replicas.  The scrub notices that they are missing, and they are copied anew."""
    gone = await _stored(env)
    disk = env.cluster.chunks["chunk-1"].host.disk
    for path in {replica.path for replica in gone}:
        disk.unlink(path)
    damaged = _store(env).damage
    found: list[DamageKind] = []
    reported = damaged.on_damage

    def note(damage: Damage) -> None:
        found.append(damage.kind)
        reported(damage)

    damaged.on_damage = note
    await env.until(lambda: len(found) >= len(gone), 120.0, "all that is missing is found")
    check(set(found) == {DamageKind.MISSING}, f"{found}")
    await env.until(lambda: not env.durability.replica_problem(full=True), 60.0, "three good replicas again")


async def rot_leaves_the_disk(env: Environment) -> None:
    """A rotten replica is replaced elsewhere, stays in the quarantine for its time, and is deleted when the leader
    allows that.
    """
    rotten = await _stored(env)
    disk = env.cluster.chunks["chunk-1"].host.disk
    for replica in rotten:
        replica.rot(disk, 1000)
    aside = f"{DATA}/quarantine"
    await env.until(lambda: len(paths(disk, aside)) >= len(rotten), 120.0, "all that is rotten is set aside")
    await env.sleep(env.cluster.settings.quarantine * 0.5)
    check(len(paths(disk, aside)) >= len(rotten), "some of it is gone before its time")
    await env.until(lambda: not paths(disk, aside), 240.0, "the quarantine is empty")
    check(not env.durability.replica_problem(full=True), "three good replicas of each chunk")


async def whole_after_all(env: Environment) -> None:
    """The last live replica of a chunk cannot be read for a while, and is set aside: as soon as it can be read again it
    is served again."""
    bad = (await _stored(env))[0]
    node = env.cluster.chunks["chunk-1"]
    for other in ("chunk-2", "chunk-3"):
        env.cluster.chunks[other].crash()
    fault = node.host.disk.inject("pread", bad.path, DiskError, count=None, area=bad.area)
    store = _store(env)
    held = len(store.index)
    await env.until(lambda: store.damage.unreadable == 1, 120.0, "the sector is found")
    check(len(store.index) == held - 1, "what cannot be read is listed")
    node.host.disk.recover(fault)
    await env.until(lambda: len(store.index) == held, 60.0, "it is served again")
    await env.until(lambda: not paths(node.host.disk, f"{DATA}/quarantine"), 60.0, "nothing is set aside any more")
    await env.check_readable()


SCENARIOS = (
    Scenario("S11", "rot that nobody reads", rot_that_nobody_reads, FOUR),
    Scenario("S11", "rot found through restarts", rot_through_restarts, FOUR),
    Scenario("S11", "an unreadable sector", unreadable_sector, FOUR, expected=(DiskError,)),
    Scenario("S11", "vanished files", vanished_file, FOUR),
    Scenario("S16", "rot leaves the disk in the end", rot_leaves_the_disk, FOUR),
    Scenario("S11", "whole after all", whole_after_all, THREE, expected=(DiskError,)),
)
