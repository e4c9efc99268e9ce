"""Short-circuit reads: what a reader asks of a chunk server on its own machine, over a UNIX socket.

The socket's name lies in Linux's abstract namespace and follows from cluster and node, so nobody has to tell it.  One
question a connection::

    offset size
         0    4  magic: DFSF
         4    1  version: 1, or 2 of a reader with a login
         5    8  file id
        13    4  index of the chunk
        17    8  generation
        25  2+n  in version 2 a ReaderProof, behind its length

Any user of a machine can take a socket's name, and so be asked.  The MAC names the reader's user id, which the server
learns from the kernel: so nobody else can repeat the question.

The answer is one byte: 1, and with it the descriptor of a file, open for reading, that begins with the chunk's bytes;
or 0: ask in the ordinary way, which says why.  Bytes that are no question get no answer.
"""

from __future__ import annotations

import hashlib
import hmac
import struct

from dfs.codec.compile import Codec, Malformed
from dfs.codec.fields import Bytes32
from dfs.codec.record import record
from dfs.protocol.errors import BadRequest
from dfs.protocol.messages.keys import Claim
from dfs.protocol.values import ChunkRef, FileId, Generation, ReadGrant

MAGIC = b"DFSF"
GUEST, WITH_PROOF = 1, 2

_QUESTION = struct.Struct(">4sBQIQ")
LENGTH = _QUESTION.size

HERE = b"\x01"
ELSEWHERE = b"\x00"


def socket_name(cluster: bytes, node: str) -> str:
    """Where the chunk server of this name listens: 69 characters, the first of them NUL."""
    return "\0dfs-" + hashlib.sha256(cluster + node.encode()).hexdigest()


@record
class ReaderProof:
    ticket: Claim
    grant: ReadGrant
    mac: Bytes32


@record
class Question:
    ref: ChunkRef
    proof: ReaderProof | None


_PROOF = Codec(ReaderProof)


def proof_of(secret: bytes, node: str, uid: int, ref: ChunkRef) -> bytes:
    """The MAC of a ReaderProof, by its ticket's secret."""
    return hmac.digest(secret, encode_question(ref) + uid.to_bytes(4) + node.encode(), "sha256")


def encode_question(ref: ChunkRef, proof: ReaderProof | None = None) -> bytes:
    """Ask for the file of this replica."""
    head = _QUESTION.pack(MAGIC, GUEST if proof is None else WITH_PROOF, ref.file_id, ref.index, ref.generation)
    if proof is None:
        return head
    tail = _PROOF.encode(proof)
    return head + len(tail).to_bytes(2) + tail


def question_length(beginning: bytes) -> int:
    """The length of a short-circuit request, as far as its first bytes tell."""
    if beginning.startswith(MAGIC + bytes([WITH_PROOF])):
        return LENGTH + 2 + int.from_bytes(beginning[LENGTH : LENGTH + 2])
    return LENGTH


def decode_question(question: bytes) -> Question:
    """Parse a short-circuit request.  Raises BadRequest."""
    if len(question) != question_length(question):
        raise BadRequest(f"a short-circuit request has {len(question)} bytes, not {question_length(question)}")
    magic, version, file_id, index, generation = _QUESTION.unpack_from(question)
    if magic != MAGIC or version not in (GUEST, WITH_PROOF):
        raise BadRequest(f"a short-circuit request is malformed or has the unknown version {version}")
    try:
        proof = _PROOF.decode(question[LENGTH + 2 :]) if version == WITH_PROOF else None
    except Malformed as error:
        raise BadRequest(f"a malformed proof: {error}") from None
    return Question(ChunkRef(FileId(file_id), index, Generation(generation)), proof)
