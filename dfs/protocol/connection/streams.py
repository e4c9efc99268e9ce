"""Streams of blocks on a BULK connection, at most one at a time, with backpressure.

========================  ==========================================================
frame with the id         means
========================  ==========================================================
BLOCK, END                from the sender: data; all was sent
ABORT from the sender     it gave up, and why; the stream is over
FAILURE of a put          the receiver gave up, and why; the stream is over
ABORT from a reader       the same for a get
========================  ==========================================================

Flow control is TCP's: a sink that is behind pauses its transport, the kernel's buffers
fill, and the far producer is paused at its transport's high-water mark.

A stream that is over may still have blocks on their way; their id is known and they
are skipped, so the connection stays usable.
"""

import math
from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred, fail, maybeDeferred
from twisted.internet.interfaces import IPushProducer
from twisted.python.failure import Failure
from zope.interface import implementer

from dfs.protocol.connection.frames import Frame, FrameType, block_frame, decode_end, encode_end, encode_frame
from dfs.protocol.connection.requests import Asked, Served, encode_failure
from dfs.protocol.connection.transport import Port, Watch
from dfs.protocol.errors import BadRequest, Cancelled, DeadlinePassed, DFSError, Disconnected, InternalError
from dfs.protocol.interfaces import Block, IBlockSink, IConnection, IIncomingStream, IOutgoingStream, IPut, IService
from dfs.protocol.limits import ANSWER_TIMEOUT, STREAM_TIMEOUT
from dfs.protocol.messages import ChunkHead, ChunksHead, GetChunk, GetChunks, PutChunk, PutChunks, PutRun
from dfs.protocol.messages.failures import decode_error, encode_error


def encode_abort(request_id: int, error: DFSError) -> bytes:
    """Encode the ABORT frame that ends a stream with this error."""
    return encode_frame(FrameType.ABORT, error.code, request_id, encode_error(error))


@implementer(IIncomingStream)
class IncomingStream:
    """
    The receiving side of a stream of blocks.

    :param refusal: the frame that tells the sender why we stop: FAILURE for a put, ABORT for a get.
    :param over: called once, when no more blocks are wanted.
    :param missing: bytes that the block that is coming still waits for: on a slow link one takes longer than a sender
        may be silent.
    """

    def __init__(
        self,
        port: Port,
        stream_id: int,
        timeout: float,
        refusal: Callable[[int, DFSError], bytes],
        over: Callable[[IncomingStream], None],
        missing: Callable[[], int],
    ) -> None:
        self.stream_id = stream_id
        self.ended = False
        self._port = port
        self.refusal = refusal
        self._over = over
        self._missing = missing
        self._sink: IBlockSink | None = None
        self._done = False
        self._paused = False
        self._next_offset: int | None = None
        self._blocks = 0
        self._watch = Watch(port.reactor, timeout, self._mark, self._expired)
        self._timeout = timeout

    def feed(self, sink: IBlockSink) -> None:
        """Set the sink that gets the stream's blocks.  No block may come before this call."""
        self._sink = sink

    @property
    def missing(self) -> int:
        return self._missing()

    def _mark(self) -> object:
        return None if self._paused else (self._blocks, self.missing)

    def _expired(self) -> None:
        error = DeadlinePassed(f"no data came for {self._timeout:g} s")
        self._port.write(self.refusal(self.stream_id, error))
        self.fail(error)

    def pause(self) -> None:
        if not self._done and not self._paused:
            self._paused = True
            self._port.pause("stream")

    def resume(self) -> None:
        if self._paused:
            self._paused = False
            self._port.resume("stream")

    def refuse(self, error: DFSError) -> None:
        if not self._done:
            self._port.write(self.refusal(self.stream_id, error))
            self.finish()

    def block(self, block: Block) -> None:
        """Pass a received block to the sink.  Raises BadRequest when it does not follow the one before."""
        if self._done:
            return
        if self._next_offset is not None and block.offset != self._next_offset:
            raise BadRequest(f"a block begins at offset {block.offset}, but {self._next_offset} was expected")
        self._next_offset = block.offset + block.length
        self._blocks += 1
        if self._sink is not None:
            self._sink.block_received(block)

    def end(self, body: bytes) -> None:
        """Finish the stream on its END frame, and pass the length and hash to the sink."""
        length, sha256 = decode_end(body)
        if not self._done:
            self.ended = True
            self.finish()
            if self._sink is not None:
                self._sink.end_received(length, sha256)

    def fail(self, error: DFSError) -> None:
        """End the stream with an error.  Only the sink is notified, not the sender."""
        if not self._done:
            self.finish()
            if self._sink is not None:
                self._sink.stream_failed(error)

    def finish(self) -> None:
        """Stop calling the sink, and resume reading from the connection."""
        if not self._done:
            self._done = True
            self._watch.stop()
            self.resume()
            self._over(self)


@implementer(IOutgoingStream)
class OutgoingStream:
    """
    The sending side of a stream of blocks.

    :param over: called once, when nothing more can be written.
    """

    def __init__(self, port: Port, stream_id: int, over: Callable[[OutgoingStream], None]) -> None:
        self.stream_id = stream_id
        self.opened = False
        self._port = port
        self._over = over
        self._done = False
        self._last = math.inf  # what the port had written when the stream was over
        self._producer: IPushProducer | None = None

    @property
    def buffered(self) -> int:
        port = self._port
        return int(min(port.unsent, max(0, self._last - port.taken)))

    def open(self) -> None:
        """Allow blocks to be written, once the request that opened the stream has been answered."""
        self.opened = True

    def write(self, block: Block) -> None:
        if not self._done:
            self._check_opened()
            self._port.write(*block_frame(self.stream_id, block))

    def end(self, length: int, sha256: bytes) -> None:
        if not self._done:
            self._check_opened()
            self._port.write(encode_end(self.stream_id, length, sha256))
            self._ended()

    def _check_opened(self) -> None:
        if not self.opened:
            raise RuntimeError("a stream was written to before its request was accepted")

    def _ended(self) -> None:
        self.finish()

    def abort(self, error: DFSError) -> None:
        if not self._done:
            if self.opened:
                self._port.write(encode_abort(self.stream_id, error))
            self.fail(error)

    def fail(self, error: DFSError) -> None:
        """End the stream and stop its producer, because the peer wants no more or the connection ended."""
        if not self._done:
            producer = self._producer
            self.finish()
            if producer is not None:
                producer.stopProducing()

    def finish(self) -> None:
        """Close the stream for writing.  Idempotent."""
        if not self._done:
            self._done = True
            self._last = self._port.written
            self.unregister_producer()
            self._port.uncork()
            self._over(self)

    def register_producer(self, producer: IPushProducer) -> None:
        if self._done:
            producer.stopProducing()
            return
        self._producer = producer
        self._port.produce(producer)

    def unregister_producer(self) -> None:
        if self._producer is not None:
            self._producer = None
            self._port.produce(None)


@implementer(IPut)
class Put(OutgoingStream):
    """The outgoing stream that uploads a chunk.  It is over when it is answered, not when all was sent.

    The peer makes progress while it takes bytes of the stream.  Once it has all of them, it may be silent for
    ANSWER_TIMEOUT, however short the caller's own timeout is: it waits for others.
    """

    def __init__(self, port: Port, stream_id: int, over: Callable[[OutgoingStream], None]) -> None:
        super().__init__(port, stream_id, over)
        self.answer: Deferred[object] = Deferred(self._cancelled)
        self.opened = True
        self._sent_all = False
        self._end: float = math.inf
        self._timeout = 0.0
        self._watch: Watch | None = None
        self._request: Deferred[None] | None = None
        self._gave_up: Callable[[DFSError], None] = lambda error: None

    def start(self, request: Deferred[object], gave_up: Callable[[DFSError], None], timeout: float) -> None:
        """Start watching the put for progress.  ``request`` fires with the peer's answer, and ``gave_up`` is called to
        drop that request if the put fails.
        """
        self._gave_up = gave_up
        self._timeout = timeout
        self._watch = Watch(self._port.reactor, timeout, self._mark, lambda: self._expired(timeout))
        self._request = request.addCallbacks(self._answered, lambda failure: self.fail(failure.value))

    def _mark(self) -> object:
        if not self._sent_all and not self._port.unsent:
            return None  # the source is slow, not the peer
        return min(self._port.taken, self._end)  # what follows the END, a PING say, is no progress of the put

    def _expired(self, timeout: float) -> None:
        self.abort(DeadlinePassed(f"no progress for {timeout:g} s"))

    def _cancelled(self, answer: Deferred[object]) -> None:
        self.abort(Cancelled("the caller gave up"))

    def _ended(self) -> None:
        self._sent_all = True
        self._end = self._port.written
        self.unregister_producer()
        self._port.uncork()
        if self._watch is not None:
            self._watch.stop()
            timeout = max(self._timeout, ANSWER_TIMEOUT)
            self._watch = Watch(self._port.reactor, timeout, self._mark, lambda: self._expired(timeout))

    def _answered(self, answer: object) -> None:
        if not self._sent_all:
            self.abort(BadRequest("a put was answered before all was sent"))
            return
        self.finish()
        self.answer.callback(answer)

    def fail(self, error: DFSError) -> None:
        if not self._done:
            super().fail(error)
            self._gave_up(error)
            self.answer.errback(error)

    def finish(self) -> None:
        if self._watch is not None:
            self._watch.stop()
        super().finish()


class StreamSlot:
    """Holds the one stream that a connection may carry at a time, and routes that stream's frames to it.

    Opening a second one is a mistake of whoever opens it: ours fails at once, the peer's ends the connection.  The slot
    is free again as soon as the stream is over, whatever is still on its way.

    :param bulk: whether the connection may carry streams at all.
    :param missing: bytes that the block that is coming still waits for.

    :ivar theirs: the highest request id of the peer so far, kept by the connection.
    """

    def __init__(
        self, port: Port, asked: Asked, served: Served, bulk: bool, dialer: bool, missing: Callable[[], int]
    ) -> None:
        self.theirs = 0
        self._port = port
        self._asked = asked
        self._served = served
        self._bulk = bulk
        self._dialer = dialer
        self._missing = missing
        self._incoming: IncomingStream | None = None
        self._outgoing: OutgoingStream | None = None
        self._opening = 0  # id of the GetChunk of ours whose head has not come

    @property
    def taken(self) -> bool:
        return self._incoming is not None or self._outgoing is not None or self._opening != 0

    def check_free(self) -> None:
        """Check that a stream may be opened now.  Raises BadRequest, or Disconnected if the connection is closed."""
        if self._port.closing:
            raise Disconnected("the connection is closed")
        if not self._bulk:
            raise BadRequest("a stream on a connection that is not for bulk data")
        if self.taken:
            raise BadRequest("a second stream on one connection")

    def _over(self, stream: IncomingStream | OutgoingStream) -> None:
        if self._incoming is stream:
            self._incoming = None
        if self._outgoing is stream:
            self._outgoing = None

    def end(self, error: DFSError) -> None:
        """Fail the open stream, because the connection has ended."""
        if self._incoming is not None:
            self._incoming.fail(error)
        if self._outgoing is not None:
            self._outgoing.fail(error)

    # ---- opened by us

    def open_put(self, request: object, timeout: float) -> IPut:
        """Send a request to store chunks, and return the stream for their bytes.  It fails at once if it cannot be
        opened.
        """
        put = Put(self._port, 0, self._over)
        try:
            self.check_free()
            if isinstance(request, PutChunks):
                self._port.cork()
            put.stream_id = self._asked.new_id()
            asked = self._asked.ask(put.stream_id, request, timeout, limited=False)
        except DFSError as error:
            put.fail(error)
            return put
        self._outgoing = put
        put.start(asked, lambda error: self._asked.failed(put.stream_id, error), timeout)
        return put

    def open_get(self, request: object, sink: IBlockSink, timeout: float) -> Deferred[tuple[object, IIncomingStream]]:
        """Send a request to read chunks.  The Deferred fires with the answer's head and the stream, whose blocks go to
        ``sink``.
        """

        def opened(head: object) -> tuple[object, IncomingStream]:
            stream = IncomingStream(self._port, request_id, timeout, encode_abort, self._over, self._missing)
            stream.feed(sink)
            self._opening = 0
            self._incoming = stream
            return head, stream

        def not_opened(failure: Failure) -> Failure:
            if self._opening == request_id:
                self._opening = 0
            return failure

        try:
            self.check_free()
            request_id = self._asked.new_id()
            asked = self._asked.ask(request_id, request, timeout, opened)
        except DFSError as error:
            return fail(error)
        self._opening = request_id
        return asked.addErrback(not_opened)

    # ---- opened by the peer

    def put_came(
        self,
        connection: IConnection,
        service: IService,
        request_id: int,
        request: PutChunk | PutChunks | PutRun,
        timeout: float,
    ) -> None:
        """Open the incoming stream for a peer's request to store chunks, and hand it to the service.  Raises BadRequest
        when it may not be opened.
        """
        self.check_free()

        def refusal(refused_id: int, error: DFSError) -> bytes:
            self._served.cancel(refused_id)
            return encode_failure(refused_id, error)

        block_timeout = min(timeout, STREAM_TIMEOUT)
        stream = IncomingStream(self._port, request_id, block_timeout, refusal, self._over, self._missing)
        self._incoming = stream
        try:
            sink, answer = service.put_opened(connection, request, stream)
        except Exception:  # noqa: BLE001  # whatever a service raises becomes an answer
            stream.finish()
            self._served.serve(request_id, fail(Failure()), timeout)
            return
        stream.feed(sink)
        self._served.serve(request_id, as_deferred(answer).addCallback(_whole, stream), None, stream.fail)

    def get_came(
        self, connection: IConnection, service: IService, request_id: int, request: GetChunk | GetChunks, timeout: float
    ) -> None:
        """Open the outgoing stream for a peer's request to read chunks, and hand it to the service.  Raises BadRequest
        when it may not be opened.
        """
        self.check_free()
        stream = OutgoingStream(self._port, request_id, self._over)
        self._outgoing = stream
        if isinstance(request, GetChunks):
            self._port.cork()

        def head_answered(head: object) -> object:
            if not isinstance(head, ChunkHead | ChunksHead):
                raise InternalError("a get was not answered with a head")
            return head

        head = maybeDeferred(service.get_opened, connection, request, stream).addCallback(head_answered)
        self._served.serve(request_id, head, timeout, stream.fail, stream.open)

    # ---- frames

    def cancelled(self, request_id: int) -> None:
        """Handle a CANCEL frame: if it is for the read that we serve, fail that stream."""
        if self._outgoing is not None and self._outgoing.stream_id == request_id:
            self._outgoing.fail(BadRequest("the reader gave up"))

    def wants(self, stream_id: int) -> bool:
        """Whether a BLOCK of this stream has a reader.  Raises BadRequest for a stream that never was."""
        return self._incoming_of(stream_id) is not None

    def block_came(self, frame: Frame) -> None:
        """Pass a block to its stream.  Raises BadRequest if the stream never existed."""
        stream = self._incoming_of(frame.request)
        if stream is not None and frame.block is not None:
            stream.block(frame.block)

    def end_came(self, frame: Frame) -> None:
        """End an incoming stream.  Raises BadRequest if the stream never existed."""
        stream = self._incoming_of(frame.request)
        if stream is not None:
            stream.end(frame.body)

    def abort_came(self, frame: Frame) -> None:
        """Handle an ABORT frame: fail the stream that its sender or its reader has given up."""
        error = decode_error(frame.code, frame.body)
        if self._outgoing is not None and self._outgoing.stream_id == frame.request:
            self._outgoing.fail(error)
            return
        stream = self._incoming_of(frame.request)
        self._served.cancel(frame.request)
        if stream is not None:
            stream.fail(error)

    def _incoming_of(self, stream_id: int) -> IncomingStream | None:
        """The stream of this id, None if it is over.  Raises BadRequest for an id that never was."""
        if self._incoming is not None and self._incoming.stream_id == stream_id:
            return self._incoming
        from_peer = stream_id % 2 == (0 if self._dialer else 1)
        if stream_id == 0 or not (stream_id <= self.theirs if from_peer else self._asked.knows(stream_id)):
            raise BadRequest(f"a part of stream {stream_id}, which was never opened")
        return None


def as_deferred(answer: Any) -> Deferred[Any]:
    """Wrap a service's answer in a Deferred if it is a coroutine."""
    return answer if isinstance(answer, Deferred) else Deferred.fromCoroutine(answer)


def _whole(answer: object, stream: IncomingStream) -> object:
    if not stream.ended:
        raise InternalError("a put was answered before it ended")
    return answer
