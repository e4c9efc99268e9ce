"""A cluster made by hand at the client's two seams: whom it asks (the leader), and whom it streams to (chunk servers).

Everything that happens is appended to one list, ``events``; faults are scripted by kind of request or by node.
"""

import hashlib
from collections.abc import Callable, Coroutine
from typing import Any, cast

from attrs import Factory, define, evolve
from twisted.internet.defer import Deferred, fail, succeed

from dfs.client.api import Client
from dfs.client.context import Context
from dfs.client.context.corruption_reports import Reports
from dfs.client.context.session import Session
from dfs.client.test.fake_batches import delete_files, open_files, reserve_uploads, store_files
from dfs.client.test.fake_listing import page_of
from dfs.client.test.fake_servers import FakePool, FakeServer, FakeStream
from dfs.protocol import messages as m
from dfs.protocol.connecting.leader import LeaderCaller
from dfs.protocol.connecting.pool import BulkPool
from dfs.protocol.errors import Cancelled, DFSError, Disconnected, FileExists, FileNotFound, UnknownRequest, UploadGone
from dfs.protocol.values import (
    NO_DIGEST,
    NOTHING,
    FileId,
    Generation,
    Grant,
    GrantKind,
    NodeNumber,
    NodeState,
    Target,
    chunk_id,
    extended_digest,
    file_digest,
)
from dfs.simulation.world.host import SimulatedHost, World

CLUSTER = bytes(range(16))
CHUNK = 64 << 10
STATE = "/state"


@define
class Stored:
    """A committed chunk and the servers that have it."""

    committed: m.CommittedChunk
    nodes: list[str]


@define
class FakeUpload:
    """A file in the making, or made."""

    request: m.CreateUpload
    epoch: int = 1
    generations: dict[int, int] = Factory(dict)
    chunks: dict[int, Stored] = Factory(dict)
    info: m.FileInfo | None = None
    extents: tuple[m.Extent, ...] = ()


class FakeMetadata:
    """A leader that answers at once.

    :ivar faults: errors that the next requests of a kind get instead of being executed.
    :ivar finishes: the commit of a small file's chunk commits the file.
    :ivar lost: kinds whose next request is executed, and answered with Disconnected.
    :ivar silent: kinds that are never answered.
    :ivar learns: what ``cluster`` is from the first answer on.
    """

    def __init__(self, cluster: FakeCluster) -> None:
        self.cluster = self.learns = CLUSTER
        self.is_far = False
        self.files: dict[int, FakeUpload] = {}
        self.faults: dict[type, list[DFSError]] = {}
        self.lost: list[type] = []
        self.finishes = True
        self.silent: set[type] = set()
        self.asked: list[Any] = []
        self.stopped = False
        self.states: dict[str, NodeState] = {}
        self.between_pages: Callable[[], None] = lambda: None
        self._cluster = cluster
        self._generation = 0
        self._issued = 0

    # ---- LeaderCaller

    def call(self, request: object, timeout: float = 5.0, patience: float = 30.0) -> Deferred[object]:
        kind = type(request)
        self.asked.append(request)
        self._cluster.events.append(kind.__name__)
        if kind in self.silent:
            return Deferred(lambda waiting: waiting.errback(Cancelled("the caller gave up")))
        self.cluster = self.learns
        if self.faults.get(kind):
            return fail(self.faults[kind].pop(0))
        try:
            answer = getattr(self, f"_{kind.__name__}")(request)
        except DFSError as error:
            return fail(error)
        if kind in self.lost:
            self.lost.remove(kind)
            return fail(Disconnected("the answer was lost"))
        return succeed(answer)

    def cluster_time_ms(self) -> int:
        return 1000

    def stop(self) -> Deferred[None]:
        self.stopped = True
        return succeed(None)

    # ---- requests

    def of[T](self, kind: type[T]) -> list[T]:
        """What was asked of a kind."""
        return [request for request in self.asked if isinstance(request, kind)]

    def file(self, name: str) -> FakeUpload:
        """The committed file of a name.  Raises FileNotFound."""
        for file in self.files.values():
            if file.info is not None and file.info.name == name:
                return file
        raise FileNotFound(f"there is no file named {name!r}")

    def commit(self, file_id: int, chunk: m.CommittedChunk, nodes: list[str]) -> None:
        """A primary's word that a chunk is durable there."""
        self.files[file_id].chunks[chunk.index] = Stored(chunk, nodes)

    def next_id(self) -> int:
        """Which no file ever had."""
        self._issued += 1
        return self._issued

    def _upload(self, file_id: int) -> FakeUpload:
        if file_id not in self.files or self.files[file_id].info is not None:
            raise UploadGone("the upload is gone")
        return self.files[file_id]

    def _ListNodes(self, request: m.ListNodes) -> m.NodePage:
        return m.NodePage((), None, 900)

    def _GetStatus(self, request: m.GetStatus) -> m.Status:
        return m.Status(CLUSTER, "meta-1", "leader", "meta-1", 1, 1, b"", (), (), 0, 0, 0, 0, 0, ())

    def _CreateUpload(self, request: m.CreateUpload) -> m.UploadGranted:
        if request.replaces == NOTHING and self._ids_of(request.name):
            raise FileExists(f"{request.name!r} exists already")
        file_id = self.next_id()
        self.files[file_id] = FakeUpload(request)
        return self._granted(file_id, request.count)

    def _ids_of(self, name: str) -> list[int]:
        """The committed file of this name."""
        return [file_id for file_id, file in self.files.items() if file.info is not None and file.info.name == name]

    def _ReserveUploads(self, request: m.ReserveUploads) -> m.UploadsGranted:
        return reserve_uploads(self, request)

    def _AbortReserved(self, request: m.AbortReserved) -> m.ReservedAborted:
        if in_time := not self.files[request.file_id].chunks:
            del self.files[request.file_id]
        return m.ReservedAborted(in_time)

    def _StoreFiles(self, request: m.StoreFiles) -> m.FilesStored:
        return store_files(self, request)

    def _DeleteFiles(self, request: m.DeleteFiles) -> m.FilesDeleted:
        return delete_files(self, request)

    def _OpenFiles(self, request: m.OpenFiles) -> m.FilesOpened:
        return open_files(self, request)

    def _WatchNames(self, request):
        raise UnknownRequest("this cluster is of the previous release")

    def _GetFolder(self, request):
        return m.FolderInfo(True, False, 0, m.FolderSettings())

    def _RemoveFolder(self, request):
        raise FileNotFound(f"there is no folder named {request.folder!r}")

    def _RenameFile(self, request: m.RenameFile) -> m.FileInfo:
        if not request.replace and any(file.info and file.info.name == request.target for file in self.files.values()):
            raise FileExists(f"{request.target!r} exists already")
        return self.rename(request.name, request.target)

    def rename(self, name: str, target: str) -> m.FileInfo:
        """Another file of that name ends."""
        file = self.file(name)
        assert file.info is not None
        for file_id, other in list(self.files.items()):
            if other.info is not None and other.info.name == target:
                del self.files[file_id]
        file.info = evolve(file.info, name=target)
        return file.info

    def _ResumeUpload(self, request: m.ResumeUpload) -> m.UploadGranted:
        self._upload(request.file_id).epoch += 1
        return self._granted(request.file_id, request.count)

    def _granted(self, file_id: int, count: int) -> m.UploadGranted:
        file = self.files[file_id]
        asked = file.request
        placements = tuple(self._placement(file_id, index) for index in range(count))
        return m.UploadGranted(
            FileId(file_id), file.epoch, 60_000, asked.chunk_size, asked.replication, asked.size, False, placements
        )

    def _placement(self, file_id: int, index: int, avoid: tuple[str, ...] = ()) -> m.Placement:
        file = self.files[file_id]
        if index in file.chunks:
            committed = file.chunks[index].committed
            return m.Placement(index, committed.generation, (), 2, None, committed)
        self._generation += 1
        file.generations[index] = self._generation
        generation = Generation(self._generation)
        names = [name for name in self._cluster.servers if name not in avoid] or list(self._cluster.servers)
        targets = tuple(
            Target(NodeNumber(at), name, f"{name}:1") for at, name in enumerate(names[: file.request.replication])
        )
        grant = Grant(GrantKind.PUT, FileId(file_id), index, generation, 10**12, 7, bytes(32))
        return m.Placement(index, generation, targets, 2, grant, None)

    def _AllocateChunks(self, request: m.AllocateChunks) -> m.Placements:
        indexes = range(request.first_index, request.first_index + request.count)
        return m.Placements(tuple(self._placement(request.file_id, index) for index in indexes))

    def _ReplaceChunk(self, request: m.ReplaceChunk) -> m.Placements:
        self._upload(request.file_id)
        return m.Placements((self._placement(request.file_id, request.index, request.avoid),))

    def _RenewLease(self, request: m.RenewLease) -> m.Lease:
        self._upload(request.file_id)
        return m.Lease(60_000)

    def _AbortUpload(self, request: m.AbortUpload) -> m.Done:
        self.files.pop(request.file_id, None)
        return m.Done()

    def _CommitFile(self, request: m.CommitFile) -> m.FileInfo:
        done = self.files[request.file_id].info if request.file_id in self.files else None
        if done is not None and done.digest == request.digest:
            return done
        file = self._upload(request.file_id)
        hashes = b"".join(file.chunks[index].committed.sha256 for index in range(request.count))
        assert file_digest(hashes) == request.digest
        assert sum(stored.committed.length for stored in file.chunks.values()) == request.size
        asked = file.request
        for replaced in self._ids_of(asked.name):
            del self.files[replaced]
        file.info = m.FileInfo(
            asked.name,
            request.file_id,
            request.size,
            request.digest,
            asked.replication,
            asked.chunk_size,
            request.count,
            1_700_000_000_000,
        )
        return file.info

    def _DeleteFile(self, request: m.DeleteFile) -> m.FileInfo:
        info = self._GetFile(m.GetFile(request.name, request.file_id))
        del self.files[info.file_id]
        return info

    def _GetRedundancy(self, request: m.GetRedundancy) -> m.Redundancy:
        return m.Redundancy(0, 0, 0, 0, 0, False, 0, 0, 0, 0, "", None, ())

    def _GetPolicy(self, request: m.GetPolicy) -> m.FolderPolicy:
        return m.FolderPolicy("", None)

    def _GetFile(self, request: m.GetFile) -> m.FileInfo:
        if request.name is not None:
            found = self.file(request.name).info
        else:
            file = self.files.get(request.file_id or 0)
            found = file.info if file is not None else None
        if found is None:
            raise FileNotFound("there is no such file")
        return found

    def _PlanMerge(self, request: m.PlanMerge) -> m.Done:
        return m.Done()

    def _GetRecipe(self, request: m.GetRecipe) -> m.Done:
        return m.Done()

    def _OpenRange(self, request: m.OpenRange) -> m.RangeOpened:
        """It locates nothing, so the reader lists the chunks."""
        return m.RangeOpened(self._GetFile(m.GetFile(request.name, None, True)), ())

    def _ListChunks(self, request: m.ListChunks) -> m.ChunkPage:
        if request.file_id not in self.files:
            raise FileNotFound("there is no such file")
        file = self.files[request.file_id]
        indexes = sorted(index for index in file.chunks if index >= request.first_index)
        found = [self._chunk_info(request.file_id, file.chunks[index]) for index in indexes[: request.limit]]
        following = indexes[request.limit] if len(indexes) > request.limit else None
        return m.ChunkPage(tuple(found), following)

    def _chunk_info(self, file_id: FileId, stored: Stored) -> m.ChunkInfo:
        chunk = stored.committed
        replicas = tuple(m.Replica(node, f"{node}:1", self.states.get(node, NodeState.ALIVE)) for node in stored.nodes)
        return m.ChunkInfo(
            chunk.index,
            chunk_id(CLUSTER, file_id, chunk.index),
            chunk.generation,
            chunk.length,
            chunk.sha256,
            replicas,
        )

    def _ComposeFile(self, request: m.ComposeFile) -> m.FileInfo:
        extents, size, digest = [], 0, NO_DIGEST
        for source in request.sources:
            content = self._GetFile(m.GetFile(source.name, None))
            length = content.size - source.offset if source.length is None else source.length
            extents.append(m.Extent(size, length, source.offset, content))
            size, digest = size + length, extended_digest(digest, content.digest, source.offset, length)
        file_id = FileId(self.next_id())
        info = m.FileInfo(request.target, file_id, size, digest, 3, CHUNK, 0, 1_700_000_000_000)
        asked = m.CreateUpload(request.operation, request.target, size, CHUNK, 3, 0, request.replaces)
        self.files[file_id] = FakeUpload(asked, info=info, extents=tuple(extents))
        return info

    def _ListExtents(self, request: m.ListExtents) -> m.ExtentPage:
        extents = self.files[request.file_id].extents
        found = [extent for extent in extents if extent.start + extent.length > request.offset]
        return m.ExtentPage(tuple(found[: request.limit]))

    def _ListFiles(self, request: m.ListFiles) -> m.FilePage:
        infos = {file.info.name: file.info for file in self.files.values() if file.info is not None}
        return page_of(infos, request, infos.__getitem__)

    def _Survey(self, request: m.Survey) -> m.SurveyPage:
        """Two rows a page, whatever is asked for; after each page ``between_pages`` is called."""
        after = tuple(int(part) for part in request.after.decode().split()) if request.after else (0, -1)
        rows = [
            (file_id, index)
            for file_id, file in sorted(self.files.items())
            if file.info is not None
            if file.info.name.startswith(request.prefix) or file_id == after[0]
            for index in sorted(file.chunks) or [0]
            if (file_id, index) > after
        ]
        page: dict[int, list[m.SurveyedChunk]] = {}
        for file_id, index in rows[:2]:
            chunks = page.setdefault(file_id, [])
            stored = self.files[file_id].chunks.get(index)
            if stored is not None:
                c = stored.committed
                numbers = tuple(int(node.rpartition("-")[2]) for node in stored.nodes)
                chunks.append(m.SurveyedChunk(c.index, c.generation, c.length, c.sha256, numbers))
        files = tuple(m.SurveyedFile(self._info(file_id), tuple(chunks)) for file_id, chunks in page.items())
        nodes = tuple(
            m.SurveyedNode(int(name.rpartition("-")[2]), name, f"{name}:1", self.states.get(name, NodeState.ALIVE), "")
            for name in self._cluster.servers
        )
        answer = m.SurveyPage(files, nodes, b"%d %d" % rows[1] if len(rows) > 2 else b"")
        self.between_pages()
        return answer

    def _info(self, file_id: int) -> m.FileInfo:
        info = self.files[file_id].info
        assert info is not None
        return info

    def _ReportCorrupt(self, request: m.ReportCorrupt) -> m.Done:
        return m.Done()


class FakeCluster:
    """Three chunk servers, a leader and a host for the client, on virtual time."""

    def __init__(self, seed: int = 1, servers: int = 3) -> None:
        self.world = World(seed)
        self.host: SimulatedHost = self.world.host("client")
        self.events: list[str] = []
        self.puts: list[m.PutChunk] = []
        self.streams: list[FakeStream] = []
        self.metadata = FakeMetadata(self)
        self.servers = {f"chunk-{n}": FakeServer(f"chunk-{n}", self) for n in range(1, servers + 1)}
        self.pool = FakePool(self)
        self.context = self.new_context()

    def new_context(self, **changes: Any) -> Context:
        """What a new process of the client has."""
        runtime = self.host.runtime
        caller = cast(LeaderCaller, self.metadata)
        session = Session(runtime.entropy, self.metadata.cluster_time_ms)
        reports = Reports(runtime.reactor, caller)
        context = Context(
            runtime, self.host.disk, caller, cast(BulkPool, self.pool), session, reports, STATE, 5.0, 2.0, 1.0
        )
        return evolve(context, **changes)

    @property
    def client(self) -> Client:
        return Client(self.context)

    def run[T](self, work: Coroutine[Deferred[Any], Any, T], timeout: float = 60.0) -> T:
        """Its result; whatever it raises."""
        return cast(T, self.world.run_until(Deferred.fromCoroutine(work), timeout))

    def write_file(self, path: str, data: bytes) -> None:
        """A file of the client's machine."""
        file = self.host.disk.open(path, True)
        file.truncate(0)
        file.pwrite([data], 0)
        file.sync()
        file.close()

    def read_file(self, path: str) -> bytes | None:
        """Its bytes now, None where it is missing."""
        if not self.host.disk.exists(path):
            return None
        file = self.host.disk.open(path, writable=False)
        return file.pread(file.size(), 0)

    def store(self, name: str, data: bytes, chunk_size: int = CHUNK) -> None:
        """A committed file."""

        async def pieces() -> Any:
            yield data

        self.run(self.client.upload(pieces(), name, chunk_size=chunk_size))
        self.events.clear()
        self.metadata.asked.clear()


def sample(length: int, seed: int = 0) -> bytes:
    """Bytes that differ everywhere."""
    found = bytearray()
    block = hashlib.sha256(seed.to_bytes(4, "big")).digest()
    while len(found) < length:
        found += block
        block = hashlib.sha256(block).digest()
    return bytes(found[:length])
