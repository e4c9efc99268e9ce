"""Small and medium files, which travel together with others that are under way at the same time.

Two steps, each shared with whatever else this client does meanwhile: the leader grants a reserved id, and the put makes
the file (doc/adr/reserved-ids.md).  Where either fails the upload is begun through the log.  After a failed put the
file goes on alone, as any other upload: re-placed, tried again, until patience ends.  A medium file that gets
no reserved id, or whose put fails, is uploaded like a large one.

In a coded folder a medium file is sent as shards, and its writer commits them (:mod:`dfs.client.small.shards`).
"""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import TypeVar

from attrs import evolve
from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger
from zope.interface import implementer

from dfs.client.concurrency import gather
from dfs.client.context import Context
from dfs.client.download.shards import SHUNNED, is_sound, shard_of
from dfs.client.progress import Meter, Observer
from dfs.client.results import UploadResult
from dfs.client.small.batch import BatchPlacement, BegunUpload
from dfs.client.small.requests import BatchedPut, SharedRequests, SmallUpload
from dfs.client.small.shards import CodedPut
from dfs.client.small.shared import SharedPut
from dfs.client.upload.begin import GIVING_UP, UploadOptions, abort_upload, committed_file
from dfs.client.upload.sources import READ, BufferedBody, ChunkBody, ISource
from dfs.client.upload.store_chunk import FINAL
from dfs.client.upload.stripe import Shard, code_on_a_thread, memory_to_code
from dfs.client.upload.upload import Upload, show_digest, upload_stream
from dfs.protocol.blocks import cut_blocks, piece_crcs
from dfs.protocol.errors import DFSError, FileExists, InternalError, UploadGone
from dfs.protocol.limits import MAX_BATCH, MAX_SMALL
from dfs.protocol.messages import (
    AbortReserved,
    ChunkInfo,
    FileInfo,
    FinishedUpload,
    GetFile,
    NewUpload,
    OpenedFile,
    Placement,
    ReservedAborted,
    SmallChunk,
    Stripe,
    UploadGranted,
    WholeChunk,
)
from dfs.protocol.values import FileSpec, file_digest

T = TypeVar("T")
_log = Logger()


def _held(content: bytes) -> BufferedBody:
    view = memoryview(content)
    return BufferedBody(0, len(content), tuple([view[at : at + READ] for at in range(0, len(content), READ)]), True)


@implementer(ISource)
class HeldSource:
    """All of a small file's bytes, in memory: see :class:`dfs.client.upload.sources.ISource`."""

    def __init__(self, content: bytes) -> None:
        self.size: int | None = len(content)
        self._left = [_held(content)] if content else []

    async def next_body(self) -> BufferedBody | None:
        """The file's only chunk on the first call, and None after that."""
        return self._left.pop() if self._left else None

    async def check_unchanged(self) -> None:
        """Do nothing: bytes in memory cannot change."""

    def close(self) -> None:
        """Nothing is open."""


async def upload_small(
    requests: SharedRequests, content: bytes, options: UploadOptions, progress: Observer | None
) -> UploadResult:
    """Store a file of one chunk; when it returns the file is durable and visible.  Raises what an upload raises."""
    context, size = requests.context, len(content)
    began = context.runtime.reactor.seconds()
    spec = evolve(options.spec or FileSpec(), fence=context.fence) if context.fence else options.spec
    upload = NewUpload(options.name, size, options.replaces, options.properties, spec)
    file = SmallUpload(upload, options.chunk_size_for(size), options.replication, options.scheme)
    writer = SmallWriter(requests, options.name, content, Meter(context.runtime.reactor.seconds, size, progress))
    reserved, has_appeared = await writer.write_reserved(file)
    if (begun := reserved) is None or not has_appeared:
        if size > MAX_SMALL:
            return await upload_stream(context, HeldSource(content), options, progress)
        begun = await requests.create(file)
        await writer.write_created(begun, alone=reserved is not None)
    seconds, digest = context.runtime.reactor.seconds() - began, show_digest(writer.digest)
    return UploadResult(options.name, begun.file_id, size, digest, min(size, 1), writer.degraded, size, 0, seconds)


async def write_granted(
    requests: SharedRequests, upload: UploadGranted, name: str, content: bytes, meter: Meter
) -> UploadResult:
    """Store a small file whose upload was just created alone.  The result has no time."""
    (place,) = upload.placements
    assert place.grant is not None
    batch = BatchPlacement(
        upload.lease_ms, place.targets, place.quorum, place.grant.expires_ms, upload.chunk_size, upload.replication
    )
    writer, size = SmallWriter(requests, name, content, meter), len(content)
    begun = BegunUpload(upload.file_id, place.generation, place.grant.mac, batch, place.note)
    await writer.write_created(begun, alone=False)
    return UploadResult(name, upload.file_id, size, show_digest(writer.digest), 1, writer.degraded, size, 0, 0.0)


def _sha256(content: bytes) -> bytes:
    return hashlib.sha256(content).digest()


class SmallWriter:
    """Takes one small file from its grant to its name.

    :ivar degraded: copies are missing.
    """

    def __init__(self, requests: SharedRequests, name: str, content: bytes, meter: Meter) -> None:
        self._requests, self._context = requests, requests.context
        self._name, self._content, self._meter = name, content, meter
        self._sha256 = _sha256(content) if len(content) <= MAX_SMALL else b""  # a longer one is hashed on a thread
        self.degraded = False

    @property
    def digest(self) -> bytes:
        return file_digest(self._sha256 if self._content else b"")

    async def write_reserved(self, file: SmallUpload) -> tuple[BegunUpload | None, bool]:
        """
        Try to store the file under a reserved id.  Returns the reservation, if any, and whether the file appeared.  If
        not it never will under this id, so another try cannot make it twice.
        """
        if not self._content:
            return None, False
        if file.scheme is not None:
            body = _held(self._content)
            memory = 2 * memory_to_code(body, file.scheme)  # the shards, and the streams that are made of them
            return await self._context.upload_memory.holding(memory, partial(self._write_coded, file, body))
        hashing = None if self._sha256 else self._context.runtime.threads.run(_sha256, self._content)
        begun = await self._requests.reserve(file)
        self._sha256 = self._sha256 if hashing is None else await hashing
        return begun, begun is not None and await self._finish(begun, partial(self._put, begun))

    async def _write_coded(self, file: SmallUpload, body: ChunkBody) -> tuple[BegunUpload | None, bool]:
        """
        Store an erasure-coded file.  It is coded before its id is requested, so that files with the same servers stay
        in one batch.
        """
        assert file.scheme is not None
        try:
            with self._requests.under_way():
                self._sha256, shards = await code_on_a_thread(self._context, body, file.scheme)
        except InternalError as error:
            _log.warn("{name} is coded again: {error}", name=self._name, error=error)
            return None, False
        if (begun := await self._requests.reserve(file)) is None:
            return None, False
        put = partial(self._put_shards, begun, shards) if begun.placement.scheme else partial(self._put, begun)
        return begun, await self._finish(begun, put)

    async def _finish(self, begun: BegunUpload, put: Callable[[], Awaitable[bool]]) -> bool:
        """Whether the file appeared under its reserved id."""
        try:
            if await put():
                return True
        except DFSError as error:
            _log.debug("the shared put of {name} failed: {error}", name=self._name, error=error)
            if (await self._context.ask(AbortReserved(self._name, begun.file_id), ReservedAborted)).in_time:
                return False
            self._meter.advance(len(self._content))
        except CancelledError:
            with suppress(DFSError):  # the end of its range does the same
                await self._context.caller.call(AbortReserved(self._name, begun.file_id), GIVING_UP, patience=GIVING_UP)
            raise
        try:
            await self._commit(begun)  # finds the file, or the reason why it has no name
        except Exception:
            await abort_upload(self._context, _granted(begun, self._name, len(self._content)))
            raise
        return True

    async def write_created(self, begun: BegunUpload, alone: bool) -> None:
        """
        Store and commit an upload that the metadata has already recorded.  A failure aborts it.

        :param alone: a shared put has failed already.
        """
        try:
            if not self._content or not await self._store(begun, alone):
                await self._commit(begun)
        except Exception:
            await abort_upload(self._context, _granted(begun, self._name, len(self._content)))
            raise

    async def _store(self, begun: BegunUpload, alone: bool) -> bool:
        """Store and commit the chunk.  Returns whether the file has its name."""
        if not alone:
            try:
                return await self._put(begun)
            except DFSError as error:
                if isinstance(error, FINAL):
                    raise
        granted = _granted(begun, self._name, len(self._content))
        upload = Upload(self._context, HeldSource(self._content), self._name, granted, {}, self._meter, 1)
        try:
            await upload.run()
        except (FileExists, UploadGone):
            if await committed_file(self._context, begun.file_id) is None:
                raise
            return True  # the batch did it after all: only its answer was lost
        self.degraded = upload.degraded
        return False

    async def _put(self, begun: BegunUpload) -> bool:
        """Try once to store the file in a batch.  Returns whether it has its name."""
        content, label = self._content, begun.note + self._name
        if self._may_share(begun):
            copy = Shard(deque(cut_blocks(memoryview(content), 0)), len(content), self._sha256, None)
            if (has_name := await self._put_shared(begun, [copy])) is not None:
                self.degraded = len(begun.placement.targets) < begun.placement.replication
                return has_name
        crcs = piece_crcs(memoryview(content))
        chunk = SmallChunk(
            begun.file_id, begun.generation, len(content), crcs[0], self._sha256, begun.mac, label, crcs[1:]
        )
        outcome = await self._requests.put(BatchedPut(begun.placement, chunk, content))
        self._meter.advance(len(content))
        self.degraded = len(outcome.replicas) < begun.placement.replication
        return outcome.finished

    async def _put_shards(self, begun: BegunUpload, shards: list[Shard]) -> bool:
        """Try once to store the file's shards in a batch.  Returns whether it has its name."""
        if self._may_share(begun) and (has_name := await self._put_shared(begun, shards)) is not None:
            return has_name
        whole = WholeChunk(len(self._content), self._sha256)
        has_name = await self._requests.put_coded(self._name, CodedPut(begun, begun.note + self._name, whole, shards))
        self._meter.advance(whole.length)
        return has_name

    def _may_share(self, begun: BegunUpload) -> bool:
        memory = self._context.shared_memory
        return begun.placement.takes_shared and memory is not None and memory.is_usable

    async def _put_shared(self, begun: BegunUpload, pieces: list[Shard]) -> bool | None:
        """
        Try once to store the file through shared memory.  Returns whether it has its name.  None if it has to go over
        sockets.
        """
        whole = WholeChunk(len(self._content), self._sha256)
        if (has_name := await self._requests.put_shared(SharedPut(begun, self._name, whole, pieces))) is not None:
            self._meter.advance(whole.length)
        return has_name

    async def _commit(self, begun: BegunUpload) -> None:
        size = len(self._content)
        await self._requests.commit(FinishedUpload(begun.file_id, 1, size, min(size, 1), self.digest))


async def open_small(requests: SharedRequests, file: GetFile) -> OpenedFile:
    """A file, with its chunk if it has just one and metadata tells that.  Raises FileNotFound."""
    if requests.context.any_member is None:
        return await requests.open(file)
    return OpenedFile(await requests.context.read(file, FileInfo), None)


async def read_local(context: Context, info: FileInfo, chunk: ChunkInfo) -> list[bytes] | None:
    """The verified pieces of a file of one chunk, if they can be read from the files of this machine.  The last may be
    padded."""
    if not chunk.places or context.local_files is None or file_digest(chunk.sha256) != info.digest:
        return None
    stripe = chunk.stripe
    pieces = [shard_of(chunk, stripe, at) for at in range(stripe.scheme.data)] if stripe else [chunk]
    return await context.local_files.read(chunk.places, pieces)


async def get_small(requests: SharedRequests, info: FileInfo, chunk: ChunkInfo) -> bytes | None:
    """All bytes of a file that fits into a batch, verified; None where they must be fetched alone."""
    if chunk.length > MAX_BATCH or file_digest(chunk.sha256) != info.digest:
        return None
    try:
        if chunk.stripe:
            return await _get_shards(requests, info, chunk, chunk.stripe)
        if chunk.places and len(chunk.replicas) > 1:  # on this machine a delay is the disk's, not the link's
            return await _unless_late(requests.context, Deferred.fromCoroutine(requests.get(info, chunk)))
        return await requests.get(info, chunk)
    except DFSError as error:
        _log.debug("{name} is fetched alone: {error}", name=info.name, error=error)
        return None


async def _get_shards(requests: SharedRequests, info: FileInfo, chunk: ChunkInfo, stripe: Stripe) -> bytes | None:
    """The data shards, each compared with its committed hash.  None unless all come promptly, because only a read of
    its own lets parity stand in."""
    context, shards = requests.context, [shard_of(chunk, stripe, at) for at in range(stripe.scheme.data)]
    if not all(is_sound(context, shard.replicas) for shard in shards):
        return None
    reactor, missing = context.runtime.reactor, set(shards)

    async def get(shard: ChunkInfo) -> bytes:
        content = await requests.get(info, shard)
        missing.discard(shard)
        return content

    if contents := await _unless_late(context, Deferred.fromCoroutine(gather(reactor, map(get, shards)))):
        return b"".join(contents)[: chunk.length]
    until = reactor.seconds() + SHUNNED
    context.shunned.update({each.node: until for shard in missing for each in shard.replicas})
    return None


async def _unless_late(context: Context, reading: Deferred[T]) -> T | None:
    """Await a read, or cancel it and return None after ``hedge_after``.  A batch does not hedge by itself."""
    late = context.runtime.reactor.callLater(context.hedge_after, reading.cancel)
    try:
        return await reading
    except CancelledError:
        if late.active():
            raise
        return None
    finally:
        if late.active():
            late.cancel()


def _granted(begun: BegunUpload, name: str, size: int) -> UploadGranted:
    """Convert an upload that was begun in a batch to the UploadGranted of a single upload."""
    placement = begun.placement
    placements: tuple[Placement, ...] = ()
    if size:
        grant = begun.grant(name, size)
        placements = (Placement(0, begun.generation, placement.targets, placement.quorum, grant, None, begun.note),)
    return UploadGranted(
        file_id=begun.file_id,
        epoch=1,
        lease_ms=placement.lease_ms,
        chunk_size=placement.chunk_size,
        replication=placement.replication,
        size=size,
        degraded=size > 0 and len(placement.targets) < placement.replication,
        placements=placements,
    )
