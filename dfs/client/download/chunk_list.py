"""A committed file's chunks in order, fetched by pages as they are needed."""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Awaitable, Callable
from typing import TypeVar

from twisted.internet.defer import DeferredLock

from dfs.client.concurrency import locked
from dfs.client.context import Context
from dfs.client.download.replicas import ChunkRange
from dfs.client.errors import ChunkUnreadable, FileGone
from dfs.protocol.errors import FileNotFound
from dfs.protocol.messages import (
    ChunkInfo,
    ChunkPage,
    Extent,
    ExtentPage,
    FileInfo,
    GetFile,
    ListChunks,
    ListExtents,
    ShownBy,
)
from dfs.protocol.values import NO_DIGEST, extended_digest

PAGE = 256
SUCCESSORS = 10
"""So often a file may be replaced while it is read."""

T = TypeVar("T")


def is_composed(info: FileInfo) -> bool:
    """Whether it has no chunks of its own, but shows those of other files."""
    return info.size > 0 and not info.count


async def find_file(context: Context, name: str) -> FileInfo:
    """Raises FileNotFound."""
    return await context.read(GetFile(name, None, properties=True), FileInfo)


def file_gone(name: str) -> FileGone:
    """What the reader of a file is told that ended under him."""
    return FileGone(f"{name!r} was deleted while it was read", "the file is gone; list the names that are there")


async def retry_if_replaced(
    context: Context, info: FileInfo, read: Callable[[FileInfo], Awaitable[T]], may_repeat: Callable[[], bool]
) -> T:
    """Read a file whole; from the beginning where it was replaced meanwhile, as a rename does it: its name leads to
    other bytes then, and never to none.  Raises FileGone where it leads nowhere, and what ``read`` raises."""
    for _ in range(SUCCESSORS):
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


async def chunk_page(
    context: Context, info: FileInfo, first: int, limit: int, shown_by: ShownBy | None = None
) -> tuple[ChunkInfo, ...]:
    """At least one chunk from ``first`` on, without a gap.  Raises FileGone: the file is named by its id, so
    one that was deleted, and perhaps uploaded again, is never mixed with its successor (S47)."""
    try:
        page = await context.read(ListChunks(info.file_id, first, limit, shown_by), ChunkPage)
        chunks = page.chunks
    except FileNotFound:
        chunks = ()
    if not chunks or [chunk.index for chunk in chunks] != list(range(first, first + len(chunks))):
        raise file_gone(info.name)
    return chunks


async def extent_page(context: Context, info: FileInfo, offset: int) -> tuple[Extent, ...]:
    """Extents of a composed file; the first one has the byte at ``offset``.  Raises FileGone."""
    try:
        extents = (await context.ask(ListExtents(info.file_id, offset, PAGE), ExtentPage)).extents
    except FileNotFound:
        extents = ()
    if not extents or not extents[0].start <= offset < extents[0].start + extents[0].length:
        raise file_gone(info.name)
    return extents


class ChunkList:
    """All chunks of a file, one after the other: each as the part of it that the file shows, with where in the file it
    begins.  Safe for several coroutines."""

    def __init__(self, context: Context, info: FileInfo, only: ChunkInfo | None = None) -> None:
        """:param only: its chunk, if it has just one and that is known."""
        self._context = context
        self._known = () if only is None else (only,)
        self._info = info
        self._ready: deque[tuple[int, ChunkRange]] = deque()
        self._lock = DeferredLock()
        self._next = 0  # chunk of the file, or of the extent
        self._hashes = hashlib.sha256()
        self._offset = 0
        self._extents: deque[Extent] = deque()
        self._digest = NO_DIGEST

    def take(self) -> Awaitable[tuple[int, ChunkRange] | None]:
        """The next chunk, None at the end."""
        return locked(self._lock, self._take)

    async def _take(self) -> tuple[int, ChunkRange] | None:
        if not self._ready:
            if is_composed(self._info):
                await self._list_extents()
            elif self._next < self._info.count:
                await self._list()
        return self._ready.popleft() if self._ready else None

    async def _list(self) -> None:
        info = self._info
        page = self._known or await chunk_page(self._context, info, self._next, min(PAGE, info.count - self._next))
        for chunk in page:
            part = ChunkRange(info.name, info.file_id, chunk, 0, chunk.length)
            self._ready.append((chunk.index * info.chunk_size, part))
            self._hashes.update(chunk.sha256)
            self._next += 1

    async def _list_extents(self) -> None:
        """The chunks of the next extent, or of its next part."""
        if self._offset >= self._info.size:
            return
        if not self._extents:
            self._extents.extend(await extent_page(self._context, self._info, self._offset))
            for extent in self._extents:
                self._digest = extended_digest(self._digest, extent.content.digest, extent.offset, extent.length)
        extent = self._extents[0]
        content, last = extent.content, extent.start + extent.length
        shift = extent.offset - extent.start  # from a place in the file to that in the content
        first, end = (self._offset + shift) // content.chunk_size, -(-(last + shift) // content.chunk_size)
        shown_by = ShownBy(self._info.file_id, extent.start)
        for chunk in await chunk_page(self._context, content, first, min(PAGE, end - first), shown_by):
            begin = chunk.index * content.chunk_size - shift
            skip = self._offset - begin
            length = min(last - begin, chunk.length) - skip
            part = ChunkRange(self._info.name, content.file_id, chunk, skip, length, shown_by)
            self._ready.append((self._offset, part))
            self._offset += length
        if self._offset >= last:
            self._extents.popleft()

    def check(self) -> None:
        """All chunks were taken: their hashes give the digest that was committed.  Raises ChunkUnreadable."""
        digest = self._digest if is_composed(self._info) else self._hashes.digest()
        if self._ready or digest != self._info.digest:
            raise ChunkUnreadable(f"the chunks of {self._info.name!r} do not give the digest that was committed")
