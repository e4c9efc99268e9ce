"""`dfs ls`, `rm`, `mv`, `cp` and `stat`."""

import argparse
import glob
import sys
from collections import deque
from collections.abc import AsyncIterator
from contextlib import suppress
from fnmatch import fnmatchcase
from stat import S_IMODE
from typing import Any

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.errors import UsageError
from dfs.cli.files import names
from dfs.cli.files.find import (
    files,
    groups,
    is_file,
    is_folder,
    missing,
    named,
    names_marker,
    not_a_file,
    nothing_below,
    pattern_of,
    refuse_marker,
    sole,
)
from dfs.cli.files.names import Move, either, line, within
from dfs.cli.files.past import as_of, at_flags, shared_folder, undoable
from dfs.cli.files.tally import Tally
from dfs.cli.output import Bar, print_error, print_json, printable, show_time, table
from dfs.client import consequences
from dfs.client.api import Client
from dfs.client.download.chunk_map import is_composed
from dfs.client.errors import DFSError, FileNotFound, PermissionDenied
from dfs.client.folders import Folder, has_contents, is_pattern, under
from dfs.client.upload.upload import show_digest
from dfs.protocol.messages import ChunkInfo, FileInfo, Replica, Usage
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.messages.policies import MAX_SCHEMES
from dfs.protocol.messages.public import check_protection_stays
from dfs.protocol.redundancy import Scheme
from dfs.runtime.concurrency import next_or
from dfs.runtime.units import format_size

COLUMNS = "{:>10}  {:>6}  {:<20}  {}"
FIELDS = ("name", "file id", "size", "digest", "replication", "created")
"""What `dfs stat` shows of every file.  A property of such a name has no effect on it."""


def counting_tally(options: argparse.Namespace, label: str = "") -> Tally:
    """Return a Tally for a command that moves no bytes.  With a label it shows how many files are done."""
    return Tally(options.json, Bar(label, sys.stderr, bool(label) and not options.json), is_counting=True)


async def list_files(client: Client, options: argparse.Namespace) -> int:
    """`dfs ls`: one line a file or folder, as it comes."""
    client = await as_of(client, options, options.names or [top_folder(options.prefix)])
    client = client.at_deletion() if options.deleted else client
    tally = counting_tally(options)
    shown = 0
    if options.table and not options.json:
        print(COLUMNS.format("size", "copies", "created (UTC)", "name"))
    batch: list[FileInfo | Folder] = []
    try:
        async for found in listing(client, options, tally):
            if shown == options.limit:
                break
            shown += 1
            batch.append(found)
            if len(batch) == MAX_SCHEMES:
                await show_entries(client, batch, options)
    except DFSError:
        await show_entries(None, batch, options)
        raise
    await show_entries(client, batch, options)
    if not shown and is_pattern(options.prefix):
        hint = f"--prefix takes no pattern: try {line('ls', options.prefix)}"
        print_error(0, f"no name begins with {options.prefix!r}", hint, options.json)
    return tally.code()


async def listing(client: Client, options: argparse.Namespace, tally: Tally) -> AsyncIterator[FileInfo | Folder]:
    """Yield the files and folders that `dfs ls` shows, and report names that match nothing to ``tally``."""
    if not options.names:
        async for info in client.list(options.prefix, options.limit):
            yield info
    for name in options.names:
        none = True
        is_top = name == "/" and not (options.recursive or options.deleted or options.at)
        async for found in _top_level(client) if is_top else named_entries(client, name, options.recursive):
            none = False
            yield found
        if none and name.strip("/"):
            await _explain_empty(client, options, name, tally)


async def _top_level(client: Client) -> AsyncIterator[FileInfo | Folder]:
    """List the top level, with the folders that hold only versions.  Those exist as buckets do, and cannot be removed
    yet.
    """
    versioned: deque[str] = deque()
    with suppress(DFSError):  # the listing below reports any trouble
        if not await is_folder(client, "/"):
            versioned += [each.folder async for each in client.folders.usage() if _has_only_versions(each)]
    async for found in named_entries(client, "/", False):
        while versioned and versioned[0].encode() <= found.name.encode():
            if (folder := versioned.popleft()) != found.name:
                yield Folder(folder)
        yield found
    for folder in versioned:
        yield Folder(folder)


def _has_only_versions(usage: Usage) -> bool:
    return not usage.files and usage.past is not None and usage.past.versions > 0


async def _explain_empty(client: Client, options: argparse.Namespace, name: str, tally: Tally) -> None:
    """Say why a name lists nothing, unless it is an empty folder.  If deleted files are kept there, point to them."""
    exists = await is_folder(client, name)
    hint = ""
    if name[0] == "/":
        hint = f"names in the cluster do not begin with /: try {name.lstrip('/')!r}"
    if not (options.deleted or options.at):
        with suppress(DFSError):  # the hint is optional, and needs the right to read the past
            if await next_or(named_entries(client.at_deletion(), name, False), None):
                hint = f"{line('ls', '--deleted', name)} shows the deleted files that are kept"
            if not exists and under(name) == top_folder(under(name)) and (await client.folders.info(name)).exists:
                exists = True
                hint = f"{line('versions', under(name))} shows its versions"
    if not exists:
        what = "no deleted file is kept there" if options.deleted else "there is no such file or folder"
        tally.failed(name, FileNotFound(what, hint))
    elif hint and not options.json and name[0] != "/":
        print_error(0, f"{under(name)} has no files", hint, False)


async def named_entries(client: Client, name: str, recursive: bool) -> AsyncIterator[FileInfo | Folder]:
    """Yield what one argument of `dfs ls` means: a file, the matches of a pattern, or a folder's entries, at all levels
    if ``recursive``.
    """
    if name and not name.endswith("/"):
        try:
            yield await client.stat(name)
            return
        except FileNotFound, PermissionDenied:
            pass  # the listing below is refused too, unless it is of something that the user may see
    folder = "" if name == "/" and not await is_folder(client, "/") else name and under(name)
    if pattern := await pattern_of(client, name):
        async for found in pattern.matches(client):
            if recursive and isinstance(found, Folder):
                async for info in client.list(found.name):
                    yield info
            else:
                yield found
    elif recursive:
        async for info in client.list(folder):
            yield info
    else:
        async for found in client.level(folder):
            yield found


async def show_entries(client: Client | None, batch: list[FileInfo | Folder], options: argparse.Namespace) -> None:
    """Print the entries, and empty the list.  ``client`` is asked how the files are stored, if that is shown."""
    entries = list(batch)
    batch[:] = []
    files = [each for each in entries if isinstance(each, FileInfo)]
    words: dict[str, str] = {}
    if client is not None and (options.table or options.long) and not options.json:
        with suppress(PermissionDenied):  # a user who may only list sees the copies that were written
            schemes = await client.folders.schemes(files)
            words = {info.name: scheme.word for info, scheme in zip(files, schemes, strict=True)}
    for each in entries:
        show_entry(each, options, words.get(each.name))


def show_entry(found: FileInfo | Folder, options: argparse.Namespace, scheme: str | None = None) -> None:
    """Print one file or folder of `dfs ls`, in the format that the flags ask for."""
    if isinstance(found, Folder):
        if options.json:
            print_json({"name": found.name, "folder": True})
        elif options.table:
            print(COLUMNS.format("-", "-", "-", printable(found.name)))
        elif options.long:
            print(f"{'-':>20}  {'-':>14}  -  {'-':<20}  {printable(found.name)}")
        else:
            print(printable(found.name))
        return
    created = show_time(found.created_ms)
    scheme = scheme or str(found.replication)
    if options.json:
        print_json({"name": found.name, "file_id": found.file_id, "size": found.size, "created": created})
    elif options.table:
        print(COLUMNS.format(format_size(found.size), scheme, created, printable(found.name)))
    elif options.long:
        print(f"{found.file_id:>20}  {found.size:>14}  {scheme}  {created}  {printable(found.name)}")
    else:
        print(printable(found.name))


async def delete(client: Client, options: argparse.Namespace) -> int:
    """`dfs rm`: delete files by name, pattern or id, or with --recursive whole folders."""
    if options.id and options.recursive:
        raise UsageError("--recursive needs a name and does not work with --id")
    targets = named(options)
    if options.recursive and any(not name.strip("/") for name in targets):
        raise UsageError("--recursive refuses an empty name, because that would delete every file")

    name = await sole(client, options, targets)
    if name is not None or len(options.id or ()) == 1:
        return await delete_one(client, options, name)

    tally = counting_tally(options, "deleting")
    is_one_exact_folder = options.recursive and len(targets) == 1 and not options.names  # given by --name
    if is_one_exact_folder:
        async with undoable(client, options, under(targets[0]), tally):
            await client.trees.delete(targets[0], tally.ended)
        if not tally.counts:
            raise nothing_below(targets[0])
        return tally.finish(f"deleted {printable(under(targets[0]))}")

    for number in options.id or ():
        try:
            await delete_one(client, options, None, number)
        except DFSError as error:
            tally.failed(str(number), error)
    if options.id:
        return tally.code()

    scopes = [await _scope_of_delete(client, options, target) for target in targets]
    whole = await _whole_top_folders(client, options, targets)
    markers = {target for target in targets if not options.recursive and await names_marker(client, target)}
    others = [target for target in targets if target not in markers]
    async with undoable(client, options, shared_folder(scopes), tally):
        await client.trees.delete("", tally.ended, files=files(client, options, others, tally))
        await client.trees.delete("", tally.ended, files=_emptied(client, options, markers, tally), parallel=1)
        for folder in whole:
            await client.folders.remove_emptied(folder)
    return tally.finish(f"deleted {printable(names.title(targets))}")


async def _emptied(
    client: Client, options: argparse.Namespace, markers: set[str], tally: Tally
) -> AsyncIterator[FileInfo]:
    """Yield the markers of those folders that are empty by then, inner ones first.  ``tally`` hears of the others."""
    for name in sorted(markers, reverse=True):
        if await has_contents(client.list, name):
            tally.failed(name, not_a_file(options, name))
        else:
            with suppress(FileNotFound):  # somebody else has deleted it
                yield await client.stat(name)


async def _whole_top_folders(client: Client, options: argparse.Namespace, targets: list[str]) -> list[str]:
    """Return the buckets among the targets of a --recursive command, unless a pattern names them.  Their settings end
    with their files.
    """
    tops = [name for name in targets if options.recursive and under(name) == top_folder(under(name))]
    return [
        under(name)
        for name in tops
        if await _scope_of_delete(client, options, name) == under(name) and await is_folder(client, name)
    ]


async def _scope_of_delete(client: Client, options: argparse.Namespace, name: str) -> str:
    """Return the narrowest file name or folder that covers all that one argument of `dfs rm` deletes, for the undo
    line.
    """
    if pattern := await pattern_of(client, name, options):
        return pattern.folder
    return under(name) if options.recursive and not await is_file(client, name) else name


async def delete_one(client: Client, options: argparse.Namespace, name: str | None, file_id: int | None = None) -> int:
    """Delete one file by its name or its file id, and print which it was."""
    if name is None and file_id is None:
        (file_id,) = options.id
    if name is not None and await names_marker(client, name) and await has_contents(client.list, name):
        raise not_a_file(options, name)
    try:
        info = await client.delete(name, file_id=file_id)
    except FileNotFound as error:
        if name is None:
            raise
        raise await missing(client, options, name, error) from error
    if options.json:
        print_json({"name": info.name, "file_id": info.file_id})
    else:
        print(f"deleted {printable(info.name)} (file id {info.file_id})")
    return 0


def renaming(options: argparse.Namespace) -> Move:
    """Work out the sources of `dfs mv` or `dfs cp`, and their new name or folder.  Raises UsageError."""
    words = named(options)
    if options.to is not None:
        return Move(words, options.to)
    if len(words) == 1:
        hint = f"type {line(options.typed, words[0])[:-1]} NEW-NAME`"
        raise UsageError(f"give the new name of {words[0]!r}", hint)
    move = names.split(options.typed, words, last_is_source=False)
    names.check_plain(options.typed, str(move.target), move.sources, "--to")
    return move


async def rename(client: Client, options: argparse.Namespace) -> int:
    """`dfs mv` and `dfs cp`: rename or copy files and folders within the cluster."""
    keep = options.command == "copy"
    move = renaming(options)
    target = str(move.target)
    name = await sole(client, options, move.sources)
    if name is not None:
        return await rename_one(client, options, name, target)

    tally = counting_tally(options, "copying" if keep else "renaming")
    sources = move.sources
    is_one = options.recursive and len(sources) == 1 and not await pattern_of(client, sources[0], options)
    is_new_name = options.to is not None or not target.endswith("/")
    if is_one and is_new_name:
        is_done = False
        if not keep:
            is_done = await rename_in_cluster(client, options, under(sources[0]), under(target), tally)
        if not is_done:
            await client.trees.rename(sources[0], target, tally.ended, replace=options.force, keep=keep)
        if not tally.counts:
            raise nothing_below(sources[0])
        return tally.finish(f"{printable(under(sources[0]))} to {printable(under(target))}")

    # Otherwise the target is the folder that the sources are put into.
    if not target.endswith("/"):
        raise UsageError(
            f"several files cannot all be called {target!r}",
            f"to put them into a folder: {line(options.typed, *sources, target + '/')}",
        )
    if options.recursive:
        await check_not_within(client, options, sources, target)
    if is_one and not keep and not await is_file(client, sources[0].removesuffix("/") or "/"):
        folder = under(sources[0])
        if await rename_in_cluster(client, options, folder, under(within(target, folder)), tally):
            return tally.finish(f"{printable(sources[0])} into {printable(target)}")

    whole = [] if keep else await _whole_top_folders(client, options, sources)
    for bucket in whole:
        own, of_target = [(await client.folders.info(top_folder(each))).settings.public for each in (bucket, target)]
        check_protection_stays(bucket, own, of_target)
    moves_folders = options.recursive and not keep and not is_one
    left_behind = await _left_behind(client, options, sources) if moves_folders else []

    for folder, found in await groups(client, options, sources, tally, target):
        await client.trees.rename(folder, target, tally.ended, replace=options.force, files=found, keep=keep)
    for folder in whole:
        await client.folders.remove_emptied(folder)
    for sentences in filter(None, left_behind):
        print_error(0, sentences, "", options.json)
    return tally.finish(f"{printable(names.title(sources))} into {printable(target)}")


async def _left_behind(client: Client, options: argparse.Namespace, sources: list[str]) -> list[str]:
    """Say for each folder among the sources what stays with its old name."""
    folders = [under(name) for name in sources if name.strip("/") and not await pattern_of(client, name, options)]
    return [await consequences.of_rename(client, each) for each in folders if await is_folder(client, each)]


async def rename_in_cluster(
    client: Client, options: argparse.Namespace, folder: str, target: str, tally: Tally
) -> bool:
    """Have the cluster rename a whole folder, and return whether all files were moved.  If not, the caller tries them
    one by one, which shows what is wrong with each.
    """
    if folder.startswith(target) or target.startswith(folder):
        return False
    left_behind = await consequences.of_rename(client, folder)
    try:
        done = await client.folders.rename(
            folder, target, options.force, lambda now: tally.reached(now.moved, now.bytes)
        )
    except FileNotFound:
        return False
    if left_behind:
        print_error(0, left_behind, "", options.json)
    tally.reached(done.moved, done.bytes)
    return not done.left


async def check_not_within(client: Client, options: argparse.Namespace, sources: list[str], target: str) -> None:
    """Raise UsageError if the target lies within a source, because such a move or copy would never end."""
    for source in sources:
        pattern = await pattern_of(client, source, options)
        parts = (pattern.escaped if pattern else glob.escape(source)).rstrip("/").split("/")
        above = target.split("/")[: len(parts)]
        if len(above) == len(parts) and all(map(fnmatchcase, above, parts, strict=True)):
            raise UsageError(f"{target!r} lies within {source!r}", "choose a folder beside it")


async def rename_one(client: Client, options: argparse.Namespace, name: str, target: str) -> int:
    """Rename or copy one file in one step, and print its new name."""
    await refuse_marker(client, options, name, target)
    if options.to is None and not target.endswith("/") and not await is_file(client, target):
        if await is_folder(client, target):
            raise either(
                f"{target!r} is a folder in the cluster",
                f"{line(options.typed, name, under(target))} to put the file into it",
                f"{line(options.typed, name, f'--to={target}')} to give the file that name",
            )
    target = within(target, name)
    try:
        act = client.copy if options.command == "copy" else client.rename
        info = await act(name, target, replace=options.force)
    except FileNotFound as error:
        raise await missing(client, options, name, error, options.to or renaming(options).target) from error
    if options.json:
        print_json({"name": info.name, "file_id": info.file_id})
    else:
        said = "has a copy called" if options.command == "copy" else "is called"
        print(f"{printable(name)} {said} {printable(info.name)} now")
    return 0


async def stat(client: Client, options: argparse.Namespace) -> int:
    """`dfs stat`: show the size, digest, properties and chunks of files."""
    targets = named(options)
    client = await as_of(client, options, targets)
    name = await sole(client, options, targets)
    if name is not None:
        try:
            await show_file(client, await client.stat(name), options)
        except FileNotFound as error:
            raise await missing(client, options, name, error) from error
        return 0
    tally = counting_tally(options)
    async for info in files(client, options, targets, tally):
        await show_file(client, info, options)
    return tally.code()


async def show_file(client: Client, info: FileInfo, options: argparse.Namespace) -> None:
    """Print all that is known of one file, with the replicas of each chunk."""
    chunks = [
        {
            "index": chunk.index,
            "id": chunk.chunk_id.hex(),
            "length": chunk.length,
            "sha256": chunk.sha256.hex(),
            "replicas": _replicas(chunk.replicas),
            **_shards(chunk),
        }
        async for chunk in client.chunks(info)
    ]
    (first,) = await client.folders.schemes([info])
    copies = Scheme.copies(info.replication) if first.is_coded else first
    if options.json:
        print_json(
            {
                "name": info.name,
                "file_id": info.file_id,
                "size": info.size,
                "digest": show_digest(info.digest, is_composed(info)),
                "replication": copies.pieces,
                "scheme": first.word,
                "chunk_size": info.chunk_size,
                "created": show_time(info.created_ms),
                "changed": show_time(info.last_change_ms),
                "properties": properties_of(info),
                "chunks": chunks,
            }
        )
        return
    print(f"name         {printable(info.name)}")
    print(f"file id      {info.file_id}")
    print(f"size         {info.size} ({format_size(info.size)})")
    print(f"digest       {show_digest(info.digest, is_composed(info))}")
    schemes = dict.fromkeys(str(each.get("scheme", copies)) for each in chunks)
    print(f"replication  {', '.join(schemes) if set(schemes) - {str(copies)} else copies.pieces}")
    print(f"created      {show_time(info.created_ms)}")
    print(f"changed      {show_time(info.last_change_ms)}")
    for key, value in properties_of(info).items():
        print(f"{'property ' * (key in FIELDS) + printable(key):<12} {printable(value)}")
    if not chunks:
        return
    rows: list[tuple[str, ...]] = [("chunk", "length", "id", "replicas")]
    rows += [(str(c["index"]), str(c["length"]), str(c["id"])[:16], _stored(c)) for c in chunks]
    print(table(rows))


def _replicas(replicas: tuple[Replica, ...]) -> list[dict[str, str]]:
    return [{"node": each.node, "state": each.state.name.lower()} for each in replicas]


def _shards(chunk: ChunkInfo) -> dict[str, Any]:
    if chunk.stripe is None:
        return {}
    shards = [{"sha256": each.sha256.hex(), "replicas": _replicas(each.replicas)} for each in chunk.stripe.shards]
    return {"scheme": str(chunk.stripe.scheme), "shards": shards}


def _stored(chunk: dict[str, Any]) -> str:
    """The nodes of a chunk's copies, or of its shards by position."""
    if "shards" not in chunk:
        return where(chunk["replicas"])
    return f"{chunk['scheme']}: " + " | ".join(where(each["replicas"]) for each in chunk["shards"])


def properties_of(info: FileInfo) -> dict[str, str]:
    """Return a file's modification time, mode, content type and user-defined properties, as texts by name."""
    found = info.properties
    if found is None:
        return {}
    known = {
        "modified": show_time(found.modified_ns // 1_000_000) if found.modified_ns else "",
        "mode": f"{S_IMODE(found.mode):04o}" if found.mode else "",
        "type": found.content_type,
    }
    return {**{key: value for key, value in known.items() if value}, **{each.key: each.value for each in found.own}}


def where(replicas: Any) -> str:
    """Format the nodes that hold these replicas, each with its state unless it is alive."""
    names = [r["node"] if r["state"] == "alive" else f"{r['node']}({r['state']})" for r in replicas]
    return " ".join(names) or "none"


def _list_flags(parser: Parser) -> None:
    parser.take_names(
        "[flags] [FOLDER/ or NAME...]",
        """examples:
  dfs ls                 every file
  dfs ls /               the files and folders of the top level
  dfs ls -l reports/     those of a folder, with sizes
  dfs ls 'reports/*.csv' what matches; quote the pattern
  dfs ls --deleted /     the buckets in which deleted files are kept""",
    )
    flags.read_from(parser)
    parser.add_argument(
        "--prefix", default="", metavar="P", type=flags.prefix, help="list all files whose names begin with P"
    )
    parser.add_argument("-l", "-lh", "-la", "-al", dest="table", action="store_true", help="print a table with sizes")
    parser.add_argument(
        "--long", action="store_true", help="print file id, size in bytes, copies, time and name, for scripts"
    )
    parser.add_argument("-r", "-R", "--recursive", action="store_true", help="list every file below the folders")
    parser.add_argument("--limit", type=flags.not_negative, metavar="N", help="list at most N names")
    parser.add_argument(
        "--deleted", action="store_true", help="list the deleted files that can be restored, and the folders with any"
    )
    at_flags(parser)


def _delete_flags(parser: Parser) -> None:
    parser.take_names("[flags] NAME...")
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--name", action="append", help="the exact name of a file; it is not read as a pattern")
    which.add_argument(
        "--id", action="append", metavar="FILE_ID", type=flags.file_id, help="delete the file with this file id"
    )
    flags.recursive(parser, "remove folders with every file below them")


def _rename_flags(parser: Parser) -> None:
    parser.take_names("[flags] NAME... NEW-NAME or FOLDER/")
    flags.exact_name(parser)
    parser.add_argument("--to", metavar="NAME", help="the new name; a folder if it ends in /")
    parser.add_argument("-f", "--force", action="store_true", help="replace a file that already has the new name")
    flags.recursive(parser, "include every file below a folder")


def _stat_flags(parser: Parser) -> None:
    parser.take_names("[flags] NAME...")
    flags.exact_name(parser)
    flags.read_from(parser)
    at_flags(parser)


def _check_list(options: argparse.Namespace) -> None:
    if options.names and options.prefix:
        raise UsageError("give either --prefix or plain names, not both", "")
    if options.deleted and options.at is not None:
        raise UsageError("--deleted does not work with --at", "`dfs diff NAME --from TIME` shows what went since")


def _check_rename(options: argparse.Namespace) -> None:
    example = "`dfs cp NAME NEW-NAME`" if options.command == "copy" else "`dfs mv NAME NEW-NAME`"
    flags.needs_names(example)(options)
    if options.to is None and len(options.names) + len(options.name or ()) == 1:
        raise UsageError("give the new name too", f"as in `dfs {options.typed} NAME NEW-NAME`")


LIST = Command(list_files, _list_flags, check=_check_list)
DELETE = Command(delete, _delete_flags, check=flags.needs_names(instead="id"))
RENAME = Command(rename, _rename_flags, check=_check_rename)
STAT = Command(stat, _stat_flags, check=flags.needs_names())
