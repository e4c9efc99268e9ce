"""A first and a further gateway on real sockets.  Each has its own event loop, so the test can hold one up."""

import contextlib
import socket
import ssl
import time
from pathlib import Path
from random import Random
from types import SimpleNamespace

from twisted.trial.unittest import SynchronousTestCase

from dfs.gateway import certificate
from dfs.gateway.http import HttpServer, Response
from dfs.gateway.memory import MemoryBudget
from dfs.gateway.spread import first
from dfs.gateway.spread.balance import CALM_ROUNDS
from dfs.gateway.spread.further import Further
from dfs.gateway.spread.link import ROUND_TICKS
from dfs.gateway.spread.test.test_sharing import ledgers
from dfs.runtime.ledger import Column
from dfs.runtime.reactors import Loop, SharedReactor

WAIT_TIMEOUT = 30.0


class Process:
    """It answers with its name and the client's address."""

    def __init__(self, case, name, ledger):
        self.loop, self.name, self.counted = Loop(), name, []
        self.reactor = SharedReactor(self.loop)
        case.addCleanup(self.kill)
        runtime = SimpleNamespace(reactor=self.reactor, wall_time=time.time, descriptors=16, random=Random(1))
        self.http = HttpServer(runtime, self.respond, self.counted.append, MemoryBudget(self.reactor, ledger=ledger))

    async def respond(self, request):
        if request.path == "/ask" and self.name == "further":
            return await self.part.ask_first(request)
        if request.path == "/ask" and not self.http.admit_guest(request):
            return Response(503)
        return Response(body=f"<{self.name} {request.origin.address}{(await request.read(9)).decode()}>".encode())

    def turn(self):
        self.reactor.callFromThread(lambda: None)  # so that it does not wait
        self.loop.run_once()

    def kill(self):
        self.loop.remove(self.reactor)


class HandOverTests(SynchronousTestCase):
    """The further gateway is in use, and gets the next connections."""

    def setUp(self):
        self.patch(first, "TICK_SECONDS", 3600.0)  # the test ticks
        self.ledger, other = ledgers(self)
        self.first, self.further = self.running = [Process(self, "first", self.ledger), Process(self, "further", other)]
        self.trusted = self.new_certificate()
        self.certificate = certificate.Certificate(lambda: self.pem)
        self.first.part = first.First(self.first.http, self.certificate, time.monotonic)
        self.first.part.start()
        self.addCleanup(self.first.part.stop)
        factories = map(self.first.http.factory, (None, self.certificate.context))
        self.ports = [self.first.reactor.listenTCP(0, each, interface="127.0.0.1").getHost().port for each in factories]
        self.first.part._balance.width = 2
        self.tick(ROUND_TICKS)
        self.assertTrue(self.ledger.wanted[1])
        self.further.part = Further(self.further.http, time.monotonic)
        self.further.http.finished = self.further.part.count
        self.further.part.start()
        self.tick()

    def new_certificate(self):
        files = certificate.self_signed(self.mktemp(), ["127.0.0.1"])
        self.pem = b"".join(Path(each).read_bytes() for each in files)
        return ssl.create_default_context(cafile=files[0])

    def turn(self):
        for process in self.running:
            process.turn()

    def tick(self, count=1):
        for _ in range(count):
            self.first.part._tick(1)
            for _ in range(4):  # a turn is sent and received, and so is its report
                self.turn()
        self.first.part._load.active = 99

    def finish(self, step):
        """Turn the loops until this step on a client's socket does not have to wait."""
        end = time.monotonic() + WAIT_TIMEOUT
        while time.monotonic() < end:
            self.turn()
            with contextlib.suppress(BlockingIOError, ssl.SSLWantReadError):
                return step()
        self.fail("no answer")

    def connect(self, is_secure=False):
        client = socket.create_connection(("127.0.0.1", self.ports[is_secure]), source_address=("127.0.0.7", 0))
        client.setblocking(False)
        if is_secure:
            client = self.trusted.wrap_socket(client, server_hostname="127.0.0.1", do_handshake_on_connect=False)
            self.finish(client.do_handshake)
        self.addCleanup(client.close)
        return client

    def queued(self):
        """A connection that waits in the queue of a further gateway that does not run."""
        self.running = [self.first]
        client = self.connect()
        self.finish(lambda: None)
        self.assertEqual(self.first.http.connections, set())
        return client

    def ask(self, client, path="/", body=""):
        client.sendall(f"PUT {path} HTTP/1.1\r\nHost: h\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
        return self.finish(lambda: client.recv(9999)).decode()

    def test_served_and_counted(self):
        """The further gateway knows the client's address, and the first counts the request once."""
        self.assertIn("<further 127.0.0.7>", self.ask(self.connect()))
        self.tick(2)
        self.assertEqual([each.status for each in self.first.counted], [200])

    def test_question_of_a_guest(self):
        """The first gateway frees the guest's place when it has answered."""
        client = self.connect()
        for _ in range(self.first.http.max_connections):
            self.assertIn("<first", self.ask(client, "/ask"))
        self.assertEqual(self.first.http.in_flight, 0)

    def test_new_certificate(self):
        """The further gateway shows the first one's certificate, also after a change."""
        self.assertIn("<further ", self.ask(self.connect(is_secure=True)))
        self.trusted = self.new_certificate()
        self.certificate.refresh()
        self.tick()
        self.assertIn("<further ", self.ask(self.connect(is_secure=True)))

    def test_question(self):
        """The first answers it, with the client's address and body.  Without a first the answer is 503."""
        client = self.connect()
        self.assertIn("<first 127.0.0.7 body>", self.ask(client, "/ask", " body"))
        self.first.kill()
        self.assertRegex(self.ask(client, "/ask"), r"(?s)^HTTP/1.1 503 .*Connection: close")

    def test_one_limit(self):
        """The limit on connections holds for both together."""
        for _ in range(12):
            self.assertIn(" 200 ", self.ask(self.connect()))
            self.tick()
        self.assertEqual(len(self.first.http.connections) + len(self.further.http.connections), 8)

    def test_hang(self):
        """The first takes back what it has handed over, frees the memory, and later asks for another start."""
        start = self.ledger.wanted[1]
        self.further.http.memory.users.held.add(1000)
        client = self.queued()
        self.tick(first.LATE_TICKS)
        self.assertIn("<first ", self.ask(client))
        self.assertIn("<first ", self.ask(self.connect()))
        self.assertEqual(self.ledger[Column.USERS_HELD].total, 0)
        self.tick(first.HUNG_TICKS)
        self.assertNotEqual(self.ledger.wanted[1], start)

    def test_kill(self):
        """A connection that a killed gateway had not taken yet is not lost."""
        client = self.queued()
        self.further.kill()
        self.assertIn("<first ", self.ask(client))

    def test_rest(self):
        """Out of use it stays wanted until its last connection has ended, which it asks for."""
        client = self.connect()
        self.assertNotIn("Connection: close", self.ask(client))
        self.tick(2 * ROUND_TICKS * CALM_ROUNDS)
        self.assertTrue(self.ledger.wanted[1])
        self.assertRegex(self.ask(client), "(?s)Connection: close.*<further ")
        self.tick(3 * ROUND_TICKS)
        self.assertFalse(self.ledger.wanted[1])
