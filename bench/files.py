"""Measures file transfers through the command and the mount, and edits on the mount, beside the mounts of MooseFS and
SeaweedFS. Needs root and FUSE.

Prints the tables of doc/performance.md, which describes the method.
"""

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
from random import Random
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
EDITED_MIB = 1024
EDITS = 100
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


def measure_edits(mounts: Mounts, count: int, turn: int, scale: float) -> dict[str, float]:
    """Change random pages of a large file, and store a small new file after each.  Raises AssertionError if a change
    does not arrive.
    """
    mib = max(1, round(EDITED_MIB * scale))
    (folder := mounts.writer / f"edits-{turn}").mkdir()
    with open(folder / "large", "wb", buffering=0) as file:
        file.writelines(os.urandom(MIB) for _ in range(mib))
        os.fsync(file)
    os.sync()  # noqa: TID251 - no test runs this

    random = Random(turn)
    pages = {}
    editing = storing = 0.0
    for number in range(count):
        offset = random.randrange(0, mib * MIB, SMALL_SIZE)
        page = pages[offset] = os.urandom(SMALL_SIZE)
        editing += write_and_sync(folder / "large", os.O_RDWR, offset, page)
        storing += write_and_sync(folder / str(number), os.O_RDWR | os.O_CREAT, 0, page)

    with open(mounts.reader / folder.name / "large", "rb", buffering=0) as back:
        is_right = all(os.pread(back.fileno(), SMALL_SIZE, offset) == page for offset, page in pages.items())
    require(is_right, "an edit came back with other bytes")
    size = "1 GiB" if mib == 1024 else f"{mib} MiB"
    return {
        f"change 4 KiB in a file of {size}, with fsync, ms": 1000 * editing / count,
        "store a new file of 4 KiB, ms": 1000 * storing / count,
        "the first by the second": editing / storing,
    }


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.files", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=SIDES, default=list(SIDES), help="these systems")
    parser.add_argument("--before", metavar="PATH/TO/dfs", type=installed, help="further columns for another dfs")
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=ROWS, help="these tables")
    parser.add_argument("--edits", type=int, default=EDITS, help="so many changes of each large file")
    options = parse(parser)
    if options.edits < 1:
        parser.error("--edits must be positive")
    systems = [SIDES[name] for name in SIDES if name in options.only]
    if options.before:
        systems.append(lambda: OtherDfs(DISKS, options.before))

    enter_own_network("bench.files")
    with ExitStack() as stack:
        columns = {}
        edits = {}
        for system in systems:
            side = stack.enter_context(system())
            side.begin()
            if isinstance(side, Dfs):
                side.command("redundancy", "/", "3", "--yes")
                columns[f"{side.name} command"] = partial(measure, Command(side))
            mounts = Mounts(side)
            columns[f"{side.name} mount"] = partial(measure, mounts)
            edits[f"{side.name} mount"] = partial(measure_edits, mounts, options.edits)
        for rows, measures in zip(ROWS, (columns, edits), strict=True):
            if rows in options.rows:
                print(table("three copies", alternate(measures, options.rounds, options.scale), RATIOS), flush=True)


if __name__ == "__main__":
    main()
