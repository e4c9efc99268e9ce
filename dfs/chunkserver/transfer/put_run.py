"""Sends and receives a run: small copies or shards that one chunk server makes for another, in one stream.

The target appends them to its segment with one sync, and reads all of them back from its disk before it answers.
Each piece has its own grant and its own outcome, so one that is bad or does not fit takes no other along.
"""

from collections.abc import Callable, Sequence
from typing import NoReturn

from dfs.chunkserver.files.segment_writer import SmallPut
from dfs.chunkserver.store.run_reads import sound_replicas
from dfs.chunkserver.transfer.forward import PUT_TIMEOUT
from dfs.chunkserver.transfer.put import BlockQueue, PutServices
from dfs.chunkserver.transfer.put_batch import receive_all, refusal_of, split
from dfs.chunkserver.transfer.targets import Quorum
from dfs.protocol.blocks import cut_blocks
from dfs.protocol.errors import BadRequest, DFSError, error_of
from dfs.protocol.interfaces import IConnection
from dfs.protocol.limits import MAX_SMALL
from dfs.protocol.messages import (
    ChunkOutcome,
    ChunksWritten,
    DurableReplica,
    HeldReplica,
    PutRun,
    RunPiece,
)
from dfs.protocol.values import Grant, Target


async def send_run(
    connection: IConnection, target: Target, pieces: Sequence[tuple[Grant, SmallPut]], sent: Callable[[], None]
) -> list[DurableReplica | DFSError]:
    """Send verified pieces with their grants.  Returns for each its replica, which was read back, or the target's
    refusal.  Raises DFSError where the whole run fails.

    :param sent: is called when only the target's answer is missing.
    """
    named = (RunPiece(grant, len(each.content), each.crcs[0], each.sha256, each.description) for grant, each in pieces)
    content = memoryview(b"".join(each.content for _, each in pieces))
    put = connection.open_put(PutRun(target, tuple(named)), PUT_TIMEOUT)
    for block in cut_blocks(content, 0):  # the bytes are in memory anyway, so they need no flow control
        put.write(block)
    put.end(len(content), b"")
    sent()

    answer = await put.answer
    if not isinstance(answer, ChunksWritten) or len(answer.outcomes) != len(pieces):
        raise BadRequest(f"{target.name} gave an unexpected answer to a run")
    return [
        each.replicas[0] if each.refusal is None else error_of(each.refusal.code, each.refusal.message)
        for each in answer.outcomes
    ]


class RunPayload:
    """The payload of a put that carries a run.  The caller has checked the grants.  Raises BadRequest."""

    is_clients = False
    is_bounded = True

    def __init__(self, services: PutServices, request: PutRun) -> None:
        pieces = request.pieces
        if not pieces or not all(0 < piece.length <= MAX_SMALL for piece in pieces):
            raise BadRequest(f"a run must have at least one piece, and each must have 1 to {MAX_SMALL} bytes")
        if len({piece.ref for piece in pieces}) != len(pieces):
            raise BadRequest("a run names a piece twice")
        self.request = request
        self.count = len(pieces)
        self.length: int | None = sum(piece.length for piece in pieces)
        self._store = services.store

    async def store(self, blocks: BlockQueue, forward_end: Callable[[], None]) -> list[HeldReplica | DFSError]:
        pieces = self.request.pieces
        contents = split(pieces, await receive_all(blocks, self.length or 0))
        puts = list(map(_small_put, pieces, contents, strict=True))
        stored = await self._store.put_small(puts)

        sound = await sound_replicas(self._store, (put.ref for put in puts))
        for at, put in enumerate(puts):
            is_proven = put.ref in sound and sound[put.ref].sha256 == put.sha256
            if isinstance(stored[at], HeldReplica) and not is_proven:
                try:
                    await self._store.read_back(put.ref)
                except DFSError as error:
                    stored[at] = error
        return stored

    def forwarded(self, position: int) -> NoReturn:
        raise AssertionError("a run has one target")

    def stored_by(self, name: str, answer: object, end: tuple[int, bytes] | None) -> NoReturn:
        raise AssertionError("a run has one target")

    def commit_of(self, at: int, replicas: Sequence[DurableReplica]) -> NoReturn:
        raise AssertionError("the source of a run reports its replicas")

    async def commit(self, own: Sequence[HeldReplica | DFSError], quorum: Quorum) -> ChunksWritten:
        outcomes = (
            ChunkOutcome((), False, refusal_of(held))
            if isinstance(held, DFSError)
            else ChunkOutcome((DurableReplica(self.request.target.node, held.number),), False, None)
            for held in own
        )
        return ChunksWritten(tuple(outcomes), ())


def _small_put(piece: RunPiece, content: Sequence[memoryview]) -> SmallPut:
    """Build the put of a healed piece.  It is spare, because no client is about to read it."""
    whole = content[0] if len(content) == 1 else b"".join(content)
    return SmallPut(piece.ref, whole, (piece.crc,), piece.sha256, piece.description, is_spare=True, is_upload=False)
