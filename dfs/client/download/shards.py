"""Reads a range of a chunk that is stored as shards.

The data shards are plain slices of the chunk.  So while their servers answer, the range is read from them and nothing
is decoded.  If one fails or is silent, other shards stand in for it:

- A whole chunk is decoded from k whole shards, and compared with its committed SHA-256.
- A range is decoded from the same range of k shards, DECODE_WINDOW bytes at a time.  Each of them has the recorded hash
  in its footer, and its bytes are compared with their CRCs.  The result must give the parity again
  (:func:`dfs.codec.erasure.recover`), and a whole slice must also have the hash of its shard.

Under partial grants the other shards come blinded (doc/adr/partial-grants.md).  The range decodes all the same.
"""

from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from functools import partial
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred, DeferredList

from dfs.client.context import Context
from dfs.client.destination import Destination, PieceDestination, write_to
from dfs.client.download.fetch import Fetch, Tries
from dfs.client.download.replicas import RANK, ChunkRange, ranks
from dfs.client.errors import ChunkUnreadable
from dfs.codec import erasure
from dfs.protocol.digests import has_hash
from dfs.protocol.messages import ChunkInfo, Replica, Stripe
from dfs.protocol.security.partial_grants import window_of
from dfs.protocol.values import BLOCK, PIECE, NodeState
from dfs.runtime.concurrency import after, cancel_all, cancellable, gather
from dfs.runtime.timeout import wait_at_most

DECODE_WINDOW = 2 << 20  # bytes of each shard that are held at once to decode a range
SHUN_SECONDS = 5.0  # seconds for which a server is asked last after others had to stand in for its silence
DECODED = -1  # in place of a position: the same bytes, made from other shards

type Pieces = list[memoryview]
type Moved = Callable[[], None]
type Reader = Callable[[Moved], Coroutine[Deferred[Any], Any, Pieces | None]]
"""Gets some bytes, or None if that fails.  It calls its argument whenever bytes come."""


def shard_of(chunk: ChunkInfo, stripe: Stripe, position: int) -> ChunkInfo:
    """Describe one shard as a ChunkInfo, so that it can be read from its server like a chunk."""
    shard = stripe.shards[position]
    length = -(-chunk.length // stripe.scheme.data)
    index = stripe.scheme.indexes(chunk.index)[position]
    named = (index, chunk.chunk_id, chunk.generation)
    fast = chunk.fast_hashes[position : position + 1]
    return ChunkInfo(*named, length, shard.sha256, shard.replicas, chunk.grant, None, fast)


def is_sound(context: Context, replicas: tuple[Replica, ...]) -> bool:
    """Whether the server of at least one of these replicas is expected to answer."""
    shunned = context.shunned
    now = context.runtime.reactor.seconds()
    return any(
        not is_silent and state <= RANK[NodeState.DRAINING] and shunned.get(node, now) <= now
        for node, (is_silent, state, *_) in ranks(context, replicas).items()
    )


class ShardFetch:
    """One try to read a range of a coded chunk.

    :ivar local: how many of the bytes came by a short circuit.
    """

    def __init__(self, context: Context, wanted: ChunkRange, stripe: Stripe, tries: Tries) -> None:
        self._context = context
        self._wanted = wanted
        self._stripe = stripe
        self._tries = tries
        self._k = stripe.scheme.data
        self._length = -(-wanted.chunk.length // self._k)
        self._failed: set[int] = set()
        self.local = 0

    async def run(self, destination: Destination) -> bool:
        """Read the range into ``destination``.  Returns False if too few shards came.  Raises LocalFileError,
        ChunkUnreadable.
        """
        wanted = self._wanted
        if wanted.whole:
            found = await self._enough(0, self._length, self._by_health(), self._tries.moved)
            if len(found) < self._k:
                return False
            if max(found) < self._k:
                return await self._write(destination, 0, [piece for pieces in found.values() for piece in pieces])
            return await self._write(destination, 0, await self._context.runtime.threads.run(_decode, found, wanted))
        reads = [self._slice(*part) for part in self._parts()]
        slices = [await reads[0]] if len(reads) == 1 else await gather(self._context.runtime.reactor, reads)
        if not all(slices):
            return False
        return await self._write(destination, wanted.offset, [piece for pieces in slices for piece in pieces])

    def _parts(self) -> list[tuple[int, int, int]]:
        """Split the range by data shard, into (position, start, end).  The last shard is read with its padding, so that
        it can be whole.
        """
        wanted = self._wanted
        length = self._length
        start = wanted.offset
        end = wanted.offset + wanted.length
        end = self._k * length if end == wanted.chunk.length else end
        positions = range(start // length, -(-end // length))
        return [(at, max(0, start - at * length), min(length, end - at * length)) for at in positions]

    async def _slice(self, position: int, start: int, end: int) -> Pieces:
        """Read a range of one data shard from its server, or else decode it from other shards.  Returns [] if both
        fail.
        """
        ways: list[tuple[int, Reader]] = [
            (position, partial(self._read, position, start, end, is_blinded=self._wanted.is_blinded)),
            (DECODED, partial(self._recover, position, start, end)),
        ]
        if not self._is_sound(position) and sum(map(self._is_sound, range(self._stripe.scheme.pieces))) >= self._k:
            ways.reverse()
        return next(iter((await self._collect(dict(ways), 1, self._tries.moved)).values()), [])

    async def _recover(self, position: int, start: int, end: int, moved: Moved) -> Pieces | None:
        threads = self._context.runtime.threads
        memory = self._context.decoding_memory
        pieces = []

        async def decode(low: int, high: int) -> Pieces | None:
            found = await self._enough(low, high, [at for at in self._by_health() if at != position], moved)
            return await threads.run(_recovered, found, position, self._wanted) if len(found) == self._k else None

        for low in range(start, end, DECODE_WINDOW):
            high = min(end, low + DECODE_WINDOW)
            held = self._k * (2 * PIECE if high - low <= PIECE else max(BLOCK, high - low))  # as it is received
            made = await memory.holding(held, partial(decode, low, high))
            if made is None:
                return None
            pieces += made
        is_whole = end - start == self._length and not self._wanted.is_blinded
        if is_whole and not await threads.run(has_hash, pieces, self._stripe.shards[position].sha256):
            raise _wrong(self._wanted)
        return pieces

    async def _enough(self, start: int, end: int, positions: Iterable[int], moved: Moved) -> dict[int, Pieces]:
        """Read the same range from k of the shards at these positions.  Returns fewer if too many fail."""
        wanted = self._wanted
        is_granted = window_of(wanted.chunk.grant, wanted.chunk.index).covers(wanted.offset, wanted.length)
        is_blinded = wanted.is_blinded or (wanted.is_cut and is_granted)  # else the pad would pass for the bytes
        read = partial(self._read, is_blinded=is_blinded)
        return await self._collect({at: partial(read, at, start, end) for at in positions}, self._k, moved)

    def _shard(self, position: int, start: int, end: int, is_blinded: bool) -> ChunkRange:
        info = shard_of(self._wanted.chunk, self._stripe, position)
        return evolve(self._wanted, chunk=info, offset=start, length=end - start, is_blinded=is_blinded)

    def _is_sound(self, position: int) -> bool:
        return is_sound(self._context, self._stripe.shards[position].replicas)

    def _by_health(self) -> list[int]:
        """The positions in the order in which they are asked: sound ones first, and data before parity."""
        held = [position for position, shard in enumerate(self._stripe.shards) if shard.replicas]
        return sorted(held, key=lambda position: (position in self._failed, not self._is_sound(position)))

    async def _collect(self, readers: Mapping[int, Reader], count: int, on_moved: Moved) -> dict[int, Pieces]:
        """Run readers until ``count`` of them have succeeded, and return their bytes by position, or fewer if too many
        fail.

        A further reader is started when one fails, or when all are silent.
        """
        reactor = self._context.runtime.reactor
        spare = list(readers)
        found: dict[int, Pieces] = {}
        running: dict[int, Deferred[None]] = {}
        silent: set[int] = set()
        extra = 0
        has_moved = False

        def moved() -> None:
            nonlocal has_moved
            has_moved = True
            on_moved()

        async def read(position: int) -> None:
            if (pieces := await readers[position](moved)) is not None:
                found[position] = pieces

        try:
            while len(found) < count and len(found) + len(running) + len(spare) >= count:
                while spare and len(found) + len(running) < count + extra:
                    position = spare.pop(0)
                    running[position] = Deferred.fromCoroutine(read(position))
                has_moved = False
                one_ends = DeferredList(map(after, running.values()), fireOnOneCallback=True, consumeErrors=True)
                await wait_at_most(reactor, self._context.hedge_after, one_ends)
                ended = [position for position, reading in running.items() if reading.called]
                for position in ended:
                    await cancellable(running.pop(position))
                if not ended and not has_moved:
                    silent.update(running)
                    extra += len(running)
        except Exception:
            await cancel_all(reactor, running.values())
            raise
        for position in silent.intersection(running) - {DECODED}:
            for replica in self._stripe.shards[position].replicas:
                self._context.shunned[replica.node] = reactor.seconds() + SHUN_SECONDS
        await cancel_all(reactor, running.values())
        return {position: found.pop(position) for position in sorted(found)[:count]}

    async def _read(self, position: int, start: int, end: int, moved: Moved, is_blinded: bool) -> Pieces | None:
        destination = PieceDestination(start, end - start)
        fetch = Fetch(self._context, self._shard(position, start, end, is_blinded), self._tries, moved)
        if not await fetch.run(destination):
            self._failed.add(position)
            return None
        self.local = min(self._wanted.length, self.local + fetch.local)
        pieces = destination.pieces
        destination.pieces = []  # an ended stream refers to it until the next collection
        return pieces

    async def _write(self, destination: Destination, offset: int, pieces: Pieces) -> bool:
        await write_to(self._context.runtime.threads, destination, offset, pieces)
        return True


def _wrong(wanted: ChunkRange) -> ChunkUnreadable:
    return ChunkUnreadable(
        f"the shards of chunk {wanted.chunk.index} of {wanted.name!r} do not give its committed SHA-256",
        "run `dfs fsck --deep`",
    )


def _decode(found: Mapping[int, Sequence[memoryview]], wanted: ChunkRange) -> Pieces:
    """Decode a chunk from its shards and verify its SHA-256, on a thread.  Raises ChunkUnreadable."""
    chunk = erasure.decode_parts(found, wanted.chunk.length)
    if erasure.sha256_of(chunk) != wanted.chunk.sha256:
        raise _wrong(wanted)
    return chunk


def _recovered(found: Mapping[int, Sequence[memoryview]], position: int, wanted: ChunkRange) -> Pieces:
    """Reconstruct a range of the shard at ``position`` from other shards, on a thread.  Raises ChunkUnreadable."""
    pieces = erasure.recover(found, position)
    if pieces is None:
        message = f"a range of chunk {wanted.chunk.index} of {wanted.name!r} was decoded wrongly"
        raise ChunkUnreadable(message, "check this machine's memory")
    return pieces
