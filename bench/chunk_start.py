"""How long a chunk server with many shards takes from the start of its process until it listens.

    python -m bench.chunk_start [--files 200000] [--encrypted]

The files are tiny and in the page cache.  With a cold cache each file that has to be opened also costs about two random
reads.  The metadata server is off, so that the inventory does not run beside the next start.
"""

from __future__ import annotations

import argparse
import hashlib
import os
import signal
import socket
import subprocess
import tempfile
import time
from contextlib import closing, suppress
from pathlib import Path

from crc32c import crc32c

from bench.local import DFS, LocalCluster, process_cpu
from bench.peers.processes import pause
from dfs.chunkserver.files import encryption, footer, identity
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.store import saved
from dfs.cli.cluster import config, processes
from dfs.disk.keys import DiskKeys
from dfs.disk.real import RealDisk
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import FileId, Generation
from dfs.runtime.address import parse_address

CONTENT = b"shard"
PATIENCE = 600.0


def fill(root: str, keys: DiskKeys | None, numbers: range) -> None:
    found = identity.read(RealDisk(), root)
    disk, layout = encryption.files_of(RealDisk(), root, found, keys, os.urandom), Layout(root, found.cluster)
    sums = hashlib.sha256(CONTENT).digest(), (crc32c(CONTENT),)
    for number in numbers:
        shard = FileId(1 + number // 16), Scheme(4, 2).indexes(number % 16)[0], Generation(1)
        tail = footer.Footer(found.cluster, *shard, len(CONTENT), 1 + number, *sums)
        with closing(disk.open(layout.path(tail.ref), create=True)) as file:
            file.pwrite([CONTENT + footer.encode(tail)], 0)


def timed(what: str, cluster: LocalCluster, end: signal.Signals) -> None:
    """Start the chunk server, and end it once it listens."""
    layout = config.read(cluster.dir)
    assert layout is not None
    (node,) = [each for each in layout.nodes if each.name == "chunk-1"]
    address, began = parse_address(node.address), time.monotonic()
    processes.started(node, processes.start(layout, node), PATIENCE)
    while (pid := processes.running_pid(node)) is not None:
        with suppress(OSError), socket.create_connection((address.host, address.port)):
            break
        pause(0.02)
    else:
        raise SystemExit("the chunk server has ended")
    print(f"{what}: {time.monotonic() - began:.1f} s, {process_cpu(pid):.1f} s of CPU in the daemon", flush=True)
    os.kill(pid, end)
    while processes.running_pid(node) is not None:
        pause(0.02)
    pause(0.5)  # until the kernel has closed its files


def main() -> None:
    parser = argparse.ArgumentParser(description="Time the start of a chunk server.")
    parser.add_argument("--files", type=int, default=200_000)
    parser.add_argument("--encrypted", action="store_true")
    options, keys = parser.parse_args(), None
    with tempfile.TemporaryDirectory() as folder:
        if options.encrypted:
            path = os.environ["DFS_DISK_KEY_FILE"] = os.path.join(folder, "disk.key")
            subprocess.run([*DFS, "disk-key", "create", path], check=True, capture_output=True)
            keys = DiskKeys.read(RealDisk(), path)
        with LocalCluster(1, 1) as cluster:
            cluster.dfs("cluster", "down")
            root, changed = str(Path(cluster.dir, "chunk-1", "data")), options.files // saved.PART
            fill(root, keys, range(options.files))
            timed("without a saved index", cluster, signal.SIGTERM)
            timed("after a clean stop", cluster, signal.SIGKILL)
            fill(root, keys, range(options.files, options.files + changed))
            timed(f"after a kill, with {changed} files more than were saved", cluster, signal.SIGKILL)


if __name__ == "__main__":
    main()
