"""Advises what to use instead of a folder on an unsafe file system, and finds which disks share a physical drive.
Pure.
"""

import os
import shlex
from collections.abc import Mapping

from dfs.disk.file_systems import UNRAID_SHARE
from dfs.serve.mounts import FileSystem

MAX_NAMED = 4  # branches in one message
OWN_DISK = "use a folder on a local disk with ext4 or XFS instead"


def message(path: str, found: FileSystem, is_in_use: bool) -> str:
    """Why the folder is unsafe and what to name instead, as the end of a message that begins with its real path."""
    assert found.risk is not None
    return f"is on {found.risk.description}: {_alternative(path, found, is_in_use)}"


def _alternative(path: str, found: FileSystem, is_in_use: bool) -> str:
    if found.kind == UNRAID_SHARE:
        return "use a new folder on each disk instead, such as /mnt/disk1/dfs-1 and /mnt/disk2/dfs-2"
    if not found.is_pool:
        return OWN_DISK
    if not found.branches:
        return "use a new folder on each of the pool's disks instead"

    # On a branch, the path that the disk has in the pool is a part of that disk.
    name = f"{os.path.basename(path)}-direct" if is_in_use else "dfs"
    folders = [os.path.join(branch, name) for branch in list(found.branches)[:MAX_NAMED]]
    more = " and so on" if len(found.branches) > MAX_NAMED else ""
    return f"use a new folder on each of the pool's disks instead: {shlex.join(folders)}{more}"


def is_part_of(path: str, pooled_path: str, pool: FileSystem) -> bool:
    """Whether ``path`` is where a pool such as mergerfs keeps the files that it shows at ``pooled_path``.  Both are
    real paths.
    """
    inner = os.path.relpath(pooled_path, pool.mount)
    return any(os.path.normpath(os.path.join(branch, inner)) == path for branch in pool.branches)


def drive_names(file_systems: Mapping[str, FileSystem]) -> dict[str, str]:
    """Name the physical drive of each of a machine's disks.  Disks that one failing drive could take together get the
    same name.

    A pool whose branches are not known, as in a container, may lie on the drive of any other disk.
    """
    drives = {disk: set(found.drives or (found.device,)) for disk, found in file_systems.items()}
    everything = set[str]().union(*drives.values())
    groups: list[set[str]] = []
    for disk, found in file_systems.items():
        own = everything if found.is_pool and not found.branches else drives[disk]
        apart = [group for group in groups if group.isdisjoint(own)]
        joined = own.union(*(group for group in groups if not group.isdisjoint(own)))
        groups = [*apart, joined]
    return {disk: next(min(group) for group in groups if drives[disk] <= group) for disk in file_systems}
