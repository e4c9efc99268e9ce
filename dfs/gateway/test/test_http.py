"""HTTP's flow control and time-outs, and what the end of a connection looks like to the client."""

from socket import SO_RCVBUF, SO_SNDBUF, SOL_SOCKET, create_server
from socket import socket as real_socket
from types import SimpleNamespace

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransportWithDisconnection
from twisted.trial.unittest import SynchronousTestCase

from dfs.gateway import http
from dfs.gateway.http import HIGH_WATER, IDLE_TIMEOUT, HttpServer, Response
from dfs.protocol.errors import Unavailable
from dfs.runtime.reactors import Loop, SharedReactor

GET = b"GET / HTTP/1.1\r\nHost: h\r\n\r\n"
PUT = b"PUT / HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: %d\r\n\r\n"


class Socket(StringTransportWithDisconnection):
    """A transport that is its own socket, with ``room`` bytes of buffer.

    :ivar is_closed_in_order: the socket was closed before the transport could reset it.
    """

    room = 1 << 30
    is_closed_in_order = False

    def close(self):
        self.is_closed_in_order = True

    def fileno(self):
        return -1

    def setTcpNoDelay(self, on):
        pass

    def getHandle(self):
        return self

    def sendmsg(self, pieces):
        if not (taken := b"".join(pieces)[: self.room]):
            raise BlockingIOError
        self.room -= len(taken)
        self.write(taken)
        return len(taken)


class HttpTests(SynchronousTestCase):
    def setUp(self):
        self.clock, self.finished, self.response = Clock(), [], Response(body=b"hello")
        runtime = SimpleNamespace(reactor=self.clock, wall_time=float, descriptors=4)
        self.server = HttpServer(runtime, lambda request: self.respond(request), self.finished.append)

    async def respond(self, request):
        if request.path != "/guest":
            request.share.trust()
        return self.response

    def connect(self, data, room=Socket.room):
        socket = Socket(lenient=True)
        socket.room, socket.protocol = room, self.server.factory(None).buildProtocol(None)
        socket.protocol.makeConnection(socket)
        socket.protocol.dataReceived(data)
        return socket

    def test_sender_is_paused(self):
        """Until the application reads, the sender gets no 100, is paused, and is not taken for idle."""
        ready = Deferred()

        async def respond(request):
            await ready
            return Response(body=b"%d" % len(await request.read(2 * HIGH_WATER)))

        self.respond = respond
        socket = self.connect(PUT % (HIGH_WATER + 1))
        socket.protocol.dataReceived(bytes(HIGH_WATER))
        self.clock.advance(2 * IDLE_TIMEOUT)
        self.assertEqual((socket.value(), socket.producerState, socket.connected), (b"", "paused", True))
        ready.callback(None)
        self.assertEqual((socket.value(), socket.producerState), (b"HTTP/1.1 100 Continue\r\n\r\n", "producing"))
        socket.protocol.dataReceived(b"x")
        self.assertTrue(socket.value().endswith(b"%d" % (HIGH_WATER + 1)))

    def test_refusal_before_the_body(self):
        """A client that waits for 100 gets the refusal instead."""
        self.response = Response(403)
        self.assertRegex(self.connect(PUT % 5).value(), rb"(?s)^HTTP/1.1 403 .*Connection: close")

    def test_refusal_of_an_empty_body(self):
        """It follows a 100, and the connection stays: botocore would misread its next answer otherwise."""
        self.response = Response(404)
        socket = self.connect(PUT % 0)
        self.assertRegex(socket.value(), rb"^HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 404 ")
        self.assertTrue(socket.connected)

    def test_acknowledged_bytes_are_progress(self):
        """A reader stays while the kernel's queue for it shrinks, though the socket never reports room."""
        queued = [1000]
        self.patch(http, "_unacknowledged", lambda socket: queued[0])
        socket = self.connect(GET, room=1)
        for _ in range(5):
            queued[0] -= 1
            self.clock.pump([1] * int(IDLE_TIMEOUT - 5))
        self.assertTrue(socket.connected)
        self.clock.pump([1] * 10)
        self.assertFalse(socket.connected)

    def test_idle_only_with_the_whole_answer(self):
        """The time for the next request counts from the last byte that the client has acknowledged."""
        queued = [3]
        self.patch(http, "_unacknowledged", lambda socket: queued[0])
        socket = self.connect(GET)
        while queued[0]:
            self.clock.pump([1] * int(IDLE_TIMEOUT - 5))
            queued[0] -= 1
        self.clock.pump([1] * int(IDLE_TIMEOUT - 5))
        self.assertTrue(socket.connected)
        self.clock.pump([1] * 10)
        self.assertEqual((socket.connected, socket.is_closed_in_order), (False, True))

    def test_no_reset_after_a_whole_answer(self):
        """The kernel keeps an answer that the client has not taken, whatever ends the connection."""
        self.patch(http, "_unacknowledged", lambda socket: 5)
        crowded_out = self.connect(GET)
        self.clock.advance(1)
        silent = self.connect(GET)
        refused = self.connect(PUT % (2 * HIGH_WATER))
        self.assertFalse(crowded_out.connected)
        self.clock.pump([1] * int(IDLE_TIMEOUT + 5))
        for socket in (crowded_out, silent, refused):
            self.assertEqual((socket.connected, socket.is_closed_in_order), (False, True))

    def test_slow_reader(self):
        """The application writes no faster than the client reads, and the bytes keep their order."""
        written = []

        async def body(write):
            for number in range(3):
                await write(bytes(range(number, 250)))
                written.append(bytes(range(number, 250)))

        self.response = Response(body=body, length=747)
        socket = self.connect(GET, room=400)
        self.assertEqual(len(written), 1)
        socket.room = 1000
        socket.producer.resumeProducing()
        self.assertEqual(socket.value()[-747:], b"".join(written))

    def test_failure_in_a_body(self):
        """Before the first byte it gets a status; after it the connection is cut."""

        async def body(write):
            for piece in pieces:
                await write(piece)
            raise Unavailable("away")

        self.response, pieces = Response(body=body, length=10), []
        self.assertIn(b" 503 ", self.connect(GET).value())
        pieces.append(b"half")
        socket = self.connect(GET)
        self.assertEqual((socket.value()[-4:], socket.connected, socket.is_closed_in_order), (b"half", False, False))

    def test_idle(self):
        """Headers that trickle in, and a reader that takes nothing, are cut."""
        trickling, stalled = self.connect(b"GET"), self.connect(GET, room=1)
        self.clock.advance(IDLE_TIMEOUT - 1)
        trickling.protocol.dataReceived(b" /")
        self.clock.advance(1)
        self.assertEqual((trickling.connected, stalled.connected, self.server.in_flight), (False, False, 0))
        self.assertFalse(stalled.is_closed_in_order)

    def test_limit(self):
        """At the limit an idle connection makes room, and a busy one stays."""
        sockets = [self.connect(GET, room=1), self.connect(GET), self.connect(GET, room=1), self.connect(GET)]
        self.assertEqual([socket.connected for socket in sockets], [True, False, True, False])

    def test_guests_give_way(self):
        """At the limit a guest's connection is closed for a new one, though it is busy."""
        sockets = [self.connect(each, room=1) for each in (GET, GET.replace(b"/ ", b"/guest "), GET)]
        self.assertEqual([socket.connected for socket in sockets], [True, False, True])

    def test_pipelining(self):
        """One request in each turn of the reactor."""
        socket = self.connect(GET + GET.replace(b"GET", b"HEAD") + GET)
        self.assertEqual(len(self.finished), 1)
        self.clock.advance(0)
        self.assertEqual(socket.value().count(b"hello"), 2)
        self.assertEqual([each.sent for each in self.finished], [5, 0, 5])

    def test_malformed(self):
        """What is not HTTP gets 400, and ends the connection."""
        for data in (b"\x16\x03\x01\x02\x00", b"GET / HTTP/1.1\r\n\r\n", b"HEAD /%ff HTTP/1.1\r\nHost: h\r\n\r\n"):
            self.assertRegex(self.connect(data).value(), rb"(?s)^HTTP/1.1 400 .*Connection: close")


class KernelTests(SynchronousTestCase):
    """On a real socket."""

    def test_answer_outlives_its_connection(self):
        """A client that reads only after the gateway has closed the connection gets the whole answer."""
        content = bytes(60_000)
        sent = []
        loop = Loop()
        reactor = SharedReactor(loop)
        self.addCleanup(loop.remove, reactor)

        async def respond(request):
            return Response(body=content)

        server = HttpServer(SimpleNamespace(reactor=reactor, wall_time=float, descriptors=4), respond, sent.append)
        client = real_socket()
        self.addCleanup(client.close)
        client.settimeout(60)
        client.setsockopt(SOL_SOCKET, SO_RCVBUF, 4096)  # so most of the answer stays with the sender
        with create_server(("127.0.0.1", 0)) as listener:
            listener.setsockopt(SOL_SOCKET, SO_SNDBUF, 200_000)
            client.connect(listener.getsockname())
            accepted, _ = listener.accept()
        accepted.setblocking(False)
        server.adopt(accepted, None)
        client.sendall(GET)
        while not sent:
            loop.run_once()

        [connection] = server.connections
        connection.close()
        loop.run_once()  # in which the transport ends
        received = b"".join(iter(lambda: client.recv(1 << 16), b""))
        self.assertEqual(len(received.partition(b"\r\n\r\n")[2]), len(content))
