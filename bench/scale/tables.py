"""How long the jobs of `dfs serve` take beside tables with 20 million files.

Prints the table of doc/internals/scale.md.

Uploads would take a day, so the rows are written straight into the tables of the stopped members.  The files are empty:
each has two records and no chunk.  An upload is tried ten times a second during each job, and the longest one is shown.
The tables take about 8 GiB for each member, below TMPDIR.  With the members' reserves, 100 GB must be free there.  A
sparse file under a loop device can pretend that, because reserves are not written.
"""

import argparse
import shutil
import signal
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

from attrs import evolve

from bench.sides.serve import Dfs
from bench.sides.side import BUCKET
from dfs.disk.real import RealDisk
from dfs.kv.convert import convert
from dfs.kv.engines import SEMIDBM, SQLITE
from dfs.kv.folder import StoreFolder, read_marker
from dfs.kv.interfaces import Batch, IKeyValueStore
from dfs.kv.state_hash import updated
from dfs.metaserver.tables.name_row import NameRow, copy_of
from dfs.metaserver.tables.schema import FILES, HEAD, NAMES, USAGE
from dfs.protocol.messages.folders import top_folder
from dfs.raft.core.types import SnapshotMark
from dfs.raft.survivor import open_log
from dfs.test.harness import pause, wait

MODEL = f"{BUCKET}/model"
IN_A_FOLDER = 10_000
LONGEST_JOB = 7200.0


def name_of(number: int) -> str:
    return f"{BUCKET}/{number // IN_A_FOLDER:05}/{number:010}.jpg"


def add_files(store: IKeyValueStore, count: int) -> None:
    """Add ``count`` files that are like MODEL to the tables, and count them in the head, its hash and the usage of the
    bucket.
    """
    head = HEAD.get(store)
    row = NAMES.get(store, MODEL)
    usage = USAGE.get(store, top_folder(MODEL))
    assert head is not None and row is not None and usage is not None
    model = FILES.get(store, row.number)
    assert model is not None
    copy = copy_of(model)
    template = FILES.codec.encode(evolve(model, name=name_of(0)))
    for first in range(0, count, IN_A_FOLDER):
        rows = {}
        for number in range(first, min(count, first + IN_A_FOLDER)):
            name = name_of(number)
            file_id = row.number + (1 << 32) + number
            rows[NAMES.key(name)] = NAMES.codec.encode(NameRow(file_id, copy))
            rows[FILES.key(file_id)] = template.replace(name_of(0).encode(), name.encode())
        head.hash = updated(head.hash, dict.fromkeys(rows), rows)
        store.apply(Batch(dict(rows), dict.fromkeys(rows, False)))
    key = USAGE.key(top_folder(MODEL))
    counted = USAGE.codec.encode(evolve(usage, files=usage.files + count))
    head.files = head.files + count
    head.hash = updated(head.hash, {key: store.get(key)}, {key: counted})
    store.apply(Batch({key: counted, HEAD.key(): HEAD.codec.encode(head)}))


def applied_by(member: Path) -> SnapshotMark:
    with closing(StoreFolder(RealDisk(), f"{member}/tables")) as folder:
        head = HEAD.get(folder.open())
    assert head is not None
    return SnapshotMark(head.index, head.term)


def compact(member: Path, mark: SnapshotMark) -> None:
    """Compact a member's Raft log up to ``mark``.  Otherwise a new member would replay the log from its first entry,
    and lack the files that were added to the tables directly.
    """
    with closing(open_log(RealDisk(), f"{member}/raft")) as log:
        earlier = [entry.payload for entry in log.view().configurations if entry.index <= mark.index]
        log.compact(mark, earlier[-1] if earlier else log.configuration)


def fill(members: list[Path], add: Callable[[IKeyValueStore], None]) -> None:
    """Fill the tables of the member that has applied least, and copy them to the others.  The logs have the rest."""
    members = sorted(members, key=lambda member: applied_by(member).index)
    mark = applied_by(members[0])
    for member in members:
        compact(member, mark)
    first, *others = (member / "tables" for member in members)
    marker = read_marker(RealDisk(), str(first))
    if marker and marker.engine == SEMIDBM:
        convert(str(first), SQLITE)
    with closing(StoreFolder(RealDisk(), str(first))) as folder:
        add(folder.open())
    for other in others:
        shutil.rmtree(other)
        shutil.copytree(first, other)


class Jobs:
    """Runs the jobs of a cluster with large tables, and measures each.

    :ivar rows: of the table.
    """

    def __init__(self, side: Dfs, count: int) -> None:
        self._side = side
        self._count = count
        self.rows: list[str] = []

    def members(self) -> list[Path]:
        return [folder for disk in self._side.disks[0] if (folder := Path(disk, "metadata")).exists()]

    def request(self, method: str, name: str) -> float:
        """Send one S3 request, and return its seconds.  Raises RuntimeError if it fails."""
        began = time.monotonic()
        with closing(HTTPConnection(self._side.hosts[0], self._side.port, timeout=60)) as connection:
            connection.request(method, self._side.links(method, [name])[0], b"")
            if (answer := connection.getresponse()).status != 200:
                raise RuntimeError(f"{method} {name} was answered with {answer.status}: {answer.read()!r}")
        return time.monotonic() - began

    def _upload_until(self, done: threading.Event) -> float:
        longest = self.request("PUT", f"{BUCKET}/meanwhile")
        while not done.wait(0.1):
            longest = max(longest, self.request("PUT", f"{BUCKET}/meanwhile"))
        return longest

    def measure(self, title: str, job: Callable[[], object], is_serving: bool = True) -> None:
        done = threading.Event()
        began = time.monotonic()
        with ThreadPoolExecutor(1) as pool:
            uploads = pool.submit(self._upload_until, done) if is_serving else None
            try:
                job()
            finally:
                done.set()
            seconds = time.monotonic() - began
        longest = f"{uploads.result():.2f}" if uploads else ""
        self.rows.append(f"| {title} | {seconds:,.1f} | {longest} | {self._side.memory():,.0f} |")
        print(self.rows[-1], file=sys.stderr)

    def applied(self) -> list[int]:
        return [member.get("applied") or 0 for member in self._side.command("status")["meta"]]

    def elect(self) -> None:
        self._side.command("meta", "transfer-leader")
        self.request("PUT", f"{BUCKET}/elected")

    def du(self, *argv: str) -> None:
        self._side.command("du", *argv)

    def start_without_a_member(self) -> None:
        self._side.launch()
        self._side.wait_for("PUT", f"{BUCKET}/without-a-member")

    def wait_for_members(self) -> None:
        began = time.monotonic()
        newest = max(self.applied())
        while not (self._side.is_whole() and min(self.applied()) >= newest):
            if (waited := time.monotonic() - began) > LONGEST_JOB:
                raise TimeoutError(f"the member was not replaced:\n{self._side.logs()}")
            pause(2 + waited / 100)  # each look takes a CPU second

    def run(self) -> None:
        side = self._side
        self.request("PUT", MODEL)
        newest = max(self.applied())
        wait(lambda: min(self.applied()) >= newest, "the last member")
        side.stop()
        fill(self.members(), partial(add_files, count=self._count))
        self.measure("start", side.start_again, is_serving=False)
        self.request("HEAD", name_of(self._count - 1))
        self.measure("`dfs status`", lambda: side.command("status"))
        self.measure("election", self.elect)
        self.measure("`dfs du -s BUCKET`", lambda: self.du("-s", BUCKET))
        self.measure("`dfs du` of a folder with 10,000 files", lambda: self.du(name_of(0).rpartition("/")[0]))
        self.measure("`dfs redundancy --wait`", side.settle)
        side.stop()
        shutil.rmtree(self.members()[-1])
        self.measure("start without one member", self.start_without_a_member, is_serving=False)
        self.measure("a lost member is replaced", self.wait_for_members)
        if "differ" in (log := side.logs()):
            raise RuntimeError(f"the new member has other tables:\n{log}")
        self.measure("`dfs meta backup`", lambda: side.command("meta", "backup"))


def main(words: list[str] | None = None) -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.scale.tables", description=__doc__)
    parser.add_argument("--files", type=int, default=20_000_000)
    options = parser.parse_args(words)
    if options.files < 1:
        parser.error("--files must be positive")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that `timeout` leaves no server behind
    with Dfs((4,)) as side:
        side.begin()
        (jobs := Jobs(side, options.files)).run()
    print(f"| with {options.files:,} files | seconds | longest upload meanwhile, s | memory, MiB |\n|---|---|---|---|")
    print("\n".join(jobs.rows))


if __name__ == "__main__":
    main()
