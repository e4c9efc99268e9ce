"""Measures file transfers through the command and the mount, beside the mounts of MooseFS and SeaweedFS. Needs root and
FUSE.

Prints a table of doc/performance.md, which describes the method.
"""

from __future__ import annotations

import argparse
import filecmp
import os
import shutil
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.rounds import alternate, parse, table, warm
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
        self._writer = side.mount("writer")
        self._reader = side.mount("reader")

    def write(self, source: Path, name: str) -> None:
        copy_folder(source, self._writer / name, sync=True)

    def read(self, name: str, target: Path) -> None:
        copy_folder(self._reader / name, target, sync=False)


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


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.files", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=SIDES, default=list(SIDES), help="these systems")
    parser.add_argument("--before", metavar="PATH/TO/dfs", type=installed, help="further columns for another dfs")
    options = parse(parser)
    systems = [SIDES[name] for name in SIDES if name in options.only]
    if options.before:
        systems.append(lambda: OtherDfs(DISKS, options.before))

    enter_own_network("bench.files")
    with ExitStack() as stack:
        columns = {}
        for system in systems:
            side = stack.enter_context(system())
            side.begin()
            if isinstance(side, Dfs):
                side.command("redundancy", "/", "3", "--yes")
                columns[f"{side.name} command"] = partial(measure, Command(side))
            columns[f"{side.name} mount"] = partial(measure, Mounts(side))
        print(table("three copies", alternate(columns, options.rounds, options.scale), RATIOS), flush=True)


if __name__ == "__main__":
    main()
