"""Adds grants to answers: signed capabilities with which the session that asked, and no other, may read or write at
chunk servers.

The guard has let the request pass.  Each chunk that the answer locates gets a grant to read, and each grant to write is
bound to the session.  In an open cluster the latter stay as they are, because its chunk servers ask for no login.

Invariant: a read grant opens only bytes that its holder may read by some name (doc/adr/partial-grants.md).
"""

from collections.abc import Callable, Iterable
from itertools import chain, repeat
from typing import Any

from dfs.codec.record import evolve
from dfs.metaserver.access.decisions import resolve
from dfs.metaserver.services import Services
from dfs.metaserver.tables import queries
from dfs.protocol import messages as m
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.messages.rights import GET, Chunks
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.security.credentials import bound, session_of
from dfs.protocol.security.partial_grants import NO_END, GrantedRange
from dfs.protocol.values import FileId, ReadGrant

READ_VALID_MS = 600_000
"""So long a file that is open can be read after the right to it was taken away."""


class SessionGrants:
    """
    Adds grants for a client's session to the answers that it gets.

    :param now_ms: cluster time.
    """

    def __init__(self, services: Services, now_ms: Callable[[], int]) -> None:
        self._services = services
        self._now_ms = now_ms

    async def add(self, peer: PeerInfo, user: Principal, request: Any, answer: object, is_relayed: bool) -> Any:
        """The answer with read grants added, and its write grants bound to the peer's session.

        :param user: whose rights count; the peer may be a gateway.
        :param is_relayed: the peer is a gateway that asks for the user.  It keeps the grants, and may read any file.
        """
        if not peer.user or isinstance(answer, m.FileInfo):  # the commonest answer has no chunks
            return answer
        session = session_of(peer.user, peer.incarnation)
        if isinstance(answer, m.ChunkPageAt):
            return evolve(answer, answer=await self.add(peer, user, request.request, answer.answer, is_relayed))
        if isinstance(answer, m.ChunkPage) and not await self._may_read(user, request):
            return answer

        is_protected = self._services.machine.accounts.protected
        reads_all = is_relayed or user.admin or user.gateway or not is_protected
        answer = self._readable(session, request, answer, [] if reads_all else await self._ranges(request, answer))
        return _bind_writes(session, answer) if is_protected else answer

    async def _may_read(self, user: Principal, request: m.ListChunks) -> bool:
        """Whether the user may read the chunks that the request lists.  The right to write suffices to list the chunks
        of an upload, but not to read them.
        """
        if user.admin:
            return True
        need = GET, Chunks(request.file_id, request.shown_by)
        needs, _ = await self._services.database.read_stale(resolve, user, [need], False)
        return bool(needs) and user.allows(GET, needs[0][1])

    async def _ranges(self, request: Any, answer: object) -> list[GrantedRange | None]:
        """For each extent that the answer locates, the range of its content that the file shows, or None for all of it.
        Raises FileNotFound.
        """
        match answer:
            case m.ChunkPage() if request.shown_by is not None:
                return [await self._range_at(request.shown_by.file_id, request.shown_by.offset)]
            case m.ExtentPage(extents=extents):
                file_id = request.file_id
            case m.RangeOpened(info=info) if not info.count:
                file_id = info.file_id
                extents = tuple(each.extent for each in answer.extents)
            case _:
                return []
        ranges = [_range_shown(extent) for extent in extents]
        if extents and extents[0].start and extents[0].offset:  # the answer may begin within an extent
            ranges[0] = await self._range_at(file_id, extents[0].start)
        return ranges

    async def _range_at(self, file_id: FileId, offset: int) -> GrantedRange | None:
        return _range_shown(await self._services.database.read_stale(queries.whole_extent, file_id, offset))

    def _readable(self, session: bytes, request: Any, answer: object, ranges: Iterable[GrantedRange | None]) -> object:
        """The answer with a read grant in each chunk, and in each listed extent that needs a partial one.

        :param ranges: to which the grants are limited, in the order of the answer's extents.
        """
        keys = self._services.keys
        limits = chain(ranges, repeat(None))

        def sign(file_id: FileId, limit: GrantedRange | None) -> ReadGrant:
            expires_ms = self._now_ms() + READ_VALID_MS
            if limit is None:
                return keys.sign_read(session, file_id, expires_ms)
            return keys.sign_partial_read(session, file_id, expires_ms, limit)

        def granted(chunks: tuple[Any, ...], file_id: FileId, limit: GrantedRange | None = None) -> tuple[Any, ...]:
            grant = sign(file_id, limit)
            return tuple([evolve(chunk, grant=grant) for chunk in chunks])

        def opened(file: m.OpenedFile) -> m.OpenedFile:
            if file.info is None or file.chunk is None:
                return file
            return m.OpenedFile(file.info, *granted((file.chunk,), file.info.file_id))

        def listed_extent(extent: m.Extent, limit: GrantedRange | None) -> m.Extent:
            if extent.chunk is not None:
                return evolve(extent, chunk=granted((extent.chunk,), extent.content.file_id, limit)[0])
            return extent if limit is None else evolve(extent, grant=sign(extent.content.file_id, limit))

        def located_extent(located: m.LocatedExtent, limit: GrantedRange | None) -> m.LocatedExtent:
            return evolve(located, chunks=granted(located.chunks, located.extent.content.file_id, limit))

        match answer:
            case m.ExtentPage():
                return evolve(answer, extents=tuple(map(listed_extent, answer.extents, limits, strict=False)))
            case m.ChunkPage():
                return evolve(answer, chunks=granted(answer.chunks, request.file_id, next(limits)))
            case m.FilesOpened():
                return evolve(answer, files=tuple(map(opened, answer.files)))
            case m.RangeOpened():
                return evolve(answer, extents=tuple(map(located_extent, answer.extents, limits, strict=False)))
            case m.SurveyPage():
                files = (evolve(file, chunks=granted(file.chunks, file.info.file_id)) for file in answer.files)
                return evolve(answer, files=tuple(files))
        return answer


def _range_shown(extent: m.Extent) -> GrantedRange | None:
    """The range of its content that an extent shows, or None if that is all of it."""
    content = extent.content
    if extent.length == content.size or extent.is_hole:
        return None
    end = extent.offset + extent.length
    return GrantedRange(extent.offset, NO_END if end == content.size else end, content.chunk_size)


def _bind_writes(session: bytes, answer: object) -> object:
    def bind(grant: Any) -> Any:
        return grant and evolve(grant, mac=bound(grant.mac, session))

    def bind_outcome(outcome: m.UploadOutcome) -> m.UploadOutcome:  # for each small file, so without evolve
        if (granted := outcome.granted) is None:
            return outcome
        mac = bound(granted.mac, session)
        return m.UploadOutcome(m.GrantedUpload(granted.file_id, granted.generation, mac, granted.note), None)

    match answer:
        case m.UploadGranted() | m.Placements():
            return evolve(answer, placements=tuple(evolve(each, grant=bind(each.grant)) for each in answer.placements))
        case m.UploadsGranted():
            return evolve(answer, outcomes=tuple(map(bind_outcome, answer.outcomes)))
    return answer
