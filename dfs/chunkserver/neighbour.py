"""What this server does for the metadata leader in its own process (doc/adr/neighbours.md).

The bytes of a put are copied out of the writer's memory before their checksums are compared.  So the writer may use its
memory again at any time: a put that comes late, or hangs in the disk, never stores other bytes than were checked.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred, maybeDeferred
from zope.interface import implementer

from dfs.chunkserver.files.segment_format import BODY
from dfs.chunkserver.files.segment_writer import name_of
from dfs.chunkserver.service import ChunkService
from dfs.chunkserver.transfer.put import PutServices
from dfs.chunkserver.transfer.put_batch import BatchPayload, NewReplica, refusal_of
from dfs.chunkserver.transfer.put_shard import ShardBatchPayload
from dfs.chunkserver.transfer.targets import Quorum
from dfs.chunkserver.transfer.traffic import ClientTraffic
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IMachine
from dfs.protocol.errors import BadRequest, DFSError
from dfs.protocol.interfaces import Block, IIncomingStream, INeighbour
from dfs.protocol.limits import MAX_PATH
from dfs.protocol.messages import (
    ChunkOutcome,
    ChunksWritten,
    DurableReplica,
    HeldReplica,
    PutChunks,
    PutShards,
    ReplicaPlace,
    SealedKey,
)
from dfs.protocol.values import ChunkRef

BELOW_ROOT = 128  # bytes that the path of a replica has at most beyond that of its data folder


class CopyBatchPayload(BatchPayload):
    """
    A batch from shared memory, of which this server stores one copy of each file.  As over sockets, the first target
    compares the SHA-256 and keeps the bytes cached.
    """

    def __init__(self, services: PutServices, request: PutChunks) -> None:
        self._copies = request
        alone = evolve(request, targets=(request.targets[request.position],), position=0, quorum=1)
        super().__init__(services, alone, is_hashed=request.position > 0)

    def _describe(self, request: PutChunks) -> list[NewReplica]:
        return super()._describe(self._copies)

    async def commit(self, own: Sequence[HeldReplica | DFSError], quorum: Quorum) -> ChunksWritten:
        return ChunksWritten(tuple(map(self._outcome, own)), ())

    def _outcome(self, held: HeldReplica | DFSError) -> ChunkOutcome:
        if isinstance(held, DFSError):
            return ChunkOutcome((), False, refusal_of(held))
        return ChunkOutcome((DurableReplica(self.request.targets[0].node, held.number),), False, None)


@implementer(IIncomingStream)
class EndedStream:
    """The stream of a put whose bytes are all there from the start."""

    missing = 0

    def pause(self) -> None:
        """Do nothing: the stream has ended."""

    def resume(self) -> None:
        """Do nothing: the stream has ended."""

    def refuse(self, error: DFSError) -> None:
        """The put's answer has the error."""


@implementer(INeighbour)
class Neighbour:
    """
    Lets a metadata leader in this process locate replicas, and store files from shared memory.

    :param key: that of the data folder, if it is encrypted.
    """

    def __init__(
        self, services: PutServices, service: ChunkService, traffic: ClientTraffic, machine: IMachine,
        key: SealedKey | None,
    ) -> None:  # fmt: skip
        self._services, self._service, self._traffic = services, service, traffic
        self._store, self._machine, self._key = services.store, machine, key
        root = self._store.disk.layout.root
        self._tells_paths = root.isprintable() and len(root.encode()) <= MAX_PATH - BELOW_ROOT

    def locate(self, ref: ChunkRef) -> ReplicaPlace | None:
        store = self._store
        if not self._tells_paths or store.damage.trouble or (held := store.index.get(ref)) is None:
            return None
        self._traffic.count(held.length)
        if (place := store.index.place(ref)) is None:
            return ReplicaPlace(self._services.node, store.disk.layout.path(ref), 0, self._key)
        segment = store.disk.layout.segment(name_of(place.segment))
        return ReplicaPlace(self._services.node, segment, place.offset + BODY, self._key)

    def put_shared(self, request: PutChunks, memory: str, offset: int) -> Deferred[ChunksWritten]:
        """The work begins in this server's own turn of the reactor, so a server that has ended does none."""
        answer: Deferred[Any] = Deferred()
        self._services.runtime.reactor.callLater(
            0, lambda: maybeDeferred(self._put, request, memory, offset).chainDeferred(answer)
        )
        return answer

    def _put(self, request: PutChunks, memory: str, offset: int) -> Deferred[object]:
        self._service.check_room(request)
        length = sum([chunk.length for chunk in request.chunks])
        try:
            content = self._machine.read_memory(memory, length, offset)
        except DiskError as error:
            raise BadRequest(f"the writer's memory cannot be read: {error.reason}") from error
        payload: BatchPayload
        if isinstance(request, PutShards):
            payload = ShardBatchPayload(self._services, request, lambda receipt: b"", is_local=True)
        else:
            payload = CopyBatchPayload(self._services, request)
        put = self._service.begin(payload, EndedStream())
        put.block_received(Block(0, length, (), (memoryview(content),)))  # the request has the checksums of a batch
        put.end_received(length, b"")
        return put.answer
