"""Carries Raft's opaque messages over links between the members.  No other module knows both Raft and the protocol.

We connect to each other member twice: a RAFT link at once, a SNAPSHOT link when a piece of a snapshot has to be sent,
so that a snapshot never delays a heartbeat.  Each side sends on the links that it dialed; both ends have proven the
cluster key and their names in Hello, so what comes in is known to come from that member.  A server that is no member as
far as we know is heard as well (it may have been added a moment ago, or removed and does not know it), and is
answered on the connection that it opened.

A member that comes with another folder than the one that is pinned is refused: its disk is not mounted, or was lost.
The others raise an alarm, and the member itself is told and ends, so that nobody waits for it in vain.

A message is dropped where there is no connection, or where the connection has more unsent bytes than its bound: Raft
sends again what matters.  A member that refuses or resets the connection is reported, so that its death is noticed at
once.
"""

from collections.abc import Callable, Mapping
from functools import partial

from zope.interface import implementer

from dfs.metaserver.cluster.alarms import Alarms
from dfs.metaserver.cluster.descent import Descent
from dfs.metaserver.cluster.members import Members
from dfs.protocol.connecting.link import Link
from dfs.protocol.errors import DFSError, Disconnected, Forbidden
from dfs.protocol.interfaces import IConnection, Identity, IService
from dfs.protocol.messages import ProblemKind
from dfs.protocol.values import Purpose, Role
from dfs.raft.interfaces import IRaftTransport
from dfs.raft.node import RaftNode
from dfs.runtime.interfaces import Runtime

KIND_OFFSET = 5  # dfs.raft.codec: version u8, CRC u32, kind u8
SNAPSHOT_PIECE = 5
MAX_GUESTS = 16
"""Connections of servers that are no members, over which they are answered."""


def is_piece(payload: bytes) -> bool:
    """Whether a Raft message carries a piece of a snapshot."""
    return len(payload) > KIND_OFFSET and payload[KIND_OFFSET] == SNAPSHOT_PIECE


@implementer(IRaftTransport)
class RaftTransport:
    """Sends and receives Raft's messages over connections to the other members.

    :param members: the names and addresses of all members; kept up to date here.
    :param admits: whether this incarnation of a member may speak.
    :param foreign: called with a message when another member knows this node with another folder.
    """

    def __init__(
        self,
        runtime: Runtime,
        node: str,
        members: Members,
        admits: Callable[[str, bytes], bool],
        alarms: Alarms,
        foreign: Callable[[str], None],
    ) -> None:
        self._runtime = runtime
        self._node = node
        self._members = members
        self._admits = admits
        self._alarms = alarms
        self._foreign = foreign
        self._strangers: set[str] = set()  # members that came with another folder last
        self._met: set[str] = set()  # members that finished Hello since they refused us last
        self._links: dict[tuple[Purpose, str], Link] = {}
        self._guests: dict[str, IConnection] = {}
        self._identity: Identity | None = None
        self._service: IService | None = None
        self._raft: RaftNode | None = None
        self._descent: Descent | None = None
        self._cluster_time: Callable[[], int] = lambda: 0

    def start(
        self, raft: RaftNode, descent: Descent, identity: Identity, service: IService, cluster_time: Callable[[], int]
    ) -> None:
        """Start dialing the other members.  ``service`` handles what arrives on these connections."""
        self._raft = raft
        self._identity = identity
        self._service = service
        self._cluster_time = cluster_time
        self._descent = descent
        self._dial()

    def introduce(self, identity: Identity) -> None:
        """Set the identity that this member presents on new connections."""
        self._identity = identity
        for link in self._links.values():
            link.identity = identity

    def stop(self) -> None:
        """Close all links; nothing is sent or received after this."""
        self._raft = None
        for link in self._links.values():
            if link.running:
                link.stopService()
        self._links.clear()

    def send(self, member: str, payload: bytes) -> None:
        if self._raft is None:
            return
        purpose = Purpose.SNAPSHOT if is_piece(payload) else Purpose.RAFT
        link = self._links.get((purpose, member))  # there is none to others than members
        if link is None and member in self._members and member != self._node:
            link = self._link(purpose, member)
        connection = link.connection if link is not None else None
        if connection is None:
            connection = self._guests.get(member)
        if connection is not None and self._descent is not None and self._descent.announce(connection):
            connection.send(payload)

    def members_changed(self, members: Mapping[str, str]) -> None:
        former = dict(self._members)
        self._members.changed(members, self._runtime.reactor.seconds())
        for name in self._strangers - members.keys():
            self._is_known(name)
        self._redial(former)

    def members_moved(self, addresses: Mapping[str, str]) -> None:
        """Dial the members at these new addresses; see :meth:`Members.moved`."""
        former = dict(self._members)
        self._members.moved(addresses)
        self._redial(former)

    def _redial(self, former: Mapping[str, str]) -> None:
        for purpose, name in list(self._links):
            if self._members.get(name) != former.get(name):
                link = self._links.pop((purpose, name))
                if link.running:
                    link.stopService()
        if self._raft is not None:
            self._dial()

    def _dial(self) -> None:
        for name in self._members:
            if name != self._node:
                self._link(Purpose.RAFT, name)

    def message_received(self, connection: IConnection, payload: bytes) -> None:
        """Pass a received message to Raft.  Raises Forbidden unless its sender is a trusted metadata server."""
        peer = connection.peer
        if not peer.trusted or peer.role is not Role.META or peer.name == self._node:
            raise Forbidden(f"{self._node} does not accept Raft messages from {peer.name}")
        self._check_folder(peer.name, peer.incarnation)
        if peer.name in self._guests or len(self._guests) < MAX_GUESTS:
            self._guests[peer.name] = connection
        if self._raft is not None and self._descent is not None and self._descent.admits(connection, payload):
            self._raft.receive(peer.name, payload)

    def disconnected(self, connection: IConnection) -> None:
        """Forget an incoming connection that has ended."""
        if self._guests.get(connection.peer.name) is connection:
            del self._guests[connection.peer.name]

    def _check_folder(self, member: str, incarnation: bytes) -> None:
        """Raise an alarm and Forbidden if a member comes with another data folder than the cluster knows."""
        if self._admits(member, incarnation):
            if member in self._strangers:
                self._is_known(member)
            return
        self._strangers.add(member)
        self._alarms.set(
            ProblemKind.METADATA_FOLDER,
            member,
            f"{member} was started with another folder than before, so the others ignore it",
        )
        raise Forbidden(f"{self._node} knows {member} by another data folder")

    def _is_known(self, member: str) -> None:
        self._strangers.discard(member)
        self._alarms.clear(ProblemKind.METADATA_FOLDER, member)

    def _link(self, purpose: Purpose, member: str) -> Link:
        link = self._links.get((purpose, member))
        if link is None:
            assert self._identity is not None
            link = self._links[purpose, member] = Link(
                self._runtime,
                self._members[member],
                self._identity,
                purpose,
                self._service,
                expect=member,
                connected=partial(self._connected, member),
                disconnected=partial(self._disconnected, purpose, member),
                refused=partial(self._refused, member),
                cluster_time=self._cluster_time,
            )
            link.startService()
        return link

    def _connected(self, member: str, connection: IConnection) -> None:
        self._met.add(member)
        try:
            self._check_folder(member, connection.peer.incarnation)
        except Forbidden:
            connection.close()

    def _refused(self, member: str, error: DFSError) -> None:
        """Handle a member's refusal.  After a successful Hello the cause must be our folder, not our key or version."""
        if member in self._met and isinstance(error, Forbidden):
            self._foreign(error.message)

    def _disconnected(self, purpose: Purpose, member: str, error: DFSError) -> None:
        self._met.discard(member)
        if self._raft is not None and purpose is Purpose.RAFT and isinstance(error, Disconnected):
            self._raft.member_refused(member)
