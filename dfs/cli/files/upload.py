"""`dfs put`: a file, a pipe, several files or whole folders."""

import argparse
import os
import posixpath
import stat as modes
import sys
from collections.abc import AsyncIterator
from typing import BinaryIO

from attrs import asdict, evolve

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.errors import UsageError
from dfs.cli.files import names
from dfs.cli.files.find import is_folder
from dfs.cli.files.names import Move, line, within
from dfs.cli.files.tally import EMPTY, Tally, at_once, or_how_to_go_on
from dfs.cli.output import Bar, count, print_error, print_json, printable, speed
from dfs.client.api import Client
from dfs.client.errors import FileExists, LocalFileError
from dfs.client.folders import under
from dfs.client.many_files.many import Pair
from dfs.client.many_files.walk import Skipped, Walk, local_kind, mounts_of
from dfs.client.upload.begin import REPLACE
from dfs.runtime.interfaces import IThreads
from dfs.runtime.memory import keep_freed_memory
from dfs.runtime.options import CHUNK_SIZE, PARALLEL, REPLICATION
from dfs.runtime.settings import Settings
from dfs.runtime.units import format_size

NOT_SAME = f"skip files that are already stored with --skip-same, or {REPLACE}"
EMPTY_PIPE = "nothing came through the pipe, so the file is empty: the command before it has probably failed"


def open_source(path: str) -> str | BinaryIO:
    """Return the path itself for a regular file, which can be read again, or an open stream for stdin, a pipe or a
    device.  Blocks.
    """
    if path == "-":
        return ending_once(sys.stdin.buffer)
    try:
        mode = os.stat(path).st_mode
        if modes.S_ISREG(mode) or modes.S_ISDIR(mode):
            return path
        return ending_once(open(path, "rb"))
    except OSError as error:
        raise LocalFileError(f"cannot read {path}: {error.strerror}", "check the path and its permissions") from error


def ending_once(stream: BinaryIO) -> BinaryIO:
    """Return an unbuffered stream for a terminal, and any other stream as it is.  A terminal signals its end only once,
    and a buffer would swallow that and read on.
    """
    return open(os.dup(stream.fileno()), "rb", buffering=0) if stream.isatty() else stream


def parse_paths(options: argparse.Namespace) -> Move:
    """Work out from the arguments of `dfs put` which local files are stored, and under which name or folder.  Blocks.
    Raises UsageError.
    """
    sources = options.file or []
    words = [*sources, *options.names]
    if options.name is not None:
        if len(options.name) > 1:
            raise UsageError(
                "--name is given twice", "store one after the other, or all in one folder with --name DIR/"
            )
        return Move(words, options.name[0])
    if not options.names:
        return Move(words, None)
    last = words[-1]
    others = words[:-1]
    kind = local_kind(last) if others else ""
    flags = ["--recursive"] if options.recursive else []
    if kind == "folder" and last.endswith("/") == options.recursive:
        into = last.rstrip("/") + "/"
        if options.recursive and len(others) == 1:  # one folder has the name that --name gives
            into = within(into, others[0])
        raise names.either(
            f"{last!r} is a local folder, but you may mean a folder of the cluster",
            f"{line('put', *flags, *others, f'--name={into}')} to store into the cluster's folder",
            f"{line('put', '--recursive', *(f'--file={word}' for word in words))} to store this folder too",
        )
    move = names.split("put", words, bool(kind) and not last.endswith("/"))
    if move.target is not None:
        names.check_plain("put", move.target, [*flags, *move.sources], "--name")
    return move


async def upload(client: Client, options: argparse.Namespace, settings: Settings, bar: Bar, threads: IThreads) -> int:
    """`dfs put`: store one file, a pipe, several files or whole folders."""
    keep_freed_memory()
    move = await threads.run(parse_paths, options)
    if options.recursive or len(move.sources) > 1:
        if options.if_match is not None or options.append:
            flag = "--append" if options.append else "--if-match"
            raise UsageError(f"{flag} works on one file only", "leave it out, or store one file after the other")
        return await upload_many(client, move, options, settings, bar, threads)
    if options.skip_same:
        raise UsageError("--skip-same works only with --recursive", "add --recursive, or leave it out")

    (path,) = move.sources
    if path == "-" and (move.target is None or move.target.endswith("/")):
        raise UsageError("data from a pipe needs a name", "as in `... | dfs put - NAME`")
    name = within(move.target, path)
    if await threads.run(os.path.isdir, path):
        raise LocalFileError(f"{path} is a folder", f"store it with {line('put', '--recursive', path)}")
    is_plain_new_name = options.name is None and move.target is not None and not move.target.endswith("/")
    if is_plain_new_name:
        await check_no_folder(client, path, name)

    source = await threads.run(open_source, path)
    try:
        result = await client.upload(
            source,
            name,
            replication=settings.chosen(REPLICATION),
            chunk_size=settings[CHUNK_SIZE],
            parallel=settings[PARALLEL],
            resume=options.resume,
            progress=bar,
            replace=options.force,
            if_version=options.if_match,
            append=options.append,
        )
    except FileExists as error:
        raise FileExists(error.message, REPLACE) from error
    bar.end()
    if not result.size and not isinstance(source, str):
        result = evolve(result, warning=EMPTY_PIPE)

    if options.json:
        print_json(asdict(result))
        return 0

    size = f"{format_size(result.size)} in {count(result.chunks, 'chunk')}"
    is_renamed = options.name is None and path != "-" and os.path.basename(path) != posixpath.basename(name)
    label = f"{path} as {name}" if is_renamed else name
    print(f"{printable(label)}: {size}{speed(result.sent, result.seconds)}, {result.digest}")
    if result.resumed:
        print(f"  {format_size(result.resumed)} of it were stored already and not sent again")
    if result.degraded:
        hint = "the missing copies are made once enough disks work, keep up and have free space; see `dfs status`"
        print_error(0, f"{name} is degraded: it is stored, but with fewer copies than it should have", hint, False)
    if result.warning:
        print_error(0, result.warning, "", False)
    return 0


async def check_no_folder(client: Client, path: str, name: str) -> None:
    """Raise UsageError if the new name is a folder of the cluster, because the user may have meant to put the file into
    it.
    """
    if await is_folder(client, name):
        raise names.either(
            f"{name!r} is a folder in the cluster",
            f"{line('put', path, under(name))} to put the file into it",
            f"{line('put', path, f'--name={name}')} to give the file that name",
        )


async def upload_many(
    client: Client, move: Move, options: argparse.Namespace, settings: Settings, bar: Bar, threads: IThreads
) -> int:
    """Upload several files, or with --recursive whole folders.  A file that fails is reported, and the others go on."""
    several = len(move.sources) > 1
    if several and move.target is not None and not move.target.endswith("/"):
        hint = f"put them into a folder: --name={move.target}/"
        raise UsageError(f"{len(move.sources)} files cannot all have the name {move.target!r}", hint)
    if not several and not options.names and not await threads.run(os.path.isdir, move.sources[0]):
        raise LocalFileError(f"{move.sources[0]} is not a folder", "leave --recursive out for a single file")

    tally = Tally(options.json, bar, REPLACE if options.skip_same else NOT_SAME)
    empty: list[int] = []

    def name_of(path: str) -> str:
        """Return the name in the cluster of a local file or folder.  A single source with --name gets exactly that
        name, even if it ends in ``/``.
        """
        if options.name is not None and not several:
            return str(move.target)
        return within(move.target, os.path.abspath(path))

    async def pairs() -> AsyncIterator[Pair]:
        taken: set[str] = set()
        for path in move.sources:
            if name_of(path) in taken:  # else one would replace the other
                error = FileExists(f"another source is called {name_of(path)!r} too", "store it by itself")
                tally.failed(path, error)
                continue
            taken.add(name_of(path))
            kind = await threads.run(local_kind, path)
            if options.recursive and kind == "folder":
                async for pair in below(client, path, name_of(path), tally, empty, threads):
                    yield pair
            elif (problem := await threads.run(unfit, path)) is not None:
                tally.failed(path, problem)
            else:
                yield Pair(os.path.abspath(path), name_of(path))

    work = client.trees.upload(
        pairs(),
        tally.ended,
        replication=settings.chosen(REPLICATION),
        chunk_size=settings[CHUNK_SIZE],
        parallel=settings[PARALLEL] and at_once(options, settings),
        skip_same=options.skip_same or (options.resume and not options.recursive),
        progress=bar,
        replace=options.force,
        resume=options.resume,
    )
    await or_how_to_go_on(work)

    if options.recursive:
        tally.counts[EMPTY] = sum(empty)
    if several:
        where = move.target or "the top folder"
    else:
        where = under(name_of(move.sources[0]))
    return tally.finish(f"{printable(names.title(move.sources))} to {printable(where)}")


def unfit(path: str) -> LocalFileError | None:
    """Return why a local path cannot be uploaded as one of several files, or None if it is a regular file.  Blocks."""
    try:
        mode = modes.S_IFIFO if path == "-" else os.stat(path).st_mode
    except OSError as error:
        return LocalFileError(f"cannot read it: {error.strerror}", "check the path and its permissions")
    if modes.S_ISDIR(mode):
        return LocalFileError("it is a folder", f"store it with {line('put', '--recursive', path)}")
    if not modes.S_ISREG(mode):
        return LocalFileError("it is not a regular file", f"store it alone: {line('put', path, 'NAME')}")
    return None


async def below(
    client: Client, folder: str, prefix: str, tally: Tally, empty: list[int], threads: IThreads
) -> AsyncIterator[Pair]:
    """Walk a local folder, and yield each file's path with its name in the cluster, which begins with ``prefix``."""
    skipped: list[Skipped] = []
    mounts = await threads.run(mounts_of, (await client.status()).cluster_id)
    walk = await threads.run(Walk, folder, skipped.append, mounts)
    while True:
        paths = await threads.run(walk.page)
        while skipped:
            tally.skipped(skipped.pop())
        for path in paths:
            yield Pair(os.path.abspath(path), under(prefix) + os.path.relpath(path, folder))
        if not paths:
            empty.append(walk.empty)
            return


def _upload_flags(parser: Parser) -> None:
    parser.take_names(
        "[flags] FILE... [FOLDER/]",
        """examples:
  dfs put a.csv                      store a file under its own name
  dfs put a.csv reports/may.csv      under another name
  dfs put a.csv b.csv reports/       several files into a folder of the cluster
  dfs put --recursive photos         a whole folder
  pg_dump shop | dfs put - shop.sql  what comes through a pipe""",
    )
    parser.add_argument(
        "--file", action="append", metavar="PATH", help="a file to store, in addition to the plain names; - is stdin"
    )
    parser.add_argument("--name", action="append", help="its name in the cluster; a folder if it ends in /")
    flags.replication(parser)
    parser.add_argument(
        "--chunk-size", type=flags.size, metavar="SIZE", help="the size of chunks, such as 4MiB (DFS_CHUNK_SIZE)"
    )
    flags.transfer(parser)
    flags.recursive(parser, "store folders with every file below them")
    parser.add_argument(
        "--resume",
        action=argparse.BooleanOptionalAction,
        default=True,
        help="continue an interrupted upload (the default)",
    )
    parser.add_argument("-f", "--force", action="store_true", help="replace existing files, each atomically")
    parser.add_argument("--append", action="store_true", help="append to the file if it exists")
    parser.add_argument(
        "--if-match",
        type=flags.file_id,
        metavar="VERSION",
        help="replace the file only if it has this file id",
    )


def _append_flags(parser: Parser) -> None:
    parser.take_names(
        "[flags] FILE NAME",
        """examples:
  dfs append today.log logs/year.log  the same as `dfs put --append`; a missing NAME is created
  date | dfs append - logs/runs       what comes through a pipe""",
    )
    flags.replication(parser)


def _as_upload(options: argparse.Namespace) -> None:
    """Turn the options of `dfs append` into those of `dfs put --append`."""
    if len(options.names) != 2:
        raise UsageError("name one local file and one file of the cluster", "as in `dfs append FILE NAME`")
    path, name = options.names
    options.command = "upload"
    parser = Parser()
    _upload_flags(parser)
    parser.parse_args(["--append", f"--file={path}", f"--name={name}"], options)


PUT = Command(
    upload,
    _upload_flags,
    check=flags.needs_names("`dfs put FILE`, or `... | dfs put - NAME` for a pipe", "file"),
    progress="sending",
    if_interrupted="run the same command again to continue, unless it reads a pipe",
)
APPEND = PUT._replace(flags=_append_flags, check=_as_upload)
