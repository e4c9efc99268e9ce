"""Tables of a metadata server that are damaged, hang, or are merely slow (S80 to S82)."""

from collections.abc import Callable
from functools import partial

from attrs import evolve

from dfs.client.errors import DFSError
from dfs.metaserver.cluster.own_tables import FIRST_SCRUB_DELAY, HANG_TICKS
from dfs.metaserver.damaged_tables import ASIDE
from dfs.metaserver.tables.scrub import Scrub
from dfs.protocol.messages import ProblemKind
from dfs.simulation.cluster.cluster import DATA
from dfs.simulation.cluster.inspection import store_of
from dfs.simulation.cluster.nodes import SimulatedNode
from dfs.simulation.faults.tables import STRAY_KEY, add_a_stray, fail_a_check, has_sound_tables, spin
from dfs.simulation.scenarios.metadata import SHORT_LOG, boundary
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, refused

NO_SCRUB = evolve(SHORT_LOG, scrub_period=0.0)
ALONE = evolve(SHORT_LOG, meta_nodes=1)
LONG_LOG = evolve(ALONE, trailing_entries=10_000)
QUIET = evolve(NO_SCRUB, tick=0.5, heartbeat_interval=5.0, suspect_after=15.0, dead_after=30.0)
RESTING = evolve(QUIET, probe_interval=43_200.0)


async def outgrow_the_log(env: Environment) -> SimulatedNode:
    """Store files until the leader's log is compacted, so that its tables cannot be rebuilt from that.  Returns the
    leader.
    """
    leader = await env.leader()
    while not all(boundary(node.program) for node in env.cluster.meta.values()):
        await env.put(f"f{len(env.stored)}", 10)
        await env.sleep(0.1)
    return leader


async def problems(env: Environment) -> set[tuple[ProblemKind, str]]:
    health = await (await env.client.enter()).monitor.health()
    return {(problem.kind, problem.subject) for problem in health.problems}


async def replaced(env: Environment, node: SimulatedNode, timeout: float) -> None:
    """Wait until this member has ended exactly once, and is back with intact tables."""
    await env.until(lambda: node.fatal and has_sound_tables(node), timeout, "the tables are replaced")
    check(len(node.fatal) == 1, f"it ended so: {node.fatal}")


async def leader_replaces_its_tables(damage: Callable[[SimulatedNode], None], env: Environment) -> None:
    """The leader's tables are damaged, and it replaces them while uploads go on.  Health names the member until the
    scrub has verified the new tables, and the old ones are deleted then.
    """
    leader = await outgrow_the_log(env)
    damage(leader)
    await env.put("meanwhile")
    await replaced(env, leader, 30.0)
    check(leader.host.disk.exists(f"{DATA}/{ASIDE}"), "the damaged tables were not kept")
    check((ProblemKind.METADATA_DAMAGED, leader.name) in await problems(env), f"health says {await problems(env)}")
    await env.until(lambda: not leader.host.disk.exists(f"{DATA}/{ASIDE}"), 70.0, "the damaged tables are removed")
    await env.sleep(2.0)
    check(not await problems(env), f"health still says {await problems(env)}")


async def backup_of_damaged_tables(env: Environment) -> None:
    """A backup of damaged tables fails before its end, and the next leader makes a good one."""
    leader = await outgrow_the_log(env)
    add_a_stray(leader)
    files = await env.client.enter()
    await refused(files.backups.make(), DFSError)
    await replaced(env, leader, 30.0)
    await env.sleep(2.0)  # until the leader has heard how much free space the disks have
    await files.backups.make()


async def damage_found_while_sending(env: Environment) -> None:
    """The leader finds its own damage only when it sends its tables to a damaged follower.  Both then get the tables of
    the third member.
    """
    leader = await outgrow_the_log(env)
    follower = (await env.followers())[0]
    add_a_stray(leader)
    fail_a_check(follower)
    await replaced(env, leader, 60.0)
    await replaced(env, follower, 60.0)


async def scrub_over_restarts(env: Environment) -> None:
    """A member that never runs for a whole pass still completes one, and then reads nothing until the next is due."""
    await env.put("file")
    member = await env.leader()
    await member.stop()  # the start that made the tables begins no pass
    member.start()
    await env.leader()
    for _ in range(8):
        machine = member.program._machine
        machine.scrub_next = partial(lambda read, limit, _: read(limit), machine.scrub_next, machine.store.count() // 4)
        has_read = partial(has_moved, machine.scrub, machine.scrub.position)
        await env.cluster.until(has_read, 2 * FIRST_SCRUB_DELAY, "the scrub reads", interval=0.01)
        await member.stop()
        member.start()
        await env.leader()
        if member.program._machine.scrub.ended:
            break
    else:
        check(False, "no pass was completed")
    reads: list[int] = []
    member.program._machine.scrub_next = reads.append
    await env.sleep(2 * FIRST_SCRUB_DELAY)
    check(not reads, "another pass has begun")


def has_moved(scrub: Scrub, position: bytes) -> bool:
    return scrub.position != position


async def slow_tables(env: Environment) -> None:
    """A call of 20 s changes nothing.  One of five minutes costs the lead, and neither the process nor the tables."""
    leader = await outgrow_the_log(env)
    leader.program._executor.delay = 20.0
    await env.sleep(25.0)
    check(await env.leader() is leader, "a slow call has cost the lead")
    leader.program._executor.delay = 300.0
    await env.sleep(40.0)
    check(await env.leader() is not leader, "the stalled member still leads")
    await env.put("meanwhile")
    check((ProblemKind.METADATA_DAMAGED, leader.name) in await problems(env), f"health says {await problems(env)}")
    await env.sleep(270.0)
    check(not leader.fatal and not await problems(env), f"{leader.fatal}; health says {await problems(env)}")


async def tables_wait_for_ever(env: Environment) -> None:
    """Tables whose call never returns count as damaged only if their disk passes its probes meanwhile."""
    await outgrow_the_log(env)
    blocked, frozen = await env.followers()
    frozen.host.disk.freeze()
    blocked.program._executor.delay = 1e6
    await env.sleep(HANG_TICKS + 10.0)
    frozen.host.disk.thaw()
    await env.sleep(5.0)  # a member records its damage before it ends, and that has waited for the disk
    await replaced(env, blocked, 60.0)
    check(not frozen.fatal, f"the member on a frozen disk has ended: {frozen.fatal}")


async def only_member_is_damaged(env: Environment) -> None:
    """The only member goes on after a transient error of its tables.  With real damage it answers nothing, deletes
    nothing, and names the command to recover.
    """
    member = await outgrow_the_log(env)
    fail_a_check(member)
    await replaced(env, member, 30.0)
    await env.check_readable()
    add_a_stray(member)
    await env.until(lambda: len(member.fatal) == 3, 30.0, "the scrub finds it, and the next start refuses")
    for _ in range(2):
        await env.sleep(1.0)
        check(not member.up and "`dfs serve --recover`" in member.fatal[-1], f"it says: {member.fatal}")
        member.start()
    check(not member.host.disk.exists(f"{DATA}/{ASIDE}"), "its tables were moved")


async def only_member_has_its_whole_log(env: Environment) -> None:
    """The only member rebuilds its damaged tables from its log, if that is complete."""
    await env.put("file")
    member = await env.leader()
    add_a_stray(member)
    await replaced(env, member, 30.0)
    check(store_of(member.program).get(STRAY_KEY) is None, "the tables are the same")


SCENARIOS = (
    Scenario("S80", "a check of the tables fails", partial(leader_replaces_its_tables, fail_a_check), SHORT_LOG),
    Scenario("S80", "only the scrub sees the damage", partial(leader_replaces_its_tables, add_a_stray), SHORT_LOG),
    Scenario("S80", "a backup of damaged tables", backup_of_damaged_tables, NO_SCRUB),
    Scenario("S80", "damage is found while the tables are sent", damage_found_while_sending, NO_SCRUB),
    Scenario("S80", "the scrub outlasts restarts", scrub_over_restarts, evolve(QUIET, meta_nodes=1, scrub_period=1e6)),
    Scenario("S81", "the tables spin", partial(leader_replaces_its_tables, spin), SHORT_LOG),
    Scenario("S81", "the tables are slow", slow_tables, QUIET),
    Scenario("S81", "the tables wait for ever", tables_wait_for_ever, QUIET),
    Scenario("S81", "the tables wait, and probes are rare", tables_wait_for_ever, RESTING),
    Scenario("S82", "the only member is damaged", only_member_is_damaged, ALONE, heals=False),
    Scenario("S82", "the only member has its whole log", only_member_has_its_whole_log, LONG_LOG),
)
