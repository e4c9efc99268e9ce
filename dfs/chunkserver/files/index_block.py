"""A compressed block of the replica index: records in key order, without the bytes that all of them share.

Adjacent records agree in the high bytes of every field.  A block keeps one whole record as its *template*, and
of each record only the columns in which some record differs from it.  That leaves about half of the 40 bytes.

A block never changes, so a list of blocks is a snapshot that costs no copy, and a thread may read it.  Pure.

Record: file id u64, index u32, generation u64 (the key), length u32, number of the add u64; segment u32 and offset u32
of a packed replica, 0 where it has a file of its own.  The SHA-256 is not in it: that is read from the disk.
"""

import struct
from collections.abc import Callable, Iterator
from functools import lru_cache
from itertools import compress
from operator import itemgetter
from typing import NamedTuple

from dfs.protocol.digests import digest_of, replica_hash

RECORD = struct.Struct(">QIQIQII")
KEY = struct.Struct(">QIQ")
WIDTH = RECORD.size
SEGMENT = slice(32, 36)
_HASHED = struct.Struct(">QI12xQ8x")
_SAVED = struct.Struct(f">H{WIDTH}s{WIDTH}s16s")  # count, template, a flag for each column, sum of hashes


class Shape(NamedTuple):
    """Describes which byte columns of its records a block stores.  ``shared`` is a bit mask of the columns that are
    equal in all records.  ``whole`` rebuilds a full record from the template followed by one row.
    """

    flags: bytes
    columns: tuple[int, ...]
    width: int
    shared: int
    whole: Callable[[bytes], tuple[int, ...]]


@lru_cache(maxsize=4096)
def shape_of(flags: bytes) -> Shape:
    columns = tuple(compress(range(WIDTH), flags))
    shared = int.from_bytes(bytes(0 if flag else 0xFF for flag in flags), "big")
    picks = [WIDTH + columns.index(at) if flags[at] else at for at in range(WIDTH)]
    return Shape(flags, columns, len(columns), shared, itemgetter(*picks))


class Block(NamedTuple):
    """A packed run of index records.  ``total`` is the sum of the replicas' hashes (dfs.protocol.digests)."""

    size: int
    template: bytes
    shape: Shape
    rows: bytes
    total: int

    def record(self, at: int) -> bytes:
        width = self.shape.width
        return bytes(self.shape.whole(self.template + self.rows[at * width : (at + 1) * width]))

    def records(self) -> bytearray:
        """All records of the block at full width, concatenated."""
        records = bytearray(self.template * self.size)
        width = self.shape.width
        for at, column in enumerate(self.shape.columns):
            records[column::WIDTH] = self.rows[at::width]
        return records

    def search(self, key: bytes) -> tuple[int, bool]:
        """Binary search for a 20-byte key.  Returns the position of the first record at or above it, and whether that
        record has the key.
        """
        low = 0
        high = self.size
        if not high or not self._fits(key):
            while low < high:
                middle = (low + high) // 2
                if self.record(middle) < key:
                    low = middle + 1
                else:
                    high = middle
            return low, False

        # The key agrees with the template, so the short rows can be compared without unpacking them.
        rows = self.rows
        width = self.shape.width
        short = bytes(compress(key, self.shape.flags))
        while low < high:
            middle = (low + high) // 2
            if rows[middle * width : middle * width + width] < short:
                low = middle + 1
            else:
                high = middle
        return low, low < self.size and rows.startswith(short, low * width)

    def spliced(self, at: int, removed: int, record: bytes, total: int) -> Block:
        """A copy of the block in which ``removed`` records at position ``at`` are replaced by ``record``, which may be
        empty.
        """
        if record and not (self.size and self._fits(record)):
            records = self.records()
            records[at * WIDTH : (at + removed) * WIDTH] = record
            return block_of(records, total)
        rows = self.rows
        width = self.shape.width
        rows = b"".join((rows[: at * width], bytes(compress(record, self.shape.flags)), rows[(at + removed) * width :]))
        return Block(self.size - removed + bool(record), self.template, self.shape, rows, total)

    def halves(self) -> tuple[Block, Block]:
        records = self.records()
        middle = self.size // 2 * WIDTH
        upper = sum_of(records[middle:])
        return block_of(records[:middle], self.total - upper), block_of(records[middle:], upper)

    def segments(self) -> set[int]:
        """The numbers of the segments that hold the block's replicas.  0 stands for replicas in files of their own."""
        numbers = bytearray(self.template[SEGMENT] * self.size)
        width = self.shape.width
        for at, column in enumerate(self.shape.columns):
            if SEGMENT.start <= column < SEGMENT.stop:
                numbers[column - SEGMENT.start :: 4] = self.rows[at::width]
        return set(struct.unpack(f">{self.size}I", numbers))

    def encode(self) -> bytes:
        return _SAVED.pack(self.size, self.template, self.shape.flags, digest_of(self.total)) + self.rows

    def _fits(self, start: bytes) -> bool:
        """Whether the start of a record agrees with the template in the shared columns."""
        differing = int.from_bytes(start, "big") ^ int.from_bytes(self.template[: len(start)], "big")
        return not differing << 8 * (WIDTH - len(start)) & self.shape.shared


EMPTY = Block(0, bytes(WIDTH), shape_of(bytes(WIDTH)), b"", 0)


def block_of(records: bytes | bytearray, total: int) -> Block:
    """Pack one or more records into a Block."""
    size = len(records) // WIDTH
    columns = [records[at::WIDTH] for at in range(WIDTH)]
    shape = shape_of(bytes(column.count(column[0]) != size for column in columns))
    rows = bytearray(size * shape.width)
    for at, column in enumerate(shape.columns):
        rows[at :: shape.width] = columns[column]
    return Block(size, bytes(records[:WIDTH]), shape, bytes(rows), total)


def decode_blocks(content: bytes) -> Iterator[Block]:
    """Decode a concatenation of encoded blocks."""
    at = 0
    while at < len(content):
        size, template, flags, total = _SAVED.unpack_from(content, at)
        shape = shape_of(flags)
        start = at + _SAVED.size
        at = start + size * shape.width
        yield Block(size, template, shape, content[start:at], int.from_bytes(total, "big"))


def sum_of(records: bytes | bytearray) -> int:
    """The sum of the replica hashes of these concatenated records."""
    return sum(replica_hash(*fields) for fields in _HASHED.iter_unpack(records))
