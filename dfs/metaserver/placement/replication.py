"""The rules of replication for one chunk: what it needs, which replica is surplus, and when that one may be removed.

Pure: the planner and the trimmer use it on the leader, the state machine again when the entry is applied, and the
models in dfs.metaserver.test.models explore it.  Repair, drains, better racks and rebalancing are all the same two
steps: a copy where one is needed, and a removal where there is one too many.

A replica *counts* on a node that is not dead; it *stays* where the node is not being drained or forgotten either; it is
*settled* where the node did not come back from the dead only a moment ago.  A chunk is whole with as many staying
replicas as wanted.
"""

import enum
from collections.abc import Collection, Mapping, Sequence

from dfs.codec.record import record
from dfs.metaserver.placement import policy as placement
from dfs.metaserver.placement.policy import NodeView
from dfs.metaserver.placement.racks import closeness, crowding
from dfs.protocol.messages import DurableReplica
from dfs.protocol.values import MAX_CHUNK_SIZE, NodeState

LEAVING = (NodeState.DRAINING, NodeState.DRAINED)


class Need(enum.IntEnum):
    """How urgently a chunk needs a copy; smaller is more urgent.  A value below LEAVING is the number of its live
    replicas.
    """

    LEAVING = 100  # enough of them, but not enough that stay
    RACK = 200  # enough, but too close to one another
    BALANCE = 300  # enough, but on a node that is too full
    NOTHING = 1000


def counting(nodes: Sequence[int], views: Mapping[int, NodeView]) -> list[int]:
    """Select the nodes that are not dead, whose replicas count."""
    return [node for node in nodes if node in views and views[node].state is not NodeState.DEAD]


def staying(nodes: Sequence[int], views: Mapping[int, NodeView]) -> list[int]:
    """Select the nodes that are neither dead nor being drained."""
    return [node for node in counting(nodes, views) if views[node].state not in LEAVING]


def need(nodes: Sequence[int], wanted: int, views: Mapping[int, NodeView], racks: placement.Racks) -> int:
    """How urgently a chunk recorded at ``nodes`` needs a copy: a Need or the number of replicas that count."""
    counts = counting(nodes, views)
    if len(counts) < wanted:
        return len(counts)
    stay = staying(nodes, views)
    if len(stay) < wanted:
        return Need.LEAVING
    if len(stay) == wanted and racks.could_be_better([views[node].rack for node in stay]):
        return Need.RACK
    return Need.NOTHING


def shard_need(
    node: int, others: Sequence[int], parity: int, views: Mapping[int, NodeView], racks: placement.Racks
) -> int:
    """Whether the shard on ``node`` should move away from the ``others`` of its chunk: Need.RACK if so, else
    Need.NOTHING.
    """
    near = [views[other].rack for other in staying(others, views)]
    return Need.RACK if node in others or racks.has_better(views[node].rack, near, parity) else Need.NOTHING


def shard_crowding(node: int, others: Sequence[int], parity: int, views: Mapping[int, NodeView]) -> tuple[int, ...]:
    """How bad a place ``node`` is for a shard: worst of all if it holds another shard of the chunk."""
    return (node in others, *crowding(views[node].rack, [views[each].rack for each in staying(others, views)], parity))


def surplus(
    nodes: Sequence[int], wanted: int, views: Mapping[int, NodeView], others: Sequence[int] = (), parity: int = 0
) -> tuple[int, tuple[int, ...]] | None:
    """Choose the surplus replica of a chunk.  Returns its node and the nodes that keep theirs, or None if nothing is
    surplus.

    Nodes that are down, leave, or came back only a moment ago neither lose their replica nor are a reason to remove
    another one: a node that comes and goes costs no second copy.  The replica closest to the others goes; among
    equals that of the fullest node, by what is recorded there: what a node removed still fills its disk from the
    quarantine, and would make it lose replicas again and again.

    :param others: for a shard, the nodes of the other shards of its chunk, of which ``parity`` may be lost.
    """
    sound = [node for node in staying(nodes, views) if views[node].state is NodeState.ALIVE and views[node].settled]
    if len(sound) <= wanted or wanted < 1:
        return None
    crowded = {
        node: shard_crowding(node, others, parity, views) if parity else _closeness(node, sound, views)
        for node in sound
    }
    goes = max(sound, key=lambda node: (crowded[node], _fullness(views[node]), node))
    return goes, tuple(node for node in sound if node != goes)


def has_too_many(nodes: Sequence[int], wanted: int, views: Mapping[int, NodeView]) -> bool:
    """Whether a replica is surplus, or will be once a node that is silent or in maintenance is back."""
    return 0 < wanted < sum(views[node].settled for node in staying(nodes, views))


def _closeness(node: int, among: Sequence[int], views: Mapping[int, NodeView]) -> tuple[int, ...]:
    others = [views[other].rack for other in among if other != node]
    return closeness(views[node].rack, others)


def _fullness(view: NodeView) -> int:
    return view.held * 1000 // max(view.total, 1)


def placement_key(view: NodeView) -> tuple[str, NodeState, bool]:
    """The properties of a node that decide whether chunks could be placed better there: its rack, its state, and
    whether any chunk fits.
    """
    return view.rack, view.state, view.free >= MAX_CHUNK_SIZE


def may_have_surplus(former: NodeView, view: NodeView) -> bool:
    """Whether a node has just become reliable again, after a death or a drain.  Its chunks may then have more replicas
    than they want.
    """
    if view.state is not NodeState.ALIVE or not view.settled:
        return False
    return not former.settled or former.state in LEAVING or former.state is NodeState.DEAD


@record
class RecordedReplica:
    """A recorded replica as the state machine sees it: ``sound`` where its node is neither dead nor leaving."""

    number: int
    sound: bool


def retirement_refusal(
    node: int,
    number: int,
    survivors: Collection[DurableReplica],
    recorded: Mapping[int, RecordedReplica],
    wanted: int,
) -> str:
    """Why the replica of ``number`` at ``node`` may not be taken off the record as surplus; "" if it may.

    ``survivors`` were read and compared with the committed SHA-256; each must still be recorded under the very number
    that was read, on a node that stays, and there must be as many as wanted without this one.
    """
    mine = recorded.get(node)
    if mine is None or mine.number != number:
        return "it is not recorded under this number (any more)"
    good: set[int] = set()
    for survivor in survivors:
        stand = recorded.get(survivor.node)
        if survivor.node != node and stand is not None and stand.number == survivor.number and stand.sound:
            good.add(survivor.node)
    if not good or len(good) < wanted:
        return f"{len(good)} of its survivors are recorded as they were read and stay, {wanted} are wanted"
    return ""
