"""One column of bench.mount.jobs: a system, a new mount of it for each round, and what a job costs there."""

import os
import re
import shutil
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from bench.files import AT_ONCE
from bench.mount.trees import Trees, files_of, run
from bench.sides.second_machine import SecondMachine
from bench.sides.serve import Dfs
from bench.sides.side import BUCKET, Side
from dfs.test.harness import pause, require

PAUSE = 1.3  # seconds between two jobs; the kernel keeps attributes for one, unless the mount tells it otherwise
SECONDS = "seconds"


class Ext4(Side):
    """One disk, without a server."""

    name = "ext4"

    def __init__(self) -> None:
        super().__init__((1,))

    def begin(self) -> None:
        """Nothing runs."""

    def mount(self, name: str, flags: Sequence[str] = ()) -> Path:
        return Path(self.disks[0][0])

    def unmount(self, folder: Path) -> None:
        """The disk stays mounted."""


def fill(side: Side, bucket: Path, source: Path) -> None:
    """Copy a local folder into the mounted bucket, with the times of all files that have bytes."""
    if isinstance(side, Dfs):
        side.cluster.dfs("sync", str(source), f"dfs:{BUCKET}/{source.name}", data=b"")
        return

    pairs: list[tuple[str, str]] = []
    shutil.copytree(source, bucket / source.name, copy_function=lambda *pair: pairs.append(pair))
    with ThreadPoolExecutor(AT_ONCE) as pool:
        list(pool.map(lambda pair: shutil.copyfile(*pair), pairs))
        pause(PAUSE)  # SeaweedFS sets the time again when it releases a file
        list(pool.map(lambda pair: shutil.copystat(*pair), (pair for pair in pairs if os.path.getsize(pair[0]))))


class Trial:
    """Times jobs on one system.

    :param checker: the bucket in another mount, which no cache of the timed one can answer for.
    :param flags: of the timed mount.
    :param machine: has the timed mount, if that is not on the servers' machine.
    :param counts_requests: also count the requests and log entries of dfs, which takes two commands for each job.
    :ivar bucket: in the timed mount.
    :ivar folder: an empty folder in it, for the jobs of this round.
    :ivar costs: of the last job, by the name of their table.
    :ivar requests: of the last job, by kind.
    """

    bucket: Path
    folder: Path

    def __init__(
        self,
        side: Side,
        checker: Path,
        trees: Trees,
        flags: Sequence[str],
        machine: SecondMachine | None,
        counts_requests: bool,
    ) -> None:
        self.name = " ".join([side.name, *flags])
        self.side = side
        self.trees = trees
        self.costs: dict[str, float] = {}
        self.requests = Counter[str]()
        self._checker = checker
        self._flags = flags
        self._machine = None if isinstance(side, Ext4) else machine
        self._counts_requests = counts_requests and isinstance(side, Dfs)
        self._ended = 0.0

    @contextmanager
    def round(self, turn: int) -> Iterator[None]:
        """Mount the system anew during the block."""
        name = re.sub(r"\W", "", self.name) + f"-{turn}"
        top = self._machine.mount(self.side, name, self._flags) if self._machine else self.side.mount(name, self._flags)
        try:
            self.bucket = top / BUCKET
            self.folder = self.bucket / name
            self.folder.mkdir(parents=True)
            self.sync()
            yield
        finally:
            self.side.unmount(top)

    def sync(self) -> None:
        """Sync the round's folder, which makes `dfs mount --write-back` store all changes."""
        run("sync", *(["--file-system"] if isinstance(self.side, Ext4) else []), self.folder)

    def _counters(self) -> tuple[Counter[str], dict[str, float]]:
        """Return the requests about files by kind, and the other counts by the name of their table."""
        requests = Counter[str]()
        entries = 0
        if self._counts_requests:
            metrics = self.side.cluster.dfs("metrics", data=b"")
            for kind, count in re.findall(r'^dfs_meta_requests_total.*op="(\w+)".* (\d+)$', metrics, re.MULTILINE):
                if re.search("file|name|part|upload|chunk|extent|folder|recipe|change", kind, re.IGNORECASE):
                    requests[kind] += int(count)
            entries = max(map(int, re.findall(r"^dfs_meta_applied_index\S* (\d+)$", metrics, re.MULTILINE)))
        flushes = sum(drive.counts().flushes for drive in self.side.drives)
        return requests, {"requests to the leader": requests.total(), "log entries": entries, "flushes": flushes}

    @contextmanager
    def timed(self) -> Iterator[None]:
        """Measure the block, and a sync after it."""
        requests, before = self._counters()
        pause(self._ended + PAUSE - time.monotonic())
        cpu = self.side.cpu_seconds()
        began = time.monotonic()
        yield
        self.costs = {SECONDS: time.monotonic() - began}

        self.sync()
        self._ended = time.monotonic()
        self.costs["seconds, with a sync at the end"] = self._ended - began
        self.costs["CPU seconds of servers and mounts"] = self.side.cpu_seconds() - cpu
        self.requests, after = self._counters()
        self.requests -= requests
        self.costs |= {name: after[name] - before[name] for name in after}

    def time(self, *words: str | Path) -> str:
        """Measure a command, and return its output."""
        with self.timed():
            return run(*words)

    def elsewhere(self, name: str) -> Path:
        """Return the path by which the other mount shows this name of the round's folder."""
        return self._checker / self.folder.name / name

    def require_copy(self, name: str, tree: Path) -> None:
        """Compare a tree with its copy in the round's folder."""
        with self.side.quick_disks():
            for each in files_of(tree):
                copy = self.elsewhere(name) / each
                require(copy.read_bytes() == (tree / each).read_bytes(), f"{copy} has other bytes")
