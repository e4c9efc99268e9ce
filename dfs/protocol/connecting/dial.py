"""Opens a connection and finishes Hello.  The time allowed begins once the host's name is looked up."""

import errno
from collections.abc import Callable, Sequence

from twisted.internet.defer import Deferred, fail
from twisted.internet.error import ConnectError, ConnectionRefusedError, NoRouteError
from twisted.internet.error import TimeoutError as ConnectTimeout
from twisted.internet.interfaces import IDelayedCall
from twisted.internet.protocol import Factory
from twisted.python.failure import Failure

from dfs.protocol.connection.connection import Connection
from dfs.protocol.connection.hello import ENTROPY_LENGTH, Handshake
from dfs.protocol.errors import BadRequest, Cancelled, DeadlinePassed, DFSError, Disconnected, NoRoute
from dfs.protocol.interfaces import IConnection, Identity, IService
from dfs.protocol.values import Purpose
from dfs.runtime.address import Address, endpoint, parse_address
from dfs.runtime.errors import SettingError
from dfs.runtime.interfaces import Runtime


def no_time() -> int:
    """Return 0, which is the cluster time that a node states in Hello while it does not know it."""
    return 0


class _Dial:
    """One attempt to connect, from the socket to the end of Hello.  The first success, failure or timeout decides it,
    and whatever else is under way is undone.
    """

    def __init__(self, runtime: Runtime, address: str, make: Callable[[_Dial], Connection], timeout: float) -> None:
        self._runtime = runtime
        self._address = address
        self._make = make
        self._timeout = timeout
        self._timer: IDelayedCall | None = None
        self._resolving: Deferred[None] | None = None
        self._connecting: Deferred[object] | None = None
        self._connection: Connection | None = None
        self._over = False
        self.result: Deferred[IConnection] = Deferred(lambda _: self._fail(Cancelled("the caller gave up")))

    def start(self) -> None:
        """Begin to connect.  Raises SettingError for what is no address."""
        address = parse_address(self._address)
        if own := self._runtime.own_hosts.get(address.host):
            address = Address(own, address.port)
        if address.is_ip:
            self._connect((), address)
        else:
            resolving = self._runtime.names.addresses(address.host)
            self._resolving = resolving.addCallbacks(self._connect, self._not_found, callbackArgs=(address,))

    def _connect(self, hosts: Sequence[str], address: Address) -> None:
        target = endpoint(self._runtime.reactor, address, self._timeout, hosts)
        self._timer = self._runtime.reactor.callLater(self._timeout, self._expired)
        factory = Factory.forProtocol(lambda: self._keep(self._make(self)))
        factory.noisy = False  # a line in the log for each connection tells nobody anything
        connecting = target.connect(factory)
        self._connecting = connecting.addErrback(self._not_connected)

    def _not_found(self, failure: Failure) -> None:
        reason = failure.getErrorMessage()
        self._fail(Disconnected(f"{self._address} cannot be reached: {reason}", nodes=(self._address,)))

    def _keep(self, connection: Connection) -> Connection:
        connection.factory = None
        self._connection = connection
        return connection

    def established(self) -> None:
        """Complete the attempt with its connection, because Hello has finished."""
        if not self._over and self._connection is not None:
            self._finish()
            self.result.callback(self._connection)

    def ended(self, reason: DFSError) -> None:
        """Fail the attempt because the connection ended.  After Hello this has no effect."""
        self._fail(reason)

    def _not_connected(self, failure: Failure) -> None:
        if failure.check(ConnectTimeout):
            self._fail(Disconnected(f"{self._address} did not answer", nodes=(self._address,)))
        elif failure.check(ConnectionRefusedError):
            message = f"{self._address} refuses connections: no server runs there"
            self._fail(Disconnected(message, nodes=(self._address,)))
        elif failure.check(NoRouteError) or getattr(failure.value, "osError", 0) == errno.EHOSTUNREACH:
            self._fail(NoRoute(f"{self._address} cannot be reached: no route leads there", nodes=(self._address,)))
        elif failure.check(ConnectError) and _wraps_failure(failure.value):
            # Twisted says so if the socket reports a hang-up, and would print the inner failure like a traceback.
            self._fail(Disconnected(f"{self._address} cannot be reached: connecting broke off", nodes=(self._address,)))
        elif failure.check(ConnectError):
            self._fail(Disconnected(f"{self._address} cannot be reached: {failure.value}", nodes=(self._address,)))
        else:
            self._fail(Disconnected(f"{self._address} cannot be reached: {failure.getErrorMessage()}"))

    def _expired(self) -> None:
        message = f"{self._address} did not answer within {self._timeout:g} s"
        self._fail(DeadlinePassed(message, nodes=(self._address,)))

    def _fail(self, error: DFSError) -> None:
        if self._over:
            return
        self._finish()
        if self._connection is not None and self._connection.transport is not None:
            self._connection.abort()
        elif self._connecting is not None:
            self._connecting.cancel()
        elif self._resolving is not None:
            self._resolving.cancel()
        self.result.errback(error)

    def _finish(self) -> None:
        self._over = True
        if self._timer is not None and self._timer.active():
            self._timer.cancel()


def _wraps_failure(error: BaseException | None) -> bool:
    return error is not None and any(isinstance(each, Failure) for each in error.args)


def connect(
    runtime: Runtime,
    address: str,
    identity: Identity,
    purpose: Purpose,
    service: IService | None = None,
    expect: str = "",
    timeout: float = 5.0,
    cluster_time: Callable[[], int] = no_time,
) -> Deferred[IConnection]:
    """Connect to ``address`` and say Hello as ``identity``.

    ``expect`` is the name of the node that must be there ("" any); ``cluster_time`` gives ours in ms.  Fails with
    DFSError: Disconnected and DeadlinePassed when nobody answers within ``timeout`` seconds, WrongCluster, Forbidden
    or VersionMismatch when the wrong one does, BadRequest when ``address`` is none.
    """

    def make(dial: _Dial) -> Connection:
        entropy = runtime.entropy(ENTROPY_LENGTH)
        handshake = Handshake(identity, purpose, entropy, cluster_time(), expect, dialer=True)
        return Connection(runtime, handshake, True, service, dial.established, dial.ended)

    dial = _Dial(runtime, address, make, timeout)
    try:
        dial.start()
    except SettingError as error:
        return fail(BadRequest(str(error)))
    return dial.result
