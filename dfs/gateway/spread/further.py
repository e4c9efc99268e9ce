"""A further gateway's part: it serves the connections that the first hands to it, and reports its requests."""

import socket
from collections import deque
from collections.abc import Callable
from itertools import count
from typing import Any

from twisted.internet.defer import Deferred

from dfs.gateway.certificate import Certificate
from dfs.gateway.console.call import MAX_BODY
from dfs.gateway.http import Exchange, HttpError, HttpServer, Request, Response
from dfs.gateway.spread.balance import SHED_ALL
from dfs.gateway.spread.link import Answer, Gauge, Link, Question, Report, Turn, send_sockets, serve_queue

MAX_UNREPORTED = 50_000  # requests; the oldest are not counted if the first gateway hangs for so long
ANSWER_TIMEOUT = 30.0  # seconds for an answer of the first gateway


def _first_is_away(*_: object) -> Response:
    raise HttpError(503, "The gateway is being started again. Try again in a moment.")


class Further:
    """
    The part of a further gateway that takes connections from the first.  The reactor reads its queue through it.

    :param waited: see :class:`~dfs.gateway.spread.link.Gauge`.
    """

    def __init__(self, http: HttpServer, waited: Callable[[], float]) -> None:
        self._http = http
        self._reactor = http.runtime.reactor
        self._gauge = Gauge(http, waited)
        self._link = Link(self._receive, self._lose)
        self._is_linked = False
        self._certificate: Certificate | None = None
        self._pem = b""
        self._unreported: deque[Exchange] = deque(maxlen=MAX_UNREPORTED)
        self._numbers = count()
        self._questions: dict[int, Deferred[Response]] = {}  # at most one for each connection

    def start(self) -> None:
        """
        Introduce this process to the first gateway.  If the lobby is full, the first gateway hangs; then this one has
        nothing to do.
        """
        ledger = self._http.memory.ledger
        ours, theirs = socket.socketpair()
        entrance, self._queue = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._queue.setblocking(False)
        with ledger.lobby() as lobby, theirs, entrance:
            send_sockets(lobby, b"%d %d" % (ledger.row, ledger.wanted[ledger.row]), [theirs, entrance, self._queue])
        self._is_linked = True
        self._link.adopt(self._reactor, ours)
        self._reactor.addReader(self)

    def stop_taking(self) -> None:
        """Stop taking connections.  Without reports the first gateway takes back what is in the queue."""
        self._reactor.removeReader(self)
        self._queue.close()

    def stop(self) -> None:
        """Send a final report and close the link, after the last request."""
        if self._is_linked:
            self._report()
            transport: Any = self._link.transport
            transport.loseConnection()

    def count(self, exchange: Exchange) -> None:
        self._unreported.append(exchange)

    async def ask_first(self, request: Request, max_body: int = MAX_BODY) -> Response:
        """Forward a request to the first gateway, and return its response.  Raises HttpError."""
        body = await request.read(max_body) if request.length != 0 else b""
        if not self._is_linked:
            return _first_is_away()
        number = next(self._numbers)
        answer = self._questions[number] = Deferred(lambda _: self._forget(number))
        address = request.raw_path, request.raw_query, request.path, request.query
        self._link.send(Question(number, request.method, *address, request.headers, request.origin, body))
        return await answer.addTimeout(ANSWER_TIMEOUT, self._reactor).addErrback(_first_is_away)

    def _forget(self, number: int) -> None:
        del self._questions[number]

    def _receive(self, message: Turn | Answer) -> None:
        if isinstance(message, Answer):
            if waiting := self._questions.pop(message.number, None):
                waiting.callback(Response(message.status, message.headers, message.body))
            return
        if message.certificate:
            self._pem = message.certificate
            self._certificate = self._certificate or Certificate(lambda: self._pem)
            self._certificate.refresh()  # this source touches no disk
        if message.shed is not None:
            self._http.shed = message.shed
        if not self._http.stopping:
            self._report()

    def _report(self) -> None:
        self._link.send(Report(self._gauge.read(), list(self._unreported)))
        self._unreported.clear()

    def _lose(self) -> None:
        """Stop taking connections, because the first gateway has ended or has dismissed this one.  `dfs serve` stops
        the process soon.
        """
        self._is_linked = False
        self._http.shed = SHED_ALL
        self.stop_taking()
        for waiting in list(self._questions.values()):
            waiting.cancel()

    # ---- the queue, as a reader of the reactor

    def fileno(self) -> int:
        return self._queue.fileno()

    def logPrefix(self) -> str:
        return "queue"

    def doRead(self) -> None:
        serve_queue(self._queue, self._http, self._certificate.context if self._certificate else None)

    def connectionLost(self, reason: object) -> None:
        self._queue.close()
