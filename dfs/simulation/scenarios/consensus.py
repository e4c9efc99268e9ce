"""Scenarios of metadata servers that die, are cut off or lose power, and of clocks that step and drift (S24 to S35)."""

from collections.abc import Sequence
from typing import Any

from twisted.internet.defer import DeferredList

from dfs.client.context.login import with_login
from dfs.client.errors import DFSError, FileNotFound, Unavailable
from dfs.disk.errors import DiskError
from dfs.protocol.connecting.leader import LeaderCaller
from dfs.protocol.interfaces import Identity
from dfs.protocol.messages import DeleteFile, GetFile, ListFiles, Operation
from dfs.protocol.values import NodeState, Role
from dfs.simulation.cluster.cluster import ClusterClient, ClusterSettings
from dfs.simulation.cluster.inspection import chunk_server_states, leads, raft_term
from dfs.simulation.cluster.nodes import SimulatedNode
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, outcome, refused

STEPS = (-365 * 86400.0, -3600.0, -1.0, 5.0, 3600.0, 1e8)
THREE_SERVERS = ClusterSettings(chunk_servers=3, patience=20.0)


async def leader_dies_in_a_hundred_uploads(env: Environment) -> None:
    """kill -9 of the leader in the middle of 100 concurrent uploads: each ends, acknowledged ones are intact."""
    clients = [env.client, *(env.cluster.client() for _ in range(4))]
    content = {f"{c}/{n}": env.content(70_000) for c in range(len(clients)) for n in range(20)}
    uploads = [
        client.run(client.upload(content[f"{c}/{n}"], f"{c}/{n}"))
        for c, client in enumerate(clients)
        for n in range(20)
    ]
    await env.until(lambda: sum(upload.called for upload in uploads) >= 10, 30.0, "some uploads are done")
    (await env.leader()).kill()
    results: Sequence[tuple[bool, Any]] = await DeferredList(uploads, consumeErrors=True)
    for name, (succeeded, result) in zip(content, results, strict=True):
        if succeeded:
            env.stored[name] = content[name]
            env.counts["upload"] += 1
        else:
            check(isinstance(result.value, DFSError), f"the upload of {name} met {result.value!r}")
    check(len(env.stored) >= 90, f"only {len(env.stored)} of 100 uploads were done")
    names = set(await env.client.names())
    check(names >= set(env.stored), f"acknowledged names are missing: {sorted(set(env.stored) - names)}")
    for name in sorted(names - set(env.stored)):  # its client was not told, but it may have been committed, whole
        env.stored[name] = content[name]


def caller_of(client: ClusterClient, node: SimulatedNode) -> LeaderCaller:
    """Make a caller that sends this client's requests to one metadata server only."""
    runtime = client.host.runtime
    identity = Identity(Role.CLIENT, "stubborn", b"", runtime.entropy(16), b"")
    return LeaderCaller(runtime, with_login(identity, client.cluster.login), [client.cluster.peers[node.name]])


async def leader_is_cut_off(env: Environment) -> None:
    """The leader is cut off from the other members, but not from clients: it answers no read and acknowledges no
    write, while the others do."""
    await env.put("kept")
    await env.put("deleted")
    old = await env.leader()
    followers = await env.followers()
    stubborn = caller_of(env.client, old)
    await stubborn.call(GetFile("kept", None), 2.0, 5.0)
    for follower in followers:
        env.world.partition(old.name, follower.name)
    session = stubborn.cluster_time_ms().to_bytes(8, "big") + bytes(8)
    early = stubborn.call(DeleteFile(Operation(session, 1, 1), "kept", None), 3.0, 3.0)
    early_read = stubborn.call(GetFile("kept", None), 3.0, 3.0)
    await refused(early_read, Unavailable)
    await refused(early, Unavailable)
    await env.until(lambda: any(leads(node.program) for node in followers), 10.0, "another leader")
    other = env.cluster.client()
    await other.enter()
    await other.files.delete("deleted")
    del env.stored["deleted"]
    await env.put("new", client=other)
    for request in (GetFile("deleted", None), ListFiles("", b"", 10)):
        await refused(stubborn.call(request, 1.0, 2.0), Unavailable)
    check(not leads(old.program), "the cut-off leader still serves")
    env.world.heal()
    await env.sleep(2.0)
    check("kept" in await other.names(), "a write that was not acknowledged took effect after all")


async def all_metadata_killed(env: Environment) -> None:
    """All metadata servers are killed at once, then all lose power at once: everything acknowledged is there."""
    for turn in range(3):
        await env.put(f"f{turn}", 100_000)
        await env.put(f"g{turn}", 10)
        await env.client.files.delete(f"g{turn}")
        del env.stored[f"g{turn}"]
        for node in env.cluster.meta.values():
            if turn % 2:
                node.kill()
            else:
                node.crash()
        await env.sleep(1.0)
        for node in env.cluster.meta.values():
            node.start()
        await env.cluster.wait_ready()
        await env.check_readable()


async def slow_follower_acknowledges(env: Environment) -> None:
    """A majority of the leader and a follower with a slow disk acknowledges, and both lose power at once; the leader
    stays away: the slow follower and the one that was cut off have everything that was acknowledged."""
    for turn in range(4):
        leader = await env.leader()
        slow, cut = await env.followers()
        env.world.partition(cut.name, leader.name)
        env.world.partition(cut.name, slow.name)
        slow.host.disk.slowness = env.dice.pick([200.0, 600.0])
        await env.put(f"f{turn}", env.dice.pick([0, 1000]))
        slow.crash()
        leader.crash()
        slow.host.disk.slowness = 1.0
        env.world.heal()
        await env.sleep(1.0)
        slow.start()
        await env.cluster.wait_ready()
        await env.check_readable()
        leader.start()
        await env.sleep(2.0)


async def restart_with_the_same_flags(env: Environment) -> None:
    """Members restart with the flags that founded the cluster: a lone one founds nothing, together they go on."""
    await env.put("f")
    terms = [raft_term(server) for _, server in env.cluster.meta_servers()]
    for node in env.cluster.meta.values():
        node.crash()
    for name, node in env.cluster.meta.items():
        node.start()
        await env.sleep(5.0)
        check(env.cluster.leader() is None, f"{name} leads alone")
        node.kill()
    for node in env.cluster.meta.values():
        node.start()
    leader = await env.leader()
    check(raft_term(leader.program) > max(terms), "the terms began anew")
    await env.check_readable()


async def leaders_come_and_go(env: Environment) -> None:
    """Leaders die one after the other while slow disks delay each new one.  None ever serves before its no-op entry is
    applied, and no file id is given twice.
    """
    ids: list[int] = []
    for turn in range(4):
        for node in await env.followers():
            node.host.disk.slowness = env.dice.pick([1.0, 30.0, 100.0])
        upload = env.client.run(env.put(f"f{turn}", 70_000))
        await env.sleep(env.dice.between(0.0, 0.02))
        leader = await env.leader()
        leader.kill()
        ids.append((await upload).file_id)
        leader.start()
        for node in env.cluster.meta.values():
            node.host.disk.slowness = 1.0
        await env.cluster.wait_ready()
    check(len(set(ids)) == len(ids), f"a file id was given twice: {ids}")


async def failed_sync_of_a_metadata_server(env: Environment) -> None:
    """A sync of the leader's log fails.  The leader ends rather than ignore that, and the other members go on."""
    leader = await env.leader()
    leader.host.disk.inject("sync", f"{leader.program.config.folder}/raft", DiskError)  # a probe would use it up
    await env.put("f")
    await env.until(lambda: leader.fatal, 10.0, "the leader ends")
    check(not leader.up, "it still runs")
    await env.check_readable()
    leader.host.disk.recover()
    leader.crash()


async def failed_sync_of_a_chunk_server(env: Environment) -> None:
    """A sync of a chunk server fails: it takes no more writes, and serves what it has."""
    await env.put("before")
    node = env.cluster.chunks["chunk-1"]
    node.host.disk.inject("sync", error=DiskError)
    for number in range(6):
        await env.put(f"f{number}", 100_000)
    check(node.up and node.program.store.disk.failure, "it goes on writing")
    held = len(node.program.store.index)
    for number in range(3):
        await env.put(f"g{number}", 100_000)
    check(len(node.program.store.index) == held, "it took a replica after the failed sync")
    await env.check_readable()
    node.crash()


async def minority_is_told(env: Environment) -> None:
    """With a minority of the metadata servers nothing is served, and a client gets Unavailable in time."""
    await env.put("f")
    for node in await env.followers():
        node.kill()
    began = env.world.clock.now
    for doing in (env.client.download("f"), env.client.upload(b"x", "g")):
        error = await outcome(doing)
        check(isinstance(error, Unavailable), f"a client is told {error!r}")
    waited = env.world.clock.now - began
    check(waited < 2.5 * env.cluster.settings.patience, f"it took {waited:.0f} s to tell")
    other = caller_of(env.client, any_running(env))
    await refused(other.call(GetFile("f", None), 1.0, 2.0), Unavailable, FileNotFound)


def any_running(env: Environment) -> SimulatedNode:
    """Return any metadata server that is running."""
    return next(node for node in env.cluster.meta.values() if node.up)


async def clocks_step_and_drift(env: Environment) -> None:
    """Monotonic clocks are up to 5 % fast or slow, and the wall clocks of servers and clients leap by seconds, hours or
    years.  No server is taken for dead, no leader is deposed, and uploads go on.
    """
    for node in env.cluster.nodes.values():
        node.kill()
        node.host.clock_rate = env.dice.pick([0.95, 1.0, 1.05])
        node.start()
    await env.put("before")
    leader = await env.leader()
    term = raft_term(leader.program)
    for turn in range(8):
        for host in env.world.hosts.values():
            host.wall_offset += env.dice.pick(STEPS)
        await env.put(f"f{turn}", 100_000)
        await env.sleep(1.0)
        states = set(chunk_server_states(leader.program).values())
        check(states == {NodeState.ALIVE}, f"chunk servers are {states}")
    check(await env.leader() is leader and raft_term(leader.program) == term, "a clock cost an election")


async def half_seen(env: Environment) -> None:
    """Partial partitions: two members reach only the third, and then one member hears the others but is not heard.
    Each member plays each role once.  Uploads go on, and once there is a leader there are no more elections.
    """

    def highest_term() -> int:
        return max(raft_term(node.program) for node in env.cluster.meta.values())

    names = list(env.cluster.meta)
    for turn in range(6):
        one, other, third = names[turn % 3 :] + names[: turn % 3]
        if turn < 3:
            env.world.partition(one, other)
        else:
            env.world.partition(one, other, both=False)
            env.world.partition(one, third, both=False)
        await env.sleep(2.0)
        await env.put(f"f{turn}", 1000)
        term = highest_term()
        await env.sleep(3.0)
        check(highest_term() == term, f"terms grow from {term} to {highest_term()}")
        env.world.heal()
        await env.sleep(1.0)


SCENARIOS = (
    Scenario("S24", "the leader dies in the middle of a hundred uploads", leader_dies_in_a_hundred_uploads),
    Scenario("S25", "the leader is cut off", leader_is_cut_off),
    Scenario("S25", "a minority serves nothing", minority_is_told, THREE_SERVERS),
    Scenario("S27", "all metadata servers die at once", all_metadata_killed),
    Scenario("S27", "a slow follower acknowledges", slow_follower_acknowledges),
    Scenario("S28", "a restart with the founding flags", restart_with_the_same_flags),
    Scenario("S29", "leaders come and go", leaders_come_and_go),
    Scenario("S31", "a failed sync of a metadata server", failed_sync_of_a_metadata_server, expected=(DiskError,)),
    Scenario("S31", "a failed sync of a chunk server", failed_sync_of_a_chunk_server, ClusterSettings(chunk_servers=4)),
    Scenario("S34", "clocks step and drift", clocks_step_and_drift),
    Scenario("S35", "members that see some of the others", half_seen),
)
