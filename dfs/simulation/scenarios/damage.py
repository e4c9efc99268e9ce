"""Scenarios of disks that hold other bytes than were written, and of servers that die in the middle of a write (S07,
S09, S10, S11, S30).
"""

from dfs.client.errors import DFSError, FileExists
from dfs.client.many_files.many import Ended, Pair
from dfs.protocol.values import NodeState
from dfs.raft.storage.log_format import SECTOR
from dfs.simulation.cluster.cluster import DATA, LOCAL, ClusterSettings
from dfs.simulation.cluster.disk_view import paths, peek
from dfs.simulation.faults.rot_map import CHUNKS, LOG, QUARANTINE, RotMap
from dfs.simulation.scenarios.replicas import FIVE, state
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, outcome, refused
from dfs.simulation.world.inode import Inode


async def settled_replicas(env: Environment) -> None:
    """Wait until each chunk is intact on as many disks as wanted."""
    await env.until(lambda: not env.durability.replica_problem(full=True), 60.0, "all good replicas of each chunk")


async def corrupt_source(env: Environment) -> None:
    """One node dies, and all replicas of another have rotted.  Healing copies only intact replicas, and finds the
    rotten ones on the way.
    """
    for number in range(6):
        await env.put(f"f{number}", 200_000)
    await settled_replicas(env)
    disk = env.cluster.chunks["chunk-2"].host.disk
    for replica in env.replicas.stored("chunk-2"):
        replica.rot(disk, env.dice.below(replica.length))
    env.cluster.chunks["chunk-1"].crash()
    await env.until(lambda: state(env, "chunk-1") is NodeState.DEAD, 10.0, "chunk-1 declared dead")
    await env.sleep(20.0)
    for name, node in env.cluster.chunks.items():
        if name not in ("chunk-1", "chunk-2"):
            check(not paths(node.host.disk, QUARANTINE), f"{name} was given something corrupt")
    reader = env.cluster.client()
    for _ in range(40):
        await env.check_readable(reader)
        if not env.durability.replica_problem(full=True):
            return
        await env.sleep(1.0)
    raise AssertionError(env.durability.replica_problem(full=True))


async def killed_at_each_step(env: Environment) -> None:
    """A chunk server dies at each disk operation in turn while it stores a chunk.  After its restart each replica is
    whole or absent, and no temporary file is left.
    """
    await env.put("before", 70_000)
    node = env.cluster.chunks["chunk-1"]
    for turn in range(24):
        node.host.disk.crash_at(1 + turn)
        result = await outcome(env.put(f"f{turn}", 70_000))
        check(not isinstance(result, DFSError), f"the upload ended with {result}")
        node.host.disk.crash_at(None)
        crashed = [] if node.up else paths(node.host.disk, "/")
        node.start()
        await env.cluster.wait_ready()
        await env.until(lambda: env.replicas.is_open("chunk-1"), 20.0, "chunk-1 has gone through its folder")
        left = [each for each in env.replicas.unfinished("chunk-1") if each in crashed or not each.endswith(".tmp")]
        check(not left, f"left are {left}")
        await env.until(lambda: not env.replicas.unfinished("chunk-1"), 5.0, "the copies that healing has begun end")
        half = env.replicas.half("chunk-1")
        check(not half, f"not whole are {half}")
    # A whole replica whose put was repeated elsewhere is trimmed as stale or surplus; all else there is damage.
    aside = paths(node.host.disk, QUARANTINE)
    damaged = [path for path in aside if ".chunk.stale." not in path and ".chunk.surplus." not in path]
    check(not damaged, f"a half replica had a replica's name: {damaged}")


async def cut_short_at_rest(env: Environment) -> None:
    """While a server is down, its replicas are emptied, zeroed or cut short.  At its start none of them counts, and
    intact ones are copied to it anew.
    """
    for number in range(6):
        await env.put(f"f{number}", 150_000)
    await settled_replicas(env)
    node = env.cluster.chunks["chunk-1"]
    node.kill()
    found = sorted({replica.path for replica in env.replicas.stored("chunk-1")})
    for number, path in enumerate(found):
        inode = node.host.disk.tree.find(path)
        assert isinstance(inode, Inode)
        length = len(inode.content)
        inode.content[:] = [b"", bytes(length), bytes(inode.content[: length // 2])][number % 3]
    node.start()
    await env.until(lambda: env.replicas.is_open("chunk-1"), 20.0, "chunk-1 has gone through its folder")
    half = env.replicas.half("chunk-1")
    check(not half, f"listed are {half}")
    alone = sum(path.startswith(CHUNKS) for path in found)  # a segment stays where it is, whatever is left of it
    check(len(paths(node.host.disk, QUARANTINE)) == alone, "every file is set aside")
    await env.check_readable()
    await settled_replicas(env)


async def rotten_log(env: Environment) -> None:
    """A bit flips in the middle of one member's log.  The member refuses to start with a message that names the file,
    and truncates nothing; the others go on.  With the bytes put back it is a member again.
    """
    for number in range(5):
        await env.put(f"f{number}", 1000)
    node = (await env.followers())[0]
    node.kill()
    log = next(path for path in paths(node.host.disk, DATA) if path.startswith(LOG))
    rot_map = RotMap(env.cluster)
    check(dict(rot_map.own_files(node))[log] > SECTOR, "the log is too short for this scenario")
    before = peek(node.host.disk, log)
    spot = rot_map.spoil(node, log, SECTOR + 5, b"\xff")
    node.start()
    await env.until(lambda: node.fatal, 10.0, "the member refuses")
    check(log in node.fatal[0], f"it says {node.fatal[0]}")
    spot.take_back()
    check(peek(node.host.disk, log) == before, "the log was changed")
    await env.put("meanwhile")
    node.start()
    await env.sleep(1.0)
    check(node.up, "it does not start with its own log")


async def one_after_the_other(env: Environment) -> None:
    """The replica that a reader tries first has rotted, for each replica in turn.  The reader gets the right bytes
    every time.
    """
    await env.put("f", 260_000)
    await settled_replicas(env)
    for name in ("chunk-1", "chunk-2", "chunk-3"):
        disk = env.cluster.chunks[name].host.disk
        for replica in env.replicas.stored(name):
            replica.rot(disk, 100)
        for _ in range(20):
            await env.check_readable()
        await settled_replicas(env)
    check(not [path for path in paths(env.client.host.disk, LOCAL) if path.endswith(".part")], "a part is left")


async def restored_from_a_backup(env: Environment) -> None:
    """Files have rotted everywhere.  Uploading the same local files again stores them, and does not skip them."""
    files = await env.client.enter()
    ended = list[Ended]()
    contents = {"alone": env.content(200_000), "large": env.content(2_000_000), "small": env.content(1000)}
    pairs = [Pair(env.client.put_local(content), name) for name, content in contents.items()]
    for pair in pairs:
        await files.upload(pair.path, pair.name)
    await env.sleep(2.0)
    for name, node in env.cluster.chunks.items():
        for replica in env.replicas.stored(name):
            replica.rot(node.host.disk, 0)
    for name in contents:
        check(isinstance(await outcome(files.read(name)), DFSError), f"{name} has not rotted")
    await env.sleep(5.0)
    await refused(files.upload(pairs[0].path, "alone"), FileExists)
    await files.upload(pairs[0].path, "alone", replace=True)
    await files.trees.upload(pairs, ended.append, skip_same=True, replace=True)
    check([each.name for each in ended if each.skipped] == ["alone"], f"the tree ended with {ended}")
    env.stored |= contents
    await env.check_readable()
    await files.history.empty_trash()


SCENARIOS = (
    Scenario("S07", "a corrupt source", corrupt_source, FIVE),
    Scenario("S09", "killed at each step of a write", killed_at_each_step, ClusterSettings(chunk_servers=4)),
    Scenario("S10", "replicas cut short at rest", cut_short_at_rest, ClusterSettings(chunk_servers=3)),
    Scenario("S30", "a rotten log", rotten_log),
    Scenario("S11", "restored from a backup", restored_from_a_backup, ClusterSettings(chunk_servers=3)),
    Scenario("S11", "one rotten server after the other", one_after_the_other, ClusterSettings(chunk_servers=3)),
)
