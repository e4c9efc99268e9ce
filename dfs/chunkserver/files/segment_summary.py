"""Summaries: the list of replicas of a segment in a short file, so that a start need not read the segment.

``segments/NNNNNNNN.sum`` is written for a segment that is whole and is not appended to any more.  It is only a copy of
what the segment's heads say, and only as of its writing: whoever changes a head removes it first, durably.  So one that
is there and passes its checksum is true; where it is missing or torn the segment is scanned instead, and
nothing is lost.  It is not synced for the same reason.  Everything here blocks.  Big endian::

    offset size
       0     1   version, 1
       1     3   magic, "DFX"
       4     4   number of the segment
       8     8   nonce of the segment
      16     8   length of the segment
      24     8   bytes of removed records
      32     4   number of replicas n
      36     4   the newest version of a footer
      40   72n   of each: offset u32, length of the body u32, file id u64, index u32, generation u64, number u64,
                 length of the chunk u32, SHA-256
  40+72n     4   CRC-32C of all before
"""

import struct

from crc32c import crc32c
from twisted.logger import Logger

from dfs.chunkserver.files import footer, segment_format, segment_scan
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.segment_format import PAGE, REPLICA, NewerRecord, RecordHead, RecordLocation, SegmentHead
from dfs.chunkserver.files.segment_scan import SegmentContent
from dfs.chunkserver.files.segment_writer import name_of
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.protocol.messages import HeldReplica
from dfs.protocol.values import FileId, Generation

_log = Logger()

VERSION = 1
MAGIC = b"DFX"
_HEAD = struct.Struct(">B3sI8sQQII")
_ENTRY = struct.Struct(">IIQIQQI32s")


def encode(found: SegmentContent, nonce: bytes) -> bytes:
    """Encode the summary of a segment.  The segment is whole (asserted)."""
    assert found.whole, found.number
    newest = max((head.footer_version for head in found.replicas), default=0)
    count = len(found.replicas)
    parts = [_HEAD.pack(VERSION, MAGIC, found.number, nonce, found.length, found.gone, count, newest)]
    for head in found.replicas:
        held = head.held
        fields = (held.file_id, held.index, held.generation, held.number, held.length, held.sha256)
        parts.append(_ENTRY.pack(head.location.offset, head.body, *fields))
    body = b"".join(parts)
    return body + crc32c(body).to_bytes(4, "big")


def decode(content: bytes, segment: SegmentHead, length: int) -> SegmentContent | None:
    """
    Parse the summary of a segment of ``length`` bytes.  Returns None if it is damaged or does not match the segment.
    """
    body = content[:-4]
    if len(body) < _HEAD.size or crc32c(body).to_bytes(4, "big") != content[-4:]:
        return None
    version, magic, number, nonce, recorded_length, gone, count, newest = _HEAD.unpack_from(body)
    if (version, magic, number, nonce, recorded_length) != (VERSION, MAGIC, segment.number, segment.nonce, length):
        return None
    if len(body) != _HEAD.size + count * _ENTRY.size or newest > footer.VERSION:
        return None
    replicas = []
    for fields in _ENTRY.iter_unpack(memoryview(body)[_HEAD.size :]):
        offset, size, file_id, index, generation, add, chunk, sha256 = fields
        held = HeldReplica(FileId(file_id), index, Generation(generation), chunk, sha256, add)
        replicas.append(RecordHead(REPLICA, newest, RecordLocation(number, offset), nonce, PAGE, size, held))
    return SegmentContent(number, length, replicas, gone=gone)


def save(disk: IDisk, layout: Layout, found: SegmentContent) -> None:
    """Write the summary of an undamaged segment.  Nothing may append to it or mark its records meanwhile.  Raises
    DiskError.
    """
    segment, _ = _segment(disk, layout, found.number)
    if segment is None:
        return
    file = disk.open(layout.summary(found.number), create=True)
    try:
        file.truncate(0)
        file.pwrite([encode(found, segment.nonce)], 0)
    finally:
        file.close()


def load(disk: IDisk, layout: Layout, number: int) -> SegmentContent | None:
    """Read a segment's content from its summary.  Returns None if that is missing, invalid or unreadable."""
    try:
        file = disk.open(layout.summary(number), writable=False)
    except DiskError:
        return None
    try:
        content = file.pread(file.size(), 0)
        segment, length = _segment(disk, layout, number)
    except DiskError, NewerRecord:
        return None  # the segment is scanned instead, which reports the error
    finally:
        file.close()
    if segment is None or segment.cluster != layout.cluster:
        return None
    return decode(content, segment, length)


def read_segment(disk: IDisk, layout: Layout, number: int, durable: bool) -> SegmentContent:
    """Get a segment's content from its summary, or else scan it and try to write a summary.  Raises RefusedStart,
    DiskError.
    """
    found = load(disk, layout, number)
    return summarise(disk, layout, number, durable) if found is None else found


def summarise(disk: IDisk, layout: Layout, number: int, durable: bool) -> SegmentContent:
    """Scan a segment and write its summary.  Nothing may append to it or mark its records meanwhile.  Raises
    RefusedStart, DiskError.
    """
    found = segment_scan.scan(disk, layout, number, durable)
    save_if_whole(disk, layout, found)
    return found


def save_if_whole(disk: IDisk, layout: Layout, found: SegmentContent) -> None:
    """Write the summary of a scanned segment unless it is damaged.  A failure, as on a full disk, is only logged."""
    if found.whole:
        try:
            save(disk, layout, found)
        except DiskError as error:
            _log.info("the summary of segment {number} could not be written: {error}", number=found.number, error=error)


def _segment(disk: IDisk, layout: Layout, number: int) -> tuple[SegmentHead | None, int]:
    """Read a segment's header (None if it is invalid) and the length of its file."""
    file = disk.open(layout.segment(name_of(number)), writable=False)
    try:
        return segment_format.decode_segment(file.pread(PAGE, 0)), file.size()
    finally:
        file.close()
