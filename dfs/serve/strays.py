"""Finds a machine that seems dead, but serves a state of the cluster by itself (doc/adr/lineage.md).

It was put back to before it knew of the others, so it does not look for them.  It is only looked at, and is not told
where our members are: this machine may be a laptop with an old disk, which must not draw the real cluster after it.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

from dfs.client.admin.status import ask
from dfs.client.concurrency import gather
from dfs.client.errors import DFSError
from dfs.protocol.limits import MAX_META_MEMBERS
from dfs.protocol.messages import GetStatus, NodeInfo, Status
from dfs.protocol.values import NodeState
from dfs.runtime.address import Address, parse_address
from dfs.runtime.interfaces import Runtime
from dfs.serve.machine import Machine
from dfs.serve.members import VOTERS
from dfs.serve.network import MEMBER_PORTS

INTERVAL = 30.0


class Strays:
    def __init__(self, machine: Machine, runtime: Runtime) -> None:
        self._machine, self._runtime = machine, runtime
        self._found, self._look_at = "", 0.0

    async def find(self, nodes: Mapping[str, NodeInfo]) -> str:
        """The host of such a machine, as in an address, or ""."""
        reactor = self._runtime.reactor
        disks = [(parse_address(node.address).host, node.state is NodeState.DEAD) for node in nodes.values()]
        living = {self._machine.host, *(host for host, is_dead in disks if not is_dead)}
        hosts = sorted({host for host, _ in disks} - living)[:MAX_META_MEMBERS]
        if hosts and reactor.seconds() >= self._look_at:
            self._look_at = reactor.seconds() + INTERVAL
            addresses = [Address(host, port) for host in hosts for port in MEMBER_PORTS[: VOTERS + 1]]
            self._found = max(await gather(reactor, map(self._ask, addresses)))
        self._found = self._found if self._found in hosts else ""
        return f"[{self._found}]" if ":" in self._found else self._found

    async def _ask(self, address: Address) -> str:
        """A leader that lists one of our disks is no stray: we are its copy, or it will find us by itself."""
        with suppress(DFSError):  # it is dead indeed
            view = await ask(self._runtime, str(address), GetStatus(), Status, self._machine.login)
            knows_us = any(each.name in self._machine.notes.disks for each in view.chunk_servers)
            if view.node == view.leader and not knows_us:
                return address.host
        return ""
