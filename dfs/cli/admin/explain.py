"""`dfs explain`: why a chunk lies where it lies, what is missing, why nodes are refused, and what happens next."""

import argparse
from collections.abc import AsyncIterator
from typing import Any

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.errors import CommandFailed, UsageError
from dfs.cli.files.find import named
from dfs.cli.output import print_json, printable, table
from dfs.client.api import Client
from dfs.protocol.messages import Explanation, Healing
from dfs.protocol.values import FileId, chunk_id
from dfs.runtime.units import format_duration, format_size

CHUNK_ID_DIGITS = 64

STATES = {
    Healing.WAITING: "waits for its turn",
    Healing.COPYING: "is being copied",
    Healing.BACKING_OFF: "copies failed and are tried again",
    Healing.ASIDE: "no server can take it now",
}


async def explain(client: Client, options: argparse.Namespace) -> int:
    """`dfs explain`: explain each chunk of a file, or one chunk.  The exit code is 0 whatever the answer."""
    async for explanation in _explanations(client, options):
        if options.json:
            print_json(document(explanation))
        else:
            print(show(explanation, options.all_nodes))
    return 0


async def _explanations(client: Client, options: argparse.Namespace) -> AsyncIterator[Explanation]:
    if options.chunk is not None:
        file_id, index = await _find(client, options.chunk)
        yield await client.explain(file_id, index)
        return
    for name in named(options):
        async for explanation in client.explain_file(await client.stat(name), options.index):
            yield explanation


async def _find(client: Client, text: str) -> tuple[int, int]:
    """Return the file id and the index of a chunk that is given as FILE_ID/INDEX or by its id.  An id is a hash, so it
    is looked for among all chunks.  Raises UsageError, CommandFailed.
    """
    file_id, slash, index = text.partition("/")
    if slash and file_id.isdecimal() and index.isdecimal():
        return int(file_id), int(index)
    wanted = text.lower()
    if len(wanted) != CHUNK_ID_DIGITS or set(wanted) - set("0123456789abcdef"):
        raise UsageError(
            f"{text!r} is not a chunk", "give FILE_ID/INDEX, or the 64 digits that `dfs stat --json` shows"
        )
    cluster = (await client.status()).cluster_id
    async for part in client.survey():
        for chunk in part.chunks:
            if chunk_id(cluster, FileId(part.info.file_id), chunk.index).hex() == wanted:
                return part.info.file_id, chunk.index
    raise CommandFailed(f"no committed file has the chunk {text}", "it may belong to a file that was deleted", 3)


def document(each: Explanation) -> dict[str, Any]:
    """Build the --json document of one chunk's explanation."""
    return {
        "name": each.name,
        "file_id": each.file_id,
        "index": each.index,
        "id": each.chunk_id.hex(),
        "generation": each.generation,
        "length": each.length,
        "wanted": each.wanted,
        "scheme": str(each.scheme or each.wanted),
        "counting": each.counting,
        "need": each.need,
        "healing": each.healing.name.lower().replace("_", "-"),
        "doing": each.sentence,
        "next_seconds": each.next_ms / 1000 if each.next_ms else None,
        "nodes": [
            {"node": v.node, "state": v.state.name.lower(), "rack": v.rack, "holds": v.holds, "verdict": v.sentence}
            for v in each.verdicts
        ],
        "others": each.others,
    }


def show(each: Explanation, all_nodes: bool) -> str:
    """Format one chunk's explanation as text.  A whole chunk lists only the nodes that hold it; one with missing copies
    lists every node.
    """
    pieces = f"shards of {each.scheme}" if each.scheme else "replicas"
    lines = [
        f"{printable(each.name)}  chunk {each.index}, {format_size(each.length)}, generation {each.generation}",
        f"  has {each.counting} of {each.wanted} {pieces}" + ("" if each.need == "nothing" else f": {each.need}"),
    ]
    if each.need != "nothing":
        after = f"; next step in {format_duration(each.next_ms / 1000)} at the latest" if each.next_ms else ""
        lines.append(f"  {STATES.get(each.healing, 'repair')}: {each.sentence}{after}")
    shown = [v for v in each.verdicts if v.holds or all_nodes or each.need != "nothing"]
    lines.append(table([(v.node, v.state.name.lower(), v.rack or "-", v.sentence) for v in shown], "    "))
    if each.others:
        lines.append(f"    and {each.others} more nodes")
    return "\n".join(lines)


def _explain_flags(parser: Parser) -> None:
    parser.take_names("[flags] NAME...")
    which = parser.add_mutually_exclusive_group()
    which.add_argument("--name", action="append", help="explain every chunk of this file")
    which.add_argument("--chunk", metavar="ID", help="explain one chunk, given as FILE_ID/INDEX or by its id")
    parser.add_argument(
        "--index", type=flags.not_negative, metavar="N", help="explain only the file's chunk with this index"
    )
    parser.add_argument(
        "--all-nodes", action="store_true", help="show a verdict on each disk even if no copy is missing"
    )


EXPLAIN = Command(explain, _explain_flags, check=flags.needs_names(instead="chunk"))
