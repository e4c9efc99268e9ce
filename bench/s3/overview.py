"""The first tables of doc/performance.md in one run: `dfs serve` on four disks beside MinIO, in three setups.

It needs root, FUSE, a C compiler and `tc`, and `minio`, `rclone` and `mc` on the PATH.
"""

from __future__ import annotations

import argparse

from attrs import evolve

from bench.rounds import parse
from bench.s3.compare import DISKS, SIDES, Setup, compare, require_programs
from bench.sides.serve import OtherDfs
from bench.sides.side import enter_own_network, installed

SETUPS = {
    "spinning": Setup(("64m-1", "1g", "rclone", "mc"), spinning=True, gigabit=True, program_scale=0.1),
    "fast": Setup(("4k-1", "4k-16", "64m", "rclone", "idle"), program_scale=0.5),
    "without-sha": Setup(("2m-signed",), without_sha=True),
}
COLUMNS = ("dfs", "minio")


def main() -> None:
    rows = list(dict.fromkeys(row for setup in SETUPS.values() for row in setup.rows))
    parser = argparse.ArgumentParser(prog="python -m bench.s3.overview", description=__doc__)
    parser.add_argument("--setups", nargs="+", choices=SETUPS, default=list(SETUPS))
    parser.add_argument("--rows", nargs="+", choices=rows, default=rows, help="in each setup that has them")
    parser.add_argument("--only", nargs="+", choices=COLUMNS, default=COLUMNS, help="these columns")
    parser.add_argument("--before", metavar="PATH/TO/dfs", type=installed, help="a further column for another dfs")
    options = parse(parser)

    chosen = {}
    for name in options.setups:
        if wanted := tuple(row for row in SETUPS[name].rows if row in options.rows):
            chosen[name] = evolve(SETUPS[name], rows=wanted)
            require_programs(wanted)
    if not chosen:
        parser.error("none of these setups has one of these rows")
    columns = [SIDES[1][name] for name in options.only]
    if options.before:
        columns.append(lambda: OtherDfs(DISKS[1], options.before))

    enter_own_network("bench.s3.overview")
    for name, setup in chosen.items():
        print(f"\n## {name}\n\n{compare(setup, columns, options.rounds, options.scale)}", flush=True)


if __name__ == "__main__":
    main()
