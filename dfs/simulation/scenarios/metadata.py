"""Operations whose answers are lost, metadata servers that were away, large files, states that
differ (S26, S27, S32, S37, S38)."""

import errno
from collections.abc import AsyncIterator
from functools import partial

from attrs import evolve

from dfs.client.errors import FileNotFound
from dfs.disk.errors import DiskFull
from dfs.kv.interfaces import Batch, scan_all
from dfs.metaserver.apply.checkpoints import CHECKPOINT_INTERVAL
from dfs.metaserver.background.leadership import JOBS
from dfs.metaserver.leader.periodic_job import PeriodicJob
from dfs.metaserver.server import MetaServer
from dfs.metaserver.tables import schema
from dfs.protocol.messages import FilePage, ListFiles
from dfs.simulation.cluster.cluster import DATA, ClusterSettings
from dfs.simulation.cluster.inspection import core_of, machine_of, store_of
from dfs.simulation.cluster.nodes import SimulatedNode
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, refused

CALL_TIMEOUT = 5.0
"""Seconds after which a client asks again."""


async def lost_answers(env: Environment) -> None:
    """The leader's answers to a client are held up, so the client asks again, over a new connection and of a new
    leader.  Each create, commit and delete takes effect once and is acknowledged.
    """
    for turn in range(3):
        leader = await env.leader()
        env.world.partition(leader.name, env.client.host.name, both=False)
        upload = env.client.run(env.put(f"f{turn}", 100_000))
        await env.sleep(env.dice.between(0.5, 4.0))
        if turn == 1:
            leader.kill()
        env.world.heal()
        await upload
        leader.start()
    for turn in range(3):
        leader = await env.leader()
        await env.client.names()  # so that there is a connection to this leader
        env.world.partition(leader.name, env.client.host.name, both=False)
        delete = env.client.run(env.client.files.delete(f"f{turn}"))
        await env.until(partial(files_are, env, 2 - turn), 30.0, "the delete is applied")
        await env.sleep(CALL_TIMEOUT + 1.0)
        if turn == 1:
            leader.kill()
        env.world.heal()
        await delete
        del env.stored[f"f{turn}"]
        leader.start()
    await refused(env.client.files.delete("f0"), FileNotFound)
    stored = sorted(info.name for info in [info async for info in env.client.files.list()])
    check(stored == [], f"left are {stored}")


def files_are(env: Environment, count: int) -> bool:
    """Whether the tables of the most advanced member hold so many files."""
    machines = [machine for _, server in env.cluster.meta_servers() if (machine := machine_of(server)) is not None]
    return max((machine.head for machine in machines), key=lambda head: head.index).files == count


async def connections_break(env: Environment) -> None:
    """The metadata servers answer slowly, and connections break again and again before the answers come.  Each
    operation takes effect once.
    """
    for node in env.cluster.meta.values():
        env.world.network.slow(node.host.ip, env.client.host.ip, 0.02)
    env.cluster.world.clock.callLater(0, breaking, env, 150)
    for turn in range(10):
        await env.put(f"f{turn}", 80_000)
        if turn % 3 == 0:
            await env.client.files.delete(f"f{turn}")
            del env.stored[f"f{turn}"]


def breaking(env: Environment, left: int) -> None:
    """Break all connections of the client to the metadata servers, and again a little later."""
    for node in env.cluster.meta.values():
        env.world.network.reset(env.client.host.ip, node.host.ip)
    if left:
        env.world.clock.callLater(env.dice.between(0.03, 0.2), breaking, env, left - 1)


async def follower_was_away(env: Environment) -> None:
    """A follower is away while more happens than the log keeps: it catches up by a snapshot while writes go on."""
    away = await behind_the_log(env)
    leader = await env.leader()
    behind = leader.program
    away.start()
    await env.put("meanwhile")
    await env.until(partial(has_caught_up, away, behind), 20.0, "the follower has caught up")
    check(boundary(away.program) > 30, "it caught up without a snapshot: the scenario shows nothing")


async def no_room_for_a_snapshot(env: Environment) -> None:
    """A follower needs a snapshot, but has no space to write it.  That raises an alarm, the others go on, and with free
    space it catches up.
    """
    away = await behind_the_log(env)
    leader = await env.leader()
    full = away.host.disk.inject("open", f"{DATA}/tables/tables-000002", DiskFull, errno.ENOSPC, count=None)
    away.start()
    await env.sleep(30.0)
    await env.put("meanwhile")
    found = await alarms(env)
    check(any(away.name in alarm and "keeps failing" in alarm for alarm in found), f"the alarms are {found}")
    away.host.disk.recover(full)
    await env.until(partial(has_caught_up, away, leader.program), 90.0, "the follower has caught up")
    await env.sleep(2.0)
    check(not await alarms(env), "the alarm stays")


async def behind_the_log(env: Environment) -> SimulatedNode:
    """Kill a follower, and make changes until it has missed more than the log keeps.  Returns the follower, which is
    still down.
    """
    away = (await env.followers())[0]
    away.kill()
    for turn in range(12):
        await env.put(f"f{turn}", 20_000)
        await env.client.files.delete(f"f{turn}")
        del env.stored[f"f{turn}"]
    for turn in range(4):
        await env.put(f"g{turn}", 20_000)
    leader = await env.leader()
    await env.until(lambda: boundary(leader.program) > 30, 20.0, "the log is compacted")
    return away


def has_caught_up(follower: SimulatedNode, leader: MetaServer) -> bool:
    """Whether the follower's tables and log both reach the start of the leader's log.  A snapshot moves the tables
    first.
    """
    if not follower.up or (machine := machine_of(follower.program)) is None:
        return False
    core = core_of(follower.program)
    return core is not None and min(machine.head.index, core.state.log.last_index) >= boundary(leader)


CALM = ClusterSettings(heartbeat_interval=5.0, suspect_after=15.0, dead_after=30.0)


async def metadata_was_away(env: Environment) -> None:
    """All metadata servers are down for more than an hour, which is how long a grant is valid, while the chunk servers
    stay up: cluster time stood still, and what is granted afterwards is valid at once."""
    await env.put("before")
    for node in env.cluster.meta.values():
        node.crash()  # nobody refuses connections, so there are few attempts
    env.durability.stop()  # there is nothing to look at meanwhile
    await env.sleep(3700.0)
    env.durability.watch()
    for node in env.cluster.meta.values():
        node.start()
    await env.leader()
    await env.put("after")


async def very_large_file(env: Environment) -> None:
    """Adding a chunk to a file costs the same changes in the tables however large the file is.  The pages of a listing
    show each name once, while other names come and go.
    """
    chunk = env.cluster.settings.chunk_size
    changed: dict[int, int] = {}

    async def stream(count: int) -> AsyncIterator[bytes]:
        before = await records(env)
        for number in range(count):
            yield env.dice.content(chunk)
            if number in (20, count - 3):
                await env.sleep(0.5)  # what was sent is committed
                before = await records(env)
            if number in (21, count - 2):
                await env.sleep(0.5)
                after = await records(env)
                changed[number] = sum(len(value) for key, value in after.items() if before.get(key) != value)

    files = await env.client.enter()
    await files.upload(stream(160), "large", chunk_size=chunk, parallel=1)
    await files.delete("large")
    early = changed[21]
    late = changed[158]
    check(0 < late < 2 * early, f"the 22nd chunk changed {early} bytes of records, the 159th {late}")
    for number in range(60):
        await env.put(f"n{number:03}", 0)
    seen: list[str] = []
    token = b""
    while len(seen) < 60:
        page = await files._context.ask(ListFiles("n", token, 7), FilePage)
        check(len(page.files) <= 7, f"a page of {len(page.files)} names")
        seen += [info.name for info in page.files]
        token = page.token
        await env.client.files.delete(page.files[0].name)
        del env.stored[page.files[0].name]
        if not token:
            break
    check(seen == [f"n{number:03}" for number in range(60)], f"the pages name {seen}")


async def records(env: Environment) -> dict[bytes, bytes]:
    """All records of the leader's tables."""
    store = store_of((await env.leader()).program)
    return dict(scan_all(store, b""))


async def a_member_differs(env: Environment) -> None:
    """One member's tables are changed behind its back.  As soon as log entries touch the change, the leader names that
    member in an alarm, and not before.
    """
    interval = JOBS[PeriodicJob.STATE_CHECK].interval
    await env.put("before")
    victim = (await env.followers())[0]
    await env.sleep(interval + 1.0)
    check(not await alarms(env), f"an alarm before anything differs: {await alarms(env)}")
    env.durability.stop()  # it would see the difference at once
    store = store_of(victim.program)
    key, value = next(scan_all(store, schema.NODES.key(1)))
    record = schema.NODES.codec.decode(value)
    batch = Batch()
    batch.put(key, schema.NODES.codec.encode(evolve(record, bytes=record.bytes + 1)))
    store.apply(batch)
    for number in range(CHECKPOINT_INTERVAL // 2):
        await env.put(f"f{number}", 1)
    await env.sleep(interval + 1.0)
    (alarm,) = await alarms(env)
    others = " and ".join(sorted(set(env.cluster.meta) - {victim.name}))
    check(f"{victim.name} has other metadata than {others} at log entry " in alarm, f"the alarm says: {alarm}")


async def alarms(env: Environment) -> tuple[str, ...]:
    """Return the alarms that `dfs status` shows."""
    return (await (await env.client.enter()).status()).alarms


def boundary(server: object) -> int:
    """Return the index of the last compacted entry of a member's log, or 0 if it does not serve."""
    core = core_of(server)  # type: ignore[arg-type]  # a MetaServer
    return 0 if core is None else core.state.log.boundary.index


SHORT_LOG = ClusterSettings(trailing_entries=10, sync_interval=0.5, segment_length=4096)

SCENARIOS = (
    Scenario("S26", "answers are lost", lost_answers),
    Scenario("S26", "connections break", connections_break),
    Scenario("S27", "metadata was away", metadata_was_away, CALM),
    Scenario("S37", "a very large file and long listings", very_large_file),
    Scenario("S38", "a member differs", a_member_differs, ClusterSettings(scrub_period=0.0), heals=False),
    Scenario("S32", "a follower was away", follower_was_away, SHORT_LOG),
    Scenario("S33", "no room for a snapshot", no_room_for_a_snapshot, SHORT_LOG),
)
