"""S3 versions and object lock (doc/history.md)."""

from collections.abc import AsyncIterator, Callable
from typing import Any

from attrs import evolve

from dfs.client.context import Context
from dfs.client.folders import PAGE_SIZE, under
from dfs.client.names import check_name
from dfs.protocol import messages as m
from dfs.protocol.messages.files import FileInfo
from dfs.protocol.messages.folders import Locking, Versioning
from dfs.protocol.messages.history import Retention, Version, VersionPage
from dfs.protocol.values import FileId, Properties, Provenance, When


class Versions:
    """``fs.versions``: the versions of names in a top folder, and their locks.  The version id 0 is S3's "null".

    To read a version, use ``fs.at_version``.  To copy one, give ``Source(name, version_id=...)``."""

    def __init__(self, context: Context) -> None:
        self._context = context

    async def enable(self, folder: str) -> None:
        """
        Enable versioning: a replaced or deleted file then stays as a version until it is erased.  Needs the right
        `manage`.
        """
        await self._change(m.SetVersioning, m.Done, under(folder), Versioning.ENABLED)

    async def suspend(self, folder: str) -> None:
        """Keep the versions that are there, but make no new ones.  Raises Locked if the folder allows locks."""
        await self._change(m.SetVersioning, m.Done, under(folder), Versioning.SUSPENDED)

    async def page(
        self, prefix: str, *, delimiter: str = "", after: str = "", after_id: int | None = None, limit: int = PAGE_SIZE
    ) -> VersionPage:
        """At most ``limit`` versions and folders, behind the version ``after_id`` of the name ``after``.  Only the
        last page is shorter."""
        page = VersionPage((), (), True, after, after_id)
        while True:
            left = limit - len(page.versions) - len(page.folders)
            request = m.ListVersions(prefix, delimiter, page.after, page.after_id, left)
            part = await self._context.ask(request, VersionPage)
            page = evolve(
                part,
                versions=page.versions + part.versions,
                folders=page.folders + part.folders,
                created_ms=page.created_ms + part.created_ms,
            )
            if not part.more or len(part.versions) + len(part.folders) >= left:
                return page

    async def list(self, prefix: str = "", *, page_size: int = PAGE_SIZE) -> AsyncIterator[Version]:
        """All versions and delete markers of the names with this prefix, by name and the newest first.

        :param page_size: how many are asked for at a time.
        """
        page = VersionPage((), (), True, "", None)
        while page.more:
            page = await self.page(prefix, after=page.after, after_id=page.after_id, limit=page_size)
            for version in page.versions:
                yield version

    async def id_of(self, file_id: int) -> int:
        """The version id that an upload got, by the ``file_id`` of its result, even if it was replaced since."""
        return (await self._context.ask(m.GetFile(None, FileId(file_id), when=When()), m.FileInfo)).version_id

    async def delete(self, name: str, *, if_version: int = 0, provenance: Provenance | None = None) -> Version:
        """Delete a name in a folder that has versions, and return the delete marker.  The name need not be there.

        :param if_version: only if the name has the file of this ``file_id``.
        :param provenance: for admins, what the marker was at another service.  ``if_version`` 0 then means no file.
        """
        return await self._change(m.MarkDeleted, Version, name, if_version, provenance)

    async def erase(self, name: str, version_id: int, *, bypass: bool = False) -> Version:
        """Remove one version or delete marker, and return it.  If the newest one left is a file, it has the name again.

        :param bypass: even if it is locked in governance mode.  Needs the right `manage`.
        :raises FileNotFound, Locked:
        """
        return await self._change(m.EraseVersion, Version, name, version_id, bypass)

    async def erase_older(self, version: Version) -> Version:
        """
        Erase a noncurrent version that a listing returned.  Raises FileNotFound if it is gone or has become the newest.
        """
        listed = version.name, version.version_id, version.changed_ms
        return await self._context.mutate(lambda operation: m.EraseOlderVersion(operation, *listed), Version)

    async def set_tags(
        self, name: str, version_id: int, properties: Properties, former: Properties, *, by_import: bool = False
    ) -> FileInfo:
        """Give a version these properties, which may differ from its ``former`` ones in S3 tags only."""
        return await self._change(m.SetProperties, FileInfo, name, 0, properties, former, version_id, by_import)

    async def set_locking(self, folder: str, locking: Locking | None = None) -> None:
        """Allow locks in a top folder, for good, and set the default for new versions.  Needs the right `manage`.

        :raises PreconditionFailed: versioning is not enabled.
        """
        await self._change(m.SetLocking, m.Done, under(folder), locking or Locking())

    async def set_lock(
        self,
        name: str,
        version_id: int | None = None,
        *,
        retention: Retention | None = None,
        legal_hold: bool | None = None,
        bypass: bool = False,
        by_import: bool = False,
    ) -> FileInfo:
        """Change the lock of a version, or of the present file.  What is None stays; ``FileInfo.lock`` shows the lock.

        A retention can always be extended.  To shorten it or to change its mode takes ``bypass`` in governance mode,
        and is impossible in compliance mode.  ``bypass`` and the lifting of a hold need the right `manage`.

        :raises FileNotFound, Locked:
        """
        return await self._change(m.SetLock, FileInfo, name, version_id, retention, legal_hold, bypass, by_import)

    async def _change[Answer](
        self, request: Callable[..., object], answer: type[Answer], name: str, *fields: Any
    ) -> Answer:
        check_name(name)
        return await self._context.mutate(lambda operation: request(operation, name, *fields), answer, repeatable=False)
