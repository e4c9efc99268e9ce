"""Counts the files of a mirrored folder, so that a copy that lacks some is noticed even when the source is gone.

One number would not do: the files of an unfinished round, or those that others put into the target, would make up for
lost ones.  A list of all names would be written again in each round.  So the files are counted in SLOTS groups, by a
hash of their path.  A lost file goes unnoticed only if a file that was not recorded falls into the same group.
"""

import zlib
from collections import Counter

from dfs.client.backup.target.state import OWN_FILES
from dfs.client.sync.compare import Listing

SLOTS = 256

Census = Counter[int]
"""Files by slot."""


def is_file(path: str) -> bool:
    """Whether the census counts this path.  Markers of folders are not counted, nor the mirror's own files."""
    return bool(path) and not path.endswith("/") and path not in OWN_FILES


def slot(path: str) -> int:
    return zlib.crc32(path.encode()) % SLOTS


async def take(listing: Listing) -> Census:
    return (await take_with_bytes(listing))[0]


async def take_with_bytes(listing: Listing) -> tuple[Census, int]:
    found = Census()
    size = 0
    async for path, entry in listing:
        if is_file(path):
            found[slot(path)] += 1
            size += entry.size
    return found, size


def encode(census: Census) -> str:
    return " ".join(str(census[each]) for each in range(SLOTS))


def decode(text: str) -> Census:
    return Census(dict(enumerate(map(int, text.split()))))
