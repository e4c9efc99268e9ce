"""Helpers that the history commands share: arguments that name buckets, and locks as text and as flags."""

import argparse
from datetime import UTC, datetime
from typing import Any

from dfs.cli import flags
from dfs.cli.command import Parser
from dfs.cli.confirm import confirm
from dfs.cli.errors import UsageError
from dfs.cli.output import print_json
from dfs.cli.output import show_time as utc_time
from dfs.client.api import Client
from dfs.client.errors import FileNotFound
from dfs.client.folders import under
from dfs.client.past.history import milliseconds
from dfs.client.past.times import parse_time, show_time
from dfs.protocol.messages.folders import FolderInfo, HistorySettings, PastUsage, top_folder
from dfs.protocol.messages.history import Retention
from dfs.protocol.values import LAST_DATE_MS, Lock, LockMode
from dfs.runtime.interfaces import Runtime

MODES = ("governance", "compliance")
INHERITED = " (inherited from /)"


def top(text: str) -> str:
    """Parse the name of a bucket into its folder, which ends in ``/``, for argparse."""
    folder = under(flags.prefix(text))
    if not folder.strip("/") or folder != top_folder(folder):
        example = top_folder(folder.lstrip("/")) or "photos/"
        raise argparse.ArgumentTypeError(f"{text!r} is not a bucket; name one, such as {example}")
    return folder


def top_or_default(text: str) -> str:
    """Parse the name of a bucket, or ``/`` for the default of all buckets, which is kept in the folder ""."""
    return "" if text == "/" else top(text)


def label(text: str) -> str:
    """Check the label of a snapshot, for argparse."""
    if not 0 < len(flags.prefix(text).encode()) < 256:
        raise argparse.ArgumentTypeError("the label of a snapshot has 1 to 255 bytes")
    return text


def folder_flag(parser: Parser) -> None:
    parser.add_argument("folder", type=top, help="a bucket")


def folder_or_default_flag(parser: Parser) -> None:
    parser.add_argument("folder", type=top_or_default, help="a bucket, or / for the default of all files")


def folder_or_outside_flag(parser: Parser) -> None:
    parser.add_argument("folder", type=top_or_default, help="a bucket, or / for the files outside buckets")


def check_inheriting(options: argparse.Namespace) -> None:
    if options.default and not options.folder:
        raise UsageError("--default is for a bucket", "end the default itself with --off")


def bypass_flag(parser: Parser) -> None:
    parser.add_argument("--bypass", action="store_true", help="override governance mode; needs the right manage")


def version_id(text: str) -> int:
    """Parse an S3 version id for argparse. "null" is 0."""
    return 0 if text == "null" else flags.file_id(text)


async def known_folder(client: Client, folder: str) -> FolderInfo:
    """Return a bucket's settings and usage.  Raises FileNotFound if there is no such bucket, so that a mistyped name
    does not look protected.
    """
    info = await client.folders.info(folder)
    is_set = info.settings.versioning or info.settings.history != HistorySettings()
    if folder and not (info.exists or is_set or info.past != PastUsage()):
        raise FileNotFound(f"there is no folder {folder!r}", "check the name, or make it first with `dfs mkdir`")
    return info


def report(options: argparse.Namespace, text: str, **fields: Any) -> int:
    """Print ``fields`` with --json, and ``text`` otherwise.  Returns the exit code 0."""
    if options.json:
        print_json(fields)
    else:
        print(text)
    return 0


def retention_flags(parser: Parser) -> None:
    parser.add_argument("--mode", choices=MODES, help="lock it; only a lock in governance mode can be bypassed")
    end = parser.add_mutually_exclusive_group()
    end.add_argument("--for", dest="length", type=flags.age, metavar="AGE", help="how long it is locked, such as 30d")
    end.add_argument("--until", metavar="DATE", help="when the lock expires, such as 2030-01-01")


async def retention_of(options: argparse.Namespace, runtime: Runtime) -> Retention | None:
    """Return the retention that --mode with --for or --until asks for, or None.  Compliance mode must be confirmed.
    Raises UsageError, BadTime.
    """
    if (options.mode is None) != (options.length is None and options.until is None):
        raise UsageError("a lock needs --mode, and --for or --until", "as in --mode governance --for 30d")
    if options.mode is None:
        return None
    now = runtime.wall_time()
    end = (
        now + options.length
        if options.length
        else parse_time(options.until, datetime.fromtimestamp(now, UTC)).timestamp()
    )
    if end <= now:
        raise UsageError(f"--until {options.until} is not in the future", "give a later date, or a length with --for")
    retention = Retention(LockMode[options.mode.upper()], milliseconds(end))
    if retention.until_ms > LAST_DATE_MS:
        raise UsageError("a lock must end before the year 10000", "give a shorter length")
    if retention.mode is LockMode.COMPLIANCE:
        until = show_time(retention.until_ms)
        await confirm(options, runtime, f"nobody can remove it before {until}, not even an admin")
    return retention


def lock_text(lock: Lock | None) -> str:
    """Format a lock's retention and legal hold; "" if there is no lock."""
    lock = lock or Lock()
    retention = [f"{lock.mode.name.lower()} until {show_time(lock.until_ms)}"] if lock.mode else []
    return ", ".join(retention + ["legal hold"] * lock.legal_hold)


def lock_document(lock: Lock | None) -> dict[str, Any] | None:
    if lock is None or lock == Lock():
        return None
    mode, until = (lock.mode.name.lower(), utc_time(lock.until_ms)) if lock.mode else (None, None)
    return {"mode": mode, "until": until, "legal_hold": lock.legal_hold}
