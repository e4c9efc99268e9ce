"""Encodes and decodes Raft's messages and log entries, big endian throughout.

An entry (the same bytes on disk and to peers)::

    offset  length  field
         0       1  version, 1
         1       1  kind: 0 no-op, 1 command, 2 configuration
         2       8  index, from 1
        10       8  term
        18       4  checksum of the entry before, 0 where its proposer did not know it
        22       4  length of the payload, at most 1 MiB
        26       4  CRC-32C of bytes 0 to 25 and the payload
        30       n  payload

A message::

         0       1  version, 1
         1       4  CRC-32C of everything from byte 5
         5       1  kind
         6       8  term
        14       n  body

The kinds are in the literal table below.  A body is the fields of its class, as their annotations say, but for two that
carry bytes which are ready and whole::

    append request    previous index, previous term, commit, round u64; count u32; entries
    snapshot piece    index, mark term, offset u64; flags u8 (1 last); configuration length u32;
                      data length u32; configuration; data

Lengths are checked against what is there before anything is sliced; an unknown version, kind, flag or a
trailing byte is an error.
"""

import struct
from typing import Any, Final

from crc32c import crc32c

from dfs.codec.compile import Codec, Malformed
from dfs.raft.messages import (
    ENTRY_HEADER_LENGTH,
    AppendReply,
    AppendRequest,
    Entry,
    EntryKind,
    Message,
    ReadReply,
    ReadRequest,
    RemovedNotice,
    SnapshotPiece,
    SnapshotReply,
    TimeoutNow,
    VoteReply,
    VoteRequest,
)

VERSION: Final = 1
MAX_PAYLOAD: Final = 1 << 20
MAX_CONFIGURATION: Final = 3800
"""Bytes of a configuration's payload: it has to fit a mirrored record, beside other fields."""
MAX_MESSAGE: Final = (1 << 20) + 4096
"""What a transport must carry (dfs.raft.interfaces.IRaftTransport)."""

_ENTRY_BODY = struct.Struct(">BBQQII")
_ENTRY = struct.Struct(">BBQQIII")
_CHECKSUM = struct.Struct(">I")
_HEAD = struct.Struct(">BI")
_APPEND_REQUEST = struct.Struct(">BQQQQQI")
_PIECE = struct.Struct(">BQQQQBII")
_BODY_START = _HEAD.size
_KINDS = {int(kind): kind for kind in EntryKind}

#: The literal table.  Kinds are never reused.
BY_KIND: Final[dict[int, type[Any]]] = {
    1: VoteRequest,
    2: VoteReply,
    3: AppendRequest,
    4: AppendReply,
    5: SnapshotPiece,
    6: SnapshotReply,
    7: TimeoutNow,
    8: ReadRequest,
    9: ReadReply,
    10: RemovedNotice,
}
_KIND_OF = {cls: kind for kind, cls in BY_KIND.items()}
_CODECS: dict[int, Codec[Any]] = {
    kind: Codec(cls) for kind, cls in BY_KIND.items() if cls not in (AppendRequest, SnapshotPiece)
}


class CodecError(ValueError):
    """The bytes are not a valid message or entry.  The caller closes the connection, or treats the disk as corrupt."""


def encode_entry(index: int, term: int, kind: EntryKind, payload: bytes, previous: int) -> Entry:
    """Build a log entry with its encoding and checksum.  Raises ValueError if the payload is over 1 MiB."""
    if len(payload) > MAX_PAYLOAD:
        raise ValueError(f"a payload of {len(payload)} bytes is over the limit of {MAX_PAYLOAD}")
    head = _ENTRY_BODY.pack(VERSION, kind, index, term, previous, len(payload))
    checksum: int = crc32c(payload, crc32c(head))
    return Entry(index, term, kind, previous, checksum, b"".join((head, _CHECKSUM.pack(checksum), payload)))


def decode_entry(buffer: bytes, offset: int = 0) -> Entry:
    """Decode and verify the entry that starts at ``offset``.  Its length is ``len(entry.encoded)``.  Raises CodecError
    if it is truncated, damaged or of another version.
    """
    end = offset + ENTRY_HEADER_LENGTH
    if len(buffer) < end:
        raise CodecError("an entry is cut short in its header")
    version, kind, index, term, previous, length, checksum = _ENTRY.unpack_from(buffer, offset)
    if version != VERSION or kind not in _KINDS or length > MAX_PAYLOAD:
        raise CodecError(f"an entry has version {version}, kind {kind}, length {length}")
    if len(buffer) < end + length:
        raise CodecError("an entry is cut short in its payload")
    encoded = buffer[offset : end + length]
    if crc32c(encoded[ENTRY_HEADER_LENGTH:], crc32c(encoded[: ENTRY_HEADER_LENGTH - 4])) != checksum:
        raise CodecError(f"entry {index} fails its checksum")
    return Entry(index, term, _KINDS[kind], previous, checksum, encoded)


def encode_message(message: Message) -> bytes:
    """Encode a message as the payload of one frame.  That is at most MAX_MESSAGE bytes if its entries obey the core's
    limits.
    """
    if isinstance(message, AppendRequest):
        m = message
        head = _APPEND_REQUEST.pack(3, m.term, m.previous_index, m.previous_term, m.commit, m.round, len(m.entries))
        body = b"".join((head, *(entry.encoded for entry in m.entries))) if m.entries else head
    elif isinstance(message, SnapshotPiece):
        p = message
        lengths = len(p.configuration), len(p.data)
        head = _PIECE.pack(5, p.term, p.index, p.mark_term, p.offset, p.last, *lengths)
        body = b"".join((head, p.configuration, p.data))
    else:
        kind = _KIND_OF[type(message)]
        body = kind.to_bytes(1, "big") + _CODECS[kind].encode(message)
    return _HEAD.pack(VERSION, crc32c(body)) + body


def decode_message(payload: bytes) -> Message:
    """Decode a message that :func:`encode_message` made.  Raises CodecError for any other bytes."""
    if len(payload) < _BODY_START + 1 or len(payload) > MAX_MESSAGE:
        raise CodecError(f"a message of {len(payload)} bytes")
    version, checksum = _HEAD.unpack_from(payload)
    if version != VERSION:
        raise CodecError(f"a message of version {version}")
    if crc32c(memoryview(payload)[_BODY_START:]) != checksum:
        raise CodecError("a message fails its checksum")
    kind = payload[_BODY_START]
    if kind == 3:
        return _append_request(payload)
    if kind == 5:
        return _piece(payload)
    if kind not in _CODECS:
        raise CodecError(f"a message of kind {kind}")
    try:
        message: Message = _CODECS[kind].decode(payload, _BODY_START + 1)
    except Malformed as error:
        raise CodecError(f"a message of kind {kind}: {error}") from None
    return message


def _head(payload: bytes, layout: struct.Struct) -> tuple[int, ...]:
    if len(payload) < _BODY_START + layout.size:
        raise CodecError(f"a message of kind {payload[_BODY_START]} has {len(payload)} bytes")
    return layout.unpack_from(payload, _BODY_START)


def _append_request(payload: bytes) -> AppendRequest:
    _, term, previous_index, previous_term, commit, round_, count = _head(payload, _APPEND_REQUEST)
    offset = _BODY_START + _APPEND_REQUEST.size
    if count > (len(payload) - offset) // ENTRY_HEADER_LENGTH:
        raise CodecError(f"{count} entries cannot be in {len(payload)} bytes")
    entries = []
    for _ in range(count):
        entry = decode_entry(payload, offset)
        offset += len(entry.encoded)
        entries.append(entry)
    if offset != len(payload):
        raise CodecError("bytes after the last entry")
    return AppendRequest(term, previous_index, previous_term, commit, round_, tuple(entries))


def _piece(payload: bytes) -> SnapshotPiece:
    _, term, index, mark_term, offset, flags, configuration_length, length = _head(payload, _PIECE)
    start = _BODY_START + _PIECE.size
    if flags > 1:
        raise CodecError(f"unknown flags {flags:#x}")
    if configuration_length > MAX_CONFIGURATION or len(payload) != start + configuration_length + length:
        raise CodecError("the lengths of a snapshot piece do not add up")
    middle = start + configuration_length
    return SnapshotPiece(term, index, mark_term, offset, bool(flags), payload[start:middle], payload[middle:])
