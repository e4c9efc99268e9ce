"""The destinations to which a download writes the bytes of a chunk: a range of a file, or memory."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Protocol

from twisted.internet.defer import CancelledError, DeferredList

from dfs.client.errors import LocalFileError
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDiskFile
from dfs.disk.sparse import write_sparse
from dfs.runtime.concurrency import after, cancellable
from dfs.runtime.interfaces import IThreads


class Destination(Protocol):
    """Receives the downloaded bytes of one chunk.  ``write`` blocks, and is called on a thread."""

    def write(self, offset: int, pieces: Sequence[memoryview]) -> None:
        """Keep these bytes, which lie at ``offset`` within the chunk.  They come in order, and never change."""


def within(offset: int, length: int, at: int, pieces: Sequence[memoryview]) -> tuple[int, list[memoryview]]:
    """Cut ``pieces``, which begin at ``at``, to the ``length`` bytes from ``offset`` on.

    Returns how far behind ``offset`` the result begins, and its pieces.
    """
    found: list[memoryview] = []
    first = max(at, offset) - offset
    for piece in pieces:
        low = max(offset, at)
        high = min(offset + length, at + len(piece))
        if low < high:
            found.append(piece[low - at : high - at])
        at += len(piece)
    return first, found


class FileDestination:
    """
    Writes ``length`` bytes of a chunk, from ``offset`` on, into a file at ``start``.  Other bytes are dropped.  The
    file has its whole length already, and zeros stay holes in it.
    """

    def __init__(self, file: IDiskFile, start: int, offset: int, length: int) -> None:
        self._file = file
        self._start = start
        self._offset = offset
        self._length = length

    def write(self, offset: int, pieces: Sequence[memoryview]) -> None:
        first, found = within(self._offset, self._length, offset, pieces)
        if not found:
            return
        try:
            write_sparse(self._file, found, self._start + first)
        except DiskError as error:
            raise LocalFileError(
                f"cannot write the downloaded bytes: {error.reason}", "free some space, then run the same command again"
            ) from error


class MemoryDestination:
    """A buffer for ``length`` bytes of a chunk, from ``offset`` on.  Other bytes are dropped."""

    def __init__(self, offset: int, length: int) -> None:
        self.data = bytearray(length)
        self._offset = offset

    def write(self, offset: int, pieces: Sequence[memoryview]) -> None:
        at, found = within(self._offset, len(self.data), offset, pieces)
        for piece in found:
            memoryview(self.data)[at : at + len(piece)] = piece  # a bytearray would copy the piece first
            at += len(piece)


class PieceDestination:
    """Keeps ``length`` bytes of a chunk, from ``offset`` on, as the memoryviews in which they arrive, without
    copying."""

    def __init__(self, offset: int, length: int) -> None:
        self.pieces: list[memoryview] = []
        self._offset = offset
        self._length = length

    def write(self, offset: int, pieces: Sequence[memoryview]) -> None:
        if offset <= self._offset:  # each replica begins anew, and nothing of one that failed may stay
            self.pieces = []
        self.pieces += within(self._offset, self._length, offset, pieces)[1]


async def write_to(threads: IThreads, destination: Destination, offset: int, pieces: Sequence[memoryview]) -> None:
    """Write pieces to a destination, on a thread if that blocks.  Nothing is written after this ends, even if it is
    cancelled.
    """
    if isinstance(destination, PieceDestination):  # it copies nothing
        destination.write(offset, pieces)
        return
    writing = threads.run(destination.write, offset, pieces)
    try:
        await after(writing)
    except CancelledError:
        while not writing.called:
            with suppress(CancelledError):  # whoever gives us up twice must wait, too
                await after(writing)
        await DeferredList([writing], consumeErrors=True)
        raise
    await cancellable(writing)  # Twisted cannot await a failed Deferred from within its own callbacks
