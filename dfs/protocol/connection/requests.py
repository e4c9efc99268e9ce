"""Tracks the requests in progress on one connection: those that we sent, and those that we serve.

Ids: the dialer counts 1, 3, 5, ..., the listener 2, 4, 6, ...; they only rise, so what
belongs to a request that is over is known for what it is and dropped.

Body of a REQUEST: deadline u32 in ms, then the message.
"""

import struct
from collections.abc import Callable
from typing import Any

from attrs import define
from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from dfs.protocol.connection.deadlines import Deadlines
from dfs.protocol.connection.frames import HEADER_LENGTH, FrameType, encode_frame
from dfs.protocol.connection.transport import Port
from dfs.protocol.errors import BadRequest, Busy, Cancelled, DeadlinePassed, DFSError, Disconnected, InternalError
from dfs.protocol.levels import LEVEL
from dfs.protocol.limits import MAX_BODY, MAX_INCOMING, MAX_OUTGOING
from dfs.protocol.messages import table as wire
from dfs.protocol.messages.failures import encode_error

_log = Logger()
_DEADLINE = struct.Struct(">I")
_MAX_DEADLINE_MS = 0xFFFFFFFF
_LAST_ID = 0xFFFFFFFF


def encode_request(request_id: int, request: object, timeout: float) -> bytes:
    """Encode a REQUEST frame.  Raises BadRequest if the message breaks a limit."""
    deadline_ms = max(1, min(int(timeout * 1000), _MAX_DEADLINE_MS))
    body = _DEADLINE.pack(deadline_ms) + wire.encode(request)
    return encode_frame(FrameType.REQUEST, wire.code_of(type(request)), request_id, body)


def decode_request(code: int, body: bytes) -> tuple[float, Any]:
    """Decode the body of a REQUEST frame into its timeout in seconds and its message."""
    if len(body) < _DEADLINE.size:
        raise BadRequest("the request is too short to hold its deadline")
    message = wire.decode(code, body[_DEADLINE.size :])
    if not wire.TABLE[code].senders:
        raise BadRequest(f"{type(message).__name__} is an answer, not a request")
    return _DEADLINE.unpack_from(body)[0] / 1000, message


def encode_failure(request_id: int, error: DFSError) -> bytes:
    """Encode the FAILURE frame that answers a request with this error."""
    return encode_frame(FrameType.FAILURE, error.code, request_id, encode_error(error))


def to_error(failure: Failure) -> DFSError:
    """Convert a handler's failure into the error that the peer is sent.  A bug is logged here, and the peer gets no
    details.
    """
    error = failure.value
    if isinstance(error, DFSError):
        return error
    if isinstance(error, CancelledError):
        return Cancelled("the request was cancelled")
    _log.failure("a request failed unexpectedly", failure)
    return InternalError("the server had an internal error", hint="its log has the details")


@define(eq=False)
class _Waiting:
    deferred: Deferred[Any]
    answers: tuple[type[Any], ...]
    opened: Callable[[object], object] | None


def _nothing(error: DFSError) -> None:
    """Ignore the error.  This is the default callback for a request that fails."""


def _not_sent(failure: Failure) -> None:
    _log.failure("an answer could not be sent", failure)


class Asked:
    """Requests that we sent and that have no answer yet."""

    def __init__(self, port: Port, first_id: int) -> None:
        self._port = port
        self._next_id = first_id
        self._waiting: dict[int, _Waiting] = {}
        self._deadlines = Deadlines(port.reactor, self._expired)
        self._closes = False
        self.limit = MAX_BODY

    def __len__(self) -> int:
        return len(self._waiting)

    def close_when_empty(self) -> None:
        """Close the connection as soon as no request waits for its answer."""
        self._closes = True
        if not self._waiting:
            self._port.close()

    def knows(self, request_id: int) -> bool:
        """Whether we have ever given a request this id."""
        return request_id < self._next_id

    def new_id(self) -> int:
        """Take the next request id.  When all are used up, it closes the connection and raises Disconnected."""
        request_id = self._next_id
        if request_id > _LAST_ID:
            self._port.close()
            raise Disconnected("the connection has used up its request numbers")
        self._next_id += 2
        return request_id

    def ask(
        self,
        request_id: int,
        request: object,
        timeout: float,
        opened: Callable[[object], object] | None = None,
        limited: bool = True,
    ) -> Deferred[Any]:
        """Send a request, and return a Deferred for its answer.  ``opened`` turns the answer into the result, before
        any later frame is read.  With ``limited`` False no deadline is set here, and the caller watches the time.
        """
        if len(self._waiting) >= MAX_OUTGOING:
            raise Busy(f"{MAX_OUTGOING} requests are already waiting for this server")
        frame = encode_request(request_id, request, timeout)
        if len(frame) - HEADER_LENGTH > self.limit:  # the peer would end the connection, and all calls on it
            raise BadRequest(f"a request of {len(frame)} bytes is above the limit of {self.limit}")
        deferred: Deferred[Any] = Deferred(lambda _: self.give_up(request_id, Cancelled("the caller gave up")))
        self._waiting[request_id] = _Waiting(deferred, wire.answers_of(request), opened)
        if limited:
            self._deadlines.begin(request_id, timeout)
        self._port.write(frame, is_last=len(self._waiting) == 1)
        return deferred

    def _expired(self, request_id: int, timeout: float) -> None:
        self.give_up(request_id, DeadlinePassed(f"no answer within {timeout:g} s"))

    def give_up(self, request_id: int, error: DFSError) -> None:
        """Tell the peer to stop, and fail the request."""
        if request_id in self._waiting:
            self._port.write(encode_frame(FrameType.CANCEL, 0, request_id))
            self.failed(request_id, error)

    def _take(self, request_id: int) -> _Waiting | None:
        self._deadlines.end(request_id)
        waiting = self._waiting.pop(request_id, None)
        if self._closes:
            self.close_when_empty()
        return waiting

    def answered(self, request_id: int, code: int, body: bytes) -> None:
        """Deliver a RESPONSE to the request that waits for it.  Raises DFSError when its bytes are malformed (after
        failing the request).
        """
        waiting = self._take(request_id)
        if waiting is None:
            return
        try:
            answer = wire.decode(code, body)
            if not isinstance(answer, waiting.answers):
                raise BadRequest(f"{type(answer).__name__} does not answer the request")
        except DFSError as error:
            waiting.deferred.errback(error)
            raise
        waiting.deferred.callback(answer if waiting.opened is None else waiting.opened(answer))

    def failed(self, request_id: int, error: DFSError) -> None:
        """Fail a waiting request, because of the peer's FAILURE or an error on our side."""
        waiting = self._take(request_id)
        if waiting is not None:
            waiting.deferred.errback(error)

    def end(self, error: DFSError) -> None:
        """Fail all outstanding requests, because the connection has ended."""
        self._deadlines.stop()
        for request_id in list(self._waiting):
            self.failed(request_id, error)


@define(eq=False)
class _Serving:
    deferred: Deferred[Any]
    cancellable: bool
    failed: Callable[[DFSError], None]
    mute: bool = False


class Served:
    """The peer's requests that we are working on.  At the limit the connection is not read.

    :ivar more_came: bytes wait behind the last request, so further answers may follow in this turn.
    """

    def __init__(self, port: Port) -> None:
        self._port = port
        self.more_came = False
        self._serving: dict[int, _Serving] = {}
        self.level = 0  # the peer's feature level, once Hello has told it
        self._deadlines = Deadlines(port.reactor, self._expired)

    def __len__(self) -> int:
        return len(self._serving)

    def serve(
        self,
        request_id: int,
        deferred: Deferred[Any],
        timeout: float | None,
        failed: Callable[[DFSError], None] = _nothing,
        answered: Callable[[], None] | None = None,
    ) -> None:
        """Answer a request with the result of ``deferred``.  If that takes longer than ``timeout``, cancel it and
        answer with DeadlinePassed; with None it is never cancelled.  ``failed`` is called before a failure is sent, and
        ``answered`` after an answer.
        """
        serving = _Serving(deferred, timeout is not None, failed)
        self._serving[request_id] = serving

        def succeed(answer: object) -> None:
            if self._over(request_id, serving):
                self.respond(request_id, answer)
                if answered is not None:
                    answered()

        def fail(failure: Failure) -> None:
            error = to_error(failure)
            if self._over(request_id, serving):
                failed(error)
                self._port.write(encode_failure(request_id, error))

        serving.deferred = deferred.addCallbacks(succeed, fail).addErrback(_not_sent)
        if request_id not in self._serving:
            return
        if timeout is not None:
            self._deadlines.begin(request_id, timeout)
        if len(self._serving) >= MAX_INCOMING:
            self._port.pause("requests")

    def respond(self, request_id: int, answer: object) -> None:
        """Send an answer.  One that breaks a limit is replaced by an InternalError."""
        if self.level < LEVEL:
            answer = wire.for_level(answer, self.level)
        try:
            frame = encode_frame(FrameType.RESPONSE, wire.code_of(type(answer)), request_id, wire.encode(answer))
        except BadRequest as error:
            frame = encode_failure(request_id, InternalError(error.message))
        self._port.write(frame, is_last=not self._serving and not self.more_came)

    def _over(self, request_id: int, serving: _Serving) -> bool:
        """Forget a finished request.  Returns whether the peer still wants the answer."""
        self._serving.pop(request_id, None)
        self._deadlines.end(request_id)
        if not self._port.reading and len(self._serving) < MAX_INCOMING:
            self._port.resume("requests")
        return not serving.mute

    def _expired(self, request_id: int, timeout: float) -> None:
        error = DeadlinePassed(f"no answer within {timeout:g} s")
        self._serving[request_id].failed(error)
        self._port.write(encode_failure(request_id, error))
        self.cancel(request_id)

    def cancel(self, request_id: int) -> None:
        """Cancel a request whose answer the peer no longer wants.  It counts as in progress until it has really
        ended."""
        serving = self._serving.get(request_id)
        if serving is not None and not serving.mute:
            serving.mute = True
            self._deadlines.end(request_id)
            if serving.cancellable:
                serving.deferred.cancel()

    def end(self) -> None:
        """Cancel all requests being served, because the connection has ended."""
        self._deadlines.stop()
        for request_id in list(self._serving):
            self.cancel(request_id)
