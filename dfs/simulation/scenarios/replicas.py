"""Scenarios of replicas and chunk servers: power cuts of all of them, silence, restarts, corruption, full disks (S01 to
S21).
"""

from dfs.client.errors import DFSError
from dfs.disk.errors import DiskFull
from dfs.metaserver.tables import queries
from dfs.protocol.values import NodeState
from dfs.simulation.cluster.cluster import DATA, ClusterSettings
from dfs.simulation.cluster.disk_view import paths
from dfs.simulation.cluster.inspection import chunk_server_states, store_of
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, ending, outcome

AWAY = 900.0
"""Virtual seconds: thirty times the time-out; what would happen within an hour has happened by then."""
SLOW = ClusterSettings(tick=0.5, heartbeat_interval=3.0, suspect_after=10.0, dead_after=30.0)
FOUR = ClusterSettings(chunk_servers=4)
LARGE_CHUNKS = ClusterSettings(chunk_servers=4, chunk_size=2 << 20)
FIVE = ClusterSettings(chunk_servers=5)


def state(env: Environment, node: str) -> NodeState | None:
    """Return the state of a chunk server as the leader sees it, or None without a leader."""
    leader = env.cluster.leader()
    return None if leader is None else chunk_server_states(leader.program).get(node)


async def power_cut_of_the_room(env: Environment) -> None:
    """All chunk servers lose power, for long, while metadata stays up; nothing is evicted or deleted."""
    for number in range(3):
        await env.put(f"f{number}")
    await env.until(lambda: not env.durability.replica_problem(full=True), 10.0, "three replicas of each chunk")
    before = env.replicas.all_names()
    for node in env.cluster.chunks.values():
        node.crash()
    await env.sleep(AWAY)
    check({state(env, node) for node in before} == {NodeState.DEAD}, "silent for so long, they are dead")
    for node in env.cluster.chunks.values():
        node.start()
    await env.until(lambda: {state(env, node) for node in before} == {NodeState.ALIVE}, 60.0, "all alive again")
    check(env.replicas.all_names() == before, "replicas were deleted or copied")
    check(not env.durability.replica_problem(full=True), "replicas were evicted from the tables")


async def new_leader_gives_time(env: Environment) -> None:
    """A node was silent for most of its timeout when the leader dies.  The new leader gives it a whole new timeout."""
    settings = env.cluster.settings
    env.cluster.chunks["chunk-1"].kill()
    await env.sleep(settings.dead_after * 0.8)
    (await env.leader()).kill()
    await env.leader()
    began = env.world.clock.now
    while state(env, "chunk-1") is not NodeState.DEAD:
        waited = env.world.clock.now - began
        check(waited < settings.dead_after + 3.0, "it is never declared dead")
        for other in ("chunk-2", "chunk-3"):
            check(state(env, other) is not NodeState.DEAD, f"{other} speaks and is declared dead")
        await env.sleep(0.05)
    waited = env.world.clock.now - began
    check(waited >= settings.dead_after - 0.1, f"declared dead after {waited:.2f} s of this leader")


async def copy_is_never_reported(env: Environment) -> None:
    """A copy is durable, its source dies before it reports that, and then the file is deleted.  No byte of it stays."""
    await env.put("f", 1_100_000)
    await env.until(lambda: not env.durability.replica_problem(full=True), 10.0, "three replicas of each chunk")
    before = env.replicas.all_names()
    holders = [node for node, names in before.items() if names]
    env.cluster.chunks[holders[0]].kill()
    (target,) = before.keys() - holders
    await env.sleep(env.cluster.settings.dead_after / 2)
    while not env.replicas.names(target):
        await env.sleep(0.0002)
    for node in holders[1:]:
        env.cluster.chunks[node].kill()
    await (await env.client.enter()).delete("f")
    del env.stored["f"]
    await env.sleep(30.0)
    env.heal()
    await env.until(lambda: not any(env.replicas.all_names().values()), 120.0, "the disks are empty")


async def dead_node_comes_back(env: Environment) -> None:
    """A node that was declared dead comes back: it is alive and its replicas count again."""
    await env.put("f")
    await env.until(lambda: not env.durability.replica_problem(full=True), 10.0, "three replicas of each chunk")
    before = env.replicas.names("chunk-1")
    env.cluster.chunks["chunk-1"].crash()
    await env.until(lambda: state(env, "chunk-1") is NodeState.DEAD, 10.0, "chunk-1 declared dead")
    await env.check_readable()
    env.cluster.chunks["chunk-1"].start()
    await env.until(lambda: state(env, "chunk-1") is NodeState.ALIVE, 5.0, "chunk-1 alive again")
    check(not env.durability.replica_problem(full=True), "its replicas do not count")
    check(env.replicas.names("chunk-1") == before, "its replicas were touched")


async def cut_off_node_comes_back(env: Environment) -> None:
    """A node was cut off until it was declared dead, and never restarted.  With its next heartbeat it counts as
    alive."""
    await env.put("f")
    env.world.isolate("chunk-2")
    await env.until(lambda: state(env, "chunk-2") is NodeState.DEAD, 10.0, "chunk-2 declared dead")
    env.world.heal()
    await env.until(lambda: state(env, "chunk-2") is NodeState.ALIVE, 10.0, "chunk-2 alive again")


async def planned_restart(env: Environment) -> None:
    """Nothing is copied for a node that restarts within the grace period.  If it stays away, all its replicas are
    copied.
    """
    for number in range(4):
        await env.put(f"f{number}")
    await env.until(lambda: not env.durability.replica_problem(full=True), 10.0, "three replicas of each chunk")
    before = env.replicas.all_names()
    node = env.cluster.chunks["chunk-1"]
    await node.stop()
    await env.sleep(env.cluster.settings.dead_after * 0.5)
    node.start()
    await env.sleep(env.cluster.settings.dead_after * 2)
    check(env.replicas.all_names() == before, "a planned restart made copies")
    await node.stop()
    others = [name for name in before if name != "chunk-1"]
    every = sorted({name for names in before.values() for name in names})
    await env.until(
        lambda: all(env.replicas.names(name) == every for name in others), 60.0, "everything on the other three"
    )


async def acknowledged_is_durable(env: Environment) -> None:
    """All servers lose power at the very moment of each acknowledgement, while some disks are slow.  What was
    acknowledged is there, on as many disks as the write quorum.
    """
    for number in range(6):
        for node in env.cluster.chunks.values():
            node.host.disk.slowness = env.dice.pick([1.0, 100.0, 300.0])
        await env.put(f"f{number}", env.dice.pick([1, 65536, 200_000]))
        for node in env.cluster.nodes.values():
            node.crash()
            node.host.disk.slowness = 1.0
        await env.sleep(0.5)
        env.cluster.start()
        await env.cluster.wait_ready()
        problem = env.durability.replica_problem()
        check(not problem, problem)
        await env.check_readable()


async def power_cuts_in_groups(env: Environment) -> None:
    """The chunks of several uploads share the syncs of spinning disks, and the chunk servers lose power meanwhile.  No
    named replica is torn, and what was acknowledged is there.
    """
    clients = [env.cluster.client() for _ in range(2)]
    for turn in range(3):
        for node in env.cluster.chunks.values():
            node.host.disk.slowness = 50.0
        uploads = [each.run(env.put(f"{turn}/{number}", 700_000, each)) for number, each in enumerate(clients)]
        await env.sleep(env.dice.between(0.1, 1.0))
        for node in env.cluster.chunks.values():
            node.crash()
            node.host.disk.slowness = 1.0
        await env.sleep(0.5)
        env.cluster.start()
        for upload in uploads:
            await upload
        problem = env.durability.replica_problem()
        check(not problem, problem)
    for name, node in env.cluster.chunks.items():
        aside = paths(node.host.disk, f"{DATA}/quarantine")
        torn = [path for path in aside if not {"stale", "surplus", "unfinished"} & set(path.split("."))]
        check(not torn, f"{name} has set aside {torn}")


async def below_the_quorum(env: Environment) -> None:
    """All chunk servers but one lose power in the middle of an upload: it is not acknowledged, its name does not
    appear, and no chunk of it was committed on fewer disks than the write quorum."""
    await env.put("before")
    upload = env.client.run(env.client.upload(env.content(4_000_000), "too few"))
    ends = ending(upload)
    await env.until(lambda: len(env.replicas.names("chunk-1")) > 8, 10.0, "an upload in progress")
    for name in ("chunk-2", "chunk-3"):
        env.cluster.chunks[name].crash()
    await env.until(lambda: ends, 60.0, "the upload ends")
    check(isinstance(ends[0], DFSError), f"one disk alone took an upload: {ends[0]}")
    check(await env.client.names() == ["before"], "its name appeared")
    problem = env.durability.replica_problem()
    check(not problem, problem)


async def inventories_beside_writes(env: Environment) -> None:
    """Chunk servers register and report their inventories again and again while files are written.  No write is
    lost."""
    others = [env.cluster.client() for _ in range(2)]
    for turn in range(5):
        uploads = [client.run(env.put(f"{turn}/{number}", 150_000, client)) for number, client in enumerate(others)]
        for node in env.cluster.chunks.values():
            await env.sleep(env.dice.between(0.0, 0.02))
            for meta in env.cluster.meta.values():
                env.world.network.reset(node.host.ip, meta.host.ip)
        for upload in uploads:
            await upload
    await env.sleep(2.0)
    problem = env.durability.replica_problem(full=True)
    check(not problem, problem)


async def retry_beside_first_try(env: Environment) -> None:
    """The answers of a primary are held up, so the client writes its chunks again elsewhere while the first tries go
    on: every replica is whole, no temporary file is left."""
    for node in ("chunk-1", "chunk-2"):
        env.world.partition(node, env.client.host.name, both=False)
    upload = env.client.run(env.put("f", 400_000))
    await env.sleep(9.0)
    env.world.heal()
    await upload
    await env.sleep(8.0)
    await env.until(lambda: not any(map(env.replicas.unfinished, env.cluster.chunks)), 5.0, "nothing unfinished")
    half = [name for node in env.cluster.chunks for name in env.replicas.half(node)]
    check(not half, f"not whole are {half}")


async def corrupt_replica(env: Environment) -> None:
    """One replica rots: readers get good bytes, it is set aside and replaced."""
    await env.put("f", 300_000)
    await env.until(lambda: not env.durability.replica_problem(full=True), 10.0, "three replicas of each chunk")
    disk = env.cluster.chunks["chunk-1"].host.disk
    rotten = env.replicas.stored("chunk-1")
    for replica in rotten:
        replica.rot(disk, 1000)
    reader = env.cluster.client()
    for _ in range(40):
        await env.check_readable(reader)
        if len(paths(disk, f"{DATA}/quarantine")) == len(rotten):
            break
    aside = paths(disk, f"{DATA}/quarantine")
    check(len(aside) == len(rotten), f"{len(aside)} of {len(rotten)} were set aside")
    await env.until(lambda: not env.durability.replica_problem(full=True), 60.0, "three good replicas again")


async def full_disk(env: Environment) -> None:
    """A disk is full in the middle of a chunk: other targets are chosen, nothing half is left, deletes still work."""
    disk = env.cluster.chunks["chunk-1"].host.disk
    await env.put("before")
    disk.capacity = disk.used + 90_000
    for number in range(4):
        await env.put(f"f{number}", 300_000)
    await env.sleep(1.0)
    await env.until(lambda: not env.replicas.unfinished("chunk-1"), 5.0, "nothing unfinished is left")
    for node in env.cluster.chunks.values():
        node.host.disk.capacity = node.host.disk.used
    error = await outcome(env.client.upload(env.content(100_000), "too much"))
    check(isinstance(error, DFSError), f"with every disk full an upload is refused, not {error}")
    files = env.replicas.all_names()
    await env.client.files.delete("before")
    del env.stored["before"]
    await env.until(lambda: env.replicas.all_names() != files, 60.0, "the deleted file's chunks are collected")
    for node in env.cluster.chunks.values():
        node.host.disk.capacity = 1 << 40


async def old_inventory(env: Environment) -> None:
    """A chunk server's inventory is delayed on its way, while chunks that it has stored since are committed.  The stale
    inventory takes none of those off the record.
    """
    slow = env.cluster.chunks["chunk-1"]
    for turn in range(4):
        for meta in env.cluster.meta.values():
            env.world.network.slow(slow.host.ip, meta.host.ip, 0.3)
        slow.kill()
        slow.start()  # a new process is asked what it holds
        highest = 0
        uploads = [env.client.run(env.put(f"{turn}/{number}", 130_000)) for number in range(2)]
        for number in range(120):
            await env.sleep(0.02)
            recorded = replicas_on_record(env, "chunk-1")
            check(recorded >= highest, f"{highest - recorded} replicas of chunk-1 were taken off the record")
            highest = max(highest, recorded)
            if number % 4 == 0:
                uploads.append(env.client.run(env.put(f"{turn}/{number + 2}", 1000)))
        for upload in uploads:
            await upload
        env.world.network.restore()


def replicas_on_record(env: Environment, node: str) -> int:
    """Count the replicas that the leader's tables record for a chunk server."""
    leader = env.cluster.leader()
    if leader is None:
        return 0
    nodes = queries.nodes_page(store_of(leader.program))
    return sum(record.chunks for _, record in nodes if record.name == node)


SCENARIOS = (
    Scenario("S01", "power cut of the room", power_cut_of_the_room, SLOW),
    Scenario("S02", "a new leader gives a whole time-out", new_leader_gives_time),
    Scenario("S03", "a dead node comes back", dead_node_comes_back),
    Scenario("S03", "a cut-off node comes back", cut_off_node_comes_back),
    Scenario("S04", "planned restart", planned_restart, FOUR),
    Scenario("S05", "power cut at each acknowledgement", acknowledged_is_durable),
    Scenario("S05", "power cuts in groups", power_cuts_in_groups, ClusterSettings(chunk_size=128 << 10)),
    Scenario("S05", "below the quorum", below_the_quorum, ClusterSettings(patience=8.0)),
    Scenario("S06", "inventories beside writes", inventories_beside_writes),
    Scenario("S06", "an old inventory", old_inventory),
    Scenario("S08", "a retry beside the first try", retry_beside_first_try, FOUR),
    Scenario("S11", "a corrupt replica", corrupt_replica, FOUR),
    Scenario("S15", "a copy is never reported", copy_is_never_reported, LARGE_CHUNKS),
    Scenario("S21", "a full disk", full_disk, FIVE, expected=(DiskFull,)),
)
