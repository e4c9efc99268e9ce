"""Connections come, stay, and are shared: dialling, listening, links, pools."""

import gc
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.internet.endpoints import TCP4ServerEndpoint
from twisted.internet.error import ConnectError, ConnectionLost
from twisted.internet.interfaces import IProtocolFactory
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.task import deferLater
from twisted.internet.testing import MemoryReactorClock
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from dfs.protocol.connecting import link
from dfs.protocol.connecting.dial import connect
from dfs.protocol.connecting.leader import LeaderCaller
from dfs.protocol.connecting.link import Link
from dfs.protocol.connecting.pool import BulkPool
from dfs.protocol.errors import (
    BadRequest,
    Cancelled,
    DeadlinePassed,
    DFSError,
    Disconnected,
    Forbidden,
    Unavailable,
    WrongCluster,
)
from dfs.protocol.interfaces import IConnection
from dfs.protocol.messages import Lease
from dfs.protocol.test.nodes import ASK, PORT, Source, Testbed, identity, put_request
from dfs.protocol.values import BLOCK, Purpose, Role
from dfs.runtime.names import Names

CHUNK = identity(Role.CHUNK, "chunk-1")


class ConnectTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.bed = Testbed()

    def connect(self, address: str, **settings: Any) -> Deferred[IConnection]:
        """Dial from the host of the test."""
        return connect(self.bed.here.runtime, address, CHUNK, Purpose.CONTROL, **settings)

    def failure_of(self, waiting: Deferred[Any], expected: type[DFSError]) -> Any:
        """The error that it fails with."""
        return self.assertRaises(expected, self.bed.until, waiting)

    def test_nobody_listens(self) -> None:
        """A refused connection is Disconnected, with the address in its sentence."""
        error = self.failure_of(self.connect(f"{self.bed.there.ip}:9"), Disconnected)
        self.assertIn(f"{self.bed.there.ip}:9", error.message)

    def test_hang_up_while_connecting(self) -> None:
        """The message does not show Twisted's inner failure, which reads like a traceback in the log."""
        reactor = MemoryReactorClock()
        dialling = connect(evolve(self.bed.here.runtime, reactor=reactor), "10.0.0.9:7", CHUNK, Purpose.CONTROL)
        factory = reactor.tcpClients[0][2]
        factory.clientConnectionFailed(None, Failure(ConnectError(string=Failure(ConnectionLost()))))
        error = self.failureResultOf(dialling, Disconnected).value
        self.assertEqual(error.message, "10.0.0.9:7 cannot be reached: connecting broke off")

    def test_no_address(self) -> None:
        """What is no address is refused with a sentence."""
        self.assertIn("nonsense", self.failureResultOf(self.connect("nonsense"), BadRequest).value.message)

    def test_nobody_answers(self) -> None:
        """A host that is out of reach is given up after the time allowed."""
        self.bed.world.partition("here", "there")
        self.failure_of(self.connect(self.bed.address, timeout=2.0), DeadlinePassed)

    def test_mute_listener(self) -> None:
        """A listener that accepts and says nothing is given up after the time allowed, and let go of."""
        mute = Factory.forProtocol(Protocol)
        self.bed.until(TCP4ServerEndpoint(self.bed.there.reactor, 7777).listen(mute))
        self.failure_of(self.connect(f"{self.bed.there.ip}:7777", timeout=2.0), DeadlinePassed)
        self.bed.run()
        self.assertEqual(self.bed.here.reactor.getDelayedCalls(), [])

    def test_cancel(self) -> None:
        """A dialling that is cancelled leaves nothing behind, in whatever phase."""
        for wait in (0.0, 0.0001, 0.0005, 0.001, 0.0015, 0.002):
            dialling = self.connect(self.bed.address)
            self.bed.run(wait)
            if dialling.called:
                self.successResultOf(dialling).abort()
                continue
            dialling.cancel()
            self.failureResultOf(dialling, Cancelled)
        self.bed.run(20)
        self.assertEqual(len(self.bed.factory.connections), 0)
        self.assertEqual(self.bed.here.reactor.getDelayedCalls(), [])

    def test_refused_with_the_reason(self) -> None:
        """The dialer learns why the listener will not have it."""
        dialling = connect(
            self.bed.here.runtime, self.bed.address, identity(Role.CHUNK, "x", b"y" * 32), Purpose.CONTROL
        )
        self.assertIn("another cluster key", self.failure_of(dialling, Forbidden).message)
        self.failure_of(self.connect(self.bed.address, expect="meta-2"), WrongCluster)
        self.bed.run()
        self.assertEqual(len(self.bed.factory.connections), 0)

    def test_identity_may_change(self) -> None:
        """A listener that learns its cluster later says so from the next connection on."""
        verifyObject(IProtocolFactory, self.bed.factory)
        self.bed.factory.identity = identity(Role.META, "meta-1", cluster=b"d" * 16)
        self.failure_of(self.connect(self.bed.address), WrongCluster)

    def test_stop(self) -> None:
        """A stopped listener closes what is open and takes no more."""
        connection = self.bed.dial()
        self.bed.factory.stop()
        self.bed.until(connection.when_closed())
        self.failure_of(self.connect(self.bed.address), Disconnected)


class LinkTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.bed = Testbed()
        self.events: list[Any] = []

    def link(self, who: Any = CHUNK) -> Link:
        """A started link to the node."""
        link = Link(
            self.bed.here.runtime,
            self.bed.address,
            who,
            Purpose.CONTROL,
            connected=lambda connection: self.events.append("connected"),
            disconnected=lambda error: self.events.append("disconnected"),
            refused=lambda error: self.events.append(type(error).__name__),
        )
        link.startService()
        return link

    def test_connects(self) -> None:
        """A link connects, tells of it, and gives its connection to whoever waits."""
        link = self.link()
        connection = self.bed.until(link.when_connected())
        self.assertIs(link.connection, connection)
        self.assertIs(self.successResultOf(link.when_connected()), connection)
        self.assertEqual(self.bed.until(connection.call(ASK, 5)), Lease(7))
        self.assertEqual(self.events, ["connected"])

    def test_comes_back(self) -> None:
        """A link that lost its connection has another soon."""
        link = self.link()
        self.bed.until(link.when_connected())
        self.bed.until(lambda: self.bed.service.connections)
        self.bed.service.connections[0].abort()
        self.bed.until(lambda: link.connection is None)
        self.bed.until(link.when_connected())
        self.assertEqual(self.events, ["connected", "disconnected", "connected"])

    def test_waits_for_a_node_that_is_down(self) -> None:
        """A link goes on trying while nobody listens, a bounded number of times."""
        self.bed.there.kill()
        link = self.link()
        self.bed.run(60)
        self.assertIsNone(link.connection)
        self.assertGreater(len(self.events), 15)
        self.assertLess(len(self.events), 120)

    def test_says_that_nobody_is_there(self) -> None:
        """S18: a node that is not reached for a while is named in the log once, and once more when it is back."""
        told: list[str] = []
        self.patch(link._log, "warn", lambda text, **fields: told.append(text.format(**fields)))
        self.patch(link._log, "info", lambda text, **fields: told.append(text.format(**fields)))
        self.bed.there.kill()
        started = self.link()
        self.bed.run(10)
        self.assertEqual(told, [])
        self.bed.run(100)
        (line,) = told
        self.assertIn(f"{self.bed.address} refuses connections", line)
        started._reached()
        self.assertEqual(told[1:], [f"{self.bed.address} is reachable again"])

    def test_refused(self) -> None:
        """A link that is refused tells why and tries seldom."""
        self.link(identity(Role.CHUNK, "chunk-1", cluster=b"z" * 16))
        self.bed.run(60)
        refusals = self.events.count("WrongCluster")
        self.assertGreater(refusals, 3)
        self.assertLess(refusals, 13)

    def test_stop(self) -> None:
        """A stopped link closes, fails who waits, and never comes back."""
        link = self.link()
        self.bed.until(link.when_connected())
        link.stopService()
        self.bed.run(30)
        self.assertIsNone(link.connection)
        self.assertEqual(len(self.bed.factory.connections), 0)
        self.bed.there.kill()
        link.startService()
        waiting = link.when_connected()
        self.bed.run(1)
        link.stopService()
        self.failureResultOf(waiting, Disconnected)
        self.bed.run(20)
        self.assertEqual(self.bed.here.reactor.getDelayedCalls(), [])


class PoolTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.bed = Testbed()
        self.pool = BulkPool(self.bed.here.runtime, CHUNK, per_address=2)

    def acquire(self) -> Deferred[IConnection]:
        """One more connection."""
        return self.pool.acquire(self.bed.bulk_address, "chunk-9")

    def test_reuse(self) -> None:
        """A released connection serves the next."""
        first = self.bed.until(self.acquire())
        self.assertEqual(first.peer.purpose, Purpose.BULK)
        self.pool.release(first)
        self.assertIs(self.successResultOf(self.acquire()), first)

    def test_limit(self) -> None:
        """Above the limit one waits for a release, in order."""
        first = self.bed.until(self.acquire())
        second = self.bed.until(self.acquire())
        third, fourth = self.acquire(), self.acquire()
        self.bed.run()
        self.assertNoResult(third)
        self.pool.release(second)
        self.assertIs(self.successResultOf(third), second)
        self.assertNoResult(fourth)
        first.abort()
        self.assertIsNot(self.bed.until(fourth), first)
        self.assertEqual(len(self.bed.bulk.connections), 2)

    def test_lost_while_idle(self) -> None:
        """An idle connection that ended is not handed out."""
        first = self.bed.until(self.acquire())
        self.pool.release(first)
        self.bed.until(lambda: self.bed.service.connections)
        self.bed.service.connections[0].abort()
        self.bed.run()
        self.assertIsNot(self.bed.until(self.acquire()), first)

    def test_busy_is_not_kept(self) -> None:
        """A connection that is released in the middle of a stream is closed: nobody inherits half a chunk."""
        first = self.bed.until(self.acquire())
        put = first.open_put(put_request(), 30)
        Source(put, 1).start()
        self.pool.release(first)
        self.assertIsNot(self.bed.until(self.acquire()), first)
        self.failureResultOf(put.answer, Disconnected)

    def test_clogged_is_not_kept(self) -> None:
        """A connection that holds what its peer did not take is cut, though its stream is over: the next stream would
        wait behind it."""
        first = self.bed.until(self.acquire())
        self.bed.service.sink.pause_at = 1
        put = first.open_put(put_request(), 30)
        Source(put, 16 * BLOCK).start()
        self.bed.run()
        put.answer.cancel()
        self.failureResultOf(put.answer, Cancelled)
        self.assertFalse(first.streaming)
        self.pool.release(first)
        self.assertIsNot(self.bed.until(self.acquire()), first)
        self.successResultOf(first.when_closed())

    def test_unreachable(self) -> None:
        """A failed dialling frees its place, and those that wait get their own error."""
        self.bed.there.kill()
        waiting = [self.acquire() for _ in range(5)]
        self.bed.run(10)
        for each in waiting:
            self.failureResultOf(each, Disconnected)
        self.assertEqual(self.pool._slots, {})

    def test_cancelled_waiting(self) -> None:
        """A waiter that gave up takes no connection from the next."""
        first = self.bed.until(self.acquire())
        self.bed.until(self.acquire())
        third, fourth = self.acquire(), self.acquire()
        third.addErrback(lambda failure: None).cancel()
        self.pool.release(first)
        self.assertIs(self.successResultOf(fourth), first)

    def test_cancelled_dialling(self) -> None:
        """A dialling that was cancelled frees its place."""
        for _ in range(5):
            waiting = self.acquire()
            waiting.cancel()
            self.failureResultOf(waiting, Cancelled)
        self.bed.until(self.acquire())
        self.bed.until(self.acquire())

    def test_stop(self) -> None:
        """Stopping closes everything and fails whoever waits."""
        first = self.bed.until(self.acquire())
        self.bed.until(self.acquire())
        third = self.acquire()
        stopping = self.pool.stop()
        self.failureResultOf(third, Disconnected)
        self.bed.until(stopping)
        self.bed.run()
        self.assertEqual(len(self.bed.bulk.connections), 0)
        self.pool.release(first)
        self.failureResultOf(self.acquire(), Disconnected)

    def test_stop_is_given_up(self) -> None:
        """Who waits no longer for the connections to close leaves no failure for the log."""
        self.bed.until(self.acquire())
        self.pool.stop().cancel()
        self.bed.run()
        gc.collect()
        self.assertEqual((self.flushLoggedErrors(), len(self.bed.bulk.connections)), ([], 0))


class NameTests(SynchronousTestCase):
    """Nodes that are named by host names, with a name server that takes 5.1 s for each answer."""

    def setUp(self) -> None:
        self.bed = Testbed()
        self.asked = 0
        here = self.bed.here.runtime
        self.runtime = evolve(here, names=Names(here.reactor, self.look_up))

    def look_up(self, function: Any, host: str) -> Deferred[Any]:
        """What the thread would find, later."""
        self.asked += 1
        found = {"there.example": (self.bed.there.ip,), "two.example": ("10.9.9.9", self.bed.there.ip)}
        return deferLater(self.bed.here.reactor, 5.1, lambda: found[host])

    def test_outside_the_timeout(self) -> None:
        """The look-up does not count towards the time in which a node must answer."""
        dialling = connect(self.runtime, f"there.example:{PORT}", CHUNK, Purpose.CONTROL, timeout=1.0)
        self.bed.until(dialling).close()

    def test_several_addresses(self) -> None:
        """Of a name's addresses the one that answers is taken."""
        dialling = connect(self.runtime, f"two.example:{PORT}", CHUNK, Purpose.CONTROL, timeout=2.0)
        self.bed.until(dialling).close()

    def test_cancel(self) -> None:
        """A dialling that is cancelled while the name is looked up connects to nobody."""
        dialling = connect(self.runtime, f"there.example:{PORT}", CHUNK, Purpose.CONTROL)
        dialling.cancel()
        self.failureResultOf(dialling, Cancelled)
        self.bed.run(20)
        self.assertEqual(len(self.bed.factory.connections), 0)

    def test_retries_share(self) -> None:
        """Whoever asks for the leader again and again waits for one look-up, and gets the answer."""
        self.bed.service.answer = Lease(7)
        caller = LeaderCaller(self.runtime, identity(Role.CLIENT, "client", b"", b""), [f"there.example:{PORT}"])
        self.assertEqual(self.bed.until(caller.call(ASK)), Lease(7))
        self.assertEqual(self.asked, 1)

    def test_says_what_it_waits_for(self) -> None:
        """Where the name servers answer too late, that is the reason given."""
        caller = LeaderCaller(self.runtime, identity(Role.CLIENT, "client", b"", b""), [f"there.example:{PORT}"])
        error = self.assertRaises(Unavailable, self.bed.until, caller.call(ASK, patience=3.0))
        self.assertIn("the DNS servers have not answered", error.message)
