"""Batches one client's requests: the reservations, puts, opens and gets of small files, and the deletes of any.

A batch that is asked for again, for its answer was lost, is the same operation, so it takes effect once.  Each part has
its own outcome; one that advises to try again is tried again in a later batch, until patience ends.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from weakref import proxy

from twisted.internet.defer import Deferred
from zope.interface import implementer

from dfs.client.context import Context
from dfs.client.context.retry_budget import RetryBudget
from dfs.client.download.replicas import ranks
from dfs.client.errors import Unavailable
from dfs.client.small.batch import BatchPlacement, BegunUpload, as_many, put_batch
from dfs.client.small.coalesce import MAX_WAITING, Coalescer
from dfs.client.small.shards import CodedPut, put_shards
from dfs.codec.record import record
from dfs.protocol import errors
from dfs.protocol.blocks import block_is_sound, cut_blocks
from dfs.protocol.digests import matches
from dfs.protocol.errors import (
    Advice,
    Cancelled,
    DFSError,
    FileNotFound,
    InternalError,
    ReplicaCorrupt,
    ReplicaNotFound,
    StaleGeneration,
)
from dfs.protocol.interfaces import Block, IBlockSink, IIncomingStream
from dfs.protocol.limits import MAX_BATCH, MAX_MEDIUM, MAX_SMALL, MAX_TOGETHER
from dfs.protocol.messages import (
    ChunkInfo,
    ChunkOutcome,
    ChunksHead,
    CodedUpload,
    CommitShards,
    DeleteFiles,
    FileInfo,
    FilesDeleted,
    FilesOpened,
    FilesStored,
    FinishCodedUploads,
    FinishOutcome,
    FoundChunk,
    GetChunks,
    GetFile,
    NewUpload,
    OpenedFile,
    OpenFiles,
    PutChunks,
    Refusal,
    Replica,
    ReserveUploads,
    SharedChunk,
    SmallChunk,
    StoreFiles,
    UploadsFinished,
    UploadsGranted,
    WantedChunk,
)
from dfs.protocol.redundancy import Scheme
from dfs.protocol.security.partial_grants import range_of
from dfs.protocol.values import ReadGrant, length_of
from dfs.runtime.concurrency import cancellable

MAX_REQUEST_BYTES = 32 << 10
"""Bytes of names and properties in one request; servers take requests of 64 KiB from clients."""

PUTS_AT_ONCE = 8
CODED_AT_ONCE = MAX_WAITING
"""Batches of shards and from shared memory do not queue, because each that names a hanging disk would hold up those
behind it for seconds.  The memory for uploads bounds them."""
GETS_AT_ONCE = 8  # for each server
RANKING_TTL = 0.25  # seconds


@record
class SmallUpload:
    """A small or medium file whose upload is to begin.  With a ``scheme``, its writer can send shards."""

    upload: NewUpload
    chunk_size: int
    replication: int
    scheme: Scheme | None = None


@record
class SharedFile:
    """A file whose chunk lies in the shared memory with this address.  An empty one needs none."""

    file: SmallUpload
    memory: str
    chunk: SharedChunk


@record
class BatchedPut:
    """A chunk that waits to be sent in a batch, with its placement and its bytes."""

    placement: BatchPlacement
    chunk: SmallChunk
    content: bytes


@record
class SmallRead:
    """A small chunk to read in a batch, with the replica to ask and the hashes to expect."""

    replica: Replica
    chunk: WantedChunk
    length: int
    sha256: bytes
    fast_hash: bytes | None

    @property
    def is_cut(self) -> bool:
        """Whether its grants hide some bytes."""
        return range_of(self.chunk.grant) is not None

    def is_committed(self, found: FoundChunk, content: bytes) -> bool:
        """Whether a server has sent the committed bytes.  Of a cut chunk only the server can compute the hash."""
        if self.is_cut and found.sha256 is not None:
            return (found.sha256, len(content)) == (self.sha256, self.length)
        return matches(content, self.sha256, self.fast_hash)


def error_of(refusal: Refusal) -> DFSError:
    """Turn the refusal of one part of a batch into its DFSError."""
    return errors.error_of(refusal.code, refusal.message, refusal.hint)


class SharedRequests:
    """Batches one client's requests for small files.

    Its coalescers refer to it weakly.  A gateway has a client for each temporary key, and with a cycle each would stay
    until the rare full collection of garbage.  Whoever waits for a part holds this object meanwhile.
    """

    def __init__(self, context: Context) -> None:
        self.context = context
        self._ranked: tuple[tuple[Replica, ...], float, list[Replica]] = ((), 0.0, [])
        reactor = context.runtime.reactor
        cls = type(self)
        weak = proxy(self)
        self._reserves: Coalescer[SmallUpload, BegunUpload | None] = Coalescer(
            reactor,
            partial(cls._send_reserves, weak),
            _kind,
            _reserved_bytes,
            MAX_TOGETHER,
            MAX_REQUEST_BYTES,
            ahead=lambda: weak._under_way,
        )
        self._under_way = 0  # files
        self._to_ask: set[str] = set()  # chunk servers for which gets have gathered
        self._puts: Coalescer[BatchedPut, ChunkOutcome] = Coalescer(
            reactor,
            partial(cls._send_puts, weak),
            lambda part: part.placement,
            lambda part: part.chunk.length,
            MAX_TOGETHER,
            MAX_BATCH,
            PUTS_AT_ONCE,
        )
        self._medium_puts: Coalescer[BatchedPut, ChunkOutcome] = Coalescer(  # apart, so that no small file waits
            reactor,
            partial(cls._send_puts, weak),
            lambda part: part.placement,
            lambda part: part.chunk.length,
            MAX_TOGETHER,
            MAX_MEDIUM,
            PUTS_AT_ONCE,
        )
        self._shard_puts: Coalescer[CodedPut, CommitShards | Refusal] = Coalescer(
            reactor,
            partial(put_shards, context),
            lambda part: part.begun.placement,
            lambda part: part.whole.length,
            MAX_TOGETHER,
            MAX_MEDIUM,
            CODED_AT_ONCE,
        )
        self._finishes: Coalescer[CodedUpload, FinishOutcome] = Coalescer(
            reactor, partial(cls._send_finishes, weak), lambda part: None, _coded_bytes, MAX_TOGETHER, MAX_REQUEST_BYTES
        )
        self._stores: Coalescer[SharedFile, tuple[int, FilesStored]] = Coalescer(
            reactor,
            partial(cls._send_stores, weak),
            lambda part: (_kind(part.file), part.memory),
            _shared_bytes,
            MAX_TOGETHER,
            MAX_REQUEST_BYTES,
            CODED_AT_ONCE,
            ahead=lambda: 2 * weak._storing,
        )
        self._storing = 0  # files
        self._gets: dict[str, Coalescer[SmallRead, bytes | DFSError]] = defaultdict(  # by server, because one may hang
            lambda: Coalescer(
                reactor,
                partial(cls._send_gets, weak),
                lambda part: None,
                lambda part: part.length,
                MAX_TOGETHER,
                MAX_BATCH,
                GETS_AT_ONCE,
            )
        )
        self._deletes: Coalescer[tuple[GetFile, int], FileInfo | Refusal] = Coalescer(
            reactor,
            partial(cls._send_deletes, weak),
            lambda part: None,
            lambda part: _name_bytes(part[0]),
            MAX_TOGETHER,
            MAX_REQUEST_BYTES,
        )
        self._opens: Coalescer[GetFile, OpenedFile] = Coalescer(
            reactor, partial(cls._send_opens, weak), lambda part: None, _name_bytes, MAX_TOGETHER, MAX_REQUEST_BYTES
        )

    # ---- what one file asks for

    def reserve(self, file: SmallUpload) -> Deferred[BegunUpload | None]:
        """Get a reserved file id and a placement, which needs no log entry.  Gives None if the file has to go as a
        stream.
        """
        return self._reserves.add(file)

    def store(self, file: SharedFile) -> Deferred[tuple[int, FilesStored]]:
        """Store and commit a file with one request.  Gives its id or 0, and the answer to its batch."""
        return self._stores.add(file)

    async def put(self, chunk: BatchedPut) -> ChunkOutcome:
        """Try once to store a chunk in a batch.  Raises DFSError unless it is known to be durable and committed."""
        self._under_way += 1  # as under_way does, without its calls
        try:
            outcome = await (self._puts if chunk.chunk.length <= MAX_SMALL else self._medium_puts).add(chunk)
        finally:
            self._under_way -= 1
            self._reserves.schedule_flush()
        if outcome.refusal is not None:
            raise error_of(outcome.refusal)
        return outcome

    async def put_coded(self, name: str, file: CodedPut) -> bool:
        """Try once to store the shards of a file.  Returns whether the file has its name."""
        with self.under_way():
            if isinstance(commit := await self._shard_puts.add(file), Refusal):
                raise error_of(commit)
            outcome = await self._finishes.add(CodedUpload(name, commit))
        return _has_name(outcome)

    @contextmanager
    def under_way(self) -> Iterator[None]:
        """Count a file as being coded or put during the block.  The more there are, the larger the next batch of
        reservations.
        """
        self._under_way += 1
        try:
            yield
        finally:
            self._under_way -= 1
            self._reserves.schedule_flush()

    async def delete(self, file: GetFile, version: int = 0) -> FileInfo:
        """Delete a file, and return its FileInfo.  Raises FileNotFound, or any other error of the metadata servers.

        :param version: unless it is 0, the name must have this version.  Servers of 0.8.0 refuse that.
        """
        budget = RetryBudget(self.context)
        while isinstance(outcome := await self._deletes.add((file, version)), Refusal):
            error = error_of(outcome)
            if error.advice is Advice.FAIL:
                raise error
            if budget.is_over(error):
                raise Unavailable(f"no progress for {budget.lasted:.0f} s: {error.message}", "check `dfs status`")
            await budget.pause()
        return outcome

    async def open(self, file: GetFile) -> OpenedFile:
        """Look up a file in a batch with others.  The answer has its chunk if it has just one.  Raises FileNotFound."""
        opened = await self._opens.add(file)
        if opened.info is None:
            which = f"named {file.name!r}" if file.name is not None else f"with id {file.file_id}"
            raise FileNotFound(f"there is no file {which}")
        return opened

    async def get(self, info: FileInfo, chunk: ChunkInfo, more_grants: tuple[ReadGrant, ...] = ()) -> bytes:
        """One try to get a small chunk whole, compared with the committed hash.  It goes to a server that is about
        to be asked for others, if one of these is as good as any.  A medium chunk is read from its first replica,
        which has it in the kernel's cache.  Raises DFSError."""
        sound = self._best(chunk.replicas)
        if not sound:
            raise ReplicaNotFound("no replica is known")
        sound = sound[:1] if chunk.length > MAX_SMALL else sound
        replica = next((each for each in sound if each.node in self._to_ask), None)
        if replica is None:
            replica = sound[int(self.context.runtime.random.random() * len(sound))]
            self._to_ask.add(replica.node)
        wanted = WantedChunk(info.file_id, chunk.index, chunk.generation, chunk.grant, more_grants)
        read = SmallRead(replica, wanted, chunk.length, chunk.sha256, chunk.fast_hash)
        found = await self._gets[replica.node].add(read)
        if isinstance(found, DFSError):
            raise found
        return found

    def _best(self, replicas: tuple[Replica, ...]) -> list[Replica]:
        """
        The replicas that are best to read from.  The result is cached.  Files that follow one another mostly have the
        same replicas.
        """
        now = self.context.runtime.reactor.seconds()
        if replicas != self._ranked[0] or now > self._ranked[1]:
            rank = ranks(self.context, replicas)
            best = [each for each in replicas if rank[each.node] == min(rank.values())]
            self._ranked = (replicas, now + RANKING_TTL, best)
        return self._ranked[2]

    # ---- what goes over the wire

    async def _send_reserves(self, parts: Sequence[SmallUpload]) -> Sequence[BegunUpload | None]:
        request = ReserveUploads(*_shape(parts[0]), tuple([part.upload for part in parts]), parts[0].scheme)
        answer = await self.context.ask(request, UploadsGranted)
        if self.context.shared_memory is not None and answer.targets:
            self.context.shared_memory.is_offered = answer.is_beside
        return _granted(answer, parts)

    async def _send_stores(self, parts: Sequence[SharedFile]) -> Sequence[tuple[int, FilesStored]]:
        first = parts[0].file
        memory = parts[0].memory
        shared = self.context.shared_memory
        if memory and not (shared and shared.is_usable):  # a disk hangs, as a batch before has found
            return [(0, FilesStored((), 0))] * len(parts)
        uploads = tuple([part.file.upload for part in parts])
        chunks = tuple([part.chunk for part in parts])
        self._storing += len(parts)
        try:
            answer = await self.context.mutate(
                lambda operation: StoreFiles(operation, *_shape(first), uploads, first.scheme, memory, chunks),
                FilesStored,
                repeatable=False,
            )
        finally:
            self._storing -= len(parts)
        if answer.has_failed and shared is not None:
            shared.hold_off("the servers did not store a batch from it")
        return [(file_id, answer) for file_id in as_many(answer.ids, parts)]

    async def _send_deletes(self, parts: Sequence[tuple[GetFile, int]]) -> Sequence[FileInfo | Refusal]:
        files, versions = zip(*parts, strict=True)
        versions = versions if any(versions) else ()
        answer = await self.context.mutate(
            lambda operation: DeleteFiles(operation, files, versions=versions), FilesDeleted, repeatable=False
        )
        return [outcome.info or _refused(outcome.refusal) for outcome in as_many(answer.outcomes, parts)]

    async def _send_opens(self, parts: Sequence[GetFile]) -> Sequence[OpenedFile]:
        answer = await self.context.ask(OpenFiles(tuple(parts)), FilesOpened)
        return as_many(answer.files, parts)

    async def _send_puts(self, parts: Sequence[BatchedPut]) -> Sequence[ChunkOutcome]:
        placement = parts[0].placement
        request = PutChunks(
            placement.chunk_size,
            placement.replication,
            placement.targets,
            0,
            placement.quorum,
            placement.expires_ms,
            tuple(part.chunk for part in parts),
        )
        blocks = cut_blocks(memoryview(b"".join([part.content for part in parts])), 0)
        put = partial(put_batch, self.context, request=request, blocks=blocks)
        return await self.context.put_at(placement.targets[0], put)

    async def _send_finishes(self, parts: Sequence[CodedUpload]) -> Sequence[FinishOutcome]:
        uploads = tuple(parts)
        answer = await self.context.mutate(lambda operation: FinishCodedUploads(operation, uploads), UploadsFinished)
        return as_many(answer.outcomes, parts)

    async def _send_gets(self, parts: Sequence[SmallRead]) -> Sequence[bytes | DFSError]:
        context = self.context
        replica = parts[0].replica
        self._to_ask.discard(replica.node)
        connection = await cancellable(context.pool.acquire(replica.address, replica.node), context.pool.release)
        try:
            sink = BatchSink(checks_blocks=any(part.is_cut for part in parts))
            request = GetChunks(tuple(part.chunk for part in parts))
            head, stream = await cancellable(connection.open_get(request, sink, context.idle_timeout))
            if not isinstance(head, ChunksHead):
                raise InternalError(f"{replica.node} answered a batch with {type(head).__name__}")
            sink.attach(stream, sum(part.length for part in parts))  # not what the server says of itself
            content = await sink.whole
        except Exception:
            context.pool.release(connection)
            raise
        context.pool.release(connection)
        outcomes: list[bytes | DFSError] = []
        start = 0
        for part, found in zip(parts, as_many(head.chunks, parts), strict=True):
            piece = content[start : start + found.length]
            start += found.length
            if found.refusal is not None:
                outcomes.append(error_of(found.refusal))
            elif not part.is_committed(found, piece):
                outcomes.append(ReplicaCorrupt(f"{replica.node} sent other bytes than were committed"))
            else:
                outcomes.append(piece)
        return outcomes


@implementer(IBlockSink)
class BatchSink:
    """Collects the bytes of a batched read in memory, and refuses more than were committed.

    :param checks_blocks: compare each block with its checksums, because no hash will cover its bytes.
    """

    def __init__(self, checks_blocks: bool = False) -> None:
        self._checks_blocks = checks_blocks
        self.whole: Deferred[bytes] = Deferred(lambda _: self._give_up(Cancelled("the reader gave up")))
        self._pieces: list[memoryview] = []
        self._length = 0
        self._limit = MAX_BATCH
        self._stream: IIncomingStream | None = None
        self._over = False

    def attach(self, stream: IIncomingStream, limit: int) -> None:
        """Attach the incoming stream, which may carry at most ``limit`` bytes."""
        self._stream = stream
        self._limit = limit

    def _give_up(self, error: DFSError) -> None:
        if not self._over:
            self._over = True
            if self._stream is not None:
                self._stream.refuse(error)

    def block_received(self, block: Block) -> None:
        """Buffer a block, and fail if more bytes arrive than were committed, or damaged ones."""
        self._pieces += block.pieces
        self._length += block.length
        if self._length > self._limit:
            self._fail(ReplicaCorrupt("more bytes came than were committed"))
        elif self._checks_blocks and not block_is_sound(block):
            self._fail(ReplicaCorrupt("bytes with a wrong checksum came"))

    def _fail(self, error: DFSError) -> None:
        if not self._over:
            self._give_up(error)
            self.whole.errback(error)

    def end_received(self, length: int, sha256: bytes) -> None:
        """Fire ``whole`` with the buffered bytes."""
        if not self._over:
            self._over = True
            content = b"".join(self._pieces)
            self._pieces = []  # frees the receive buffers for the next batch
            self.whole.callback(content)

    def stream_failed(self, error: DFSError) -> None:
        """Fail ``whole``, because the stream ended early."""
        if not self._over:
            self._over = True
            self.whole.errback(error)


def _has_name(outcome: FinishOutcome) -> bool:
    """Whether the outcome says that the file has its name.  Raises StaleGeneration unless the chunk is committed."""
    if outcome not in (FinishOutcome.FINISHED, FinishOutcome.COMMITTED):
        raise StaleGeneration("the bytes were not accepted, because the leader, a disk or the folder has changed")
    return outcome is FinishOutcome.FINISHED


def _refused(refusal: Refusal | None) -> Refusal:
    """Return the refusal of an outcome that has no result.  Raises InternalError if it has neither."""
    if refusal is None:
        raise InternalError("metadata answered a part with nothing")
    return refusal


def _shape(part: SmallUpload) -> tuple[int, int]:
    return part.chunk_size, part.replication


def _kind(part: SmallUpload) -> tuple[int, int, bool, Scheme | None]:
    return part.chunk_size, part.replication, part.upload.size > MAX_SMALL, part.scheme


def _reserved_bytes(part: SmallUpload) -> int:
    """
    The weight of a file in a batch of reservations.  All files of a request get the same targets.  So a medium file
    counts as its share of one put, and the next put goes to other servers.
    """
    share = part.upload.size * MAX_REQUEST_BYTES // MAX_MEDIUM if part.upload.size > MAX_SMALL else 0
    return max(share, _upload_bytes(part))


def _granted(answer: UploadsGranted, parts: Sequence[SmallUpload]) -> list[BegunUpload | None]:
    if answer.scheme not in (None, parts[0].scheme):
        raise InternalError(f"metadata granted shards of {answer.scheme}, which were not offered")
    placement = BatchPlacement(answer.targets, answer.quorum, answer.expires_ms, *_shape(parts[0]), answer.scheme)
    granted = [outcome.granted for outcome in as_many(answer.outcomes, parts)]
    return [
        BegunUpload(each.file_id, each.generation, each.mac, placement, each.note) if each else None for each in granted
    ]


def _upload_bytes(part: SmallUpload) -> int:
    spec = part.upload.spec
    ranges = spec.patch.ranges if spec and spec.patch else ()
    return len(part.upload.name) * 4 + 16 + length_of(part.upload.properties) + 20 * len(ranges)


def _coded_bytes(part: CodedUpload) -> int:
    return 80 * (1 + len(part.commit.receipts)) + 4 * len(part.name)


def _shared_bytes(part: SharedFile) -> int:
    """The weight of a file in a batch: its bytes in the request or its share of the content, whichever is more."""
    share = -(-part.chunk.length * MAX_REQUEST_BYTES // MAX_MEDIUM)
    return max(share, _upload_bytes(part.file) + 80 * (1 + len(part.chunk.pieces)))


def _name_bytes(part: GetFile) -> int:
    return 16 + 4 * len(part.name or "")
