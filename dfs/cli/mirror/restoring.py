"""`dfs mirror restore`, `times` and `promote`: the actions that bring files back from a copy."""

import argparse
import os
import sys
from collections.abc import Sequence
from contextlib import nullcontext

from attrs import asdict

from dfs.cli.command import Command, Parser
from dfs.cli.confirm import confirm as ask_user
from dfs.cli.confirm import yes_flag
from dfs.cli.errors import UsageError
from dfs.cli.files.past import TIMES
from dfs.cli.history import shared
from dfs.cli.mirror.clusters import (
    AGAIN,
    check_reading_flags,
    check_sides,
    key_flags,
    parse_folder,
    parse_place,
    read_service_keys,
    reading_flags,
    setup_of,
    transfer_flags,
)
from dfs.cli.mirror.key_file import read_key
from dfs.cli.output import Bar, count, print_json, printable, show_time
from dfs.cli.sync import Printer
from dfs.client.api import Client
from dfs.client.backup.options import (
    Setup,
    is_directory,
    names_mirror,
    prefix_of,
)
from dfs.client.backup.restore import folder as recover
from dfs.client.backup.restore.all_buckets import restore_all
from dfs.client.backup.restore.local import restore_locally
from dfs.client.backup.restore.lost_files import restore_lost
from dfs.client.backup.restore.named import for_copy
from dfs.client.backup.restore.repositories import UNFINISHED
from dfs.client.backup.restore.times import copy_times
from dfs.client.errors import FileExists
from dfs.client.many_files.many import Ended
from dfs.client.past.times import show_time as show_local_time
from dfs.client.sync.options import SCHEME, TransferOptions
from dfs.disk.real import RealDisk
from dfs.protocol.security.backup_keys import BackupKey
from dfs.runtime.interfaces import Runtime
from dfs.runtime.options import REPLICATION
from dfs.runtime.settings import Settings

EXAMPLES = """examples:
  dfs mirror restore cloud --lost                                         the files that cannot be read
  dfs mirror restore cloud/photos/2026/a.jpg dfs:found --at 2d            one file or folder, as of a time
  dfs mirror restore /mnt/usb/photos/2026 ./found --backup-key backup.key   to this machine, without a cluster
  dfs mirror restore s3://backup/photos dfs:photos                        one bucket
  dfs mirror restore s3://backup --all --backup-key backup.key            everything"""
IN_THE_TRASH = "The trash or the history may still keep the damaged files. `dfs fsck` says how to erase them."
KEYS_WORK = "The S3 keys of users work as before, and so do those from DFS_ACCESS_KEY or MINIO_ROOT_USER."
NEW_KEYS = """In a new cluster, two kinds of key must be replaced:
  a `login1:` line: `dfs user key NAME` prints a new one
  the key that `dfs login --s3` printed for admin: that command prints the new one"""


class _RestorePrinter(Printer):
    """A Printer that also remembers the files which were left alone, because another file has their name."""

    taken = 0
    first_taken = ""

    def ended(self, end: Ended) -> None:
        super().ended(end)
        if isinstance(end.error, FileExists):
            self.taken += 1
            self.first_taken = self.first_taken or end.name


def _key(options: argparse.Namespace) -> BackupKey | None:
    return read_key(options.backup_key) if options.backup_key else None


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
    printer = _RestorePrinter(options.json, bar)
    setup, options.target = await for_copy(setup_of(options, settings, runtime, printer), options.target)
    if options.lost:
        return await _restore_lost(options, setup, printer)
    if options.all:
        return await _restore_all(options, setup, printer)
    key = _key(options)
    if is_directory(options.folder):
        done = await restore_locally(setup, options.target, RealDisk(), options.folder, options.force, options.at, key)
    else:
        done = await recover.restore(
            setup, options.target, options.folder, options.force, options.at, options.without_locks, key
        )

    counts = printer.tally.counts
    are_all_taken = 0 < printer.taken == counts["failed"] + counts["files"] + counts["skipped"]
    if are_all_taken and not options.json:
        others = f"and {count(printer.taken - 1, 'other file')} exist" if printer.taken > 1 else "exists"
        printer.say(f"Nothing was restored, because {printer.first_taken} {others}.")
        return printer.tally.code()
    time = "" if done.time_ms is None else f" as of {show_time(done.time_ms)}"
    is_complete = done.is_complete and not printer.tally.code()
    title = printable(f"{done.folder}{time} to {options.folder}") + ("" if is_complete else ", not complete")
    return printer.tally.finish(title, missing=done.missing, complete=is_complete) or int(not is_complete)


async def _restore_lost(options: argparse.Namespace, setup: Setup, printer: Printer) -> int:
    done = await restore_lost(setup, options.target, options.folder, options.force, options.at, _key(options))
    if not done.restored and not done.failed and not options.json:
        printer.say("no file is known to be unreadable. To check all files for damage, run `dfs fsck --repair`")
        return 0
    title = f"restored {done.restored} of {count(done.restored + done.failed, 'unreadable file')}"
    code = printer.tally.finish(title, complete=done.is_complete)
    if done.restored and not options.json:
        print(IN_THE_TRASH)
    return code


async def _restore_all(options: argparse.Namespace, setup: Setup, printer: Printer) -> int:
    async def approve(names: Sequence[str]) -> None:
        for name in names:
            printer.say(f"--rights adds {name}", adds=name)
        if names:
            await ask_user(options, setup.runtime, "the restore adds these rights and settings to a cluster in use")

    def ready(buckets: Sequence[str]) -> None:
        printer.say(f"ready for use: {', '.join(buckets) or 'no bucket'}; the other buckets follow", ready=buckets)
        sys.stdout.flush()

    key = _key(options)
    rights = approve if options.rights else None
    done = await restore_all(
        setup, options.target, key, options.force, options.at, rights, options.old_keys, options.first, ready
    )
    title = count(done.buckets, "bucket") + f" and {count(done.users, 'user')}" * done.has_rights
    title += "" if done.time_ms is None else f" as of {show_time(done.time_ms)}"
    title += "" if done.is_complete else ", not complete"
    outcome = {"buckets": done.buckets, "users": done.users, "missing": done.missing, "complete": done.is_complete}
    dates = {"time_ms": done.time_ms, "lagging": done.lagging}
    code = printer.tally.finish(title, **outcome, **dates, rights=done.has_rights, keys_left_out=done.keys_left_out)
    if done.is_complete and done.has_rights and key and not options.json:
        left_out = f"{count(done.keys_left_out, 'key')} of the backup did not come back. The other S3 keys work."
        print(left_out if done.keys_left_out else KEYS_WORK, NEW_KEYS, sep="\n")
    return code or int(not done.is_complete)


async def times(options: argparse.Namespace, settings: Settings, runtime: Runtime, bar: Bar) -> int:
    setup = setup_of(options, settings, runtime, Printer(options.json, bar))
    setup, address = await for_copy(setup, options.target)
    found = await copy_times(setup, address, options.every, _key(options))
    if options.json:
        for each in found:
            print_json(asdict(each) | {"time": show_time(each.time_ms)})
    elif found:
        width = max(len(each.at) for each in found)
        print(f"{'--at':<{width}}  gives the files as they were at")
        for each in found:
            reason = "the round has not finished" if each.at == UNFINISHED else "a bucket had no copy yet"
            time = show_local_time(each.time_ms) if each.time_ms else f"no time: {reason}"
            print(printable(f"{each.at:<{width}}  {time}"))
    else:
        print("the target has no complete backup")
    return 0


def _address(text: str) -> str:
    """Check the address of a copy, or of a file or folder in one, for argparse."""
    if names_mirror(text):
        return text
    if not text.startswith(SCHEME):
        return parse_place(text)
    folder = parse_folder(text)
    return folder if text.endswith("/") else folder.removesuffix("/")


def _destination(text: str) -> str:
    """Check the folder that gets the files, for argparse.  One of this machine becomes an absolute path."""
    if text.startswith(SCHEME):
        return parse_folder(text)
    if text.partition("/")[0] not in ("", ".", "..") or not text:
        hint = f"write {SCHEME}FOLDER for a folder of the cluster, or ./FOLDER for one of this machine"
        raise UsageError(f"{text!r} does not say where the folder is", hint)
    return os.path.abspath(text)


def _promote_flags(parser: Parser) -> None:
    parser.add_argument("folder", type=parse_folder, help=f"the copy in this cluster, as {SCHEME}FOLDER")
    parser.add_argument("--keep-newer", action="store_true", help="keep what changed after the last finished round")
    yes_flag(parser)


def _restore_flags(parser: Parser) -> None:
    parser.epilog = EXAMPLES
    add = parser.add_argument
    add("target", metavar="copy", type=_address, help="the name or the target of a mirror; /PATH may follow")
    text = f"where the files go: {SCHEME}FOLDER in this cluster, or ./FOLDER on this machine; not with --all"
    add("folder", nargs="?", type=_destination, help=text)
    add("--lost", action="store_true", help="restore only the files that cannot be read, and check their digests")
    add("--all", action="store_true", help="restore all buckets of a mirror that was added with --all")
    add(
        "--backup-key", metavar="FILE", help="opens an encrypted backup, and with --all brings the users and their keys"
    )
    text = "with --all: restore these buckets and the users before the other buckets"
    add("--first", nargs="+", action="extend", default=[], type=shared.top, metavar="BUCKET", help=text)
    text = "with --all: give the users, public access and other settings also to a cluster in use; it names them first"
    add("--rights", action="store_true", help=text)
    add("--old-keys", action="store_true", help="with --rights and --at: also the keys that the newest backup lacks")
    add("-f", "--force", action="store_true", help="replace files that differ from the copy")
    add("--at", metavar="TIME", help=f"take the copy as it was at this time, {TIMES}")
    text = "restore a folder that had object lock into one that does not lock new files"
    add("--without-locks", action="store_true", help=text)
    yes_flag(parser)
    key_flags(parser)
    transfer_flags(parser, "the cluster that has the copy")


def _check_restore(options: argparse.Namespace) -> None:
    if options.lost:
        others = {
            "--rights": options.rights,
            "--first": options.first,
            "--without-locks": options.without_locks,
        }
        if flag := next(filter(others.get, others), ""):
            raise UsageError(f"{flag} does not go with --lost", "--lost changes nothing but the bytes of lost files")
    if options.all and options.folder:
        raise UsageError("--all restores each bucket under its own name", "leave the folder out, or name one bucket")
    if not (options.all or options.lost or options.folder):
        hint = f"add a folder such as {SCHEME}docs/found or ./found. To restore every bucket, give --all"
        raise UsageError("say where to put the files", hint)
    is_local = is_directory(options.folder or "")
    if is_local and (options.lost or options.without_locks):
        flag = "--lost" if options.lost else "--without-locks"
        raise UsageError(f"{flag} works only in a cluster", f"leave it out, or name a folder as {SCHEME}FOLDER")
    if options.rights and not options.all:
        raise UsageError("--rights works only with --all", "the copy of one bucket has no users")
    if options.first and not options.all:
        raise UsageError("--first works only with --all", "it chooses the order of the buckets")
    if options.old_keys and not (options.at and options.backup_key and options.rights):
        raise UsageError("--old-keys works only with --at, --backup-key and --rights", "")
    read_service_keys(options)
    check_sides(options, "--from FILE", may_be_one=options.at is not None or options.all or options.lost or is_local)


def _times_flags(parser: Parser) -> None:
    add = parser.add_argument
    add("target", metavar="copy", type=_address, help="the name or the target of a mirror; /BUCKET may follow")
    add("--every", action="store_true", help="list every round, not one an hour for a day and then one a day")
    add("--backup-key", metavar="FILE", help="opens an encrypted backup")
    reading_flags(parser)


PROMOTE = Command(promote, _promote_flags)
RESTORE = Command(restore, _restore_flags, _check_restore, progress="restore", if_interrupted=AGAIN)
TIMES_KEPT = Command(times, _times_flags, check_reading_flags, needs_cluster=False)
