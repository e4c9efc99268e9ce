"""Stores an edit of a file: the new version shares what did not change, and only the rest is sent (doc/adr/edits.md).

One log entry gives the name to the new version, so a crash leaves the old one or the new one.  An edit sends unchanged
bytes for two reasons only, which keep a file cheap after any number of edits:

- A reader pays for each piece.  So the leader's plan names the regions that have too many, and the edit merges them.
- The cluster frees a content only as a whole.  So now and then an edit stores the rest of those that are half unused.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import batched
from typing import NamedTuple

from attrs import evolve, frozen

from dfs.client.download.chunk_map import EXTENTS_PER_PAGE, file_gone, is_composed
from dfs.client.errors import ChunkUnreadable
from dfs.client.parts.multipart import Multipart
from dfs.client.parts.recipes import RecipeQueue
from dfs.client.small.requests import SharedRequests
from dfs.client.upload.begin import UploadOptions, with_reserved_part
from dfs.client.upload_route import Uploadable, upload_any
from dfs.protocol.errors import (
    BadRequest,
    DFSError,
    FileNotFound,
    NoSpace,
    PreconditionFailed,
    Unavailable,
    UnknownRequest,
)
from dfs.protocol.limits import MAX_MEDIUM
from dfs.protocol.messages import (
    ByteRange,
    ChosenPart,
    EditPlan,
    Extent,
    ExtentPage,
    FileInfo,
    GetPatched,
    ListExtents,
    MultipartUpload,
    Part,
    PlanEdit,
    Source,
)
from dfs.protocol.messages.edits import RANGES_AT_ONCE
from dfs.protocol.messages.multipart import MAX_EDIT_RANGES, MAX_PARTS
from dfs.protocol.values import (
    MAX_PATCH,
    NOTHING,
    Draft,
    FileId,
    FileSpec,
    Origin,
    Patch,
    PatchRange,
    Properties,
    patch_key,
    with_checksums,
)
from dfs.runtime.concurrency import gather

PARALLEL_PARTS = 8
FIRST_PART = 1
MAX_SLICE = 256 << 10  # bytes of a range for which a source gives ``bytes``
SWEEPS = 8  # searches for half unused content, on average, while all bytes of a file are replaced once
MAX_SWEPT = 16_384  # pieces that one of them stores again


class Shared(NamedTuple):
    """The bytes from ``start`` to ``end`` of an edited file.  A stored ``file`` has them from ``offset`` on."""

    start: int
    end: int
    file: FileInfo
    offset: int


class SentAhead(NamedTuple):
    """The bytes of an edited file from ``start`` on, which were sent while it was being written.

    :ivar upload: the edit goes on with it.  It was begun with the edit's name, replication and draft.
    :ivar part: has the bytes.  Its number is FIRST_PART.
    """

    start: int
    upload: MultipartUpload
    part: Part


class Piece(NamedTuple):
    """A range of the new version.  It is sent, unless it is a hole, was sent ahead, or lies within a ``shared``
    range.
    """

    start: int
    end: int
    shared: Shared | None = None
    is_hole: bool = False
    is_ahead: bool = False

    @property
    def length(self) -> int:
        return self.end - self.start

    @property
    def is_sent(self) -> bool:
        return self.shared is None and not (self.is_hole or self.is_ahead)

    def is_like(self, other: Piece) -> bool:
        """Whether the bytes of two pieces have one origin."""
        return self.shared is other.shared and (self.is_hole, self.is_ahead) == (other.is_hole, other.is_ahead)

    @property
    def offset(self) -> int:
        """Where it begins in the file that it is shared with."""
        return self.shared.offset + self.start - self.shared.start if self.shared else 0


@frozen
class Edit:
    """The new version of the file ``name``.

    :ivar version: the version that it replaces, or 0 for a new file.
    :ivar shared: its ranges that the cluster has already, in order.
    :ivar source: gives the bytes of any range outside ``holes`` and ``ahead``, from its start to its end.  It gives
        ``bytes`` for at most MAX_SLICE.  It is called for several ranges at once.
    :ivar holes: the start and the end of its ranges that are zeros, and are not to be stored.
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
    holes: Sequence[tuple[int, int]] = ()
    ahead: SentAhead | None = None

    def is_own(self, piece: Piece) -> bool:
        """Whether a piece is shared with the version that this edit replaces."""
        return piece.shared is not None and piece.shared.file.file_id == self.version

    def is_unchanged(self, piece: Piece) -> bool:
        """Whether the version that this edit replaces has a piece in the same place."""
        return self.is_own(piece) and piece.offset == piece.start


def cut(edit: Edit) -> list[Piece]:
    """The pieces of the new version, if it shares all that it can.  Raises BadRequest."""
    known = [Piece(each.start, each.end, each) for each in edit.shared]
    known += [Piece(start, end, is_hole=True) for start, end in edit.holes]
    if edit.ahead is not None:
        known.append(Piece(edit.ahead.start, edit.ahead.start + edit.ahead.part.size, is_ahead=True))
    pieces: list[Piece] = []
    at = 0
    for piece in sorted(known, key=lambda each: (each.start, each.end)):
        if not at <= piece.start <= piece.end <= edit.size:
            raise BadRequest("the ranges of an edit overlap, or lie beyond its end")
        pieces += [Piece(at, piece.start), piece]
        at = piece.end
    return _joined([*pieces, Piece(at, edit.size)])


def sending(edit: Edit, pieces: Iterable[Piece], ranges: Iterable[ByteRange]) -> list[Piece]:
    """The pieces, if those bytes of the former version that lie within these ranges are sent too."""
    waiting = sorted(((each.start, each.end) for each in ranges), reverse=True)
    found: list[Piece] = []
    for piece in pieces:
        at = piece.start
        while edit.is_own(piece) and waiting and waiting[-1][0] < piece.end:
            start, end = waiting[-1]
            if end > at:
                found += [piece._replace(start=at, end=max(at, start)), Piece(max(at, start), min(end, piece.end))]
                at = min(end, piece.end)
            if end > piece.end:
                break
            waiting.pop()
        found.append(piece._replace(start=at))
    return _joined(found)


def _joined(pieces: Iterable[Piece]) -> list[Piece]:
    """Drop the empty pieces, and join the neighbours that are of one kind."""
    joined: list[Piece] = []
    for piece in (each for each in pieces if each.length):
        is_same = bool(joined) and joined[-1].is_like(piece)
        joined.append(piece._replace(start=joined.pop().start) if is_same else piece)
    return joined


def wasteful(kept: Iterable[Piece], extents: Sequence[Extent]) -> list[ByteRange]:
    """The ranges within the ``kept`` pieces whose content is less than half in use by them.

    :param extents: of the file that the pieces are shared with.
    """
    used = Counter[FileId]()
    shown: list[tuple[FileInfo, ByteRange]] = []
    for piece in kept:
        shift = piece.start - piece.offset
        index = bisect_right(extents, piece.offset, key=lambda extent: extent.start) - 1
        at = piece.start
        while at < piece.end:
            extent = extents[index]
            end = min(piece.end, extent.start + extent.length + shift)
            used[extent.content.file_id] += end - at
            shown.append((extent.content, ByteRange(at, end)))
            at = end
            index += 1
    return [each for content, each in shown if 2 * used[content.file_id] < content.size][:MAX_SWEPT]


def packed(pieces: Iterable[Piece]) -> Iterator[list[Piece]]:
    """Group pieces into uploads.  Those of a group fit one request, unless it has only one."""
    group: list[Piece] = []
    room = MAX_MEDIUM
    for piece in pieces:
        if group and piece.length > room:
            yield group
            group = []
            room = MAX_MEDIUM
        group.append(piece)
        room -= piece.length
    if group:
        yield group


class Editor:
    """Stores the edits of one client."""

    def __init__(self, requests: SharedRequests, recipes: RecipeQueue) -> None:
        self._requests = requests
        self._context = requests.context
        self._recipes = recipes
        self._multipart = Multipart(requests, recipes)

    async def store(self, edit: Edit) -> FileInfo:
        """Store an edit that leaves at least one byte.

        :raises PreconditionFailed, FileExists, FileNotFound: the name has another version than ``edit.version``.
        """
        pieces = cut(edit)
        try:
            plan = await self._plan(edit, pieces)
        except UnknownRequest:  # a metadata server is of 0.8.0
            return await self._store_parts(edit, pieces, self._complete_whole_parts)
        merged = sending(edit, pieces, plan.merged)
        merged = sending(edit, merged, await self._sweep(edit, merged))
        if merged != pieces and len(merged) <= MAX_EDIT_RANGES:
            with suppress(ChunkUnreadable, NoSpace):  # the unchanged bytes must not keep a change from being stored
                return await self._store(edit, plan, merged)
        return await self._store(edit, plan, pieces)

    async def _store(self, edit: Edit, plan: EditPlan, pieces: Sequence[Piece]) -> FileInfo:
        sent = sum(piece.length for piece in pieces if piece.is_sent)
        shares_others = any(piece.shared and not edit.is_own(piece) for piece in pieces)
        is_small = 0 < sent <= MAX_MEDIUM and len(pieces) <= MAX_PATCH
        if plan.takes_patch and is_small and not shares_others and edit.ahead is None:
            return await self._store_patch(edit, pieces)
        return await self._store_parts(edit, pieces, self._complete_ranges)

    # ---- what is sent again

    async def _plan(self, edit: Edit, pieces: Sequence[Piece]) -> EditPlan:
        changed = [ByteRange(piece.start, piece.end) for piece in pieces if not edit.is_unchanged(piece)]
        pages = list(batched(changed if edit.version else (), RANGES_AT_ONCE, strict=False)) or [()]
        plans = [await self._context.ask(PlanEdit(edit.name, edit.version, page), EditPlan) for page in pages]
        return evolve(plans[0], merged=tuple(each for plan in plans for each in plan.merged)[:MAX_SWEPT])

    async def _sweep(self, edit: Edit, pieces: Sequence[Piece]) -> list[ByteRange]:
        """The ranges that keep half unused content alive, if this edit is one that looks for them.

        That reads all extents.  So its chance is in proportion to the bytes that the edit drops, and on average it
        costs by the change too.
        """
        kept = [piece for piece in pieces if edit.is_own(piece)]
        if not kept or kept[0].shared is None:
            return []
        file = kept[0].shared.file
        dropped = file.size - sum(piece.length for piece in kept if edit.is_unchanged(piece))
        if self._context.runtime.random.random() * (file.size - file.holes) >= SWEEPS * dropped:
            return []
        found: list[ByteRange] = await self._context.runtime.threads.run(wasteful, kept, await self._extents(file))
        return found

    async def _extents(self, file: FileInfo) -> list[Extent]:
        if not is_composed(file):
            return [Extent(0, file.size, 0, file)]
        extents: list[Extent] = []
        contents: dict[FileId, FileInfo] = {}  # so that each is in memory once
        offset = 0
        while offset < file.size:
            page = await self._context.ask(ListExtents(file.file_id, offset, EXTENTS_PER_PAGE), ExtentPage)
            if not page.extents:
                raise file_gone(file.name)
            for each in page.extents:
                content = contents.setdefault(each.content.file_id, each.content)
                extents.append(Extent(each.start, each.length, each.offset, content))
            offset = extents[-1].start + extents[-1].length
        return extents

    # ---- a small edit

    async def _store_patch(self, edit: Edit, pieces: Sequence[Piece]) -> FileInfo:
        ranges = []
        sent = 0
        for piece in pieces:
            if piece.is_sent:
                ranges.append(PatchRange(Origin.SENT, sent, piece.length))
                sent += piece.length
            else:
                ranges.append(PatchRange(Origin.HOLE if piece.is_hole else Origin.KEPT, piece.offset, piece.length))

        data = await _read(edit, (piece for piece in pieces if piece.is_sent))
        copies, spec = await self._context.policies.copies(edit.name, edit.replication, edit.draft)
        spec = evolve(spec or FileSpec(), patch=Patch(tuple(ranges)))
        options = UploadOptions(edit.name, edit.chunk_size, copies, None, False, edit.version, spec=spec)
        options = evolve(options, properties=with_checksums(edit.properties, None), part=patch_key(edit.version))
        result = await upload_any(self._requests, data, with_reserved_part(self._context, options))
        await self._recipes.add(edit.name)
        try:
            return await self._context.ask(GetPatched(edit.name, FileId(result.file_id)), FileInfo)
        except PreconditionFailed:  # the caller would take that to mean that nothing was stored
            raise Unavailable(f"the edit of {edit.name!r} was stored, but was replaced and erased at once") from None

    # ---- a large edit

    async def _store_parts(
        self,
        edit: Edit,
        pieces: Sequence[Piece],
        complete: Callable[[Edit, MultipartUpload, Sequence[Piece]], Awaitable[FileInfo]],
    ) -> FileInfo:
        if len(pieces) > MAX_EDIT_RANGES:
            raise BadRequest(f"an edit has at most {MAX_EDIT_RANGES} ranges, not {len(pieces)}")
        if edit.ahead is not None:  # its sender aborts the upload, which has the only copy of those bytes
            return await complete(edit, edit.ahead.upload, pieces)
        upload = await self._multipart.begin(edit.name, edit.properties, edit.replication, draft=edit.draft)
        try:
            return await complete(edit, upload, pieces)
        except DFSError as error:
            if not isinstance(error, Unavailable):  # the caller has waited long enough for a cluster that is away
                with suppress(DFSError):  # then it expires
                    await self._multipart.abort(upload)
            raise

    async def _complete_ranges(self, edit: Edit, upload: MultipartUpload, pieces: Sequence[Piece]) -> FileInfo:
        """Make a part of each shared file, and parts of the sent pieces.  The file consists of ranges of these."""
        numbers = iter(range(FIRST_PART + (edit.ahead is not None), MAX_EDIT_RANGES))
        chosen = {piece.start: ChosenPart(0, 0, 0, piece.length) for piece in pieces if piece.is_hole}
        if (ahead := edit.ahead) is not None:
            chosen[ahead.start] = ChosenPart(ahead.part.number, ahead.part.version, 0, ahead.part.size)
        files = {piece.shared.file.file_id: piece.shared.file for piece in pieces if piece.shared}
        copied: dict[FileId, Part | None] = {}

        async def copy(file: FileInfo) -> None:
            copied[file.file_id] = await self._copy(edit, upload, next(numbers), file, 0, file.size)

        async def send(group: list[Piece]) -> None:
            data = await (_read(edit, group) if len(group) > 1 else edit.source(group[0].start, group[0].end))
            part = await self._multipart.upload_part(upload, next(numbers), data, chunk_size=edit.chunk_size)
            offset = 0
            for piece in group:
                chosen[piece.start] = ChosenPart(part.number, part.version, offset, piece.length)
                offset += piece.length

        await self._in_parallel(copy, files.values())
        for piece in pieces:
            if piece.shared and (part := copied[piece.shared.file.file_id]):
                chosen[piece.start] = ChosenPart(part.number, part.version, piece.offset, piece.length)
        await self._in_parallel(send, packed([piece for piece in pieces if piece.start not in chosen]))

        ranges = tuple(chosen[piece.start] for piece in pieces)
        properties = with_checksums(edit.properties, None) if edit.ahead else None  # newer than those of its begin
        return await self._multipart._complete(upload, ranges, properties, edit.version or NOTHING, is_edit=True)

    async def _complete_whole_parts(self, edit: Edit, upload: MultipartUpload, pieces: Sequence[Piece]) -> FileInfo:
        """Make a part of each piece, for a cluster that knows neither trees nor holes."""
        if len(pieces) > MAX_PARTS:
            raise BadRequest(f"an edit has at most {MAX_PARTS} ranges until all metadata servers are upgraded")
        parts: dict[int, Part] = {}

        async def store(numbered: tuple[int, Piece]) -> None:
            number, piece = numbered
            shared = piece.shared
            part = shared and await self._copy(edit, upload, number, shared.file, piece.offset, piece.length)
            if not part:
                data = _zeros(piece.length) if piece.is_hole else await edit.source(piece.start, piece.end)
                part = await self._multipart.upload_part(upload, number, data, chunk_size=edit.chunk_size)
            parts[number] = part

        await self._in_parallel(store, enumerate(pieces, 1))
        chosen = [parts[number] for number in sorted(parts)]
        return await self._multipart.complete(upload, chosen, if_version=edit.version or None)

    async def _copy(
        self, edit: Edit, upload: MultipartUpload, number: int, file: FileInfo, offset: int, length: int
    ) -> Part | None:
        """Make a part of a range of a stored file.  Returns None for another file than the edited one that has lost its
        name.  That can still be read by its id.
        """
        is_own = file.file_id == edit.version
        source = Source(edit.name if is_own else file.name, file.file_id, offset, length)
        try:
            return await self._multipart.copy_part(upload, number, source)
        except FileNotFound, PreconditionFailed:
            if is_own:
                raise
            return None

    async def _in_parallel[Item](self, store: Callable[[Item], Awaitable[None]], items: Iterable[Item]) -> None:
        waiting = iter(items)

        async def work() -> None:
            for item in waiting:
                await store(item)

        await gather(self._context.runtime.reactor, (work() for _ in range(PARALLEL_PARTS)))


async def _read(edit: Edit, pieces: Iterable[Piece]) -> bytes:
    """The bytes of some pieces, one after the other."""
    slices = []
    for piece in pieces:
        for start in range(piece.start, piece.end, MAX_SLICE):
            end = min(start + MAX_SLICE, piece.end)
            data = await edit.source(start, end)
            if not isinstance(data, bytes | bytearray) or len(data) != end - start:
                raise TypeError(f"the source of an edit must give {end - start} bytes for such a short range")
            slices.append(data)
    return b"".join(slices)


async def _zeros(length: int) -> AsyncIterator[bytes]:
    for start in range(0, length, MAX_MEDIUM):
        yield bytes(min(MAX_MEDIUM, length - start))
