"""One round of :mod:`bench.peers.marks` on a new cluster; prints its figures as JSON.

    python -P bench/round.py FILES [SOURCE]

It measures the tree that PYTHONPATH names, so it uses only what bench/ has in earlier releases too.
"""

from __future__ import annotations

import json
import os
import sys
from functools import partial
from typing import Any

from bench import data, metadata
from bench.local import LocalCluster
from dfs.client.api import ClientOptions, connect
from dfs.client.concurrency import pause

AT_ONCE = 16
DELETES = 300


async def small(cluster: LocalCluster, files: int, reactor: Any) -> dict[str, float]:
    """Files of 4 KiB up and down, then deletes one at a time."""
    meter = cluster.kinds_meter()
    readings: list[float] = []

    def metadata_cpu() -> float:
        readings.append(meter()["meta"])
        return readings[-1]

    options = ClientOptions(state_folder=os.path.join(cluster.folder, "state"))
    async with connect(cluster.meta(), reactor, options=options) as client:
        await pause(reactor, 1.0)  # the first inventories
        await metadata.small_files(client, reactor, 128, AT_ONCE, "warm/")
        found = await metadata.small_files(client, reactor, files, AT_ONCE, "small/", metadata_cpu)
        deletes = await metadata.timed(reactor, lambda number: client.delete(f"small/{number}"), min(files, DELETES), 1)
    return {
        "4 KiB up, files/s": found["up"]["per_second"],
        "4 KiB down, files/s": found["down"]["per_second"],
        "4 KiB up, metadata CPU us": (readings[1] - readings[0]) / files * 1e6,
        "one write, ms": deletes["p50_ms"],
    }


def large(cluster: LocalCluster, source: str) -> dict[str, float]:
    """One file up, by the command."""
    size = os.path.getsize(source)
    uploaded, cpu, _ = data.one_way(cluster, data.COPIES * size, "upload", "--file", source, "--name", "large")
    return {"up, MiB/s": size / data.MIB / uploaded["seconds"], "up, CPU s/GiB": sum(cpu.values()) * (1 << 30) / size}


def main(files: str, source: str = "") -> None:
    with LocalCluster() as cluster:
        found = large(cluster, source) if source else metadata.run_on_reactor(partial(small, cluster, int(files)))
    print(json.dumps(found))


if __name__ == "__main__":
    main(*sys.argv[1:])
