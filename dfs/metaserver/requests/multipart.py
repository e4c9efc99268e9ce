"""Requests about multipart uploads and recipes.  The bytes of both come by an ordinary upload."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from typing import Any, TypeVar

from attrs import asdict

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply import commands
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.cluster.feature_level import PARTS
from dfs.metaserver.database import Database
from dfs.metaserver.leader.leader import Leader
from dfs.metaserver.services import Services
from dfs.metaserver.tables import multipart, queries
from dfs.metaserver.tables.records import UsageRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.metaserver.tables.visible import within
from dfs.protocol import messages as m
from dfs.protocol.errors import FileNotFound, QuotaExceeded, UploadGone
from dfs.protocol.limits import MAX_PAGE
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.values import PartKey

Answer = TypeVar("Answer")
ROWS_A_PART = 100  # that a check of the quota reads, on average


class MultipartRequests:
    """:param leading: the present leadership; raises NotLeader or Unavailable."""

    def __init__(self, services: Services, leading: Callable[[], Leader]) -> None:
        self._services, self._database = services, services.database
        self._leading = leading

    async def begin(self, request: m.BeginMultipart) -> m.MultipartUpload:
        """See BeginMultipart."""
        return await self._propose(commands.BeginMultipart, request, m.MultipartUpload)

    async def copy_part(self, request: m.CopyPart) -> m.Part:
        """See CopyPart."""
        return await self._propose(commands.CopyPart, request, m.Part)

    async def complete(self, request: m.CompleteMultipart) -> m.Completion:
        """See CompleteMultipart."""
        return await self._propose(commands.CompleteMultipart, request, m.Completion)

    async def abort(self, request: m.AbortMultipart) -> m.Done:
        """See AbortMultipart."""
        await self._leading().feature_level.require(PARTS)
        return await self._database.propose(request, m.Done)

    async def list_parts(self, request: m.ListParts) -> m.PartPage:
        """See ListParts."""
        self._leading()
        return await self._database.read(multipart.list_parts, request)

    async def list_uploads(self, request: m.ListMultiparts, user: m.User) -> m.MultipartPage:
        """See ListMultiparts."""
        self._leading()
        return await self._database.read(within, user, multipart.list_uploads, request)

    async def locate_part(self, request: m.LocatePart) -> m.PartRange:
        """See LocatePart."""
        self._leading()
        return await self._database.read(multipart.locate_part, request)

    async def get_recipe(self, request: m.GetRecipe) -> m.Recipe | m.Done:
        """See GetRecipe."""
        self._leading()
        return await self._database.read(multipart.next_recipe, request.name)

    async def recover_recipe(self, request: m.RecoverRecipe) -> m.Recovered:
        """See RecoverRecipe."""
        await self._leading().feature_level.require(PARTS)
        return m.Recovered((await self._database.propose(request, Changed)).count > 0)

    async def _propose(self, command: Callable[..., commands.Command], request: Any, answer: type[Answer]) -> Answer:
        """The command is the request with the time at which it came."""
        leader = self._leading()
        leader.disk_space.check()
        await leader.feature_level.require(PARTS)
        fields = asdict(request, recurse=False)
        return await self._database.propose(command(**fields, wall_ms=self._services.wall_ms()), answer)


class PartQuota:
    """Refuses a new part where the open uploads of its top folder could not all be completed within the quota.

    No table sums parts up, so the leader adds them before it proposes.  That is not exact: parts on their way are not
    seen, and after reading n rows it lets n / ROWS_A_PART parts pass unchecked.  The completion decides in the log.
    """

    def __init__(self, database: Database) -> None:
        self._database = database
        self._unchecked: dict[str, int] = {}  # by top folder

    async def check(self, name: str, key: PartKey, size: int | None) -> None:
        """Raises QuotaExceeded."""
        folder = top_folder(name)
        if unchecked := self._unchecked.pop(folder, 0):
            self._unchecked[folder] = unchecked - 1
            return
        if size == 0 or (await self._database.look(_usage, folder)).quota is None:
            return
        usage = await self._database.read(_usage, folder)  # first, or an upload that is completed could count twice
        held, rows = Counter({name: size or 0}), 0
        async for upload in self._uploads(folder):
            parts = await self._parts(upload) if top_folder(upload.name) == folder else []
            held[upload.name] += sum(p.size for p in parts if (upload.upload_id, p.number) != (key.owner, key.number))
            rows += 1 + len(parts)
        total = usage.bytes
        for each, length in held.items():
            growth = length - await self._database.look(_size, each)  # it may replace that file
            total += growth if each == name else max(0, growth)
        if usage.quota is not None and total > usage.quota:
            raise QuotaExceeded(
                f"with its multipart uploads the folder would hold {total:,} bytes, and the quota is {usage.quota:,}",
                hint="abort uploads or delete files there, or raise the quota with `dfs quota set`",
            )
        self._unchecked[folder] = rows // ROWS_A_PART

    async def _uploads(self, prefix: str) -> AsyncIterator[m.MultipartUpload]:
        after = "", 0
        while uploads := (await self._database.look(multipart.list_uploads, m.ListMultiparts(prefix, *after))).uploads:
            for upload in uploads:
                yield upload
            after = uploads[-1].name, uploads[-1].upload_id

    async def _parts(self, upload: m.MultipartUpload) -> list[m.Part]:
        parts: list[m.Part] = []
        with suppress(UploadGone):
            while True:
                request = m.ListParts(upload.name, upload.upload_id, parts[-1].number if parts else 0, MAX_PAGE)
                page = await self._database.look(multipart.list_parts, request)
                parts += page.parts
                if not page.more:
                    return parts
        return []


def _usage(store: IKeyValueStore, folder: str) -> UsageRecord:
    return Transaction.for_reading(store).usage(folder)


def _size(store: IKeyValueStore, name: str) -> int:
    with suppress(FileNotFound):
        return queries.get_file(store, name, None).size
    return 0
