"""The placement policy: which nodes get the replicas of a chunk.  Pure.

A node is drawn by weight, which grows with free space and falls with load: chunks spread, empty nodes fill first, and
no node is overloaded.  It is a draw because leaders that all take the emptiest node fill it in a burst (Mitzenmacher
2001 on stale load).  The rules are strict:

- never two replicas on one node, never a node without free space;
- a suspect node only where the alive ones do not suffice;
- as far from the other replicas as possible.  Racks are paths, ``dc1/r7``: replicas are kept apart at the first
  level first, then at the next one, and at last by machine;
- a node with a slow link or disk only where no other is as far from the other replicas.

The rack is drawn first, then a node in it (dfs.metaserver.placement.candidates), so a draw among a thousand nodes costs
what the racks cost.  Weights are integers, and the only arithmetic on a draw is one multiplication: the same draws give
the same nodes on every machine.
"""

from collections.abc import Callable, Collection, Iterable, Sequence

from attrs import field, frozen

from dfs.metaserver.placement.candidates import Candidates
from dfs.metaserver.placement.racks import closeness, crowding
from dfs.protocol.values import CHUNK_SIZE, MAX_CHUNK_SIZE, NodeState

SIZES = (CHUNK_SIZE, MAX_CHUNK_SIZE)  # of chunks: a node that is nearly full takes those of the usual size at least
_MAX_KNOWN = 10_000
_PLACEABLE = (NodeState.ALIVE, NodeState.SUSPECT)


@frozen
class NodeView:
    """A node as the leader sees it now.  ``rack``: its place, see dfs.metaserver.placement.racks.
    ``free``: the bytes that healing may still take there, and ``free_for_uploads`` those that uploads may
    (dfs.disk.watermarks).  ``streams``: transfers that run there or were promised lately.  ``weight``: see
    :func:`weigh`.  ``settled``: it did not come back from the dead only a moment ago.  ``clients``: transfers of
    clients there, ``client_rate`` their bytes/s.  ``held``: bytes of the replicas that are recorded there, without what
    waits in quarantine; what is used where nobody says.  ``is_slow``: its link or its disk is."""

    number: int
    rack: str
    state: NodeState
    total: int
    free: int
    streams: int
    weight: int = field(init=False, eq=False)
    settled: bool = True
    clients: int = 0
    client_rate: int = 0
    is_slow: bool = False
    is_awaited: bool = False  # its whole machine is away, and repair waits for it
    held: int = field(eq=False)
    free_for_uploads: int = field(eq=False)

    @property
    def has_clients(self) -> bool:
        """Whether clients use it.  Short transfers, and reads straight from its disk, show only in ``client_rate``."""
        return bool(self.clients or self.client_rate)

    @free_for_uploads.default
    def _free(self) -> int:
        return self.free

    @held.default
    def _used(self) -> int:
        return self.total - self.free

    @weight.default
    def _weigh(self) -> int:
        return weigh(self, self.streams)


def weigh(view: NodeView, streams: int) -> int:
    """A node's weight in placement, with this many transfers: its free bytes times its free share, divided by one more
    than the transfers.  It is at least 1.

    So disks of different size fill at the same pace.  If the small ones filled first, space would be left that no chunk
    can use, because a chunk needs several different disks.
    """
    return max(1, (view.free >> 16) ** 2 // max(view.total >> 16, 1) * 16 // (1 + streams))


def has_free_space(view: NodeView, need: int, is_upload: bool = False) -> bool:
    """Whether a node is alive or suspect, and has ``need`` bytes free for healing, or for an upload."""
    return (view.free_for_uploads if is_upload else view.free) >= need and view.state in _PLACEABLE


def size_for(length: int) -> int:
    """The free space that a node must have to take a chunk of this length: the next of SIZES."""
    return next(size for size in SIZES if length <= size)


def takes(view: NodeView) -> int:
    """How many of the chunk sizes in SIZES fit on a node."""
    return sum(has_free_space(view, size) for size in SIZES)


class NodePool:
    """Holds the nodes that have free space, and draws the nodes for one chunk after another.  Only nodes that changed
    need to be put again.
    """

    def __init__(self, nodes: Iterable[NodeView] = ()) -> None:
        self._alive = Candidates()
        self._suspect = Candidates()
        self._racks: dict[int, str] = {}
        self._slow: set[int] = set()
        for node in nodes:
            self.put(node)

    def put(self, view: NodeView) -> None:
        """Add or update a node, which must be alive or suspect, and have free space."""
        here = self._alive
        there = self._suspect
        if view.state is not NodeState.ALIVE:
            here, there = there, here
        there.drop(view.number)
        here.put(view.number, view.rack, view.weight)
        self._racks[view.number] = view.rack
        if view.is_slow:
            self._slow.add(view.number)
        else:
            self._slow.discard(view.number)

    def drop(self, number: int) -> None:
        """Remove a node that has no free space left."""
        self._alive.drop(number)
        self._suspect.drop(number)
        self._slow.discard(number)

    def draw(
        self,
        count: int,
        exclude: Collection[int],
        draw: Callable[[], float],
        racks: Collection[str] = (),
        slow: Collection[int] = (),
    ) -> tuple[int, ...]:
        """Draw up to ``count`` different nodes by weight, as far apart as possible.  Returns fewer if too few have free
        space.

        :param exclude: nodes that hold a replica already, or that just failed.
        :param draw: gives numbers in [0, 1).
        :param racks: racks of replicas that exist already.
        :param slow: more nodes that count as slow.
        """
        used = list(racks)
        chosen = list[int]()
        slow = (*slow, *self._slow)
        while len(chosen) < count:
            taken = (*exclude, *chosen)
            # Slow nodes are passed over, unless that would bring the replicas closer together.
            if slow and self._alive.least(used, (*taken, *slow)) == self._alive.least(used, taken):
                taken = (*taken, *slow)
            found = self._alive.draw(used, taken, draw) or self._suspect.draw(used, (*exclude, *chosen), draw)
            if found is None:
                break
            chosen.append(found[0])
            used.append(self._racks[found[0]])
        return tuple(chosen)


class Racks:
    """Knows the racks that can take a replica now, and so whether a chunk could be spread better."""

    def __init__(self, nodes: Iterable[NodeView]) -> None:
        least = MAX_CHUNK_SIZE
        self._racks = sorted({node.rack for node in nodes if node.state is NodeState.ALIVE and node.free >= least})
        self._known: dict[tuple[str, ...], bool] = {}

    def has(self, rack: str) -> bool:
        """Whether a rack has a live node with free space for any chunk."""
        return rack in self._racks

    def could_be_better(self, racks: Sequence[str]) -> bool:
        """Whether one of the replicas in ``racks`` would be farther from the others in another rack with free space."""
        key = tuple(sorted(racks))
        if key not in self._known:
            if len(self._known) >= _MAX_KNOWN:
                self._known.clear()
            self._known[key] = any(self._better(place, key) for place in range(len(key)))
        return self._known[key]

    def has_better(self, rack: str, others: Sequence[str], parity: int) -> bool:
        """Whether a shard in ``rack`` would be less crowded in another rack, given the other shards in ``others``."""
        key = (f"\0{parity}", rack, *sorted(others))
        if key not in self._known:
            if len(self._known) >= _MAX_KNOWN:
                self._known.clear()
            now = crowding(rack, others, parity)
            self._known[key] = any(crowding(each, others, parity) < now for each in self._racks)
        return self._known[key]

    def _better(self, place: int, racks: tuple[str, ...]) -> bool:
        others = racks[:place] + racks[place + 1 :]
        now = closeness(racks[place], others)
        return any(now) and any(closeness(rack, others) < now for rack in self._racks)
