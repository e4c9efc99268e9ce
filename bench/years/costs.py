"""Measures each job and command of `dfs serve` in a cluster with many phantom objects, which have records but no bytes.

Prints one table for each size; doc/internals/scale.md has them.  The counts are those of all processes while the job
runs, so they include what the leader does in the background meanwhile.  The tables take about 1 KB an object for each
member, and five times that with its reserve, below TMPDIR.
"""

import argparse
import resource
import shutil
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from attrs import frozen

from bench.sides.side import BUCKET
from bench.years.phantoms import PhantomDfs
from bench.years.stand_in import Count, read_counts
from dfs.runtime.disk_names import CHUNKS, METADATA
from dfs.runtime.units import parse_size
from dfs.test.harness import pause, require

MIN_TIMEOUT = 180.0  # seconds for a job, and one more for each hundred objects
NEWER = f"{BUCKET}/newer/"
SHOWN = (Count.FOOTERS, Count.READS, Count.SEEKS, Count.LOOKUPS, Count.ROWS)
HEADINGS = ("footers", "reads", "seeks", "lookups", "rows", "longest turn, ms", "CPU, s", "memory, MiB")

START = "start, with the inventories"
SERVE = "PUT and GET"
CENSUS = "census"
FSCK = "`dfs fsck`"
BACKUP = "`dfs meta backup`"
FROM_MEMBER = "`--recover` from a member, with the inventories"
FROM_BACKUP = "`--recover` from the backup, with the inventories"
REPLACE = "a replaced disk, until the pieces are healed"


@frozen
class Sizes:
    """The sizes of the cluster and of the jobs that are measured.

    :ivar requests: how many objects are stored and read through S3.
    :ivar newer: the files that the base of a recovery lacks.
    :ivar healed: the pieces after which the replacement of a disk is cut short.
    """

    objects: int
    disks: int = 12
    requests: int = 100
    newer: int = 1000
    healed: int = 2000


@frozen
class Cost:
    """The counts, CPU time and memory of one job.

    :ivar memory: the highest proportional set size of all processes of `dfs serve`, in MiB.
    """

    counts: dict[Count, int]
    cpu_seconds: float
    memory: float

    def row(self, job: str) -> str:
        figures = [self.counts[count] for count in SHOWN]
        figures += [round(self.counts[Count.LONGEST_TURN_US] / 1000), round(self.cpu_seconds), round(self.memory)]
        return f"| {job} | {' | '.join(f'{figure:,}' for figure in figures)} |"


class Jobs:
    """Runs the jobs one after the other, on a cluster that has been begun.

    :ivar costs: by job.
    """

    def __init__(self, side: PhantomDfs, sizes: Sizes) -> None:
        self._side = side
        self._sizes = sizes
        self._saved = Path(side.path("saved"))
        self._before: dict[Count, int] = {}  # the counts before the present job
        self.costs: dict[str, Cost] = {}

    def run(self, is_full: bool) -> None:
        side = self._side
        side.add_phantoms(self._sizes.objects)
        with self._measured(START):
            self._start()
            self._wait_for_inventories()
        if is_full:
            with self._measured(CENSUS):
                self._wait(lambda: side.command("status")["health"]["survives"], runs_command=True)
        with self._measured(SERVE):
            self._serve()
        if is_full:
            with self._measured(FSCK):
                side.cluster.dfs("fsck")
        with self._measured(BACKUP):
            side.command("meta", "backup")

        if is_full:
            self._recover_and_replace()
        else:
            self._put_newer_files()
            for member in side.members():
                shutil.rmtree(member)
            self._recover_from_backup()

    def _recover_and_replace(self) -> None:
        """Measure a recovery from a member, one from the backup, and the replacement of a disk.  Each begins with the
        same disks.
        """
        survivor = self._store_newer_files()
        self._put_back([survivor])
        with self._measured(FROM_MEMBER):
            self._recover("goes on from the metadata on")
        self._put_back([])
        self._recover_from_backup()

        self._put_back(sorted(self._saved.glob(f"current/*/{METADATA}")))
        with self._measured(REPLACE):
            self._replace_a_disk()

    def _recover_from_backup(self) -> None:
        with self._measured(FROM_BACKUP):
            self._recover("restored from its backup")

    # ---- measuring

    def _counts(self) -> dict[Count, int]:
        return read_counts(self._side.stand_in_folder)

    def _cpu_seconds(self) -> float:
        """Return the CPU seconds of the servers that run now, and of the commands that have ended."""
        ended = resource.getrusage(resource.RUSAGE_CHILDREN)
        return self._side.cpu_seconds() + ended.ru_utime + ended.ru_stime

    @contextmanager
    def _measured(self, job: str) -> Iterator[None]:
        before = self._before = self._counts()
        cpu_before = self._cpu_seconds()
        memory = [0.0]
        done = threading.Event()

        def watch_memory() -> None:
            while not done.wait(1.0):
                memory.append(self._side.memory())

        watcher = threading.Thread(target=watch_memory)
        watcher.start()
        try:
            yield
        finally:
            done.set()
            watcher.join()

        after = self._counts()
        counts = {count: after[count] - before[count] for count in Count}
        counts[Count.LONGEST_TURN_US] = after[Count.LONGEST_TURN_US]
        self.costs[job] = Cost(counts, self._cpu_seconds() - cpu_before, max(*memory, self._side.memory()))
        print(self.costs[job].row(job), file=sys.stderr)

    def _wait(self, condition: Callable[[], object], runs_command: bool = False) -> None:
        """Poll until a condition holds.  Fails if a server ends, or after a timeout that grows with the number of
        objects.

        :param runs_command: a look takes half a CPU second, so it is made ever more rarely.
        """
        began = time.monotonic()
        timeout = MIN_TIMEOUT + self._sizes.objects / 100
        while not condition():
            waited = time.monotonic() - began
            is_running = all(each.process.poll() is None for each in self._side.running)
            require(is_running and waited < timeout, f"the job has not ended:\n{self._side.logs()}")
            pause(0.5 + waited / 10 if runs_command else 0.1)

    def _wait_for(self, count: Count, amount: int) -> None:
        """Wait until the present job has raised a count by so much."""
        wanted = self._before[count] + amount
        self._wait(lambda: read_counts(self._side.stand_in_folder, keeps_longest=True)[count] >= wanted)

    # ---- the jobs

    def _start(self, *flags: str) -> None:
        side = self._side
        side.running.append(side.boot(0, *flags))
        self._wait(lambda: "Files have" in side.running[-1].out)

    def _wait_for_inventories(self) -> None:
        self._wait_for(Count.INVENTORIES, self._sizes.disks)

    def _serve(self) -> None:
        for method in ("PUT", "GET"):
            for number in range(self._sizes.requests):
                self._side.wait_for(method, f"{BUCKET}/served/{number}")

    def _put_newer_files(self) -> None:
        """Upload the files that the base of a recovery is to lack, and stop the cluster."""
        side = self._side
        local = Path(side.path("newer"))
        for number in range(self._sizes.newer):
            (local / str(number)).write_text(str(number))
        side.cluster.dfs("put", "-r", str(local), NEWER)
        side.stop()

    def _store_newer_files(self) -> Path:
        """Store files that the backup lacks, and save the disks.  Returns a member's folder that lacks them too."""
        side = self._side
        side.wait_until_applied()
        side.stop()
        member = side.members()[0]
        survivor = shutil.copytree(member, self._saved / "older" / member.parent.name / METADATA)

        self._start()
        self._put_newer_files()

        for member in side.members():
            (folder := self._saved / "current" / member.parent.name).mkdir(parents=True)
            member.rename(folder / METADATA)
        for folder in self._state():
            shutil.copytree(folder, self._saved / "state" / folder.name, ignore=_empty_folders)
        return survivor

    def _state(self) -> list[Path]:
        """Return the paths of the disks, and of the folders in which the machine remembers what it has served."""
        return [*map(Path, self._side.disks[0]), *Path(self._side.cluster.folder).glob(".*")]

    def _put_back(self, members: list[Path]) -> None:
        """Put the machine back to where the newer files were just stored, with only these saved members."""
        self._side.stop()
        for folder in self._state():
            _clear(folder)
        shutil.copytree(self._saved / "state", self._side.cluster.folder, dirs_exist_ok=True)
        for member in members:
            member.rename(Path(self._side.cluster.folder, member.parent.name, METADATA))

    def _recover(self, expected: str) -> None:
        side = self._side
        self._start("--recover")
        require(expected in side.running[-1].errors, f"it has used another base:\n{side.logs()}")
        self._wait_for_inventories()
        check = "fsck", "--prefix", NEWER, "--dir", side.cluster.dir
        self._wait(lambda: side.cluster.run_dfs(*check).returncode == 0, runs_command=True)
        listed = len(side.cluster.dfs("ls", "-r", NEWER).splitlines())
        require(listed == self._sizes.newer, f"{listed} of the newer files are back:\n{side.logs()}")

    def _replace_a_disk(self) -> None:
        side = self._side
        lost = next(Path(disk) for disk in reversed(side.disks[0]) if not Path(disk, METADATA).exists())
        shutil.rmtree(lost)
        lost.mkdir()
        self._start()
        self._wait_for(Count.APPENDED, self._sizes.healed)


def _empty_folders(parent: str, names: list[str]) -> list[str]:
    """Return the empty chunk folders among ``names``.  They need no copy, because :func:`_clear` leaves them."""
    if CHUNKS not in Path(parent).parts:
        return []
    return [name for name in names if (path := Path(parent, name)).is_dir() and not any(path.iterdir())]


def _clear(folder: Path) -> None:
    """Empty a folder, except for the folders for chunks.  A disk has 256 of those, and making them anew takes long."""
    for path in list(folder.iterdir()):
        if path.name == CHUNKS:
            for file in [each for each in path.rglob("*") if not each.is_dir()]:
                file.unlink()
        elif path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()


def measure(sizes: Sizes, memory: int = 0, is_full: bool = True) -> dict[str, Cost]:
    """Start a cluster with phantom objects, and return the cost of each job.

    :param memory: the bytes of data that each process may have, or 0.
    :param is_full: False runs only the start, the requests, the backup and the recovery from it.
    """
    with PhantomDfs(sizes.disks) as side:
        if memory:
            side.cluster.dfs_program = ["prlimit", f"--data={memory}", *side.cluster.dfs_program]
        side.begin()
        jobs = Jobs(side, sizes)
        jobs.run(is_full)
    return jobs.costs


def main(words: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.years.costs", description=__doc__)
    parser.add_argument("--objects", type=int, nargs="+", default=[100_000, 1_000_000], help="the sizes")
    parser.add_argument("--memory", type=parse_size, default=0, help="a limit for the data of each process")
    options = parser.parse_args(words)
    if min(options.objects) < 10_000:
        parser.error("--objects must be at least 10000, so that a disk has enough pieces to heal")

    for objects in options.objects:
        costs = measure(Sizes(objects), options.memory)
        print(f"| {objects:,} objects | {' | '.join(HEADINGS)} |\n|---{'|---' * len(HEADINGS)}|")
        print(*(cost.row(job) for job, cost in costs.items()), "", sep="\n", flush=True)


if __name__ == "__main__":
    main()
