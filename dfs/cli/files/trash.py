"""`dfs trash`: deleted and replaced files, how to get one back, and how to get their space back."""

from __future__ import annotations

import argparse

from attrs import asdict

from dfs.cli import flags
from dfs.cli.command import Action, Command, Parser
from dfs.cli.confirm import confirm, yes_flag
from dfs.cli.errors import UsageError
from dfs.cli.output import count, print_json, printable, table
from dfs.client.api import Client
from dfs.client.errors import FileExists, FileNotFound, PermissionDenied
from dfs.client.folders import under
from dfs.protocol.messages import TrashedFile
from dfs.runtime.interfaces import Runtime
from dfs.runtime.units import format_duration, format_size

EMPTY = "the trash has no file for you to restore"


async def trash(client: Client, options: argparse.Namespace) -> int:
    """`dfs trash list` and `dfs trash restore`."""
    if options.action == "list":
        return await show(client, options.json)
    try:
        info = await client.restore((await newest(client, options.name)).info.file_id, options.to or "")
    except FileExists as error:
        raise FileExists(error.message, "restore it under another name, with --to NAME") from error
    if options.json:
        print_json({"name": info.name, "file_id": info.file_id})
    else:
        print(f"restored {printable(info.name)}")
    return 0


async def show(client: Client, as_json: bool) -> int:
    """One line a file, those whose time ends first foremost."""
    now = await client.cluster_time_ms()
    rows: list[tuple[str, ...]] = [("file id", "size", "kept for", "name")]
    async for each in client.trash():
        left = max(0.0, (each.ends_ms - now) / 1000)
        if as_json:
            info = each.info
            print_json({"name": info.name, "file_id": info.file_id, "size": info.size, "seconds_left": left})
        else:
            name = printable(each.info.name)
            rows.append((str(each.info.file_id), format_size(each.info.size), format_duration(left), name))
    if not as_json:
        print(table(rows) if len(rows) > 1 else EMPTY)
    return 0


async def empty(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    """`dfs trash empty`."""
    folder = under((options.folder or "").lstrip("/"))
    what = f"the deleted files of {printable(folder)}" if folder else "all deleted files"
    await confirm(options, runtime, f"this ends for good {what}{' and the unfinished uploads' * options.uploads}")
    emptied = await client.history.empty_trash(folder, uploads=options.uploads)
    if options.json:
        print_json(asdict(emptied))
    else:
        removed = f"removed {count(emptied.files, 'file')} from the trash, {format_size(emptied.bytes)}"
        nothing = f"the trash has no file of {printable(folder)}; `dfs trash list` shows what it has"
        print(nothing if folder and not (emptied.files or emptied.forbidden) else removed)
        if options.uploads:
            print(f"gave up {count(emptied.uploads, 'unfinished upload')}, {format_size(emptied.upload_bytes)}")
    if emptied.forbidden:
        left = count(emptied.forbidden, "file")
        raise PermissionDenied(f"the trash still has {left} that you may not delete", "ask an admin to empty it")
    return 0


def _empty_flags(parser: Parser) -> None:
    parser.add_argument("folder", nargs="?", type=flags.prefix, help="only what was deleted in this folder")
    parser.add_argument(
        "--uploads", action="store_true", help="also give up unfinished uploads that have been idle for a minute"
    )
    yes_flag(parser)


def _check_empty(options: argparse.Namespace) -> None:
    if options.folder == "":  # such as a variable of the shell that is not set
        raise UsageError("the name of the folder is empty", "name a folder, or none for the whole trash")
    if options.uploads and (options.folder or "").strip("/"):
        raise UsageError("--uploads gives up the unfinished uploads of all folders", "name no folder with it")


async def newest(client: Client, name: str) -> TrashedFile:
    """The file that had a name last, or the one whose id is given.  Raises FileNotFound."""
    found = [each async for each in client.trash() if name in (each.info.name, str(each.info.file_id))]
    if not found:
        raise FileNotFound(f"no deleted file is called {name!r}", "`dfs trash list` shows them")
    return max(found, key=lambda each: (each.ends_ms, each.info.file_id))


def _restore_flags(parser: Parser) -> None:
    parser.add_argument("name", help="a name, whose last file is restored, or a file id from `dfs trash list`")
    parser.add_argument("--to", metavar="NAME", help="restore it under another name")


TRASH = (
    Action("list", "List the files that can be restored, and for how long.", Command(trash)),
    Action("restore", "Restore a deleted or replaced file.", Command(trash, _restore_flags)),
    Action("empty", "End deleted files now, to free their space.", Command(empty, _empty_flags, check=_check_empty)),
)
