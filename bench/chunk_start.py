"""How long a chunk server takes from the start of its process until it listens, and how much memory it has then.

    python -m bench.chunk_start [--files 30000] [--listed 7500000] [--encrypted]

``--files`` are real, tiny and in the page cache.  With a cold cache each file that has to be opened also costs
about three random reads.  Then the saved index is replaced by one of ``--listed`` replicas, two packed copies for every
three shards.  They have no bytes, which is enough because a start does not look at them.
The metadata server and the scrub are off.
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
from random import Random

from crc32c import crc32c

from bench.local import DFS, LocalCluster, process_cpu, resident_bytes
from bench.peers.processes import pause
from dfs.chunkserver.files import encryption, footer, identity, markers, saved_index, segment_writer
from dfs.chunkserver.files.index_block import RECORD, block_of
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.saved_index import Batch, KnownSegment, Snapshot
from dfs.chunkserver.store.index import LAST, ReplicaIndex
from dfs.chunkserver.upkeep.scrub import BATCH
from dfs.cli.cluster import config, processes
from dfs.disk.interfaces import IDisk
from dfs.disk.keys import DiskKeys
from dfs.disk.real import RealDisk
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import FileId, Generation
from dfs.runtime.address import parse_address

CONTENT = b"shard"
CHANGED = 1000  # files that a spinning disk takes between two saves, at most
PATIENCE = 600.0


def folder_of(root: str, keys: DiskKeys | None) -> tuple[IDisk, Layout]:
    found = identity.read(RealDisk(), root)
    return encryption.files_of(RealDisk(), root, found, keys, os.urandom), Layout(root, found.cluster)


def fill(disk: IDisk, layout: Layout, numbers: range, is_marked: bool = False) -> None:
    sums = hashlib.sha256(CONTENT).digest(), (crc32c(CONTENT),)
    for number in numbers:
        shard = FileId(1 + number // 16), Scheme(4, 2).indexes(number % 16)[0], Generation(1)
        tail = footer.Footer(layout.cluster, *shard, len(CONTENT), 1 + number, *sums)
        with closing(disk.open(layout.path(tail.ref), create=True)) as file:
            file.pwrite([CONTENT + footer.encode(tail)], 0)
        if is_marked:
            markers.create(disk, layout, markers.name_of(0, tail.ref))


def save_listed(disk: IDisk, layout: Layout, count: int) -> Snapshot:
    """An index in half-full blocks, as uploads leave them, of one disk among twelve."""
    draw, shards = Random(1).getrandbits, [Scheme(4, 2).indexes(chunk)[chunk % 6] for chunk in range(8)]

    def record(at: int) -> bytes:
        place = (1 + at // 5000, draw(14) << 12) if at % 5 < 2 else (0, 0)
        index, length = (0, draw(16)) if place[0] else (shards[draw(3)], draw(24))
        return RECORD.pack(1 << 48 | 3 * at + 10**6, index, 3 * at + 1, length, at + 1, *place)

    blocks = [block_of(b"".join(map(record, range(at, min(count, at + 256)))), 0) for at in range(0, count, 256)]
    segments = dict.fromkeys(range(1, 2 + count // 5000), KnownSegment(64 << 20, 0, True))
    for number in segments:
        disk.open(layout.segment(segment_writer.name_of(number)), create=True).close()
    snapshot = Snapshot(blocks, 0, count * 3 // 5)
    saved_index.replace(disk, layout, saved_index.write(disk, layout, snapshot, Batch(b"", segments, False)), 0)
    return snapshot


def walk(snapshot: Snapshot) -> None:
    """What the scrub spends on choosing a million replicas."""
    index, after, count, began = ReplicaIndex(), b"", 0, time.process_time()
    index.restore(snapshot)
    while after != LAST and count < 10**6:
        batch, after = index.page(after, BATCH)
        count += len([each.position for each in batch])
    print(f"the scrub's choice of {count} replicas: {time.process_time() - began:.1f} s of CPU")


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
    spent = f"{process_cpu(pid):.1f} s of CPU and {resident_bytes(pid) >> 20} MiB in the daemon"
    print(f"{what}: {time.monotonic() - began:.1f} s, {spent}", flush=True)
    os.kill(pid, end)
    while processes.running_pid(node) is not None:
        pause(0.02)
    pause(0.5)  # until the kernel has closed its files


def main() -> None:
    parser = argparse.ArgumentParser(description="Time the start of a chunk server.")
    parser.add_argument("--files", type=int, default=30_000)
    parser.add_argument("--listed", type=int, default=7_500_000)
    parser.add_argument("--encrypted", action="store_true")
    options, keys = parser.parse_args(), None
    os.environ["DFS_SCRUB_PERIOD"] = "0"
    with tempfile.TemporaryDirectory() as folder:
        if options.encrypted:
            path = os.environ["DFS_DISK_KEY_FILE"] = os.path.join(folder, "disk.key")
            subprocess.run([*DFS, "disk-key", "create", path], check=True, capture_output=True)
            keys = DiskKeys.read(RealDisk(), path)
        with LocalCluster(1, 1) as cluster:
            cluster.dfs("cluster", "down")
            disk, layout = folder_of(str(Path(cluster.dir, "chunk-1", "data")), keys)
            timed("empty", cluster, signal.SIGTERM)
            fill(disk, layout, range(options.files))
            timed("without a saved index", cluster, signal.SIGTERM)
            timed("after a clean stop", cluster, signal.SIGKILL)
            snapshot = save_listed(disk, layout, options.listed)
            timed(f"with {options.listed} replicas listed", cluster, signal.SIGKILL)
            fill(disk, layout, range(options.files, options.files + CHANGED), is_marked=True)
            timed(f"the same after a kill, with {CHANGED} files more than were saved", cluster, signal.SIGKILL)
            walk(snapshot)


if __name__ == "__main__":
    main()
