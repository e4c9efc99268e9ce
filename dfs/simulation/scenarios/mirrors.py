"""Scenarios of a mirror's source cluster: the mirror's snapshots, its user, its lag and its alarms (S56)."""

from dfs.client import Client
from dfs.client.errors import BadRequest, FileExists, Locked, PermissionDenied, PreconditionFailed
from dfs.protocol.messages import MirrorReport, MirrorStep, Moment, PastUsage
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, refused


async def _reader(env: Environment, name: str) -> Client:
    admin = env.cluster.login
    env.cluster.login = await env.client.files.users.add(name, ["photos/:read,list"])
    client = env.cluster.client()
    env.cluster.login = admin
    return await client.enter()


async def _expect(env: Environment, state: str, alarm: str = "") -> None:
    await env.sleep(6.0)
    document = await env.client.files.monitor.status()
    (mirror,) = document["mirrors"]
    alarms = [each for each in document["alarms"] if "mirror" in each]
    check(mirror["state"] == state, f"the mirror is {mirror}, not {state}")
    check([alarm in each for each in alarms] == [True] * bool(alarm), f"the alarms are {alarms}")


async def dead_mirror(env: Environment) -> None:
    """A mirror dies in the middle of a round, and then the leader.  Its snapshot keeps the bytes, its lag raises an
    alarm, and the next process goes on with the same round.  When it is removed, all that it held ends."""
    files = await env.client.enter()
    await env.sleep(2.0)
    await files.upload(content := env.content(150_000), "photos/a")
    reader = await _reader(env, "site2")
    stranger = await _reader(env, "eve")
    await refused(reader.mirrors.add("m", "photos"), PermissionDenied)
    await refused(files.mirrors.add("m", "other", user="site2"), BadRequest)
    await files.mirrors.add("m", "photos", user="site2", alarm_after=20)
    await refused(files.mirrors.add("m", "other"), FileExists)
    await refused(files.history.configure("photos", feed=False), BadRequest)
    await _expect(env, "first round")
    mirror = (await reader.mirrors.find("m")).mirror
    await refused(stranger.mirrors.move(mirror, 1, MirrorStep.BEGIN), PermissionDenied)
    first = await reader.mirrors.move(mirror, 1, MirrorStep.BEGIN)
    await files.upload(b"new", "photos/a", replace=True)
    (snapshot,) = await files.history.drop("photos")
    await refused(files.history.delete_snapshot("photos", snapshot.label, bypass=True), Locked)
    (await env.leader()).kill()
    await env.sleep(20.0)
    await _expect(env, "behind", "has not finished its first round")
    check((await reader.mirrors.move(mirror, 2, MirrorStep.BEGIN)).round == first.round, "the round is another one")
    check(await reader.at(Moment("photos/", first.round, 0, True, 0)).read("photos/a") == content, "other bytes")
    await refused(reader.mirrors.move(mirror, 1, MirrorStep.FINISH), PreconditionFailed)
    await reader.mirrors.move(mirror, 2, MirrorStep.FINISH)
    await _expect(env, "behind", "more than 20 s behind")  # the new file came after that snapshot
    await refused(files.mirrors.confirm("m"), BadRequest)
    for step in (MirrorStep.BEGIN, MirrorStep.RENEW, MirrorStep.RENEW):
        await reader.mirrors.move(mirror, 2, step, MirrorReport(held_deletes=1))
    check(len(await files.history.snapshots("photos")) == 2, "the mirror does not hold two snapshots")
    await _expect(env, "behind", "dfs mirror confirm m")
    await reader.mirrors.move(mirror, 2, MirrorStep.FINISH, MirrorReport())
    await env.sleep(20.0)
    await _expect(env, "current")
    await files.delete("photos/a")
    await _expect(env, "copying")
    await files.mirrors.remove("m")
    await env.sleep(15.0)
    check((past := (await files.folders.info("photos")).past) == PastUsage(), f"{past} is left")


SCENARIOS = (Scenario("S56", "a dead mirror", dead_mirror, ClusterSettings(keep_deleted=5.0)),)
