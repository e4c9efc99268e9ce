"""Edits make trees of extents and holes, which every reader, repair and recovery must understand (S16, S43, S59)."""

from attrs import evolve

from dfs.client import Client, Source
from dfs.client.rebuild.recovery import Finding, Verdict
from dfs.metaserver.tables import queries, schema
from dfs.simulation.checks.sharing import sharing_problem
from dfs.simulation.checks.stored_bytes import stored_bytes_problem
from dfs.simulation.cluster.cluster import ClusterSettings
from dfs.simulation.cluster.inspection import store_of
from dfs.simulation.scenarios.rebuilding import LOST_FOR, lose_metadata, rebuilt, start_again
from dfs.simulation.scenarios.restoring import as_user, held, restored
from dfs.simulation.scenarios.scenario import Environment, Scenario, check
from dfs.simulation.workload.edited_file import EditedFile

SIZE = 3 << 20
CHUNK = 1 << 20
RECIPES = 3.0  # seconds after which the recipes of an edit are stored


async def _edit(env: Environment, file: EditedFile, stores: int, writes: int = 3) -> None:
    for _ in range(stores):
        for _ in range(writes):
            file.write(int(env.dice.between(0, len(file.content) - 1)), env.content(env.dice.pick([1, 4096])))
        await file.store()
    env.stored[file.info.name] = bytes(file.content)


async def _tree(env: Environment, files: Client, name: str) -> EditedFile:
    """Store a file that has had small edits, a large one, a punched hole and a hole at its end."""
    file = await EditedFile.upload(files, name, env.content(SIZE), CHUNK)
    await _edit(env, file, 4)
    file.punch(100_000, 50_000)
    file.truncate(SIZE + 500_000)
    await _edit(env, file, 1, 40)
    store = store_of((await env.leader()).program)
    root = queries.extent_list(store, queries.readable_file(store, file.info.file_id).extents)
    check(root.has_branches and file.info.holes, f"{name!r} is no tree with holes: {root}")
    return file


async def _check_files(env: Environment, files: Client) -> None:
    for name, content in env.stored.items():
        check(await (await files.open(name)).read() == content, f"{name!r} has other bytes")


async def _check_all_is_freed(env: Environment, files: Client) -> None:
    store = store_of((await env.leader()).program)
    check(not (problem := sharing_problem(store) or stored_bytes_problem(store)), problem)
    for info in [each async for each in files.list()]:
        await files.delete(info.name)
    env.stored.clear()
    await files.history.empty_trash()
    await env.until(lambda: not schema.EXTENT_LISTS.page(store, 1), 60.0, "all lists have ended")
    check(not (problem := sharing_problem(store) or stored_bytes_problem(store)), problem)


async def trees_are_rebuilt(env: Environment) -> None:
    """Edited files come back as they were, also a copy, a renamed one, an appended one and one that is only a hole.
    They can be edited further, and come back a second time.
    """
    env.durability.stop()
    files = await env.client.enter()
    image = await _tree(env, files, "image")
    await files.copy("image", "copy")
    await files.compose([Source("image", 0, 90_000, 70_000)], "excerpt")
    env.stored.update(copy=env.stored["image"], excerpt=env.stored["image"][90_000:160_000])
    await files.upload(b"line", "copy", append=True)
    await _edit(env, image, 2)
    await env.sleep(RECIPES)
    await files.rename("copy", "renamed")
    env.stored["renamed"] = env.stored.pop("copy") + b"line"
    empty = await EditedFile.upload(files, "empty", b"x")
    empty.truncate(0)
    empty.truncate(70_000)
    await _edit(env, empty, 1, 0)

    for _ in range(2):
        await env.sleep(20.0)
        lose_metadata(env, moved=False)
        await env.sleep(LOST_FOR)
        found: list[Finding] = []
        await rebuilt(env, found)
        check({each.verdict for each in found} == {Verdict.RECOVERED}, f"it reports {found}")
        await env.sleep(5.0)
        image.files = files = await env.cluster.client().enter()
        await _check_files(env, files)
        info = await files.stat("image")
        check((info.digest, info.holes) == (image.info.digest, image.info.holes), f"it came back as {info}")
        await rebuilt(env, [])
        await _edit(env, image, 2)
    await env.sleep(RECIPES)
    await _check_all_is_freed(env, files)


async def patch_without_a_recipe(env: Environment) -> None:
    """A writer dies before it has stored the recipe of its edit.  A rebuild gives the name to the version before, and
    never to the few bytes of the edit.
    """
    env.durability.stop()
    image = await _tree(env, await env.client.enter(), "image")
    await env.sleep(RECIPES)
    image.write(5, b"lost")
    image.files._recipes._is_idle = False  # so that it begins no round
    await image.store()
    env.client.host.kill()
    lose_metadata(env, moved=False)
    await env.sleep(LOST_FOR)
    await rebuilt(env, [])
    await env.sleep(5.0)
    await _check_files(env, await env.cluster.client().enter())


async def part_of_a_tree_is_away(env: Environment) -> None:
    """A tree that lacks one piece is reported and gets no name, until a second rebuild finds the piece."""
    env.durability.stop()
    files = await env.client.enter()
    await _tree(env, files, "image")
    before = held(env)
    piece = await files.upload(b"only once", "image", append=True, replication=1)
    env.stored["image"] += b"only once"
    (holder,) = {name for name, file_id, _ in held(env) - before if file_id == piece.file_id}
    await env.sleep(20.0)
    env.cluster.chunks[holder].kill()
    lose_metadata(env, moved=False)
    await env.sleep(LOST_FOR)
    found: list[Finding] = []
    await rebuilt(env, found, allow_missing=True)
    check([each.verdict for each in found if each.name == "image"] == [Verdict.INCOMPLETE], f"it reports {found}")
    start_again(env)
    await env.cluster.wait_ready(60.0)
    await rebuilt(env, [])
    await env.sleep(5.0)
    await _check_files(env, await env.cluster.client().enter())


async def trees_are_recovered(env: Environment) -> None:
    """A recovery adds the edits since the backup of the metadata, whose trees build on the lists of that backup."""
    files = await env.client.enter()
    image = await _tree(env, files, "image")
    for name in ("meta-8", "meta-9"):
        await env.sleep(RECIPES)
        await _edit(env, image, 2)  # the backup lacks the recipes of the second
        await image.files.backups.make()
        await _edit(env, image, 3, 1)
        await env.sleep(RECIPES)
        await restored(env, name)
        await env.sleep(5.0)
        image.files = await env.client.enter()
        await _check_files(env, image.files)
        image.info = await image.files.stat("image")
    await _check_all_is_freed(env, env.client.files)


async def trees_are_healed(env: Environment) -> None:
    """A user who is no admin edits a coded file.  It is read while a server is dead, and after repair without another.
    A check of its name finds all that it needs.
    """
    owner = await env.client.enter()
    await owner.folders.set_redundancy("shared", "2+1")
    user = await as_user(env, await owner.users.add("writer", ["shared/:read,write,list,delete"]))
    image = await _tree(env, user, "shared/image")
    await env.sleep(20.0)
    surveyed = {part.info.file_id async for part in owner.survey("shared/image")}
    check(
        surveyed == {file_id for _, file_id, _ in held(env)}, "a survey of its name does not list all of its contents"
    )

    for name in list(env.cluster.chunks)[:2]:
        env.cluster.chunks[name].kill()
        await _check_files(env, user)
        await env.sleep(90.0)
        await _edit(env, image, 1)
    await _check_files(env, user)
    await _check_files(env, owner)


_ONE = ClusterSettings(meta_nodes=1, tick=0.2, scrub_period=0)

SCENARIOS = (
    Scenario("S16", "edited files come back", trees_are_rebuilt, _ONE, heals=False),
    Scenario("S16", "an edit without its recipe", patch_without_a_recipe, _ONE, heals=False),
    Scenario("S16", "a part of an edited file is away", part_of_a_tree_is_away, _ONE, heals=False),
    Scenario("S16", "edits since the backup are recovered", trees_are_recovered, _ONE, heals=False),
    Scenario("S43", "a user's edited file is healed", trees_are_healed, evolve(_ONE, chunk_servers=5)),
)
