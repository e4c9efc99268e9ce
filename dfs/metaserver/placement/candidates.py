"""A weighted set of the nodes that could take a replica.  It is kept by rack, so that a draw visits racks and not all
nodes.

Among the racks that are least close to the other replicas one is drawn by the sum of its nodes' weights, then a node in
it by its weight, both with one number.  Racks are ordered by name and nodes by number, and what weighs nothing counts
as absent: a collection that was kept up to date gives the same answers as a new one.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Collection, Sequence
from itertools import accumulate

from attrs import define, field

from dfs.metaserver.placement.racks import closeness_by, counts

type Close = tuple[int, ...]  # see dfs.metaserver.placement.racks
_MAX_KNOWN = 4_096


@define(eq=False)
class _Rack:
    numbers: list[int] = field(factory=list)  # ascending
    weights: list[int] = field(factory=list)  # of these nodes
    sum: int = 0
    places: dict[int, int] = field(factory=dict)  # of a number in the lists

    def set(self, number: int, weight: int) -> int:
        """Set a node's weight, and return its former weight."""
        at = self.places.get(number)
        if at is None:
            at = self._join(number)
        former = self.weights[at]
        self.weights[at] = weight
        self.sum += weight - former
        return former

    def _join(self, number: int) -> int:
        at = bisect_left(self.numbers, number)
        self.numbers.insert(at, number)
        self.weights.insert(at, 0)
        if at == len(self.numbers) - 1:
            self.places[number] = at
        else:
            self.places = {each: place for place, each in enumerate(self.numbers)}
        return at


class Candidates:
    """
    A weighted set of nodes, grouped by rack, from which placement draws.

    :ivar count: nodes that could take a replica.
    """

    def __init__(self) -> None:
        self.count = 0
        self._racks: dict[str, _Rack] = {}
        self._rack_of: dict[int, str] = {}
        self._known: dict[tuple[str, ...], list[tuple[Close, list[_Rack]]]] = {}

    def put(self, number: int, rack: str, weight: int) -> None:
        """Set a node's rack and weight.  A weight of 0 means that it can take nothing now."""
        former = self._rack_of.get(number)
        if former != rack:
            self.drop(number)
            self._rack_of[number] = rack
            if rack not in self._racks:
                self._racks[rack] = _Rack()
                self._known.clear()
        former_weight = self._racks[rack].set(number, weight)
        self.count += (weight > 0) - (former_weight > 0)

    def drop(self, number: int) -> None:
        """Exclude a node that can take no more replicas.  Idempotent."""
        rack = self._rack_of.get(number)
        if rack is not None:
            self.count -= self._racks[rack].set(number, 0) > 0

    def has_besides(self, excluded: Collection[int]) -> bool:
        """Whether a node that is not excluded could take a replica."""
        return self.count > len(excluded) or self.least((), excluded) is not None

    def least(self, used: Sequence[str], excluded: Collection[int]) -> Close | None:
        """The least closeness to the racks ``used`` that any node has which is not excluded.  None if there is no such
        node.
        """
        hidden = self._hide(excluded)
        found = next((close for close, racks in self._groups(used) if any(rack.sum for rack in racks)), None)
        self._show(hidden)
        return found

    def draw(
        self, used: Sequence[str], excluded: Collection[int], draw: Callable[[], float]
    ) -> tuple[int, Close] | None:
        """Draw a node at random by weight.  Returns it with its closeness to the ``used`` racks."""
        hidden = self._hide(excluded)
        found = None
        for close, racks in self._groups(used):
            sums = list(accumulate([rack.sum for rack in racks]))
            if sums[-1]:
                at = int(draw() * sums[-1])
                place = bisect_right(sums, at)
                rack = racks[place]
                within = list(accumulate(rack.weights))
                found = rack.numbers[bisect_right(within, at - sums[place] + rack.sum)], close
                break
        self._show(hidden)
        return found

    def _hide(self, excluded: Collection[int]) -> list[tuple[_Rack, int, int]]:
        """Set the weights of the excluded nodes to zero until :meth:`_show`."""
        hidden = []
        for number in excluded:
            name = self._rack_of.get(number)
            if name is not None:
                rack = self._racks[name]
                hidden.append((rack, number, rack.set(number, 0)))
        return hidden

    def _show(self, hidden: list[tuple[_Rack, int, int]]) -> None:
        for rack, number, weight in reversed(hidden):
            rack.set(number, weight)

    def _groups(self, used: Sequence[str]) -> list[tuple[Close, list[_Rack]]]:
        """Group the racks by their closeness to the racks ``used``, the farthest first."""
        key = tuple(sorted(used))
        groups = self._known.get(key)
        if groups is None:
            if len(self._known) >= _MAX_KNOWN:
                self._known.clear()
            counted = counts(used)
            found = dict[Close, list[_Rack]]()
            for name in sorted(self._racks):
                found.setdefault(closeness_by(name, counted), []).append(self._racks[name])
            groups = self._known[key] = sorted(found.items(), key=lambda item: item[0])
        return groups
