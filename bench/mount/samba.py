"""Measures writing through the share of doc/drive.md, beside writing into its mount.  Needs root, FUSE and Samba.

Samba on a local folder is measured too: it shows what smbd and smbclient cost without dfs.
"""

import argparse
import filecmp
import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.files import AT_ONCE, DISKS, LARGE_MIB, MIB, SMALL_COUNT, SMALL_SIZE, copy_folder, timed
from bench.rounds import alternate, parse, table
from bench.sides.serve import Dfs
from bench.sides.side import enter_own_network, installed
from dfs.test.harness import require
from dfs.test.harness.samba import Drive

type Write = Callable[[Path, str], None]
"""Copies a local folder to a new folder of this name."""


def write_by_samba(drive: Drive, share: str, source: Path, name: str) -> None:
    """Each of up to AT_ONCE clients puts its part of the files.  A file is stored when its close is answered."""
    names = os.listdir(source)
    drive.run(f"mkdir {name}", share=share)

    def put(first: int) -> None:
        drive.run(f"lcd {source}", f"cd {name}", *(f"put {each}" for each in names[first::AT_ONCE]), share=share)

    with ThreadPoolExecutor(AT_ONCE) as pool:
        list(pool.map(put, range(min(AT_ONCE, len(names)))))


def seconds_to_write(write: Write, stored: Path, name: str, count: int, size: int) -> float:
    """Write a folder of new files, and compare them with what appears below ``stored``."""
    with TemporaryDirectory(prefix="dfs-samba-") as folder:
        names = list(map(str, range(count)))
        for each in names:
            Path(folder, each).write_bytes(os.urandom(size))
        seconds = timed(lambda: write(Path(folder), name), 3 * count * size)
        require(filecmp.cmpfiles(folder, stored / name, names, shallow=False)[0] == names, f"{name} has other bytes")
    return seconds


def measure(write: Write, stored: Path, label: str, turn: int, scale: float) -> dict[str, float]:
    mib = max(1, round(LARGE_MIB * scale))
    count = max(1, round(SMALL_COUNT * scale))
    large = seconds_to_write(write, stored, f"{label}-large-{turn}", 1, mib * MIB)
    small = seconds_to_write(write, stored, f"{label}-small-{turn}", count, SMALL_SIZE)
    return {f"write a file of {mib} MiB, MiB/s": mib / large, f"write {count:,} files of 4 KiB, files/s": count / small}


def main() -> None:
    options = parse(argparse.ArgumentParser(prog="python -m bench.mount.samba", description=__doc__))
    installed("smbd")
    installed("smbclient")
    enter_own_network("bench.mount.samba")
    with Dfs(DISKS) as side:
        side.begin()
        side.command("redundancy", "/", "3", "--yes")
        drive = Drive(side.cluster)
        local = Path(side.path("local"))
        drive.share += drive.share.replace("[office]", "[local]").replace(str(drive.folder), str(local))
        drive.set_up()
        reader = side.mount("reader") / "office"

        def write_into_mount(source: Path, name: str) -> None:
            copy_folder(source, drive.folder / name, sync=True)

        columns = {
            "mount": partial(measure, write_into_mount, reader, "mount"),
            "Samba": partial(measure, partial(write_by_samba, drive, "office"), reader, "samba"),
            "Samba without dfs": partial(measure, partial(write_by_samba, drive, "local"), local, "local"),
        }
        print(table("three copies", alternate(columns, options.rounds, options.scale), [("Samba", "mount")]))


if __name__ == "__main__":
    main()
