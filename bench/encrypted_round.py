"""Measures an encrypted round and restore of one large file beside plain ones, on loopback: rate, CPU time and memory.

`dfs serve` runs the mirror.  A round is timed at the target, from the beginning of the upload to its end.  The CPU time
and the memory are those of the one process, with its start.  The target is the stand-in of the tests, which holds the
file in memory twice.
"""

import argparse
import os
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from random import Random

from bench.sides.serve import Dfs
from dfs.client.sync.test.services import AMAZON, Answer, Request, StandIn
from dfs.test.functional.test_sync_s3 import aws_environment
from dfs.test.harness import require
from dfs.test.harness.processes import pause

MIB = 1 << 20
TARGET = "s3://backup"
TIMEOUT = 1800.0


def watch(pid: int, has_ended: Callable[[], bool]) -> tuple[float, float]:
    """Wait for the end of some work.  Returns the CPU seconds and the peak memory in MiB of its process."""
    cpu = peak = 0.0
    deadline = time.monotonic() + TIMEOUT
    while not has_ended():
        require(time.monotonic() < deadline, "the copy has not ended")
        pause(0.05)
        with suppress(OSError, IndexError):  # it has just ended
            peak = int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024
            ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
            cpu = sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")
    return cpu, peak


def measure(side: Dfs, size_mib: int, digest: str, kind: str) -> None:
    """Print the rows for the plain or the encrypted copy of the stored file."""
    cluster = side.cluster
    service = StandIn(AMAZON)
    times: dict[str, float] = {}

    def note(request: Request, answer: Answer) -> Answer:
        service.seen.clear()  # else it keeps each part that was sent
        if request.method == "POST":
            times["ended" if "uploadId" in request.query else "began"] = time.monotonic()
        return answer

    def row(what: str, seconds: float, cpu: float, peak: float) -> None:
        print(f"| {what} | {kind} | {size_mib} | {size_mib / seconds:.0f} | {cpu:.1f} | {peak:.0f} |", flush=True)

    service.tamper = note
    key = ["--backup-key", os.path.join(cluster.folder, f"{kind}.key")]
    target = ["--to", TARGET, "--endpoint-url", service.url, "--access-key", "key", "--no-history"]
    try:
        cluster.dfs(
            "mirror", "add", "m", "--all", *key, *target, *["--no-encrypt"] * (kind != "encrypted"), data=b"secret"
        )
        side.until(lambda: "began" in times)
        usage = watch(side.running[0].pid_of("mirrors"), lambda: "ended" in times)
        row("round", times["ended"] - times["began"], *usage)
        side.until(lambda: side.command("mirror", "list")["state"] == "current")
        side.command("mirror", "remove", "m")

        cluster.environment |= aws_environment(cluster.folder, service.url, ("key", "secret"))
        began = time.monotonic()
        process = cluster.begin("mirror", "restore", f"{TARGET}/films", "dfs:back", *key * (kind == "encrypted"))
        usage = watch(process.pid, lambda: process.poll() is not None)
        row("restore", time.monotonic() - began, *usage)
        cluster.ends(process)
    finally:
        service.stop()
    require(side.command("stat", "back/film")["digest"] == digest, "the restored file differs")
    side.command("rm", "back/film")


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.encrypted_round", description=__doc__)
    parser.add_argument("--sizes", type=int, nargs="+", default=[256, 1024], metavar="MIB")
    options = parser.parse_args()
    if min(options.sizes) < 32:
        parser.error("a size must be at least 32, so that the file goes in parts")

    print("| work | copy | file, MiB | MiB/s | CPU s | peak memory, MiB |")
    print("|---|---|--:|--:|--:|--:|")
    for size in options.sizes:
        with Dfs((1,)) as side:
            side.launch(is_new=True)
            with open(path := f"{side.path('source')}/film", "wb") as file:
                random = Random(size)
                file.writelines(random.randbytes(MIB) for _ in range(size))
            digest = side.command("put", path, "--name", "films/film")["digest"]
            os.unlink(path)
            for kind in ("plain", "encrypted"):
                measure(side, size, digest, kind)


if __name__ == "__main__":
    main()
