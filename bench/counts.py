"""A regression check of what one operation costs, in counts rather than seconds: `make bench-check`.

    python -m bench.counts [--check | --record | --accept-growth] [--json]

Seconds vary with the machine and its load, so no test can rely on them.  Counts do not: the code that users run
works in the simulator under fixed seeds, and does the same each time.  For a chunk, a small file, a coded object, a log
and an operation on names this counts, over all servers and the client,

- the sum of the calls of Python functions in Twisted and in dfs, without the simulator,
- sends on sockets (with a window as wide as loopback's),
- syncs of files and of folders.

Periodic jobs wait while an operation is counted, because it would be chance into which row they fall.

``--check`` compares with the recorded ``bench/counts.json``.  It fails if the calls grew by more than a twentieth, or
another count by more than a tenth.  ``--record`` writes the counts that fell and those of new operations.  It never
raises a count, so small growths add up until the check fails.  A growth is a fault, unless it is the price of
something: then ``--accept-growth`` records it, and the commit quotes the printed lines and says what they buy.
"""

import argparse
import json
import os
import sys
from collections import Counter
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager
from functools import cache, partial
from sys import monitoring
from types import CodeType
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred, gatherResults

from dfs.client.many_files.many import Ended, Pair
from dfs.runtime.periodic import Ticker
from dfs.simulation.cluster.cluster import LOCAL, ClusterClient, ClusterSettings, SimulatedCluster
from dfs.simulation.runs.run import prepare
from dfs.simulation.world.clock import ScheduledCall, SimulatedClock
from dfs.simulation.world.disk import SimulatedDisk, SimulatedFile
from dfs.simulation.world.host import World
from dfs.simulation.world.sockets import SimulatedSocket

RECORD = os.path.join(os.path.dirname(os.path.abspath(__file__)), "counts.json")
SEEDS = range(1, 6)
"""Means are over these: how operations at once share requests and log entries differs much from one to the next."""

CHUNK = 4 << 20
CHUNKS = 12
OPERATIONS = 64
PARALLEL = 4
FOLDER = 128  # files of 4 KiB
OBJECTS = 4 << 10, 256 << 10
SETTLE = 3.0  # seconds in which inventories and garbage collection end
WINDOW = 2 << 20
"""Bytes that a connection takes before they are read, as on loopback."""

HOLD = 2.0
"""Seconds by which periodic jobs are put off.  No counted work takes so long."""

IN_PROGRESS = 0.005
"""Seconds.  What is due sooner may be the end of a write or of a job, and is not put off."""

RAFT_TICK = 0.05

GROWTH = 1.1
"""A count of sends or syncs may be this many times the recorded one."""

GROWTH_OF_CALLS = 1.05

RARE = 0.2
"""A count below this, for each operation, depends on chance and is not checked."""

TOOL = monitoring.PROFILER_ID
EVENTS = monitoring.events

type Counts = dict[str, dict[str, float]]

WATCHED: dict[str, tuple[type, tuple[str, ...]]] = {
    "sends": (SimulatedSocket, ("send",)),
    "file syncs": (SimulatedFile, ("sync",)),
    "folder syncs": (SimulatedDisk, ("sync_folder",)),
}


@cache
def is_counted(path: str) -> bool:
    """Whether a source file belongs to Twisted or to dfs, without its simulator."""
    if path.startswith(("<reader of ", "<writer of ")):  # what dfs.codec has compiled
        return True
    parts = path.split(os.sep)
    if "twisted" in parts:
        return True
    return "dfs" in parts and parts[len(parts) - parts[::-1].index("dfs")] not in ("simulation", "test")


@contextmanager
def periodic_jobs_held(clock: SimulatedClock) -> Iterator[None]:
    """Put off all timers while the block runs.  Raft's timers wait only for one tick, since its ticks tell followers
    what is committed.
    """
    held = {}
    for call in clock.pending():
        if _is_raft_tick(call):
            call.reset(RAFT_TICK)
        elif call.time > clock.now + IN_PROGRESS:
            call.delay(HOLD)
            held[call] = call.time

    yield
    for call, time in held.items():
        if call.active() and call.time == time:
            call.reset(max(0.0, time - HOLD - clock.now))


def _is_raft_tick(call: ScheduledCall) -> bool:
    ticker = getattr(getattr(call.function, "f", None), "__self__", None)  # the owner of a LoopingCall
    return isinstance(ticker, Ticker) and ticker.interval == RAFT_TICK


class Meter:
    """Counts calls, sends and syncs while an operation is measured.  It replaces methods of the simulator for the life
    of the process.
    """

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self._on = False
        self._calls = 0
        monitoring.use_tool_id(TOOL, __name__)
        monitoring.register_callback(TOOL, EVENTS.PY_START, self._entered)
        monitoring.register_callback(TOOL, EVENTS.PY_RESUME, self._entered)
        monitoring.register_callback(TOOL, EVENTS.PY_THROW, self._thrown_into)
        for kind, (owner, names) in WATCHED.items():
            for name in names:
                setattr(owner, name, self._counted(kind, getattr(owner, name)))

    def _counted(self, kind: str, method: Callable[..., Any]) -> Callable[..., Any]:
        def counted(*arguments: Any, **keywords: Any) -> Any:
            result = method(*arguments, **keywords)
            if self._on:
                self.counts[kind] += 1
            return result

        return counted

    def _entered(self, code: CodeType, offset: int) -> object:
        """Count a function that starts or resumes.  Python reports no more of one that is not counted."""
        if not is_counted(code.co_filename):
            return monitoring.DISABLE
        self._calls += 1
        return None

    def _thrown_into(self, code: CodeType, offset: int, error: BaseException) -> None:
        self._entered(code, offset)

    async def of(self, cluster: SimulatedCluster, work: Coroutine[Any, Any, Any], operations: int) -> dict[str, float]:
        """Run ``work``, and return its counts divided by the number of ``operations`` that it makes."""
        self.counts.clear()
        self._calls = 0
        with periodic_jobs_held(cluster.world.clock):
            self._on = True
            monitoring.set_events(TOOL, EVENTS.PY_START | EVENTS.PY_RESUME | EVENTS.PY_THROW)
            try:
                await work
            finally:
                monitoring.set_events(TOOL, EVENTS.NO_EVENTS)
                self._on = False
        self.counts["calls"] = self._calls
        await cluster.sleep(RAFT_TICK)  # the jobs that were held run now
        return {kind: round(count / operations, 2) for kind, count in sorted(self.counts.items())}


async def create(client: ClusterClient, number: int) -> None:
    """Create an empty file, which takes two entries of the Raft log."""
    files = await client.enter()
    await files.upload(each_of(list[bytes]()), f"empty/{number}")


async def stat(client: ClusterClient, number: int) -> None:
    """Ask for a file's metadata, which is a linearizable read."""
    await (await client.enter()).stat(f"empty/{number}")


async def delete(client: ClusterClient, number: int) -> None:
    """Delete an empty file, which takes one entry of the Raft log."""
    await (await client.enter()).delete(f"empty/{number}")


async def small_up(client: ClusterClient, number: int) -> None:
    """Upload a file of 4 KiB."""
    await client.upload(bytes(4096), f"small/{number}")


async def small_down(client: ClusterClient, number: int) -> None:
    """Download a file of 4 KiB."""
    await client.download(f"small/{number}")


async def each_of[T](items: Sequence[T]) -> AsyncIterator[T]:
    for item in items:
        yield item


async def at_once(client: ClusterClient, work: Callable[[ClusterClient, int], Coroutine[Any, Any, None]]) -> None:
    """Run ``work`` OPERATIONS times, in batches of PARALLEL. A batch begins together, because workers that run freely
    fall into a rhythm by chance, which moves the counts by half.
    """
    for first in range(0, OPERATIONS, PARALLEL):
        await gatherResults([Deferred.fromCoroutine(work(client, number)) for number in range(first, first + PARALLEL)])


async def applied(cluster: SimulatedCluster, work: Coroutine[Any, Any, Any]) -> None:
    """Run ``work``, and wait until all members have applied it.  Followers apply late, which must not be counted for
    the next work.
    """
    await work
    machines = [server._machine for _, server in cluster.meta_servers() if server._machine is not None]
    last = max(each._head.index for each in machines)
    await cluster.until(lambda: all(each._head.index >= last for each in machines), SETTLE, "all have applied", 0.01)


async def measured(cluster: SimulatedCluster, meter: Meter) -> Counts:
    """Measure chunks, small files, operations on names and folder transfers.  Returns the counts by operation."""
    await cluster.wait_ready()
    await cluster.sleep(SETTLE)
    client = cluster.client()
    content = bytes(range(256)) * (CHUNK // 256)
    await client.upload(content * 2, "first")  # connections are open, sessions too
    await client.download("first")  # and the codecs are compiled
    await cluster.sleep(2.0)  # the first chunk of a cluster starts a sweep, which records its place
    found = {
        "chunk up": await meter.of(cluster, applied(cluster, client.upload(content * CHUNKS, "large")), CHUNKS),
        "chunk down": await meter.of(cluster, client.download("large"), CHUNKS),
    }
    works = {"4 KiB file up": small_up, "4 KiB file down": small_down, "create": create, "stat": stat, "delete": delete}
    for name, work in works.items():
        found[name] = await meter.of(cluster, applied(cluster, at_once(client, work)), OPERATIONS)
    files = await client.enter()
    ended = list[Ended]()
    pairs = [Pair(client.put_local(bytes(4096)), f"folder/{number // 20}/{number}") for number in range(FOLDER)]
    await cluster.sleep(SETTLE)
    upload = files.trees.upload(each_of(pairs), ended.append)
    found["in a folder up"] = await meter.of(cluster, applied(cluster, upload), FOLDER)
    download = files.trees.download("folder", f"{LOCAL}/back", ended.append, real_path=lambda path: path)
    found["in a folder down"] = await meter.of(cluster, download, FOLDER)
    assert [each.error for each in ended] == [None] * 2 * FOLDER
    return found


async def object_up(length: int, client: ClusterClient, number: int) -> None:
    await client.files.upload(bytes(length), f"{length}/{number}")


async def object_down(length: int, client: ClusterClient, number: int) -> None:
    await client.files.read(f"{length}/{number}")


async def objects(cluster: SimulatedCluster, meter: Meter) -> Counts:
    """Measure uploads and downloads of bytes in memory with erasure coding 2+2, as a gateway makes them."""
    await cluster.wait_ready()
    client = cluster.client()
    found = {}
    await (await client.enter()).folders.set_redundancy("", "2+2")
    for length in OBJECTS:
        await object_up(length, client, -1)
        await object_down(length, client, -1)
    await cluster.sleep(SETTLE)
    for length in OBJECTS:
        for way, work in ("up", object_up), ("down", object_down):
            name = f"{length >> 10} KiB {way}, {'short circuit' if cluster.settings.short_circuit else 'sockets'}"
            found[name] = await meter.of(cluster, applied(cluster, at_once(client, partial(work, length))), OPERATIONS)
            await cluster.sleep(SETTLE)  # the first sweep records its place, which is no cost of the next work
    return found


async def log(cluster: SimulatedCluster, meter: Meter) -> Counts:
    """Measure the appends of lines to a log, with their merges, and the reading of the whole log."""
    await cluster.wait_ready()
    await cluster.sleep(SETTLE)
    files = await cluster.client().enter()

    async def append(name: str, count: int) -> None:
        for _ in range(count):
            await files.upload(bytes(50), name, append=True)

    await append("first", 10)  # connections are open, and the codecs are compiled
    await cluster.sleep(SETTLE)
    found = {"append to a log": await meter.of(cluster, applied(cluster, append("log", OPERATIONS)), OPERATIONS)}
    await cluster.sleep(SETTLE)
    return found | {"log down": await meter.of(cluster, files.read("log"), 1)}


def play(seed: int, meter: Meter) -> Counts:
    """Measure all operations with one seed, on four new clusters."""
    found: Counts = {}
    plain = ClusterSettings(chunk_size=CHUNK, scrubs_tables=False)  # the scrub is no operation's cost
    four = evolve(plain, chunk_servers=4)
    local = evolve(four, short_circuit=True)
    for settings, script in (plain, measured), (four, objects), (local, objects), (plain, log):
        world = World(seed)
        world.network.window = WINDOW
        cluster = SimulatedCluster(world, settings)
        cluster.start()
        counts = cluster.run(script(cluster, meter), timeout=600.0)
        assert counts is not None
        found |= counts
    return found


def count() -> Counts:
    """Measure all operations with each seed, and return the means."""
    prepare()
    meter = Meter()
    played = [play(seed, meter) for seed in SEEDS]
    found: Counts = {}
    for operation in played[0]:
        kinds = sorted(set().union(*(each[operation] for each in played)))
        found[operation] = {
            kind: round(sum(each[operation].get(kind, 0.0) for each in played) / len(played), 2) for kind in kinds
        }
    return found


def _has_grown(kind: str, before: float, now: float) -> bool:
    limit = before * (GROWTH_OF_CALLS if kind == "calls" else GROWTH)
    return now >= RARE and now > limit


def regressions(found: Counts, recorded: Counts) -> list[str]:
    """Return a message for each count that is past its limit, and for each operation that only one side has.

    A kind of count that the record of an operation lacks was 0."""
    messages = [f"{operation}: is recorded, but was not measured" for operation in recorded if operation not in found]
    for operation, counts in found.items():
        if operation not in recorded:
            messages.append(f"{operation}: is not recorded")
            continue
        for kind, now in counts.items():
            before = recorded[operation].get(kind, 0.0)
            if _has_grown(kind, before, now):
                messages.append(f"{operation}: {kind} grew from {before:g} to {now:g}")
    return messages


def new_record(found: Counts, recorded: Counts, accepts_growth: bool) -> Counts:
    """Return the counts to record.  Only a count that is past its limit rises, and only with ``accepts_growth``."""
    record: Counts = {}
    for operation, counts in found.items():
        former = recorded.get(operation, counts)
        record[operation] = {}
        for kind, now in counts.items():
            before = former.get(kind, 0.0)
            is_accepted = accepts_growth and _has_grown(kind, before, now)
            record[operation][kind] = now if is_accepted else min(before, now)
    return record


def show(found: Counts) -> None:
    """Print the counts as a table."""
    kinds = ["calls", *WATCHED]
    sys.stdout.write(f"  {'for each':24}" + "".join(f"{kind:>14}" for kind in kinds) + "\n")
    for operation, counts in found.items():
        row = "".join(f"{counts.get(kind, 0):14,.1f}" for kind in kinds)
        sys.stdout.write(f"  {operation:24}{row}\n")


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command.  Returns 1 if the counts fail the comparison with the record."""
    parser = argparse.ArgumentParser(prog="python -m bench.counts", description=(__doc__ or "").split("\n", 1)[0])
    either = parser.add_mutually_exclusive_group()  # to record first would hide what grew
    either.add_argument("--check", action="store_true", help="compare with the recorded counts")
    either.add_argument("--record", action="store_true", help="record the counts that fell, and new operations")
    either.add_argument("--accept-growth", action="store_true", help="also record the counts that fail the check")
    parser.add_argument("--json", action="store_true", help="print JSON")
    options = parser.parse_args(arguments)

    found = count()
    if options.json:
        sys.stdout.write(json.dumps(found, indent=1) + "\n")
    else:
        show(found)
    if not (options.check or options.record or options.accept_growth):
        return 0

    with open(RECORD, encoding="utf-8") as file:
        recorded = json.load(file)
    for message in regressions(found, recorded):
        sys.stdout.write(f"{message}\n")
    if not options.check:
        recorded = new_record(found, recorded, options.accept_growth)
        with open(RECORD, "w", encoding="utf-8") as file:
            file.write(json.dumps(recorded, indent=1) + "\n")
    return 1 if regressions(found, recorded) else 0


if __name__ == "__main__":
    sys.exit(main())
