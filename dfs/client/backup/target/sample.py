"""Draws the files that a test of a backup reads: at random, and bounded in number and in bytes.  Pure."""

from __future__ import annotations

import hashlib
import heapq
from typing import Generic, TypeVar

T = TypeVar("T")

MAX_FILES = 100
MAX_BYTES = 256 << 20
MAX_OF_FILE = 32 << 20
"""Of a longer file, only so many bytes are read."""


class Sample(Generic[T]):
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


def length_to_read(size: int) -> int:
    return min(size, MAX_OF_FILE)
