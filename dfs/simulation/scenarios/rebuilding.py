"""All metadata is lost for good, and is rebuilt from the chunk servers (S16, S28)."""

import hashlib
import io
from functools import partial

from attrs import evolve

from dfs.client import Client, Properties, Source
from dfs.client.errors import Forbidden, PreconditionFailed, Unavailable
from dfs.client.parts.edits import Edit, Shared
from dfs.client.rebuild.rebuild import Rebuild, Report, Settings
from dfs.client.rebuild.recovery import Finding, Verdict
from dfs.client.upload.begin import LateProperties, UploadOptions
from dfs.client.upload_route import upload_any
from dfs.protocol.messages import GetRecipe, ProblemKind, Recipe
from dfs.protocol.messages.recipes import recipe_codec
from dfs.protocol.security.keys import read_key_file
from dfs.protocol.values import LINK, MAX_NAME, PartKey
from dfs.simulation.cluster.cluster import DATA, KEY_FILE, ClusterClient
from dfs.simulation.cluster.inspection import machine_of
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, ending, refused

LOST_FOR = 15.0
"""Virtual seconds from the loss to the rebuild: chunk servers believe in it after ten."""


async def rebuilt(
    env: Environment, found: list[Finding], operator: ClusterClient | None = None, **options: bool
) -> Report:
    """Do what `dfs rebuild` does, on a new machine unless ``operator`` is given.  Returns its report."""
    cluster = env.cluster
    host = (operator or cluster.client()).host
    key = read_key_file(next(iter(cluster.meta.values())).host.disk, KEY_FILE)
    settings = Settings(
        key=key,
        meta=tuple(cluster.peers.values()),
        chunk_servers=tuple(f"{node.host.ip}:7000" for node in cluster.chunks.values()),
        dry_run=options.get("dry_run", False),
        allow_missing=options.get("allow_missing", False),
        patience=10.0,
    )
    return await Rebuild(host.runtime, settings, found.append).run()


def lose_metadata(env: Environment, moved: bool) -> None:
    """Destroy all metadata servers with their disks, and start empty ones with the same key in their place.  With
    ``moved`` there is one less, so the new cluster has a founding of its own.
    """
    cluster = env.cluster
    for node in cluster.meta.values():
        node.kill()
        node.host.disk.remove_tree(DATA)
    if moved:
        del cluster.meta["meta-3"], cluster.peers["meta-3"]
    for node in cluster.meta.values():
        node.start()


def start_again(env: Environment) -> None:
    """Start every chunk server that is down."""
    for node in env.cluster.chunks.values():
        node.start()


async def store_all_kinds(env: Environment) -> None:
    """Store files of one chunk and of many, in folders, from streams, and one in place of a deleted one."""
    await env.put("one", 1)
    await env.put("many/chunks", 300_000)
    await env.put("full", 2 * env.cluster.settings.chunk_size)
    await env.put("again", 90_000)
    await env.client.files.delete("again")
    await env.put("again", 80_000)
    for name, length in (("stream/odd", 150_000), ("stream/full", 2 * env.cluster.settings.chunk_size)):
        content = env.content(length)
        await env.client.files.upload(io.BytesIO(content), name, chunk_size=env.cluster.settings.chunk_size)
        env.stored[name] = content


async def metadata_is_lost(env: Environment) -> None:
    """All metadata is lost while a chunk server is down.  A rebuild finds every acknowledged file on the other servers.
    A second run finds what only the late server has, and what was deleted in between stays deleted.
    """
    lost, only_there = await lose_all(env, moved=False)
    await cut_off(env)
    report = await rebuilt(env, lost, allow_missing=True)
    check(report.adopted == [], f"{report.adopted} left a cluster of the same founding")
    await recovered_without(env, only_there)
    await recovered_with_all(env, only_there)
    await check_no_fork(env)


async def metadata_is_put_back(env: Environment) -> None:
    """The folders of all members are put back while the chunk servers run on.  These open a fork, and `dfs rebuild`
    ends it and adds the newer files."""
    env.durability.stop()  # it watches one history of the metadata
    await env.put("before", 100)
    await env.sleep(2.0)
    image = env.cluster.take_image(env.cluster.meta)
    await env.put("small", 100)
    await env.put("large")
    await env.sleep(2.0)
    env.cluster.put_back(image)
    await env.sleep(LOST_FOR)
    problems = (await env.client.files.monitor.health()).problems
    advised = [step.commands for problem in problems if problem.kind is ProblemKind.FORKED for step in problem.advice]
    check(advised == [(("dfs", "rebuild"),)], f"status shows {problems}")
    await rebuilt(env, [])
    await env.sleep(5.0)
    await check_no_fork(env)
    await env.check_readable()


async def check_no_fork(env: Environment) -> None:
    forks = (await env.cluster.client().files.monitor.lineage()).open_forks
    check(not forks, f"the rebuild has left {forks} open")


async def cut_off(env: Environment) -> None:
    """Start three rebuilds, and kill each a little later than the one before.  Each next one finds what was done."""
    for recorded in (1, 4, 9):
        operator = env.cluster.client()
        ending(operator.run(rebuilt(env, [], operator, allow_missing=True)))
        await env.cluster.until(partial(holds_chunks, env, recorded), 60.0, "some chunks are recorded", 0.001)
        operator.host.kill()


def holds_chunks(env: Environment, count: int) -> bool:
    """Whether the leader's tables record ``count`` chunks by now."""
    leader = env.cluster.leader()
    machine = machine_of(leader.program) if leader is not None else None
    return machine is not None and machine.head.chunks >= count


async def metadata_is_lost_and_moves(env: Environment) -> None:
    """All metadata is lost, and the new metadata cluster has other members.  Only the rebuild makes chunk servers leave
    the lost cluster, and not while they still hear from it.
    """
    found, only_there = await lose_all(env, moved=True)
    late = env.cluster.chunks["chunk-1"]
    await env.sleep(LOST_FOR)
    report = await rebuilt(env, found, allow_missing=True)
    check(len(report.adopted) == 2, f"{report.adopted} left the lost cluster")
    await env.sleep(1.0)
    check(not any(node.up for node in env.cluster.chunks.values()), "a server that left goes on as if nothing were")
    start_again(env)
    await env.sleep(5.0)
    check(not ready_without(env, ""), f"{late.name} was let in without having left the lost cluster")
    await recovered_without(env, only_there)
    report = await rebuilt(env, found)
    check(report.adopted == [late.name], f"{report.adopted} left the lost cluster")
    await env.sleep(1.0)
    await recovered_with_all(env, only_there)
    await check_no_fork(env)


async def lose_all(env: Environment, moved: bool) -> tuple[list[Finding], list[str]]:
    """Store files of all kinds, leave one upload unfinished, stop one chunk server, and then lose the metadata.
    Returns an empty list for the findings, and the names of two files that only the stopped server has.
    """
    env.durability.stop()  # it watches one history of the metadata
    await store_all_kinds(env)
    late = env.cluster.chunks["chunk-1"]
    only_there = [await lonely(env, late.name, "lonely"), await lonely(env, late.name, "taken")]
    path = env.client.put_local(env.content(2_000_000))
    unfinished = env.client.files.upload(path, "unfinished", chunk_size=env.cluster.settings.chunk_size)
    ends = ending(env.client.run(unfinished))
    await env.sleep(0.02)
    env.client.host.kill()
    check(all(isinstance(end, Exception) for end in ends), "the upload was not cut")
    late.kill()
    lose_metadata(env, moved)
    await env.leader()
    await refused(rebuilt(env, []), Unavailable)
    return [], only_there


async def recovered_without(env: Environment, only_there: list[str]) -> None:
    """Check the state after a rebuild without the late server: the running servers are admitted, all their files are
    readable, and a name that seems free can be used anew.
    """
    await env.until(lambda: ready_without(env, "chunk-1"), 60.0, "the servers are let in")
    contents = [env.stored.pop(name) for name in only_there]
    client = env.cluster.client()
    await check_stored(env, client)
    await env.put("new", 100_000, client=client)
    await env.put(only_there[1], 10_000, client=client)
    await client.files.delete("one")
    del env.stored["one"]
    env.stored[only_there[0]] = contents[0]


async def recovered_with_all(env: Environment, only_there: list[str]) -> None:
    """Start the late chunk server, rebuild a second time, and check what that finds."""
    start_again(env)
    await env.cluster.wait_ready(60.0)
    found: list[Finding] = []
    report = await rebuilt(env, found)
    verdicts = {finding.name: finding.verdict for finding in found}
    check(verdicts["one"] is Verdict.REFUSED, f"a file that was deleted meanwhile is {verdicts['one']}")
    check(verdicts["many/chunks"] is Verdict.KNOWN, f"what was recovered before is {verdicts['many/chunks']}")
    check(verdicts["unfinished"] is Verdict.INCOMPLETE, f"an unfinished upload is {verdicts['unfinished']}")
    check(verdicts["new"] is Verdict.KNOWN, f"what was stored since is {verdicts['new']}")
    recovered = verdicts[only_there[0]] in (Verdict.RECOVERED, Verdict.KNOWN)
    check(recovered, f"what the late server has is {verdicts[only_there[0]]}")
    apart = [name for name in verdicts if name.startswith("lost+found/") and name.endswith(only_there[1])]
    check(len(apart) == 1, f"the file whose name was given anew is at {apart}")
    check(report.exit_code == 6, f"the exit code is {report.exit_code}")
    await check_stored(env, env.cluster.client())


async def check_stored(env: Environment, client: ClusterClient) -> None:
    """Check that every stored file is readable under its name, and that any unexpected file lies under lost+found."""
    for name, content in env.stored.items():
        found = await client.download(name)
        check(found == content, f"{name!r} came back as other bytes")
    others = set(await client.names()) - set(env.stored)
    back = [name for name in sorted(others) if not name.startswith(("lost+found/", "lonely-", "taken-"))]
    check(not back, f"there are also {back}")


async def lonely(env: Environment, node: str, prefix: str) -> str:
    """Store a file whose only copy is on ``node``, and return its name.  Tries that landed elsewhere are deleted, but
    may come back with a rebuild, since not all of their bytes are gone yet.
    """
    for turn in range(20):
        name = f"{prefix}-{turn}"
        await env.put(name, 1000, replication=1)
        info = await env.client.files.stat(name)
        chunks = [chunk async for chunk in env.client.files.chunks(info)]
        if [replica.node for replica in chunks[0].replicas] == [node]:
            return name
        await env.client.files.delete(name)
        del env.stored[name]
    raise AssertionError(f"no file came to {node}")


def ready_without(env: Environment, absent: str) -> bool:
    """Whether the leader counts all chunk servers except ``absent`` as alive."""
    leader = env.cluster.leader()
    names = [name for name in env.cluster.chunks if name != absent]
    return leader is not None and not env.cluster.not_alive(leader, names)


async def nothing_to_rebuild(env: Environment) -> None:
    """A rebuild of a cluster that has its metadata is refused with a message, and changes nothing.  A dry run is
    allowed.
    """
    await env.put("f", 100_000)
    found: list[Finding] = []
    report = await rebuilt(env, found, dry_run=True)
    check([finding.name for finding in found] == ["f"], f"{found} was found")
    check(report.exit_code == 0, f"the exit code of a look is {report.exit_code}")
    error = await refused(rebuilt(env, []), Forbidden)
    check("nothing is rebuilt into it" in error.message, f"it says {error.message!r}")


async def edit_twice(env: Environment, files: Client) -> None:
    """Store the file "edited", and change two ranges of it, one after the other."""

    async def source(start: int, end: int) -> bytes:
        return env.stored["edited"][start:end]

    await env.put("edited", 70_000)
    for start in (100, 50_000):
        info = await files.stat("edited")
        end = start + len(b"changed")
        env.stored["edited"] = env.stored["edited"][:start] + b"changed" + env.stored["edited"][end:]
        shared = [Shared(0, start, info, 0), Shared(end, info.size, info, end)]
        await files.store_edit(Edit("edited", info.file_id, info.size, shared, source, Properties()))


async def compose_all_kinds(env: Environment) -> None:
    """Store files that are appended to, edited, copied, renamed, made of parts, or of more rows than a recipe has."""
    files = await env.client.enter()
    stored = env.stored
    await env.put("log", 70_000)
    for number, name in enumerate(("log", "log", "log", "fork", "log")):
        if name not in stored:
            await files.copy("log", name)
            stored[name] = stored["log"]
        await files.upload(b"line %d" % number, name, append=True)
        stored[name] += b"line %d" % number
        await env.sleep(0.6)
    await env.put("source", 100_000)
    await files.copy("source", "copy")
    await files.compose([Source("source", 0, at, 1) for at in range(0, 300, 2)], "half")
    await files.compose(["half", "half"], "long")
    upload = await files.multipart.begin("parts", Properties(content_type="a/b"))
    parts = [await files.multipart.upload_part(upload, n, b"part %d" % n) for n in (2, 1)]
    await files.multipart.complete(upload, parts[::-1])
    await edit_twice(env, files)
    await env.sleep(2.0)
    await files.rename("fork", "renamed")
    half = stored["source"][:300:2]
    stored.update(copy=stored["source"], half=half, long=half * 2, parts=b"part 1part 2", renamed=stored.pop("fork"))


async def composed_files_come_back(env: Environment) -> None:
    """Composed files are rebuilt as they were, twice over.  A part of an open upload gets no name.  A file whose part
    is away is reported, and comes back with a second run, which does not bring back what was deleted.
    """
    env.durability.stop()
    await compose_all_kinds(env)
    files = env.client.files
    away = await lonely(env, "chunk-1", "lonely")
    await files.compose(["source", away], "late")
    await files.delete(away)
    late = env.stored["source"] + env.stored.pop(away)
    await env.sleep(10.0)
    await files.multipart.upload_part(await files.multipart.begin("source"), 1, b"never completed")
    before = await files.stat("parts")
    env.cluster.chunks["chunk-1"].kill()
    lose_metadata(env, moved=False)
    await env.leader()
    found: list[Finding] = []
    await rebuilt(env, found, allow_missing=True)
    others = [(each.verdict, each.name.split("/")[-1]) for each in found if each.verdict is not Verdict.RECOVERED]
    apart = {(Verdict.LOST_AND_FOUND, name) for name in ("source", "log")}  # the open part; the log before the fork
    check(set(others) == {*apart, (Verdict.INCOMPLETE, "late")}, f"it reports {others}")
    start_again(env)
    await env.cluster.wait_ready(60.0)
    client = env.cluster.client()
    await check_stored(env, client)
    check(await client.files.stat("parts") == before, "a file of parts is described otherwise")
    check((await client.files.multipart.part_range(before, 2)).offset == 6, "the bounds of the parts are lost")
    await client.files.delete("copy")
    del env.stored["copy"]
    await client.files.upload(b"after", "log", append=True)
    env.stored.update(late=late, log=env.stored["log"] + b"after")
    await rebuilt(env, [])
    await check_stored(env, client)
    await env.sleep(30.0)
    lose_metadata(env, moved=False)
    await env.leader()
    await rebuilt(env, [])
    client = env.cluster.client()
    await check_stored(env, client)
    check(len(lost := await client.names("lost+found/")) == len(apart), f"lost+found has {lost}")


async def made_up_recipe(env: Environment) -> None:
    """Forged recipes of composed files are refused: the metadata refuses a hash that is not that of its own recipe, and
    a rebuild refuses other bytes under the true hash.
    """
    await env.put("a", 10)
    await env.client.files.copy("a", "b")
    env.client.host.kill()  # before it has stored the recipe
    requests = (await env.cluster.client().enter())._requests
    recipe = await requests.context.ask(GetRecipe("b"), Recipe)
    true = recipe_codec.encode(recipe)
    false = recipe_codec.encode(evolve(recipe, parts=7))

    async def store(announced: bytes) -> None:
        key = PartKey(recipe.file.file_id, 0, 0, hashlib.sha256(announced).digest())
        await upload_any(requests, false, UploadOptions("b", None, 3, 1, False, part=key), None)

    await refused(store(false), PreconditionFailed)
    await store(true)
    found: list[Finding] = []
    await rebuilt(env, found, dry_run=True)
    check([each.verdict for each in found] == [Verdict.RECOVERED, Verdict.INCOMPLETE], f"{found} was found")


async def properties_come_back(env: Environment) -> None:
    """After a rebuild, small and large files have their time, mode and content type, and a link has its target.  A
    file's own keys do not come back.
    """
    kept = Properties(10**18, 0o750, "text/é")
    link = Properties().changed({LINK: "a1.0.0.0."})
    files = env.client.files
    size = env.cluster.settings.chunk_size
    await env.sleep(5.0)
    check((await files.upload(b"small", "small", properties=kept)).file_id % 2, "its put under a reserved id failed")
    for name, length, properties in (("large", 20 * size, kept), ("link", 9, link)):
        await files.upload(env.content(length), name, chunk_size=size, properties=properties.changed({"own": "key"}))
    await files.upload(env.content(2 * size), "late", properties=LateProperties(kept, lambda known: known))
    await files.upload(b"1", "n" * MAX_NAME, properties=kept)
    env.durability.stop()  # it watches one history of the metadata
    lose_metadata(env, moved=False)
    await env.cluster.sleep(LOST_FOR)
    await rebuilt(env, [])
    found = [info.properties async for info in env.cluster.client().files.list()]
    check(found == [kept, kept, link, None, kept], f"the files have {found}")


SCENARIOS = (
    Scenario("S16", "properties come back", properties_come_back, heals=False),
    Scenario("S16", "a made-up recipe", made_up_recipe, heals=False),
    Scenario("S16", "composed files come back", composed_files_come_back, heals=False),
    Scenario("S16", "metadata is lost", metadata_is_lost, heals=False),
    Scenario("S28", "metadata is lost and moves", metadata_is_lost_and_moves, heals=False),
    Scenario("S85", "metadata is put back", metadata_is_put_back, heals=False),
    Scenario("S28", "nothing to rebuild", nothing_to_rebuild),
)
