"""Errors as bytes: the body of FAILURE and ABORT frames, whose ``code`` field is the error's.

A message that is too long is cut, never refused: an error must always reach its reader.
"""

from typing import Annotated

from dfs.codec.compile import Codec, Malformed
from dfs.codec.fields import AtMost
from dfs.codec.record import record
from dfs.protocol.errors import BadRequest, DFSError, error_of
from dfs.protocol.limits import MAX_HINT, MAX_MESSAGE_TEXT, MAX_NODES, Hint, MessageText
from dfs.protocol.values import MAX_ADDRESS, MAX_NODE_NAME, Address, NodeName


@record
class Failure:
    """The body of a FAILURE or ABORT frame."""

    message: MessageText
    hint: Hint
    nodes: Annotated[tuple[NodeName, ...], AtMost(MAX_NODES)]
    leader: Address


_CODEC = Codec(Failure)


def _cut(text: str, limit: int) -> str:
    data = text.encode("utf-8", "replace")
    return data[:limit].decode("utf-8", "ignore")


def encode_error(error: DFSError) -> bytes:
    """Encode an error as the body of a FAILURE or ABORT frame.  Texts that are too long are cut."""
    return _CODEC.encode(
        Failure(
            _cut(error.message, MAX_MESSAGE_TEXT),
            _cut(error.hint, MAX_HINT),
            tuple(_cut(node, MAX_NODE_NAME) for node in error.nodes[:MAX_NODES]),
            _cut(error.leader, MAX_ADDRESS),
        )
    )


def decode_error(code: int, body: bytes) -> DFSError:
    """Decode the error that a peer sent.  An unknown code becomes InternalError, with the same message.  Raises
    BadRequest for malformed bytes.
    """
    try:
        failure = _CODEC.decode(body)
    except Malformed as error:
        raise BadRequest(f"malformed error: {error}") from None
    return error_of(code, failure.message, failure.hint, failure.nodes, failure.leader)
