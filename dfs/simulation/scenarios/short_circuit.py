"""A client on the machine of its servers uses shared memory and their files, and sockets after any trouble (S83)."""

from functools import partial

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.client.api import Client, use_disk_keys
from dfs.client.context import local_files, shared_memory
from dfs.metaserver.requests.short_circuit import DISK_TIMEOUT
from dfs.protocol.limits import MAX_MEDIUM, MAX_SMALL, PING_INTERVAL
from dfs.simulation.scenarios.coded_batches import MEDIUM, put_all, warmed
from dfs.simulation.scenarios.coded_uploads import delete_all, forms
from dfs.simulation.scenarios.coding import SIX, converted, findings
from dfs.simulation.scenarios.scenario import Environment, Scenario, check

ONE_MACHINE = evolve(SIX, short_circuit=True)
LENGTHS = 1, 4096, MAX_SMALL, MAX_SMALL + 1, MEDIUM, (1 << 20) + 3, MAX_MEDIUM
LONG = 512 << 10  # a chunk size whose shards are not small


async def beside(env: Environment) -> Client:
    """Return a client that uses the short circuit: its first upload, ``d/0``, has shown it that the servers are local,
    and the second has used shared memory.
    """
    _, client = await warmed(env)
    await put_all(env, client, [MEDIUM], "d/shared/")
    return client


async def power_cut(env: Environment) -> None:
    """Cut the power of all servers, restart them, and wait until the client has noticed that its connections have
    ended.
    """
    for node in env.cluster.nodes.values():
        node.crash()
    env.cluster.start()
    await env.cluster.wait_ready()
    await env.sleep(PING_INTERVAL)


async def opened_by_reads(env: Environment, client: Client, names: list[str]) -> int:
    """Read these files and compare their bytes.  Returns how many files of chunk servers the client opened for that."""
    machine = env.cluster.machine
    before = machine.opened - machine.read_aheads
    for name in names:
        check(await client.read(name) == env.stored[name], f"{name} has other bytes")
    return machine.opened - machine.read_aheads - before


async def every_length(env: Environment) -> None:
    """Copies and shards go through shared memory, survive a power cut, and are read from the servers' files."""
    machine = env.cluster.machine
    client = await beside(env)
    for length in LENGTHS:
        for prefix, pieces in (f"d/{length}/", 6 if length > MAX_SMALL else 3), (f"copies/{length}/", 3):
            before = machine.copied
            await put_all(env, client, [length], prefix)
            check(machine.copied - before == pieces, f"{machine.copied - before} servers read the memory for {prefix}")
    await power_cut(env)
    check(not machine.memories, "an idle client keeps its shared memory")
    for name in env.stored:
        opened = await opened_by_reads(env, client, [name])
        wanted = 4 if await forms(client, name) == "s" else 1
        check(opened == wanted, f"{opened} files were opened for {name}")
    check(not await findings(env), "fsck finds fault with what came from shared memory")
    await delete_all(env)


async def long_files(env: Environment) -> None:
    """Over the short circuit, each chunk of a long file is one request, and each piece is read from its server's file.
    Empty files need no shared memory.
    """
    machine = env.cluster.machine
    client = await beside(env)
    for prefix, pieces in ("d/long/", 6), ("copies/long/", 3):
        before = machine.copied
        name = f"{prefix}0"
        env.stored[name] = env.content(2 * LONG + 300_001)
        await client.upload(env.stored[name], name, chunk_size=LONG)
        check(machine.copied - before == 3 * pieces, f"{machine.copied - before} servers read the memory for {prefix}")
        result = await client.download(name, f"/{pieces}")
        check(result.short_circuit == result.size, f"{result.short_circuit} bytes of {name} came from files")
    await put_all(env, client, [0], "d/empty/")
    check(not await findings(env), "fsck finds fault with what came from shared memory")
    await power_cut(env)
    await env.check_readable()


async def long_file_meets_trouble(env: Environment) -> None:
    """A chunk whose disk hangs goes over sockets, and a damaged one is read from its servers."""
    _, client = await warmed(env)
    known = env.replicas.all_names()
    disk = env.cluster.chunks["chunk-3"].host.disk
    disk.freeze()
    env.stored["d/long"] = env.content(2 * LONG)
    await client.upload(env.stored["d/long"], "d/long", chunk_size=LONG)
    disk.thaw()
    await converted(env, None)
    env.durability.damaged = {"chunk-1"}
    for replica in env.replicas.stored("chunk-1"):
        if replica.name not in known["chunk-1"]:
            replica.rot(env.cluster.chunks["chunk-1"].host.disk, 77)
    check(bool(await opened_by_reads(env, client, ["d/long"])), "no file was opened")


async def other_machine(env: Environment) -> None:
    """A client on another machine is offered no short circuit, although its machine has files and shared memory too."""
    env.world.network.loopback.remove(env.client.host.ip)
    _, client = await warmed(env)
    check(not await opened_by_reads(env, client, ["d/0"]), "a client on another machine was told a path")
    check(not env.cluster.machine.copied, "the memory of another machine was read")


async def without_the_key(env: Environment) -> None:
    """A client that lacks the disk key still writes through shared memory, and leaves reading to the servers."""
    client = await beside(env)
    use_disk_keys(client, None)
    check(not await opened_by_reads(env, client, ["d/0"]), "an encrypted file was opened without its key")
    check(env.cluster.machine.copied, "shared memory was not used")


async def memory_unreadable(env: Environment) -> None:
    """The servers cannot read the client's shared memory, as when they run as another user.  The client uses sockets,
    and tries the memory again after a minute.
    """
    machine = env.cluster.machine
    client = await beside(env)
    before = machine.copied
    machine.memories.clear()
    for prefix in ("d/refused/", "d/held off/"):
        (name,) = await put_all(env, client, [MEDIUM], prefix)
        check(await forms(client, name) == "s" and machine.copied == before, "the shards did not go over sockets")
    await env.sleep(shared_memory.HOLD_OFF_SECONDS)
    await put_all(env, client, [MEDIUM], "d/later/")
    check(machine.copied == before + 6, "shared memory is not used again")


async def late_server(env: Environment) -> None:
    """One server reads the shared memory late, when it holds other bytes.  The server stores none of them."""
    _, client = await warmed(env)
    (disk := env.cluster.chunks["chunk-3"].host.disk).freeze()
    began = env.world.clock.now
    first = Deferred.fromCoroutine(put_all(env, client, [MEDIUM], "d/first/"))
    await env.sleep(DISK_TIMEOUT / 2)
    (memory,) = env.cluster.machine.memories.values()
    await env.sleep(DISK_TIMEOUT / 2 + 0.5)
    check(not env.cluster.machine.memories, "a memory that a server may still read is used again")
    memory.view[-2 * MEDIUM :] = env.content(2 * MEDIUM)
    disk.thaw()
    await first
    check(env.world.clock.now - began < DISK_TIMEOUT + 5.0, f"the upload took {env.world.clock.now - began:.1f} s")
    check(not await findings(env), "fsck finds fault with the file")
    await env.check_readable()
    await delete_all(env)


async def disk_hangs(env: Environment) -> None:
    """Uploads that meet a hanging disk end within seconds, and do not wait for each other.  Nothing is left when the
    disk has done its late writes."""
    _, client = await warmed(env)
    disk = env.cluster.chunks["chunk-3"].host.disk
    uploads = []

    async def timed(prefix: str) -> float:
        began = env.world.clock.now
        await put_all(env, client, [MEDIUM], prefix)
        return env.world.clock.now - began

    disk.freeze()
    for number in range(80):
        uploads.append(Deferred.fromCoroutine(timed(f"d/hung/{number}/")))
        await env.sleep(0.05)
    memory = client._context.shared_memory
    check(memory is not None and not memory.is_usable, "the leader has not given up a batch that the disk delays")
    seconds = [await each for each in uploads]
    check(max(seconds) < 10.0, f"an upload took {max(seconds):.1f} s")
    check(not any(0.2 < each < 1.0 for each in seconds), f"uploads waited for each other: {seconds}")
    for name in env.stored.keys() - {"d/0"}:
        holders = [each.node async for chunk in client.chunks(await client.stat(name)) for each in chunk.holders]
        check("chunk-3" not in holders, f"{name} counts on the disk that hangs")
    disk.thaw()
    await env.check_readable()
    await delete_all(env)


async def copy_hangs(env: Environment) -> None:
    """A reader whose direct read of a disk hangs asks that disk's server instead, and does not wait long for the server
    either.
    """
    _, client = await warmed(env)
    (name,) = await put_all(env, client, [MEDIUM], "copies/")
    file = await client.open(name)
    assert file._placed is not None
    disk = env.cluster.chunks[file._placed.places[0].node].host.disk
    began = env.world.clock.now
    disk.inject("pread", count=1)  # a frozen disk holds up only the threads of its own host
    disk.freeze()
    check(await file.read() == env.stored[name], "other bytes were returned")
    seconds = env.world.clock.now - began
    disk.thaw()
    check(seconds < 3 * client._context.hedge_after, f"the read took {seconds:.1f} s")


async def damaged(prefix: str, env: Environment) -> None:
    """A reader finds wrong bytes in a server's file.  It gets the right ones from the servers, which heal the
    damage."""
    _, client = await warmed(env)
    known = env.replicas.all_names()
    (name,) = await put_all(env, client, [MEDIUM], prefix)
    file = await client.open(name)
    assert file._placed is not None
    node = file._placed.places[0].node
    (replica,) = [each for each in env.replicas.stored(node) if each.name not in known[node]]
    env.durability.damaged = {node}
    replica.rot(env.cluster.chunks[node].host.disk, 77)
    before = env.cluster.machine.opened
    check(await file.read() == env.stored[name], "damaged bytes were returned")
    check(env.cluster.machine.opened > before, "the damaged file was not read")
    if await forms(client, name) == "s":  # the read of a copy may have gone to another server
        await converted(env)


async def unreadable(env: Environment) -> None:
    """After a direct read of a disk has failed, the client reads through that disk's server for a minute."""
    _, client = await warmed(env)
    faults = [(node.host.disk, node.host.disk.inject("pread", count=1)) for node in env.cluster.chunks.values()]
    check(await opened_by_reads(env, client, ["d/0"]) == 4, "the files were not tried")
    for disk, fault in faults:
        disk.recover(fault)
    check(not await opened_by_reads(env, client, ["d/0"]), "a disk that failed is tried again at once")
    await env.sleep(local_files.HOLD_OFF_SECONDS)
    check(await opened_by_reads(env, client, ["d/0"]) == 4, "the files are not used again")


SCENARIOS = (
    Scenario("S83", "files of every length take the short ways", every_length, ONE_MACHINE),
    Scenario("S83", "long files take the short ways", long_files, ONE_MACHINE),
    Scenario("S83", "a long file meets trouble", long_file_meets_trouble, evolve(ONE_MACHINE, patience=30.0)),
    Scenario("S83", "a client on another machine", other_machine, ONE_MACHINE),
    Scenario("S83", "a client without the disk key", without_the_key, evolve(ONE_MACHINE, encrypted=True)),
    Scenario("S83", "shared memory cannot be read", memory_unreadable, ONE_MACHINE),
    Scenario("S83", "a server reads shared memory late", late_server, ONE_MACHINE),
    Scenario("S83", "a disk hangs under many uploads", disk_hangs, evolve(ONE_MACHINE, chunk_servers=7, patience=30.0)),
    Scenario("S83", "a disk hangs under the read of a copy", copy_hangs, ONE_MACHINE),
    Scenario("S83", "a reader opens a damaged shard", partial(damaged, "d/damaged/"), ONE_MACHINE),
    Scenario("S83", "a reader opens a damaged copy", partial(damaged, "copies/"), ONE_MACHINE),
    Scenario("S83", "a reader cannot read a file", unreadable, ONE_MACHINE),
)
