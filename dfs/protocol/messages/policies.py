"""The redundancy of folders: copies or an erasure code (dfs.protocol.redundancy)."""

from __future__ import annotations

from typing import Annotated

from dfs.codec.fields import U16, U64, AtMost
from dfs.codec.record import record
from dfs.protocol.limits import MAX_CHUNK_SERVERS, Sentence
from dfs.protocol.messages.files import Operation
from dfs.protocol.redundancy import Policy
from dfs.protocol.values import Name

MAX_POLICIES = 200  # in one answer


@record
class GetPolicy:
    """Which policy applies to a top folder.  The folder "" holds the cluster's default."""

    folder: Name


@record
class FolderPolicy:
    """``folder`` is where the policy is set: "" if it is the default.  Without a policy stored files stay as they are,
    and new ones get three copies."""

    folder: Name
    policy: Policy | None


@record
class SetPolicy:
    """Set the policy of a top folder, or remove it.  The leader then converts the stored files."""

    operation: Operation
    folder: Name
    policy: Policy | None


@record
class GetCoding:
    """What policies there are, which would fit, and how far the conversion is."""


@record
class Coding:
    """:ivar machines: the number of disks in service on each machine.
    :ivar waiting_bytes: of the chunks that are known to wait for their conversion.
    :ivar is_counting: there may be more.
    :ivar obstacle: why some cannot be converted now, or "".
    :ivar policies: the first MAX_POLICIES by name.
    """

    machines: Annotated[tuple[U16, ...], AtMost(MAX_CHUNK_SERVERS)]
    waiting_bytes: U64
    is_counting: bool
    obstacle: Sentence
    policies: Annotated[tuple[FolderPolicy, ...], AtMost(MAX_POLICIES)]
