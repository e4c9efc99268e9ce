"""The shared objects that the parts of a metadata server are given. dfs.metaserver.server makes them once."""

from dfs.codec.record import record
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.cluster.alarms import Alarms
from dfs.metaserver.cluster.clock import Timekeeper
from dfs.metaserver.cluster.descent import Descent
from dfs.metaserver.cluster.disk_space import DiskSpace
from dfs.metaserver.cluster.identity import MemberIdentities
from dfs.metaserver.cluster.members import Members
from dfs.metaserver.cluster.own_disk import OwnDisk
from dfs.metaserver.cluster.peers import Peers
from dfs.metaserver.cluster.roster import Roster
from dfs.metaserver.cluster.store_growth import StoreGrowth
from dfs.metaserver.config import MetaConfig
from dfs.metaserver.database import Database
from dfs.metaserver.tables.paging import TimeLimit
from dfs.protocol.security.keys import KeyRing
from dfs.runtime.interfaces import Runtime


@record
class Services:
    """
    The shared parts of a metadata server.  ``members`` are the metadata members, ``peers`` the connections to them;
    ``roster`` has the chunk servers.
    """

    config: MetaConfig
    runtime: Runtime
    machine: MetadataMachine
    database: Database
    members: Members
    identities: MemberIdentities
    peers: Peers
    roster: Roster
    alarms: Alarms
    keys: KeyRing
    disk_space: DiskSpace
    own_disk: OwnDisk
    growth: StoreGrowth
    clock: Timekeeper
    descent: Descent

    @property
    def page_time(self) -> TimeLimit:
        return TimeLimit(self.config.page_time, self.runtime.reactor.seconds)

    def seconds(self) -> float:
        """The monotonic time in seconds."""
        now: float = self.runtime.reactor.seconds()
        return now

    def wall_ms(self) -> int:
        """The wall time in milliseconds."""
        return int(self.runtime.wall_time() * 1000)
