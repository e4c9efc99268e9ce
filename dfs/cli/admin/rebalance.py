"""`dfs rebalance`, which evens out how full the disks are, and `dfs events`, which lists what has happened to them."""

import argparse
from collections.abc import Mapping
from typing import Any

from twisted.internet.task import deferLater

from dfs.cli import flags
from dfs.cli.command import Command, Parser
from dfs.cli.output import count, print_json, printable, show_time, table
from dfs.client.admin.status import best_view
from dfs.client.api import Client
from dfs.health.layout import layout_of
from dfs.health.words import in_order
from dfs.protocol.messages import Event, EventKind, RebalanceAction, Rebalanced, Redundancy, RepairObstacle
from dfs.runtime.interfaces import Runtime
from dfs.runtime.units import format_size

POLL_INTERVAL = 1.0  # seconds between two polls for new events
ACTIONS = {
    None: RebalanceAction.START,
    "pause": RebalanceAction.PAUSE,
    "resume": RebalanceAction.RESUME,
    "stop": RebalanceAction.STOP,
    "status": RebalanceAction.LOOK,
}
EVENT_WORDS = {EventKind.SET_ASIDE: "repair postponed", EventKind.REPLICA_LOST: "copy lost"}


async def rebalance(client: Client, options: argparse.Namespace) -> int:
    """`dfs rebalance`: start, pause, resume or stop rebalancing, and show its state."""
    threshold = round(options.threshold * 10)
    found = await client.operator.rebalance(ACTIONS[options.what], threshold, options.dry_run)
    if options.json:
        print_json(document(found, options.dry_run))
    else:
        print(show(found, options.dry_run, await disk_names(client), await client.operator.redundancy()))
    return 0


def document(found: Rebalanced, is_dry: bool) -> dict[str, Any]:
    """Build the --json document of the state of rebalancing."""
    return {
        "running": found.running,
        "paused": found.paused,
        "dry_run": is_dry,
        "threshold_percent": found.threshold / 10,
        "moved_chunks": found.chunks,
        "moved_bytes": found.bytes,
        "left_bytes": found.left_bytes,
        "nodes": [
            {"name": each.name, "filled_percent": each.permille / 10, "surplus": each.surplus, "lack": each.lack}
            for each in found.nodes
        ],
    }


def show(found: Rebalanced, is_dry: bool, disks: Mapping[str, str], repair: Redundancy) -> str:
    """Format the state of rebalancing, with a table of how full each disk is.

    :param disks: see :func:`disk_names`.
    """
    state = "paused" if found.paused else "running" if found.running else "off"
    first = f"rebalancing is {state}" if not is_dry else "rebalancing would move"
    lines = [f"{first}: {format_size(found.left_bytes)} from disks {found.threshold / 10:g} % above the mean"]
    if found.chunks and not is_dry:
        lines.append(f"moved so far: {count(found.chunks, 'chunk')}, {format_size(found.bytes)}")
    if repair.obstacle is RepairObstacle.TOO_FEW_DISKS:
        lines.append("repair waits for another disk, and rebalancing cannot replace it; see `dfs status`")

    rows = [
        (disks.get(each.name, each.name), f"{each.permille / 10:.1f} %", *map(format_size, (each.surplus, each.lack)))
        for each in found.nodes
    ]
    rows.sort(key=lambda row: in_order(row[0]))
    return "\n".join([*lines, table([("disk", "filled", "above the mean", "below"), *rows])])


async def disk_names(client: Client) -> dict[str, str]:
    """Return each disk's name as `dfs status` shows it, such as its mount point, by the name of its chunk server."""
    views = (await client.monitor.look()).views
    layout = layout_of(best_view(views), views)
    return {disk.name: printable(layout.disk_name(disk)) for disk in layout.disks}


async def events(client: Client, options: argparse.Namespace, runtime: Runtime) -> int:
    """`dfs events`: one line an event; with --follow until it is interrupted."""
    after = 0
    limit = options.limit
    disks: dict[str, str] = {}
    while True:
        found = [event async for event in client.operator.events(after, limit)]
        if found and not options.json:
            disks |= await disk_names(client)  # a disk that has left since keeps its mount point

        for event in found:
            after = event.sequence
            if options.json:
                print_json(event_document(event))
            else:
                print(line(event, disks), flush=True)

        if not options.follow:
            return 0
        await deferLater(runtime.reactor, POLL_INTERVAL)
        limit = 1_000_000


def event_document(event: Event) -> dict[str, Any]:
    """Build the --json document of one event."""
    return {
        "sequence": event.sequence,
        "at": show_time(event.wall_ms),
        "cluster_time_ms": event.at_ms,
        "index": event.index,
        "kind": event.kind.name.lower(),
        "node": event.node,
        "count": event.count,
        "bytes": event.bytes,
        "detail": event.detail,
    }


def line(event: Event, disks: Mapping[str, str]) -> str:
    """Format one event as a line of text.

    :param disks: see :func:`disk_names`.
    """
    what = EVENT_WORDS.get(event.kind) or event.kind.name.lower().replace("_", " ")
    disk = disks.get(event.node) or printable(event.node) or "-"
    parts = [show_time(event.wall_ms), f"{what:<17}", disk]
    if event.count:
        parts.append(f"{count(event.count, 'chunk')}, {format_size(event.bytes)}")
    if event.detail:
        parts.append(printable(event.detail))
    return "  ".join(parts)


def _percent(text: str) -> float:
    """Parse a percentage from 0.1 to 50, for argparse."""
    try:
        number = float(text.removesuffix("%"))
    except ValueError:
        number = -1.0
    if not 0.1 <= number <= 50:
        raise argparse.ArgumentTypeError(f"{text!r} must be a percentage from 0.1 to 50")
    return number


def _rebalance_flags(parser: Parser) -> None:
    parser.add_argument("--dry-run", action="store_true", help="only show what would be moved")
    parser.add_argument(
        "--threshold",
        type=_percent,
        default=10.0,
        metavar="PERCENT",
        help="how far a disk may be from the mean fill (default 10)",
    )
    what = parser.add_mutually_exclusive_group()
    for name, text in (
        ("pause", "pause rebalancing"),
        ("resume", "resume rebalancing"),
        ("stop", "stop rebalancing"),
        ("status", "show the progress"),
    ):
        what.add_argument(f"--{name}", dest="what", action="store_const", const=name, help=text)
    what.add_argument("--off", dest="what", action="store_const", const="stop", help="the same as --stop")


def _events_flags(parser: Parser) -> None:
    parser.add_argument("--follow", action="store_true", help="keep printing new events")
    parser.add_argument(
        "--limit", type=flags.at_least_one, default=50, metavar="N", help="show the last N events (default 50)"
    )


REBALANCE = Command(rebalance, _rebalance_flags)
EVENTS = Command(events, _events_flags)
