"""Syncs many files with one syncfs(2) instead of an fdatasync for each, where that is as safe.

It is used on ext4 and XFS from Linux 5.17 on.  Earlier kernels hide the errors of the file system's own sync, and
other file systems, FUSE above all, may take the call and do nothing.

The call also waits for all that other programs have written.  Behind a large copy that takes so long that the disk
would seem to hang, so it is not used while the kernel holds much that is unwritten.  Everything here blocks.
"""

import ctypes
import errno
import os
import re
import sys

SAFE = (0xEF53, 0x58465342)  # linux/magic.h: ext4, XFS
FIRST_KERNEL = (5, 17)
MAX_DIRTY = 256 << 20  # bytes; a spinning disk writes them in two seconds
MEMINFO = "/proc/meminfo"
WRITE_AND_WAIT = 7  # all three flags of sync_file_range(2)
REFUSED = (errno.ENOSYS, errno.EPERM)  # a sandbox does not allow the call

_libc = ctypes.CDLL(None, use_errno=True)


def is_safe(descriptor: int) -> bool:
    """Whether syncfs makes this file as durable as fdatasync would, given the kernel and the file system."""
    release = tuple(map(int, re.findall(r"[0-9]+", os.uname().release)[:2]))
    if sys.platform != "linux" or release < FIRST_KERNEL or not hasattr(_libc, "syncfs"):
        return False
    found = (ctypes.c_long * 32)()  # more than a struct statfs, which begins with the type
    return _libc.fstatfs(descriptor, found) == 0 and found[0] in SAFE


def is_quick() -> bool:
    """Whether syncfs would be quick, because the kernel has at most MAX_DIRTY unwritten bytes on all disks together."""
    try:
        with open(MEMINFO, "rb") as file:
            found = re.search(rb"^Dirty: +([0-9]+) kB", file.read(), re.MULTILINE)
    except OSError:  # a sandbox hides the file, or no descriptor is left
        return False
    return found is not None and int(found[1]) << 10 <= MAX_DIRTY


def sync(descriptor: int) -> bool:
    """Sync the whole file system of an open file.  False if that cannot be promised, so that each has to be synced.
    Raises OSError, but not for errors from before this file was opened: see :func:`is_written`.
    """
    if not is_safe(descriptor) or not is_quick():
        return False
    if _libc.syncfs(descriptor) == 0:
        return True
    if (number := ctypes.get_errno()) in (errno.ENOSPC, errno.EDQUOT, *REFUSED):
        return False  # each file still has its own error, if any
    raise OSError(number, os.strerror(number))


def write_back(descriptor: int) -> None:
    """Call syncfs on any file system, without trusting it.  Each file must still be synced, but that is then cheap."""
    if hasattr(_libc, "syncfs") and is_quick():
        _libc.syncfs(descriptor)


def is_written(descriptor: int) -> bool:
    """Whether the kernel says that no write of this file has failed.  Raises OSError if one has, which no later
    fdatasync reports again."""
    if _libc.sync_file_range(descriptor, ctypes.c_int64(0), ctypes.c_int64(0), WRITE_AND_WAIT) == 0:
        return True
    if (number := ctypes.get_errno()) in REFUSED:
        return False
    raise OSError(number, os.strerror(number))
