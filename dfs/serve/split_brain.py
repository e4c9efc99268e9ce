"""Finds a split brain: a machine that seems dead, but serves a state of the cluster by itself (doc/adr/lineage.md).

It was put back to before it knew of the others, so it does not look for them.  It is only looked at, and is not told
where our members are: this machine may be a laptop with an old disk, which must not disturb the real cluster.
"""

from __future__ import annotations

from collections.abc import Mapping

from dfs.client.admin.status import ask
from dfs.client.concurrency import gather
from dfs.client.errors import DFSError
from dfs.protocol.limits import MAX_META_MEMBERS
from dfs.protocol.messages import GetStatus, NodeInfo, Status
from dfs.protocol.values import NodeState
from dfs.runtime.address import Address
from dfs.runtime.interfaces import Runtime
from dfs.serve.machine import Machine
from dfs.serve.network import LIKELY_MEMBER_PORTS
from dfs.serve.plan import host_of

INTERVAL = 30.0


class SplitBrainSearch:
    def __init__(self, machine: Machine, runtime: Runtime) -> None:
        self._machine = machine
        self._runtime = runtime
        self._found = ""
        self._next_search = 0.0

    async def find(self, nodes: Mapping[str, NodeInfo]) -> str:
        """The host of such a machine, as in an address, or ""."""
        reactor = self._runtime.reactor
        living = {host_of(node.address) for node in nodes.values() if node.state is not NodeState.DEAD}
        dead = {host_of(node.address) for node in nodes.values()} - living - {self._machine.host}
        hosts = sorted(dead)[:MAX_META_MEMBERS]

        if hosts and reactor.seconds() >= self._next_search:
            self._next_search = reactor.seconds() + INTERVAL
            addresses = [Address(host, port) for host in hosts for port in LIKELY_MEMBER_PORTS]
            self._found = max(await gather(reactor, map(self._host_if_alone, addresses)))
        if self._found not in hosts:
            self._found = ""
        return f"[{self._found}]" if ":" in self._found else self._found

    async def _host_if_alone(self, address: Address) -> str:
        """A leader that lists one of our disks is not alone: we are its copy, or it will find us by itself."""
        try:
            view = await ask(self._runtime, str(address), GetStatus(), Status, self._machine.login)
        except DFSError:  # it is dead indeed
            return ""
        knows_us = any(each.name in self._machine.config.disks for each in view.chunk_servers)
        return address.host if view.node == view.leader and not knows_us else ""
