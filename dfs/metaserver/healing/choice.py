"""Decides whether one chunk needs a copy, and chooses the source and target of that copy.  Pure."""

from collections.abc import Callable, Collection, Mapping

from dfs.metaserver.healing.balance import Balance
from dfs.metaserver.healing.broken_links import BrokenLinks
from dfs.metaserver.healing.debt import NO_FREE_SPACE, TOO_FEW_DISKS, live_copies
from dfs.metaserver.healing.idle_nodes import IdleNodes
from dfs.metaserver.healing.pending import Copy
from dfs.metaserver.healing.streams import Streams
from dfs.metaserver.placement import policy as placement
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.placement.racks import closeness, closeness_by, counts
from dfs.metaserver.placement.replication import (
    Need,
    counting,
    has_too_many,
    need,
    placement_key,
    shard_crowding,
    shard_need,
    staying,
)
from dfs.metaserver.tables.queries import ChunkCopies
from dfs.metaserver.tables.records import MAX_NODES_OF_A_CHUNK
from dfs.protocol.values import NodeState

_RANK = {NodeState.ALIVE: 0, NodeState.DRAINING: 1, NodeState.DRAINED: 1, NodeState.SUSPECT: 2}
_AWAY = 3
NO_BETTER_PLACE = "no disk would be a better place"


def occupied(chunk: ChunkCopies, views: Mapping[int, NodeView]) -> tuple[int, ...]:
    """The nodes that already hold a piece of the chunk, and so cannot take a missing one even as a last resort.

    A node with another shard can, if that shard is also on a sound node that has no further one.  It is surplus then,
    and its trim may be hours away.  That trim later leaves each node with one shard.
    """
    if chunk.coded is None:
        return chunk.nodes
    others = chunk.others
    alone = {node for node in counting(others, views) if others.count(node) == 1}
    sound = {node for node in alone if views[node].state is NodeState.ALIVE}
    holders = (each.nodes for each in chunk.siblings.values())
    return (*chunk.nodes, *(node for nodes in holders for node in nodes if not sound.intersection(nodes) - {node}))


def why_no_place(chunk: ChunkCopies, views: Mapping[int, NodeView]) -> str:
    """Why no node can take a missing piece.  Free space helps only if some working disk has no piece of the chunk."""
    taken = occupied(chunk, views)
    working = (node for node, view in views.items() if view.state is NodeState.ALIVE and view.total)
    return NO_FREE_SPACE if any(node not in taken for node in working) else TOO_FEW_DISKS


class CopyChoice:
    """Chooses the source and the target node for the next copy of one chunk.

    :param idle: the nodes that are not dead, and which of them are idle.
    """

    def __init__(self, chunk: ChunkCopies, urgency: int, idle: IdleNodes, balance: Balance | None) -> None:
        self._chunk = chunk
        self._urgency = urgency
        self._idle = idle
        living = idle.living
        stay = staying(chunk.nodes, living)
        self._others = chunk.others
        self._excluded = idle.excluded(chunk.length, chunk.nodes + chunk.retired + self._others)
        # A missing piece may share a node with a surplus shard, if there is no other place.
        if urgency <= Need.LEAVING and not idle.has_place(chunk.length, chunk.nodes + chunk.retired + self._others):
            self._excluded = idle.excluded(chunk.length, occupied(chunk, living))

        self._goes: int | None = None  # the node whose replica is badly placed
        if urgency == Need.RACK:
            self._goes = max(stay, key=lambda node: (self._closeness(node, stay), node))
        elif urgency == Need.BALANCE and balance is not None:
            self._goes = balance.source(chunk)
            takers = set() if self._goes is None else balance.takers(self._goes, chunk)
            self._excluded = (living.keys() - takers).union(self._excluded)

        self._near = [living[node].rack for node in stay if node != self._goes]
        if chunk.coded is not None:
            self._near = [living[node].rack for node in staying(self._others, living)]
            self._avoid_full_machines()

    def _avoid_full_machines(self) -> None:
        """Exclude the machines that already hold as many shards as may be lost, unless there is no other place."""
        parity = self._chunk.scheme.parity
        counted = counts(self._near)
        full = (node for node, view in self._idle.living.items() if closeness_by(view.rack, counted)[-1] >= parity)
        excluded = {*self._excluded, *full}
        if self._idle.places[0].has_besides(excluded):
            self._excluded = excluded

    def _closeness(self, node: int, among: Collection[int]) -> tuple[int, ...]:
        others = [self._idle.living[other].rack for other in among if other != node]
        return closeness(self._idle.living[node].rack, others)

    def restorable(self) -> int | None:
        """An idle node that was ordered to remove its replica and may still have it, or None.  Restoring that is
        cheaper than any copy.
        """
        if self._urgency > Need.LEAVING:
            return None
        idle = self._idle.nodes
        living = self._idle.living
        is_last = not counting(self._chunk.nodes, living)  # then also on a node that leaves: no other node has it
        may = [n for n in self._chunk.retired if n in idle and (is_last or living[n].state is NodeState.ALIVE)]
        return may[0] if may else None

    def choose(self, draw: Callable[[], float]) -> tuple[int | None, str]:
        """Choose the target of the copy.  Returns the node, or None if there is none now, and a reason.  The reason is
        "" unless no node could take the copy even if it were idle.
        """
        for targets, places in zip(self._idle.targets, self._idle.places, strict=True):
            found = targets.draw(self._near, self._excluded, draw)
            if found is None or any(found[1]):
                best = places.least(self._near, self._excluded)
                if best is None:
                    continue
                if found is None or found[1] > best:
                    return None, ""  # better to wait than to put two into one rack
            return (found[0], "") if self._is_better(found[0]) else (None, NO_BETTER_PLACE)
        return None, why_no_place(self._chunk, self._idle.living)

    def allows(self, source: int, target: int) -> bool:
        """Whether the chunk may join a run between these nodes.  The target must be as good as any other node."""
        view = self._idle.living[target]
        if view.state is not NodeState.ALIVE or target in self._excluded or source not in self._sources():
            return False
        is_farthest = closeness(view.rack, self._near) == self._idle.places[0].least(self._near, self._excluded)
        return is_farthest and self._is_better(target)

    def _sources(self) -> list[int]:
        """The nodes that could send the piece or rebuild it.  Those in maintenance count only if there is no other."""
        living = self._idle.living
        holders = counting(self._chunk.nodes, living) or counting(self._others, living)
        return [node for node in holders if living[node].state is not NodeState.MAINTENANCE] or list(holders)

    def _is_better(self, target: int) -> bool:
        """Whether a copy on ``target`` improves the chunk's placement.  Always true if the chunk lacks a replica."""
        if self._goes is None:
            return True
        living = self._idle.living
        if self._chunk.coded is None:
            then, now = (closeness(living[node].rack, self._near) for node in (target, self._goes))
        else:
            parity = self._chunk.scheme.parity
            then, now = (shard_crowding(node, self._others, parity, living) for node in (target, self._goes))
        return then < now if self._urgency == Need.RACK else then <= now

    def source(self, target: int, streams: Streams, links: BrokenLinks, now: float) -> int | None:
        """Choose the most reliable idle source for a copy: no recent failures, alive, least busy.  A lost shard is
        rebuilt by a node that has another shard.
        """
        living = self._idle.living
        idle = self._idle.nodes
        live = [node for node in self._sources() if node in idle and node != target]
        if len(live) < 2:
            return live[0] if live else None
        return min(
            live,
            key=lambda node: (
                links.distrust(node, target, now),
                _RANK.get(living[node].state, _AWAY),
                living[node].is_slow,
                streams.busy.get(node, 0),
                node,
            ),
        )


LOST = "no copy is left on a working disk"
AWAITS_MACHINE = "repair waits for a machine that may be rebooting"


def can_wait(chunk: ChunkCopies, live: int, views: Mapping[int, NodeView]) -> bool:
    """Whether a chunk has redundancy left, and lacks only what an awaited machine will bring back."""
    dead = (views[node] for node in chunk.nodes if node in views and views[node].state is NodeState.DEAD)
    awaited = sum(view.is_awaited for view in dead)
    stay = len(staying(chunk.nodes, views))
    return live > 1 and stay < chunk.wanted <= stay + awaited


def urgency_of(chunk: ChunkCopies, views: Mapping[int, NodeView], racks: placement.Racks) -> int:
    """How urgently a chunk or a shard needs another replica: a Need, or the number of its live copies."""
    if chunk.coded is None:
        return need(chunk.nodes, chunk.wanted, views, racks)
    live = live_copies(chunk, views)
    stay = staying(chunk.nodes, views)
    parity = chunk.scheme.parity
    if live <= parity:
        return live
    if not stay:
        return Need.LEAVING
    return shard_need(stay[0], chunk.others, parity, views, racks) if len(stay) == 1 else Need.NOTHING


class ChunkNeeds:
    """Decides whether a chunk needs a copy, and whether it can get one.

    :param nodes: all of them, kept up to date by the planner, as is ``idle``.
    """

    def __init__(self, nodes: Mapping[int, NodeView], idle: IdleNodes) -> None:
        self._nodes = nodes
        self._idle = idle
        self._racks: placement.Racks | None = None

    def changed(self, former: NodeView | None, view: NodeView | None) -> None:
        """Note that a node has changed, which may change the racks that can take chunks."""
        if former is None or view is None or placement_key(former) != placement_key(view):
            self._racks = None

    def urgency(self, copies: ChunkCopies, balance: Balance | None = None) -> int:
        """How urgently a chunk needs a copy; see dfs.metaserver.placement.replication.

        :param balance: how full the nodes are; None: rebalancing is off.
        """
        if self._racks is None:
            self._racks = placement.Racks(self._nodes.values())
        urgency = urgency_of(copies, self._nodes, self._racks)
        if urgency != Need.NOTHING or balance is None or self.has_surplus(copies):
            return urgency
        key = (copies.file_id, copies.index)
        return Need.BALANCE if balance.wants(key, copies, self._nodes) else urgency

    def has_surplus(self, copies: ChunkCopies) -> bool:
        """Whether a chunk has more replicas than it wants, not counting nodes that are dead or being drained."""
        return has_too_many(copies.nodes, copies.wanted, self._nodes)

    def obstacle(self, copies: ChunkCopies, live: int, urgency: int) -> str:
        """Why a chunk cannot get a copy even if all nodes were idle, or "" if it can."""
        if copies.retired and counting(copies.retired, self._nodes):
            return ""
        if live == 0:
            return LOST
        has_place = urgency > Need.LEAVING or self._idle.has_place(copies.length, occupied(copies, self._nodes))
        if not has_place:
            return why_no_place(copies, self._nodes)
        return AWAITS_MACHINE if can_wait(copies, live, self._nodes) else ""

    def reason(self, copies: ChunkCopies) -> str:
        """Why a chunk that needs a copy cannot get one; "" where it can, or needs none."""
        urgency = self.urgency(copies)
        if urgency > Need.LEAVING:
            return ""
        return self.obstacle(copies, live_copies(copies, self._nodes), urgency)

    def is_whole_with(self, copy: Copy) -> bool:
        """Whether a chunk needs neither another copy nor a removal once this copy is made."""
        nodes = (*copy.chunk.nodes, copy.target)
        wanted = copy.chunk.wanted
        if copy.is_restore or copy.chunk.coded or len(nodes) > MAX_NODES_OF_A_CHUNK or self._racks is None:
            return False
        is_whole = need(nodes, wanted, self._nodes, self._racks) == Need.NOTHING
        return is_whole and not has_too_many(nodes, wanted, self._nodes)
