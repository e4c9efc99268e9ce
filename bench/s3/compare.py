"""S3 of `dfs serve` beside other servers.  Prints a table of doc/performance.md, which describes the method."""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from itertools import cycle

from attrs import frozen

from bench.rounds import alternate, parse, table
from bench.s3.load import rate
from bench.sides.garage import Garage
from bench.sides.minio import Minio
from bench.sides.seaweedfs import SeaweedFS
from bench.sides.serve import Dfs, EncryptedDfs
from bench.sides.side import BUCKET, Side, enter_own_network, installed
from dfs.test.harness import pause

MIB = 1 << 20
REST = 3.0  # seconds after the start at which memory is measured
SIDES: dict[int, dict[str, Callable[[], Side]]] = {
    1: {
        "dfs": lambda: Dfs((4,)),
        "disk-key": lambda: EncryptedDfs((4,)),
        "minio": lambda: Minio((4,), installed("minio")),
        "seaweedfs": SeaweedFS,
        "garage": Garage,
    },
    3: {"dfs": lambda: Dfs((2, 2, 2)), "minio": lambda: Minio((2, 2, 2), installed("minio"))},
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


WORKLOADS = (
    Workload("4 KiB, one at a time", 4 << 10, 64, 1),
    Workload("4 KiB, 16 at once", 4 << 10, 256, 16, ("PUT", "GET", "HEAD", "DELETE")),
    Workload("256 KiB, 16 at once", 256 << 10, 96, 16),
    Workload("2 MiB, 8 at once", 2 * MIB, 24, 8),
    Workload("64 MiB, 4 at once", 64 * MIB, 4, 4),
)


class Bodies:
    """Each begins at another offset of the same random bytes, because Garage stores equal blocks only once."""

    def __init__(self) -> None:
        self._bytes = memoryview(os.urandom(max(work.size for work in WORKLOADS) + MIB))
        self._offsets = cycle(range(MIB))

    def new(self, size: int) -> memoryview:
        return self._bytes[next(self._offsets) :][:size]


def measure(side: Side, bodies: Bodies, turn: int, scale: float) -> dict[str, float]:
    rates = {}
    for number, work in enumerate(WORKLOADS):
        names = [f"{BUCKET}/{turn}/{number}/{each}" for each in range(round(work.count * scale))]
        objects = {name: bodies.new(work.size) for name in names}
        for method in work.methods if objects else ():
            os.sync()  # noqa: TID251 - no test runs this
            rates[f"{method}, {work.label}"] = rate(side, method, objects, work.at_once)
    side.settle()
    return rates


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.s3.compare", description=__doc__)
    parser.add_argument("--machines", type=int, choices=SIDES, default=1)
    parser.add_argument("--only", nargs="+", choices=SIDES[1], help="these columns")
    options = parse(parser)
    known = SIDES[options.machines]
    if not set(chosen := options.only or known) <= set(known):
        parser.error(f"on {options.machines} machines, choose among {', '.join(known)}")
    enter_own_network("bench.s3.compare")
    with ExitStack() as stack:
        sides = [stack.enter_context(known[name]()) for name in known if name in chosen]
        memory, bodies = {}, Bodies()
        for side in sides:
            side.begin()
            pause(REST)
            memory[side.name] = [side.memory()]
            print(f"{side.name} has started, and takes {memory[side.name][0]:.0f} MiB", file=sys.stderr)
            if type(side) is Dfs and "disk-key" in chosen:
                side.stop()  # or the two would share pages of memory
        for side in sides:
            if not side.running:
                side.start_again()
        columns = {side.name: partial(measure, side, bodies) for side in sides}
        figures = alternate(columns, options.rounds, options.scale)
        print(table("requests a second", figures | {"memory at rest, MiB": memory}), flush=True)


if __name__ == "__main__":
    main()
