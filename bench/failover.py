"""Measures failover: how long a PUT waits when the leader's machine fails, on three machines of `dfs serve`.

Prints a table of doc/performance.md, which describes the method.
"""

import argparse
import signal
import time
from statistics import median

from bench.sides.serve import Dfs, OtherDfs
from bench.sides.side import BUCKET, installed
from dfs.gateway.test.clients import boto_client
from dfs.test.harness.processes import kill_all

FAULTS = {"its processes are killed": signal.SIGKILL, "its processes hang": signal.SIGSTOP}
DISKS = (2, 2, 2)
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


def print_table(side: Dfs, rounds: int) -> None:
    """Start the system, and try each fault so many times."""
    with side:
        side.begin()
        print(f"\n| {side.name}: the leader's machine | longest PUT: median, s | worst, s |\n|---|--:|--:|")
        for label, fault in FAULTS.items():
            seconds = [longest_put(side, fault) for _ in range(rounds)]
            print(f"| {label} | {median(seconds):.2f} | {max(seconds):.2f} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.failover", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--before", metavar="PATH/TO/dfs", type=installed, help="a further table for another dfs")
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be positive")

    print_table(Dfs(DISKS), options.rounds)
    if options.before:
        print_table(OtherDfs(DISKS, options.before), options.rounds)


if __name__ == "__main__":
    main()
