"""One system under test: how it is filled, and how a job on it is timed."""

import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from attrs import define, field

from bench.s3.load import Request, connect, send
from bench.s3.programs import Files, run_client
from bench.sides.minio import Minio
from bench.sides.serve import Dfs
from bench.sides.side import Side
from dfs.test.harness import require


def names_in(folder: Path) -> list[str]:
    """Return the names of the files in a folder of :class:`Files`, in the order of a listing."""
    return sorted(str(path.relative_to(folder)) for path in folder.glob("*/*"))


def require_copy(source: Path, copy: Path) -> None:
    """Raise AssertionError unless the copy has each file of the source, with the same bytes."""
    for name in names_in(source):
        is_same = (copy / name).is_file() and (copy / name).read_bytes() == (source / name).read_bytes()
        require(is_same, f"{copy / name} is missing, or has other bytes than were stored")


def store(side: Side, prefix: str, folder: Path) -> None:
    """Upload a folder as rclone does, with the times of its files, but at little cost."""

    def put(name: str) -> None:
        seconds, nanoseconds = divmod((folder / name).stat().st_mtime_ns, 10**9)
        modified = {"x-amz-meta-mtime": f"{seconds}.{nanoseconds:09}"}
        fields = side.signed_fields("PUT", f"{prefix}/{name}", None, more=modified)
        body = memoryview((folder / name).read_bytes())
        with connect(side) as connection:
            send(side, connection, "PUT", [Request(f"/{prefix}/{name}", body, fields)])

    # The others pack files in the order of arrival, so they get rclone's four at once.
    with ThreadPoolExecutor(32 if isinstance(side, Minio) else 4) as pool:
        list(pool.map(put, names_in(folder)))


def gets(side: Side, prefix: str, folder: Path, names: Sequence[str]) -> list[Request]:
    """Return a GET for each of these stored files of a folder."""
    links = side.links("GET", [f"{prefix}/{name}" for name in names])
    return [Request(link, memoryview((folder / name).read_bytes())) for link, name in zip(links, names, strict=True)]


def read(side: Side, requests: Sequence[Request]) -> float:
    """Send GETs one at a time on a new connection, and compare their bytes.  Returns the seconds."""
    began = time.monotonic()
    with connect(side) as connection:
        send(side, connection, "GET", requests)
    return time.monotonic() - began


@define
class Cost:
    """What a job took.

    :ivar seconds: of the job, or the mean of its requests if the row says so.
    :ivar cpu: the servers' seconds.
    :ivar busy: the percentage of the time in which the busiest disk worked.
    """

    seconds: float = 0
    cpu: float = 0
    busy: float = 0
    seeks: int = 0
    flushes: int = 0


@define
class Trial:
    """A system, with what its jobs need.  A job is a function that takes this, and calls :meth:`timed` once.

    :ivar scale: multiplies the number of small files.
    :ivar sorts: the emulated drives sort their waiting reads.
    :ivar turn: the number of the round.
    :ivar cost: of the last job.
    """

    side: Side
    files: Files
    scale: float
    sorts: bool
    turn: int = 0
    cost: Cost = field(factory=Cost)
    _filled: set[str] = field(factory=set)

    def begin(self) -> None:
        """Start the system on new emulated disks."""
        self.side.use_spinning_disks(sorts=self.sorts)
        with self.side.quick_disks():
            self.side.begin()

    def fill(self, bucket: str, write: Callable[[], object]) -> None:
        """Make a bucket and fill it at full speed, unless an earlier job has done so."""
        if bucket not in self._filled:
            with self.side.quick_disks():
                self.side.wait_for("PUT", bucket)
                write()
                self.side.settle()
            self._filled.add(bucket)

    def stored(self, bucket: str, kind: str, scale: float) -> Path:
        """Return a folder of :class:`Files`, which the bucket then holds."""
        folder = self.files.folder(kind, scale)
        self.fill(bucket, lambda: store(self.side, bucket, folder))
        return folder

    def empty_bucket(self, bucket: str) -> str:
        """Make a bucket, and return a prefix in it that this round has not used.  SeaweedFS makes the bucket's volumes
        for its first object, which is not to be timed."""
        self.fill(bucket, lambda: self.side.wait_for("PUT", f"{bucket}/first"))
        return f"{bucket}/{self.turn}"

    def run(self, command: str, for_dfs: str = "", **variables: str) -> str:
        """Run a client's command, and return its output.  Its words are separated by spaces.

        :param for_dfs: the words of the `dfs` command that dfs gets instead.
        """
        if for_dfs and isinstance(self.side, Dfs):
            return self.side.cluster.dfs(*for_dfs.split(), data=b"", code=0, **variables)
        return run_client(self.side, command.split(), **variables)

    def run_cold(self, command: str, for_dfs: str = "", **variables: str) -> str:
        """Like :meth:`run`, but timed, and with a cold cache."""
        self.side.restart_cold()
        with self.timed():
            return self.run(command, for_dfs, **variables)

    @contextmanager
    def timed(self) -> Iterator[None]:
        """Note what the block costs."""
        drives = self.side.drives
        counts_before = [drive.counts() for drive in drives]
        cpu_before = self.side.cpu_seconds()
        began = time.monotonic()
        yield
        seconds = time.monotonic() - began

        counts = [drive.counts() - before for drive, before in zip(drives, counts_before, strict=True)]
        self.cost = Cost(
            seconds,
            cpu=self.side.cpu_seconds() - cpu_before,
            busy=100 * max(each.busy for each in counts) / seconds,
            seeks=sum(each.read_seeks for each in counts),
            flushes=sum(each.flushes for each in counts),
        )
