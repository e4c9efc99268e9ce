"""The messages and sockets that the first gateway process and a further one send to each other.

A further gateway makes two pairs of sockets, and sends one end of its *link* and both ends of its *queue* to the lobby.
The link carries the messages below.  The queue carries the clients' connections; the first can read it too, and so
takes back what a further one has left there.  The kernel gives each connection to one of them only.

Both sides are forks of one process, and nobody else can reach these sockets.  So the messages are pickled, and have no
version.
"""

import pickle
import socket
from array import array
from collections.abc import Callable, Sequence
from typing import Any

from twisted.internet.protocol import Factory
from twisted.protocols.basic import Int32StringReceiver

from dfs.codec.record import record
from dfs.gateway.http import Exchange, HttpServer
from dfs.gateway.origin import Origin
from dfs.gateway.spread.balance import Load
from dfs.runtime.ledger import Column

TICK_SECONDS = 0.25  # seconds between two turns
ROUND_TICKS = 4  # ticks between two plans
PLAIN = b"http"
SECURE = b"https"


@record
class Turn:
    """The first gateway's request for a report, which it sends to each further one every tick.

    :ivar shed: how many connections to shed from now on; None leaves that as it is.
    :ivar certificate: with its key, as PEM; empty unless it is new.
    """

    shed: int | None
    certificate: bytes


@record
class Report:
    """
    A further gateway's report to the first.

    :ivar exchanges: the requests that have ended since the last report.
    """

    load: Load
    exchanges: list[Exchange]


@record
class Question:
    """An HTTP request that a further gateway passes on, because only the first can answer it."""

    number: int
    method: str
    raw_path: str
    raw_query: str
    path: str
    query: dict[str, str]
    headers: dict[str, str]
    origin: Origin
    body: bytes


@record
class Answer:
    number: int
    status: int
    headers: dict[str, str]
    body: bytes


class Link(Int32StringReceiver):
    MAX_LENGTH = 16 << 20

    def __init__(self, receive: Callable[[Any], None], lose: Callable[[], None]) -> None:
        self._receive = receive
        self._lose = lose

    def adopt(self, reactor: Any, end: socket.socket) -> None:
        """Start the link on this socket, which it owns from now on."""
        factory: Any = Factory.forProtocol(lambda: self)
        with end:
            end.setblocking(False)
            reactor.adoptStreamConnection(end.fileno(), socket.AF_UNIX, factory)

    def send(self, message: Turn | Report | Question | Answer) -> None:
        self.sendString(pickle.dumps(message))  # type: ignore[no-untyped-call]

    def stringReceived(self, string: bytes) -> None:
        self._receive(pickle.loads(string))  # noqa: S301 - see above

    def connectionLost(self, reason: object = None) -> None:
        self._lose()


def next_sockets(end: socket.socket, limit: int) -> tuple[bytes, list[socket.socket]]:
    """Receive the next datagram and the sockets that it carries.  The datagram is empty if none waits.  A process that
    is out of descriptors gets fewer sockets.
    """
    descriptors = array("i")
    try:  # socket.recv_fds drops its flags
        datagram, extras, _, _ = end.recvmsg(64, socket.CMSG_LEN(limit * descriptors.itemsize), socket.MSG_CMSG_CLOEXEC)
    except OSError:
        return b"", []
    for _, _, content in extras:
        descriptors.frombytes(content)
    return datagram, [socket.socket(fileno=each) for each in descriptors]


def send_sockets(end: socket.socket, datagram: bytes, sockets: Sequence[socket.socket]) -> bool:
    """Pass sockets to another process.  Returns False if that fails, as when its queue is full."""
    try:
        socket.send_fds(end, [datagram], [each.fileno() for each in sockets])
    except OSError:
        return False
    return True


def serve_queue(queue: socket.socket, http: HttpServer, tls: Any) -> None:
    """Serve all client connections that wait in a queue between two gateway processes."""
    while (found := next_sockets(queue, 1))[0]:
        for connection in found[1]:
            http.adopt(connection, tls if found[0] == SECURE else None)


class Gauge:
    """Measures the load of this process.

    :param waited: the seconds for which its event loop has waited for work so far.
    """

    def __init__(self, http: HttpServer, waited: Callable[[], float]) -> None:
        self._http = http
        self._waited = waited
        self._seconds = http.runtime.reactor.seconds
        self._samples = [(self._seconds(), waited())] * ROUND_TICKS

    def read(self) -> Load:
        """Measure this process's load, once a tick.  It also brings this process's row of the ledger up to date."""
        http = self._http
        now = self._seconds()
        waited = self._waited()

        then, waited_then = self._samples[0]
        self._samples = [*self._samples[1:], (now, waited)]
        http.memory.ledger[Column.REQUESTS].set(http.in_flight)
        http.memory.ledger.publish()
        return Load(
            1 - (waited - waited_then) / (now - then) if now - then >= ROUND_TICKS * TICK_SECONDS / 2 else 0.0,
            len(http.connections),
            sum(each.idle_since is None or each.idle_since > now - TICK_SECONDS for each in http.connections),
            sum(not each.share.is_trusted for each in http.connections),
        )
