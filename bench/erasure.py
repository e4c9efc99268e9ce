"""What 4+2 costs and saves on six disks, beside three copies: space, CPU seconds, bytes written and rates.

    python -m bench.erasure [--only s3 convert objects] [--size MIB]

``s3`` uploads through the gateway of `dfs serve`, and counts until nothing waits for its conversion.  ``convert`` codes
a stored file, and downloads it in each form.  ``objects`` tells the space of many small objects that came through S3.
"""

from __future__ import annotations

import argparse
import filecmp
import os
import re
import signal
import tempfile
import time
from pathlib import Path
from statistics import median

from bench.data import make_file
from bench.local import LocalCluster, warm
from bench.peers.processes import pause
from bench.s3.minio import Samples, Workload, run
from bench.s3.sides import BUCKET, Dfs
from dfs.chunkserver.upkeep import compaction

MIB, GIB = 1 << 20, 1 << 30
OBJECT = 100 << 10
DOWNLOADS = 5  # of each form; the first reads the disks, and the others the kernel's cache


def stored(root: str) -> int:
    """Bytes that the disks below this folder have allocated for chunks."""
    folders = (path for name in ("chunks", "segments") for path in Path(root).rglob(name))
    files = {path for folder in folders for path in folder.rglob("*") if path.is_file()}  # the folders may be nested
    return sum(path.stat().st_blocks * 512 for path in files)


def written(side: Dfs) -> int:
    """Bytes that all its processes have sent to the disks, metadata and logs included."""
    texts = (Path(f"/proc/{pid}/io").read_text() for pid in side.family())
    return sum(int(re.findall(r"^write_bytes: (\d+)", text, re.MULTILINE)[0]) for text in texts)


def s3_uploads(size: int, each: int, connections: int) -> None:
    """The same objects of ``each`` bytes into a new cluster for each scheme."""
    work, body, costs = Workload("", each, 1, connections, {}), os.urandom(each), []
    for scheme in ("3", "4+2"):
        with Dfs([6]) as side:
            side.command("redundancy", "/", scheme, "--wait")
            samples, before, bytes_before = Samples(), side.cpu(), written(side)
            run(side, work, "PUT", [f"{BUCKET}/{number}" for number in range(size // each)], body, samples)
            side.command("redundancy", "--wait")
            spent = {name: (now - before[name]) * GIB / size for name, now in side.cpu().items()}
            costs.append(sum(spent.values()))
            print(
                f"S3 at {scheme:3}: {samples.rates[0] * each / MIB:4.0f} MiB/s, the disks write "
                f"{(written(side) - bytes_before) / size:.2f} times the data, {costs[-1]:.1f} CPU s/GiB "
                f"({', '.join(f'{name} {seconds:.1f}' for name, seconds in sorted(spent.items()))})"
            )
    print(f"4+2 takes {costs[1] / costs[0]:.2f} times the CPU time of three copies")


def conversion(cluster: LocalCluster, path: str) -> None:
    size, out = os.path.getsize(path), f"{path}.copy"

    def measure(*words: str) -> tuple[float, float]:
        """MiB/s, and CPU s/GiB of the command and of all servers meanwhile."""
        servers = cluster.cpu_meter()
        before, began = servers(), time.monotonic()
        document, used = cluster.start(*words).end()
        seconds = document.get("seconds") or time.monotonic() - began
        return size / MIB / seconds, (used.cpu + servers() - before) * GIB / size

    def report(what: str, rate: float, cpu: float) -> None:
        print(f"{what:32} {rate:5.0f} MiB/s {cpu:5.1f} CPU s/GiB")

    def download(what: str) -> None:
        rounds = []
        for _ in range(DOWNLOADS):
            warm(size)
            rounds.append(measure("download", "--name", "large/file", "--out", out))
            if len(rounds) == 1 and not filecmp.cmp(path, out, shallow=False):
                raise SystemExit("the download differs from the upload")
            os.unlink(out)
        report(what, *map(median, zip(*rounds, strict=True)))

    report("upload of three copies", *measure("upload", "--file", path, "--name", "large/file"))
    download("download from copies")
    warm(2 * size)
    report("conversion with its proof", *measure("redundancy", "large", "4+2", "--wait"))
    print(f"{'space':32} {stored(cluster.dir) / size:5.3f} times the file")
    report("upload of shards", *measure("upload", "--file", path, "--name", "large/second"))
    download("download from shards")
    for node in cluster.nodes():
        if node["name"] in ("chunk-1", "chunk-2"):
            os.kill(node["pid"], signal.SIGKILL)
    download("download with two disks off")


def small_objects(count: int) -> None:
    with Dfs([6]) as side:
        side.command("redundancy", "/", "4+2", "--wait")
        names = [f"{BUCKET}/{number}" for number in range(count)]
        run(side, Workload("", OBJECT, 1, 4, {}), "PUT", names, os.urandom(OBJECT), Samples())
        side.settle()
        for when, wait in ("once they are coded", 0.0), ("two minutes later", 4 * compaction.INTERVAL):
            pause(wait)
            ratio = stored(side.processes.folder) / count / OBJECT
            print(f"{count} objects of 100 KiB take {ratio:.3f} times their size {when}")


def main() -> None:
    parts = ["s3", "convert", "objects"]
    parser = argparse.ArgumentParser(prog="python -m bench.erasure", description=__doc__)
    parser.add_argument("--only", nargs="+", choices=parts, default=parts)
    parser.add_argument("--size", type=int, default=1024, help="MiB that are uploaded through S3, and of the file")
    parser.add_argument("--each", type=int, default=64 << 10, help="KiB of each object that is uploaded through S3")
    parser.add_argument("--connections", type=int, default=4, help="S3 uploads at once")
    parser.add_argument("--objects", type=int, default=10_000, help="how many of 100 KiB")
    options = parser.parse_args()
    if not 0 < options.each <= options.size << 10 or min(options.connections, options.objects) < 1:
        parser.error("the numbers must be positive, and --each must fit into --size")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that `timeout` leaves no server behind
    with tempfile.TemporaryDirectory(prefix="dfs-bench-") as folder:
        if "s3" in options.only:
            s3_uploads(options.size * MIB, options.each << 10, options.connections)
        if "convert" in options.only:
            make_file(path := os.path.join(folder, "large"), options.size * MIB)
            with LocalCluster(1, 6) as cluster:
                conversion(cluster, path)
        if "objects" in options.only:
            small_objects(options.objects)


if __name__ == "__main__":
    main()
