"""Tickets for chunk servers, and the rotation of the cluster's key."""

import enum
from typing import Annotated

from attrs import field, frozen

from dfs.codec.fields import U32, U64, AtMost, Blob, Bytes16, Bytes32, Text
from dfs.codec.record import record
from dfs.protocol.limits import MAX_CHUNK_SERVERS, MAX_META_MEMBERS
from dfs.protocol.values import NodeName

MAX_RING_LENGTH = 512
MAX_REVOKED = 1024

RingBytes = Annotated[bytes, Blob(MAX_RING_LENGTH)]


class ClaimKind(enum.IntEnum):
    """The kind of secret by which a dialer authenticates in Hello."""

    NODE = 1  # a cluster key
    USER = 2  # a user's key, to a metadata server
    TICKET = 3  # a ticket's secret, to a chunk server
    TEMPORARY = 4  # a temporary key, to a metadata server; ``key`` is its parent


@record
class Claim:
    """Names the secret that a dialer proves in Hello, so that the listener can find or derive it.  It travels in the
    clear.

    ``key`` is the number of the user's key, ``cluster_key`` that of the cluster key from which the secret of a node or
    a ticket follows.  ``session`` and ``expires_ms`` (cluster time) are a ticket's.
    """

    kind: ClaimKind
    user: Annotated[str, Text(255)] = ""
    key: U64 = 0
    cluster_key: U32 = 0
    session: Bytes16 = bytes(16)
    expires_ms: U64 = 0


@record
class GetTicket:
    """Request a ticket for the login and session of this connection."""


@frozen
class Ticket:
    """A client's credential for chunk servers.  Nobody reads ``protected``, which only keeps its place."""

    claim: Claim
    protected: bool
    secret: Bytes32 = field(repr=False)


@record
class GetProtection:
    """
    Ask whether the cluster is protected.  A chunk server that could not register needs this, because it serves reads
    but sends no heartbeats.
    """


@record
class Protection:
    """The state of access control, as the metadata passes it to chunk servers.  ``revoked``: users' keys that ended
    lately; ``ring``: the version of its key ring.
    """

    protected: bool
    revoked: Annotated[tuple[U64, ...], AtMost(MAX_REVOKED)]
    ring: U64
    cluster_time_ms: U64


@record
class GetRing:
    """Asks a metadata server for its key ring, if that is newer than ``version``."""

    version: U64


@frozen
class NewerRing:
    """The answer to GetRing: the version of the server's key ring, and the ring itself if it is newer than the
    asker's."""

    version: U64
    ring: RingBytes = field(repr=False)


@frozen
class SpreadRing:
    """Gives the leader a key ring, which it takes if it is newer than its own.  Asking again does no harm."""

    ring: RingBytes = field(repr=False)


@record
class RingHolder:
    """A node and the version of its key ring, which is None if it does not answer."""

    name: NodeName
    version: U64 | None


@record
class RingHolders:
    """
    Which version of the key ring each node holds.  ``resealed``: no user's key is sealed with another cluster key than
    the current one.  ``outdated`` is always empty, and only keeps its place.
    """

    holders: Annotated[tuple[RingHolder, ...], AtMost(MAX_CHUNK_SERVERS + MAX_META_MEMBERS)]
    outdated: Annotated[tuple[NodeName, ...], AtMost(MAX_CHUNK_SERVERS + MAX_META_MEMBERS)]
    resealed: bool
