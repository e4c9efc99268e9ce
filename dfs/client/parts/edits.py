"""Stores an edit of a file: the new version shares what did not change, and only the rest is sent (doc/adr/edits.md).

An edit is one multipart upload, so a crash leaves the old version or the new one.  It sends unchanged bytes for two
reasons only, which keep a file cheap after any number of edits:

- The file has at most :func:`max_pieces` pieces.  Beyond that, the shortest neighbours are stored as one.
- The cluster frees a content only as a whole.  So an edit that leaves less than half of one in use stores that rest.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import pairwise
from typing import NamedTuple

from attrs import frozen

from dfs.client.context import Context
from dfs.client.download.chunk_map import EXTENTS_PER_PAGE, file_gone, is_composed
from dfs.client.parts.multipart import Multipart
from dfs.client.upload_route import Uploadable
from dfs.protocol.errors import DFSError, FileNotFound, PreconditionFailed, Unavailable
from dfs.protocol.messages import Extent, ExtentPage, FileInfo, ListExtents, MultipartUpload, Part, Source
from dfs.protocol.messages.multipart import MAX_PARTS
from dfs.protocol.values import Draft, Properties
from dfs.runtime.concurrency import gather

FREE_PIECES = 8  # that a file of any size may have
BYTES_PER_PIECE = 1 << 20  # for each further one
PARALLEL_PARTS = 8
MAX_INLINE_PIECES = 500  # more are planned on a thread


class Shared(NamedTuple):
    """The bytes from ``start`` to ``end`` of an edited file.  A stored ``file`` has them from ``offset`` on."""

    start: int
    end: int
    file: FileInfo
    offset: int


class Piece(NamedTuple):
    """A range of the new version.  It is sent, unless it is ``shared``.  ``content`` then holds its bytes."""

    start: int
    end: int
    shared: Shared | None = None
    content: FileInfo | None = None


@frozen
class Edit:
    """The new version of the file ``name``.

    :ivar version: the version that it replaces, or 0 for a new file.
    :ivar shared: its ranges that the cluster has already, in order.
    :ivar source: gives the bytes of any range, from its start to its end.  It is called for several at once.
    """

    name: str
    version: int
    size: int
    shared: Sequence[Shared]
    source: Callable[[int, int], Awaitable[Uploadable]]
    properties: Properties
    replication: int | None = None
    chunk_size: int | None = None
    draft: Draft | None = None


def max_pieces(size: int) -> int:
    """The most pieces that an edit leaves a file of this size in."""
    return FREE_PIECES + size // BYTES_PER_PIECE


def plan(shared: Sequence[Shared], size: int, version: int, extents: Mapping[int, Sequence[Extent]]) -> list[Piece]:
    """Cut the new version into the parts of its upload.

    :param extents: those of each file in ``shared``, by its id.
    """
    pieces = _limited(list(_pieces(shared, size, extents)), max_pieces(size))

    used_before = Counter[int]()
    for extent in extents.get(version, ()):
        used_before[extent.content.file_id] += extent.length
    used = Counter[int]()
    for piece in pieces:
        if piece.content is not None:
            used[piece.content.file_id] += piece.end - piece.start

    def is_wasteful(content: FileInfo | None) -> bool:
        return content is not None and used[content.file_id] < min(used_before[content.file_id], content.size / 2)

    pieces = [Piece(piece.start, piece.end) if is_wasteful(piece.content) else piece for piece in pieces]
    return _joined(_limited(_joined(pieces), MAX_PARTS))


def _pieces(shared: Sequence[Shared], size: int, extents: Mapping[int, Sequence[Extent]]) -> Iterator[Piece]:
    """The pieces that the new version would have if it shared all that it can."""
    at = 0
    for each in shared:
        if at < each.start:
            yield Piece(at, each.start)
        at = each.start
        shift = each.start - each.offset
        rows = extents[each.file.file_id]
        index = bisect_right(rows, each.offset, key=lambda row: row.start) - 1
        while at < each.end:
            end = min(each.end, rows[index].start + rows[index].length + shift)
            yield Piece(at, end, each, rows[index].content)
            at = end
            index += 1
    if at < size:
        yield Piece(at, size)


def _limited(pieces: list[Piece], limit: int) -> list[Piece]:
    """Mark the cheapest pairs of neighbours to be sent, so that joining leaves at most ``limit`` pieces."""
    if len(pieces) <= limit:
        return pieces
    lengths = [piece.end - piece.start if piece.shared else 0 for piece in pieces]
    costs = [left + right for left, right in pairwise(lengths)]
    cheapest = sorted(range(len(costs)), key=costs.__getitem__)[: len(pieces) - limit]
    sent = {*cheapest, *(index + 1 for index in cheapest)}
    return [Piece(piece.start, piece.end) if index in sent else piece for index, piece in enumerate(pieces)]


def _joined(pieces: Iterable[Piece]) -> list[Piece]:
    """Join the neighbours that are both sent, or that belong to one shared range."""
    joined: list[Piece] = []
    for piece in pieces:
        start = joined.pop().start if joined and joined[-1].shared is piece.shared else piece.start
        joined.append(Piece(start, piece.end, piece.shared))
    return joined


class Editor:
    """Stores the edits of one client."""

    def __init__(self, context: Context, multipart: Multipart) -> None:
        self._context = context
        self._multipart = multipart

    async def store(self, edit: Edit) -> FileInfo:
        """Store an edit that leaves at least one byte.

        :raises PreconditionFailed, FileExists, FileNotFound: the name has another version than ``edit.version``.
        """
        pieces = await self._plan(edit)
        upload = await self._multipart.begin(edit.name, edit.properties, edit.replication, draft=edit.draft)
        waiting = enumerate(pieces, 1)
        parts: dict[int, Part] = {}

        async def work() -> None:
            for number, piece in waiting:
                parts[number] = await self._part(edit, upload, number, piece)

        try:
            await gather(self._context.runtime.reactor, (work() for _ in pieces[:PARALLEL_PARTS]))
            chosen = [parts[number] for number in sorted(parts)]
            return await self._multipart.complete(upload, chosen, if_version=edit.version or None)
        except DFSError as error:
            if not isinstance(error, Unavailable):  # the caller has waited long enough for a cluster that is away
                with suppress(DFSError):  # then it expires
                    await self._multipart.abort(upload)
            raise

    async def _plan(self, edit: Edit) -> list[Piece]:
        files = {each.file.file_id: each.file for each in edit.shared}
        extents: dict[int, list[Extent]] = {file_id: await self._extents(file) for file_id, file in files.items()}
        planning = partial(plan, edit.shared, edit.size, edit.version, extents)
        if len(edit.shared) + sum(map(len, extents.values())) <= MAX_INLINE_PIECES:
            return planning()
        pieces: list[Piece] = await self._context.runtime.threads.run(planning)
        return pieces

    async def _extents(self, file: FileInfo) -> list[Extent]:
        if not is_composed(file):
            return [Extent(0, file.size, 0, file)]
        extents: list[Extent] = []
        offset = 0
        while offset < file.size:
            page = await self._context.ask(ListExtents(file.file_id, offset, EXTENTS_PER_PAGE), ExtentPage)
            if not page.extents:
                raise file_gone(file.name)
            extents += page.extents
            offset = extents[-1].start + extents[-1].length
        return extents

    async def _part(self, edit: Edit, upload: MultipartUpload, number: int, piece: Piece) -> Part:
        if (shared := piece.shared) is not None:
            is_own = shared.file.file_id == edit.version
            offset = shared.offset + piece.start - shared.start
            name = edit.name if is_own else shared.file.name
            source = Source(name, shared.file.file_id, offset, piece.end - piece.start)
            try:
                return await self._multipart.copy_part(upload, number, source)
            except FileNotFound, PreconditionFailed:
                if is_own:
                    raise
                # The other file has lost its name since.  It can still be read by its id.

        data = await edit.source(piece.start, piece.end)
        return await self._multipart.upload_part(upload, number, data, chunk_size=edit.chunk_size)
