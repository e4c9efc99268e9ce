"""Short-circuit reads and writes, for a metadata leader in the same process (doc/adr/short-circuit.md).

The disk is written straight from the writer's memory, after the checksums were compared there.  The writer changes that
memory again only once it has heard that all is stored.
"""

from collections.abc import Sequence

from attrs import define, field
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from zope.interface import implementer

from dfs.chunkserver.files.segment_format import BODY
from dfs.chunkserver.files.segment_writer import SmallPut, name_of
from dfs.chunkserver.service import ChunkService
from dfs.chunkserver.transfer.put import STALL_TIMEOUT, PutServices
from dfs.chunkserver.transfer.traffic import ClientTraffic
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IMachine
from dfs.protocol.errors import BadRequest, Busy, DFSError
from dfs.protocol.interfaces import IShortCircuit, SharedReplica
from dfs.protocol.limits import MAX_PATH
from dfs.protocol.messages import ReplicaPlace, SealedKey
from dfs.protocol.redundancy import chunk_of
from dfs.protocol.values import ChunkRef
from dfs.runtime.cleanup import Afterwards

BELOW_ROOT = 128  # bytes that the path of a replica has at most beyond that of its data folder

KEEP_MAPPED = 1.0
"""Seconds for which the writer's memory stays mapped between puts.  Its writer keeps it for longer anyway."""


@define(eq=False)
class SharedPut:
    """A put from shared memory, as :meth:`ChunkService.follow` tracks it.  It finishes only when its disk has
    answered."""

    replicas: Sequence[SharedReplica]
    began: float
    finished: Deferred[None] = field(factory=Deferred)
    is_clients = True
    hangs = False

    @property
    def received(self) -> int:
        return sum([each.length for each in self.replicas])

    def writes(self, file_id: int, index: int) -> bool:
        return (file_id, chunk_of(index)) in [(each.ref.file_id, chunk_of(each.ref.index)) for each in self.replicas]


@implementer(IShortCircuit)
class ShortCircuit:
    """
    Lets a metadata leader in this process locate replicas, and store files from shared memory.

    :param key: that of the data folder, if it is encrypted.
    """

    def __init__(
        self,
        services: PutServices,
        service: ChunkService,
        traffic: ClientTraffic,
        machine: IMachine,
        key: SealedKey | None,
    ) -> None:
        self._services = services
        self._service = service
        self._traffic = traffic
        self._store = services.store
        self._machine = machine
        self._key = key
        self._running: list[SharedPut] = []
        self._mapped: memoryview | None = None
        self._unmapping: IDelayedCall | None = None
        root = self._store.disk.layout.root
        self._can_report_paths = root.isprintable() and len(root.encode()) <= MAX_PATH - BELOW_ROOT

    def locate(self, ref: ChunkRef) -> ReplicaPlace | None:
        store = self._store
        if not self._can_report_paths or store.damage.trouble:
            return None
        found = store.index.locate(ref)
        if found is None:
            return None

        length, location = found
        self._traffic.count(length)
        if location is None:
            return ReplicaPlace(self._services.node, store.disk.layout.path(ref), 0, self._key)
        segment = store.disk.layout.segment(name_of(location.segment))
        return ReplicaPlace(self._services.node, segment, location.offset + BODY, self._key)

    def store(self, memory: str, replicas: Sequence[SharedReplica], is_batch: bool) -> Deferred[list[int]]:
        """Store replicas from a writer's shared memory, and fire with their change numbers.  The work is scheduled on
        this server's own reactor, so a server that has ended does none.
        """
        answer: Deferred[list[int]] = Deferred()
        self._services.runtime.reactor.callFromThread(
            lambda: Deferred.fromCoroutine(self._store_all(memory, replicas, is_batch)).chainDeferred(answer)
        )
        return answer

    def stop(self) -> None:
        """Unmap the writer's shared memory.  Call it once the service takes no more puts."""
        if self._unmapping is not None and self._unmapping.active():
            self._unmapping.cancel()
        self._unmap()

    def _map(self, memory: str) -> memoryview:
        """Map the writer's memory.  It stays mapped while any view of it exists, so one is kept for the next puts.
        Raises BadRequest."""
        try:
            self._mapped = self._machine.map_memory(memory)
        except DiskError as error:
            raise BadRequest(f"the writer's memory cannot be read: {error.reason}") from error
        if self._unmapping is None:
            self._unmapping = self._services.runtime.reactor.callLater(KEEP_MAPPED, self._unmap)
        return self._mapped

    def _unmap(self) -> None:
        self._mapped = self._unmapping = None

    async def _store_all(self, memory: str, replicas: Sequence[SharedReplica], is_batch: bool) -> list[int]:
        store = self._store
        running = SharedPut(replicas, self._services.runtime.reactor.seconds())
        self._service.check_capacity()
        if self._running and running.began > self._running[0].began + STALL_TIMEOUT:  # each more would keep a thread
            raise Busy(f"the disk of {self._services.node} does not answer")

        view = self._map(memory)
        puts = [self._put_of(view, each) for each in replicas]
        self._running.append(running)
        self._service.follow(running)
        with Afterwards(lambda: self._end(running)):
            stored = await store.put_small(puts) if is_batch else [await store.put_file(each) for each in puts]
            numbers = []
            for held in await store.without_garbage(stored):
                if isinstance(held, DFSError):
                    raise held
                numbers.append(held.number)
            return numbers

    def _end(self, running: SharedPut) -> None:
        self._running.remove(running)
        running.finished.callback(None)

    def _put_of(self, view: memoryview, replica: SharedReplica) -> SmallPut:
        """Build the put for one replica in shared memory.  Its hash need not be verified: the writer hashed these very
        bytes after computing their CRCs, so the CRCs prove the hash too.
        """
        piece = replica.piece
        length = replica.length
        if len(content := view[piece.offset : piece.offset + length]) < length:
            raise BadRequest("the writer's memory is too short")
        hashes = self._services.all_hash
        return SmallPut(replica.ref, content, piece.crcs, piece.sha256, replica.description, hashes, replica.is_spare)
