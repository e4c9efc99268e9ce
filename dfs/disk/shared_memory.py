"""Memory that processes share, on Linux.

It is a file that lies on no disk, and that another process opens through /proc.  Its address names a process, a
descriptor and the random name of the file.  Only the same user can learn that name.  The file is sealed against
shrinking, which would kill a process that has mapped it.
"""

import ctypes
import errno
import fcntl
import gc
import mmap
import os
import re
from weakref import WeakSet, WeakValueDictionary

from zope.interface import implementer

from dfs.disk.interfaces import ISharedMemory

_ADDRESS = re.compile(r"(/proc/[0-9]+/fd/[0-9]+) (dfs-[0-9a-f]{32})")
# Some builds of Python, such as conda-forge's, have neither os.memfd_create nor these constants.
MFD_CLOEXEC = 1
MFD_ALLOW_SEALING = 2
F_ADD_SEALS = 1033
F_GET_SEALS = 1034
F_SEAL_SHRINK = 2
O_PATH = 0o10000000

_libc = ctypes.CDLL(None, use_errno=True)
_mapped: WeakValueDictionary[str, mmap.mmap] = WeakValueDictionary()
_closed: WeakSet[mmap.mmap] = WeakSet()


def memory_file(name: str) -> int:
    """Create an anonymous file in memory (memfd), and return its descriptor.  Raises OSError."""
    descriptor: int = _libc.memfd_create(name.encode(), MFD_CLOEXEC | MFD_ALLOW_SEALING)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor


@implementer(ISharedMemory)
class SharedMemory:
    """A region of memory that other processes of the same user can map by its ``address``.  Raises OSError."""

    def __init__(self, length: int) -> None:
        if _closed:  # the frames of a failed upload may be all that keeps a former one mapped
            gc.collect()
        name = f"dfs-{os.urandom(16).hex()}"
        self._file = file = os.fdopen(memory_file(name), "r+b", buffering=0)
        self.address = f"/proc/{os.getpid()}/fd/{file.fileno()} {name}"
        try:
            file.truncate(length)
            fcntl.fcntl(file, F_ADD_SEALS, F_SEAL_SHRINK)
            self._mapping = mmap.mmap(file.fileno(), length)
            self.view = memoryview(self._mapping)
        except OSError:
            file.close()
            raise

    def close(self) -> None:
        self._file.close()
        _closed.add(self._mapping)


def view_of(address: str) -> memoryview:
    """Map another process's shared memory by its address, read-only.  It stays mapped while any view of it is in use.
    Raises OSError.
    """
    if (mapping := _mapped.get(address)) is None:
        mapping = _mapped[address] = _map(address)
    return memoryview(mapping)


def _map(address: str) -> mmap.mmap:
    """Map the shared memory at this address, after checking that it is such memory and belongs to this user.

    The file is held with O_PATH, unopened, until that is known.  Otherwise a client could have any file read that some
    process has open, or one that hangs.
    """
    if (found := _ADDRESS.fullmatch(address)) is None:
        raise OSError(errno.EINVAL, "its address is malformed")
    if os.lstat(found[1]).st_uid != os.geteuid():
        raise OSError(errno.EACCES, "it belongs to another user")
    held = os.open(found[1], O_PATH | os.O_CLOEXEC)
    try:
        if os.readlink(path := f"/proc/self/fd/{held}") != f"/memfd:{found[2]} (deleted)":
            raise OSError(errno.ENOENT, "it is gone")
        with open(path, "rb", buffering=0) as file:
            if not fcntl.fcntl(file, F_GET_SEALS) & F_SEAL_SHRINK or not os.fstat(file.fileno()).st_size:
                raise OSError(errno.EINVAL, "it is empty, or not sealed")
            return mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ)
    finally:
        os.close(held)
