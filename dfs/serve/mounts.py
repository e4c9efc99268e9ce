"""Finds the file system and the device that a folder is on, and where file systems should be mounted.  Everything here
blocks.
"""

import json
import os
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from attrs import frozen

from dfs.disk.errors import DiskError
from dfs.disk.file_systems import (
    MERGERFS,
    POOLS,
    Mount,
    Risk,
    mount_of,
    mounts_in,
    read_mount_table,
    risk_of,
)
from dfs.disk.real import RealDisk
from dfs.protocol.security.keys import replace_file

MOUNTS = "mounts.json"
ROOTS = "mount-roots.json"
MAX_REMEMBERED = 256


@frozen
class FileSystem:
    """The mounted file system that holds a folder.

    :ivar device: equal for folders that fail together: those of one file system, one drive or one ZFS pool.
    :ivar root: which folder of the file system or subvolume is mounted.  Only a bind mount has another one than "/".
    :ivar kind: as in the mount table.
    :ivar risk: why it may lose what was synced, or None.
    :ivar branches: the folders that a pool is made of, if they can be seen from here.
    :ivar drives: the devices at the bottom of a pool, a logical volume or a RAID; else just ``device``.
    """

    mount: str
    device: str
    root: str = "/"
    kind: str = ""
    risk: Risk | None = None
    branches: tuple[str, ...] = ()
    drives: frozenset[str] = frozenset()

    @property
    def is_tmpfs(self) -> bool:
        """Whether a whole tmpfs is mounted, and not one of its folders."""
        return self.kind == "tmpfs" and self.root == "/"

    @property
    def is_pool(self) -> bool:
        return self.kind in POOLS

    @property
    def is_unsafe(self) -> bool:
        return self.risk is not None and self.risk.is_unsafe


def file_system_of(path: str) -> FileSystem:
    """The file system that holds a real path, or would hold it if it were made. Raises OSError."""
    return find(read_mount_table(), path)


def mount_points() -> set[str]:
    """Return all present mount points.  Raises OSError."""
    return {mount.point for mount in mounts_in(read_mount_table())}


def find(table: str, path: str, system: str = "/sys") -> FileSystem:
    """Find the file system that holds a real path in the text of a mount table."""
    mount = mount_of(table, path)
    subvolume = next((each.removeprefix("subvol=") for each in mount.options if each.startswith("subvol=/")), "")
    root = mount.root.removeprefix(subvolume.rstrip("/")) or "/"

    branches = _branches(mount)
    below = [mount_of(table, branch) for branch in branches]
    if any(each.kind in POOLS for each in below):  # the drives of a pool of pools are not followed
        branches = ()
    devices = [_device(each, system) for each in (below if branches else [mount])]
    drives = frozenset(drive for device in devices for drive in _drives_below(device))
    return FileSystem(mount.point, _device(mount, system), root, mount.kind, risk_of(mount), branches, drives)


def _branches(mount: Mount) -> tuple[str, ...]:
    """The real paths of a mergerfs pool's branches.  The mount table only has an abbreviation of them."""
    if mount.kind != MERGERFS or mount.root != "/":
        return ()
    try:
        listed = os.fsdecode(os.getxattr(os.path.join(mount.point, ".mergerfs"), "user.mergerfs.branches"))
    except OSError:  # it was mounted without extended attributes
        return ()
    paths = [re.sub(r"=(RW|RO|NC)(,\w+)?$", "", each) for each in listed.split(":")]
    are_here = all(os.path.isabs(each) and os.path.isdir(each) for each in paths)  # a container is told the host's
    return tuple(map(os.path.realpath, paths)) if are_here else ()


def _device(mount: Mount, system: str) -> str:
    if mount.kind == "zfs":
        return f"zfs:{mount.source.partition('/')[0]}"
    if not mount.number:
        return ""
    block = os.path.realpath(f"{system}/dev/block/{mount.number}")
    if not os.path.exists(block) and mount.source.startswith("/dev/"):  # btrfs makes up a number for each file system
        block = os.path.realpath(f"{system}/class/block/{os.path.basename(os.path.realpath(mount.source))}")
    return _whole_drive(block) if os.path.exists(block) else mount.number


def _whole_drive(block: str) -> str:
    return os.path.dirname(block) if os.path.exists(f"{block}/partition") else block


def _drives_below(device: str) -> set[str]:
    """Return the physical drives below an encrypted volume, a logical volume or a RAID.  Any other device is its own
    drive.
    """
    names = _names(f"{device}/slaves") if os.path.isabs(device) else []
    blocks = [os.path.realpath(f"{device}/slaves/{name}") for name in names]
    below = (_whole_drive(block) for block in blocks if not _is_clean_cache(block, device))
    return {drive for each in below for drive in _drives_below(each)} or {device}


def _is_clean_cache(block: str, device: str) -> bool:
    """Whether ``block`` is the SSD of the bcache ``device``, and holds only copies.  Its failure then loses nothing."""
    if not os.path.exists(f"{block}/bcache/set"):
        return False
    writes_back = "[writeback]" in _content(f"{device}/bcache/cache_mode")
    return not writes_back and _content(f"{device}/bcache/state") == "clean"


class Hardware(NamedTuple):
    """A drive's model and serial number, and whether it spins.  Each text is "" where the system does not tell it."""

    model: str = ""
    serial: str = ""
    is_rotational: bool = False


def hardware_of(device: str, udev: str = "/run/udev/data") -> Hardware:
    """Return the model and serial number of a FileSystem's ``device``.  It reads only what the kernel and udev have
    cached, so no drive is woken.
    """
    if not os.path.isabs(device):
        return Hardware()
    below = _drives_below(device)
    if len(below) == 1:  # also an encrypted or logical volume on one drive
        (device,) = below
    lines = _content(f"{udev}/b{_content(f'{device}/dev')}").splitlines()
    known = dict(line.removeprefix("E:").partition("=")[::2] for line in lines)
    model = known.get("ID_MODEL", "").replace("_", " ") or _content(f"{device}/device/model")
    serial = known.get("ID_SERIAL_SHORT") or _content(f"{device}/device/serial") or _content(f"{device}/serial")
    serial = serial or _content(f"{device}/device/vpd_pg80", skip=4)  # SCSI's page has a header
    return Hardware(model, serial, _content(f"{device}/queue/rotational") == "1")


def _names(folder: str) -> list[str]:
    try:
        return os.listdir(folder)
    except OSError:
        return []


def _content(path: str, skip: int = 0) -> str:
    try:
        with open(path, "rb") as file:
            return file.read(1 << 16)[skip:].decode(errors="replace").strip(" \n\0")
    except OSError:
        return ""


def _config_path(name: str) -> str:
    home = os.environ.get("XDG_CONFIG_HOME") or os.path.join(os.path.expanduser("~"), ".config")
    return os.path.join(home, "dfs", name)


def remembered(name: str = MOUNTS) -> dict[str, str]:
    """Read a file in which this user's earlier starts have kept notes: by default the mount points of the disks, by
    path.

    It only keeps `dfs serve` from a wrong start while disks are unmounted. No start needs it.
    """
    try:
        with open(_config_path(name), encoding="ascii") as file:
            return {str(key): str(value) for key, value in json.load(file).items()}
    except OSError, ValueError, AttributeError:
        return {}


def remember(values: Mapping[str, str], name: str = MOUNTS) -> None:
    """Add these entries to the file that :func:`remembered` reads.  Nothing happens if the home folder cannot be
    written.
    """
    known = remembered(name)
    path = _config_path(name)
    if any(known.get(key) != value for key, value in values.items()):
        with suppress(OSError, DiskError):
            os.makedirs(os.path.dirname(path), exist_ok=True)
            content = json.dumps(dict(list({**known, **values}.items())[-MAX_REMEMBERED:]))
            replace_file(RealDisk(), path, content.encode())
