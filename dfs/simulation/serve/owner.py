"""The owner of some machines that run `dfs serve`: what the owner types, and sees."""

from __future__ import annotations

import math
import re
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, suppress
from datetime import datetime
from string import ascii_lowercase

from twisted.internet.defer import Deferred

from dfs.client.admin.invitations import make_invitation
from dfs.client.api import Client, ClientOptions, connect
from dfs.client.errors import DFSError
from dfs.client.health import Health
from dfs.client.logins import Login
from dfs.protocol.messages import NodeChange
from dfs.protocol.values import NodeState
from dfs.raft.survivor import epoch_of
from dfs.runtime.local_cluster import DISK_FILE, disk_of
from dfs.serve.record import DiskRecord, decode
from dfs.simulation.cluster.disk_view import peek, write_file
from dfs.simulation.serve.drives import ROOT, Drive
from dfs.simulation.serve.ledger import Acknowledged, Ledger, StoredFile
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.world.host import World

PATIENCE = 5.0
SLACK = 10.0
"""Seconds before the survivor's last write from which on changes may be missing: the message says "about"."""

RECOVERED = re.compile(r"the cluster goes on from the metadata on (/mnt/\d+).* last wrote at ([-\d]+ [:\d]+)")


def record_of(drive: Drive) -> DiskRecord | None:
    for name in (DISK_FILE, f"{DISK_FILE}.copy"):
        with suppress(ValueError):
            return decode(peek(drive.files, f"{ROOT}/{name}") or b"")
    return None


class Owner:
    def __init__(self, world: World) -> None:
        self.world, self.ledger = world, Ledger()
        self.machines: list[ServedMachine] = []
        self.has_destroyed_a_disk = False
        self._host = world.host("owner")
        self._login: Login | None = None
        self._names = (f"nas{letter}" for letter in ascii_lowercase)  # also a machine that has left keeps its name

    def drives(self) -> Iterator[tuple[ServedMachine, str, Drive]]:
        return ((machine, path, drive) for machine in self.machines for path, drive in machine.drives.items())

    def records(self) -> Iterator[DiskRecord]:
        return filter(None, (record_of(drive) for _, _, drive in self.drives()))

    async def sleep(self, seconds: float) -> None:
        done: Deferred[None] = Deferred()
        self.world.clock.callLater(seconds, done.callback, None)
        await done
        for state in (machine.state for machine in self.machines if machine.state):
            if state.notes.continues is not None:
                self.ledger.origins[state.notes.epoch] = state.notes.continues, math.inf

    async def until(self, condition: Callable[[], object], timeout: float) -> bool:
        end = self.world.clock.now + timeout
        while not condition() and self.world.clock.now < end:
            await self.sleep(0.25)
        return bool(condition())

    @asynccontextmanager
    async def client(self, at: ServedMachine | None = None) -> AsyncIterator[Client]:
        """With the login that this machine has saved, or the first that runs.  Raises DFSError."""
        states = [each.state for each in ([at] if at else self.machines) if each.state and each.state.in_use()]
        self._login = login = states[0].login if states else self._login
        assert login is not None
        options = ClientOptions(patience=PATIENCE, idle_timeout=5.0, state_folder="/state", login=login)
        host = self._host
        async with connect(login.meta, runtime=host.runtime, disk=host.disk, options=options) as client:
            yield client

    async def health(self, at: ServedMachine | None = None) -> Health | None:
        """None without a leader."""
        with suppress(DFSError):
            async with self.client(at) as client:
                health = await client.monitor.health()
                return health if health.is_serving else None
        return None

    async def epoch(self, client: Client) -> int:
        return epoch_of((await client.membership.members()).term)

    # ---- files

    async def store(self, at: ServedMachine, content: bytes) -> bool:
        """Returns whether it was acknowledged."""
        name = f"files/{len(self.ledger.files)}"
        self.ledger.files[name] = file = StoredFile(content)
        write_file(self._host.disk, path := f"/{name}", content)
        with suppress(DFSError):
            async with self.client(at) as client:
                epoch = await self.epoch(client)
                await client.upload(path, name)
                file.stored = await self._acknowledged(client, epoch)
                return True
        return False

    async def delete(self, at: ServedMachine, name: str) -> None:
        with suppress(DFSError):
            async with self.client(at) as client:
                epoch, file = await self.epoch(client), self.ledger.files[name]
                file.may_be_deleted = True
                await client.delete(name)
                file.deleted = await self._acknowledged(client, epoch)

    async def _acknowledged(self, client: Client, epoch: int) -> Acknowledged | None:
        """None if it is not known which history took the change."""
        time = self._host.wall_time()
        return Acknowledged(time, epoch) if self.ledger.is_whole or await self.epoch(client) == epoch else None

    async def read_all(self, client: Client) -> dict[str, bytes | Exception]:
        found: dict[str, bytes | Exception] = {}
        for name in [info.name async for info in client.list("")]:
            try:
                found[name] = await client.read(name)
            except DFSError as error:
                found[name] = error
        return found

    # ---- machines and disks

    async def add_machine(self, disks: int, has_ssd: bool = False) -> None:
        """Raises DFSError."""
        invitation = None
        if self.machines:
            async with self.client() as client:
                invitation = await make_invitation(client.users, self._host.runtime)
        machine = ServedMachine(self.world, next(self._names))
        for _ in range(disks):
            machine.plug()
        machine.metadata = machine.plug() if has_ssd else ""
        machine.start(is_new=True, invitation=invitation)
        await self.until(lambda: machine.is_announced or machine.state is None, 60.0)
        if any(map(record_of, machine.drives.values())):
            self.machines.append(machine)

    async def recover(self, machine: ServedMachine) -> None:
        """`dfs serve --recover`, and the plain command if that is refused."""
        records = {path: record_of(drive) for path, drive in machine.drives.items()}
        was_whole, self.ledger.is_whole = self.ledger.is_whole, False
        told, refusals = len(machine.told), len(machine.refusals)

        def answer() -> re.Match[str] | None:
            return next(filter(None, map(RECOVERED.match, machine.told[told:])), None)

        machine.start(recover=True)
        await self.until(lambda: answer() or machine.state is None, 60.0)
        if (said := answer()) and machine.state and (record := records[said[1]]):
            written = datetime.fromisoformat(said[2]).timestamp() - SLACK
            until = math.inf if "It has every change" in said.string else written
            self.ledger.origins[machine.state.notes.epoch] = record.member_epoch, until
        elif len(machine.refusals) > refusals:
            self.ledger.is_whole = was_whole
            machine.start()

    async def retire(self, name: str, timeout: float) -> bool:
        """The requests of `dfs retire`.  Returns whether the disk is gone; else it is kept.  Raises DFSError."""
        end = self.world.clock.now + timeout
        async with self.client() as client:
            while leaving := [node for node in await client.operator.nodes() if node.name == name]:
                seats = {disk_of(member.name) for member in (await client.membership.members()).members}
                for node in leaving:
                    is_drained = node.state is NodeState.DRAINED and name not in seats
                    if node.state is NodeState.ALIVE:
                        await client.operator.change(f"{name}/{node.node}", NodeChange.DRAIN)
                    elif not node.removing and (node.state is NodeState.DEAD or is_drained):
                        await client.operator.change(f"{name}/{node.node}", NodeChange.REMOVE)
                if self.world.clock.now > end:
                    return False
                await self.sleep(1.0)
        return True
