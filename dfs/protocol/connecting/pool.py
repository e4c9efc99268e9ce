"""A pool of BULK connections for streams of chunks: a few for each address, kept for reuse."""

from collections import deque
from collections.abc import Callable
from typing import Any

from attrs import Factory, define
from twisted.internet.defer import CancelledError, Deferred, DeferredList, fail, succeed
from twisted.python.failure import Failure

from dfs.protocol.connecting.dial import connect, no_time
from dfs.protocol.connecting.hangs import HangDetector
from dfs.protocol.connecting.paths import Paths
from dfs.protocol.errors import DeadlinePassed, DFSError, Disconnected
from dfs.protocol.interfaces import IConnection, Identity
from dfs.protocol.values import Purpose
from dfs.runtime.address import parse_address
from dfs.runtime.interfaces import Runtime

type _Key = tuple[str, str]


@define(eq=False)
class _Slots:
    """The connections to one server, and the callers that wait for one."""

    count: int = 0  # open or being opened
    idle: list[IConnection] = Factory(list)
    waiting: deque[Deferred[IConnection]] = Factory(deque)
    dials: dict[Deferred[IConnection], DFSError | None] = Factory(dict)  # each with the reason why it is being cut


@define(eq=False)
class _Early:
    """A connection that is being opened before anybody asks for it."""

    ended: Deferred[None]
    taker: Deferred[IConnection] | None = None


class BulkPool:
    """A pool of at most ``per_address`` BULK connections to each address.  A caller that needs one more waits for a
    release.

    A connection that is busy with a stream when it is released, that ended, or that holds bytes which its peer did not
    take, is not kept.

    :ivar paths: what its connections have shown of the network.
    """

    def __init__(
        self, runtime: Runtime, identity: Identity, per_address: int = 8, cluster_time: Callable[[], int] = no_time
    ) -> None:
        self.identity = identity
        self._runtime = runtime
        self._per_address = per_address
        self._cluster_time = cluster_time
        self._slots: dict[_Key, _Slots] = {}
        self._keys: dict[IConnection, _Key] = {}
        self._watching: dict[IConnection, Deferred[None]] = {}
        self._early: dict[_Key, _Early] = {}
        self._stopped = False
        self.paths = Paths(runtime.reactor, self._dial, self._cut)
        self._hangs = HangDetector(runtime.reactor, self.paths, self._awaited, self._dial, self._can_dial, self._leave)

    def acquire(self, address: str, expect: str = "") -> Deferred[IConnection]:
        """Take an idle connection, or open a new one.  The caller has it alone until ``release``.  Fails as
        :func:`dfs.protocol.connecting.dial.connect` does.  Cancelling withdraws the request.
        """

        def watch(connection: IConnection) -> IConnection:
            self.paths.watch(address, connection)
            return connection

        return self._take((address, expect)).addCallback(watch)

    def explore(self, address: str, expect: str) -> Deferred[None] | None:
        """Open a connection to a server whose distance is unknown, in order to measure it, and keep it in the pool.
        Returns a shared Deferred that fires when the try has ended in any way, or None if no try runs.
        """
        key = (address, expect)

        def ended(outcome: IConnection | Failure) -> None:
            taker = self._early.pop(key).taker
            if taker is not None and not taker.called:
                taker.callback(outcome)
            elif isinstance(outcome, Failure):
                outcome.trap(DFSError, CancelledError)
            else:
                self.release(outcome)

        if key not in self._early and self.paths.is_unknown(address):
            opening: Deferred[Any] = self._take(key)
            self._early[key] = _Early(opening)
            opening.addBoth(ended)  # type: ignore[unused-awaitable]
        return self._early[key].ended if key in self._early else None

    def _take(self, key: _Key) -> Deferred[IConnection]:
        if self._stopped:
            return fail(Disconnected("the pool of connections was stopped"))
        self.paths.wanted(*key)
        self._hangs.watch()
        early = self._early.get(key)
        if early is not None and early.taker is None:
            early.taker = Deferred()
            return early.taker
        for connection in list(self._slots[key].idle) if key in self._slots else ():
            if self._is_stale(connection):
                self.release(connection)
        slots = self._slots.setdefault(key, _Slots())
        if slots.idle:
            return succeed(slots.idle.pop())
        if slots.count < self._per_address:
            return self._open(key, slots)

        def give_up(waiter: Deferred[IConnection]) -> None:
            if waiter in slots.waiting:
                slots.waiting.remove(waiter)

        waiter: Deferred[IConnection] = Deferred(give_up)
        slots.waiting.append(waiter)
        return waiter

    def release(self, connection: IConnection) -> None:
        """Give a connection back, in whatever state."""
        key = self._keys.get(connection)
        if key is None:
            return  # it ended and is forgotten already
        self.paths.unwatch(key[0], connection)
        if connection.unsent or connection.streaming or self._stopped or self._is_stale(connection):
            if connection.unsent:
                connection.abort()
            else:
                connection.close()
            self._forget(connection)
            return
        slots = self._slots[key]
        if slots.waiting:
            slots.waiting.popleft().callback(connection)
        elif connection not in slots.idle:
            slots.idle.append(connection)

    def _open(self, key: _Key, slots: _Slots) -> Deferred[IConnection]:
        slots.count += 1
        address, expect = key
        began = self._runtime.reactor.seconds()
        dial = self._dial(address, expect)
        slots.dials[dial] = None

        def opened(connection: IConnection) -> IConnection:
            del slots.dials[dial]
            self._hangs.greeted(key)
            self.paths.connected(address, connection, self._runtime.reactor.seconds() - began)
            self._keys[connection] = key
            self._watching[connection] = connection.when_closed().addCallback(lambda reason: self._ended(connection))
            if self._stopped:
                connection.close()
                raise Disconnected("the pool of connections was stopped")
            return connection

        def failed(failure: Failure) -> Failure:
            if (reason := slots.dials.pop(dial)) is not None:
                failure = Failure(reason)
            if failure.check(DeadlinePassed):
                self.paths.unanswered(address)
            self._gone(key, slots)
            return failure

        return dial.addCallbacks(opened, failed)

    def _dial(self, address: str, expect: str) -> Deferred[IConnection]:
        return self._connect(self.identity, address, expect)

    def _connect(self, identity: Identity, address: str, expect: str) -> Deferred[IConnection]:
        return connect(self._runtime, address, identity, Purpose.BULK, None, expect, cluster_time=self._cluster_time)

    def _is_stale(self, connection: IConnection) -> bool:
        """Whether a connection must not be reused; see TicketPool."""
        return False

    def _can_dial(self, address: str) -> bool:
        return not self._runtime.names.is_resolving(parse_address(address).host)

    def _awaited(self) -> dict[_Key, list[IConnection]]:
        """The servers with a connection that is in use or being opened, and all their connections."""
        found: dict[_Key, list[IConnection]] = {
            key: [] for key, slots in self._slots.items() if slots.count > len(slots.idle)
        }
        for connection, key in self._keys.items():
            if key in found:
                found[key].append(connection)
        return found

    def _leave(self, key: _Key, message: str) -> None:
        """Fail all connections, dials and waiters of a server that hangs."""
        slots = self._slots.get(key, _Slots())
        error = DeadlinePassed(message, nodes=(key[0],))
        dials = list(slots.dials)
        waiting = slots.waiting
        slots.waiting = deque()
        self._cut(key[0], message)
        for waiter in waiting:
            if not waiter.called:  # the failure of one may cancel another
                waiter.errback(error)
        for dial in dials:
            if dial in slots.dials:
                slots.dials[dial] = error
                dial.cancel()

    def _cut(self, address: str, message: str) -> None:
        for connection in [each for each, key in self._keys.items() if key[0] == address]:
            connection.abort(Disconnected(message))

    def _ended(self, connection: IConnection) -> None:
        self._watching.pop(connection, None)
        self._forget(connection)

    def _forget(self, connection: IConnection) -> None:
        key = self._keys.pop(connection, None)
        if key is None:
            return
        slots = self._slots[key]
        self.paths.unwatch(key[0], connection)
        if connection in slots.idle:
            slots.idle.remove(connection)
        self._gone(key, slots)

    def _gone(self, key: _Key, slots: _Slots) -> None:
        """Free the slot of a closed or failed connection, and open a new one for the next waiter."""
        slots.count -= 1
        if slots.waiting and not self._stopped:
            waiter = slots.waiting.popleft()

            def opened(connection: IConnection) -> None:
                if waiter.called:  # cancelled meanwhile
                    self.release(connection)
                else:
                    waiter.callback(connection)

            def failed(failure: Failure) -> None:
                if not waiter.called:
                    waiter.errback(failure)

            self._opening = self._open(key, slots).addCallbacks(opened, failed)
        elif slots.count == 0 and not slots.waiting:
            self._slots.pop(key, None)

    def stop(self) -> Deferred[None]:
        """Close all connections, and fail the waiters.  Fires when all are closed."""
        self._stopped = True
        self.paths.stop()
        self._hangs.stop()
        for early in list(self._early.values()):
            early.ended.cancel()
        for slots in list(self._slots.values()):
            while slots.waiting:
                slots.waiting.popleft().errback(Disconnected("the pool of connections was stopped"))
        closing = [connection.when_closed() for connection in self._watching]
        for connection in list(self._watching):
            connection.close()
        return DeferredList(closing, consumeErrors=True).addCallback(lambda results: None)
