"""The target loses or changes a file.  The weekly test must find that unasked, and a repair must end the alarm."""

from attrs import evolve

from dfs.client.backup.check import check
from dfs.client.backup.target import sample
from dfs.client.s3_formats.s3_metadata import properties_of
from dfs.client.sync.options import SCHEME
from dfs.metaserver.tables import mirrors
from dfs.protocol.messages import ProblemKind
from dfs.simulation.mirror.events import MIRROR_TIMEOUT
from dfs.simulation.mirror.losses import setup_of
from dfs.simulation.mirror.sites import COPY, NAME, TRANSFER, Sites
from dfs.simulation.world.dice import Dice

FRAGILE = "fragile"
"""The path of the file whose copy is damaged.  The target's snapshots may keep that damage."""


def is_tested_soon(files: int) -> bool:
    """Whether the seed has drawn a short week, and a sample has room for so many files and one more."""
    return mirrors.TEST_PERIOD_MS < MIRROR_TIMEOUT * 1000 and files < sample.MAX_FILES


async def damage_a_copy(sites: Sites, name: str, content: bytes, dice: Dice) -> None:
    """Damage this file of the target, while the mirror is current."""
    kind = dice.pick(["deleted", "overwritten"])
    sites.contexts[1].note("damage of a copy", kind)
    if kind == "deleted":
        await sites.copies.delete(name)
    else:
        properties = properties_of(await sites.copies.stat(name))
        other = bytes(byte ^ 1 for byte in content)
        await sites.copies.upload(other, name, replace=True, replication=1, properties=lambda: properties)

    async def is_told() -> bool:
        problems = (await sites.files.monitor.health(counts=False)).problems
        return any(each.kind is ProblemKind.MIRROR and "or damaged" in each.summary for each in problems)

    await sites.until(is_told, MIRROR_TIMEOUT, f"the weekly test finds a copy that is {kind}")
    result = await check(evolve(setup_of(sites), transfer=evolve(TRANSFER, checksum=True)), NAME, SCHEME + COPY, True)
    sites.operations["repair of a copy"] += 1
    sites.check(result.repaired == 1, f"one copy was damaged, but the repair gives {result}")
    sites.check(await sites.copies.read(name) == content, f"{name} has other bytes after its repair")
    await sites.check_no_alarm()
