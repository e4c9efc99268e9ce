"""Whole jobs on four emulated spinning disks with a cold cache: `dfs serve` beside MinIO and SeaweedFS.

It needs root, FUSE, a C compiler and `tc`, and minio, weed, mc and rclone on the PATH.  The rows of restic need that
too.  --scale multiplies the 2,000 small files.  doc/internals/benchmarks.md describes the method.
"""

import argparse
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from attrs import frozen

from bench.jobs import backups, large, small
from bench.jobs.heal import heal
from bench.jobs.trial import Trial
from bench.rounds import Figures, alternate, parse, table, take_rows
from bench.s3.programs import Files
from bench.sides.minio import Minio
from bench.sides.seaweedfs import SeaweedFS
from bench.sides.serve import Dfs, OtherDfs
from bench.sides.side import UNSORTED, Side, enter_own_network, installed

DISKS = 4
SIDES: dict[str, Callable[[], Side]] = {
    "dfs": lambda: Dfs([DISKS]),
    "minio": lambda: Minio([DISKS], installed("minio")),
    "seaweedfs": lambda: SeaweedFS(DISKS),
}
RATIOS = [(peer.name, Dfs.name) for peer in (Minio, SeaweedFS, OtherDfs)] + [(Minio.name, OtherDfs.name)]
COSTS = {
    "cpu": "the servers' CPU, seconds",
    "busy": "the busiest disk is busy, %",
    "seeks": "seeks for reads",
    "flushes": "flushes",
}
"""The further tables, by the field of :class:`bench.jobs.trial.Cost`."""


@frozen
class Row:
    """One job of the comparison.

    :ivar group: `disk-bound` if MinIO only waits for its disks, for most of a minute, so that a busy machine hardly
        changes its figure.  Otherwise `cpu-bound`, or `restic` for the rows that need that program.
    """

    group: str
    label: str
    job: Callable[[Trial], None]


ROWS = {
    # The heal takes all that is stored.  So the rows before it store only the tree, and leave it as it is.
    "list": Row("disk-bound", "list the small files by mc", small.list_all),
    "dfs-ls": Row("disk-bound", "list them by `dfs ls -r`, or mc", small.dfs_ls),
    "dfs-du": Row("disk-bound", "add them up by `dfs du`, or mc", small.dfs_du),
    "sync": Row("disk-bound", "`rclone sync`, nothing changed", small.sync),
    "get-tree": Row("disk-bound", "fetch them by rclone", small.get_tree),
    "dfs-get": Row("disk-bound", "fetch them by `dfs get -r`, or mc", small.dfs_get),
    "in-order": Row("cpu-bound", "200 small GETs in the order of names", small.in_order),
    "at-random": Row("cpu-bound", "200 small GETs in random order", small.at_random),
    "python-read": Row("cpu-bound", "read 200 by the Python client, or boto3", small.python_read),
    "fsspec-cat": Row("cpu-bound", "read 400 at once by `dfs://`, or s3fs", small.fsspec_cat),
    "mount-tar": Row("cpu-bound", "tar of 400 from `dfs mount`, or `rclone mount`", small.mount_tar),
    "usb-first": Row("disk-bound", "a first backup to a disk", backups.to_disk),
    "s3-first": Row("disk-bound", "a first backup to an S3 server", backups.to_server),
    "heal": Row("disk-bound", "heal a disk of small files", heal),
    "usb-again": Row("disk-bound", "a backup to a disk after 20 new files", partial(backups.to_disk, is_again=True)),
    "s3-again": Row("disk-bound", "the same to an S3 server", partial(backups.to_server, is_again=True)),
    "dfs-sync": Row("disk-bound", "`dfs sync`, or `mc mirror`, nothing changed", small.dfs_sync),
    "delete": Row("disk-bound", "delete the small files by mc", small.delete),
    "dfs-rm": Row("disk-bound", "delete them by `dfs rm -r`, or mc", small.dfs_rm),
    "dfs-put": Row("disk-bound", "store half as many by `dfs put -r`, or mc", small.dfs_put),
    "import": Row("disk-bound", "take half as many over by `dfs import`, or mc", backups.move_in),
    "python-write": Row("cpu-bound", "write 50 by the Python client, or boto3", small.python_write),
    "parquet": Row("cpu-bound", "one column of four tables of 48 MiB", large.parquet),
    "seek": Row("cpu-bound", "a jump in a video, mean", large.seek),
    "first-byte": Row("cpu-bound", "the first 64 KiB of a large object, mean", large.first_byte),
    "photos": Row("cpu-bound", "30 photos, one at a time", large.photos),
    "beside-upload": Row("cpu-bound", "a small GET beside a large PUT, mean", large.beside_upload),
    "dfs-get-large": Row("cpu-bound", "fetch 256 MiB by `dfs get`, or mc", large.dfs_get_large),
    "dfs-put-large": Row("cpu-bound", "store 256 MiB by `dfs put`, or mc", large.dfs_put_large),
    "restic-check": Row("restic", "`restic check --read-data`", large.restic_check),
    "restic-prune": Row("restic", "`restic forget --prune`", large.restic_prune),
}
GROUPS = list(dict.fromkeys(row.group for row in ROWS.values()))


def measure(trial: Trial, row: Row, turn: int, _scale: float) -> dict[str, float]:
    trial.turn = turn
    row.job(trial)
    costs = {f"{name}: {row.label}": getattr(trial.cost, name) for name in COSTS}
    return {row.label: trial.cost.seconds} | costs


def compare(rows: Sequence[Row], systems: Sequence[Callable[[], Side]], rounds: int, scale: float, sorts: bool) -> str:
    """Measure all rounds of one row after the other, after :func:`enter_own_network`.  Returns the tables."""
    figures: Figures = {}
    with ExitStack() as stack:
        files = Files(Path(stack.enter_context(TemporaryDirectory())))
        trials = [Trial(stack.enter_context(system()), files, scale, sorts) for system in systems]
        with ThreadPoolExecutor() as pool:  # a start is mostly waiting
            list(pool.map(Trial.begin, trials))

        for row in rows:
            columns = {trial.side.name: partial(measure, trial, row) for trial in trials}
            figures |= alternate(columns, rounds, scale, warms_up=False)

    costs = [table(corner, take_rows(figures, f"{name}: ")) for name, corner in COSTS.items()]
    return "\n\n".join([table("seconds", figures, RATIOS), *costs])


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.jobs", description=__doc__)
    parser.add_argument(
        "--rows", nargs="+", choices=[*GROUPS, *ROWS], default=["disk-bound", "cpu-bound"], metavar="ROW",
        help="groups or rows, among %(choices)s; default: all but restic",
    )  # fmt: skip
    parser.add_argument("--only", nargs="+", choices=SIDES, default=list(SIDES), help="these columns")
    parser.add_argument("--before", metavar="PATH/TO/dfs", type=installed, help="a further column for another dfs")
    parser.add_argument("--unsorted", action="store_true", help=UNSORTED)
    options = parse(parser)

    rows = [row for name, row in ROWS.items() if name in options.rows or row.group in options.rows]
    for program in ("mc", "rclone", *{"restic" for row in rows if row.group == "restic"}):
        installed(program)
    systems = [SIDES[name] for name in SIDES if name in options.only]
    if options.before:
        systems.append(lambda: OtherDfs([DISKS], options.before))

    enter_own_network("bench.jobs")
    print(compare(rows, systems, options.rounds, options.scale, not options.unsorted), flush=True)


if __name__ == "__main__":
    main()
