"""Commands on whole folders: `dfs mkdir`, `rmdir`, `du`, `tree`, `quota` and `expire`."""

import argparse
import shlex
import time
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import suppress

from attrs import asdict, astuple, evolve

from dfs.cli import flags
from dfs.cli.command import Action, Command, Parser
from dfs.cli.confirm import confirm_sentences, yes_flag
from dfs.cli.errors import UsageError
from dfs.cli.files.find import is_file, nothing_below
from dfs.cli.output import count, print_json, printable, table
from dfs.client import consequences
from dfs.client.admin.users import principal_of
from dfs.client.api import Client
from dfs.client.errors import BadRequest, FileExists, FileNotFound
from dfs.client.expiry import describe_filter, older_than, parse_tag, with_expiry, with_ids, without_expiry
from dfs.client.folders import Folder, under
from dfs.health.words import large_trash
from dfs.protocol.errors import Unavailable
from dfs.protocol.messages import ExpiryFilter, ExpiryRule, FileInfo, Usage
from dfs.protocol.messages.folders import PastUsage, top_folder
from dfs.runtime.concurrency import next_or
from dfs.runtime.interfaces import Runtime
from dfs.runtime.units import format_duration, format_size

MAX_DEPTH = 100  # levels that `dfs tree` shows


def folder_named(word: str) -> str:
    """Turn an argument into a folder's prefix, which ends in ``/``.  The top level, ``/``, becomes ""."""
    return "" if word == "/" else under(word)


async def make(client: Client, options: argparse.Namespace) -> int:
    """`dfs mkdir`.  A folder that is there already is no error: from now on it stays when its last file goes."""
    for folder in map(under, options.folders):
        if {"", ".", ".."} & set(folder[:-1].split("/")):
            raise UsageError(f"{folder!r} contains an empty part, . or ..", "write it as in reports/2026")
        if await is_file(client, folder[:-1]):
            raise FileExists(f"{folder[:-1]!r} is a file", "choose another name")
        with suppress(FileExists):
            await client.folders.make(folder)
        _report(options, f"made {printable(folder)}", name=folder)
    return 0


async def remove(client: Client, options: argparse.Namespace) -> int:
    """`dfs rmdir`: remove empty folders."""
    for folder in map(under, options.folders):
        await client.folders.remove(folder)
        _report(options, f"removed {printable(folder)}", name=folder)
    return 0


def _report(options: argparse.Namespace, message: str, **fields: object) -> None:
    if options.json:
        print_json(fields)
    else:
        print(message)


async def disk_usage(client: Client, options: argparse.Namespace) -> int:
    """`dfs du`: show the size of a folder and of each folder in it.  The cluster keeps the sums of buckets; those of
    others come from a listing.
    """
    folder = folder_named(options.folder)
    usages = None
    if not folder or options.summarize:
        usages = await _kept_usage(client, folder)
    if usages is None:
        usages = await _listed_usage(client, folder)

    pasts = [each.past for each in usages if each.past]
    trashed = 0
    if folder and folder == top_folder(folder):
        whole = (await client.folders.info(folder)).past
        pasts = [whole] if whole.versions or whole.held else []
        trashed = whole.trashed_bytes
    trash = "" if options.json else await _large_trash(client, folder, trashed, sum(each.space for each in usages))
    if folder and not usages and not pasts and not trash:
        raise nothing_below(folder)

    past = PastUsage(*map(sum, zip(*map(astuple, map(_spelled_out, pasts)), strict=True))) if pasts else None
    total = Usage(folder, sum(each.files for each in usages), sum(each.bytes for each in usages), None, past)
    shown = [] if options.summarize else [each for each in usages if each.folder != folder]
    _show_usage([*shown, total], options.json)
    if trash:
        print(printable(f"the trash has {trash}"))
    return 0


def _spelled_out(past: PastUsage) -> PastUsage:
    return evolve(past, stored_version_bytes=past.version_space)


def past_document(past: PastUsage) -> dict[str, int]:
    """The field ``past`` of ``--json``."""
    return asdict(_spelled_out(past))


async def _large_trash(client: Client, folder: str, trashed: int, files: int) -> str:
    """Describe the trash of a bucket, which holds ``trashed`` bytes, or for an admin that of the cluster.  "" if it is
    small beside the ``files``.
    """
    if folder and not large_trash(trashed, files, ()):
        return ""
    if not folder and client.login and not (await principal_of(client.users)).admin:
        return ""
    space = await client.monitor.space()
    largest = [each for each in space.largest_in_trash if each.name.startswith(folder)]
    return large_trash(trashed if folder else space.trash, files, largest)


async def _kept_usage(client: Client, folder: str) -> list[Usage] | None:
    """Return the usage from the totals that the cluster keeps.  None if those do not answer the question: below a
    bucket, or for a user who may list only a part of one.
    """
    if folder != top_folder(folder):
        return None
    prefixes = (await principal_of(client.users)).visible.shown if client.login else ("",)
    if not folder:
        is_whole = all(prefix == top_folder(prefix) for prefix in prefixes)
        return [each async for each in client.folders.usage()] if is_whole else None
    if not any(folder.startswith(prefix) for prefix in prefixes):
        return None
    try:
        return [each async for each in client.folders.usage(folder) if each.files]
    except Unavailable:  # right after an upgrade the sums are not there yet
        return None


async def _listed_usage(client: Client, folder: str) -> list[Usage]:
    files: Counter[str] = Counter()
    sizes: Counter[str] = Counter()
    async for info in client.list(folder):
        below = folder + top_folder(info.name.removeprefix(folder))
        files[below] += 1
        sizes[below] += info.size
    return [Usage(name, files[name], sizes[name], None) for name in files]


def _show_usage(usages: list[Usage], as_json: bool) -> None:
    """Print the usage of folders as a table or as JSON.  The column `past` appears if versions, windows or snapshots
    hold anything.
    """
    has_past = any(each.past for each in usages)
    rows: list[tuple[str, ...]] = [("size", "names", "quota", *["past"] * has_past, "folder")]
    for each in usages:
        if as_json:
            counts = {"folder": each.folder, "files": each.files, "bytes": each.bytes, "quota": each.quota}
            print_json(counts | {"past": each.past and past_document(each.past)})
        limit = "-" if each.quota is None else format_size(each.quota)
        past = format_size(each.past.version_space + each.past.held_bytes) if each.past else "-"
        rows.append(
            (format_size(each.bytes), str(each.files), limit, *[past] * has_past, printable(each.folder or "/"))
        )
    if not as_json:
        print(table(rows))


async def tree(client: Client, options: argparse.Namespace) -> int:
    """`dfs tree`: print a folder and everything below it as a tree."""
    folder = folder_named(options.folder)
    if folder and not await client.folders.exists(folder):
        raise nothing_below(folder)
    _report(options, printable(folder or "/"), name=folder, folder=True)
    async for line, found in _branches(client, folder, "", min(options.depth or MAX_DEPTH, MAX_DEPTH)):
        if isinstance(found, Folder):
            _report(options, line, name=found.name, folder=True)
        else:
            _report(options, f"{line}  {format_size(found.size)}", name=found.name, size=found.size)
    return 0


async def _branches(
    client: Client, folder: str, indent: str, depth: int
) -> AsyncIterator[tuple[str, FileInfo | Folder]]:
    level = client.level(folder)
    following = await next_or(level, None)
    while (found := following) is not None:
        following = await next_or(level, None)
        yield indent + ("|-- " if following else "`-- ") + printable(found.name.removeprefix(folder)), found
        if isinstance(found, Folder) and depth > 1:
            async for below in _branches(client, found.name, indent + ("|   " if following else "    "), depth - 1):
                yield below


async def quota(client: Client, options: argparse.Namespace) -> int:
    """`dfs quota list`, `set` and `remove`."""
    if options.action == "list":
        _show_usage([each async for each in client.folders.usage() if each.quota is not None], options.json)
        return 0
    folder = folder_named(options.folder)
    limit = getattr(options, "size", None)
    if folder != top_folder(folder):
        raise UsageError("only buckets have a quota", f"use {top_folder(folder.lstrip('/'))!r}")
    await client.folders.set_quota(folder, limit)
    said = "any amount" if limit is None else format_size(limit)
    _report(options, f"{printable(folder) or 'names without a folder'} may hold {said}", folder=folder, quota=limit)
    return 0


async def expire(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    """`dfs expire`: show the rules of a folder, set one or remove one.  Asks before it erases something at once."""
    folder = under(options.folder)
    if not folder or folder.startswith("/"):
        raise UsageError("name a folder, without a / in front", "as in `dfs expire logs/ --after 30d`")
    only = _filter(options)
    if options.dry_run:
        return await _try_expiry(client, folder, only, options)

    former = await client.folders.expiry(top_folder(folder))
    rules = with_ids(former)
    if options.never:
        rules = without_expiry(former, folder, only=only)
        if not any(rule.prefix == folder and only in (None, rule.filter) for rule in former):
            hint = f"`dfs expire {shlex.quote(top_folder(folder))}` shows the rules"
            raise FileNotFound(f"{folder!r} has no rule of its own{' for these files' if only else ''}", hint)
    changes = options.after or options.versions_after
    if changes:
        rules = with_expiry(former, folder, options.after, options.versions_after, only)
    if changes and not options.yes:  # counting may take long
        erased = await consequences.of_expiry(client, former, rules, runtime.wall_time())
        await confirm_sentences(options, runtime, erased)
    if changes or options.never:
        await client.folders.set_expiry(top_folder(folder), rules, former)

    rules = [rule for rule in rules if rule.prefix.startswith(folder) or folder.startswith(rule.prefix)]
    for rule in rules:
        _report(options, _rule_text(rule), **asdict(rule))
    if not rules and not options.json:
        print(f"no file of {printable(folder)} expires")
    return 0


def _filter(options: argparse.Namespace) -> ExpiryFilter | None:
    try:
        only = ExpiryFilter.of(map(parse_tag, options.tag or ()), options.larger_than, options.smaller_than)
    except BadRequest as error:
        raise UsageError(error.message, error.hint) from None
    if only and not (options.after or options.versions_after or options.never):
        raise UsageError("--tag, --larger-than and --smaller-than need --after, --versions-after or --off")
    return only


def _rule_text(rule: ExpiryRule) -> str:
    ages = (("files are deleted", rule.after_ms), ("unfinished uploads are aborted", rule.uploads_after_ms))
    said = [f"{what} when they are {format_duration(ms / 1000)} old" for what, ms in ages if ms]
    if rule.keeps_only_newest:
        said.append(f"older versions are erased (except the newest {rule.keep_older})")
    elif rule.older_after_ms:
        spared = f" (except the newest {rule.keep_older})" if rule.keep_older else ""
        age = format_duration(rule.older_after_ms / 1000)
        said.append(f"older versions are erased {age} after they were replaced{spared}")
    if rule.lone_markers:
        said.append("delete markers go with the last version")
    which = f"{rule.prefix}, if {describe_filter(rule.filter)}" if rule.filter else rule.prefix
    return f"{printable(which)}: {', '.join(said)}{'' if rule.enabled else ' (switched off)'}"


async def _try_expiry(client: Client, folder: str, only: ExpiryFilter | None, options: argparse.Namespace) -> int:
    if not options.after:
        raise UsageError("--dry-run needs --after")
    files, size = await older_than(client.list(folder), (time.time() - options.after) * 1000, only)
    _report(options, f"{count(files, 'file')} with {format_size(size)} would be deleted now", files=files, bytes=size)
    return 0


def _folders_flags(parser: Parser) -> None:
    parser.add_argument("folders", nargs="+", metavar="FOLDER", type=flags.prefix, help="folders of the cluster")


def _mkdir_flags(parser: Parser) -> None:
    _folders_flags(parser)
    parser.add_argument(
        "-p", "--parents", action="store_true", help="has no effect, because parent folders always appear"
    )


def _du_flags(parser: Parser) -> None:
    parser.add_argument("folder", nargs="?", default="", type=flags.prefix, help="a folder (default: the top level)")
    parser.add_argument("-s", "-sh", "--summarize", action="store_true", help="print only the total")


def _tree_flags(parser: Parser) -> None:
    parser.add_argument("folder", nargs="?", default="", type=flags.prefix, help="a folder (default: the top level)")
    parser.add_argument("-L", "--depth", type=flags.at_least_one, metavar="N", help="show N levels (at most 100)")


def _top_folder_flags(parser: Parser) -> None:
    parser.add_argument("folder", type=flags.prefix, help="a bucket, or / for the files outside buckets")


def _set_quota_flags(parser: Parser) -> None:
    _top_folder_flags(parser)
    parser.add_argument("size", nargs="?", type=flags.size, help="the largest total size of its files, such as 500GiB")
    parser.add_argument("--off", action="store_true", help="remove the quota")


def _check_quota(options: argparse.Namespace) -> None:
    if options.off == (options.size is not None):
        raise UsageError("give either a size or --off", "as in `dfs quota set photos/ 500GiB`")


def _expire_flags(parser: Parser) -> None:
    parser.add_argument("folder", type=flags.prefix, help="the folder; without a flag, its rules are shown")
    change = parser.add_mutually_exclusive_group()
    change.add_argument(
        "--after", type=flags.age, metavar="AGE", help="delete files this long after they were stored, such as 30d"
    )
    change.add_argument(
        "--versions-after", type=flags.age, metavar="AGE", help="erase S3 versions this long after they were replaced"
    )
    change.add_argument("--off", dest="never", action="store_true", help="remove this folder's own rules")
    add = parser.add_argument
    add("--tag", type=flags.prefix, action="append", metavar="KEY=VALUE", help="only files with all these S3 tags")
    add("--larger-than", type=flags.size, metavar="SIZE", help="only files above this size, such as 100MiB")
    add("--smaller-than", type=flags.size, metavar="SIZE", help="only files below this size")
    parser.add_argument("--dry-run", action="store_true", help="only count the files that would be deleted now")
    yes_flag(parser)


MKDIR = Command(make, _mkdir_flags)
RMDIR = Command(remove, _folders_flags)
TREE = Command(tree, _tree_flags)
DU = Command(disk_usage, _du_flags)
EXPIRE = Command(expire, _expire_flags)
QUOTA = (
    Action("list", "List the folders that have a quota, with their usage.", Command(quota)),
    Action("set", "Set the quota of a bucket.", Command(quota, _set_quota_flags, _check_quota)),
    Action("remove", "Remove the quota of a bucket.", Command(quota, _top_folder_flags)),
)
