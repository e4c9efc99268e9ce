"""Undo: names get back the files and properties that they had at a moment, and removed top folders their settings.

Programs call :meth:`dfs.client.past.history.History.undo`, which finds the differences.  Each step names the file that
it expects, so a name that has changed meanwhile is not touched.
"""

import enum
import os
import pickle
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from tempfile import SpooledTemporaryFile
from typing import Protocol

from attrs import frozen

from dfs.client.context import Context
from dfs.client.errors import LocalFileError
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
from dfs.runtime.concurrency import gather, next_or

PARALLEL_STEPS = 32  # steps of an undo
BATCH_SIZE = 1000  # differences that are written together
MAX_MEMORY = 16 << 20  # bytes of them; more go to a temporary file


class Names(Protocol):
    """The part of :class:`dfs.client.api.Client` that an undo uses."""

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


class Differences:
    """An append-only list of differences that spills to a temporary file, so an undo of millions of names fits in
    memory.
    """

    def __init__(self) -> None:
        self._file = SpooledTemporaryFile(MAX_MEMORY)  # noqa: SIM115 - see close
        self._starts: list[int] = []
        self._last: list[Difference] = []

    def append(self, difference: Difference) -> None:
        """Add a difference.  Raises LocalFileError if the temporary file cannot be written."""
        self._last.append(difference)
        if len(self._last) == BATCH_SIZE:
            try:
                self._starts.append(self._file.seek(0, os.SEEK_END))
                pickle.dump(self._last, self._file)
                self._file.flush()
            except OSError as error:
                hint = "set TMPDIR to a folder with room, or undo a smaller folder at a time"
                raise LocalFileError(f"the steps of this undo could not be noted: {error.strerror}", hint) from error
            self._last = []

    def __len__(self) -> int:
        return BATCH_SIZE * len(self._starts) + len(self._last)

    def __iter__(self) -> Iterator[Difference]:
        for start in self._starts:
            self._file.seek(start)
            yield from pickle.load(self._file)  # noqa: S301 - this object wrote it, to a file without a name
        yield from self._last

    def close(self) -> None:
        with suppress(OSError):  # of a write that has failed before
            self._file.close()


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


async def compare_listings(old: AsyncIterator[FileInfo], new: AsyncIterator[FileInfo]) -> AsyncIterator[Difference]:
    """Yield the names that differ between two listings, which are in byte order."""
    left = await next_or(old, None)
    right = await next_or(new, None)
    while left or right:
        name = min((info.name for info in (left, right) if info), key=str.encode)
        found = Difference(name, *(info if info and info.name == name else None for info in (left, right)))
        if differs(found):
            yield found
        left = await next_or(old, None) if found.before else left
        right = await next_or(new, None) if found.after else right


@frozen
class Undo:
    """Restores names to what they were at an earlier moment.  ``on_done`` is called after each name, with the error if
    it failed.
    """

    _context: Context
    _client: Names
    _on_done: Callable[[Difference, DFSError | None], None] | None

    async def run(
        self, differences: Sequence[Difference] | Differences, removed: Mapping[str, FolderRemoval], *, delete: bool
    ) -> UndoResult:
        """Undo the differences, and then the removals of top folders.  Added names are deleted only with ``delete``."""
        added = 0

        def changed() -> Iterator[Difference]:
            nonlocal added
            for each in differences:
                added += each.before is None
                if each.before is not None:
                    yield each

        # Names that exceed a quota get a second try, after the added names have freed their space.
        over_quota = await self._undo_all(changed(), QuotaExceeded)
        failed = [each for each in over_quota if not isinstance(each[1], QuotaExceeded)]
        delete = delete and not failed  # an added name may be the very file that could not be restored
        newer = (each for each in differences if each.before is None)
        undeleted = await self._undo_all(newer) if delete and added else []
        failed += await self._undo_all([each for each, error in over_quota if isinstance(error, QuotaExceeded)])
        deleted = added - len(undeleted) if delete else 0
        kept = 0 if delete else added

        # Settings come last, so that no quota is in the way.
        folders, refused = await self._restore_settings(removed) if removed else ([], [])
        restored = len(differences) - added - len(failed)
        return UndoResult(restored, deleted, kept, (*failed, *undeleted, *refused), tuple(folders))

    async def _restore_settings(
        self, removed: Mapping[str, FolderRemoval]
    ) -> tuple[list[str], list[tuple[Difference, DFSError]]]:
        """Restore the settings of removed top folders.  Returns the folders that succeeded, and the failures."""
        done = []
        failed = list[tuple[Difference, DFSError]]()
        for folder, removal in removed.items():
            try:
                request = partial(m.RestoreSettings, folder=folder, stamp=removal.stamp)
                await self._context.mutate(request, m.Done, repeatable=False)
                done.append(folder)
            except (FileNotFound, Forbidden) as error:
                reason = type(error)(f"its settings were not restored: {error.message}", error.hint)
                failed.append((Difference(folder, None, None), reason))
                if self._on_done:
                    self._on_done(*failed[-1])
        self._context.policies.forget()
        return done, failed

    async def _undo_all(
        self, differences: Iterable[Difference], retried_later: type[DFSError] | tuple[()] = ()
    ) -> list[tuple[Difference, DFSError]]:
        """Undo the differences, and return the failures.  Errors of the class ``retried_later`` are left to a second
        try."""
        on_done = self._on_done
        todo = iter(differences)
        failed = list[tuple[Difference, DFSError]]()

        async def work() -> None:
            for each in todo:
                try:
                    await self._undo_one(each)
                except (FileNotFound, FileExists, PreconditionFailed, Forbidden, QuotaExceeded, BadRequest) as error:
                    failed.append((each, error))
                    if on_done and not isinstance(error, retried_later):
                        on_done(each, error)
                else:
                    if on_done:
                        on_done(each, None)

        await gather(self._context.runtime.reactor, (work() for _ in range(PARALLEL_STEPS)))
        return failed

    async def _undo_one(self, found: Difference) -> None:
        client = self._client
        present = found.after.file_id if found.after else NOTHING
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
    """A file's properties without its checksums.  Those follow from the bytes, so they are no difference of their
    own."""
    return with_checksums(_properties(info), None)
