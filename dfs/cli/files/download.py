"""`dfs get` and `dfs cat`: a file, several or whole folders; to a file, a folder or stdout."""

import argparse
import os
import posixpath
import stat as modes
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from functools import partial
from typing import Any, BinaryIO

from twisted.internet.defer import Deferred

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
    nothing_below,
    pattern_of,
    refuse_marker,
    sole,
)
from dfs.cli.files.names import Move, either, line
from dfs.cli.files.past import as_of, at_flags
from dfs.cli.files.tally import Tally, at_once, or_how_to_go_on
from dfs.cli.output import Bar, print_json, printable, speed
from dfs.client.api import Client
from dfs.client.download.download import DOWNLOAD_PARALLEL
from dfs.client.errors import FileNotFound, LocalFileError, OutputExists
from dfs.client.folders import under
from dfs.client.many_files.local_names import LocalNames
from dfs.client.many_files.walk import local_kind
from dfs.disk.real import RealDisk
from dfs.protocol.messages import FileInfo
from dfs.runtime.concurrency import next_or
from dfs.runtime.interfaces import IThreads
from dfs.runtime.memory import keep_freed_memory
from dfs.runtime.options import PARALLEL
from dfs.runtime.paths import check_local
from dfs.runtime.settings import Settings
from dfs.runtime.units import format_size


async def parse_paths(client: Client, options: argparse.Namespace, threads: IThreads) -> Move:
    """Work out from the arguments of `dfs get` which names are fetched, and to which local path.  Raises UsageError."""
    words = named(options)
    if options.out is not None or not options.names or len(words) == 1:
        return Move(words, options.out)
    *others, last = words
    if last == "-":
        return Move(others, last)
    if os.path.basename(last) in (".", ".."):  # a folder, and never a new name
        return Move(others, last + "/")

    # The last word is one more source if the cluster has it.  Otherwise it is the local target.
    kind = await threads.run(local_kind, last)
    there = options.recursive and await is_folder(client, last)
    if pattern := await pattern_of(client, last):  # a local name that only looks like a pattern is the target
        there = not kind or await next_or(pattern.matches(client), None) is not None
    if not last.endswith("/"):
        there = there or await is_file(client, last)

    if there and (kind == "folder" or last.endswith("/")):
        flags = ["--recursive"] if options.recursive else []
        raise either(
            f"{last!r} is both a name in the cluster and a local folder",
            f"{line('get', *flags, *others, f'--out={last}')} to fetch into the local folder",
            f"{line('get', *flags, *words, '--out=./')} to fetch both",
        )
    if kind == "folder" and not last.endswith("/") and not options.recursive:
        return Move(others, last + "/")
    return names.split("get", words, there)


async def download(client: Client, options: argparse.Namespace, settings: Settings, bar: Bar, threads: IThreads) -> int:
    """`dfs get`: fetch one file, several files or whole folders."""
    keep_freed_memory()
    move = await parse_paths(await as_of(client, options, named(options)[:1], is_quiet=True), options, threads)
    client = await as_of(client, options, move.sources)
    await threads.run(check_local, move.target or "")
    name = await sole(client, options, move.sources)
    if name is None:
        return await download_many(client, move, options, settings, bar, threads)
    if options.skip_same:
        raise UsageError("--skip-same works only with --recursive", "add --recursive, or leave it out")
    await refuse_marker(client, options, name, move.target)
    try:
        if move.target is not None and not await threads.run(os.path.isdir, move.target):
            await client.stat(name)  # no folder is made for nothing
        out = await threads.run(place_for, move.target, name)
        return await download_one(client, name, out, options, settings, bar, threads)
    except FileNotFound as error:
        raise await missing(client, options, name, error, move.target) from error


def place_for(target: str | None, name: str) -> str:
    """Return the local path to which one file is written.  If ``target`` ends in ``/``, that folder is made.  Blocks.
    Raises UsageError.
    """
    own = posixpath.basename(name.rstrip("/"))
    if target is None:
        if not own:
            raise UsageError("give the path to write with --out")
        return own
    if not target:
        raise UsageError("give the path to write with --out")
    if target.endswith("/"):
        try:
            os.makedirs(target, exist_ok=True)
        except OSError as error:
            raise OutputExists(f"cannot make the folder {target}: {error.strerror}", "choose another one") from error
    elif not os.path.isdir(target):
        return target
    return os.path.join(target, own)


async def download_one(
    client: Client, name: str, out: str, options: argparse.Namespace, settings: Settings, bar: Bar, threads: IThreads
) -> int:
    """Download one file to a path, a device or stdout, and print the result."""
    out = await threads.run(behind_link, out)
    stream = await open_stream(out, threads)
    if stream is not None and is_stdout(stream):
        out = "-"  # nothing of ours may follow the file's bytes
    if stream is not None and options.sync:
        raise UsageError(
            "--sync works only for files, not for a pipe or device", "name the file with --out, or leave --sync out"
        )
    result = await client.download(
        name,
        out if stream is None else to_stream(stream, threads),
        parallel=settings[PARALLEL] or DOWNLOAD_PARALLEL,
        force=options.force,
        sync=options.sync is not False,
        progress=bar,
    )
    bar.end()
    if out == "-":
        return 0
    path = out if stream is not None else result.path
    if options.json:
        print_json({key: getattr(result, key) for key in ("name", "size", "digest", "seconds", "short_circuit")})
    else:
        is_renamed = options.out is None and os.path.basename(path) != posixpath.basename(name)
        label = f"{name} as {path}" if is_renamed else path
        size = f"{format_size(result.size)}{speed(result.size, result.seconds)}"
        print(f"{printable(label)}: {size}, verified {result.digest}")
    return 0


async def download_many(
    client: Client, move: Move, options: argparse.Namespace, settings: Settings, bar: Bar, threads: IThreads
) -> int:
    """Download several files, or with --recursive whole folders.  A file that fails is reported, and the others go
    on."""
    out = move.target
    name, *others = move.sources
    if out == "-" and not options.recursive:
        raise UsageError("`dfs get` writes only one file to stdout", "use `dfs cat` for several files")
    if out in ("", "-") or (out is None and options.recursive and not options.names):
        raise UsageError("--recursive needs a folder to write to", "name it with --out DIR")
    tally = Tally(options.json, bar)
    fetch = partial(
        client.trees.download,
        told=tally.ended,
        parallel=at_once(options, settings),
        force=options.force,
        sync=options.sync is not False,
        skip_same=options.skip_same,
        progress=bar,
    )
    if options.recursive and not others and out is not None and await is_whole(client, options, name, out):
        await or_how_to_go_on(fetch(name, out))
        if not tally.counts and not await is_folder(client, name):
            raise nothing_below(name)
        return tally.finish(f"{printable(under(name))} to {printable(out)}")
    grouped = await groups(client, options, move.sources, tally, move.target)
    taken = LocalNames(RealDisk(), threads, os.path.abspath(out or "."))
    for folder, found in grouped:
        wanted = found if len(grouped) == 1 else unclaimed(found, folder, taken, tally)
        await or_how_to_go_on(fetch(folder, out or ".", files=wanted))
    return tally.finish(f"{printable(names.title(move.sources))} to {printable(out or 'this folder')}")


async def unclaimed(
    found: AsyncIterator[FileInfo], folder: str, taken: LocalNames, tally: Tally
) -> AsyncIterator[FileInfo]:
    """The files of one source folder, without those whose name the local disk takes for one from another source."""
    async for info in found:
        try:
            await taken.claim(info.name.removeprefix(folder).partition("/")[0])
        except LocalFileError as error:
            tally.failed(info.name, error)
        else:
            yield info


async def is_whole(client: Client, options: argparse.Namespace, name: str, out: str) -> bool:
    """Whether the local folder ``out`` gets the contents of the folder ``name``, and not that folder itself as a
    subfolder.
    """
    if not options.names:
        return True
    return (options.out is not None or not out.endswith("/")) and await is_folder(client, name)


async def cat(client: Client, options: argparse.Namespace, settings: Settings, bar: Bar, threads: IThreads) -> int:
    """`dfs cat`: one file after the other to stdout."""
    keep_freed_memory()
    client = await as_of(client, options, named(options))
    tally = Tally(options.json, bar)
    write = to_stream(sys.stdout.buffer, threads)
    async for info in files(client, options, named(options), tally):
        await client.download(info.name, write, parallel=settings[PARALLEL] or DOWNLOAD_PARALLEL)
    return tally.code()


def behind_link(path: str) -> str:
    """Resolve a symbolic link, whose target need not exist, so that the download writes the target and leaves the link.
    Returns "-" if it leads to the file that is our stdout.  Blocks.
    """
    if not os.path.islink(path):
        return path
    with suppress(OSError, ValueError):  # nothing is there, or stdout has no descriptor
        if os.path.samestat(os.stat(path), os.fstat(sys.stdout.fileno())):
            return "-"
    return os.path.realpath(path)


async def open_stream(out: str, threads: IThreads) -> BinaryIO | None:
    """Open ``out`` if it is stdout, a device or a pipe, such as /dev/null, which must never be replaced by a file.
    Returns None for an ordinary path.  Raises OutputExists.
    """
    if out == "-":
        return sys.stdout.buffer
    kind = await threads.run(kind_of, out)
    if kind in (modes.S_IFBLK, modes.S_IFSOCK):
        raise OutputExists(f"{out} is not a regular file", "choose another --out; - is stdout")
    if kind not in (modes.S_IFCHR, modes.S_IFIFO):
        return None
    stream: BinaryIO = await threads.run(open, out, "wb")
    return stream


def is_stdout(stream: BinaryIO) -> bool:
    """Whether this stream is the same file as stdout, under any name, such as /dev/stdout."""
    try:
        return os.path.sameopenfile(stream.fileno(), sys.stdout.fileno())
    except OSError, ValueError:
        return False  # one of them has no descriptor


def kind_of(path: str) -> int:
    """Return the type of the file at a path, such as stat.S_IFREG, or 0 if there is none.  Blocks."""
    try:
        return modes.S_IFMT(os.stat(path).st_mode)
    except OSError:
        return 0


def to_stream(stream: BinaryIO, threads: IThreads) -> Callable[[bytearray], Deferred[Any]]:
    """Return a function that writes downloaded bytes to this stream in a thread."""
    return lambda data: threads.run(write_out, stream, data)


def write_out(stream: BinaryIO, data: bytearray) -> None:
    """Write all the bytes to the stream, and flush it.  Blocks: runs on a thread."""
    stream.write(data)
    stream.flush()


def _download_flags(parser: Parser) -> None:
    parser.take_names(
        "[flags] NAME... [FOLDER/]",
        """examples:
  dfs get reports/may.csv            fetch a file into this folder
  dfs get reports/may.csv here/      into another folder
  dfs get 'reports/*.csv' here/      all that match; quote the pattern
  dfs get --recursive photos         a whole folder
  dfs get shop.sql - | psql shop     to stdout""",
    )
    parser.add_argument("--name", action="append", help="the exact name of a file; it is not read as a pattern")
    parser.add_argument("--out", metavar="PATH", help="the file or folder to write; - is stdout")
    flags.transfer(parser)
    flags.recursive(parser, "fetch folders with every file below them")
    parser.add_argument("-f", "--force", action="store_true", help="overwrite existing files")
    parser.add_argument(
        "--sync",
        action=argparse.BooleanOptionalAction,
        help="wait until the files are on disk, which is the default. With --no-sync, a power cut may damage them",
    )
    flags.read_from(parser)
    at_flags(parser)


def _cat_flags(parser: Parser) -> None:
    parser.take_names("[flags] NAME...")
    flags.exact_name(parser)
    parser.add_argument("--parallel", type=flags.at_least_one, metavar="N", help="how many chunks to fetch at once")
    flags.read_from(parser)
    at_flags(parser)


GET = Command(
    download,
    _download_flags,
    check=flags.needs_names(),
    progress="fetching",
    if_interrupted="run the same command again to continue",
)
CAT = Command(cat, _cat_flags, check=flags.needs_names())
