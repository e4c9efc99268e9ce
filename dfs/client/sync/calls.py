"""Implements ``fs.sync``, and what it shares with ``fs.import_from`` and ``fs.mirrors``.  Client documents it.

A program gets only DFSErrors.  It is not told of each failure unless it asks, so a call that had one raises Incomplete.
"""

import os
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any

from dfs.client.base import BaseClient
from dfs.client.context import Context
from dfs.client.errors import (
    BadRequest,
    DFSError,
    FileNotFound,
    Incomplete,
    LocalFileError,
    PermissionDenied,
)
from dfs.client.many_files.many import Ended, OnFileDone
from dfs.client.many_files.walk import Skipped
from dfs.client.names import check_parallel
from dfs.client.progress import Observer, Progress
from dfs.client.results import (
    Mismatch,
    SyncResult,
)
from dfs.client.sync import sides
from dfs.client.sync.observer import SyncObserver
from dfs.client.sync.options import SyncOptions, TransferOptions
from dfs.health.words import count
from dfs.runtime.errors import CommandFailed, UsageError

MAX_WARNINGS = 100
ERROR_BY_EXIT_CODE: dict[int, type[DFSError]] = {2: BadRequest, 3: FileNotFound, 7: PermissionDenied}


class Recorder(SyncObserver):
    """The observer of a sync that a program has started: it adds up the results, and calls the program's callbacks."""

    def __init__(
        self,
        on_file_done: OnFileDone | None = None,
        found: Callable[[Mismatch], None] | None = None,
        progress: Observer | None = None,
    ) -> None:
        self._on_file_done = on_file_done
        self._found = found
        self._progress = progress
        self._counts: Counter[str] = Counter()
        self._warnings: list[str] = []
        self._first: Ended | None = None  # failure

    @property
    def failures(self) -> int:
        return self._counts["failed"]

    def differs(self, found: Mismatch) -> None:
        self._counts["differing"] += 1
        if self._found:
            self._found(found)

    def progress(self, progress: Progress) -> None:
        if self._progress:
            self._progress(progress)

    def ended(self, end: Ended) -> None:
        if end.error is not None:
            self._first = self._first or end
            self._counts["failed"] += 1
        else:
            self._counts.update({"skipped": 1} if end.skipped else {"files": 1, "bytes": end.size})
        if self._on_file_done:
            self._on_file_done(end)

    def deleted(self, path: str) -> None:
        self._counts["deleted"] += 1

    def failed(self, name: str, error: DFSError) -> None:
        self.ended(Ended(name, "", 0, False, error))

    def skipped(self, path: Skipped) -> None:
        if path.failed:
            self.failed(path.path, LocalFileError(f"it {path.why}", path.hint))
        else:
            self.warn(f"{path.path} {path.why}")

    def warn(self, message: str, hint: str = "") -> None:
        if len(self._warnings) < MAX_WARNINGS:
            self._warnings.append(f"{message}; {hint}" if hint else message)

    def result(self) -> SyncResult:
        """The totals of the sync.  Raises Incomplete if any name failed."""
        if self._first and (error := self._first.error):
            failed = count(self._counts["failed"], "name")
            raise Incomplete(f"{failed} failed; {self._first.name}: {error.message}", error.hint)
        return SyncResult(**self._counts, warnings=tuple(self._warnings))


@contextmanager
def as_dfs_errors() -> Iterator[None]:
    try:
        yield
    except UsageError as error:
        raise BadRequest(str(error), error.hint) from None
    except CommandFailed as error:
        raise ERROR_BY_EXIT_CODE.get(error.exit_code, DFSError)(error.message, error.hint) from None


def transfer_options(context: Context, parallel: int | None, **more: Any) -> TransferOptions:
    if parallel is not None:
        check_parallel(parallel)
    return TransferOptions(parallel, patience=context.patience, **more)


async def sync(
    client: BaseClient,
    context: Context,
    paths: Iterable[str | os.PathLike[str]],
    delete: bool,
    dry_run: bool,
    exclude: Iterable[str],
    transfer: TransferOptions,
    recorder: Recorder,
) -> SyncResult:
    source, target = (each if isinstance(each, str) else os.path.abspath(each) for each in paths)
    patterns = (exclude,) if isinstance(exclude, str) else tuple(exclude)
    when = context.when
    with as_dfs_errors():
        is_partial = when is not None and when.exact_in is None
        options = SyncOptions(source, target, delete, dry_run, patterns, when is not None, is_partial, transfer)
        await sides.sync(client, options, context.runtime, recorder)
    return recorder.result()
