"""Adds grants to answers: signed capabilities with which the session that asked, and no other, may read or write at
chunk servers.

The guard has let the request pass.  Each chunk that the answer locates gets a grant to read, and each grant to write is
bound to the session.  In an open cluster the latter stay as they are, because its chunk servers ask for no login.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from dfs.codec.record import evolve
from dfs.metaserver.access.decisions import resolve
from dfs.metaserver.services import Services
from dfs.protocol import messages as m
from dfs.protocol.interfaces import PeerInfo
from dfs.protocol.messages.rights import GET, Chunks
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.security.credentials import bound, session_of
from dfs.protocol.values import FileId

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

    async def add(self, peer: PeerInfo, user: Principal, request: Any, answer: object) -> Any:
        """The answer with read grants added, and its write grants bound to the peer's session.

        :param user: whose rights count; the peer may be a gateway.
        """
        if not peer.user or isinstance(answer, m.FileInfo):  # the commonest answer has no chunks
            return answer
        session = session_of(peer.user, peer.incarnation)
        if isinstance(answer, m.ChunkPageAt):
            return evolve(answer, answer=await self.add(peer, user, request.request, answer.answer))
        if isinstance(answer, m.ChunkPage) and not await self._may_read(user, request):
            return answer
        answer = self._readable(session, request, answer)
        return _bind_writes(session, answer) if self._services.machine.accounts.protected else answer

    async def _may_read(self, user: Principal, request: m.ListChunks) -> bool:
        """Whether the user may read the chunks that the request lists.  The right to write suffices to list the chunks
        of an upload, but not to read them.
        """
        if user.admin:
            return True
        need = GET, Chunks(request.file_id, request.shown_by)
        needs, _ = await self._services.database.read_stale(resolve, user, [need], False)
        return bool(needs) and user.allows(GET, needs[0][1])

    def _readable(self, session: bytes, request: Any, answer: object) -> object:
        def granted(chunks: tuple[Any, ...], file_id: FileId) -> tuple[Any, ...]:
            grant = self._services.keys.sign_read(session, file_id, self._now_ms() + READ_VALID_MS)
            return tuple([evolve(chunk, grant=grant) for chunk in chunks])

        def opened(file: m.OpenedFile) -> m.OpenedFile:
            if file.info is None or file.chunk is None:
                return file
            return m.OpenedFile(file.info, *granted((file.chunk,), file.info.file_id))

        def located_extent(extent: m.Extent) -> m.Extent:
            if extent.chunk is None:
                return extent
            return evolve(extent, chunk=granted((extent.chunk,), extent.content.file_id)[0])

        match answer:
            case m.ExtentPage():
                return m.ExtentPage(tuple(map(located_extent, answer.extents)))
            case m.ChunkPage():
                return evolve(answer, chunks=granted(answer.chunks, request.file_id))
            case m.FilesOpened():
                return evolve(answer, files=tuple(map(opened, answer.files)))
            case m.RangeOpened(extents=located):
                extents = (evolve(each, chunks=granted(each.chunks, each.extent.content.file_id)) for each in located)
                return evolve(answer, extents=tuple(extents))
            case m.SurveyPage():
                files = (evolve(file, chunks=granted(file.chunks, file.info.file_id)) for file in answer.files)
                return evolve(answer, files=tuple(files))
        return answer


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
