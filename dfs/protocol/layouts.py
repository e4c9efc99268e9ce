"""The protocol as ``construct`` layouts, for people who write a client or read a capture.

::

    frame = FRAME.parse(data)                      # one frame that is not encrypted
    frame.type, frame.content.message              # "REQUEST", GetFile(name="a", ...)
    MESSAGES[frame.code].build(GetFile("b"))       # the bytes of one message

These layouts define the bytes.  After Hello, servers and clients use compiled codecs that are made from the same
annotations, and the tests compare the two on every message.
"""

from construct import (
    Array,
    Bytes,
    Checksum,
    Const,
    Construct,
    Enum,
    FixedSized,
    GreedyBytes,
    Int8ub,
    Int16ub,
    Int32ub,
    Int64ub,
    Pointer,
    Struct,
    Switch,
    Tell,
    Terminated,
    this,
)
from crc32c import crc32c

from dfs.codec.declare import declared, declared_first
from dfs.protocol.connection.frames import BLOCK_HEAD_LENGTH, COVERED_FROM, HEADER_LENGTH, VERSION, FrameType
from dfs.protocol.connection.hello import FOUNDING_LENGTH, Hello, Terms
from dfs.protocol.messages.failures import Failure
from dfs.protocol.messages.table import TABLE

MESSAGES: dict[int, Construct] = {code: declared(entry.cls) for code, entry in TABLE.items()}
"""The layout of each message by its code.  It parses to the class in dfs.protocol.messages, and builds from it."""

_MESSAGE = Switch(this._.code, MESSAGES, default=GreedyBytes)

CONTENTS: dict[str, Construct] = {
    "REQUEST": Struct("deadline_ms" / Int32ub, "message" / _MESSAGE),
    "RESPONSE": Struct("message" / _MESSAGE),
    "FAILURE": declared(Failure),
    "ABORT": declared(Failure),
    "BLOCK": Struct(
        "offset" / Int64ub,
        "length" / Int32ub,
        "crcs" / Array((this.length + 0xFFFF) // 0x10000, Int32ub),
        "data" / Bytes(this.length),
        Terminated,
    ),
    "END": Struct("length" / Int64ub, "sha256" / GreedyBytes),
}
"""The body by type of frame.  The bodies of the other types are left as bytes."""

HELLO = Struct("hello" / declared_first(Hello), "founding" / Bytes(FOUNDING_LENGTH), "terms" / declared_first(Terms))
"""The body of a HELLO or WELCOME frame.  A login adds a Noise message, which this leaves unread."""

HEADER = Struct(
    "length" / Int32ub,
    "checksum" / Int32ub,
    "version" / Const(VERSION, Int8ub),
    "type" / Enum(Int8ub, FrameType),
    "code" / Int16ub,
    "request" / Int32ub,
)

_COVERED_LENGTH = HEADER_LENGTH - COVERED_FROM
_COVERED = Switch(
    this.type,
    {"BLOCK": Bytes(lambda frame: _COVERED_LENGTH + BLOCK_HEAD_LENGTH + 4 * len(frame.content.crcs))},
    default=Bytes(_COVERED_LENGTH + this.length),
)

FRAME = Struct(
    "_start" / Tell,
    *HEADER.subcons,
    "content" / FixedSized(this.length, Switch(this.type, CONTENTS, default=GreedyBytes)),
    "_covered" / Pointer(this._start + COVERED_FROM, _COVERED),
    Pointer(this._start + 4, Checksum(Int32ub, crc32c, this._covered)),
)
"""Parses one frame and verifies its checksum.  ``GreedyRange(FRAME)`` parses one direction of a connection."""
