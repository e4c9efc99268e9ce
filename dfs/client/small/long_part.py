"""Stores a part of a multipart upload that is one long chunk, with one log entry (doc/adr/reserved-ids.md).

It goes as a medium file does on the chunk servers' machine: one StoreFiles request stores it from shared memory under a
reserved id.  It shares that request with nobody.  After any failure it is sent as a stream, which tries again or finds
the reason.
"""

from functools import partial

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.logger import Logger
from zope.interface import implementer

from dfs.client.context import Context
from dfs.client.context.shared_memory import SharedMemory
from dfs.client.progress import Meter, Observer
from dfs.client.results import UploadResult
from dfs.client.small.transfer import HeldSource
from dfs.client.upload.begin import UploadOptions, with_scheme
from dfs.client.upload.shared import SlotWriter, slot_length
from dfs.client.upload.sources import BufferedBody, ChunkBody, IReceivingSource, ISource
from dfs.client.upload.upload import memory_weight, show_digest, upload_stream
from dfs.protocol.errors import InternalError
from dfs.protocol.messages import FilesStored, NewUpload, StoreFiles
from dfs.protocol.values import file_digest
from dfs.runtime.cleanup import Afterwards
from dfs.runtime.concurrency import after, cancellable
from dfs.runtime.timeout import result_within

_log = Logger()

ARRIVAL_TIMEOUT = 10.0
"""Seconds for which the bytes of a part are waited for.  A slower part becomes a stream, because only the lease of a
stream tells the leader that the multipart upload is in use."""


@implementer(ISource)
class ArrivingSource:
    """An upload source for one chunk that is still being received; see :class:`dfs.client.upload.sources.ISource`."""

    def __init__(self, size: int, arriving: Deferred[ChunkBody]) -> None:
        self.size: int | None = size
        self._left = [arriving]

    async def next_body(self) -> ChunkBody | None:
        """The only chunk on the first call, and None after that."""
        if not self._left:
            return None
        body: ChunkBody = await cancellable(self._left.pop())
        return body

    async def check_unchanged(self) -> None:
        """Do nothing: received bytes cannot change."""

    def close(self) -> None:
        """Do nothing: this source has no open file."""


def _give_up(arriving: Deferred[ChunkBody]) -> None:
    """Stop receiving a chunk that nobody waits for.  The error that has ended the upload is told instead of its own."""
    arriving.addErrback(lambda _: None).cancel()


async def upload_long_part(
    context: Context, source: IReceivingSource, options: UploadOptions, progress: Observer | None
) -> UploadResult:
    """Store a part that comes from the network.  It is a stream unless it tells its size, fits one chunk, arrives
    quickly, and the servers read this client's memory.  Raises what an upload raises.
    """
    shared = context.shared_memory
    size = source.size
    if not size or shared is None or not shared.is_usable:
        return await upload_stream(context, source, options, progress)

    seconds = context.runtime.reactor.seconds
    began = seconds()
    options = await with_scheme(context, options, size)
    chunk_size = options.chunk_size or await source.choose_chunk_size(options.large_chunk)
    options = evolve(options, chunk_size=chunk_size)
    if size > chunk_size:
        return await upload_stream(context, source, options, progress)

    arriving = Deferred.fromCoroutine(source.next_body())
    with Afterwards(partial(_give_up, arriving)):
        await result_within(context.runtime.reactor, ARRIVAL_TIMEOUT, after(arriving))
        if not arriving.called:
            return await upload_stream(context, ArrivingSource(size, arriving), options, progress)
        body = await cancellable(arriving)

    memory = int(memory_weight(context, options.scheme) * slot_length(size, options.scheme))
    result = await context.upload_memory.holding(memory, partial(_store, context, shared, body, options))
    if result is None:
        return await upload_stream(context, HeldSource(body), options, progress)
    source.stored(body)
    Meter(seconds, size, progress).advance(size)
    return evolve(result, seconds=seconds() - began)


async def _store(
    context: Context, shared: SharedMemory, body: ChunkBody, options: UploadOptions
) -> UploadResult | None:
    """Try once to store and commit the part.  None means that this try will never become the part."""
    size = body.length
    scheme = options.scheme
    properties = options.final_properties() if options.final_properties else options.properties
    upload = NewUpload(options.name, size, options.replaces, properties, options.spec, options.part)
    shape = options.chunk_size_for(size), options.replication
    if isinstance(body, BufferedBody):  # moving empties the list, and a stream may still need the bytes
        body = evolve(body, segments=[*body.segments])

    with SlotWriter(context, shared, body, scheme) as writer:
        try:
            chunk = await writer.write()
        except InternalError as error:
            _log.warn("a part of {name} is coded again: {error}", name=options.name, error=error)
            return None
        if chunk is None:
            return None
        answer = await context.mutate(
            lambda operation: StoreFiles(operation, *shape, (upload,), scheme, writer.address, (chunk,)), FilesStored
        )
        writer.is_done = not answer.has_failed

    if answer.has_failed:
        shared.hold_off("the servers did not store a part from it")
    (file_id,) = answer.ids
    if not file_id:
        return None
    is_degraded = scheme is None and answer.copies < options.replication
    return UploadResult(options.name, file_id, size, show_digest(file_digest(chunk.sha256)), 1, is_degraded, size, 0, 0)
