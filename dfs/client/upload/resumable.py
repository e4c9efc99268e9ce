"""Uploads a stream that can be read again from any offset, such as an object of an S3 service or a file of another
cluster.

Like the upload of a path it has a manifest, so a later process goes on behind the chunks that are durable.  Those are
not fetched from the source again.  The stream's identity stands for its bytes.
"""

from collections.abc import AsyncIterator, Callable
from functools import partial
from itertools import count, takewhile

from attrs import evolve, frozen
from twisted.internet.defer import CancelledError

from dfs.client.context import Context
from dfs.client.download.read import read_chunk
from dfs.client.download.replicas import ChunkRange
from dfs.client.progress import Meter, Observer
from dfs.client.results import UploadResult
from dfs.client.upload.begin import (
    StartedUpload,
    UploadOptions,
    abort_upload,
    cluster_of,
    create,
    forget_manifest,
    resume,
    with_scheme,
)
from dfs.client.upload.manifest import Manifest, ManifestFolder
from dfs.client.upload.sources import BufferedBody, StreamSource
from dfs.client.upload.upload import Upload, keep_manifest, result_of
from dfs.protocol.errors import UPLOAD_ANEW, DFSError, Unavailable, UploadGone
from dfs.protocol.messages import ChunkPage, ListChunks
from dfs.protocol.values import FileId


@frozen
class Kept:
    """The beginning of a stream that an earlier attempt has stored.

    :ivar read: gives those ``length`` bytes from the cluster, for a source that verifies all of its bytes.
    :ivar is_resumable: a later attempt will find what this one stores.
    """

    length: int
    read: Callable[[], AsyncIterator[bytes]]
    is_resumable: bool


@frozen
class ResumableStream:
    """A source for ``fs.upload``.

    :ivar identity: differs whenever the bytes may.
    :ivar pieces: gives the bytes that follow the kept ones.
    :ivar passing: after these errors of ``pieces`` the upload is kept, as it is after Unavailable or a cancellation.
    """

    identity: str
    size: int
    pieces: Callable[[Kept], AsyncIterator[bytes]]
    passing: tuple[type[Exception], ...] = ()


class _Rest(StreamSource):
    """The chunks of a stream from one index on.  It holds an error of the stream back until the chunks in flight are
    durable.
    """

    def __init__(self, stream: ResumableStream, kept: Kept, index: int, chunk_size: int) -> None:
        pieces = stream.pieces(kept)
        super().__init__(partial(anext, pieces, b""), chunk_size)
        self.size = stream.size
        self._next = index
        self._taken = kept.length
        self._error: Exception | None = None

    async def next_body(self) -> BufferedBody | None:
        try:
            return None if self._error else await super().next_body()
        except CancelledError:
            raise
        except Exception as error:  # noqa: BLE001 - check_unchanged raises it
            self._error = error
            return None

    async def check_unchanged(self) -> None:
        if self._error is not None:
            raise self._error


async def upload_resumable(
    context: Context, stream: ResumableStream, options: UploadOptions, progress: Observer | None
) -> UploadResult:
    """Store a stream, going on where a former attempt stopped.  Raises DFSError, and what the stream raises."""
    options = await with_scheme(context, options, stream.size)
    permits = context.long_streams  # as for any stream, only a few gather large chunks in memory
    if not options.large_chunk or not permits.tokens:
        return await _upload(context, stream, evolve(options, large_chunk=0), progress)
    async with permits:
        return await _upload(context, stream, options, progress)


async def _upload(
    context: Context, stream: ResumableStream, options: UploadOptions, progress: Observer | None
) -> UploadResult:
    reactor = context.runtime.reactor
    began = reactor.seconds()
    folder = ManifestFolder(context.disk, context.runtime.threads, context.state_folder)
    start = await _begin(context, stream, options, folder)
    granted = start.granted
    assert granted is not None and start.manifest is not None

    first = [start.durable.pop(index) for index in takewhile(start.durable.__contains__, count())]
    read = partial(_read_back, context, options.name, granted.file_id, len(first))
    kept = Kept(sum(chunk.length for chunk in first), read, start.saved)
    source = _Rest(stream, kept, len(first), granted.chunk_size)
    meter = Meter(reactor.seconds, stream.size, progress)
    upload = Upload(context, source, options.name, granted, start.durable, meter, options.parallel, options.scheme)
    upload.skip(first)

    try:
        digest = await upload.run()
        await upload.commit(digest, options)
    except Exception as error:
        is_lost = isinstance(error, DFSError) and error.hint == UPLOAD_ANEW
        may_pass = isinstance(error, (Unavailable, CancelledError, *stream.passing))
        if is_lost or not (may_pass and start.saved):
            await abort_upload(context, granted.file_id, granted.epoch)
        raise
    await forget_manifest(folder, start.manifest.key())
    return result_of(context, options.name, granted, upload, digest, began)


async def _begin(
    context: Context, stream: ResumableStream, options: UploadOptions, folder: ManifestFolder
) -> StartedUpload:
    """Resume the upload that a manifest names, or else create one and save its manifest."""
    # These are fixed when an upload is created.  An age grows from run to run, and a smaller one only delays expiry.
    spec = options.spec
    if spec is not None and spec.provenance is not None:
        spec = evolve(spec, provenance=evolve(spec.provenance, age_ms=0))
    identity = ascii((stream.identity, options.replication, options.chunk_size, spec))
    manifest = Manifest(await cluster_of(context), options.name, identity, stream.size, 0.0, 0, 0, "open")

    resumed = await resume(context, folder, manifest.key(), options)
    if resumed is not None and resumed.granted is not None:
        return resumed
    granted = await create(context, options, stream.size)
    manifest = evolve(manifest, file_id=granted.file_id, chunk_size=granted.chunk_size, replaces=options.replaces)
    is_saved = not await keep_manifest(folder, manifest)
    return StartedUpload(None, granted, {}, manifest, is_saved)


async def _read_back(context: Context, name: str, file_id: FileId, chunks: int) -> AsyncIterator[bytes]:
    """Yield the first chunks of an upload that is not committed."""
    for index in range(chunks):
        page = await context.ask(ListChunks(file_id, index, 1), ChunkPage)
        if not page.chunks:
            raise UploadGone(f"the interrupted upload of {name!r} has lost a chunk", "run this again")
        chunk = page.chunks[0]
        yield bytes(await read_chunk(context, ChunkRange(name, file_id, chunk, 0, chunk.length)))
