"""Space that a file holds behind its end.  No other program can take it, and the file can grow into it on a full disk.

A file system that cannot allocate space in advance holds none.  Everything here blocks and raises DiskError.
"""

from __future__ import annotations

from contextlib import suppress

from dfs.disk.errors import DiskFull
from dfs.disk.interfaces import IDisk, IDiskFile


def preallocate(disk: IDisk, file: IDiskFile, length: int) -> int:
    """Have the first ``length`` bytes of the file allocated, if the disk has room.  Returns how many it has now."""
    allocated = disk.stat(file.path).allocated
    if allocated >= length:
        return allocated
    with suppress(DiskFull):
        file.allocate(length)
    return disk.stat(file.path).allocated


def cut_tail(disk: IDisk, file: IDiskFile, length: int) -> None:
    """Truncate the file durably.  That frees the space behind its end, so the file takes it again at once."""
    found = disk.stat(file.path)
    file.truncate(length)
    file.sync()
    if found.allocated > found.length:
        preallocate(disk, file, found.allocated)


def release(file: IDiskFile, length: int) -> None:
    """Give back what a file of this length holds behind its end.  After a crash or an error it may end in one more
    byte, a zero."""
    file.truncate(length + 1)  # btrfs does nothing if the length stays the same
    file.truncate(length)
    file.sync()  # ext4 hands freed blocks out only after that
