"""A pool of CONTROL connections, one for each address, each opened when it is first needed."""

from collections.abc import Callable
from functools import partial

from twisted.internet.defer import Deferred, DeferredList, fail, succeed
from twisted.python.failure import Failure

from dfs.protocol.connecting.dial import connect
from dfs.protocol.connecting.probes import Probes
from dfs.protocol.errors import DeadlinePassed, DFSError, Disconnected
from dfs.protocol.interfaces import IConnection, Identity, IService
from dfs.protocol.values import Purpose
from dfs.runtime.address import parse_address
from dfs.runtime.interfaces import Runtime


class ControlConnections:
    """
    Control connections by address.  Callers that ask for one while it is being opened share the attempt.

    :ivar identity: what we say of ourselves on connections made from now on.
    :ivar cluster: the cluster id that the first to answer named, b"" before.
    :ivar watcher: is given each new connection, before those that wait for it.
    """

    def __init__(self, runtime: Runtime, identity: Identity, service: IService | None) -> None:
        self.identity = identity
        self.cluster = identity.cluster
        self.watcher: Callable[[IConnection], None] = lambda connection: None
        self._runtime = runtime
        self._service = service
        self._open: dict[str, IConnection] = {}
        self._opening: dict[str, Deferred[None]] = {}
        self._waiting: dict[str, list[Deferred[IConnection]]] = {}
        self._watching: dict[IConnection, Deferred[None]] = {}
        self._time_ms = 0
        self._time_at = 0.0
        self._stopped = False
        self.probes = Probes(runtime.reactor, lambda address: connect(runtime, address, self.identity, Purpose.CONTROL))

    def cluster_time_ms(self) -> int:
        """An estimate of the cluster time, from the Hellos so far and our monotonic clock since.  It is 0 before the
        first Hello, and never goes back.
        """
        if not self._time_ms:
            return 0
        return self._time_ms + int((self._runtime.reactor.seconds() - self._time_at) * 1000)

    def get(self, address: str, timeout: float, wait: float | None = None) -> Deferred[IConnection]:
        """Get the connection to ``address``, and open it if there is none.  Fails as
        :func:`dfs.protocol.connecting.dial.connect` does.

        ``timeout`` bounds an attempt that this call begins.  After ``wait`` seconds (by default ``timeout``) the call
        fails with DeadlinePassed.  Neither that nor cancelling ends the attempt, so a later call shares it.
        """
        if self._stopped:
            return fail(Disconnected("the connections were stopped"))
        if address in self._open:
            return succeed(self._open[address])
        waiting = self._waiting.setdefault(address, [])
        waiter: Deferred[IConnection] = Deferred(lambda cancelled: waiting.remove(cancelled))
        waiting.append(waiter)
        if address not in self._opening:
            opening = connect(
                self._runtime,
                address,
                self.identity,
                Purpose.CONTROL,
                self._service,
                timeout=timeout,
                cluster_time=self.cluster_time_ms,
            ).addCallbacks(self._opened, self._not_opened, callbackArgs=(address,), errbackArgs=(address,))
            if not opening.called:
                self._opening[address] = opening
        if not waiter.called:
            wait = timeout if wait is None else min(wait, timeout)
            waiter.addTimeout(wait, self._runtime.reactor, partial(self._no_answer, address))  # type: ignore[unused-awaitable]
        return waiter

    def _no_answer(self, address: str, _: object, wait: float) -> IConnection:
        if self._runtime.names.is_resolving(parse_address(address).host):
            raise DeadlinePassed(
                f"{address} cannot be reached yet: the DNS servers have not answered", nodes=(address,)
            )
        raise DeadlinePassed(f"{address} did not answer within {wait:g} s", nodes=(address,))

    def _opened(self, connection: IConnection, address: str) -> None:
        self._opening.pop(address, None)
        self._open[address] = connection
        self.cluster = self.cluster or connection.cluster
        if connection.cluster_time_ms > self.cluster_time_ms():
            self._time_ms = connection.cluster_time_ms
            self._time_at = self._runtime.reactor.seconds()
        self._watching[connection] = connection.when_closed().addCallback(lambda _: self._lost(connection, address))
        self.watcher(connection)
        for waiter in list(self._waiting.pop(address, [])):
            if not waiter.called:
                waiter.callback(connection)

    def _not_opened(self, failure: Failure, address: str) -> None:
        self._opening.pop(address, None)
        for waiter in list(self._waiting.pop(address, [])):
            if not waiter.called:
                waiter.errback(failure)

    def failed(self, connection: IConnection, address: str, error: DFSError) -> None:
        """Note that a call on a connection failed.  If the connection ended or was silent, the next caller gets a new
        one, because a connection that a firewall forgot never reports its end.  Calls that still wait on a silent one
        may yet be answered.
        """
        if isinstance(error, Disconnected):
            self._forget(connection, address)
            connection.abort()
        elif isinstance(error, DeadlinePassed):
            self._forget(connection, address)
            connection.retire()
            if not connection.is_local:
                self.probes.start(address)

    def retire(self) -> None:
        """Stop using the open connections.  Calls under way are still answered, and later ones get new connections."""
        while self._open:
            self._open.popitem()[1].retire()

    def _forget(self, connection: IConnection, address: str) -> None:
        if self._open.get(address) is connection:
            del self._open[address]

    def _lost(self, connection: IConnection, address: str) -> None:
        self._watching.pop(connection, None)
        self._forget(connection, address)

    def stop(self) -> Deferred[None]:
        """Close all connections.  The Deferred fires when they are closed."""
        self._stopped = True
        self.probes.stop()
        for opening in list(self._opening.values()):
            opening.cancel()
        closing = [connection.when_closed() for connection in self._watching]
        for connection in list(self._watching):
            connection.close()
        return DeferredList(closing, consumeErrors=True).addCallback(lambda results: None)
