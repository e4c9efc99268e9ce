"""A machine's socket for USB disks, in which a disk is plugged in, unmounted, pulled and swapped."""

import errno
from collections.abc import Callable
from functools import partial
from random import Random
from typing import Any

from dfs.client.backup.disk.drives import Held
from dfs.disk.errors import DiskError
from dfs.disk.file_systems import Mount, is_within
from dfs.simulation.world.disk import SimulatedCrash, SimulatedDisk

MOUNT_POINT = "/mnt/usb"


class _Plugged:
    """A disk, or one of its files or locks, for as long as the disk stays plugged in.  Then every call fails."""

    def __init__(self, socket: UsbSocket, thing: object) -> None:
        self._socket = socket
        self._thing = thing
        self._plugging = socket.pluggings

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return partial(self._call, name)

    def _call(self, name: str, *arguments: Any, **options: Any) -> Any:
        if self._plugging == self._socket.pluggings:
            try:
                result = getattr(self._thing, name)(*arguments, **options)
            except SimulatedCrash:
                self._socket.pull()
            else:
                if name == "rename":
                    self._socket.count_rename()
                return _Plugged(self._socket, result) if name in ("open", "lock") else result
        if name not in ("close", "release"):
            raise DiskError(MOUNT_POINT, "Input/output error", errno.EIO)
        return None


class UsbSocket:
    """The Drives of a simulated machine.  Without a disk, MOUNT_POINT is an empty folder of the system's disk.

    :ivar disk: the one that is mounted, or None.
    :ivar pluggings: changes whenever a disk goes.
    :ivar holders: how many directories of the mounted disk are held.
    :ivar renames: how many files were renamed on the disks.  Each file that a round writes is.
    """

    def __init__(self, random: Random, now: Callable[[], float]) -> None:
        self._random = random
        self._now = now
        self._system = self.new_disk()
        self.disk: SimulatedDisk | None = None
        self.pluggings = self.holders = self.renames = 0
        self._traps: dict[int, Callable[[], object]] = {}

    def new_disk(self) -> SimulatedDisk:
        disk = SimulatedDisk(now=self._now)
        disk.make_folders(MOUNT_POINT)
        return disk

    @property
    def is_mount_point_empty(self) -> bool:
        return not self._system.list_folder(MOUNT_POINT)

    def plug_in(self, disk: SimulatedDisk) -> None:
        self.pull()
        self.disk = disk

    def pull(self) -> None:
        """Pull the disk without unmounting it.  Of what was not synced, a random part is lost."""
        if self.disk is not None:
            self.disk.crash(self._random)
        self.disk = None
        self.pluggings += 1
        self.holders = 0

    def pull_at(self, count: int) -> None:
        """Pull the disk in the place of its ``count``-th operation from now."""
        if self.disk is not None:
            self.disk.crash_at(count)

    def after_renames(self, count: int, act: Callable[[], object]) -> None:
        """Call ``act`` when so many further files were renamed."""
        self._traps[self.renames + count] = act

    def count_rename(self) -> None:
        self.renames += 1
        if act := self._traps.pop(self.renames, None):
            act()

    def end_process(self) -> None:
        """Close what a process that was killed has held."""
        if self.disk is not None:
            self.disk.end_process()
        self.pluggings += 1
        self.holders = 0

    # Drives

    def hold(self, path: str) -> Held:
        if self.disk is None or not is_within(path, MOUNT_POINT):
            self._system.stat(path)
            return Held(self._system, path, lambda: None)
        disk: Any = _Plugged(self, self.disk)
        disk.stat(path)
        self.holders += 1
        return Held(disk, path, partial(self._release, self.pluggings))

    def _release(self, plugging: int) -> None:
        self.holders -= plugging == self.pluggings

    def mount_of(self, path: str) -> Mount:
        return Mount(MOUNT_POINT if self.disk and is_within(path, MOUNT_POINT) else "/", kind="ext4")

    def other_owner(self, path: str) -> str:
        return ""

    def rightful_writer(self, path: str) -> str:
        return ""

    def lacks_its_disk(self, path: str) -> bool:
        return self.disk is None and is_within(path, MOUNT_POINT)
