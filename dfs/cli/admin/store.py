"""`dfs store`: convert a stopped metadata server's tables to another storage engine, or list the replicas in a chunk
server's folder.
"""

import argparse
import os
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any

from dfs.chunkserver.errors import RefusedStart
from dfs.chunkserver.files.inspect import FoundReplica, inspect_folder, layout_of, open_files
from dfs.cli.command import Action, Command, Parser
from dfs.cli.errors import CommandFailed
from dfs.cli.output import print_json
from dfs.disk.errors import DiskError
from dfs.disk.keys import DiskKeys, WrongKey
from dfs.disk.real import RealDisk
from dfs.kv.convert import convert as convert_store
from dfs.kv.errors import StoreError
from dfs.runtime.interfaces import Runtime


async def convert(options: argparse.Namespace, runtime: Runtime, say: Callable[[str], None]) -> int:
    """`dfs store convert`: copy the tables to the engine of ``--to``.  Nothing changes unless the copy was read back
    and matched.
    """
    folder = tables_folder(os.path.abspath(options.data))
    try:
        count = await runtime.threads.run(convert_store, folder, options.to)
    except (StoreError, DiskError) as error:
        raise CommandFailed(str(error), "stop the node first, and give its --data folder") from error
    if options.json:
        print_json({"data": options.data, "store": options.to, "records": count})
    else:
        say(f"{options.data} now uses {options.to}: {count} records, read back and compared")
    return 0


def tables_folder(data: str) -> str:
    """Return the folder of the tables within a metadata server's data folder."""
    inner = os.path.join(data, "tables")
    return inner if os.path.isdir(inner) else data


BATCH = 256
"""Replicas looked at by one call on a thread."""


async def replicas(options: argparse.Namespace, runtime: Runtime, say: Callable[[str], None]) -> int:
    """`dfs store replicas`: print a line for each replica in a chunk server's folder.  Returns 1 if one has a
    problem."""
    disk = RealDisk()
    root = os.path.abspath(options.data)
    bad = 0

    def begin() -> Iterator[FoundReplica]:
        keys = DiskKeys.read(disk, os.path.abspath(options.disk_key_file)) if options.disk_key_file else None
        return inspect_folder(open_files(disk, root, keys), layout_of(disk, root), options.chunk, options.verify)

    try:
        found = await runtime.threads.run(begin)
        while batch := await runtime.threads.run(lambda: list(islice(found, BATCH))):
            for each in batch:
                bad += bool(each.problem)
                if options.json:
                    print_json(document_of(each))
                else:
                    say(line_of(each))
    except (RefusedStart, WrongKey, DiskError) as error:
        raise CommandFailed(str(error), "give the --data folder of a chunk server, as its user or root") from error
    return 1 if bad else 0


def document_of(found: FoundReplica) -> dict[str, Any]:
    """Build the --json document of one replica."""
    ref = found.ref
    return {
        "chunk": found.chunk or None,
        "file_id": None if ref is None else ref.file_id,
        "index": None if ref is None else ref.index,
        "generation": None if ref is None else ref.generation,
        "path": found.path,
        "offset": found.offset,
        "length": found.length,
        "packed": found.packed,
        "problem": found.problem or None,
    }


def line_of(found: FoundReplica) -> str:
    """Format one replica as a line of text."""
    ref = found.ref
    of = "" if ref is None else f" file {ref.file_id} chunk {ref.index} generation {ref.generation}"
    problem = f": {found.problem}" if found.problem else ""
    return f"{found.chunk or '-'}{of} {found.length} bytes at {found.offset} of {found.path}{problem}"


def _convert_flags(parser: Parser) -> None:
    parser.add_argument("--data", required=True, metavar="DIR", help="the stopped metadata server's folder")
    engines = "berkeleydb", "sqlite", "semidbm"
    parser.add_argument("--to", required=True, choices=engines, help="the new storage engine")


def _replicas_flags(parser: Parser) -> None:
    parser.add_argument("--data", required=True, metavar="DIR", help="the chunk server's folder; it is only read")
    parser.add_argument("--chunk", default="", metavar="ID", help="only chunks whose id begins with ID (see dfs stat)")
    parser.add_argument("--disk-key-file", metavar="FILE", help="the key of an encrypted folder")
    parser.add_argument("--verify", action="store_true", help="read every byte, and compare it with the checksums")


STORE = (
    Action("convert", "Move a metadata server's tables to another storage engine.", Command(convert, _convert_flags)),
    Action("replicas", "List the chunks in a chunk server's folder.", Command(replicas, _replicas_flags)),
)
