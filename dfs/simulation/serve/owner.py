"""The owner of some machines that run `dfs serve`: what the owner types, and sees."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping
from contextlib import asynccontextmanager, suppress
from string import ascii_lowercase

from attrs import frozen
from twisted.internet.defer import Deferred

from dfs.client.admin.invitations import make_invitation
from dfs.client.admin.rebuild import Rebuild, Settings
from dfs.client.api import Client, ClientOptions, connect
from dfs.client.errors import DFSError
from dfs.client.health import Health
from dfs.client.health.answer import Problem
from dfs.client.logins import Login
from dfs.protocol.messages import NodeChange, ProblemKind
from dfs.protocol.values import NodeState
from dfs.runtime.local_cluster import CHUNKS, DISK_FILE, METADATA, disk_of
from dfs.serve.record import DiskRecord, decode
from dfs.simulation.cluster.disk_view import peek, write_file
from dfs.simulation.serve.drives import ROOT, Drive
from dfs.simulation.serve.ledger import RENAMED, Ledger, StoredFile
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.world.disk import SimulatedDisk
from dfs.simulation.world.host import World

PATIENCE = 5.0
SETTLED = 2.0
"""Seconds after which each member has recorded that a change is committed."""

OUTCOMES = (
    "the cluster goes on from", "the cluster keeps", "the cluster serves", "the metadata is restored", "no backup of",
    "the tables on",
)  # fmt: skip
"""How the last sentence of a recovery begins."""


@frozen
class Image:
    """A snapshot of drives, and of the machines' memories."""

    drives: Mapping[Drive, SimulatedDisk]
    memories: Mapping[ServedMachine, Mapping[str, str]]


def record_of(drive: Drive) -> DiskRecord | None:
    for name in (DISK_FILE, f"{DISK_FILE}.copy"):
        with suppress(ValueError):
            return decode(peek(drive.files, f"{ROOT}/{name}") or b"")
    return None


def _is_outcome(sentence: str) -> bool:
    return sentence.startswith(OUTCOMES)


class Owner:
    def __init__(self, world: World) -> None:
        self.world, self.ledger = world, Ledger()
        self.machines: list[ServedMachine] = []
        self.images: list[Image] = []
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

    async def problems(self, kind: ProblemKind) -> list[Problem]:
        health = await self.health()
        return [problem for problem in health.problems if problem.kind is kind] if health else []

    async def reunite(self) -> bool:
        """Follow the advice for a split brain, if any machine shows one.  Returns whether a machine was started."""
        for machine in self.machines if len(self.machines) > 1 else ():
            health = await self.health(machine) if machine.state else None
            for problem in health.problems if health else ():
                if problem.kind is ProblemKind.SPLIT_BRAIN:
                    (stray,) = (each for each in self.machines if each.host.ip == problem.subject)
                    if (hints := tuple(re.findall(r"--meta (\S+)`", problem.advice[0].text))) != stray.hints:
                        stray.hints = hints
                        stray.start()
                        return True
        return False

    # ---- files

    async def store(self, at: ServedMachine, content: bytes) -> bool:
        """Returns whether it was acknowledged."""
        name = f"files/{len(self.ledger.files):02}"
        self.ledger.files[name] = file = StoredFile(content)
        write_file(self._host.disk, path := f"/{name}", content)
        members = self._members()
        with suppress(DFSError):
            async with self.client(at) as client:
                file.file_id = (await client.upload(path, name)).file_id
            await self._settle(name)
            if self.images and not members <= self._members():  # one that has left may hold the name, but no commit
                self.ledger.unsettled.add(name)
        return bool(file.file_id)

    def _members(self) -> set[str]:
        return {name for machine in self.machines if machine.state for name in machine.state.notes.members}

    async def rename(self, at: ServedMachine, name: str) -> None:
        """A change that no chunk knows of."""
        with suppress(DFSError):
            async with self.client(at) as client:
                await client.stat(name)  # a refused command would leave its words in the log
                await client.rename(name, name + RENAMED)
            self.ledger.files[name].is_renamed = True
            await self._settle(name + RENAMED)

    async def delete(self, at: ServedMachine, name: str) -> None:
        with suppress(DFSError):
            async with self.client(at) as client:
                file = self.ledger.files[name]
                await client.stat(name)
                file.may_be_deleted = True
                await client.delete(name)
                file.is_deleted = True

    async def _settle(self, change: str) -> None:
        """Only where drives are put back, because elsewhere a fault right after a change must lose nothing."""
        if self.images:
            states = [machine.state for machine in self.machines]
            await self.sleep(SETTLED)
            if states != [machine.state for machine in self.machines]:
                self.ledger.unsettled.add(change)

    def held(self, drives: Iterable[Drive]) -> set[str]:
        """The changes that the metadata on these drives holds."""
        words = [word.encode() for word in self.ledger.changes()]
        return {word.decode() for drive in drives for word in drive.holds(METADATA, words)}

    def mounted(self) -> list[Drive]:
        return [drive for machine, path, drive in self.drives() if machine.is_mounted(path)]

    def data_drives(self) -> list[Drive]:
        """Those that machines serve now."""
        served = ((machine, path) for machine in self.machines if machine.state for path in machine.data_paths)
        return [machine.drives[path] for machine, path in served if machine.is_mounted(path)]

    def on_disk(self, drives: Iterable[Drive]) -> set[bytes]:
        """The contents of which these drives have a whole copy."""
        contents = [file.content for file in self.ledger.files.values()]
        return {content for drive in drives for content in drive.holds(CHUNKS, contents)}

    async def names(self) -> list[str]:
        """Raises DFSError."""
        async with self.client() as client:
            return [info.name async for info in client.list("")]

    async def erased(self) -> list[str]:
        """The files that were deleted, and that the trash lacks.  Raises DFSError."""
        async with self.client() as client:
            kept = {each.info.name async for each in client.trash()}
        return [name for name, file in self.ledger.files.items() if file.is_deleted and name not in kept]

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

    async def recover(self, machine: ServedMachine, base: str = "") -> None:
        """`dfs serve --recover`, with --from if there is a base.  If that is refused, the plain command follows."""
        ledger, told, refusals = self.ledger, len(machine.told), len(machine.refusals)
        own = [drive for path, drive in machine.drives.items() if machine.is_mounted(path)]
        was_whole, ledger.is_whole, held = ledger.is_whole, False, self.held(self.mounted() if base else own)
        machine.start(recover=True, base=base)
        await self.until(lambda: any(map(_is_outcome, machine.told[told:])) or machine.state is None, 120.0)
        if len(machine.refusals) == refusals:
            with suppress(DFSError):
                async with self.client(machine) as client:
                    held &= {*ledger.missing([info.name async for info in client.list("")])}
            ledger.given_up |= held
        else:
            ledger.is_whole = was_whole and "the recovery failed" not in machine.refusals[-1]
            machine.start()

    async def choose(self, other_side: bool) -> bool:
        """Type one of the commands that the problem of a fork shows.  Returns whether there was such a problem."""
        forks = await self.problems(ProblemKind.FORKED)
        steps = [step for fork in forks for step in fork.advice if step.commands and "--recover" in step.commands[0]]
        if not steps:
            return False
        step = steps[-1 if other_side else 0]
        base = step.commands[0][step.commands[0].index("--from") + 1]
        named = [each for each in self.machines if f" on {each.name}" in step.text or each.host.ip in step.text]
        machine = (named or self.machines)[0]
        await self.recover(machine, base.replace(ROOT, machine.metadata))  # a member tells its path as it sees it
        return True

    async def rebuild(self) -> None:
        """`dfs rebuild`.  Raises DFSError."""
        state = next(machine.state for machine in self.machines if machine.state)
        async with self.client() as client:
            nodes = await client.operator.nodes()
        addresses = tuple(node.address for node in nodes if node.state not in (NodeState.DEAD, NodeState.SUSPECT))
        settings = Settings(state.key, state.addresses, addresses, False, True, PATIENCE)
        await Rebuild(self._host.runtime, settings, lambda finding: None).run()

    # ---- the past

    def take_image(self) -> Image:
        drives = {drive: drive.image() for _, _, drive in self.drives() if record_of(drive)}
        self.images.append(Image(drives, {machine: dict(machine.system.memory) for machine in self.machines}))
        return self.images[-1]

    def put_back(self, image: Image, machine: ServedMachine, paths: Iterable[str], with_memory: bool) -> None:
        """The machine is off afterwards."""
        machine.cut_power()
        self.world.note(f"put back {machine.name}: {paths}, {'with' if with_memory else 'without'} its memory")
        for path in paths:
            machine.drives[path].put_back(image.drives[machine.drives[path]])
            machine.mount(path)
        if with_memory:
            machine.system.memory = dict(image.memories[machine])
        self.ledger.is_whole = self.ledger.has_all_bytes = False

    async def lend(self, machine: ServedMachine, path: str, clock_error: float = 0.0, content: bytes = b"") -> None:
        """Another machine reads this drive with `--recover`, and stores the content if there is any."""
        machine.system.mounts.pop(path, None)
        laptop = ServedMachine(self.world, f"laptop{next(self._names)}")
        laptop.drives[path], laptop.host.wall_offset = machine.drives[path], clock_error
        laptop.mount(path)
        laptop.start(recover=True)
        await self.until(lambda: laptop.is_announced or laptop.state is None, 120.0)
        if content and laptop.state is not None:
            await self.store(laptop, content)
        laptop.cut_power()
        self.ledger.is_whole = False
        machine.defects += laptop.defects

    # ---- disks that leave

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
