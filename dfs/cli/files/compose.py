"""`dfs compose`: make a new file from stored files, or from ranges of them."""

import argparse

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.errors import UsageError
from dfs.cli.files.find import pattern_of, refuse_marker
from dfs.cli.output import count, print_json, printable
from dfs.client.api import Client
from dfs.client.errors import FileNotFound
from dfs.protocol.messages import FileInfo, Source
from dfs.runtime.units import format_size


async def compose(client: Client, options: argparse.Namespace) -> int:
    """`dfs compose`: join the named files into a new one.  The files that match a pattern come in the order of their
    names, without the new file itself.
    """
    *words, target = options.names
    if not words or target.endswith("/"):
        raise UsageError("name the files, and then the new file", "as in `dfs compose head.csv rows.csv all.csv`")
    names: list[str] = []
    for word in words:
        await refuse_marker(client, options, word)
        found = [word]
        if pattern := await pattern_of(client, word):
            matches = pattern.matches(client)
            found = [each.name async for each in matches if isinstance(each, FileInfo) and each.name != target]
        if not found:
            raise FileNotFound(f"no file matches {word!r}", "`dfs ls` shows the names")
        names += found
    sources = [Source(name, 0, options.offset, options.length) for name in names]
    info = await client.compose(sources, target, replace=options.force, if_version=options.if_match)
    if options.json:
        print_json({"name": info.name, "file_id": info.file_id, "size": info.size})
    else:
        print(f"{printable(info.name)}: {format_size(info.size)} from {count(len(names), 'file')}")
    return 0


def _compose_flags(parser: Parser) -> None:
    examples = (
        "examples:\n  dfs compose 'day/*.csv' all.csv\n  dfs compose --offset 1GiB --length 10MiB disk.img sample"
    )
    parser.take_names("[flags] NAME... NEW-NAME", examples)
    parser.add_argument(
        "--offset", type=flags.size, default=0, metavar="SIZE", help="skip this many bytes of each file"
    )
    parser.add_argument("--length", type=flags.size, metavar="SIZE", help="take this many bytes of each file")
    parser.add_argument("-f", "--force", action="store_true", help="replace NEW-NAME if it exists")
    parser.add_argument(
        "--if-match", type=flags.file_id, metavar="VERSION", help="replace NEW-NAME only if it has this file id"
    )


COMPOSE = Command(compose, _compose_flags, check=flags.needs_names("`dfs compose NAME... NEW-NAME`"))
