"""Checksummed blocks of records for the SQLite store.  Each block proves what a range of keys holds, so bit rot cannot
hide a record.

SQLite's pages have no checksums, and a checksum on each record cannot show that a record is missing: one flipped bit in
a page's count of cells hides some.  So a row of the database is a *block*: all records with ``low <= key < high``, and
a checksum over the records and both bounds.  The blocks cover all keys without a gap.  Every answer, also "there is no
such key" and the end of a scan, comes from a block that covers the key.

======  =====  ===========================================================================
offset  bytes  a block, big endian; ``low`` is the key of its row
======  =====  ===========================================================================
0       4      CRC-32C of ``low`` and of all that follows
4       4      the offset at which the last value ends
8       2      n, how many records there are; at least one
10      4n     the offsets of the n keys, then of the n values
\\              ``high`` (empty in the last block), the keys in ascending order, the values
\\              zeros, until ``low`` and the block together have BLOCK_BYTES bytes
======  =====  ===========================================================================

Only a block of one record can be longer than BLOCK_BYTES.  The padding lets SQLite overwrite a row in place, in one
page.
"""

from bisect import bisect_left
from itertools import accumulate, pairwise
from os.path import commonprefix
from struct import Struct, pack, unpack_from

from attrs import define, field
from crc32c import crc32c

from dfs.kv.errors import StoreCorrupt

BLOCK_BYTES = 4050  # with SQLite's own bytes it fills a page of 4 KiB

_CRC = Struct("!I")
_HEAD = Struct("!IH")
_START = _CRC.size + _HEAD.size
_OFFSETS = 4  # bytes for each record


@define(eq=False)
class Block:
    """The records with keys from ``low`` to below ``high``.  A ``high`` of None means no upper end.

    :ivar row: its number in the database.
    :ivar length: of ``low`` and its bytes, without the padding.
    """

    row: int
    low: bytes
    high: bytes | None
    keys: list[bytes]
    values: list[bytes]
    length: int = 0
    _inserted: int = field(default=-2, init=False)  # where the last new key went
    _is_ascending: bool = field(default=False, init=False)  # whether that was just behind the one before it

    def __attrs_post_init__(self) -> None:
        if not self.length:
            self._measure()

    def _measure(self) -> None:
        self.length = self._length_below(len(self.keys)) + len(self.high or b"")

    def _length_below(self, at: int) -> int:
        return _START + len(self.low) + _OFFSETS * at + sum(map(len, self.keys[:at])) + sum(map(len, self.values[:at]))

    def reaches(self, end: bytes | None) -> bool:
        """Whether this block covers the keys just below ``end``.  None is above all keys."""
        if end is None:
            return self.high is None
        return self.low < end and (self.high is None or end <= self.high)

    def get(self, key: bytes) -> bytes | None:
        at = bisect_left(self.keys, key)
        return self.values[at] if at < len(self.keys) and self.keys[at] == key else None

    def put(self, key: bytes, value: bytes) -> bool:
        """Insert or replace a value.  Returns whether the key is new."""
        at = bisect_left(self.keys, key)
        if at < len(self.keys) and self.keys[at] == key:
            self.length += len(value) - len(self.values[at])
            self.values[at] = value
            return False
        self.keys.insert(at, key)
        self.values.insert(at, value)
        self.length += _OFFSETS + len(key) + len(value)
        self._is_ascending = at == self._inserted + 1
        self._inserted = at
        return True

    def delete(self, key: bytes) -> None:
        """Remove a record.  The key must be in the block."""
        at = bisect_left(self.keys, key)
        self.length -= _OFFSETS + len(self.keys.pop(at)) + len(self.values.pop(at))
        self._is_ascending = False

    @property
    def is_overfull(self) -> bool:
        return self.length > BLOCK_BYTES and len(self.keys) > 1

    def split(self, row: int) -> Block:
        """Move the upper records to a new block with this row number, and return it.  If keys arrive in ascending
        order, this block stays full.
        """
        at = min(self._inserted + 1, len(self.keys) - 1) if self._is_ascending else len(self.keys) // 2
        while at > 1 and self._length_below(at) + len(self.keys[at]) > BLOCK_BYTES:  # the new bound takes space too
            at -= 1
        shared = commonprefix(self.keys[at - 1 : at + 1])  # noqa: RUF071 - keys are not paths
        bound = self.keys[at][: len(shared) + 1]
        upper = Block(row, bound, self.high, self.keys[at:], self.values[at:])
        del self.keys[at:], self.values[at:]
        self.high = bound
        if self._inserted != at - 1:
            self._inserted = -2
        self._is_ascending = False
        self._measure()
        return upper

    def join(self, upper: Block) -> None:
        """Take over the range and the records of the next block."""
        self.high = upper.high
        self._is_ascending = False
        self.keys += upper.keys
        self.values += upper.values
        self._measure()

    def encode(self) -> bytes:
        high = self.high or b""
        items = self.keys + self.values
        *offsets, end = accumulate(map(len, items), initial=_START + _OFFSETS * len(self.keys) + len(high))
        parts = _HEAD.pack(end, len(self.keys)), pack(f"!{len(offsets)}H", *offsets), high, *items
        body = b"".join(parts).ljust(BLOCK_BYTES - len(self.low) - _CRC.size, b"\x00")
        return _CRC.pack(crc32c(body, crc32c(self.low))) + body


def decode_block(row: int, low: object, content: object) -> Block:
    """Parse and verify a block.  Raises StoreCorrupt.  A damaged page may give a column any type."""
    if type(low) is not bytes or type(content) is not bytes or len(content) < _START:
        raise StoreCorrupt(f"row {row} is not a block")
    if _CRC.unpack_from(content)[0] != crc32c(content[_CRC.size :], crc32c(low)):
        raise StoreCorrupt(f"the block at key {low[:64].hex()} fails its check")
    end, count = _HEAD.unpack_from(content, _CRC.size)
    offsets = *unpack_from(f"!{2 * count}H", content, _START), end
    items = [content[start:stop] for start, stop in pairwise(offsets)]
    high = content[_START + _OFFSETS * count : offsets[0]]
    return Block(row, low, high or None, items[:count], items[count:], len(low) + end)
