"""Which file system and device a folder is on, and where file systems should be mounted. Everything here blocks."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from attrs import frozen

from dfs.disk.errors import DiskError
from dfs.disk.real import RealDisk
from dfs.protocol.security.keys import replace_file

MOUNTS = "mounts.json"
ROOTS = "mount-roots.json"
MAX_REMEMBERED = 256


@frozen
class FileSystem:
    """:ivar device: equal for folders that fail together: those of one file system, one drive or one ZFS pool.
    :ivar root: which folder of the file system or subvolume is mounted.  Only a bind mount has another one than "/".
    :ivar is_tmpfs: a whole tmpfs is mounted, and not one of its folders.
    """

    mount: str
    device: str
    root: str = "/"
    is_tmpfs: bool = False


def file_system_of(path: str) -> FileSystem:
    """The file system that holds a real path, or would hold it if it were made. Raises OSError."""
    return find(_mountinfo(), path)


def mount_points() -> set[str]:
    """Raises OSError."""
    return {_unescaped(line.split(" ")[4]) for line in _mountinfo().splitlines()}


def _mountinfo() -> str:
    with open("/proc/self/mountinfo", "rb") as file:
        return os.fsdecode(file.read())


def find(mountinfo: str, path: str, system: str = "/sys") -> FileSystem:
    """See proc(5) for the lines. Of several mounts that cover a path the last one hides the others."""
    found = FileSystem("/", "")
    for line in mountinfo.splitlines():
        head, _, tail = line.partition(" - ")
        _, _, number, root, mount, *_ = head.split(" ")
        kind, source, *_ = tail.split(" ")
        mount = _unescaped(mount)
        if is_within(path, mount) and (mount != "/" or found.mount == "/"):
            if subvolume := re.search(r",subvol=(/[^,]+)", tail):
                root = root.removeprefix(subvolume[1]) or "/"
            device = _device(number, kind, _unescaped(source), system)
            found = FileSystem(mount, device, _unescaped(root), (kind, root) == ("tmpfs", "/"))
    return found


def is_within(path: str, folder: str) -> bool:
    return f"{path}/".startswith(f"{folder.rstrip('/')}/")


def _unescaped(text: str) -> str:
    return re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), text)


def _device(number: str, kind: str, source: str, system: str) -> str:
    if kind == "zfs":
        return f"zfs:{source.partition('/')[0]}"
    block = os.path.realpath(f"{system}/dev/block/{number}")
    if not os.path.exists(block) and source.startswith("/dev/"):  # btrfs makes up a number for each file system
        block = os.path.realpath(f"{system}/class/block/{os.path.basename(os.path.realpath(source))}")
    if os.path.exists(f"{block}/partition"):
        return os.path.dirname(block)
    return block if os.path.exists(block) else number


class Hardware(NamedTuple):
    """What is printed on a drive, and whether it spins.  Each text is "" where the system does not tell it."""

    model: str = ""
    serial: str = ""
    is_rotational: bool = False


def hardware_of(device: str, udev: str = "/run/udev/data") -> Hardware:
    """Of a FileSystem's ``device``.  It reads only what the kernel and udev have cached, so no drive is woken."""
    if not os.path.isabs(device):
        return Hardware()
    below = _names(f"{device}/slaves")
    if len(below) == 1:  # an encrypted or logical volume on one drive
        block = os.path.realpath(f"{device}/slaves/{below[0]}")
        return hardware_of(os.path.dirname(block) if os.path.exists(f"{block}/partition") else block, udev)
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


def listed_in_fstab(fstab: str = "/etc/fstab") -> set[str]:
    """The mount points that the system should mount."""
    try:
        with open(fstab, "rb") as file:
            rows = [line.split() for line in os.fsdecode(file.read()).splitlines()]
    except OSError:
        return set()
    return {_unescaped(row[1]).rstrip("/") for row in rows if row[1:] and row[0][0] != "#" and row[1][0] == "/"} - {""}


def _memory(name: str) -> str:
    home = os.environ.get("XDG_CONFIG_HOME") or os.path.join(os.path.expanduser("~"), ".config")
    return os.path.join(home, "dfs", name)


def remembered(name: str = MOUNTS) -> dict[str, str]:
    """What this user's earlier starts have noted, by default the mount points of the disks by path.

    It only keeps `dfs serve` from a wrong start while disks are unmounted. No start needs it.
    """
    try:
        with open(_memory(name), encoding="ascii") as file:
            return {str(key): str(value) for key, value in json.load(file).items()}
    except (OSError, ValueError, AttributeError):
        return {}


def remember(values: Mapping[str, str], name: str = MOUNTS) -> None:
    """Add to :func:`remembered`, unless the home folder cannot be written."""
    known = remembered(name)
    path = _memory(name)
    if any(known.get(key) != value for key, value in values.items()):
        with suppress(OSError, DiskError):
            os.makedirs(os.path.dirname(path), exist_ok=True)
            content = json.dumps(dict(list({**known, **values}.items())[-MAX_REMEMBERED:]))
            replace_file(RealDisk(), path, content.encode())
