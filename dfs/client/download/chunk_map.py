"""Maps the bytes of a committed file to chunks.  Every reader uses it: downloads, open files and comparisons.

A plain file has chunks of its own.  A composed file has extents, each of which shows a range of some plain content.
Extents and chunks are fetched from metadata by pages, when they are needed.  Small pieces come located in their page,
and a walk fetches them in batches, so that each costs no request of its own.  The pieces that edits have left of
one chunk are read together, as a span.  A hole is read without any request.

A reader with partial grants has one for each piece, and a span or a batch carries those of all its pieces.  The other
bytes that it brings are not the chunk's, so it serves no piece whose grant it lacked.
"""

import hashlib
import math
from bisect import bisect_right
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Coroutine, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred

from dfs.client.context import Context
from dfs.client.download.replicas import ChunkRange, Span
from dfs.client.errors import ChunkUnreadable, FileGone
from dfs.codec.record import evolve
from dfs.protocol.errors import FileNotFound
from dfs.protocol.limits import MAX_BATCH, MAX_MORE_BATCH_GRANTS, MAX_MORE_GRANTS, MAX_SMALL, MAX_TOGETHER
from dfs.protocol.messages import (
    ChunkInfo,
    ChunkPage,
    Extent,
    ExtentPage,
    FileInfo,
    GetFile,
    ListChunks,
    ListExtents,
    LocatedExtent,
    ShownBy,
)
from dfs.protocol.security.partial_grants import Window, range_of, window_of
from dfs.protocol.values import (
    CHUNK_SIZE,
    HOLE,
    NO_DIGEST,
    ChunkId,
    FileId,
    Generation,
    NodeState,
    ReadGrant,
    extended_digest,
)
from dfs.runtime.concurrency import gather
from dfs.runtime.locks import Lock, locked

CHUNKS_PER_PAGE = 64  # chunks that are listed at once; as many such pages are kept
EXTENTS_PER_PAGE = 256  # extents that are listed at once
MAX_GAP = 256 << 10  # bytes between two pieces of a span, which are read for nothing
SPAN_EXTENTS = MAX_MORE_GRANTS  # that are searched for the pieces of a span
KEPT_SPANS = 64  # of a walk
KEPT_SPAN_BYTES = 4 * MAX_BATCH  # of all these
MAX_REPLACEMENTS = 10  # how often a file may be replaced while it is read

type ReadSmall = Callable[[FileInfo, ChunkInfo, tuple[ReadGrant, ...]], Coroutine[Deferred[Any], Any, bytes | None]]
"""Reads the only chunk of some content in a batch with others.  The grants are partial ones beside the chunk's own.
It gives None if the chunk needs a read of its own."""

type Taken = tuple[int, ChunkRange]
"""A range of a chunk, after its offset in the file."""

type Batch = dict[tuple[FileId, Window], bytes | None]
"""For each content, and each window of it that a grant has opened: what ReadSmall gave."""


class _SmallRead(NamedTuple):
    """The arguments of one call of ReadSmall."""

    content: FileInfo
    chunk: ChunkInfo
    more_grants: list[ReadGrant]


def is_composed(info: FileInfo) -> bool:
    """Whether a file has no chunks of its own, and refers to those of other files."""
    return info.size > 0 and not info.count


async def find_file(context: Context, name: str) -> FileInfo:
    """Look up a file by name, with its properties.  Raises FileNotFound."""
    return await context.read(GetFile(name, None, properties=True), FileInfo)


def file_gone(name: str) -> FileGone:
    """The error for a file that was deleted while it was read."""
    return FileGone(f"{name!r} was deleted while it was read", "the file is gone; list the names that are there")


def has_enough(chunk: ChunkInfo, without: Collection[NodeState]) -> bool:
    """Whether a chunk can be read without the servers that are in these states."""
    if chunk.stripe is None:
        return any(replica.state not in without for replica in chunk.replicas)
    shards = sum(any(replica.state not in without for replica in shard.replicas) for shard in chunk.stripe.shards)
    return shards >= chunk.stripe.scheme.data


async def extents_of(
    context: Context, info: FileInfo, offset: int = 0, end: int | None = None
) -> AsyncIterator[Extent]:
    """Yield the extents that cover a range of a file, by default all of it.  Raises FileGone."""
    chunks = ChunkMap(context, info)
    while offset < (info.size if end is None else end):
        extent = await chunks._extent_at(offset)
        offset = extent.start + extent.length
        yield extent


async def retry_if_replaced[T](
    context: Context, info: FileInfo, read: Callable[[FileInfo], Awaitable[T]], may_repeat: Callable[[], bool]
) -> T:
    """Read a whole file with ``read``.  If the file is replaced meanwhile, start again with the one that has its name
    now.

    Raises FileGone if no file has the name, and what ``read`` raises.
    """
    for _ in range(MAX_REPLACEMENTS):
        try:
            return await read(info)
        except (FileGone, FileNotFound) as error:
            if not may_repeat():
                raise
            try:
                successor = await find_file(context, info.name)
            except FileNotFound:
                raise error from None
            if successor.file_id == info.file_id:
                raise
            info = successor
    return await read(info)


class ChunkMap:
    """Finds the chunk that holds a byte of one file.  The file is named by its id, so its bytes are never mixed with
    those of a successor of the same name.  Lookups raise FileGone once it is deleted.

    :param only: the file's chunk, if it has just one and that is known.
    :param fresh: seconds after which the locations of a chunk are looked up again.
    :param read_small: with it, walks fetch the small pieces of a composed file in batches.
    """

    def __init__(
        self,
        context: Context,
        info: FileInfo,
        only: ChunkInfo | None = None,
        fresh: float = math.inf,
        read_small: ReadSmall | None = None,
    ) -> None:
        self.info = info
        self.is_tree = False  # known once extents were listed
        self.lock = Lock()  # held during a lookup, so that readers share its answer
        self._context = context
        self._fresh = fresh
        self._read_small = None if context.is_proof else read_small  # a batch may be served from a cache
        self._extents_listed_at = context.runtime.reactor.seconds()
        self._extents: Sequence[Extent] = () if is_composed(info) else (Extent(0, info.size, 0, info),)
        self._pages: dict[FileId, tuple[float, dict[int, ChunkInfo]]] = {}  # by content: when listed, and what
        if only is not None:
            self._keep(info.file_id, (only,))

    def learn(self, located: Sequence[LocatedExtent]) -> None:
        """Keep the extents and chunks that came with the answer to OpenRange."""
        if is_composed(self.info):
            self._extents = [_as_listed(each) for each in located]
        for each in located:
            known = self._pages.get(each.extent.content.file_id, (0.0, {}))[1]
            self._keep(each.extent.content.file_id, (*known.values(), *each.chunks))

    def walk(self, offset: int = 0, end: int | None = None, *, skips_holes: bool = False) -> ChunkWalk:
        """A ChunkWalk over the chunks of a range of the file, by default of all of it."""
        return ChunkWalk(self, offset, self.info.size if end is None else end, skips_holes)

    async def seek(self, offset: int, to_hole: bool) -> int:
        """The first offset from this one on that lies in a hole, or else outside one.  The file's size if none does."""
        if not self.info.holes:
            return self.info.size if to_hole else min(offset, self.info.size)
        while offset < self.info.size:
            extent = await self._extent_at(offset)
            if extent.is_hole == to_hole:
                return offset
            offset = extent.start + extent.length
        return self.info.size

    def span_from(self, part: ChunkRange, start: int, end: int) -> Span | None:
        """The span of a located range at ``start`` with later ones of its chunk before ``end``.  None if alone."""
        if part.shown_by is None or part.length >= MAX_BATCH:
            return None
        index = part.chunk.index
        grants = [first] if (first := part.chunk.grant) is not None and range_of(first) is not None else []
        reach = part.offset + part.length
        limit = min(part.offset + MAX_BATCH, part.chunk.length)
        place = self._place_of(start) + 1

        for extent in self._extents[place : place + SPAN_EXTENTS]:
            if extent.start >= end:
                break
            if extent.content.file_id != part.file_id:
                continue
            within = extent.offset - index * extent.content.chunk_size
            its_end = min(within + min(extent.length, end - extent.start), part.chunk.length)
            if not reach <= within < its_end <= limit or within - reach > MAX_GAP:
                break
            if grants:
                if (grant := _partial_grant(extent)) is None:
                    break
                grants.append(grant)
            reach = its_end
        return Span(index, part.offset, reach - part.offset, grants) if reach > part.offset + part.length else None

    async def locate(self, offset: int, end: int) -> tuple[Extent, ChunkRange]:
        """Find the chunk that holds the byte at ``offset``.  Returns its extent, and the range of the chunk up to
        ``end``.
        """
        extent = await self._extent_at(offset)
        content = extent.content
        shown_by = ShownBy(self.info.file_id, extent.start) if is_composed(self.info) else None
        if extent.is_hole:
            length = min(min(end, extent.start + extent.length) - offset, CHUNK_SIZE)
            nowhere = ChunkInfo(0, ChunkId(NO_DIGEST), Generation(0), length, NO_DIGEST, ())
            return extent, ChunkRange(self.info.name, HOLE, nowhere, 0, length, shown_by)
        index, within = divmod(extent.offset + offset - extent.start, content.chunk_size)
        length = min(min(end, extent.start + extent.length) - offset, content.chunk_size - within)
        if extent.chunk is not None:
            return extent, ChunkRange(self.info.name, content.file_id, extent.chunk, within, length, shown_by)

        listed_at, chunks = self._pages.get(content.file_id, (0.0, {}))
        if index not in chunks or self._context.runtime.reactor.seconds() - listed_at > self._fresh:
            chunks = await self._list_chunks(content.file_id, index - index % CHUNKS_PER_PAGE, shown_by)
            if index not in chunks:  # metadata may answer with fewer than it was asked for
                chunks = await self._list_chunks(content.file_id, index, shown_by)
        elif extent.grant is None and not window_of(chunks[index].grant, index).covers(within, length):
            # The grant came for another extent.
            count = (extent.offset + extent.length - 1) // content.chunk_size + 1 - index
            chunks = await self._list_chunks(content.file_id, index, shown_by, min(count, CHUNKS_PER_PAGE))
        chunk = chunks[index] if extent.grant is None else evolve(chunks[index], grant=extent.grant)
        length = min(length, chunk.length - within)
        return extent, ChunkRange(self.info.name, content.file_id, chunk, within, length, shown_by)

    async def fetch_small(self, offset: int, end: int) -> Batch:
        """Fetch one batch: the small pieces among the listed extents of a range."""
        if self._read_small is None:
            return {}
        reads: dict[tuple[FileId, bool], _SmallRead] = {}  # by content, and by whether its grants are partial
        room = MAX_BATCH
        for extent in self._extents[self._place_of(offset) :]:
            if extent.start >= end:
                break
            if extent.chunk is None or not _is_batched(extent, offset, end):
                continue
            grant = _partial_grant(extent)
            key = extent.content.file_id, grant is not None
            if key not in reads:
                if (room := room - extent.chunk.length) < 0 or len(reads) == MAX_TOGETHER:
                    break
                reads[key] = _SmallRead(extent.content, extent.chunk, [])
            elif grant is not None:
                if len(reads[key].more_grants) == MAX_MORE_BATCH_GRANTS:
                    break
                reads[key].more_grants.append(grant)

        readings = [self._read_small(each.content, each.chunk, tuple(each.more_grants)) for each in reads.values()]
        found = await gather(self._context.runtime.reactor, readings)
        return {
            (read.content.file_id, window_of(grant, 0)): data
            for read, data in zip(reads.values(), found, strict=True)
            for grant in (read.chunk.grant, *read.more_grants)
        }

    async def _extent_at(self, offset: int) -> Extent:
        now = self._context.runtime.reactor.seconds()
        if _covers(self._extents, offset):
            extent = self._extents[self._place_of(offset)]
            can_age = extent.chunk is not None or extent.grant is not None
            if not can_age or now - self._extents_listed_at <= self._fresh:
                return extent
        self._extents = await self._list_extents(offset)
        self._extents_listed_at = now
        return self._extents[self._place_of(offset)]

    def _place_of(self, offset: int) -> int:
        return bisect_right(self._extents, offset, key=lambda each: each.start) - 1

    async def _list_extents(self, offset: int) -> Sequence[Extent]:
        with suppress(FileNotFound):
            page = await self._context.ask(ListExtents(self.info.file_id, offset, EXTENTS_PER_PAGE), ExtentPage)
            if _covers(page.extents, offset):
                self.is_tree = page.is_tree
                return page.extents
        raise file_gone(self.info.name)

    async def _list_chunks(
        self, content: FileId, first: int, shown_by: ShownBy | None, limit: int = CHUNKS_PER_PAGE
    ) -> dict[int, ChunkInfo]:
        with suppress(FileNotFound):
            chunks = (await self._context.read(ListChunks(content, first, limit, shown_by), ChunkPage)).chunks
            if chunks and all(chunk.index == index for index, chunk in enumerate(chunks, first)):
                return self._keep(content, chunks)
        raise file_gone(self.info.name)

    def _keep(self, content: FileId, chunks: Sequence[ChunkInfo]) -> dict[int, ChunkInfo]:
        if content not in self._pages and len(self._pages) >= CHUNKS_PER_PAGE:
            del self._pages[next(iter(self._pages))]
        self._pages[content] = self._context.runtime.reactor.seconds(), {chunk.index: chunk for chunk in chunks}
        return self._pages[content][1]


def _as_listed(located: LocatedExtent) -> Extent:
    """The extent as a page of extents has it."""
    content = located.extent.content
    if content.count == len(located.chunks) == 1 and content.size <= MAX_BATCH:
        return evolve(located.extent, chunk=located.chunks[0])
    if located.chunks and range_of(located.chunks[0].grant) is not None:
        return evolve(located.extent, grant=located.chunks[0].grant)
    return located.extent


def _partial_grant(extent: Extent) -> ReadGrant | None:
    """The partial grant that came with an extent, if any."""
    grant = extent.grant if extent.chunk is None else extent.chunk.grant
    return None if range_of(grant) is None else grant


def _is_batched(extent: Extent, offset: int, end: int) -> bool:
    """Whether a read of this range fetches the extent in a batch.  That brings its whole chunk, which must not be much
    more than is wanted.  A partial grant opens no shard in a batch, so its chunk must be too small to be coded.
    """
    if extent.chunk is None:
        return False
    wanted = min(end, extent.start + extent.length) - max(offset, extent.start)
    length = extent.chunk.length
    return length <= MAX_SMALL or (length - wanted < MAX_SMALL and _partial_grant(extent) is None)


def _covers(extents: Sequence[Extent], offset: int) -> bool:
    return bool(extents) and extents[0].start <= offset < extents[-1].start + extents[-1].length


class ChunkWalk:
    """Hands out the chunks of a range in order.  Several coroutines may take from it."""

    def __init__(self, chunks: ChunkMap, offset: int, end: int, skips_holes: bool = False) -> None:
        self.info = chunks.info
        self._skips_holes = skips_holes
        self._spans: dict[tuple[FileId, int], Span] = {}  # the latest, by content and chunk
        self._waiting: dict[Span, list[Taken]] = {}  # the pieces of each span that a worker is reading
        self._chunks = chunks
        self._offset = offset
        self.end = end
        self._hashes = hashlib.sha256()  # the digest of a plain file
        self._digest = NO_DIGEST  # the digest of a composed file
        self._batch: Batch = {}  # the latest batch of small pieces

    async def take(self) -> Taken | None:
        """The next chunk's range that lies within the walk, with its offset in the file.  None at the end."""
        return await locked(self._chunks.lock, self._take) if self._offset < self.end else None

    async def work(self, read: Callable[[int, ChunkRange], Awaitable[None]], first: Taken | None = None) -> None:
        """Be one of several workers that pass the ranges to ``read``, in any order.  The worker that reads a span gets
        its further pieces too, so that the others go on to the next spans and do not wait for it.

        :param first: a range that was taken for this worker.
        """
        taken = first or await self.take()
        while taken is not None:
            span = taken[1].span
            if span is None or span.is_tried:
                await read(*taken)
            elif span in self._waiting:
                self._waiting[span].append(taken)
            else:
                self._waiting[span] = [taken]
                for piece in self._waiting[span]:  # the list grows meanwhile
                    await read(*piece)
                del self._waiting[span]
            taken = await self.take()

    async def _take(self) -> Taken | None:
        while (start := self._offset) < self.end:
            extent, part = await self._chunks.locate(start, self.end)
            if _is_batched(extent, start, self.end):
                key = part.file_id, window_of(part.chunk.grant, 0)
                if key not in self._batch:
                    self._batch = await self._chunks.fetch_small(start, self.end)
                part = evolve(part, fetched=self._batch.get(key))
            elif not extent.is_hole and (span := self._span(part, start)) is not None:
                part = evolve(part, span=span)

            if part.shown_by is None:
                self._hashes.update(part.chunk.sha256)
            elif start == extent.start and not self._chunks.is_tree:
                self._digest = extended_digest(self._digest, extent.content.digest, extent.offset, extent.length)
            if extent.is_hole and self._skips_holes:
                self._offset = extent.start + extent.length
                continue
            self._offset += part.length
            return start, part
        return None

    def _span(self, part: ChunkRange, start: int) -> Span | None:
        key = part.file_id, part.chunk.index
        span = self._spans.pop(key, None)
        if span is None or not span.covers(part.offset, part.length):
            span = self._chunks.span_from(part, start, self.end)
        if span is not None and part.offset + part.length < span.offset + span.length:
            self._spans[key] = span
            while len(self._spans) > KEPT_SPANS or sum(each.length for each in self._spans.values()) > KEPT_SPAN_BYTES:
                del self._spans[next(iter(self._spans))]
        return span

    def check(self) -> None:
        """Raise ChunkUnreadable unless the chunks give the file's committed digest.  Call it after a walk over the
        whole file.  The digest of a tree depends on its lists, which a reader does not see.
        """
        if self._chunks.is_tree:
            return
        if (self._digest if is_composed(self.info) else self._hashes.digest()) != self.info.digest:
            raise ChunkUnreadable(f"the chunks of {self.info.name!r} do not give the digest that was committed")
