"""The interface through which `dfs serve` uses the operating system, and its real implementation.  The simulator gives
it another :class:`ISystem`.
"""

import errno
import fcntl
import os
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import PurePath
from typing import Protocol

from attrs import frozen

from dfs.client.outage_file import OutageFile
from dfs.disk.errors import DiskError
from dfs.disk.file_systems import listed_in_fstab
from dfs.disk.interfaces import IDisk
from dfs.disk.real import RealDisk, translated
from dfs.protocol.messages import ServeOutage
from dfs.runtime.address import Address
from dfs.runtime.disk_names import BESIDE_MINIO
from dfs.serve import mounts, network, volumes
from dfs.serve.mounts import FileSystem, Hardware

SERVED = "served.json"
MINIO_FOLDER = ".minio.sys"


@frozen
class Folder:
    """A named folder, as the system finds it now.

    :ivar path: without symbolic links.
    :ivar inode: device and inode, None if it is missing. It changes when another file system is mounted there.
    :ivar root: the folder's path for ``files``.
    :ivar minio_drive: the drive of a MinIO that sees this folder as a bucket or a part of one, or "".
    """

    path: str
    file_system: FileSystem
    inode: tuple[int, int] | None
    files: IDisk
    root: str
    is_writable: bool = True
    minio_drive: str = ""


@frozen
class LockedFolder:
    """A disk's folder that this process has locked.  ``root`` leads to this very folder, even after its disk was
    unmounted, and never to the empty mount point.
    """

    inode: tuple[int, int]
    files: IDisk
    root: str
    close: Callable[[], None]


class ISystem(Protocol):
    """The operating system's folders, mounts and network, as `dfs serve` needs them.  The calls about folders block."""

    def find(self, path: str) -> Folder:
        """Resolve a path, and find its inode and file system.  The folder need not exist.  Raises DiskError."""

    def fingerprint(self, path: str, names: Iterable[str]) -> object:
        """Return a cheap value that changes when the folder, its mount or one of these entries does.  None if it cannot
        be taken.
        """

    def lock(self, folder: Folder) -> LockedFolder:
        """Lock a folder for this process, and make it first if it is missing.  Raises DiskError, with EAGAIN if another
        process has it.
        """

    def is_left_locked(self, folder: Folder) -> bool:
        """Whether the folder's lock is held by a process that has ended."""

    def hardware(self, device: str) -> Hardware: ...

    def mount_points(self) -> set[str]:
        """The folders at which a file system is known to belong."""

    def mount_roots(self) -> dict[str, str]:
        """The FileSystem's ``root`` that earlier starts have served at each mount point."""

    def volumes(self) -> list[str]:
        """In a container, the mount points that outlive it and may be meant for files."""

    def recall(self, cluster: str) -> str:
        """Return the text that :meth:`remember` has last saved for this cluster, or "".  It is kept on none of the
        disks.
        """

    def remember(self, cluster: str, text: str) -> None: ...

    def publish(self, cluster: bytes, outage: ServeOutage | None) -> None:
        """Let this machine's commands and gateway know of an outage, or with None of its end.  See
        :mod:`dfs.client.outage_file`.
        """

    def own_address(self, peers: Iterable[str]) -> str:
        """The address from which this machine reaches these members."""

    def why_not_free(self, address: Address) -> str:
        """Why a server could not listen there, or "" if it could."""


class RealSystem:
    """The :class:`ISystem` of a real Linux machine."""

    def __init__(self) -> None:
        self._outage_file = OutageFile()

    def find(self, path: str) -> Folder:
        with translated(path):
            path = os.path.realpath(path)
            file_system = mounts.file_system_of(path)
            drive = _minio_drive(path)
            try:
                status = os.stat(path)
            except FileNotFoundError:
                return Folder(path, file_system, None, RealDisk(), path, minio_drive=drive)
        is_writable = os.access(path, os.W_OK | os.X_OK)
        return Folder(path, file_system, (status.st_dev, status.st_ino), RealDisk(), path, is_writable, drive)

    def fingerprint(self, path: str, names: Iterable[str]) -> object:
        try:
            present = os.listdir(path)  # a file system that has shut down may still answer stat
            found = [os.stat(f"{path}/{name}") for name in (".", *names) if name == "." or name in present]
        except OSError:  # a full read will show what is wrong
            return None
        return present, [(each.st_dev, each.st_ino, each.st_size, each.st_ctime_ns) for each in found]

    def lock(self, folder: Folder) -> LockedFolder:
        if folder.inode is None:
            RealDisk().make_folders(folder.path)
        with translated(folder.path):
            descriptor = os.open(folder.path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            with translated(folder.path):
                status = os.fstat(descriptor)
                if folder.inode not in (None, (status.st_dev, status.st_ino)):
                    raise OSError(errno.ESTALE, "it was mounted or unmounted just now")
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except DiskError:
            os.close(descriptor)
            raise
        root = f"/proc/self/fd/{descriptor}"
        return LockedFolder((status.st_dev, status.st_ino), RealDisk(), root, lambda: os.close(descriptor))

    def is_left_locked(self, folder: Folder) -> bool:
        """Whether the folder's lock is held by a process that has ended.  A process that has exited keeps its locks for
        as long as one of its threads hangs in the kernel.
        """
        with suppress(OSError), open("/proc/locks", encoding="ascii") as file:
            rows = [line.split() for line in file]
            # The roots of many file systems have the same inode, and btrfs shows another device here than to stat.
            device, inode = folder.inode or (0, 0)
            locks = [(row[4], row[5]) for row in rows if row[1] == "FLOCK" and row[5].endswith(f":{inode}")]
            exact = f"{os.major(device):02x}:{os.minor(device):02x}:{inode}"
            holders = [pid for pid, place in locks if place == exact] or [pid for pid, _ in locks]
            return bool(holders) and all(map(_has_ended, holders))
        return False

    def hardware(self, device: str) -> Hardware:
        return mounts.hardware_of(device)

    def mount_points(self) -> set[str]:
        return listed_in_fstab() | set(mounts.remembered().values())

    def mount_roots(self) -> dict[str, str]:
        return mounts.remembered(mounts.ROOTS)

    def volumes(self) -> list[str]:
        return volumes.for_files()

    def recall(self, cluster: str) -> str:
        return mounts.remembered(SERVED).get(cluster, "")

    def remember(self, cluster: str, text: str) -> None:
        mounts.remember({cluster: text}, SERVED)

    def publish(self, cluster: bytes, outage: ServeOutage | None) -> None:
        self._outage_file.publish(cluster, outage)

    def own_address(self, peers: Iterable[str]) -> str:
        return network.own_address(peers)

    def why_not_free(self, address: Address) -> str:
        return network.why_not_free(address)


def _minio_drive(path: str) -> str:
    for each in (folder := PurePath(path), *folder.parents):
        if not each.name.startswith(BESIDE_MINIO) and os.path.isdir(each.parent / MINIO_FOLDER):
            return str(each.parent)
    return ""


def _has_ended(pid: str) -> bool:
    with open(f"/proc/{pid}/stat", "rb") as file:
        return file.read().rpartition(b")")[2].split()[0] == b"Z"
