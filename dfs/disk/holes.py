"""Tells beforehand whether a hole of a few pages would free their space (doc/adr/segments.md).

The call that punches a hole succeeds on file systems where it frees nothing.  Looking afterwards does not tell either.
On btrfs the file's block count falls although no space is freed.  Elsewhere it stays when a hole is punched again, and
other writers move the free space all the time.  Everything here blocks.
"""

import os
from pathlib import Path

MAX_BLOCK = 4096  # a file system with larger blocks would keep much of each hole
MAX_SMALL_FOLDER = 2 * MAX_BLOCK  # what a folder of one block may take, with another for its extended attributes


def frees_space(descriptor: int, path: str) -> bool:
    """Whether holes in this open file would free their space.  Raises OSError."""
    found = os.fstatvfs(descriptor)
    is_btrfs = found.f_files == 0  # it has no count of inodes; unlike its name, that shows through an overlay
    if is_btrfs or found.f_bsize > MAX_BLOCK:
        return False
    return not _allocates_clusters(path)


def _allocates_clusters(path: str) -> bool:
    """Whether the file system allots several blocks at once, as ext4 with ``bigalloc`` does.

    It reports small blocks all the same.  But a folder of one block then takes a whole cluster.
    """
    for folder in Path(os.path.abspath(path)).parents:
        found = os.stat(folder)
        if found.st_size <= MAX_BLOCK:
            return found.st_blocks * 512 > MAX_SMALL_FOLDER
        if os.path.ismount(folder):
            break
    return False
