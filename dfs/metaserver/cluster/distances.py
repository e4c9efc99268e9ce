"""Tells which chunk servers and writers are near each other, from their connections to this metadata server.  Pure.

Two peers are on one machine if they connect from the same IP address.  That holds whatever name or address they
advertise.  They are together if they also are both near this server, or if their machines have named the same site.
Nothing is sent to find this out: the kernel has measured the round trip of each connection.
"""

import enum

from dfs.codec.record import record
from dfs.metaserver.placement.racks import site_of
from dfs.protocol.connecting.paths import NEAR_ROUND_TRIP
from dfs.protocol.interfaces import PeerInfo


class Distance(enum.IntEnum):
    SAME_MACHINE = 0
    SAME_SITE = 1
    FAR = 2


@record
class Location:
    """Where a peer is.  ``host`` is the IP address that it connects from, and ``site`` is "" if it is not known."""

    host: str
    is_near: bool
    site: str = ""

    @classmethod
    def of(cls, peer: PeerInfo, rack: str = "") -> Location:
        return cls(peer.address.rpartition(":")[0], peer.round_trip <= NEAR_ROUND_TRIP, site_of(rack))

    def distance(self, other: Location) -> Distance:
        if self.host == other.host:
            return Distance.SAME_MACHINE
        is_same_site = bool(self.site) and self.site == other.site
        return Distance.SAME_SITE if is_same_site or (self.is_near and other.is_near) else Distance.FAR


class Distances:
    """The locations of the chunk servers that have sent a heartbeat, by node number.

    :ivar hosts: the location of each machine that they run on.
    :ivar far: those that are far from this server.
    """

    def __init__(self) -> None:
        self._nodes: dict[int, Location] = {}
        self.hosts: dict[str, Location] = {}
        self.far: set[int] = set()

    def note(self, number: int, peer: PeerInfo, rack: str) -> None:
        """Note the connection on which a chunk server has sent a heartbeat."""
        location = Location.of(peer, rack)
        if self._nodes.get(number) != location:
            self._nodes[number] = location
            self._index()

    def forget(self, number: int) -> None:
        if self._nodes.pop(number, None) is not None:
            self._index()

    def _index(self) -> None:
        self.hosts = {location.host: location for location in self._nodes.values()}
        self.far = {number for number, location in self._nodes.items() if not location.is_near}

    def are_together(self, one: int, other: int) -> bool:
        """Whether two chunk servers reach each other without a long line.  Those not heard yet count as together."""
        if one not in self._nodes or other not in self._nodes:
            return True
        return self._nodes[one].distance(self._nodes[other]) is not Distance.FAR

    def from_writer(self, writer: PeerInfo, numbers: tuple[int, ...]) -> dict[int, Distance]:
        """The distance from a writer to each of these chunk servers."""
        location = Location.of(writer)
        location = self.hosts.get(location.host, location)  # which has the site
        return {
            number: location.distance(self._nodes[number]) if number in self._nodes else Distance.FAR
            for number in numbers
        }
