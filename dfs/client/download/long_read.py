"""Gives an open file the deep read-ahead of a download, while a program reads it quickly and in order.

A program tells neither how far it will read nor when it has stopped.  So the read-ahead begins only after MIN_RUN bytes
in order, and ends at a jump or a stall.  One file of a client has it at a time, which bounds the memory.
"""

from collections import deque

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall

from dfs.client.context import Context
from dfs.client.destination import PieceDestination
from dfs.client.download.chunk_map import ChunkMap
from dfs.client.download.prefetch import STALL_TIMEOUT, Prefetch

MIN_RUN = 16 << 20  # bytes that must be read in order within STALL_TIMEOUT, and that must still follow


class LongRead:
    """Watches the reads of one open file, and serves them from a :class:`Prefetch` once that pays."""

    def __init__(self, context: Context, chunks: ChunkMap, parallel: int) -> None:
        self._context = context
        self._chunks = chunks
        self._parallel = parallel
        self._position = 0  # where a read in order begins
        self._run_start = 0
        self._run_began = context.runtime.reactor.seconds()
        self._prefetch: Prefetch[PieceDestination] | None = None
        self._pieces: deque[memoryview] = deque()  # the bytes from the position on
        self._stall: IDelayedCall | None = None
        self._is_waiting = False
        self._is_closed = False

    def serves(self, start: int) -> bool:
        """Whether the bytes from ``start`` on are to come from :meth:`read`.  If not, call :meth:`passed`."""
        context = self._context
        is_in_order = start == self._position
        if is_in_order and self._prefetch is not None:
            return True

        now = context.runtime.reactor.seconds()
        size = self._chunks.info.size
        if not is_in_order or now - self._run_began > STALL_TIMEOUT:
            self._stop()
            self._run_start = start
            self._run_began = now
        elif min(start - self._run_start, size - start) >= MIN_RUN and not context.long_reads:
            context.long_reads.add(self)
            self._prefetch = Prefetch(context, self._chunks.walk(start, size), PieceDestination, self._parallel)
            return True
        self._position = start
        return False

    def passed(self, length: int) -> None:
        """Note that so many bytes were read in another way."""
        self._position += length

    async def read(self, limit: int) -> bytes:
        """Return the next bytes, at most ``limit``.  Raises ChunkUnreadable, and ValueError if the file was closed."""
        if not self._pieces:
            await self._fill()
        piece = self._pieces.popleft()
        if len(piece) > limit:
            self._pieces.appendleft(piece[limit:])
        self._position += min(limit, len(piece))
        if self._position == self._chunks.info.size:
            self._stop()
        return bytes(piece[:limit])

    def close(self) -> None:
        """End the read-ahead, or let the read that waits for it do so."""
        self._is_closed = True
        if not self._is_waiting:
            self._stop()

    async def _fill(self) -> None:
        assert self._prefetch is not None
        self._cancel_timer()
        self._is_waiting = True
        try:
            portion = await self._prefetch.next()
            if self._is_closed:
                raise ValueError("the file was closed while it was read")
        except Exception:
            self._is_waiting = False
            self._stop()
            raise
        self._is_waiting = False

        assert portion is not None
        self._pieces.extend(portion.pieces)
        self._stall = self._context.runtime.reactor.callLater(STALL_TIMEOUT, self._stop)

    def _cancel_timer(self) -> None:
        if self._stall is not None and self._stall.active():
            self._stall.cancel()

    def _stop(self) -> None:
        if (prefetch := self._prefetch) is None:
            return
        self._prefetch = None
        self._pieces.clear()
        self._cancel_timer()
        self._context.long_reads.remove(self)
        self._run_start = self._position
        Deferred.fromCoroutine(prefetch.cancel())  # type: ignore[unused-awaitable]  # it cannot fail
