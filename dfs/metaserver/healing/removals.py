"""Decides when a decommissioned chunk server's folder may leave the cluster, and tracks each removal.  Pure, for one
leadership.

Problem: `dfs serve` deletes the key from a disk that the cluster refuses as removed, and the owner then erases it.  But
a disk that was forgotten while it was dead may hold the only copy of files that the served state has never had.

Design: that refusal is the cluster's proof that the folder may go, and :func:`objection` decides it.  A live node is
forgotten only when there is no objection.  The leader remembers what it saw, and refuses the same process when that
registers again.  Any other forgotten folder is readmitted as a node that is being drained and removed.  So it is read
and inspected, gets no new chunks, and leaves by the same rule.  A dead node can therefore be forgotten at any time.

Rejected: a proof in the tables.  A folder that was started again may have been anywhere, so it must be inspected again
in any case.  The price is a second removal if the leader changes within a heartbeat after the first.
"""

import enum

from dfs.codec.record import record
from dfs.protocol.limits import MAX_CHUNK_SERVERS

RESCAN_DELAY = 10.0  # seconds after a scan of a node that is to be removed left something


class Objection(enum.Enum):
    """A reason why a chunk server's data folder may not leave the cluster yet."""

    FORK = enum.auto()  # the other branch may need what it holds
    NOT_INSPECTED = enum.auto()  # this leader has no whole inventory of the folder as it is now
    UNKNOWN_REPLICAS = enum.auto()


@record
class Inspection:
    """The result of a folder's whole inventory.

    :ivar boot: identifies the process that sent it.
    :ivar unknown: how many of its replicas the metadata does not know.
    :ivar may_discard: the owner has given those up.
    """

    boot: bytes
    unknown: int
    may_discard: bool = False


def objection(inspection: Inspection | None, boot: bytes, is_forked: bool, is_contained: bool) -> Objection | None:
    """Decide whether a folder may leave the cluster for good.  None means that it may.

    :param boot: identifies the process that serves the folder now.
    :param is_contained: whether the served state contains the folder's position.
    """
    if is_forked:
        return Objection.FORK

    # Another process, or another branch, may have stored anything since the inventory.
    if inspection is None or inspection.boot != boot or not is_contained:
        return Objection.NOT_INSPECTED

    if inspection.unknown and not inspection.may_discard:
        return Objection.UNKNOWN_REPLICAS
    return None


class Removals:
    """Tracks the removals of nodes.  A node's replica records are dropped a page at a time."""

    def __init__(self) -> None:
        self._after: dict[int, bytes] = {}
        self._next_scan: dict[int, float] = {}
        self._discarding: dict[int, bytes] = {}  # by node, the process whose unknown replicas the owner has given up
        self._last_inspections: dict[bytes, Inspection] = {}  # by incarnation, of nodes that were forgotten alive

    def next(self, node: int, now: float) -> bytes | None:
        """The position after which a node's next page of replicas begins, or None if its next scan is not due yet."""
        return self._after.get(node, b"") if now >= self._next_scan.get(node, 0.0) else None

    def passed(self, node: int, place: bytes) -> None:
        """Skip a node's replicas up to this position.  They could not be dropped yet, and are left to another scan."""
        self._after[node] = place

    def scanned(self, node: int, now: float) -> None:
        """Note that a scan of a node has ended with replicas left, and schedule the next one."""
        self._after.pop(node, None)
        self._next_scan[node] = now + RESCAN_DELAY

    def forget(self, node: int) -> None:
        """Stop tracking a node whose removal is complete, or was cancelled."""
        self._after.pop(node, None)
        self._next_scan.pop(node, None)
        self._discarding.pop(node, None)

    def allow_discarding(self, node: int, boot: bytes) -> None:
        """Note that the owner gives up the node's unknown replicas.  That holds until its process is started again."""
        self._discarding[node] = boot

    def may_discard(self, node: int, boot: bytes) -> bool:
        return self._discarding.get(node) == boot

    def keep_inspection(self, incarnation: bytes, inspection: Inspection | None) -> None:
        """Remember the inspection of a folder whose node is about to be forgotten.  At the limit the oldest one is
        dropped.
        """
        self._last_inspections.pop(incarnation, None)
        if inspection is not None:
            self._last_inspections[incarnation] = inspection
        if len(self._last_inspections) > MAX_CHUNK_SERVERS:
            del self._last_inspections[next(iter(self._last_inspections))]

    def last_inspection(self, incarnation: bytes) -> Inspection | None:
        """The inspection that this leader made of a folder before it forgot the node, or None."""
        return self._last_inspections.get(incarnation)
