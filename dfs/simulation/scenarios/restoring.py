"""The metadata is backed up onto the chunk servers, lost altogether, and restored (S16, S28)."""

from collections.abc import AsyncIterator
from functools import partial

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.client.api import Client
from dfs.client.errors import FileGone
from dfs.client.upload.begin import UploadOptions
from dfs.client.upload_route import upload_any
from dfs.disk.watermarks import Fullness
from dfs.kv.interfaces import Batch
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import SkipIds
from dfs.metaserver.healing.unplaceable import ROUND_SECONDS
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.raft_snapshot import Source
from dfs.protocol import messages as m
from dfs.protocol.errors import ClusterFull, InternalError, PermissionDenied, Unavailable
from dfs.protocol.security.keys import read_key_file
from dfs.protocol.security.logins import Login
from dfs.protocol.values import TAG, Properties
from dfs.serve.recovery import restore
from dfs.serve.recovery.drafts import Destination
from dfs.simulation.checks.sharing import sharing_problem
from dfs.simulation.cluster.cluster import DATA, KEY_FILE, PORT, ClusterSettings
from dfs.simulation.cluster.inspection import leader_of, machine_of, store_of
from dfs.simulation.scenarios.coding import CHUNK, SIX, converted, findings
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, ending, refused

TRASH = 60.0
ONE = ClusterSettings(meta_nodes=1, tick=0.2)
PATIENT = evolve(ONE, suspect_after=10.0, dead_after=600.0, heartbeat_interval=1.0)  # as in a real cluster


def held(env: Environment) -> set[tuple[str, int, int]]:
    """Return the server, file id and index of every replica on the running chunk servers."""
    stores = [(name, server.store) for name, server in env.cluster.chunk_servers() if server.store]
    return {(name, each.file_id, each.index) for name, store in stores for each in store.index.page(b"", 999)[0]}


async def restored(env: Environment, name: str, cuts: tuple[float, ...] = ()) -> list[str]:
    """Lose all metadata members, and do what `dfs serve --recover` does.  Returns the messages of that recovery.

    :param cuts: each step is first killed after so many seconds.
    """
    cluster = env.cluster
    said = list[str]()
    env.durability.stop()  # it watches one history of the metadata
    node = cluster.joiner(name)
    for other in [each for each in cluster.meta if each != name]:
        cluster.removed(other).kill()
    cluster.peers.clear()
    cluster.peers[name] = cluster.joined.pop(name)
    host = node.host
    running = [each for each in cluster.chunks.values() if each.up]
    known = restore.Cluster(read_key_file(host.disk, KEY_FILE), tuple(f"{each.host.ip}:{PORT}" for each in running))

    def place() -> Destination:
        return Destination(host.disk, host.runtime.threads.serial_executor("disk"), DATA, "memory")

    for cut in cuts:
        host.restart()
        ending(env.client.run(restore.prepare(host.runtime, known, place(), name, 0, said.append)))
        await env.sleep(cut)
        host.crash()
    host.restart()
    await restore.prepare(host.runtime, known, place(), name, 0, said.append)
    restore.install(place())
    host.crash()
    host.restart()
    for each in running:
        each.kill()
    for each in (node, *running):
        each.start()
    for patience in (*cuts, None):
        env.client = client = cluster.client()
        meta = tuple(cluster.peers.values())
        files = await client.enter()
        finishing = client.run(restore.finish(client.host.runtime, known, place(), meta, files, said.append))
        if patience is None:
            said.append(await finishing)
        else:
            ending(finishing)
            await env.sleep(patience / 10)
            client.host.kill()
    return said


async def as_user(env: Environment, login: Login) -> Client:
    admin = env.cluster.login
    env.cluster.login = login
    client = env.cluster.client()
    env.cluster.login = admin
    return await client.enter()


async def nobody_sees_it(env: Environment) -> None:
    """A backup has no name and counts for no folder, only an admin makes or reads one, and three are kept."""
    files = await env.client.enter()
    await files.backups.make()
    check(not (await files.backups.state()).has_files, "a backup counts as a file")
    await env.put("secret-name", 1000)
    user = await as_user(env, await files.users.add("eve", [":all"]))
    usage = [each async for each in files.folders.usage()]
    for _ in range(4):
        made = await files.backups.make()
    check((made.count, made.is_current, made.has_files) == (3, True, True), f"the backups are {made}")
    check([each async for each in files.folders.usage()] == usage, "a backup counts for a folder")
    machine = machine_of((await env.leader()).program)
    check(machine and machine.head.files == 1 and not [each async for each in files.trash()], "a backup is counted")
    await env.until(lambda: len(held(env)) == 4 * 3, 30.0, "the older backups are deleted")
    backup = [part.info async for part in files.survey() if part.info.name == m.BACKUP_NAME][-1]
    await refused(user.backups.make(), PermissionDenied)
    await refused(user._context.ask(m.ReadTables(bytes(16), 0), m.TablesPiece), PermissionDenied)
    forged = UploadOptions(m.BACKUP_NAME, None, 3, 1, False, part=m.BACKUP_PART)
    await refused(upload_any(user._requests, b"forged", forged), PermissionDenied)
    await refused(anext(user.chunks(backup)), FileGone)
    await env.until(lambda: not env.durability.replica_problem(full=True), 30.0, "all is whole")


async def only_changes_count(env: Environment) -> None:
    """A backup stays current in an idle cluster, even though an expiry rule is evaluated.  A name or a tag is a change,
    and a new redundancy makes a backup due within a minute.
    """
    files = await env.client.enter()
    await env.put("d/f", 1000)
    await files.folders.set_expiry("d", [m.ExpiryRule("d/", 0, 60_000)])
    await files.backups.make()
    await env.sleep(65.0)
    state = (await files.monitor.health()).backups
    check(state and state.is_current and 65_000 <= (state.age_ms or 0) < 70_000, f"Health has {state}")
    await files.set_properties("d/f", ((await files.stat("d/f")).properties or Properties()).changed({f"{TAG}a": "b"}))
    state = await files.backups.state()
    check(not state.is_current and not state.is_due, f"after a tag the backups are {state}")
    await files.folders.set_redundancy("d", "2")
    check((await files.backups.state()).is_due, "a new redundancy waits for an hour")
    await env.sleep(10.0)
    check(10_000 <= (await files.backups.state()).due_ms < 12_000, "it is not known for how long a backup is due")
    check(not (await files.backups.make()).due_ms, "a backup is still due after it was made")
    await files.delete("d/f")
    check(not (await files.backups.state()).is_current, "a delete is no change")


async def wrong_tables_do_not_count(env: Environment) -> None:
    """Tables that do not match their state hash give no backup, and displace no good one however often it is tried.

    The member's own checks are off, as if the records were damaged after it had added them up (S80 has those).
    """
    files = await env.client.enter()
    await env.put("f", 1000)
    await files.backups.make()
    server = (await env.leader()).program
    store_of(server).apply(Batch({schema.DELETED.key(7): b"rot"}))
    open_backup = server._machine.open_backup

    def open_unsummed() -> Source:
        source: Source = open_backup()
        source._snapshot._expected = b""
        return source

    server._machine.open_backup = open_unsummed
    for _ in range(4):
        await refused(files.backups.make(), InternalError)
    check((await files.backups.state()).count == 1, "a backup counts that failed its check")
    await env.until(lambda: len(held(env)) == 4 * 3, 30.0, "all but two of the failed ones are deleted")


async def not_on_full_disks(env: Environment) -> None:
    """A backup is refused if the disks are so full that the trash would have to give way to it."""
    files = await env.client.enter()
    while all(node.fullness < Fullness.YIELDING for node in await files.operator.nodes()):
        for node in env.cluster.chunks.values():
            disk = node.host.disk
            disk.capacity -= max(1, disk.space(DATA).free // 4)
        await env.sleep(2.0)
    error = await refused(files.backups.make(), ClusterFull)
    check("for a backup" in error.message, f"it was tried: {error}")
    check(not held(env), "it was stored all the same")


async def with_late_disks(env: Environment, delay: float) -> m.Backups:
    """Start everything again, and ask for a backup so many seconds before the chunk servers are there."""
    files = await env.client.enter()
    for node in (*env.cluster.chunks.values(), leader := await env.leader()):
        node.kill()
    leader.start()
    await env.leader()
    making = env.client.run(files.backups.make())
    await env.sleep(delay)
    env.cluster.start()
    return await making


async def right_after_a_start(env: Environment) -> None:
    """A backup right after a start succeeds: disks that have not reported their free space to the new leader yet are
    not taken for full.
    """
    await env.put("f", 1000)
    check((await with_late_disks(env, 3.0)).count == 1, "no backup was made")


async def late_full_disks(env: Environment) -> None:
    """A backup is refused if full disks report late or never.  Disks that have become suspect are not assumed to have
    free space.
    """
    await env.put("f", 1000)
    for name, server in env.cluster.chunk_servers():
        assert server.store is not None
        watermarks = server.store.disk.free_space.watermarks
        env.cluster.chunks[name].host.disk.fill((watermarks.quarantine + watermarks.trash) // 2)
    for delay, kind, words in ((12.0, ClusterFull, "for a backup"), (40.0, Unavailable, "no disk is in service")):
        error = await refused(with_late_disks(env, delay), kind)
        check(words in error.message, f"it was tried: {error}")


async def nothing_is_deleted(env: Environment) -> None:
    """After a backup, everything that its tables would erase is put to use again.  The restore keeps every replica for
    longer than the trash, the window, uploads and expiry rules last, though it is killed in each step.
    """
    files = await env.client.enter()
    stored = env.stored
    await env.sleep(2.0)
    await files.history.configure("window", keep=2 * TRASH)
    for name in ("window/undone", "trash/restored", "old/kept", "renamed", "deleted", "log"):
        await env.put(name, 1000)
    undone = await files.delete("window/undone")
    await env.sleep(TRASH + 5)
    trashed = await files.delete("trash/restored")
    await files.folders.set_expiry("old", [m.ExpiryRule("old/", int(2000 * TRASH))])
    parts = await files.multipart.begin("parts")
    part = await files.multipart.upload_part(parts, 1, b"part")
    await files.upload(b"opens a range of ids", "small")
    await files.copy("log", "copy")
    login = await files.users.add("ann", ["old/:read"])
    resumed: Deferred[None] = Deferred()

    async def slowly() -> AsyncIterator[bytes]:
        yield bytes(200_000)
        await resumed
        yield b"end"

    uploading = env.client.run(files.upload(slowly(), "slow", chunk_size=env.cluster.settings.chunk_size))
    await env.sleep(1.0)
    await files.backups.make()

    resumed.callback(None)
    await uploading
    stored["slow"] = bytes(200_000) + b"end"
    await files.restore(undone.file_id)
    await files.restore(trashed.file_id)
    await files.folders.set_expiry("old", [])
    await files.multipart.complete(parts, [part])
    await files.upload(b"has a reserved id", "reserved")
    await files.rename("renamed", "elsewhere")
    former = stored["renamed"]
    await env.put("renamed", 2000)
    await files.upload(b"more", "log", append=True)
    await files.delete(file_id=(await files.delete("deleted")).file_id)
    env.cluster.add_chunk_server("chunk-4").start()
    await env.cluster.wait_ready()
    await env.put("newer", 300_000, replication=4)
    await env.sleep(5.0)
    stored.update(parts=b"part", small=b"opens a range of ids", reserved=b"has a reserved id", copy=stored["log"])
    stored["log"] += b"more"
    before = held(env)
    highest = (await files.stat("newer")).file_id

    said = await restored(env, "meta-9", cuts=(0.01, 0.05))
    check("the chunks of 'deleted' are gone" in said and "restored from its backup" in said[-1], f"it says {said}")
    await env.sleep(4 * TRASH)
    check(before <= held(env), f"{before - held(env)} were deleted")
    files = await env.client.enter()
    await files.delete("deleted")
    del stored["deleted"]
    for name, file_id in (("window/undone", undone.file_id), ("trash/restored", trashed.file_id)):
        check((await files.restore(file_id)).name == name, f"{name} is not in the trash")
    (replaced,) = [each.info async for each in files.trash() if each.info.name == "renamed"]
    await files.restore(replaced.file_id, "elsewhere")
    stored["elsewhere"] = former
    check((await env.put("after", 10)).file_id > highest + (1 << 31), "the ids go on where the lost history was")
    await env.check_readable()
    check(await (await as_user(env, login)).read("old/kept") == stored["old/kept"], "the user is gone")
    check((await files.backups.make()).count == 2, "the restored backup is not kept")
    store = store_of((await env.leader()).program)
    check(store is not None and not sharing_problem(store), "the references are miscounted")
    alarms = [each.sentence for each in (await files.monitor.health()).problems if each.kind != "unreadable"]
    check(not alarms, f"the problems are {alarms}")


async def converted_since(before: str, after: str, env: Environment) -> None:
    """Chunks that were converted after the backup are read in their new scheme, with a disk lost as well.  The backup
    itself is coded.  A second loss finds the backup of the restored metadata."""
    await (await env.client.enter()).folders.set_redundancy("", "4+2")
    for name in map(str, range(24)):
        await env.put(name, 0, properties=Properties().changed({"long": env.content(4000).hex()}))
    await env.put("d/odd", CHUNK + 70_001)
    await converted(env, before)
    former = held(env)
    await env.client.files.backups.make()
    first = [index for _, _, index in held(env) - former if index == 0]
    check(not first, "the backup was written as copies, to be coded later")
    await converted(env, after)
    await env.sleep(5.0)
    env.cluster.chunks["chunk-2"].kill()
    said = await restored(env, "meta-8")
    check(len(said) == 1 and "not asked: chunk-2" in said[0], f"it says {said}")
    await env.sleep(15.0)
    await env.check_readable()
    env.cluster.start()
    await converted(env, timeout=120.0)
    await env.client.files.rename("d/odd", "d/even")
    env.stored["d/even"] = env.stored.pop("d/odd")
    await env.client.files.backups.make()
    await restored(env, "meta-9")
    await env.sleep(15.0)
    await env.check_readable()
    check(not await findings(env), "fsck finds fault with the restored file")


async def stronger_since(before: str, after: str, env: Environment) -> None:
    """Files that got a safer redundancy after the backup keep it after a restore, until a person sets one again."""
    await env.put("d/odd", CHUNK + 70_001)
    await converted(env, before)
    await env.client.files.backups.make()
    await env.client.files.folders.set_redundancy("d", after)
    await env.sleep(15.0)
    await converted(env, after)
    replicas = held(env)
    await restored(env, "meta-9")
    await env.sleep(60.0)
    check(replicas <= held(env), f"{replicas - held(env)} were taken away")
    await env.check_readable()
    await converted(env, before)
    await env.until(lambda: len(held(env)) < len(replicas), 30.0, "the file follows its folder again")


async def without_a_backup(env: Environment) -> None:
    """Without a backup the files are rebuilt, and the cluster is protected and can delete them."""
    await env.put("a", 100_000)
    said = await restored(env, "meta-9")
    check("no backup" in said[-1], f"it says {said}")
    await env.check_readable()
    check((await env.client.files.users.whoami()).protected, "the cluster is open")
    await env.client.files.delete("a")
    await env.until(lambda: not held(env), 60.0, "the file is deleted")


async def newest_is_damaged(env: Environment) -> None:
    """If no replica of the newest backup can be read, the one before it is used, and that is said."""
    files = await env.client.enter()
    await env.put("a", 1000)
    await files.rename("a", "b")
    env.stored["b"] = env.stored.pop("a")
    await files.backups.make()
    forged = UploadOptions(m.BACKUP_NAME, None, 3, 1, False, part=m.BACKUP_PART)
    await upload_any(files._requests, b"\x01DFB" + bytes(28) + b"\0\0\0\x20" + bytes(32), forged)
    said = await restored(env, "meta-9")
    check("is damaged" in said[0] and "restored from its backup" in said[-1], f"it says {said}")
    await env.check_readable()


async def restored_twice(env: Environment) -> None:
    """A file lies on a disk that the first restore lacks.  Later ones, from backups without that file, still add it."""
    await env.put("old", 1000)
    await env.client.files.backups.make()
    before = held(env)
    file_id = (await env.put("away", 60_000, replication=1)).file_id  # one chunk, so one holder
    (holder,) = {name for name, each, _ in held(env) - before if each == file_id}
    env.cluster.chunks[holder].kill()
    for name in ("meta-7", "meta-8"):
        await restored(env, name)
        await env.sleep(5.0)
        await env.client.files.backups.make()
    env.cluster.chunks[holder].start()
    await env.cluster.wait_ready()
    await restored(env, "meta-9")
    await env.sleep(5.0)
    await env.check_readable()


async def ids_of_the_lost_history(env: Environment) -> None:
    """File ids have leapt since the backup, further than a restore skips by itself.  New ids are still higher than all
    those, and no range of ids stays open, whose end would delete newer files.
    """
    files = await env.client.enter()
    await env.sleep(2.0)
    env.stored["small"] = b"opens a range of ids"
    await files.upload(env.stored["small"], "small")
    leader = (await env.leader()).program
    leadership = leader_of(leader)
    assert leadership is not None
    await files.backups.make()
    check(schema.OPEN_RANGES.page(store_of(leader), 1), "the backup has no open range")
    await leadership.services.database.propose(SkipIds(1 << 40), Changed)
    highest = (await env.put("newer", 100_000)).file_id
    await restored(env, "meta-9")
    store = store_of((await env.leader()).program)
    check(not schema.OPEN_RANGES.page(store, 1), "a range of the lost history is open")
    await env.sleep(5.0)
    check((await env.put("after", 100_000)).file_id > highest, "ids of the lost history are issued again")
    await env.check_readable()


async def lost_and_killed(env: Environment) -> None:
    """When a backup's only replica is lost, a new backup is due.  That one deletes the lost backup, and the upload of a
    backup that was killed.
    """
    files = await env.client.enter()
    await files.folders.set_redundancy("", "1")
    await env.put("f", 1000, replication=3)
    before = held(env)
    await files.backups.make()
    ((holder, _, _),) = held(env) - before
    env.cluster.chunks[holder].kill()
    await env.sleep(65.0)
    check((await files.backups.state()).is_due, "no backup is due in the place of the lost one")

    async def never_ending() -> AsyncIterator[bytes]:
        yield bytes(200_000)
        await Deferred()

    async def upload(client: Client) -> None:
        options = UploadOptions(m.BACKUP_NAME, env.cluster.settings.chunk_size, 1, 1, False, part=m.BACKUP_PART)
        await upload_any(client._requests, never_ending(), options)

    killed = env.cluster.client()
    ending(killed.run(upload(await killed.enter())))
    machine = machine_of((await env.leader()).program)
    assert machine is not None
    await env.until(lambda: machine.head.uploads == 1, 5.0, "the upload has begun")
    killed.host.kill()
    made = await files.backups.make()
    check((made.count, made.is_due, machine.head.uploads) == (1, False, 0), f"{made}, {machine.head.uploads} uploads")
    await env.sleep(ROUND_SECONDS + 5)
    check((await files.monitor.health()).can_read, "the lost backup still counts as a file that cannot be read")


SCENARIOS = (
    Scenario("S28", "a backup that nobody sees", nobody_sees_it),
    Scenario("S28", "an idle cluster needs no backup", only_changes_count, ONE, heals=False),
    Scenario("S28", "a backup fails its check", wrong_tables_do_not_count, evolve(ONE, scrub_period=0.0), heals=False),
    Scenario("S28", "no backup on full disks", not_on_full_disks, heals=False),
    Scenario("S28", "a backup right after a start", right_after_a_start, ONE, heals=False),
    Scenario("S28", "no backup on full disks that start late", late_full_disks, PATIENT, heals=False),
    Scenario("S16", "a restore deletes nothing", nothing_is_deleted, ClusterSettings(keep_deleted=TRASH), heals=False),
    Scenario("S28", "restored after coding", partial(converted_since, "3", "4+2"), SIX, heals=False),
    Scenario("S28", "restored after decoding", partial(converted_since, "4+2", "3"), SIX, heals=False),
    Scenario("S16", "more copies since the backup", partial(stronger_since, "1", "3"), SIX, heals=False),
    Scenario("S16", "more shards since the backup", partial(stronger_since, "2", "4+2"), SIX, heals=False),
    Scenario("S28", "restored without a backup", without_a_backup, heals=False),
    Scenario("S28", "the newest backup is damaged", newest_is_damaged, heals=False),
    Scenario("S28", "restored twice", restored_twice, heals=False),
    Scenario("S28", "ids of the lost history", ids_of_the_lost_history, heals=False),
    Scenario("S28", "a backup is lost, and one killed", lost_and_killed, heals=False),
)
