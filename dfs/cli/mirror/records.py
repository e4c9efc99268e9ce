"""`dfs mirror add`, `list`, `remove`, `confirm` and `exempt`: the actions that only ask the metadata servers."""

from __future__ import annotations

import argparse
import os

from attrs import asdict

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.commands.status import folder_title, mirror_line
from dfs.cli.errors import UsageError
from dfs.cli.history import shared
from dfs.cli.mirror.clusters import name_flag
from dfs.cli.mirror.key_file import make_key_file, read_key
from dfs.cli.output import count, print_json, printable
from dfs.client.admin.mirrors import ALARM_AFTER
from dfs.client.api import Client
from dfs.client.errors import BadRequest, FileExists, FileNotFound, Forbidden
from dfs.protocol.errors import UnknownRequest, VersionMismatch
from dfs.protocol.messages.mirrors import ALL_BUCKETS, RESTORED
from dfs.runtime.interfaces import Runtime

REFUSALS = (BadRequest, FileExists, FileNotFound, Forbidden, UnknownRequest, VersionMismatch)
"""After any other error, the mirror may have been added."""

KEEP_KEY = "Copy it to another place now. Without it a restore brings the files, but no users and no keys."


async def _add_all(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    path = options.backup_key
    is_new = make_key_file(path, runtime)  # the key is on disk before the cluster uses it
    key = read_key(path).line()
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


def parse_bucket(text: str) -> str:
    """Parse a bucket's name for argparse.  ``/`` becomes "", for the files outside buckets."""
    return "" if text == "/" else shared.top(text)


def _add_flags(parser: Parser) -> None:
    name_flag(parser)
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
        help="raise an alarm when it lags or fails for longer than this (default: 1h)",
    )


def _check_add(options: argparse.Namespace) -> None:
    check_scope(options, "photos")
    if options.backup_key and not options.all:
        raise UsageError("--backup-key works only with --all", "the copy of one bucket has no users")
    if options.all and not options.backup_key:
        raise UsageError("--all needs a file for the key that encrypts the users", "add --backup-key backup.key")


def check_scope(options: argparse.Namespace, example: str) -> None:
    if options.all == (options.folder is not None):
        raise UsageError(f"name one bucket, such as {example}, or give --all", "")


def _exempt_flags(parser: Parser) -> None:
    parser.add_argument("bucket", type=parse_bucket, help="a bucket, or / for the files outside buckets")
    parser.add_argument("--off", action="store_true", help="take the mark away")


def _confirm_flags(parser: Parser) -> None:
    name_flag(parser)
    parser.add_argument("--bucket", type=parse_bucket, help="of a mirror of all buckets: only in this one")
    parser.add_argument("--count", type=flags.at_least_one, metavar="N", help="only if it holds back just so many")
    parser.add_argument("--always", action="store_true", help="never hold deletes back again, as for a spool folder")


ADD = Command(add, _add_flags, _check_add)
LIST = Command(show)
REMOVE = Command(remove, name_flag)
CONFIRM = Command(confirm, _confirm_flags)
EXEMPT = Command(exempt, _exempt_flags)
