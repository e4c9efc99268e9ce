"""The `dfs` command for clusters with phantom objects: `python -m bench.years.stand_in serve ...`.

It differs from the product in two ways.  A chunk server that opens the replica of a phantom gets a file that is made up
from the id: zeros and a footer.  And each process counts its costs in a small file, which :func:`read_counts` adds up.
"""

import enum
import json
import mmap
import os
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from functools import cache, wraps
from pathlib import Path
from typing import Any, cast

from attrs import asdict, frozen
from crc32c import crc32c
from twisted.internet.epollreactor import EPollReactor

from dfs.chunkserver.files import footer
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.reader import ChunkReader
from dfs.chunkserver.store import saved
from dfs.chunkserver.store.packed import PackedReplicas
from dfs.cli import entry
from dfs.disk.interfaces import IDisk
from dfs.disk.real import RealFile
from dfs.kv.snapshot import StoreSnapshot
from dfs.kv.sqlite_store import SqliteStore
from dfs.metaserver.leader.inventories import InventoryTurns
from dfs.protocol.redundancy import ShardLabel, is_shard, piece_length
from dfs.protocol.values import PIECE, ChunkRef, Description, Label
from dfs.runtime.reactors import Loop

FOLDER_VARIABLE = "BENCH_STAND_IN"
"""Names the folder with the description of the phantoms and with the counts."""

IN_A_FOLDER = 10_000


@frozen
class Model:
    """A real object of zeros, of which phantoms are copies.  ``hashes`` are those of its chunk and its shards, in hex,
    by index.
    """

    size: int
    chunk_size: int
    replication: int
    created_ms: int
    parity: int
    hashes: Mapping[str, str]


@frozen
class Phantoms:
    """All phantoms of a cluster.  The id, the generation and the number of their replicas rise by one for each.

    :ivar mix: the model of each, in turn.
    """

    bucket: str
    count: int
    first_id: int
    first_generation: int
    first_number: int
    models: Sequence[Model]
    mix: Sequence[int]

    @staticmethod
    def name(bucket: str, serial: int) -> str:
        return f"{bucket}/phantoms/{serial // IN_A_FOLDER:05}/{serial:010}.jpg"

    def save(self, folder: str) -> None:
        Path(folder, "phantoms.json").write_text(json.dumps(asdict(self)))

    @classmethod
    def load(cls, folder: str) -> Phantoms | None:
        if not (path := Path(folder, "phantoms.json")).exists():
            return None
        fields = json.loads(path.read_text())
        return cls(**{**fields, "models": [Model(**model) for model in fields["models"]]})

    def replica(self, cluster: bytes, ref: ChunkRef) -> bytes | None:
        """The content of a replica's file, or None if that is not a phantom."""
        serial = ref.file_id - self.first_id
        if not 0 <= serial < self.count:
            return None
        model = self.models[self.mix[serial % len(self.mix)]]

        label = Label(self.name(self.bucket, serial), model.size, model.chunk_size, model.replication)
        description = Description(label, True, model.created_ms)
        if is_shard(ref.index):
            description = ShardLabel(model.parity, model.size, bytes.fromhex(model.hashes["0"]), description).encode()

        length = piece_length(ref.index, model.size)
        place = cluster, ref.file_id, ref.index, ref.generation
        sums = bytes.fromhex(model.hashes[str(ref.index)]), _crcs_of_zeros(length)
        made_up = footer.Footer(*place, length, self.first_number + serial, *sums, description=description)
        return bytes(length) + footer.encode(made_up)


@cache
def _crcs_of_zeros(length: int) -> tuple[int, ...]:
    return tuple(crc32c(bytes(min(PIECE, length - at))) for at in range(0, length, PIECE))


class _PhantomFile:
    """Stands in for a disk and for the file of one phantom replica on it, as far as a ChunkReader uses them."""

    def __init__(self, content: bytes) -> None:
        self._content = content

    def open(self, path: str, writable: bool) -> _PhantomFile:
        return self

    def size(self) -> int:
        return len(self._content)

    def pread(self, length: int, offset: int) -> bytes:
        _COUNTS.add(Count.READS)
        _COUNTS.add(Count.SEEKS)
        return self._content[offset : offset + length]

    def distrust_cache(self) -> None:
        """Do nothing, since a phantom file has no cache."""

    def close(self) -> None:
        """Do nothing, since no real file is open."""


# ---- counting


class Count(enum.IntEnum):
    """The counters of a stand-in process.  SQLite reads its file itself, so the reads of the tables are counted as
    lookups and rows.
    """

    FOOTERS = 0  # replicas that were opened
    READS = 1  # of replicas, indexes and logs
    SEEKS = 2  # reads that do not begin where the last one of that open file has ended
    LOOKUPS = 3  # points and ranges that the tables were asked for, with SQLite
    ROWS = 4  # that those ranges and snapshots had
    INVENTORIES = 5  # whole ones
    APPENDED = 6  # records that were written to segments
    LONGEST_TURN_US = 7  # of a reactor, in CPU time of its thread


class _Counts:
    """The counts of this process, in a file that is mapped into memory."""

    def __init__(self) -> None:
        self._values = memoryview(bytearray(8 * len(Count))).cast("Q")

    def open(self, folder: str) -> None:
        with Path(folder, f"{os.getpid()}.counts").open("a+b") as file:
            file.truncate(8 * len(Count))
            self._values = memoryview(mmap.mmap(file.fileno(), 0)).cast("Q")

    def add(self, count: Count, amount: int = 1) -> None:
        self._values[count] += amount

    def raise_to(self, count: Count, value: int) -> None:
        self._values[count] = max(self._values[count], value)


_COUNTS = _Counts()


def read_counts(folder: str, keeps_longest: bool = False) -> dict[Count, int]:
    """Sum the counters of all processes so far.  The longest turn is a maximum, which is reset unless
    ``keeps_longest``.
    """
    totals = dict.fromkeys(Count, 0)
    for path in Path(folder).glob("*.counts"):
        with path.open("r+b") as file:
            values = memoryview(file.read().ljust(8 * len(Count), b"\0")).cast("Q")
            if not keeps_longest:
                os.pwrite(file.fileno(), bytes(8), 8 * Count.LONGEST_TURN_US)
        for count in Count:
            is_sum = count is not Count.LONGEST_TURN_US
            totals[count] = totals[count] + values[count] if is_sum else max(totals[count], values[count])
    return totals


def _wrap(owner: type, name: str, wrapper: Callable[..., Any]) -> None:
    """Replace a method.  The wrapper gets the original before the arguments."""
    original = getattr(owner, name)

    @wraps(original)
    def method(*arguments: Any, **options: Any) -> Any:
        return wrapper(original, *arguments, **options)

    setattr(owner, name, method)


def _count_read(pread: Callable[..., bytes], file: RealFile, length: int, offset: int) -> bytes:
    content = pread(file, length, offset)
    _COUNTS.add(Count.READS)
    _COUNTS.add(Count.SEEKS, vars(file).get("read_to") != offset)
    vars(file)["read_to"] = offset + len(content)
    return content


def _count_point(get: Callable[..., bytes | None], store: SqliteStore, key: bytes) -> bytes | None:
    _COUNTS.add(Count.LOOKUPS)
    return get(store, key)


def _count_range(scan: Callable[..., list[Any]], *arguments: Any, **options: Any) -> list[Any]:
    rows = scan(*arguments, **options)
    _COUNTS.add(Count.LOOKUPS)
    _COUNTS.add(Count.ROWS, len(rows))
    return rows


def _count_inventory(end_if_whole: Callable[..., bool], *arguments: Any) -> bool:
    is_whole = end_if_whole(*arguments)
    _COUNTS.add(Count.INVENTORIES, is_whole)
    return is_whole


def _count_appended(grown: Callable[..., None], *arguments: Any) -> None:
    grown(*arguments)
    _COUNTS.add(Count.APPENDED)


def _time_turn(turn: Callable[..., None], *arguments: Any) -> None:
    began = time.thread_time_ns()
    turn(*arguments)
    _COUNTS.raise_to(Count.LONGEST_TURN_US, (time.thread_time_ns() - began) // 1000)


def install(folder: str) -> None:
    """Make this process and its forks answer for phantom replicas, and count their work."""
    phantoms = Phantoms.load(folder)

    def open_replica(
        original: Callable[..., None],
        reader: ChunkReader,
        disk: IDisk,
        layout: Layout,
        ref: ChunkRef,
        where: object = None,
        from_disk: bool = False,
    ) -> None:
        _COUNTS.add(Count.FOOTERS)
        is_unplaced = where is None  # a phantom that was healed is real, and lies in a segment
        if phantoms and is_unplaced and (content := phantoms.replica(layout.cluster, ref)):
            disk = cast("IDisk", _PhantomFile(content))
        original(reader, disk, layout, ref, where, from_disk)

    _wrap(ChunkReader, "__init__", open_replica)
    if phantoms:
        saved.MIN_FILES_TO_SKIP_LISTING = 0  # a start with few files would list the folders, and miss the phantoms

    _COUNTS.open(folder)
    os.register_at_fork(after_in_child=lambda: _COUNTS.open(folder))
    _wrap(RealFile, "pread", _count_read)
    _wrap(SqliteStore, "get", _count_point)
    _wrap(SqliteStore, "scan", _count_range)
    _wrap(StoreSnapshot, "read", _count_range)
    _wrap(InventoryTurns, "end_if_whole", _count_inventory)
    _wrap(PackedReplicas, "grown", _count_appended)
    _wrap(Loop, "run_once", _time_turn)
    _wrap(EPollReactor, "doIteration", _time_turn)
    _wrap(EPollReactor, "runUntilCurrent", _time_turn)


if __name__ == "__main__":
    install(os.environ[FOLDER_VARIABLE])
    sys.exit(entry.main())
