"""Partial grants: read grants that open only one range of a content (doc/adr/partial-grants.md).

The range lies within the two fields of a ReadGrant, so a client carries it to the chunk server like any other grant:

``expires_ms``   has the bit PARTIAL set
``mac``          start (6 bytes), end (6), the content's chunk size (4), and the first half of the MAC (16)
"""

from typing import NamedTuple

from dfs.protocol.redundancy import chunk_of
from dfs.protocol.values import ReadGrant

PARTIAL = 1 << 63
RANGE_LENGTH = 16
NO_END = (1 << 48) - 1
"""The end of a range that includes the last byte of its content or chunk, and so the padding of the last shard."""


class Window(NamedTuple):
    """The bytes from ``start`` to ``end`` of one chunk, which a grant opens."""

    start: int
    end: int

    def covers(self, offset: int, length: int) -> bool:
        return self.start <= offset and offset + length <= self.end


WHOLE_CHUNK = Window(0, NO_END)


class GrantedRange(NamedTuple):
    """The bytes from ``start`` to ``end`` of a content, which a partial grant opens."""

    start: int
    end: int
    chunk_size: int

    def encode(self) -> bytes:
        return self.start.to_bytes(6, "big") + self.end.to_bytes(6, "big") + self.chunk_size.to_bytes(4, "big")


def range_of(grant: ReadGrant | None) -> GrantedRange | None:
    """The range that a partial grant names, or None for any other grant.  This does not check the MAC."""
    if grant is None or not grant.expires_ms & PARTIAL:
        return None
    fields = grant.mac[:6], grant.mac[6:12], grant.mac[12:RANGE_LENGTH]
    return GrantedRange(*(int.from_bytes(field, "big") for field in fields))


def window_of(grant: ReadGrant | None, index: int) -> Window:
    """What a grant opens of the chunk that has this index, or of the chunk to which this shard belongs.  The window is
    empty if the chunk lies outside the grant's range.
    """
    granted = range_of(grant)
    if granted is None:
        return WHOLE_CHUNK
    size = granted.chunk_size
    first = chunk_of(index) * size
    start = max(granted.start - first, 0)
    end = min(granted.end - first, size)
    if start >= end:
        return Window(0, 0)
    return Window(start, NO_END if end == size else end)
