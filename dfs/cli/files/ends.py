"""`dfs head` and `dfs tail`: only the ends of files are fetched."""

import argparse
import sys
from collections.abc import Awaitable, Callable

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.errors import UsageError
from dfs.cli.files.download import to_stream
from dfs.cli.files.find import files, named, sole
from dfs.cli.files.tally import Tally
from dfs.cli.output import Bar, print_error, printable
from dfs.client.api import Client
from dfs.client.errors import FileNotFound
from dfs.client.remote_file import RemoteFile
from dfs.protocol.values import PIECE
from dfs.runtime.concurrency import pause
from dfs.runtime.interfaces import Runtime

POLL_INTERVAL = 0.5  # seconds between two polls of a file that is followed
OVERLAP = 1024  # bytes by which a new version is taken for the old one with more behind it

type Write = Callable[[bytearray], Awaitable[None]]


async def show(client: Client, options: argparse.Namespace, runtime: Runtime, bar: Bar) -> int:
    """`dfs head` and `dfs tail`: print the beginning or the end of each file.  Several files get a title each."""
    is_single = await sole(client, options, named(options)) is not None
    if options.follow and not is_single:
        raise UsageError("--follow works on one file only", "name a single file")
    tally = Tally(options.json, bar)
    gap = ""
    write = to_stream(sys.stdout.buffer, runtime.threads)
    async for info in files(client, options, named(options), tally):
        if not is_single:
            await write(bytearray(f"{gap}==> {printable(info.name)} <==\n".encode()))
            gap = "\n"
        async with await client.open(info.name) as file:
            if options.command == "head":
                end = await after_lines(file, options.lines) if options.bytes is None else options.bytes
                await file.stream(write, 0, end)
                continue
            start = await before_lines(file, options.lines) if options.bytes is None else file.size - options.bytes
            await file.stream(write, max(0, start))
            if options.follow:
                await follow(client, file, write, runtime, options.json)
    return tally.code()


async def after_lines(file: RemoteFile, count: int) -> int:
    """The offset behind the first ``count`` lines."""
    while count and (piece := await file.read_some(PIECE)):
        *lines, rest = piece.split(b"\n", min(count, PIECE))
        if not (count := count - len(lines)):
            return file.tell() - len(rest)
    return file.tell()


async def before_lines(file: RemoteFile, count: int) -> int:
    """The offset of the last ``count`` lines."""
    if not count:
        return file.size
    end = file.size - 1  # no line begins behind the last byte
    while end > 0:
        start = max(0, end - PIECE)
        rest, *lines = (await file.read_range(start, end - start)).rsplit(b"\n", min(count, PIECE))
        if not (count := count - len(lines)):
            return start + len(rest) + 1
        end = start
    return 0


async def follow(client: Client, file: RemoteFile, write: Write, runtime: Runtime, as_json: bool) -> None:
    """Print what is appended to the file, until this is cancelled.  It follows the name, as `tail -F` does."""
    while True:
        shown = file.info
        start = max(0, file.size - OVERLAP)
        last = await file.read_range(start)
        while file.info.file_id == shown.file_id:
            await pause(runtime.reactor, POLL_INTERVAL)
            try:
                file = await client.open(shown.name)
            except FileNotFound:
                continue  # a log is rotated
        has_grown = await file.read_range(start, len(last)) == last
        if not has_grown:
            print_error(0, f"{shown.name} was replaced; following the new file", "", as_json)
        await file.stream(write, shown.size if has_grown else 0)


def _head_flags(parser: Parser) -> None:
    parser.take_names("[flags] NAME...")
    flags.exact_name(parser)
    amount = parser.add_mutually_exclusive_group()
    amount.add_argument(
        "-n", "--lines", type=flags.not_negative, default=10, metavar="N", help="print N lines (default 10)"
    )
    amount.add_argument("-c", "--bytes", type=flags.size, metavar="SIZE", help="print this many bytes")
    parser.set_defaults(follow=False)


def _tail_flags(parser: Parser) -> None:
    _head_flags(parser)
    parser.add_argument(
        "-f", "-F", "--follow", action="store_true", help="keep printing as the file grows or is replaced"
    )


HEAD = Command(show, _head_flags, check=flags.needs_names())
TAIL = Command(show, _tail_flags, check=flags.needs_names())
