"""Short-circuit reads, the server's side: a reader on this machine gets the open file of a replica, not its bytes.

The reader reads and verifies the file itself (doc/adr/short-circuit-reads.md); the descriptor is read-only, and stays
good when the replica is deleted meanwhile.  A replica that is not listed, or has no file of its own, is refused with
one byte: then the reader asks over the network, where errors are explained.  A reader has PATIENCE seconds for its
question; when too many connections are open, readers use the network.

The sockets are used without Twisted's transports.  These took four turns of the reactor for one question, which was
more than the rest of the work for a shard of 1 MiB."""

from __future__ import annotations

import socket
import struct
from collections.abc import Callable
from contextlib import ExitStack, suppress
from typing import Any

from twisted.internet.interfaces import IDelayedCall, IReactorUNIX
from twisted.logger import Logger
from twisted.python.failure import Failure

from dfs.chunkserver.store.store import ChunkStore
from dfs.chunkserver.transfer.traffic import ClientTraffic
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk, IFilePassing
from dfs.disk.real import user_at
from dfs.protocol.errors import BadRequest, DFSError
from dfs.protocol.short_circuit import ELSEWHERE, HERE, Question, decode_question, question_length, socket_name

_log = Logger()

MOST_OPEN = 128
"""Connections at once: each is two descriptors."""

PATIENCE = 5.0
REST = 1.0  # seconds without accepting, when the process has no descriptor left
READ = 4096  # bytes; a question has a few hundred


Check = Callable[[Question, int], None]
"""Raises DFSError unless this user of the machine may have the file."""


class Watched:
    """A socket that the reactor may watch for reading."""

    def __init__(self, reactor: Any, watched: socket.socket) -> None:
        self._reactor, self._socket = reactor, watched
        self._timer: IDelayedCall | None = None
        self.fileno = watched.fileno
        watched.setblocking(False)

    def logPrefix(self) -> str:
        return "short circuit"

    def _stop_watching(self) -> None:
        self._reactor.removeReader(self)
        if self._timer is not None and self._timer.active():
            self._timer.cancel()

    def connectionLost(self, reason: Failure | None = None) -> None:
        self._stop_watching()
        self._socket.close()


class FileRequest(Watched):
    """One connection, which carries one question.  Once that is whole, only :func:`_answer` uses the socket."""

    def __init__(self, server: FileServer, peer: socket.socket) -> None:
        super().__init__(server.reactor, peer)
        self._server, self._question = server, b""

    def doRead(self) -> None:
        try:
            received = self._socket.recv(READ)
        except BlockingIOError:
            return self._wait()
        except ConnectionError:
            received = b""
        self._question += received
        if received and len(self._question) < question_length(self._question):
            return self._wait()
        try:
            question = decode_question(self._question)
        except BadRequest:
            return self.connectionLost()
        if self._timer is not None:
            self._stop_watching()
        disk, path = self._server.store.disk, self._server.path_for(question, user_at(self._socket))
        self._answering = disk.run(_answer, disk.files, path, self._socket).addBoth(self._answered)

    def _wait(self) -> None:
        """The question has seldom not come by the time its connection is accepted."""
        if self._timer is None:
            self._timer = self._reactor.callLater(PATIENCE, self.connectionLost)
            self._reactor.addReader(self)

    def _answered(self, outcome: Failure | None) -> None:
        """
        Free the request's slot.  It is held until now, so that a thread hanging on a bad disk counts against the limit.
        """
        self._server.open.discard(self)
        if outcome is not None:
            _log.failure("a short-circuit read failed", outcome)

    def connectionLost(self, reason: Failure | None = None) -> None:
        super().connectionLost()
        self._server.open.discard(self)


def _answer(disk: IDisk, path: str | None, peer: socket.socket) -> None:
    """
    Open the file and pass its descriptor to the client, on a thread.  If the file cannot be opened, the ordinary read
    that follows looks into that.
    """
    with suppress(DiskError, ConnectionError), peer, ExitStack() as stack:
        passed = []
        if path is not None:
            with suppress(DiskError):
                file = disk.open(path, writable=False)
                stack.callback(file.close)
                passed = [(socket.SOL_SOCKET, socket.SCM_RIGHTS, struct.pack("i", IFilePassing(disk).descriptor(file)))]
        peer.sendmsg([HERE if passed else ELSEWHERE], passed, socket.MSG_NOSIGNAL)


class FileServer(Watched):
    """Makes a :class:`FileRequest` of each connection to a listening socket, up to MOST_OPEN.

    :ivar open: those that are open now, or whose file is still being opened.
    """

    def __init__(
        self, reactor: Any, listening: socket.socket, store: ChunkStore, traffic: ClientTraffic, check: Check
    ) -> None:
        super().__init__(reactor, listening)
        self.reactor, self.store = reactor, store
        self.open: set[FileRequest] = set()
        self._traffic, self._check = traffic, check
        reactor.addReader(self)

    def doRead(self) -> None:
        try:
            peer, _ = self._socket.accept()
        except (BlockingIOError, ConnectionError):
            return
        except OSError as error:
            _log.warn("short-circuit reads pause for a second: {error}", error=error)
            self.reactor.removeReader(self)
            self._timer = self.reactor.callLater(REST, self.reactor.addReader, self)
            return
        if len(self.open) >= MOST_OPEN:
            return peer.close()
        self.open.add(request := FileRequest(self, peer))
        try:
            request.doRead()
        except Exception:  # noqa: BLE001 - the reactor would close the listening socket for it
            _log.failure("a short-circuit read failed")
            request.connectionLost()

    def path_for(self, question: Question, uid: int) -> str | None:
        """
        The path of a replica that has a file of its own, if this user may read it; otherwise None.  The ordinary read
        that follows a refusal is told why.
        """
        try:
            self._check(question, uid)
        except DFSError:
            return None
        held = self.store.index.get(question.ref)
        if held is None or self.store.index.place(question.ref) is not None:
            return None
        self._traffic.count(held.length)
        return self.store.disk.layout.path(question.ref)


def listen(
    reactor: Any, cluster: bytes, node: str, store: ChunkStore, traffic: ClientTraffic, check: Check
) -> FileServer | None:
    """Listen for requests, where this machine can pass files."""
    if not IReactorUNIX.providedBy(reactor) or not IFilePassing.providedBy(store.disk.files):
        return None
    try:
        listening = socket.create_server(socket_name(cluster, node), family=socket.AF_UNIX, backlog=MOST_OPEN)
    except OSError as error:
        _log.warn("short-circuit reads are turned off: {error}", error=error)
        return None
    return FileServer(reactor, listening, store, traffic, check)
