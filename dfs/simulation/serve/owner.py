"""The simulated owner of machines that run `dfs serve`, who types commands, reads status, and moves drives."""

import re
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, asynccontextmanager, nullcontext, suppress
from functools import partial
from posixpath import dirname
from string import ascii_lowercase

from attrs import frozen
from twisted.internet.defer import Deferred, gatherResults

from dfs.client.admin.invitations import make_invitation
from dfs.client.api import Client, ClientOptions, connect
from dfs.client.errors import DFSError
from dfs.client.logins import Login
from dfs.client.rebuild.rebuild import Rebuild, Settings
from dfs.health import Health
from dfs.health.answer import Problem
from dfs.health.assessment import unreachable
from dfs.health.outages import NOT_SERVED
from dfs.metaserver.tables import schema
from dfs.protocol.messages import NodeChange, ProblemKind
from dfs.protocol.values import MIN_CHUNK_SIZE, NodeState
from dfs.raft.survivor import epoch_of
from dfs.runtime.disk_names import disk_of
from dfs.runtime.errors import CommandFailed
from dfs.serve.outage_report import ANSWERS_AGAIN
from dfs.serve.record import DiskRecord
from dfs.serve.recovery.restore import NOT_FINISHED
from dfs.simulation.cluster.disk_view import write_file
from dfs.simulation.serve.changes import RENAMED, Change, Kind, ServedState, StoredFile
from dfs.simulation.serve.drives import CAPACITY, ROOT, Drive
from dfs.simulation.serve.holdings import noted_changes, record_of
from dfs.simulation.serve.launcher import DEAD_AFTER, Lifetimes
from dfs.simulation.serve.ledger import Ledger
from dfs.simulation.serve.machines import ServedMachine
from dfs.simulation.serve.majority import has_majority
from dfs.simulation.serve.served import STRAY_TIMEOUT, ServedCheck
from dfs.simulation.serve.switch import Switch
from dfs.simulation.thresholds.draw import REAL
from dfs.simulation.world.disk import SimulatedDisk
from dfs.simulation.world.host import SimulatedHost, World

__all__ = ["SETTLED", "Image", "Owner", "Shelved", "record_of"]

CLIENT_TIMEOUT = 5.0
INSPECT_TIMEOUT = 1.5
SETTLED = 2.0
"""Seconds after which each member has recorded that a change is committed."""

OUTCOMES = (
    "the cluster goes on from", "the cluster keeps", "the cluster serves", "the metadata is restored", "no backup of",
)  # fmt: skip
"""How the last message of a recovery begins."""

RECOVER_COMMAND = re.compile(r"Run `dfs serve --recover(?: --from (\S+))?")
FOLLOWS = "this machine follows it"
ADVICE_TO_ERASE = re.compile(r"(/mnt/\d+)\b.*\berase (it|that folder)")


@frozen
class Image:
    """A snapshot of drives, and of what their machines remember outside them.

    :ivar acknowledged: how many changes were, when it was taken.
    """

    drives: Mapping[Drive, SimulatedDisk]
    memories: Mapping[ServedMachine, Mapping[str, str]]
    acknowledged: int


@frozen
class Shelved:
    """A drive that was taken out of a machine, and can come back."""

    machine: ServedMachine
    drive: Drive


def _is_outcome(message: str) -> bool:
    return message.startswith(OUTCOMES) or "is made anew from its backup" in message


def _last_operation(client: Client) -> bytes:
    """Return the session and sequence number of the client's latest change, as the bytes that its log entry
    contains."""
    with client._context.session.operation() as following:
        return following.session + (following.sequence - 1).to_bytes(8, "big")


class Owner:
    """The simulated owner of a cluster.  It types commands, and enters each acknowledged change into the ledger.

    :ivar machines: those of the cluster.
    :ivar stand_ins: other machines that serve a drive or a clone of one, for a while.
    :ivar shelf: the drives that were replaced or retired.
    :ivar retiring: the names of the disks for which `dfs retire` was typed.
    :ivar may_need_recovery: an event has taken members away, so the rest may never find a leader.
    :ivar settles: once there is an image, a change is followed by a pause in which all members apply it.
    :ivar sites: those of the machines that are added from now on.
    :ivar has_vpn: these machines reach each other only at the addresses that they advertise.
    """

    def __init__(self, world: World) -> None:
        self.world = world
        self.ledger = Ledger(world, self._plugged_drives, self._is_in_open_fork)
        self.served = ServedCheck(self.ledger)
        self.switch = Switch(world)
        self.lifetimes = Lifetimes()
        self.thresholds = REAL
        self.machines: list[ServedMachine] = []
        self.stand_ins: list[ServedMachine] = []
        self.shelf: list[Shelved] = []
        self.images: list[Image] = []
        self.users: list[str] = []
        self.retiring: set[str] = set()
        self.may_need_recovery = False
        self.has_started_a_clone = False
        self.has_had_a_loose_cable = False
        self.settles = True
        self.sites: Iterator[str] = iter(())
        self.has_vpn = False
        self._joining: list[ServedMachine] = []
        self._host = world.host("owner")
        self._login: Login | None = None
        self._names = (f"nas{letter}" for letter in ascii_lowercase)  # also a machine that has left keeps its name

    @property
    def all_machines(self) -> list[ServedMachine]:
        return [*self.machines, *self.stand_ins]

    @property
    def has_witness(self) -> bool:
        return any(machine.is_witness for machine in self.machines)

    def drives(self) -> Iterator[tuple[ServedMachine, str, Drive]]:
        return ((machine, path, drive) for machine in self.machines for path, drive in machine.drives.items())

    def records(self) -> Iterator[DiskRecord]:
        return filter(None, (record_of(drive) for _, _, drive in self.drives()))

    def data_drives(self) -> list[Drive]:
        """Return the mounted data drives of the machines that run."""
        served = ((machine, path) for machine in self.machines if machine.state for path in machine.data_paths)
        return [machine.drives[path] for machine, path in served if machine.is_mounted(path)]

    def _plugged_drives(self) -> list[Drive]:
        return [drive for machine in (*self.all_machines, *self._joining) for drive in machine.drives.values()]

    def _is_in_open_fork(self, change: Change) -> bool:
        """Whether a leader has applied the change, and has an open fork."""
        for member in (member for machine in self.all_machines for member in machine.launcher.members()):
            tables = member._machine
            if member._leadership is not None and tables is not None and tables.open_forks:
                if tables.store.get(schema.ANSWERS.prefix() + change.operation) is not None:
                    return True
        return False

    async def sleep(self, seconds: float) -> None:
        done: Deferred[None] = Deferred()
        self.world.clock.callLater(seconds, done.callback, None)
        await done

    async def until(self, condition: Callable[[], object], timeout: float) -> bool:
        end = self.world.clock.now + timeout
        while not condition() and self.world.clock.now < end:
            await self.sleep(0.25)
        return bool(condition())

    # ---- looking

    def _shell(self, machine: ServedMachine | None) -> SimulatedHost:
        """Return the host on which the owner's command runs.  If that is typed on a machine, the host is cut off
        whenever the machine is.
        """
        if machine is None:
            return self._host
        name = f"{machine.name} shell"
        if name not in self.world.hosts:
            self.world.host(name)
            self.switch.apply()
        machine.launcher.admit(self.world.hosts[name])
        return self.world.hosts[name]

    @asynccontextmanager
    async def client(self, at: ServedMachine | None = None, timeout: float = CLIENT_TIMEOUT) -> AsyncIterator[Client]:
        """Connect a client with the login that the machine ``at`` has saved, or else the first machine that runs.
        Raises DFSError.
        """
        states = [each.state for each in ([at] if at else self.machines) if each.state and each.state.in_use()]
        self._login = login = states[0].login if states else self._login
        assert login is not None
        options = ClientOptions(patience=timeout, idle_timeout=5.0, state_folder="/state", login=login)
        host = self._shell(at)
        async with connect(login.meta, runtime=host.runtime, disk=host.disk, options=options) as client:
            yield client

    async def status(self, at: ServedMachine | None = None) -> Health | None:
        """Return what `dfs status` shows, even without a leader.  None if it has nothing to show."""
        try:
            async with self.client(at) as client:
                return await client.monitor.health()
        except DFSError as error:
            outage = at.system.outage if at else None
            return unreachable(None, error.message, outage) if outage else None

    async def health(self, at: ServedMachine | None = None) -> Health | None:
        """Return the cluster's Health as seen from this machine, or None without a leader."""
        health = await self.status(at)
        return health if health and health.is_serving else None

    async def problems(self, kind: ProblemKind, at: ServedMachine | None = None) -> list[Problem]:
        health = await self.health(at)
        return [problem for problem in health.problems if problem.kind is kind] if health else []

    async def served_state(self, client: Client) -> ServedState:
        """Read the names, the users' keys and the epoch that this client is served.  Raises DFSError."""
        names = tuple([info.name async for info in client.list("")])
        accounts = await client.users.list() if self.users else []
        has_key = {account.user.name: bool(account.keys) for account in accounts}
        leader = await client.monitor.lineage()
        return ServedState(names, has_key, epoch_of(leader.term), leader.node)

    async def inspect_machines(self) -> list[ServedMachine]:
        """Check the state that each machine serves.  Returns the machines that serve anything."""
        machines = [machine for machine in self.all_machines if machine.state and machine.state.in_use()]
        looks = [Deferred.fromCoroutine(self._inspect(machine)) for machine in machines]
        serves = await gatherResults(looks, consumeErrors=True)
        return [machine for machine, does in zip(machines, serves, strict=True) if does]

    async def _inspect(self, machine: ServedMachine) -> bool:
        """Check the state that one machine serves, and return whether it serves any.  If that state is of an epoch that
        the machine does not follow, it is read again after a pause, and only then checked.
        """
        for is_last in (False, True):
            changes = list(self.ledger.changes)
            try:
                async with self.client(machine, INSPECT_TIMEOUT) as client:
                    state = await self.served_state(client)
            except DFSError:
                return False

            is_followed = machine.state is not None and machine.state.config.epoch == state.epoch
            if is_followed or is_last:
                self.served.observe(machine, state, changes)
                break
            await self.sleep(STRAY_TIMEOUT)
        return True

    async def names(self) -> list[str]:
        """List all names in the cluster.  Raises DFSError."""
        async with self.client() as client:
            return [info.name async for info in client.list("")]

    async def erased(self) -> list[str]:
        """Return the names of the deleted files that are no longer in the trash.  Raises DFSError."""
        async with self.client() as client:
            kept = {each.info.name.removesuffix(RENAMED) async for each in client.trash()}
        return [name for name, file in self.ledger.files.items() if file.is_deleted and name not in kept]

    async def read_all(self, client: Client) -> dict[str, bytes | Exception]:
        found: dict[str, bytes | Exception] = {}
        for name in [info.name async for info in client.list("")]:
            try:
                found[name] = await client.read(name)
            except DFSError as error:
                found[name] = error
        return found

    def held(self, drives: Iterable[Drive]) -> set[str]:
        """The names of the uploads and renames whose entries these drives hold."""
        entries = self.ledger.holdings(drives).entries
        uploads = {each.subject for each in entries if each.kind is Kind.UPLOAD}
        return uploads | {each.subject + RENAMED for each in entries if each.kind is Kind.RENAME}

    # ---- changes

    def _new_file(self, content: bytes) -> StoredFile:
        name = f"files/{len(self.ledger.files):02}"
        self.ledger.files[name] = StoredFile(name, content)
        return self.ledger.files[name]

    async def store(self, at: ServedMachine, content: bytes, settles: bool = True) -> bool:
        """Upload a new file with this content.  Returns whether it was acknowledged.

        :param settles: False leaves out the pause after it, for a caller that takes its time.
        """
        file = self._new_file(content)
        path = f"/{file.name}"
        write_file(self._shell(at).disk, path, content)
        with suppress(DFSError):
            async with self.client(at) as client:
                file.file_id = (await client.upload(path, file.name)).file_id
                self._acknowledge(client, Kind.UPLOAD, file.name)
            if settles:
                await self._settle()
        return bool(file.file_id)

    async def store_slowly(self, at: ServedMachine, content: bytes, seconds: float) -> bool:
        """Upload a stream that stalls before its last chunk.  Returns whether it was acknowledged."""
        file = self._new_file(content)
        file.chunks = -(-len(content) // MIN_CHUNK_SIZE)

        async def stream() -> AsyncIterator[bytes]:
            yield content[:-1]
            await self.sleep(seconds)
            yield content[-1:]

        with suppress(DFSError):
            async with self.client(at) as client:
                file.file_id = (await client.upload(stream(), file.name, chunk_size=MIN_CHUNK_SIZE)).file_id
                self._acknowledge(client, Kind.UPLOAD, file.name)
        return bool(file.file_id)

    async def rename(self, at: ServedMachine, name: str) -> None:
        """Rename a file, which is a change that only the metadata records, and no chunk."""
        with suppress(DFSError):
            async with self.client(at) as client:
                await client.rename(name, name + RENAMED)
                self.ledger.files[name].is_renamed = True
                self._acknowledge(client, Kind.RENAME, name)
            await self._settle()

    async def delete(self, at: ServedMachine, name: str) -> None:
        file = self.ledger.files[name]
        present_name = name + RENAMED if file.is_renamed else name
        with suppress(DFSError):
            async with self.client(at) as client:
                await client.stat(present_name)
                was_forked = bool((await client.monitor.lineage()).open_forks)
                if file.kept_until is None:
                    file.kept_until = self.world.clock.now + at.launcher.lifetimes.trash
                    file.is_deleted_in_fork = was_forked
                await client.delete(present_name)
                file.is_deleted = True
                self._acknowledge(client, Kind.DELETE, name)

    async def add_user(self, at: ServedMachine) -> None:
        name = f"user{len(self.users)}"
        self.users.append(name)
        with suppress(DFSError):
            async with self.client(at) as client:
                await client.users.add(name)
                self._acknowledge(client, Kind.NEW_KEY, name)

    async def revoke(self, at: ServedMachine, name: str) -> None:
        with suppress(DFSError):
            async with self.client(at) as client:
                if (await client.users.get(name)).keys:
                    self.ledger.revocations.append(name)
                    await client.users.revoke(name)
                    self._acknowledge(client, Kind.REVOCATION, name)

    def _acknowledge(self, client: Client, kind: Kind, subject: str) -> None:
        self.ledger.acknowledge(Change(kind, subject, _last_operation(client), self.ledger.files.get(subject)))
        for machine in self.all_machines:
            self.served.note_leaders(machine)

    async def _settle(self) -> None:
        """Wait until all members have applied a change.  This is done only in runs that roll drives back, because
        elsewhere a fault right after a change must lose nothing.
        """
        if self.images and self.settles:
            await self.sleep(SETTLED)

    # ---- machines

    def _new_machine(self, name: str) -> ServedMachine:
        machine = ServedMachine(self.world, name)
        machine.launcher.lifetimes = self.lifetimes
        machine.launcher.thresholds = self.thresholds
        machine.launcher.on_new_host = self.switch.apply
        machine.on_message = partial(self._read_message, machine)
        return machine

    def _read_message(self, machine: ServedMachine, message: str) -> None:
        if message.endswith(FOLLOWS):
            self.served.note_switch(machine)
        advice = ADVICE_TO_ERASE.search(message)
        if advice is not None and advice[1] in machine.drives:
            self.ledger.check_advice_to_erase(machine.drives[advice[1]])

    async def add_machine(
        self, disks: int, has_ssd: bool = False, capacity: int = CAPACITY, sizes: Sequence[int] = ()
    ) -> None:
        """Start a new machine with empty disks.  The first founds the cluster, and later ones join by invitation.
        One without disks is a witness.  Raises DFSError.

        :param sizes: the capacities of the first disks, where they differ from ``capacity``.
        """
        invitation = None
        if self.machines:
            async with self.client() as client:
                invitation = await make_invitation(client.users, self._host.runtime)
        machine = self._new_machine(next(self._names))
        machine.site = next(self.sites, "")
        if self.has_vpn:
            machine.move_behind_vpn()
        machine.capacity = capacity
        machine.is_witness = not disks
        for size in (*sizes, *[capacity] * (disks - len(sizes))):
            machine.plug(capacity=size)
        machine.metadata = machine.plug() if has_ssd or machine.is_witness else ""

        self._joining.append(machine)
        machine.start(is_new=True, invitation=invitation)
        await self.until(lambda: machine.is_announced or machine.state is None, 60.0)
        self._joining.remove(machine)
        if any(map(record_of, machine.drives.values())):
            self.machines.append(machine)
        else:
            machine.cut_power()

    def reinstall(self, machine: ServedMachine) -> None:
        """Reinstall the machine's operating system, so that it remembers nothing outside its drives."""
        machine.system.memory.clear()
        self.served.forget(machine)

    # ---- commands that status or the log prints

    async def recover(self, machine: ServedMachine, base: str = "") -> None:
        """Type `dfs serve --recover`, with --from if there is a base.  If that is refused, the plain command
        follows."""
        self.world.note(f"the owner recovers on {machine.name} {base}")
        ledger = self.ledger
        refusals = len(machine.refusals)
        was_whole = ledger.is_whole
        ledger.is_whole = False
        self.served.review()
        machine.kill()
        if base:
            self.served.forget_all()
            ledger.end_forks()
        offered = self._changes_on_offer() if base else set()
        is_needless = was_whole and not base and has_majority(machine.sound_drives())

        machine.start(recover=True, base=base)
        await self.until(lambda: any(map(_is_outcome, machine.log)) or machine.state is None, 120.0)
        if len(machine.refusals) > refusals:
            refusal = machine.refusals[-1]
            ledger.is_whole = was_whole and not refusal.startswith(("the recovery failed", NOT_FINISHED))
            machine.start()
            if not refusal.startswith(NOT_FINISHED):
                return
            await self.sleep(SETTLED)  # the command has made its member, and this start finishes it

        if is_needless:
            assert not any(map(_is_outcome, machine.log)), f"{machine.name} recovers beside a majority of the members"
        elif base:
            if machine.state is not None:
                epochs = [each.state.config.epoch for each in self.all_machines if each.state is not None]
                self.served.note_choice(machine.state.config.epoch, epochs)
            await self._give_up(machine, offered, f"--from {base} on {machine.name}")
        elif machine.state is not None:
            self.served.note_recovery(machine, machine.state.config.epoch)

    def _changes_on_offer(self) -> set[Change]:
        """The changes that a choice of a branch may give up: those on the usable drives, and those on no drive at all.
        Positions may still show the latter.  A change on a drive that is away is not among them.
        """
        ledger = self.ledger
        usable = ledger.holdings(drive for each in self.all_machines for drive in each.usable_drives())
        shelved = ledger.holdings(each.drive for each in self.shelf)
        return usable.entries | (set(ledger.lost_changes()) - shelved.entries)

    async def _give_up(self, machine: ServedMachine, offered: set[Change], command: str) -> None:
        """Record in the ledger that this command gave up those of the ``offered`` changes that the chosen state
        lacks."""
        held_here = self.ledger.holdings(machine.usable_drives()).entries
        lacking = offered - held_here
        with suppress(DFSError):
            async with self.client(machine) as client:
                state = await self.served_state(client)
            lacking = {change for change in offered if not change.is_shown_by(state)}
        self.ledger.given_up |= dict.fromkeys(lacking, command)

    async def recover_if_advised(self, machine: ServedMachine) -> bool:
        """Type the `dfs serve --recover` that the log or status prints on a machine without a leader.  Returns whether
        there was one."""
        status = await self.status(machine) if machine.state and machine.state.in_use() else None
        is_serving = status is not None and status.is_serving
        if machine.state is None or is_serving:
            return False

        outages = [line for line in machine.log if NOT_SERVED in line or line == ANSWERS_AGAIN]
        command = RECOVER_COMMAND.search(outages[-1]) if outages else None
        if command:
            await self.recover(machine, command[1] or "")
            return True

        steps = [step for problem in status.problems for step in problem.advice] if status else []
        for step in steps:
            advises_recovery = any("--recover" in argv for argv in step.commands)
            if advises_recovery and self._named_in(step.text) is machine:
                await self.recover(machine)
                return True
        return False

    def _named_in(self, text: str) -> ServedMachine | None:
        """Return the machine that a step of advice names, or None."""
        for machine in self.all_machines:
            if re.search(rf" on ({machine.name}|{re.escape(machine.host.ip)})\b", text):
                return machine
        return None

    async def choose(self, other_branch: bool, at: ServedMachine | None = None) -> bool:
        """End a fork by typing one of the commands that status advises.  Returns whether there was such a command."""
        forks = await self.problems(ProblemKind.FORKED, at)
        steps = [step for fork in forks for step in fork.advice if step.commands and "--recover" in step.commands[0]]
        if not steps:
            return False
        step = steps[-1 if other_branch else 0]
        base = step.commands[0][step.commands[0].index("--from") + 1]
        machine = self._named_in(step.text) or at or self.machines[0]
        await self.recover(machine, base.replace(ROOT, machine.metadata))  # a member tells its path as it sees it
        return True

    async def reunite(self) -> bool:
        """Follow the advice for a split brain, if any machine shows one.  Returns whether a machine was started."""
        for machine in self.machines if len(self.machines) > 1 else ():
            for problem in await self.problems(ProblemKind.SPLIT_BRAIN, machine) if machine.state else ():
                hints = tuple(re.findall(r"--meta (\S+)`", problem.advice[0].text))
                for stray in self.machines:
                    if stray.host.ip == problem.subject and hints != stray.hints:
                        stray.hints = hints
                        stray.start()
                        return True
        return False

    async def rebuild(self) -> None:
        """Type `dfs rebuild`, which may bring deleted files back, as status warns.  Raises DFSError."""
        self.world.note("the owner rebuilds")
        self.served.forget_all()
        state = next(machine.state for machine in self.machines if machine.state)
        async with self.client() as client:
            nodes = await client.operator.nodes()
            before = await self.served_state(client)
        deletes = [each for each in self.ledger.changes if each.kind is Kind.DELETE and each.is_shown_by(before)]
        self.ledger.given_up |= dict.fromkeys(deletes, "dfs rebuild")
        addresses = tuple(node.address for node in nodes if node.state not in (NodeState.DEAD, NodeState.SUSPECT))
        settings = Settings(state.key, state.addresses, addresses, False, True, CLIENT_TIMEOUT)
        await Rebuild(self._host.runtime, settings, lambda finding: None).run()

    def has_unsettled_disk(self) -> bool:
        """Whether a disk came back from the dead so lately that the leader keeps its surplus pieces.  One of those may
        take the place to which another piece has to move.
        """
        leaderships = (member._leadership for machine in self.machines for member in machine.launcher.members())
        return any(not view.settled for each in leaderships if each is not None for view in each.leader.views())

    async def await_inventories(self) -> None:
        """Skip the hours until each chunk server's next routine inventory, and wait for those."""
        self.world.note("the routine inventories fall due")
        for member in (member for machine in self.machines for member in machine.launcher.members()):
            if member._leadership is not None:
                member._leadership.leader.inventories.due_by(0.0)
        await self.sleep(DEAD_AFTER)

    # ---- the past

    def take_image(self) -> Image:
        self.world.note("an image is taken")
        drives = {drive: drive.image() for _, _, drive in self.drives() if record_of(drive)}
        memories = {machine: dict(machine.system.memory) for machine in self.machines}
        self.images.append(Image(drives, memories, len(self.ledger.changes)))
        return self.images[-1]

    def put_back(self, image: Image, machine: ServedMachine, paths: Sequence[str], with_memory: bool) -> None:
        """Roll the drives at these paths back to an image, and with ``with_memory`` also what the machine remembers.
        The machine is off afterwards.
        """
        machine.cut_power()
        self.world.note(f"put back {machine.name}: {paths}, {'with' if with_memory else 'without'} its memory")
        with self.ledger.event(f"drives of {machine.name} are put back"):
            for path in paths:
                machine.drives[path].put_back(image.drives[machine.drives[path]])
                machine.mount(path)
        if with_memory:
            self.reinstall(machine)
            machine.system.memory.update(image.memories.get(machine, {}))

        noted = max(map(noted_changes, image.memories.values()), default=0)
        is_remembered = any(noted_changes(each.system.memory) > noted for each in self.machines)
        self.ledger.note_rollback((machine.drives[path] for path in paths), image.acknowledged, is_remembered)
        self.ledger.is_whole = False
        self.may_need_recovery = True

    async def start_stand_in(self, drive: Drive | SimulatedDisk, clock_error: float = 0.0) -> ServedMachine:
        """Start another machine on the same network that serves a drive, or a clone of an image, with `--recover`."""
        stand_in = self._new_machine(f"spare{next(self._names)}")
        stand_in.host.wall_offset = clock_error
        path = stand_in.plug()
        if isinstance(drive, Drive):
            stand_in.drives[path] = drive
        else:
            stand_in.drives[path].put_back(drive)
            self.has_started_a_clone = True
        stand_in.mount(path)
        self.stand_ins.append(stand_in)
        self.ledger.is_whole = False
        self.may_need_recovery = True

        stand_in.start(recover=True)
        await self.until(lambda: any(map(_is_outcome, stand_in.log)) or stand_in.state is None, 120.0)
        return stand_in

    def dismiss(self, stand_in: ServedMachine) -> None:
        """Switch a stand-in machine off for good.  A cloned drive goes with it."""
        stand_in.cut_power()
        with self.ledger.event(f"{stand_in.name} is switched off"):
            self.stand_ins.remove(stand_in)
        self.machines[0].defects += stand_in.defects

    async def lend(self, machine: ServedMachine, path: str, clock_error: float = 0.0, content: bytes = b"") -> None:
        """Let another machine serve this drive with `--recover`, and store the content there if there is any."""
        machine.system.mounts.pop(path, None)
        laptop = await self.start_stand_in(machine.drives[path], clock_error)
        await self.until(lambda: laptop.is_announced or laptop.state is None, 60.0)
        if content and laptop.state is not None:
            await self.store(laptop, content)
        self.dismiss(laptop)

    # ---- disks that leave and return

    def replace(self, machine: ServedMachine, path: str) -> None:
        """Mount an empty drive in the place of one that has failed.  That one goes to the shelf."""
        self.world.note(f"replace {machine.name}:{path}")
        if path != machine.metadata:
            self.shelf.append(Shelved(machine, machine.drives[path]))
        with self.ledger.event(f"{machine.drives[path].name} is replaced"):
            machine.plug(path)
        self.may_need_recovery = True

    def bring_back(self, shelved: Shelved) -> None:
        """Plug a drive from the shelf in at a new path.  Its machine is restarted if it runs."""
        machine = shelved.machine if shelved.machine in self.machines else self.machines[0]
        self.world.note(f"{shelved.drive.name} returns from the shelf")
        self.shelf.remove(shelved)
        shelved.drive.files.volume.foreign = 0
        shelved.drive.files.crash_at(None)
        shelved.drive.files.thaw()
        machine.attach(shelved.drive)
        if machine.state is not None:
            machine.start()

    def shelve_retired(self) -> int:
        """Unplug the drives that dfs has retired, and return their number.  The ledger excuses no loss by that."""
        retired = [each for each in self.drives() if (record := record_of(each[2])) and record.is_retired]
        for machine, path, _ in retired:
            self.ledger.audit()
            self.shelf.append(Shelved(machine, machine.detach(path)))
            if not machine.drives:
                machine.cut_power()
                self.machines.remove(machine)
        return len(retired)

    async def discard(self, health: Health, is_wanted: Callable[[Drive], bool] = lambda drive: True) -> int:
        """Type each `dfs meta discard` that this status advises for a drive which ``is_wanted`` accepts.  Returns how
        many succeeded.

        Raises DFSError.
        """
        with_warning = [step for problem in health.problems for step in problem.advice]
        erased = 0
        for step in (*with_warning, *health.advice):
            for *words, folder in step.commands:
                machine = self._named_in(step.text) if words == ["dfs", "meta", "discard"] else None
                drive = machine.drives.get(dirname(folder)) if machine else None
                if machine and machine.state and drive and is_wanted(drive):
                    erased += await self._discard(machine, drive, folder, is_warned=step in with_warning)
        return erased

    async def _discard(self, machine: ServedMachine, drive: Drive, folder: str, is_warned: bool) -> bool:
        """Discard one metadata folder.  Unless status has warned of a loss, whatever leaves the drive counts against
        the product.
        """
        allowance: AbstractContextManager[None] = nullcontext()
        if is_warned:
            async with self.client(machine) as client:
                state = await self.served_state(client)
            allowance = self.ledger.discarding(drive, f"the owner has discarded {folder}", state)
        if machine.state is None or machine.service is None:
            return False

        self.world.note(f"the owner discards {folder} on {machine.name}")
        with allowance, suppress(CommandFailed):
            await machine.service.discard(folder)
            self.ledger.audit()
            return True
        return False

    async def undrain(self, at: ServedMachine, name: str) -> None:
        """Take a disk's drain back, as `dfs node undrain` does.  Raises DFSError."""
        self.world.note(f"the owner undrains {name}")
        self.retiring.discard(name)
        async with self.client(at) as client:
            await client.operator.change(name, NodeChange.UNDRAIN)

    async def retire(self, name: str, timeout: float) -> bool:
        """Send the requests of `dfs retire`.  Returns whether the disk has left within ``timeout``; otherwise it is
        kept.  Raises DFSError.
        """
        self.world.note(f"the owner retires {name}")
        self.retiring.add(name)
        end = self.world.clock.now + timeout
        async with self.client() as client:
            while leaving := [node for node in await client.operator.nodes() if node.name == name]:
                member_disks = {disk_of(member.name) for member in (await client.membership.members()).members}
                for node in leaving:
                    is_drained = node.state is NodeState.DRAINED and name not in member_disks
                    if node.state is NodeState.ALIVE:
                        await client.operator.change(f"{name}/{node.node}", NodeChange.DRAIN)
                    elif not node.removing and (node.state is NodeState.DEAD or is_drained):
                        await client.operator.change(f"{name}/{node.node}", NodeChange.REMOVE)
                if self.world.clock.now > end:
                    return False
                await self.sleep(1.0)
        return True
