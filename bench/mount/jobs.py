"""Ordinary jobs on `dfs mount`, beside the mounts of MooseFS and SeaweedFS, and beside ext4 on one disk.

It needs root and FUSE, MooseFS and weed on the PATH, and git, rsync and GNU tar.  --scale multiplies the files of
each tree.  doc/internals/benchmarks.md describes the method.
"""

import argparse
import os
import sqlite3
import sys
from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from random import Random
from statistics import median
from tempfile import TemporaryDirectory

from bench import files
from bench.mount.trees import GIT, Trees, files_of, run
from bench.mount.trial import PAUSE, SECONDS, Ext4, Trial, fill
from bench.rounds import Figures, parse, table
from bench.sides.moosefs import MooseFS
from bench.sides.seaweedfs import SeaweedFS
from bench.sides.second_machine import SecondMachine
from bench.sides.serve import Dfs, OtherDfs
from bench.sides.side import BUCKET, Side, enter_own_network, installed
from dfs.test.harness import pause, require

COMMITS = 25
EDITS = 50
EDITED = 128 * files.MIB
PAGE = 4096
PEERS = (MooseFS.name, SeaweedFS.name)
SIDES: dict[str, Callable[[], Side]] = files.SIDES | {"ext4": Ext4}


def untar(trial: Trial) -> None:
    (trial.folder / "untar").mkdir()
    trial.time("tar", "-C", trial.folder / "untar", "-xf", trial.trees.archive)
    trial.require_copy("untar", trial.trees.written)


def rm(trial: Trial) -> None:
    if not (trial.folder / "untar").exists():
        with trial.side.quick_disks():
            untar(trial)
    trial.time("rm", "-r", trial.folder / "untar")
    require("untar" not in os.listdir(trial.folder), "the tree is still there")


def cp(trial: Trial) -> None:
    trial.time("cp", "-r", trial.trees.written, trial.folder / "cp")
    trial.require_copy("cp", trial.trees.written)


def rsync(trial: Trial) -> None:
    trial.time("rsync", "-a", f"{trial.trees.quarter}/", trial.folder / "rsync")
    trial.require_copy("rsync", trial.trees.quarter)


def git_clone(trial: Trial) -> None:
    trial.time(*GIT, "clone", "--quiet", f"file://{trial.trees.repository}", trial.folder / "clone")
    trial.require_copy("clone", trial.trees.written)


def git_status(trial: Trial) -> None:
    if not (trial.folder / "clone").exists():
        with trial.side.quick_disks():
            git_clone(trial)
    for _ in range(2):  # the first one compares the files that are as young as the index
        changes = trial.time(*GIT, "-C", trial.folder / "clone", "status", "--porcelain")
        require(not changes, f"git sees changes: {changes}")


def pip(trial: Trial) -> None:
    words = ["--isolated", "install", "--no-index", "--disable-pip-version-check", "--root-user-action=ignore"]
    trial.time(sys.executable, "-m", "pip", *words, "--prefix", trial.folder / "pip", trial.trees.wheel)
    require(any(trial.elsewhere("pip").rglob("file0.*.pyc")), "pip has compiled nothing")


def sqlite(trial: Trial) -> None:
    with closing(sqlite3.connect(trial.folder / "db", autocommit=True)) as database:
        database.execute("create table notes as select randomblob(4000000) as note")
        with trial.timed():
            for number in range(COMMITS):
                database.execute("insert into notes values (?)", [f"note {number}"])

    pause(PAUSE)
    with closing(sqlite3.connect(trial.elsewhere("db"))) as database:
        require(database.execute("select count(*) from notes").fetchone() == (COMMITS + 1,), "a commit is lost")


def edit(trial: Trial) -> None:
    random = Random(1)
    content = bytearray(random.randbytes(EDITED))
    with trial.side.quick_disks():
        (trial.folder / "large").write_bytes(content)
        os.sync()  # noqa: TID251 - no test runs this

    with trial.timed():
        for _ in range(EDITS):
            offset = random.randrange(0, EDITED, PAGE)
            content[offset : offset + PAGE] = page = random.randbytes(PAGE)
            files.write_and_sync(trial.folder / "large", os.O_RDWR, offset, page)

    with trial.side.quick_disks():
        require(trial.elsewhere("large").read_bytes() == content, "an edit is lost")


def find(trial: Trial) -> None:
    found = trial.time("find", trial.bucket / "stored", "-name", "*.py")
    require(len(found.splitlines()) == len(files_of(trial.trees.stored)), "find has missed files")


def du(trial: Trial) -> None:
    trial.time("du", "-s", trial.bucket / "stored")


def rsync_same(trial: Trial) -> None:
    changes = trial.time("rsync", "-rtOi", f"{trial.trees.stored}/", trial.bucket / "stored")
    require(not changes, f"rsync sees changes: {changes[:300]}")


def read(trial: Trial) -> None:
    def lines_in(counts: str) -> int:
        return sum(int(line.rpartition(":")[2]) for line in counts.splitlines())

    counts = trial.time("grep", "-rc", "#", trial.bucket / "stored")
    require(lines_in(counts) == lines_in(run("grep", "-rc", "#", trial.trees.stored)), "grep has read other lines")


def ls(trial: Trial) -> None:
    lines = trial.time("ls", "-l", trial.bucket / "names").splitlines()
    require(len(lines) == len(os.listdir(trial.trees.names)) + 1, "ls has missed files")


WRITING = {
    "untar": untar, "rm": rm, "cp": cp, "rsync": rsync, "git-clone": git_clone, "git-status": git_status, "pip": pip,
}  # fmt: skip
EDITING = {"sqlite": sqlite, "edit": edit}
READING = {"find": find, "du": du, "rsync-same": rsync_same, "read": read, "read-again": read}
LISTING = {"ls": ls, "ls-again": ls}
GROUPS = {"writing": WRITING, "editing": EDITING, "reading": READING, "listing": LISTING}
ROWS = WRITING | EDITING | READING | LISTING


def begin(side: Side, is_spinning: bool, sources: Sequence[Path]) -> Path:
    """Start a system, and fill it with these folders.  Returns its bucket in a mount."""
    if is_spinning:
        side.use_spinning_disks()
    with side.quick_disks():
        files.begin(side)
        bucket = side.mount("checker") / BUCKET
        for source in sources:
            fill(side, bucket, source)
        os.sync()  # noqa: TID251 - no test runs this
    return bucket


def set_up(options: argparse.Namespace, rows: Collection[str], stack: ExitStack) -> list[Trial]:
    """Start and fill the systems, which ``stack`` stops again.  Returns the columns."""
    folder = Path(stack.enter_context(TemporaryDirectory()))
    machine = SecondMachine(folder, stack) if options.gigabit else None
    trees = Trees(folder, options.scale)
    sources = [] if READING.keys().isdisjoint(rows) else [trees.stored]
    sources += [] if LISTING.keys().isdisjoint(rows) else [trees.names]

    sides = [stack.enter_context(SIDES[name]()) for name in SIDES if name in options.only]
    if options.before:
        sides.append(stack.enter_context(OtherDfs(files.DISKS, options.before)))
    if machine:
        machine.connect(sides)
    with ThreadPoolExecutor() as pool:  # a start is mostly waiting
        buckets = list(pool.map(partial(begin, is_spinning=options.spinning, sources=sources), sides))

    return [
        Trial(side, bucket, trees, flags.split(), machine, options.counts)
        for side, bucket in zip(sides, buckets, strict=True)
        for flags in ["", *(options.flags if side.name == Dfs.name else ())]
    ]


def measure(trials: Sequence[Trial], rows: Collection[str], rounds: int) -> dict[str, Figures]:
    """Return the figures by the name of their table.  The columns take turns in each row, and so share its pause."""
    tables: dict[str, Figures] = defaultdict(lambda: defaultdict(lambda: defaultdict(list)))
    for turn in range(1, rounds + 1):
        with ExitStack() as stack:
            for trial in trials:
                stack.enter_context(trial.round(turn))
            for row in rows:
                for trial in trials[:: 1 if turn % 2 else -1]:
                    ROWS[row](trial)
                    print(row, trial.name, f"{trial.costs[SECONDS]:.3f} s", dict(trial.requests) or "", file=sys.stderr)
                    for name, value in trial.costs.items():
                        tables[name][row][trial.name].append(value)
    return tables


def leads(seconds: Figures) -> Figures:
    """Return the time of the quicker peer divided by that of each column of dfs."""
    figures: Figures = {}
    for row, times in seconds.items():
        if peers := [median(times[name]) for name in PEERS if name in times]:
            ours = [name for name in times if name not in (*PEERS, Ext4.name)]
            figures[row] = {name: [min(peers) / median(times[name])] for name in ours}
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.mount.jobs", description=__doc__)
    parser.add_argument(
        "--rows", nargs="+", choices=[*GROUPS, *ROWS], default=list(ROWS), metavar="ROW",
        help="groups or rows, among %(choices)s",
    )  # fmt: skip
    parser.add_argument("--only", nargs="+", choices=SIDES, default=list(SIDES), help="these systems")
    parser.add_argument("--before", metavar="PATH/TO/dfs", type=installed, help="a further column for another dfs")
    parser.add_argument("--flags", action="append", default=[], help="a further column, as in --flags=--write-back")
    parser.add_argument("--spinning", action="store_true", help="the disks are emulated drives; needs a C compiler")
    parser.add_argument("--gigabit", action="store_true", help="the mounts are on a second machine; needs that and tc")
    parser.add_argument("--counts", action="store_true", help="also count the requests and log entries of dfs")
    options = parse(parser)
    if options.flags and "dfs" not in options.only:
        parser.error("--flags needs dfs among the systems of --only")
    rows = [row for name, group in GROUPS.items() for row in group if name in options.rows or row in options.rows]

    enter_own_network("bench.mount.jobs")
    with ExitStack() as stack:
        tables = measure(set_up(options, rows, stack), rows, options.rounds)
        tables["the quicker peer's time / ours"] = leads(tables[SECONDS])
        for corner, figures in tables.items():
            if any(any(values) for row in figures.values() for values in row.values()):
                print(table(corner, figures), end="\n\n", flush=True)


if __name__ == "__main__":
    main()
