"""The balancer: which nodes are too full, and which of their replicas are to move for rebalancing.  Pure.

A chunk of a *giving* node gets a copy on an emptier one; then the surplus replica is removed from the fullest node.
The views change with each heartbeat, so a node stops giving by itself, and copies under way are never cancelled.  A
node is *overfull* or *underfull* if its fill is more than the threshold above or below the mean of all.

- An overfull node gives to all nodes below the mean.
- A new disk among many hardly lowers the mean, so no node may be overfull.  So all nodes above the mean give to the
  underfull ones.
- Where each machine holds its part of every chunk, a new disk can fill only from the disks beside it, and those soon
  fall below the mean.  So a node above the mean of its machine gives to the underfull nodes there, as long as they are
  emptier by more than the threshold.

A giver's bytes fall only when its surplus replicas are removed, which is long after the copies were planned.  So each
scan of the givers has a *budget*: no node gives or takes more than its distance from the mean when the scan began.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping

from attrs import define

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
    machine: str = ""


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


@define
class Budget:
    """How many bytes each node may still give and take."""

    to_give: dict[int, int]
    to_take: dict[int, int]


class Balance:
    """
    Decides which replicas move to even out the nodes' fill.

    :param threshold: per mille of a node's space.
    :ivar targets: for each giving node, those that it gives to.
    """

    def __init__(self, loads: Iterable[Load], threshold: int) -> None:
        loads = [load for load in loads if load.total > 0]
        self.fills = fills(loads)
        self.budget = Budget({f.number: f.surplus for f in self.fills}, {f.number: f.lack for f in self.fills})

        # By how many per mille of its space each node is above the mean.
        totals = {load.number: load.total for load in loads}
        apart = self._apart = {f.number: 1000 * (f.surplus - f.lack) / totals[f.number] for f in self.fills}
        overfull = frozenset(node for node, distance in apart.items() if distance > threshold)
        underfull = frozenset(node for node, distance in apart.items() if distance < -threshold)
        below_mean = frozenset(node for node, distance in apart.items() if distance < 0)

        self.targets = {node: underfull for node, distance in apart.items() if distance > 0 and underfull}
        self.targets |= dict.fromkeys(overfull, below_mean)

        machines = defaultdict[str, list[Load]](list)
        for load in loads:
            machines[load.machine].append(load)
        self._beside: dict[int, frozenset[int]] = {}  # the targets on a node's own machine
        for disks in machines.values():
            emptiest = underfull.intersection(disk.number for disk in disks)
            for giver in (fill for fill in fills(disks) if fill.surplus):
                node = giver.number
                if beside := frozenset(each for each in emptiest if apart[node] - apart[each] > threshold):
                    self._beside[node] = beside
                    self.targets.setdefault(node, beside)
                    self.budget.to_give[node] = max(self.budget.to_give[node], giver.surplus)

        surplus = sum(fill.surplus for fill in self.fills if fill.number in overfull)
        self.left_bytes = surplus or sum(fill.lack for fill in self.fills if fill.number in underfull)

    def source(self, chunk: ChunkCopies) -> int | None:
        """The giving node whose replica of a chunk should move, or None.  That is the fullest one.  But one that can
        give within its machine goes first, because another machine's replica may not join it there.
        """
        ranks = [
            (not takers.isdisjoint(self._beside.get(node, ())), self._apart[node], node)
            for node in chunk.nodes
            if (takers := self.takers(node, chunk))
        ]
        return max(ranks)[-1] if ranks else None

    def takers(self, source: int, chunk: ChunkCopies) -> set[int]:
        """The nodes to which ``source`` may give its replica of a chunk, within the budget."""
        if source not in self.targets or self.budget.to_give[source] <= 0:
            return set()
        return {node for node in self.targets[source] if self.budget.to_take[node] > 0} - {*chunk.nodes, *chunk.others}

    def charge(self, chunk: ChunkCopies, target: int) -> None:
        """Take a copy that begins now out of the budget."""
        if (source := self.source(chunk)) is not None:
            self.budget.to_give[source] -= chunk.length
            self.budget.to_take[target] -= chunk.length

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
        return any(node in views for node in self.takers(source, chunk))
