"""Measures failover: how long a PUT waits when the leader's machine fails, on three machines of `dfs serve`.

Prints a table of doc/performance.md, which describes the method.
"""

from __future__ import annotations

import argparse
import signal
import time
from statistics import median

from bench.sides.serve import Dfs
from bench.sides.side import BUCKET
from dfs.gateway.test.clients import boto_client
from dfs.test.harness.processes import kill_all

FAULTS = {"its processes are killed": signal.SIGKILL, "its processes hang": signal.SIGSTOP}
PUTS = 20  # before and after the fault


def longest_put(side: Dfs, fault: signal.Signals) -> float:
    """Send a signal to the leader's machine amid PUTs through another machine, and return the seconds of the slowest
    PUT. A PUT that fails ends the run.  Afterwards the cluster is whole again.
    """
    (address,) = (each["address"] for each in side.command("status")["meta"] if each["role"] == "leader")
    leader = side.hosts.index(address.rpartition(":")[0])
    s3 = boto_client(f"http://{side.hosts[leader - 1]}:{side.port}", side.keys)
    seconds = []
    for number in range(2 * PUTS):
        if number == PUTS:
            side.running[leader].signal(fault)
        began = time.monotonic()
        s3.put_object(Bucket=BUCKET, Key=str(number), Body=bytes(4096))
        seconds.append(time.monotonic() - began)
    kill_all(side.running[leader])
    side.running[leader] = side.cluster.serving(side.boot(leader))
    side.until(side.is_whole)
    return max(seconds[PUTS:])


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.failover", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    if (rounds := parser.parse_args().rounds) < 1:
        parser.error("--rounds must be positive")
    with Dfs((2, 2, 2)) as side:
        side.begin()
        print("| the leader's machine | longest PUT: median, s | worst, s |\n|---|--:|--:|")
        for label, fault in FAULTS.items():
            seconds = [longest_put(side, fault) for _ in range(rounds)]
            print(f"| {label} | {median(seconds):.2f} | {max(seconds):.2f} |", flush=True)


if __name__ == "__main__":
    main()
