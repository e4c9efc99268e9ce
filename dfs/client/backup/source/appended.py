"""Recognises a file that has only grown, as a log does.  Its former bytes are not lost."""

from contextlib import suppress

from dfs.client.base import BaseClient
from dfs.client.errors import ChunkUnreadable, FileNotFound

SAMPLE_LENGTH = 4096
MAX_MISSES = 20
"""After so many longer files in a row that were not appended to, no more are read.  Ransomware lengthens every file."""


class Appends:
    """Compares the files of a bucket at two moments, which the clients ``before`` and ``after`` show."""

    def __init__(self, before: BaseClient, after: BaseClient) -> None:
        self._before = before
        self._after = after
        self._misses = 0

    async def has_only_grown(self, name: str, former_size: int, size: int) -> bool:
        """Whether a file is longer, and begins with its former bytes.  Both ends of those are compared."""
        if size <= former_size or self._misses >= MAX_MISSES:
            return False
        has_grown = False
        with suppress(ChunkUnreadable, FileNotFound):  # then the copy may be all that is left of the former file
            has_grown = await self._begins_alike(name, former_size)
        self._misses = 0 if has_grown else self._misses + 1
        return has_grown

    async def _begins_alike(self, name: str, size: int) -> bool:
        length = min(size, SAMPLE_LENGTH)
        async with await self._before.open(name) as old, await self._after.open(name) as new:
            for offset in sorted({0, size - length}):
                if old.size != size or await old.read_range(offset, length) != await new.read_range(offset, length):
                    return False
        return True
