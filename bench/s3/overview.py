"""The tables of transfers of doc/performance.md in one run: `dfs serve` on one machine beside MinIO, in several setups.

It needs root, FUSE, a C compiler and `tc`, and `minio`, `rclone` and `mc` on the PATH.
"""

import argparse
from collections.abc import Callable, Sequence
from itertools import chain

from attrs import evolve

from bench.rounds import parse
from bench.s3.compare import Setup, compare, require_programs
from bench.s3.folders import FOLDERS
from bench.s3.streams import STREAMS
from bench.sides.minio import Minio
from bench.sides.serve import Dfs, OtherDfs
from bench.sides.side import UNSORTED, Side, enter_own_network, installed

SETUPS = {
    "spinning": Setup(("64m-1", "1g", "rclone", "mc"), spinning=True, link_megabits=1000, program_scale=0.1),
    "2.5gbit": Setup(tuple(chain(*STREAMS)), spinning=True, link_megabits=2500, slowdown=2),
    "10gbit": Setup(("put", "get"), spinning=True, link_megabits=10_000, slowdown=3),
    "heal": Setup(("heal",), spinning=True),
    "folders": Setup(tuple(chain(*FOLDERS)), spinning=True, program_scale=0.5),
    "fast": Setup(("4k-1", "4k-16", "64m", "rclone", "idle"), program_scale=0.5),
    "without-sha": Setup(("2m-signed",), without_sha=True),
}
DISKS = dict.fromkeys(SETUPS, 4) | {"10gbit": 8}
COLUMNS = ("dfs", "minio")


def systems(disks: int, names: Sequence[str], before: str | None) -> list[Callable[[], Side]]:
    """Return what makes the systems of these columns, and that of the program ``before``."""
    machines = [disks]
    known: dict[str, Callable[[], Side]] = {
        "dfs": lambda: Dfs(machines),
        "minio": lambda: Minio(machines, installed("minio")),
    }
    chosen = [known[name] for name in names]
    if before:
        chosen.append(lambda: OtherDfs(machines, before))
    return chosen


def main() -> None:
    rows = list(dict.fromkeys(row for setup in SETUPS.values() for row in setup.rows))
    parser = argparse.ArgumentParser(prog="python -m bench.s3.overview", description=__doc__)
    parser.add_argument("--setups", nargs="+", choices=SETUPS, default=list(SETUPS))
    parser.add_argument("--rows", nargs="+", choices=rows, default=rows, help="in each setup that has them")
    parser.add_argument("--only", nargs="+", choices=COLUMNS, default=COLUMNS, help="these columns")
    parser.add_argument("--before", metavar="PATH/TO/dfs", type=installed, help="a further column for another dfs")
    parser.add_argument("--unsorted", action="store_true", help=UNSORTED)
    options = parse(parser)

    chosen = {}
    for name in options.setups:
        if wanted := tuple(row for row in SETUPS[name].rows if row in options.rows):
            chosen[name] = evolve(SETUPS[name], rows=wanted, sorts=not options.unsorted)
            require_programs(wanted)
    if not chosen:
        parser.error("none of these setups has one of these rows")

    enter_own_network("bench.s3.overview")
    for name, setup in chosen.items():
        columns = systems(DISKS[name], options.only, options.before)
        print(f"\n## {name}\n\n{compare(setup, columns, options.rounds, options.scale)}", flush=True)


if __name__ == "__main__":
    main()
