"""Requests from one metadata member to another, over CONTROL connections that are opened when first needed."""

from collections.abc import Callable, Mapping

from twisted.internet.defer import CancelledError, Deferred, DeferredList
from twisted.logger import Logger

from dfs.protocol.connecting.control_pool import ControlConnections
from dfs.protocol.errors import DFSError, Forbidden, InternalError, Unavailable
from dfs.protocol.interfaces import Identity
from dfs.protocol.values import Role
from dfs.runtime.interfaces import Runtime

_log = Logger()

TIMEOUT = 2.0
"""Seconds for a connection, and for an answer."""


class Peers:
    """
    The control connections to the other metadata servers.

    :param node: our own name.
    :param addresses: the members' addresses by name, as they are known at each moment.
    :param admits: whether this incarnation of a member may speak.
    """

    def __init__(
        self, runtime: Runtime, node: str, addresses: Mapping[str, str], admits: Callable[[str, bytes], bool]
    ) -> None:
        self._node = node
        self._runtime = runtime
        self._addresses = addresses
        self._admits = admits
        self._connections: ControlConnections | None = None

    def start(self, identity: Identity) -> None:
        """Enable requests to the other members, under this identity."""
        self._connections = ControlConnections(self._runtime, identity, None)

    def introduce(self, identity: Identity) -> None:
        """Set the identity that this member presents on new connections."""
        if self._connections is not None:
            self._connections.identity = identity

    def stop(self) -> Deferred[None] | None:
        """Close all connections.  Returns a Deferred that fires when they are closed, or None if they were never
        started.
        """
        connections = self._connections
        self._connections = None
        return connections.stop() if connections is not None else None

    async def ask[Answer](self, member: str, request: object, answer: type[Answer]) -> Answer:
        """Send a request to a member, and return its answer.  Raises DFSError."""
        connections = self._connections  # stop() may come while this waits
        if connections is None or member not in self._addresses:
            raise Unavailable(f"{member} cannot be reached now")
        address = self._addresses[member]
        connection = await connections.get(address, TIMEOUT)
        peer = connection.peer
        if not (peer.trusted and peer.role is Role.META and peer.name == member):
            raise Forbidden(f"found {peer.name} at {address}, but expected {member}")
        if not self._admits(member, peer.incarnation):
            raise Forbidden(f"{member} runs on a data folder that the cluster does not know")
        try:
            found = await connection.call(request, TIMEOUT)
        except DFSError as error:
            connections.failed(connection, address, error)
            raise
        if not isinstance(found, answer):
            raise InternalError(f"{member} answered with {type(found).__name__} instead of {answer.__name__}")
        return found

    async def ask_all[Answer](self, request: object, answer: type[Answer]) -> dict[str, Answer]:
        """Send a request to all other members, and return their answers by name.  Members that are down or do not know
        the request are left out.
        """
        found: dict[str, Answer] = {}

        async def one(member: str) -> None:
            try:
                found[member] = await self.ask(member, request, answer)
            except DFSError, CancelledError:
                return

        others = [member for member in self._addresses if member != self._node]
        asked = await DeferredList([Deferred.fromCoroutine(one(member)) for member in others], consumeErrors=True)
        for succeeded, result in asked:
            if not succeeded:
                _log.failure("a request to another metadata server failed", result)
        return found
