"""The redundancy of folders: copies or an erasure code (dfs.protocol.redundancy)."""

from typing import Annotated

from dfs.codec.fields import U16, U32, U64, AtMost, Since
from dfs.codec.record import record
from dfs.protocol.levels import FAST_SHARDS_LEVEL, LEVEL_5, LEVEL_6, LEVEL_11, RESERVED_PARTS_LEVEL
from dfs.protocol.limits import MAX_CHUNK_SERVERS, MessageText
from dfs.protocol.messages.files import Operation
from dfs.protocol.redundancy import Policy, Scheme
from dfs.protocol.values import FileId, Name

MAX_POLICIES = 200  # in one answer
MAX_SCHEMES = 200


@record
class GetPolicy:
    """Ask which redundancy policy applies to a top folder.  The folder "" holds the cluster's default."""

    folder: Name


@record
class FolderPolicy:
    """The redundancy policy that applies to a top folder.  ``folder`` is where the policy is set: "" if it is the
    default.  Without a policy stored files stay as they are, and new ones get three copies.  ``is_behind`` tells a
    writer of level 5 that many chunks wait for their conversion, so that it codes even short ones itself.
    ``large_chunk`` is the chunk size for long files, or 0 for the usual ones.  ``fast_shards`` and ``reserves_parts``
    are set for writers of 0.8.0, which still ask for them.  ``takes_drafts``: all metadata servers know drafts.
    """

    folder: Name
    policy: Policy | None
    is_behind: Annotated[bool, Since(LEVEL_5)] = False
    large_chunk: Annotated[U32, Since(LEVEL_6)] = 0
    fast_shards: Annotated[bool, Since(FAST_SHARDS_LEVEL)] = False
    reserves_parts: Annotated[bool, Since(RESERVED_PARTS_LEVEL)] = False
    takes_drafts: Annotated[bool, Since(LEVEL_11)] = False


@record
class SetPolicy:
    """Set the redundancy policy of a top folder, or remove it.  The leader then converts the stored files."""

    operation: Operation
    folder: Name
    policy: Policy | None


@record
class GetCoding:
    """Ask for the redundancy policies, the schemes that would fit, and the progress of the conversion.  With a
    ``scheme`` the answer also says what it would take to give it to ``folder``.
    """

    folder: Name = ""
    scheme: Scheme | None = None


@record
class HealingLeft:
    """The backlog of repair and trimming.  A change of the number of copies shows here, because it is no conversion.

    :ivar chunks: that lack a copy or a shard, or have too many copies.
    :ivar is_counting: there may be more.
    :ivar obstacle: why none of them is worked on, or "".
    """

    chunks: U64 = 0
    is_counting: bool = False
    obstacle: MessageText = ""


@record
class Coding:
    """The answer to GetCoding: the redundancy policies, and how much data still waits to be converted.

    :ivar machines: the number of disks in service on each machine.
    :ivar waiting_bytes: of the chunks that are known to wait for their conversion.
    :ivar is_counting: there may be more.
    :ivar obstacle: why some cannot be converted now, or "".
    :ivar policies: the first MAX_POLICIES by name.
    :ivar exposed_bytes: those of ``waiting_bytes`` that survive fewer lost disks than their folder asks for.
    :ivar excess_bytes: of the stored files, about so many would not fit in the scheme that was asked about.
    :ivar advice: what else to do before that scheme is set, or "".  Only servers of format 3 give any.
    :ivar offers_fast_shards: is always False, and only keeps its place.
    """

    machines: Annotated[tuple[U16, ...], AtMost(MAX_CHUNK_SERVERS)]
    waiting_bytes: U64
    is_counting: bool
    obstacle: MessageText
    policies: Annotated[tuple[FolderPolicy, ...], AtMost(MAX_POLICIES)]
    exposed_bytes: U64 = 0
    excess_bytes: U64 = 0
    advice: MessageText = ""
    healing: HealingLeft = HealingLeft()
    offers_fast_shards: Annotated[bool, Since(FAST_SHARDS_LEVEL)] = False


@record
class GetSchemes:
    """Ask in which redundancy scheme the first bytes of each of these files are stored now."""

    file_ids: Annotated[tuple[FileId, ...], AtMost(MAX_SCHEMES)]


@record
class Schemes:
    """The scheme of each requested file, or None for a file that is gone."""

    schemes: Annotated[tuple[Scheme | None, ...], AtMost(MAX_SCHEMES)]
