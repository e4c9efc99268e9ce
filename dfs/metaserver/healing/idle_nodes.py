"""Tracks which nodes may begin a copy now, and which have the free space to receive one.  It is updated incrementally.

A node is not idle while its streams are taken or its rate is used up; it is again when a copy ends, when a heartbeat
reports space, or when its rate allows another copy.  Pure, for one leadership.
"""

from collections.abc import Collection
from heapq import heappop, heappush

from dfs.metaserver.healing.streams import Streams
from dfs.metaserver.placement.candidates import Candidates
from dfs.metaserver.placement.policy import NodeView, has_free_space, takes, weigh
from dfs.protocol.values import CHUNK_SIZE, NodeState

MIN_WAIT = 0.001  # seconds until a node whose rate is used up is examined again

type ByState = tuple[Candidates, Candidates]  # nodes that are alive, and those that are suspect: the last resort


class IdleNodes:
    """Keeps the sets of nodes from which the planner chooses sources and targets.

    :ivar living: the nodes that are not dead.
    :ivar nodes: those of them that may begin a copy.
    :ivar targets: those of these that could take a chunk of the usual size; weighed with the copies under way there.
    :ivar places: all that could take one, idle or not.
    :ivar nearly_full: those of them that are too full for a larger one.
    """

    def __init__(self, streams: Streams) -> None:
        self._streams = streams
        self.living: dict[int, NodeView] = {}
        self.nodes: set[int] = set()
        self.targets: ByState = (Candidates(), Candidates())
        self.places: ByState = (Candidates(), Candidates())
        self.nearly_full: set[int] = set()
        self._wakes: list[tuple[float, int]] = []
        self._asleep: set[int] = set()  # those in it

    def changed(self, number: int, view: NodeView | None) -> None:
        """Update the view of a node.  None means that the node was removed."""
        self._streams.changed.add(number)
        former = self.living.pop(number, None)
        if former is not None and (view is None or view.state is not former.state):
            for places in self.targets + self.places:
                places.drop(number)
        self.nearly_full.discard(number)
        if view is None or view.state is NodeState.DEAD:
            return
        self.living[number] = view
        sizes = takes(view)
        self.places[view.state is NodeState.SUSPECT].put(number, view.rack, min(sizes, 1))
        if sizes == 1:
            self.nearly_full.add(number)

    def excluded(self, length: int, holders: tuple[int, ...]) -> Collection[int]:
        """The nodes that cannot receive a chunk: its ``holders``, and those too full for its length."""
        return holders if length <= CHUNK_SIZE or not self.nearly_full else self.nearly_full.union(holders)

    def has_place(self, length: int, holders: tuple[int, ...]) -> bool:
        """Whether some node could take the chunk, if it were idle."""
        if self.places[0].count > len(holders) + len(self.nearly_full):
            return True
        excluded = self.excluded(length, holders)
        return any(places.has_besides(excluded) for places in self.places)

    def refresh(self, now: float) -> None:
        """Work out again which nodes are idle, for those that have changed or whose rate limit has recovered."""
        changed = self._streams.changed
        while self._wakes and self._wakes[0][0] <= now:
            number = heappop(self._wakes)[1]
            self._asleep.discard(number)
            changed.add(number)
        for number in sorted(changed):
            self._update(number, now)
        changed.clear()

    def _update(self, number: int, now: float) -> None:
        view = self.living.get(number)
        streams = self._streams
        if view is None or not streams.has_free(view):
            is_idle = False
        else:
            wait = streams.wait(view, now)
            is_idle = wait <= 0
            if not is_idle and number not in self._asleep:
                self._asleep.add(number)
                heappush(self._wakes, (now + max(wait, MIN_WAIT), number))
        if view is None:
            self.nodes.discard(number)
            return

        targets = self.targets[view.state is NodeState.SUSPECT]
        if is_idle:
            self.nodes.add(number)
            weight = weigh(view, view.streams + streams.busy.get(number, 0))
            targets.put(number, view.rack, weight if has_free_space(view, CHUNK_SIZE) else 0)
        else:
            self.nodes.discard(number)
            targets.drop(number)
