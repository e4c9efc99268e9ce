"""Explains one chunk: where its replicas are, what it lacks, why each other node does not get one, and what happens
next.

Everything is read from what placement and the planner use themselves, at the moment of the question; nothing here
decides anything.
"""

from collections.abc import Callable, Mapping, Sequence

from dfs.metaserver.healing.choice import urgency_of
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.placement import policy as placement
from dfs.metaserver.placement.policy import NodeView, size_for
from dfs.metaserver.placement.racks import closeness, rack_of
from dfs.metaserver.placement.replication import LEAVING, Need, counting, staying
from dfs.metaserver.services import Services
from dfs.metaserver.tables import queries
from dfs.metaserver.tables.queries import ChunkCopies
from dfs.protocol.errors import FileNotFound
from dfs.protocol.limits import MAX_VERDICTS
from dfs.protocol.messages import Explain, Explanation, Verdict
from dfs.protocol.redundancy import is_shard, position_of
from dfs.protocol.values import FileId, NodeState, chunk_id
from dfs.runtime.units import format_size

HOLDS = {
    NodeState.ALIVE: "holds it",
    NodeState.SUSPECT: "holds it, but is read last: it is silent or its disk is failing (`dfs status` says which)",
    NodeState.DEAD: "held it at its last heartbeat; the replica counts again if the node comes back",
    NodeState.MAINTENANCE: "holds it; the node is in maintenance, so no new copy is made",
    NodeState.DRAINING: "holds it until other nodes have enough copies: it is being drained",
    NodeState.DRAINED: "holds it, but is drained or its disk is read-only: the chunk gets a replica elsewhere",
}
FORMER = "has no sound replica; a damaged one may be under `quarantine` in its data folder"
REFUSED = {
    NodeState.DEAD: "dead: it gets no new replicas",
    NodeState.MAINTENANCE: "in maintenance: it gets no new replicas until that ends",
    NodeState.DRAINING: "being drained: it gets no new replicas",
    NodeState.DRAINED: "drained, or its disk is read-only: it gets no new replicas",
}


class ExplainRequests:
    """
    Handles the request to explain a chunk's placement.

    :param leading: the present leadership; raises DFSError where there is none.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services = services
        self._leading = leading

    async def explain(self, request: Explain) -> Explanation:
        """Explain the placement of a chunk.  Raises FileNotFound."""
        leader = self._leading()
        services = self._services
        info = await services.database.read(queries.readable_file, request.file_id)
        chunk = await services.database.read(queries.in_force, request.file_id, request.index)
        leader.check()
        if chunk is None or is_shard(request.index):
            raise FileNotFound(f"{info.name!r} has no chunk {request.index}", hint="`dfs stat` lists its chunks")

        views = {view.number: view for view in leader.views()}
        name = services.roster.name
        whole = chunk.coded.record if chunk.coded else chunk
        live = len(counting(chunk.nodes, views))
        if chunk.coded is not None:
            live = sum(bool(counting(shard.nodes, views)) for shard in chunk.coded.shards)
            chunk = await self._most_urgent(chunk, views)
        state = leader.repair_planner.state_of((chunk.file_id, chunk.index), services.seconds(), chunk)
        verdicts = node_verdicts(chunk, views, name)
        return Explanation(
            name=info.name,
            file_id=FileId(chunk.file_id),
            index=request.index,
            chunk_id=chunk_id(services.config.cluster_id, FileId(chunk.file_id), request.index),
            generation=chunk.generation,
            length=whole.length,
            wanted=chunk.scheme.pieces,
            counting=live,
            need=lack(chunk, views),
            healing=state.healing,
            sentence="".join(part if isinstance(part, str) else name(part) for part in state.parts),
            next_ms=max(0, int(state.seconds * 1000)),
            verdicts=tuple(verdicts[:MAX_VERDICTS]),
            others=max(0, len(verdicts) - MAX_VERDICTS),
            scheme=chunk.scheme if chunk.coded else None,
        )

    async def _most_urgent(self, first: ChunkCopies, views: Mapping[int, NodeView]) -> ChunkCopies:
        """The shard of a coded chunk that the planner will turn to first."""
        racks = placement.Racks(views.values())
        read_stale = self._services.database.read_stale
        others = [await read_stale(queries.copies, first.file_id, index) for index in first.siblings]
        return min([first, *filter(None, others)], key=lambda shard: urgency_of(shard, views, racks))


def lack(chunk: ChunkCopies, views: Mapping[int, NodeView]) -> str:
    """Say in words what a chunk lacks, by the rules of re-replication."""
    urgency = urgency_of(chunk, views, placement.Racks(views.values()))
    if chunk.coded is not None and urgency < Need.LEAVING:
        missing = sum(not counting(shard.nodes, views) for shard in chunk.coded.shards)
        return f"{missing} of its {chunk.scheme} shards are missing" + ("" if urgency else ", so it cannot be read now")
    if urgency < Need.LEAVING:
        missing = chunk.wanted - urgency
        return f"{missing} of {chunk.wanted} replicas are missing" if urgency else "no replica can be read now"
    return {
        Need.LEAVING: "it has its replicas, but some are on nodes that are being drained or are read-only",
        Need.RACK: "it has its replicas, but they are closer together than necessary",
    }.get(Need(urgency), "nothing")


def node_verdicts(chunk: ChunkCopies, views: Mapping[int, NodeView], name: Callable[[int], str]) -> list[Verdict]:
    """Say for each node why it has or lacks a replica of the chunk.  The holders come first, then those that could take
    one.
    """
    near = [views[node].rack for node in staying(chunk.others or chunk.nodes, views)]
    holders = {node: index for index, each in chunk.siblings.items() for node in each.nodes}
    holders |= dict.fromkeys(chunk.nodes, chunk.index)

    # The least closeness that any possible target has.
    free = [view for number, view in views.items() if number not in holders and _obstacle(view, chunk) is None]
    alive = [view for view in free if view.state is NodeState.ALIVE] or free  # as in placement
    best = min((closeness(view.rack, near) for view in alive), default=())

    ranked: list[tuple[int, str, Verdict]] = []
    for number, view in views.items():
        if number in holders:
            which = f"shard {position_of(holders[number])}: " if chunk.coded else ""
            rank = 0
            message = which + HOLDS[view.state]
        elif number in chunk.former:
            rank = 0
            message = FORMER
        else:
            rank, message = _candidate(view, chunk, near, best)
        held = number in holders
        ranked.append((rank, name(number), Verdict(name(number), view.state, rack_of(view.rack), held, message)))
    return [verdict for _, _, verdict in sorted(ranked, key=lambda each: each[:2])]


def _obstacle(view: NodeView, chunk: ChunkCopies) -> str | None:
    """Why a node cannot receive a replica of the chunk at all, or None if it can."""
    if view.state in REFUSED or view.state in LEAVING:
        return REFUSED[view.state]
    if view.number in chunk.retired:
        return "was told to remove its replica, but may still have it: restoring it is tried first"
    least = size_for(chunk.length)
    if view.free < least:
        return f"no room: {format_size(view.free)} free, but it needs {format_size(least)}"
    return None


def _candidate(view: NodeView, chunk: ChunkCopies, near: Sequence[str], best: tuple[int, ...]) -> tuple[int, str]:
    obstacle = _obstacle(view, chunk)
    if obstacle is not None:
        return 3, obstacle
    if closeness(view.rack, near) > best:
        return 2, "another node with room is farther from the existing replicas, by rack or machine"
    if view.state is NodeState.SUSPECT:
        return 2, (
            "silent, or its disk is failing (`dfs status` says which): used only if there are too few other nodes"
        )
    busy = f", {view.streams} transfers in progress" if view.streams else ""
    return 1, f"could take a replica: {format_size(view.free)} free{busy}"
