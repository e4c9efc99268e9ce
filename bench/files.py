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
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.rounds import alternate, parse, table, warm
from bench.sides.moosefs import MooseFS
from bench.sides.seaweedfs import SeaweedFS
from bench.sides.serve import Dfs
from bench.sides.side import Side, enter_own_network
from dfs.test.harness import require

MIB = 1 << 20
LARGE_MIB = 512
SMALL_COUNT = 1000
SMALL_SIZE = 4096
AT_ONCE = 16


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
    options = parse(argparse.ArgumentParser(prog="python -m bench.files", description=__doc__))
    enter_own_network("bench.files")
    with Dfs((3,)) as ours, MooseFS() as moose, SeaweedFS() as seaweed:
        columns = {"`dfs put`, `dfs get`": partial(measure, Command(ours))}
        for side in (ours, moose, seaweed):
            side.begin()
            columns[f"{side.name} mount"] = partial(measure, Mounts(side))
        ours.command("redundancy", "/", "3", "--yes")
        print(table("three copies", alternate(columns, options.rounds, options.scale)), flush=True)


if __name__ == "__main__":
    main()
