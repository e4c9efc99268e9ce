"""What the fakes make of batches: each part as if it had come alone."""

from typing import Any

from twisted.internet.defer import Deferred
from zope.interface import implementer

from dfs.protocol import messages as m
from dfs.protocol.errors import Cancelled, DFSError, Disconnected
from dfs.protocol.interfaces import Block, IPut
from dfs.protocol.limits import MAX_SMALL
from dfs.protocol.values import FileId, Grant, GrantKind, file_digest
lazy from dfs.client.test.fake_servers import FakeConnection
lazy from dfs.client.test.fakes import FakeMetadata

OPERATION = m.Operation(bytes(16), 1, 1)


def refusal_of(error: DFSError) -> m.Refusal:
    return m.Refusal(error.code, error.message, error.hint)


def _begun(metadata: FakeMetadata, request: m.ReserveUploads | m.StoreFiles) -> list[m.UploadGranted | None]:
    begun: list[m.UploadGranted | None] = []
    for part in request.uploads:
        shape = request.chunk_size, request.replication, min(1, part.size), part.replaces
        try:
            begun.append(metadata._CreateUpload(m.CreateUpload(OPERATION, part.name, part.size, *shape)))
        except DFSError:
            begun.append(None)
    return begun


def reserve_uploads(metadata: FakeMetadata, request: m.ReserveUploads) -> m.UploadsGranted:
    """Each id is an upload at once.  Medium files get none; dfs.simulation.scenarios.small_files has those."""
    begun = _begun(metadata, request) if request.uploads[0].size <= MAX_SMALL else [None] * len(request.uploads)
    granted = [each and m.GrantedUpload(each.file_id, each.placements[0].generation, bytes(32)) for each in begun]
    targets = next((each.placements[0].targets for each in begun if each), ())
    return m.UploadsGranted(60_000, targets, 2, 10**12, tuple(m.UploadOutcome(each, None) for each in granted))


def store_files(metadata: FakeMetadata, request: m.StoreFiles) -> m.FilesStored:
    """They are empty."""
    ids = tuple(each.file_id if each else 0 for each in _begun(metadata, request))
    for file_id in filter(None, ids):
        metadata._CommitFile(m.CommitFile(OPERATION, file_id, 1, 0, 0, file_digest(b"")))
    return m.FilesStored(ids, 0)


def delete_files(metadata: FakeMetadata, request: m.DeleteFiles) -> m.FilesDeleted:
    outcomes = []
    for part in request.files:
        try:
            info = metadata._DeleteFile(m.DeleteFile(request.operation, part.name, part.file_id))
        except DFSError as error:
            outcomes.append(m.DeletedFile(None, refusal_of(error)))
        else:
            outcomes.append(m.DeletedFile(info, None))
    return m.FilesDeleted(tuple(outcomes))


def open_files(metadata: FakeMetadata, request: m.OpenFiles) -> m.FilesOpened:
    opened = []
    for each in request.files:
        try:
            info = metadata._GetFile(each)
        except DFSError:
            opened.append(m.OpenedFile(None, None))
            continue
        page = metadata._ListChunks(m.ListChunks(info.file_id, 0, 1))
        opened.append(m.OpenedFile(info, page.chunks[0] if info.count == 1 else None))
    return m.FilesOpened(tuple(opened))


@implementer(IPut)
class FakePutMany:
    """A batch on its way to a FakeServer."""

    buffered = 0

    def __init__(self, connection: FakeConnection, request: m.PutChunks) -> None:
        self._connection = connection
        self._request = request
        self._pieces: list[bytes] = []
        self.answer: Deferred[object] = Deferred()
        connection.streaming = True

    def write(self, block: Block) -> None:
        self._pieces += [bytes(piece) for piece in block.pieces]

    def end(self, length: int, sha256: bytes) -> None:
        assert length == sum(map(len, self._pieces))
        self._connection.later(0.001, self._arrived)

    def _arrived(self) -> None:
        server, request, data = self._connection.server, self._request, b"".join(self._pieces)
        self._connection.streaming = False
        server.cluster.events.append(f"put {len(request.chunks)} together at {server.name}")
        outcomes = []
        for chunk in request.chunks:
            content, data = data[: chunk.length], data[chunk.length :]
            if server.put_faults:
                outcomes.append(m.ChunkOutcome((), False, refusal_of(server.put_faults.pop(0))))
                continue
            grant = Grant(GrantKind.PUT, FileId(chunk.file_id), 0, chunk.generation, request.expires_ms, 0, chunk.mac)
            single = m.PutChunk(
                chunk.file_id, 0, chunk.generation, chunk.length, chunk.length, request.targets, 0, 2, True, grant
            )
            written = server.store(single, content)
            outcomes.append(m.ChunkOutcome(written.replicas, self._finish(chunk, written.sha256), None))
        if server.lose_answer:
            server.lose_answer = False
            self.answer.errback(Disconnected("the answer was lost"))
        else:
            self.answer.callback(m.ChunksWritten(tuple(outcomes), ()))

    def _finish(self, chunk: m.SmallChunk, sha256: bytes) -> bool:
        """Whether the file has its name now, as metadata would have it."""
        metadata = self._connection.server.cluster.metadata
        if not metadata.finishes:
            return False
        try:
            metadata._CommitFile(m.CommitFile(OPERATION, chunk.file_id, 1, chunk.length, 1, file_digest(sha256)))
        except DFSError:
            return False
        return True

    def abort(self, error: DFSError) -> None:
        if not self.answer.called:
            self._connection.streaming = False
            self.answer.errback(Cancelled("the batch was given up"))

    def register_producer(self, producer: Any) -> None:
        """It never pauses."""

    def unregister_producer(self) -> None:
        """Nothing is registered."""
