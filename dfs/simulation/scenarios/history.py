"""Scenarios of mistakes and ransomware: undo, snapshots, versions and locks through the client (S34, S52 to S55)."""

from dfs.client import Client, Lock, LockMode, Properties, Retention, Schedule, Source
from dfs.client.admin.check import Damage, Finding
from dfs.client.admin.whatif import WhatIf
from dfs.client.errors import BadRequest, BadTime, Forbidden, HistoryGone, Locked, PermissionDenied
from dfs.protocol.messages import ExpiryRule, PastUsage, ProblemKind
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.scenarios import coding
from dfs.simulation.scenarios.damage import settled_replicas
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, refused

DAY = 86_400.0


async def _user(env: Environment, name: str, rights: str) -> Client:
    """The client of a new user who has these rights in photos/."""
    admin = env.cluster.login
    env.cluster.login = await env.client.files.users.add(name, [f"photos/:{rights}"])
    client = env.cluster.client()
    env.cluster.login = admin
    return await client.enter()


async def _tree(files: Client) -> dict[str, tuple[bytes, Properties | None]]:
    return {info.name: (await files.read(info.name), info.properties) async for info in files.list("photos/")}


async def _fill(env: Environment) -> Client:
    files = await env.client.enter()
    await env.sleep(2.0)
    for number, length in enumerate((0, 10, 100, 150_000, 1000)):
        await files.upload(env.content(length), f"photos/{number}", properties=Properties(number + 1, 0o640))
    await env.sleep(2.0)
    return files


async def _wreck(files: Client) -> None:
    await files.rename("photos/3", "photos/3.locked")
    await files.upload(b"garbled", "photos/3.locked", replace=True)
    await files.upload(b"garbled", "photos/1", replace=True)
    await files.upload(b"garbled", "photos/2", append=True)
    await files.set_properties("photos/4", Properties(mode=0o777))
    await files.delete("photos/0")


async def _is_forgotten(env: Environment, files: Client) -> None:
    """Delete all files and history of photos/, and check that no usage is left.  The check at the end of a scenario
    then finds any chunk that stays.
    """
    for info in [info async for info in files.list("photos/")]:
        await files.delete(info.name)
    await files.history.drop("photos")
    await env.sleep(15.0)
    check((past := (await files.folders.info("photos")).past) == PastUsage(), f"{past} is left")


async def slip_of_the_hand(env: Environment) -> None:
    """With nothing but the trash, undo brings a folder back, can be undone itself, and says when it is too late."""
    files = await _fill(env)
    before = await _tree(files)
    await _wreck(files)
    wrecked = await _tree(files)
    moment = await files.history.moment("photos/")
    kinds = [each.kind.value async for each in files.history.diff("photos/", "1.5s")]
    check(kinds == ["deleted", "replaced", "replaced", "deleted", "added", "properties"], f"the diff is {kinds}")
    result = await files.history.undo("photos/", "1.5s", delete=True)
    check((result.restored, result.deleted, result.failed) == (5, 1, ()), f"it ended with {result}")
    check(await _tree(files) == before, "the folder is not as it was")
    await files.history.undo("photos/", moment, delete=True)
    check(await _tree(files) == wrecked, "the undo was not undone")
    await refused(files.at(moment).upload(b"", "photos/new"), Forbidden)
    await refused(files.history.moment("photos/", "tomorrow"), BadTime)
    await env.sleep(15.0)
    await refused(files.at(moment).read("photos/1"), HistoryGone)
    await refused(files.history.undo("photos/", "17s"), HistoryGone)
    await refused(files.history.undo("photos/", "17s", partial=True, delete=True), BadRequest)
    await _is_forgotten(env, files)


async def stored_again(env: Environment) -> None:
    """A file whose bytes are left only in a snapshot is stored anew when the same local file is uploaded again."""
    files = await _fill(env)
    path = env.client.put_local(content := env.content(150_000))
    await files.upload(path, "photos/a")
    await files.history.create_snapshot("photos", "first")
    await files.set_properties("photos/a", Properties(mode=0o600))
    await files.delete("photos/a")
    await files.upload(path, "photos/a")
    check(await files.read("photos/a") == content, "it has other bytes")


async def stolen_key(env: Environment) -> None:
    """A user with all rights wrecks a folder and erases its versions.  The window and a snapshot outlive that, the loss
    of the leader and of a chunk server, and fsck looks at what they hold."""
    files = await _fill(env)
    await files.history.configure("photos", keep=DAY)
    await files.versions.enable("photos")
    await files.history.create_snapshot("photos", "clean")
    before = await _tree(files)
    thief = await _user(env, "eve", "all")
    moment = await files.history.moment("photos/")
    await _wreck(thief)
    for version in [each async for each in thief.versions.list("photos/")]:
        await thief.versions.erase(version.name, version.version_id)
    for trashed in [each async for each in thief.trash()]:
        await refused(thief.delete(file_id=trashed.info.file_id), PermissionDenied)
    await files.history.empty_trash()  # as full disks would
    await refused(thief.history.configure("photos", keep=0), PermissionDenied)
    await refused(thief.history.drop("photos"), PermissionDenied)
    await refused(thief.history.delete_snapshot("photos", "clean"), PermissionDenied)
    (await env.leader()).kill()
    env.cluster.chunks["chunk-1"].kill()
    await env.sleep(10.0)
    findings: list[Finding] = []
    await files.check("photos/", findings.append)
    check(findings, "fsck does not see that the past has lost a replica")
    check(await _tree(thief.at(moment)) == before, "the window does not show the folder as it was")
    await files.history.configure("photos", keep=0)
    await env.sleep(10.0)
    await files.history.undo("photos/", "clean")
    check(await _tree(files) == before, "the snapshot does not bring the folder back")
    env.heal()
    for version in [each async for each in files.versions.list("photos/")]:
        await files.versions.erase(version.name, version.version_id)
    await _is_forgotten(env, files)


async def locked_backup(env: Environment) -> None:
    """A lock comes with every kind of upload.  It binds admins, expiry and a leader whose clock is ten years ahead;
    only the right to manage gets past governance."""
    files = await _fill(env)
    await files.versions.enable("photos")
    await files.versions.set_locking("photos")
    writer = await _user(env, "backup", "all")
    manager = await _user(env, "boss", "all,manage")
    until_ms = int((env.client.host.wall_time() + 40) * 1000)
    lock = Lock(LockMode.COMPLIANCE, until_ms)
    await writer.upload(b"small", "photos/a", lock=lock)
    await writer.upload(env.content(150_000), "photos/b", lock=lock)
    await writer.copy("photos/1", "photos/c", lock=lock)
    upload = await writer.multipart.begin("photos/d", lock=lock)
    await writer.multipart.complete(upload, [await writer.multipart.upload_part(upload, 1, b"part")])
    await writer.versions.set_lock("photos/1", retention=Retention(LockMode.GOVERNANCE, until_ms), legal_hold=True)
    await refused(writer.versions.set_lock("photos/1", legal_hold=False), PermissionDenied)
    await manager.versions.set_lock("photos/1", legal_hold=False)
    await refused(writer.versions.erase("photos/1", 0, bypass=True), PermissionDenied)
    await manager.versions.erase("photos/1", 0, bypass=True)
    locked = [each async for each in files.versions.list("photos/") if each.info and each.info.lock == lock]
    check(len(locked) == 4, f"{locked} are locked")
    await files.folders.set_expiry("photos", [ExpiryRule("photos/", 1, older_after_ms=1, lone_markers=True)])
    for node in env.cluster.meta.values():
        node.host.wall_offset += 3650 * DAY
    await env.sleep(25.0)
    for version in locked:
        await refused(files.versions.erase(version.name, version.version_id, bypass=True), Locked)
        await files.copy(Source(version.name, version_id=version.version_id), "copy", replace=True)
        check(await files.at_version(version.version_id).read(version.name) == await files.read("copy"), "other bytes")
    await files.delete("copy")
    check(not [info async for info in files.list("photos/")], "the rule has not run")


async def kept_by_rules(env: Environment) -> None:
    """The leader takes scheduled snapshots, and erases older versions and lone markers as the rules say."""
    files = await _fill(env)
    await files.history.configure("other", schedules=[Schedule(5000, 2)])
    await files.versions.enable("photos")
    ids = [await files.versions.id_of((await files.upload(b"x", "photos/1", replace=True)).file_id) for _ in range(4)]
    await files.versions.delete("photos/gone")
    await files.delete("photos/2")
    rule = ExpiryRule("photos/", 0, older_after_ms=1000, keep_older=1, lone_markers=True)
    await files.folders.set_expiry("photos", [rule])
    await env.sleep(25.0)
    left = [(each.name[7:], each.version_id if each.info else None) async for each in files.versions.list("photos/")]
    expected = [("0", 0), ("1", ids[3]), ("1", ids[2]), ("2", None), ("2", 0), ("3", 0), ("4", 0)]
    check(left == expected, f"{left} are left")
    check(len(snapshots := await files.history.snapshots("other")) == 2, f"there are {snapshots}")


async def wrong_clock(env: Environment) -> None:
    """Files that are stored while all clocks are wrong, or just before, neither expire early nor are dropped as old.
    Health reports the clock while it is wrong.
    """
    files = await _fill(env)
    await files.versions.enable("photos")
    await files.history.configure("photos", keep=DAY)
    rule = ExpiryRule("photos/", 60_000, older_after_ms=60_000, uploads_after_ms=60_000)
    await files.folders.set_expiry("photos", [rule])

    async def kept() -> tuple[int, int, int]:
        uploads = [each async for each in files.multipart.list("photos/")]
        return len(await _tree(files)), len([each async for each in files.versions.list("photos/")]), len(uploads)

    for seconds, is_wrong in ((-1000 * DAY, True), (1000 * DAY, False), (20_000 * DAY, True), (-20_000 * DAY, False)):
        for host in env.world.hosts.values():
            host.wall_offset += seconds
        await env.sleep(3.0)
        await files.upload(b"newer", "photos/1", replace=True)
        await files.multipart.begin("photos/large")
        before = await kept()
        await env.sleep(7.0)
        await files.history.drop("photos", "7d", versions=True)
        check(await kept() == before, f"{before} became {await kept()}")
        problems = [each.kind for each in (await files.monitor.health()).problems]
        check(problems == [ProblemKind.CLOCK] * is_wrong, f"the problems are {problems}")
    check(await kept() == (5, 9, 4), f"{await kept()} are kept")
    await env.sleep(150.0)
    check(await kept() == (0, 0, 0), f"{await kept()} are left")


async def coded_past(env: Environment) -> None:
    """Files that only a snapshot holds are erasure-coded too, can be restored with two disks away, and leave no byte
    when the snapshot is dropped.
    """
    files = await _fill(env)
    before = await _tree(files)
    await files.history.create_snapshot("photos", "clean")
    await _wreck(files)
    await files.folders.set_redundancy("photos", "4+2")
    await coding.converted(env)
    check(coding.schemes(env) == {"4+2"}, "the past is not coded")
    for name in ("chunk-1", "chunk-2"):
        env.cluster.chunks[name].kill()
    await files.history.undo("photos/", "clean", delete=True)
    check(await _tree(files) == before, "the folder is not as it was")
    env.heal()
    await _is_forgotten(env, files)
    await env.until(lambda: not coding.stored_bytes(env), 60.0, "the disks are empty")


async def checked_past(env: Environment) -> None:
    """fsck and whatif cover deleted files that any kind of history keeps.  A rotten replica of such a file is replaced,
    and its loss is counted.
    """
    files = await env.client.enter()
    await env.sleep(2.0)
    await files.history.configure("window", keep=DAY)
    await files.versions.enable("version")
    names = [f"{keeper}/a" for keeper in ("copy", "snapshot", "trash", "version", "window")]
    for name in names:
        await files.upload(env.content(50_000), name)
    await files.history.create_snapshot("snapshot", "audit")
    await files.copy("copy/a", "copy/b")
    await env.sleep(2.0)  # its recipe is stored after the call has returned
    for name in names:
        await files.delete(name)
    await settled_replicas(env)
    names.append("copy/b")  # its recipe is stored too

    everything = WhatIf(lambda node: True, places=0)
    async for part in files.survey():
        everything.take(part)
    losses = everything.losses
    check((losses.past_files_lost, losses.names) == (4, ["copy/a", "copy/b"]), f"whatif finds {losses}")

    for replica in env.replicas.stored("chunk-1"):
        replica.rot(env.cluster.chunks["chunk-1"].host.disk, 100)
    findings: list[Finding] = []
    report = await files.check("", findings.append, deep=True, repair=True)
    reported = [(each.name, each.damage, each.is_past) for each in findings]
    check(
        reported == [(name, Damage.CORRUPT, not name.startswith("copy/")) for name in names], f"fsck finds {reported}"
    )
    check((report.files, report.past, report.exit_code) == (6, 4, 6), f"fsck ends with {report}")
    await settled_replicas(env)

    for node in env.cluster.chunks.values():
        node.kill()
    await env.sleep(20.0)
    lost = (await files.monitor.status())["debt"]["no_copy"]
    check(lost == 6, f"the leader counts {lost} lost chunks")


SCENARIOS = (
    Scenario("S53", "a checked past", checked_past, ClusterSettings(keep_deleted=DAY), heals=False),
    Scenario("S53", "a coded past", coded_past, coding.SIX),
    Scenario("S52", "a slip of the hand", slip_of_the_hand, ClusterSettings(keep_deleted=10.0)),
    Scenario("S52", "stored again", stored_again, heals=False),
    Scenario("S53", "a stolen key", stolen_key, ClusterSettings(keep_deleted=10.0)),
    Scenario("S54", "a locked backup", locked_backup, heals=False),
    Scenario("S34", "a wrong clock", wrong_clock, ClusterSettings(upload_ttl=DAY), heals=False),
    Scenario("S55", "kept by rules", kept_by_rules, heals=False),
)
