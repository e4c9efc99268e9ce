"""Messages between metadata servers, and those about their membership and the cluster's status."""

import enum
from typing import Annotated

from dfs.codec.fields import U16, U64, AtMost, Blob, Bytes16, Bytes32, Since
from dfs.codec.record import record
from dfs.disk.watermarks import Fullness
from dfs.protocol.levels import (
    DISK_STATS_LEVEL,
    LEVEL_5,
    LEVEL_6,
    LEVEL_7,
    OUTAGE_LEVEL,
    REBOOT_LEVEL,
    SITE_LEVEL,
    SLOW_DISK_LEVEL,
)
from dfs.protocol.limits import MAX_ALARMS, MAX_CHECKPOINTS, MAX_CHUNK_SERVERS, MAX_META_MEMBERS, MessageText
from dfs.protocol.messages.health import DiskInfo, DiskStats, ProgramVersion
from dfs.protocol.messages.metrics import MAX_GATEWAYS, GatewayInfo
from dfs.protocol.messages.outages import MAX_OUTAGES, ServeOutage
from dfs.protocol.messages.safety import Alarm, DiskLabel
from dfs.protocol.values import Address, NodeName, NodeState


@record
class GetCheckpoints:
    """The leader asks a member for the hashes of its tables, to compare the members' states (S38)."""


@record
class GetUnderstood:
    """The leader asks which commands a member understands (S39)."""


@record
class Understood:
    """The highest feature level that a member supports; see dfs.metaserver.cluster.feature_level."""

    level: U16


@record
class ReportStop:
    """A member reports to the others the error on which it stops.  They show it as an alarm until it connects again.

    ``is_planned``: there is no error.  A witness says so, because it has no chunk server that would.
    """

    sentence: MessageText
    is_planned: Annotated[bool, Since(REBOOT_LEVEL)] = False


@record
class GetRoom:
    """The leader asks whether a member's disk has enough free space (R32)."""


@record
class RoomFound:
    """
    Whether a member is short of disk space; see dfs.metaserver.cluster.disk_space.

    :ivar is_converting: its tables to another engine; see dfs.metaserver.cluster.store_growth.
    """

    is_short: bool
    disk: Annotated[DiskInfo | None, Since(LEVEL_5)] = None
    is_exhausted: Annotated[bool, Since(LEVEL_6)] = False
    is_converting: Annotated[bool, Since(LEVEL_6)] = False
    is_tight: Annotated[bool, Since(LEVEL_7)] = False


@record
class Checkpoint:
    """The hash of the tables after entry ``index``."""

    index: U64
    state_hash: Bytes32


@record
class Checkpoints:
    """A member's newest hashes of its tables, by ascending log index."""

    checkpoints: Annotated[tuple[Checkpoint, ...], AtMost(MAX_CHECKPOINTS)]


@record
class GetMembers:
    """Ask for the members of the metadata cluster.  With ``of_leader`` only the leader answers; else any member says
    what it knows, also during an election.
    """

    of_leader: bool


@record
class MemberInfo:
    """A metadata member.  What the leader alone knows is zero elsewhere.

    :ivar voter: it votes; else it is a learner.
    :ivar match: the last entry that it is known to hold durably.
    :ivar alive: the leader heard it within an election time-out.
    :ivar caught_up: a learner that may be promoted.
    """

    name: NodeName
    address: Address
    voter: bool
    match: U64
    alive: bool
    caught_up: bool


@record
class Members:
    """The members as ``node`` knows them in ``term``.  ``last_index`` is the end of its log."""

    node: NodeName
    leader: NodeName | None
    term: U64
    last_index: U64
    members: Annotated[tuple[MemberInfo, ...], AtMost(MAX_META_MEMBERS)]


class MemberChange(enum.IntEnum):
    """The change to the metadata cluster's membership that an operator asks for."""

    ADD = 1
    PROMOTE = 2
    REMOVE = 3


@record
class ChangeMember:
    """Add, promote or remove one metadata member.  A change that is made already succeeds too.  ``address`` is for ADD,
    which lets a member in as a learner.
    """

    change: MemberChange
    name: NodeName
    address: Address


@record
class TransferLeadership:
    """Hand leadership to a voter; answered when it leads."""

    to: NodeName


@record
class GetStatus:
    """Ask for the cluster's status.  Any metadata node answers at once, also during an election."""


@record
class MetaMember:
    """
    A metadata server in the status.  ``disk`` is what the answerer knows: its own, and as the leader what the others
    last told it.  ``is_stopped``: it has said that it stops in order, less than DFS_MACHINE_WAIT ago.
    ``is_slow``: its disk is so slow that it had better not lead.  A member says that only of itself.
    """

    name: NodeName
    address: Address
    disk: Annotated[DiskInfo | None, Since(LEVEL_5)] = None
    is_stopped: Annotated[bool, Since(REBOOT_LEVEL)] = False
    is_slow: Annotated[bool, Since(SLOW_DISK_LEVEL)] = False


@record
class ChunkServerInfo:
    """A chunk server in the cluster's status.  ``quarantined`` files of ``quarantined_bytes`` are set aside.  The scrub
    has verified ``scrubbed`` bytes of about ``to_scrub`` in this pass.  ``disk`` is what the server last reported, None
    if it has not.

    ``free`` is what uploads may still take.  ``sync_us`` is the sync time of its disk in microseconds, or 0 if it is
    not known.  ``is_slow``: uploads and reads avoid the disk for that.
    """

    name: NodeName
    address: Address
    state: NodeState
    rack: NodeName
    used: U64
    free: U64
    chunks: U64
    quarantined: U64
    quarantined_bytes: U64
    scrubbed: U64
    to_scrub: U64
    disk: Annotated[DiskInfo | None, Since(LEVEL_5)] = None
    fullness: Annotated[Fullness, Since(LEVEL_6)] = Fullness.ROOMY
    total: Annotated[U64, Since(LEVEL_6)] = 0
    version: Annotated[ProgramVersion, Since(LEVEL_6)] = ""
    stats: Annotated[DiskStats | None, Since(DISK_STATS_LEVEL)] = None
    sync_us: Annotated[U64, Since(SLOW_DISK_LEVEL)] = 0
    is_slow: Annotated[bool, Since(SLOW_DISK_LEVEL)] = False
    repair_in_ms: Annotated[U64 | None, Since(REBOOT_LEVEL)] = None  # while repair waits for its whole machine


@record
class Status:
    """The cluster's status, as one metadata node sees it.  ``leader`` is a node name or None; ``applied`` and
    ``version`` are its own.  ``alarms`` has the sentences of ``typed_alarms``, for clients of earlier releases.
    ``outages`` are what machines have lately reported to a node that knows no leader.  ``site`` is its own if it
    is a witness, which has no chunk server to tell it.
    """

    cluster_id: Bytes16
    node: NodeName
    role: NodeName
    leader: NodeName | None
    term: U64
    applied: U64
    state_hash: Annotated[bytes, Blob(64)]
    members: Annotated[tuple[MetaMember, ...], AtMost(MAX_META_MEMBERS)]
    chunk_servers: Annotated[tuple[ChunkServerInfo, ...], AtMost(MAX_CHUNK_SERVERS)]
    files: U64
    bytes: U64
    debt_chunks: U64
    debt_bytes: U64
    debt_single_copy: U64
    alarms: Annotated[tuple[MessageText, ...], AtMost(MAX_ALARMS)]
    gateways: Annotated[tuple[GatewayInfo, ...], AtMost(MAX_GATEWAYS), Since(LEVEL_5)] = ()
    typed_alarms: Annotated[tuple[Alarm, ...], AtMost(MAX_ALARMS), Since(LEVEL_6)] = ()
    labels: Annotated[tuple[DiskLabel, ...], AtMost(MAX_CHUNK_SERVERS), Since(LEVEL_6)] = ()
    version: Annotated[ProgramVersion, Since(LEVEL_6)] = ""
    outages: Annotated[tuple[ServeOutage, ...], AtMost(MAX_OUTAGES), Since(OUTAGE_LEVEL)] = ()
    site: Annotated[NodeName, Since(SITE_LEVEL)] = ""
