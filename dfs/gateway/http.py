"""An HTTP/1.1 server that streams both ways with backpressure: one coroutine serves each connection, and ``ssl``
encrypts.

A request is passed on as soon as its headers are there.  Its body is read only as fast as the application takes it,
and ``100 Continue`` is sent only when the application asks for the body.  A failure after the first byte of a response
resets the connection, so a short body never looks whole.

The kernel may hold megabytes of a response that the gateway has sent, and a reset would drop them.  So a client is not
idle while it acknowledges bytes, and a connection ends with a reset only in the middle of a response.

Rejected: twisted.web, which stores each body in a temporary file and answers ``100 Continue`` before the application
has seen the request.  Changing that takes its private attributes.
"""

import fcntl
import socket
import ssl
import sys
import termios
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Collection
from contextlib import suppress
from functools import lru_cache
from typing import Any
from urllib.parse import unquote, unquote_plus

from attrs import Factory, define
from twisted.internet import protocol
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from dfs.codec.record import record
from dfs.gateway.bodies import BodyReader
from dfs.gateway.memory import ALLOWANCE, MAX_WINDOW, MemoryBudget, Share, busy
from dfs.gateway.origin import Origin, origin_of
from dfs.gateway.wire import CONTINUE, Head, RequestParser, ResponseFramer
from dfs.gateway.wire import HttpError as HttpError
from dfs.protocol.connection.bulk_transport import MAX_SEND_PIECES
from dfs.protocol.connection.transport import rest_of
from dfs.protocol.errors import DFSError
from dfs.runtime.address import Networks
from dfs.runtime.concurrency import pause
from dfs.runtime.interfaces import Runtime
from dfs.runtime.ledger import Column

IO_LENGTH = 512 << 10  # bytes of one read from a socket, and of one write to TLS
TLS_RECORD = 16 << 10
HIGH_WATER = MAX_WINDOW  # bytes received and not yet taken at which the sender of a large body is paused
LOW_WATER = ALLOWANCE // 2  # the same, and the bytes of one read, while the request's share has no window
IDLE_TIMEOUT = 60.0  # seconds that a client may take for its headers, or send and take nothing
STALL_TIMEOUT = 10.0  # the same for a client whose request holds memory or a connection that another one needs
POLL_INTERVAL = 1.0  # seconds between two checks of a client that the gateway waits for
LINGER_TIMEOUT = 10.0  # seconds that a refused client may go on sending: closing at once would hide the answer from it
UNCHECKED = -1

type Write = Callable[..., Awaitable[None]]  # of some pieces of bytes
_log = Logger()


class ClientGone(Exception):
    """The client closed the connection, or was idle for too long."""


@define
class Response:
    """
    An HTTP response.  ``body`` is the bytes, or a coroutine function that writes ``length`` bytes.  HEAD sends neither.
    ``refusal`` gives the response that is sent instead where the cluster fails before the first byte.
    """

    status: int = 200
    headers: dict[str, str] = Factory(dict)
    body: bytes | Callable[[Write], Awaitable[object]] = b""
    length: int | None = None
    refusal: Callable[[DFSError], Response] = lambda error: _refusal(503, error)


@define
class Exchange:
    """The figures of one request and its response, for the metrics.  The application names ``operation`` and ``error``;
    the status is 499 where the client left before the answer.

    :ivar unknown_proxy: the address of a proxy that it came through, and that --trusted-proxy does not name.
    :ivar has_key: it has shown a valid key.
    """

    operation: str = ""
    status: int = 499
    error: str = ""
    seconds: float = 0.0
    first_byte: float = 0.0
    received: int = 0
    sent: int = 0
    unknown_proxy: str = ""
    has_key: bool = False


@record
class Request:
    """
    An HTTP request.  ``headers`` have lower-case names and Latin-1 values; ``body()`` gives the pieces of the body,
    once.  ``share`` is what the request holds of the gateway's memory; a BodyReader accounts a large body to it.
    """

    method: str
    raw_path: str
    raw_query: str
    path: str
    query: dict[str, str]
    headers: dict[str, str]
    origin: Origin
    body: Callable[[], AsyncIterator[bytes]]
    share: Share
    exchange: Exchange = Factory(Exchange)

    @property
    def parameters(self) -> Collection[tuple[str, str]]:
        """Names and values, also those that occur twice.  ``query`` has only the last value of each name."""
        if self.raw_query.count("&") < len(self.query):
            return self.query.items()
        return _parameters(self.raw_query)

    @property
    def has_length(self) -> bool:
        """Whether the request has a Content-Length or a chunked body."""
        return "content-length" in self.headers or "transfer-encoding" in self.headers

    @property
    def length(self) -> int | None:
        """The length of the body, or None if it is chunked."""
        return None if "transfer-encoding" in self.headers else int(self.headers.get("content-length", 0))

    async def read(self, limit: int) -> bytes:
        """The whole body.  Raises HttpError where it is longer than ``limit``."""
        too_long = HttpError(413, f"the body may have at most {limit} bytes")
        return await BodyReader(self.share, self.body(), self.length, None).read(limit, too_long)


def parse_query(query: str) -> dict[str, str]:
    """Parse a query string.  Parameters without ``=`` are kept, and ``;`` separates nothing.  Raises
    UnicodeDecodeError.
    """
    return dict(_parameters(query))


def _parameters(query: str) -> list[tuple[str, str]]:
    return list(map(_parameter, filter(None, query.split("&"))))


@lru_cache(32)  # one client sends mostly the same ones again
def _parameter(text: str) -> tuple[str, str]:
    name, _, value = text.partition("=")
    return unquote_plus(name, errors="strict"), unquote_plus(value, errors="strict")


def _refusal(status: int, message: object) -> Response:
    return Response(status, {"Content-Type": "text/plain; charset=utf-8"}, f"{message}\n".encode())


def _unacknowledged(socket: Any) -> int:
    """The bytes that were sent on a socket and that the peer has not acknowledged yet; 0 on systems that do not
    tell."""
    try:
        return int.from_bytes(fcntl.ioctl(socket.fileno(), termios.TIOCOUTQ, bytes(4)), sys.byteorder)
    except OSError, ValueError:
        return 0


class HttpServer:
    """Holds the open connections of an HTTP server, and limits their number.

    :param finished: hears of each request after its last byte.
    :param memory: what all connections may hold together.
    :param proxies: those whose word on the origin of a request is believed.
    :ivar hand_over: gets each new connection and whether it is for TLS, and says whether another process has taken it.
    :ivar shed: so many connections are closed after their next response, so that their clients connect anew.
    """

    def __init__(
        self,
        runtime: Runtime,
        respond: Callable[[Request], Awaitable[Response]],
        finished: Callable[[Exchange], None],
        memory: MemoryBudget | None = None,
        proxies: Networks = (),
    ) -> None:
        self.proxies = proxies
        self.memory = memory or MemoryBudget(runtime.reactor)
        self.runtime = runtime
        self.respond = respond
        self.finished = finished
        self.connections: set[HttpConnection] = set()
        self._guests: set[Share] = set()
        self.in_flight = 0
        self.stopping = False
        self.hand_over: Callable[[socket.socket, bool], bool] | None = None
        self.collect: Callable[[], None] = lambda: None  # called when a transfer with large buffers has failed
        self.shed = 0
        self._all_connections, self._all_guests = (self.memory.ledger[n] for n in (Column.CONNECTIONS, Column.GUESTS))

    def factory(self, tls: ssl.SSLContext | None, stays: bool = False) -> Any:
        """
        A protocol factory for one listening port.

        :param stays: its connections are not handed over.
        """
        factory: Any = protocol.Factory.forProtocol(lambda: HttpConnection(self, tls, stays))
        factory.noisy = False
        return factory

    def adopt(self, connection: socket.socket, tls: ssl.SSLContext | None) -> None:
        """Serve a connection that another gateway process has handed over."""
        reactor: Any = self.runtime.reactor
        with connection, suppress(OSError):  # the client has left meanwhile
            reactor.adoptStreamConnection(connection.fileno(), connection.family, self.factory(tls, stays=True))

    def add(self, connection: HttpConnection) -> None:
        self.connections.add(connection)
        self._all_connections.set(len(self.connections))

    def discard(self, connection: HttpConnection) -> None:
        self.connections.discard(connection)
        self._all_connections.set(len(self.connections))

    @property
    def is_full(self) -> bool:
        return self._all_connections.total >= self.max_connections

    def admit_connection(self) -> bool:
        """Whether a new connection may be served.  At the limit, the oldest one that is idle, stalled or a guest's is
        closed to make way for it.
        """
        if not self.is_full:
            return True
        spare = [each for each in self.connections if not each.share.is_trusted or each.is_stalled]
        if spare:
            min(spare, key=lambda each: each.began).close()
        return bool(spare)

    @property
    def max_connections(self) -> int:
        return min(self.memory.connections, self.runtime.descriptors // 2)

    def admit_guest(self, request: Request) -> bool:
        """Whether this unsigned request may go on.  Guests get half of the connections."""
        if self._all_guests.total < self.max_connections // 2:
            self._guests.add(request.share)
            self._all_guests.set(len(self._guests))
        return request.share in self._guests

    def end(self, request: Request) -> None:
        self.in_flight -= 1
        if request.share in self._guests:
            self._guests.remove(request.share)
            self._all_guests.set(len(self._guests))
        request.share.release()


class HttpConnection(protocol.Protocol):
    """Serves the requests of one HTTP connection in turn.  It is also the producer of its transport."""

    transport: Any

    def __init__(self, server: HttpServer, tls: ssl.SSLContext | None, stays: bool) -> None:
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = tls.wrap_bio(self._incoming, self._outgoing, server_side=True) if tls else None
        self._server = server
        self._stays = stays
        self._reactor = server.runtime.reactor
        self._parser = RequestParser()
        self._received: deque[bytes] = deque()
        self._unread = 0
        self._paused = False
        self._high_water = LOW_WATER
        self.share = Share(server.memory)
        self._writable = True
        self._gone = False
        self._is_amid_response = False
        self._queued = 0  # the bytes that the client had not acknowledged at the last check, or UNCHECKED
        self._progress_end = 0.0  # no wait ends before this time, because the client has acknowledged bytes
        self._waiter: Deferred[None] | None = None
        self._deadline = 0.0  # of the present wait for the client
        self._timer: IDelayedCall | None = None
        self.idle_since: float | None = None
        self.began = 0.0  # when it began to wait for its present request

    @property
    def is_stalled(self) -> bool:
        """Whether the gateway has been waiting for this client for STALL_TIMEOUT seconds."""
        return self._waiter is not None and self._deadline - self._reactor.seconds() <= IDLE_TIMEOUT - STALL_TIMEOUT

    def connectionMade(self) -> None:
        hand_over = None if self._stays else self._server.hand_over
        if hand_over and hand_over(self.transport.getHandle(), self._tls is not None):
            self.transport.stopReading()
            self.transport.getHandle().close()  # the transport would shut it down, for the other process too
            return
        if not self._server.admit_connection():
            self.close()
            return
        self._server.add(self)
        self.transport.setTcpNoDelay(True)
        self.transport.bufferSize = LOW_WATER
        self._peer = self.transport.getPeer().host
        self.transport.registerProducer(self, False)  # a pull producer is resumed whenever the buffer is empty
        _ = Deferred.fromCoroutine(self._serve())

    def dataReceived(self, data: bytes) -> None:
        self._received.append(data)
        self._unread += len(data)
        self._wake()
        self._regulate()

    def _regulate(self) -> None:
        """Pause the sender while too many of its bytes wait here."""
        if self._paused != (self._unread >= self._high_water) and not self._gone:
            self._paused = not self._paused
            (self.transport.pauseProducing if self._paused else self.transport.resumeProducing)()

    def _allow(self, high_water: int) -> None:
        self._high_water = high_water
        self.transport.bufferSize = min(high_water, IO_LENGTH)
        self._regulate()

    def connectionLost(self, reason: object = None) -> None:
        self._server.discard(self)
        self._gone = True
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._wake()

    def resumeProducing(self) -> None:
        self._writable = True
        self._wake()

    def stopProducing(self) -> None:
        """Do nothing: connectionLost follows."""

    def close(self) -> None:
        """End the connection at once.  In the middle of a response the client gets a reset.  Otherwise the kernel goes
        on to deliver what it holds.
        """
        if self._gone:
            return
        self._server.discard(self)
        self._gone = True
        self.transport.abortConnection()  # loseConnection would wait without end for a client that reads nothing
        if not self._is_amid_response:
            self.transport.getHandle().close()  # in order, before the transport resets it in the reactor's next turn

    async def _serve(self) -> None:
        try:
            while await self._exchange():
                self._parser = RequestParser(self._parser.rest)
                if self._parser.rest:  # pipelined requests must not keep the reactor from others
                    await pause(self._reactor, 0.0)
            end = self._reactor.seconds() + LINGER_TIMEOUT
            while self._parser.in_body:
                await self._receive(end)
        except ClientGone:
            """It is closed below, if it is still there."""
        except ssl.SSLError as error:
            _log.info("TLS with {peer} failed: {reason}", peer=self._peer, reason=error.reason)
        except DFSError as error:
            _log.warn("a response to {peer} was cut: {error}", peer=self._peer, error=error)
        except Exception:  # noqa: BLE001 - it ends this connection and nothing else
            _log.failure("a response to {peer} was cut", peer=self._peer)
        self.close()

    async def _exchange(self) -> bool:
        """Serve one request.  Returns whether the connection may be kept alive."""
        server = self._server
        self.idle_since = self.began = self._reactor.seconds()
        self.share = Share(server.memory)
        head = None
        try:
            request = self._request(head := await self._parsed(self._parser.head))
        except HttpError as error:
            self._parser.keeps_alive = False
            head_only = head is not None and head.method == "HEAD"
            await self._send(_refusal(error.status, error), Exchange(), self.idle_since, head_only)
            return False
        self.idle_since = None
        began = self._reactor.seconds()
        exchange = request.exchange
        server.in_flight += 1
        keeps_alive = None
        try:
            response = await self._respond(request)
            keeps_alive = await self._send(response, exchange, began, head_only=request.method == "HEAD")
            return keeps_alive
        finally:
            if self.share.held and (keeps_alive is None or exchange.status >= 400):
                server.collect()
            exchange.has_key = self.share.is_trusted
            server.end(request)
            exchange.seconds = self._reactor.seconds() - began
            server.finished(exchange)

    async def _respond(self, request: Request) -> Response:
        try:
            response = await self._server.respond(request)
        except HttpError as error:
            response = _refusal(error.status, error)
        except ClientGone, ssl.SSLError:
            raise
        except Exception:  # noqa: BLE001 - it fails this request and nothing else
            _log.failure("{method} {path} failed", method=request.method, path=request.raw_path)
            response = _refusal(500, "the gateway failed; its log tells why")
        self._allow(LOW_WATER)
        length = request.length
        waits = self._parser.waits
        if length == 0 or (length is not None and length <= HIGH_WATER and not waits):
            await self._continue()  # without it, botocore before 1.45 misreads the next answer on this connection
            while self._parser.in_body:  # a short body that nobody read: keep the connection
                await self._parsed(self._parser.piece)
        if request.method == "GET" and isinstance(response.body, bytes):
            return response if self.share.for_answer(len(response.body)) else response.refusal(busy())
        return response

    async def _continue(self) -> None:
        if self._parser.waits:
            self._parser.waits = False
            await self._write(CONTINUE)

    # ---- receiving

    def _request(self, head: Head) -> Request:
        try:
            raw_path, _, raw_query = head.target.partition("?")
            path = unquote(raw_path, errors="strict")
            query = parse_query(raw_query)
        except UnicodeDecodeError:
            raise HttpError(400, "the address is not percent-encoded UTF-8") from None
        origin = origin_of(self._peer, self._tls is not None, head.headers, self._server.proxies)
        exchange = Exchange(unknown_proxy=origin.unnamed_proxy)

        async def body() -> AsyncIterator[bytes]:
            await self._continue()
            while self._parser.in_body:
                self._allow(max(LOW_WATER, self.share.window))
                if piece := await self._parsed(self._parser.piece):
                    exchange.received += len(piece)
                    yield piece
                    del piece  # or it would stay in memory while the sender is silent

        return Request(head.method, raw_path, raw_query, path, query, head.headers, origin, body, self.share, exchange)

    async def _parsed[T](self, step: Callable[[], T | None]) -> T:
        """Feed received bytes to the parser until this step of it returns a result."""
        end = self._reactor.seconds() + IDLE_TIMEOUT
        while (found := step()) is None:
            self._parser.receive(await self._read(end))
        return found

    async def _read(self, end: float) -> bytes:
        """Read the next bytes, decrypted if the connection uses TLS."""
        if self._tls is None:
            return await self._receive(end)
        records: list[bytes] = []
        while not records:
            self._incoming.write(await self._receive(end))
            try:
                while record := self._tls.read(TLS_RECORD):
                    records.append(record)
                raise ClientGone
            except ssl.SSLWantReadError:
                await self._transmit(self._outgoing.read())  # the handshake
        return b"".join(records)

    async def _receive(self, end: float) -> bytes:
        while not self._received:
            await self._wait(end)
            if not self._received and self.share.on_silence:
                await self.share.on_silence()
                self._allow(max(LOW_WATER, self.share.window))
        data = self._received.popleft()
        self._unread -= len(data)
        self._regulate()
        return data

    # ---- sending

    async def _send(self, response: Response, exchange: Exchange, began: float, head_only: bool) -> bool:
        """Send a response.  Returns whether the connection may be kept alive."""
        parser = self._parser
        server = self._server
        body = response.body
        length = len(body) if response.length is None and isinstance(body, bytes) else response.length
        framer = ResponseFramer(response.status, response.headers, length, head_only)

        def unsent_head() -> bytes:
            if framer.has_begun:
                return b""
            self._is_amid_response = True
            exchange.status = response.status
            exchange.first_byte = self._reactor.seconds() - began
            keeps_alive = parser.keeps_alive and not server.stopping
            if keeps_alive and server.shed:
                keeps_alive = False
                server.shed -= 1
            return framer.head(server.runtime.wall_time(), keeps_alive, parser.takes_chunks)

        async def write(*pieces: Any) -> None:
            count = sum(map(len, pieces))
            await self._write(unsent_head(), *framer.body(pieces, count))
            exchange.sent += count

        try:
            if body and not head_only:
                await (write(body) if isinstance(body, bytes) else body(write))
        except DFSError as error:
            if framer.has_begun:
                raise
            return await self._send(response.refusal(error), exchange, began, head_only)
        if last := unsent_head() + framer.end():
            await self._write(last)
        self._is_amid_response = False
        return framer.keeps_alive

    async def _write(self, *pieces: bytes) -> None:
        if self._tls is None:
            return await self._transmit(*pieces)
        step = IO_LENGTH if self.share.held else TLS_RECORD  # TLS keeps a buffer of this size for the connection
        for piece in [b"".join(pieces)] if sum(map(len, pieces)) <= step else pieces:
            for start in range(0, len(piece), step):
                self._tls.write(memoryview(piece)[start : start + step])
                await self._transmit(self._outgoing.read())

    async def _transmit(self, *pieces: bytes) -> None:
        """
        Send the pieces, and return once the kernel has accepted them all.

        The bytes go straight to the socket, which saves the transport's two copies.  When the socket is full the
        transport gets one byte, and so tells us when it takes bytes again, or that the connection is lost.
        """
        rest = rest_of(list(pieces), 0)
        while rest:
            if self._gone:
                raise ClientGone
            try:
                sent = self.transport.getHandle().sendmsg(rest[:MAX_SEND_PIECES])
            except OSError:
                sent = 1
                self._writable = False
                self.transport.write(bytes(rest[0][:sent]))
            rest = rest_of(rest, sent)
            self._queued = UNCHECKED
            if not self._writable:
                await self._wait_until_writable()

    async def _wait_until_writable(self) -> None:
        """Wait until the socket takes more bytes.  Linux reports that only when a third of its buffer is free, which
        takes a slow reader minutes.
        """
        end = self._reactor.seconds() + IDLE_TIMEOUT
        while not self._writable:
            await self._wait(end)

    # ---- waiting for the client

    async def _wait(self, end: float) -> None:
        """
        Wait for an event on the connection, or for the next periodic check.  Raises ClientGone from ``end`` on; sooner
        where a silent client holds memory that another request waits for, and later while it acknowledges bytes.
        """
        end = max(end, self._progress_end)
        left = end - self._reactor.seconds()
        is_in_the_way = self.share.is_wanted and left <= IDLE_TIMEOUT - STALL_TIMEOUT
        if self._gone or left <= 0 or is_in_the_way:
            raise ClientGone
        is_idle = self.idle_since is not None and not self._queued
        self._wake_within(left if is_idle else min(left, POLL_INTERVAL))
        self._deadline = end
        self._waiter = Deferred()
        try:
            await self._waiter
        finally:
            self._waiter = None

    def _wake_within(self, seconds: float) -> None:
        """Make sure that the timer fires within so many seconds.  A timer that comes too early does no harm, so one
        serves many requests.
        """
        if self._timer is None or not self._timer.active():
            self._timer = self._reactor.callLater(seconds, self._check)
        elif self._timer.getTime() > self._reactor.seconds() + seconds:
            self._timer.reset(seconds)

    def _check(self) -> None:
        """Note whether the client has acknowledged bytes since the last check, and wake whoever waits for it."""
        if self._queued:
            queued = _unacknowledged(self.transport.getHandle())
            has_progress = queued > 0 if self._queued == UNCHECKED else queued < self._queued
            if has_progress:
                self._progress_end = self._reactor.seconds() + IDLE_TIMEOUT
            self._queued = queued
        self._wake()

    def _wake(self) -> None:
        if self._waiter is not None:
            self._waiter.callback(None)
