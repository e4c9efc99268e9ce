"""Chooses what a test of a backup reads.  Pure.

A Sample is drawn at random, and soon finds what hits many files.  A Stretch goes on where the last one has ended, so
that in time every byte is read.
"""

import hashlib
import heapq
from collections.abc import Iterator

MAX_FILES = 100
MAX_BYTES = 256 << 20
MAX_OF_FILE = 32 << 20
"""Of a longer file, a sample has only so many bytes.  A stretch has it in parts of this length."""

STRETCHES = 52
"""So many stretches cover all files, unless the bounds cut them short."""

MAX_STRETCH_FILES = 50_000


class Sample[T]:
    """A sample of files, in which each file that is offered is as likely as any other.  Each gets a random rank, and
    the highest ranks stay.

    :param seed: random bytes, which decide the ranks.
    :ivar offered: how many files it was drawn from.
    """

    def __init__(self, seed: bytes) -> None:
        self._seed = seed
        self._kept: list[tuple[bytes, int, T, int]] = []  # a heap of rank, number, file and size
        self.offered = 0

    def offer(self, file: T, size: int) -> None:
        self.offered += 1
        rank = hashlib.sha256(self._seed + self.offered.to_bytes(8)).digest()
        push = heapq.heappush if len(self._kept) < MAX_FILES else heapq.heappushpop
        push(self._kept, (rank, self.offered, file, size))

    def drawn(self) -> list[T]:
        """The files to read.  One that no longer fits into MAX_BYTES is left out."""
        left = MAX_BYTES
        files = []
        for _, _, file, size in sorted(self._kept, reverse=True):
            if (length := length_to_read(size)) <= left:
                left -= length
                files.append(file)
        return files


class Stretch[T]:
    """The next files in order, from a given one on.  Every file is offered, in the order of the keys.

    :param start: the key of the first file.
    :param offset: how many bytes of that one an earlier stretch has had.
    """

    def __init__(self, start: tuple[str, str], offset: int) -> None:
        self._start = start
        self._offset = offset
        self._ahead: list[tuple[T, int, int]] = []  # file, offset and size; one more than a stretch may have
        self._files = self._bytes = 0

    def offer(self, key: tuple[str, str], file: T, size: int) -> None:
        self._files += 1
        self._bytes += size
        if key >= self._start and len(self._ahead) <= MAX_STRETCH_FILES:
            offset = self._offset if key == self._start and self._offset < size else 0
            self._ahead.append((file, offset, size))

    def parts(self) -> Iterator[tuple[T, int, bool]]:
        """Each part that lies ahead: its file, its offset, and whether it is still within this stretch."""
        files_left = min(max(MAX_FILES, -(-self._files // STRETCHES)), MAX_STRETCH_FILES)
        bytes_left = max(MAX_BYTES, -(-self._bytes // STRETCHES))
        for file, first, size in self._ahead:
            for offset in range(first, max(size, 1), MAX_OF_FILE):
                yield file, offset, files_left > 0 and bytes_left > 0
                bytes_left -= length_to_read(size - offset)
            files_left -= 1


def length_to_read(size: int) -> int:
    return min(size, MAX_OF_FILE)
