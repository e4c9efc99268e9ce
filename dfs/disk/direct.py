"""Direct I/O: a disk whose files can bypass the kernel's page cache when writing (O_DIRECT).

Chunk servers sync a streamed chunk at once, and seldom read it soon.  Copying it into fresh pages of the cache was most
of their CPU time, and pushed out what is read often.  Ordinary reads still use the cache.

O_DIRECT promises nothing about durability, so every sync stays as it is.  It takes only whole pages from aligned
memory.  Pages that lie otherwise are copied into a buffer that is used again, and a last partial page is written in the
ordinary way.  So is everything on a file system that refuses O_DIRECT.
"""

import ctypes
import errno
import fcntl
import mmap
import os
import threading
from collections import deque
from collections.abc import Callable, Iterator, Sequence

from dfs.disk.errors import DiskError
from dfs.disk.real import PAGE, OpenFiles, RealDisk, RealFile, rest_of, translated

MIN_DIRECT_BYTES = 256 << 10
BUFFER_BYTES = 2 << 20
MAX_IDLE_BUFFERS = 4  # buffers, of which a write needs one

type Piece = bytes | memoryview | bytearray
type Write = Callable[[Sequence[Piece], int], int]


def _is_aligned(view: memoryview) -> bool:
    """Whether the buffer is at least a page long, and its address is page-aligned."""
    buffer = (ctypes.c_void_p * 16)()  # room for a Py_buffer, whose first field is the address
    ctypes.pythonapi.PyObject_GetBuffer(ctypes.py_object(view), buffer, 0)
    address: int = buffer[0] or 0
    ctypes.pythonapi.PyBuffer_Release(buffer)
    return len(view) >= PAGE and address % PAGE == 0


def _fillings(buffer: memoryview, pieces: Sequence[Piece]) -> Iterator[memoryview]:
    """Copy the pieces into the aligned ``buffer``, and yield its whole pages each time it is full, and at the end.  A
    single aligned piece is not copied.
    """
    if len(pieces) == 1 and _is_aligned(whole := memoryview(pieces[0])):
        yield whole[: len(whole) - len(whole) % PAGE]
        return
    filled = 0
    for rest in rest_of(pieces, 0):
        while rest:
            part = rest[: len(buffer) - filled]
            buffer[filled : filled + len(part)] = part
            rest = rest[len(part) :]
            filled = filled + len(part)
            if filled == len(buffer):
                yield buffer
                filled = 0
    if filled >= PAGE:
        yield buffer[: filled - filled % PAGE]


class PageWriter:
    """Splits each write into whole pages, which use direct I/O, and a remainder, which does not.  The simulated disks
    use it too.

    :param min_direct_bytes: bytes from which a write is direct.
    :ivar is_refused: the file system does not take O_DIRECT, or not for pages.
    """

    def __init__(self, min_direct_bytes: int = MIN_DIRECT_BYTES) -> None:
        self._min_direct_bytes = min_direct_bytes
        self.is_refused = not hasattr(os, "O_DIRECT")
        self._buffers: deque[memoryview] = deque(maxlen=MAX_IDLE_BUFFERS)  # those that no write uses now

    def write(self, pieces: Sequence[Piece], offset: int, direct: Write, ordinary: Write) -> int:
        """Write the pieces at ``offset`` as IDiskFile.pwrite does: whole pages with ``direct``, and the rest with
        ``ordinary``.  ``direct`` gets one aligned piece, and may write less of it.
        """
        if self.is_refused or offset % PAGE or sum(map(len, pieces)) < self._min_direct_bytes:
            return ordinary(pieces, offset)
        buffer = self._take_buffer()
        written = 0
        try:
            for pages in _fillings(buffer, pieces):
                count = direct([pages], offset + written)
                written += count
                if count < len(pages):  # the ordinary way goes on, and meets the error
                    break
        except DiskError as error:
            if error.errno != errno.EINVAL:
                raise
            self.is_refused = True
        finally:
            self._buffers.append(buffer)
        rest = rest_of(pieces, written)
        return written + (ordinary(rest, offset + written) if rest else 0)

    def _take_buffer(self) -> memoryview:
        try:
            return self._buffers.pop()
        except IndexError:
            return memoryview(mmap.mmap(-1, BUFFER_BYTES, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS))


class DirectFile(RealFile):
    """An open file that can write with O_DIRECT.  Made by :meth:`DirectDisk.open` only."""

    def __init__(self, path: str, descriptor: int, pages: PageWriter, files: OpenFiles | None) -> None:
        super().__init__(path, descriptor, files)
        self._pages = pages
        self._bypasses = False
        self._mode = threading.Lock()  # O_DIRECT belongs to the descriptor, so no other call may run while it is set

    def bypass_cache(self, bypasses: bool = True) -> None:
        self._bypasses = bypasses

    def pread(self, length: int, offset: int) -> bytes:
        with self._mode:
            return super().pread(length, offset)

    def pwrite(self, pieces: Sequence[Piece], offset: int) -> int:
        if not self._bypasses:
            return super().pwrite(pieces, offset)
        with self._mode:
            return self._pages.write(pieces, offset, self._write_direct, super().pwrite)

    def _write_direct(self, pages: Sequence[Piece], offset: int) -> int:
        descriptor = self.fileno()
        with translated(self.path):
            flags = fcntl.fcntl(descriptor, fcntl.F_GETFL)
            fcntl.fcntl(descriptor, fcntl.F_SETFL, flags | os.O_DIRECT)
            try:
                return os.pwrite(descriptor, pages[0], offset)
            finally:
                fcntl.fcntl(descriptor, fcntl.F_SETFL, flags)


class DirectDisk(RealDisk):
    """A disk whose files can use direct I/O.  All of them must be on one file system."""

    def __init__(self, files: OpenFiles | None = None, min_direct_bytes: int = MIN_DIRECT_BYTES) -> None:
        super().__init__(files)
        self.pages = PageWriter(min_direct_bytes)

    def _file(self, path: str, descriptor: int, writable: bool) -> RealFile:
        if writable:
            return DirectFile(path, descriptor, self.pages, self._files)
        return super()._file(path, descriptor, writable)
