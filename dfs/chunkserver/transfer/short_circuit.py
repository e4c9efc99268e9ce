"""Short-circuit reads, the server's side: a reader on this machine gets the open file of a replica, not its bytes.

The reader reads and verifies the file itself (doc/adr/short-circuit-reads.md); the descriptor is read-only, and stays
good when the replica is deleted meanwhile.  A replica that is not listed, or has no file of its own, is refused with
one byte: then the reader asks over the network, where errors are explained.  A connection lasts PATIENCE seconds at
most; when too many are open, readers use the network."""

from __future__ import annotations

import socket
import struct
from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IListeningPort, IReactorUNIX
from twisted.internet.protocol import Factory, Protocol
from twisted.logger import Logger
from twisted.python.failure import Failure

from dfs.chunkserver.store.store import ChunkStore
from dfs.chunkserver.transfer.traffic import ClientTraffic
from dfs.disk.interfaces import IDiskFile, IFilePassing
from dfs.protocol.errors import BadRequest, DFSError
from dfs.protocol.short_circuit import ELSEWHERE, HERE, Question, decode_question, question_length, socket_name
from dfs.protocol.values import ChunkRef

_log = Logger()

MOST_OPEN = 128
"""Connections at once: each is two descriptors."""

PATIENCE = 5.0

_PEER = struct.Struct("iII")  # process, user, group

Check = Callable[[Question, int], None]
"""Raises DFSError unless this user of the machine may have the file."""


class FileRequest(Protocol):
    """One request for a file."""

    transport: Any

    def __init__(self, server: FileServer) -> None:
        self._server = server
        self._question = b""
        self._answering: Deferred[None] | None = None
        self._file: IDiskFile | None = None
        self._opening = self._over = False

    def connectionMade(self) -> None:
        self._server.open.add(self)
        self._late = self._server.reactor.callLater(PATIENCE, self.transport.abortConnection)

    def dataReceived(self, data: bytes) -> None:
        self._question += data
        if len(self._question) < question_length(self._question):
            return
        if self._answering is not None:
            self.transport.abortConnection()
            return
        try:
            question = decode_question(self._question)
        except BadRequest:
            self.transport.abortConnection()
            return
        self._answering = Deferred.fromCoroutine(self._answer(question)).addErrback(self._failed)

    async def _answer(self, question: Question) -> None:
        self._opening = True
        try:
            if self._is_allowed(question):
                self._file = await self._server.open_file(question.ref)
        finally:
            self._opening = False
        if self._over:
            self._leave()
            return
        if self._file is not None:
            self.transport.sendFileDescriptor(self._server.files.descriptor(self._file))
        self.transport.write(ELSEWHERE if self._file is None else HERE)
        self.transport.loseConnection()  # once that is sent

    def _is_allowed(self, question: Question) -> bool:
        peer = self.transport.getHandle().getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _PEER.size)
        _, uid, _ = _PEER.unpack(peer)
        try:
            self._server.check(question, uid)
        except DFSError:
            return False  # the ordinary read that follows is told why
        return True

    def _failed(self, failure: Failure) -> None:
        _log.failure("a short-circuit read failed", failure)
        self.transport.abortConnection()

    def connectionLost(self, reason: Failure | None = None) -> None:
        """What was sent is the reader's now."""
        self._over = True
        if self._late.active():
            self._late.cancel()
        if not self._opening:
            self._leave()

    def _leave(self) -> None:
        """Only now is the place free: a thread that opens a file on a sick disk counts as long as it hangs."""
        self._server.open.discard(self)
        file, self._file = self._file, None
        if file is not None:
            self._closing = self._server.store.disk.run(file.close)


class FileServer(Factory):
    """Makes an :class:`FileRequest` of each connection, up to MOST_OPEN.

    :ivar open: those that are open now, or whose file is still being opened.
    """

    noisy = False

    def __init__(
        self, reactor: Any, store: ChunkStore, files: IFilePassing, traffic: ClientTraffic, check: Check
    ) -> None:
        self.reactor, self.store, self.files, self.check = reactor, store, files, check
        self.open: set[FileRequest] = set()
        self._traffic = traffic

    def buildProtocol(self, addr: object) -> FileRequest | None:
        return FileRequest(self) if len(self.open) < MOST_OPEN else None

    async def open_file(self, ref: ChunkRef) -> IDiskFile | None:
        """The file of a listed replica that has one of its own, open for reading."""
        held = self.store.index.get(ref)
        if held is None or self.store.index.place(ref) is not None:
            return None
        try:
            disk = self.store.disk
            file: IDiskFile = await disk.run(disk.files.open, disk.layout.path(ref), False, False, False)
        except DFSError:
            return None  # the ordinary read that follows looks into it
        self._traffic.count(held.length)
        return file


def listen(
    reactor: Any, cluster: bytes, node: str, store: ChunkStore, traffic: ClientTraffic, check: Check
) -> IListeningPort | None:
    """Listen for requests, where this machine can pass files."""
    files: Any = store.disk.files
    if not IReactorUNIX.providedBy(reactor) or not IFilePassing.providedBy(files):
        return None
    factory = FileServer(reactor, store, files, traffic, check)
    try:
        port: IListeningPort = reactor.listenUNIX(socket_name(cluster, node), factory)
    except CannotListenError as error:
        _log.warn("short-circuit reads are turned off: {error}", error=error.socketError)
        return None
    return port
