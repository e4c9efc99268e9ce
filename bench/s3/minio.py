"""S3 of `dfs serve` beside MinIO, in alternating rounds on loopback.  Prints the table of doc/performance.md.

One machine has four disks.  Three machines have two each, and share this machine's cores.  The disks are folders below
TMPDIR.  Requests are signed beforehand and sent over plain sockets, so the client costs little.  Bodies are compared.
The first round warms both sides up and is not counted.  Three machines need `unshare` and `ip`.

GET is the first read of an object that was just written, and "GET again" the second.  "GET cold" reads objects that
were stored before the servers were restarted, and that were dropped from the kernel's cache.

Both sides run at their defaults.  If dfs stores an object as copies because a disk is slow, it codes it later.  The
benchmark waits for that before it measures MinIO again, and the row "with later coding" charges it to the PUTs.
"""

from __future__ import annotations

import argparse
import os
import shutil
import signal
import socket
import sys
import time
from collections import defaultdict
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from operator import truediv
from statistics import median
from typing import Any

from attrs import Factory, define, frozen

from bench.peers.processes import pause
from bench.s3.sides import BUCKET, Dfs, Minio, Side, enter_own_network
from dfs.protocol.limits import MAX_SMALL

COLD, MEMORY = "GET cold", "memory at rest, MiB"
MEMORY_MARK = 150  # MiB on one machine
REST = 2.0  # seconds after the start at which memory is measured
PIECE = 1 << 20


@frozen
class Column:
    """``machines`` has the number of disks of each."""

    title: str
    machines: tuple[int, ...]
    members: int


COLUMNS = {
    "default": Column("one machine", (4,), 3),
    "sole": Column("one machine, one member", (4,), 1),
    "three": Column("three machines", (2, 2, 2), 3),
}


@frozen(eq=False)
class Workload:
    """``count`` objects of ``size`` bytes in each round, over ``connections`` at once.

    :ivar steps: each with its marks, if it has some: the ratios that we aim at on one machine and on three.
    """

    label: str
    size: int
    count: int
    connections: int
    steps: dict[str, tuple[float, ...]]

    def row(self, step: str) -> str:
        return f"{step}, {self.label}, " + (f"{self.connections} at once" if self.connections > 1 else "one at a time")


def _small(put: tuple[float, float], get: tuple[float, float], head: tuple[float, float]) -> dict[str, Any]:
    return {"PUT": put, "GET": get, "GET again": (), COLD: (), "HEAD": head, "DELETE": ()}


WORKLOADS = {
    "4KiB-1": Workload("4 KiB", 4 << 10, 64, 1, _small((0.7, 0.75), (1.0, 0.85), (1.0, 1.2))),
    "4KiB-16": Workload("4 KiB", 4 << 10, 256, 16, _small((1.6, 3.0), (1.1, 1.5), (1.2, 1.7))),
    "256KiB-16": Workload("256 KiB", 256 << 10, 96, 16, {"PUT": (1.4, 1.7), "GET": (1.8, 1.7)}),
    "2MiB-8": Workload("2 MiB", 2 << 20, 24, 8, {"PUT": (1.0, 1.0), "GET": (1.0, 1.4)}),
    "64MiB-4": Workload("64 MiB", 64 << 20, 4, 4, {"PUT": (0.85, 0.8), "GET": (1.1, 0.9)}),
}
STAGES = (("4KiB-1",), ("4KiB-16",), ("256KiB-16", "2MiB-8"), ("64MiB-4",))
"""All sides do a stage, and settle, before the next begins.  The medium objects share one wait for their coding."""


@define
class Samples:
    """One value for each round: requests a second, and CPU milliseconds of a request by the name of the process."""

    rates: list[float] = Factory(list)
    costs: list[dict[str, float]] = Factory(list)


Results = dict[str, dict[Side, Samples]]  # by row and side


def connect(side: Side) -> socket.socket:
    connection = socket.create_connection((side.hosts[0], side.port), 120)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def send(side: Side, connection: socket.socket, method: str, links: Sequence[str], body: bytes) -> None:
    """One request after the other.  Raises RuntimeError for a refusal or a wrong byte."""
    sent, piece = body if method == "PUT" else b"", bytearray(min(len(body), PIECE))
    fields = f"Host: {side.hosts[0]}:{side.port}\r\nContent-Length: {len(sent)}\r\n\r\n"
    with connection.makefile("rb") as answer:
        for done, link in enumerate(links, 1):
            head = f"{method} {link} HTTP/1.1\r\n{fields}".encode()
            for part in [head + sent] if len(sent) < 1 << 16 else [head, sent]:
                connection.sendall(part)
            if (status := answer.readline())[9:11] != b"20":
                raise RuntimeError(f"{side.name} answered {method} with {status + answer.read1()!r}")
            is_last = False
            while line := answer.readline().strip():
                is_last |= line == b"Connection: close"  # a busy gateway moves its connections so
            for offset in range(0, len(body) if method == "GET" else 0, len(piece)):
                if answer.readinto(piece) != len(piece) or not body.startswith(piece, offset):
                    raise RuntimeError(f"{side.name} sent other bytes than were stored")
            if is_last:
                with connect(side) as another:
                    return send(side, another, method, links[done:], body)


def run(side: Side, work: Workload, method: str, names: list[str], body: bytes, samples: Samples) -> None:
    """Send one request for each name, and add the rate and the costs to the samples."""
    links, step = side.links(method, names), work.connections
    if method == "PUT":
        len(b"x" * (3 * work.size * work.count))  # a virtual machine hands idle memory back to its host
    with ExitStack() as stack, ThreadPoolExecutor(step) as pool:
        connections = [stack.enter_context(connect(side)) for _ in range(step)]
        before, began = side.cpu(), time.monotonic()
        list(pool.map(lambda at: send(side, connections[at], method, links[at::step], body), range(step)))
        samples.rates.append(len(names) / (time.monotonic() - began))
        samples.costs.append({name: 1000 * (spent - before[name]) / len(names) for name, spent in side.cpu().items()})


class Measurement:
    """:param scale: multiplies the number of objects in a round."""

    def __init__(self, chosen: Sequence[str], rounds: int, scale: float, cold: bool) -> None:
        self._stages = [[WORKLOADS[name] for name in stage if name in chosen] for stage in STAGES]
        self._bodies = {work: os.urandom(work.size) for stage in self._stages for work in stage}
        self._rounds, self._scale, self._cold = rounds, scale, cold
        self._memory: dict[Side, Samples] = {}
        self._results: Results = defaultdict(lambda: defaultdict(Samples))

    def _names(self, work: Workload, kind: str, turn: int) -> list[str]:
        count = max(1, round(work.count * self._scale / work.connections)) * work.connections
        return [f"{BUCKET}/{kind}/{work.size}-{work.connections}/{turn}/{number}" for number in range(count)]

    def prepare(self, side: Side) -> None:
        """For a side that has just started.  No other may run, or they would share pages of memory."""
        pause(REST)
        self._memory[side] = Samples([side.memory()])
        for work in (each for each in self._bodies if self._cold and COLD in each.steps):
            names = [name for turn in range(1, self._rounds + 1) for name in self._names(work, "cold", turn)]
            run(side, WORKLOADS["4KiB-16"], "PUT", names, self._bodies[work], Samples())

    def measure(self, sides: Sequence[Side]) -> Results:
        """:param sides: MinIO before dfs, whose later work must not fall into a section of MinIO."""
        for turn in range(self._rounds + 1):
            print(f"round {turn} of {self._rounds}", file=sys.stderr)
            for stage in filter(None, self._stages):
                is_coded = stage[0].size > MAX_SMALL
                for side in sides if is_coded or turn % 2 else sides[::-1]:
                    for work in stage:
                        self._section(side, work, turn)
                if is_coded:
                    self._settle(sides, stage, turn)
        return {**self._results, MEMORY: self._memory}

    def _section(self, side: Side, work: Workload, turn: int) -> None:
        os.sync()
        for step in (each for each in work.steps if each != COLD or (self._cold and turn)):
            if step == COLD:
                side.forget_files()
            names = self._names(work, "cold" if step == COLD else "new", turn)
            samples = self._results[work.row(step)][side] if turn else Samples()
            run(side, work, step.split()[0], names, self._bodies[work], samples)

    def _settle(self, sides: Sequence[Side], stage: Sequence[Workload], turn: int) -> None:
        """Charge the PUTs with the CPU time of the wait, as if that work had kept all cores busy."""
        before = [side.cpu() for side in sides]
        with ThreadPoolExecutor(len(sides)) as pool:
            later = list(pool.map(_settled, sides, before))
        counts = {work: len(self._names(work, "new", turn)) for work in stage}
        row = f"PUT with later coding, {' and '.join(work.label for work in stage)}"
        for side, spent in zip(sides, later, strict=True) if turn else ():
            seconds = sum(count / self._results[work.row("PUT")][side].rates[-1] for work, count in counts.items())
            self._results[row][side].rates.append(sum(counts.values()) / (seconds + spent / (os.cpu_count() or 1)))


def _settled(side: Side, before: dict[str, float]) -> float:
    """The CPU seconds that it has spent since ``before``, once it has settled."""
    side.settle()
    return sum(side.cpu().values()) - sum(before.values())


def _number(value: float) -> str:
    return f"{value:,.0f}" if value >= 20 else f"{value:.1f}"


def table(results: Results, pairs: dict[Column, tuple[Side, Side]]) -> str:
    """Medians.  The ratio is the median of each round's ratio, so above 1 dfs is faster, or takes more memory."""
    marks = {work.row(step): each for work in WORKLOADS.values() for step, each in work.steps.items()}
    heads = [f"{column.title}: dfs / MinIO | ratio (mark)" for column in pairs]
    lines = [f"| requests a second | {' | '.join(heads)} |", "|---" * (1 + 2 * len(pairs)) + "|"]
    held: dict[Column, list[bool]] = defaultdict(list)
    for row, sides in results.items():
        cells = []
        for column, pair in pairs.items():
            ours, theirs = (sides[side].rates for side in pair)
            ratio, is_spread = median(map(truediv, ours, theirs)), len(column.machines) > 1
            cells += [f"{_number(median(ours))} / {_number(median(theirs))}", f"{ratio:.2f}"]
            if row == MEMORY and not is_spread:
                held[column].append(ours[0] <= MEMORY_MARK)
                cells[-1] += f" ({MEMORY_MARK} MiB{'' if held[column][-1] else ', missed'})"
            elif marks.get(row):
                held[column].append(round(ratio, 2) >= marks[row][is_spread])
                cells[-1] += f" ({marks[row][is_spread]}{'' if held[column][-1] else ', missed'})"
        lines.append(f"| {row} | {' | '.join(cells)} |")
    totals = [f"| {sum(held[column])} of {len(held[column])}" for column in pairs]
    return "\n".join([*lines, f"| marks that hold | {' | '.join(totals)} |"])


def costs(results: Results, side: Side) -> str:
    """The median CPU milliseconds of one request, in all and for each kind of process."""
    lines = []
    for row, sides in results.items():
        if spent := sides[side].costs:
            total = median(sum(each.values()) for each in spent)
            parts = [f"{name} {median(each[name] for each in spent):.2f}" for name in sorted(spent[0])]
            lines.append(f"{row:34} {total:7.2f} CPU ms: {', '.join(parts)}")
    return "\n".join(lines)


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench.s3.minio", description=__doc__)
    parser.add_argument("--minio", default="minio", help="the program; conda-forge has it as minio-server")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the number of objects in a round")
    parser.add_argument("--columns", nargs="+", choices=COLUMNS, default=list(COLUMNS), help="sole: one member")
    parser.add_argument("--only", nargs="+", choices=WORKLOADS, default=list(WORKLOADS), help="these workloads")
    parser.add_argument("--no-cold", action="store_true", help="leave out the cold reads")
    parser.add_argument("--alone", action="store_true", help="measure only dfs, and print only CPU times")
    options = parser.parse_args()
    if options.rounds < 1 or options.scale <= 0:
        parser.error("--rounds and --scale must be positive")
    if not options.alone and not shutil.which(options.minio):
        parser.error(f"{options.minio} was not found: install MinIO, and name it with --minio")
    return options


def main() -> None:
    options = _options()
    if "three" in options.columns and not options.alone:
        enter_own_network("bench.s3.minio")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that `timeout` leaves no server behind
    measurement = Measurement(options.only, options.rounds, options.scale, not options.no_cold)
    columns, program = [COLUMNS[name] for name in options.columns], os.path.abspath(shutil.which(options.minio) or "")
    with ExitStack() as stack:

        def prepared(side: Side) -> Side:
            measurement.prepare(stack.enter_context(side))
            side.stop()
            return side

        layouts = () if options.alone else dict.fromkeys(column.machines for column in columns)
        theirs = {machines: prepared(Minio(machines, program)) for machines in layouts}
        ours = {column: prepared(Dfs(column.machines, column.members)) for column in columns}
        sides = [*theirs.values(), *ours.values()]
        for side in sides:
            side.start_again()
        results = measurement.measure(sides)
    titles = [*(f"MinIO, disks {machines}" for machines in theirs), *(f"dfs, {column.title}" for column in ours)]
    for title, side in zip(titles, sides, strict=True):
        print(f"{title}\n{costs(results, side)}", file=sys.stdout if options.alone else sys.stderr)
    if not options.alone:
        print(table(results, {column: (side, theirs[column.machines]) for column, side in ours.items()}))


if __name__ == "__main__":
    main()
