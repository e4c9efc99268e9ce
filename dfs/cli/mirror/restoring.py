"""`dfs mirror restore` and `dfs mirror promote`: the actions that bring files back from a copy."""

from __future__ import annotations

import argparse
from contextlib import nullcontext

from dfs.cli.command import Command, Parser
from dfs.cli.confirm import confirm as ask_user
from dfs.cli.confirm import yes_flag
from dfs.cli.files.past import TIMES
from dfs.cli.history import shared
from dfs.cli.mirror.clusters import AGAIN, check_sides, parse_folder, parse_place, setup_of, transfer_flags
from dfs.cli.mirror.key_file import read_key
from dfs.cli.mirror.records import check_scope
from dfs.cli.output import Bar, count, printable, show_time
from dfs.cli.sync import Printer
from dfs.client.api import Client
from dfs.client.sync.mirror import recover
from dfs.client.sync.mirror.options import (
    Setup,
    prefix_of,
)
from dfs.client.sync.mirror.restore_all import restore_all
from dfs.client.sync.options import SCHEME, TransferOptions
from dfs.runtime.interfaces import Runtime
from dfs.runtime.options import REPLICATION
from dfs.runtime.settings import Settings

NEW_KEYS = """The S3 keys of users work as before, and so do those from DFS_ACCESS_KEY or MINIO_ROOT_USER.
In a new cluster, two kinds of key must be replaced:
  a `login1:` line: `dfs user key NAME` prints a new one
  the key that `dfs login --s3` printed for admin: that command prints the new one"""


async def promote(client: Client, options: argparse.Namespace, settings: Settings, runtime: Runtime, bar: Bar) -> int:
    async def ask(names: int) -> None:
        changed = f"{count(names, 'name')} changed after the last finished round"
        await ask_user(options, runtime, f"{changed}, and without --keep-newer that is undone")

    def own() -> nullcontext[Client]:
        return nullcontext(client)

    prefix = prefix_of(options.folder)
    transfer = TransferOptions(replication=settings.chosen(REPLICATION))
    setup = Setup(runtime, own, own, Printer(options.json, bar), transfer)
    done = await recover.promote(setup, options.folder, options.keep_newer, None if options.yes else ask)
    time = None if done.time_ms is None else show_time(done.time_ms)
    text = f"{prefix} is ready for use" if done.is_complete else f"{prefix} is promoted, but it is not complete"
    text += f"; it holds {done.folder} as of {time}" if time else ""
    text += f"; the changes of {count(done.undone, 'name')} after that were undone" if done.undone else ""
    outcome = {"undone": done.undone, "missing": done.missing, "complete": done.is_complete}
    shared.report(options, printable(text), folder=prefix, time=time, **outcome)
    return int(not done.is_complete)


async def restore(options: argparse.Namespace, settings: Settings, runtime: Runtime, bar: Bar) -> int:
    printer = Printer(options.json, bar)
    setup = setup_of(options, settings, runtime, printer)
    if options.all:
        return await _restore_all(options, setup, printer)
    done = await recover.restore(
        setup, options.target, options.folder, options.force, options.at, options.without_locks
    )
    time = "" if done.time_ms is None else f" as of {show_time(done.time_ms)}"
    is_complete = done.is_complete and not printer.tally.code()
    title = printable(f"{done.folder}{time} to {options.folder}") + ("" if is_complete else ", not complete")
    return printer.tally.finish(title, missing=done.missing, complete=is_complete) or int(not is_complete)


async def _restore_all(options: argparse.Namespace, setup: Setup, printer: Printer) -> int:
    key = read_key(options.backup_key) if options.backup_key else None
    done = await restore_all(setup, options.target, key, options.force, options.at)
    title = f"{count(done.buckets, 'bucket')} and {count(done.users, 'user')}"
    title += "" if done.time_ms is None else f" as of {show_time(done.time_ms)}"
    title += "" if done.is_complete else ", not complete"
    outcome = {"buckets": done.buckets, "users": done.users, "missing": done.missing, "complete": done.is_complete}
    code = printer.tally.finish(title, **outcome)
    if done.is_complete and not options.json:
        print(NEW_KEYS)
    return code or int(not done.is_complete)


def _promote_flags(parser: Parser) -> None:
    parser.add_argument("folder", type=parse_folder, help=f"the copy in this cluster, as {SCHEME}FOLDER")
    parser.add_argument("--keep-newer", action="store_true", help="keep what changed after the last finished round")
    yes_flag(parser)


def _restore_flags(parser: Parser) -> None:
    parser.add_argument("target", metavar="copy", type=parse_place, help="the target of the former mirror")
    text = f"the folder of this cluster that gets it, as {SCHEME}FOLDER, unless --all is given"
    parser.add_argument("folder", nargs="?", type=parse_folder, help=text)
    parser.add_argument("--all", action="store_true", help="restore all buckets of a mirror that was added with --all")
    parser.add_argument("--backup-key", metavar="FILE", help="with --all: restore the users and their keys too")
    parser.add_argument("-f", "--force", action="store_true", help="replace files that differ from the copy")
    parser.add_argument("--at", metavar="TIME", help=f"take the copy as it was at this time, {TIMES}")
    text = "restore a folder that had object lock into one that does not lock new files"
    parser.add_argument("--without-locks", action="store_true", help=text)
    transfer_flags(parser, "the cluster that has the copy")


def _check_restore(options: argparse.Namespace) -> None:
    check_scope(options, f"{SCHEME}photos")
    check_sides(options, "--from FILE", may_be_one=options.at is not None or options.all)


PROMOTE = Command(promote, _promote_flags)
RESTORE = Command(restore, _restore_flags, _check_restore, progress="restore", if_interrupted=AGAIN)
