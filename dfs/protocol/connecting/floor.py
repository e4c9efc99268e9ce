"""Refuses an upgrade that cannot be done one machine at a time, before a folder is converted.

Servers below OLDEST_LEVEL and this release refuse each other.  A machine that is upgraded beside them would be shut out
of its cluster, and could not go back.  So its first start asks the other metadata servers for their level.

Later starts do not ask, or one forgotten machine could keep an upgraded cluster from starting again.  The file
``floor`` tells them apart from the first.  See doc/adr/floor.md.

Everything here blocks, because twistd opens the folder before it has a reactor.
"""

from collections.abc import Collection
from contextlib import closing, suppress

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.protocol.connecting.greeting import greet
from dfs.protocol.levels import OLDEST_LEVEL, RELEASE_OF_LEVEL
from dfs.runtime.errors import CommandFailed

FILE = "floor"
CONTENT = b"%d\n" % OLDEST_LEVEL


def check_upgrade(disk: IDisk, folders: Collection[str], cluster: bytes, members: Collection[str]) -> None:
    """Check the members unless one of the folders has passed before, and mark the folders.  Raises CommandFailed.

    :param folders: those that already hold data of the cluster.
    :param members: the addresses of the other metadata servers.
    """
    unmarked = [folder for folder in folders if not _is_marked(disk, folder)]
    if not (unmarked and members):
        return
    if len(unmarked) == len(folders):
        check_members(cluster, members)
    for folder in unmarked:
        with suppress(DiskError), closing(disk.open(f"{folder}/{FILE}", create=True)) as file:
            file.pwrite([CONTENT], 0)  # if this fails or is lost, the next start only asks again


def check_members(cluster: bytes, members: Collection[str]) -> None:
    """Raises CommandFailed if a metadata server of this cluster runs at one of these addresses, and is too old."""
    for address in members:
        if message := greet(cluster, address):
            raise CommandFailed(
                f"nothing was changed, because this version cannot run beside {address}: {message}",
                "stop the servers on all machines, and then start them with this version; or first install "
                f"{RELEASE_OF_LEVEL[OLDEST_LEVEL]} on one machine at a time",
                2,
            )


def _is_marked(disk: IDisk, folder: str) -> bool:
    with suppress(DiskError), closing(disk.open(f"{folder}/{FILE}", writable=False)) as file:
        return file.pread(len(CONTENT), 0) == CONTENT
    return False
