"""Measures the space and write amplification of replacing small objects on a disk that is 85 % full.

`python -m bench.years.space --kind xfs --piece 65536` prints a row of the table in doc/internals/scale.md.  It needs
root, for a loop device.

A real store with the real marks is filled with pieces of one length.  Then 30 % of them are replaced at random, ten
times.  Its timers run on a fake clock, so compaction never falls behind.
"""

import argparse
import os
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from attrs import evolve
from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.task import Clock

from bench.lab.disks import LoopDisk
from dfs.chunkserver.files.writer import WriteRules
from dfs.chunkserver.test.fakes import ENDED, fake_runtime, result_of, store_on
from dfs.chunkserver.test.packed import ref, small
from dfs.chunkserver.upkeep.compaction import Compactor
from dfs.disk.real import RealDisk
from dfs.disk.watermarks import watermarks_of
from dfs.protocol.errors import DFSError

FULL = 0.85  # of the space that uploads may take
REPLACED = 0.3
ROUNDS = 10
AT_ONCE = 16  # puts or removals
GROUP_INTERVAL = 5.0  # between two of these groups
SECTOR = 512


class Churn:
    """A chunk store in which small pieces are added and removed."""

    def __init__(self, root: Path, piece: int) -> None:
        disk = RealDisk()
        rules = WriteRules(segments=True, segment_size=watermarks_of(disk.space(str(root.parent)).total).step)
        self._clock = Clock()
        runtime = fake_runtime(self._clock)
        self.store = store_on(runtime, disk, str(root), "chunk-1", rules)
        result_of(self.store.open(fresh=True))
        self._compactor = Compactor(runtime, self.store)
        self.store.disk.on_short.append(self._compactor.reclaim_space)
        self._compactor.start()
        self._piece = small(0, piece)
        self._next_id = 1
        self.held: set[int] = set()

    def add(self, count: int) -> None:
        for first in range(0, count, AT_ONCE):
            file_ids = range(self._next_id, self._next_id + min(AT_ONCE, count - first))
            puts = [evolve(self._piece, ref=ref(file_id), hashes=False) for file_id in file_ids]
            for outcome in result_of(self.store.put_small(puts)):
                if isinstance(outcome, DFSError):
                    raise outcome
            self._next_id = file_ids.stop
            self.held.update(file_ids)
            self._pass_time()

    def remove(self, file_ids: Sequence[int]) -> None:
        for first in range(0, len(file_ids), AT_ONCE):
            with self.store.packed.groups.together():
                removals = [self.store.delete(ref(each), ENDED) for each in file_ids[first : first + AT_ONCE]]
                running = gatherResults(list(map(Deferred.fromCoroutine, removals)), consumeErrors=True)
            result_of(running)
            self._pass_time()
        self.held.difference_update(file_ids)

    def close(self) -> None:
        result_of(self._compactor.stop())
        result_of(self.store.close())

    def _pass_time(self) -> None:
        result_of(self.store.disk.space())  # as each heartbeat does
        self._clock.advance(GROUP_INTERVAL)
        result_of(self.store.saved.save())


def measure(disk: LoopDisk, piece: int) -> tuple[float, float, float]:
    """Fill a disk with pieces of this size, and replace them in rounds.  Returns the space taken for each live byte,
    and the bytes that dfs and the device wrote for each new byte.
    """
    churn = Churn(disk.path / "data", piece)
    room = churn.store.disk.free_space
    empty = _free(disk)
    count = int(FULL * room.left(is_upload=True) / piece)
    churn.add(count)

    draw = Random(1)
    replaced = int(REPLACED * count)
    by_dfs = _written_by_dfs()
    by_device = _written_by_device(disk)
    for _ in range(ROUNDS):
        churn.remove(draw.sample(sorted(churn.held), replaced))
        churn.add(replaced)
    churn.close()

    taken = empty - _free(disk)
    new = ROUNDS * replaced * piece
    return taken / (count * piece), (_written_by_dfs() - by_dfs) / new, (_written_by_device(disk) - by_device) / new


def _free(disk: LoopDisk) -> int:
    """Return the free bytes of a disk, once its file system has freed what it frees in the background."""
    disk.freeze()
    disk.thaw()
    found = os.statvfs(disk.path)
    return found.f_bavail * found.f_frsize


def _written_by_dfs() -> int:
    lines = Path("/proc/self/io").read_text("ascii").splitlines()
    return int(dict(line.split(": ") for line in lines)["wchar"])


def _written_by_device(disk: LoopDisk) -> int:
    """Return the bytes that were written to the disk's device, including the journal of the file system."""
    return SECTOR * int(Path("/sys/block", Path(disk.device).name, "stat").read_text("ascii").split()[6])


def main(words: list[str]) -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.years.space", description=__doc__)
    parser.add_argument("--kind", default="ext4", help="of the file system")
    parser.add_argument("--piece", type=int, default=256 << 10, help="bytes of each copy or shard")
    parser.add_argument("--size", type=int, default=512, help="MiB of the disk")
    options = parser.parse_args(words)
    with TemporaryDirectory() as folder, ExitStack() as cleanup:
        disk = LoopDisk(Path(folder), "disk", cleanup, options.size << 20, options.kind)
        taken, by_dfs, by_device = measure(disk, options.piece)
    print(f"| {options.kind} | {options.piece >> 10} KiB | {taken:.2f} | {by_dfs:.2f} | {by_device:.2f} |")


if __name__ == "__main__":
    main(sys.argv[1:])
