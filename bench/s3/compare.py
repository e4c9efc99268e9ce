"""S3 of `dfs serve` beside other servers.

Prints a table of doc/performance.md.  doc/internals/benchmarks.md describes the method.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import cycle
from pathlib import Path
from tempfile import TemporaryDirectory

from attrs import frozen

from bench.rounds import alternate, parse, table
from bench.s3.link import gigabit_link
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
IDLE_AFTER = 45.0  # seconds after the last request at which a server counts as idle
IDLE_FOR = 15.0  # seconds for which its CPU time is measured then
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
    """One workload of the comparison: ``count`` objects of ``size`` bytes in each round.

    :ivar is_signed: the signature covers the body's SHA-256.
    """

    label: str
    size: int
    count: int
    at_once: int
    methods: tuple[str, ...] = ("PUT", "GET")
    is_signed: bool = False


@frozen
class Setup:
    """The rows that a comparison measures, and the hardware that it emulates.

    :ivar program_scale: multiplies the files that programs such as rclone upload.
    """

    rows: tuple[str, ...]
    spinning: bool = False
    gigabit: bool = False
    without_sha: bool = False
    program_scale: float = 1.0


WORKLOADS = {
    "4k-1": Workload("4 KiB, one at a time", 4 << 10, 64, 1),
    "4k-4": Workload("4 KiB, 4 at once", 4 << 10, 128, 4, ("PUT",)),
    "4k-16": Workload("4 KiB, 16 at once", 4 << 10, 256, 16, ("PUT", "GET", "HEAD", "DELETE")),
    "256k": Workload("256 KiB, 16 at once", 256 << 10, 96, 16),
    "2m": Workload("2 MiB, 8 at once", 2 * MIB, 24, 8),
    "64m": Workload("64 MiB, 4 at once", 64 * MIB, 4, 4),
    "2m-signed": Workload("2 MiB with a signed SHA-256, 8 at once", 2 * MIB, 48, 8, ("PUT",), is_signed=True),
    "64m-1": Workload("64 MiB, one at a time", 64 * MIB, 2, 1),
    "1g": Workload("1 GiB, one at a time", 1024 * MIB, 1, 1),
}
ROWS = (*WORKLOADS, *UPLOADS, "restart", "idle")
DEFAULT_ROWS = ("4k-1", "4k-4", "4k-16", "256k", "2m", "64m")
RATIOS = (
    (Dfs.name, Minio.name),
    (OtherDfs.name, Minio.name),
    (Dfs.name, OtherDfs.name),
    (EncryptedDfs.name, Dfs.name),
)
CPU = "CPU: "  # begins the rows of the second table


class Bodies:
    """Makes request bodies that all differ, because Garage stores equal blocks only once.  Each begins at another
    offset of the same random bytes.
    """

    def __init__(self, rows: Collection[str]) -> None:
        longest = max((WORKLOADS[row].size for row in rows if row in WORKLOADS), default=0)
        self._bytes = memoryview(os.urandom(longest + MIB))
        self._offsets = cycle(range(MIB))

    def new(self, size: int) -> memoryview:
        return self._bytes[next(self._offsets) :][:size]


def restart(side: Side) -> float:
    """Restart a system, and return the seconds from the start of its programs to the answer to a PUT."""
    side.stop()
    began = time.monotonic()
    side.launch()
    side.wait_for("PUT", f"{BUCKET}/restarted")
    seconds = time.monotonic() - began
    pause(REST)
    return seconds


def idle_percent(sides: Sequence[Side]) -> dict[str, list[float]]:
    """Measure the percentage of one core that each system takes while idle.  It is measured once, for all at the same
    time.
    """
    pause(IDLE_AFTER)
    before = {side.name: side.cpu_seconds() for side in sides}
    pause(IDLE_FOR)
    return {side.name: [100 * (side.cpu_seconds() - before[side.name]) / IDLE_FOR] for side in sides}


def measure(side: Side, setup: Setup, bodies: Bodies, files: Files, turn: int, scale: float) -> dict[str, float]:
    figures = {}

    def record(label: str, count: int, run: Callable[[], float]) -> None:
        os.sync()  # noqa: TID251 - no test runs this
        before = side.cpu_seconds()
        figures[label] = run()
        figures[CPU + label] = 1000 * (side.cpu_seconds() - before) / count

    for row in setup.rows:
        if work := WORKLOADS.get(row):
            names = [f"{BUCKET}/{turn}/{row}/{each}" for each in range(round(work.count * scale))]
            objects = {name: bodies.new(work.size) for name in names}
            for method in work.methods if objects else ():
                send = partial(rate, side, method, objects, work.at_once, work.is_signed)
                record(f"{method}, {work.label}", len(objects), send)
        elif row in UPLOADS:
            upload = UPLOADS[row]
            record(upload.label, *prepare(side, upload, f"{row}-{turn}-up", files, scale * setup.program_scale))
    side.settle()
    if "restart" in setup.rows:
        figures["restart to the first PUT, seconds"] = restart(side)
    return figures


def start(sides: Sequence[Side], setup: Setup) -> dict[str, list[float]]:
    """Start all systems.  Returns the memory that each takes while idle."""
    memory = {}
    for side in sides:
        if setup.spinning:
            side.use_spinning_disks()
        if setup.without_sha:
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
    return memory


def compare(setup: Setup, systems: Sequence[Callable[[], Side]], rounds: int, scale: float) -> str:
    """Measure the systems in alternating rounds, after :func:`enter_own_network`.  Returns the tables."""
    with ExitStack() as stack:
        sides = [stack.enter_context(system()) for system in systems]
        bodies = Bodies(setup.rows)
        files = Files(Path(stack.enter_context(TemporaryDirectory())))
        memory = start(sides, setup)
        if setup.gigabit:
            stack.enter_context(gigabit_link({side.port for side in sides}))

        columns = {side.name: partial(measure, side, setup, bodies, files) for side in sides}
        figures = alternate(columns, rounds, scale)
        costs = {row.removeprefix(CPU): figures.pop(row) for row in list(figures) if row.startswith(CPU)}
        figures["memory at rest, MiB"] = memory
        if "idle" in setup.rows:
            figures["CPU at rest, % of a core"] = idle_percent(sides)

    tables = {"requests a second": figures, "the servers' CPU for each, ms": costs}
    return "\n\n".join(table(corner, rows, RATIOS) for corner, rows in tables.items() if rows)


def require_programs(rows: Collection[str]) -> None:
    """End the benchmark unless the programs of these rows are installed."""
    for program in set(rows) & set(UPLOADS):
        installed(program)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.s3.compare", description=__doc__)
    parser.add_argument("--machines", type=int, choices=SIDES, default=1)
    parser.add_argument("--only", nargs="+", choices=SIDES[1], help="these columns")
    parser.add_argument("--before", metavar="PATH/TO/dfs", type=installed, help="a further column for another dfs")
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=DEFAULT_ROWS, help="default: %(default)s")
    parser.add_argument("--spinning", action="store_true", help="on emulated spinning disks; needs root and FUSE")
    parser.add_argument("--gigabit", action="store_true", help="the client is behind an emulated link; needs tc")
    parser.add_argument("--without-sha", action="store_true", help="the servers use no SHA instructions of x86")
    options = parse(parser)
    known = SIDES[options.machines]
    if not set(chosen := options.only or known) <= set(known):
        parser.error(f"on {options.machines} machines, choose among {', '.join(known)}")
    require_programs(options.rows)
    systems = [known[name] for name in known if name in chosen]
    if options.before:
        systems.append(lambda: OtherDfs(DISKS[options.machines], options.before))

    enter_own_network("bench.s3.compare")
    setup = Setup(tuple(options.rows), options.spinning, options.gigabit, options.without_sha)
    print(compare(setup, systems, options.rounds, options.scale), flush=True)


if __name__ == "__main__":
    main()
