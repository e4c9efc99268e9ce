"""An operator who changes the cluster's redundancy again and again while files are stored and things fail."""

from collections.abc import Callable

from dfs.client.errors import DFSError
from dfs.simulation.cluster.cluster import ClusterClient, HostDown
from dfs.simulation.world.dice import Dice

SCHEMES = ("2+2", "3+2", "4+2", "3")
"""Each survives two lost disks, as the faults assume of copies."""

LAST = "2+2"
"""It fits the fewest servers that the faults leave."""

FOLDERS = ("shared/",)
"""Top folders with a scheme of their own, to and from which clients rename files."""


async def change_schemes(client: ClusterClient, dice: Dice, is_active: Callable[[], bool]) -> None:
    """Set random redundancy schemes until the faults end.  Many are refused, because the cluster is too small."""
    while is_active():
        await _set(client, dice.pick(SCHEMES), dice.pick(["", "", "", *FOLDERS]))
        await client.cluster.sleep(dice.pick([0.3, 2.0, 5.0]))
        if client.cluster.settings.older_shards and dice.chance(0.2):
            client.cluster.older_shards = False


async def settle_scheme(client: ClusterClient) -> None:
    """Set a redundancy scheme that the cluster can reach, so that its conversions end."""
    for folder in ("", *FOLDERS):
        while not await _set(client, LAST, folder):
            await client.cluster.sleep(1.0)


async def _set(client: ClusterClient, scheme: str, folder: str) -> bool:
    try:
        await client.run((await client.enter()).folders.set_redundancy(folder, scheme))
    except DFSError, HostDown:
        return False
    return True
