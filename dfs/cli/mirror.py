"""`dfs mirror`: its actions, their flags, and what they print.  dfs.client.sync.mirror does the work."""

from __future__ import annotations

import argparse
import os
import re
import sys
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from functools import partial

from attrs import asdict

from dfs.cli import flags
from dfs.cli.command import Action, Command, Parser
from dfs.cli.commands.status import folder_title, mirror_line
from dfs.cli.confirm import confirm as ask_user
from dfs.cli.confirm import yes_flag
from dfs.cli.connect import folder_login, meta_addresses, open_client
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.files.past import TIMES
from dfs.cli.history import shared
from dfs.cli.output import Bar, count, print_json, printable, show_time
from dfs.cli.sync import Printer, service_flags, transfer_options
from dfs.client import logins
from dfs.client.admin.mirrors import ALARM_AFTER
from dfs.client.api import Client
from dfs.client.errors import BadRequest, DFSError, FileExists, FileNotFound, Forbidden
from dfs.client.folders import under
from dfs.client.health.words import without_figures
from dfs.client.results import Mismatch, RoundResult
from dfs.client.sync.mirror import check as checking
from dfs.client.sync.mirror import recover
from dfs.client.sync.mirror.options import (
    DEFAULT_INTERVAL,
    MIN_RATE_LIMIT,
    MirrorOptions,
    Setup,
    check_location,
    check_logins,
    prefix_of,
)
from dfs.client.sync.mirror.restore_all import restore_all
from dfs.client.sync.mirror.whole import MirrorRunner
from dfs.client.sync.options import S3, SCHEME, TransferOptions
from dfs.codec.text import text_of
from dfs.protocol.errors import UnknownRequest, VersionMismatch
from dfs.protocol.messages.mirrors import ALL_BUCKETS, RESTORED
from dfs.protocol.security.backup_keys import KEY_LENGTH, BackupKey
from dfs.runtime.interfaces import Runtime
from dfs.runtime.options import META, REPLICATION
from dfs.runtime.settings import Settings
from dfs.runtime.units import format_size

MAX_REPORTED = 10_000
AGAIN = "run the same command again to continue"
MAX_KEY_FILE = 64 << 10  # bytes
REFUSALS = (BadRequest, FileExists, FileNotFound, Forbidden, UnknownRequest, VersionMismatch)
"""After any other error, the mirror may have been added."""

KEEP_KEY = "Copy it to another place now. Without it a restore brings the files, but no users and no keys."
NEW_KEYS = """The S3 keys of users work as before, and so do those from DFS_ACCESS_KEY or MINIO_ROOT_USER.
In a new cluster, two kinds of key must be replaced:
  a `login1:` line: `dfs user key NAME` prints a new one
  the key that `dfs login --s3` printed for admin: that command prints the new one"""
EXAMPLES = """examples:
  dfs mirror run NAME s3://backup --profile offsite          a mirror of all buckets
  dfs mirror run NAME s3://backup/photos --profile offsite   to a bucket
  dfs mirror run NAME dfs:photos --from first.login          typed at the second site
  dfs mirror run NAME dfs:photos --to second.login           typed at the first site"""


class Journal(Printer):
    """Prints the progress of a running mirror: a line for each round that did something, and each problem once.

    :param reports_all: also the rounds in which nothing changed.
    """

    def __init__(self, as_json: bool, bar: Bar, reports_all: bool) -> None:
        super().__init__(as_json, bar)
        self._reports_all = reports_all
        self._problem = ""
        self._reported: set[str] = set()

    def failed(self, name: str, error: DFSError) -> None:
        if name not in self._reported:
            if len(self._reported) == MAX_REPORTED:
                self._reported.clear()
            self._reported.add(name)
            self.warn(f"{name}: {error.message}", "", error.exit_code)

    def problem(self, error: DFSError, hint: str) -> None:
        if (subject := without_figures(error.message)) != self._problem:
            self._problem = subject
            self.warn(error.message, hint, error.exit_code)

    def round_ended(self, result: RoundResult) -> None:
        if result.finished:
            self._problem = ""
        if self._reports_all or result.compared_all or result.files or result.deleted:
            parts = [f"copied {count(result.files, 'file')} ({format_size(result.bytes)})"]
            parts += [f"{result.deleted} deleted"] * bool(result.deleted)
            parts += [f"{result.refused} refused"] * bool(result.refused) + ["not finished"] * (not result.finished)
            sums = {name: value for name, value in asdict(result).items() if name not in ("folder", "time_ms")}
            time = show_time(result.time_ms)
            title = folder_title(result.folder)
            self.say(f"{title} as of {time}: {', '.join(parts)}", time=time, folder=result.folder, **sums)
            sys.stdout.flush()


class _Differences(Printer):
    def differs(self, found: Mismatch) -> None:
        self.say(f"{found.kind:<9}  {found.name}", name=found.name, difference=found.kind)


OwnLogin = Callable[[], logins.Login] | None
"""Gives the login for the command's own cluster, if the flags do not."""


def _client(
    options: argparse.Namespace, settings: Settings, runtime: Runtime, own: OwnLogin, path: str | None
) -> Client:
    """Open a client for the cluster of the login in the file ``path``, or else for the command's own cluster.  Raises
    CommandFailed, SettingError.
    """
    if not path and own is None:
        addresses = meta_addresses(options, settings, META)
        return open_client(addresses, settings, runtime, folder_login(options, addresses))
    login = logins.read(path) if path else own and own()
    if login is None:
        raise CommandFailed(f"cannot read {path}", "it should hold the login that `dfs user add` printed", 2)
    return open_client(list(login.meta), settings, runtime, login)


def _logins(options: argparse.Namespace) -> tuple[str | None, str | None]:
    """Return the login files that the flags name: for the cluster of the mirrored folder, and for that of the copy."""
    return (None, options.source_login) if options.action == "restore" else (options.source_login, options.target_login)


def setup_of(
    options: argparse.Namespace, settings: Settings, runtime: Runtime, printer: Printer, own: OwnLogin = None
) -> Setup:
    folder, copy = (partial(_client, options, settings, runtime, own, path) for path in _logins(options))
    return Setup(runtime, folder, copy, printer, transfer_options(options, settings))


def mirror_options(options: argparse.Namespace) -> MirrorOptions:
    return MirrorOptions(options.name, options.target, options.limit, options.interval, options.once, options.take_over)


async def run(options: argparse.Namespace, settings: Settings, runtime: Runtime, bar: Bar) -> int:
    setup = setup_of(options, settings, runtime, Journal(options.json, bar, options.once))
    return int(not (await MirrorRunner(setup, mirror_options(options)).run()).is_complete)


async def check(options: argparse.Namespace, settings: Settings, runtime: Runtime, bar: Bar) -> int:
    printer = _Differences(options.json, bar)
    setup = setup_of(options, settings, runtime, printer)
    result = await checking.check(setup, options.name, options.target, options.repair)
    sums = asdict(result)
    printer.say(", ".join(f"{number} {kind}" for kind, number in sums.items() if number or kind == "same"), **sums)
    return int(not result.is_equal)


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
    key = _read_key(options.backup_key) if options.backup_key else None
    done = await restore_all(setup, options.target, key, options.force, options.at)
    title = f"{count(done.buckets, 'bucket')} and {count(done.users, 'user')}"
    title += "" if done.time_ms is None else f" as of {show_time(done.time_ms)}"
    title += "" if done.is_complete else ", not complete"
    outcome = {"buckets": done.buckets, "users": done.users, "missing": done.missing, "complete": done.is_complete}
    code = printer.tally.finish(title, **outcome)
    if done.is_complete and not options.json:
        print(NEW_KEYS)
    return code or int(not done.is_complete)


def _read_key(path: str) -> BackupKey:
    """Read the backup key from this file.  Raises CommandFailed."""
    try:
        with open(path, "rb") as file:
            return BackupKey.parse(text_of(file.read(MAX_KEY_FILE), has_notes=True))
    except OSError as error:
        raise CommandFailed(f"cannot read {path}: {error.strerror}", "name the file with the backup key", 2) from None
    except BadRequest as error:
        raise CommandFailed(f"{path}: {error.message}", error.hint, 2) from None


def _make_key_file(path: str, runtime: Runtime) -> bool:
    """Write a new key to this file, unless the file exists.  Returns whether it did.  Raises CommandFailed."""
    try:
        with open(path, "x", encoding="ascii", opener=partial(os.open, mode=0o600)) as file:
            file.write(BackupKey(runtime.entropy(KEY_LENGTH)).line() + "\n")
            file.flush()
            os.fsync(file.fileno())
    except FileExistsError:
        return False  # a mirror that goes on after a restore keeps its key
    except OSError as error:
        raise CommandFailed(f"cannot write {path}: {error.strerror}", "name another file for the key", 2) from None
    return True


async def _add_all(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    path = options.backup_key
    is_new = _make_key_file(path, runtime)  # the key is on disk before the cluster uses it
    key = _read_key(path).line()
    try:
        await client.mirrors.add_all(options.name, key=key, user=options.user, alarm_after=options.alarm_after)
    except REFUSALS:
        if is_new:  # it opens nothing, and could be taken for the key of a mirror that exists
            os.unlink(path)
        raise

    text = f"added the mirror {options.name} of all buckets and users; `dfs mirror run` does the copying\n"
    if is_new:
        text += f"A new backup key is in {printable(path)}. {KEEP_KEY}"
    else:
        text += f"It uses the backup key that is in {printable(path)} already. Keep a copy in another place."
    return shared.report(options, text, name=options.name, folder=ALL_BUCKETS, backup_key=path, new_key=is_new)


async def exempt(client: Client, options: argparse.Namespace) -> int:
    await client.mirrors.exempt(options.bucket, not options.off)
    what = "a backup is expected again" if options.off else "no backup is needed"
    text = printable(f"{folder_title(options.bucket)}: {what}")
    return shared.report(options, text, folder=options.bucket, exempt=not options.off)


async def add(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    if options.all:
        return await _add_all(client, options, runtime)
    await shared.known_folder(client, options.folder)
    await client.mirrors.add(options.name, options.folder, user=options.user, alarm_after=options.alarm_after)
    text = f"added the mirror {options.name} of {printable(options.folder)}; `dfs mirror run` does the copying"
    return shared.report(options, text, name=options.name, folder=options.folder)


async def show(client: Client, options: argparse.Namespace) -> int:
    mirrors = [asdict(each) for each in await client.mirrors.list()]
    if options.json:
        for each in mirrors:
            print_json(each)
    else:
        print("\n".join(map(mirror_line, mirrors)) or "there is no mirror; `dfs mirror add` adds one")
    return 0


async def remove(client: Client, options: argparse.Namespace) -> int:
    await client.mirrors.remove(options.name)
    return shared.report(options, f"removed the mirror {options.name}; its target keeps its files", name=options.name)


async def confirm(client: Client, options: argparse.Namespace) -> int:
    is_restored = (await client.mirrors.find(options.name)).mirror.doubted == RESTORED
    held = await client.mirrors.confirm(options.name, always=options.always, count=options.count, bucket=options.bucket)
    if is_restored:
        return shared.report(options, f"the mirror {options.name} begins anew with a first round", name=options.name)
    what = "all deletes from now on" if options.always else f"the {count(held, 'delete')} that it holds back"
    what += "" if options.bucket is None else printable(f" in {folder_title(options.bucket)}")
    return shared.report(options, f"the mirror {options.name} carries out {what}", name=options.name, deletes=held)


def _name(text: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9][\w.-]{0,63}", text, re.ASCII):
        raise argparse.ArgumentTypeError(f"{text!r} cannot name a mirror; use up to 64 letters, digits, _, . and -")
    return text


def _folder(text: str) -> str:
    """Check a folder of the form ``dfs:FOLDER`` for argparse, and add its final ``/``."""
    if text.startswith(SCHEME):
        text = SCHEME + under(flags.prefix(text.removeprefix(SCHEME)))
    prefix_of(text)
    return text


def _bucket(text: str) -> str:
    """Parse a bucket's name for argparse.  ``/`` becomes "", for the files outside buckets."""
    return "" if text == "/" else shared.top(text)


def _place(text: str) -> str:
    if text.startswith(SCHEME):
        return _folder(text)
    check_location(text)
    return text


def _rate(text: str) -> int:
    """Parse a rate such as 5MB or 40Mbit into bytes a second, for argparse."""
    bits = re.fullmatch(r"(.*?[kmg]?)bit", text := text.removesuffix("/s"), re.IGNORECASE)
    rate = flags.size(f"{bits[1]}B") // 8 if bits else flags.size(text)
    if rate < MIN_RATE_LIMIT:
        raise argparse.ArgumentTypeError(f"{text!r} is less than 10 kB a second; write it as in 5MB or 40Mbit")
    return rate


def _name_flag(parser: Parser) -> None:
    parser.add_argument("name", type=_name, help="the name of the mirror")


def _add_flags(parser: Parser) -> None:
    _name_flag(parser)
    parser.add_argument("folder", nargs="?", type=shared.top, help="the bucket to copy, unless --all is given")
    parser.add_argument("--all", action="store_true", help="copy all buckets, also future ones, and the users")
    text = "with --all: the file with the key that encrypts the users; it is made if it is missing"
    parser.add_argument("--backup-key", metavar="FILE", help=text)
    parser.add_argument("--user", default="", help="who may run it besides admins; needs read and list on the folder")
    parser.add_argument(
        "--alarm-after",
        type=flags.duration,
        default=ALARM_AFTER,
        metavar="TIME",
        help="raise an alarm when it is further behind than this (default: 15min)",
    )


def _check_add(options: argparse.Namespace) -> None:
    _check_scope(options, "photos")
    if options.all and not options.backup_key:
        raise UsageError("--all needs a file for the key that encrypts the users", "add --backup-key backup.key")


def _check_scope(options: argparse.Namespace, example: str) -> None:
    if options.all == (options.folder is not None):
        raise UsageError(f"name one bucket, such as {example}, or give --all", "")
    if options.backup_key and not options.all:
        raise UsageError("--backup-key works only with --all", "the copy of one bucket has no users")


def _exempt_flags(parser: Parser) -> None:
    parser.add_argument("bucket", type=_bucket, help="a bucket, or / for the files outside buckets")
    parser.add_argument("--off", action="store_true", help="take the mark away")


def _confirm_flags(parser: Parser) -> None:
    _name_flag(parser)
    parser.add_argument("--bucket", type=_bucket, help="of a mirror of all buckets: only in this one")
    parser.add_argument("--count", type=flags.at_least_one, metavar="N", help="only if it holds back just so many")
    parser.add_argument("--always", action="store_true", help="never hold deletes back again, as for a spool folder")


def _transfer_flags(parser: Parser, source: str) -> None:
    parser.add_argument("--from", dest="source_login", metavar="FILE", help=f"a file with a login for {source}")
    parser.add_argument("--parallel", type=flags.at_least_one, metavar="N", help="how many files to transfer at once")
    parser.set_defaults(replication=None, checksum=False, target_login=None)
    service_flags(parser)


def _target_flags(parser: Parser) -> None:
    _name_flag(parser)
    parser.add_argument("target", type=_place, help=f"where the copy is: {S3}BUCKET/PREFIX or {SCHEME}FOLDER")
    parser.add_argument("--to", dest="target_login", metavar="FILE", help="a file with a login for the target cluster")
    _transfer_flags(parser, "the cluster that has the mirror")


def _run_flags(parser: Parser) -> None:
    parser.epilog = EXAMPLES
    _target_flags(parser)
    add = parser.add_argument
    add("--limit", type=_rate, metavar="RATE", help="copy at most so much a second, such as 5MB or 40Mbit")
    add(
        "--interval",
        type=flags.duration,
        default=DEFAULT_INTERVAL,
        metavar="TIME",
        help="between rounds (default: 10s)",
    )
    add("--once", action="store_true", help="bring the target up to date, then exit")
    add("--take-over", action="store_true", help="with --once: use a target that is another mirror's, or was promoted")


def _check_flags(parser: Parser) -> None:
    _target_flags(parser)
    add = parser.add_argument
    add("--quick", dest="checksum", action="store_false", help="compare digests and properties, but read no bytes")
    add("--repair", action="store_true", help="copy what is missing or different; nothing is deleted")
    parser.set_defaults(checksum=True)


def _promote_flags(parser: Parser) -> None:
    parser.add_argument("folder", type=_folder, help=f"the copy in this cluster, as {SCHEME}FOLDER")
    parser.add_argument("--keep-newer", action="store_true", help="keep what changed after the last finished round")
    yes_flag(parser)


def _restore_flags(parser: Parser) -> None:
    parser.add_argument("target", metavar="copy", type=_place, help="the target of the former mirror")
    text = f"the folder of this cluster that gets it, as {SCHEME}FOLDER, unless --all is given"
    parser.add_argument("folder", nargs="?", type=_folder, help=text)
    parser.add_argument("--all", action="store_true", help="restore all buckets of a mirror that was added with --all")
    parser.add_argument("--backup-key", metavar="FILE", help="with --all: restore the users and their keys too")
    parser.add_argument("-f", "--force", action="store_true", help="replace files that differ from the copy")
    parser.add_argument("--at", metavar="TIME", help=f"take the copy as it was at this time, {TIMES}")
    text = "restore a folder that had object lock into one that does not lock new files"
    parser.add_argument("--without-locks", action="store_true", help=text)
    _transfer_flags(parser, "the cluster that has the copy")


def _check_clusters(options: argparse.Namespace) -> None:
    folder, copy = _logins(options)
    if options.action == "restore":
        _check_scope(options, f"{SCHEME}photos")
    may_be_one = options.action == "restore" and (options.at is not None or options.all)  # into the copy's cluster
    words = "--from FILE" if options.action == "restore" else "--from FILE or --to FILE"
    check_logins(options.target, transfer_options(options), bool(copy), bool(folder) or may_be_one, words)
    if options.action == "run":
        mirror_options(options)


def parse_run(words: Sequence[str]) -> argparse.Namespace:
    """The options of `dfs mirror run` with these words, for a mirror that `dfs serve` runs.  Raises UsageError."""
    parser = Parser(prog="dfs mirror run", parents=[flags.common(None)])
    _run_flags(parser)
    options = parser.parse_args(words, argparse.Namespace(action="run", needs_cluster=False))
    _check_clusters(options)
    return options


MIRROR = (
    Action("add", "Add a mirror of all buckets and users, or of one bucket.", Command(add, _add_flags, _check_add)),
    Action("list", "Show the mirrors, and how far behind each is.", Command(show), "ls"),
    Action("remove", "Remove a mirror. Its target keeps its files.", Command(remove, _name_flag), "rm"),
    Action(
        "run",
        "Copy the folder to a target, and keep it current.",
        Command(run, _run_flags, _check_clusters, progress="mirror", if_interrupted=AGAIN, needs_cluster=False),
    ),
    Action(
        "check",
        "Read the folder and its copy, and list what differs.",
        Command(check, _check_flags, _check_clusters, progress="check"),
    ),
    Action("confirm", "Let a mirror carry out the deletes that it holds back.", Command(confirm, _confirm_flags)),
    Action("exempt", "Mark a bucket as needing no backup.", Command(exempt, _exempt_flags)),
    Action("promote", "Use a copy in this cluster in place of its source.", Command(promote, _promote_flags)),
    Action(
        "restore",
        "Fetch a copy into this cluster: everything, or one bucket.",
        Command(restore, _restore_flags, _check_clusters, progress="restore", if_interrupted=AGAIN),
    ),
)
