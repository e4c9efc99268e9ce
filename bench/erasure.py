"""What 4+2 costs and saves on six chunk servers: space, CPU seconds and bytes written.  ``python -m bench.erasure``"""

from __future__ import annotations

import argparse
import filecmp
import os
import signal
import tempfile
from collections.abc import Callable
from pathlib import Path

from bench.local import LocalCluster

MIB = 1 << 20
OBJECT = 100 << 10


def stored(cluster: LocalCluster) -> int:
    """Bytes that the disks have allocated for chunks."""
    folders = (path for name in ("chunks", "segments") for path in Path(cluster.dir).glob(f"chunk-*/data/{name}"))
    return sum(path.stat().st_blocks * 512 for folder in folders for path in folder.rglob("*") if path.is_file())


def cpu_of(cluster: LocalCluster, *commands: tuple[str, ...]) -> float:
    """Of these commands and of all servers meanwhile."""
    servers = cluster.cpu_meter()
    before = servers()
    return sum(cluster.start(*words).end()[1].cpu for words in commands) + servers() - before


def large_file(cluster: LocalCluster, path: str, say: Callable[[str], None]) -> None:
    size, out = os.path.getsize(path), f"{path}.copy"

    def report(what: str, *commands: tuple[str, ...]) -> None:
        say(f"{what:32} {cpu_of(cluster, *commands) * (1 << 30) / size:5.1f} CPU s/GiB")

    def download(what: str) -> None:
        report(what, ("download", "--name", "large/file", "--out", out))
        if not filecmp.cmp(path, out, shallow=False):
            raise SystemExit("the download differs from the upload")
        os.unlink(out)

    report("upload of three copies", ("upload", "--file", path, "--name", "large/file"))
    download("download from copies")
    report("coding with its proof", ("redundancy", "large", "4+2", "--wait"))
    say(f"{'space':32} {stored(cluster) / size:5.3f} times the file")
    download("download from shards")
    for node in cluster.nodes():
        if node["name"] in ("chunk-1", "chunk-2"):
            os.kill(node["pid"], signal.SIGKILL)
    download("download with two disks off")


def small_objects(cluster: LocalCluster, folder: Path, count: int, say: Callable[[str], None]) -> None:
    for number in range(count):
        (folder / str(number)).write_bytes(os.urandom(OBJECT))
    cluster.dfs("redundancy", "small", "4+2")
    cluster.dfs("sync", str(folder), "dfs:small")
    cluster.dfs("redundancy", "--wait")
    say(f"{count} objects of 100 KiB take {stored(cluster) / count / OBJECT:.3f} times their size")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--size", type=int, default=1024, help="MiB of the large file; 0 for none")
    parser.add_argument("--objects", type=int, default=10_000, help="how many of 100 KiB; 0 for none")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="dfs-bench-") as folder:
        if options.size:
            with open(path := os.path.join(folder, "large"), "wb") as file:
                file.writelines(os.urandom(MIB) for _ in range(options.size))
            with LocalCluster(1, 6) as cluster:
                large_file(cluster, path, print)
        if options.objects:
            (objects := Path(folder, "objects")).mkdir()
            with LocalCluster(1, 6) as cluster:
                small_objects(cluster, objects, options.objects, print)


if __name__ == "__main__":
    main()
