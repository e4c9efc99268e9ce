"""Uploads a file while it is being written, so that its ``close`` has little left to do (doc/adr/mount.md).

The upload follows the *front*: the end of a run of written bytes, whatever size the file has::

    start       sent           taken          front        size
      | durable  |  under way    |   written    |   a hole, or bytes out of order

A run from the first byte of an empty file is an ordinary upload.  Any other run is the first part of an edit.  Nothing
is visible in the cluster before the file is stored, and no program is told that it is.

Invariants:

- The bytes from ``start`` to ``taken`` do not change.  Before such a change the file is stored, or the upload ends.
- Only bytes before ``sent`` are freed in the local copy.  From then on the upload is their only copy: if it fails, the
  open file fails for good.
"""

from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IReactorTime
from zope.interface import implementer

from dfs.client.api import Client
from dfs.client.errors import DFSError
from dfs.client.parts.edits import FIRST_PART, SentAhead
from dfs.client.results import UploadResult
from dfs.client.upload.begin import ABORT_TIMEOUT
from dfs.client.upload.sources import ChunkBody, FileBody, IFreeingSource
from dfs.mount.local_copy import LocalCopy
from dfs.protocol.messages import MultipartUpload
from dfs.protocol.values import CHUNK_SIZE
from dfs.runtime.concurrency import pause
from dfs.runtime.flow_switch import FlowSwitch

TAIL_BYTES = 256 << 10  # behind the front that are left for later, because programs often go back a little
MAX_RESENT = 16 << 20  # bytes that are rather sent again than that a half-written file is stored for their sake

BACKLOG_SECONDS = 4.0  # writes wait once the cluster needs so long for what is written, by its recent speed
MIN_BACKLOG = 16 << 20
MAX_BACKLOG = 512 << 20


@implementer(IFreeingSource)
class CopySource:
    """The source of an upload that gives the chunks of a local copy from ``start`` on, each as soon as it is written.

    :param check_wanted: is called before each chunk, and raises to end the upload.
    :param progressed: is called with the length of each chunk that has become durable.
    """

    def __init__(
        self,
        copy: LocalCopy,
        start: int,
        chunk_size: int | None,
        check_wanted: Callable[[], None],
        progressed: Callable[[int], None] = lambda _: None,
    ) -> None:
        self._check_wanted = check_wanted
        self._progressed = progressed
        self._copy = copy
        self._grown = FlowSwitch()
        self._durable: dict[int, int] = {}  # the lengths of such chunks beyond ``sent``, by their offsets
        self.chunk_size = chunk_size or CHUNK_SIZE
        self.start = self.sent = self.taken = self.front = start
        self.size: int | None = None

    @property
    def has_chunk(self) -> bool:
        """Whether enough is written for the next chunk.  It leaves at least one byte for a last one."""
        return self.front > self.taken + self.chunk_size + TAIL_BYTES

    async def choose_chunk_size(self, large: int) -> int:
        """Take the large chunk size that the folder advises, if the file is longer than one usual chunk.  The bytes
        wait on the local disk, so large chunks cost no memory here.  But that disk must have room for them.
        """
        has_room = self.size is not None or self._copy.folder.may_keep(large)
        if large and has_room and self.front - self.start > self.chunk_size:
            self.chunk_size = large
        return self.chunk_size

    def move_front(self, offset: int) -> None:
        self.front = offset
        if self.has_chunk:
            self._grown.open()

    def end(self, offset: int) -> None:
        """Let the source end at this offset of the copy."""
        self.front = offset
        self.size = offset - self.start
        self._grown.open()

    async def next_body(self) -> FileBody | None:
        while self.size is None and not self.has_chunk:
            self._grown.shut()
            await self._grown.passed()
        start = self.taken
        if start == self.front:
            return None
        self._check_wanted()
        self.taken = min(self.front, start + self.chunk_size)
        index = (start - self.start) // self.chunk_size
        file = self._copy.holding(start, self.taken)
        return FileBody(file, index, start, self.taken - start, self.taken == self.front)

    def stored(self, body: ChunkBody) -> None:
        self._durable[self.start + body.index * self.chunk_size] = body.length
        while self.sent in self._durable:
            self.sent += self._durable.pop(self.sent)
        self._progressed(body.length)

    async def check_unchanged(self) -> None:
        """Do nothing: the upload ends before any change to bytes that it has taken."""

    def close(self) -> None:
        """Do nothing: the local copy outlives its upload."""


class EarlyUpload:
    """An upload that runs while its file is still being written.  Begin it with one of the two ``send`` methods.

    :param name: that of the file when the upload began.
    :ivar is_part: it is the first part of an edit.
    :ivar failure: why it has ended without a result.
    """

    def __init__(
        self,
        reactor: IReactorTime,
        copy: LocalCopy,
        name: str,
        start: int,
        chunk_size: int | None,
        check_wanted: Callable[[], None],
    ) -> None:
        self._reactor = reactor
        self._copy = copy
        self._source = CopySource(copy, start, chunk_size, check_wanted, self._progressed)
        self._recent: deque[tuple[float, int]] = deque(maxlen=MAX_BACKLOG // CHUNK_SIZE)  # durable chunks: time, length
        self._waiting: list[Deferred[None]] = []
        self._running: Deferred[None] | None = None
        self._result: UploadResult | SentAhead | None = None
        self._multipart: tuple[Client, MultipartUpload] | None = None
        self.name = name
        self.start = start
        self.is_part = False
        self.failure: Exception | None = None
        self.follow()

    def send_file(self, upload: Callable[[CopySource], Awaitable[UploadResult]]) -> None:
        """Begin to send the run as a file."""
        self._running = Deferred.fromCoroutine(self._run(upload(self._source)))

    def send_part(
        self, client: Client, begin: Callable[[], Awaitable[MultipartUpload]], chunk_size: int | None
    ) -> None:
        """Begin to send the run as the first part of the multipart upload that ``begin`` opens."""

        async def send() -> SentAhead:
            upload = await begin()
            self._multipart = client, upload
            part = await client.multipart.upload_part(upload, FIRST_PART, self._source, chunk_size=chunk_size)
            return SentAhead(self.start, upload, part)

        self.is_part = True
        self._running = Deferred.fromCoroutine(self._run(send()))

    async def _run(self, sending: Awaitable[UploadResult | SentAhead]) -> None:
        try:
            self._result = await sending
        except Exception as error:  # noqa: BLE001 - the next call on the file finds it
            self.failure = error
        self._wake()

    # ---- following the writer

    @property
    def front(self) -> int:
        return self._source.front

    @property
    def sent(self) -> int:
        """The offset up to which the bytes are durable."""
        return self._source.sent

    @property
    def is_worth_storing(self) -> bool:
        """Whether the file should be stored half written, rather than this upload be given up."""
        return self._copy.is_freed or (self.failure is None and self._source.taken - self.start > MAX_RESENT)

    def has_taken(self, start: int, end: int) -> bool:
        """Whether a change of this range would spoil the upload."""
        return end > self.start and start <= self._source.taken

    def hold(self, start: int, end: int) -> None:
        """Take no byte of a range that is about to change, until the next :meth:`follow`."""
        if end > self.start and self._source.size is None:
            self._source.move_front(min(self.front, start))

    def follow(self) -> None:
        """Move the front after a change of the copy."""
        if self._source.size is None:
            self._source.move_front(self._copy.join_changes(self.start))

    # ---- making the writer wait

    @property
    def is_busy(self) -> bool:
        """Whether :meth:`progress` will return without a further write."""
        source = self._source
        is_running = self._result is None and self.failure is None
        return is_running and (source.sent < source.taken or source.has_chunk)

    def is_behind(self, local_room: int) -> bool:
        """Whether the next write should wait.  The backlog takes no more of the local disk than it leaves."""
        since = self._reactor.seconds() - BACKLOG_SECONDS
        backlog = self.front - self.sent
        is_long = backlog > max(MIN_BACKLOG, 2 * self._source.chunk_size) and backlog > min(
            MAX_BACKLOG, sum(length for time, length in self._recent if time > since)
        )
        return self.is_busy and (is_long or backlog > local_room)

    async def progress(self) -> None:
        """Wait until one more chunk is durable, or the upload has ended."""
        waiting: Deferred[None] = Deferred(self._waiting.remove)
        self._waiting.append(waiting)
        await waiting

    def _progressed(self, length: int) -> None:
        self._recent.append((self._reactor.seconds(), length))
        self._wake()

    def _wake(self) -> None:
        for waiting in self._waiting[:]:
            self._waiting.remove(waiting)
            waiting.callback(None)

    # ---- the end

    async def finish(self) -> UploadResult | SentAhead:
        """Send the run up to its front, and commit it.  A further call gives the same result.  Raises the failure."""
        if self._source.size is None:
            self._source.end(self.front)
        await self._ended()
        if self._result is None:
            raise self.failure or CancelledError()
        return self._result

    async def cancel(self) -> None:
        """End the upload, and free what it has sent."""
        await pause(self._reactor, 0)  # the upload may have resumed our caller, and cannot be cancelled while it runs
        if self._running is not None:
            self._running.cancel()
        await self._ended()
        if self._multipart is not None:
            client, upload = self._multipart
            with suppress(DFSError):  # then it expires
                await client.with_patience(ABORT_TIMEOUT).multipart.abort(upload)

    async def _ended(self) -> None:
        running, self._running = self._running, None
        if running is not None:
            await running
