"""Measures the redundancy debt: how many copies are missing, how fast they are made, what limits that, and how long
repair will take.  Pure.

The remaining time is told only where it can be known: not while chunks are still being counted, not where nothing is
copied, and not for chunks that have no place.
"""

from collections import deque
from collections.abc import Iterable, Mapping

from attrs import define

from dfs.codec.record import record
from dfs.metaserver.healing.rate_limit import RateLimit
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.placement.replication import counting
from dfs.metaserver.tables.queries import ChunkCopies
from dfs.protocol.messages import Redundancy, RepairObstacle
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import NodeState

RATE_WINDOW = 10.0
"""Seconds over which the present rate is measured."""
MIN_SAMPLE_SECONDS = 2.0
"""Seconds of work from which on the usual rate is known."""
_SLICE = 0.5  # seconds that are summed up in one entry

TOO_FEW_DISKS = "too few disks"
NO_FREE_SPACE = "no free space on the disks that could take the data"
OBSTACLES = {TOO_FEW_DISKS: RepairObstacle.TOO_FEW_DISKS, NO_FREE_SPACE: RepairObstacle.NO_FREE_SPACE}


def explained(reason: str, scheme: Scheme) -> str:
    """The reason why a chunk of this scheme is unplaceable, as the owner reads it."""
    if reason != TOO_FEW_DISKS:
        return reason
    needs = "need" if scheme.pieces > 1 and not scheme.is_coded else "needs"
    return f"{reason}: {scheme} {needs} {scheme.pieces} working disk{'s' * (scheme.pieces > 1)}"


class Meter:
    """
    Measures the rate of copies, in bytes a second.

    :ivar usual: the rate when it was last at work for a while; 0: never yet.
    """

    def __init__(self) -> None:
        self.usual = 0
        self._began: float | None = None
        self._copied: deque[tuple[float, int]] = deque()

    def add(self, length: int, now: float) -> None:
        """Record that ``length`` bytes were copied."""
        self._forget(now)
        if self._began is None:
            self._began = now
        if self._copied and now - self._copied[-1][0] < _SLICE:
            at, before = self._copied.pop()
            self._copied.append((at, before + length))
        else:
            self._copied.append((now, length))
        if now - self._began >= MIN_SAMPLE_SECONDS:
            self.usual = self.rate(now)

    def rate(self, now: float) -> int:
        """The bytes a second over the last RATE_WINDOW seconds, or since copying resumed after a pause. 0 if nothing
        was copied.
        """
        self._forget(now)
        if self._began is None:
            return 0
        return int(sum(length for _, length in self._copied) / max(1.0, min(RATE_WINDOW, now - self._began)))

    def _forget(self, now: float) -> None:
        while self._copied and now - self._copied[0][0] >= RATE_WINDOW:
            self._copied.popleft()
        if not self._copied:
            self._began = None


def live_copies(chunk: ChunkCopies, views: Mapping[int, NodeView]) -> int:
    """How many more lost disks would make the chunk unreadable.  A shard that still exists counts as fully protected.
    A lost shard gets the figure of its chunk, and so is as urgent as a chunk with that many copies.
    """
    own = len(counting(chunk.nodes, views))
    if chunk.coded is None:
        return own
    live = chunk.scheme.pieces if own else sum(bool(counting(each.nodes, views)) for each in chunk.coded.shards)
    return max(0, chunk.scheme.tolerance(live) + 1)


@define
class Tally:
    """Sums of chunks that lack copies: ``single`` ones have one live copy, ``lost`` ones none.  Chunks whose replicas
    are only badly placed lack nothing."""

    chunks: int = 0
    bytes: int = 0
    single: int = 0
    lost: int = 0

    def count(self, chunk: ChunkCopies, live: int, by: int = 1) -> None:
        """Add a chunk with ``live`` copies to the sums, or subtract it if ``by`` is -1."""
        if live > chunk.scheme.parity:
            return
        self.chunks += by
        self.bytes += by * chunk.length * (1 if chunk.coded else chunk.wanted - live)
        self.single += by * (live == 1)
        self.lost += by * (live == 0)


@record
class Debt:
    """The totals of the chunks that are known to lack copies.  ``single`` chunks have one live copy, ``lost`` ones
    none, and ``unplaceable`` ones cannot get another now.  While ``scanning``, there may be more.
    """

    chunks: int
    bytes: int
    single: int
    lost: int
    unplaceable: int
    scanning: bool


@record
class Work:
    """Counts the chunks under repair: those that wait for free nodes (``backlog``), are being copied, wait after a
    failure (``retrying``), or are unplaceable.  ``reason`` is that of the first unplaceable one.
    """

    backlog: int
    copying: int
    retrying: int
    unplaceable: int
    unplaceable_bytes: int
    reason: str
    obstacle: RepairObstacle = RepairObstacle.OTHER


def debt_of(tallies: Iterable[Tally], unplaceable: int, scanning: bool) -> Debt:
    """Add up tallies to a Debt."""
    chunks = size = single = lost = 0
    for tally in tallies:
        chunks += tally.chunks
        size += tally.bytes
        single += tally.single
        lost += tally.lost
    return Debt(chunks, size, single, lost, unplaceable, scanning)


NEAR_LIMIT_SHARE = 0.7
"""The share of the allowed rate from which on the setting is named as the limit."""


@record
class Allowed:
    """The rate limit for all copies together, in bytes a second, or 0 for none.  ``setting`` names the setting that
    decides it.  ``yields`` says that some node leaves a part of it to clients.
    """

    rate: int
    setting: str
    yields: bool


def allowed(limit: RateLimit, views: Iterable[NodeView]) -> Allowed:
    """Compute the total rate at which the live nodes may copy.  Each copy counts for its source and for its target."""
    alive = [view for view in views if view.state is NodeState.ALIVE]
    yields = any(view.has_clients for view in alive)
    nodes = sum(limit.rate_of(view.client_rate) for view in alive) // 2
    if limit.cluster_rate and (not limit.node_rate or limit.cluster_rate <= nodes):
        return Allowed(limit.cluster_rate, "DFS_MOVE_RATE", yields)
    return Allowed(nodes, "DFS_NODE_MOVE_RATE" if limit.node_rate else "", yields)


def limit_of(debt: Debt, work: Work, rate: int, limits: Allowed) -> str:
    """Say what limits the rate of repair, or "" if nothing lacks copies."""
    if not debt.chunks:
        return "it is still being counted" if debt.scanning else ""
    if work.backlog or work.copying:
        if limits.rate and rate >= NEAR_LIMIT_SHARE * limits.rate:
            return limits.setting + (", minus what clients use" if limits.yields else "")
        return "the chunk servers" + (", which serve clients too" if limits.yields else " and DFS_REPAIR_STREAMS")
    if work.retrying:
        chunks = "1 chunk" if work.retrying == 1 else f"{work.retrying} chunks"
        return f"copies of {chunks} failed and will be retried"
    return work.reason


def seconds_left(debt: Debt, work: Work, rate: int) -> float | None:
    """The estimated seconds until all placeable chunks are repaired, or None if unknown."""
    left = debt.bytes - work.unplaceable_bytes
    if debt.scanning or left <= 0 or rate <= 0:
        return None
    return left / rate


def redundancy(debt: Debt, work: Work, rate: int, usual: int, limits: Allowed, paused: tuple[str, ...]) -> Redundancy:
    """The state of repair as a Redundancy message."""
    left = seconds_left(debt, work, rate)
    return Redundancy(
        chunks=debt.chunks,
        bytes=debt.bytes,
        single=debt.single,
        lost=debt.lost,
        aside=debt.unplaceable,
        counting=debt.scanning,
        moving=work.copying,
        rate=rate,
        usual=usual,
        allowed=limits.rate,
        limit=limit_of(debt, work, rate, limits),
        left_ms=None if left is None else int(1000 * left),
        paused=paused,
        obstacle=work.obstacle,
    )
