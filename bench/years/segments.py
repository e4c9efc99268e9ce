"""Measures the memory and the longest reactor turn of a process whose chunk stores have very many segments.

`python -m bench.years.segments` prints the figures of doc/internals/scale.md, for twelve disks of 12 TB.

A *phantom segment* is a name in the listing of its folder and a row in the saved index, and has no bytes.  Real stores
start on such folders, take puts and removals, save their indexes and compact.  The reactor is a fake clock and a queue
of finished thread calls, so that each of its turns can be measured alone.
"""

import argparse
import gc
import sys
import time
import tracemalloc
from collections.abc import Callable, Coroutine, Iterable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from types import FrameType
from typing import Any

from attrs import define, evolve
from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.task import Clock
from twisted.python.components import proxyForInterface
from twisted.python.failure import Failure

from dfs.chunkserver.files import saved_index
from dfs.chunkserver.files.segment_table import Usage
from dfs.chunkserver.files.segment_writer import name_of
from dfs.chunkserver.store import saved
from dfs.chunkserver.store.store import ChunkStore
from dfs.chunkserver.test.fakes import ENDED, InlineThreads, fake_runtime, result_of, store_on
from dfs.chunkserver.test.packed import PACK, ref, small
from dfs.chunkserver.upkeep import compaction
from dfs.chunkserver.upkeep.compaction import Compactor
from dfs.disk.interfaces import IDisk
from dfs.disk.real import RealDisk
from dfs.protocol.errors import DFSError
from dfs.runtime.periodic import Rounds

MIB = 1 << 20
PUTS = 8
LENGTH = 20_000
START = "start"
CHANGES = "puts, removals and timers"
SNAPSHOT = "a new snapshot of the index"


class PhantomFolder(proxyForInterface(IDisk, "_disk")):  # type: ignore[misc]
    """A disk whose folder of segments also lists the segments from 1 to ``count``, each with a summary."""

    def __init__(self, disk: IDisk, count: int) -> None:
        self._disk = disk
        self._count = count

    def list_folder(self, path: str) -> list[str]:
        names: list[str] = self._disk.list_folder(path)
        if not path.endswith("/segments"):
            return names
        segments = map(name_of, range(1, self._count + 1))
        return [each for name in segments for each in (name, name.replace(".seg", ".sum"))] + names


def make_phantoms(root: str, count: int) -> None:
    """Format a chunk folder whose saved index knows so many full segments.  Up to 7/16 of each are wasted."""
    disk = RealDisk()
    store = store_on(fake_runtime(), disk, root, "chunk-1", evolve(PACK, segments=False))
    result_of(store.open(fresh=True))
    result_of(store.put_small([small(PUTS + 1)]))  # an index is believed only beside a reservation of numbers

    layout = store.disk.layout
    size = PACK.segment_size
    phantoms = ((number, Usage(size, size // 16 * (number % 8))) for number in range(1, count + 1))
    rows = saved_index.encode_segments(phantoms)
    disk.make_folders(layout.changed, layout.segments)
    end = saved_index.write(disk, layout, store.index.snapshot(), saved_index.Batch(b"", rows, False))
    saved_index.replace(disk, layout, end, 0)


@define
class Cost:
    """The most that one turn of the reactor took: CPU seconds, lines of Python, and bytes that it allocated."""

    seconds: float = 0.0
    lines: int = 0
    allocated: int = 0


class Turns(InlineThreads):
    """Runs the calls that wait on real threads, all at once, and measures each turn of the reactor that follows.

    :param counts: count lines and allocations, which makes the seconds meaningless.
    :ivar cost: of the turns since it was last replaced.
    """

    def __init__(self, counts: bool) -> None:
        super().__init__()
        self.cost = Cost()
        self._counts = counts
        self._calls: list[tuple[Callable[[], Any], Deferred[Any]]] = []
        self._lines = 0

    def run(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        result: Deferred[Any] = Deferred()
        self._calls.append((partial(function, *arguments), result))
        return result

    def finish(self, work: Iterable[Coroutine[Any, Any, Any]]) -> None:
        """Begin each coroutine in a turn of its own, and run them side by side to their ends."""
        running = [self.turn(partial(Deferred.fromCoroutine, each)) for each in work]
        self.settle()
        result_of(gatherResults(running, consumeErrors=True))

    def settle(self) -> None:
        """Run the calls that wait for a thread, and the turns that follow them, until no call is left."""
        with ThreadPoolExecutor(16) as pool:
            while self._calls:
                calls = self._calls
                self._calls = []
                outcomes = list(pool.map(_outcome, [call for call, _ in calls]))
                for (_, result), outcome in zip(calls, outcomes, strict=True):
                    self.turn(partial(result.errback if isinstance(outcome, Failure) else result.callback, outcome))

    def turn(self, step: Callable[[], Any]) -> Any:
        """Measure one turn, and return its result."""
        self._lines = 0
        tracemalloc.reset_peak()
        held, _ = tracemalloc.get_traced_memory()
        tracer = sys.gettrace()
        began = time.thread_time()
        sys.settrace(self._trace if self._counts else tracer)
        try:
            return step()
        finally:
            sys.settrace(tracer)
            self.cost.seconds = max(self.cost.seconds, time.thread_time() - began)
            self.cost.lines = max(self.cost.lines, self._lines)
            self.cost.allocated = max(self.cost.allocated, tracemalloc.get_traced_memory()[1] - held)

    def _trace(self, frame: FrameType, event: str, argument: object) -> Any:
        self._lines += event == "line"
        return self._trace


@define
class Measured:
    """The result of a measurement: the longest turn of the reactor in each phase, and the bytes of memory that the open
    stores hold.
    """

    costs: dict[str, Cost]
    memory: int


def measure(folder: Path, disks: int, count: int, counts: bool) -> Measured:
    """Run stores with ``count`` phantom segments each.

    :param counts: see Turns.  The memory is then that of Python's objects, and otherwise the resident set.
    """
    roots = [str(folder.absolute() / f"disk-{number}") for number in range(disks)]
    for root in roots:
        make_phantoms(root, count)
    if counts:
        tracemalloc.start()
    try:
        return _measure(roots, count, counts)
    finally:
        tracemalloc.stop()


def _measure(roots: list[str], count: int, counts: bool) -> Measured:
    clock = Clock()
    turns = Turns(counts)
    runtime = fake_runtime(clock, turns)
    costs = {START: Cost(), CHANGES: Cost(), SNAPSHOT: Cost()}

    turns.cost = costs[START]
    before = _memory()
    stores = [store_on(runtime, PhantomFolder(RealDisk(), count), root, "chunk-1", PACK) for root in roots]
    turns.finish(store.open() for store in stores)
    memory = _memory() - before

    turns.cost = costs[CHANGES]
    compactors = [Compactor(runtime, store) for store in stores]
    savers = [
        Rounds(runtime.reactor, saved.SAVE_INTERVAL, store.saved.save, "saving of the index", expected=(DFSError,))
        for store in stores
    ]
    timers: list[Compactor | Rounds] = [*compactors, *savers]
    for timer in timers:
        timer.start()
    turns.finish(_put_and_remove(store) for store in stores)
    for _ in range(round(2 * compaction.ROUND_INTERVAL / saved.SAVE_INTERVAL)):
        turns.turn(partial(clock.advance, saved.SAVE_INTERVAL))  # the timers of all disks in one turn
        turns.settle()
    turns.finish(timer.stop() for timer in timers)
    assert all(compactor.removed == 1 for compactor in compactors), "a real segment was to be compacted"

    turns.cost = costs[SNAPSHOT]
    for store in stores:  # so many changes do not fit into a batch
        for number in range(saved.MAX_CHANGED_SEGMENTS + 1):
            store.packed.usage.on_change(number)
    turns.finish(store.close() for store in stores)
    assert all(len(store.packed.usage) == count + 1 for store in stores), "the phantoms were to stay"
    return Measured(costs, memory)


async def _put_and_remove(store: ChunkStore) -> None:
    """Store and delete small replicas, so that one short segment has holes and is due for compaction, and one is
    open."""
    await store.put_small([small(file_id, LENGTH) for file_id in range(1, PUTS)])
    await store.packed.abandon(store.packed.current)
    await store.put_small([small(PUTS, LENGTH)])
    for file_id in range(1, PUTS, 2):
        await store.delete(ref(file_id), ENDED)
    await store.disk.space()  # as each heartbeat does


def _outcome(call: Callable[[], Any]) -> Any:
    try:
        return call()
    except Exception:  # noqa: BLE001 - the caller on the reactor gets it
        return Failure()


def _memory() -> int:
    gc.collect()
    return tracemalloc.get_traced_memory()[0] if tracemalloc.is_tracing() else _status("VmRSS")


def _status(field: str) -> int:
    """Return one of the sizes in /proc/self/status, in bytes."""
    lines = Path("/proc/self/status").read_text("ascii").splitlines()
    return next(int(line.split()[1]) << 10 for line in lines if line.startswith(f"{field}:"))


def main(words: list[str]) -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.years.segments", description=__doc__)
    parser.add_argument("--disks", type=int, default=12)
    parser.add_argument("--segments", type=int, default=186_000, help="on each disk")
    options = parser.parse_args(words)
    with TemporaryDirectory() as folder:
        measured = measure(Path(folder), options.disks, options.segments, counts=False)

    print(f"| {options.segments:,} segments on each of {options.disks} disks | |\n|---|---|")
    for name, cost in measured.costs.items():
        print(f"| longest turn of the reactor: {name} | {cost.seconds * 1000:.1f} ms of CPU time |")
    print(f"| memory that the open stores hold | {measured.memory // MIB} MiB |")
    print(f"| most memory of the process | {_status('VmHWM') // MIB} MiB |")


if __name__ == "__main__":
    main(sys.argv[1:])
