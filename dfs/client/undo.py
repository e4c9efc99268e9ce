"""Undo: names get back the files and properties that they had at a moment, and removed top folders their settings.

Programs call :meth:`dfs.client.history.History.undo`, which finds the differences.  Each step names the file that it
expects, so a name that has changed meanwhile is not touched.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Protocol

from attrs import frozen

from dfs.client.concurrency import gather
from dfs.client.context import Context
from dfs.protocol import messages as m
from dfs.protocol.errors import (
    BadRequest,
    DFSError,
    FileExists,
    FileNotFound,
    Forbidden,
    PreconditionFailed,
    QuotaExceeded,
)
from dfs.protocol.messages.files import FileInfo
from dfs.protocol.messages.folders import FolderRemoval
from dfs.protocol.values import NOTHING, Properties, with_checksums

AT_ONCE = 32  # steps of an undo


class Names(Protocol):
    """What an undo uses of :class:`dfs.client.api.Client`."""

    async def delete(self, name: str, *, if_version: int) -> FileInfo: ...

    async def restore(self, file_id: int, *, if_version: int) -> FileInfo: ...

    async def set_properties(
        self, name: str, properties: Properties, *, if_version: int, former: Properties
    ) -> FileInfo: ...


class DifferenceKind(enum.Enum):
    ADDED = "added"
    DELETED = "deleted"
    REPLACED = "replaced"
    PROPERTIES = "properties"


@frozen
class Difference:
    """A name that differs between two moments: the file that it had ``before``, and the one that it has ``after``."""

    name: str
    before: FileInfo | None
    after: FileInfo | None

    @property
    def kind(self) -> DifferenceKind:
        if self.before is None or self.after is None:
            return DifferenceKind.ADDED if self.before is None else DifferenceKind.DELETED
        return DifferenceKind.PROPERTIES if has_same_bytes(self.before, self.after) else DifferenceKind.REPLACED


@frozen
class UndoResult:
    """How many names were ``restored`` and ``deleted``, how many newer ones were ``kept``, and what ``failed``.

    ``folders`` are the removed top folders that got their settings back."""

    restored: int
    deleted: int
    kept: int
    failed: tuple[tuple[Difference, DFSError], ...]
    folders: tuple[str, ...] = ()


def has_same_bytes(one: FileInfo, other: FileInfo) -> bool:
    return (one.origin or one.file_id) == (other.origin or other.file_id) or one.digest == other.digest


def differs(found: Difference) -> bool:
    """Whether the two sides of a Difference differ in more than their checksums."""
    return found.kind is not DifferenceKind.PROPERTIES or _comparable(found.before) != _comparable(found.after)


@frozen
class Undo:
    """
    Restores names to what they were at an earlier moment.  ``told`` is called after each name, with the error if it
    failed.
    """

    _context: Context
    _client: Names
    _told: Callable[[Difference, DFSError | None], None] | None

    async def run(
        self, differences: Sequence[Difference], removed: Mapping[str, FolderRemoval], *, delete: bool
    ) -> UndoResult:
        """Undo the differences, and then the removals of top folders.  Added names are deleted only with ``delete``."""
        added = [each for each in differences if each.before is None]
        changed = [each for each in differences if each.before is not None]
        over_quota = await self._undo_all(changed, QuotaExceeded)
        failed = [each for each in over_quota if not isinstance(each[1], QuotaExceeded)]
        delete = delete and not failed
        undeleted = await self._undo_all(added) if delete else []
        failed += await self._undo_all([each for each, error in over_quota if isinstance(error, QuotaExceeded)])
        deleted, kept = (len(added) - len(undeleted), 0) if delete else (0, len(added))
        # Settings come last, so that no quota is in the way.
        folders, refused = await self._restore_settings(removed) if removed else ([], [])
        return UndoResult(len(changed) - len(failed), deleted, kept, (*failed, *undeleted, *refused), tuple(folders))

    async def _restore_settings(
        self, removed: Mapping[str, FolderRemoval]
    ) -> tuple[list[str], list[tuple[Difference, DFSError]]]:
        """Restore the settings of removed top folders.  Returns the folders that succeeded, and the failures."""
        done, failed = [], list[tuple[Difference, DFSError]]()
        for folder, removal in removed.items():
            try:
                request = partial(m.RestoreSettings, folder=folder, stamp=removal.stamp)
                await self._context.mutate(request, m.Done, repeatable=False)
                done.append(folder)
            except (FileNotFound, Forbidden) as error:
                reason = type(error)(f"its settings were not restored: {error.message}", error.hint)
                failed.append((Difference(folder, None, None), reason))
                if self._told:
                    self._told(*failed[-1])
        self._context.policies.forget()
        return done, failed

    async def _undo_all(
        self, differences: Iterable[Difference], untold: type[DFSError] | tuple[()] = ()
    ) -> list[tuple[Difference, DFSError]]:
        """Undo the differences, and return the failures.  Errors of the class ``untold`` are left to a second try."""
        told, todo, failed = self._told, iter(differences), list[tuple[Difference, DFSError]]()

        async def work() -> None:
            for each in todo:
                try:
                    await self._undo_one(each)
                except (FileNotFound, FileExists, PreconditionFailed, Forbidden, QuotaExceeded, BadRequest) as error:
                    failed.append((each, error))
                    if told and not isinstance(error, untold):
                        told(each, error)
                else:
                    if told:
                        told(each, None)

        await gather(self._context.runtime.reactor, (work() for _ in range(AT_ONCE)))
        return failed

    async def _undo_one(self, found: Difference) -> None:
        client, present = self._client, found.after.file_id if found.after else NOTHING
        if found.before is None:
            await client.delete(found.name, if_version=present)
        elif found.kind is DifferenceKind.PROPERTIES:
            former = _properties(found.after)
            try:
                await client.set_properties(found.name, _properties(found.before), if_version=present, former=former)
            except QuotaExceeded:  # the change would make a version, and the quota refuses no restored one
                await client.restore(found.before.file_id, if_version=present)
        else:
            await client.restore(found.before.file_id, if_version=present)


def _properties(info: FileInfo | None) -> Properties:
    return (info and info.properties) or Properties()


def _comparable(info: FileInfo | None) -> Properties | None:
    """Checksums follow the bytes, so they are no difference between files that have the same."""
    return with_checksums(_properties(info), None)
