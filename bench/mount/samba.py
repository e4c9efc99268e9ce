"""Measures writing through the share of doc/drive.md, beside writing into its mount.  Needs root, FUSE and Samba.

Samba on a local folder is measured too: it shows what smbd and smbclient cost without dfs.
"""

import argparse
import filecmp
import os
import shutil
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

NAMES = 2000
ADDED = 250
"""So many files are added to a folder of NAMES.  --scale multiplies only these."""

type Write = Callable[[Path, str], None]
"""Copies the files of a local folder into the folder of this name."""


def write_by_samba(drive: Drive, share: str, source: Path, name: str) -> None:
    """Each of up to AT_ONCE clients puts its part of the files.  A file is stored when its close is answered."""
    names = os.listdir(source)
    drive.run(f"mkdir {name}", share=share)

    def put(first: int) -> None:
        drive.run(f"lcd {source}", f"cd {name}", *(f"put {each}" for each in names[first::AT_ONCE]), share=share)

    with ThreadPoolExecutor(AT_ONCE) as pool:
        list(pool.map(put, range(min(AT_ONCE, len(names)))))


def add_by_samba(drive: Drive, share: str, source: Path, name: str) -> None:
    """One client puts the files into a folder that exists."""
    drive.run(f"lcd {source}", f"cd {name}", *(f"put {each}" for each in os.listdir(source)), share=share)


def add_directly(top: Path, source: Path, name: str) -> None:
    for each in source.iterdir():
        shutil.copyfile(each, top / name / each.name)


def seconds_to_write(write: Write, stored: Path, name: str, count: int, size: int, stem: str = "") -> float:
    """Write new files into a folder, and compare them with what appears below ``stored``."""
    with TemporaryDirectory(prefix="dfs-samba-") as folder:
        names = [f"{stem}{number}" for number in range(count)]
        for each in names:
            Path(folder, each).write_bytes(os.urandom(size))
        seconds = timed(lambda: write(Path(folder), name), 3 * count * size)
        require(filecmp.cmpfiles(folder, stored / name, names, shallow=False)[0] == names, f"{name} has other bytes")
    return seconds


def measure(write: Write, add: Write, stored: Path, label: str, turn: int, scale: float) -> dict[str, float]:
    mib = max(1, round(LARGE_MIB * scale))
    count = max(1, round(SMALL_COUNT * scale))
    large = seconds_to_write(write, stored, f"{label}-large-{turn}", 1, mib * MIB)
    small = seconds_to_write(write, stored, f"{label}-small-{turn}", count, SMALL_SIZE)

    added = max(1, round(ADDED * scale))
    adding = seconds_to_write(add, stored, "crowded", added, SMALL_SIZE, stem := f"{label}-{turn}-")
    for number in range(added):
        (stored / "crowded" / f"{stem}{number}").unlink()
    return {
        f"write a file of {mib} MiB, MiB/s": mib / large,
        f"write {count:,} files of 4 KiB, files/s": count / small,
        f"add {added:,} one by one to a folder of {NAMES:,} names, files/s": added / adding,
    }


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
        drive.share += f"[local]\ncopy = family\npath = {local}\nshadow:mountpoint = {local}\n"
        drive.set_up()
        reader = side.mount("reader") / "family"
        (local / "crowded").mkdir()
        for number in range(NAMES):
            (local / "crowded" / f"IMG_{number:04}.jpg").touch()
        side.cluster.dfs("sync", str(local / "crowded"), "dfs:family/crowded", data=b"")

        def by_samba(share: str) -> tuple[Write, Write]:
            return partial(write_by_samba, drive, share), partial(add_by_samba, drive, share)

        def write_into_mount(source: Path, name: str) -> None:
            copy_folder(source, drive.folder / name, sync=True)

        columns = {
            "mount": partial(measure, write_into_mount, partial(add_directly, drive.folder), reader, "mount"),
            "Samba": partial(measure, *by_samba("family"), reader, "samba"),
            "Samba without dfs": partial(measure, *by_samba("local"), local, "local"),
        }
        print(table("three copies", alternate(columns, options.rounds, options.scale), [("Samba", "mount")]))


if __name__ == "__main__":
    main()
