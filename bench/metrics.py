"""What the figures cost: counting one request, and one scrape of a simulated cluster.

    python -m bench.metrics [--servers 100] [--rounds 5]

The processor time of a scrape includes that of all servers and of the simulated network.
"""

from __future__ import annotations

import argparse
import time
import timeit

from twisted.internet.defer import succeed

from dfs.client.admin.prometheus import exposition
from dfs.protocol.counters import RequestCounters
from dfs.simulation.cluster.cluster import ClusterSettings, SimulatedCluster
from dfs.simulation.world.host import World

REQUESTS = 100_000


async def scrape(cluster: SimulatedCluster, servers: int, rounds: int) -> None:
    await cluster.wait_ready()
    fs = await cluster.client().enter()
    await fs.upload(bytes(servers << 17), "bucket/file", chunk_size=1 << 16)
    await (await fs.open("bucket/file")).read()
    for _ in range(rounds):
        began = time.process_time()
        snapshot = await fs.monitor.snapshot()
        lines = exposition(snapshot).count("\n")
        took = 1000 * (time.process_time() - began)
        print(f"scrape of {len(snapshot.servers['chunk'])} chunk servers: {lines} lines, {took:.0f} ms")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--servers", type=int, default=100)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    counters, answer = RequestCounters(time.monotonic), succeed(None)
    seconds = timeit.timeit(lambda: counters.watch("GetFile", answer), timer=time.process_time, number=REQUESTS)
    print(f"counting one request: {1e6 * seconds / REQUESTS:.1f} us")
    cluster = SimulatedCluster(World(1), ClusterSettings(chunk_servers=options.servers))
    cluster.start()
    cluster.run(scrape(cluster, options.servers, options.rounds))


if __name__ == "__main__":
    main()
