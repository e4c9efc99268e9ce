"""What `dfs serve` with four disks takes while nobody uses it, and how long `dfs ls` takes against it.

It obeys the DFS_ variables of its environment, such as DFS_PROCESSES.
"""

from __future__ import annotations

import argparse
import os
import resource
import signal
import subprocess
import sys
import time
from statistics import median

from bench.peers.processes import pause
from bench.s3.sides import Dfs

DFS = os.path.join(os.path.dirname(sys.executable), "dfs")
SETTLE = 3.0


def time_ls(side: Dfs) -> tuple[float, float]:
    """Seconds by the clock and of the CPU, with the login that `dfs serve` saved."""
    before, began = resource.getrusage(resource.RUSAGE_CHILDREN), time.monotonic()
    subprocess.run([DFS, "ls"], env=side.environment, cwd=side.processes.folder, check=True, capture_output=True)
    took, after = time.monotonic() - began, resource.getrusage(resource.RUSAGE_CHILDREN)
    return took, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.at_rest", description=__doc__)
    parser.add_argument("--seconds", type=float, default=10.0, help="for how long the idle CPU time is counted")
    seconds = parser.parse_args().seconds
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that `timeout` leaves no server behind
    with Dfs([4]) as side:
        pause(SETTLE)
        before = side.cpu()
        pause(seconds)
        shares = {name: 100 * (spent - before[name]) / seconds for name, spent in side.cpu().items()}
        print(f"memory    {side.memory():.0f} MiB in {len(side.family())} processes, on {os.cpu_count()} cores")
        parts = ", ".join(f"{name} {share:.1f}" for name, share in shares.items())
        print(f"idle CPU  {sum(shares.values()):.1f} % of a core: {parts}")
        took, spent = zip(*(time_ls(side) for _ in range(11)), strict=True)
        print(f"dfs ls    {median(took):.3f} s, {median(spent):.3f} CPU s (medians of 11)")


if __name__ == "__main__":
    main()
