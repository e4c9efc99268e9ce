"""Measures what a line that breaks costs a mirror and a restore of one large file: bytes, time and memory.

The target is the stand-in of the tests.  It holds the file in memory twice, so a file of 2 GiB needs about 5 GiB.
"""

import argparse
import os
import time
from contextlib import suppress
from pathlib import Path
from random import Random

from bench.sides.serve import Dfs
from dfs.client.sync.test.line import Line
from dfs.client.sync.test.services import AMAZON, Answer, Request, StandIn
from dfs.test.functional.test_sync_s3 import aws_environment
from dfs.test.harness import require
from dfs.test.harness.processes import pause

MIB = 1 << 20
TARGET = "s3://backup"


def run(side: Dfs, *words: str) -> tuple[float, float]:
    """Run a command to its end, and return its seconds and its peak memory in MiB."""
    began = time.monotonic()
    process = side.cluster.begin(*words)
    peak = 0.0
    while process.poll() is None:
        with suppress(OSError, IndexError):  # it has just ended
            peak = int(Path(f"/proc/{process.pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024
        pause(0.05)
    side.cluster.ends(process)
    return time.monotonic() - began, peak


def measure(side: Dfs, size_mib: int, break_mib: int, outage: float) -> None:
    """Print the rows for a file of this size."""
    service = StandIn(AMAZON)

    def forget(request: Request, answer: Answer) -> Answer:
        service.seen.clear()  # else it keeps each part that was sent
        return answer

    service.tamper = forget
    side.cluster.environment |= aws_environment(side.cluster.folder, service.url, ("key", "secret"))
    folder = f"size-{size_mib}"
    with open(path := f"{side.path(folder)}/film", "wb") as file:
        random = Random(size_mib)
        file.writelines(random.randbytes(MIB) for _ in range(size_mib))
    stored = side.command("put", path, "--name", f"{folder}/film")
    os.unlink(path)
    side.command("mirror", "add", folder, folder, "--no-encrypt", "--no-history")

    commands = {
        "mirror": ("mirror", "run", folder, TARGET, "--once"),
        "restore": ("mirror", "restore", TARGET, f"dfs:{folder}-back"),
    }
    try:
        for label, words in commands.items():
            service.line = line = Line(break_after=break_mib * MIB, outage=outage)
            seconds, peak = run(side, *words)
            share = (line.sent + line.received) / (size_mib * MIB)
            print(f"| {label} | {size_mib} | {line.breaks} | {share:.2f} | {seconds:.0f} | {peak:.0f} |", flush=True)
    finally:
        service.stop()
    require(side.command("stat", f"{folder}-back/film")["digest"] == stored["digest"], "the restored file differs")


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.bad_line", description=__doc__)
    parser.add_argument("--sizes", type=int, nargs="+", default=[512, 2048], metavar="MIB")
    parser.add_argument("--break-after", type=int, default=256, metavar="MIB")
    parser.add_argument("--outage", type=float, default=3.0, metavar="SECONDS")
    options = parser.parse_args()
    if min(*options.sizes, options.break_after) < 1 or options.outage < 0:
        parser.error("sizes must be positive, and the outage cannot be negative")

    with Dfs((1,)) as side:
        side.launch(is_new=True)
        print("| command | file, MiB | breaks | bytes on the line / file | s | peak memory, MiB |")
        print("|---|--:|--:|--:|--:|--:|")
        for size in options.sizes:
            measure(side, size, options.break_after, options.outage)


if __name__ == "__main__":
    main()
