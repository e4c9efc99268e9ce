"""How fast healing fills a new spinning disk, and how many flushes a piece costs it.  Needs root, cc and FUSE.

    python -m bench.lab.refill [--object-size 64MiB] [--count 24] [--scheme 4+2]
    python -m bench.lab.refill --object-size 4KiB --count 3000 --scheme 3

One chunk server dies, and the only one that can take its pieces lies on an emulated disk.  The others use the temporary
folder.  Bytes per busy second of the emulated disk hold on a loaded machine too; bytes per second of wall time do not.
"""

import argparse
import os
import shutil
import signal
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from bench.lab.cluster import wait_until
from bench.lab.spinning import SpinningDisk
from dfs.cli.cluster import config, processes
from dfs.runtime.options import size
from dfs.test.harness import DFS, Cluster, pause

RATE = 180_000_000  # of the emulated disk
TARGET = 8e12  # bytes on a disk of 16 TB that is half full


def main() -> None:
    parser = argparse.ArgumentParser(description="Measure healing onto a new spinning disk.")
    parser.add_argument("--object-size", type=size(1, 1 << 40), default=64 << 20)
    parser.add_argument("--count", type=int, default=24)
    parser.add_argument("--scheme", default="4+2")
    options = parser.parse_args()
    width = sum(map(int, options.scheme.split("+")))
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the disk is removed then too
    with tempfile.TemporaryDirectory(prefix="dfs-lab-") as folder, ExitStack() as cleanup:
        disk = SpinningDisk(Path(folder), "new", cleanup, size=8 << 30)
        cluster = cleanup.enter_context(Cluster(DFS))
        cluster.command_timeout = 3600
        os.environ |= {"DFS_SUSPECT_AFTER": "10s", "DFS_DEAD_AFTER": "20s", "DFS_READ_GRACE": "0"}
        cluster.environment = os.environ | cluster.environment
        cluster.up(1, width + 1)
        layout = config.read(cluster.dir)
        assert layout is not None
        nodes = {node.name: node for node in layout.nodes}
        old = "chunk-1"
        new = f"chunk-{width + 1}"

        def told(name: str) -> dict[str, int | str]:
            return next(each for each in cluster.document("status")["chunk_servers"] if each["name"] == name)

        def kill(name: str) -> None:
            cluster.kill(name)
            wait_until(lambda: told(name)["state"] == "dead", 2.0)

        kill(new)
        data = Path(cluster.dir, new, "data")
        shutil.move(data, disk.path / "data")
        data.symlink_to(disk.path / "data")
        (source := Path(folder, "objects")).mkdir()
        for number in range(options.count):
            (source / str(number)).write_bytes(os.urandom(options.object_size))
        cluster.dfs("redundancy", "/", options.scheme, "--yes")
        cluster.dfs("put", "-r", str(source), "objects")
        shutil.rmtree(source)
        cluster.dfs("redundancy", "--wait")
        kill(old)
        data_shards = int(options.scheme.partition("+")[0]) if "+" in options.scheme else 1
        pieces = int(told(old)["chunks"])
        length = options.count * options.object_size // data_shards
        disk.drop_cache()
        image = cleanup.enter_context(open(disk.image, "rb"))
        processes.started(nodes[new], processes.start(layout, nodes[new]), 120.0)
        wait_until(lambda: any(data.glob("chunks/*/*/*")) or any(data.glob("segments/*")), 0.05)
        before = disk.counts()
        began = time.monotonic()
        spent = before - before
        seconds = 0.0
        while time.monotonic() - began < seconds + 8 or int(told(new)["chunks"]) < pieces:
            for _ in range(20):
                pause(0.1)
                os.fdatasync(image.fileno())  # else the emulator's dirty pages make the server do without syncfs
                if (now := disk.counts() - before).bytes_written > spent.bytes_written + (1 << 17):  # more than a probe
                    spent = now
                    seconds = time.monotonic() - began
    busy_rate = length / spent.busy
    print(f"{pieces} pieces of {length // pieces} bytes: {spent.flushes / pieces:.2f} flushes a piece")
    print(f"{1000 * spent.busy / pieces:.1f} ms of the disk a piece; {spent.bytes_read / length:.0%} were read back")
    print(f"{busy_rate / 1e6:.0f} MB a busy second, {busy_rate / RATE:.0%} of the sequential rate")
    print(f"wall time: {length / seconds / 1e6:.1f} MB/s, {pieces / seconds:.0f} pieces/s")
    print(f"at that pace {TARGET / 1e12:g} TB take {TARGET / length * seconds / 3600:.0f} h")


if __name__ == "__main__":
    main()
