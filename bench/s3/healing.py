"""How fast a system fills a disk that was replaced, and how long a small GET takes meanwhile.

The system stores 2+2 on four disks.  It is stopped, its last disk is emptied, and it is started again.  The first part
of the heal runs alone, and the second beside the GETs.  The time until healing begins is not counted.
"""

import subprocess
import time
from collections.abc import Callable
from random import Random
from statistics import mean

from bench.s3.load import rate
from bench.sides.side import BUCKET, Side
from dfs.test.harness import pause, wait

MIB = 1 << 20
DATA_SHARDS = 2
LARGE_SIZE = 64 * MIB
LARGE_COUNT = 40
MIN_LARGE_COUNT = 16  # with fewer, a few jobs that run at once are the whole heal
SMALL_SIZE = 64 << 10
SMALL_COUNT = 200
GET_PAUSE = 0.02
PATIENCE = 600.0

# The shares of the disk's former bytes at which the parts of a heal begin and end.
BEGUN = 0.05
GETS_BEGIN = 0.6
GETS_END = 0.92
HEALED = 0.999


class Heal:
    """Stores the objects that each round heals.

    :param new_body: returns so many bytes.
    :ivar mib: what :meth:`alone` heals.
    """

    def __init__(self, side: Side, new_body: Callable[[int], memoryview], scale: float) -> None:
        count = max(MIN_LARGE_COUNT, round(LARGE_COUNT * scale))
        large = {f"{BUCKET}/heal/large/{number}": new_body(LARGE_SIZE) for number in range(count)}
        self._small = {f"{BUCKET}/heal/small/{number}": new_body(SMALL_SIZE) for number in range(SMALL_COUNT)}
        self._side = side
        self._disk = side.disks[0][-1]
        self._full = count * LARGE_SIZE / DATA_SHARDS
        self.mib = (GETS_BEGIN - BEGUN) * self._full / MIB

        with side.quick_disks():
            rate(side, "PUT", self._small, 16)
            rate(side, "PUT", large, 4)
            side.settle()

    def replace_disk(self) -> None:
        """Empty the disk, and wait until healing has begun."""
        self._side.empty_disk(self._disk)
        self._side.drop_caches()
        self._side.launch()
        self._wait_for(BEGUN)

    def alone(self) -> float:
        """Return the MiB a second that the new disk gets while no client sends a request."""
        before = self._used()
        began = time.monotonic()
        self._wait_for(GETS_BEGIN)
        return (self._used() - before) / MIB / (time.monotonic() - began)

    def beside_gets(self) -> dict[str, float]:
        """Read small objects that no cache holds, one at a time, while the heal goes on.  Returns figures by label."""
        before = self._used()
        began = time.monotonic()
        times = []
        for name in Random(1).sample(list(self._small), SMALL_COUNT):
            times.append(1000 / rate(self._side, "GET", {name: self._small[name]}, 1))
            pause(GET_PAUSE)
            if self._used() >= GETS_END * self._full:
                break

        return {
            "heal beside small GETs, MiB/s": (self._used() - before) / MIB / (time.monotonic() - began),
            "a small GET during the heal, mean, ms": mean(times),  # the median jumps between idle and busy disks
            "a small GET during the heal, 90th percentile, ms": sorted(times)[len(times) * 9 // 10],
        }

    def finish(self) -> None:
        """Wait for the end of the heal, which would take CPU time from the next system's turn."""
        with self._side.quick_disks():
            self._wait_for(HEALED)
            self._side.settle()

    def _wait_for(self, share: float) -> None:
        what = f"{share:.0%} of the heal of {self._side.name}"
        wait(lambda: self._used() >= share * self._full, what, PATIENCE, 0.1, self._side.logs)

    def _used(self) -> int:
        """Return the bytes on the disk, without those of a metadata server."""
        words = ["du", "--summarize", "--block-size=1", "--exclude=meta*", self._disk]
        done = subprocess.run(words, capture_output=True, check=False)  # it fails if a file is renamed meanwhile
        return int(done.stdout.split()[0])
