"""Serves reads (GetChunk): first the header, then the whole pieces that cover the range.

A corrupt piece is never sent: the reader gets ReplicaCorrupt and asks another server; the store sets the replica aside
and reports it to metadata.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from dfs.chunkserver.files.reader import WantedRange, covering
from dfs.chunkserver.store.handles import ReadHandle
from dfs.chunkserver.store.run_reads import sound_replicas
from dfs.chunkserver.store.store import ChunkStore
from dfs.chunkserver.transfer.blinding import Blinding
from dfs.chunkserver.transfer.put_batch import refusal_of
from dfs.chunkserver.transfer.send import Sender, Source
from dfs.chunkserver.transfer.traffic import ClientTraffic
from dfs.protocol.blocks import cut_blocks
from dfs.protocol.errors import BadRequest, Busy, DFSError, InternalError, Unavailable
from dfs.protocol.interfaces import IOutgoingStream
from dfs.protocol.limits import MAX_BATCH
from dfs.protocol.messages import ChunkHead, ChunksHead, FoundChunk, GetChunk, GetChunks
from dfs.protocol.values import ChunkRef
from dfs.runtime.interfaces import IThreads

_log = Logger()

MAX_GETS = 256
"""Replicas open for reading at once; each is one file descriptor and at most 2 MiB."""

MAX_GETS_PER_HOST = 128
"""Reads at once for one address, so that no single host can take all slots."""

SERVERS = "chunk servers"
"""Stands for the address of all of them.  Their reads are for coding and repair, which must not yield to themselves.
They come from the disk and not from the system's cache, because a proof must see what is stored."""


@contextmanager
def _aborting(stream: IOutgoingStream) -> Iterator[None]:
    """A context that aborts the reader's stream with any error that is raised within it."""
    try:
        yield
    except DFSError as error:
        stream.abort(error)
    except Exception:  # noqa: BLE001 - a defect of ours must not leave the reader waiting
        _log.failure("a read failed")
        stream.abort(InternalError("a read failed"))


def _batch(
    found: Sequence[memoryview | DFSError], blindings: Sequence[Blinding | None]
) -> tuple[ChunksHead, list[memoryview]]:
    """The header of a batch, and the bytes that follow it.  Blocks if any chunk has a blinding."""
    results = []
    contents = []
    for each, blinding in zip(found, blindings, strict=True):
        if isinstance(each, DFSError):
            results.append(FoundChunk(0, refusal_of(each)))
            continue
        content, sha256 = (each, None) if blinding is None else blinding.with_zeros(each)
        results.append(FoundChunk(len(content), None, sha256))
        contents.append(content)
    return ChunksHead(tuple(results)), contents


class Gets:
    """Serves reads and limits their number.  A read counts until its reader has taken all its bytes."""

    def __init__(self, clock: IReactorTime, threads: IThreads, store: ChunkStore) -> None:
        self._clock = clock
        self._threads = threads
        self._store = store
        self.traffic = ClientTraffic()
        self._hosts: Counter[str] = Counter()  # reads of each address
        self._running: dict[ReadHandle, Deferred[None] | None] = {}

    def __len__(self) -> int:
        return self._hosts.total()

    @property
    def clients(self) -> int:
        return len(self) - self._hosts[SERVERS]

    async def open(
        self, request: GetChunk, stream: IOutgoingStream, host: str, blinding: Blinding | None = None
    ) -> ChunkHead:
        """Open a replica for a read, and return its header.  The blocks follow from the next turn of the reactor on.
        ``host`` is the reader's address.  Raises ReplicaNotFound, ReplicaCorrupt, BadRequest, Busy, DiskFailed,
        Forbidden.

        :param blinding: if the reader's grants open only some ranges of the chunk.
        """
        self._check_capacity(host)
        ref = ChunkRef(request.file_id, request.index, request.generation)
        self._hosts[host] += 1
        try:
            wanted = WantedRange(request.offset, request.length, from_disk=request.from_disk or host == SERVERS)
            open_replica = self._store.open_in_turns if host == SERVERS else self._store.open_reader
            reading = await open_replica(ref, wanted)
        except BaseException:
            self._leave(host)
            raise
        footer = reading.footer
        try:
            if request.offset + request.length > footer.length:
                raise BadRequest(
                    f"the read ends at byte {request.offset + request.length}, but the chunk has only {footer.length}"
                )
            source = reading if blinding is None else blinding.source(request, reading, footer.length)
        except DFSError:
            reading.close()
            self._leave(host)
            raise
        start, end = covering(request.offset, request.length, footer.length)
        sha256 = footer.sha256 if (start, end) == (0, footer.length) and blinding is None else b""
        self._clock.callLater(0, self._start, reading, source, start, end, sha256, stream, host)
        return ChunkHead(footer.length, footer.sha256)

    async def open_many(
        self, request: GetChunks, stream: IOutgoingStream, host: str, blindings: Sequence[Blinding | None]
    ) -> ChunksHead:
        """Read a batch of small chunks, and return its header.  Their bytes follow from the next turn of the reactor
        on.  It counts as one read.  Raises Busy, DiskFailed.

        :param blindings: for each chunk, as in :meth:`open`.
        """
        self._check_capacity(host)
        self._hosts[host] += 1
        try:
            refs = [ChunkRef(each.file_id, each.index, each.generation) for each in request.chunks]
            found = await (self._read_for_run(refs) if host == SERVERS else self._store.get_small(refs, MAX_BATCH))
            head: ChunksHead
            if any(blindings):
                head, contents = await self._threads.run(_batch, found, blindings)
            else:
                head, contents = _batch(found, blindings)
        except BaseException:
            self._leave(host)
            raise
        self._clock.callLater(0, self._send_batch, contents, stream, host)
        return head

    async def _read_for_run(self, refs: list[ChunkRef]) -> list[memoryview | DFSError]:
        """Read the small shards from which another server rebuilds a run.  It asks for a refused one again, alone."""
        sound = await sound_replicas(self._store, refs)
        refusal = Unavailable("the shard cannot be read together with others")
        return [memoryview(sound[ref].content) if ref in sound else refusal for ref in refs]

    def _send_batch(self, contents: list[memoryview], stream: IOutgoingStream, host: str) -> None:
        """Send the bytes of a batch of small chunks, and end the stream.  A batch fits into the transport's buffer, so
        it needs no flow control.
        """
        with _aborting(stream):
            content = contents[0] if len(contents) == 1 else memoryview(b"".join(contents))
            for block in cut_blocks(content, 0):
                stream.write(block)
            self.traffic.count(len(content), host != SERVERS)
            stream.end(len(content), b"")
        self._ended(host, stream)

    def _check_capacity(self, host: str) -> None:
        if len(self) >= MAX_GETS:
            raise Busy(f"{MAX_GETS} reads are in progress")
        if self._hosts[host] >= MAX_GETS_PER_HOST:
            raise Busy(f"{MAX_GETS_PER_HOST} reads are in progress for {host}")

    def _ended(self, host: str, stream: IOutgoingStream, wait: float = 0.01) -> None:
        """Free a finished read's slot once its reader has taken the buffered bytes or is gone.  Until then this
        polls."""
        if stream.buffered:
            self._clock.callLater(wait, self._ended, host, stream, min(2 * wait, 1.0))
        else:
            self._leave(host)

    def _leave(self, host: str) -> None:
        self._hosts[host] -= 1
        if not self._hosts[host]:
            del self._hosts[host]

    def _start(
        self,
        reading: ReadHandle,
        source: Source,
        start: int,
        end: int,
        sha256: bytes,
        stream: IOutgoingStream,
        host: str,
    ) -> None:
        """Start sending the range from ``start`` to ``end``.  The stream ends with ``sha256``."""
        self._running[reading] = None
        running = self._run(reading, source, start, end, sha256, stream, host)
        task = Deferred.fromCoroutine(running).addBoth(lambda _: self._ended(host, stream))
        if reading in self._running:
            self._running[reading] = task

    async def _run(
        self,
        reading: ReadHandle,
        source: Source,
        start: int,
        end: int,
        sha256: bytes,
        stream: IOutgoingStream,
        host: str,
    ) -> None:
        try:
            with _aborting(stream):
                await Sender(self._clock, source, stream, start, end).run()
                self.traffic.count(end - start, host != SERVERS)
                stream.end(end - start, sha256)
        finally:
            del self._running[reading]
            reading.close()
