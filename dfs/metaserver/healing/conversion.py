"""The decisions in the conversion of one chunk to another scheme.  Pure; background/conversion.py acts on them.

The rules that make a conversion safe are checked again when its commands are applied (apply/chunks/shards.py).
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping

from dfs.codec.record import record
from dfs.metaserver.apply.commands import PlacedPiece
from dfs.metaserver.placement.policy import NodePool, NodeView, size_for
from dfs.metaserver.tables.conversions import Pieces
from dfs.metaserver.tables.records import RetiredRecord
from dfs.protocol.redundancy import MAX_PARITY, Policy, Scheme, data_of, piece_length, position_of
from dfs.protocol.values import NodeState


@record
class Nodes:
    """The chunk servers as they are now, and the machine of each."""

    views: Mapping[int, NodeView]
    machines: Mapping[int, str]

    def is_sound(self, node: int) -> bool:
        """Whether a node is alive, so that a new scheme may rely on it."""
        return node in self.views and self.views[node].state is NodeState.ALIVE

    def has_free_space(self, node: int, length: int, frees_space: bool = True) -> bool:
        """Whether a sound node can take a piece of this length.  A conversion that takes more space stops at the
        watermark of uploads.  One that frees space goes on to the watermark of healing, so it still works in a cluster
        that uploads or the other kind have filled.
        """
        if not self.is_sound(node):
            return False
        return self.views[node].free >= length if frees_space else self.views[node].free_for_uploads >= size_for(length)

    def can_hold(self, goal: Policy) -> bool:
        """Whether enough sound nodes have free space for all pieces of a chunk under this policy."""
        disks = Counter(self.machines[node] for node in self.views if self.has_free_space(node, 1))
        return sum(min(goal.per_machine, count) for count in disks.values()) >= goal.scheme.pieces

    def fits(self, node: int, taken: Collection[int], goal: Policy) -> bool:
        """Whether a node may take a piece, given the nodes ``taken`` by other pieces and the limit for one machine."""
        beside = sum(self.machines[other] == self.machines[node] for other in taken)
        return node not in taken and beside < goal.per_machine


def present(chunk: Pieces, goal: Policy, nodes: Nodes) -> tuple[list[PlacedPiece], list[int]]:
    """Return the recorded pieces of the goal's scheme that are sound and well placed, and the indexes of the missing
    ones.
    """
    found: list[PlacedPiece] = []
    missing = []
    for index in goal.scheme.indexes(chunk.index):
        numbers = chunk.by_index[index].numbers if index in chunk.by_index else {}
        taken = [piece.node for piece in found]
        node = next((each for each in numbers if nodes.is_sound(each) and nodes.fits(each, taken, goal)), None)
        if node is None:
            missing.append(index)
        else:
            found.append(PlacedPiece(index, node, numbers[node]))
    return found, missing


def targets(
    chunk: Pieces, goal: Policy, nodes: Nodes, avoid: Collection[int], draw: Callable[[], float]
) -> list[PlacedPiece] | None:
    """Choose nodes for the missing pieces, as far apart as possible.  Returns None if there are too few.

    A node that was tried for a piece before comes first, since it may hold the piece already.  One that is about to
    delete it is passed over.
    """
    found, missing = present(chunk, goal, nodes)
    taken = [piece.node for piece in found]
    chosen = []
    length = piece_length(missing[0], chunk.chunk.length)
    frees_space = goal.scheme.overhead < chunk.scheme.overhead
    with_space = [node for node in nodes.views if node not in avoid and nodes.has_free_space(node, length, frees_space)]
    pool = NodePool(nodes.views[node] for node in with_space)

    for index in missing:
        piece = chunk.by_index.get(index)
        deleting = piece.retired if piece else {}
        barred = {node for node in with_space if not nodes.fits(node, taken, goal) or node in deleting}
        tried_before = piece.record.tried if piece else ()
        tried = [node for node in tried_before if node in with_space and node not in barred]
        drawn = tried[-1:] or pool.draw(1, barred, draw, [nodes.views[node].rack for node in taken])
        if not drawn:
            return None
        taken.append(drawn[0])
        chosen.append(PlacedPiece(index, drawn[0], 0))
    return chosen


def by_health(held: Iterable[tuple[int, int]], views: Mapping[int, NodeView]) -> list[tuple[int, int]]:
    """The (index, node) pairs that may be readable, in the order in which to try them."""
    living = [(index, node) for index, node in held if node in views and views[node].state is not NodeState.DEAD]
    return sorted(living, key=lambda each: views[each[1]].state in (NodeState.SUSPECT, NodeState.MAINTENANCE))


def sources(chunk: Pieces, views: Mapping[int, NodeView]) -> list[tuple[int, int]]:
    """The (index, node) pairs from which a chunk can be read in its present scheme, the healthiest first."""
    indexes = dict.fromkeys(chunk.scheme.indexes(chunk.index))
    return by_health(((index, node) for index in indexes for node in chunk.by_index[index].numbers), views)


def survives_a_machine(chunk: Pieces, nodes: Nodes) -> bool:
    """Whether a chunk, in its present scheme, could still be read without any one machine.  Dead disks count, because
    they may return.
    """
    indexes = chunk.scheme.indexes(chunk.index)
    held = {(index, node) for index in indexes for node in chunk.by_index[index].numbers if node in nodes.machines}
    machines = {nodes.machines[node] for _, node in held}
    left = ({index for index, node in held if nodes.machines[node] != lost} for lost in machines)
    return all(len(each) >= chunk.scheme.data for each in left)


def is_readable(chunk: Pieces, views: Mapping[int, NodeView]) -> bool:
    return len({index for index, _ in sources(chunk, views)}) >= chunk.scheme.data


def substitute(chunk: Pieces, views: Mapping[int, NodeView]) -> tuple[Scheme, list[PlacedPiece]] | None:
    """Find another scheme in which an unreadable chunk has enough recorded pieces.  Returns it with those pieces, or
    None.
    """
    if is_readable(chunk, views):
        return None

    forms: dict[int, list[PlacedPiece]] = {}  # the readable pieces, by the number of data pieces of their scheme
    for index, piece in chunk.by_index.items():
        if position_of(index) < data_of(index) + min(data_of(index), MAX_PARITY):
            for _, node in by_health(((index, node) for node in piece.numbers), views)[:1]:
                forms.setdefault(data_of(index), []).append(PlacedPiece(index, node, piece.numbers[node]))

    data = max(forms, key=lambda data: len(forms[data]) - data, default=0)
    if not data or len(forms[data]) < data:
        return None
    if data == 1:
        return Scheme.copies(1), forms[data]

    # An index does not say how many parity shards there were, and the last ones may be lost.
    likely = chunk.goal.scheme.parity if chunk.goal.scheme.data == data else min(2, len(views) - data)
    return Scheme(data, max(1, likely, position_of(forms[data][-1].index) + 1 - data)), forms[data]


def retired(chunk: Pieces) -> list[tuple[int, int, RetiredRecord]]:
    """The pieces of other schemes that wait for the order to delete them, each as (index, node, record)."""
    kept = chunk.scheme.indexes(chunk.index)
    others = ((index, piece) for index, piece in chunk.by_index.items() if index not in kept)
    return [(index, node, record) for index, piece in others for node, record in piece.retired.items()]


def restorable(chunk: Pieces, views: Mapping[int, NodeView]) -> list[tuple[int, int]]:
    """The retired pieces of an unreadable chunk that living nodes may still have, each as (index, node).  Empty for a
    readable chunk.
    """
    held = ((index, node) for index, node, _ in retired(chunk) if chunk.by_index[index].record.committed)
    return [] if is_readable(chunk, views) else by_health(held, views)


def has_leftovers(chunk: Pieces, may_delete: Callable[[int], bool]) -> bool:
    """Whether a chunk has pieces of another scheme that are still recorded, or are retired and could be deleted now."""
    kept = chunk.scheme.indexes(chunk.index)
    is_recorded = any(piece.numbers for index, piece in chunk.by_index.items() if index not in kept)
    return is_recorded or any(may_delete(node) for _, node, _ in retired(chunk))
