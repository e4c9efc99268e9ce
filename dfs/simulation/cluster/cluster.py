"""The whole system in one process: metadata servers, chunk servers and clients, built as production builds them.

Each node is its own host with its own disk.  The cluster key lies as a file on every server's disk and is read at each
start, the tables are the store engine ``memory`` (it keeps what it is told to keep through the simulated disk; the
others open real files), addresses are ``10.0.0.N:7000``.  Clients speak through :func:`dfs.client.api.connect`.

With ``ClusterSettings.disks`` several chunk servers are the disks of one machine.  Each is still a host, so it can fail
alone, but they advertise ports of one IP, ``10.1.0.N``, which the network forwards to them.

With ``ClusterSettings.shares_disks`` each chunk server's disk has a device number of its own, and the n-th founding
member lies on that of the n-th chunk server.  It reports the same device, and advertises a port of the same IP.
"""

from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from functools import partial
from typing import Any

from attrs import evolve, frozen
from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from dfs.chunkserver.config import ChunkServerConfig
from dfs.chunkserver.server import ChunkServer
from dfs.client.admin.keys import KeyState, Rotation
from dfs.client.api import Client, ClientOptions, connect, use_disk_keys
from dfs.disk.interfaces import IDisk
from dfs.metaserver.config import MetaConfig
from dfs.metaserver.server import MetaServer
from dfs.protocol.interfaces import PROTOCOL_VERSIONS
from dfs.protocol.redundancy import LARGE_CODED_CHUNK
from dfs.protocol.security.keys import new_cluster_key, read_key_file, write_key_file
from dfs.protocol.security.logins import admin_login
from dfs.protocol.values import NodeState, cluster_id_of
from dfs.runtime.interfaces import Runtime
from dfs.simulation.cluster.decrypted import DISK_KEYS
from dfs.simulation.cluster.disk_view import clone, peek, write_file
from dfs.simulation.cluster.growing_tables import growing
from dfs.simulation.cluster.inspection import chunk_server_states, leads, raft_term
from dfs.simulation.cluster.nodes import Program, SimulatedNode, leave_counters
from dfs.simulation.cluster.older_shards import CompletingCaller, OlderShards
from dfs.simulation.history.metadata import MetadataHistory, RecordedCaller, RecordedReads
from dfs.simulation.world.disk import SimulatedDisk
from dfs.simulation.world.host import SimulatedHost, World
from dfs.simulation.world.machine import SimulatedMachine

PORT = 7000
MEMBER_PORT = 6000
"""The first port of the members that share the IP of a chunk server."""
KEY_FILE = "/etc/cluster.key"
DATA = "/data"
LOCAL = "/files"
"""Where a client's own files are."""


@frozen
class ClusterSettings:
    """The sizes and times (seconds) of a simulated cluster.  The times are short, so that much happens in a virtual
    minute.

    :ivar disks: chunk servers on each machine.
    :ivar shares_disks: each founding member lies on the disk and machine of a chunk server, as under `dfs serve`.
    :ivar has_holes: the file systems of the chunk servers free the space of a hole.
    :ivar lowers_quorum: see MetaConfig.
    :ivar convert_above: the members convert their tables a few times once they have more records; 0 for never.
    :ivar scrubs_tables: the members do so six times in a ``scrub_period``, so that most runs see a pass.
    :ivar capacity: of each server's disk.
    :ivar short_circuit: the servers count as one process, and the clients as programs on its machine.
    :ivar older_shards: clients at first store shards with a SHA-256, as older releases did.
    """

    meta_nodes: int = 3
    chunk_servers: int = 3
    tick: float = 0.05
    heartbeat_interval: float = 0.5
    suspect_after: float = 1.5
    dead_after: float = 3.0
    machine_wait: float = 0.0  # most chunk servers have a host of their own here, and stand for a disk
    probe_interval: float = 1.0
    lease: float = 6.0
    upload_ttl: float = 15.0
    settle_after: float = 2.0
    move_rate: int = 0
    racks: tuple[str, ...] = ()
    patience: float = 30.0
    chunk_size: int = 64 << 10
    large_chunk: int = LARGE_CODED_CHUNK
    election_ticks: int = 10
    append_length: int = 256 << 10
    append_window: int = 8
    trailing_entries: int = 10_000
    page_time: float = 0.05
    sync_interval: float = 2.0
    segment_length: int = 1 << 20
    scrub_period: float = 60.0
    quarantine: float = 30.0
    segments: bool = True
    keep_deleted: float = 0.0
    trash_files: int | None = None
    encrypted: bool = False
    disks: int = 1
    shares_disks: bool = False
    has_holes: bool = True
    lowers_quorum: bool = False
    convert_above: int = 0
    scrubs_tables: bool = True
    capacity: int = 1 << 40
    short_circuit: bool = False
    older_shards: bool = False


class HostDown(Exception):
    """The client's machine went down while the client waited."""


class ClusterClient:
    """A client on a machine of its own.

    :ivar files: the API, once :meth:`enter` has reached the cluster; a new one after each :meth:`open`.
    """

    def __init__(self, cluster: SimulatedCluster, host: SimulatedHost, any_member: bool = False) -> None:
        self.cluster = cluster
        self._any_member = any_member
        self.host = host
        self.files: Client = self._connect()
        self._uploads = 0
        self._entered = False

    def _connect(self) -> Client:
        options = ClientOptions(
            patience=self.cluster.settings.patience,
            idle_timeout=5.0,
            hedge_after=0.5,
            state_folder="/state",
            any_member=self._any_member,
            login=self.cluster.login,
        )
        host = self.host
        cluster = self.cluster
        client = connect(cluster.meta_addresses, None, runtime=host.runtime, disk=host.disk, options=options)
        use_disk_keys(client, DISK_KEYS)
        context = client._context
        watcher = (cluster.metadata_history, host.name, cluster.world.clock.seconds)
        caller: Any = RecordedCaller(context.caller, *watcher)
        reads: Any = context.any_member and RecordedReads(context.any_member, *watcher)
        context = evolve(context, caller=caller, any_member=reads)
        if cluster.older_shards:
            shards: Any = OlderShards(context.runtime.threads, lambda: cluster.older_shards)
            caller = CompletingCaller(caller, shards)
            context = evolve(context, caller=caller, runtime=evolve(context.runtime, threads=shards))
        return Client(context)  # anew, for its parts keep the context

    def open(self) -> None:
        """Start the client program again, after its machine went down or to clear its memory."""
        self.host.restart()
        self.files = self._connect()
        self._entered = False

    async def enter(self) -> Client:
        """Connect to the cluster, as ``async with`` does.  Raises DFSError; then it can be tried again."""
        if not self._entered:
            try:
                await self.files.__aenter__()
            except BaseException:
                self.files = self._connect()
                raise
            self._entered = True
        return self.files

    def run[T](self, coroutine: Coroutine[Deferred[Any], Any, T]) -> Deferred[T]:
        """Run a coroutine of this client; fails with HostDown when its machine goes down meanwhile."""
        outcome: Deferred[T] = Deferred()
        waiting = True

        def ended(result: T | Failure) -> None:
            nonlocal waiting
            if waiting:
                waiting = False
                outcome.callback(result)  # a Failure makes it an errback

        self.host.on_down.append(lambda: ended(Failure(HostDown(self.host.name))))
        Deferred.fromCoroutine(coroutine).addBoth(ended)  # type: ignore[unused-awaitable]
        return outcome

    async def change_keys(self, step: Callable[[Rotation], Awaitable[KeyState]]) -> KeyState:
        """Run a step of `dfs key` on this machine.  Its key file has the cluster's first key in the beginning."""
        disk = self.host.disk
        meta = self.cluster.meta_addresses.split(",")
        if not disk.exists(KEY_FILE):
            disk.make_folders("/etc")
            write_key_file(disk, KEY_FILE, self.cluster.first_key)
        rotation = Rotation(self.host.runtime, disk, KEY_FILE, read_key_file(disk, KEY_FILE), meta, patience=15.0)
        try:
            return await step(rotation)
        finally:
            rotation.close()  # type: ignore[unused-awaitable]

    def put_local(self, content: bytes, name: str = "") -> str:
        """Write a local file of this machine; returns its path."""
        self._uploads += 1
        path = f"{LOCAL}/{name or self._uploads}"
        write_file(self.host.disk, path, content)
        return path

    async def upload(self, content: bytes, name: str, **options: Any) -> Any:
        """Upload bytes from a local file; see dfs.client.api.Client.upload."""
        path = self.put_local(content)
        files = await self.enter()
        return await files.upload(path, name, chunk_size=self.cluster.settings.chunk_size, **options)

    async def download(self, name: str, parallel: int = 4) -> bytes:
        """Download a file into memory; see dfs.client.api.Client.download."""
        pieces: list[bytes] = []

        async def take(piece: bytearray) -> None:
            pieces.append(bytes(piece))

        files = await self.enter()
        await files.download(name, take, parallel=parallel)
        return b"".join(pieces)

    async def names(self, prefix: str = "") -> list[str]:
        """List the names in the cluster that begin with the prefix."""
        files = await self.enter()
        return [info.name async for info in files.list(prefix)]


class SimulatedCluster:
    """A cluster of metadata servers, chunk servers and clients on the hosts of one simulated world.

    :param site: begins the names of its hosts, where a world has several clusters.
    :ivar meta, chunks: nodes by name, ``meta-1`` and ``chunk-1`` on.
    :ivar peers: the founders' addresses; ``joined`` those of members that joined later.
    :ivar login: that of admin, which clients use: the cluster is protected.
    :ivar clients: in the order of their making, ``client-1`` on.
    :ivar versions: of the protocol that a server speaks from its next start on, by name; see Identity.
    :ivar packs: whether a chunk server packs small replicas from its next start on, by name; see ClusterSettings.
    :ivar encrypts: the same for whether it is given the disk key.
    :ivar machine: it has all hosts with ClusterSettings.short_circuit, and otherwise none.
    :ivar metadata_history: every request of a client about names, with its answer.
    """

    def __init__(self, world: World, settings: ClusterSettings | None = None, site: str = "") -> None:
        self.world = world
        self._site = site
        self.settings = settings if settings is not None else ClusterSettings()
        self.older_shards = self.settings.older_shards
        self.first_key = key = new_cluster_key(entropy_of(world, site))
        self.login = admin_login(key)
        self.cluster_id = cluster_id_of(key)
        self.meta: dict[str, SimulatedNode] = {}
        self.chunks: dict[str, SimulatedNode] = {}
        self.clients: list[ClusterClient] = []
        self.versions: dict[str, tuple[int, int]] = {}
        self.packs: dict[str, bool] = {}
        self.encrypts: dict[str, bool] = {}
        self._addresses: dict[str, tuple[str, int]] = {}
        self.metadata_history = MetadataHistory()
        self.machine = SimulatedMachine()
        hosts = [self._server(f"{site}meta-{n + 1}", key) for n in range(self.settings.meta_nodes)]
        self.peers = {host.name: f"{host.ip}:{PORT}" for host in hosts}
        self.joined: dict[str, str] = {}
        for host in hosts:
            self.meta[host.name] = SimulatedNode(host, self._meta_builder(host))
        for number in range(self.settings.chunk_servers):
            racks = self.settings.racks
            self.add_chunk_server(f"{site}chunk-{number + 1}", key, racks[number % len(racks)] if racks else "")
        if self.settings.shares_disks:
            for number, (member, server) in enumerate(zip(hosts, self.chunks.values(), strict=False)):
                member.disk.share(server.host.disk)
                ip = self.machine_of(server.name)
                port = MEMBER_PORT + number
                world.network.forwarded[ip, port] = member.ip, PORT
                self.peers[member.name] = f"{ip}:{port}"

    @property
    def meta_addresses(self) -> str:
        """The addresses of all metadata servers, as the value of ``--meta``."""
        return ",".join((*self.peers.values(), *self.joined.values()))

    @property
    def nodes(self) -> dict[str, SimulatedNode]:
        """Every server by name."""
        return {**self.meta, **self.chunks}

    def _host(self, name: str) -> SimulatedHost:
        host = self.world.host(name)
        if self.settings.short_circuit:
            self.machine.add(host)
        return host

    def _with_local_servers(self, runtime: Runtime) -> Runtime:
        return evolve(runtime, chunk_servers=self.machine.chunk_servers)

    def _server(self, name: str, key: bytes) -> SimulatedHost:
        host = self._host(name)
        host.disk.capacity = self.settings.capacity
        host.disk.make_folders("/etc")
        write_key_file(host.disk, KEY_FILE, key)
        return host

    def add_chunk_server(self, name: str, key: bytes = b"", rack: str = "", beside: str = "") -> SimulatedNode:
        """Add a chunk server, which is not started yet.  With ``beside`` it joins the machine of that server."""
        host = self._server(name, key or self._present_key())
        address = (host.ip, PORT)
        count = len(self._addresses)
        if beside or self.settings.disks > 1:
            ip = self._addresses[beside][0] if beside else f"10.1.0.{1 + count // self.settings.disks}"
            address = ip, PORT + count
            self.world.network.forwarded[address] = host.ip, PORT
        self._addresses[name] = address
        host.disk.has_holes = self.settings.has_holes
        if self.settings.shares_disks:
            host.disk.volume.device = 1 + count
        self.chunks[name] = node = SimulatedNode(host, self._chunk_builder(host, rack))
        return node

    def _present_key(self) -> bytes:
        """Return the cluster key from a metadata server's key file.  As for an operator, this works even while that
        disk fails.
        """
        text = peek(next(iter(self.meta.values())).host.disk, KEY_FILE)
        assert text is not None
        return bytes.fromhex(text.decode())

    def machine_of(self, name: str) -> str:
        """The IP that a server advertises."""
        if name in self._addresses:
            return self._addresses[name][0]
        return (self.peers | self.joined)[name].rpartition(":")[0]

    def machines(self) -> list[list[SimulatedNode]]:
        """Return the chunk servers, grouped by machine."""
        found: dict[str, list[SimulatedNode]] = {}
        for name, node in self.chunks.items():
            found.setdefault(self.machine_of(name), []).append(node)
        return list(found.values())

    def relabel(self, name: str, rack: str) -> None:
        """Give a chunk server another rack label, from its next start on."""
        node = self.chunks[name]
        node.build = self._chunk_builder(node.host, rack)

    def meta_server(self, name: str, change: Callable[[MetaConfig], MetaConfig]) -> SimulatedNode:
        """Make a metadata server on a new host, with the cluster's key and a configuration that ``change`` adjusts.  It
        is neither started nor in ``meta`` yet.
        """
        host = self._server(name, self._present_key())
        return SimulatedNode(host, self._meta_builder(host, change))

    def joiner(self, name: str) -> SimulatedNode:
        """Add a metadata server that waits to join the cluster; it is not started yet."""
        address = ""

        def joins(config: MetaConfig) -> MetaConfig:
            return evolve(config, join=True, advertise=address)

        self.meta[name] = node = self.meta_server(name, joins)
        address = self.joined[name] = f"{node.host.ip}:{PORT}"
        return node

    def removed(self, name: str) -> SimulatedNode:
        """Forget a metadata server that has left the cluster."""
        self.joined.pop(name, None)
        return self.meta.pop(name)

    def _meta_builder(
        self, host: SimulatedHost, change: Callable[[MetaConfig], MetaConfig] = lambda config: config
    ) -> Callable[[Runtime, IDisk, Callable[[str], None]], Program]:
        settings = self.settings

        def build(runtime: Runtime, disk: IDisk, on_fatal: Callable[[str], None]) -> Program:
            config = MetaConfig(
                node=host.name,
                peers=self.peers,
                listen=f"tcp:{PORT}",
                folder=DATA,
                cluster_key=read_key_file(disk, KEY_FILE),
                store="memory",
                protect=True,
                lowers_quorum=settings.lowers_quorum,
                heartbeat_interval=settings.heartbeat_interval,
                suspect_after=settings.suspect_after,
                dead_after=settings.dead_after,
                machine_wait=settings.machine_wait,
                lease=settings.lease,
                large_chunk=settings.large_chunk,
                upload_ttl=settings.upload_ttl,
                keep_deleted=settings.keep_deleted,
                trash_files=settings.trash_files,
                settle_after=settings.settle_after,
                move_rate=settings.move_rate,
                tick=settings.tick,
                election_ticks=settings.election_ticks,
                append_length=settings.append_length,
                append_window=settings.append_window,
                trailing_entries=settings.trailing_entries,
                page_time=settings.page_time,
                sync_interval=settings.sync_interval,
                segment_length=settings.segment_length,
                probe_interval=settings.probe_interval,
                scrub_period=settings.scrub_period / 6 if settings.scrubs_tables else 0.0,
                versions=self.versions.get(host.name, PROTOCOL_VERSIONS),
            )
            if settings.convert_above:
                config = growing(config, settings.convert_above)
            if settings.short_circuit:
                runtime = evolve(runtime, change_counters=self.machine.change_counters)
                host.on_down.append(partial(leave_counters, runtime.change_counters, host.name))
            server = MetaServer(change(config), self._with_local_servers(runtime), disk, on_fatal)
            server.ready.addErrback(lambda failure: None)  # type: ignore[unused-awaitable]  # told by on_fatal
            return server

        return build

    def _chunk_builder(
        self, host: SimulatedHost, rack: str
    ) -> Callable[[Runtime, IDisk, Callable[[str], None]], Program]:
        settings = self.settings

        def build(runtime: Runtime, disk: IDisk, on_fatal: Callable[[str], None]) -> Program:
            key = read_key_file(disk, KEY_FILE)
            config = ChunkServerConfig(
                node=host.name,
                data=DATA,
                listen=f"tcp:{PORT}",
                advertise="{}:{}".format(*self._addresses[host.name]),
                meta=(*self.peers.values(), *self.joined.values()),
                key=key,
                rack=rack,
                scrub_period=settings.scrub_period,
                quarantine=settings.quarantine,
                segments=self.packs.get(host.name, settings.segments),
                segment_size=256 << 10,
                compaction=2.0,
                disk_keys=DISK_KEYS if self.encrypts.get(host.name, settings.encrypted) else None,
                probe_interval=settings.probe_interval,
                versions=self.versions.get(host.name, PROTOCOL_VERSIONS),
            )
            server = ChunkServer(config, self._with_local_servers(runtime), disk, on_fatal)
            server.ready.addErrback(lambda failure: None)  # type: ignore[unused-awaitable]  # told by on_fatal
            return server

        return build

    # Running it.

    def start(self) -> None:
        """Start every server that is down."""
        for node in self.nodes.values():
            node.start()

    def take_image(self, names: Iterable[str] = ()) -> dict[str, SimulatedDisk]:
        """Copy the data folders of these servers, or of all, as a snapshot of their disks would."""
        images = {name: SimulatedDisk(1 << 40, lambda: 0.0) for name in names or self.nodes}
        for name, image in images.items():
            image.make_folders(DATA)
            clone(self.nodes[name].host.disk, image, DATA)
        return images

    def put_back(self, images: Mapping[str, SimulatedDisk]) -> None:
        """Restart these servers with their folders rolled back to images from :meth:`take_image`."""
        for name, image in images.items():
            node = self.nodes[name]
            node.kill()
            node.host.disk.remove_tree(DATA)
            node.host.disk.make_folders(DATA)
            clone(image, node.host.disk, DATA)
            node.start()

    def client(self, any_member: bool = False) -> ClusterClient:
        """Add a client on a new machine.  See ClientOptions for ``any_member``."""
        host = self._host(f"{self._site}client-{len(self.clients) + 1}")
        client = ClusterClient(self, host, any_member)
        self.clients.append(client)
        return client

    def sleep(self, seconds: float) -> Deferred[None]:
        """Return a Deferred that fires after so many virtual seconds."""
        done: Deferred[None] = Deferred()
        self.world.clock.callLater(seconds, done.callback, None)
        return done

    def run[T](self, coroutine: Coroutine[Deferred[Any], Any, T], timeout: float = 300.0) -> T | None:
        """Let time pass until a coroutine has ended; returns its result.  Raises TimedOut."""
        return self.world.run_until(Deferred.fromCoroutine(coroutine), timeout)

    # Looking.

    def leader(self) -> SimulatedNode | None:
        """The metadata server that leads the highest term and serves, if there is one."""
        leading = [(raft_term(server), name) for name, server in self.meta_servers() if leads(server)]
        return self.meta[max(leading)[1]] if leading else None

    def meta_servers(self) -> list[tuple[str, MetaServer]]:
        """Return the running metadata servers with their names."""
        return [(name, node.program) for name, node in self.meta.items() if node.program is not None]

    def chunk_servers(self) -> list[tuple[str, ChunkServer]]:
        """Return the running chunk servers with their names."""
        return [(name, node.program) for name, node in self.chunks.items() if node.program is not None]

    async def wait_leader(self, timeout: float = 30.0) -> SimulatedNode:
        """Wait until a leader serves, and return it."""
        await self.until(lambda: self.leader() is not None, timeout, "a leader")
        leader = self.leader()
        assert leader is not None
        return leader

    async def wait_ready(self, timeout: float = 30.0) -> None:
        """Wait for a leader that sees every running chunk server alive."""
        await self.until(self._ready, timeout, "a leader that knows the chunk servers")

    def _ready(self) -> bool:
        leader = self.leader()
        return leader is not None and not self.not_alive(leader, dict(self.chunk_servers()))

    def not_alive(self, leader: SimulatedNode, names: Iterable[str]) -> list[str]:
        """Return those of the named chunk servers that this leader does not count as alive."""
        states = chunk_server_states(leader.program)
        return [name for name in names if states.get(name) is not NodeState.ALIVE]

    async def until(self, predicate: Callable[[], Any], timeout: float, what: str, interval: float = 0.05) -> None:
        """Wait until a condition is true.  Raises AssertionError after ``timeout`` virtual seconds."""
        end = self.world.clock.now + timeout
        while not predicate():
            if self.world.clock.now >= end:
                raise AssertionError(f"not within {timeout:g} s: {what}")
            await self.sleep(interval)


def entropy_of(world: World, site: str = "") -> Callable[[int], bytes]:
    """Return a seeded source of random bytes for the cluster key, which is made before any host exists."""
    draw = world.random(f"{site}cluster key")
    return lambda length: draw.getrandbits(8 * length).to_bytes(length, "big")
