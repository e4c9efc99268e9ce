"""S3 of `dfs serve` beside other servers.

Prints a table of doc/performance.md.  doc/internals/benchmarks.md describes the method.
"""

import argparse
import os
import sys
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import ExitStack
from functools import partial
from itertools import chain, cycle
from pathlib import Path
from tempfile import TemporaryDirectory

from attrs import frozen

from bench.rounds import alternate, parse, table, take_rows
from bench.s3.folders import FOLDERS, Folder
from bench.s3.healing import LARGE_SIZE, Heal
from bench.s3.link import limited_link
from bench.s3.load import rate
from bench.s3.programs import UPLOADS, Files, prepare
from bench.s3.streams import STREAMS, Objects
from bench.sides.garage import Garage
from bench.sides.minio import Minio
from bench.sides.seaweedfs import SeaweedFS
from bench.sides.serve import Dfs, EncryptedDfs, OtherDfs
from bench.sides.side import BUCKET, UNSORTED, Side, enter_own_network, installed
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

    :ivar sorts: the spinning disks sort their waiting reads.
    :ivar link_megabits: of the client's link, or 0 for no limit.
    :ivar slowdown: the disks and the link are slowed by this factor, so that few cores do not limit a fast setup.  The
        rates that are printed are multiplied by it.
    :ivar program_scale: multiplies the files that programs such as rclone upload.
    """

    rows: tuple[str, ...]
    spinning: bool = False
    link_megabits: int = 0
    slowdown: int = 1
    without_sha: bool = False
    program_scale: float = 1.0
    sorts: bool = True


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
ROWS = (*WORKLOADS, *UPLOADS, *chain(*STREAMS, *FOLDERS), "restart", "idle")
DEFAULT_ROWS = ("4k-1", "4k-4", "4k-16", "256k", "2m", "64m")
RATIOS = (
    (Dfs.name, Minio.name),
    (OtherDfs.name, Minio.name),
    (Dfs.name, OtherDfs.name),
    (EncryptedDfs.name, Dfs.name),
)
CPU = "CPU: "  # begins the rows of the second table
BUSY = "busy: "  # and those of the third


class Bodies:
    """Makes request bodies that all differ, because Garage stores equal blocks only once.  Each begins at another
    offset of the same random bytes.
    """

    def __init__(self, rows: Collection[str], scale: float) -> None:
        sizes = {row: work.size for row, work in WORKLOADS.items()} | {"heal": LARGE_SIZE}
        sizes |= {row: stream.size(scale) for pair, stream in STREAMS.items() for row in pair}
        longest = max(sizes.get(row, 0) for row in rows)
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


class Column:
    """Measures the rows of a setup on one system."""

    def __init__(self, side: Side, setup: Setup, bodies: Bodies, files: Files) -> None:
        self._side = side
        self._setup = setup
        self._bodies = bodies
        self._files = files
        self._heal: Heal | None = None
        self._figures: dict[str, float] = {}

    def measure(self, turn: int, scale: float) -> dict[str, float]:
        """Measure one round.  Returns the figures by label."""
        side = self._side
        rows = self._setup.rows
        program_scale = scale * self._setup.program_scale
        self._figures = {}

        for row in rows:
            if row in WORKLOADS:
                self._requests(WORKLOADS[row], f"{turn}/{row}", scale)
            elif upload := UPLOADS.get(row):
                self._record(upload.label, *prepare(side, upload, f"{row}-{turn}-up", self._files, program_scale))
        for pair, stream in STREAMS.items():
            if set(pair) & set(rows):
                self._round_trip(pair, Objects(side, stream, f"{turn}/{pair[0]}", self._bodies.new, scale))
        for pair, name in FOLDERS.items():
            if set(pair) & set(rows):
                self._round_trip(pair, Folder(side, name, self._files.folder(name, program_scale), f"{turn}/{name}"))
        side.settle()

        if "heal" in rows and turn:  # each heal begins with a restart, so a warm-up would warm nothing
            self._healing(scale)
        if "restart" in rows:
            self._figures["restart to the first PUT, seconds"] = restart(side)
        return self._figures

    def _requests(self, work: Workload, prefix: str, scale: float) -> None:
        names = [f"{BUCKET}/{prefix}/{each}" for each in range(round(work.count * scale))]
        objects = {name: self._bodies.new(work.size) for name in names}
        for method in work.methods if objects else ():
            send = partial(rate, self._side, method, objects, work.at_once, work.is_signed)
            self._record(f"{method}, {work.label}", len(objects), send)

    def _round_trip(self, pair: tuple[str, str], work: Objects | Folder) -> None:
        """Store the work, and read it from the disks.  Only those of the two rows that the setup has are measured."""
        storing, reading = pair
        if storing in self._setup.rows:
            self._record(work.labels[0], work.mib, work.store)
        else:
            work.store()
        if reading in self._setup.rows:
            self._side.drop_caches()
            self._record(work.labels[1], work.mib, work.read)

    def _healing(self, scale: float) -> None:
        self._heal = self._heal or Heal(self._side, self._bodies.new, scale)
        self._heal.replace_disk()
        self._record("heal a disk, MiB/s", self._heal.mib, self._heal.alone, sync=False)
        self._figures |= self._heal.beside_gets()
        self._heal.finish()

    def _record(self, label: str, count: float, run: Callable[[], float], sync: bool = True) -> None:
        """Note the rate that ``run`` returns for ``count`` requests or MiB, and what these cost."""
        if sync:
            os.sync()  # noqa: TID251 - no test runs this
        cpu_before = self._side.cpu_seconds()
        busy_before = self._side.busy_seconds()
        measured = run()

        self._figures[label] = measured * self._setup.slowdown
        self._figures[CPU + label] = 1000 * (self._side.cpu_seconds() - cpu_before) / count
        if self._setup.spinning:
            self._figures[BUSY + label] = 100 * (self._side.busy_seconds() - busy_before) * measured / count


def start(sides: Sequence[Side], setup: Setup) -> dict[str, list[float]]:
    """Start all systems.  Returns the memory that each takes while idle."""
    memory = {}
    for side in sides:
        if setup.spinning:
            side.use_spinning_disks(setup.slowdown, setup.sorts)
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
        side.pace_disks()
    return memory


def compare(setup: Setup, systems: Sequence[Callable[[], Side]], rounds: int, scale: float) -> str:
    """Measure the systems in alternating rounds, after :func:`enter_own_network`.  Returns the tables."""
    with ExitStack() as stack:
        sides = [stack.enter_context(system()) for system in systems]
        bodies = Bodies(setup.rows, scale)
        files = Files(Path(stack.enter_context(TemporaryDirectory())))
        memory = start(sides, setup)
        if setup.link_megabits:
            stack.enter_context(limited_link({side.port for side in sides}, setup.link_megabits / setup.slowdown))

        columns = {side.name: Column(side, setup, bodies, files).measure for side in sides}
        figures = alternate(columns, rounds, scale)
        costs = take_rows(figures, CPU)
        busy = take_rows(figures, BUSY)
        figures["memory at rest, MiB"] = memory
        if "idle" in setup.rows:
            figures["CPU at rest, % of a core"] = idle_percent(sides)

    tables = {"requests a second": figures, "the servers' CPU for each, ms": costs, "the disks are busy, %": busy}
    return "\n\n".join(table(corner, rows, RATIOS) for corner, rows in tables.items() if rows)


def require_programs(rows: Collection[str]) -> None:
    """End the benchmark unless the programs of these rows are installed."""
    for program in set(rows) & set(UPLOADS):
        installed(program)
    if set(rows) & set(chain(*FOLDERS)):
        installed("mc")


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.s3.compare", description=__doc__)
    parser.add_argument("--machines", type=int, choices=SIDES, default=1)
    parser.add_argument("--only", nargs="+", choices=SIDES[1], help="these columns")
    parser.add_argument("--before", metavar="PATH/TO/dfs", type=installed, help="a further column for another dfs")
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=DEFAULT_ROWS, help="default: %(default)s")
    parser.add_argument("--spinning", action="store_true", help="on emulated spinning disks; needs root and FUSE")
    parser.add_argument("--unsorted", action="store_true", help=UNSORTED)
    parser.add_argument("--gigabit", action="store_true", help="the client is behind an emulated link; needs tc")
    parser.add_argument("--without-sha", action="store_true", help="the servers use no SHA instructions of x86")
    options = parse(parser)
    known = SIDES[options.machines]
    if not set(chosen := options.only or known) <= set(known):
        parser.error(f"on {options.machines} machines, choose among {', '.join(known)}")
    if options.gigabit and set(options.rows) & set(chain(*FOLDERS)):
        parser.error("--gigabit limits only S3, which `dfs put` and `dfs get` do not use; leave out their rows")
    if options.unsorted and not options.spinning:
        parser.error("--unsorted is for emulated disks; add --spinning")
    require_programs(options.rows)
    systems = [known[name] for name in known if name in chosen]
    if options.before:
        systems.append(lambda: OtherDfs(DISKS[options.machines], options.before))

    enter_own_network("bench.s3.compare")
    link_megabits = 1000 if options.gigabit else 0
    setup = Setup(
        tuple(options.rows),
        options.spinning,
        link_megabits,
        without_sha=options.without_sha,
        sorts=not options.unsorted,
    )
    print(compare(setup, systems, options.rounds, options.scale), flush=True)


if __name__ == "__main__":
    main()
