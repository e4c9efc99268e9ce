"""Disks that metadata members share with chunk servers fill up, and the cluster goes on (S21).

The marks are the real ones.  Most of each disk belongs to another program from the start, so that a few MiB fill it.
"""

from collections.abc import AsyncIterator
from functools import partial
from itertools import count

from attrs import evolve
from twisted.internet.task import LoopingCall

from dfs.client.errors import ClusterFull, DFSError, FileTooLarge, Unavailable
from dfs.disk.watermarks import LOG_SEGMENT, MIB, watermarks_of
from dfs.metaserver.cluster import ballast, disk_space
from dfs.protocol.messages import RebalanceAction, Remedy
from dfs.protocol.values import MAX_CHUNK_SIZE, MAX_PROPERTIES, NodeState, Properties
from dfs.simulation.checks.free_space import seconds_until_noticed
from dfs.simulation.cluster.cluster import DATA, ClusterSettings
from dfs.simulation.cluster.disk_view import paths
from dfs.simulation.cluster.inspection import chunk_server_states, head_of, log_reserve
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, outcome, refused
from dfs.simulation.world.disk import SimulatedDisk

CAPACITY = 512 * MIB
WATERMARKS = watermarks_of(CAPACITY)
DAY = 86_400.0
SHARED = ClusterSettings(
    shares_disks=True, chunk_size=MIB, segment_length=LOG_SEGMENT, keep_deleted=7 * DAY, quarantine=DAY,
    capacity=CAPACITY,
)  # fmt: skip


def disks(env: Environment) -> list[SimulatedDisk]:
    return [node.host.disk for node in env.cluster.chunks.values()]


async def leave(env: Environment, free: int) -> None:
    """Let another program take all but so many bytes of each disk."""
    await env.sleep(2.0)  # the members take their reserves
    for disk in disks(env):
        disk.fill(free)
    await env.sleep(2.0)


async def leave_for_uploads(env: Environment, free: int) -> None:
    await leave(env, max(WATERMARKS.uploads, WATERMARKS.log) + free)


async def fill(env: Environment, folder: str = "d") -> ClusterFull:
    """Store files until one is refused, which must be within seconds."""
    for number in range(100):
        began = env.world.clock.now
        if isinstance(error := await outcome(env.put(f"{folder}/{number}", 2 * MIB)), Exception):
            check(isinstance(error, ClusterFull), f"an upload to full disks ends with {error!r}")
            check(env.world.clock.now - began < 10.0, "the refusal took more than ten seconds")
            assert isinstance(error, ClusterFull)
            return error
    raise AssertionError("the disks never filled")


async def delete(env: Environment, *names: str) -> None:
    for name in names:
        await (await env.client.enter()).delete(name)
        del env.stored[name]


async def goes_on(env: Environment, *names: str) -> None:
    """Reading works, and deleting each of these files: the first at once, the second after all servers were killed."""
    for name in names:
        await env.check_readable()
        await delete(env, name)
        await restart(env)
    await env.check_readable()


async def restart(env: Environment) -> None:
    for node in env.cluster.nodes.values():
        if node.up:
            env.dice.pick([node.kill, node.crash])()
            node.start()
    await env.cluster.wait_leader()


async def change_until_refused(env: Environment, name: str) -> int:
    """Change the properties of a file until the metadata is read-only.  Returns how often that worked."""
    large = Properties().changed({"note": "x" * (MAX_PROPERTIES - 100)})
    for number in range(4 * WATERMARKS.step // MAX_PROPERTIES):
        error = await outcome(env.client.files.set_properties(name, evolve(large, modified_ns=number)))
        if isinstance(error, Exception):
            check(isinstance(error, Unavailable) and "can only be read" in str(error), f"a change ends with {error!r}")
            return number
    raise AssertionError("the reserve was never used up")


async def last_applied(env: Environment) -> int:
    head = head_of((await env.leader()).program)
    assert head is not None
    return head.index


async def endless_upload(env: Environment) -> None:
    """An endless upload outgrows the free space.  It is refused, and leaves nothing behind."""
    await env.put("a")
    await env.put("b")
    await leave_for_uploads(env, 12 * MIB)

    async def endless() -> AsyncIterator[bytes]:
        piece = env.content(MIB)
        while True:
            yield piece

    await refused(env.client.files.upload(endless(), "dump", chunk_size=MIB), ClusterFull)
    await env.put("after", 2 * MIB)  # it waits for the space of the one that failed
    await goes_on(env, "a", "b")


async def stale_leader(env: Environment) -> None:
    """The disks pass their watermark right before an upload.  The leader does not know that yet, but still no byte is
    stored.
    """
    await leave_for_uploads(env, 12 * MIB)
    await env.put("a")
    for disk in disks(env):
        disk.fill(WATERMARKS.uploads - MIB)
    await refused(env.put("late", 4 * MIB), ClusterFull)
    check(min(disk.free for disk in disks(env)) > WATERMARKS.uploads - 2 * MIB, "a chunk server has passed its mark")


async def garbage_at_a_restart(env: Environment) -> None:
    """All servers are killed before they have deleted a file that ended.  The next upload waits for that space."""
    await leave_for_uploads(env, 12 * MIB)
    await fill(env)
    for node in env.cluster.chunks.values():
        node.kill()
    await delete(env, *env.stored)
    await env.client.files.history.empty_trash()
    for node in env.cluster.meta.values():
        node.kill()
        node.start()
    await env.cluster.wait_leader()
    await env.sleep(1.0)
    for node in env.cluster.chunks.values():
        node.start()
    await env.put("new", 2 * MIB)


async def too_large(env: Environment) -> None:
    """A file that cannot fit is refused before its first byte, so the trash is not emptied for it."""
    await env.put("a")
    await delete(env, "a")
    await leave(env, WATERMARKS.warning)
    path = env.client.put_local(b"x" * (WATERMARKS.warning - WATERMARKS.uploads + 16 * MIB))
    before = [disk.free for disk in disks(env)]
    await refused(env.client.files.upload(path, "large"), FileTooLarge)
    check(all(was - disk.free < MIB for was, disk in zip(before, disks(env), strict=True)), "bytes were sent in vain")
    check([each.info.name async for each in env.client.files.trash()] == ["a"], "the trash has ended")
    await env.client.files.history.empty_trash()


async def refused_upload(is_in_parts: bool, env: Environment) -> None:
    """An upload of unknown size does not fit.  It ends the trash of its own bucket, and that of no other."""
    for name in ("photos/a", "dumps/last"):
        await env.put(name, 6 * MIB)
        await delete(env, name)
    await leave(env, WATERMARKS.trash + MIB)
    files = env.client.files
    piece = env.content(4 * MIB)

    async def endless() -> AsyncIterator[bytes]:
        while True:
            yield piece

    async def in_parts() -> None:
        upload = await files.multipart.begin("dumps/next")
        try:
            for number in count(1):
                await files.multipart.upload_part(upload, number, piece)
        finally:
            await files.multipart.abort(upload)

    await refused(in_parts() if is_in_parts else files.upload(endless(), "dumps/next", chunk_size=MIB), ClusterFull)
    await env.sleep(30.0)
    left = [each.info.name async for each in files.trash()]
    check(left == ["photos/a"], f"the trash holds {left}")
    await files.history.empty_trash()


async def trash_yields(env: Environment) -> None:
    """All files on full disks are deleted.  The next upload waits a moment while the trash gives way, and is stored."""
    await leave_for_uploads(env, 12 * MIB)
    error = await fill(env)
    check("files " in error.message and "add a disk" in error.hint, f"the refusal says: {error.message}; {error.hint}")
    await delete(env, *env.stored)
    await env.put("new", 2 * MIB)
    check((await env.client.files.monitor.overview()).trash.cut is not None, "nobody is told of the trash")


async def trash_yields_last(env: Environment) -> None:
    """The trash is kept while enough disks have space for uploads.  After that, only as much of it is erased as is
    needed.
    """
    for number in range(4):
        await env.put(f"{number}", 2 * MIB)
    await delete(env, *env.stored)
    await leave(env, WATERMARKS.warning)
    disks(env)[0].fill(WATERMARKS.healing)
    await env.sleep(10.0)
    check(len([each async for each in env.client.files.trash()]) == 4, "one full disk of four has ended the trash")
    for disk in disks(env):
        disk.fill(WATERMARKS.trash - MIB // 2)
    await env.sleep(30.0)
    left = [each.info.name async for each in env.client.files.trash()]
    check(left in (["1", "2", "3"], ["2", "3"]), f"the trash holds {left}")
    await env.client.files.history.empty_trash()


async def trash_stays(env: Environment) -> None:
    """No file in the trash is erased early for a disk that the whole trash could not help, nor for a chunk that is
    lost.
    """
    await env.put("a", 2 * MIB)
    await delete(env, "a")
    before = {(disk, path) for disk in disks(env) for path in paths(disk, DATA)}
    await env.put("single", MIB, replication=1)
    ((holder, replica),) = {(disk, path) for disk in disks(env) for path in paths(disk, DATA)} - before
    await leave(env, WATERMARKS.warning)
    disks(env)[0].fill(WATERMARKS.healing)
    holder.flip_bits(replica, MIB // 2)
    await refused(env.client.download("single"), DFSError)
    await env.sleep(30.0)
    for disk in disks(env):
        disk.fill(WATERMARKS.healing)
    await env.sleep(30.0)
    await refused(env.put("more"), ClusterFull)
    check([each.info.name async for each in env.client.files.trash()] == ["a"], "the trash has ended in vain")
    await delete(env, "single")
    await env.client.files.history.empty_trash()


async def trash_is_spread(env: Environment) -> None:
    """The trash is kept if it is larger than what a disk lacks, but so spread over many disks that none would gain
    enough.
    """
    for number in range(12):
        await env.put(f"{number}", MIB)
    await delete(env, *env.stored)
    await leave(env, WATERMARKS.uploads - 7 * MIB)
    await refused(env.put("more"), ClusterFull)
    check(len([each async for each in env.client.files.trash()]) == 12, "the trash has ended in vain")
    await env.client.files.history.empty_trash()


async def trash_yields_to_large_chunks(env: Environment) -> None:
    """The trash gives way to a writer of large chunks that do not fit, although the disks have more free space than the
    trash's watermark.
    """
    await env.put("a", 8 * MIB)
    await delete(env, "a")
    await leave(env, WATERMARKS.uploads + MAX_CHUNK_SIZE - 4 * MIB)
    content = env.stored["large"] = env.content(5 * MIB)
    await env.client.files.upload(env.client.put_local(content), "large", chunk_size=16 * MIB)


async def versions_hold_it(env: Environment) -> None:
    """Versions and snapshots are never erased to free space.  The refusal names the command that ends them, and then
    uploads work.
    """
    files = await env.client.enter()
    await files.versions.enable("d/")
    await leave(env, WATERMARKS.quarantine)
    for _ in range(6):
        await env.put("d/same", 2 * MIB, replace=True)
    await files.history.create_snapshot("d/", "last")
    await env.put("d/same", 2 * MIB, replace=True)
    await leave_for_uploads(env, 0)
    error = await refused(env.put("d/more"), ClusterFull)
    check("versions 12.0 MiB" in error.message, f"the refusal says: {error.message}")
    use = await files.monitor.space()
    check(use.other > 0 and use.remedy is Remedy.REMOVE_OTHER_FILES, f"the other program is not named: {use}")
    await files.history.drop("d/", versions=True)
    await env.put("d/more", 2 * MIB)
    use = await files.monitor.space()
    check(use.trash + use.versions + use.snapshots == 0, f"the past still holds space: {use}")


async def healing_fills(env: Environment) -> None:
    """A disk dies and the others cannot take all that it held.  Healing stops, and leaves the members their part."""
    for number in range(12):
        await env.put(f"d/{number}", 3 * MIB)
    await leave(env, max(WATERMARKS.healing, WATERMARKS.log) + 6 * MIB)
    before = sum(disk.free for disk in disks(env)[:3])
    env.cluster.chunks["chunk-4"].crash()
    await env.sleep(20.0)
    free = [disk.free for disk in disks(env)[:3]]
    check(sum(free) < before - 3 * MIB, "healing did not use the room that uploads must leave")
    check(min(free) > WATERMARKS.member, f"healing has left only {free} bytes")
    await refused(env.put("more"), ClusterFull)
    await goes_on(env, "d/0", "d/1")
    for disk in disks(env):
        disk.volume.foreign = 0
    await env.client.files.history.empty_trash()


async def foreign_program(env: Environment) -> None:
    """Another program writes until each disk is full to its last byte, and stalls shortly before.  The members give
    back their ballast only after that, and take it again when there is free space (R32).
    """
    for name in "abc":
        await env.put(name)
    await leave_for_uploads(env, 12 * MIB)
    writing = disks(env)
    while writing := [disk for disk in writing if disk.free]:
        for disk in writing:
            disk.fill(max(0, disk.free - MIB))
        await env.sleep(3.0 if 0 < writing[0].free <= MIB else 0.2)
    await goes_on(env, "a", "b")
    await env.sleep((ballast.QUIET_POLLS + 1) * disk_space.INTERVAL)
    check(all(disk.free >= WATERMARKS.log for disk in disks(env)), "that program has got the ballast")
    error = await refused(env.put("more"), ClusterFull)
    check("other programs" in error.hint, f"the refusal advises: {error.hint}")
    for disk in disks(env):
        disk.volume.foreign = 0
    await env.sleep(7.0)
    await env.put("more")
    for disk in disks(env):
        disk.fill(0)
    await goes_on(env, "c")
    for disk in disks(env):
        disk.volume.foreign = 0
    await env.client.files.history.empty_trash()
    check(not any(node.fatal for node in env.cluster.nodes.values()), "a server has stopped")


async def room_returns(env: Environment) -> None:
    """The only member's disk is full, and then has free space again, each time at another moment between two
    measurements.  An upload succeeds as soon as the cluster must have noticed.
    """
    (member,) = env.cluster.meta.values()
    await env.sleep(2.0)
    for turn in range(5):
        running = run_away(env, [member.host.disk])
        await env.sleep((ballast.QUIET_POLLS + 3) * disk_space.INTERVAL + turn / 5)  # until the ballast is gone
        error = await refused(env.put("more", 100), ClusterFull)
        check("metadata members" in error.message, f"the refusal says: {error.message}")
        running.stop()
        member.host.disk.volume.foreign = 0
        await env.sleep(seconds_until_noticed(env.cluster.settings))
        await env.put(f"d/{turn}", 100)


def run_away(env: Environment, victims: list[SimulatedDisk]) -> LoopingCall:
    """Start a program that takes every free byte of these disks, until the returned loop is stopped."""

    def take() -> None:
        for disk in victims:
            disk.fill(0)

    running = LoopingCall(take)
    running.clock = env.world.clock
    running.start(0.05)  # type: ignore[unused-awaitable]
    return running


async def slow_runaway(env: Environment) -> None:
    """Another program takes the last free bytes only after many changes.  Those must have left some of the log's
    reserve (R32).
    """
    await env.put("a")
    await leave(env, WATERMARKS.log + 2 * MIB)
    await env.sleep(7.0)
    large = Properties().changed({"note": "x" * (MAX_PROPERTIES - 100)})
    for number in range(3 * WATERMARKS.step // MAX_PROPERTIES):
        changing = env.client.files.set_properties("a", evolve(large, modified_ns=number))
        if isinstance(await outcome(changing), Unavailable):
            break
        _, of_majority, _ = sorted(log_reserve(node.program) for node in env.cluster.meta.values())
        check(of_majority > MIB, "changes have used the reserve that is for elections")
        await env.sleep(0.01)
    running = run_away(env, disks(env))
    await restart(env)
    await env.check_readable()
    running.stop()
    for disk in disks(env):
        disk.volume.foreign = 0


async def runaway_beside_a_dead_member(env: Environment) -> None:
    """One member is dead, and another's disk is full.  The majority needs that one, so its reserve is kept for
    elections (R32).
    """
    await env.put("a")
    await env.sleep(2.0)
    dead, full = await env.followers()
    dead.crash()
    running = run_away(env, [full.host.disk])
    await env.sleep(7.0)  # until the leader has asked: simulated changes would use this small reserve up sooner
    await change_until_refused(env, "a")
    await restart(env)
    await env.check_readable()
    running.stop()
    full.host.disk.volume.foreign = 0


async def runaway_program(env: Environment) -> None:
    """Another program takes every free byte of each disk, again and again. Deleting works while the reserve lasts.
    Reading works after that too, because the leader takes no more changes (R32)."""
    for name in "abcd":
        await env.put(name)
    await env.sleep(2.0)
    files = await env.client.enter()
    running = run_away(env, disks(env))
    await goes_on(env, "a", "b")
    changes = await change_until_refused(env, "c")
    check(changes * MAX_PROPERTIES > WATERMARKS.step // 4, f"the reserve lasted for only {changes} changes")
    await refused(env.put("more"), ClusterFull)
    problem = (await files.monitor.health()).problems[0]
    check("deletes and all other changes are refused" in problem.effect, f"the owner is told: {problem}")
    check("other programs" in problem.advice[0].reason, f"the owner is advised: {problem.advice}")
    for _ in range(2):
        await change_until_refused(env, "c")  # another leader may have more left
        applied = await last_applied(env)
        await env.sleep(60.0)
        check(await last_applied(env) == applied, "the members go on writing")
        await env.check_readable()
        await restart(env)
    await env.check_readable()
    running.stop()
    for disk in disks(env):
        disk.volume.foreign = 0
    await delete(env, "d")
    await env.sleep(3.0)
    await env.put("more")
    check(not any(node.fatal for node in env.cluster.nodes.values()), "a server has stopped")


async def disk_is_added(env: Environment) -> None:
    """With a new disk, a full cluster takes uploads again within a minute, because what rebalancing moves does not wait
    in the quarantine.
    """
    await leave_for_uploads(env, 30 * MIB)
    await fill(env)
    new = env.cluster.add_chunk_server("chunk-9")
    new.start()
    leader = await env.leader()
    await env.until(lambda: chunk_server_states(leader.program).get(new.name) is NodeState.ALIVE, 10.0, "it is known")
    await env.client.files.operator.rebalance(RebalanceAction.START, 1)
    end = env.world.clock.now + 60.0
    while isinstance(error := await outcome(env.put("more", 2 * MIB)), Exception):
        check(isinstance(error, ClusterFull) and env.world.clock.now < end, f"an upload ends with {error!r}")
        await env.sleep(1.0)
    await env.client.files.operator.rebalance(RebalanceAction.STOP)
    for disk in disks(env):
        disk.volume.foreign = 0


async def surplus_of_deleted_files(env: Environment) -> None:
    """A surplus copy leaves the quarantine when its time is over, also if its file has ended before."""

    def aside() -> list[str]:
        return [path for disk in disks(env) for path in paths(disk, f"{DATA}/quarantine")]

    await env.put("d/a")
    await env.client.files.folders.set_redundancy("d", "2")
    await env.until(lambda: len(aside()) == 1, 30.0, "the third copy is in the quarantine")
    await env.sleep(2.0)
    await delete(env, "d/a")
    await env.client.files.history.empty_trash()
    await env.until(lambda: not aside(), 60.0, "the quarantine is empty")


NO_TRASH = evolve(SHARED, keep_deleted=0.0)
EIGHT = evolve(SHARED, chunk_servers=8)
FOUR = evolve(SHARED, chunk_servers=4)
SCENARIOS = (
    Scenario("S21", "an endless upload", endless_upload, SHARED),
    Scenario("S21", "the leader's view is old", stale_leader, SHARED),
    Scenario("S21", "garbage at a restart", garbage_at_a_restart, SHARED),
    Scenario("S21", "a file that is too large", too_large, SHARED),
    Scenario("S21", "a refused stream", partial(refused_upload, False), SHARED),
    Scenario("S21", "a refused upload in parts", partial(refused_upload, True), SHARED),
    Scenario("S21", "the trash yields", trash_yields, SHARED),
    Scenario("S21", "the trash yields last", trash_yields_last, FOUR),
    Scenario("S21", "the trash does not end in vain", trash_stays, SHARED),
    Scenario("S21", "the trash is spread over many disks", trash_is_spread, EIGHT),
    Scenario("S21", "the trash yields to large chunks", trash_yields_to_large_chunks, SHARED),
    Scenario("S21", "versions hold the space", versions_hold_it, SHARED),
    Scenario("S21", "healing fills the disks", healing_fills, FOUR),
    Scenario("S21", "another program fills the disks", foreign_program, SHARED),
    Scenario("S21", "room returns between two looks", room_returns, evolve(FOUR, meta_nodes=1)),
    Scenario("S21", "another program never stops writing", runaway_program, NO_TRASH),
    Scenario("S21", "it takes the last bytes late", slow_runaway, NO_TRASH),
    Scenario("S21", "it does so beside a dead member", runaway_beside_a_dead_member, NO_TRASH),
    Scenario("S21", "a disk is added to full ones", disk_is_added, SHARED),
    Scenario("S21", "the surplus of deleted files", surplus_of_deleted_files, evolve(SHARED, quarantine=20.0)),
)
