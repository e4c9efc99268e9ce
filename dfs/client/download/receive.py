"""Receives one replica's stream of a chunk into a destination, and verifies it on the way, with backpressure.

Checksums, hashing and writing run on a thread a batch at a time; the stream is
paused while more than HIGH_WATER bytes wait.

Invariant: what a replica sends is written within its own chunk only, and nothing
of it is written after :meth:`ChunkSink.finished` came back, so the next replica's bytes
are never mixed with it.
"""

from collections.abc import Callable
from contextlib import suppress

from twisted.internet.defer import CancelledError, Deferred, execute
from twisted.python.failure import Failure
from zope.interface import implementer

from dfs.client.destination import Destination, MemoryDestination, PieceDestination
from dfs.codec.record import record
from dfs.protocol.blocks import block_is_sound
from dfs.protocol.digests import Comparison
from dfs.protocol.errors import Cancelled, DFSError, ReplicaCorrupt
from dfs.protocol.interfaces import Block, IBlockSink, IIncomingStream
from dfs.runtime.interfaces import IThreads

MAX_INLINE_LENGTH = 128 << 10  # so few bytes go into memory faster than a thread wakes up
BATCH_LENGTH = 1 << 20
HIGH_WATER = 4 << 20


@record
class Expected:
    """The range and the hashes against which a replica's stream is checked.

    It must bring the bytes from ``start`` to at least ``end``, and none at or beyond ``limit``, the chunk's length.
    ``sha256`` is that of a whole chunk, or b"" for a range, which is checked by its CRCs only.  ``fast_hash`` is as in
    :class:`Comparison`.
    """

    node: str
    start: int
    end: int
    limit: int
    sha256: bytes
    fast_hash: bytes | None = None


@implementer(IBlockSink)
class ChunkSink:
    """Receives the blocks of one replica's stream, verifies them, and writes them to a destination.

    :ivar moved: called whenever bytes came.
    """

    def __init__(self, threads: IThreads, destination: Destination, expected: Expected) -> None:
        self._threads = threads
        self._destination = destination
        self._expected = expected
        self._next = expected.start
        self._comparison = Comparison(expected.sha256, expected.fast_hash) if expected.sha256 else None
        self._matches = False
        self._waiting: list[Block] = []
        self._held = 0
        self._busy = False
        self._complete = False  # all has come
        self._over = False  # nothing more is taken
        self._stream: IIncomingStream | None = None
        self._error: BaseException | None = None
        self._waiters: list[Deferred[None]] = []
        self.received = 0
        self.moved: Callable[[], None] = lambda: None

    @property
    def is_writing(self) -> bool:
        """Whether blocks are being verified and written to the destination now."""
        return self._busy

    def attach(self, stream: IIncomingStream) -> None:
        """Attach the incoming stream, so that the sink can pause, resume or refuse it."""
        self._stream = stream

    async def finished(self) -> None:
        """Wait until all is written and verified.  Raises DFSError, and whatever the destination raised.  Cancelled, it
        stops the stream and comes back when the thread has let go of the destination."""
        try:
            await self._idle()
        except CancelledError as error:
            self.give_up(Cancelled("the reader gave the chunk up"))
            while self._busy:
                with suppress(CancelledError):  # whoever gives us up twice must wait, too
                    await self._idle()
            raise error
        if self._error is not None:
            raise self._error

    async def _idle(self) -> None:
        if not self._over or self._busy:
            waiter: Deferred[None] = Deferred(self._waiters.remove)
            self._waiters.append(waiter)
            await waiter

    def _settle(self) -> None:
        """Wake the waiters, once the stream is over and the thread has finished."""
        if self._over and not self._busy:
            waiters = self._waiters
            self._waiters = []
            for waiter in waiters:
                waiter.callback(None)

    def block_received(self, block: Block) -> None:
        if self._over:
            return
        if block.offset != self._next or block.offset + block.length > self._expected.limit:
            self.give_up(self._corrupt("sent other bytes than were asked for"))
            return
        self._next += block.length
        self._waiting.append(block)
        self._held += block.length
        self.received += block.length
        self.moved()
        if self._held > HIGH_WATER and self._stream is not None:
            self._stream.pause()
        if self._held >= BATCH_LENGTH:
            self._write_next()

    def end_received(self, length: int, sha256: bytes) -> None:
        self._stream = None
        self._complete = True
        self._write_next()

    def stream_failed(self, error: DFSError) -> None:
        self._stream = None
        self.give_up(error)

    def give_up(self, error: BaseException) -> None:
        """Stop the stream.  The first error counts."""
        if self._over:
            return
        self._over = True
        self._error = error
        self._waiting.clear()
        self._comparison = None  # it may keep pieces
        if self._stream is not None:
            self._stream.refuse(error if isinstance(error, DFSError) else Cancelled("the reader failed"))
            self._stream = None
        self._settle()

    def _corrupt(self, what: str) -> ReplicaCorrupt:
        return ReplicaCorrupt(f"{self._expected.node} {what}", nodes=(self._expected.node,))

    def _write_next(self) -> None:
        if self._busy or self._over:
            return
        if self._waiting:
            blocks = self._waiting
            self._waiting = []
            self._busy = True
            is_quick = self.received <= MAX_INLINE_LENGTH and isinstance(
                self._destination, MemoryDestination | PieceDestination
            )
            writing = execute(self._write, blocks) if is_quick else self._threads.run(self._write, blocks)
            writing.addCallbacks(self._written, self._write_failed)  # type: ignore[unused-awaitable]
        elif self._complete:
            self._verify()

    def _write(self, blocks: list[Block]) -> int:
        """Verify, hash and write blocks.  Runs on a thread."""
        comparison = self._comparison
        end = blocks[-1].offset + blocks[-1].length
        for block in blocks:
            if not block_is_sound(block):
                raise self._corrupt("sent bytes with a wrong checksum")
            if comparison is not None:
                for piece in block.pieces:
                    comparison.update(piece)
            self._destination.write(block.offset, block.pieces)
        if comparison is not None and end == self._expected.limit:
            self._matches = comparison.matches()
        return end - blocks[0].offset

    def _written(self, count: int) -> None:
        self._busy = False
        self._held -= count
        if self._held <= HIGH_WATER // 2 and self._stream is not None:
            self._stream.resume()
        self._write_next()
        self._settle()

    def _write_failed(self, failure: Failure) -> None:
        self._busy = False
        self.give_up(failure.value or RuntimeError(str(failure)))
        self._settle()

    def _verify(self) -> None:
        if self._next < self._expected.end:
            self.give_up(self._corrupt("sent too few bytes"))
        elif self._expected.sha256 and not self._matches:
            self.give_up(self._corrupt("holds bytes with another SHA-256 than was committed"))
        else:
            self._over = True
            self._settle()
