"""The source loses the bytes of a file.  Its copy must stay whatever the owner does next, and must mend it."""

from contextlib import nullcontext

from dfs.client.api import Client
from dfs.client.backup.options import Setup
from dfs.client.backup.restore.folder import restore
from dfs.client.backup.restore.lost_files import restore_lost
from dfs.client.download.chunk_map import ChunkMap
from dfs.client.errors import ChunkUnreadable
from dfs.client.sync.options import SCHEME
from dfs.simulation.cluster.cluster import SimulatedCluster
from dfs.simulation.cluster.replica_view import ReplicaView
from dfs.simulation.mirror.events import MIRROR_TIMEOUT, Owner
from dfs.simulation.mirror.sites import COPY, FOLDER, TRANSFER, Sites
from dfs.simulation.world.dice import Dice

PATH = "precious"
LENGTHS = (10, 300, 70_000)


async def lose(cluster: SimulatedCluster, client: Client, name: str) -> None:
    """Damage every replica of a file's last chunk, and wait until the cluster has found that out."""
    info = await client.stat(name)
    chunk = (await ChunkMap(client._context, info).locate(info.size - 1, info.size))[1].chunk
    view = ReplicaView(cluster)
    for node_name, node in cluster.chunks.items():
        for replica in view.stored(node_name):
            if replica.name.startswith(chunk.chunk_id.hex()):
                replica.rot(node.host.disk, 0)

    for _ in range(60):
        await client.check(name, lambda finding: None, deep=True, repair=True)
        if not (await ChunkMap(client._context, info).locate(info.size - 1, info.size))[1].chunk.holders:
            return
        await cluster.sleep(1.0)
    raise AssertionError(f"the cluster does not notice that {name} is damaged")


def setup_of(sites: Sites) -> Setup:
    return Setup(
        sites.laptop.runtime, lambda: nullcontext(sites.files), lambda: nullcontext(sites.copies), transfer=TRANSFER
    )


async def check_restore_of_lost(sites: Sites, name: str, content: bytes) -> None:
    """Restore the lost files, of which there is just this one, and check that it can be read again."""
    result = await restore_lost(setup_of(sites), SCHEME + COPY)
    sites.operations["restore of a lost file"] += 1
    sites.check((result.restored, result.failed) == (1, 0), f"one file was lost, but its restore gives {result}")
    try:
        sites.check(await sites.files.read(name) == content, f"{name} has come back with other bytes")
    except ChunkUnreadable:
        sites.check(False, f"{name} cannot be read after its restore")


async def lose_a_file(owner: Owner, dice: Dice) -> None:
    """Lose a mirrored file.  The owner restores it: at once, or after deleting or overwriting it."""
    sites = owner.sites
    folder = owner.folder
    content = dice.content(dice.pick(LENGTHS))
    await folder.write({PATH: content, f"{PATH}-too": b"so that the folder is never emptied"})
    await owner.catch_up()
    sites.contexts[0].note("loss of a file", "")
    await lose(sites.source, sites.files, FOLDER + PATH)

    async def is_held() -> bool:
        return (await sites.files.mirrors.list())[0].held_deletes > 0

    async def is_current() -> bool:
        return (await sites.files.mirrors.list())[0].state == "current"

    if dice.chance(0.4):
        await check_restore_of_lost(sites, FOLDER + PATH, content)
    else:
        await (folder.delete([PATH]) if dice.chance(0.5) else folder.write({PATH: dice.content(len(content))}))
        await sites.until(is_held, MIRROR_TIMEOUT, "the mirror holds back the change of a lost file")
        await owner.add(dice, 1)
        await sites.sleep(dice.pick([0.0, 40.0]))
        sites.operations["held"] += 1
        sites.check(await sites.copies.read(COPY + PATH) == content, "the copy of a lost file was replaced")
        await folder.bring_back(PATH, content, restore(setup_of(sites), SCHEME + COPY + PATH, SCHEME + FOLDER, True))
        sites.check(await sites.files.read(FOLDER + PATH) == content, "the lost file has come back with other bytes")
    await sites.until(is_current, MIRROR_TIMEOUT, "the mirror goes on by itself once a lost file is back")
