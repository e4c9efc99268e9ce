"""Accepts connections: the factory that a listening port is given."""

from collections.abc import Callable, Container
from typing import Any

from twisted.internet.interfaces import IAddress
from twisted.internet.protocol import Factory
from twisted.logger import Logger

from dfs.protocol.connecting.dial import no_time
from dfs.protocol.connection.connection import Connection
from dfs.protocol.connection.hello import ENTROPY_LENGTH, Handshake, no_logins
from dfs.protocol.errors import DFSError, Forbidden
from dfs.protocol.interfaces import Identity, IService
from dfs.protocol.limits import MAX_CONNECTIONS
from dfs.protocol.messages.keys import Claim
from dfs.protocol.values import Purpose
from dfs.runtime.interfaces import Runtime

_log = Logger()
_LOG_INTERVAL = 10.0


class ServerFactory(Factory):
    """Accepts connections up to a limit, which is at most half of the file descriptors.

    At the limit, the oldest idle connection without the cluster key is dropped, so that strangers keep no node out.  If
    there is none, the new connection is closed at once.

    :ivar identity: what we present in Hello; a node that learns its cluster later puts the new identity here.
    :ivar connections: those that are open now, Hello finished or not.
    :ivar secret_of: gives the secret of a client's claim and session token, or raises DFSError.
    :ivar refused: called with the claim and the address of each login that was denied.
    :ivar refused_node: called with the name that a refused node gave, and the number of its cluster key.
    :ivar refused_old: called with the name of a server that is too old, and a message that says so.
    """

    noisy = False

    def __init__(
        self,
        runtime: Runtime,
        identity: Identity,
        service: IService,
        cluster_time: Callable[[], int] = no_time,
        max_connections: int = MAX_CONNECTIONS,
    ) -> None:
        self.identity = identity
        self.connections: dict[Connection, Handshake] = {}
        self.secret_of: Callable[[Claim, bytes], bytes] = no_logins
        self.refused: Callable[[Claim, str], None] = lambda claim, address: None
        self.refused_node: Callable[[str, int], None] = lambda name, key: None
        self.refused_old: Callable[[str, str], None] = lambda name, message: None
        self._runtime = runtime
        self._service = service
        self._cluster_time = cluster_time
        self._max_connections = min(max_connections, runtime.descriptors // 2)  # the others are for files
        self._stopped = False
        self._refused = 0
        self._logged_at = -_LOG_INTERVAL

    def buildProtocol(self, addr: IAddress | None) -> Any:
        if self._stopped or not self._make_space():
            self._note_refusal()
            return None
        # The dialer names the purpose; ours is repeated after it.
        handshake = Handshake(
            self.identity,
            Purpose.CONTROL,
            self._runtime.entropy(ENTROPY_LENGTH),
            self._cluster_time(),
            expect="",
            dialer=False,
            secret_of=self.secret_of,
        )

        def established() -> None:
            """The service was told by the connection itself."""

        def ended(reason: DFSError) -> None:
            self.connections.pop(connection, None)
            if handshake.is_too_old:
                self.refused_old(handshake.their_name, reason.message)
            if handshake.claim is None or handshake.established or not isinstance(reason, Forbidden):
                return
            if not handshake.claim.user:
                self.refused_node(handshake.their_name, handshake.claim.cluster_key)
            else:
                self.refused(handshake.claim, f"{getattr(addr, 'host', '')}:{getattr(addr, 'port', '')}")

        connection = Connection(self._runtime, handshake, False, self._service, established, ended)
        connection.factory = self
        self.connections[connection] = handshake
        return connection

    def _make_space(self) -> bool:
        if len(self.connections) < self._max_connections:
            return True
        stranger = next((connection for connection in self.connections if connection.expendable), None)
        if stranger is None:
            return False
        del self.connections[stranger]
        stranger.abort()
        return True

    def _note_refusal(self) -> None:
        self._refused += 1
        now = self._runtime.reactor.seconds()
        if not self._stopped and now - self._logged_at >= _LOG_INTERVAL:
            _log.warn(
                "{refused} connections were refused: the limit of {limit} is reached",
                refused=self._refused,
                limit=len(self.connections),
            )
            self._refused = 0
            self._logged_at = now

    def close_retired(self, held: Container[int]) -> None:
        """Close the connections that were authenticated by a cluster key that is not in ``held``, or by a ticket of
        one.  Their dialers reconnect.
        """
        for connection, handshake in list(self.connections.items()):
            if handshake.cluster_key is not None and handshake.cluster_key not in held:
                connection.close()

    def stop(self) -> None:
        """Accept no more connections, and close the open ones."""
        self._stopped = True
        for connection in list(self.connections):
            connection.close()


def server_factory(
    runtime: Runtime, identity: Identity, service: IService, cluster_time: Callable[[], int] = no_time
) -> ServerFactory:
    """Make the factory for a server's listening port.  ``cluster_time`` gives our cluster time in ms, for Hello."""
    return ServerFactory(runtime, identity, service, cluster_time)
