"""`dfs top`: requests, bytes, errors and latencies of each server, from the difference of two snapshots."""

import argparse
import itertools
import shutil
import sys
from collections.abc import Iterable, Sequence
from typing import Any

from attrs import asdict, frozen

from dfs.cli import flags
from dfs.cli.admin.status import leader_line, repair
from dfs.cli.command import Command, Parser
from dfs.cli.output import print_json, printable, table
from dfs.cli.terminal import CLEAR_SCREEN
from dfs.client.admin.monitor import Monitor, Snapshot
from dfs.client.errors import Unavailable
from dfs.health.words import in_order
from dfs.protocol.messages.metrics import BOUNDS, Metrics
from dfs.runtime.concurrency import pause
from dfs.runtime.units import format_duration, format_size

ROUTINE = frozenset(
    ("Heartbeat", "ReportHealth", "ReportGateway", "GetStatus", "GetRedundancy", "GetOverview", "GetMetrics",
     "GetChunkMetrics", "ListUsage", "GetMembers", "GetCheckpoints", "GetUnderstood", "GetRoom", "GetAccess",
     "GetTicket", "GetSigningKey", "GetChosenSigningKey", "CheckSignature",
     "ListEvents", "ListNodes", "GetCoding", "GetSafety", "GetTrends", "GetNotifications", "ListMirrors",
     "ListUnprotected", "ReportDisks", "ReportKeptCopies", "KeepClaims",
     "GetSpace", "GetBacklog")
)  # fmt: skip
"""What an idle cluster, an open console and this command ask all the time."""


@frozen
class Load:
    """The requests of one operation on one server between two snapshots.  ``buckets`` (by latency) and ``errors`` are
    counts per second.
    """

    operation: str
    buckets: list[float]
    errors: float


@frozen
class Summary:
    """Requests and errors per second, and latencies in seconds."""

    requests: float
    errors: float
    p50: float | None
    p99: float | None


def quantile(buckets: Sequence[float], share: float) -> float | None:
    """Estimate a quantile of latency from histogram buckets as Prometheus does: linear within a bucket, and at most the
    last bound.  None without requests.
    """
    rank = share * sum(buckets)
    if not rank:
        return None
    for lower, upper, count in zip((0.0, *BOUNDS), BOUNDS, buckets, strict=False):
        if rank <= count:
            return lower + (upper - lower) * rank / count
        rank -= count
    return BOUNDS[-1]


def summary(loads: Sequence[Load]) -> dict[str, Any]:
    buckets = [sum(counts) for counts in zip(*(load.buckets for load in loads), strict=False)]
    errors = sum(load.errors for load in loads)
    return asdict(Summary(sum(buckets), errors, quantile(buckets, 0.5), quantile(buckets, 0.99)))


def _loads(old: Metrics, new: Metrics, seconds: float) -> Iterable[Load]:
    def errors(metrics: Metrics, operation: str) -> int:
        return sum(each.count for each in metrics.errors if each.operation == operation)

    before = {each.operation: each.counts for each in old.requests}
    for each in new.requests:
        name = each.operation
        pairs = itertools.zip_longest(each.counts, before.get(name, ()), fillvalue=0)
        buckets = [max(0, now - then) / seconds for now, then in pairs]
        if any(buckets) and name not in ROUTINE:
            yield Load(name, buckets, max(0, errors(new, name) - errors(old, name)) / seconds)


def rates(before: Snapshot, after: Snapshot) -> dict[str, Any]:
    """Compute the rates and latencies of each server and operation between two snapshots, as the document of
    ``--json``.  A server that is new, was restarted or does not answer has no figures.
    """
    states = {("s3", name): "alive" for name in sorted(after.servers["s3"], key=in_order)}
    states |= {("meta", each["name"]): each["role"] for each in after.status["meta"]}
    states |= {("chunk", each["name"]): each["state"] for each in after.status["chunk_servers"]}
    servers = []
    operations: dict[tuple[str, str], list[Load]] = {}
    for (role, name), state in states.items():
        row: dict[str, Any] = {"role": role, "name": name, "state": state}
        old = before.servers[role].get(name)
        new = after.servers[role].get(name)
        if old is not None and new is not None and new.uptime_ms > old.uptime_ms:
            seconds = (new.uptime_ms - old.uptime_ms) / 1000
            loads = list(_loads(old, new, seconds))
            row |= summary(loads) | {
                "received": max(0, new.received - old.received) / seconds,
                "sent": max(0, new.sent - old.sent) / seconds,
                "in_flight": new.in_flight,
            }
            for load in loads:
                operations.setdefault((role, load.operation), []).append(load)
        servers.append(row)
    rows = [{"role": role, "name": name, **summary(loads)} for (role, name), loads in operations.items()]
    return {"servers": servers, "operations": sorted(rows, key=lambda row: -row["requests"])}


def _cells(row: dict[str, Any]) -> tuple[str, ...]:
    latencies = (row["p50"], row["p99"])
    times = ("-" if each is None else "<1 ms" if each < BOUNDS[0] else format_duration(each) for each in latencies)
    return f"{row['requests']:.1f}", f"{row['errors']:.1f}", *times


def show(snapshot: Snapshot, document: dict[str, Any]) -> str:
    """Format one screen of `dfs top`."""
    heads = ("req/s", "err/s", "p50", "p99")
    servers: list[tuple[str, ...]] = [("server", "state", *heads, "in/s", "out/s", "open")]
    for row in document["servers"]:
        figures: tuple[str, ...] = ("-",) * 7
        if "requests" in row:
            sizes = ("-" if row["role"] == "meta" else format_size(int(row[way])) for way in ("received", "sent"))
            figures = (*_cells(row), *sizes, str(row["in_flight"]))
        servers.append((printable(row["name"]), row["state"], *figures))
    operations = [(printable(row["name"]), row["role"], *_cells(row)) for row in document["operations"]]
    lines = [leader_line(snapshot.status), f"repair  {repair(snapshot.status)}"]
    lines += [f"PROBLEM {printable(each.summary)}" for each in (snapshot.health.problems if snapshot.health else ())]
    busiest = table([("operation", "at", *heads), *operations]) if operations else "no requests"
    return "\n".join([*lines, "", table(servers), "", busiest])


def _draw(text: str, in_place: bool) -> None:
    if in_place:
        size = shutil.get_terminal_size()
        sys.stdout.write(CLEAR_SCREEN)
        print("\n".join(line[: size.columns] for line in text.splitlines()[: size.lines - 1]))
    else:
        print(text, end="\n\n")


async def top(monitor: Monitor, reactor: Any, options: argparse.Namespace) -> int:
    """`dfs top`: on a terminal until it is interrupted, else once, unless ``--count`` says how often."""
    in_place = sys.stdout.isatty() and not options.json and options.count is None
    before = await monitor.snapshot()
    if in_place:
        _draw(show(before, rates(before, before)), in_place)
    for _ in itertools.count() if in_place else range(options.count or 1):
        await pause(reactor, options.interval)
        try:
            after = await monitor.snapshot()
        except Unavailable as error:
            if not in_place:
                raise
            _draw(printable(error.message), in_place)
            continue
        if options.json:
            print_json(rates(before, after))
        else:
            _draw(show(after, rates(before, after)), in_place)
        sys.stdout.flush()
        before = after
    return 0


def _top_flags(parser: Parser) -> None:
    parser.add_argument(
        "--interval", type=flags.positive, default=2.0, metavar="SECONDS", help="the time between screens (default 2)"
    )
    parser.add_argument(
        "-n", "--count", type=flags.at_least_one, metavar="N", help="stop after N screens (default in a pipe: 1)"
    )


TOP = Command(top, _top_flags, needs_cluster=False)
