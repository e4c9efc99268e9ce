"""Decides who forwards a put to whom, and whether its write quorum is met.  Pure.

``targets[0]`` is the primary; each other target names by ``parent`` the position of who
forwards to it.  Everyone gets the whole tree, which the grant covers, and its own position
in it.  A star (everyone's parent is 0), a chain, and all between work alike.

Each direct child is a *group* with everything below it: losing the child loses the group.
"""

from collections.abc import Iterable, Sequence

from dfs.protocol.errors import BadRequest, QuorumFailed
from dfs.protocol.messages import DurableReplica
from dfs.protocol.values import MAX_REPLICATION, NodeNumber, Target


def check_tree(targets: Sequence[Target], position: int, quorum: int) -> None:
    """
    Raises BadRequest unless the targets form a tree of distinct nodes that has the receiver and can meet the quorum.
    """
    if not 1 <= len(targets) <= MAX_REPLICATION:
        raise BadRequest(f"a put must have 1 to {MAX_REPLICATION} targets, not {len(targets)}")
    if targets[0].parent != 0 or any(not 0 <= one.parent < at for at, one in enumerate(targets) if at):
        raise BadRequest("the primary must be the first target, and each parent must precede its targets")
    if position >= len(targets):
        raise BadRequest(f"there is no position {position} among {len(targets)} targets")
    if len({one.node for one in targets}) != len(targets) or len({one.name for one in targets}) != len(targets):
        raise BadRequest("a node is named twice among the targets")
    if not 1 <= quorum <= len(targets):
        raise BadRequest(f"a quorum of {quorum} cannot be met by {len(targets)} targets")


def subtrees(targets: Sequence[Target], position: int) -> list[tuple[int, ...]]:
    """Group the targets below the node at ``position`` by its direct children.  Each group lists positions, the child's
    first.
    """
    groups: dict[int, list[int]] = {}
    home: dict[int, int] = {}  # position -> the child that it is below
    for at, target in enumerate(targets):
        if at == 0:
            continue
        if target.parent == position:
            groups[at] = [at]
            home[at] = at
        elif target.parent in home:
            home[at] = home[target.parent]
            groups[home[at]].append(at)
    return [tuple(group) for group in groups.values()]


def child_quorum(quorum: int, total: int, size: int) -> int:
    """How many of a subtree's ``size`` nodes must be durable even if all the other nodes are."""
    return max(1, quorum - (total - size))


class Quorum:
    """Tracks which targets of a put have stored its chunks, and whether the write quorum is met or can still be.

    :param needed: targets that have to have a chunk.
    :param groups: targets by group; group 0 is the receiver alone.
    :param count: of chunks.
    :ivar lost: names of the targets that have none.
    """

    def __init__(self, needed: int, groups: Sequence[Sequence[Target]], count: int = 1) -> None:
        self.lost: list[str] = []
        self._needed = needed
        self._groups = groups
        self._durable: list[dict[NodeNumber, DurableReplica]] = [{} for _ in range(count)]
        self._open = self._durable  # without the chunks that are refused
        self._pending = set(range(len(groups)))
        self._expected = sum(map(len, groups))  # targets that may still answer

    def settle(self, group: int, replicas: Sequence[Iterable[DurableReplica]]) -> None:
        """Record a group's answer: for each chunk, the replicas that the group's nodes have stored."""
        if group in self._pending:
            self._pending.remove(group)
            self._expected -= len(self._groups[group])
        stored: set[NodeNumber] = set()
        for durable, reported in zip(self._durable, replicas, strict=True):
            for replica in reported:
                durable[replica.node] = replica
            stored |= durable.keys()
        for target in self._groups[group]:
            if target.node in stored and target.name in self.lost:
                self.lost.remove(target.name)
            elif target.node not in stored and target.name not in self.lost:
                self.lost.append(target.name)

    def lose(self, group: int) -> None:
        """Record that a group of targets has failed."""
        self.settle(group, [()] * len(self._durable))

    def refuse(self, chunks: Iterable[int]) -> None:
        """Exclude these chunks from the quorum, because they will not be acknowledged anyway."""
        refused = set(chunks)
        if refused:
            self._open = [durable for at, durable in enumerate(self._durable) if at not in refused]

    def pending(self, group: int) -> bool:
        """Whether this group of targets has neither answered nor failed yet."""
        return group in self._pending

    def may_lose(self, group: int) -> bool:
        """Whether the quorum could still be met without this group of targets.  Only then may it be dropped."""
        more = self._expected - len(self._groups[group])
        return min(map(len, self._open), default=self._needed) + more >= self._needed

    @property
    def enough(self) -> bool:
        """Whether every chunk that was not refused has as many durable replicas as the quorum needs."""
        return min(map(len, self._open), default=self._needed) >= self._needed

    @property
    def hopeless(self) -> bool:
        """Whether no chunk of the put can reach its quorum any more."""
        return max(map(len, self._open), default=self._needed) + self._expected < self._needed

    @property
    def complete(self) -> bool:
        """Whether every group of targets has answered or failed."""
        return not self._pending

    def replicas(self, chunk: int) -> tuple[DurableReplica, ...]:
        """The durable replicas of a chunk."""
        return tuple(self._durable[chunk].values())

    def failure(self, chunk: int) -> QuorumFailed | None:
        """The error for a chunk that lacks its quorum of replicas, or None if it has it."""
        count = len(self._durable[chunk])
        lost = tuple(self.lost)
        if count >= self._needed:
            return None
        why = f": {', '.join(lost)} failed or did not answer in time" if lost else ""
        return QuorumFailed(f"only {count} of the {self._needed} replicas needed became durable{why}", nodes=lost)
