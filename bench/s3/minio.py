"""S3 of `dfs serve` beside MinIO, in alternating rounds on loopback.  Prints the table of doc/performance.md.

One machine has four disks.  Three machines have two each, and share this machine's cores.  The disks are folders below
TMPDIR.  Requests are signed beforehand and sent over plain sockets, so the client costs little.  Bodies are compared.
The first round warms both sides up and is not counted.  Three machines need `unshare` and `ip`.

GET is the first read of an object that was just written, and "GET again" the second.  "GET cold" reads objects that
were stored before the servers were restarted, and that were dropped from the kernel's cache.

One default is changed: dfs keeps the three copies that every upload writes.  It would erasure-code them ten seconds
later, on the cores of whichever side is measured then.  So the rates of PUT do not include that work.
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
from statistics import median

from attrs import Factory, define, frozen

from bench.peers.processes import pause
from bench.s3.sides import BUCKET, Dfs, Minio, Side, enter_own_network

MACHINES = {1: [4], 3: [2, 2, 2]}
TITLES = {1: "one machine", 3: "three machines"}
COLD, MEMORY = "GET cold", "memory at rest, MiB"
REST = 2.0  # seconds after the start at which memory is measured
PIECE = 1 << 20


@frozen
class Workload:
    """``count`` objects of ``size`` bytes in each round, over ``connections`` at once."""

    label: str
    size: int
    count: int
    connections: int
    steps: tuple[str, ...]

    def row(self, step: str) -> str:
        return f"{step}, {self.label}, " + (f"{self.connections} at once" if self.connections > 1 else "one at a time")


SMALL = ("PUT", "GET", "GET again", COLD, "HEAD", "DELETE")
WORKLOADS = {
    "4KiB-1": Workload("4 KiB", 4 << 10, 64, 1, SMALL),
    "4KiB-16": Workload("4 KiB", 4 << 10, 256, 16, SMALL),
    "256KiB-16": Workload("256 KiB", 256 << 10, 96, 16, ("PUT", "GET")),
    "2MiB-8": Workload("2 MiB", 2 << 20, 32, 8, ("PUT", "GET")),
    "64MiB-4": Workload("64 MiB", 64 << 20, 4, 4, ("PUT", "GET")),
}


@define
class Samples:
    """One value for each round: requests a second, and CPU milliseconds of a request by the name of the process."""

    rates: list[float] = Factory(list)
    costs: list[dict[str, float]] = Factory(list)


Results = dict[str, dict[str, Samples]]  # by row and side


def send(side: Side, connection: socket.socket, method: str, links: Sequence[str], body: bytes) -> None:
    """One request after the other.  Raises RuntimeError for a refusal or a wrong byte."""
    sent, piece = body if method == "PUT" else b"", bytearray(min(len(body), PIECE))
    fields = f"Host: {side.hosts[0]}:{side.port}\r\nContent-Length: {len(sent)}\r\n\r\n"
    with connection.makefile("rb") as answer:
        for link in links:
            head = f"{method} {link} HTTP/1.1\r\n{fields}".encode()
            for part in [head + sent] if len(sent) < 1 << 16 else [head, sent]:
                connection.sendall(part)
            if (status := answer.readline())[9:11] != b"20":
                raise RuntimeError(f"{side.name} answered {method} with {status + answer.read1()!r}")
            while answer.readline().strip():
                pass
            for offset in range(0, len(body) if method == "GET" else 0, len(piece)):
                if answer.readinto(piece) != len(piece) or not body.startswith(piece, offset):
                    raise RuntimeError(f"{side.name} sent other bytes than were stored")


def run(side: Side, work: Workload, method: str, names: list[str], body: bytes, samples: Samples) -> None:
    """Send one request for each name, and add the rate and the costs to the samples."""
    links, step = side.links(method, names), work.connections
    if method == "PUT":
        len(b"x" * (3 * work.size * work.count))  # a virtual machine hands idle memory back to its host
    with ExitStack() as stack, ThreadPoolExecutor(step) as pool:
        connections = [
            stack.enter_context(socket.create_connection((side.hosts[0], side.port), 120)) for _ in range(step)
        ]
        for connection in connections:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        before, began = side.cpu(), time.monotonic()
        list(pool.map(lambda at: send(side, connections[at], method, links[at::step], body), range(step)))
        samples.rates.append(len(names) / (time.monotonic() - began))
        samples.costs.append({name: 1000 * (spent - before[name]) / len(names) for name, spent in side.cpu().items()})


def measure(sides: Sequence[Side], workloads: Sequence[Workload], rounds: int, scale: float, cold: bool) -> Results:
    """All rows on sides that have just started."""
    results: Results = defaultdict(lambda: defaultdict(Samples))
    bodies = {work: os.urandom(work.size) for work in workloads}

    def names(work: Workload, kind: str, turn: int) -> list[str]:
        count = max(1, round(work.count * scale / work.connections)) * work.connections
        return [f"{BUCKET}/{kind}/{work.size}-{work.connections}/{turn}/{number}" for number in range(count)]

    pause(REST)
    memory = {side.name: Samples([side.memory()]) for side in sides}
    for side in sides if cold else ():
        for work in (each for each in workloads if COLD in each.steps):
            all_names = [name for turn in range(1, rounds + 1) for name in names(work, "cold", turn)]
            run(side, WORKLOADS["4KiB-16"], "PUT", all_names, bodies[work], Samples())
        side.restart()
    for turn in range(rounds + 1):
        print(f"round {turn} of {rounds}", file=sys.stderr)
        for work in workloads:
            for side in sides[:: -1 if turn % 2 else 1]:
                os.sync()
                for step in (each for each in work.steps if each != COLD or (cold and turn)):
                    if step == COLD:
                        side.forget_files()
                    objects = names(work, "cold" if step == COLD else "new", turn)
                    samples = results[work.row(step)][side.name] if turn else Samples()
                    run(side, work, step.split()[0], objects, bodies[work], samples)
    return {**results, MEMORY: memory}


def _number(value: float) -> str:
    return f"{value:,.0f}" if value >= 20 else f"{value:.1f}"


def table(columns: dict[int, Results]) -> str:
    """Medians.  The ratio is the median of each round's ratio, so above 1 dfs is faster, or takes more memory."""
    heads = [f"{TITLES[machines]}: dfs / MinIO | ratio" for machines in columns]
    lines = [f"| requests a second | {' | '.join(heads)} |", "|---" * (1 + 2 * len(columns)) + "|"]
    for row in next(iter(columns.values())):
        cells = []
        for results in columns.values():
            ours, theirs = results[row][Dfs.name].rates, results[row][Minio.name].rates
            ratio = median(one / other for one, other in zip(ours, theirs, strict=True))
            cells += [f"{_number(median(ours))} / {_number(median(theirs))}", f"{ratio:.2f}"]
        lines.append(f"| {row} | {' | '.join(cells)} |")
    return "\n".join(lines)


def costs(results: Results) -> str:
    """The median CPU milliseconds of one request, in all and for each kind of process."""
    lines = []
    for row, sides in results.items():
        for side, samples in sides.items():
            if samples.costs:
                total = median(sum(each.values()) for each in samples.costs)
                parts = [
                    f"{name} {median(each[name] for each in samples.costs):.2f}" for name in sorted(samples.costs[0])
                ]
                lines.append(f"{row:34} {side:5} {total:7.2f} CPU ms: {', '.join(parts)}")
    return "\n".join(lines)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.s3.minio", description=__doc__)
    parser.add_argument("--minio", default="minio", help="the program; conda-forge has it as minio-server")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--scale", type=float, default=1.0, help="multiplies the number of objects in a round")
    parser.add_argument("--machines", type=int, nargs="+", choices=MACHINES, default=list(MACHINES))
    parser.add_argument("--only", nargs="+", choices=WORKLOADS, default=list(WORKLOADS), help="these workloads")
    parser.add_argument("--no-cold", action="store_true", help="leave out the cold reads, and the restart for them")
    parser.add_argument("--alone", action="store_true", help="measure only dfs, and print only CPU times")
    options = parser.parse_args()
    if options.rounds < 1 or options.scale <= 0:
        parser.error("--rounds and --scale must be positive")
    if not (program := shutil.which(options.minio) or "") and not options.alone:
        parser.error(f"{options.minio} was not found: install MinIO, and name it with --minio")
    if max(options.machines) > 1 and not options.alone:
        enter_own_network("bench.s3.minio")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that `timeout` leaves no server behind
    columns, workloads = {}, [WORKLOADS[name] for name in options.only]
    for machines in options.machines:
        with ExitStack() as stack:
            sides: list[Side] = [stack.enter_context(Dfs(MACHINES[machines]))]
            if not options.alone:
                sides.append(stack.enter_context(Minio(MACHINES[machines], os.path.abspath(program))))
            columns[machines] = measure(sides, workloads, options.rounds, options.scale, not options.no_cold)
        print(f"{TITLES[machines]}\n{costs(columns[machines])}", file=sys.stdout if options.alone else sys.stderr)
    if not options.alone:
        print(table(columns))


if __name__ == "__main__":
    main()
