"""Metadata servers join, leave and are replaced (S24 to S32; R51 to R58)."""

from collections.abc import Sequence
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred, DeferredList

from dfs.client.errors import BadRequest
from dfs.metaserver.config import MetaConfig
from dfs.protocol.messages import Members
from dfs.simulation.cluster.cluster import DATA, PORT, ClusterSettings
from dfs.simulation.cluster.inspection import chunk_server_states, core_of, head_of, leads, raft_term
from dfs.simulation.cluster.nodes import SimulatedNode
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, refused

SMALL_LOG = ClusterSettings(trailing_entries=20, sync_interval=0.5, segment_length=64 << 10)


class Writers:
    """Several clients that upload one file after the other in the background.  Every upload must succeed."""

    def __init__(self, env: Environment, pause: float = 0.3, count: int = 2) -> None:
        self._stage = env
        self._pause = pause
        self._going = True
        self.done = 0
        self.longest = 0.0
        self._ended = [Deferred.fromCoroutine(self._write(number)) for number in range(count)]

    async def _write(self, number: int) -> None:
        env = self._stage
        turn = 0
        client = env.cluster.client()
        while self._going:
            began = env.world.clock.now
            await env.put(f"during/{number}/{turn}", 1000, client)
            self.longest = max(self.longest, env.world.clock.now - began)
            self.done += 1
            turn += 1
            await env.sleep(self._pause)

    async def stop(self) -> None:
        """Stop the writers, and check that at least ten uploads were made.  Raises the error of any that failed."""
        self._going = False
        results: Sequence[tuple[bool, Any]] = await DeferredList(self._ended, consumeErrors=True)
        for succeeded, result in results:
            if not succeeded:
                result.raiseException()
        check(self.done >= 10, f"only {self.done} uploads went on meanwhile")


async def grow(env: Environment, name: str) -> SimulatedNode:
    """Add a metadata member: start it, admit it, wait until it has caught up, and promote it to a voter."""
    node = env.cluster.joiner(name)
    node.start()
    files = await env.client.enter()
    await files.membership.let_in(name, env.cluster.joined[name])
    await files.membership.caught_up(name)
    await files.membership.promote(name)
    return node


async def shrink(env: Environment, name: str) -> SimulatedNode:
    """Remove a metadata member.  If it runs, wait until it has heard of that and ended by itself."""
    files = await env.client.enter()
    await files.membership.remove(name)
    node = env.cluster.removed(name)
    if node.up:
        await env.until(lambda: node.fatal, 20.0, f"{name} hears that it was removed")
        check("removed from the cluster" in node.fatal[-1], f"{name} ends with {node.fatal}")
    return node


async def address_is_free(env: Environment) -> None:
    """A new member may take the address of a removed one, even if that has not heard of its removal.  The address of a
    present member is refused.
    """
    files = await env.client.enter()
    leader = await env.leader()
    gone = next(name for name in env.cluster.meta if name != leader.name)
    addresses = dict(env.cluster.peers)
    env.cluster.meta[gone].kill()
    await shrink(env, gone)
    await refused(files.membership.let_in("heir", addresses[leader.name]), BadRequest)
    await files.membership.let_in("heir", addresses[gone])
    await files.membership.remove("heir")


async def members(env: Environment) -> Members:
    """Ask the leader for the members of the metadata cluster."""
    files = await env.client.enter()
    return await files.membership.members()


def voters(found: Members) -> list[str]:
    """Return the names of the members that vote."""
    return [member.name for member in found.members if member.voter]


async def grow_and_shrink(env: Environment) -> None:
    """The cluster grows from one member to three and five, and shrinks again by removing the leader each time, while
    files are uploaded (R51, R53, R54, R55).
    """
    writers = Writers(env)
    for number in (2, 3, 4, 5):
        await grow(env, f"meta-{number}")
    check(voters(await members(env)) == [f"meta-{n}" for n in (1, 2, 3, 4, 5)], "not all of them vote")
    await env.sleep(6.0)  # a caller asks now and then who the members are
    for _ in range(2):
        await shrink(env, (await env.leader()).name)
    await writers.stop()
    check(len(voters(await members(env))) == 3, "there should be three voters")
    await env.sleep(6.0)  # by then the chunk servers know whom to report to
    await env.cluster.wait_ready()


async def all_founders_go(env: Environment) -> None:
    """One by one every founder is replaced, while files are uploaded: clients and chunk servers that knew the founders
    alone go on, and everything is there (R54, R55)."""
    writers = Writers(env)
    for number in (1, 2, 3):
        await grow(env, f"meta-{number + 3}")
        await env.sleep(6.0)  # a caller asks now and then who the members are
        await shrink(env, f"meta-{number}")
    await env.sleep(5.0)
    await writers.stop()
    check(voters(await members(env)) == ["meta-4", "meta-5", "meta-6"], "the founders still vote")
    await env.cluster.wait_ready()


async def flags_name_a_follower(env: Environment) -> None:
    """A chunk server is started with an old list of members, of which only a follower is left."""
    follower = (await env.followers())[0].name
    cluster = env.cluster
    peers = cluster.peers
    cluster.peers = {follower: cluster.peers[follower]}
    cluster.add_chunk_server("chunk-4").start()
    cluster.peers = peers
    await cluster.wait_ready(15.0)


async def dead_member_is_replaced(env: Environment) -> None:
    """A member's machine is lost with its disk.  A wiped folder under its name is ignored and does not vote.  The
    member is removed, and its name cannot be used again.  A new one catches up by a snapshot, after which one more may
    fail (R35, R54, R56).
    """
    await env.sleep(3.0)  # the members' folders are pinned
    for number in range(8):
        await env.put(f"f{number}", 1000)
        await env.sleep(0.5)
    (lost, *_) = await env.followers()
    env.cluster.removed(lost.name)  # what it does from here on is no member's doing
    lost.crash()
    lost.host.disk.remove_tree(DATA)
    lost.start()
    await env.sleep(5.0)
    found = next(member for member in (await members(env)).members if member.name == lost.name)
    check(not found.alive, "a wiped folder is taken for the member")
    lost.kill()
    writers = Writers(env)
    files = await env.client.enter()
    await files.membership.remove(lost.name)
    await refused(files.membership.let_in(lost.name, env.cluster.peers[lost.name]), BadRequest)
    core = core_of((await grow(env, "meta-4")).program)
    check(core is not None and core.state.log.boundary.index > 1, "it was fed from the log, which reached back so far")
    (await env.leader()).kill()
    await env.sleep(5.0)
    await writers.stop()


async def tables_are_lost(env: Environment) -> None:
    """A member loses its tables, not its log, after the log was compacted: it starts, votes and stores meanwhile, and
    gets its tables back by a snapshot from the leader (R39)."""
    for number in range(8):
        await env.put(f"f{number}", 1000)
        await env.sleep(0.5)
    (victim, other) = await env.followers()
    core = core_of(victim.program)
    check(core is not None and core.state.log.boundary.index > 1, "the log still reaches back to its beginning")
    victim.crash()
    victim.host.disk.remove_tree(f"{DATA}/tables")
    other.kill()
    victim.start()
    await env.put("with its vote", 1000)
    await env.until(lambda: head_index(victim) > 0, 20.0, "the tables are there again")
    other.start()


def head_index(node: SimulatedNode) -> int:
    """Return the index of the last entry that a member has applied to its tables, or 0 if it is down."""
    head = head_of(node.program) if node.up else None
    return head.index if head is not None else 0


async def restart_of_one_that_joined(env: Environment) -> None:
    """A member that joined restarts with --join still on its command line, alone and then with the others.  It stays
    the same member, and founds no new cluster.  Nor does a server that was never admitted.
    """
    await env.put("f")
    await grow(env, "meta-4")
    waiting = env.cluster.meta_server("meta-9", lambda config: evolve(config, join=True, advertise="10.9.9.9:1"))
    waiting.start()
    nodes = list(env.cluster.meta.values())
    for node in nodes:
        node.crash()
    env.cluster.meta["meta-4"].start()
    await env.sleep(5.0)
    check(env.cluster.leader() is None, "it leads alone")
    for node in nodes:
        node.start()
    await env.leader()
    check(voters(await members(env)) == ["meta-1", "meta-2", "meta-3", "meta-4"], "the members are others now")
    check(not leads(waiting.program) and raft_term(waiting.program) == 0, "one that nobody let in founded a cluster")
    waiting.kill()


async def removed_behind_its_back(env: Environment) -> None:
    """A member is removed while it is cut off.  When it comes back it disturbs nobody, hears of its removal, and ends.
    Started again, it says so at once.
    """
    await env.put("f")
    (cut, _) = await env.followers()
    env.world.isolate(cut.name)
    files = await env.client.enter()
    await files.membership.remove(cut.name)
    env.cluster.removed(cut.name)
    await env.sleep(20.0)
    leader = await env.leader()
    term = raft_term(leader.program)
    env.world.heal()
    await env.until(lambda: cut.fatal, 30.0, "the removed member hears of it")
    check(not cut.up, "it goes on")
    check(raft_term((await env.leader()).program) == term, "its return cost an election")
    cut.start()
    await env.until(lambda: len(cut.fatal) == 2, 20.0, "started again it says the same")


async def quorum_is_kept(env: Environment) -> None:
    """With one of three members dead, no live one can be removed, but one that was admitted and never came can.  An
    operator's repeated command changes nothing (R54).
    """
    (dead, alive) = await env.followers()
    dead.kill()
    await env.sleep(3.0)
    files = await env.client.enter()
    error = await refused(files.membership.remove(alive.name), BadRequest)
    check("would be alive" in error.message, f"it says {error.message}")
    for _ in range(2):
        await files.membership.let_in("meta-7", "10.9.9.9:7000")
    check(not next(m for m in (await members(env)).members if m.name == "meta-7").voter, "an absent one votes")
    await files.membership.remove("meta-7")
    await env.put("f")
    dead.start()


async def planned_restart(env: Environment) -> None:
    """Leaders are stopped by SIGTERM, one after the other, under writes: leadership is handed over, and no write waits
    for an election time-out (R58)."""
    settings = env.cluster.settings
    writers = Writers(env, 0.05)
    await env.sleep(1.0)
    writers.longest = 0.0
    for _ in range(3):
        leader = await env.leader()
        await leader.stop()
        await env.sleep(1.0)
        leader.start()
        await env.sleep(2.0)
    await writers.stop()
    limit = 10 * settings.tick  # the shortest election time-out
    check(writers.longest < limit, f"a write took {writers.longest:.2f} s, an election begins after {limit:g} s")


async def reads_of_any_member(env: Environment) -> None:
    """A reader asks any member during uploads, while leaders are killed and members are cut off.  Every listing has all
    that was acknowledged before it was asked for, and no later listing lacks what it had (R47, R49).
    """
    reader = env.cluster.client(any_member=True)
    writers = Writers(env)
    answered: set[str] = set()
    before: set[str] = set()
    for turn in range(60):
        if turn % 20 == 5:
            (cut, _) = await env.followers()
            env.world.isolate(cut.name)
        if turn % 20 == 10:
            env.world.heal()
            (await env.leader()).kill()
        if turn % 20 == 15:
            env.cluster.start()
        stored = set(env.stored)
        names = set(await reader.names())
        check(names >= stored, f"acknowledged, and not there: {sorted(stored - names)}")
        check(names >= before, f"gone again: {sorted(before - names)}")
        before = names
        index = reader.files._context.any_member
        assert index is not None
        answered.add(index.caller._route._reader)
        await env.sleep(0.2)
    await writers.stop()
    check(len(answered) > 1, "one member answered all reads")


def stray_founder(env: Environment, name: str) -> SimulatedNode:
    """Make a metadata server that has the cluster's key, but only itself as --peers, so that it founds a second
    cluster.
    """

    def alone(config: MetaConfig) -> MetaConfig:
        return evolve(config, peers={name: f"{env.world.hosts[name].ip}:{PORT}"})

    return env.cluster.meta_server(name, alone)


async def one_key_two_clusters(env: Environment) -> None:
    """A second cluster is founded with the same key, at an address that the chunk servers were given too.  They stay
    with the cluster that they met first, even when they restart while it is away.
    """
    cluster = env.cluster
    await env.put("before")
    stray = stray_founder(env, "meta-9")
    stray.start()
    await env.until(lambda: leads(stray.program), 10.0, "the stray one leads its own cluster")
    cluster.joined["meta-9"] = f"{stray.host.ip}:{PORT}"
    for node in cluster.chunks.values():
        node.kill()
        node.start()
    await env.sleep(10.0)
    check(not chunk_server_states(stray.program), "a chunk server registered with the second cluster")
    for node in cluster.meta.values():
        node.kill()
    for server in cluster.chunks.values():
        server.kill()
        server.start()
    await env.sleep(30.0)
    check(not chunk_server_states(stray.program), "with its own cluster away, a chunk server went to the second one")
    del cluster.joined["meta-9"]
    for node in cluster.meta.values():
        node.start()
    await env.put("after")


SCENARIOS = (
    Scenario("S24", "the metadata cluster grows and shrinks", grow_and_shrink, ClusterSettings(meta_nodes=1)),
    Scenario("S24", "every founder is replaced", all_founders_go),
    Scenario("S24", "the flags name only a follower", flags_name_a_follower),
    Scenario("S24", "a planned restart of leaders", planned_restart),
    Scenario("S25", "reads of any member", reads_of_any_member),
    Scenario("S28", "one key, two clusters", one_key_two_clusters, ClusterSettings(chunk_servers=3)),
    Scenario("S28", "a restart with --join", restart_of_one_that_joined),
    Scenario("S32", "a lost member is replaced", dead_member_is_replaced, SMALL_LOG),
    Scenario("S32", "a member's tables are lost", tables_are_lost, SMALL_LOG),
    Scenario("S32", "the address of a removed member is free", address_is_free),
    Scenario("R57", "a member is removed behind its back", removed_behind_its_back),
    Scenario("R56", "a removal that would stop the cluster", quorum_is_kept),
)
