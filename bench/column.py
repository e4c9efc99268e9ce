"""Counts the bytes that are fetched for one column of a Parquet file: by ``dfs://`` and the mount, beside the mounts of
MooseFS and SeaweedFS.  Needs root and FUSE.

Prints a table of doc/performance.md.  The count is what crosses loopback in a network namespace of its own, so it
includes headers and the heartbeats of the servers.
"""

import argparse
from collections.abc import Callable
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import fsspec
import pyarrow
import pyarrow.parquet

from bench.files import SIDES
from bench.rounds import alternate, parse, table
from bench.sides.serve import Dfs
from bench.sides.side import BUCKET, Side, enter_own_network
from dfs.test.harness import require

COLUMNS = 20
COLUMN_LENGTH = 10 << 20
GROUPS = (20, 2)  # of rows.  A column lies in as many ranges of the file
WANTED = "column7"


def write_table(path: Path, groups: int, scale: float) -> pyarrow.Table:
    """Write a Parquet file of random numbers, which no compression shrinks.  Returns its column WANTED."""
    rows = round(COLUMN_LENGTH * scale / 8 / groups) * groups
    numbers = pyarrow.Array.from_buffers(
        pyarrow.int64(), rows, [None, pyarrow.py_buffer(Random(0).randbytes(8 * rows))]
    )
    whole = pyarrow.table({f"column{number}": numbers for number in range(COLUMNS)})
    pyarrow.parquet.write_table(whole, path, row_group_size=rows // groups, use_dictionary=False, compression="none")
    return whole.select([WANTED])


def carried() -> int:
    """The bytes that loopback has carried so far."""
    lines = Path("/proc/net/dev").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.split()[0] == "lo:")


def measure(writer: Path, read: Callable[[str], Any], client: str, turn: int, scale: float) -> dict[str, float]:
    figures = {}
    for groups in GROUPS:
        name = f"{client}-{turn}-{groups}.parquet"
        column = write_table(writer / name, groups, scale)
        before = carried()
        require(read(name).equals(column), f"{name} came back with other numbers")
        figures[f"one column of {COLUMNS}, in {groups} row groups"] = (carried() - before) / column.nbytes
    return figures


def readers(side: Side) -> dict[str, Callable[[str], Any]]:
    """The ways to read the column WANTED of a file in BUCKET.  None of them has seen the file being written."""
    read = partial(pyarrow.parquet.read_table, columns=[WANTED])
    folder = side.mount("reader") / BUCKET
    found = {f"{side.name} mount": lambda name: read(folder / name)}
    if isinstance(side, Dfs):
        fs = fsspec.filesystem("dfs", login=side.command("login", "--s3")["login"])
        found["dfs://"] = lambda name: read(f"{BUCKET}/{name}", filesystem=fs)
    return found


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.column", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=SIDES, default=list(SIDES), help="these systems")
    options = parse(parser)

    enter_own_network("bench.column")
    figures: dict[str, dict[str, list[float]]] = {}
    for system in options.only:
        with SIDES[system]() as side:  # one at a time, so that the others add nothing to the count
            side.cluster.environment["DFS_SHORT_CIRCUIT"] = "off"  # as for a client on another machine
            side.begin()
            writer = side.mount("writer") / BUCKET
            writer.mkdir(exist_ok=True)
            clients = enumerate(readers(side).items())
            columns = {name: partial(measure, writer, read, f"client{at}") for at, (name, read) in clients}
            for row, values in alternate(columns, options.rounds, options.scale).items():
                figures.setdefault(row, {}).update(values)
    print(table("bytes fetched for each byte", figures))


if __name__ == "__main__":
    main()
