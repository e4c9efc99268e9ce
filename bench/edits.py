"""The rows `edits` of bench.files: what a small change costs in a database or a disk image that has had many.

Each file is written whole, and then gets scattered writes of 4 KiB.  Most of these share an ``fsync``, which shortens
the run.  After 1,000 and after 10,000 of them, some more are timed, each with an ``fsync`` of its own.
"""

import os
import sqlite3
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from functools import partial
from itertools import batched
from pathlib import Path
from random import Random
from typing import Protocol

from bench.sides.side import Side
from dfs.test.harness import pause, require

MIB = 1 << 20
PAGE = 4096
ROW_LENGTH = 4000  # bytes; such a row fills a page of SQLite
AGES = (1000, 10_000)  # scattered writes before the timed ones
MAX_READ = 1 << 30  # bytes of a file that are read back
READS = 2  # the quickest counts, so that fresh and used files both meet the servers' warm caches
SETTLING = 1.5  # seconds for the work that follows a store
COPIES = 3

type Commit = Callable[[int], int]
"""Makes so many scattered writes, and syncs them.  Returns the bytes of the file that changed."""


class EditedFile(Protocol):
    """A file that a program changes in place.  It remembers what it should contain."""

    name: str
    path: Path

    def opened(self) -> AbstractContextManager[Commit]: ...

    def check(self, content: bytearray) -> None:
        """Raises AssertionError unless this is what the file should contain, up to MAX_READ."""


class Image:
    """A disk image of random bytes, without holes."""

    def __init__(self, path: Path, mib: int) -> None:
        self.name = f"image of {mib // 1024} GiB" if mib % 1024 == 0 else f"image of {mib:,} MiB"
        self.path = path
        self._size = mib * MIB
        self._random = Random(mib)
        self._expected = bytearray()

        pool = memoryview(self._random.randbytes(2 * MIB))
        with open(path, "wb") as file:
            for start in self._random.sample(range(MIB), mib):
                file.write(block := pool[start : start + MIB])
                if len(self._expected) < MAX_READ:
                    self._expected += block
            file.flush()
            os.fsync(file)

    @contextmanager
    def opened(self) -> Iterator[Commit]:
        with open(self.path, "r+b", buffering=0) as file:
            yield partial(self._commit, file.fileno())

    def _commit(self, descriptor: int, count: int) -> int:
        for _ in range(count):
            offset = self._random.randrange(0, self._size, PAGE)
            page = self._random.randbytes(PAGE)
            os.pwrite(descriptor, page, offset)
            if offset < MAX_READ:
                self._expected[offset : offset + PAGE] = page
        os.fsync(descriptor)
        return count * PAGE

    def check(self, content: bytearray) -> None:
        require(content == self._expected, f"the {self.name} came back with other bytes")


class Database:
    """A SQLite database at its defaults, so with a rollback journal.  A write replaces one row."""

    def __init__(self, path: Path, mib: int) -> None:
        self.name = f"SQLite database of {mib:,} MiB"
        self.path = path
        self._random = Random(mib)
        self._rows = {key: self._random.randbytes(ROW_LENGTH) for key in range(mib * MIB // PAGE)}

        with closing(sqlite3.connect(path)) as database, database:
            database.execute("create table notes (key integer primary key, note blob)")
            database.executemany("insert into notes values (?, ?)", self._rows.items())

    @contextmanager
    def opened(self) -> Iterator[Commit]:
        with closing(sqlite3.connect(self.path)) as database:
            yield partial(self._commit, database)

    def _commit(self, database: sqlite3.Connection, count: int) -> int:
        with database:
            for key in self._random.choices(range(len(self._rows)), k=count):
                self._rows[key] = self._random.randbytes(ROW_LENGTH)
                database.execute("update notes set note = ? where key = ?", (self._rows[key], key))
        return (count + 1) * PAGE  # the first page counts the commits

    def check(self, content: bytearray) -> None:
        with closing(sqlite3.connect(":memory:")) as database:
            database.deserialize(content)
            rows = dict(database.execute("select key, note from notes"))
        require(rows == self._rows, f"the {self.name} came back with other rows")


FILES: dict[str, tuple[Callable[[Path, int], EditedFile], int]] = {
    "sqlite": (Database, 20),
    "small-image": (Image, 100),
    "large-image": (Image, 10 * 1024),
}
"""The kind of each file, and its MiB."""


class Workload:
    """Edits files on one mount of a system, and reads them through others.

    :param timed: how many writes are timed at each age.
    :param per_sync: how many of the other writes share an ``fsync``.
    """

    def __init__(self, side: Side, timed: int, per_sync: int) -> None:
        self._side = side
        self._timed = timed
        self._per_sync = per_sync
        self._changed = Counter[EditedFile]()
        self._gained = Counter[EditedFile]()
        self._readers = 0

        self.folder = side.mount("writer") / "edits"
        self.folder.mkdir()
        (self.folder / "warm-up").write_bytes(os.urandom(8 * MIB))

    def measure(self, names: list[str], scale: float) -> dict[str, float]:
        """Return the figures for these FILES.  Raises AssertionError if a change does not arrive."""
        files = [FILES[name][0](self.folder / name, max(1, round(FILES[name][1] * scale))) for name in names]
        fresh = self._read(files)
        rows: dict[EditedFile, dict[str, float]] = {file: {"read it fresh, ms": 1000 * fresh[file]} for file in files}

        writes = 0
        for age in (round(each * scale) for each in AGES):
            untimed = max(0, age - writes)
            writes += untimed + self._timed
            for file in files:
                rows[file][f"a synced write after {age:,}, ms"] = 1000 * self._edit(file, untimed)
                print(f"{self._side.name}: the {file.name} has had {writes:,} writes", file=sys.stderr)
            for file, seconds in self._read(files).items():
                rows[file][f"read it after {age:,}, used / fresh"] = seconds / fresh[file]

        for file in files:
            rows[file]["bytes gained for each changed byte"] = self._gained[file] / COPIES / self._changed[file]
        return {f"{file.name}: {row}": value for file in files for row, value in rows[file].items()}

    def _edit(self, file: EditedFile, untimed: int) -> float:
        """Make the untimed writes, and then the timed ones.  Returns the mean seconds of those."""
        before = self._allocated()
        with file.opened() as commit:
            for group in batched(range(untimed), self._per_sync, strict=False):
                self._changed[file] += commit(len(group))
            os.sync()  # noqa: TID251 - no test runs this

            began = time.monotonic()
            for _ in range(self._timed):
                self._changed[file] += commit(1)
            seconds = time.monotonic() - began

        pause(SETTLING)
        self._gained[file] += self._allocated() - before
        return seconds / self._timed

    def _allocated(self) -> int:
        """The bytes that the system's disks hold, with its metadata and what it has preallocated."""
        os.sync()  # noqa: TID251 - no test runs this
        return sum(map(allocated_below, self._side.disks[0]))

    def _read(self, files: list[EditedFile]) -> Mapping[EditedFile, float]:
        """Read and check the files through new mounts, which have nothing cached.  Returns the seconds of each."""
        os.sync()  # noqa: TID251 - no test runs this
        times: dict[EditedFile, list[float]] = {file: [] for file in files}
        for _ in range(READS):
            self._readers += 1
            top = self._side.mount(f"reader-{self._readers}")
            folder = top / self.folder.name
            timed_read(folder / "warm-up")
            for file in files:
                content, seconds = timed_read(folder / file.path.name)
                file.check(content)
                times[file].append(seconds)
            self._side.run("umount", str(top))
        return {file: min(seconds) for file, seconds in times.items()}


def timed_read(path: Path) -> tuple[bytearray, float]:
    """Read a file from its start, up to MAX_READ.  Returns the bytes and the seconds."""
    content = bytearray(b"x") * min(path.stat().st_size, MAX_READ)  # touches the memory beforehand
    began = time.monotonic()
    with open(path, "rb") as file, memoryview(content) as view:
        for start in range(0, len(content), MIB):
            file.readinto(view[start : start + MIB])
    return content, time.monotonic() - began


def allocated_below(folder: str) -> int:
    total = 0
    for path in Path(folder).rglob("*"):
        with suppress(FileNotFoundError):  # the system has just removed it
            total += 512 * path.lstat().st_blocks
    return total
