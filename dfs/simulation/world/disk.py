"""A simulated disk that forgets what was not synced, fails on demand, and takes virtual time.

It provides :class:`dfs.disk.interfaces.IDisk` and runs the servers' code unmodified.

- **Crash**: :meth:`SimulatedDisk.crash` keeps what was synced and a seeded choice of the rest
  (bytes torn at 512-byte sectors: ``inode``; names: ``folders``).  ``crash_at(n)`` raises
  SimulatedCrash in the place of the n-th operation from now: with it a test tries every step (S09).
- **Faults**: :meth:`inject` makes operations on some paths fail, ``capacity`` bounds the bytes, ``flip_bits`` rots
  them.  The whole disk can be shut down, unmounted, frozen or made read-only; these behave as ext4 does in
  ``bench/lab/test_disks.py``, except that a frozen disk holds reads too.
- **Time**: each operation adds its cost in seconds; the simulated threads take the sum and turn it into delay.

Every operation of disk and files counts, reading ones too.
"""

import errno
import os
from collections.abc import Callable, Sequence
from random import Random
from weakref import WeakKeyDictionary

from attrs import define, frozen
from zope.interface import implementer

from dfs.disk.clutter import is_clutter
from dfs.disk.direct import PageWriter
from dfs.disk.errors import DiskError, DiskFull, Exists, Locked, NotFound, ReadOnly, SyncFailed
from dfs.disk.interfaces import FileStat, IDisk, IDiskFile, IDiskLock, IMachine, Space
from dfs.disk.real import PAGE
from dfs.simulation.world.folders import Folder, Tree, split
from dfs.simulation.world.inode import SECTOR, Inode


@frozen
class Costs:
    """The virtual seconds that disk operations take.  ``bandwidth`` is in bytes/s."""

    operation: float = 0.00002
    sync: float = 0.0004
    bandwidth: float = 500e6


@define(eq=False)
class Fault:
    """An injected failure of a disk operation.  ``operation`` is a method's name, ``prefix`` the start of the paths,
    and ``count`` how often it fails.  ``area`` is the range of bytes that the operation must touch.
    """

    operation: str
    prefix: str
    error: type[DiskError]
    number: int
    count: int | None
    area: tuple[int, int] | None


CHANGES = frozenset(("pwrite", "allocate", "truncate", "punch_hole", "make_folders", "rename", "unlink", "remove_tree"))
"""The operations that a read-only disk refuses, besides opening a file for writing."""


class SimulatedCrash(BaseException):
    """Raised where the machine loses power.  It is not an Exception, so that no error handler catches it."""


@implementer(IDiskLock)
class SimulatedLock:
    """A held lock of a simulated disk."""

    def __init__(self, disk: SimulatedDisk, path: str) -> None:
        self._disk = disk
        self._path = path

    def release(self) -> None:
        if self._disk.locks.get(self._path) is self:
            del self._disk.locks[self._path]


_PAGES = PageWriter(min_direct_bytes=PAGE)  # simulated chunks are short


@implementer(IDiskFile)
class SimulatedFile:
    """An open file on a simulated disk.  After a crash of the disk, every call raises SimulatedCrash again."""

    def __init__(self, disk: SimulatedDisk, path: str, inode: Inode, writable: bool) -> None:
        self.path = path
        self._disk = disk
        self._boot = disk.boot
        self._inode = inode
        self._writable = writable
        self._open = True
        self._failed = self._bypasses = self._distrusts_cache = False

    def size(self) -> int:
        self._begin("size")
        return len(self._inode.content)

    def pread(self, length: int, offset: int) -> bytes:
        self._begin("pread", length, offset=offset)
        if any(offset < bad + SECTOR and bad < offset + length for bad in self._disk.bad_sectors.get(self._inode, ())):
            raise DiskError(self.path, os.strerror(errno.EIO), errno.EIO)
        if self._distrusts_cache:
            self._inode.forget(offset, offset + length)
        return bytes(self._inode.content[offset : offset + length])

    def pwrite(self, pieces: Sequence[bytes | memoryview | bytearray], offset: int) -> int:
        if self._bypasses:
            return _PAGES.write(pieces, offset, self._write_direct, self._write)
        return self._write(pieces, offset)

    def _write_direct(self, pages: Sequence[bytes | memoryview | bytearray], offset: int) -> int:
        assert offset % PAGE == len(pages[0]) % PAGE == 0, "O_DIRECT takes only whole pages"
        return self._write(pages, offset)

    def _write(self, pieces: Sequence[bytes | memoryview | bytearray], offset: int) -> int:
        content = b"".join(pieces)
        self._begin("pwrite", len(content), write=True)
        if not content:
            return 0
        end = offset + len(content)
        fits = self._disk.fit(self._inode, end)
        before = self._inode.charge
        if fits > offset:
            self._inode.write(offset, content[: fits - offset])
            self._disk.changed(self._inode, before)
        if fits < end:
            raise DiskFull(self.path, "No space left on device", errno.ENOSPC)
        return len(content)

    def allocate(self, length: int) -> None:
        self._begin("allocate", write=True)
        self._check_fit(length)
        before = self._inode.charge
        self._inode.reserved = max(self._inode.reserved, length)
        self._disk.changed(self._inode, before)

    def truncate(self, length: int) -> None:
        self._begin("truncate", write=True)
        self._check_fit(length)
        before = self._inode.charge
        self._inode.truncate(length)
        self._inode.reserved = 0
        self._disk.changed(self._inode, before)

    def punch_hole(self, length: int, offset: int) -> bool:
        self._begin("punch_hole", write=True)
        if not self._disk.has_holes:
            return False
        before = self._inode.charge
        self._inode.punch(offset, length)
        self._disk.changed(self._inode, before)
        return True

    def _check_fit(self, length: int) -> None:
        if self._disk.fit(self._inode, length) < length:
            raise DiskFull(self.path, "No space left on device", errno.ENOSPC)

    def sync(self) -> None:
        if self._failed:
            raise SyncFailed(self.path, "an earlier sync failed: the file's durable state is unknown", errno.EIO)
        try:
            self._begin("sync")
        except DiskError as error:
            self._failed = True
            self._inode.lose()
            raise SyncFailed(self.path, f"sync failed: {error.reason}", error.errno) from error
        self._inode.sync()
        self._disk.synced(self._inode)

    def bypass_cache(self, bypasses: bool = True) -> None:
        self._bypasses = bypasses

    def begin_writeback(self, length: int, offset: int) -> None:
        """Does nothing: it promises nothing, and a crash may keep unsynced bytes anyway."""

    def read_ahead(self, length: int, offset: int) -> None:
        """Does nothing: a simulated read costs no seek."""

    def distrust_cache(self) -> None:
        self._distrusts_cache = True

    def close(self) -> None:
        self._open = False

    def _begin(self, operation: str, length: int = 0, write: bool = False, offset: int = 0) -> None:
        if self._boot != self._disk.boot:
            raise SimulatedCrash(f"{self.path} was open when the power went")
        if not self._open:
            raise DiskError(self.path, "Bad file descriptor", errno.EBADF)
        if write and not self._writable:
            raise DiskError(self.path, "Bad file descriptor", errno.EBADF)
        self._disk.begin(operation, self.path, length, offset)


@define(eq=False)
class Volume:
    """The space of a file system, which several disks may share.  ``foreign`` bytes belong to other programs.

    :ivar device: the number that ``stat`` reports.
    """

    capacity: int
    disks: list[SimulatedDisk]
    foreign: int = 0
    device: int = 0


@implementer(IDisk)
class SimulatedDisk:
    """The simulated disk of one machine.  It outlives the machine's processes.

    :param capacity: bytes that fit on it.
    :param now: wall time for ``modified``.
    :ivar slowness: factor on all costs: 1000 makes a sync take 0.4 s (S23).
    :ivar read_only: it refuses every change.
    :ivar has_holes: its file system frees the space of a hole.
    :ivar held: while it is frozen, what the threads will go on with when it thaws; else None.
    :ivar tree: the names, for the simulator's own eyes (:mod:`dfs.simulation.cluster.disk_view`).
    :ivar operations: how many operations there were.
    :ivar boot: how many crashes there were; open files of an earlier one are useless.
    :ivar machine: what it shares with other hosts (:mod:`dfs.simulation.world.machine`), if anything.
    """

    def __init__(
        self, capacity: int = 1 << 40, now: Callable[[], float] = lambda: 0.0, costs: Costs | None = None
    ) -> None:
        self.volume = Volume(capacity, [self])
        self.costs = costs if costs is not None else Costs()
        self.slowness = 1.0
        self.has_holes = True
        self.read_only = self.is_shut_down = False
        self.held: list[Callable[[], None]] | None = None
        self.bad_sectors: WeakKeyDictionary[Inode, set[int]] = WeakKeyDictionary()
        self._unmounted = ""
        self.operations = 0
        self.boot = 0
        self.locks: dict[str, SimulatedLock] = {}
        self._now = now
        self.tree = Tree()
        self._faults: list[Fault] = []
        self._crash_at: int | None = None
        self._crashed = False
        self._cost = 0.0
        self._used = 0
        self._inodes = 0
        self._dirty: WeakKeyDictionary[Inode, None] = WeakKeyDictionary()
        self.machine: object = None

    def __conform__(self, interface: object) -> object:
        return self.machine if interface is IMachine else None

    # What tests and the simulator do to it.

    def crash(self, random: Random) -> None:
        """Cut the power: of what was not synced, a random part is lost."""
        self.boot += 1
        seed = random.getrandbits(64)
        for inode in list(self._dirty):
            # A seed each: whether a file without a name is still in memory must not change what others draw.
            inode.crash(Random(seed ^ inode.number))
        self._dirty.clear()
        self.tree.crash(random)
        self._used = 0
        for inode in self.tree.files():
            inode.linked = True
            inode.forget(0, len(inode.content))
            self._used += inode.charge
        self.end_process()

    def end_process(self) -> None:
        """Note that the process has ended: release its locks and cancel a planned crash.  No data is lost."""
        self.locks.clear()
        self._crash_at = None
        self._crashed = False
        self._cost = 0.0

    def crash_at(self, count: int | None) -> None:
        """Raise SimulatedCrash in the place of the ``count``-th operation from now (1 is the next) and of all after."""
        self._crash_at = None if count is None else self.operations + count

    def inject(
        self,
        operation: str,
        prefix: str = "/",
        error: type[DiskError] = DiskError,
        number: int = errno.EIO,
        count: int | None = 1,
        area: tuple[int, int] | None = None,
    ) -> Fault:
        """Make the next ``count`` operations of that name on paths with that prefix fail; None is for ever.  ``area``:
        only reads of some bytes from there up to there.

        ``operation`` is a method's name of IDisk or IDiskFile.  A failing ``sync`` or ``sync_folder`` comes out as
        SyncFailed and loses what it should have made durable.
        """
        fault = Fault(operation, prefix, error, number, count, area)
        self._faults.append(fault)
        return fault

    def recover(self, fault: Fault | None = None) -> None:
        """End one fault, or all that the disk has."""
        self._faults = [found for found in self._faults if fault is not None and found is not fault]
        if fault is None:
            self.read_only = self.is_shut_down = False
            self._unmounted = ""
            self.bad_sectors.clear()
            self.thaw()

    def shut_down(self) -> None:
        """Fail every operation with EIO, but for ``space``, which the kernel answers from memory."""
        self.is_shut_down = True

    def unmount(self, folder: str) -> None:
        """Unmount a folder, so that no path into it is found; "" mounts it again.  Files that are open go on
        working."""
        self._unmounted = folder

    def freeze(self) -> None:
        """Make the disk hang: no call on a thread of this machine begins until it thaws."""
        self.held = self.held or []

    def thaw(self) -> None:
        held = self.held or []
        self.held = None
        for resume in held:
            resume()

    def bad_sector(self, path: str, offset: int) -> None:
        """Make the sector at this offset of a file unreadable.  It stays with the file: a new file of that name has
        other sectors.
        """
        inode = self._find(path)
        assert isinstance(inode, Inode), path
        self.bad_sectors.setdefault(inode, set()).add(offset - offset % SECTOR)

    def flip_bits(self, path: str, offset: int, mask: int = 1, hidden: bool = False) -> None:
        """Damage the byte at ``offset`` on the disk itself; no operation reports it.

        :param hidden: the system's memory still has the good byte: reads return it until a crash, or until one of
            them distrusts the cache.
        """
        inode = self._find(path)
        assert isinstance(inode, Inode), path
        if hidden:
            inode.hide(offset, mask)
        else:
            inode.overwrite(offset, bytes([inode.content[offset] ^ mask]))

    def take_cost(self) -> float:
        """Return the virtual seconds that the operations since the last call took, and reset that sum."""
        cost = self._cost
        self._cost = 0.0
        return cost * self.slowness

    @property
    def used(self) -> int:
        """Bytes taken by the files that have a name, and by all else on its volume."""
        return self.volume.foreign + sum(disk._used for disk in self.volume.disks)

    @property
    def capacity(self) -> int:
        return self.volume.capacity

    @capacity.setter
    def capacity(self, capacity: int) -> None:
        self.volume.capacity = capacity

    @property
    def free(self) -> int:
        return max(0, self.capacity - self.used)

    def share(self, other: SimulatedDisk) -> None:
        """Take space from the other's volume from now on, as two folders of one file system do."""
        self.volume = other.volume
        self.volume.disks.append(self)

    def fill(self, free: int) -> None:
        """Let another program store or remove data, so that ``free`` bytes are left."""
        self.volume.foreign = max(0, self.volume.foreign + self.capacity - self.used - free)

    # What its files ask.

    def begin(self, operation: str, path: str, length: int = 0, offset: int = 0) -> None:
        """Count an operation, charge its time, and fail it if it is to fail."""
        if self._crashed or (self._crash_at is not None and self.operations + 1 >= self._crash_at):
            self._crashed = True
            raise SimulatedCrash(f"operation {self.operations + 1}: {operation} {path}")
        self.operations += 1
        costs = self.costs
        self._cost += costs.operation + length / costs.bandwidth
        if operation in ("sync", "sync_folder"):
            self._cost += costs.sync
        if self.is_shut_down and operation != "space":
            raise DiskError(path, os.strerror(errno.EIO), errno.EIO)
        if operation in CHANGES:
            self._check_writable(path)
        for fault in self._faults:
            if fault.operation == operation and path.startswith(fault.prefix):
                if fault.area is not None and not (offset < fault.area[1] and fault.area[0] < offset + length):
                    continue
                if fault.count is not None:
                    fault.count -= 1
                    if not fault.count:
                        self._faults.remove(fault)
                raise fault.error(path, os.strerror(fault.number), fault.number)

    def _check_writable(self, path: str) -> None:
        if self.read_only:
            raise ReadOnly(path, os.strerror(errno.EROFS), errno.EROFS)

    def _is_unmounted(self, path: str) -> bool:
        return bool(self._unmounted) and f"{path}/".startswith(f"{self._unmounted}/")

    def _begin_at(self, operation: str, path: str) -> None:
        """Begin an operation that looks a path up."""
        self._check_mounted(path)
        self.begin(operation, path)

    def _check_mounted(self, path: str) -> None:
        if self._is_unmounted(path):
            raise NotFound(path, "No such file or directory", errno.ENOENT)

    def fit(self, inode: Inode, length: int) -> int:
        """Return how long a file can get with the free space, at most ``length``."""
        grow = length - inode.extent
        free = self.free if grow > 0 else 0
        return length if grow <= free or not inode.linked else inode.extent + free

    def changed(self, inode: Inode, charge_before: int) -> None:
        """Update the used space, the time of change and the set of unsynced files after a file's bytes have changed."""
        if inode.linked:
            self._used += inode.charge - charge_before
        inode.modified = self._now()
        if inode.dirty:
            self._dirty[inode] = None

    def synced(self, inode: Inode) -> None:
        """Take a file out of the set of unsynced files after a sync, unless a crash could still undo a change of it."""
        if not inode.dirty:
            self._dirty.pop(inode, None)

    # IDisk

    def open(self, path: str, create: bool = False, exclusive: bool = False, writable: bool = True) -> SimulatedFile:
        self._begin_at("open", path)
        if writable or create or exclusive:
            self._check_writable(path)
        place = self.tree.find(path)
        if isinstance(place, Folder):
            raise DiskError(path, "Is a directory", errno.EISDIR)
        if place is None:
            if not (create or exclusive):
                raise NotFound(path, "No such file or directory", errno.ENOENT)
            self._inodes += 1
            place = Inode(self._inodes)
            place.modified = self._now()
            self.tree.put(path, place)
        elif exclusive:
            raise Exists(path, "File exists", errno.EEXIST)
        return SimulatedFile(self, path, place, writable)

    def stat(self, path: str) -> FileStat:
        self._begin_at("stat", path)
        place = self._find(path)
        length, allocated = (0, 0) if isinstance(place, Folder) else (len(place.content), place.charge)
        return FileStat(
            length, place.modified, place.is_folder, device=self.volume.device, inode=place.number, allocated=allocated
        )

    def exists(self, path: str) -> bool:
        self.begin("exists", path)
        return self.tree.find(path) is not None and not self._is_unmounted(path)

    def list_folder(self, path: str) -> list[str]:
        self._begin_at("list_folder", path)
        return sorted(name for name in self.tree.folder(path).entries if not is_clutter(name))

    def make_folders(self, *paths: str, private: bool = True) -> None:
        for path in paths:
            self._begin_at("make_folders", path)
            self._make(path)

    def _make(self, path: str) -> None:
        place: Inode | Folder = self.tree.root
        step = ""
        for name in split(path):
            if not isinstance(place, Folder):
                break
            parent = place
            step = f"{step}/{name}"
            if name not in parent.entries:
                self.tree.put(step, Folder())
                self.tree.sync(parent)
            place = parent.entries[name]
        if not isinstance(place, Folder):
            raise Exists(path, "a file of that name exists", errno.EEXIST)

    def rename(self, source: str, target: str) -> None:
        self._begin_at("rename", source)
        replaced = self.tree.rename(source, target)
        if isinstance(replaced, Inode):
            self._unlinked(replaced)

    def restore(self, path: str, modified_ns: int, mode: int) -> None:
        """Do nothing, since the simulator does not restore a file's time and permissions."""

    def unlink(self, path: str) -> None:
        self._begin_at("unlink", path)
        place = self._find(path)
        if isinstance(place, Folder):
            raise DiskError(path, "Is a directory", errno.EISDIR)
        self.tree.remove(path)
        self._unlinked(place)

    def remove_tree(self, path: str) -> None:
        self._begin_at("remove_tree", path)
        place = self.tree.find(path)
        if place is None:
            return
        if not isinstance(place, Folder):
            raise NotFound(path, "Not a directory", errno.ENOTDIR)
        for name in list(place.entries):
            inner = f"{path}/{name}"
            if place.entries[name].is_folder:
                self.remove_tree(inner)
            else:
                self.unlink(inner)
        self.tree.remove(path)

    def sync_folder(self, path: str) -> None:
        self._check_mounted(path)
        try:
            self.begin("sync_folder", path)
        except DiskError as error:
            self.tree.lose(self.tree.folder(path))
            raise SyncFailed(path, f"sync failed: {error.reason}", error.errno) from error
        self.tree.sync(self.tree.folder(path))

    def space(self, path: str) -> Space:
        self._begin_at("space", path)
        self._find(path)
        return Space(self.capacity, self.free)

    def write_in_place(self, path: str) -> None:
        """Do nothing, since a simulated disk always writes in place."""

    def boot_id(self) -> str:
        return str(self.boot)

    def lock(self, path: str, private: bool = True) -> SimulatedLock:
        if path in self.locks:
            raise Locked(path, "Resource temporarily unavailable", errno.EWOULDBLOCK)
        self.open(path, create=True).close()
        self.locks[path] = lock = SimulatedLock(self, path)
        return lock

    def _find(self, path: str) -> Inode | Folder:
        place = self.tree.find(path)
        if place is None:
            raise NotFound(path, "No such file or directory", errno.ENOENT)
        return place

    def _unlinked(self, inode: Inode) -> None:
        self._used -= inode.charge
        inode.linked = False
