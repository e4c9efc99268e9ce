"""Draws the files that a test of a backup reads: at random, and bounded in number and in bytes.  Pure."""

from __future__ import annotations

from random import Random
from typing import Generic, TypeVar

T = TypeVar("T")

MAX_FILES = 100
MAX_BYTES = 256 << 20
MAX_OF_FILE = 32 << 20
"""Of a longer file, only so many bytes are read."""


class Sample(Generic[T]):
    """A sample of files, in which each file that is offered is as likely as any other (reservoir sampling).

    :ivar offered: how many files it was drawn from.
    """

    def __init__(self, random: Random) -> None:
        self._random = random
        self._kept: list[tuple[T, int]] = []
        self.offered = 0

    def offer(self, file: T, size: int) -> None:
        self.offered += 1
        if len(self._kept) < MAX_FILES:
            self._kept.append((file, size))
        elif (place := self._random.randrange(self.offered)) < MAX_FILES:
            self._kept[place] = file, size

    def drawn(self) -> list[T]:
        """The files to read.  One that no longer fits into MAX_BYTES is left out."""
        self._random.shuffle(self._kept)
        left = MAX_BYTES
        files = []
        for file, size in self._kept:
            if (length := length_to_read(size)) <= left:
                left -= length
                files.append(file)
        return files


def length_to_read(size: int) -> int:
    return min(size, MAX_OF_FILE)
