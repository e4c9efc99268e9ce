"""Ranks the replicas of a chunk by health, speed and distance, and opens the best one with a hedged read.

One replica is asked, and a second one too if the first does not answer.

Whoever answers later is told to stop before its first block came, so two
replicas never write to one destination.
"""

from collections.abc import Callable, Sequence
from typing import Any

from attrs import frozen
from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from dfs.client.context import Context
from dfs.client.destination import Destination
from dfs.client.download.receive import ChunkSink, Expected
from dfs.codec.record import record
from dfs.protocol.errors import Cancelled, InternalError, ReplicaCorrupt
from dfs.protocol.interfaces import IConnection
from dfs.protocol.messages import ChunkHead, ChunkInfo, GetChunk, Replica, ShownBy
from dfs.protocol.security.partial_grants import WHOLE_CHUNK, window_of
from dfs.protocol.values import HOLE, PIECE, FileId, NodeState, ReadGrant
from dfs.runtime.concurrency import cancellable
from dfs.runtime.locks import Lock

RANK = {NodeState.ALIVE: 0, NodeState.DRAINING: 1, NodeState.MAINTENANCE: 3, NodeState.SUSPECT: 4}
"""By the state of the node; those that are not named come last."""

SLOW_RANK = 2
"""Of a slow disk: the last of those that answer.  A coded chunk is decoded without it."""

LAST_RANK = 5


def ranks(context: Context, replicas: Sequence[Replica]) -> dict[str, tuple[int, ...]]:
    """Rank the replicas for reading, by node name.  Lower is better."""
    paths = context.pool.paths
    addresses = {each.node: each.address for each in replicas}
    slow = context.read_rates.slow(addresses, context.runtime.reactor.seconds())
    return {
        each.node: (
            paths.is_silent(each.address),
            max(RANK.get(each.state, LAST_RANK), SLOW_RANK) if each.is_slow else RANK.get(each.state, LAST_RANK),
            each.node in slow,
            paths.is_far(each.address, addresses.values()),
        )
        for each in replicas
    }


class Span:
    """A range of a chunk that is read once for several pieces of a file, with the short gaps between them.

    :param grants: the partial grants of the pieces, if the reader may not see the gaps.  They come blinded then.
    :ivar is_tried: the read has ended.  If it left no ``data``, each piece needs a read of its own.
    """

    def __init__(self, index: int, offset: int, length: int, grants: Sequence[ReadGrant]) -> None:
        self.offset = offset
        self.length = length
        self.grants = grants
        self.lock = Lock()
        self.is_tried = False
        self.data: bytearray | None = None
        self._windows = [window_of(grant, index) for grant in grants] or [WHOLE_CHUNK]

    def covers(self, offset: int, length: int) -> bool:
        """Whether the span gives the true bytes of this range."""
        is_within = self.offset <= offset and offset + length <= self.offset + self.length
        return is_within and any(window.covers(offset, length) for window in self._windows)


@record
class ChunkRange:
    """Bytes ``offset`` to ``offset + length`` of a chunk of the named file."""

    name: str
    file_id: FileId
    chunk: ChunkInfo
    offset: int
    length: int
    shown_by: ShownBy | None = None  # where the chunk is content of a composed file
    fetched: bytes | None = None  # the whole chunk, verified, if it came in a batch already.  Hidden bytes are zeros.
    is_blinded: bool = False  # the bytes that the grants hide come blinded: in a span, or in a shard for decoding
    more_grants: tuple[ReadGrant, ...] = ()  # the partial grants of a span, beside the chunk's own
    span: Span | None = None  # it has these bytes, and is read in their place

    @property
    def is_hole(self) -> bool:
        return self.file_id == HOLE

    @property
    def begins_read(self) -> bool:
        """False if the bytes come with those of an earlier piece, in a batch or a span."""
        return self.fetched is None and (self.span is None or self.offset == self.span.offset)

    @property
    def whole(self) -> bool:
        """Whether the range covers the whole chunk, so that its bytes have the chunk's hash."""
        return self.offset == 0 and self.length == self.chunk.length and not self.is_hole and not self.is_blinded

    @property
    def is_cut(self) -> bool:
        """Whether the grant hides some bytes of the chunk."""
        return window_of(self.chunk.grant, self.chunk.index) != WHOLE_CHUNK

    def expected_of(self, node: str) -> Expected:
        """The range and hash that a read from ``node`` must deliver.  Servers send whole pieces, and only a whole chunk
        has a hash.
        """
        start = self.offset - self.offset % PIECE
        sha256 = self.chunk.sha256 if self.whole else b""
        return Expected(node, start, self.offset + self.length, self.chunk.length, sha256, self.chunk.fast_hash)


@frozen(eq=False)
class Opened:
    """A replica whose server has answered a read, and is about to send its blocks."""

    node: str
    address: str
    connection: IConnection
    sink: ChunkSink


async def open_replica(context: Context, wanted: ChunkRange, destination: Destination, replica: Replica) -> Opened:
    """Start reading from one replica.  Raises DFSError, or ReplicaCorrupt if its length or hash is not the committed
    one.
    """
    chunk = wanted.chunk
    connection = await cancellable(context.pool.acquire(replica.address, replica.node), context.pool.release)
    try:
        sink = ChunkSink(context.runtime.threads, destination, wanted.expected_of(replica.node))
        named = wanted.file_id, chunk.index, chunk.generation
        request = GetChunk(
            *named, wanted.offset, wanted.length, chunk.grant, context.is_proof, wanted.is_blinded, wanted.more_grants
        )
        head, stream = await cancellable(connection.open_get(request, sink, context.idle_timeout))
        sink.attach(stream)
        if not isinstance(head, ChunkHead):
            raise InternalError(f"{replica.node} answered a read with {type(head).__name__}")
        if (head.length, head.sha256) != (chunk.length, chunk.sha256):
            error = ReplicaCorrupt(f"{replica.node} holds other bytes than were committed", nodes=(replica.node,))
            sink.give_up(error)
            raise error
    except Exception:
        context.pool.release(connection)
        raise
    return Opened(replica.node, replica.address, connection, sink)


async def open_first(
    context: Context,
    wanted: ChunkRange,
    destination: Destination,
    remaining: list[Replica],
    failed: Callable[[str, BaseException], None],
) -> Opened | None:
    """Start a hedged read: ask the first of ``remaining``, and the next too after ``hedge_after`` seconds without an
    answer.

    Replicas that answer or fail are taken off the list, and ``failed`` is called for each failure.  Returns None if all
    that were asked failed.
    """
    race = _Race(context, failed)
    asked: list[Replica] = []

    def ask() -> None:
        if remaining and not race.result.called:
            replica = remaining.pop(0)
            asked.append(replica)
            race.enter(replica.node, Deferred.fromCoroutine(open_replica(context, wanted, destination, replica)))

    ask()
    hedge = context.runtime.reactor.callLater(context.hedge_after, ask)
    try:
        opened = await race.result
    except Exception:
        race.end(hedge)
        raise
    remaining += [replica for replica in asked if race.waits_for(replica.node)]
    race.end(hedge)
    return opened


class _Race:
    """
    A hedged read: the first replica to answer wins.  The losers are released, as are answers that come after the race
    was abandoned.
    """

    def __init__(self, context: Context, failed: Callable[[str, BaseException], None]) -> None:
        self._context = context
        self._failed = failed
        self._running: dict[str, Deferred[None]] = {}
        self.result: Deferred[Opened | None] = Deferred()

    def enter(self, node: str, opening: Deferred[Opened]) -> None:
        """Add a replica to the race."""
        entered = opening.addCallbacks(self._won, self._lost, callbackArgs=(node,), errbackArgs=(node,))
        self._running[node] = entered
        if entered.called:
            self._leave(node)

    def waits_for(self, node: str) -> bool:
        """Whether ``node`` has neither answered nor failed.  It may be sound and merely slow."""
        return node in self._running

    def _leave(self, node: str) -> None:
        self._running.pop(node, None)

    def _won(self, opened: Opened, node: str) -> None:
        self._leave(node)
        if self.result.called:
            opened.sink.give_up(Cancelled("another replica answered first"))
            self._context.pool.release(opened.connection)
        else:
            self.result.callback(opened)

    def _lost(self, failure: Failure, node: str) -> None:
        self._leave(node)
        if not self.result.called and failure.value is not None:
            self._failed(node, failure.value)
            if not self._running:
                self.result.callback(None)

    def end(self, hedge: Any) -> None:
        """End the race: cancel the hedge timer and the requests that are still open."""
        if hedge.active():
            hedge.cancel()
        for opening in list(self._running.values()):
            opening.cancel()
