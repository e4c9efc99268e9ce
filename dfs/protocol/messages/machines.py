"""Messages by which a machine joins a cluster (invitations, bootstrap among peers), and clients get its certificate
authority.
"""

import re
from typing import Annotated

from attrs import field

from dfs.codec.fields import U64, AtMost, Blob, Bytes16, Text
from dfs.codec.record import record
from dfs.protocol.limits import MAX_META_MEMBERS
from dfs.protocol.messages.files import Operation
from dfs.protocol.messages.keys import RingBytes
from dfs.protocol.messages.users import User
from dfs.protocol.values import Address, NodeName

MAX_PEERS = 32
INVITED = "invitation."
"""The names of the users that stand for invitations begin with this."""


def is_invitation(user: User) -> bool:
    """Whether `dfs invite` made this user.  The prefix alone does not tell: an application may be called
    ``invitation.mailer``, and must not get the cluster's key."""
    return bool(re.fullmatch(re.escape(INVITED) + "[0-9a-f]{8}", user.name)) and user == User(user.name)


@record
class Join:
    """Join the cluster, using up the invitation that this connection is logged in with.  ``name`` is what the machine
    calls itself.
    """

    operation: Operation
    name: NodeName


@record
class Joined:
    """The answer to Join: the cluster's keys, and a name that no other machine has."""

    ring: RingBytes
    name: NodeName


@record
class AskPeer:
    """One machine of `dfs serve --peers` asks another for its state, and perhaps for an invitation.  The connection
    proves their secret, not the cluster's key.
    """

    wants_invitation: bool


@record
class PeerMember:
    name: NodeName
    address: Address


@record
class PeerState:
    """The answer to AskPeer: a machine's name, cluster and members.

    :ivar start: drawn at each start.  By it a machine knows its own answer.
    :ivar cluster: the id in hex, "" while it has none.
    :ivar hosts: its --peers, sorted.
    :ivar members: those on its disks.
    :ivar invitation: a login, if one was asked for and the cluster has a leader.
    :ivar disks: those of the cluster that are named after the asking machine; only with an invitation.
    """

    name: NodeName
    start: Bytes16
    cluster: Annotated[str, Text(32)] = ""
    epoch: U64 = 0
    hosts: Annotated[tuple[NodeName, ...], AtMost(MAX_PEERS)] = ()
    members: Annotated[tuple[PeerMember, ...], AtMost(MAX_META_MEMBERS)] = ()
    invitation: Annotated[str, Text(8192)] = field(default="", repr=False)
    disks: Annotated[tuple[NodeName, ...], AtMost(1024)] = ()


@record
class GetAuthority:
    """Ask for the cluster's certificate authority.  Any member answers."""


@record
class Authority:
    """The certificates of the authority that signs those of the gateways, as PEM."""

    certificates: Annotated[bytes, Blob(16 << 10)]
