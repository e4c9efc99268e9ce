"""Uploads and reads one small or medium file, in batches with others that are under way at the same time.

Two steps, each shared with whatever else this client does meanwhile: the leader grants a reserved id, and the put makes
the file (doc/adr/reserved-ids.md).  In a coded folder a medium file is sent as shards, and its writer commits them
(:mod:`dfs.client.small.shards`).  One step does for an empty file, and for any on the chunk servers' machine
(:mod:`dfs.client.upload.shared`).

After any failure the file is uploaded like a large one, which tries again or finds the reason.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial

from attrs import evolve
from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger
from zope.interface import implementer

from dfs.client.context import Context
from dfs.client.context.shared_memory import Slot
from dfs.client.download.shards import SHUN_SECONDS, is_sound, shard_of
from dfs.client.progress import Meter, Observer
from dfs.client.results import UploadResult
from dfs.client.small.batch import BegunUpload
from dfs.client.small.requests import BatchedPut, SharedFile, SharedRequests, SmallUpload
from dfs.client.small.shards import CodedPut
from dfs.client.upload.begin import ABORT_TIMEOUT, UploadOptions, abort_upload
from dfs.client.upload.known_hash import chunk_sha256, known_hash_of
from dfs.client.upload.shared import SlotBody, as_copy, describe, slot_length
from dfs.client.upload.sources import READ_LENGTH, BufferedBody, ChunkBody, ISource
from dfs.client.upload.stripe import code_on_a_thread, memory_to_code
from dfs.client.upload.upload import show_digest, upload_stream
from dfs.protocol.blocks import piece_crcs
from dfs.protocol.errors import DFSError, InternalError
from dfs.protocol.limits import MAX_BATCH, MAX_SMALL
from dfs.protocol.messages import (
    AbortReserved,
    ChunkInfo,
    CommitFile,
    FileInfo,
    GetFile,
    NewUpload,
    OpenedFile,
    ReservedAborted,
    SharedChunk,
    SmallChunk,
    Stripe,
    WholeChunk,
)
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import FileSpec, ReadGrant, file_digest, label_name
from dfs.runtime.byte_semaphore import holding_any
from dfs.runtime.concurrency import gather
from dfs.runtime.timeout import result_within

_log = Logger()


def _held(content: bytes) -> BufferedBody:
    view = memoryview(content)
    segments: list[bytes | memoryview] = [view[at : at + READ_LENGTH] for at in range(0, len(content), READ_LENGTH)]
    return BufferedBody(0, len(content), segments, True, known_hash_of(content))


@implementer(ISource)
class HeldSource:
    """An upload source for one chunk whose bytes have all arrived; see
    :class:`dfs.client.upload.sources.ISource`."""

    def __init__(self, content: bytes | ChunkBody) -> None:
        body = _held(content) if isinstance(content, bytes) else content
        self.size: int | None = body.length
        self._left = [body] if body.length else []

    async def next_body(self) -> ChunkBody | None:
        """The file's only chunk on the first call, and None after that."""
        return self._left.pop() if self._left else None

    async def check_unchanged(self) -> None:
        """Do nothing: bytes in memory cannot change."""

    def close(self) -> None:
        """Do nothing: this source has no open file."""


async def upload_small(
    requests: SharedRequests, content: bytes, options: UploadOptions, progress: Observer | None
) -> UploadResult:
    """Store a file of one chunk; when it returns the file is durable and visible.  Raises what an upload raises."""
    context = requests.context
    size = len(content)
    began = context.runtime.reactor.seconds()
    spec = evolve(options.spec or FileSpec(), fence=context.fence) if context.fence else options.spec
    upload = NewUpload(options.name, size, options.replaces, options.properties, spec, options.part)
    file = SmallUpload(upload, options.chunk_size_for(size), options.replication, options.scheme)
    writer = SmallWriter(requests, file, content)
    if not (file_id := await writer.write()):
        return await upload_stream(context, HeldSource(content), options, progress)
    if progress is not None:
        Meter(context.runtime.reactor.seconds, size, progress).advance(size)
    seconds = context.runtime.reactor.seconds() - began
    digest = show_digest(file_digest(writer.sha256))
    return UploadResult(options.name, file_id, size, digest, min(size, 1), writer.degraded, size, 0, seconds)


def _sha256(content: bytes) -> bytes:
    return chunk_sha256(content, known_hash_of(content))


class SmallWriter:
    """One attempt to store and commit a small or medium file through batched requests.

    :ivar sha256: the hash of its chunk, if it has one.
    :ivar degraded: copies are missing.
    """

    def __init__(self, requests: SharedRequests, file: SmallUpload, content: bytes) -> None:
        self._requests = requests
        self._context = requests.context
        self._file = file
        self._name = file.upload.name
        self._label = self._name if file.upload.part is None else label_name(self._name, file.upload.part)
        self._content = content
        self.sha256 = b""
        self.degraded = False

    async def write(self) -> int:
        """Store the file, and return its id.  0 means that it will never appear, so another attempt cannot make it
        twice.
        """
        if not self._content:
            return (await self._requests.store(SharedFile(self._file, "", SharedChunk(0, bytes(32), ()))))[0]
        if (scheme := self._file.scheme) is None:
            return await self._write()
        memory = 2 * memory_to_code(_held(self._content), scheme)  # the shards, and the streams that are made of them
        return await holding_any([self._context.upload_memory, self._context.short_memory], memory, self._write)

    async def _write(self) -> int:
        shared = self._context.shared_memory
        scheme = self._file.scheme
        if shared is None or (slot := shared.take(slot_length(len(self._content), scheme))) is None:
            return await (self._write_coded(scheme) if scheme else self._write_copies())
        is_done = False
        try:
            if (chunk := await self._described(slot)) is None:
                return 0
            file_id, answer = await self._requests.store(SharedFile(self._file, slot.address, chunk))
            is_done = not answer.has_failed
            self.sha256 = chunk.sha256
            self.degraded = scheme is None and answer.copies < self._file.replication
            return file_id
        finally:
            shared.give_back(slot, is_done)

    async def _described(self, slot: Slot) -> SharedChunk | None:
        length = len(self._content)
        known = known_hash_of(self._content)
        slot.view[:length] = self._content
        if length <= MAX_SMALL:
            return as_copy(slot, length, known)
        try:
            return await describe(self._context, SlotBody(0, length, True, slot, known), self._file.scheme)
        except InternalError as error:
            _log.warn("{name} is coded again: {error}", name=self._name, error=error)
            return None

    async def _write_copies(self) -> int:
        content = self._content
        hashing = self._context.runtime.threads.run(_sha256, content) if len(content) > MAX_SMALL else None
        begun = await self._requests.reserve(self._file)
        self.sha256 = _sha256(content) if hashing is None else await hashing
        return 0 if begun is None else await self._finish(begun, partial(self._put, begun))

    async def _write_coded(self, scheme: Scheme) -> int:
        """Erasure-code the file and store it.  It is coded before its id is reserved, so files with the same servers
        share a batch.
        """
        try:
            with self._requests.under_way():
                self.sha256, shards = await code_on_a_thread(self._context, _held(self._content), scheme)
        except InternalError as error:
            _log.warn("{name} is coded again: {error}", name=self._name, error=error)
            return 0
        if (begun := await self._requests.reserve(self._file)) is None:
            return 0
        coded = CodedPut(begun, begun.note + self._label, WholeChunk(len(self._content), self.sha256), shards)
        put_shards = partial(self._requests.put_coded, self._name, coded)
        return await self._finish(begun, put_shards if begun.placement.scheme else partial(self._put, begun))

    async def _finish(self, begun: BegunUpload, put: Callable[[], Awaitable[bool]]) -> int:
        """Run ``put``, and then commit or abort the upload if the put has not settled it.  Returns what :meth:`write`
        does.

        ``put`` returns whether the file has its name.
        """
        context = self._context
        size = len(self._content)
        try:
            if await put():
                return begun.file_id
        except DFSError as error:
            _log.debug("the shared put of {name} failed: {error}", name=self._name, error=error)
            if (await context.ask(AbortReserved(self._name, begun.file_id), ReservedAborted)).in_time:
                return 0
        except CancelledError:
            with suppress(DFSError):  # the end of its range does the same
                await context.caller.call(
                    AbortReserved(self._name, begun.file_id), ABORT_TIMEOUT, patience=ABORT_TIMEOUT
                )
            raise
        whole = begun.file_id, 1, size, 1, file_digest(self.sha256)
        try:  # this finds the file, or the reason why it has no name
            await context.mutate(lambda operation: CommitFile(operation, *whole), FileInfo)
        except Exception:
            await abort_upload(context, begun.file_id, 1)
            raise
        return begun.file_id

    async def _put(self, begun: BegunUpload) -> bool:
        content = self._content
        label = begun.note + self._label
        crcs = piece_crcs(memoryview(content))
        chunk = SmallChunk(
            begun.file_id, begun.generation, len(content), crcs[0], self.sha256, begun.mac, label, crcs[1:]
        )
        outcome = await self._requests.put(BatchedPut(begun.placement, chunk, content))
        self.degraded = len(outcome.replicas) < begun.placement.replication
        return outcome.finished


async def open_small(requests: SharedRequests, file: GetFile) -> OpenedFile:
    """Look up a file.  The answer has its chunk if it has just one and the leader was asked.  Raises FileNotFound."""
    if requests.context.any_member is None:
        return await requests.open(file)
    return OpenedFile(await requests.context.read(file, FileInfo), None)


async def read_local(context: Context, info: FileInfo, chunk: ChunkInfo) -> list[bytes] | None:
    """Read a file of one chunk from this machine's disks, as verified pieces, or return None.  The last piece may be
    padded.
    """
    if not chunk.places or context.local_files is None or file_digest(chunk.sha256) != info.digest:
        return None
    stripe = chunk.stripe
    pieces = [shard_of(chunk, stripe, at) for at in range(stripe.scheme.data)] if stripe else [chunk]
    return await context.local_files.read(chunk.places, pieces)


async def get_small(
    requests: SharedRequests, info: FileInfo, chunk: ChunkInfo, more_grants: tuple[ReadGrant, ...] = ()
) -> bytes | None:
    """Read and verify a whole small file in a batch with others.  Returns None if it needs a read of its own.

    :param more_grants: further partial grants beside the chunk's own.  The bytes that none opens come as zeros.
    """
    if chunk.length > MAX_BATCH or file_digest(chunk.sha256) != info.digest:
        return None
    try:
        if chunk.stripe:
            return await _get_shards(requests, info, chunk, chunk.stripe)
        if chunk.places and len(chunk.replicas) > 1:  # on this machine a delay is the disk's, not the link's
            context = requests.context
            reading = Deferred.fromCoroutine(requests.get(info, chunk, more_grants))
            return await result_within(context.runtime.reactor, context.hedge_after, reading)
        return await requests.get(info, chunk, more_grants)
    except DFSError as error:
        _log.debug("{name} is fetched alone: {error}", name=info.name, error=error)
        return None


async def _get_shards(requests: SharedRequests, info: FileInfo, chunk: ChunkInfo, stripe: Stripe) -> bytes | None:
    """Read a coded chunk from its data shards, in batches, and verify each against its committed hash.

    Returns None unless all come promptly, because only a read of its own lets parity stand in.
    """
    context = requests.context
    shards = [shard_of(chunk, stripe, at) for at in range(stripe.scheme.data)]
    if not all(is_sound(context, shard.replicas) for shard in shards):
        return None
    reactor = context.runtime.reactor
    missing = set(shards)

    async def get(shard: ChunkInfo) -> bytes:
        content = await requests.get(info, shard)
        missing.discard(shard)
        return content

    reading = Deferred.fromCoroutine(gather(reactor, map(get, shards)))
    if contents := await result_within(reactor, context.hedge_after, reading):
        return b"".join(contents)[: chunk.length]
    until = reactor.seconds() + SHUN_SECONDS
    context.shunned.update({each.node: until for shard in missing for each in shard.replicas})
    return None
