"""Implements the calls of ``fs.mirrors`` that copy.  Mirrors documents them."""

from collections.abc import Callable, Iterable, Sequence
from contextlib import nullcontext
from typing import Any

from twisted.logger import Logger

from dfs.client import logins
from dfs.client.backup import stored
from dfs.client.backup.check import check
from dfs.client.backup.options import Connect, MirrorOptions, Setup, check_logins, is_directory
from dfs.client.backup.probe import probe
from dfs.client.backup.prune import prune
from dfs.client.backup.restore.all_buckets import Ready, restore_all
from dfs.client.backup.restore.folder import restore
from dfs.client.backup.restore.local import restore_locally
from dfs.client.backup.restore.lost_files import restore_lost
from dfs.client.backup.restore.named import for_copy
from dfs.client.backup.restore.times import copy_times
from dfs.client.backup.restore.trial import try_restore
from dfs.client.base import BaseClient, ClientOptions, find_meta, make_context
from dfs.client.context import Context
from dfs.client.errors import (
    DFSError,
    PreconditionFailed,
)
from dfs.client.folders import under
from dfs.client.results import (
    CheckResult,
    CopyTime,
    LostResult,
    PruneResult,
    RestoreResult,
    RoundResult,
    TrialResult,
)
from dfs.client.sync.calls import Recorder, as_dfs_errors
from dfs.client.sync.calls import transfer_options as transfer_options
from dfs.client.sync.options import TransferOptions
from dfs.protocol.messages import MirrorTarget, TargetSecrets, TargetVerdict
from dfs.protocol.security.backup_keys import BackupKey
from dfs.protocol.security.logins import Login
from dfs.runtime.errors import UsageError

_log = Logger()


class MirrorRecorder(Recorder):
    """A Recorder that logs warnings and outages.  A mirror may run for ever, so no result could carry them."""

    def warn(self, message: str, hint: str = "") -> None:
        _log.warn("{text}", text=f"{message}; {hint}" if hint else message)

    def problem(self, error: DFSError, hint: str) -> None:
        self.warn(error.message, hint)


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
    with as_dfs_errors():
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
    with as_dfs_errors():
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

    with as_dfs_errors():
        if not callable(approve):
            raise UsageError("approve is a function", "`lambda question: True` approves all")
        setup = _setup(context, target, source_login, target_login, transfer, recorder)
        return await prune(setup, name, target, ask, **options)


def _reading_setup(
    context: Context, copy: str, login: Login | str | None, transfer: TransferOptions, recorder: Recorder
) -> Setup:
    """The setup of a call that reads a copy.  Without a login, a copy in a cluster lies in the caller's own."""
    check_logins(copy, transfer, bool(login), True, "login")
    return Setup(context.runtime, _connect(context, None), _connect(context, login), recorder, transfer)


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

    with as_dfs_errors():
        if rights is not None and not callable(rights):
            raise UsageError("rights is a function that approves them", "`lambda names: True` approves all")
        setup, copy = await for_copy(_reading_setup(context, copy, login, transfer, recorder), copy)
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
    with as_dfs_errors():
        setup, copy = await for_copy(_reading_setup(context, copy, login, transfer, recorder), copy)
        if is_directory(folder):
            force, at = options["force"], options["at"]
            done = await restore_locally(setup, copy, context.disk, folder, force, at, _parsed(key))
        else:
            done = await restore(setup, copy, folder, key=_parsed(key), **options)
    return RestoreResult(done.time_ms, 0, 0, recorder.failures + done.is_torn, done.missing)


async def restore_lost_files(
    context: Context,
    copy: str,
    login: Login | str | None,
    transfer: TransferOptions,
    recorder: Recorder,
    key: str,
    **options: Any,
) -> LostResult:
    with as_dfs_errors():
        setup, copy = await for_copy(_reading_setup(context, copy, login, transfer, recorder), copy)
        return await restore_lost(setup, copy, key=_parsed(key), **options)


async def try_mirror(
    context: Context, copy: str, key: str, login: Login | str | None, transfer: TransferOptions, recorder: Recorder
) -> TrialResult:
    with as_dfs_errors():
        return await try_restore(_reading_setup(context, copy, login, transfer, recorder), copy, _parsed(key))


async def mirror_times(
    context: Context, copy: str, login: Login | str | None, transfer: TransferOptions, every: bool, key: str
) -> list[CopyTime]:
    with as_dfs_errors():
        setup, copy = await for_copy(_reading_setup(context, copy, login, transfer, MirrorRecorder()), copy)
        return await copy_times(setup, copy, every, _parsed(key))
