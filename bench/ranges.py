"""Reads of 64 KiB from anywhere in a file, each with an open of its own: in one round of metadata, and step by step as
with servers that do not know OpenRange.  The two take turns.  ``python -m bench.ranges``"""

from __future__ import annotations

import argparse
import os
import random
from functools import partial
from statistics import median
from typing import Any

from bench.local import LocalCluster
from bench.metadata import run_on_reactor, timed
from dfs.client.api import connect
from dfs.protocol.values import PIECE

PART = 8 << 20


async def measure(cluster: LocalCluster, options: argparse.Namespace, reactor: Any) -> None:
    """Print a line for a plain file and one for a file of parts."""
    data, cpu = os.urandom(options.size << 20), cluster.cpu_meter()
    dice = random.Random(1)
    async with connect(cluster.meta(), reactor) as fs:
        await fs.upload(data, "plain")
        upload, starts = await fs.multipart.begin("parts"), enumerate(range(0, len(data), PART), 1)
        parts = [await fs.multipart.upload_part(upload, number, data[at : at + PART]) for number, at in starts]
        await fs.multipart.complete(upload, parts)

        async def read(name: str, at_once: bool, _: int) -> None:
            at = dice.randrange(0, len(data), PIECE)
            file = await (fs.open(name, offset=at, length=PIECE) if at_once else fs.open(name))
            if await file.read(at, PIECE) != data[at : at + PIECE]:
                raise AssertionError(f"{name} came back different")

        for name in ("plain", "parts"):
            rounds = [
                [await timed(reactor, partial(read, name, way), options.reads, 1, cpu) for way in (True, False)]
                for _ in range(options.rounds)
            ]
            for figure in ("p50_ms", "cpu_us"):
                one, steps = (median(each[way][figure] for each in rounds) for way in (0, 1))
                print(f"{name} {figure}: one round {one:.2f}, step by step {steps:.2f}, ratio {one / steps:.2f}")


def main() -> None:
    """On a local cluster."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--size", type=int, default=256, help="MiB of each file")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--reads", type=int, default=200, help="in a round")
    options = parser.parse_args()
    with LocalCluster() as cluster:
        run_on_reactor(partial(measure, cluster, options))


if __name__ == "__main__":
    main()
