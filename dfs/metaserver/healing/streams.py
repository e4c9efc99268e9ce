"""How many copies each node sends and takes now, and whether its rate allows another one.  Pure, for one leadership."""

from __future__ import annotations

from collections.abc import Container, Mapping

from dfs.metaserver.healing.pending import Copy
from dfs.metaserver.healing.rate_limit import RateLimit
from dfs.metaserver.placement.policy import NodeView


class Streams:
    """:param most: copies of one node at a time, as source and target together.

    :ivar busy: how many there are, by node.
    :ivar changed: nodes where one began or ended; the reader empties it.
    """

    def __init__(self, most: int, rate_limit: RateLimit) -> None:
        self._most, self.rate_limit = most, rate_limit
        self.busy: dict[int, int] = {}
        self.changed: set[int] = set()
        self._yields = True

    def yield_to_clients(self, does: bool, living: Mapping[int, NodeView]) -> None:
        """Whether clients come first; they do not while a chunk has one live copy only."""
        if does != self._yields:
            self._yields = does
            self.changed.update(number for number, view in living.items() if view.clients)

    def has_free(self, view: NodeView) -> bool:
        """Whether the node may take part in another copy; in fewer where clients come first."""
        most = max(1, self._most // 2) if view.clients and self._yields else self._most
        return self.busy.get(view.number, 0) < most

    def wait(self, view: NodeView, now: float) -> float:
        """Seconds until the node's rate allows another copy; 0: it does."""
        return self.rate_limit.wait(view.number, view.client_rate if self._yields else 0, now)

    def is_open(self, now: float) -> bool:
        """Whether the rate of the whole cluster allows another copy."""
        return self.rate_limit.is_open(now)

    def begin(self, copy: Copy, now: float, living: Container[int] = ()) -> None:
        """:param living: the nodes from which a lost shard can be rebuilt."""
        for node in {copy.source, copy.target}:
            self.busy[node] = self.busy.get(node, 0) + 1
            self.changed.add(node)
        self.rate_limit.began(copy.source, copy.target, copy.chunk.length, now)
        if copy.is_rebuild:  # the source reads K shards, of which it has one
            holders = [node for node in copy.chunk.others if node != copy.source and node in living]
            for node in holders[: copy.chunk.scheme.data - 1]:
                self.rate_limit.began(node, copy.source, copy.chunk.length, now)
                self.changed.add(node)

    def end(self, copy: Copy) -> None:
        for node in {copy.source, copy.target}:
            self.busy[node] -= 1
            self.changed.add(node)
