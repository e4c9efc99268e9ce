"""Reads ahead in a file whose records are asked for in about the order in which they were written.

The files of a folder are uploaded together, and so lie side by side in a segment.  The kernel cannot see that they are
read in order, because each read has a descriptor of its own, and skips the records that other disks serve.  So each
would cost a seek.
"""

import threading
from contextlib import closing, suppress
from typing import NamedTuple

from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk

NEAR = 1 << 20  # bytes between the records of two reads of one run
MIN_STEPS = 3  # reads that go forward before the read-ahead begins; random reads rarely do that
WINDOW = 2 << 20  # bytes that are read ahead, which takes about as long as one seek
MAX_RUNS = 64


class _Run(NamedTuple):
    """The reads in one file that lie near each other.

    :ivar offset: of the latest.
    :ivar steps: how many went forward.
    :ivar fetched: the end of what was read ahead.
    """

    offset: int
    steps: int = 0
    fetched: int = 0


class RecordReadAhead:
    """Follows the reads in the files of one disk.  Any thread may use it."""

    def __init__(self) -> None:
        self._runs: dict[str, _Run] = {}  # by path, the least recently read first
        self._lock = threading.Lock()

    def note(self, disk: IDisk, path: str, offset: int) -> None:
        """Note that a record was read, and have the system fetch what follows if that continues a run.  Blocks."""
        with self._lock:
            wanted = self._advance(path, offset)
        if wanted:
            # The read of each record reports its own error.
            with suppress(DiskError), closing(disk.open(path, writable=False)) as file:
                file.read_ahead(len(wanted), wanted.start)

    def _advance(self, path: str, offset: int) -> range:
        """Add a read to the run of its file, and return the offsets to read ahead."""
        run = self._runs.pop(path, None)
        if run is None or abs(offset - run.offset) > NEAR:
            run = _Run(offset)
        steps = run.steps + (offset > run.offset)

        is_due = steps >= MIN_STEPS and run.fetched - offset < WINDOW // 2
        wanted = range(max(run.fetched, offset), offset + WINDOW) if is_due else range(0)

        if len(self._runs) >= MAX_RUNS:
            del self._runs[next(iter(self._runs))]
        self._runs[path] = _Run(offset, steps, max(run.fetched, wanted.stop))
        return wanted
