"""Implements ``fs.sync``, ``fs.import_from`` and the calls of ``fs.mirrors`` that copy.  Client and Mirrors document
them.

A program gets only DFSErrors.  It is not told of each failure unless it asks, so a call that had one raises Incomplete.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from typing import Any

from attrs import evolve
from twisted.logger import Logger

from dfs.client import logins
from dfs.client.base import BaseClient, ClientOptions, find_meta, make_context
from dfs.client.context import Context
from dfs.client.errors import (
    BadRequest,
    DFSError,
    FileNotFound,
    Incomplete,
    LocalFileError,
    PermissionDenied,
    PreconditionFailed,
)
from dfs.client.folders import under
from dfs.client.many import Ended, OnFileDone
from dfs.client.names import check_parallel
from dfs.client.progress import Observer, Progress
from dfs.client.results import (
    CheckResult,
    CopyTime,
    ImportResult,
    LostResult,
    Mismatch,
    PruneResult,
    RestoreResult,
    RoundResult,
    SyncResult,
    TrialResult,
)
from dfs.client.sync import sides
from dfs.client.sync.importing.options import ImportObserver, ImportOptions
from dfs.client.sync.importing.run import run_import
from dfs.client.sync.mirror import stored
from dfs.client.sync.mirror.check import check
from dfs.client.sync.mirror.options import Connect, MirrorOptions, Setup, check_logins
from dfs.client.sync.mirror.probe import probe
from dfs.client.sync.mirror.prune import prune
from dfs.client.sync.mirror.recover import restore
from dfs.client.sync.mirror.restore_all import Ready, restore_all
from dfs.client.sync.mirror.restore_lost import restore_lost
from dfs.client.sync.mirror.times import copy_times
from dfs.client.sync.mirror.trial import try_restore
from dfs.client.sync.observer import SyncObserver
from dfs.client.sync.options import SyncOptions, TransferOptions
from dfs.client.walk import Skipped
from dfs.health.words import count
from dfs.protocol.messages import MirrorTarget, TargetSecrets, TargetVerdict
from dfs.protocol.security.backup_keys import BackupKey
from dfs.protocol.security.logins import Login
from dfs.runtime.errors import CommandFailed, UsageError

_log = Logger()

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


class MirrorRecorder(Recorder):
    """A Recorder that logs warnings and outages.  A mirror may run for ever, so no result could carry its warnings and
    outages.  They are logged.
    """

    def warn(self, message: str, hint: str = "") -> None:
        _log.warn("{text}", text=f"{message}; {hint}" if hint else message)

    def problem(self, error: DFSError, hint: str) -> None:
        self.warn(error.message, hint)


class ImportRecorder(Recorder, ImportObserver):
    def __init__(self, *functions: Any) -> None:
        super().__init__(*functions)
        self.updates = 0
        self.omissions: list[str] = []

    def left_out(self, message: str) -> None:
        self.omissions.append(message)

    def updated(self, name: str) -> None:
        self.updates += 1


@contextmanager
def _as_dfs_errors() -> Iterator[None]:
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
    with _as_dfs_errors():
        is_partial = when is not None and when.exact_in is None
        options = SyncOptions(source, target, delete, dry_run, patterns, when is not None, is_partial, transfer)
        await sides.sync(client, options, context.runtime, recorder)
    return recorder.result()


async def import_from(
    client: BaseClient, context: Context, url: str, buckets: Iterable[str], recorder: ImportRecorder, **more: Any
) -> ImportResult:
    with _as_dfs_errors():
        options = ImportOptions(url, (buckets,) if isinstance(buckets, str) else tuple(buckets), **more)
        compared = await run_import(client, options, context.runtime, recorder)
    done = recorder.result()
    if compared.differing and not options.dry_run:
        hint = "; ".join(done.warnings) or "if the source is in use, stop its writers and import again"
        raise Incomplete(f"the source and dfs differ in {count(compared.differing, 'name')}", hint)
    return evolve(
        compared,
        copied=done.files,
        bytes=done.bytes,
        updated=recorder.updates,
        deleted=done.deleted,
        left_out=tuple(recorder.omissions),
    )


def _connect(context: Context, login: Login | str | None) -> Connect:
    """A function that connects to the cluster of ``login``, or else to the caller's own."""
    if not login:
        return lambda: nullcontext(BaseClient(context))
    found = logins.given(login)
    assert found is not None
    options = ClientOptions(context.patience, state_folder=context.state_folder, login=found)
    return lambda: BaseClient(make_context(find_meta(found.meta), context.runtime, context.disk, options))


def _setup(
    context: Context,
    target: str,
    source_login: Login | str | None,
    target_login: Login | str | None,
    transfer: TransferOptions,
    recorder: Recorder,
) -> Setup:
    check_logins(target, transfer, bool(target_login), bool(source_login), "source_login or target_login")
    return Setup(context.runtime, _connect(context, source_login), _connect(context, target_login), recorder, transfer)


async def probe_target(context: Context, target: MirrorTarget, secrets: TargetSecrets, prepares: bool) -> TargetVerdict:
    own = _connect(context, None)
    return await probe(Setup(context.runtime, own, own).with_stored(target, secrets), prepares)


async def run_mirror(
    context: Context,
    name: str,
    target: str,
    source_login: Login | str | None,
    target_login: Login | str | None,
    transfer: TransferOptions,
    recorder: Recorder,
    **options: Any,
) -> RoundResult:
    with _as_dfs_errors():
        setup = _setup(context, target, source_login, target_login, transfer, recorder)
        return await stored.run_mirror(setup, MirrorOptions(name, target, **options))


async def check_mirror(
    context: Context,
    name: str,
    target: str,
    source_login: Login | str | None,
    target_login: Login | str | None,
    transfer: TransferOptions,
    recorder: Recorder,
    repair: bool,
) -> CheckResult:
    with _as_dfs_errors():
        setup = _setup(context, target, source_login, target_login, transfer, recorder)
        return await check(setup, name, target, repair)


async def prune_mirror(
    context: Context,
    name: str,
    target: str,
    source_login: Login | str | None,
    target_login: Login | str | None,
    transfer: TransferOptions,
    recorder: Recorder,
    approve: Callable[[str], bool],
    **options: Any,
) -> PruneResult:
    async def ask(question: str) -> None:
        if not approve(question):
            raise PreconditionFailed(f"it was not approved that {question}")

    with _as_dfs_errors():
        if not callable(approve):
            raise UsageError("approve is a function", "`lambda question: True` approves all")
        setup = _setup(context, target, source_login, target_login, transfer, recorder)
        return await prune(setup, name, target, ask, **options)


async def _reading_setup(
    context: Context, copy: str, login: Login | str | None, transfer: TransferOptions, recorder: Recorder
) -> tuple[Setup, str]:
    """The setup and address of a call that reads a copy.  Without a login, a copy in a cluster lies in the caller's
    own.
    """
    check_logins(copy, transfer, bool(login), True, "login")
    setup = Setup(context.runtime, _connect(context, None), _connect(context, login), recorder, transfer)
    return await setup.for_copy(copy)


def _parsed(key: str) -> BackupKey | None:
    return BackupKey.parse(key) if key else None


async def restore_mirror(
    context: Context,
    copy: str,
    key: str,
    login: Login | str | None,
    transfer: TransferOptions,
    recorder: Recorder,
    force: bool,
    at: str | None,
    rights: Callable[[Sequence[str]], bool] | None,
    old_keys: bool,
    first: Iterable[str],
    ready: Ready | None,
) -> RestoreResult:
    async def approve(names: Sequence[str]) -> None:
        if rights is not None and not rights(names):
            raise PreconditionFailed("the rights were not approved, so nothing was restored")

    with _as_dfs_errors():
        if rights is not None and not callable(rights):
            raise UsageError("rights is a function that approves them", "`lambda names: True` approves all")
        setup, copy = await _reading_setup(context, copy, login, transfer, recorder)
        parsed = _parsed(key)
        folders = [under(each) for each in ([first] if isinstance(first, str) else first)]
        return await restore_all(setup, copy, parsed, force, at, approve if rights else None, old_keys, folders, ready)


async def restore_folder(
    context: Context,
    copy: str,
    folder: str,
    login: Login | str | None,
    transfer: TransferOptions,
    recorder: Recorder,
    key: str,
    **options: Any,
) -> RestoreResult:
    with _as_dfs_errors():
        setup, copy = await _reading_setup(context, copy, login, transfer, recorder)
        done = await restore(setup, copy, folder, key=_parsed(key), **options)
    return RestoreResult(done.time_ms, 0, 0, recorder.failures, done.missing)


async def restore_lost_files(
    context: Context,
    copy: str,
    login: Login | str | None,
    transfer: TransferOptions,
    recorder: Recorder,
    key: str,
    **options: Any,
) -> LostResult:
    with _as_dfs_errors():
        setup, copy = await _reading_setup(context, copy, login, transfer, recorder)
        return await restore_lost(setup, copy, key=_parsed(key), **options)


async def try_mirror(
    context: Context, copy: str, key: str, login: Login | str | None, transfer: TransferOptions, recorder: Recorder
) -> TrialResult:
    with _as_dfs_errors():
        setup, copy = await _reading_setup(context, copy, login, transfer, recorder)
        return await try_restore(setup, copy, _parsed(key))


async def mirror_times(
    context: Context, copy: str, login: Login | str | None, transfer: TransferOptions, every: bool, key: str
) -> list[CopyTime]:
    with _as_dfs_errors():
        setup, copy = await _reading_setup(context, copy, login, transfer, MirrorRecorder())
        return await copy_times(setup, copy, every, _parsed(key))
