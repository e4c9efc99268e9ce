"""The list of replicas that this server holds, in memory: ordered, about 20 bytes each.

Records are kept in key order in blocks of at most 512 (dfs.chunkserver.files.index_block).  Each block keeps the sum of
its replicas' hashes, so the digests that an inventory begins with need not read the records.

Pure; used on the reactor thread only, once the store is open.
"""

import struct
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence, Set
from itertools import takewhile
from typing import NamedTuple

from dfs.chunkserver.files.index_block import EMPTY, KEY, RECORD, SEGMENT, WIDTH, Block, block_of, sum_of
from dfs.chunkserver.files.saved_index import Snapshot
from dfs.chunkserver.files.segment_format import RecordLocation
from dfs.protocol.digests import digest_of, replica_hash
from dfs.protocol.messages import HeldReplica, RangeDigest
from dfs.protocol.redundancy import FIRST_SHARD, MAX_CODED_CHUNKS
from dfs.protocol.values import ChunkRef, FileId, Generation

POSITION = struct.Struct(">QI")  # of a page: file id, index
BLOCK_RECORDS = 512
FIRST = b"\0" * POSITION.size  # no replica has it
LAST = b"\xff" * POSITION.size  # above every position
Position = bytes
Change = bytes  # a record, or a key
_LISTED = struct.Struct(">QIQIQ8x")
_NO_SEGMENT = bytes(4)


class ListedReplica(NamedTuple):
    """A replica's entry in the index.  ``number`` is the change number with which it was added."""

    file_id: FileId
    index: int  # type: ignore[assignment]  # as in HeldReplica; nobody searches in this tuple
    generation: Generation
    length: int
    number: int

    @property
    def ref(self) -> ChunkRef:
        return ChunkRef(self.file_id, self.index, self.generation)

    @property
    def position(self) -> bytes:
        return POSITION.pack(self.file_id, self.index)

    def held(self, sha256: bytes) -> HeldReplica:
        return HeldReplica(self.file_id, self.index, self.generation, self.length, sha256, self.number)


class ReplicaIndex:
    """An ordered map from ChunkRef to ListedReplica.

    :ivar bytes: the length of all held chunks together.
    :ivar files: replicas that have a file of their own.
    :ivar on_change: called with each change, in the form that :meth:`apply` takes.
    """

    def __init__(self) -> None:
        self._blocks = [EMPTY]
        self._firsts = [b""]  # the lowest key that belongs to each block
        self._count = self.bytes = self.files = 0
        self.on_change: Callable[[Change], None] | None = None

    def __len__(self) -> int:
        return self._count

    def get(self, ref: ChunkRef) -> ListedReplica | None:
        """The replica of exactly this generation, or None."""
        key = KEY.pack(ref.file_id, ref.index, ref.generation)
        block = self._blocks[bisect_right(self._firsts, key) - 1]
        at, is_there = block.search(key)
        return _listed(block.record(at)) if is_there else None

    def location(self, ref: ChunkRef) -> RecordLocation | None:
        """The replica's location in a segment, or None if it has a file of its own or is not held."""
        found = self.locate(ref)
        return None if found is None else found[1]

    def locate(self, ref: ChunkRef) -> tuple[int, RecordLocation | None] | None:
        """The length of a replica and its :meth:`location`, with one search.  None if it is not held."""
        key = KEY.pack(ref.file_id, ref.index, ref.generation)
        block = self._blocks[bisect_right(self._firsts, key) - 1]
        at, is_there = block.search(key)
        if not is_there:
            return None
        _, _, _, length, _, segment, offset = RECORD.unpack(block.record(at))
        return length, RecordLocation(segment, offset) if segment else None

    def generations(self, file_id: FileId, index: int) -> list[ListedReplica]:
        """All generations of a chunk that this server holds, lowest first."""
        return list(takewhile(lambda each: each[:2] == (file_id, index), self._from(KEY.pack(file_id, index, 0))))

    def shards(self, file_id: FileId, chunk: int) -> list[ListedReplica]:
        """All shards of a chunk that this server holds, of any scheme and generation."""
        if chunk >= MAX_CODED_CHUNKS:
            return []
        low = FIRST_SHARD | chunk << 8
        return list(takewhile(lambda each: each[:2] <= (file_id, low | 0xFF), self._from(KEY.pack(file_id, low, 0))))

    def add(self, held: HeldReplica | ListedReplica, location: RecordLocation | None = None) -> None:
        """Add the replica, or replace the record of the same generation.

        :param location: where it is packed.
        """
        where = (0, 0) if location is None else (location.segment, location.offset)
        self.apply(RECORD.pack(held.file_id, held.index, held.generation, held.length, held.number, *where))

    def remove(self, ref: ChunkRef) -> bool:
        """Remove a replica from the index, and return whether it was there."""
        return self.apply(KEY.pack(ref.file_id, ref.index, ref.generation))

    def apply(self, change: Change) -> bool:
        """Apply one change: a whole record is added or replaced, and a bare key is removed.  Returns whether that key
        was there.
        """
        key = change[: KEY.size]
        record = change if len(change) == WIDTH else b""
        position = self._block_of(key)
        block = self._blocks[position]
        at, is_there = block.search(key)
        if not is_there and not record:
            return False
        total = block.total + (self._counted(block.record(at), -1) if is_there else 0)
        total += self._counted(record, 1) if record else 0
        block = self._blocks[position] = block.spliced(at, is_there, record, total)
        if block.size > BLOCK_RECORDS:
            self._blocks[position : position + 1] = _, upper = block.halves()
            self._firsts.insert(position + 1, upper.record(0)[: KEY.size])
        elif not block.size and len(self._blocks) > 1:
            del self._blocks[position], self._firsts[position]
            self._firsts[0] = b""
        elif not record and block.size <= BLOCK_RECORDS // 8:
            self._merge(position)
        if self.on_change is not None:
            self.on_change(change)
        return is_there

    def page(self, after: Position, limit: int, upto: Position = LAST) -> tuple[list[ListedReplica], Position]:
        """List about ``limit`` replicas after position ``after`` (12 bytes; b"" is the start), up to and including
        ``upto``.  Also returns the last position covered, which is ``upto`` on the last page.

        All generations of a chunk are on one page, so a page may exceed ``limit`` by a few.
        """
        replicas: list[ListedReplica] = []
        end = POSITION.unpack(upto)
        for each in self._from(_above(after)):
            if each[:2] > end:
                break
            if len(replicas) >= limit and each[:2] != replicas[-1][:2]:
                return replicas, replicas[-1].position
            replicas.append(each)
        return replicas, upto

    def records_above(self, after: Position) -> Iterator[bytes]:
        """Yield the raw records after a position, one block at a time.  The index must not change meanwhile."""
        first = self._block_of(low := _above(after))
        for position in range(first, len(self._blocks)):
            block = self._blocks[position]
            yield bytes(block.records()[block.search(low)[0] * WIDTH if position == first else 0 :])

    def count_above(self, after: Position) -> int:
        """How many replicas come after a position in key order."""
        position = self._block_of(low := _above(after))
        return sum(block.size for block in self._blocks[position:]) - self._blocks[position].search(low)[0]

    def ranges(self, after: Position, limit: int, size: int) -> list[RangeDigest]:
        """Split the index after position ``after`` (b"" is the start) into at most ``limit`` consecutive ranges, and
        return their digests for an inventory.

        A range has ``size`` replicas, or up to a block more, and all generations of a chunk are in the same one.  The
        index's last range ends at LAST.
        """
        blocks = self._blocks
        position = self._block_of(low := _above(after))
        at = blocks[position].search(low)[0]
        found: list[RangeDigest] = []
        count = total = 0
        while position < len(blocks):
            block = blocks[position]
            count += block.size - at
            total += block.total if at == 0 else sum_of(block.records()[at * WIDTH :])
            position = position + 1
            at = 0
            if count >= size and position < len(blocks):
                last = block.record(block.size - 1)[: POSITION.size]
                if not blocks[position].record(0).startswith(last):
                    found.append(RangeDigest(last, count, digest_of(total)))
                    count = total = 0
                    if len(found) == limit:
                        return found
        found.append(RangeDigest(LAST, count, digest_of(total)))
        return found

    def snapshot(self) -> Snapshot:
        """A snapshot of all records.  It shares its blocks with the index."""
        return Snapshot(tuple(self._blocks) if self._count else (), self.bytes, self.files)

    def restore(self, snapshot: Snapshot) -> None:
        """Load a snapshot into this index, which must be empty."""
        assert not self._count
        if snapshot.blocks:
            self._blocks = list(snapshot.blocks)
            self._firsts = [b"", *(block.record(0)[: KEY.size] for block in self._blocks[1:])]
            self._count = sum(block.size for block in self._blocks)
            self.bytes = snapshot.length
            self.files = snapshot.files

    def _counted(self, record: Change, sign: int) -> int:
        """Update the totals for a record that is added (``sign`` 1) or removed (-1).  Returns the change to its block's
        sum of hashes.
        """
        self._count += sign
        file_id, index, _, length, number = _LISTED.unpack(record)
        self.bytes += sign * length
        self.files += sign * (record[SEGMENT] == _NO_SEGMENT)
        return sign * replica_hash(file_id, index, number)

    def _merge(self, position: int) -> None:
        """Merge a small block into the one before it, so that a sparse index wastes little memory on blocks."""
        if position and self._blocks[position - 1].size <= BLOCK_RECORDS // 2:
            lower, upper = self._blocks[position - 1 : position + 1]
            self._blocks[position - 1] = block_of(lower.records() + upper.records(), lower.total + upper.total)
            del self._blocks[position], self._firsts[position]

    def _from(self, low: Change) -> Iterator[ListedReplica]:
        """The replicas from the first key at or above ``low``; the index must not change meanwhile."""
        first = self._block_of(low)
        for position in range(first, len(self._blocks)):
            block = self._blocks[position]
            for at in range(block.search(low)[0] if position == first else 0, block.size):
                yield _listed(block.record(at))

    def _block_of(self, key: Change) -> int:
        return bisect_right(self._firsts, key) - 1


def file_keys(blocks: Sequence[Block]) -> Iterator[tuple[int, int, int]]:
    """File id, index and generation of each replica that has a file of its own."""
    for block in blocks:
        if 0 in block.segments():
            yield from (record[:3] for record in RECORD.iter_unpack(block.records()) if not record[5])


def packed_outside(blocks: Sequence[Block], segments: Set[int]) -> dict[int, bytearray]:
    """The index records of packed replicas whose segment is not among ``segments``, grouped by segment."""
    found: dict[int, bytearray] = {}
    known = {0, *segments}
    for block in blocks:
        if not block.segments() <= known:
            for record in RECORD.iter_unpack(block.records()):
                if record[5] not in known:
                    found.setdefault(record[5], bytearray()).extend(RECORD.pack(*record))
    return found


def _above(position: bytes) -> bytes:
    """A search key that sorts after all generations at this position and before the next position. b"" gives the lowest
    key.
    """
    return position + b"\xff" * 8 if position else bytes(KEY.size)


def _listed(record: bytes) -> ListedReplica:
    return ListedReplica._make(_LISTED.unpack(record))
