"""Measures how much slow uploads delay other requests, and compares fast uploads with those of another checkout.

    python -m bench.s3.slow                       needs root, for a memory limit of 512 MiB
    python -m bench.s3.slow --against CHECKOUT    fast uploads, in alternating rounds

The first sends 300 uploads at 64 KiB/s and 50 that stall, and meanwhile times a PUT and a GET of 2 MiB.  It fails if a
request does, if the kernel kills a process, or if an upload has other bytes than were sent.
"""

import argparse
import os
import re
import sys
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from random import Random
from statistics import median

from bench.rounds import alternate, parse, table
from bench.s3.load import rate
from bench.sides.serve import Dfs
from bench.sides.side import BUCKET
from dfs.test.harness import Process, pause, require, wait

KIB = 1 << 10
MIB = 1 << 20
MEMORY_LIMIT = 512 * MIB
DISKS = 4
SLOW_RATE = 64 * KIB  # that a slow upload sends each second
STALL = 50.0  # seconds; the gateway closes a connection after 60
CONTENT = memoryview(Random(1).randbytes(65 * MIB))
FAST = {"2 MiB, 8 at once": (2, 8, 64), "8 MiB, 10 at once": (8, 10, 20), "64 MiB, 2 at once": (64, 2, 2)}
"""The size in MiB, the connections, and the uploads of a round."""


class Wrapped(Dfs):
    """`dfs serve` on one machine, started by the command ``before``."""

    def __init__(self, before: Sequence[str]) -> None:
        super().__init__([DISKS])
        self._before = before

    def boot(self, machine: int, *flags: str) -> Process:
        words = ["--any-folder", "--address", self.hosts[machine], *flags, *self.disks[machine]]
        return self.cluster.start(words, self._before)


class MemoryGroup:
    """A control group of version 1 or 2 with a limit of MEMORY_LIMIT."""

    def __init__(self) -> None:
        own = re.search(r":memory:(.*)", Path("/proc/self/cgroup").read_text())
        self._is_v1 = own is not None
        parent = f"/sys/fs/cgroup/memory{own[1]}" if own else "/sys/fs/cgroup"
        self.path = Path(parent, f"dfs-bench-{os.getpid()}")

    def create(self) -> None:
        self.path.mkdir()
        (self.path / ("memory.limit_in_bytes" if self._is_v1 else "memory.max")).write_text(str(MEMORY_LIMIT))

    @property
    def enter(self) -> list[str]:
        return ["sh", "-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', str(self.path)]

    def kills(self) -> int:
        events = (self.path / ("memory.oom_control" if self._is_v1 else "memory.events")).read_text()
        return int(re.findall(r"^oom_kill (\d+)", events, re.MULTILINE)[0])


@contextmanager
def memory_group() -> Iterator[MemoryGroup]:
    group = MemoryGroup()
    group.create()
    try:
        yield group
    finally:
        wait(lambda: not (group.path / "cgroup.procs").read_text(), "the end of the servers", 10)
        group.path.rmdir()


def request(side: Dfs, method: str, name: str, body: memoryview | None = None) -> bytes:
    connection = HTTPConnection(side.hosts[0], side.port, timeout=120)
    try:
        connection.request(method, side.links(method, [f"{BUCKET}/{name}"])[0], body)
        return answer_of(connection, name)
    finally:
        connection.close()


def answer_of(connection: HTTPConnection, name: str) -> bytes:
    answer = connection.getresponse()
    content = answer.read()
    require(answer.status == 200, f"{name} got {answer.status}: {content[:300]!r}")
    return content


def send_slowly(side: Dfs, name: str, body: memoryview, delay: float) -> None:
    """Send SLOW_RATE bytes a second.  One whose name says so stalls after its first MiB instead."""
    pause(delay)
    connection = HTTPConnection(side.hosts[0], side.port, timeout=120)
    connection.putrequest("PUT", side.links("PUT", [f"{BUCKET}/{name}"])[0])
    connection.putheader("Content-Length", str(len(body)))
    connection.endheaders()
    if name.startswith("stalled"):
        connection.send(body[:MIB])
        pause(STALL)
        connection.send(body[MIB:])
    else:
        began = time.monotonic()
        for second, offset in enumerate(range(0, len(body), SLOW_RATE)):
            pause(max(0.0, began + second - time.monotonic()))
            connection.send(body[offset : offset + SLOW_RATE])
    answer_of(connection, name)
    connection.close()


def probe(side: Dfs, seconds: float) -> dict[str, list[float]]:
    """Time a PUT and a GET of 2 MiB again and again.  Returns the milliseconds of each."""
    times: dict[str, list[float]] = {"PUT": [], "GET": []}
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        for method, body in ("PUT", CONTENT[: 2 * MIB]), ("GET", None):
            began = time.monotonic()
            request(side, method, "probe", body)
            times[method].append(1000 * (time.monotonic() - began))
        pause(0.3)
    return times


def beside_slow_uploads(slow: int, stalled: int) -> None:
    """Measure other requests while slow and stalled uploads run.  The slow ones have 3 to 5 MiB, so they take 48 to 80
    s, and half of them have two chunks.
    """
    bodies = {f"slow-{at}": CONTENT[at : at + 3 * MIB + 2 * MIB * at // slow] for at in range(slow)}
    bodies |= {f"stalled-{at}": CONTENT[at : at + 5 * MIB] for at in range(stalled)}
    with memory_group() as group, Wrapped(group.enter) as side, ThreadPoolExecutor(len(bodies)) as pool:
        side.begin()
        before = probe(side, 10)
        sending = [
            pool.submit(send_slowly, side, name, body, 3 * at / len(bodies))
            for at, (name, body) in enumerate(bodies.items())
        ]
        phases = {"alone, before": before, "while all are sent": probe(side, 45)}
        memory = side.memory()
        phases["while they end"] = probe(side, 35)
        for each in sending:
            each.result()
        phases["alone, after"] = probe(side, 10)

        wrong = [name for name, body in bodies.items() if request(side, "GET", name) != body]
        require(not wrong, f"{len(wrong)} uploads have other bytes, such as {wrong[:1]}")
        require(not group.kills(), "the kernel has killed a process")

    figures = {
        f"{method}, {title}": {phase: [pick(times[method])] for phase, times in phases.items()}
        for method in ("PUT", "GET")
        for title, pick in (("median", median), ("slowest", max))
    }
    print(table("ms for 2 MiB", figures))
    print(f"All {len(bodies)} uploads have their bytes.  Beside them the processes held {memory:.0f} MiB.")


def fast_round(side: Dfs, turn: int, scale: float) -> dict[str, float]:
    figures = {}
    for title, (size, at_once, count) in FAST.items():
        count = max(at_once, round(count * scale))
        objects = {f"{BUCKET}/{turn}/{size}/{at}": CONTENT[at : at + size * MIB] for at in range(count)}
        began = side.cpu_seconds()
        figures[f"{title}: MiB/s"] = size * rate(side, "PUT", objects, at_once)
        figures[f"{title}: ms of CPU for a MiB"] = 1000 * (side.cpu_seconds() - began) / (size * count)
    return figures


def against(checkout: str, rounds: int, scale: float) -> None:
    """Compare fast uploads of this checkout with those of another.  Both run in this environment, and differ in their
    PYTHONPATH.
    """
    paths = {"this": str(Path(__file__).parents[2]), "other": os.path.abspath(checkout)}
    with ExitStack() as stack:
        sides = {name: stack.enter_context(Wrapped(["env", f"PYTHONPATH={path}"])) for name, path in paths.items()}
        for side in sides.values():
            side.begin()
        figures = alternate({name: partial(fast_round, side) for name, side in sides.items()}, rounds, scale)
    print(table("fast uploads", figures, [("this", "other")]))


def main() -> None:
    parser = argparse.ArgumentParser(description="What slow uploads cost the others.")
    parser.add_argument("--slow", type=int, default=300)
    parser.add_argument("--stalled", type=int, default=50)
    parser.add_argument("--against", metavar="CHECKOUT", help="compare fast uploads with this checkout instead")
    options = parse(parser)
    if options.against:
        against(options.against, options.rounds, options.scale)
    elif os.geteuid():
        sys.exit("the memory limit needs root")
    else:
        beside_slow_uploads(options.slow, options.stalled)


if __name__ == "__main__":
    main()
