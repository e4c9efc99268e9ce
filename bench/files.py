"""Measures file transfers through the command and the mount, and edits on the mount, beside the mounts of MooseFS and
SeaweedFS. Needs root and FUSE.

Prints the tables of doc/performance.md, which describes the method.
"""

import argparse
import filecmp
import os
import shutil
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import mean
from tempfile import TemporaryDirectory

from bench.edits import FILES, Workload
from bench.rounds import Figures, alternate, parse, table, warm
from bench.sides.moosefs import MooseFS
from bench.sides.seaweedfs import SeaweedFS
from bench.sides.serve import Dfs, OtherDfs
from bench.sides.side import Side, enter_own_network, installed
from dfs.test.harness import require

MIB = 1 << 20
LARGE_MIB = 512
SMALL_COUNT = 1000
SMALL_SIZE = 4096
AT_ONCE = 16
EDITS = 200
PER_SYNC = 25
ROWS = ("transfers", "edits")
DISKS = (3,)
SIDES: dict[str, Callable[[], Side]] = {"dfs": lambda: Dfs(DISKS), "moosefs": MooseFS, "seaweedfs": SeaweedFS}
RATIOS = [(f"{Dfs.name} {client}", f"{OtherDfs.name} {client}") for client in ("command", "mount")]


class Command:
    """Copies folders with `dfs put` and `dfs get`."""

    def __init__(self, side: Dfs) -> None:
        self._dfs = side.cluster.dfs

    def write(self, source: Path, name: str) -> None:
        self._dfs("put", "-r", str(source), f"command/{name}")

    def read(self, name: str, target: Path) -> None:
        self._dfs("get", "-r", f"command/{name}", str(target))


class Mounts:
    """Copies folders into one mount and out of another, so that no cache of the writer answers."""

    def __init__(self, side: Side) -> None:
        self.writer = side.mount("writer")
        self.reader = side.mount("reader")

    def write(self, source: Path, name: str) -> None:
        copy_folder(source, self.writer / name, sync=True)

    def read(self, name: str, target: Path) -> None:
        copy_folder(self.reader / name, target, sync=False)


def copy_folder(source: Path, target: Path, sync: bool) -> None:
    def copy(name: str) -> None:
        with open(source / name, "rb", buffering=0) as read, open(target / name, "wb") as written:
            shutil.copyfileobj(read, written, MIB)
            if sync:
                written.flush()
                os.fsync(written)

    target.mkdir()
    with ThreadPoolExecutor(AT_ONCE) as pool:
        list(pool.map(copy, os.listdir(source)))


def timed(work: Callable[[], None], memory: int) -> float:
    os.sync()  # noqa: TID251 - no test runs this
    warm(memory)
    began = time.monotonic()
    work()
    return time.monotonic() - began


def round_trip(client: Command | Mounts, name: str, count: int, size: int) -> tuple[float, float]:
    """Write a folder of new files and read it back.  Returns the seconds of each.  Raises AssertionError if a byte
    differs.
    """
    with TemporaryDirectory(prefix="dfs-files-") as folder:
        source = Path(folder, "source")
        back = Path(folder, "back")
        names = list(map(str, range(count)))
        source.mkdir()
        for each in names:
            (source / each).write_bytes(os.urandom(size))
        writing = timed(lambda: client.write(source, name), 3 * count * size)
        reading = timed(lambda: client.read(name, back), 2 * count * size)
        require(filecmp.cmpfiles(source, back, names, shallow=False)[0] == names, f"{name} came back with other bytes")
    return writing, reading


def measure(client: Command | Mounts, turn: int, scale: float) -> dict[str, float]:
    mib = max(1, round(LARGE_MIB * scale))
    count = max(1, round(SMALL_COUNT * scale))
    large = round_trip(client, f"large-{turn}", 1, mib * MIB)
    small = round_trip(client, f"small-{turn}", count, SMALL_SIZE)
    return {
        f"write a file of {mib} MiB, MiB/s": mib / large[0],
        "read it, MiB/s": mib / large[1],
        f"write {count:,} files of 4 KiB, files/s": count / small[0],
        "read them, files/s": count / small[1],
    }


def write_and_sync(path: Path, flags: int, offset: int, data: bytes) -> float:
    """Open a file, write to it, sync and close it.  Returns the seconds that this took."""
    began = time.monotonic()
    with open(os.open(path, flags, 0o644), "wb", buffering=0) as file:
        os.pwrite(file.fileno(), data, offset)
        os.fsync(file)
    return time.monotonic() - began


def measure_edits(system: Callable[[], Side], options: argparse.Namespace, turn: int, scale: float) -> dict[str, float]:
    """Measure the edits on a new cluster.  It is removed afterwards, because the large image takes 30 GiB."""
    with system() as side:
        begin(side)
        workload = Workload(side, options.edits, options.per_sync)
        paths = [workload.folder / str(number) for number in range(options.edits)]
        storing = mean(write_and_sync(path, os.O_RDWR | os.O_CREAT, 0, os.urandom(SMALL_SIZE)) for path in paths)
        return {"store a new file of 4 KiB, ms": 1000 * storing} | workload.measure(options.files, scale)


def measure_transfers(systems: Iterable[Callable[[], Side]], options: argparse.Namespace) -> Figures:
    with ExitStack() as stack:
        columns = {}
        for system in systems:
            begin(side := stack.enter_context(system()))
            if isinstance(side, Dfs):
                columns[f"{side.name} command"] = partial(measure, Command(side))
            columns[f"{side.name} mount"] = partial(measure, Mounts(side))
        return alternate(columns, options.rounds, options.scale)


def begin(side: Side) -> None:
    side.begin()
    if isinstance(side, Dfs):
        side.command("redundancy", "/", "3", "--yes")


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.files", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=SIDES, default=list(SIDES), help="these systems")
    parser.add_argument("--before", metavar="PATH/TO/dfs", type=installed, help="further columns for another dfs")
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=ROWS, help="these tables")
    parser.add_argument("--files", nargs="+", choices=FILES, default=list(FILES), help="edit these files")
    parser.add_argument("--edits", type=int, default=EDITS, help="time so many writes for each figure")
    parser.add_argument("--per-sync", type=int, default=PER_SYNC, help="so many of the untimed writes share an fsync")
    options = parse(parser)
    if options.edits < 1 or options.per_sync < 1:
        parser.error("--edits and --per-sync must be positive")
    systems = {name: SIDES[name] for name in SIDES if name in options.only}
    if options.before:
        systems[OtherDfs.name] = lambda: OtherDfs(DISKS, options.before)

    enter_own_network("bench.files")
    if "transfers" in options.rows:
        print(table("three copies", measure_transfers(systems.values(), options), RATIOS), flush=True)
    if "edits" in options.rows:
        columns = {f"{name} mount": partial(measure_edits, system, options) for name, system in systems.items()}
        print(table("three copies", alternate(columns, options.rounds, options.scale, warms_up=False), RATIOS))


if __name__ == "__main__":
    main()
