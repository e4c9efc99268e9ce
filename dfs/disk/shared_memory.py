"""Reads the shared memory of another process, on Linux.

Shared memory is a file that lies on no disk, and that another process opens through /proc.  Its address names a
process, a descriptor and the random name of the file.  Only the same user can learn that name.
"""

from __future__ import annotations

import errno
import os
import re

_ADDRESS = re.compile(r"(/proc/[0-9]+/fd/[0-9]+) (dfs-[0-9a-f]{32})")


def new_name() -> str:
    return f"dfs-{os.urandom(16).hex()}"


def address_of(descriptor: int, name: str) -> str:
    return f"/proc/{os.getpid()}/fd/{descriptor} {name}"


def read(address: str, length: int, offset: int) -> bytes:
    """
    Read a range of another process's shared memory.  Raises OSError.

    The file is held without being opened until it is known to be that memory, and this user's.  Otherwise a client
    could have any file read that some process has open, or one that hangs.
    """
    if (found := _ADDRESS.fullmatch(address)) is None:
        raise OSError(errno.EINVAL, "its address is malformed")
    if os.lstat(found[1]).st_uid != os.geteuid():
        raise OSError(errno.EACCES, "it belongs to another user")
    held = os.open(found[1], os.O_PATH | os.O_CLOEXEC)
    try:
        if os.readlink(path := f"/proc/self/fd/{held}") != f"/memfd:{found[2]} (deleted)":
            raise OSError(errno.ENOENT, "it is gone")
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    finally:
        os.close(held)
    try:
        content = os.pread(descriptor, length, offset)
    finally:
        os.close(descriptor)
    if len(content) < length:
        raise OSError(errno.EINVAL, "it is too short")
    return content
