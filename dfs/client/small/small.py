"""Small and medium files, which travel together with others that are under way at the same time.

Two steps, each shared with whatever else this client does meanwhile: the leader grants a reserved id, and the put makes
the file (doc/adr/reserved-ids.md).  Where either fails the upload is begun through the log.  After a failed put the
file goes on alone, as any other upload: re-placed, tried again, until patience ends.  A medium file that gets
no reserved id is uploaded like a large one.
"""

from __future__ import annotations

import hashlib
from contextlib import suppress

from attrs import evolve
from twisted.internet.defer import CancelledError
from twisted.logger import Logger
from zope.interface import implementer

from dfs.client.progress import Meter, Observer
from dfs.client.results import UploadResult
from dfs.client.small.requests import BatchedPut, BatchPlacement, BegunUpload, SharedRequests, SmallUpload
from dfs.client.upload.begin import GIVING_UP, UploadOptions, abort_upload, committed_file
from dfs.client.upload.sources import READ, BufferedBody, ISource
from dfs.client.upload.store_chunk import FINAL
from dfs.client.upload.upload import Upload, show_digest, upload_stream
from dfs.protocol.blocks import piece_crcs
from dfs.protocol.errors import DFSError, FileExists, UnknownRequest, UploadGone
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
    UploadGranted,
)
from dfs.protocol.values import FileSpec, file_digest

_log = Logger()


@implementer(ISource)
class HeldSource:
    """All of a small file's bytes, in memory: see :class:`dfs.client.upload.sources.ISource`."""

    def __init__(self, content: bytes) -> None:
        self.size: int | None = len(content)
        segments = tuple([content[at : at + READ] for at in range(0, len(content), READ)])
        self._left = [BufferedBody(0, len(content), segments, True)] if content else []

    async def next_body(self) -> BufferedBody | None:
        """The only one, once."""
        return self._left.pop() if self._left else None

    async def check_unchanged(self) -> None:
        """Nothing changes it."""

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
    file = SmallUpload(upload, options.chunk_size_for(size), options.replication)
    hashing = context.runtime.threads.run(_sha256, content) if size > MAX_SMALL else None  # while the leader is asked
    begun = reserved = await requests.reserve(file) if content else None
    sha256 = _sha256(content) if hashing is None else await hashing
    meter = Meter(context.runtime.reactor.seconds, size, progress)
    writer = SmallWriter(requests, options.name, content, sha256, meter)
    if begun is None or not await writer.write_reserved(begun):
        if size > MAX_SMALL:
            return await upload_stream(context, HeldSource(content), options, progress)
        try:
            begun = await requests.create(file)
        except UnknownRequest:  # a leader of version 0.1 while a metadata server is down
            return await upload_stream(context, HeldSource(content), options, progress)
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
    writer, size = SmallWriter(requests, name, content, _sha256(content), meter), len(content)
    begun = BegunUpload(upload.file_id, place.generation, place.grant.mac, batch, place.note)
    await writer.write_created(begun, alone=False)
    return UploadResult(name, upload.file_id, size, show_digest(writer.digest), 1, writer.degraded, size, 0, 0.0)


def _sha256(content: bytes) -> bytes:
    return hashlib.sha256(content).digest()


class SmallWriter:
    """Takes one small file from its grant to its name.

    :ivar degraded: copies are missing.
    """

    def __init__(self, requests: SharedRequests, name: str, content: bytes, sha256: bytes, meter: Meter) -> None:
        self._requests, self._context = requests, requests.context
        self._name, self._content, self._meter = name, content, meter
        self._sha256 = sha256
        self.digest = file_digest(self._sha256 if content else b"")
        self.degraded = False

    async def write_reserved(self, begun: BegunUpload) -> bool:
        """Whether the file appeared.  If not it never will under this id, so another try cannot make it twice."""
        try:
            if await self._put(begun):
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
        """For an upload that is in the tables.

        :param alone: a shared put has failed already.
        """
        try:
            if not self._content or not await self._store(begun, alone):
                await self._commit(begun)
        except Exception:
            await abort_upload(self._context, _granted(begun, self._name, len(self._content)))
            raise

    async def _store(self, begun: BegunUpload, alone: bool) -> bool:
        """Make the chunk durable and committed; whether the file has its name."""
        if not alone:
            try:
                return await self._put(begun)
            except DFSError as error:
                if isinstance(error, FINAL) and not isinstance(error, UnknownRequest):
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
        """One try in a batch; whether the file has its name."""
        content, label = self._content, begun.note + self._name
        crcs = piece_crcs(memoryview(content))
        chunk = SmallChunk(
            begun.file_id, begun.generation, len(content), crcs[0], self._sha256, begun.mac, label, crcs[1:]
        )
        outcome = await self._requests.put(BatchedPut(begun.placement, chunk, content))
        self._meter.advance(len(content))
        self.degraded = len(outcome.replicas) < begun.placement.replication
        return outcome.finished

    async def _commit(self, begun: BegunUpload) -> None:
        size = len(self._content)
        await self._requests.commit(FinishedUpload(begun.file_id, 1, size, min(size, 1), self.digest))


async def open_small(requests: SharedRequests, file: GetFile) -> OpenedFile:
    """A file, with its chunk if it has just one and metadata tells that.  Raises FileNotFound."""
    if requests.context.any_member is None:
        return await requests.open(file)
    return OpenedFile(await requests.context.read(file, FileInfo), None)


async def get_small(requests: SharedRequests, info: FileInfo, chunk: ChunkInfo) -> bytes | None:
    """All bytes of a file that fits into a batch, verified; None where they must be fetched alone."""
    if chunk.length > MAX_BATCH or file_digest(chunk.sha256) != info.digest:
        return None
    try:
        return await requests.get(info, chunk)
    except DFSError as error:
        _log.debug("{name} is fetched alone: {error}", name=info.name, error=error)
        return None


def _granted(begun: BegunUpload, name: str, size: int) -> UploadGranted:
    """The same as a single upload is granted."""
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
