"""A copy of a cluster in a world of its own, where disks can be destroyed while the original goes on unharmed.

The copy has the bytes that the disks hold at one instant, as if every process had been killed then.  It has none of the
original's faults.
"""

from collections.abc import Callable

from attrs import evolve

from dfs.client.api import Client, ClientOptions, connect
from dfs.disk.interfaces import IDisk
from dfs.metaserver.apply.commands import SkipIds
from dfs.metaserver.apply.table import encode_command
from dfs.metaserver.server import MetaServer
from dfs.raft.errors import StorageCorrupt
from dfs.raft.survivor import go_on_alone, log_end
from dfs.runtime.interfaces import Runtime
from dfs.simulation.cluster.cluster import DATA, PORT, SimulatedCluster
from dfs.simulation.cluster.disk_view import clone
from dfs.simulation.cluster.inspection import leads
from dfs.simulation.cluster.nodes import Program, SimulatedNode
from dfs.simulation.world.disk import SimulatedDisk, Volume
from dfs.simulation.world.host import World

LOG = f"{DATA}/raft"


class ClusterClone:
    """A copy of a cluster's servers and disks in a separate simulated world.

    :ivar nodes: the servers by name.  None runs before :meth:`start`.
    """

    def __init__(self, cluster: SimulatedCluster, seed: int) -> None:
        self.world = World(seed)
        self.world.network.forwarded = dict(cluster.world.network.forwarded)
        self.nodes: dict[str, SimulatedNode] = {}
        self._members = list(cluster.meta)
        self._addresses = cluster.meta_addresses
        self._options = ClientOptions(patience=cluster.settings.patience, state_folder="/state", login=cluster.login)
        volumes: dict[Volume, SimulatedDisk] = {}
        for name, original in cluster.world.hosts.items():  # in order, so that each gets the same address
            host = self.world.host(name)
            host.wall_offset = original.wall_time() - host.wall_time()
            if (node := cluster.nodes.get(name)) is not None:
                if (first := volumes.setdefault(original.disk.volume, host.disk)) is not host.disk:
                    host.disk.share(first)
                host.disk.volume.device = original.disk.volume.device
                host.disk.boot = original.disk.boot + 1  # or the mark of a failed sync would hold here too
                clone(original.disk, host.disk, "/")
                self.nodes[name] = SimulatedNode(host, node.build)
            else:
                host.crash()

    def lose(self, name: str) -> None:
        """Remove a server and its disk from the clone for good."""
        if (node := self.nodes.pop(name, None)) is not None:
            node.crash()

    def start(self) -> None:
        for node in self.nodes.values():
            node.start()

    def stop(self) -> None:
        for host in self.world.hosts.values():
            host.kill()

    def client(self) -> Client:
        """Make an admin's client of the clone, on a new machine."""
        host = self.world.host("reader")
        return connect(self._addresses, None, runtime=host.runtime, disk=host.disk, options=self._options)

    def members(self) -> list[SimulatedNode]:
        return [self.nodes[name] for name in self._members if name in self.nodes]

    def leader(self) -> MetaServer | None:
        return next((node.program for node in self.members() if node.up and leads(node.program)), None)

    def recover(self) -> bool:
        """Make the member with the longest log the only member, as `dfs serve --recover` does.  Returns False if none
        has a log.
        """
        ends = {}
        for node in self.members():
            node.kill()
            try:
                end = log_end(node.host.disk, LOG)
            except StorageCorrupt:  # it waits to join
                continue
            ends[node.name] = end.term, end.index
        if not ends:
            return False
        survivor = self.nodes[max(ends, key=ends.__getitem__)]
        name = f"{survivor.name}-alone"
        address = f"{survivor.host.ip}:{PORT}"
        former = survivor.build
        go_on_alone(survivor.host.disk, LOG, name, encode_command(0, SkipIds()))

        def build(runtime: Runtime, disk: IDisk, on_fatal: Callable[[str], None]) -> Program:
            before = former(runtime, disk, on_fatal)
            assert isinstance(before, MetaServer)
            config = evolve(before.config, node=name, peers={name: address}, join=True, advertise=address)
            return MetaServer(config, runtime, disk, on_fatal)

        survivor.build = build
        survivor.start()
        return True
