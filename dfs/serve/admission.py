"""Decides whether an empty folder may become a new disk.  Pure.

An empty mount point looks like a new disk, but what is stored there fills the system disk and vanishes under the next
mount. So an empty folder is refused whenever something says that a file system belongs there.  So is one on a
file system that does not keep what was synced.
"""

import os
from collections.abc import Collection, Mapping, Sequence

from attrs import field, frozen

from dfs.disk.file_systems import is_within
from dfs.serve import unsafe_folders
from dfs.serve.folder_trouble import Cause, Trouble
from dfs.serve.mounts import FileSystem
from dfs.serve.record import KnownDisk
from dfs.serve.volumes import goes_with_container

MOUNT_FOLDERS = ("/mnt", "/media")


@frozen
class Surroundings:
    """The facts about this machine's other disks and mounts that decide whether an empty folder is a new disk.

    :ivar used: the file systems of the disks in use, by real path.
    :ivar absent: the disks of this machine that were not found.
    :ivar mount_points: those that /etc/fstab or an earlier start name.
    :ivar named_mounts: the named folders that are mount points now.
    :ivar roots: that earlier starts have served, by mount point.
    :ivar volumes: those of a container that outlive it and may be meant for files.
    """

    used: Mapping[str, FileSystem]
    absent: Collection[KnownDisk] = ()
    mount_points: Collection[str] = ()
    named_mounts: Collection[str] = ()
    roots: Mapping[str, str] = field(factory=dict)
    volumes: Sequence[str] = ()


def objection(
    path: str, exists: bool, found: FileSystem, around: Surroundings, any_folder: bool = False
) -> Trouble | None:
    """Return why an empty or missing folder is not taken as a new disk, or None if it is.

    :param path: a real path.
    :param any_folder: the user said that each folder is a disk, whatever it lies on.
    """
    former_mounts = {disk.mount for disk in around.absent if disk.path == path}
    if not exists and former_mounts:
        is_mounted_above = found.mount in former_mounts - {"/"}
        return Trouble(Cause.NO_FOLDER if is_mounted_above and not any_folder else Cause.MISSING)

    for other, used in around.used.items():
        if unsafe_folders.is_part_of(path, other, used):  # each server would delete the other's chunks
            return Trouble(Cause.IN_POOLED_DISK, other)
    if any_folder:
        return None

    if around.volumes and goes_with_container(found):
        return Trouble(Cause.TRANSIENT, around.volumes[0])
    if _is_unmounted(path, found, around):
        return Trouble(Cause.UNMOUNTED)
    if _is_unmounted_on_host(found, around):
        return Trouble(Cause.UNMOUNTED_ON_HOST)
    if found.is_unsafe:
        return Trouble(Cause.UNSAFE, unsafe_folders.message(path, found, is_in_use=False))
    for other, used in around.used.items():
        if used.device == found.device:
            return Trouble(Cause.SAME_DEVICE, other)
    return None


def _is_unmounted(path: str, found: FileSystem, around: Surroundings) -> bool:
    """Whether the folder looks like a mount point whose disk is not mounted."""
    if found.mount == path:
        return False

    # A file system is known to belong at this path or above it, and the folder is not on it.
    parent = os.path.dirname(path)
    expected = {*around.mount_points, *(disk.mount for disk in around.absent)}
    if any(is_within(path, mount) and not is_within(found.mount, mount) for mount in expected):
        return True

    # A folder beside this one is a mount point, so this one probably should be too.
    if any(os.path.dirname(mount) == parent for mount in around.named_mounts):
        return True

    if found.mount == parent != "/":
        return False

    # A mounted disk is missed, and may be meant to come here.  One that a new disk has replaced is not missed.
    missed = (disk for disk in around.absent if not disk.is_replaced)
    return any(disk.mount in (disk.path, os.path.dirname(disk.path)) for disk in missed) or parent in MOUNT_FOLDERS


def _is_unmounted_on_host(found: FileSystem, around: Surroundings) -> bool:
    """Whether a container's volume is an empty mount point of the host.  In a container every volume is a mount point,
    so only the volume's root shows that.

    The host's /srv/a/dfs has the root /dfs while a disk is mounted at /srv/a, and the root /srv/a/dfs otherwise.
    """
    noted = [disk.root for disk in around.absent if disk.mount == found.mount]
    former = set(filter(None, (*noted, around.roots.get(found.mount))))
    if found.mount == "/" or found.root in former:
        return False
    has_grown = found.root != "/" and any(found.root.endswith(root.rstrip("/")) for root in former)
    return has_grown or os.path.dirname(found.root) in MOUNT_FOLDERS


def replaced_by(path: str, absent: Mapping[str, KnownDisk], named: Collection[str]) -> str:
    """Return the name of the absent disk that a new disk at ``path`` replaces, or "".

    That is the one that was last at this path, or else one whose path is no longer named.
    """
    waiting = {name: disk for name, disk in sorted(absent.items()) if not disk.is_replaced}
    here = [name for name, disk in waiting.items() if disk.path == path]
    return next(iter(here or [name for name, disk in waiting.items() if disk.path not in named]), "")
