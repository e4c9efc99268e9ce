"""The reserve of a metadata member: a file that only holds space, for the day on which another program fills the disk.

The member gives it back as late as it can.  A program that is still writing would take the space at once, so the member
waits until that program has met the end of the disk.  It gives back one half at first, and the other when it must.
Whatever space comes back later goes to the reserve before any chunk server may use it.

Everything here but :func:`wanted` blocks.
"""

from __future__ import annotations

from contextlib import closing, suppress

from dfs.disk.errors import DiskFull, NotFound
from dfs.disk.interfaces import IDisk, Space
from dfs.disk.marks import LOG_MARK, MIB, Marks

NAME = "reserve"
FORMER_NAME = "raft/reserve"  # of format version 3 and before

FALLING = 256 << 10
"""A disk that has lost so many bytes since the last look is being filled, and will be full within seconds."""


def wanted(marks: Marks, held: int, space: Space, before: int) -> int:
    """How long the reserve should be now.  Pure.

    :param held: its length.
    :param before: the bytes that could be written at the last look.
    """
    if space.writable < marks.log:
        if before - space.writable >= FALLING:
            return held
        return held // 2 if held > marks.member * 3 // 4 else 0
    length = min(marks.member, held + max(0, space.free - marks.healing))
    return length if length - held >= MIB or held > 2 * length else held


def held(disk: IDisk, folder: str) -> int:
    """The length of the reserve.  It is 0 on a file system that cannot reserve space."""
    try:
        return disk.stat(f"{folder}/{NAME}").allocated
    except NotFound:
        return 0


def resize(disk: IDisk, folder: str, length: int) -> None:
    """If the disk has no room for it, the reserve stays shorter.  Raises DiskError."""
    with suppress(DiskFull), closing(disk.open(f"{folder}/{NAME}", create=True)) as file:
        if length < held(disk, folder):
            file.truncate(0)
        if length:
            file.allocate(length)


def before_start(disk: IDisk, folder: str) -> None:
    """The tables need space to open, so on a full disk the whole reserve is given back first.  Raises DiskError."""
    if disk.exists(f"{folder}/{FORMER_NAME}"):
        disk.unlink(f"{folder}/{FORMER_NAME}")
    if held(disk, folder) and disk.space(folder).writable < LOG_MARK:
        resize(disk, folder, 0)
