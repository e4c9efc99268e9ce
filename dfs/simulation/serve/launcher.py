"""Runs the servers of a simulated `dfs serve`, each as a host of its own whose disk is its drive."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

from attrs import evolve, frozen
from twisted.internet.defer import Deferred

from dfs.chunkserver.config import ChunkServerConfig
from dfs.chunkserver.server import ChunkServer
from dfs.disk.interfaces import IDisk
from dfs.metaserver.config import MetaConfig
from dfs.metaserver.options import parse_peers
from dfs.metaserver.server import MetaServer
from dfs.raft.config import NodeConfig
from dfs.runtime.address import parse_address
from dfs.runtime.interfaces import LocalServers, Runtime
from dfs.serve.launching import MIRROR, Start
from dfs.simulation.cluster.nodes import Program, SimulatedNode, leave_counters
from dfs.simulation.serve.drives import ROOT, SimulatedSystem
from dfs.simulation.serve.runners import SimulatedRunner
from dfs.simulation.thresholds.draw import REAL, Thresholds
from dfs.simulation.world.host import SimulatedHost

PORT = 7000
RAFT_TICK = 0.2
DEAD_AFTER = 8.0
"""Seconds; with RAFT_TICK and the times of reports, the only settings that are not the defaults.  They keep a run
short."""
MACHINE_WAIT = 5 * DEAD_AFTER


@frozen
class Lifetimes:
    """Seconds for which the trash, an abandoned upload and the quarantine last.  The defaults are the product's."""

    trash: float = 7 * 86_400.0
    upload: float = 86_400.0
    quarantine: float = 86_400.0


class ShortLogConfig(MetaConfig):
    """The configuration of a member that keeps only the log which a backup or another member needs, as if the run had
    written much.
    """

    def raft(self) -> NodeConfig:
        return evolve(super().raft(), trailing_length=0, segment_length=4096, sync_interval=1.0)


class SimulatedLauncher:
    """Starts the servers of a simulated `dfs serve`; see :class:`dfs.serve.launching.ILauncher`.  It also stands in for
    the key file.  There is no gateway.

    :param machine: the host of `dfs serve` itself.  The servers' ports are forwarded from its IP.
    :ivar running: the servers that were started and are not known to have ended, by the number of their start.
    :ivar runners: all mirrors and tests of targets that were started.
    :ivar member_config: for the members that start from now on.  The same holds for ``lifetimes`` and
        ``thresholds``.
    :ivar on_new_host: is called when a server gets a host that was not there before.
    """

    path = "key"

    def __init__(self, machine: SimulatedHost, system: SimulatedSystem) -> None:
        self.running: dict[int, tuple[Start, SimulatedNode]] = {}
        self.runners: list[SimulatedRunner] = []
        self._runs: list[Deferred[None]] = []
        self.member_config = MetaConfig
        self.lifetimes = Lifetimes()
        self.thresholds = REAL
        self.on_new_host: Callable[[], None] = lambda: None
        self._machine = machine
        self._system = system
        self._key = b""
        self._count = 0
        self._local_servers: LocalServers = {}  # the members of a machine see each other, as those of one process do
        self._change_counters: dict[bytes, Any] = {}

    def put(self, key: bytes) -> None:
        self._key = key

    def start(self, name: str, plugin: str, arguments: Sequence[str], requires: str = "") -> Start:
        self._count += 1
        start = Start(self._count, name, name)
        if plugin == MIRROR:
            self.runners.append(SimulatedRunner(start, self._machine.runtime))
            self._runs.append(self.runners[-1].begin(self._key, arguments))
        if plugin not in ("dfs-meta", "dfs-chunk"):
            return start
        flags = dict(each.removeprefix("--").partition("=")[::2] for each in arguments)
        mount, _, folder = flags["data"].rpartition("/")
        files = self._system.mounts.get(mount)
        if files is None or files.is_shut_down or files.tree.find(requires.replace(mount, ROOT, 1)) is None:
            start.has_ended = True
            start.exit_message = f"{requires} is missing"
            return start
        world = self._machine.world
        host_name = f"{self._machine.name} {name}"
        if host_name not in world.hosts:
            world.host(host_name)
            self.on_new_host()
        host = world.hosts[host_name]
        host.disk = files
        host.power_cut = self._machine.power_cut
        host.wall_offset = self._machine.wall_offset
        host.restart()
        self.admit(host)
        self._forward(parse_address(flags["advertise"]).port, host)
        member = partial(_member, self.member_config, self._local_servers, self._change_counters)
        build = member if plugin == "dfs-meta" else _chunk_server
        if plugin == "dfs-meta":
            host.on_down.append(partial(leave_counters, self._change_counters, flags["node-id"]))
        node = SimulatedNode(
            host, partial(build, self.lifetimes, self.thresholds, flags, f"{ROOT}/{folder}", self._key)
        )
        self.running[start.number] = start, node
        node.start()
        return start

    def admit(self, host: SimulatedHost) -> None:
        """Make a host's process one of this machine: it shares its loopback, and knows the host that it advertises."""
        self._machine.world.network.machines[host.ip] = self._machine.ip
        host.runtime.own_hosts.update(self._machine.runtime.own_hosts)

    def _forward(self, port: int, host: SimulatedHost) -> None:
        """Let this port of the machine lead to a server's host, in place of any port that it has had before."""
        network = self._machine.world.network
        network.forwarded = {public: inner for public, inner in network.forwarded.items() if inner != (host.ip, PORT)}
        network.forwarded[self._machine.ip, port] = host.ip, PORT

    def stop(self, start: Start) -> None:
        start.is_stopping = True
        if start.number in self.running:
            self.running[start.number][1].stop()  # type: ignore[unused-awaitable]
        else:
            start.has_ended = True

    def members_moved(self, start: Start, addresses: Mapping[str, str]) -> None:
        server = self.running[start.number][1].program if start.number in self.running else None
        if isinstance(server, MetaServer | ChunkServer):
            server.members_moved(addresses)

    def kill_host(self, start: Start) -> None:
        self.running[start.number][1].kill()

    def poll(self) -> None:
        for start, node in list(self.running.values()):
            if not node.up:
                start.has_ended = True
                start.exit_message = node.fatal[-1] if node.fatal else "its process has ended"
                start.exit_cause = node.exit_cause
                del self.running[start.number]

    def members(self) -> list[MetaServer]:
        """Return this machine's running metadata members."""
        return [node.program for node in self.nodes() if isinstance(node.program, MetaServer)]

    def nodes(self) -> list[SimulatedNode]:
        """Return this machine's running servers."""
        return [node for _, node in self.running.values() if node.up]


def _member(
    kind: type[MetaConfig],
    local_servers: LocalServers,
    change_counters: dict[bytes, Any],
    lifetimes: Lifetimes,
    thresholds: Thresholds,
    flags: Mapping[str, str],
    folder: str,
    key: bytes,
    runtime: Runtime,
    disk: IDisk,
    end: Callable[[str], None],
) -> Program:
    config = kind(
        node=flags["node-id"],
        peers=parse_peers(flags["peers"], founding="join" not in flags),
        join="join" in flags,
        invitations="invitations" in flags,
        site=flags.get("site", ""),
        advertise=flags["advertise"],
        listen=f"tcp:{PORT}",
        folder=folder,
        cluster_key=key,
        store="memory",
        protect=True,
        keep_deleted=lifetimes.trash,
        tick=RAFT_TICK,
        election_ticks=10,
        heartbeat_interval=DEAD_AFTER / 4,
        suspect_after=DEAD_AFTER / 2,
        dead_after=DEAD_AFTER,
        machine_wait=MACHINE_WAIT,
        lowers_quorum=True,
        is_backed_up=True,
        upload_ttl=lifetimes.upload,
        **thresholds.settings_of(MetaConfig),
    )
    server = MetaServer(config, evolve(runtime, neighbours=local_servers, change_counters=change_counters), disk, end)
    server.ready.addErrback(lambda failure: None)  # type: ignore[unused-awaitable]  # told by `end`
    return server


def _chunk_server(
    lifetimes: Lifetimes,
    thresholds: Thresholds,
    flags: Mapping[str, str],
    folder: str,
    key: bytes,
    runtime: Runtime,
    disk: IDisk,
    end: Callable[[str], None],
) -> Program:
    config = ChunkServerConfig(
        node=flags["node-id"],
        data=folder,
        listen=f"tcp:{PORT}",
        advertise=flags["advertise"],
        meta=tuple(flags["meta"].split(",")),
        rack=flags.get("rack", ""),
        key=key,
        quarantine=lifetimes.quarantine,
        **thresholds.settings_of(ChunkServerConfig),
    )
    server = ChunkServer(config, runtime, disk, end)
    server.ready.addErrback(lambda failure: None)  # type: ignore[unused-awaitable]  # told by `end`
    return server
