"""`dfs lock`: object lock for versions and snapshots."""

import argparse
from typing import Any

from attrs import evolve

from dfs.cli import flags
from dfs.cli.command import Action, Command, Parser
from dfs.cli.confirm import confirm, yes_flag
from dfs.cli.errors import UsageError
from dfs.cli.history import shared
from dfs.cli.history.shared import known_folder, lock_document, lock_text, report
from dfs.cli.output import printable
from dfs.client.admin.users import require_actions
from dfs.client.api import Client
from dfs.client.folders import under
from dfs.client.past.history import milliseconds
from dfs.protocol import messages as m
from dfs.protocol.messages.folders import Locking, top_folder
from dfs.protocol.messages.history import Retention
from dfs.protocol.values import Lock, LockMode
from dfs.runtime.interfaces import Runtime
from dfs.runtime.units import format_duration


def locking_text(locking: Locking | None) -> str:
    if locking is None:
        return "not enabled"
    if not locking.mode:
        return "enabled; new versions are locked only on request"
    length = format_duration(locking.default_ms / 1000)
    return f"enabled; new versions are locked in {locking.mode.name.lower()} mode for {length}"


def locking_document(locking: Locking | None) -> dict[str, Any] | None:
    if locking is None:
        return None
    return {
        "mode": locking.mode.name.lower() if locking.mode else None,
        "default_seconds": locking.default_ms / 1000,
        "longest_seconds": locking.longest_ms / 1000,
    }


def _report_folder(options: argparse.Namespace, folder: str, locking: Locking | None) -> int:
    message = f"locks in {printable(folder)} are {locking_text(locking)}"
    return report(options, message, folder=folder, locking=locking_document(locking))


def _report_lock(options: argparse.Namespace, name: str, lock: Lock | None) -> int:
    return report(options, f"{printable(name)}: {lock_text(lock) or 'not locked'}", name=name, lock=lock_document(lock))


async def enable(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    """`dfs lock enable`: allow object lock in a bucket, and set its default.  Settings that no flag names stay as they
    are.
    """
    folder = options.folder
    former = (await known_folder(client, folder)).settings.locking
    if options.off and former is None:
        return _report_folder(options, folder, None)
    locking = former or Locking()
    if options.mode or options.no_default or options.off:
        mode = LockMode[(options.mode or "none").upper()]
        locking = evolve(locking, mode=mode, default_ms=milliseconds(options.length or 0))
    if options.longest:
        locking = evolve(locking, longest_ms=milliseconds(options.longest))
    if locking.mode is LockMode.COMPLIANCE and locking.default_ms > locking.longest_ms:
        longest = format_duration(locking.longest_ms / 1000)
        raise UsageError(f"a lock in compliance mode lasts at most {longest} here", "raise that with --longest")
    consequences = [] if former else [f"{printable(folder)} will have versioning and locks for good"]
    if options.mode == "compliance":
        consequences.append(f"nobody can remove a new version for {format_duration(options.length)}, not even an admin")
    if consequences:
        await confirm(options, runtime, ", and ".join(consequences))
    await require_actions(client.users, m.Action.PUT_LOCKING, folder)
    await client.versions.enable(folder)
    await client.versions.set_locking(folder, locking)
    return _report_folder(options, folder, locking)


async def change(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    """`dfs lock set`: change the retention or the legal hold of a version or a snapshot."""
    retention = Retention(LockMode.NONE, 0) if options.remove else await shared.retention_of(options, runtime)
    changes: dict[str, Any] = {"retention": retention, "legal_hold": options.hold, "bypass": options.bypass}
    if options.snapshot:
        snapshot = await client.history.lock_snapshot(options.name, options.snapshot, **changes)
        return _report_lock(options, snapshot.label, snapshot.lock)
    info = await client.versions.set_lock(options.name, options.version_id, **changes)
    return _report_lock(options, info.name, info.lock)


async def show(client: Client, options: argparse.Namespace) -> int:
    """`dfs lock show`: print the lock of a file, or the default of a bucket."""
    folder = under(options.name)
    if folder == top_folder(folder) and options.version_id is None:
        return _report_folder(options, folder, (await known_folder(client, folder)).settings.locking)
    reader = client if options.version_id is None else client.at_version(options.version_id)
    return _report_lock(options, options.name, (await reader.stat(options.name)).lock)


def _enable_flags(parser: Parser) -> None:
    shared.folder_flag(parser)
    default = parser.add_mutually_exclusive_group()
    default.add_argument("--mode", choices=shared.MODES, help="lock every new version in this mode")
    default.add_argument("--no-default", action="store_true", help="allow locks, but lock new versions only on request")
    default.add_argument("--off", action="store_true", help="stop locking new versions by default")
    parser.add_argument("--for", dest="length", type=flags.age, metavar="AGE", help="for this long, such as 30d")
    parser.add_argument(
        "--longest", type=flags.age, metavar="AGE", help="the longest lock in compliance mode (default: ten years)"
    )
    yes_flag(parser)


def _check_enable(options: argparse.Namespace) -> None:
    if options.off and options.longest:
        raise UsageError("give either --longest or --off, not both", "")
    if (options.mode is None) != (options.length is None):
        raise UsageError("a default lock needs both --mode and --for", "as in --mode governance --for 30d")


def _show_flags(parser: Parser) -> None:
    parser.add_argument("name", type=flags.prefix, help="a file, or a bucket")
    parser.add_argument("--version-id", type=shared.version_id, metavar="ID", help="this S3 version of the file")


def _set_flags(parser: Parser) -> None:
    _show_flags(parser)
    parser.add_argument("--snapshot", type=shared.label, metavar="LABEL", help="this snapshot of the bucket")
    shared.retention_flags(parser)
    parser.add_argument("--remove", action="store_true", help="remove the retention; before its date, add --bypass")
    parser.add_argument("--hold", action=argparse.BooleanOptionalAction, help="set or lift a legal hold")
    parser.add_argument("--off", action="store_true", help="the same as --remove; with --hold, lift the hold instead")
    shared.bypass_flag(parser)
    yes_flag(parser)


def _check_set(options: argparse.Namespace) -> None:
    if options.off and options.hold:
        options.hold = False
    elif options.off:
        options.remove = True
    retains = options.mode or options.length or options.until
    if not (retains or options.remove) and options.hold is None:
        raise UsageError("say what to change", "as in --mode governance --for 30d, or --hold")
    if retains and options.remove:
        raise UsageError(f"give either a retention or {'--off' if options.off else '--remove'}, not both", "")
    if options.snapshot and options.version_id is not None:
        raise UsageError("give either --snapshot or --version-id, not both", "")
    if options.name.endswith("/") and not options.snapshot:
        raise UsageError(
            "a folder has no lock itself", "name a file or add --snapshot; `dfs lock enable` sets a default"
        )


LOCK = (
    Action("enable", "Allow locks in a bucket, and set its default.", Command(enable, _enable_flags, _check_enable)),
    Action("set", "Lock a file's version or a snapshot, or change its lock.", Command(change, _set_flags, _check_set)),
    Action("show", "Show the lock of a file, or the default of a bucket.", Command(show, _show_flags)),
)
