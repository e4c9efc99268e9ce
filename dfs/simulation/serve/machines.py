"""A simulated machine that runs `dfs serve`."""

import signal
from collections.abc import Callable

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from dfs.client.errors import DFSError
from dfs.client.logins import Login
from dfs.runtime.address import Address
from dfs.runtime.errors import CommandFailed
from dfs.runtime.interfaces import Runtime
from dfs.serve.joining import join
from dfs.serve.machine import Machine, ServeOptions
from dfs.serve.outage_report import wait_for_disks
from dfs.serve.peers import Peers
from dfs.serve.reconciler import Reconciler, View
from dfs.serve.servers import GatewayAddresses, Servers
from dfs.serve.service import Service
from dfs.simulation.serve.drives import CAPACITY, Drive, DriveThreads, SimulatedSystem
from dfs.simulation.serve.launcher import DEAD_AFTER, SimulatedLauncher
from dfs.simulation.world.host import World


class ServedMachine:
    """A simulated machine with its drives and its `dfs serve`.  It is also the command's announcer, which prints
    nothing.

    :ivar drives: that belong at each mount point, mounted or not.  All these paths are named at a start.
    :ivar metadata: that one of the paths which is named with --metadata, or "".
    :ivar is_witness: that path is the only one, and is named with --witness.
    :ivar capacity: of each new drive that is given none of its own.
    :ivar leaves_out: a start does not name that path at all.
    :ivar peers: the hosts of --peers, who share the ``secret``.
    :ivar hints: the addresses of --meta.
    :ivar site: of --site.
    :ivar advertise: of --advertise.
    :ivar state: of the latest start, while it runs.
    :ivar messages: all that `dfs serve` has said here.
    :ivar on_message: is called with each line of that.
    :ivar refusals: the messages with which it has ended.
    :ivar defects: the failures with which it should not have ended.
    """

    def __init__(self, world: World, name: str) -> None:
        self.name = name
        self.host = world.host(name)
        self.host.power_cut = self.cut_power
        self.system = SimulatedSystem(self.host)
        self.launcher = SimulatedLauncher(self.host, self.system)
        self.launcher.admit(self.host)
        self.drives: dict[str, Drive] = {}
        self.metadata = ""
        self.is_witness = False
        self.capacity = CAPACITY
        self.leaves_out = False
        self.peers: tuple[str, ...] = ()
        self.hints: tuple[str, ...] = ()
        self.site = ""
        self.advertise = ""
        self.index_memory: int | None = None
        self.secret = b"of the peers"
        self.state: Machine | None = None
        self.is_announced = False
        self.servers: Servers | None = None  # of the latest start
        self.service: Service | None = None  # likewise
        self.messages: list[str] = []
        self.refusals: list[str] = []
        self.defects: list[Failure] = []
        self.on_message: Callable[[str], None] = lambda message: None
        self._made = 0
        self._signals: list[int] = []
        self._messages_before_start = 0

    def move_behind_vpn(self) -> None:
        """Let the default route lead into a home network that no other machine reaches, and advertise the VPN."""
        self.system.home_ip = f"192.168.0.{self.host.ip.rpartition('.')[2]}"
        self.advertise = self.host.ip

    # ---- drives

    def plug(self, path: str = "", capacity: int = 0) -> str:
        """Mount an empty drive at this path, or at a new one.  Returns the path."""
        self._made += 1
        path = path or f"/mnt/{self._made}"
        self.drives[path] = Drive(f"{self.name} drive {self._made}", self.host, capacity or self.capacity)
        self.mount(path)
        return path

    def attach(self, drive: Drive) -> str:
        """Mount a drive that was used before at a new path.  Returns the path."""
        path = self.plug()
        self.drives[path] = drive
        self.mount(path)
        return path

    def detach(self, path: str) -> Drive:
        """Take the drive out.  The next start does not name its path."""
        self.system.mounts.pop(path, None)
        return self.drives.pop(path)

    def usable_drives(self) -> list[Drive]:
        """Return the drives that are named at a start, are mounted, and do not hang."""
        left_out = self.drives.get(self.metadata) if self.leaves_out else None
        return [drive for drive in self.sound_drives() if drive is not left_out]

    def sound_drives(self) -> list[Drive]:
        """Return the drives that are mounted and do not hang, named or not."""
        return [drive for path, drive in self.drives.items() if self.is_mounted(path) and not drive.hangs]

    @property
    def data_paths(self) -> list[str]:
        return [path for path in self.drives if path != self.metadata]

    def mount(self, path: str) -> None:
        self.host.world.note(f"mount {self.name}:{path}")
        self.system.mount(path, self.drives[path])

    def is_mounted(self, path: str) -> bool:
        return self.system.mounts.get(path) is self.drives[path].files

    def pull(self, path: str) -> None:
        """Fail the drive at this path, as if its cable were pulled.  Its mount point gives errors until the next
        boot."""
        self.host.world.note(f"pull {self.name}:{path}")
        self.drives[path].fail()

    # ---- the process

    @property
    def log(self) -> list[str]:
        """The messages that `dfs serve` has logged since its latest start."""
        return self.messages[self._messages_before_start :]

    def start(
        self, recover: bool = False, is_new: bool = False, invitation: Login | None = None, base: str = ""
    ) -> None:
        """Start `dfs serve --existing`, or without that flag on a new machine.  One that runs is killed first.

        :param base: of --from.
        """
        self.kill()
        self.service = None
        self._signals = []
        self.host.restart()
        self.system.mounts = {path: files for path, files in self.system.mounts.items() if not files.is_shut_down}
        metadata = self.metadata if self.metadata in self.drives and not self.leaves_out else ""
        paths = tuple(self.data_paths)
        options = ServeOptions(
            paths, name=self.name, hints=self.hints, store="memory", metadata=metadata, peers=self.peers, base=base
        )
        options = evolve(options, index_memory=self.index_memory, site=self.site, advertise=self.advertise)
        options = evolve(options, is_witness=self.is_witness)
        self._messages_before_start = len(self.messages)
        runtime = evolve(self.host.runtime, threads=DriveThreads(self.host.runtime.threads, self.system))
        self.state = state = Machine(options, runtime, self._log, self.system)
        serving = Deferred.fromCoroutine(self._serve(state, runtime, recover, is_new, invitation))
        serving.addBoth(self._ended, state)  # type: ignore[unused-awaitable]

    async def _serve(
        self, state: Machine, runtime: Runtime, recover: bool, is_new: bool, invitation: Login | None
    ) -> None:
        is_there = await state.find_disks()
        if recover and not is_there:
            raise CommandFailed("none of these folders is a disk of a cluster")
        peers = Peers(state, self.secret, runtime, self._log) if self.peers else None
        if peers:
            peers.listen()
        if invitation is not None:
            await join(state, invitation, runtime)
        elif not is_there and peers:
            await peers.enter()
            is_new = True  # as in the command
        elif not is_there and is_new:
            state.bootstrap()
        elif not is_there:
            await wait_for_disks(state, self._log)
        await state.saved()
        gateway_addresses = GatewayAddresses(Address(self.host.ip, 9000), None)
        self.servers = servers = Servers(state, gateway_addresses, self.launcher, self.launcher, runtime, self._log)
        self.service = service = Service(state, servers, runtime, DEAD_AFTER, self._log)
        await service.run(self._signals, is_new, recover, self, peers)

    def _ended(self, outcome: Failure | None, state: Machine) -> None:
        if outcome is not None and outcome.check(CommandFailed, DFSError):
            self.host.world.note(f"{self.name} refuses: {outcome.value}")
            self.refusals.append(str(outcome.value))
        elif outcome is not None:
            self.defects.append(outcome)
        if self.state is state:
            self.kill()

    def _log(self, message: str) -> None:
        self.host.world.note(f"{self.name} says: {message}")
        self.messages.append(message)
        if "failed unexpectedly" in message:  # a disk's work has raised an error that nothing expects
            self.defects.append(Failure(AssertionError(message)))
        self.on_message(message)

    def terminate(self) -> None:
        """Send SIGTERM to `dfs serve`.  ``state`` is None once it has stopped."""
        self._signals.append(signal.SIGTERM)

    def kill(self) -> None:
        """Kill `dfs serve` and its servers, as kill -9 does."""
        self.state = None
        self.is_announced = False
        for node in self.launcher.nodes():
            node.kill()
        self.host.kill()
        self.system.outage = None
        self.launcher.poll()

    def cut_power(self) -> None:
        self.state = None
        self.is_announced = False
        for node in self.launcher.nodes():
            node.crash()
        self.host.crash()
        self.system.outage = None
        self.launcher.poll()
        for path, drive in self.drives.items():
            if self.is_mounted(path):
                drive.files.crash(self.host.world.random(f"{drive.name} {drive.files.boot}"))

    async def save_login(self) -> None:
        """Do nothing, since nobody logs in on a simulated machine."""

    async def announce(self, reconciler: Reconciler, view: View) -> bool:
        self.is_announced = True
        return True
