"""Reads a range of a chunk, verified and with retries.

A chunk is read from one of its copies, or from its shards.  When that fails its locations are looked up again, until
its retry budget ends.  The new answer may name another scheme, because chunks are converted while they are read.
"""

from contextlib import suppress
from functools import partial

from attrs import evolve

from dfs.client.context import Context
from dfs.client.context.retry_budget import RetryBudget
from dfs.client.destination import Destination, MemoryDestination, write_to
from dfs.client.download.chunk_map import file_gone
from dfs.client.download.fetch import Fetch, Tries
from dfs.client.download.replicas import ChunkRange, Span
from dfs.client.download.shards import ShardFetch
from dfs.client.errors import ChunkUnreachable, ChunkUnreadable
from dfs.client.progress import Meter
from dfs.protocol.errors import DFSError, FileNotFound, Forbidden, ReplicaCorrupt, ReplicaNotFound
from dfs.protocol.messages import ChunkInfo, ChunkPage, ListChunks
from dfs.protocol.security.partial_grants import range_of
from dfs.runtime.locks import locked

MAX_RENEWED = 1024  # files whose renewed grants are kept
FIRST_BACKOFF = 0.1  # at most, before the second round
ROUNDS_OF_CORRUPTION = 2  # how often all replicas must be found bad before we say so
BRING_BACK = "`dfs stat` shows where its replicas are; bring one of those nodes back, then run the same command again"
FROM_ELSEWHERE = (
    "`dfs explain` names the nodes that may have damaged bytes of it in quarantine; if you have the file elsewhere, "
    "upload it again with `dfs put --force`"
)
NONE_IS_SOUND = "no chunk server is known to have a sound replica"  # none is recorded, as a dead node's would be


async def read_into(context: Context, wanted: ChunkRange, destination: Destination, meter: Meter | None = None) -> None:
    """Write a verified range of a chunk to its destination.  Raises ChunkUnreadable, LocalFileError."""
    if wanted.is_hole:
        await _hand_over(context, wanted, wanted.offset, bytes(wanted.length), destination, meter)
        return
    if wanted.fetched is not None:
        await _hand_over(context, wanted, 0, wanted.fetched, destination, meter)
        return
    if (span := wanted.span) is not None:
        if not span.is_tried:
            await locked(span.lock, partial(_read_span, context, wanted, span))
        if span.data is not None:
            await _hand_over(context, wanted, span.offset, span.data, destination, meter)
            return

    listed = wanted.chunk.grant
    renewed = context.renewed.get(wanted.file_id)
    if listed and renewed and range_of(renewed) == range_of(listed) and renewed.expires_ms >= listed.expires_ms:
        wanted = evolve(wanted, chunk=evolve(wanted.chunk, grant=renewed))
    budget = RetryBudget(context, FIRST_BACKOFF)
    tries = Tries(budget.moved)
    rounds = 0
    while True:
        stripe = wanted.chunk.stripe
        fetch = _fetch(context, wanted, tries)
        if await fetch.run(destination):
            break
        rounds += 1
        _raise_if_hopeless(context, wanted, tries, budget, rounds)
        await budget.pause()
        chunk = await _look_up(context, wanted, tries)
        if (chunk.stripe and chunk.stripe.scheme) != (stripe and stripe.scheme):
            tries = Tries(budget.moved)
            rounds = 0
        wanted = evolve(wanted, chunk=chunk)
    if meter is not None:
        meter.advance(wanted.length)
        meter.short_circuit += fetch.local


def _fetch(context: Context, wanted: ChunkRange, tries: Tries) -> Fetch | ShardFetch:
    stripe = wanted.chunk.stripe
    return ShardFetch(context, wanted, stripe, tries) if stripe else Fetch(context, wanted, tries, tries.moved)


async def _hand_over(
    context: Context,
    wanted: ChunkRange,
    offset: int,
    data: bytes | bytearray,
    destination: Destination,
    meter: Meter | None,
) -> None:
    """Write a range from verified bytes in memory, which lie at ``offset`` within its chunk."""
    if isinstance(destination, MemoryDestination):  # too few bytes to pay for a thread
        destination.write(offset, [memoryview(data)])
    else:
        await write_to(context.runtime.threads, destination, offset, [memoryview(data)])
    if meter is not None:
        meter.advance(wanted.length)


async def _read_span(context: Context, piece: ChunkRange, span: Span) -> None:
    """Read the span of a piece, unless another piece has done so meanwhile.

    Partial grants get one try.  Only a piece's own read can renew its grant, and be served by a server of 0.8.0.
    """
    if span.is_tried:
        return
    wanted = evolve(piece, offset=span.offset, length=span.length, span=None)
    if span.grants:
        first, *more = span.grants
        wanted = evolve(wanted, chunk=evolve(piece.chunk, grant=first), is_blinded=True, more_grants=tuple(more))
        destination = MemoryDestination(span.offset, span.length)
        if await _fetch(context, wanted, Tries(lambda: None)).run(destination):
            span.data = destination.data
    else:
        span.data = await read_chunk(context, wanted)
    span.is_tried = True


async def read_chunk(context: Context, wanted: ChunkRange) -> bytearray:
    """A verified range of a chunk, in memory."""
    destination = MemoryDestination(wanted.offset, wanted.length)
    await read_into(context, wanted, destination)
    return destination.data


def _raise_if_hopeless(context: Context, wanted: ChunkRange, tries: Tries, budget: RetryBudget, rounds: int) -> None:
    """Raise ChunkUnreadable if the retry budget is used up, or all replicas were repeatedly found corrupt or
    missing."""
    tried = sorted(tries.failed.items())
    unreachable = any(not isinstance(error, ReplicaCorrupt | ReplicaNotFound) for _, error in tried)
    all_bad = bool(tried) and not unreachable and rounds >= ROUNDS_OF_CORRUPTION
    where = "; ".join(f"{node}: {str(error) or type(error).__name__}" for node, error in tried) or NONE_IS_SOUND
    if not budget.is_over(where) and not all_bad:
        return
    chunk = wanted.chunk
    lost = context.mtu_error(each.address for each in chunk.holders) if unreachable else None
    if lost:
        raise ChunkUnreachable(f"{wanted.name!r} cannot be read: {lost.message}", lost.hint)
    if chunk.stripe is not None:
        where = f"{chunk.stripe.scheme.data} of its {chunk.stripe.scheme.pieces} shards are needed; {where}"
    kind: type[DFSError] = ChunkUnreachable if unreachable else ChunkUnreadable
    raise kind(
        f"chunk {chunk.index} of {wanted.name!r} ({chunk.chunk_id.hex()}) cannot be read: {where}",
        BRING_BACK if unreachable else FROM_ELSEWHERE,
        tuple(node for node, _ in tried),
    )


async def _look_up(context: Context, wanted: ChunkRange, tries: Tries) -> ChunkInfo:
    """Ask the metadata for the chunk's present locations and a new read grant.  Raises FileGone, PermissionDenied."""
    found: list[ChunkInfo] = []
    with suppress(FileNotFound):
        page = await context.read(ListChunks(wanted.file_id, wanted.chunk.index, 1, wanted.shown_by), ChunkPage)
        found = [chunk for chunk in page.chunks if chunk.index == wanted.chunk.index]
    if not found or found[0].generation != wanted.chunk.generation:
        raise file_gone(wanted.name)
    if found[0].grant is not None and any(isinstance(error, Forbidden) for error in tries.failed.values()):
        if len(context.renewed) >= MAX_RENEWED:
            del context.renewed[next(iter(context.renewed))]
        context.renewed[wanted.file_id] = found[0].grant
    return found[0]
