"""Prepares the merge that an append carries: it stores the small pieces at the end of the file anew, as one.

A merge only makes later reads cheaper.  So whatever keeps it from being prepared, the append goes on without it
(doc/adr/merges.md).
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from attrs import evolve
from twisted.logger import Logger

from dfs.client.errors import FileGone
from dfs.client.parts.multipart import Multipart
from dfs.client.parts.recipes import RecipeQueue
from dfs.client.remote_file import RemoteFile
from dfs.client.small.requests import SharedRequests
from dfs.client.upload_route import Uploadable
from dfs.protocol.errors import DFSError, FileNotFound
from dfs.protocol.limits import MAX_MEDIUM
from dfs.protocol.messages import MergePlan, MultipartUpload, PlanMerge
from dfs.protocol.messages.merges import MERGED_PART
from dfs.protocol.redundancy import follows_policy
from dfs.protocol.values import CHUNK_SIZE, Merge
from dfs.runtime.flow_switch import FlowSwitch

_log = Logger()

PATIENCE = 2.0  # seconds without progress for which a merge holds up its append
PAUSE = 60.0  # seconds after a failure, in which a name's appends try no merge
MAX_PAUSED = 1024  # names
PARALLEL_READS = 4


class Merges:
    """Prepares the merges of one client's appends.  Of the appends to one name, one at a time carries a merge."""

    def __init__(self, requests: SharedRequests, recipes: RecipeQueue) -> None:
        self._requests = requests
        self._recipes = recipes
        self._seconds = requests.context.runtime.reactor.seconds
        self._prepared: dict[str, FlowSwitch] = {}  # by name, while an append carries a merge or asks for one
        self._paused_until: dict[str, float] = {}

    @asynccontextmanager
    async def for_append(self, name: str) -> AsyncIterator[Merge | None]:
        """Yield the merge that an append in the block is to carry, if any.  Raises DFSError."""
        if (prepared := self._prepared.get(name)) is not None:
            await prepared.passed()  # or a busy writer would add pieces faster than they are merged
            yield None
            return

        prepared = self._prepared[name] = FlowSwitch()
        prepared.shut()
        try:
            try:
                plan = await self._plan(name)
                upload = None if plan is None else await self._store(plan)
            finally:
                prepared.open()
            if plan is not None and upload is not None:
                try:
                    yield Merge(upload.upload_id, plan.extents, plan.start)
                except DFSError:
                    await self._abort(upload)
                    raise
                return
        finally:
            del self._prepared[name]
        yield None

    async def _plan(self, name: str) -> MergePlan | None:
        if self._seconds() < self._paused_until.get(name, 0.0):
            return None
        try:
            plan = await self._requests.context.ask(PlanMerge(name), object)
        except FileNotFound:
            return None
        return plan if isinstance(plan, MergePlan) else None

    async def _store(self, plan: MergePlan) -> MultipartUpload | None:
        """Store the planned bytes as the part of a new multipart upload.  Returns None if that fails."""
        info = plan.file
        requests = self._impatient()
        multipart = Multipart(requests, self._recipes)
        file = RemoteFile(requests, info, PARALLEL_READS)
        upload = None
        try:
            source = await _source(file, plan.start)
            copies = None if follows_policy(info.replication, info.spec) else info.replication
            upload = await multipart.begin(info.name, None, copies)
            await multipart.upload_part(upload, MERGED_PART, source, chunk_size=CHUNK_SIZE)
        except DFSError as error:
            _log.info("the pieces of {name!r} are not merged now: {error}", name=info.name, error=error)
            if not isinstance(error, FileGone):  # another writer was first, which says nothing of the next try
                self._pause(info.name)
            if upload is not None:
                await self._abort(upload)
            return None
        finally:
            file.close()
        return upload

    async def _abort(self, upload: MultipartUpload) -> None:
        with suppress(DFSError):  # then it expires
            await Multipart(self._impatient(), self._recipes).abort(upload)

    def _impatient(self) -> SharedRequests:
        context = self._requests.context
        return SharedRequests(evolve(context, patience=min(PATIENCE, context.patience)))

    def _pause(self, name: str) -> None:
        if len(self._paused_until) >= MAX_PAUSED:
            self._paused_until.clear()
        self._paused_until[name] = self._seconds() + PAUSE


async def _source(file: RemoteFile, start: int) -> Uploadable:
    """The bytes of a file from ``start`` on.  Few are read at once, so that they travel in a batch."""

    async def windows() -> AsyncIterator[bytes]:
        for offset in range(start, file.size, MAX_MEDIUM):
            yield await file.read_range(offset, MAX_MEDIUM)

    return await file.read_range(start) if file.size - start <= MAX_MEDIUM else windows()
