"""Finds the holes of an open file, for ``lseek`` and ``st_blocks``.  They lie in its local copy and in the cluster.

As on ext4, only a whole block counts as a hole.
"""

from collections.abc import Awaitable, Callable

from dfs.mount.local_copy import MIN_HOLE, LocalCopy
from dfs.protocol.messages import FileInfo

type SeekStored = Callable[[FileInfo | None, int, bool], Awaitable[int]]
"""Gives the next offset of a stored file that lies in a hole, or else outside one, or the file's size.  None stands for
the stored version of the open file."""


def hole_bytes(copy: LocalCopy, stored_size: int, stored_holes: int) -> int:
    """The bytes of a changed file that lie in holes, at least.  Too many would make ``tar`` skip data."""
    made = sum(each.length for each in copy.stored if each.is_hole)
    kept = sum(each.length for each in copy.stored if not each.is_hole and each.file is None)
    return made + max(0, kept - (stored_size - stored_holes))


async def find_data(copy: LocalCopy, offset: int, seek_stored: SeekStored) -> int:
    """The first offset from this one on whose block has data, or else the file's size."""
    found = await _next(copy, offset - offset % MIN_HOLE, False, seek_stored)
    return found if found == copy.size else max(offset, found - found % MIN_HOLE)


async def find_hole(copy: LocalCopy, offset: int, seek_stored: SeekStored) -> int:
    """The first offset from this one on whose block is a hole, or else the file's size."""
    at = offset - offset % MIN_HOLE
    while True:
        start = await _next(copy, at, True, seek_stored)
        start += -start % MIN_HOLE
        if start >= copy.size:
            return copy.size
        at = await _next(copy, start, False, seek_stored)
        if at >= min(start + MIN_HOLE, copy.size):
            return max(offset, start)


async def _next(copy: LocalCopy, offset: int, to_hole: bool, seek_stored: SeekStored) -> int:
    """The first byte from ``offset`` on that lies in a hole, or else outside one.  The file's size if none does."""
    while offset < copy.size:
        stored, end = copy.range_at(offset)
        if stored is not None and not stored.is_hole:
            found = offset + await seek_stored(stored.file, stored.offset, to_hole) - stored.offset
            if found < end:
                return found
        elif (stored is not None) == to_hole:
            return offset
        offset = end
    return copy.size
