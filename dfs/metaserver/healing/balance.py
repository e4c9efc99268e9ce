"""The balancer: which nodes are too full, and which of their replicas are to move for rebalancing.  Pure.

A node is *overfull* where it is filled by more than the threshold above the mean of all, *underfull* where below the
mean.  Chunks of overfull nodes get a copy on an underfull one; then the surplus replica is removed from the fullest
node.  The views change with each heartbeat, so a node stops being overfull by itself, and copies under way are never
cancelled.

A new disk among many hardly lowers the mean, so no node may be overfull.  Then all nodes above the mean give to those
that are more than the threshold below it.
"""

from collections.abc import Iterable, Mapping

from dfs.codec.record import record
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.placement.replication import staying
from dfs.metaserver.tables.queries import ChunkCopies


@record
class Load:
    """The capacity of a live node, and the bytes of the replicas recorded there.  Its quarantine does not count."""

    number: int
    total: int
    bytes: int


@record
class Fill:
    """How full a node is in per mille, and by how many bytes it is above (``surplus``) or below (``lack``) the mean."""

    number: int
    permille: int
    surplus: int
    lack: int


def fills(loads: Iterable[Load]) -> list[Fill]:
    """How full each node of known size is, and how far it is from its fair share."""
    known = [load for load in loads if load.total > 0]
    total = sum(load.total for load in known)
    held = sum(load.bytes for load in known)
    found = []
    for load in known:
        fair = load.total * held // max(total, 1)
        permille = min(1000, load.bytes * 1000 // load.total)
        found.append(Fill(load.number, permille, max(0, load.bytes - fair), max(0, fair - load.bytes)))
    return found


class Balance:
    """
    Decides which replicas move to even out the nodes' fill.

    :param threshold: per mille of a node's space.
    """

    def __init__(self, loads: Iterable[Load], threshold: int) -> None:
        loads = [load for load in loads if load.total > 0]
        self.threshold = threshold
        self.fills = fills(loads)

        # By how many per mille of its space each node is above the mean.
        totals = {load.number: load.total for load in loads}
        apart = {fill.number: (fill.surplus - fill.lack) * 1000 // totals[fill.number] for fill in self.fills}
        self.overfull = {number: distance for number, distance in apart.items() if distance > threshold}
        self.underfull = frozenset(number for number, distance in apart.items() if distance < 0)
        self.left_bytes = sum(fill.surplus for fill in self.fills if fill.number in self.overfull)
        if self.overfull:
            return

        # A new disk hardly lowers the mean, so all nodes above the mean give to those far below it.
        empty = [fill for fill in self.fills if -apart[fill.number] > threshold + 1]
        if empty:
            self.overfull = {fill.number: apart[fill.number] for fill in self.fills if fill.surplus}
            self.underfull = frozenset(fill.number for fill in empty)
            self.left_bytes = sum(fill.lack for fill in empty)

    def source(self, chunk: ChunkCopies) -> int | None:
        """The fullest of the overfull nodes that hold a chunk, or None if none of its nodes is overfull."""
        full = (node for node in chunk.nodes if node in self.overfull)
        return max(full, key=lambda node: (self.overfull[node], node), default=None)

    def wants(self, key: tuple[int, int], chunk: ChunkCopies, views: Mapping[int, NodeView]) -> bool:
        """Whether a replica of the chunk should move for the balance.  A shard waits while another shard is being
        moved.  That one counts at both of its nodes, so its machine would seem crowded, and a worse place would seem as
        good.
        """
        source = self.source(chunk)
        if source is None or len(chunk.nodes) > chunk.wanted:
            return False
        if any(len(staying(each.nodes, views)) > 1 for each in chunk.siblings.values()):
            return False
        taken = chunk.nodes + chunk.others
        return any(node not in taken and node in views for node in self.underfull)
