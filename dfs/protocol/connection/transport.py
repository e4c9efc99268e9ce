"""Wraps the Twisted transport of one connection: batched writes, backpressure, counts of bytes, and closing.

Reading is paused while there is any reason to: a stream's sink is behind, too many requests are in progress, or the
peer does not read our answers.  Each reason has a name, so that ending one does not cancel another.  ``unsent`` counts
the bytes that the kernel has not taken yet, and a stream's producer is paused at the transport's high-water mark.

A paused transport does not notice that its peer has disconnected.  A write or the keep-alive does.

Everything written to a CONTROL connection in one turn of the reactor is sent together at the end of that turn.  A turn
may hold dozens of messages, and each send costs a system call and wakes the peer.  Raft messages are few and large, so
they are sent at once, which lets the other members write to their disks while this one does.

A BULK connection is *corked* while it carries a batch: request, bytes and end leave in one send and wake the peer once.
"""

from collections.abc import Callable
from ipaddress import ip_address
from typing import Any

from twisted.internet.abstract import FileDescriptor
from twisted.internet.interfaces import IDelayedCall, IPushProducer, IReactorTime, ITCPTransport
from twisted.internet.tcp import Connection
from zope.interface import implementer

from dfs.protocol.connection.bulk_transport import MAX_SEND_PIECES, BulkTransport
from dfs.protocol.connection.frames import FrameDecoder, seal
from dfs.protocol.limits import CLOSE_TIMEOUT, MAX_UNSENT
from dfs.protocol.security.noise import CipherState

MAX_GATHERED = 64 << 10
"""Bytes written in one turn above which they are sent before it ends."""

MAX_CORKED = 1 << 20


def unsent(transport: Any) -> int:
    """Bytes written to a transport that the kernel has not taken.  Twisted has no public name for it; a transport
    that is no FileDescriptor may tell by an attribute ``unsent``."""
    if isinstance(transport, FileDescriptor):
        return len(transport.dataBuffer) - transport.offset + transport._tempDataLen
    return int(getattr(transport, "unsent", 0))


def loopback_ends(transport: Any) -> str:
    """A text that names both ends of a loopback connection, and is the same on either side.  "" for other
    connections."""
    ends = []
    for end in (transport.getHost(), transport.getPeer()):
        try:
            host = ip_address(getattr(end, "host", "").removeprefix("::ffff:"))
        except ValueError:
            return ""
        if not host.is_loopback:
            return ""
        ends.append(f"{host}:{end.port}")
    return " ".join(sorted(ends))


def rest_of(pieces: list[bytes | memoryview], skip: int) -> list[bytes | memoryview]:
    """The pieces without their first ``skip`` bytes; copies none."""
    for number, piece in enumerate(pieces):
        if skip < len(piece):
            return [memoryview(piece)[skip:], *pieces[number + 1 :]]
        skip -= len(piece)
    return []


@implementer(IPushProducer)
class Port:
    """Wraps the transport of one connection: it batches and encrypts writes, and pauses reading for named reasons.

    :ivar last_sent: when something was last written, ``last_received`` when something last came.
    :ivar written: bytes since the connection began.
    :ivar reading: nobody has a reason not to read.
    :ivar reading_since: when reading last began; of meaning only while ``reading``.
    :ivar cipher: once it is set, each write is one frame and is sealed.
    """

    def __init__(self, reactor: IReactorTime, transport: Any, resumed: Callable[[], None]) -> None:
        self.reactor = reactor
        self.closing = self._lost = False
        self.reading = True
        self.cipher: CipherState | None = None
        now = reactor.seconds()
        self.last_sent = self.last_received = self.reading_since = now
        self._transport = transport
        self._resumed = resumed
        self._reasons: set[str] = set()
        self.written = 0
        self._has_queued = False  # the transport's own buffer may hold bytes
        self._full = False
        self._producer: IPushProducer | None = None
        self._close_timer: Any = None
        self._gathers = self._corked = False
        self._gathered: list[bytes | memoryview] = []
        self._gathered_length = 0
        self._flush_call: IDelayedCall | None = None
        self._bulk: BulkTransport | None = None
        transport.registerProducer(self, True)

    def configure(self, buffer_length: int, gathers: bool = False) -> None:
        """Set the receive size, which is the high-water mark too, and the socket's options.  With ``gathers``, all that
        is written in one turn of the reactor is sent together at its end.
        """
        self._gathers = gathers
        self._transport.bufferSize = buffer_length
        if ITCPTransport.providedBy(self._transport):
            self._transport.setTcpNoDelay(True)
            self._transport.setTcpKeepAlive(True)

    def take_over(self, decoder: FrameDecoder, received: Callable[[], None]) -> None:
        """Switch a plain TCP transport to receiving straight into ``decoder`` and sending without copies.  ``received``
        is called when the decoder has something new.
        """

        def filled() -> bool:
            self.last_received = self.reactor.seconds()
            if not decoder.missing:  # a part of a block is nobody's business yet
                received()
            return self.reading and not self.closing

        if isinstance(self._transport, Connection) and not self._transport.TLS:
            self._bulk = BulkTransport(self._transport, decoder, filled, self.pauseProducing)
            self._bulk.attach()

    # ---- reading

    def pause(self, reason: str) -> None:
        """Stop reading from the socket until :meth:`resume` is called with the same reason.  Idempotent."""
        if not self._reasons:
            self._transport.pauseProducing()
            self.reading = False
        self._reasons.add(reason)

    def resume(self, reason: str) -> None:
        """Withdraw one reason for pausing, and read on if no other is left.  Buffered frames are delivered from the
        reactor, never within this call.
        """
        if reason not in self._reasons:
            return
        self._reasons.discard(reason)
        self.reading = not self._reasons
        if self.reading and not self.closing:
            self.reading_since = self.reactor.seconds()
            self._transport.resumeProducing()
            self._resumed()

    # ---- writing

    @property
    def unsent(self) -> int:
        """Bytes written that the kernel has not taken; 0 once the transport is gone."""
        if self._lost:
            return 0
        queued = unsent(self._transport) if self._has_queued else 0
        return queued + self._gathered_length + (0 if self._bulk is None else self._bulk.unsent)

    @property
    def taken(self) -> int:
        """Bytes that the kernel has taken since the connection began; it grows while the peer makes progress."""
        return self.written - self.unsent

    def write(self, *pieces: bytes | memoryview, is_last: bool = False) -> None:
        """Send one frame; dropped once the connection is closing.  A peer that lets too much pile up is cut off.

        :param is_last: probably no other frame follows in this turn, so it does not wait for the turn's end.
        """
        if self.closing:
            return
        if self.cipher is not None:
            pieces = (seal(self.cipher, pieces),)
        length = sum(map(len, pieces))
        self.written += length
        self._gathered += pieces
        self._gathered_length += length
        if self._corked:
            if self._gathered_length >= MAX_CORKED:
                self._flush()
        elif is_last or not self._gathers or self._gathered_length >= MAX_GATHERED:
            self._flush()
        elif self._flush_call is None:
            self._flush_call = self.reactor.callLater(0, self._turn_ended)

    def cork(self) -> None:
        """Hold back what is written, up to MAX_CORKED bytes, until :meth:`uncork`."""
        self._corked = True

    def uncork(self) -> None:
        """Send the frames that were held back.  Idempotent."""
        if self._corked:
            self._corked = False
            self._flush()

    def _turn_ended(self) -> None:
        self._flush_call = None
        self._flush()

    def _flush(self) -> None:
        """Send the frames that have gathered, if there are any."""
        if self._gathered and not self.closing:
            pieces = self._gathered
            self._gathered = []
            self._gathered_length = 0
            self._send(pieces if len(pieces) <= MAX_SEND_PIECES else [b"".join(pieces)])

    def _send(self, pieces: list[bytes | memoryview]) -> None:
        """Send the pieces.  What the kernel takes goes at once and uncopied, and only the rest is joined and queued."""
        self.last_sent = self.reactor.seconds()
        transport = self._transport
        is_queued = self._has_queued = self._has_queued and unsent(transport) > 0
        if self._bulk is not None and not is_queued:
            self._bulk.write(pieces)
            if not self._bulk.unsent:
                return
        else:
            sent = 0
            if not is_queued and isinstance(transport, Connection) and transport.connected and not transport.TLS:
                try:
                    sent = transport.socket.sendmsg(pieces)
                except OSError:
                    """It is left to the transport, which waits for room, or meets the error again and closes."""
            if sent == sum(map(len, pieces)):
                return
            self._has_queued = True
            transport.write(b"".join(rest_of(pieces, sent) if sent else pieces))
        if self.unsent > MAX_UNSENT:
            self.abort()

    def produce(self, producer: IPushProducer | None) -> None:
        """
        Set the producer to pause at the high-water mark.  With None, reading is paused instead, which bounds the
        answers queued for a peer that does not read.
        """
        self._producer = producer
        if producer is not None:
            self.resume("output")
            if self._full:
                producer.pauseProducing()
        elif self._full:
            self.pause("output")

    def pauseProducing(self) -> None:
        self._full = True
        if self._producer is not None:
            self._producer.pauseProducing()
        else:
            self.pause("output")

    def resumeProducing(self) -> None:
        self._full = False
        self.resume("output")
        if self._producer is not None:
            self._producer.resumeProducing()

    def stopProducing(self) -> None:
        """Called by Twisted when the transport is gone.  connectionLost follows, and notifies everyone."""
        self._full = False

    # ---- the end

    def close(self) -> None:
        """Send what is queued, then close the connection.  After CLOSE_TIMEOUT it is aborted."""
        if self.closing:
            return
        self._flush()
        self.closing = True
        self._transport.unregisterProducer()
        self._transport.loseConnection()
        self._close_timer = self.reactor.callLater(CLOSE_TIMEOUT, self._transport.abortConnection)

    def abort(self) -> None:
        """Close the connection at once, and drop what is unsent."""
        self.closing = True
        self._forget_gathered()
        self._transport.abortConnection()

    def lost(self) -> None:
        """Drop the buffers, the timer and the producer, because the connection has ended."""
        self.closing = self._lost = True
        self._forget_gathered()
        self._producer = None
        if self._bulk is not None:
            self._bulk.lost()
        if self._close_timer is not None and self._close_timer.active():
            self._close_timer.cancel()

    def _forget_gathered(self) -> None:
        self._gathered = []
        self._gathered_length = 0
        if self._flush_call is not None:
            self._flush_call.cancel()
            self._flush_call = None


class Watch:
    """A watchdog that calls ``expired`` when a stream makes no progress for ``timeout`` seconds.

    ``mark()`` returns something that changes with progress, or None while none is owed.
    """

    def __init__(
        self, reactor: IReactorTime, timeout: float, mark: Callable[[], object], expired: Callable[[], None]
    ) -> None:
        self._reactor = reactor
        self._timeout = timeout
        self._mark = mark
        self._expired = expired
        self._last = mark()
        self._since = reactor.seconds()
        self._timer = reactor.callLater(timeout / 4, self._check_progress)

    def _check_progress(self) -> None:
        now = self._reactor.seconds()
        mark = self._mark()
        if mark is None or mark != self._last:
            self._last = mark
            self._since = now
        if now - self._since >= self._timeout:
            self._expired()
        else:
            self._timer = self._reactor.callLater(self._timeout / 4, self._check_progress)

    def stop(self) -> None:
        """
        Cancel the timer.  Idempotent.  It lets go of its owner, whose blocks would otherwise wait for the garbage
        collector.
        """
        if self._timer.active():
            self._timer.cancel()
        self._mark = self._expired = lambda: None
