"""Clients that show the cluster as a mirror or a restore needs it, so that the ordinary rounds and routes serve."""

from collections.abc import AsyncIterator
from contextlib import suppress
from typing import Any, Self

from attrs import evolve

from dfs.client.admin.mirror_records import MirrorRecords
from dfs.client.base import BaseClient
from dfs.client.context import Context
from dfs.client.errors import BadRequest
from dfs.client.folders import Folder
from dfs.client.remote_file import RemoteFile
from dfs.client.results import UploadResult
from dfs.client.s3_formats.s3_metadata import properties_of
from dfs.client.sync.objects import LOCK
from dfs.client.upload_route import Uploadable
from dfs.protocol.messages import FileInfo, MirrorLag
from dfs.protocol.values import MAX_OWN, MAX_PROPERTIES, Lock, LockMode, check_properties, length_of

SPARE_BYTES = 256  # for LOCK, and for the checksum and the ETag, which a copy may lack
SPARE_PROPERTIES = 2


def saved_lock(info: FileInfo) -> Lock | None:
    """The lock that a restored file had.  Raises ValueError."""
    if not (text := properties_of(info).get(LOCK)):
        return None
    mode, until_ms, legal_hold = map(int, text.split())
    return Lock(LockMode(mode), until_ms, bool(legal_hold))


def lock_text(lock: Lock) -> str:
    """The value of the property LOCK."""
    return "" if lock == Lock() else f"{lock.mode:d} {lock.until_ms} {lock.legal_hold:d}"


def may_have_lost_lock(info: FileInfo) -> bool:
    """Whether a restored file has no saved lock, and so many properties that one may not have fitted."""
    properties = properties_of(info)
    has_many = len(properties.own) + SPARE_PROPERTIES >= MAX_OWN
    return not properties.get(LOCK) and (has_many or length_of(properties) + SPARE_BYTES > MAX_PROPERTIES)


def with_lock_property(info: FileInfo) -> FileInfo:
    """A copy of the file's info in which the property LOCK holds its object lock.  A LOCK that the file has itself is
    dropped: it is left from a restore, or a writer has made it up.
    """
    properties = properties_of(info)
    text = lock_text(info.lock or Lock())
    if properties.get(LOCK) == text:
        return info
    with suppress(BadRequest):  # the properties are full, and the file matters more than its lock
        check_properties(changed := properties.changed({LOCK: text or None}))
        return evolve(info, properties=changed)
    return info


class BucketView(BaseClient):
    """A client whose listing of the folder "" has only the files outside buckets."""

    @classmethod
    def of(cls, client: BaseClient) -> Self:
        """A view that shares the connections of the client."""
        return cls(client._context)

    async def list(self, prefix: str = "", limit: int | None = None) -> AsyncIterator[FileInfo]:
        async for found in super().list(prefix, limit) if prefix else self.level():
            if not isinstance(found, Folder):
                yield found


class ReplacingView(BaseClient):
    """A client whose uploads replace exactly one file, or raise PreconditionFailed if another has its name."""

    _file_id: int

    @classmethod
    def of_file(cls, client: BaseClient, info: FileInfo) -> Self:
        view = cls(client._context)
        view._file_id = info.file_id
        return view

    async def upload(self, source: Uploadable, name: str, **options: Any) -> UploadResult:
        return await super().upload(source, name, **options | {"replace": False, "if_version": self._file_id})


class _BucketRecords(MirrorRecords):
    def __init__(self, context: Context, folder: str) -> None:
        super().__init__(context)
        self._folder = folder

    async def find(self, name: str) -> MirrorLag:
        (found,) = (await self.buckets(name, self._folder, only=True)).buckets
        return MirrorLag(found.mirror, 0 if found.has_changed else None)


class SourceView(BucketView):
    """A BucketView in which each file shows its lock as the property LOCK, and ``mirrors.find`` gives the record of one
    bucket.
    """

    _folder: str

    @classmethod
    def of_bucket(cls, client: BaseClient, folder: str) -> Self:
        view = cls.of(client)
        view._folder = folder
        return view

    @property
    def mirrors(self) -> MirrorRecords:
        return _BucketRecords(self._context, self._folder)

    async def list(self, prefix: str = "", limit: int | None = None) -> AsyncIterator[FileInfo]:
        async for info in super().list(prefix, limit):
            yield with_lock_property(info)

    async def open(self, name: str, **options: Any) -> RemoteFile:
        file = await super().open(name, **options)
        file.info = with_lock_property(file.info)
        return file
