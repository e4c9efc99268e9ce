"""A file of the cluster that is written from its beginning to its end, as a local one is.

Nothing has the name before ``close``.  What was written goes out in pieces meanwhile, so a file of any size takes some
40 MiB of memory: up to 8 chunks of 4 MiB on their way, one that is gathered, and MAX_QUEUED_PIECES pieces.  In a
coded folder it is 130 MiB.  One that ends before the first piece is full shares its requests with others under way.

Programs seldom use ``with`` on this file itself.  They use it on a wrapper (text, gzip, the files of fsspec and
pandas), and a wrapper calls ``close`` after an exception too.  So that half a file is not stored,
:func:`_left_by_exception` looks at the calling frames.  That is a guess: it takes a complete file for a failed one if
some ``__exit__`` closes it.  Therefore every ``close`` that stores nothing warns, and ``commit`` never guesses.
"""

import dis
import io
import os
import sys
import warnings
from collections.abc import AsyncIterator
from contextlib import suppress
from types import TracebackType
from typing import Any

from twisted.internet.defer import Deferred, DeferredQueue

from dfs.client import api
from dfs.client.errors import FileNotStored
from dfs.client.results import UploadResult
from dfs.client.threaded.reactor_thread import ThreadClient, wait
from dfs.runtime.flow_switch import FlowSwitch

PIECE_LENGTH = 1 << 20
"""Bytes of a piece."""

MAX_QUEUED_PIECES = 4
"""Pieces that wait for the upload, at most."""

_LEAVE = dis.opmap.get("WITH_EXCEPT_START", -1)


def _left_by_exception(opened_in: BaseException | None) -> bool:
    """Whether the caller runs because an exception is leaving a ``with`` block.

    The exception ``opened_in`` does not count: the file was opened in its handler, which may well write a whole file.
    """
    error = sys.exception()
    if error is None or error is opened_in:
        return False
    frame = sys._getframe(1)
    while frame is not None:
        if frame.f_code.co_code[frame.f_lasti] == _LEAVE:
            return True
        frame = frame.f_back  # type: ignore[assignment]
    return False


class _Stream:
    """An upload that is fed piece by piece, on the reactor's thread."""

    def __init__(self, client: api.Client, name: str, options: dict[str, Any]) -> None:
        self._pieces: DeferredQueue[bytes] = DeferredQueue()
        self._backpressure = FlowSwitch()
        self._upload = Deferred.fromCoroutine(self._run(client, name, options))

    async def _run(self, client: api.Client, name: str, options: dict[str, Any]) -> UploadResult:
        try:
            return await client.upload(self._taken(), name, **options)
        finally:
            self._backpressure.open()

    async def _taken(self) -> AsyncIterator[bytes]:
        while piece := await self._pieces.get():
            self._backpressure.open()
            yield piece

    async def put(self, piece: bytes) -> None:
        """Queue a piece for the upload, waiting while the queue is full.  Raises what ended the upload."""
        await self._backpressure.passed()
        if self._upload.called:
            await self._upload
        self._pieces.put(piece)
        if len(self._pieces.pending) >= MAX_QUEUED_PIECES:
            self._backpressure.shut()

    async def end(self) -> UploadResult:
        """End the stream, and wait until the file is committed."""
        self._pieces.put(b"")
        return await self._upload

    async def cancel(self) -> None:
        """Cancel the upload, and wait until it has ended."""
        self._upload.cancel()
        with suppress(Exception):  # it was not wanted any more
            await self._upload

    def drop(self) -> None:
        """Cancel the upload without waiting for it to end."""
        Deferred.fromCoroutine(self.cancel())  # type: ignore[unused-awaitable]


class OutputFile(io.BufferedIOBase):
    """A new file, open for writing.  ``create`` of the blocking client returns it.

    :meth:`commit` stores it, :meth:`discard` gives it up, and ``with`` does one or the other.  ``close`` stores it too,
    unless an exception is leaving a ``with`` block at that moment; then it warns with :class:`FileNotStored`.
    Note that ``try/finally: close()`` stores half a file after an exception.

    :ivar held: if true, ``close`` only ends the writing, and the file is stored by :meth:`commit`.
    :ivar offset: where ``tell`` begins to count.  For an append, set it to the former size of the file.
    """

    mode = "wb"
    held = False
    offset = 0

    def __init__(self, client: ThreadClient, name: str, options: dict[str, Any]) -> None:
        """Open a file for writing.  Nothing is sent yet.

        :param options: as for :meth:`dfs.client.api.Client.upload`.
        """
        super().__init__()
        self.name = name
        self._client = client
        self._options = options
        self._process = os.getpid()
        self._opened_in = sys.exception()
        self._piece = bytearray()
        self._position = 0
        self._stream: _Stream | None = None
        self._over = False
        self._lost = ""  # why it was given up, if the program did not ask for that

    def writable(self) -> bool:
        return True

    def tell(self) -> int:
        return self.offset + self._position

    def write(self, data: Any) -> int:
        """Write all of ``data``.  It may raise an error of the upload that concerns bytes written earlier."""
        if self.closed:
            raise ValueError(f"{self.name!r} was closed")
        self._check()
        view = memoryview(data).cast("B")
        for start in range(0, len(view), PIECE_LENGTH):
            self._piece += view[start : start + PIECE_LENGTH]
            if len(self._piece) >= PIECE_LENGTH:
                self._send()
        self._position += len(view)
        return len(view)

    @property
    def is_over(self) -> bool:
        """Whether the file was committed or discarded."""
        return self._over

    def _check(self) -> None:
        if self._over:
            raise ValueError(f"{self.name!r} was already stored or discarded")
        if os.getpid() != self._process:
            raise ValueError(f"{self.name!r} was opened before the fork: only the parent may write it")

    def _send(self) -> None:
        async def put(client: api.Client) -> None:
            if self._stream is None:
                self._stream = _Stream(client, self.name, self._options)
            await self._stream.put(piece)

        piece = bytes(self._piece)
        self._piece = bytearray()
        try:
            wait(self._client.begin(put))
        except BaseException:  # Ctrl-C too: a piece may be missing now
            self.discard()
            self._lost = "a write failed"
            raise

    def commit(self) -> UploadResult:
        """Store what was written, also while an exception is handled.  Raises what an upload raises."""

        async def end(client: api.Client) -> UploadResult:
            if self._stream is None:
                return await client.upload(bytes(self._piece), self.name, **self._options)
            return await self._stream.end()

        self._check()
        if self._stream is not None and self._piece:
            self._send()
        self._over = True
        return wait(self._client.begin(end))

    def discard(self) -> None:
        """Give up what was written.  A file that already had the name stays as it was."""
        stream = self._forget()
        if stream is not None:
            wait(self._client.begin(lambda _: stream.cancel()))

    def _forget(self) -> _Stream | None:
        """Mark the file as given up and drop its buffer.  Returns the upload that must be cancelled, if any."""
        stream = None if self._over or os.getpid() != self._process else self._stream
        self._over = True
        self._piece = bytearray()
        self._lost = ""
        return stream

    def close(self) -> None:
        """Store the file as :meth:`commit` does.  If that is not done, a :class:`FileNotStored` warning says why."""
        if not self.closed and not self._over and _left_by_exception(self._opened_in):
            self.discard()
            self._lost = "it was closed while an exception left a `with` block; call commit() to store it even then"
        self._end()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if kind is not None:
            self.discard()
        self._end()

    def _end(self) -> None:
        if self.closed:
            return
        try:
            if self._lost:
                warnings.warn(f"{self.name!r} was not stored: {self._lost}", FileNotStored, stacklevel=3)
            elif not self._over and not self.held:
                self.commit()
        finally:
            super().close()

    def __del__(self) -> None:
        """Discard a file that was never closed, and warn.  This must not block, since any thread may run it."""
        is_lost = not self._over and os.getpid() == self._process
        stream = self._forget()
        if stream is not None:
            self._client.soon(stream.drop)
        if is_lost:
            warnings.warn(f"{self.name!r} was not stored: it was never closed", FileNotStored, stacklevel=2)

    def _dealloc_warn(self, source: object) -> None:
        """Discard the file.  Python's text and buffer layers call this when they are garbage-collected, before they
        close it.
        """
        self.__del__()
