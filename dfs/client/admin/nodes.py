"""``fs.operator``: the states of chunk servers, decommissioning, rebalancing, and the cluster's events."""

from collections.abc import AsyncIterator

from dfs.client.context import Context
from dfs.protocol.messages import (
    ChangeNode,
    Done,
    Event,
    EventPage,
    GetRedundancy,
    ListEvents,
    ListNodes,
    NodeAnswer,
    NodeChange,
    NodeInfo,
    NodePage,
    Rebalance,
    RebalanceAction,
    Rebalanced,
    Redundancy,
    RequireEncryption,
)

PAGE_SIZE = 1000


class Operator:
    """Manage chunk servers and rebalancing, and read the events of the cluster.  Every call may raise DFSError."""

    def __init__(self, context: Context) -> None:
        self._context = context

    async def nodes(self) -> list[NodeInfo]:
        """Every chunk server that is known, by number."""
        found: list[NodeInfo] = []
        after: int | None = 0
        while after is not None:
            page = await self._context.ask(ListNodes(after, PAGE_SIZE), NodePage)
            found += page.nodes
            after = page.after
        return found

    async def cluster_time_ms(self) -> int:
        """The cluster's own clock in milliseconds."""
        return await self._context.cluster_time_ms()

    async def change(self, name: str, change: NodeChange, seconds: float = 0.0, dry_run: bool = False) -> NodeAnswer:
        """Change the state of a chunk server, for example drain it.  ``seconds`` is the length of a maintenance."""
        return await self._context.ask(ChangeNode(name, change, int(seconds * 1000), dry_run), NodeAnswer)

    async def rebalance(self, action: RebalanceAction, threshold: int = 0, dry_run: bool = False) -> Rebalanced:
        """Start, pause or stop rebalancing.  ``threshold`` is in per mille of a disk, and applies to START."""
        return await self._context.ask(Rebalance(action, threshold, dry_run), Rebalanced)

    async def require_encryption(self, on: bool = True, dry_run: bool = False) -> None:
        """Admit only chunk servers with encrypted disks, and let gateways answer SSE-S3; with False end that.  Raises
        BadRequest while a chunk server is not known to be encrypted."""
        await self._context.ask(RequireEncryption(on, dry_run), Done)

    async def redundancy(self) -> Redundancy:
        """How many chunks lack copies, and how fast they are being repaired."""
        return await self._context.ask(GetRedundancy(), Redundancy)

    async def events(self, after: int = 0, limit: int = PAGE_SIZE) -> AsyncIterator[Event]:
        """List at most ``limit`` events with a sequence number above ``after``, oldest first.  With ``after`` 0 these
        are the newest events; the very first event of a cluster may then be left out."""
        while limit > 0:
            page = await self._context.ask(ListEvents(after, min(limit, PAGE_SIZE)), EventPage)
            if after == 0 and len(page.events) == PAGE_SIZE < limit:  # so many begin further back
                after = max(page.events[-1].sequence - limit, page.oldest - 1, 1)
                continue
            for event in page.events:
                yield event
            if not page.events or after == 0:
                return
            limit -= len(page.events)
            after = page.events[-1].sequence
