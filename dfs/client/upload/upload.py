"""Runs an upload from its beginning to its commit: of a path, which can be resumed, or of a stream.

Chunks are stored in parallel, then one commit makes the name appear, whole or not at all.  The upload keeps its
lease while it runs; losing it (another writer resumed it, the file was deleted)
ends the upload at once.
"""

from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from dfs.client.context import UPLOAD_MEMORY, Context
from dfs.client.errors import LocalFileChanged, LocalFileError
from dfs.client.progress import Meter, Observer
from dfs.client.results import UploadResult
from dfs.client.upload.begin import (
    CODED_PARALLEL,
    PARALLEL,
    SENDERS,
    UploadOptions,
    abort_upload,
    begin,
    check_free_space,
    create,
    forget_manifest,
    with_scheme,
)
from dfs.client.upload.manifest import Manifest, ManifestFolder
from dfs.client.upload.sources import (
    ChunkBody,
    IFreeingSource,
    IReceivingSource,
    IResizableSource,
    ISource,
    Outgrown,
    PathSource,
    StreamSource,
)
from dfs.client.upload.store_chunk import ChunkUploader, Stored
from dfs.protocol.errors import UPLOAD_ANEW, ClusterFull, DFSError, StaleEpoch, Unavailable, UploadGone
from dfs.protocol.messages import CommitFile, CommittedChunk, FileInfo, Lease, RenewLease, UploadGranted
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import MAX_CHUNK_SIZE, file_digest, label_name
from dfs.runtime.byte_semaphore import ByteSemaphore
from dfs.runtime.cleanup import Afterwards
from dfs.runtime.concurrency import gather, pause
from dfs.runtime.locks import Lock, locked

_log = Logger()

DISK_BACKLOG = 64 << 20
"""Bytes in flight for each disk of a stripe, however much memory there is.  More would only wait for that disk, delay
short uploads, and come near the timeouts."""


def memory_weight(context: Context, scheme: Scheme | None) -> float:
    """How often each byte of a chunk counts against the client's upload memory.

    The weight keeps the chunks in flight to DISK_BACKLOG for each disk of a stripe, or to UPLOAD_MEMORY if that is
    more.
    """
    useful = max(UPLOAD_MEMORY, DISK_BACKLOG * scheme.pieces if scheme else 0)
    return max(1.0, context.upload_memory.size / useful)


class Upload:
    """Stores the chunks of one granted upload in parallel, renews its lease meanwhile, and commits it.

    :param durable: as for :class:`dfs.client.upload.store_chunk.ChunkUploader`.
    :param parallel: chunks in flight.  None takes PARALLEL, of which SENDERS are sent at once, or CODED_PARALLEL.  They
        are fewer while this process has many uploads.
    :param scheme: the erasure code with which chunks are coded here, if metadata agrees.
    """

    def __init__(
        self,
        context: Context,
        source: ISource,
        name: str,
        granted: UploadGranted,
        durable: dict[int, CommittedChunk],
        meter: Meter,
        parallel: int | None,
        scheme: Scheme | None = None,
    ) -> None:
        count = None if source.size is None else -(-source.size // granted.chunk_size)
        senders = SENDERS
        self._workers = PARALLEL if scheme is None else CODED_PARALLEL
        self._memory = context.upload_memory
        self._weight = memory_weight(context, scheme)
        if parallel is not None:
            senders = parallel
            self._workers = parallel
            self._memory = ByteSemaphore(parallel * MAX_CHUNK_SIZE)
            self._weight = 1.0
        if count is not None:
            self._workers = min(self._workers, max(1, count))
        self._context = context
        self._source = source
        self._granted = granted
        self._storing = ChunkUploader(context, name, granted, count, durable, meter, senders, scheme)
        self._hashes: dict[int, bytes] = {}
        self._taking = Lock()
        self._first: ChunkBody | None = None  # read before the workers began
        self.size = 0
        self.sent = 0
        self.resumed = 0
        self.degraded = granted.degraded

    def skip(self, chunks: list[CommittedChunk]) -> None:
        """Count chunks that are durable already, and that the source will not give."""
        for chunk in chunks:
            self._hashes[chunk.index] = chunk.sha256
            self.size += chunk.length
            self.resumed += chunk.length

    async def run(self) -> bytes:
        """Store every chunk, and return the file's digest.  Then :meth:`commit`."""
        reactor = self._context.runtime.reactor
        storing = Deferred.fromCoroutine(self._work() if self._workers == 1 else self._work_together())
        lost: list[BaseException] = []

        def lease_lost(failure: Failure) -> None:
            if not storing.called and failure.value is not None:
                lost.append(failure.value)
                storing.cancel()

        renewing = LeaseRenewal(reactor, self._granted.lease_ms / 3000, self._renew, lease_lost)
        try:
            await storing
        except Exception:
            renewing.stop()
            if lost:
                raise lost[0] from None
            raise
        renewing.stop()
        await self._source.check_unchanged()
        if self._source.size != self.size:
            raise LocalFileChanged(f"{self.size} bytes were read of {self._source.size}", "upload it again")
        return file_digest(b"".join(self._hashes[index] for index in range(len(self._hashes))))

    async def commit(self, digest: bytes, options: UploadOptions) -> None:
        """Commit the upload, which makes the file appear under its name."""
        upload = self._granted
        size = self.size
        count = self.chunks
        properties = options.final_properties() if options.final_properties else None
        file = await self._context.mutate(
            lambda operation: CommitFile(operation, upload.file_id, upload.epoch, size, count, digest, properties),
            FileInfo,
        )
        if options.committed is not None:
            options.committed(file)

    @property
    def chunks(self) -> int:
        """The number of chunks that are durable so far."""
        return len(self._hashes)

    async def _work_together(self) -> None:
        """Store the chunks with several workers.  Most streams end within their first chunk, and get only one."""
        self._first = await self._source.next_body()
        if self._first is not None:
            workers = 1 if self._first.last else self._workers
            await gather(self._context.runtime.reactor, [self._work() for _ in range(workers)])

    async def _work(self) -> None:
        while (taken := await locked(self._taking, self._take)) is not None:
            body = taken[0]
            stored = await self._store(*taken)
            self._hashes[body.index] = stored.sha256
            self.size += body.length
            self.sent += stored.sent
            self.resumed += stored.resumed
            self.degraded = self.degraded or stored.degraded
            if IFreeingSource.providedBy(self._source):
                self._source.stored(body)
            del body, taken  # else each worker that waits keeps the bytes of a chunk, beyond the bound

    async def _store(self, body: ChunkBody, held: int) -> Stored:
        """Store one chunk.  Its memory is released early, so the next chunk is coded while this one waits for disks."""

        def keep(count: int) -> None:
            nonlocal held
            spare = max(0, held - count)
            held = min(held, count)
            self._memory.release(spare)

        try:
            stored = await self._storing.store(body, partial(keep, int(self._weight * body.memory)))
        except Exception:
            keep(0)
            raise
        keep(0)
        return stored

    async def _take(self) -> tuple[ChunkBody, int] | None:
        """Read the next chunk's body, and acquire the memory for it.  Returns both, or None at the end.

        Workers take turns here, so an upload has at most one body whose memory is not counted.  The body comes first,
        so a stream that is quiet for hours takes no memory from others.
        """
        await self._storing.wait_for_coders()
        body: ChunkBody | None = self._first or await self._source.next_body()
        self._first = None
        if body is None:
            return None
        held = min(int(self._weight * self._storing.memory_for(body)), self._memory.size)
        await self._memory.acquire(held)
        return body, held

    async def _renew(self) -> None:
        """Renew the upload's lease.  Raises only if the upload is gone or another writer has taken it over.

        Other errors are ignored, because the metadata keeps an upload long after its lease has ended.
        """
        try:
            await self._context.ask(RenewLease(self._granted.file_id, self._granted.epoch), Lease)
        except StaleEpoch, UploadGone:
            raise
        except DFSError as error:
            _log.debug("the lease is renewed later: {error}", error=error)


class LeaseRenewal:
    """Renews a lease periodically, until it is lost or this is stopped.

    Most uploads end before the first renewal, so until then only a timer runs, and no coroutine.

    :param lost: called once, with the error of a renewal that says that the upload is lost.
    """

    def __init__(
        self, reactor: Any, interval: float, renew: Callable[[], Any], lost: Callable[[Failure], None]
    ) -> None:
        self._reactor = reactor
        self._interval = interval
        self._renew = renew
        self._lost = lost
        self._running: Deferred[None] | None = None
        self._timer = reactor.callLater(interval, self._begin)

    def _begin(self) -> None:
        self._running = Deferred.fromCoroutine(self._forever()).addErrback(self._lost)

    async def _forever(self) -> None:
        while True:
            await self._renew()
            await pause(self._reactor, self._interval)

    def stop(self) -> None:
        """Stop renewing the lease."""
        if self._running is not None:
            self._running.cancel()
        elif self._timer.active():  # else the first renewal failed at once, and who was told of it stops us
            self._timer.cancel()


async def upload_path(context: Context, path: str, options: UploadOptions, progress: Observer | None) -> UploadResult:
    """Store a file of this machine, going on where a former try stopped (S40)."""
    began = context.runtime.reactor.seconds()
    source = PathSource(context.disk, context.runtime.threads, path)
    try:
        await source.open()
        options = evolve(options, properties=options.properties or source.properties)
        options = await with_scheme(context, options, source.size)
        folder = ManifestFolder(context.disk, context.runtime.threads, context.state_folder)
        start = await begin(context, options, source, path, folder)
        if start.finished is not None:
            await _remember(folder, start.manifest)
            return finished_result(start.finished, context.runtime.reactor.seconds() - began)
        assert start.granted is not None
        source.set_chunk_size(start.granted.chunk_size)
        warning = "" if start.manifest is None or start.saved else await keep_manifest(folder, start.manifest)
        if start.manifest is None or warning:
            result = await _upload_once(context, source, start.granted, options, progress, began)
            return evolve(result, warning=warning)
        meter = Meter(context.runtime.reactor.seconds, source.size, progress)
        upload = Upload(
            context, source, options.name, start.granted, start.durable, meter, options.parallel, options.scheme
        )
        try:
            digest = await upload.run()
        except LocalFileChanged, ClusterFull:  # what is durable is of no use, or would keep the disks full for a day
            await abort_upload(context, start.granted.file_id, start.granted.epoch)
            raise

        try:
            await upload.commit(digest, options)
        except Unavailable as error:
            if error.hint != UPLOAD_ANEW or upload.sent:
                raise
            # Each further try would renew the upload and fail too.  It is left to expire, since the disks may return.
            await forget_manifest(folder, start.manifest.key())
            raise Unavailable(error.message, "the next try uploads the file from its start") from error
        await _remember(folder, start.manifest)
        return result_of(context, options.name, start.granted, upload, digest, began)
    finally:
        source.close()


async def upload_stream(
    context: Context, source: ISource, options: UploadOptions, progress: Observer | None
) -> UploadResult:
    """Store what comes from a stream.  It cannot be read twice, so it has no manifest.  Where the source knows its
    size, an upload that does not fit is refused before the first byte."""
    began = context.runtime.reactor.seconds()
    options = await with_scheme(context, options, source.size)
    has_no_holes = isinstance(source, StreamSource) or IReceivingSource.providedBy(source)
    if has_no_holes and source.size:
        await check_free_space(context, options, source.size)
    chunk_size = options.chunk_size_for(None)
    if options.chunk_size is None and IResizableSource.providedBy(source):
        chunk_size = await source.choose_chunk_size(options.large_chunk)
    with ExitStack() as stack:
        if IReceivingSource.providedBy(source):  # or the link would be idle while the log is synced
            stack.enter_context(Afterwards(source.close))
            source.receive_ahead()
        return await _create_and_upload(context, source, chunk_size, options, progress, began)


async def _create_and_upload(
    context: Context, source: ISource, chunk_size: int, options: UploadOptions, progress: Observer | None, began: float
) -> UploadResult:
    while True:  # at most twice, because a stream outgrows its chunks only once
        options = evolve(options, chunk_size=chunk_size)
        granted = await create(context, options, source.size)
        try:
            return await _upload_once(context, source, granted, options, progress, began)
        except Outgrown as outgrown:  # nothing was sent yet
            chunk_size = outgrown.chunk_size


async def _upload_once(
    context: Context,
    source: ISource,
    granted: UploadGranted,
    options: UploadOptions,
    progress: Observer | None,
    began: float,
) -> UploadResult:
    """Store and commit an upload that cannot be resumed.  If it fails, it is aborted at once to free its chunks."""
    meter = Meter(context.runtime.reactor.seconds, source.size, progress)
    name = label_name(options.name, options.part)
    upload = Upload(context, source, name, granted, {}, meter, options.parallel, options.scheme)
    try:
        digest = await upload.run()
        await options.unsharing(lambda: upload.commit(digest, options))
    except Exception:
        await abort_upload(context, granted.file_id, granted.epoch)
        raise
    return result_of(context, options.name, granted, upload, digest, began)


async def keep_manifest(folder: ManifestFolder, manifest: Manifest) -> str:
    """Save the manifest durably, before any byte is sent.  Returns a warning if that fails, and else "".

    Without a place for it, as in a container without a home, the upload goes on but cannot be resumed.
    """
    try:
        await folder.save(manifest)
    except LocalFileError as error:
        return f"this upload could not have been resumed: {error.message}; {error.hint}"
    return ""


async def _remember(folder: ManifestFolder, manifest: Manifest | None) -> None:
    """Mark a manifest as committed.  A failure is harmless, because the next run asks the cluster."""
    try:
        if manifest is not None and manifest.state != "committed":
            await folder.finished(manifest)
    except LocalFileError as error:
        _log.warn("{reason}", reason=error.message)


def result_of(
    context: Context, name: str, granted: UploadGranted, upload: Upload, digest: bytes, began: float
) -> UploadResult:
    return UploadResult(
        name,
        granted.file_id,
        upload.size,
        show_digest(digest),
        upload.chunks,
        upload.degraded,
        upload.sent,
        upload.resumed,
        context.runtime.reactor.seconds() - began,
    )


def show_digest(digest: bytes, composed: bool = False) -> str:
    """Format a file's digest for users: ``dfs1:`` + hex, or ``dfs2:`` + hex for a composed file."""
    return f"dfs{1 + composed}:{digest.hex()}"


def finished_result(info: FileInfo, seconds: float) -> UploadResult:
    """The result of an upload that turned out to be committed before."""
    digest = show_digest(info.digest)
    return UploadResult(info.name, info.file_id, info.size, digest, info.count, False, 0, info.size, seconds)
