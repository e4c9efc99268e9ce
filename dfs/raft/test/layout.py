"""What dfs.raft writes by hand, declared with construct: tests hold both equal.

Checksums are plain numbers here; what they cover is told in dfs.raft.codec.
"""

from construct import (
    Byte,
    Bytes,
    Const,
    Flag,
    Int8ub,
    Int16ub,
    Int32ub,
    Int64ub,
    PascalString,
    PrefixedArray,
    Struct,
    Terminated,
    this,
)

ENTRY = Struct(
    "version" / Const(1, Int8ub),
    "kind" / Int8ub,
    "index" / Int64ub,
    "term" / Int64ub,
    "previous" / Int32ub,
    "length" / Int32ub,
    "checksum" / Int32ub,
    "payload" / Bytes(this.length),
)

APPEND_REQUEST = Struct(
    "kind" / Const(3, Int8ub),
    "term" / Int64ub,
    "previous_index" / Int64ub,
    "previous_term" / Int64ub,
    "commit" / Int64ub,
    "round" / Int64ub,
    "entries" / PrefixedArray(Int32ub, ENTRY),
    Terminated,
)
SNAPSHOT_PIECE = Struct(
    "kind" / Const(5, Int8ub),
    "term" / Int64ub,
    "index" / Int64ub,
    "mark_term" / Int64ub,
    "offset" / Int64ub,
    "last" / Flag,
    "configuration_length" / Int32ub,
    "data_length" / Int32ub,
    "configuration" / Bytes(this.configuration_length),
    "data" / Bytes(this.data_length),
    Terminated,
)

MEMBERS = PrefixedArray(Byte, PascalString(Byte, "utf8"))
FOUNDERS = Struct(
    "version" / Const(1, Int8ub),
    "cluster" / Bytes(16),
    "level" / Int16ub,
    "voters" / MEMBERS,
    "learners" / MEMBERS,
    Terminated,
)
NAME = PascalString(Byte, "utf8")
CONFIGURATION = Struct(
    "version" / Const(2, Int8ub),
    "cluster" / Bytes(16),
    "level" / Int16ub,
    "members" / PrefixedArray(Byte, Struct("learner" / Int8ub, "name" / NAME, "contact" / NAME)),
    "removed" / PrefixedArray(Int16ub, NAME),
    Terminated,
)
