"""An operator who changes the chunk servers during other faults: drains, maintenance, new servers, decommissioning and
rebalancing.

It is the same operator as that of the metadata servers, so there is one change at a time.  A drain that finds no place,
or does not end in its time, is taken back after the last fault (:meth:`NodeAdmin.finish`).  When a server is said to be
drained, every chunk must have enough copies elsewhere; its disk is destroyed then, and nothing may be lost (S18).
"""

from collections.abc import Callable, Container
from functools import partial

from dfs.client.admin.nodes import Operator as NodeOperator
from dfs.client.errors import DFSError
from dfs.metaserver.tables import queries
from dfs.metaserver.tables.records import Standing
from dfs.protocol.messages import NodeChange, RebalanceAction
from dfs.protocol.values import NodeState
from dfs.simulation.cluster.cluster import SimulatedCluster
from dfs.simulation.cluster.inspection import Chunk, committed_chunks, store_of
from dfs.simulation.cluster.nodes import SimulatedNode
from dfs.simulation.faults.context import FaultContext
from dfs.simulation.faults.metadata_admin import Change, MetadataAdmin

MAX_SERVERS = 8
FEWEST_SERVERS = 4
"""A server is retired only while so many others are there: three copies and one that may be down."""
SMALL_CAPACITY = 1 << 27
"""Bytes of a disk where it matters how full it is: one per mille of it is about two chunks."""
DRAIN_SECONDS = 8.0
UNDO_TIMEOUT = 60.0
"""Seconds from the heal until what was asked is taken back and done."""
WATCH = 0.1
ACTIONS = (RebalanceAction.START, RebalanceAction.PAUSE, RebalanceAction.RESUME, RebalanceAction.STOP)


class NodeAdmin:
    """A simulated operator who drains, retires, adds and rebalances chunk servers.

    :param operator: the same operator, who makes one change at a time.
    :param retires: whether disks may be lost for good.
    :ivar leaving: names of the servers whose disks were lost.
    """

    def __init__(self, context: FaultContext, operator: MetadataAdmin, retires: bool) -> None:
        self._context = context
        self._cluster: SimulatedCluster = context.cluster
        self._operator = operator
        self.retires = retires
        self._touched: dict[str, None] = {}
        self.leaving: dict[str, None] = {}
        self._made = 0
        self._balanced = False

    def begin(self, kind: str, what: str, change: Change) -> None:
        self._operator.begin(kind, what, change)

    async def _asked(self) -> NodeOperator:
        return (await self._operator.client().enter()).operator

    async def _change(self, node: SimulatedNode, change: NodeChange, seconds: float = 0.0) -> None:
        self._touched[node.name] = None
        await (await self._asked()).change(node.name, change, seconds)

    # Changes.

    async def drain(self, node: SimulatedNode, seconds: float, then: str) -> None:
        """Drain a server for at most so many seconds; afterwards it stays drained, is taken back or is retired
        (``then``)."""
        await self._change(node, NodeChange.DRAIN)
        drained = await self._drained(node.name, seconds)
        if then == "undrain":
            await self._change(node, NodeChange.UNDRAIN)
        elif then == "retire" and drained:
            await self.retire(node)

    async def _drained(self, name: str, seconds: float) -> bool:
        end = self._context.world.clock.now + seconds
        while self._context.world.clock.now < end and name in self._cluster.chunks:
            leader = self._cluster.leader()
            if leader is not None and standing(leader, name) is Standing.DRAINED:
                for problem in not_elsewhere(self._cluster, leader, name):
                    self._context.violated(f"S18: {name} is said to be drained, but {problem}")
                return True
            await self._cluster.sleep(WATCH)
        self._context.world.note(f"{name} is not drained after {seconds:.1f} s")
        return False

    async def retire(self, node: SimulatedNode) -> None:
        """Destroy a drained disk, and have the cluster forget the server."""
        self.leaving[node.name] = None
        node.crash()
        self._context.retired[node.name] = None
        await self._change(node, NodeChange.REMOVE)

    async def maintain(self, node: SimulatedNode, announced: float, away: float) -> None:
        """Stop a server for longer or shorter than was announced."""
        await self._change(node, NodeChange.MAINTENANCE, announced)
        await node.stop()
        await self._cluster.sleep(away)
        self._context.start(node)

    async def balance(self, action: RebalanceAction) -> None:
        """Make disks small enough for the balance to matter, and ask for a rebalancing."""
        for node in self._cluster.chunks.values():
            node.host.disk.capacity = min(node.host.disk.capacity, SMALL_CAPACITY)
        self._context.squeezed |= {name for name, node in self._cluster.meta.items() if not node.host.disk.free}
        self._balanced = True
        await (await self._asked()).rebalance(action, 1 if action is RebalanceAction.START else 0)

    def enlarge(self) -> None:
        """Add a chunk server with an empty disk."""
        self._made += 1
        name = f"chunk-{self._cluster.settings.chunk_servers + self._made}"
        self._context.note("chunk server added", name)
        self._cluster.add_chunk_server(name).start()

    # The end.

    async def finish(self) -> None:
        """Take back every server that was asked to leave, or finish its removal if its disk is lost; stop
        rebalancing."""
        end = self._context.world.clock.now + UNDO_TIMEOUT
        while True:
            try:
                problem = await self._take_back()
            except DFSError as error:
                problem = f"{type(error).__name__}: {error}"
            if not problem or self._context.world.clock.now > end:
                assert not problem, f"{UNDO_TIMEOUT:g} s after the heal the operator is not done: {problem}"
                return
            self._context.world.note(f"the operator waits: {problem}")
            await self._cluster.sleep(0.5)

    async def _take_back(self) -> str:
        if self._balanced:
            await (await self._asked()).rebalance(RebalanceAction.STOP)
        if not self._touched:
            return ""
        operator = await self._asked()
        known = {info.name: info for info in await operator.nodes()}
        waits = []
        for name in self._touched:
            if name in self.leaving and name not in known:
                self._forgotten(name)
            elif name in self.leaving:
                waits.append(name)
                if known[name].state in (NodeState.DRAINED, NodeState.DEAD):
                    await operator.change(name, NodeChange.REMOVE)
            else:
                await operator.change(name, NodeChange.UNDRAIN)
                await operator.change(name, NodeChange.END_MAINTENANCE)
        return f"{waits} are not forgotten yet" if waits else ""

    def _forgotten(self, name: str) -> None:
        self._context.broken.pop(name, None)
        self._cluster.chunks.pop(name, None)


def standing(leader: SimulatedNode, name: str) -> Standing | None:
    """The state of a server in the leader's tables."""
    found = [record for _, record in queries.nodes_page(store_of(leader.program)) if record.name == name]
    return Standing(found[-1].standing) if found else None


def can_be_lost(cluster: SimulatedCluster, leader: SimulatedNode, name: str, leaving: Container[str]) -> bool:
    """Whether every committed chunk has a copy on another disk, and everything lost before is repaired."""
    store = store_of(leader.program)
    names = {number: record.name for number, record in queries.nodes_page(store)}
    return not any(known in leaving for known in names.values()) and all(
        any(names[number] != name for number in chunk.record.nodes) for chunk in committed_chunks(store)
    )


def not_elsewhere(cluster: SimulatedCluster, leader: SimulatedNode, name: str) -> list[str]:
    """Describe the committed chunks of this server that have too few copies on other servers."""
    store = store_of(leader.program)
    names = {number: record.name for number, record in queries.nodes_page(store)}

    def short(chunk: Chunk) -> bool:
        holders = [names[number] for number in chunk.record.nodes]
        return name in holders and len(holders) - 1 < chunk.wanted

    return [f"{chunk} needs it" for chunk in committed_chunks(store) if short(chunk)]


def staying(context: FaultContext) -> list[SimulatedNode]:
    """Return the chunk servers that have not been retired."""
    return [node for node in context.cluster.chunks.values() if node.name not in context.retired]


def drain(context: FaultContext, node_admin: NodeAdmin) -> None:
    """Drain a server, for a while or for good (S18)."""
    servers = staying(context)
    node = context.dice.pick(servers)
    then = context.dice.pick(["stay", "undrain", "undrain", "retire", "retire"])
    if then == "retire" and (len(servers) <= FEWEST_SERVERS or not node_admin.retires):
        then = "undrain"
    seconds = context.dice.between(0.2, DRAIN_SECONDS)
    node_admin.begin("drain", f"{node.name}, then {then}", partial(node_admin.drain, node, seconds, then))


def lose(context: FaultContext, node_admin: NodeAdmin) -> None:
    """Destroy a disk that was not drained (S14), and have the cluster remove its server."""
    servers = staying(context)
    leader = context.cluster.leader()
    if leader is not None and node_admin.retires and len(servers) > FEWEST_SERVERS:
        node = context.dice.pick(servers)
        if can_be_lost(context.cluster, leader, node.name, node_admin.leaving):
            node_admin.begin("lost disk", node.name, partial(node_admin.retire, node))


def maintain(context: FaultContext, node_admin: NodeAdmin) -> None:
    """Announce maintenance of a server, and stop it for a while (S04)."""
    node = context.dice.pick(staying(context))
    announced = context.dice.between(1.0, 12.0)
    away = context.dice.between(0.5, 8.0)
    if node.up and not node.stopping and not node.host.paused:
        node_admin.begin("maintenance", node.name, partial(node_admin.maintain, node, announced, away))


def balance(context: FaultContext, node_admin: NodeAdmin) -> None:
    """Start, pause or stop rebalancing."""
    action = context.dice.weighted([(action, 1.0 + (action is RebalanceAction.START)) for action in ACTIONS])
    node_admin.begin("rebalance", action.name, partial(node_admin.balance, action))


def enlarge(context: FaultContext, node_admin: NodeAdmin) -> None:
    """Add an empty chunk server (S14)."""
    if len(staying(context)) < MAX_SERVERS:
        node_admin.enlarge()


type Kind = Callable[[FaultContext, NodeAdmin], None]

KINDS: dict[str, tuple[Kind, float]] = {
    "drain": (drain, 1.0),
    "lose": (lose, 0.5),
    "maintain": (maintain, 0.5),
    "balance": (balance, 0.5),
    "enlarge": (enlarge, 0.3),
}
"""Each kind with its usual weight."""
