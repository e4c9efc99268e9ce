"""`dfs bench`: its flags, the table that it prints, and the comparison with earlier runs."""

import argparse
import os
import sys
import time
from typing import Any

from attrs import asdict

from dfs.cli import flags
from dfs.cli.bench import history
from dfs.cli.bench.cluster import MIB, SLACK, Figure, Run, Wanted, missing_space
from dfs.cli.bench.machine import Machine, measure
from dfs.cli.command import Command, Parser
from dfs.cli.errors import CommandFailed
from dfs.cli.output import print_json, show_time, table
from dfs.cli.terminal import Control
from dfs.client.api import Client, default_state_folder
from dfs.client.upload.begin import PARALLEL as UPLOAD_PARALLEL
from dfs.disk.real import RealDisk
from dfs.runtime.interfaces import Runtime
from dfs.runtime.options import PARALLEL, REPLICATION
from dfs.runtime.settings import Settings
from dfs.runtime.units import format_size

HISTORY = "bench.jsonl"
SHOWN = 5
BYTES = ("upload", "download")


async def bench(client: Client, options: argparse.Namespace, settings: Settings, runtime: Runtime) -> int:
    """`dfs bench`: measure this machine and the cluster, print the figures, and add them to the history."""
    wanted = Wanted(options.size, settings[PARALLEL], settings[REPLICATION], options.files, options.seconds)
    missing = await missing_space(client, wanted)
    if missing > 0:
        fits = int(wanted.size - missing / (SLACK * wanted.copies)) // MIB
        smaller = f"measure with less, such as --size {fits}MiB, or" if fits > 0 else "free some space, or"
        raise CommandFailed(
            f"there is not enough room for the benchmark: the chunk servers lack {format_size(missing)}",
            f"{smaller} add a chunk server",
        )
    folder = default_state_folder()
    disk = RealDisk()
    await runtime.threads.run(disk.make_folders, folder)
    report = _show_progress if sys.stderr.isatty() and not options.json else _keep_quiet
    report("this machine")
    machine = await runtime.threads.run(measure, disk, folder, runtime.entropy(6).hex())
    run = Run(client, runtime, wanted)
    await run.measure(report)
    report("")
    status = await client.status()
    document = document_of(wanted, machine, run.figures, status.cluster_id.hex())
    path = os.path.join(folder, HISTORY)
    earlier = [each for each in await runtime.threads.run(history.read, disk, path) if _comparable(each, document)]
    trouble = await runtime.threads.run(history.add, disk, path, document)
    if options.json:
        print_json({**document, "earlier": earlier})
    else:
        print(show(document, earlier))
        if trouble:
            print(trouble)
    return 0


def _show_progress(what: str) -> None:
    sys.stderr.write(Control(f"\r{f'measuring {what} ...' if what else '':40}" + ("" if what else "\r")))
    sys.stderr.flush()


def _keep_quiet(what: str) -> None:
    """Show no progress, as is right for a pipe or --json."""


def document_of(wanted: Wanted, machine: Machine, figures: dict[str, Figure], cluster: str) -> dict[str, Any]:
    """Build the JSON document of a run, which --json prints and the history keeps."""
    found: dict[str, Any] = {}
    for name, figure in figures.items():
        if name in BYTES:
            found[name] = {"mib_per_second": round(figure.rate / MIB, 1), "seconds": round(figure.seconds, 3)}
        elif figure.count:
            found[name.replace(" ", "_")] = {
                "per_second": round(figure.rate, 1),
                "p50_ms": round(1000 * figure.latency(0.5), 2),
                "p99_ms": round(1000 * figure.latency(0.99), 2),
                "count": figure.count,
            }
    return {
        "time": show_time(int(time.time() * 1000)),
        "cluster": cluster,
        **{key: value for key, value in asdict(wanted).items() if key != "seconds"},
        "parallel": wanted.parallel or UPLOAD_PARALLEL,
        "machine": {
            "disk_mib_per_second": round(machine.disk / MIB, 1),
            "sync_ms": round(1000 * machine.sync, 3),
            "loopback_mib_per_second": round(machine.loopback / MIB, 1),
            "sha256_mib_per_second": round(machine.sha256 / MIB, 1),
            "cores": os.cpu_count() or 0,
        },
        "figures": found,
    }


def _comparable(earlier: dict[str, Any], now: dict[str, Any]) -> bool:
    """Whether an earlier run did the same to the same cluster."""
    return all(earlier.get(key) == now[key] for key in ("cluster", "size", "parallel", "copies"))


def show(document: dict[str, Any], earlier: list[dict[str, Any]]) -> str:
    """Format a run's document and the earlier runs as text."""
    machine = document["machine"]
    figures = document["figures"]
    size = format_size(document["size"])
    rates = {name: f"{figures[name]['mib_per_second']:,.0f} MiB/s" for name in BYTES}
    rows: list[tuple[str, ...]] = [(f"{name} of {size}", rate, "", "") for name, rate in rates.items()]
    kinds = {
        "small_up": "4 KiB file up",
        "small_down": "4 KiB file down",
        "create": "create an empty file",
        "stat": "stat",
        "delete": "delete",
    }
    for key, label in kinds.items():
        if key in figures:
            each = figures[key]
            rows.append(
                (label, f"{each['per_second']:,.0f}/s", f"p50 {each['p50_ms']:.1f} ms", f"p99 {each['p99_ms']:.1f} ms")
            )
    lines = [
        f"{document['copies']} copies, {document['parallel']} chunks in flight, 16 small operations at once",
        table(rows, "  "),
        f"this machine: {machine['disk_mib_per_second']:,.0f} MiB/s written and synced, "
        f"{machine['sync_ms']:.2f} ms a sync, {machine['loopback_mib_per_second']:,.0f} MiB/s through loopback, "
        f"{machine['sha256_mib_per_second']:,.0f} MiB/s of SHA-256 a core, {machine['cores']} cores",
    ]
    if earlier:
        lines.append("earlier, upload and download in MiB/s:")
        past = [
            (each["time"], *(f"{each['figures'][name]['mib_per_second']:,.0f}" for name in BYTES)) for each in earlier
        ]
        lines.append(table(past[-SHOWN:], "  "))
    return "\n".join(lines)


def _bench_flags(parser: Parser) -> None:
    parser.add_argument(
        "--size", type=flags.size, default=256 << 20, metavar="SIZE", help="the size of the large file (default 256MiB)"
    )
    parser.add_argument(
        "--files",
        type=flags.at_least_one,
        default=400,
        metavar="N",
        help="how many small files and operations (default 400)",
    )
    parser.add_argument(
        "--seconds", type=flags.positive, default=15.0, help="the time limit for each kind of operation (default 15)"
    )
    parser.add_argument(
        "--parallel", type=flags.at_least_one, metavar="N", help="how many chunks to transfer at once (DFS_PARALLEL)"
    )
    flags.replication(parser)


BENCH = Command(bench, _bench_flags)
