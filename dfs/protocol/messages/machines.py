"""How a machine joins a cluster, and how a client comes to trust its gateways."""

from __future__ import annotations

from typing import Annotated

from dfs.codec.fields import Blob
from dfs.codec.record import record
from dfs.protocol.messages.files import Operation
from dfs.protocol.messages.keys import RingBytes
from dfs.protocol.values import NodeName

INVITED = "invitation."
"""The names of the users that stand for invitations begin with this."""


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
    """Any member answers."""


@record
class Authority:
    """The certificates of the authority that signs those of the gateways, as PEM."""

    certificates: Annotated[bytes, Blob(16 << 10)]
