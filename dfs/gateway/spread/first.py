"""The first gateway's part: it asks for further ones, hands them connections, and counts their requests as its own.

Time is counted in ticks, so a first gateway that was held up itself does not blame the others.
"""

import socket
from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Any

from attrs import define, field
from twisted.internet.defer import Deferred
from twisted.logger import Logger

from dfs.gateway.certificate import Certificate
from dfs.gateway.http import HttpServer, Request, Response
from dfs.gateway.memory import Share
from dfs.gateway.spread.balance import Balance, Load
from dfs.gateway.spread.link import (
    PLAIN,
    ROUND_TICKS,
    SECURE,
    TICK_SECONDS,
    Answer,
    Gauge,
    Link,
    Question,
    Report,
    Turn,
    next_sockets,
    send_sockets,
    serve_queue,
)
from dfs.runtime.periodic import Ticker

LATE_TICKS = (
    4  # ticks without a report after which a further gateway gets no connections, and holds nothing in the ledger
)
HUNG_TICKS = 80  # the same, after which it is replaced

_log = Logger()


@define
class _Further:
    """The first gateway's record of one further gateway process.

    :ivar queue: the end to write and the end to read; empty until it has come to the lobby.
    :ivar load: None until it has reported.
    :ivar certificate: the one that it was sent last.
    """

    link: Link | None = None
    queue: list[socket.socket] = field(factory=list)
    load: Load | None = None
    silent_ticks: int = 0
    certificate: bytes = field(default=b"", repr=False)


class First:
    """
    The part of the first gateway that hands connections over to further gateways.

    :param waited: see :class:`~dfs.gateway.spread.link.Gauge`.
    """

    def __init__(self, http: HttpServer, certificate: Certificate | None, waited: Callable[[], float]) -> None:
        self._http = http
        self._certificate = certificate
        self._ledger = http.memory.ledger
        self._reactor = http.runtime.reactor
        self._balance = Balance(self._ledger.rows)
        self._gauge = Gauge(http, waited)
        self._load = Load()
        self._further: dict[int, _Further] = {}  # those that are wanted, by row
        self._ticks = 0
        self._ticker = Ticker(self._reactor, TICK_SECONDS, self._tick)

    def start(self) -> None:
        self._lobby = self._ledger.lobby()
        self._http.hand_over = self._hand_over
        self._ticker.start()

    def stop(self) -> None:
        """Close the links to all further gateways.  `dfs serve` stops the further gateways when the first has ended, or
        at the same time.
        """
        self._ticker.stop()
        self._lobby.close()
        for row in list(self._further):
            self._part(row)

    def _loads(self) -> dict[int, Load]:
        further = sorted(self._further.items())
        return {0: self._load} | {
            row: each.load for row, each in further if each.load and each.silent_ticks < LATE_TICKS
        }

    def _hand_over(self, connection: socket.socket, is_secure: bool) -> bool:
        if not self._further or not (row := self._balance.choose(self._loads(), self._http.is_full)):
            return False
        return send_sockets(self._further[row].queue[0], SECURE if is_secure else PLAIN, [connection])

    def _tick(self, _: object) -> None:
        self._ticks += 1
        self._load = self._gauge.read()
        self._admit()
        shed = {} if self._ticks % ROUND_TICKS else self._plan()
        self._http.shed = shed.get(0, self._http.shed)
        for row, further in list(self._further.items()):
            further.silent_ticks += 1
            if further.silent_ticks >= HUNG_TICKS:
                _log.warn("gateway process {number} does not answer, and is ended", number=row + 1)
                self._dismiss(row)
            elif further.link is not None:
                pem = self._certificate.pem if self._certificate else b""
                further.link.send(Turn(shed.get(row), b"" if pem == further.certificate else pem))
                further.certificate = pem
                if further.silent_ticks >= LATE_TICKS:
                    self._take_back(further)
        for row in set(range(self._ledger.rows)) - set(self._loads()):
            self._ledger.clear(row)

    def _plan(self) -> dict[int, int]:
        """Start and dismiss further gateways as the load asks, and return how many connections each must close.  A
        process that is out of use ends once its last connection has.
        """
        for row, further in list(self._further.items()):
            if row >= self._balance.width and not (further.load and further.load.connections):
                self._dismiss(row)
        shed = self._balance.plan(self._loads())
        for row in set(range(1, self._balance.width)) - set(self._further):
            self._further[row] = _Further()
            self._ledger.wanted[row] = 1 + self._http.runtime.random.getrandbits(62)
        return shed

    def _admit(self) -> None:
        """Link up with the further gateways that have just started.  One that is no longer wanted finds its link
        closed.
        """
        while (found := next_sockets(self._lobby, 3))[0]:
            row, start = map(int, found[0].split())
            ends = found[1]
            if row in self._further and start == self._ledger.wanted[row] and len(ends) == 3:
                self._part(row)
                further = self._further[row] = _Further(queue=ends[1:])
                for end in further.queue:
                    end.setblocking(False)
                further.link = Link(partial(self._receive, further), partial(self._lose, row, further))
                further.link.adopt(self._reactor, ends[0])
            else:
                for end in ends:
                    end.close()

    def _take_back(self, further: _Further) -> None:
        serve_queue(further.queue[1], self._http, self._certificate.context if self._certificate else None)

    def _lose(self, row: int, further: _Further) -> None:
        """Drop a further gateway that has ended.  `dfs serve` starts it again, because it is still wanted."""
        if self._further.get(row) is further:
            self._part(row)

    def _dismiss(self, row: int) -> None:
        self._part(row)
        del self._further[row]
        self._ledger.wanted[row] = 0

    def _part(self, row: int) -> None:
        further = self._further[row]
        self._further[row] = _Further()
        self._ledger.clear(row)
        if further.link is not None:
            transport: Any = further.link.transport
            transport.abortConnection()
            self._take_back(further)
            for end in further.queue:
                end.close()

    def _receive(self, further: _Further, message: Report | Question) -> None:
        if isinstance(message, Question):
            _ = Deferred.fromCoroutine(self._answer(further, message))
            return
        further.load = message.load
        further.silent_ticks = 0
        for exchange in message.exchanges:
            self._http.finished(exchange)

    async def _answer(self, further: _Further, asked: Question) -> None:
        async def body() -> AsyncIterator[bytes]:
            yield asked.body

        share = Share(self._http.memory)
        address = asked.raw_path, asked.raw_query, asked.path, asked.query
        request = Request(asked.method, *address, asked.headers, asked.origin, body, share)
        self._http.in_flight += 1
        try:
            response = await self._http.respond(request)
        except Exception:  # noqa: BLE001 - it fails this request and nothing else
            _log.failure("{method} {path} failed", method=asked.method, path=asked.raw_path)
            response = Response(500, {"Content-Type": "text/plain"}, b"the gateway failed; its log tells why\n")
        self._http.end(request)
        assert further.link is not None and isinstance(response.body, bytes)
        further.link.send(Answer(asked.number, response.status, response.headers, response.body))
