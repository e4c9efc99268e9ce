"""The ballast of a metadata member: a file that holds disk space in reserve, and is shrunk when the disk is full.

On a disk that another program has filled, the ballast frees space for what cannot be allocated in advance: new files,
and any write on a file system that copies on write.  A program that is still writing would take the space at once, so
the member waits until that program has met the end of the disk.  It takes the ballast again from space that comes back,
long before uploads may use that.

ZFS, ext3 and some others cannot allocate space in advance.  There the ballast is the whole reserve, and it is written.

Everything here but :func:`wanted` blocks.
"""

from contextlib import closing, suppress
from hashlib import shake_128

from dfs.disk.errors import DiskFull, NotFound
from dfs.disk.interfaces import IDisk, IDiskFile, Space
from dfs.disk.preallocation import release
from dfs.disk.watermarks import LAST_PART, LOG_WATERMARK, MIB, Watermarks

NAME = "ballast"
FORMER_NAME = "raft/reserve"  # of format version 3 and before

FILLING_BYTES = 256 << 10
QUIET_POLLS = 5
"""A disk that has lost FILLING_BYTES within so many polls is being filled.  One poll would not do: just before its end,
a file system can stall the writer for seconds while it commits its journal."""

MIN_WRITTEN = LOG_WATERMARK + 2 * LAST_PART
"""A member needs LOG_WATERMARK and LAST_PART to take any change.  The rest is what it can write on a full disk."""
MAX_WRITTEN = 64 * MIB
WRITTEN_AT_ONCE = 4 * MIB
"""Requests wait while the ballast is written, so beyond MIN_WRITTEN it grows by only so much at each poll."""


def wanted(watermarks: Watermarks, held: int, space: Space, before: int, is_whole_reserve: bool) -> int:
    """Compute how long the ballast file should be now.  Pure.

    :param held: its length.
    :param before: the most bytes that could be written at one of the last QUIET_POLLS polls.
    :param is_whole_reserve: the log and the tables hold no space in advance.
    """
    if space.writable < watermarks.log:
        return held if before - space.writable >= FILLING_BYTES else 0
    longest = max(watermarks.ballast, MIN_WRITTEN) if is_whole_reserve else watermarks.ballast
    length = min(longest, held + max(0, space.free - watermarks.healing))
    return length if length - held >= MIB or held > 2 * length else held


def held(disk: IDisk, folder: str) -> int:
    """The present length of the ballast file.  ZFS counts the blocks of a file only some seconds after they were
    written, so its size counts too.
    """
    try:
        found = disk.stat(f"{folder}/{NAME}")
    except NotFound:
        return 0
    return max(found.allocated, found.length)


def resize(disk: IDisk, folder: str, length: int) -> None:
    """Resize the ballast file.  If the disk lacks the free space, the ballast stays shorter.  Raises DiskError."""
    with suppress(DiskFull), closing(disk.open(f"{folder}/{NAME}", create=True)) as file:
        if length < held(disk, folder):
            release(file, 0)
        if length:
            file.allocate(length)
            if held(disk, folder) < length - MIB:
                _write(file, min(length, MAX_WRITTEN))


def _write(file: IDiskFile, length: int) -> None:
    """Append bytes that can be neither compressed nor deduplicated, up to that length."""
    start = file.size()
    if (more := min(length - start, max(MIN_WRITTEN - start, WRITTEN_AT_ONCE))) > 0:
        file.pwrite([shake_128(f"{file.path} {start}".encode()).digest(more)], start)


def before_start(disk: IDisk, folder: str) -> None:
    """Release the ballast if the disk is full, because the tables need space to open.  Raises DiskError."""
    if disk.exists(f"{folder}/{FORMER_NAME}"):
        disk.unlink(f"{folder}/{FORMER_NAME}")
    if held(disk, folder) and disk.space(folder).writable < LOG_WATERMARK:
        resize(disk, folder, 0)
