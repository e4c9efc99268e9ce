"""`dfs trash`: deleted and replaced files, how to get one back, and how to get their space back."""

import argparse

from attrs import asdict

from dfs.cli import flags
from dfs.cli.command import Action, Command, Parser
from dfs.cli.confirm import confirm, yes_flag
from dfs.cli.errors import UsageError
from dfs.cli.files.names import line
from dfs.cli.output import count, print_error, print_json, printable
from dfs.client.api import Client
from dfs.client.errors import FileExists, FileNotFound
from dfs.client.folders import under
from dfs.health.words import trash_warning
from dfs.protocol.messages import TrashOrder
from dfs.protocol.messages.space import SPARED_MS
from dfs.runtime.interfaces import Runtime
from dfs.runtime.units import format_duration, format_size

EMPTY = "the trash has no file for you to restore"
ROW = "{:<20}  {:<10}  {:<12}  {}"  # fixed widths, so that no row waits for the others


async def trash(client: Client, options: argparse.Namespace) -> int:
    """`dfs trash list` and `dfs trash restore`."""
    if options.action == "list":
        return await show(client, options.json)
    try:
        info = await client.restore(await id_of(client, options.name), options.to or "")
    except FileExists as error:
        raise FileExists(error.message, "restore it under another name, with --to NAME") from error
    if options.json:
        print_json({"name": info.name, "file_id": info.file_id})
    else:
        print(f"restored {printable(info.name)}")
    return 0


async def show(client: Client, as_json: bool) -> int:
    """`dfs trash list`: print a line for each file in the trash, beginning with those that are erased first."""
    now = await client.cluster_time_ms()
    overview = await client.monitor.overview()
    shown = 0
    warning = trash_warning(overview.trash)
    async for each in client.trash():
        sooner_ms = overview.keep_ms - SPARED_MS if shown < overview.trash.surplus else 0
        info = each.info
        left = max(0.0, (each.ends_ms - sooner_ms - now) / 1000)
        if as_json:
            fields = {"name": info.name, "file_id": info.file_id, "size": info.size, "seconds_left": left}
            print_json(fields | {"may_end_early": bool(warning)})
        else:
            if not shown:
                print(ROW.format("file id", "size", "at most" if warning else "kept for", "name"))
            print(ROW.format(info.file_id, format_size(info.size), format_duration(left), printable(info.name)))
        shown += 1
    if shown and warning:
        print_error(0, warning, "restore what you need now", as_json)
    elif not (shown or as_json):
        print(EMPTY)
    return 0


async def empty(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    """`dfs trash empty`: erase the files in the trash for good, after asking."""
    folder = under((options.folder or "").lstrip("/"))
    what = f"the deleted files of {printable(folder)}" if folder else "all deleted files"
    await confirm(options, runtime, f"this erases for good {what}{' and the unfinished uploads' * options.uploads}")
    emptied = await client.history.empty_trash(folder, uploads=options.uploads)
    if options.json:
        print_json(asdict(emptied))
    else:
        removed = f"removed {count(emptied.files, 'file')} from the trash, {format_size(emptied.bytes)}"
        nothing = f"the trash has no file of {printable(folder)}; `dfs trash list` shows what it has"
        print(nothing if folder and not emptied.files else removed)
        if options.uploads:
            print(f"gave up {count(emptied.uploads, 'unfinished upload')}, {format_size(emptied.upload_bytes)}")
    if (await client.monitor.lineage()).open_forks:
        print_error(0, "no space is freed while the cluster's history is forked", "see `dfs status`", options.json)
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


async def id_of(client: Client, word: str) -> int:
    """Return the id of the file in the trash that last had the name ``word``, or else ``word`` itself as an id.  Raises
    FileNotFound, also for a folder with deleted files, of which only the marker would come back.
    """
    found = 0
    async for each in client.trash(word, TrashOrder.BY_NAME):
        if each.info.name == word:
            found = each.info.file_id
        elif word.endswith("/") and each.info.name.startswith(word):
            raise FileNotFound(f"{word!r} is a folder", f"{line('undo', word, '--to', 'TIME')} brings its files back")
        else:
            break

    if not found and word.isascii() and word.isdigit() and len(word) <= 20 and 0 < int(word) < 1 << 64:
        return int(word)
    if not found:
        async for each in client.trash(word):  # slow, but it finds what 0.2.0 or earlier has deleted
            found = each.info.file_id if each.info.name == word else found
    if not found:
        raise FileNotFound(f"no deleted file is called {word!r}", "`dfs trash list` shows them")
    return found


def _restore_flags(parser: Parser) -> None:
    parser.add_argument("name", help="a name, whose last file is restored, or a file id from `dfs trash list`")
    parser.add_argument("--to", metavar="NAME", help="restore it under another name")


TRASH = (
    Action("list", "List the files that can be restored, and for how long.", Command(trash)),
    Action("restore", "Restore a deleted or replaced file.", Command(trash, _restore_flags)),
    Action("empty", "Erase the trash for good, as an admin.", Command(empty, _empty_flags, check=_check_empty)),
)
