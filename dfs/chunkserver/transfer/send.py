"""Sends a replica: it is read ahead and verified on a thread, and written as fast as the receiver takes it.

Reads (GetChunk) and copies (repair) both use it.  At most two reads of 1 MiB are in
memory: the one being written and the next one, besides the transport's own buffer.  A receiver that does not drain
that buffer (1 MiB) in DRAIN_TIMEOUT seconds is given up: a very slow reader cannot keep its slot.
"""

from collections.abc import Awaitable, Callable
from typing import Any, Protocol

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IPushProducer, IReactorTime
from zope.interface import implementer

from dfs.chunkserver.files.reader import READ
from dfs.chunkserver.transfer.forward import PUT_TIMEOUT
from dfs.protocol.digests import Digest, is_fast, new_digest
from dfs.protocol.errors import Cancelled, DeadlinePassed, DFSError, ReplicaCorrupt
from dfs.protocol.interfaces import Block, IConnection, IOutgoingStream
from dfs.protocol.messages import ChunkWritten, PutChunk, PutLabelled
from dfs.protocol.values import ChunkRef, Description, Grant, Targets

DRAIN_TIMEOUT = 60.0


class Source(Protocol):
    """Something to read verified blocks from, such as dfs.chunkserver.store.handles.ReadHandle."""

    async def read(self, offset: int, length: int, digest: Digest | None = None) -> list[Block]: ...


@implementer(IPushProducer)
class Sender:
    """Writes the pieces from ``start`` to ``end`` (whole pieces) of an open replica to a stream.

    :param digest: hashes what is sent, or None.
    """

    def __init__(
        self,
        clock: IReactorTime,
        reading: Source,
        stream: IOutgoingStream,
        start: int,
        end: int,
        digest: Digest | None = None,
    ) -> None:
        self._clock = clock
        self._reading = reading
        self._stream = stream
        self._next = start
        self._end = end
        self._digest = digest
        self._paused = False
        self._stopped = self._late = False
        self._wake: Deferred[None] | None = None
        self._ahead: Deferred[list[Block]] | None = None
        self._left: Deferred[Any] | None = None  # a read that nobody wants any more; why we stopped is what counts

    async def run(self) -> None:
        """Send all blocks; the caller ends or aborts the stream and closes the reading.
        Raises Cancelled after :meth:`stopProducing`, DeadlinePassed, ReplicaCorrupt, DiskFailed."""
        self._stream.register_producer(self)
        try:
            while self._next < self._end or self._ahead is not None:
                blocks = await self._read()
                for block in blocks:
                    await self._ready()
                    self._stream.write(block)
            await self._ready()
        finally:
            self._stream.unregister_producer()
            if self._ahead is not None:
                self._left = self._ahead.addErrback(lambda failure: failure.trap(DFSError))

    async def _read(self) -> list[Block]:
        """Return the next blocks, and start the read-ahead of those after them."""
        if self._ahead is None:
            self._read_ahead()
        ahead = self._ahead
        self._ahead = None
        assert ahead is not None
        blocks = await ahead
        if self._next < self._end:
            self._read_ahead()
        return blocks

    def _read_ahead(self) -> None:
        length = min(READ, self._end - self._next)
        self._ahead = Deferred.fromCoroutine(self._reading.read(self._next, length, self._digest))
        self._next += length

    async def _ready(self) -> None:
        while self._paused and not self._stopped and not self._late:
            self._wake = Deferred()
            timer = self._clock.callLater(DRAIN_TIMEOUT, self._give_up)
            await self._wake
            if timer.active():
                timer.cancel()
        if self._late:
            raise DeadlinePassed(f"the receiver read less than one buffer in {DRAIN_TIMEOUT:g} s")
        if self._stopped:
            raise Cancelled("the receiver is gone")

    def _give_up(self) -> None:
        self._late = True
        self._kick()

    def pauseProducing(self) -> None:
        """Pause sending, because the transport's buffer is full."""
        self._paused = True

    def resumeProducing(self) -> None:
        """Resume sending, because the transport's buffer has drained."""
        self._paused = False
        self._kick()

    def stopProducing(self) -> None:
        """Stop sending, because the receiver is gone or wants no more."""
        self._stopped = True
        self._kick()

    def _kick(self) -> None:
        wake = self._wake
        self._wake = None
        if wake is not None:
            wake.callback(None)


def copy_request(
    ref: ChunkRef, length: int, sha256: bytes, targets: Targets, grant: Grant, description: Description | None
) -> PutChunk:
    """Build the put request with which this server copies a replica to other servers."""
    fields = ref.file_id, ref.index, ref.generation, length, max(1, length), targets, 0, len(targets), False, grant
    return PutChunk(*fields) if description is None else PutLabelled(*fields, description, is_fast(sha256))


async def send_copy(
    clock: IReactorTime,
    connection: IConnection,
    request: PutChunk,
    source: Source,
    sha256: bytes,
    check: Callable[[bytes], Awaitable[None]] | None = None,
    sent: Callable[[], None] = lambda: None,
) -> ChunkWritten:
    """Send a whole replica.  Raises DFSError; then the target keeps nothing of it.

    :param check: is given the hash of what was sent, and raises DFSError unless the replica may become durable.
    :param sent: is called when only the target's answer is missing.
    """
    put = connection.open_put(request, PUT_TIMEOUT)
    length = request.length or 0
    digest = new_digest(is_fast(sha256))
    try:
        await Sender(clock, source, put, 0, length, digest if check else None).run()
        if check is not None:
            await check(digest.digest())
    except DFSError as error:
        put.abort(error)
        try:
            await put.answer
        except DFSError as target_error:  # what the target said before we gave up tells more
            raise target_error from error
        raise
    put.end(length, sha256)
    sent()
    written = await put.answer
    name = request.targets[0].name
    if not isinstance(written, ChunkWritten) or written.sha256 != sha256:
        raise ReplicaCorrupt(f"{name} wrote something else", nodes=(name,))
    return written
