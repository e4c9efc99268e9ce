"""Holds a directory on the file system that it is on now, and finds out whether a disk belongs there.

A path leads into the empty mount point as soon as its disk is unmounted, also between a check and a write.  An open
directory stays with its file system.  So every path of a store begins with ``/proc/self/fd/N``.  While it is held,
`umount` says that the disk is busy.  Everything here blocks.
"""

import errno
import os
import posixpath
import pwd
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import NamedTuple, Protocol

from dfs.client.backup.disk.spelling import Utf8Disk
from dfs.disk.errors import DiskError
from dfs.disk.file_systems import Mount, is_within, listed_in_fstab, mount_of, read_mount_table
from dfs.disk.interfaces import IDisk
from dfs.disk.real import translated
from dfs.health.words import shell_word
from dfs.runtime.service_unit import service_user

MOUNT_FOLDERS = ("/mnt", "/media", "/run/media")


class Held(NamedTuple):
    """A directory that ``path`` leads to on ``disk`` until ``release`` is called, whatever is unmounted meanwhile."""

    disk: IDisk
    path: str
    release: Callable[[], None]


class Drives(Protocol):
    """The file systems of a machine.  The simulator has its own.  All calls raise DiskError."""

    def hold(self, path: str) -> Held:
        """Open a directory."""

    def mount_of(self, path: str) -> Mount:
        """The mount that holds a path, or would hold it."""

    def lacks_its_disk(self, path: str) -> bool:
        """Whether a path lies in a mount point on which nothing is mounted, as far as that can be told."""

    def other_owner(self, path: str) -> str:
        """The owner of a file, unless that is the user of this process.  Otherwise the name is empty."""

    def rightful_writer(self, path: str) -> str:
        """The owner of a file, if this process must leave writing to that user.  Otherwise the name is empty.

        Root must, because the owner could not read what root writes.  Everybody must leave it to the installed service.
        """


class RealDrives:
    """The file systems that the kernel has mounted."""

    def hold(self, path: str) -> Held:
        with translated(path):
            descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        return Held(Utf8Disk(), f"/proc/self/fd/{descriptor}", partial(os.close, descriptor))

    def mount_of(self, path: str) -> Mount:
        with translated(path):
            return mount_of(read_mount_table(), os.path.realpath(path))

    def lacks_its_disk(self, path: str) -> bool:
        mount = self.mount_of(path)
        return mount.kind == "autofs" or is_unmounted(os.path.realpath(path), mount.point, listed_in_fstab())

    def other_owner(self, path: str) -> str:
        with translated(path):
            owner = os.stat(path).st_uid
        return "" if owner == os.geteuid() else _user_name(owner)

    def rightful_writer(self, path: str) -> str:
        owner = self.other_owner(path)
        service = service_user()
        return owner if os.geteuid() == 0 or (service is not None and owner == service.pw_name) else ""


def _user_name(number: int) -> str:
    try:
        return pwd.getpwuid(number).pw_name
    except KeyError:
        return f"'#{number}'"


def nearest_owner(owner_of: Callable[[str], str], path: str) -> str:
    """Ask for the owner of a path.  Where that is missing or hidden, the nearest directory above it counts."""
    while path.strip("/"):
        with suppress(DiskError):
            return owner_of(path)
        path = posixpath.dirname(path)
    return ""


def rights_hint(path: str, error: DiskError) -> str:
    """The advice for a directory that this process may not use, or may not make."""
    if error.errno == errno.EROFS:
        return "repair the file system, and mount it writable"
    user = shell_word(_user_name(os.geteuid()))
    word = shell_word(path)
    give = f"`sudo mkdir -p {word}; sudo chown -R {user} {word}`"
    return f"give the folder to {user} with {give}. On exFAT, mount the disk with the option uid={user} instead"


def is_unmounted(path: str, mount_point: str, expected: set[str]) -> bool:
    """Whether a file system should be mounted between ``mount_point``, which holds the path now, and the path.

    :param expected: the mount points that the system knows of.
    """
    return any(is_within(path, each) and not is_within(mount_point, each) for each in (*expected, *MOUNT_FOLDERS))
