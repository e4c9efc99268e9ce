"""Plans the salvage of lost chunks from stale replicas.  Pure, for one leadership.

Problem: a write that fails is repeated under a new generation, and may leave a whole replica of the old one.  That has
the committed bytes, but no record.  If every recorded replica is lost, it is the last copy.  So is a replica of the
committed generation whose put ended too late to be reported, until the next inventory.

Design: each node that was tried for a lost chunk is asked for a replica with the committed SHA-256.  It copies a stale
one under the committed generation, and ordinary repair goes on from there.  Nothing is removed.  Most nodes have none,
so a refusal is remembered for a while.  Whatever fails otherwise is offered again by the repair planner.
"""

from itertools import count, islice

from attrs import define, field

from dfs.metaserver.tables.queries import ChunkCopies, Key

MAX_WAITING = 10_000  # chunks, for each node
MAX_ORDERED = 16  # the same
MAX_REFUSED = 20_000  # the same
ORDER_TIMEOUT = 300.0
REFUSAL_SECONDS = 3600.0  # after which a node is asked again for the same chunks


@define
class _Node:
    waiting: dict[Key, ChunkCopies] = field(factory=dict)
    ordered: dict[int, tuple[ChunkCopies, float]] = field(factory=dict)  # by job, with its deadline
    refused: set[Key] = field(factory=set)
    refused_until: float = 0.0


class Salvage:
    """The lost chunks for which nodes are still to be asked, by node number.

    :param first_job: the start of a range of job numbers that no other planner and no former leader uses.
    """

    def __init__(self, first_job: int) -> None:
        self._jobs = count(first_job)
        self._nodes: dict[int, _Node] = {}

    def offer(self, number: int, chunk: ChunkCopies, now: float) -> None:
        """Queue a lost chunk for a node that may have a stale replica of it."""
        node = self._nodes.setdefault(number, _Node())
        if now >= node.refused_until or len(node.refused) >= MAX_REFUSED:
            node.refused.clear()
            node.refused_until = now + REFUSAL_SECONDS

        if _key(chunk) not in node.refused and len(node.waiting) < MAX_WAITING:
            node.waiting[_key(chunk)] = chunk

    def orders(self, number: int, now: float) -> list[tuple[int, ChunkCopies]]:
        """Take the chunks for which this node is asked next, each with its job number."""
        if number not in self._nodes:
            return []
        node = self._nodes[number]
        node.ordered = {job: (chunk, until) for job, (chunk, until) in node.ordered.items() if now < until}
        for chunk, _ in node.ordered.values():
            node.waiting.pop(_key(chunk), None)

        keys = list(islice(node.waiting, MAX_ORDERED - len(node.ordered)))
        orders = [(next(self._jobs), node.waiting.pop(key)) for key in keys]
        node.ordered |= {job: (chunk, now + ORDER_TIMEOUT) for job, chunk in orders}
        return orders

    def ended(self, number: int, job: int, is_refused: bool) -> ChunkCopies | None:
        """Note a node's answer, and return its chunk if that is known.

        :param is_refused: the node has no such replica.
        """
        node = self._nodes.get(number)
        if node is None or job not in node.ordered:
            return None
        chunk, _ = node.ordered.pop(job)
        if is_refused:
            node.refused.add(_key(chunk))
        return chunk

    def restarted(self, number: int) -> None:
        """Ask a node's new process again.  It has forgotten its orders, and its folder may hold other replicas."""
        if node := self._nodes.get(number):
            unanswered = {_key(chunk): chunk for chunk, _ in node.ordered.values()}
            self._nodes[number] = _Node(waiting=unanswered | node.waiting)

    def forget(self, number: int) -> None:
        """Drop the chunks of a dead or removed node.  They are offered again if it returns."""
        self._nodes.pop(number, None)


def _key(chunk: ChunkCopies) -> Key:
    return chunk.file_id, chunk.index
