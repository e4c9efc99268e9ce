"""Phantom objects: rows in the tables and in the saved indexes of a stopped cluster, without bytes.

The mix is that of doc/internals/scale.md.  Of five objects, three are small and have three copies, and two have one
chunk that is coded 4+2.  That makes 9.6 records and 4.2 replicas an object.  Each is a copy of a real model that holds
only zeros, so :mod:`bench.years.stand_in` can make up any replica from its id.

    with PhantomDfs(disks=12) as side:
        side.begin()
        side.add_phantoms(100_000)
        side.start_again()
"""

import os
import struct
import sys
from collections.abc import Iterator
from itertools import islice
from pathlib import Path

from attrs import evolve

from bench.scale.tables import fill
from bench.sides.serve import Dfs
from bench.sides.side import BUCKET
from bench.years import stand_in
from bench.years.stand_in import Model, Phantoms
from dfs.chunkserver.files import identity, saved_index
from dfs.chunkserver.files.index_block import RECORD, block_of, sum_of
from dfs.chunkserver.files.numbers import RANGE, format_numbers, read_reserved
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.store.index import BLOCK_RECORDS
from dfs.disk.real import RealDisk
from dfs.kv.engines import SQLITE
from dfs.kv.interfaces import Batch, IKeyValueStore
from dfs.kv.state_hash import updated
from dfs.metaserver.apply.cluster.rebuild import last_id
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.name_row import NameRow, copy_of
from dfs.metaserver.tables.records import ChunkRecord, FileRecord, Head, ReplicaRecord
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.redundancy import Scheme, is_shard
from dfs.runtime.disk_names import CHUNKS, METADATA
from dfs.test.harness import wait

SCHEME = Scheme(4, 2)
COPIES = 3
SIZES = (1 << 10, 68 << 10)
"""Of the two models.  The larger one is just long enough to be coded, so that healing writes little."""

MIX = (0, 0, 1, 0, 1)  # the model of each object, in turn
BATCH = 10_000  # objects that are written together
GAP = 1 << 20  # ids that are left below the phantoms, for the log entries that some members have not applied yet
_NUMBER = struct.Struct(">Q")


class PhantomDfs(Dfs):
    """`dfs serve` on one machine, run through :mod:`bench.years.stand_in` so that it can hold phantom objects.  Its
    scrub is off.
    """

    def __init__(self, disks: int = 12, folder: str = "") -> None:
        if disks < SCHEME.pieces:
            raise ValueError(f"phantoms need at least {SCHEME.pieces} disks")
        super().__init__((disks,), folder)
        self.stand_in_folder = self.path("stand-in")
        self.cluster.dfs_program = [sys.executable, "-m", stand_in.__name__]
        self.cluster.environment |= {
            "PYTHONPATH": str(Path(__file__).parents[2]),
            "DFS_SCRUB_PERIOD": "0",
            "DFS_STORE": SQLITE,  # as large tables have it in the default install
            stand_in.FOLDER_VARIABLE: self.stand_in_folder,
        }

    def members(self) -> list[Path]:
        return [folder for disk in self.disks[0] if (folder := Path(disk, METADATA)).exists()]

    def wait_until_applied(self) -> None:
        """Wait until all members have applied what the leader has now."""

        def applied() -> list[int]:
            return [member.get("applied") or 0 for member in self.command("status")["meta"]]

        newest = max(applied())
        wait(lambda: min(applied()) >= newest, "the last member")

    def add_phantoms(self, count: int) -> Phantoms:
        """Give a new, running cluster so many phantoms.  It is stopped afterwards."""
        self.cluster.dfs("redundancy", f"{BUCKET}/", str(SCHEME), "--yes")
        for number, size in enumerate(SIZES):
            self.cluster.dfs("put", "-", _model_name(number), data=bytes(size))
        self.settle()
        self.wait_until_applied()
        self.stop()

        writer = _Writer([f"{disk}/{CHUNKS}" for disk in self.disks[0]], count)
        fill(self.members(), writer.write)
        writer.phantoms.save(self.stand_in_folder)
        return writer.phantoms


def _model_name(number: int) -> str:
    return f"{BUCKET}/model-{number}"


class _Template:
    """The encoded rows of one phantom, in which only the name, the id and the generation have to be replaced.

    :ivar replicas: the disk, index and length of each.
    """

    def __init__(self, file: FileRecord, chunks: dict[int, ChunkRecord], nodes: list[int], first_disk: int) -> None:
        name = Phantoms.name(BUCKET, 0)
        self.size = file.size
        self.file = schema.FILES.codec.encode(evolve(file, name=name)).split(name.encode())
        self.name_row = schema.NAMES.codec.encode(NameRow(0, copy_of(file)))[: -_NUMBER.size]
        self.chunks: list[tuple[int, bytes, bytes]] = []  # the index, and the bytes before and behind the generation
        self.replicas: list[tuple[int, int, int]] = []

        for index, chunk in chunks.items():
            if is_shard(index):
                count = 1
            else:
                count = 0 if chunk.scheme else COPIES
            disks = [(first_disk + len(self.replicas) + at) % len(nodes) for at in range(count)]
            self.replicas += [(disk, index, chunk.length) for disk in disks]
            encoded = schema.CHUNKS.codec.encode(evolve(chunk, nodes=tuple(nodes[disk] for disk in disks), tried=()))
            self.chunks.append((index, encoded[:1], encoded[1 + _NUMBER.size :]))


class _Writer:
    """Writes the rows of the phantoms into one member's tables, and the saved index of each chunk folder."""

    phantoms: Phantoms

    def __init__(self, folders: list[str], count: int) -> None:
        self._disk = RealDisk()
        self._count = count
        self._identities = [identity.read(self._disk, folder) for folder in folders]
        self._layouts = [Layout(folder, self._identities[0].cluster) for folder in folders]
        self._nodes: list[int] = []
        self._templates: list[_Template] = []

    def write(self, store: IKeyValueStore) -> None:
        head = schema.HEAD.get(store)
        assert head is not None
        self._prepare(store, head)

        for first in range(0, self._count, BATCH):
            rows = self._rows(range(first, min(self._count, first + BATCH)))
            head.hash = updated(head.hash, dict.fromkeys(rows), rows)
            store.apply(Batch(dict(rows), dict.fromkeys(rows, False)))

        totals = self._totals(store, head)
        head.hash = updated(head.hash, {key: store.get(key) for key in totals}, totals)
        store.apply(Batch({**totals, schema.HEAD.key(): schema.HEAD.codec.encode(head)}))

    def _prepare(self, store: IKeyValueStore, head: Head) -> None:
        for each in self._identities:
            node = schema.INCARNATIONS.get(store, each.incarnation)
            assert node is not None
            self._nodes.append(node.number)

        originals = [_read_model(store, _model_name(number)) for number in range(len(SIZES))]
        for serial in range(len(MIX) * len(self._nodes)):
            file, chunks = originals[MIX[serial % len(MIX)]]
            self._templates.append(_Template(file, chunks, self._nodes, serial))

        models = [
            Model(file.size, file.chunk_size, file.replication, file.created_ms, SCHEME.parity, _hashes(chunks))
            for file, chunks in originals
        ]
        reserved = max(read_reserved(self._disk, layout.numbers) or 0 for layout in self._layouts)
        first_id = last_id(head) + GAP
        self.phantoms = Phantoms(BUCKET, self._count, first_id, head.generation + GAP, reserved + 1, models, MIX)

    def _rows(self, serials: range) -> dict[bytes, bytes]:
        phantoms = self.phantoms
        version = schema.REPLICAS.codec.encode(ReplicaRecord(0, 0))[:1]
        pack_replica = struct.Struct(">sQI").pack
        rows = {}
        for serial in serials:
            template = self._templates[serial % len(self._templates)]
            name = Phantoms.name(BUCKET, serial).encode()
            file_id = phantoms.first_id + serial
            generation = _NUMBER.pack(phantoms.first_generation + serial)
            rows[schema.NAMES.letter + name] = template.name_row + _NUMBER.pack(file_id)
            rows[schema.FILES.key(file_id)] = name.join(template.file)
            for index, before, behind in template.chunks:
                rows[schema.CHUNKS.key(file_id, index)] = before + generation + behind
            for disk, index, length in template.replicas:
                replica = pack_replica(version, phantoms.first_number + serial, length)
                rows[schema.REPLICAS.key(self._nodes[disk], file_id, index)] = replica
        return dict(sorted(rows.items()))

    def _totals(self, store: IKeyValueStore, head: Head) -> dict[bytes, bytes]:
        """Write the saved indexes, and count the phantoms in the head.  Returns the rows of the other counters."""
        phantoms = self.phantoms
        rows = {}
        for disk, number in enumerate(self._nodes):
            snapshot = self._write_index(disk)
            node = schema.NODES.get(store, number)
            assert node is not None
            counted = node.counted(snapshot.files, snapshot.length, phantoms.first_number + self._count)
            rows[schema.NODES.key(number)] = schema.NODES.codec.encode(counted)

        size = sum(self._templates[serial % len(self._templates)].size for serial in range(self._count))
        folder = top_folder(_model_name(0))
        usage = schema.USAGE.get(store, folder)
        assert usage is not None
        usage = evolve(usage, files=usage.files + self._count, bytes=usage.bytes + size)
        rows[schema.USAGE.key(folder)] = schema.USAGE.codec.encode(usage)

        head.files += self._count
        head.chunks += self._count
        head.file_bytes += size
        head.file_counter = (phantoms.first_id + self._count) % (1 << 48)
        head.generation = phantoms.first_generation + self._count
        return rows

    def _records(self, disk: int) -> Iterator[tuple[bytes, int]]:
        """The records of one disk's index in order, each with the length of its replica."""
        phantoms = self.phantoms
        period = len(self._templates)
        own = [
            (offset, index, length)
            for offset, template in enumerate(self._templates)
            for holder, index, length in template.replicas
            if holder == disk
        ]
        for first in range(0, self._count, period):
            for offset, index, length in own:
                if (serial := first + offset) < self._count:
                    key = phantoms.first_id + serial, index, phantoms.first_generation + serial
                    yield RECORD.pack(*key, length, phantoms.first_number + serial, 0, 0), length

    def _write_index(self, disk: int) -> saved_index.Snapshot:
        """Write the saved index of one disk.  The index lacks the models.  A start finds them, since it reads the
        segments that the index does not know.
        """
        blocks = []
        total = 0
        records = self._records(disk)
        while some := list(islice(records, BLOCK_RECORDS)):
            packed = b"".join(record for record, _ in some)
            blocks.append(block_of(packed, sum_of(packed)))
            total += sum(length for _, length in some)
        snapshot = saved_index.Snapshot(blocks, total, sum(block.size for block in blocks))

        layout = self._layouts[disk]
        reserved = (self.phantoms.first_number + self._count) // RANGE * RANGE + RANGE
        format_numbers(self._disk, layout.numbers, reserved)
        os.makedirs(layout.changed, exist_ok=True)
        end = saved_index.write(self._disk, layout, snapshot, saved_index.Batch(b"", b"", False))
        saved_index.replace(self._disk, layout, end, reserved)
        return snapshot


def _read_model(store: IKeyValueStore, name: str) -> tuple[FileRecord, dict[int, ChunkRecord]]:
    """Read the records of a model object: that of its file, and those of its only chunk and of that chunk's shards, by
    index.
    """
    row = schema.NAMES.get(store, name)
    assert row is not None
    file = schema.FILES.get(store, row.number)
    assert file is not None
    chunks = schema.CHUNKS.page(store, 256, row.number)
    return file, {index: chunk for index, chunk in chunks if chunk.committed}


def _hashes(chunks: dict[int, ChunkRecord]) -> dict[str, str]:
    return {str(index): chunk.sha256.hex() for index, chunk in chunks.items()}
