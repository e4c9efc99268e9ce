"""Plans the removal of stale replicas: those of an abandoned generation, whose chunk was committed with a later one.

Inventories find them; without an order they would stay until their file is deleted.  Pure, for one leadership.  An
order is given only where

- the chunk is committed: from then on its generation never changes, so this can be checked at any time;
- the replica is of an *older* generation of the same history; the chunk server refuses anything else, too;
- the chunk is whole without it: a chunk that was placed again got the same bytes, so while copies are missing a stale
  replica may be the last good one.  It goes to the quarantine, and is not deleted at once;
- this leader has seen the node's whole inventory, and no node is ahead of its history.

Whatever fails is dropped here, and found again by a later inventory.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterable, Mapping

from dfs.codec.record import record
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.placement.replication import staying
from dfs.metaserver.tables import queries
from dfs.metaserver.tables.queries import ChunkCopies
from dfs.protocol.values import HISTORY_SHIFT

MAX_WAITING = 10_000
MAX_ORDERED = 256
PAGE = 64
ORDER_TIMEOUT = 120.0


@record
class Stale:
    """A stale replica on a node.  ``number`` is the sequence number under which the node has stored it."""

    node: int
    file_id: int
    index: int
    generation: int
    number: int
    length: int


@record
class StaleOrder:
    """An order to remove a stale replica.  ``committed`` is the chunk's valid generation."""

    job: int
    stale: Stale
    committed: int


def is_stale(generation: int, committed: int) -> bool:
    """Whether a replica is of an older generation of the same history than the committed one."""
    return generation >> HISTORY_SHIFT == committed >> HISTORY_SHIFT and generation < committed


def answer(store: IKeyValueStore, asked: Iterable[Stale]) -> list[tuple[Stale, ChunkCopies | None]]:
    """Read the committed state of each stale replica's chunk, or None if it has none.  Runs on the thread of the
    tables.
    """
    return [(stale, queries.in_force(store, stale.file_id, stale.index)) for stale in asked]


def may_go(stale: Stale, copies: ChunkCopies | None, views: Mapping[int, NodeView]) -> bool:
    """Whether a stale replica may be removed: its generation is outdated, and the chunk has all its replicas without
    it.
    """
    if copies is None or not is_stale(stale.generation, copies.generation):
        return False
    return copies.is_whole_on(staying(copies.nodes + copies.others, views))


class StaleReplicas:
    """Plans, during one leadership, the deletion of replicas that have an outdated generation of their chunk.

    :param first_job: the start of a range of job numbers that no other planner and no former leader uses.
    """

    def __init__(self, first_job: int) -> None:
        self._next_job = first_job
        self._waiting: dict[int, OrderedDict[Stale, None]] = {}  # by node, for they wait for their node's inventory
        self._count = 0
        self._ordered: dict[int, tuple[Stale, float]] = {}

    def offer(self, stale: Stale) -> None:
        """Queue a stale replica that an inventory has listed."""
        waiting = self._waiting.setdefault(stale.node, OrderedDict())
        if self._count < MAX_WAITING and stale not in waiting:
            waiting[stale] = None
            self._count += 1

    def busy(self) -> int:
        """How many stale replicas are being removed, or are known to wait."""
        return self._count + len(self._ordered)

    def request(self, may_delete: Callable[[int], bool]) -> tuple[Stale, ...]:
        """Take the next stale replicas to check against the tables, from the nodes that may delete.  The others wait,
        at the cost of one check for each node.
        """
        free_slots = min(PAGE, MAX_ORDERED - len(self._ordered))
        found: list[Stale] = []
        for node, waiting in list(self._waiting.items()):
            if len(found) >= free_slots:
                break
            if may_delete(node):
                found += [waiting.popitem(last=False)[0] for _ in range(min(free_slots - len(found), len(waiting)))]
            if not waiting:
                del self._waiting[node]
        self._count -= len(found)
        return tuple(found)

    def forget(self, node: int) -> None:
        """Drop the waiting replicas of a dead or removed node.  When it returns its inventory names it again."""
        self._count -= len(self._waiting.pop(node, ()))

    def receive(
        self, rows: Iterable[tuple[Stale, ChunkCopies | None]], views: Mapping[int, NodeView], now: float
    ) -> list[StaleOrder]:
        """Return the orders to remove those of the checked replicas that may go."""
        ordered = {stale for stale, _ in self._ordered.values()}
        orders = []
        for stale, copies in rows:
            if stale not in ordered and copies is not None and may_go(stale, copies, views):
                self._ordered[self._next_job] = (stale, now + ORDER_TIMEOUT)
                orders.append(StaleOrder(self._next_job, stale, copies.generation))
                self._next_job += 1
        return orders

    def ended(self, job: int) -> Stale | None:
        """Forget an order that was carried out, refused or dropped.  Returns its replica, or None for an unknown
        job."""
        stale, _ = self._ordered.pop(job, (None, 0.0))
        return stale

    def expire(self, now: float) -> None:
        """Drop the orders whose deadline has passed without a report."""
        for job in [job for job, (_, until) in self._ordered.items() if until <= now]:
            del self._ordered[job]
