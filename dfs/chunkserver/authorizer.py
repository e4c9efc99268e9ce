"""Decides who may read and write chunks on this server.  A chunk server asks nobody: tickets and grants are signed with
the cluster's key, and the answers to heartbeats tell whether the cluster is protected and which keys were revoked.

A refusal here is Forbidden, never final: the client asks metadata for a new ticket or grant, and hears there whether it
has lost the right.
"""

from collections.abc import Callable

from dfs.chunkserver.clock import ClusterClock
from dfs.protocol.errors import Busy, Forbidden
from dfs.protocol.interfaces import IConnection, PeerInfo
from dfs.protocol.messages.keys import Claim, Protection
from dfs.protocol.security.keys import KeyRing, Receipt, Spread
from dfs.protocol.values import ChunkRef, FileId, Grant, GrantKind, ReadGrant, Role


class Authorizer:
    """Checks tickets and grants.  The checks raise Forbidden, or Busy until metadata has been heard from.

    :ivar clients: the open connections that proved a ticket.
    """

    def __init__(self, node: str, keys: KeyRing, clock: ClusterClock, seconds: Callable[[], float]) -> None:
        self._node = node
        self._keys = keys
        self._clock = clock
        self._seconds = seconds
        self._protected: bool | None = None
        self._revoked: frozenset[int] = frozenset()
        self._reported_ms = 0
        self._unregistered_clock = ClusterClock()
        self.clients: dict[IConnection, None] = {}

    def observe(self, protection: Protection, is_current: bool) -> None:
        """Apply what metadata says about protection and revoked keys, and abort the connections of revoked keys.

        :param is_current: False for a follower's, which may lag: it counts only if it is later, and opens nothing.
        """
        is_newer = protection.cluster_time_ms > self._reported_ms
        if not is_current and not (protection.protected and is_newer):
            return

        self._protected = protection.protected
        self._revoked = frozenset(protection.revoked)
        self._reported_ms = protection.cluster_time_ms
        self._unregistered_clock.observe(self._reported_ms, self._seconds(), leads=True)

        for connection in [each for each in self.clients if each.peer.key in self._revoked]:
            connection.abort()

    def secret_of(self, ticket: Claim) -> bytes:
        """Check a ticket, and return the secret that its holder must prove in Hello."""
        self._check_ticket(ticket)
        return self._keys.secret_of(ticket)

    def check_connection(self, connection: IConnection) -> None:
        """Authorise a connection before each request.  A connection does not outlive its ticket."""
        peer = connection.peer
        if peer.trusted:
            return
        if peer.claim is not None:
            try:
                self._check_ticket(peer.claim)
            except Forbidden:
                connection.close()
                raise
        elif self._protected:
            raise Forbidden("permission denied: this cluster is protected", hint="run `dfs login`")

    def check_read(self, peer: PeerInfo, file_id: FileId, grant: ReadGrant | None) -> None:
        """Check the grant of a read that may bring any byte of the content."""
        if not peer.trusted:
            self._check_read(peer.claim, file_id, grant)

    def check_partial_read(self, peer: PeerInfo, file_id: FileId, grant: ReadGrant) -> bytes:
        """Check a partial grant, and return the key that blinds what it hides.

        Such a grant holds even after the protection was turned off.  Servers hear of that at different times, and a
        reader that decodes needs all shards blinded alike.
        """
        if peer.claim is None:
            raise Forbidden("a partial grant needs the ticket of its session")
        now_ms = self._read_clock.now_ms(self._seconds())
        return self._keys.check_partial_read(grant, peer.claim.session, file_id, now_ms)

    def check_write(self, peer: PeerInfo, grant: Grant, ref: ChunkRef, spread: Spread) -> None:
        """Check the grant of a write.  A put that a chunk server forwards is exempt: its primary, which alone knows the
        session, has checked it.
        """
        self._check_heard(self._clock.known)
        if grant.kind is GrantKind.PUT and peer.trusted and peer.role is Role.CHUNK:
            return

        now_ms = self._clock.now_ms(self._seconds())
        session = peer.claim.session if peer.claim else b""
        self._keys.check(grant, grant.kind, ref.file_id, ref.index, ref.generation, now_ms, spread, session)

    def sign_receipt(self, receipt: Receipt) -> bytes:
        return self._keys.sign_receipt(receipt)

    @property
    def _read_clock(self) -> ClusterClock:
        """The clock by which read grants and tickets expire.  An unregistered server has a fallback clock: it takes no
        chunks, but may hold the last replica of one.
        """
        return self._clock if self._clock.known else self._unregistered_clock

    def _check_read(self, ticket: Claim | None, file_id: FileId, grant: ReadGrant | None) -> None:
        if self._protected is False:
            return
        if ticket is None or grant is None:
            self._check_heard(self._protected is not None)
            raise Forbidden("this cluster is protected: a read needs a grant from metadata")
        self._keys.check_read(grant, ticket.session, file_id, self._read_clock.now_ms(self._seconds()))

    def _check_ticket(self, ticket: Claim) -> None:
        clock = self._read_clock
        self._check_heard(clock.known)
        if ticket.key in self._revoked:
            raise Forbidden("the key of this ticket was revoked")
        if clock.latest_ms(self._seconds()) >= ticket.expires_ms:
            raise Forbidden("the ticket has expired", hint="ask the metadata servers for a new one")

    def _check_heard(self, has_heard: bool) -> None:
        if not has_heard:
            raise Busy(f"{self._node} has not reached the metadata servers yet", nodes=(self._node,))
