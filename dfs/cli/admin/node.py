"""`dfs node`: list, drain, remove and announce chunk servers."""

import argparse
from collections import Counter
from typing import Any

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from dfs.cli import flags
from dfs.cli.command import Action, Command, Parser
from dfs.cli.errors import UsageError
from dfs.cli.output import count, print_json, table
from dfs.client.admin.nodes import Operator
from dfs.client.api import Client
from dfs.client.errors import FileNotFound
from dfs.health.layout import Disk
from dfs.health.words import in_order
from dfs.protocol.messages import NodeAnswer, NodeChange, NodeInfo, ProblemKind
from dfs.protocol.values import NodeState
from dfs.runtime.units import format_duration, format_size

POLL_INTERVAL = 2.0  # seconds between two polls of a drain's progress
CHANGES = {
    "drain": NodeChange.DRAIN,
    "undrain": NodeChange.UNDRAIN,
    "maintenance": NodeChange.MAINTENANCE,
    "remove": NodeChange.REMOVE,
}


async def node(client: Client, options: argparse.Namespace, reactor: IReactorTime) -> int:
    """`dfs node`: list the chunk servers, or drain, remove or announce maintenance for one."""
    operator = client.operator
    if options.action == "list":
        found = sorted(await operator.nodes(), key=lambda info: in_order(info.name))
        if options.json:
            print_json({"nodes": [document(info) for info in found]})
        else:
            print(show(found))
        return 0
    if options.action == "maintenance" and (disks := await _disks_of_machine(client, options.node)):
        await _change_machine(operator, disks, options)
        return 0
    answer = await _change(operator, options.node, options)
    _print(answer, options)
    if getattr(options, "wait", False) and not options.dry_run:
        await _wait(client, answer.node.node, options, reactor)
    return 0


async def _disks_of_machine(client: Client, word: str) -> list[Disk]:
    """The disks of the machine with this name or address.  Empty if there is none, or if a server has the name."""
    layout = (await client.monitor.health(counts=False)).layout
    return [] if any(disk.name == word for disk in layout.disks) else layout.disks_of(word)


async def _change_machine(operator: Operator, disks: list[Disk], options: argparse.Namespace) -> None:
    """Begin or end the maintenance of a machine.  Disks that are being drained or were lost are left out."""
    in_service = (disk for disk in disks if disk.state is not NodeState.DEAD or disk.repair_in is not None)
    staying = [disk for disk in in_service if not disk.is_leaving]
    answers = [await _change(operator, disk.name, options) for disk in staying or disks]
    if options.json:
        sentences = [sentence for answer in answers for sentence in answer.sentences]
        print_json({"nodes": [document(answer.node) for answer in answers], "sentences": sentences})
        return
    for answer in answers:
        _print(answer, options)


async def _change(operator: Operator, name: str, options: argparse.Namespace) -> NodeAnswer:
    change = CHANGES[options.action]
    if getattr(options, "end", False):
        change = NodeChange.END_MAINTENANCE
    if getattr(options, "discard_unknown", False):
        change = NodeChange.REMOVE_WITH_UNKNOWN
    seconds = getattr(options, "seconds", None) or 0.0
    return await operator.change(name, change, seconds, getattr(options, "dry_run", False))


def _print(answer: NodeAnswer, options: argparse.Namespace) -> None:
    is_dry = getattr(options, "dry_run", False)
    if options.json:
        print_json({"node": document(answer.node), "dry_run": is_dry, "sentences": list(answer.sentences)})
        return
    for message in answer.sentences:
        print(f"dry run: {message}" if is_dry else message)
    if not is_dry:
        print(f"{answer.node.name} is {answer.node.state.name.lower()}")


async def _wait(client: Client, number: int, options: argparse.Namespace, clock: IReactorTime) -> None:
    """Print a drain's progress until the node is drained, is removed, or its drain is cancelled.  If nothing can move,
    that is printed once.
    """
    shown = reported = ""
    while True:
        info = next((each for each in await client.operator.nodes() if each.node == number), None)
        if info is None:
            raise FileNotFound(f"{options.node} is no longer in the cluster")
        line = progress(info)
        if line != shown and not options.json:
            print(line, flush=True)
        shown = line
        alarms = {(each.kind, each.subject): each.sentence for each in (await client.status()).typed_alarms}
        stuck = alarms.get((ProblemKind.DRAIN, info.name), "")
        if stuck and not reported and not options.json:
            print(f"{stuck}; `dfs status` says what to do", flush=True)
        reported = stuck
        if info.state not in (NodeState.DRAINING, NodeState.DEAD):
            if options.json:
                print_json({"node": document(info)})
            return
        await deferLater(clock, POLL_INTERVAL)


def progress(info: NodeInfo) -> str:
    """Format a node's state, and how far its drain is, as one line."""
    state = info.state.name.lower()
    if info.state is not NodeState.DRAINING and not info.removing:
        return f"{info.name}: {state}"
    left = f"{count(info.left_chunks, 'chunk')}, {format_size(info.left_bytes)} left"
    seconds = eta(info)
    rate = f", {format_size(info.rate)}/s, about {format_duration(seconds)}" if seconds is not None else ""
    return f"{info.name}: {'removing' if info.removing else state}, {left}{rate}"


def eta(info: NodeInfo) -> float | None:
    """Return the seconds that a drain still takes at its present rate, or None if that is not known."""
    return info.left_bytes / info.rate if info.rate and info.left_bytes else None


def show(found: list[NodeInfo]) -> str:
    """Format the chunk servers as a table.  Nodes that share a name are shown with their numbers."""
    names = Counter(info.name for info in found)
    rows: list[tuple[str, ...]] = [("node", "state", "rack", "chunks", "held", "free", "address")]
    for info in found:
        state = "removing" if info.removing else info.state.name.lower()
        if info.state is NodeState.DRAINING or (info.removing and info.left_chunks):
            state += f" ({info.left_chunks} left)"
        size = format_size(info.bytes)
        free = format_size(info.free)
        name = info.name if names[info.name] == 1 else f"{info.name}/{info.node}"
        rows.append((name, state, info.rack or "-", str(info.chunks), size, free, info.address))
    return table(rows)


def document(info: NodeInfo) -> dict[str, Any]:
    """Build the --json document of one chunk server."""
    return {
        "name": info.name,
        "number": info.node,
        "state": info.state.name.lower(),
        "removing": info.removing,
        "rack": info.rack,
        "address": info.address,
        "total": info.total,
        "free": info.free,
        "used": info.used,
        "chunks": info.chunks,
        "bytes": info.bytes,
        "client_rate": info.client_rate,
        "maintenance_until_ms": info.until_ms,
        "left_chunks": info.left_chunks,
        "left_bytes": info.left_bytes,
        "rate": info.rate,
        "eta_seconds": eta(info),
    }


def _node_flags(parser: Parser) -> None:
    parser.add_argument("node", help="the server's name, as `dfs node list` shows it")


def _dry_node_flags(parser: Parser) -> None:
    _node_flags(parser)
    parser.add_argument("--dry-run", action="store_true", help="only show what would happen")


def _remove_flags(parser: Parser) -> None:
    _dry_node_flags(parser)
    flags.discard_unknown(parser)


def _drain_flags(parser: Parser) -> None:
    _dry_node_flags(parser)
    parser.add_argument("--wait", action="store_true", help="wait and show the progress until the server is drained")
    parser.add_argument("--off", action="store_true", help="cancel the drain")


def _check_drain(options: argparse.Namespace) -> None:
    if options.off:
        if options.wait or options.dry_run:
            raise UsageError("--off takes neither --wait nor --dry-run")
        options.action = "undrain"


def _maintenance_flags(parser: Parser) -> None:
    parser.add_argument("node", help="the server's name, as `dfs node list` shows it, or a machine's name or address")
    how_long = parser.add_mutually_exclusive_group(required=True)
    how_long.add_argument(
        "--for",
        dest="seconds",
        type=flags.duration,
        metavar="TIME",
        help="how long the server will be away, such as 10m; at most 7 days",
    )
    how_long.add_argument(
        "--off", dest="end", action="store_true", help="end the maintenance, or the wait for a machine, now"
    )


NODE = (
    Action("list", "List the chunk servers with their state, rack and space.", Command(node)),
    Action(
        "drain",
        "Copy a server's chunks to other servers. It keeps its own copies until it is removed.",
        Command(node, _drain_flags, _check_drain),
    ),
    Action("undrain", "Cancel a drain.", Command(node, _node_flags)),
    Action(
        "maintenance",
        "Announce that a server or a machine will be away, so that its chunks are not copied meanwhile.",
        Command(node, _maintenance_flags),
    ),
    Action(
        "remove",
        "Remove a drained or dead server once its chunks have enough copies elsewhere.",
        Command(node, _remove_flags),
    ),
)
