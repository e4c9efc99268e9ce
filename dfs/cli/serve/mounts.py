"""Which file system and device a folder is on, and where file systems should be mounted. Everything here blocks."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Mapping
from contextlib import suppress

from attrs import frozen

MAX_REMEMBERED = 256


@frozen
class FileSystem:
    """:ivar device: equal for folders that fail together: those of one file system, one drive or one ZFS pool."""

    mount: str
    device: str


def file_system_of(path: str) -> FileSystem:
    """The file system that holds a real path, or would hold it if it were made. Raises OSError."""
    with open("/proc/self/mountinfo", "rb") as file:
        return find(os.fsdecode(file.read()), path)


def find(mountinfo: str, path: str) -> FileSystem:
    """See proc(5) for the lines. Of several mounts that cover a path the last one hides the others."""
    found = FileSystem("/", "")
    for line in mountinfo.splitlines():
        head, _, tail = line.partition(" - ")
        _, _, number, _, mount, *_ = head.split(" ")
        kind, source, *_ = tail.split(" ")
        mount = _unescaped(mount)
        if is_within(path, mount) and (mount != "/" or found.mount == "/"):
            found = FileSystem(mount, _device(number, kind, source))
    return found


def is_within(path: str, folder: str) -> bool:
    return f"{path}/".startswith(f"{folder.rstrip('/')}/")


def _unescaped(text: str) -> str:
    return re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), text)


def _device(number: str, kind: str, source: str) -> str:
    if kind == "zfs":
        return f"zfs:{source.partition('/')[0]}"
    block = os.path.realpath(f"/sys/dev/block/{number}")
    if os.path.exists(f"{block}/partition"):
        return os.path.dirname(block)
    return block if os.path.exists(block) else number


def listed_in_fstab(fstab: str = "/etc/fstab") -> set[str]:
    """The mount points that the system should mount."""
    try:
        with open(fstab, "rb") as file:
            rows = [line.split() for line in os.fsdecode(file.read()).splitlines()]
    except OSError:
        return set()
    return {_unescaped(row[1]).rstrip("/") for row in rows if row[1:] and row[0][0] != "#" and row[1][0] == "/"} - {""}


def _memory() -> str:
    home = os.environ.get("XDG_CONFIG_HOME") or os.path.join(os.path.expanduser("~"), ".config")
    return os.path.join(home, "dfs", "mounts.json")


def remembered() -> dict[str, str]:
    """The mount points of the disks that this user has served, by path.

    They only keep `dfs serve` from making a new cluster while all its disks are unmounted. No start needs them.
    """
    try:
        with open(_memory(), encoding="ascii") as file:
            return {str(path): str(mount) for path, mount in json.load(file).items()}
    except (OSError, ValueError, AttributeError):
        return {}


def remember(mounts: Mapping[str, str]) -> None:
    """Add to :func:`remembered`, unless the home folder cannot be written."""
    known = remembered()
    if any(known.get(path) != mount for path, mount in mounts.items()):
        with suppress(OSError):
            os.makedirs(os.path.dirname(_memory()), exist_ok=True)
            with open(_memory(), "w", encoding="ascii") as file:
                json.dump(dict(list({**known, **mounts}.items())[-MAX_REMEMBERED:]), file)
