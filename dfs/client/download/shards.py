"""Reads a range of a chunk that is stored as shards.

The data shards are plain slices of the chunk.  So while their servers answer, the range is read from them and nothing
is decoded.  If one fails or is silent, k whole shards are read, and the chunk is decoded and compared with its
committed SHA-256.  The last decoded chunks are kept, because the next range is usually in the same chunk.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress

from attrs import evolve
from twisted.internet.defer import CancelledError, Deferred, DeferredList

from dfs.client.concurrency import after, at_most, pause
from dfs.client.context import Context
from dfs.client.destination import Destination, PieceDestination
from dfs.client.download.fetch import Fetch, Tries
from dfs.client.download.replicas import RANK, ChunkRange, ranks
from dfs.client.errors import ChunkUnreadable
from dfs.codec import erasure
from dfs.protocol.messages import ChunkInfo, Stripe
from dfs.protocol.values import NodeState

KEPT_BYTES = 32 << 20  # of decoded chunks; the last one is kept whatever its size

Pieces = list[memoryview]


class ShardFetch:
    """One try to read a range of a coded chunk.

    :ivar local: how many of the bytes came by a short circuit.
    """

    def __init__(self, context: Context, wanted: ChunkRange, stripe: Stripe, tries: Tries) -> None:
        self._context, self._wanted, self._stripe, self._tries = context, wanted, stripe, tries
        self._k = stripe.scheme.data
        self._length = -(-wanted.chunk.length // self._k)
        self._failed: set[int] = set()
        self.local = 0

    async def run(self, destination: Destination) -> bool:
        """Whether the range is written now.  Raises LocalFileError, ChunkUnreadable."""
        wanted = self._wanted
        if (kept := self._context.decoded.get(wanted.chunk.chunk_id)) is not None:
            return await self._write(destination, 0, kept)
        if not wanted.whole:
            parts = self._parts()
            if all(map(self._is_sound, parts)):
                found = await self._collect(parts, len(parts), is_patient=False)
                if len(found) == len(parts):
                    return await self._write(destination, wanted.offset, _in_order(found))
        found = await self._collect({at: self._shard(at, 0, self._length) for at in self._by_health()}, self._k)
        if len(found) < self._k:
            return False
        if max(found) < self._k:
            return await self._write(destination, 0, _in_order(found))
        chunk = await self._context.runtime.threads.run(_decode, found, wanted)
        if not wanted.whole:
            self._keep(chunk)
        return await self._write(destination, 0, chunk)

    def _parts(self) -> dict[int, ChunkRange]:
        """What the range needs of each data shard.  The last one is read with its padding, so that it can be whole."""
        wanted, length = self._wanted, self._length
        start, end = wanted.offset, wanted.offset + wanted.length
        end = self._k * length if end == wanted.chunk.length else end
        return {
            at: self._shard(at, max(0, start - at * length), min(length, end - at * length))
            for at in range(start // length, -(-end // length))
        }

    def _shard(self, position: int, start: int, end: int) -> ChunkRange:
        chunk, shard = self._wanted.chunk, self._stripe.shards[position]
        index, named = self._stripe.scheme.indexes(chunk.index)[position], (chunk.chunk_id, chunk.generation)
        info = ChunkInfo(index, *named, self._length, shard.sha256, shard.replicas, chunk.grant)
        return evolve(self._wanted, chunk=info, offset=start, length=end - start)

    def _is_sound(self, position: int) -> bool:
        """Whether some server that holds the shard is expected to answer."""
        found = ranks(self._context, self._stripe.shards[position].replicas).values()
        return any(not is_silent and state <= RANK[NodeState.DRAINING] for is_silent, state, *_ in found)

    def _by_health(self) -> list[int]:
        """The positions in the order in which they are asked: sound ones first, and data before parity."""
        held = [position for position, shard in enumerate(self._stripe.shards) if shard.replicas]
        return sorted(held, key=lambda position: (position in self._failed, not self._is_sound(position)))

    async def _collect(self, parts: Mapping[int, ChunkRange], count: int, is_patient: bool = True) -> dict[int, Pieces]:
        """Read ``count`` of the parts, or fewer if that fails.  The next part is begun when one fails or all are
        silent.

        :param is_patient: false to give up instead of waiting for a silent server.
        """
        reactor, spare = self._context.runtime.reactor, list(parts)
        found: dict[int, Pieces] = {}
        running: dict[int, Deferred[None]] = {}
        extra, has_moved = 0, False

        def moved() -> None:
            nonlocal has_moved
            has_moved = True
            self._tries.moved()

        try:
            while len(found) < count and len(found) + len(running) + len(spare) >= count:
                while spare and len(found) + len(running) < count + extra:
                    position = spare.pop(0)
                    running[position] = Deferred.fromCoroutine(self._read(position, parts[position], found, moved))
                has_moved = False
                one_ends = DeferredList(map(after, running.values()), fireOnOneCallback=True, consumeErrors=True)
                await at_most(reactor, self._context.hedge_after, one_ends)
                ended = [position for position, reading in running.items() if reading.called]
                for position in ended:
                    await running.pop(position)
                if not ended and not has_moved:
                    if not is_patient:
                        self._failed.update(running)
                        break
                    extra += len(running)
        except Exception:
            await self._cancel(running.values())
            raise
        await self._cancel(running.values())
        return {position: found[position] for position in sorted(found)[:count]}

    async def _read(self, position: int, part: ChunkRange, into: dict[int, Pieces], moved: Callable[[], None]) -> None:
        destination = PieceDestination(part.offset, part.length)
        fetch = Fetch(self._context, part, self._tries, moved)
        if await fetch.run(destination):
            into[position] = destination.pieces
            self.local = min(self._wanted.length, self.local + fetch.local)
        else:
            self._failed.add(position)

    async def _cancel(self, readings: Iterable[Deferred[None]]) -> None:
        left = list(readings)
        if left:
            try:
                await pause(self._context.runtime.reactor, 0.0)  # one of them may be the coroutine that woke us
            finally:
                for reading in left:
                    reading.cancel()
            await DeferredList(left, consumeErrors=True)

    def _keep(self, chunk: Pieces) -> None:
        kept = self._context.decoded
        kept[self._wanted.chunk.chunk_id] = chunk
        while len(kept) > 1 and sum(len(piece) for each in kept.values() for piece in each) > KEPT_BYTES:
            del kept[next(iter(kept))]

    async def _write(self, destination: Destination, offset: int, pieces: Pieces) -> bool:
        """Nothing is written after this returns, even if it is cancelled."""
        if isinstance(destination, PieceDestination):  # it copies nothing
            destination.write(offset, pieces)
            return True
        writing = self._context.runtime.threads.run(destination.write, offset, pieces)
        try:
            await after(writing)
        except CancelledError:
            while not writing.called:
                with suppress(CancelledError):  # whoever gives us up twice must wait, too
                    await after(writing)
            await DeferredList([writing], consumeErrors=True)
            raise
        await writing
        return True


def _in_order(found: Mapping[int, Pieces]) -> Pieces:
    return [piece for position in sorted(found) for piece in found[position]]


def _decode(found: Mapping[int, Sequence[memoryview]], wanted: ChunkRange) -> Pieces:
    """On a thread.  Raises ChunkUnreadable."""
    chunk = erasure.decode_parts(found, wanted.chunk.length)
    if erasure.sha256_of(chunk) != wanted.chunk.sha256:
        raise ChunkUnreadable(
            f"the shards of chunk {wanted.chunk.index} of {wanted.name!r} do not give its committed SHA-256",
            "run `dfs fsck --deep`",
        )
    return chunk if wanted.whole else [memoryview(b"".join(chunk))]  # it is kept, and must not keep receive buffers
