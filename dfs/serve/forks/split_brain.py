"""Detects a split brain: a machine whose disks all count as dead here, but which serves a state of the cluster by
itself.

Such a machine has no address of ours: it was put back to before it knew of us, or both have recovered alone and were
started again since.  It is only asked, and is not told where our members are, because this machine may be a laptop
with an old disk, which must not disturb the real cluster.  What it lists decides (doc/adr/lineage.md):

- one of our disks on this host: it is a former partner, so the two branches meet as usual;
- one of our disks, alive on another host: we are its copy, and leave it alone;
- otherwise that is a *split brain*, which only the owner can end.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence

from dfs.client.admin.status import ask
from dfs.client.errors import DFSError
from dfs.protocol.limits import MAX_META_MEMBERS
from dfs.protocol.messages import GetStatus, NodeInfo, Status
from dfs.protocol.values import NodeState
from dfs.runtime.address import Address
from dfs.runtime.concurrency import gather
from dfs.runtime.interfaces import Runtime
from dfs.serve.machine import Machine
from dfs.serve.network import LIKELY_MEMBER_PORTS
from dfs.serve.plan import host_of

SEARCH_INTERVAL = 30.0


class SplitBrainSearch:
    """Asks the machines whose disks are all dead whether they have a leader of their own.

    :param add_addresses: takes the addresses of members on a former partner.
    """

    def __init__(self, machine: Machine, runtime: Runtime, add_addresses: Callable[[Iterable[str]], None]) -> None:
        self._machine = machine
        self._runtime = runtime
        self._add_addresses = add_addresses
        self._found = ""
        self._next_search = 0.0

    async def find(self, nodes: Mapping[str, NodeInfo]) -> str:
        """Search if that is due.  Returns the host that serves by itself, with brackets for IPv6, or ""."""
        reactor = self._runtime.reactor
        living = {host_of(node.address) for node in nodes.values() if node.state is not NodeState.DEAD}
        dead = {host_of(node.address) for node in nodes.values()} - living - {self._machine.host}
        hosts = sorted(dead)[:MAX_META_MEMBERS]

        if hosts and reactor.seconds() >= self._next_search:
            self._next_search = reactor.seconds() + SEARCH_INTERVAL
            await self._search([str(Address(host, port)) for host in hosts for port in LIKELY_MEMBER_PORTS])
        if self._found not in hosts:
            self._found = ""
        return f"[{self._found}]" if ":" in self._found else self._found

    async def _search(self, addresses: Sequence[str]) -> None:
        machine = self._machine
        self._found = ""
        views = await gather(self._runtime.reactor, map(self._ask, addresses))
        for address, view in zip(addresses, views, strict=True):
            if view is None:
                continue
            ours = [each for each in view.chunk_servers if each.name in machine.config.disks]
            if any(host_of(each.address) == machine.host for each in ours):
                self._add_addresses([address])
            elif view.node == view.leader and all(each.state is NodeState.DEAD for each in ours):
                self._found = host_of(address)

    async def _ask(self, address: str) -> Status | None:
        try:
            return await ask(self._runtime, address, GetStatus(), Status, self._machine.login)
        except DFSError:  # it is dead indeed
            return None
