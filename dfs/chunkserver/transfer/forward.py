"""Forwards a put to the next server of the write pipeline, with backpressure."""

from collections.abc import Awaitable, Callable
from typing import Protocol

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IPushProducer, IReactorTime
from zope.interface import implementer

from dfs.protocol.connecting.paths import Paths
from dfs.protocol.errors import Cancelled, DeadlinePassed, DFSError, Disconnected
from dfs.protocol.interfaces import Block, IConnection, IPut
from dfs.protocol.messages import PutChunk, PutChunks
from dfs.protocol.values import Target

MAX_PENDING_BYTES = 1 << 20
"""Bytes kept for a child whose connection is not open yet; above it the child counts as paused."""

STUCK_SECONDS = 2.0
"""Seconds without progress after which a child with unsent bytes is not worth an ABORT frame."""

PUT_TIMEOUT = 60.0
"""Seconds without any progress after which the connection gives the stream up."""


class Pool(Protocol):
    """The part of dfs.protocol.connecting.pool.BulkPool that transfers use."""

    paths: Paths

    def acquire(self, address: str, expect: str = "") -> Deferred[IConnection]: ...

    def release(self, connection: IConnection) -> None: ...


@implementer(IPushProducer)
class Forwarder:
    """Forwards a put's stream to one child in the tree of its servers.

    :param targets: the child, and those below it.
    :param request: what is asked of it.
    :ivar paused: it cannot take more now; who feeds it has to pause.
    :ivar since: the clock's seconds at its last progress: it drained, or, after the end, nothing yet.
    :param changed: called whenever ``paused`` changes.
    """

    def __init__(
        self,
        clock: IReactorTime,
        pool: Pool,
        targets: tuple[Target, ...],
        request: PutChunk | PutChunks,
        changed: Callable[[], None],
    ) -> None:
        self.targets = targets
        self.paused = False
        self.since = clock.seconds()
        self.ended = False
        self._clock = clock
        self._pool = pool
        self._changed = changed
        self._request = request
        self._put: IPut | None = None
        self._pending: list[Block] = []
        self._pending_bytes = self._buffered = 0
        self._end: tuple[int, bytes] | None = None
        self._given_up: DFSError | None = None
        self._cut = False  # the connection is of no use any more

    async def run[Answer](self, check: Callable[[object], Answer]) -> Answer:
        """Connect to the child, forward the stream, and return its checked answer.  Raises DFSError; the connection is
        given back either way.

        :param check: what the answer says; raises a DFSError where it is not about what was sent.
        """
        connection = await self._pool.acquire(self.targets[0].address, expect=self.targets[0].name)
        try:
            if self._given_up is not None:
                raise self._given_up
            self._put = put = connection.open_put(self._request, PUT_TIMEOUT)
            put.register_producer(self)
            self._flush(put)
            written = check(await put.answer)
        except Exception as error:
            self._cut = self._cut or isinstance(error, Disconnected | DeadlinePassed)
            self._let_go(connection)
            raise
        self._let_go(connection)  # not in a finally: one that is dropped with its program gives it to nobody
        return written

    def _let_go(self, connection: IConnection) -> None:
        """Release the connection after the put, or abort it if it is no longer usable."""
        put = self._put
        self._put = None
        if put is not None:
            put.unregister_producer()
        if self._cut:
            connection.abort()  # the pool learns of it by itself
        else:
            self._pool.release(connection)

    def write(self, block: Block) -> None:
        """Forward a block, or keep it until the connection is open."""
        if self._given_up is not None:
            return
        if self._put is not None:
            self._put.write(block)
            if not self.paused:
                self.since = self._clock.seconds()
            return
        self._pending.append(block)
        self._pending_bytes += block.length
        if self._pending_bytes >= MAX_PENDING_BYTES:
            self.pauseProducing()

    def end(self, length: int, sha256: bytes) -> None:
        """End the forwarded stream, and begin to wait for the answer."""
        self.ended = True
        self._end = (length, sha256)
        self.since = self._clock.seconds()
        if self._put is not None and self._given_up is None:
            self.resumeProducing()  # nothing more is produced, whatever is still in the transport
            self._put.end(length, sha256)

    def note_drip(self) -> None:
        """Reset the stall timer if the child has accepted any bytes since the last call, however few."""
        before = self._buffered
        self._buffered = 0 if self._put is None else self._put.buffered
        if self._buffered < before:
            self.since = self._clock.seconds()

    def give_up(self, error: DFSError, cut: bool = False) -> None:
        """Abort the forwarded stream.  The connection is closed too if ``cut`` is true, or if the child accepts no
        bytes: it would not get the abort, and what is buffered for it would stay.
        """
        if self._given_up is not None:
            return
        self._given_up = error
        self._pending.clear()
        if self._put is not None:
            self._cut = cut or (self._put.buffered > 0 and self._clock.seconds() - self.since > STUCK_SECONDS)
            self._put.abort(error)

    def _flush(self, put: IPut) -> None:
        pending = self._pending
        self._pending = []
        self._pending_bytes = 0
        self.resumeProducing()
        for block in pending:
            put.write(block)
        if self._end is not None:
            put.end(*self._end)

    def pauseProducing(self) -> None:
        """Note that the child's transport is full, so that the incoming stream is paused."""
        if not self.paused:
            self.paused = True
            self.since = self._clock.seconds()
            self._changed()

    def resumeProducing(self) -> None:
        """Note that the child's transport has drained, so that the incoming stream can go on."""
        self.since = self._clock.seconds()
        if self.paused:
            self.paused = False
            self._changed()

    def stopProducing(self) -> None:
        """Abort the forwarded stream, because its connection is lost."""
        self.give_up(Cancelled("the connection is gone"))


async def connected[Answer](pool: Pool, target: Target, work: Callable[[IConnection], Awaitable[Answer]]) -> Answer:
    """Call ``work`` with a pooled connection to another chunk server.  The connection is used again, unless it broke or
    timed out.
    """
    connection = await pool.acquire(target.address, expect=target.name)
    try:
        answer = await work(connection)
    except Disconnected, DeadlinePassed:
        connection.abort()  # the pool learns of it by itself
        raise
    except BaseException:
        pool.release(connection)
        raise
    pool.release(connection)
    return answer
