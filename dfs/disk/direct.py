"""A disk whose long writes go past the kernel's page cache (O_DIRECT).

Chunk servers sync what they write at once, and seldom read it soon.  Copying it into fresh pages of the cache was most
of their CPU time, and pushed out what is read often.  Reads still use the cache.

O_DIRECT promises nothing about durability, so every sync stays as it is.  It takes only whole pages from aligned
memory: they are copied into a buffer that is used again, and a last partial page is written in the ordinary way.  So
is everything on a file system that refuses O_DIRECT.
"""

from __future__ import annotations

import errno
import fcntl
import mmap
import os
import threading
from collections import deque
from collections.abc import Iterator, Sequence

from dfs.disk.real import PAGE, OpenFiles, RealDisk, RealFile, rest_of, translated

LEAST = 256 << 10
"""Bytes from which a write is direct.  A group of small replicas is shorter, and stays in the cache for its readers."""

BUFFER = 2 << 20
KEPT = 4  # buffers, of which a write needs one

Piece = bytes | memoryview | bytearray


def _fillings(buffer: memoryview, pieces: Sequence[Piece]) -> Iterator[memoryview]:
    """The whole pages of the pieces, one filling of the buffer after the other."""
    filled = 0
    for rest in rest_of(pieces, 0):
        while rest:
            part = rest[: len(buffer) - filled]
            buffer[filled : filled + len(part)] = part
            rest, filled = rest[len(part) :], filled + len(part)
            if filled == len(buffer):
                yield buffer
                filled = 0
    if filled >= PAGE:
        yield buffer[: filled - filled % PAGE]


class DirectFile(RealFile):
    """Made by :meth:`DirectDisk.open` only."""

    def __init__(self, path: str, descriptor: int, disk: DirectDisk, files: OpenFiles | None) -> None:
        super().__init__(path, descriptor, files)
        self._disk = disk
        self._mode = threading.Lock()  # O_DIRECT belongs to the descriptor, so no other call may run while it is set

    def pread(self, length: int, offset: int) -> bytes:
        with self._mode:
            return super().pread(length, offset)

    def pwrite(self, pieces: Sequence[Piece], offset: int) -> int:
        with self._mode:
            if self._disk.is_refused or offset % PAGE or sum(map(len, pieces)) < LEAST:
                return super().pwrite(pieces, offset)
            with translated(self.path):
                written = self._write_pages(pieces, offset)
            return written + super().pwrite(rest_of(pieces, written), offset + written)

    def _write_pages(self, pieces: Sequence[Piece], offset: int) -> int:
        """How many bytes were written.  After a short write the ordinary way goes on, and meets the error."""
        descriptor, buffer, written = self.fileno(), self._disk.take_buffer(), 0
        flags = fcntl.fcntl(descriptor, fcntl.F_GETFL)
        try:
            fcntl.fcntl(descriptor, fcntl.F_SETFL, flags | os.O_DIRECT)
            for pages in _fillings(buffer, pieces):
                written += (count := os.pwrite(descriptor, pages, offset + written))
                if count < len(pages):
                    break
        except OSError as error:
            if error.errno != errno.EINVAL:
                raise
            self._disk.is_refused = True
        finally:
            self._disk.buffers.append(buffer)
            fcntl.fcntl(descriptor, fcntl.F_SETFL, flags)
        return written


class DirectDisk(RealDisk):
    """For the files of one file system.

    :ivar is_refused: it does not take O_DIRECT, or not for pages.
    :ivar buffers: those that no write uses now.
    """

    def __init__(self, files: OpenFiles | None = None) -> None:
        super().__init__(files)
        self.is_refused = not hasattr(os, "O_DIRECT")
        self.buffers: deque[memoryview] = deque(maxlen=KEPT)

    def take_buffer(self) -> memoryview:
        try:
            return self.buffers.pop()
        except IndexError:
            return memoryview(mmap.mmap(-1, BUFFER, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS))

    def _file(self, path: str, descriptor: int, writable: bool) -> RealFile:
        return DirectFile(path, descriptor, self, self._files) if writable else RealFile(path, descriptor, self._files)
