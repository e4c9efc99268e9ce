"""The checkpoint of the replica index on disk, which lets a start open only what has changed (doc/adr/chunk-index.md).

The file ``index`` is only a copy of what footers and segments say: a snapshot, and behind it batches of changes.  What
has changed since the last batch has a marker (dfs.chunkserver.files.markers).

Earlier releases leave no markers.  But the first add or remove after any start makes a new reservation of numbers
durable, and only releases that leave markers announce it in this file first.  So the index is believed only if it names
the reservation.  Everything here blocks.  Big endian::

    offset size
         0    1   version, 2
         1    3   magic, "DFL"
         4   16   cluster id
        20    8   where the frames end; what lies behind is an unfinished batch
        28   16   two reservations of numbers: the present one, and the one that may follow
        44    4   CRC-32C of bytes 0 to 43, which are rewritten in place
      4096        frames, each at a multiple of 512: kind u8, length u32, so many bytes, CRC-32C of these three

    kind
       1   blocks of the snapshot (dfs.chunkserver.files.index_block)
       2   the end of the snapshot: bytes of all replicas u64, replicas with a file of their own u64
       3   a batch: whether a start must list the folders u8, count of segments u32; of each segment its number u32,
           the bytes that it takes u64 (0: no longer known), those of them that are wasted u64, and flags u8; then
           changes, each a length u8 and a record or a key

Flag 2 says that no more holes can be punched in the segment.  Releases up to 0.5.0 punched none.  They wrote 1 for a
segment with a summary, which is not read any more, and take 2 for the same.

Flag 4 says that the index lists no removed record of the segment.  Releases up to 0.6.0 neither write nor read it.

Version 1 is still read.  It lists only replicas with a file of their own and has no markers: behind the cluster id come
blocks of length u32, sum of hashes (16) and records of 72 bytes, then a CRC-32C of all that, and the reservation u64.
"""

import struct
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, suppress
from itertools import chain

from crc32c import crc32c

from dfs.chunkserver.files.index_block import Block, block_of, decode_blocks
from dfs.chunkserver.files.numbers import read_reserved
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.segment_table import Usage
from dfs.chunkserver.files.writer import sync_file
from dfs.codec.record import record
from dfs.disk.errors import DiskError, NotFound
from dfs.disk.interfaces import IDisk, IDiskFile

MAGIC = b"\x02DFL"
START = 4096
SECTOR = 512
BLOCKS_PER_FRAME = 128  # blocks in one frame, about 1 MiB
BLOCKS = 1
TOTALS = 2
BATCH = 3
_HEAD = struct.Struct(">4s16sQQQ")
_FRAME = struct.Struct(">BI")
_TOTALS = struct.Struct(">QQ")
_BATCH = struct.Struct(">?I")
_BLOCK_1 = struct.Struct(">I16s")
_RECORD_1 = struct.Struct(">32s32x8s")
_SEGMENT = struct.Struct(">IQQB")
_PUNCHED = 2
_CHECKED = 4


@record
class Snapshot:
    """The whole replica index at one moment.  ``length`` is the bytes of all replicas, and ``files`` counts those that
    have a file of their own.
    """

    blocks: Sequence[Block]
    length: int
    files: int


@record
class Batch:
    """
    A batch of changes to the saved index.  ``changes`` and ``segments`` as in the file; see :func:`encode_segments`.
    ``must_list``: there may be files that neither the index nor a marker names.
    """

    changes: bytes
    segments: bytes
    must_list: bool

    def each_segment(self) -> Iterator[tuple[int, Usage | None]]:
        """Decode the batch's rows into (segment number, usage), as :func:`encode_segments` was given them.  Of several
        rows of one segment the last counts.
        """
        for number, length, gone, flags in _SEGMENT.iter_unpack(self.segments):
            is_unpunched = gone > 0 and not flags & _PUNCHED
            yield number, Usage(length, gone, True, is_unpunched) if length else None

    def unchecked_upto(self) -> int:
        """The highest number of a known segment that lacks flag 4, or 0."""
        rows = _SEGMENT.iter_unpack(self.segments)
        is_unchecked = {number: length and not flags & _CHECKED for number, length, _, flags in rows}
        return max(filter(is_unchecked.get, is_unchecked), default=0)

    def each_change(self) -> Iterator[bytes]:
        at = 0
        while at < len(self.changes):
            start = at + 1
            at = at + 1 + self.changes[at]
            yield self.changes[start:at]


@record
class Loaded:
    """
    A saved index as it was read.  ``batch``: all batches in one.  The snapshot ends at ``base``, the file at ``end``;
    both are 0 in version 1.
    """

    snapshot: Snapshot
    batch: Batch
    base: int
    end: int


def encode_segments(segments: Iterable[tuple[int, Usage | None]], unchecked_upto: int = 0) -> bytes:
    """Encode pairs of a segment's number and its usage as the rows of a batch.  A segment is *known* if it is whole and
    the index lists its replicas exactly, so that a start need not read it.  None stands for one that is not known, or
    is gone.

    :param unchecked_upto: the segments up to this number do not get flag 4.
    """
    rows = bytearray()
    for number, usage in segments:
        if usage is None or not usage.whole:
            rows += _SEGMENT.pack(number, 0, 0, 0)
        else:
            flags = (0 if usage.is_unpunched else _PUNCHED) | (_CHECKED if number > unchecked_upto else 0)
            rows += _SEGMENT.pack(number, usage.length, usage.gone, flags)
    return bytes(rows)


def write(disk: IDisk, layout: Layout, snapshot: Snapshot, batch: Batch) -> int:
    """Write a new index to a temporary file, which :func:`replace` then puts in place.  Returns its end.  Raises
    DiskError.
    """
    blocks = snapshot.blocks
    at = START
    frames = chain(
        (
            (BLOCKS, b"".join(map(Block.encode, blocks[first : first + BLOCKS_PER_FRAME])))
            for first in range(0, len(blocks), BLOCKS_PER_FRAME)
        ),
        [(TOTALS, _TOTALS.pack(snapshot.length, snapshot.files)), (BATCH, _encode(batch))],
    )
    try:
        with closing(disk.open(_new(layout), create=True)) as file:
            file.truncate(0)
            for kind, content in frames:
                start = at
                at = _write_frame(file, start, kind, content)
                file.begin_writeback(at - start, start)
            sync_file(file)
    except DiskError:
        with suppress(DiskError):
            disk.unlink(_new(layout))
        raise
    return at


def replace(disk: IDisk, layout: Layout, end: int, announced: int) -> None:
    """Durably replace the saved index with the one that :func:`write` made.  Raises DiskError."""
    _write_head(disk, layout, _new(layout), end, announced)
    disk.rename(_new(layout), layout.index)
    disk.sync_folder(layout.root)


def append(disk: IDisk, layout: Layout, end: int, batch: Batch) -> int:
    """Append a batch of changes to the saved index.  It counts only after :func:`confirm`.  Returns the new end.
    Raises DiskError.
    """
    with closing(disk.open(layout.index)) as file:
        end = _write_frame(file, end, BATCH, _encode(batch))
        sync_file(file)
    return end


def confirm(disk: IDisk, layout: Layout, end: int, announced: int) -> None:
    """Durably rewrite the index's header with the end of its frames and the next reservation of change numbers.  Needs
    no space.  Raises DiskError.
    """
    _write_head(disk, layout, layout.index, end, announced)


def delete(disk: IDisk, layout: Layout) -> None:
    """Delete the saved index durably.  Raises DiskError."""
    for path in (layout.index, _new(layout)):
        with suppress(NotFound):
            disk.unlink(path)
    disk.sync_folder(layout.root)


def load(disk: IDisk, layout: Layout) -> Loaded | None:
    """Load the saved index.  Returns None if it is missing, damaged or out of date.  Raises DiskError."""
    try:
        file = disk.open(layout.index, writable=False)
    except NotFound:
        return None
    with closing(file):
        if file.pread(20, 0) == b"\x01DFL" + layout.cluster:
            return _read_version_1(file, read_reserved(disk, layout.numbers))
        head = _checked(file.pread(_HEAD.size + 4, 0))
        if len(head) != _HEAD.size:
            return None
        magic, cluster, end, *reservations = _HEAD.unpack(head)
        if (magic, cluster) != (MAGIC, layout.cluster) or read_reserved(disk, layout.numbers) not in reservations:
            return None
        return _read_frames(file, end) if end <= file.size() else None


def _read_frames(file: IDiskFile, end: int) -> Loaded | None:
    blocks: list[Block] = []
    changes: list[bytes] = []
    segments: list[bytes] = []
    at = START
    base = 0
    totals = (0, 0)
    must_list = False

    while at < end:
        kind, length = _FRAME.unpack(file.pread(_FRAME.size, at).ljust(_FRAME.size, b"\0"))
        frame = _checked(file.pread(_FRAME.size + length + 4, at)) if at + length < end else b""
        if not frame:
            return None
        at = at + _padded(len(frame) + 4)
        content = frame[_FRAME.size :]

        if kind == BLOCKS:
            blocks += decode_blocks(content)
        elif kind == TOTALS:
            totals = _TOTALS.unpack(content)
        else:
            must_list, count = _BATCH.unpack_from(content)
            rows = content[_BATCH.size : _BATCH.size + count * _SEGMENT.size]
            segments.append(rows)
            changes.append(content[_BATCH.size + len(rows) :])
            base = base or at
    return Loaded(Snapshot(blocks, *totals), Batch(b"".join(changes), b"".join(segments), must_list), base, end)


def _read_version_1(file: IDiskFile, reserved: int | None) -> Loaded | None:
    whole = b"".join(file.pread(1 << 20, at) for at in range(0, file.size(), 1 << 20))
    content = _checked(whole[:-8])
    at = 20
    if not content or int.from_bytes(whole[-8:], "big") != reserved:
        return None
    blocks = []
    length = 0
    while at < len(content):
        size, total = _BLOCK_1.unpack_from(content, at)
        at += _BLOCK_1.size + size
        records = list(_RECORD_1.iter_unpack(content[at - size : at]))
        length += sum(int.from_bytes(start[20:24], "big") for start, _ in records)
        blocks.append(block_of(b"".join(chain(*records)), int.from_bytes(total, "big")))
    return Loaded(Snapshot(blocks, length, sum(block.size for block in blocks)), Batch(b"", b"", True), 0, 0)


def _encode(batch: Batch) -> bytes:
    return _BATCH.pack(batch.must_list, len(batch.segments) // _SEGMENT.size) + batch.segments + batch.changes


def _write_head(disk: IDisk, layout: Layout, path: str, end: int, announced: int) -> None:
    reserved = read_reserved(disk, layout.numbers) or 0
    with closing(disk.open(path)) as file:
        file.pwrite([_summed(_HEAD.pack(MAGIC, layout.cluster, end, reserved, max(reserved, announced)))], 0)
        sync_file(file)


def _write_frame(file: IDiskFile, at: int, kind: int, content: bytes) -> int:
    frame = _summed(_FRAME.pack(kind, len(content)) + content)
    return at + file.pwrite([frame.ljust(_padded(len(frame)), b"\0")], at)


def _padded(length: int) -> int:
    return length + -length % SECTOR


def _summed(content: bytes) -> bytes:
    return content + crc32c(content).to_bytes(4, "big")


def _checked(content: bytes) -> bytes:
    """``content`` without its trailing CRC, or b"" if the CRC is wrong."""
    body = content[:-4]
    return body if crc32c(body).to_bytes(4, "big") == content[-4:] else b""


def _new(layout: Layout) -> str:
    return f"{layout.index}.new"
