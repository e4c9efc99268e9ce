"""Scenarios of forks: the metadata is rolled back, and nothing that the lost branch needs is erased (S85).

These clusters run without `dfs serve`.  Its own forks are in dfs.simulation.serve.
"""

from collections.abc import AsyncIterator
from functools import partial

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.client.errors import ClusterFull
from dfs.protocol.lineage import Lineage
from dfs.protocol.messages import Fork, NodeChange
from dfs.protocol.redundancy import is_shard
from dfs.protocol.values import NodeState
from dfs.simulation.cluster.cluster import DATA, ClusterSettings
from dfs.simulation.cluster.disk_view import remove_file
from dfs.simulation.cluster.inspection import chunk_server_states, committed_chunks, head_of, store_of
from dfs.simulation.scenarios import small_files
from dfs.simulation.scenarios.coding import schemes
from dfs.simulation.scenarios.rebuilding import check_no_fork, rebuilt
from dfs.simulation.scenarios.scenario import Environment, Scenario, check, refused
from dfs.simulation.world.disk import SimulatedDisk

type Image = dict[str, SimulatedDisk]


async def store_across_a_snapshot(env: Environment, scheme: str) -> Image:
    """Store a large file that is half uploaded in a snapshot of the metadata, and a small one whose id is reserved in
    it.  Returns that snapshot."""
    env.durability.stop()  # it watches one history of the metadata
    await env.sleep(3.0)  # the leader gives reserved ids and stripes once it has the inventories
    await (await env.client.enter()).folders.set_redundancy("d", scheme)
    await small_files.put(env, "before", 100)
    chunk_size = env.cluster.settings.chunk_size
    content = env.content(4 * chunk_size + 100)
    is_taken: Deferred[None] = Deferred()

    async def halves() -> AsyncIterator[bytes]:
        yield content[: 2 * chunk_size + 1]
        await is_taken
        yield content[2 * chunk_size + 1 :]

    uploading = env.client.run(env.client.files.upload(halves(), "d/large", chunk_size=chunk_size))
    await env.sleep(2.0)
    image = env.cluster.take_image(env.cluster.meta)
    is_taken.callback(None)
    await uploading
    env.stored["d/large"] = content
    await small_files.put(env, "small", 100)
    await env.sleep(2.0)
    check(any(is_shard(index) for _, _, index in pieces(env)) == ("+" in scheme), f"the file is not stored as {scheme}")
    return image


async def put_back_unnoticed(env: Environment, image: Image) -> None:
    """Roll the metadata back without the chunk servers noticing: a power cut has taken the positions in their folders.
    Returns when the older state has given up both uploads, and has had their pieces removed.
    """
    for node in env.cluster.chunks.values():
        node.crash()
        remove_file(node.host.disk, f"{DATA}/position")
    env.cluster.put_back(image)
    env.cluster.start()
    await env.cluster.wait_ready()
    await env.until(lambda: len(files_in_quarantine(env)) == 2, 300.0, "both files are in the quarantine")
    await env.sleep(5.0)
    await check_no_fork(env)


def files_in_quarantine(env: Environment) -> set[int]:
    stores = [server.store for _, server in env.cluster.chunk_servers() if server.store]
    return {entry.ref.file_id for store in stores for entry in store.quarantine.all() if entry.ref}


def pieces(env: Environment) -> set[tuple[str, int, int]]:
    """Return the server, file id and index of each piece that the running chunk servers serve."""
    stores = {name: server.store for name, server in env.cluster.chunk_servers() if server.store}
    held = ((name, store.index.page(b"", 1000)[0]) for name, store in stores.items())
    return {(name, each.file_id, each.index) for name, page in held for each in page}


async def served_branch_is_kept(scheme: str, env: Environment) -> None:
    """The served, older branch of a fork is kept, in which both files are unfinished uploads.  The end of the fork adds
    them all the same.
    """
    env.cluster.put_back(await store_across_a_snapshot(env, scheme))
    await env.cluster.wait_ready()
    await env.sleep(2 * env.cluster.settings.upload_ttl)
    await end_fork(env)


async def end_fork(env: Environment) -> None:
    await rebuilt(env, [])
    await env.sleep(5.0)
    await check_no_fork(env)
    await env.check_readable()


async def witness_comes_late(keeps_garbage: bool, env: Environment) -> None:
    """The evidence of a fork shows only after the uploads have expired.  The end of the fork finds their pieces, which
    were in the quarantine.

    :param keeps_garbage: a disk is away, so the records of the expired uploads are still there.
    """
    image = await store_across_a_snapshot(env, "3")
    lost = (await env.client.files.monitor.lineage()).lineage
    if keeps_garbage:
        env.world.clock.callLater(10.0, env.cluster.chunks["chunk-1"].kill)
    await put_back_unnoticed(env, image)
    await show_witness(env, lost)
    await end_fork(env)


async def show_witness(env: Environment, lost: Lineage) -> None:
    await (await env.cluster.client().enter()).monitor.report_witness(Fork(lost, "a machine"))
    env.cluster.start()
    await env.until(lambda: not files_in_quarantine(env), 10.0, "the pieces are served again")
    await env.cluster.wait_ready()


async def lost_branch_returns(env: Environment) -> None:
    """The newer metadata is put in place again after the uploads have expired in the older one."""
    image = await store_across_a_snapshot(env, "3")
    newer = env.cluster.take_image(env.cluster.meta)
    await put_back_unnoticed(env, image)
    env.cluster.put_back(newer)
    await env.cluster.wait_ready()
    await env.sleep(10.0)
    await env.check_readable()


async def multipart_expires(keeps_served: bool, env: Environment) -> None:
    """A multipart upload is open in a snapshot, is completed after it, and expires in the state that was put back.
    Either branch has the file in the end."""
    env.durability.stop()  # it watches one history of the metadata
    multipart = (await env.client.enter()).multipart
    upload = await multipart.begin("parts")
    contents = [env.content(100_000) for _ in range(2)]
    parts = [await multipart.upload_part(upload, number, each) for number, each in enumerate(contents, 1)]
    image = env.cluster.take_image(env.cluster.meta)
    await multipart.complete(upload, parts)
    env.stored["parts"] = b"".join(contents)
    await env.sleep(2.0)
    lost = (await env.client.files.monitor.lineage()).lineage
    newer = env.cluster.take_image(env.cluster.meta)
    await put_back_unnoticed(env, image)

    if keeps_served:
        await show_witness(env, lost)
        await end_fork(env)
    else:
        env.cluster.put_back(newer)
        await env.cluster.wait_ready()
        await env.sleep(10.0)
        await env.check_readable()


async def open_fork(env: Environment) -> None:
    files = await env.client.enter()
    served = (await files.monitor.lineage()).lineage
    runs = *served.runs, evolve(served.runs[-1], id=1, index=served.index + 1, changes=served.changes)
    await files.monitor.report_witness(Fork(evolve(served, runs=runs, changes=served.changes + 1), "a machine"))


async def nothing_is_erased(env: Environment) -> None:
    """While a fork is open the trash does not end, no chunk is converted and no disk is forgotten.  Files are stored,
    read and healed.  All the rest follows once the fork has ended."""
    for name in ("deleted", "d/converted", "other"):
        await env.put(name)
    await open_fork(env)
    await env.sleep(2.0)  # the trash would spare what was deleted in the second in which the two sides parted
    files = env.client.files
    await files.delete("deleted")
    del env.stored["deleted"]
    await files.folders.set_redundancy("d", "2+1")
    dead = min(name for name, _, _ in pieces(env))
    env.cluster.chunks.pop(dead).kill()
    before = pieces(env)
    leader = (await env.leader()).program
    await env.until(lambda: chunk_server_states(leader)[dead] is NodeState.DEAD, 10.0, "the disk is dead")
    await env.sleep(1.0)
    await files.operator.change(dead, NodeChange.REMOVE)
    await env.put("new")
    await env.sleep(30.0)

    def trash() -> int:
        head = head_of(leader)
        assert head is not None
        return head.waiting

    check(pieces(env) > before, "a piece was removed")
    check(trash() == 1 and not schemes(env), "the trash has ended, or a chunk was converted")
    check(dead in chunk_server_states(leader), "the disk was forgotten")
    check(len(pieces(env)) == 3 * len(list(committed_chunks(store_of(leader)))), "healing has stopped")

    await end_fork(env)
    await env.until(lambda: not trash() and schemes(env), 120.0, "the trash ends and the chunks are converted")
    await env.until(lambda: dead not in chunk_server_states(leader), 60.0, "the disk is forgotten")


async def disks_fill_up(env: Environment) -> None:
    """No space comes back during a fork, so a writer is refused at once and is not told to wait for it."""
    await env.put("deleted")
    await open_fork(env)
    await env.client.files.delete("deleted")
    del env.stored["deleted"]
    for node in env.cluster.chunks.values():
        node.host.disk.fill(0)
    await env.sleep(3.0)
    await refused(env.put("more"), ClusterFull)
    for node in env.cluster.chunks.values():
        node.host.disk.volume.foreign = 0
    await end_fork(env)


PLAIN = ClusterSettings(meta_nodes=1, chunk_size=128 << 10, tick=0.2, quarantine=3600.0)
FOUR = evolve(PLAIN, chunk_servers=4, keep_deleted=5.0)
SCENARIOS = (
    Scenario("S85", "an upload in a snapshot", partial(served_branch_is_kept, "3"), PLAIN),
    Scenario("S85", "a coded upload in a snapshot", partial(served_branch_is_kept, "2+1"), PLAIN),
    Scenario("S85", "the witness comes late", partial(witness_comes_late, False), PLAIN),
    Scenario("S85", "it does so while a disk is away", partial(witness_comes_late, True), PLAIN),
    Scenario("S85", "the lost branch returns", lost_branch_returns, PLAIN),
    Scenario("S85", "parts expire in the branch that is kept", partial(multipart_expires, True), PLAIN),
    Scenario("S85", "parts expire in the other branch", partial(multipart_expires, False), PLAIN),
    Scenario("S85", "a fork holds all jobs", nothing_is_erased, FOUR),
    Scenario("S85", "the disks fill up in a fork", disks_fill_up, PLAIN),
)
