"""How a machine joins a cluster, and how a client comes to trust its gateways."""

from __future__ import annotations

import re
from typing import Annotated

from dfs.codec.fields import Blob
from dfs.codec.record import record
from dfs.protocol.messages.files import Operation
from dfs.protocol.messages.keys import RingBytes
from dfs.protocol.messages.users import User
from dfs.protocol.values import NodeName

INVITED = "invitation."
"""The names of the users that stand for invitations begin with this."""


def is_invitation(user: User) -> bool:
    """Whether `dfs invite` made this user.  The prefix alone does not tell: an application may be called
    ``invitation.mailer``, and must not get the cluster's key."""
    return bool(re.fullmatch(re.escape(INVITED) + "[0-9a-f]{8}", user.name)) and user == User(user.name)


@record
class Join:
    """Use up the invitation that this connection is logged in with. ``name`` is what the machine calls itself."""

    operation: Operation
    name: NodeName


@record
class Joined:
    """The cluster's keys, and a name that no other machine has."""

    ring: RingBytes
    name: NodeName


@record
class GetAuthority:
    """Ask for the cluster's certificate authority.  Any member answers."""


@record
class Authority:
    """The certificates of the authority that signs those of the gateways, as PEM."""

    certificates: Annotated[bytes, Blob(16 << 10)]
