"""The short ways for a client on this machine, if the chunk servers run in this process (doc/adr/neighbours.md).

A reader is told where the bytes of a file lie.  A writer has left its bytes in shared memory, and the leader does its
part: it asks each chunk server to store them, and commits the files.  Only addresses and checksums pass here.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from attrs import evolve
from twisted.internet.defer import Deferred, gatherResults
from twisted.logger import Logger
from twisted.python.failure import Failure

from dfs.codec.record import record
from dfs.metaserver.apply.chunks.batches import NO_MAC
from dfs.metaserver.apply.commands import CodedFile, ReservedUpload
from dfs.metaserver.leader.grants import note_for
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.leader.reserved_ids import Granted
from dfs.metaserver.requests.reserved import ReservedRequests, granted_for
from dfs.metaserver.services import Services
from dfs.protocol import messages as m
from dfs.protocol.errors import BadRequest, DFSError
from dfs.protocol.interfaces import INeighbour, PeerInfo
from dfs.protocol.limits import MAX_MEDIUM
from dfs.protocol.values import PIECE, ChunkRef, FileId, NodeState

_log = Logger()

PATIENCE = 2.0
"""Seconds for which the disks are waited for.  Then the writer uses sockets, where it can go on without a slow disk."""

NOT_STORED = m.UploadsFinished(())


@record
class SharedFile:
    """One file of a PutShared, with what the leader granted.  ``length`` is that of each of its pieces."""

    sent: m.SharedUpload
    reserved: ReservedUpload
    granted: Granted
    label: str
    length: int


class NeighbourRequests:
    """
    Handles the shortcuts for local clients: the places of replicas, and puts from shared memory.

    :param leading: the present leadership; raises NotLeader or Unavailable.
    """

    def __init__(self, services: Services, leading: Callable[[], Leader], reserved: ReservedRequests) -> None:
        runtime = services.runtime
        self._reactor, self._servers, self._cluster = runtime.reactor, runtime.chunk_servers, services.config.cluster_id
        self._leading, self._reserved = leading, reserved

    def offer(self, request: object, answer: object) -> object:
        """The answer for a client on this machine that knows the short ways."""
        if self._servers and isinstance(answer, m.FilesOpened):
            return m.FilesOpened(tuple(map(self._located, answer.files)))
        if isinstance(request, m.ReserveUploads) and isinstance(answer, m.UploadsGranted):
            is_here = all((self._cluster, target.name) in self._servers for target in answer.targets)
            return evolve(answer, takes_shared=is_here)
        return answer

    def _located(self, file: m.OpenedFile) -> m.OpenedFile:
        info, chunk = file.info, file.chunk
        if info is None or chunk is None or chunk.length > MAX_MEDIUM:
            return file
        pieces = [(chunk.index, chunk.replicas)]
        if (stripe := chunk.stripe) is not None:
            data = stripe.shards[: stripe.scheme.data]
            pieces = list(zip(stripe.scheme.indexes(chunk.index), [shard.replicas for shard in data], strict=False))
        places = []
        for index, replicas in pieces:
            if (place := self._place(ChunkRef(info.file_id, index, chunk.generation), replicas)) is None:
                return file
            places.append(place)
        return m.OpenedFile(info, evolve(chunk, places=tuple(places)))

    def _place(self, ref: ChunkRef, replicas: Sequence[m.Replica]) -> m.ReplicaPlace | None:
        for replica in replicas:
            server: INeighbour | None = self._servers.get((self._cluster, replica.node))
            if server is not None and replica.state is NodeState.ALIVE and (place := server.locate(ref)):
                return place
        return None

    async def put_shared(self, peer: PeerInfo, request: m.PutShared) -> m.UploadsFinished:
        """Store and commit a batch of files from shared memory.  Raises BadRequest."""
        leader = self._leading()
        files = [file for sent in request.uploads if (file := _granted(leader, peer, sent))]
        if len(files) < len(request.uploads):
            return await self._answer_again(leader, request)
        _check(files)
        servers = [self._servers.get((self._cluster, target.name)) for target in files[0].granted.targets]
        if None in servers or not (stored := await self._store(servers, request.memory, files)):
            return NOT_STORED
        leader.check()
        if files[0].granted.scheme is None:
            return await self._reserved.finish_batch(m.FinishUploads(tuple(map(_copies, files, stored))))
        return await self._reserved.create_coded(leader, request.operation, list(map(_shards, files, stored)))

    async def _answer_again(self, leader: Leader, request: m.PutShared) -> m.UploadsFinished:
        """An earlier try may have committed the files.  The log remembers that for shards.  Otherwise the writer
        finds out when it aborts their ids."""
        if len(request.uploads[0].pieces) > 1:
            remembered = await self._reserved.create_coded(leader, request.operation, ())
            if remembered.outcomes:
                return remembered
        return m.UploadsFinished((m.FinishOutcome.GONE,) * len(request.uploads))

    async def _store(
        self, servers: Sequence[INeighbour | None], memory: str, files: Sequence[SharedFile]
    ) -> list[tuple[m.DurableReplica, ...]]:
        """
        Store the files, and return each one's replicas by position.  Returns nothing unless all are durable within
        PATIENCE.
        """
        step = sum([file.length for file in files]) if files[0].granted.scheme else 0
        puts = [each.put_shared(_batch(files, at), memory, at * step) for at, each in enumerate(servers) if each]
        ended: Deferred[Sequence[m.ChunksWritten] | Failure | None] = Deferred()
        outcome: list[Sequence[m.ChunksWritten] | Failure] = []
        timer = self._reactor.callLater(PATIENCE, ended.callback, None)

        def go_on(result: Sequence[m.ChunksWritten] | Failure) -> None:
            """
            Take the result, during a chunk server's turn of the reactor.  The timer brings the work back into this
            server's.
            """
            if isinstance(result, Failure) and not result.value.subFailure.check(DFSError):  # type: ignore[union-attr]
                _log.failure("a put from shared memory failed", result)
            outcome.append(result)
            if timer.active():
                timer.reset(0)

        gatherResults(puts, consumeErrors=True).addBoth(go_on)  # type: ignore[unused-awaitable]
        await ended
        if not outcome or isinstance(written := outcome[0], Failure):
            _log.debug("a batch is left to the sockets: {why}", why=outcome or "a disk is slow")
            return []
        by_file = list(zip(*[each.outcomes for each in written], strict=True))
        if any(each.refusal for outcomes in by_file for each in outcomes):
            return []
        return [tuple([each.replicas[0] for each in outcomes]) for outcomes in by_file]


def _granted(leader: Leader, peer: PeerInfo, sent: m.SharedUpload) -> SharedFile | None:
    """
    Pair a sent file with its grant.  None unless this leader granted the id to this writer, who has not named it
    before.  Raises BadRequest.
    """
    reserved = granted_for(leader, sent.file_id, sent.name)
    granted = leader.reserved_ids.take_granted(sent.file_id, (peer.user, peer.incarnation))
    if reserved is None or granted is None:
        return None
    length = -(-reserved.upload.size // (granted.scheme.data if granted.scheme else 1))
    return SharedFile(sent, reserved, granted, note_for(peer, reserved.upload) + sent.name, length)


def _check(files: Sequence[SharedFile]) -> None:
    shapes = {(f.granted.targets, f.granted.scheme, f.reserved.chunk_size, f.reserved.replication) for f in files}
    if len(shapes) != 1 or sum([file.length for file in files]) > MAX_MEDIUM:
        raise BadRequest(f"a batch must have files for the same targets, and at most {MAX_MEDIUM} bytes for each")
    for file in files:
        pieces, scheme = file.sent.pieces, file.granted.scheme
        is_whole = len(pieces) == scheme.pieces if scheme else [each.sha256 for each in pieces] == [file.sent.sha256]
        if not is_whole or any(len(piece.crcs) != -(-file.length // PIECE) for piece in pieces):
            raise BadRequest(f"the checksums of {file.sent.name!r} do not fit its length or its scheme")


def _batch(files: Sequence[SharedFile], position: int) -> m.PutChunks:
    """What the writer would send to the server at this position, without the grants."""
    first, scheme, chunks = files[0], files[0].granted.scheme, []
    for file in files:
        piece, named = file.sent.pieces[position if scheme else 0], (file.sent.file_id, file.granted.generation)
        crc, more = piece.crcs[0], piece.crcs[1:]
        chunks.append(m.SmallChunk(*named, file.length, crc, piece.sha256, NO_MAC, file.label, more))
    reserved = first.reserved
    shape = reserved.chunk_size, reserved.replication, first.granted.targets, position, reserved.quorum
    if scheme is None:
        return m.PutChunks(*shape, 0, tuple(chunks))
    wholes = tuple([m.WholeChunk(file.reserved.upload.size, file.sent.sha256) for file in files])
    return m.PutShards(*shape, 0, tuple(chunks), scheme, wholes)


def _copies(file: SharedFile, replicas: tuple[m.DurableReplica, ...]) -> m.ChunkCommit:
    return m.ChunkCommit(file.sent.file_id, 0, file.granted.generation, file.length, file.sent.sha256, replicas)


def _shards(file: SharedFile, replicas: tuple[m.DurableReplica, ...]) -> CodedFile:
    sent, scheme = file.sent, file.granted.scheme
    assert scheme is not None
    pairs = zip(sent.pieces, replicas, strict=True)
    written = tuple([m.WrittenShard(piece.sha256, replica.node, replica.number) for piece, replica in pairs])
    named = FileId(sent.file_id), 0, file.granted.generation
    commit = m.CodedCommit(*named, file.reserved.upload.size, sent.sha256, scheme, written, sent.fast_hashes)
    return CodedFile(file.reserved, commit)
