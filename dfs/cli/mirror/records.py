"""`dfs mirror add`, `list`, `remove`, `confirm` and `exempt`: the actions that only ask the metadata servers."""

import argparse
import os
import shlex
from collections.abc import Callable
from typing import Any

from attrs import asdict

from dfs.cli import flags
from dfs.cli.admin.status import folder_title, mirror_line
from dfs.cli.command import Command, Parser
from dfs.cli.confirm import confirm, yes_flag
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.history import shared
from dfs.cli.mirror.clusters import name_flag, read_secret
from dfs.cli.mirror.key_file import ask_to_keep, can_ask, make_key_file, read_key
from dfs.cli.mirror.targets import accept, check_buckets, given_flags, parse_bucket, target_flags, target_of
from dfs.cli.output import count, print_json, printable
from dfs.client.admin.mirror_records import ALARM_AFTER
from dfs.client.api import Client
from dfs.client.backup.key_text import KEY_FILE, cluster_title
from dfs.client.backup.stored_targets import Target, cannot_encrypt
from dfs.client.errors import BadRequest, FileExists, FileNotFound, Forbidden
from dfs.health.words import shell_word
from dfs.protocol.errors import UnknownRequest, VersionMismatch
from dfs.protocol.messages.mirrors import ALL_BUCKETS, RESTORED
from dfs.runtime.interfaces import Runtime

REFUSALS = (BadRequest, FileExists, FileNotFound, Forbidden, UnknownRequest, VersionMismatch)
"""After any other error, the mirror may have been added."""

SECOND_KEY_FILE = f"encrypted-{KEY_FILE}"
KEEP_KEY = "Copy it to another place now. Without it a restore brings the files, but no users and no keys."
KEEP_ONLY_KEY = "Copy it to another place now. After a fire, nothing can be restored without it."


EXAMPLES = """examples:
  dfs mirror add usb --all --to /mnt/usb
  dfs mirror add cloud --all --to s3://backup --endpoint-url https://s3.example.com --access-key KEY

Both are encrypted, and share the key in backup.key.
The target is tested first, and `dfs serve` does the copying. Without --to, `dfs mirror run` names the target."""


async def _add_to_target(
    client: Client, options: argparse.Namespace, key: str = "", on_tested: Callable[[], None] | None = None
) -> tuple[list[str], dict[str, Any]]:
    """Add a mirror with the target of --to.  Returns the lines to print, and the fields for --json."""
    done = await client.mirrors.set_up(
        options.name,
        target_of(options, Target(options.to)),
        folder=options.folder,
        key=key,
        another_key=True,  # see _confirm_key
        encrypt=options.encrypt,
        history=options.history,
        leave_out=options.leave_out,
        take_over=options.take_over,
        user=options.user,
        alarm_after=options.alarm_after,
        on_tested=on_tested,
    )
    fields = {"target": options.to, "keeps_past": done.test.keeps_past, "machine": done.test.machine}
    return list(done.messages), fields | {"messages": done.messages}


async def _key_file(client: Client, options: argparse.Namespace) -> str:
    """The file of the new mirror's key.  Raises CommandFailed if the cluster would get a second key unasked."""
    if options.backup_key:
        return str(options.backup_key)
    if os.path.exists(KEY_FILE):  # the key that 0.7.0 made for a plain backup would accept any plain one
        return SECOND_KEY_FILE if options.encrypt and not read_key(KEY_FILE).is_for_encryption else KEY_FILE
    if other := await client.mirrors.keyed_mirror(options.name):
        hint = "give that key with --backup-key FILE. If the key is lost, name a new file, and dfs makes a new key"
        raise CommandFailed(f"this cluster has a backup key already, which the mirror {other} uses", hint, 2)
    return KEY_FILE


async def _make_key(client: Client, options: argparse.Namespace, path: str, runtime: Runtime) -> None:
    """Write a new key to its file.  At a terminal, return only once the owner has saved it elsewhere."""
    key = client.mirrors.new_key()
    target = target_of(options, Target(options.to)) if options.to else None
    if target and can_ask(options):  # so that nobody copies a key for a mistyped target
        await client.mirrors.test_target(target)
    make_key_file(path, key, cluster_title(await client.monitor.health(counts=False)), target, runtime)
    if can_ask(options):
        try:
            await ask_to_keep(key, path, runtime)
        except BaseException:
            os.unlink(path)  # the next try would take it for a key that was saved
            raise


async def _confirm_key(client: Client, options: argparse.Namespace, key: str, path: str, runtime: Runtime) -> None:
    """Ask before a mirror gets a saved key that opens none of the cluster's backups."""
    if other := await client.mirrors.keyed_mirror(options.name, key):
        what = f"the key in {printable(path)} does not open the backup {other}"
        await confirm(options, runtime, f"{what}, so you would have to keep two keys")


async def _add_all(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    await check_buckets(client, options.leave_out)
    await client.mirrors.check_new_name(options.name)
    path = await _key_file(client, options)
    if is_new := not os.path.lexists(path):  # a mirror that goes on after a restore keeps its key
        await _make_key(client, options, path, runtime)  # the key is on disk before the cluster uses it
    is_saved = not is_new or can_ask(options)
    key = read_key(path).line()
    if not is_new:  # whoever names a new file asks for a new key
        await _confirm_key(client, options, key, path, runtime)
    is_sent = not options.to

    def on_tested() -> None:
        nonlocal is_sent
        is_sent = True

    lines: list[str] = []
    fields: dict[str, Any] = {}
    try:
        if options.to:
            lines, fields = await _add_to_target(client, options, key, on_tested)
        else:
            await client.mirrors.add_all(
                options.name,
                key=key,
                another_key=True,
                user=options.user,
                alarm_after=options.alarm_after,
                leave_out=options.leave_out,
            )
    except Exception as error:
        if not is_saved and (isinstance(error, REFUSALS) or not is_sent):
            os.unlink(path)  # it opens nothing, and could be taken for the key of a mirror that exists
        raise
    if not options.to:
        await accept(client, options)

    but = f", without {', '.join(map(folder_title, options.leave_out))}" if options.leave_out else ""
    lines.insert(0, _added(options, f"all buckets and users{but}"))
    if not is_saved:
        keep = KEEP_ONLY_KEY if options.encrypt and options.to else KEEP_KEY
        lines.append(f"A new backup key is in {os.path.abspath(path)}. {keep}")
    elif not is_new:
        lines.append(f"It uses the backup key that is in {path} already. Keep a copy in another place.")
    fields |= {"name": options.name, "folder": ALL_BUCKETS, "backup_key": path, "new_key": is_new}
    return shared.report(options, "\n".join(map(printable, lines)), **fields)


def _added(options: argparse.Namespace, what: str) -> str:
    ending = f", to {options.to}" if options.to else "; `dfs mirror run` does the copying"
    return f"added the mirror {options.name} of {what}{ending}"


async def exempt(client: Client, options: argparse.Namespace) -> int:
    bucket = options.bucket
    await client.mirrors.exempt(bucket, not options.off)
    what = "a backup is expected again" if options.off else "no backup is needed"
    lines = [f"{folder_title(bucket)}: {what}"]
    word = shell_word(bucket or "/")
    for each in await client.mirrors.list():
        change = f"dfs mirror change {shlex.quote(each.name)}"
        if options.off and bucket in each.left_out:
            lines.append(f"The mirror {each.name} still leaves it out. To copy it, run `{change} --include {word}`.")
        elif not options.off and each.folder == ALL_BUCKETS and bucket not in each.left_out:
            lines.append(f"The mirror {each.name} still copies it. To stop that, run `{change} --leave-out {word}`.")
    return shared.report(options, "\n".join(map(printable, lines)), folder=bucket, exempt=not options.off)


async def add(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    if options.all:
        return await _add_all(client, options, runtime)
    await shared.known_folder(client, options.folder)
    lines: list[str] = []
    fields: dict[str, Any] = {}
    if options.to:
        lines, fields = await _add_to_target(client, options)
    else:
        await client.mirrors.add(options.name, options.folder, user=options.user, alarm_after=options.alarm_after)
        await accept(client, options)
    text = "\n".join(map(printable, (_added(options, options.folder), *lines)))
    return shared.report(options, text, name=options.name, folder=options.folder, **fields)


async def show(client: Client, options: argparse.Namespace) -> int:
    mirrors = [asdict(each) for each in await client.mirrors.list()]
    if options.json:
        for each in mirrors:
            print_json(each)
    else:
        none = "there is no mirror. To add a backup, run `dfs mirror add NAME --all --to TARGET`"
        print("\n".join(map(mirror_line, mirrors)) or none)
    return 0


async def remove(client: Client, options: argparse.Namespace) -> int:
    await client.mirrors.remove(options.name)
    return shared.report(options, f"removed the mirror {options.name}; its target keeps its files", name=options.name)


async def confirm_deletes(client: Client, options: argparse.Namespace) -> int:
    found = await client.mirrors.find(options.name)
    is_restored = found.mirror.doubted == RESTORED
    held = await client.mirrors.confirm(options.name, always=options.always, count=options.count, bucket=options.bucket)
    if is_restored:
        return shared.report(options, f"the mirror {options.name} begins anew with a first round", name=options.name)
    if found.details.is_repository:
        what = "asks about no more losses" if options.always else f"lets {count(held, 'former file')} expire"
    else:
        deletes = "all deletes from now on" if options.always else f"the {count(held, 'delete')} that it holds back"
        what = f"carries out {deletes}"
    what += "" if options.bucket is None else printable(f" in {folder_title(options.bucket)}")
    return shared.report(options, f"the mirror {options.name} {what}", name=options.name, deletes=held)


def _add_flags(parser: Parser) -> None:
    parser.epilog = EXAMPLES
    name_flag(parser)
    parser.add_argument("folder", nargs="?", type=shared.top, help="the bucket to copy, unless --all is given")
    parser.add_argument("--all", action="store_true", help="copy all buckets, also future ones, and the users")
    text = f"with --all: the file with the key for a restore; it is made if it is missing (with --to: {KEY_FILE})"
    parser.add_argument("--backup-key", metavar="FILE", help=text)
    text = "encrypt the files, their names and the settings, which is the default with --all and --to"
    parser.add_argument("--encrypt", dest="must_encrypt", action="store_true", help=text)
    parser.add_argument("--user", default="", help="who may run it besides admins; needs read and list on the folder")
    parser.add_argument(
        "--alarm-after",
        type=flags.duration,
        metavar="TIME",
        help="raise an alarm when it lags or fails for longer than this (default: 1h, and 7d with a folder as --to)",
    )
    target_flags(parser)
    yes_flag(parser)


def _check_add(options: argparse.Namespace) -> None:
    check_scope(options, "photos")
    if options.backup_key and not options.all:
        raise UsageError("--backup-key works only with --all", "the copy of one bucket has no users")
    if options.must_encrypt and not options.encrypt:
        raise UsageError("--encrypt does not go with --no-encrypt", "choose one")
    if options.must_encrypt and not (options.all and options.to):
        hint = "give both. To skip a bucket, add --leave-out BUCKET"
        raise UsageError("--encrypt works only with --all and --to", hint)
    if options.encrypt and options.to and not options.all:  # before the secret is asked for
        refusal = cannot_encrypt("a mirror of one bucket", options.to)
        raise UsageError(refusal.message, refusal.hint)
    if options.all and not (options.backup_key or options.to):
        raise UsageError("--all needs a file for the key that encrypts the users", f"add --backup-key {KEY_FILE}")
    if options.leave_out and not options.all:
        raise UsageError("--leave-out works only with --all", "")
    if not options.to and (given := given_flags(options)):
        raise UsageError(f"{given[0]} works only with --to", "name the target with --to")
    if options.alarm_after is None and not options.to:
        options.alarm_after = ALARM_AFTER
    options.secret_key = read_secret(options)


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
CONFIRM = Command(confirm_deletes, _confirm_flags)
EXEMPT = Command(exempt, _exempt_flags)
