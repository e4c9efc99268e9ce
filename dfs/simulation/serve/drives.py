"""Simulated drives, and the operating system as `dfs serve` sees it."""

import errno
from collections.abc import Callable, Iterable
from functools import partial
from itertools import count
from posixpath import dirname
from random import Random
from typing import Any

from twisted.internet.defer import Deferred
from zope.interface import implementer

from dfs.chunkserver.files.segment_format import BODY
from dfs.disk.errors import DiskError
from dfs.protocol.messages import ServeOutage
from dfs.runtime.address import Address
from dfs.runtime.disk_names import METADATA
from dfs.runtime.interfaces import ISerialExecutor, IThreads
from dfs.runtime.local_cluster import KEY_FILE
from dfs.serve.mounts import FileSystem, Hardware
from dfs.serve.system import MINIO_FOLDER, Folder, LockedFolder
from dfs.simulation.cluster.disk_view import clone, paths, peek
from dfs.simulation.world.disk import Costs, SimulatedDisk
from dfs.simulation.world.host import SimulatedHost

ROOT = "/drive"
"""Where a drive's files are on its own SimulatedDisk, wherever it is mounted."""

MINIO_MARK = f"/{MINIO_FOLDER}"
"""A drive with this folder is one of MinIO, which would take ROOT for a bucket."""

CAPACITY = 1 << 30

_ERASING = frozenset(("unlink", "remove_tree", "truncate", "rename"))


class _WatchedDisk(SimulatedDisk):
    """A disk that reports each operation which may erase something, and each append to a segment."""

    on_erasure: Callable[[], None]
    on_append: Callable[[], None]

    def begin(self, operation: str, path: str, length: int = 0, offset: int = 0) -> None:
        super().begin(operation, path, length, offset)
        is_overwritten = operation == "pwrite" and (path.endswith(".seg") or KEY_FILE in path)
        if operation in _ERASING or is_overwritten:
            self.on_erasure()
        if operation == "pwrite" and path.endswith(".seg") and length > BODY:  # a mark rewrites only a header
            self.on_append()

    def crash(self, random: Random) -> None:
        super().crash(random)
        self.on_erasure()


class Drive:
    """A simulated drive, which can fail, be copied, and be moved to another machine.

    :ivar files: its file system.  That is a new one after each failure, and the former stays shut down.
    :ivar on_erasure: is called in the course of each operation that may erase something, and of a power cut.
    :ivar on_append: is called in the course of each append to a segment.
    """

    def __init__(self, name: str, host: SimulatedHost, capacity: int = CAPACITY) -> None:
        self.name = name
        self.capacity = capacity
        self.on_erasure: Callable[[], None] = lambda: None
        self.on_append: Callable[[], None] = lambda: None
        self._now = host.wall_time
        self.files = self._format()

    def _format(self) -> SimulatedDisk:
        files = _WatchedDisk(self.capacity, self._now)
        files.on_erasure = lambda: self.on_erasure()
        files.on_append = lambda: self.on_append()
        files.make_folders(ROOT)
        return files

    @property
    def has_member(self) -> bool:
        return self.files.tree.find(f"{ROOT}/{METADATA}") is not None

    @property
    def hangs(self) -> bool:
        return self.files.held is not None

    @property
    def is_slow(self) -> bool:
        return self.files.costs != Costs()

    def slow_down(self, sync_time: float) -> None:
        """Let each sync take so many seconds.  Any other call waits for a part of that."""
        self.files.costs = Costs(sync=sync_time)

    def recover(self) -> None:
        """End the drive's slowness."""
        self.files.costs = Costs()

    def fail(self) -> None:
        """Fail the drive: every program that uses it gets errors from now on.  If it is mounted again, it has what was
        written.
        """
        former = self.files
        self.files = self._format()
        self.files.volume.foreign = former.volume.foreign
        clone(former, self.files, ROOT)
        former.shut_down()
        former.thaw()

    def image(self) -> SimulatedDisk:
        """Return a copy of the drive's files, as a snapshot of its file system would hold them."""
        clone(self.files, image := self._format(), ROOT)
        return image

    def put_back(self, image: SimulatedDisk) -> None:
        """Roll the drive back to an image.  It has to be mounted again afterwards."""
        self.files.shut_down()
        self.files.thaw()
        self.files = self._format()
        clone(image, self.files, ROOT)

    def holds(self, folder: str, words: Iterable[bytes]) -> set[bytes]:
        """Return those of the byte strings that occur in any file below the folders whose names begin with
        ``folder``."""
        names = [path for path in paths(self.files, ROOT) if path.startswith(f"{ROOT}/{folder}")]
        contents = [content for path in names if (content := peek(self.files, path))]
        return {word for word in words if any(word in content for content in contents)}


@implementer(ISerialExecutor)
class _DriveExecutor:
    """The thread by which `dfs serve` uses a mount point.  Its calls wait while the drive there hangs."""

    def __init__(self, executor: ISerialExecutor, find_files: Callable[[], SimulatedDisk | None]) -> None:
        self.name = executor.name
        self._executor = executor
        self._find_files = find_files

    @property
    def depth(self) -> int:
        return int(self._executor.depth)

    def run(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        files = self._find_files()
        if files is None or files.held is None:
            return self._executor.run(function, *arguments)
        thawed: Deferred[None] = Deferred()
        files.held.append(partial(thawed.callback, None))
        return thawed.addCallback(lambda _: self._executor.run(function, *arguments))

    def busy_with(self) -> tuple[object, float]:
        return self._executor.busy_with()

    def stop(self) -> Deferred[None]:
        return self._executor.stop()


@implementer(IThreads)
class DriveThreads:
    """The threads of `dfs serve`, which uses several drives and names a serial executor after each mount point."""

    def __init__(self, threads: IThreads, system: SimulatedSystem) -> None:
        self._threads = threads
        self._system = system

    def run(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        return self._threads.run(function, *arguments)

    def serial_executor(self, name: str) -> ISerialExecutor:
        path = name.removeprefix("disk ")
        return _DriveExecutor(self._threads.serial_executor(name), lambda: self._system.mounts.get(path))

    def stop(self) -> Deferred[None]:
        return self._threads.stop()


class SimulatedSystem:
    """The operating system of a simulated machine; see :class:`dfs.serve.system.ISystem`.

    :ivar mounts: the file systems by mount point.  That of a failed drive stays until it is unmounted.
    :ivar memory: what the system's own disk remembers.
    :ivar outage: what the running `dfs serve` has published.
    :ivar home_ip: the address of its default route if no other machine reaches that, and else "".
    """

    def __init__(self, host: SimulatedHost) -> None:
        self.home_ip = ""
        self.mounts: dict[str, SimulatedDisk] = {}
        self.memory: dict[str, str] = {}
        self.outage: ServeOutage | None = None
        self._ip = host.ip
        self._network = host.world.network
        self._own = host.disk
        self._devices = count(1)
        self._own.make_folders(ROOT)

    def mount(self, path: str, drive: Drive) -> None:
        drive.files.volume.device = next(self._devices)
        self.mounts[path] = drive.files

    def find(self, path: str) -> Folder:
        if (files := self.mounts.get(path)) is None:
            return Folder(path, FileSystem("/", "system"), (0, 0), self._own, ROOT)
        device = files.stat(ROOT).device
        minio_drive = dirname(path) if files.tree.find(MINIO_MARK) is not None else ""
        return Folder(path, FileSystem(path, str(device)), (device, 2), files, ROOT, minio_drive=minio_drive)

    def fingerprint(self, path: str, names: Iterable[str]) -> object:
        """Return None, so that the disk is always read in full.  Simulated files have no time of change."""
        return None

    def lock(self, folder: Folder) -> LockedFolder:
        """Open a disk's folder as if it were locked.  No real lock is needed, since a machine runs one `dfs serve` at a
        time.
        """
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

    def publish(self, cluster: bytes, outage: ServeOutage | None) -> None:
        self.outage = outage

    def own_address(self, peers: Iterable[str]) -> str:
        return self.home_ip or self._ip

    def why_not_free(self, place: Address) -> str:
        return "Cannot assign requested address" if place.host in self._network.withdrawn else ""
