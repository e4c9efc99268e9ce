"""S3 of `dfs serve` beside other servers.  Prints a table of doc/performance.md, which describes the method."""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from itertools import cycle
from pathlib import Path
from tempfile import TemporaryDirectory

from attrs import frozen

from bench.rounds import alternate, parse, table
from bench.s3.load import rate
from bench.s3.programs import UPLOADS, Files, prepare
from bench.sides.garage import Garage
from bench.sides.minio import Minio
from bench.sides.seaweedfs import SeaweedFS
from bench.sides.serve import Dfs, EncryptedDfs, OtherDfs
from bench.sides.side import BUCKET, Side, enter_own_network, installed
from dfs.test.harness import pause

MIB = 1 << 20
REST = 3.0  # seconds after the start at which memory is measured
DISKS = {1: (4,), 3: (2, 2, 2)}
SIDES: dict[int, dict[str, Callable[[], Side]]] = {
    1: {
        "dfs": lambda: Dfs(DISKS[1]),
        "disk-key": lambda: EncryptedDfs(DISKS[1]),
        "minio": lambda: Minio(DISKS[1], installed("minio")),
        "seaweedfs": SeaweedFS,
        "garage": Garage,
    },
    3: {"dfs": lambda: Dfs(DISKS[3]), "minio": lambda: Minio(DISKS[3], installed("minio"))},
}
"""By the number of machines."""


@frozen
class Workload:
    """``count`` objects of ``size`` bytes in each round."""

    label: str
    size: int
    count: int
    at_once: int
    methods: tuple[str, ...] = ("PUT", "GET")


WORKLOADS = {
    "4k-1": Workload("4 KiB, one at a time", 4 << 10, 64, 1),
    "4k-4": Workload("4 KiB, 4 at once", 4 << 10, 128, 4, ("PUT",)),
    "4k-16": Workload("4 KiB, 16 at once", 4 << 10, 256, 16, ("PUT", "GET", "HEAD", "DELETE")),
    "256k": Workload("256 KiB, 16 at once", 256 << 10, 96, 16),
    "2m": Workload("2 MiB, 8 at once", 2 * MIB, 24, 8),
    "64m": Workload("64 MiB, 4 at once", 64 * MIB, 4, 4),
}
ROWS = (*WORKLOADS, *UPLOADS, "restart")
RATIOS = (
    (Dfs.name, Minio.name),
    (OtherDfs.name, Minio.name),
    (Dfs.name, OtherDfs.name),
    (EncryptedDfs.name, Dfs.name),
)
CPU = "CPU: "  # begins the rows of the second table


class Bodies:
    """Each begins at another offset of the same random bytes, because Garage stores equal blocks only once."""

    def __init__(self) -> None:
        self._bytes = memoryview(os.urandom(max(work.size for work in WORKLOADS.values()) + MIB))
        self._offsets = cycle(range(MIB))

    def new(self, size: int) -> memoryview:
        return self._bytes[next(self._offsets) :][:size]


def restart(side: Side) -> float:
    """Seconds from the start of its programs to the answer to a PUT."""
    side.stop()
    began = time.monotonic()
    side.launch()
    side.wait_for("PUT", f"{BUCKET}/restarted")
    seconds = time.monotonic() - began
    pause(REST)
    return seconds


def measure(side: Side, rows: list[str], bodies: Bodies, files: Files, turn: int, scale: float) -> dict[str, float]:
    figures = {}

    def record(label: str, count: int, run: Callable[[], float]) -> None:
        os.sync()  # noqa: TID251 - no test runs this
        before = side.cpu_seconds()
        figures[label] = run()
        figures[CPU + label] = 1000 * (side.cpu_seconds() - before) / count

    for row in rows:
        if work := WORKLOADS.get(row):
            names = [f"{BUCKET}/{turn}/{row}/{each}" for each in range(round(work.count * scale))]
            objects = {name: bodies.new(work.size) for name in names}
            for method in work.methods if objects else ():
                record(f"{method}, {work.label}", len(objects), partial(rate, side, method, objects, work.at_once))
        elif row in UPLOADS:
            record(UPLOADS[row].label, *prepare(side, UPLOADS[row], f"{row}-{turn}-up", files, scale))
    side.settle()
    if "restart" in rows:
        figures["restart to the first PUT, seconds"] = restart(side)
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.s3.compare", description=__doc__)
    parser.add_argument("--machines", type=int, choices=SIDES, default=1)
    parser.add_argument("--only", nargs="+", choices=SIDES[1], help="these columns")
    parser.add_argument("--before", metavar="PATH/TO/dfs", type=installed, help="a further column for another dfs")
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=list(WORKLOADS), help="default: those with a size")
    parser.add_argument("--spinning", action="store_true", help="on emulated spinning disks; needs root and FUSE")
    parser.add_argument("--without-sha", action="store_true", help="the servers use no SHA instructions of x86")
    options = parse(parser)
    known = SIDES[options.machines]
    if not set(chosen := options.only or known) <= set(known):
        parser.error(f"on {options.machines} machines, choose among {', '.join(known)}")
    for program in set(options.rows) & set(UPLOADS):
        installed(program)
    enter_own_network("bench.s3.compare")
    with ExitStack() as stack:
        sides = [stack.enter_context(known[name]()) for name in known if name in chosen]
        if options.before:
            sides.append(stack.enter_context(OtherDfs(DISKS[options.machines], options.before)))
        memory, bodies, files = {}, Bodies(), Files(Path(stack.enter_context(TemporaryDirectory())))
        for side in sides:
            if options.spinning:
                side.use_spinning_disks()
            if options.without_sha:
                side.hide_sha_instructions()
            side.begin()
            pause(REST)
            memory[side.name] = [side.memory()]
            print(f"{side.name} has started, and takes {memory[side.name][0]:.0f} MiB", file=sys.stderr)
            if isinstance(side, Dfs) and any(isinstance(each, Dfs) for each in sides[sides.index(side) + 1 :]):
                side.stop()  # or the two would share pages of memory
        for side in sides:
            if not side.running:
                side.start_again()
        columns = {side.name: partial(measure, side, options.rows, bodies, files) for side in sides}
        figures = alternate(columns, options.rounds, options.scale)
        costs = {row.removeprefix(CPU): figures.pop(row) for row in list(figures) if row.startswith(CPU)}
        print(table("requests a second", figures | {"memory at rest, MiB": memory}, RATIOS), flush=True)
        if costs:
            print("\n" + table("the servers' CPU for each, ms", costs, RATIOS), flush=True)


if __name__ == "__main__":
    main()
