"""Messages by which operators manage chunk servers: decommission, maintenance, rebalancing, events and repair."""

import enum
from typing import Annotated

from dfs.codec.fields import U16, U32, U64, AtMost, Since
from dfs.codec.record import record
from dfs.disk.watermarks import Fullness
from dfs.protocol.levels import LEVEL_5, LEVEL_6, LEVEL_8
from dfs.protocol.limits import MAX_CHUNK_SERVERS, MAX_NODES, MAX_PAGE, MAX_PAUSED, MessageText
from dfs.protocol.messages.health import DiskInfo
from dfs.protocol.values import Address, NodeName, NodeNumber, NodeState


@record
class ListNodes:
    """List at most ``limit`` (1 to 1,000) chunk servers, by their numbers above ``after``."""

    after: U32
    limit: U16


@record
class NodeInfo:
    """One chunk server.  ``chunks`` and ``bytes`` are its recorded replicas; ``left_chunks`` and ``left_bytes`` those
    that a drain or removal still has to find another place for, as last counted, and ``rate`` the bytes/s at which that
    goes.  ``until_ms`` is when maintenance ends (cluster time, 0: none is announced).  ``free`` is what uploads may
    still take."""

    node: NodeNumber
    name: NodeName
    address: Address
    rack: NodeName
    state: NodeState
    removing: bool
    total: U64
    free: U64
    used: U64
    chunks: U64
    bytes: U64
    streams: U32
    client_rate: U64
    until_ms: U64
    left_chunks: U64
    left_bytes: U64
    rate: U64
    disk: Annotated[DiskInfo | None, Since(LEVEL_5)] = None
    fullness: Annotated[Fullness, Since(LEVEL_6)] = Fullness.ROOMY


@record
class NodePage:
    """A page of chunk servers.  ``after`` is where the next page begins, None at the end."""

    nodes: Annotated[tuple[NodeInfo, ...], AtMost(MAX_PAGE)]
    after: U32 | None
    cluster_time_ms: U64


class NodeChange(enum.IntEnum):
    """The change to a chunk server's state that an operator asks for."""

    DRAIN = 1
    UNDRAIN = 2
    MAINTENANCE = 3
    END_MAINTENANCE = 4
    REMOVE = 5
    REMOVE_WITH_UNKNOWN = 6  # even if it holds replicas that the metadata does not know; from level 8 on


@record
class ChangeNode:
    """
    Change the state of a chunk server, given by name, or by name and number as in chunk-1/7.  ``duration_ms`` for
    MAINTENANCE.  ``dry_run``: say what would happen and change nothing.
    """

    name: NodeName
    change: NodeChange
    duration_ms: U64
    dry_run: bool


@record
class NodeAnswer:
    """The answer to ChangeNode: the chunk server as it is now (or would be, in a dry run), and messages on what that
    means.
    """

    node: NodeInfo
    sentences: Annotated[tuple[MessageText, ...], AtMost(MAX_NODES)]


class RebalanceAction(enum.IntEnum):
    LOOK = 1
    START = 2
    PAUSE = 3
    RESUME = 4
    STOP = 5


@record
class Rebalance:
    """
    Start, pause or stop rebalancing.  ``threshold``: in per mille of a node's space, how far from the mean it may be
    filled.  With ``dry_run`` START plans and changes nothing.
    """

    action: RebalanceAction
    threshold: U16
    dry_run: bool


@record
class NodeFill:
    """How full a chunk server is in per mille, and the bytes that rebalancing is to move off it (``surplus``) or onto
    it (``lack``).
    """

    name: NodeName
    permille: U16
    surplus: U64
    lack: U64


@record
class Rebalanced:
    """The state of rebalancing.  ``chunks`` and ``bytes`` are moved so far, ``left_bytes`` to go."""

    running: bool
    paused: bool
    threshold: U16
    chunks: U64
    bytes: U64
    left_bytes: U64
    rate: U64
    nodes: Annotated[tuple[NodeFill, ...], AtMost(MAX_CHUNK_SERVERS)]


class EventKind(enum.IntEnum):
    """The kinds of entries in the cluster's event log."""

    JOINED = 1
    DEAD = 2
    RETURNED = 3
    DRAINING = 4
    UNDRAINED = 5
    DRAINED = 6
    MAINTENANCE = 7
    MAINTENANCE_ENDED = 8
    REMOVING = 9
    REMOVED = 10
    RELABELLED = 11
    COPIED = 12
    TRIMMED = 13
    RESTORED = 14
    SET_ASIDE = 15
    REPLICA_LOST = 16
    REBALANCE = 17


@record
class Event:
    """
    An entry of the cluster's event log.  ``sequence`` counts events from 1; ``at_ms`` is cluster time, ``index`` the
    log entry.  ``count`` and ``bytes`` sum up what one event stands for; ``node`` is a name, "" for none.
    ``wall_ms`` is what the leader's clock showed then.
    """

    sequence: U64
    index: U64
    at_ms: U64
    kind: EventKind
    node: NodeName
    count: U64
    bytes: U64
    detail: MessageText
    wall_ms: Annotated[U64, Since(LEVEL_8)] = 0


@record
class ListEvents:
    """List at most ``limit`` (1 to 1,000) events above ``after``, oldest first.  With ``after`` 0 it gives the newest
    ones.
    """

    after: U64
    limit: U16


@record
class EventPage:
    """A page of events.  ``oldest`` is the first one that is still kept."""

    events: Annotated[tuple[Event, ...], AtMost(MAX_PAGE)]
    oldest: U64


@record
class GetRedundancy:
    """Ask the leader what is under-replicated, and how repair is going."""


class RepairObstacle(enum.IntEnum):
    """Why no disk can take a missing copy or shard."""

    OTHER = 0  # or there is none, or the leader is too old to tell
    TOO_FEW_DISKS = 1
    NO_FREE_SPACE = 2


@record
class Redundancy:
    """The backlog and the progress of repair.  ``chunks`` lack ``bytes`` of copies: ``single`` of them have one live
    copy, ``lost`` none, ``aside`` no place for another.  ``counting``: scans still run, there may be more.  ``moving``
    copies are on their way.  ``rate`` is B/s now, ``usual`` what it was when last at work (0: not in this leadership),
    ``allowed`` what limits leave all nodes together (0: no limit).  ``limit`` says what holds healing up, "" where
    nothing is short; ``left_ms`` how long it takes, None where nobody can tell; ``paused`` what waits for an operator
    or for time.  ``obstacle`` is that of the first chunk that is ``aside``.  ``owed_inventories`` counts the chunk
    servers that answer and whose inventory the leader still waits for; it cannot report their unknown replicas yet.
    """

    chunks: U64
    bytes: U64
    single: U64
    lost: U64
    aside: U64
    counting: bool
    moving: U32
    rate: U64
    usual: U64
    allowed: U64
    limit: MessageText
    left_ms: U64 | None
    paused: Annotated[tuple[MessageText, ...], AtMost(MAX_PAUSED)]
    obstacle: Annotated[RepairObstacle, Since(LEVEL_8)] = RepairObstacle.OTHER
    owed_inventories: Annotated[U32, Since(LEVEL_8)] = 0
