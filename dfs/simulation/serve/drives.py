"""Drives, and the operating system as `dfs serve` sees it."""

from __future__ import annotations

import errno
from collections.abc import Iterable
from itertools import count

from dfs.disk.errors import DiskError
from dfs.runtime.address import Address
from dfs.serve.mounts import FileSystem, Hardware
from dfs.serve.system import Folder, LockedFolder
from dfs.simulation.cluster.disk_view import clone, paths, peek
from dfs.simulation.world.disk import SimulatedDisk
from dfs.simulation.world.host import SimulatedHost

ROOT = "/drive"
"""Where a drive's files are on its own SimulatedDisk, wherever it is mounted."""

CAPACITY = 1 << 30


class Drive:
    """:ivar files: its file system.  That is a new one after each failure, and the former stays shut down."""

    def __init__(self, name: str, host: SimulatedHost) -> None:
        self.name, self._now = name, host.wall_time
        self.files = self._format()

    def _format(self) -> SimulatedDisk:
        files = SimulatedDisk(CAPACITY, self._now)
        files.make_folders(ROOT)
        return files

    def fail(self) -> None:
        """Every program that uses it gets errors from now on.  If it is mounted again, it has what was written."""
        former, self.files = self.files, self._format()
        self.files.volume.foreign = former.volume.foreign
        clone(former, self.files, ROOT)
        former.shut_down()

    def image(self) -> SimulatedDisk:
        """What a snapshot of its file system holds."""
        clone(self.files, image := self._format(), ROOT)
        return image

    def put_back(self, image: SimulatedDisk) -> None:
        """It has to be mounted again."""
        self.files.shut_down()
        self.files = self._format()
        clone(image, self.files, ROOT)

    def holds(self, folder: str, words: Iterable[bytes]) -> set[bytes]:
        """Those of the words that lie in the folders whose names begin so."""
        names = [path for path in paths(self.files, ROOT) if path.startswith(f"{ROOT}/{folder}")]
        contents = [content for path in names if (content := peek(self.files, path))]
        return {word for word in words if any(word in content for content in contents)}


class SimulatedSystem:
    """See :class:`dfs.serve.system.ISystem`.

    :ivar mounts: the file systems by mount point.  That of a failed drive stays until it is unmounted.
    :ivar memory: what the system's own disk remembers.
    """

    def __init__(self, host: SimulatedHost) -> None:
        self.mounts: dict[str, SimulatedDisk] = {}
        self.memory: dict[str, str] = {}
        self._ip, self._own, self._devices = host.ip, host.disk, count(1)
        self._own.make_folders(ROOT)

    def mount(self, path: str, drive: Drive) -> None:
        drive.files.volume.device = next(self._devices)
        self.mounts[path] = drive.files

    def find(self, path: str) -> Folder:
        if (files := self.mounts.get(path)) is None:
            return Folder(path, FileSystem("/", "system"), (0, 0), self._own, ROOT)
        device = files.stat(ROOT).device
        return Folder(path, FileSystem(path, str(device)), (device, 2), files, ROOT)

    def lock(self, folder: Folder) -> LockedFolder:
        """A machine runs one `dfs serve` at a time."""
        assert folder.inode is not None and folder.files is not self._own, "an empty mount point is used as a disk"
        if self.find(folder.path).inode != folder.inode:
            raise DiskError(folder.path, "it was mounted or unmounted just now", errno.ESTALE)
        return LockedFolder(folder.inode, folder.files, ROOT, lambda: None)

    def is_left_locked(self, folder: Folder) -> bool:
        return False

    def hardware(self, device: str) -> Hardware:
        return Hardware()

    def mount_points(self) -> set[str]:
        return set()

    def mount_roots(self) -> dict[str, str]:
        return {}

    def volumes(self) -> list[str]:
        return []

    def recall(self, cluster: str) -> str:
        return self.memory.get(cluster, "")

    def remember(self, cluster: str, text: str) -> None:
        self.memory[cluster] = text

    def own_address(self, peers: Iterable[str]) -> str:
        return self._ip

    def why_not_free(self, place: Address) -> str:
        return ""
