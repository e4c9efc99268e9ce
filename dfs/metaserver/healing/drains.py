"""Tracks the progress of each node's drain, the first step of a decommission.  Pure, for one leadership.

A node is drained when one scan of all its replicas found every chunk whole without it, and nothing was recorded or lost
since the scan began; the second half is checked when the command is applied.  Scans follow one another while
something is left, but no more often than is worth it.
"""

from collections.abc import Collection, Mapping
from math import inf

from attrs import define

from dfs.metaserver.healing.scans import Reply
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.placement.replication import staying

RESCAN_INTERVAL = 60.0  # seconds after a scan that found something left, while copies of it still wait


@define
class Left:
    """The chunks and bytes that a drain still has to copy elsewhere, as last counted."""

    chunks: int
    bytes: int


@define
class _Drain:
    since: int = 0  # the tables' index when the present scan began; 0: none runs
    chunks: int = 0  # found left by the present scan
    bytes: int = 0
    left: Left | None = None  # by the last whole scan
    started: float = inf
    ended: float = 0.0
    is_clean: int = 0  # since of a scan that found nothing left; 0: none
    began: float | None = None
    copied: int = 0  # bytes


def left_behind(reply: Reply, nodes: Mapping[int, NodeView]) -> list[int]:
    """The lengths of the chunks in a page that would lack replicas without the nodes that are being drained."""
    return [
        copies.length
        for key, copies in reply.found
        if key in reply.listed and copies is not None and len(staying(copies.nodes, nodes)) < copies.wanted
    ]


class Drains:
    """The progress of running drains, by node number."""

    def __init__(self) -> None:
        self._drains: dict[int, _Drain] = {}

    def __contains__(self, node: int) -> bool:
        return node in self._drains

    def numbers(self) -> tuple[int, ...]:
        """The nodes that are being drained."""
        return tuple(self._drains)

    def begin(self, node: int) -> None:
        """Start tracking a node's drain, unless it is tracked already."""
        self._drains.setdefault(node, _Drain())

    def end(self, node: int) -> None:
        """Stop tracking a node's drain.  Idempotent."""
        self._drains.pop(node, None)

    def scanned(self, node: int, index: int, is_first: bool, left: Collection[int], is_last: bool, now: float) -> None:
        """Count a page of the scan of a draining node, which was read at the log entry ``index``.  ``left`` has the
        lengths of its chunks that would lack replicas without the node.
        """
        drain = self._drains.get(node)
        if drain is None:
            return
        if drain.began is None:
            drain.began = now
        if is_first:
            drain.since = index
            drain.chunks = 0
            drain.bytes = 0
            drain.started = now
        drain.chunks += len(left)
        drain.bytes += sum(left)
        if is_last:
            drain.left = Left(drain.chunks, drain.bytes)
            drain.ended = now
            drain.is_clean = drain.since if drain.since and not drain.chunks else 0
            drain.since = 0

    def copied(self, node: int, length: int) -> None:
        """Record that a chunk of a draining node was copied elsewhere."""
        drain = self._drains.get(node)
        if drain is None:
            return
        drain.copied += length
        if drain.left is not None:
            drain.left = Left(max(0, drain.left.chunks - 1), max(0, drain.left.bytes - length))

    def clean(self) -> list[tuple[int, int]]:
        """The drains whose last scan found nothing left, each as (node, log index at the scan's start).  Each is
        returned once for each scan.
        """
        found = [(node, drain.is_clean) for node, drain in sorted(self._drains.items()) if drain.is_clean]
        for node, _ in found:
            self._drains[node].is_clean = 0
        return found

    def due(self, now: float, is_idle: bool) -> list[int]:
        """The draining nodes to scan again now.  All are scanned together, and then none for as long as that took,
        because other scans wait for it.

        :param is_idle: the planner has no copy to make.
        """
        drains = self._drains.values()
        if not drains or any(drain.since for drain in drains):
            return []
        ended = max(drain.ended for drain in drains)
        took = ended - min(drain.started for drain in drains)
        return sorted(self._drains) if now >= ended + max(1.0 if is_idle else RESCAN_INTERVAL, took) else []

    def left(self, node: int) -> Left | None:
        """What a node's drain still has to copy, or None until all its replicas were scanned once."""
        drain = self._drains.get(node)
        return drain.left if drain is not None else Left(0, 0)

    def rate(self, node: int, now: float) -> int:
        """The bytes a second that a node's drain has copied in this leadership."""
        drain = self._drains.get(node)
        if drain is None or drain.began is None:
            return 0
        return int(drain.copied / max(1.0, now - drain.began))
