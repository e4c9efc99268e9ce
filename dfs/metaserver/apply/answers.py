"""Encodes the answers of the state machine.  They are stored as bytes for retries, and the proposer decodes them.

An answer is one byte, then: 0 a DFSError (code, message, hint), else a codec's bytes.  Placements travel without
grants: the leader's shell signs those when it answers.
"""

from typing import Annotated, Any

from dfs.codec.compile import Codec, Malformed
from dfs.codec.fields import U8, U16, U32, U64, Absent, AtMost, Bytes16, Forms, Text
from dfs.codec.record import record
from dfs.metaserver.tables.records import KeyRecord
from dfs.protocol.errors import DFSError, error_of
from dfs.protocol.messages import (
    CommitOutcomes,
    Completion,
    Done,
    FileInfo,
    FilesCommitted,
    FilesDeleted,
    FilesStored,
    FolderRename,
    GrantedUpload,
    MultipartUpload,
    Part,
    Placement,
    Placements,
    ReservedAborted,
    UploadGranted,
    UploadsFinished,
    UploadsGranted,
)
from dfs.protocol.messages.history import Snapshot, Version
from dfs.protocol.messages.mirrors import Mirror

LEASE_MS = 60_000  # a lease says that a writer is alive


@record
class NodeRegistered:
    """The result of registering a chunk server.  ``returned``: it was dead.  ``joined``: it was never seen before."""

    node: U32
    joined: bool
    returned: bool


@record
class MemberPinned:
    """The incarnation that is recorded for a metadata member.  If it is not the one in the command, the member is
    refused.
    """

    incarnation: Bytes16


@record
class Changed:
    """The answer that says how many items a command has changed; 0 if nothing changed."""

    count: U16


@record
class Retired:
    """The answer to RetireReplicas: which of its retirements were accepted, by position, and the index of the log
    entry.
    """

    index: U64
    taken: Annotated[tuple[U16, ...], AtMost(256)]


@record
class Collected:
    """The result of a step of garbage collection.  ``finished``: nothing of the file is left."""

    finished: bool


@record
class RangeReserved:
    """A reserved range of file ids: the odd ones above ``first``.  The lowest has ``generation``."""

    first: U64
    generation: U64


@record
class Failure:
    """The stored form of a DFSError with which a command was refused."""

    code: U8
    message: Annotated[str, Text(4096)]
    hint: Annotated[str, Text(4096)]


#: The literal table by the first byte; 0 is a Failure.
BY_CODE: dict[int, type[Any]] = {
    1: Done,
    2: UploadGranted,
    3: Placements,
    4: CommitOutcomes,
    5: FileInfo,
    6: NodeRegistered,
    7: MemberPinned,
    8: Changed,
    9: Collected,
    10: UploadsGranted,
    11: FilesCommitted,
    12: UploadsFinished,
    13: FilesDeleted,
    20: Retired,
    80: FolderRename,
    90: MultipartUpload,
    91: Part,
    92: Completion,
    105: KeyRecord,
    120: RangeReserved,
    121: ReservedAborted,
    122: FilesStored,
    130: Snapshot,
    131: Version,
    132: Mirror,
}

FORMS: Forms = {
    UploadGranted: {"epoch": U32},
    Placement: {"grant": Absent(None)},
    GrantedUpload: {"mac": Absent(bytes(32))},
    UploadsGranted: {"expires_ms": Absent(0)},
}
"""What is shorter or left out in the tables: grants are signed when the leader answers."""

CODECS: dict[int, Codec[Any]] = {code: Codec(cls, 1, FORMS) for code, cls in BY_CODE.items()}
_CODE_OF = {cls: code for code, cls in BY_CODE.items()}
FAILURE = Codec(Failure, 1)


def encode_answer(answer: object) -> bytes:
    """Encode the answer to a command: an instance of a class in BY_CODE, or a DFSError."""
    if isinstance(answer, DFSError):
        return b"\x00" + FAILURE.encode(Failure(answer.code, _cut(answer.message), _cut(answer.hint)))
    code = _CODE_OF[type(answer)]
    return bytes([code]) + CODECS[code].encode(answer)


def _cut(message: str) -> str:
    """Truncate a message to 4,096 bytes of UTF-8.  It may quote a name that is itself that long."""
    return message.encode()[:4096].decode(errors="ignore")


def decode_answer(data: bytes) -> object:
    """Decode the answer to a command.  A stored refusal is raised as its DFSError.  Raises Malformed."""
    if not data:
        raise Malformed("an empty answer")
    if data[0] == 0:
        failure = FAILURE.decode(data, 1)
        raise error_of(failure.code, failure.message, failure.hint)
    if data[0] not in CODECS:
        raise Malformed(f"answer {data[0]} is not known")
    answer: object = CODECS[data[0]].decode(data, 1)
    return answer
