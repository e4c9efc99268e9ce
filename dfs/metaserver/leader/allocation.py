"""The nodes for the chunks of one request, and what they are promised meanwhile.

What was chosen counts against the nodes' space and streams until their next heartbeat, or until the command's answer
shows that it was not taken: then it is given back at once, so retries of an operation use up nothing.

Which nodes have room is kept up to date by what changed: a choice costs what the racks cost, not what a thousand nodes
do (dfs.metaserver.placement.candidates).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterable

from dfs.metaserver.cluster.roster import Roster
from dfs.metaserver.placement.policy import SIZES, NodePool, NodeView, has_room, size_for
from dfs.protocol.messages import Placement, Preference
from dfs.protocol.values import MAX_CHUNK_SIZE, NodeState

Nodes = tuple[int, ...]


class Allocation:
    """For one leadership.

    :param view: a node of the roster as it is now.
    :param draw: numbers in [0, 1).
    """

    def __init__(self, roster: Roster, view: Callable[[int], NodeView], draw: Callable[[], float]) -> None:
        self._roster, self._view, self._draw = roster, view, draw
        self._pools = {size: NodePool() for size in SIZES}
        self._ailing: set[int] = set()
        self._primaries: deque[int] = deque(maxlen=2)  # of the latest chunks
        self._counted = 0  # the highest generation that was answered
        roster.changed.update(roster.numbers())

    def reserve(self) -> Reservation:
        """For the chunks of one request."""
        return Reservation(self._roster, self._choose, self._unseen)

    def _unseen(self, placements: Iterable[Placement]) -> list[Placement]:
        """Those that no earlier answer had: a retry may draw the very nodes of its remembered answer."""
        found = [each for each in placements if each.generation > self._counted]
        self._counted = max((each.generation for each in found), default=self._counted)
        return found

    def _choose(self, count: int, length: int, avoid: Collection[int], preference: Preference | None) -> Nodes:
        """See dfs.metaserver.placement.policy; ``length`` bytes are promised to each.  A node that has no room for a
        chunk of the usual size gets no smaller one either."""
        self._refresh()
        failed = self._numbers(preference.failed) if preference else ()
        last = (*failed, *self._numbers(preference.distant)) if preference else ()
        nodes = self._pools[size_for(length)].draw(count, avoid, self._draw, slow=failed)
        self._roster.promise(nodes, length)
        # A primary sends each byte twice, so its link would halve the rate of two chunks that are sent at once.
        nodes = tuple(sorted(nodes, key=lambda node: (node in last, node in self._ailing, node in self._primaries)))
        self._primaries.extend(nodes[:1])
        return nodes

    def _numbers(self, names: Collection[str]) -> Nodes:
        wanted = set(names)
        return tuple(number for number in self._roster.numbers() if self._roster.name(number) in wanted)

    def _refresh(self) -> None:
        changed = self._roster.changed
        for number in sorted(changed):
            view = self._view(number) if number in self._roster else None
            ails = view is not None and (view.is_slow or view.state is not NodeState.ALIVE)
            (self._ailing.add if ails else self._ailing.discard)(number)
            for size, pool in self._pools.items():
                if view is not None and has_room(view, size):
                    pool.put(view)
                else:
                    pool.drop(number)
        changed.clear()


class Reservation:
    """:param choose: count, length, nodes to avoid, what the writer prefers."""

    def __init__(
        self,
        roster: Roster,
        choose: Callable[[int, int, Collection[int], Preference | None], Nodes],
        unseen: Callable[[Iterable[Placement]], list[Placement]],
    ) -> None:
        self._roster, self._choose, self._unseen = roster, choose, unseen
        self._given: list[tuple[int, Nodes, int]] = []

    def chunks(self, first: int, count: int, replication: int, chunk_size: int, size: int | None) -> tuple[Nodes, ...]:
        """Nodes for ``count`` chunks from index ``first``, drawn for each; ``size`` of the file, where known."""
        return tuple(
            self.chunk(index, replication, _length(index, chunk_size, size)) for index in range(first, first + count)
        )

    def chunk(
        self, index: int, replication: int, length: int, avoid: Collection[int] = (), prefer: Preference | None = None
    ) -> Nodes:
        """Nodes for one chunk of ``length`` bytes."""
        nodes = self._choose(replication, length, avoid, prefer)
        self._given.append((index, nodes, length))
        return nodes

    def answered(self, placements: Iterable[Placement]) -> None:
        """The command was answered with these placements: what was chosen and is not among them is given back."""
        taken = {(each.index, *(target.node for target in each.targets)) for each in self._unseen(placements)}
        for index, nodes, length in self._given:
            if (index, *nodes) not in taken:
                self._roster.withdraw(nodes, length)
        self._given.clear()


def _length(index: int, chunk_size: int, size: int | None) -> int:
    length = min(chunk_size, MAX_CHUNK_SIZE)
    return length if size is None else max(0, min(length, size - index * chunk_size))
