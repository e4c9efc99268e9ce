"""Turns off btrfs's copy-on-write for a folder's files, as ``chattr +C`` does (doc/adr/disk-space.md).

btrfs keeps no checksums of such files.  So it is left alone where it has a second copy, because it needs the checksums
to tell which copy is sound.  Everything here blocks.
"""

import fcntl
from struct import Struct, calcsize

# linux/btrfs.h, linux/btrfs_tree.h and linux/fs.h
SPACE_INFO = 0xC0109414
GET_FLAGS = 0x80006601 | calcsize("l") << 16
SET_FLAGS = 0x40006602 | calcsize("l") << 16
NO_COW = 0x800000
DATA = 1
REDUNDANT = 0x7F0  # RAID 1, DUP, RAID 10, 5, 6, 1C3 and 1C4

SLOTS = 32
"""More than there are kinds of block groups."""

_HEADER = Struct("=QQ")  # slots offered, slots filled
_GROUP = Struct("=QQQ")  # kind, bytes allotted, bytes used
_FLAGS = Struct("=I4x")


def keeps_one_copy(descriptor: int) -> bool:
    """Whether this open folder lies on a btrfs that keeps one copy of its data."""
    kinds = [kind for kind in _kinds_of_block_groups(descriptor) if kind & DATA]
    return bool(kinds) and not any(kind & REDUNDANT for kind in kinds)


def _kinds_of_block_groups(descriptor: int) -> list[int]:
    """The type flags of each kind of block group that this btrfs has.  Empty on another file system."""
    try:
        answer = fcntl.ioctl(descriptor, SPACE_INFO, _HEADER.pack(SLOTS, 0) + bytes(SLOTS * _GROUP.size))
    except OSError:  # other file systems do not know the request, and say so with many different numbers
        return []
    groups = list(_GROUP.iter_unpack(answer[_HEADER.size :]))[: _HEADER.unpack_from(answer)[1]]
    return [kind for kind, _, _ in groups]


def stop_copying(descriptor: int) -> None:
    """Turn off copy-on-write for the files and folders that are created in this open folder from now on.  Raises
    OSError.
    """
    (flags,) = _FLAGS.unpack(fcntl.ioctl(descriptor, GET_FLAGS, bytes(_FLAGS.size)))
    if not flags & NO_COW:
        fcntl.ioctl(descriptor, SET_FLAGS, _FLAGS.pack(flags | NO_COW))
