"""An operator who changes the metadata cluster during other faults: transfers leadership, adds and removes members, and
replaces one whose disk is lost for good.

One change at a time, as one operator makes them.  A server that was taken out runs on for a while before it is
switched off, for it may not disturb the others (R57).  What a change came to is not always known: after the heal the
operator looks who belongs, ends the others and lets learners vote (:meth:`MetadataAdmin.finish`).
"""

from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred

from dfs.chunkserver.reports.members import MEMBERS_INTERVAL
from dfs.client.admin.keys import Rotation
from dfs.client.admin.members import Membership, NoSuchMember
from dfs.client.errors import DFSError
from dfs.simulation.cluster.cluster import ClusterClient
from dfs.simulation.cluster.nodes import SimulatedNode
from dfs.simulation.faults.context import FaultContext

MAX_MEMBERS = 6
VOTERS_TIMEOUT = 30.0
"""Seconds from the heal until everybody who belongs must vote."""

type Change = Callable[[], Coroutine[Any, Any, None]]


class MetadataAdmin:
    """A simulated operator who changes the members, the leader and the key of the metadata cluster."""

    def __init__(self, context: FaultContext) -> None:
        self._context = context
        self._client: ClusterClient | None = None
        self._busy = False
        self._made = 0
        self._known_at: dict[str, float] = {}  # by then the chunk servers have asked for the new member

    def begin(self, kind: str, what: str, change: Change) -> None:
        """Carry out a change, unless another one is going on."""
        if not self._busy:
            self._busy = True
            self._context.note(kind, what)
            Deferred.fromCoroutine(change()).addErrback(self._refused).addBoth(self._ended)  # type: ignore[unused-awaitable]

    def _refused(self, failure: Any) -> None:
        failure.trap(DFSError)
        self._context.world.note(f"the operator is told: {failure.value}")

    def _ended(self, result: Any) -> Any:
        self._busy = False
        return result

    def client(self) -> ClusterClient:
        """Return the operator's client, which is made at its first use."""
        if self._client is None:
            self._client = self._context.cluster.client()
        return self._client

    def may_remove(self, node: SimulatedNode) -> bool:
        """Whether this member can be removed: another one must stay whose address the chunk servers know."""
        others = self._context.cluster.meta.keys() - {node.name}
        return any(self._known_at.get(name, 0.0) <= self._context.world.clock.now for name in others)

    async def _membership(self) -> Membership:
        return (await self.client().enter()).membership

    # Changes.

    async def transfer(self) -> None:
        """Let the member that has caught up furthest lead."""
        await (await self._membership()).transfer()

    async def rotate(self) -> None:
        """Change the cluster's key.  The older ones stay, since clients and new servers have the first."""
        await self.client().change_keys(Rotation.rotate)

    async def grow(self) -> None:
        """Add a server with an empty disk."""
        cluster = self._context.cluster
        self._made += 1
        node = cluster.joiner(f"meta-{cluster.settings.meta_nodes + self._made}")
        node.start()
        self._known_at[node.name] = self._context.world.clock.now + 2 * MEMBERS_INTERVAL
        membership = await self._membership()
        await membership.let_in(node.name, cluster.joined[node.name])
        await membership.caught_up(node.name)
        await membership.promote(node.name)

    async def shrink(self, node: SimulatedNode) -> None:
        """Remove a metadata server from the cluster, and retire it."""
        membership = await self._membership()
        await membership.remove(node.name)
        await self._context.cluster.sleep(2.0)
        self._retire(node)

    async def replace(self, node: SimulatedNode) -> None:
        """Lose a disk, remove its server, and add a new server under another name."""
        node.crash()
        self._context.broken[node.name] = None
        membership = await self._membership()
        await membership.remove(node.name)
        self._retire(node)
        await self.grow()

    def _retire(self, node: SimulatedNode) -> None:
        node.kill()
        self._context.broken.pop(node.name, None)
        if node.name in self._context.cluster.meta:
            self._context.cluster.removed(node.name)

    # The end.

    async def finish(self) -> None:
        """Make every member vote, and stop the servers that are no longer members."""
        cluster = self._context.cluster
        if not self._made and self._client is None:
            return
        await cluster.until(
            lambda: not self._busy, VOTERS_TIMEOUT + cluster.settings.patience, "the operator's last change"
        )
        end = self._context.world.clock.now + VOTERS_TIMEOUT
        while True:
            membership = await self._membership()
            found = (await membership.members()).members
            for node in list(cluster.meta.values()):
                if node.name not in {member.name for member in found}:
                    self._retire(node)
            learners = [member.name for member in found if not member.voter]
            if not learners or self._context.world.clock.now > end:
                assert not learners, f"{learners} do not vote {VOTERS_TIMEOUT:g} s after the heal"
                return
            try:
                await membership.caught_up(learners[0])
                await membership.promote(learners[0])
            except (DFSError, NoSuchMember) as error:
                self._context.world.note(f"the operator is told: {type(error).__name__}")
                await cluster.sleep(0.5)


def transfer(context: FaultContext, operator: MetadataAdmin) -> None:
    """Transfer the leadership to another member, as an operator would (R58)."""
    if len(context.cluster.meta) > 1:
        operator.begin("leadership transfer", "", operator.transfer)


def grow(context: FaultContext, operator: MetadataAdmin) -> None:
    """Add a metadata server."""
    if len(context.cluster.meta) < MAX_MEMBERS:
        operator.begin("member added", "", operator.grow)


def shrink(context: FaultContext, operator: MetadataAdmin) -> None:
    """Remove a metadata server, sometimes the leader."""
    if len(context.cluster.meta) > 2:
        node = context.dice.pick(list(context.cluster.meta.values()))
        if operator.may_remove(node):
            operator.begin("member removed", node.name, partial(operator.shrink, node))


def replace(context: FaultContext, operator: MetadataAdmin) -> None:
    """Replace a metadata server whose disk is lost, while all others are healthy."""
    members = list(context.cluster.meta.values())
    if len(members) > 2 and all(node.up and node.name not in context.excused for node in members):
        node = context.dice.pick(members)
        if operator.may_remove(node):
            operator.begin("member replaced", node.name, partial(operator.replace, node))


def rotate(context: FaultContext, operator: MetadataAdmin) -> None:
    """Change the cluster's key."""
    operator.begin("key rotated", "", operator.rotate)


type Kind = Callable[[FaultContext, MetadataAdmin], None]

KINDS: dict[str, tuple[Kind, float]] = {
    "transfer": (transfer, 1.0),
    "grow": (grow, 0.5),
    "shrink": (shrink, 0.5),
    "replace": (replace, 0.3),
    "rotate": (rotate, 0.3),
}
"""Each kind with its usual weight."""
