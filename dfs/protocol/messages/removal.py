"""The signed order to remove one healthy replica, and the checks that a chunk server makes before it obeys.

Four kinds of order make a replica go: *garbage* (a Grant that names what ended the file), and *surplus*, *recoded* and
*stale generation*, which a :class:`Removal` names.  Recoded is like surplus, but what stays are the pieces of another
scheme, and the replica is deleted at once instead of going to the quarantine.

Surplus names the replicas that stay.  Metadata
had each of them read and compared with the committed SHA-256 first, and struck this one off its record before it gave
the order.  Stale generation names the committed one.  Either way one replica goes, that of one number: what was made
anew since then stays, and so does everything that a former leader ordered.
"""

import enum
from typing import Annotated

from dfs.codec.fields import U32, U64, AtMost, Bytes32
from dfs.codec.record import record
from dfs.protocol.values import HISTORY_SHIFT, MAX_REPLICATION, FileId, Generation, NodeNumber


class RemovalKind(enum.IntEnum):
    SURPLUS = 1
    STALE = 2
    RECODED = 3


@record
class Survivor:
    """A replica that stays: it was read whole and is the committed one, under the number of its durable add."""

    node: NodeNumber
    number: U64


@record
class Removal:
    """An order to remove one replica, signed by the metadata (``mac``, see dfs.protocol.security.keys) and valid until
    ``expires_ms`` of cluster time.  ``generation`` and ``number`` are those of the replica that goes, ``committed`` is
    the generation that counts, ``term`` that of the leader, ``evidence`` the log index of the entry that struck the
    replica off (SURPLUS; else 0).
    """

    kind: RemovalKind
    file_id: FileId
    index: U32
    generation: Generation
    node: NodeNumber
    number: U64
    committed: Generation
    survivors: Annotated[tuple[Survivor, ...], AtMost(4 * MAX_REPLICATION)]
    term: U64
    evidence: U64
    expires_ms: U64
    mac: Bytes32


def refusal(removal: Removal, me: NodeNumber, held: int, highest_term: int) -> str:
    """The reason why a chunk server must not obey an order to remove a replica, or "" if it may.  Pure; the signature
    and its time are checked elsewhere.

    :param held: the number of the replica of that generation which is held.
    :param highest_term: of the leaders that the node has heard.
    """
    if removal.node != me:
        return "the order is for another node"
    if removal.term < highest_term:
        return f"the order comes from a former leader: its term is {removal.term}, the current one is {highest_term}"
    if removal.number != held:
        return f"the order is for replica number {removal.number}, but this is the newer number {held}"
    if removal.kind is not RemovalKind.STALE:
        return _surplus(removal)
    return _stale(removal)


def _surplus(removal: Removal) -> str:
    if removal.generation != removal.committed:
        return "a surplus replica must be of the committed generation"
    if removal.evidence == 0:
        return "the order does not name the log entry that removed the replica from the metadata"
    is_recoded = removal.kind is RemovalKind.RECODED  # then this node may hold a new piece, and even the only one
    if not any(is_recoded or survivor.node != removal.node for survivor in removal.survivors):
        return "the order names no surviving replica"
    return ""


def _stale(removal: Removal) -> str:
    same_history = removal.generation >> HISTORY_SHIFT == removal.committed >> HISTORY_SHIFT
    if not same_history or removal.generation >= removal.committed:
        return "the replica is not of an older generation than the committed one"
    return ""
