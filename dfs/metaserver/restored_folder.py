"""A member's folder, made from a backup of the metadata or from nothing (doc/adr/metadata-backup.md).

The chunk servers know more than the backup.  So its tables lose all that the lost history may have overtaken:

- chunk servers, and what they hold.  Each registers anew, and its inventory tells, as after a rebuild.  No replica is
  counted on that is gone, and no order to trim is left;
- uploads and open ranges of ids.  They would expire, and take the files along that they have become since;
- the ends of the trash, of open multipart uploads, and of files by expiry rules;
- numbers of copies that are lower than those found.

The first entry of its log is SkipIds, as after any recovery.  That also stops the mirrors.

Garbage stays, because a file that has ended never returns.  Everything here blocks, and memory holds one page.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import closing
from typing import Any

from attrs import evolve, frozen

from dfs.disk.interfaces import IDisk
from dfs.disk.preallocation import make_folder_for_reserves
from dfs.kv.interfaces import IKeyValueStore, prefix_end
from dfs.kv.state_hash import updated
from dfs.metaserver.apply.chunks.chunks import wanted
from dfs.metaserver.apply.cluster import founding
from dfs.metaserver.apply.cluster.rebuild import draw_skip
from dfs.metaserver.apply.files import past
from dfs.metaserver.apply.files.uploads import LEAP
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.apply.table import encode_command
from dfs.metaserver.cluster.identity import FOUNDING
from dfs.metaserver.config import OpenTables
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.overlay import Overlay
from dfs.metaserver.tables.records import UNENDING_MS, Head, MemberRecord, RebuildRecord
from dfs.metaserver.tables.table import Table
from dfs.metaserver.tables.transaction import Transaction
from dfs.metaserver.tables.walks import first_unfinished
from dfs.protocol.messages.folders import Expiry
from dfs.protocol.redundancy import is_shard
from dfs.raft.config import FEATURE_LEVEL
from dfs.raft.core.types import HardState, SnapshotMark
from dfs.raft.interfaces import ISnapshotSink
from dfs.raft.membership import Configuration, encode_configuration
from dfs.raft.storage.identity import Identity
from dfs.raft.storage.storage import Write, open_storage
from dfs.raft.survivor import epoch_of, go_on_alone

PAGE = 512
NODE_LEAP = 1 << 16
"""Node numbers that are skipped.  A chunk server that has not restarted yet may still use those of the lost history."""

FORGOTTEN: tuple[Table[Any], ...] = (
    schema.NODES, schema.NODE_NAMES, schema.INCARNATIONS, schema.NODE_ADMIN, schema.LABELS, schema.REPLICAS,
    schema.RETIRED, schema.UPLOADS, schema.OPEN_RANGES,
)  # fmt: skip


@frozen
class Held:
    """What the chunk servers say: their founding, and the highest file id and generation of their replicas.

    :ivar copies: by file id, where there is more than one.
    """

    founding: bytes
    file_id: int
    generation: int
    copies: Mapping[int, int]


@frozen
class Restored:
    """:ivar known_below: the tables know all about the files with lower ids, but for those from the first of
        ``unknown`` on and below the second.
    :ivar last_id: files with higher ids were stored after the restore.
    :ivar multiparts: how many open ones no longer end by themselves.
    :ivar expiring: the top folders whose expiry rules were turned off.
    :ivar mirrors: the names of those that now wait for an admin.
    """

    epoch: int
    known_below: int
    unknown: tuple[int, int]
    last_id: int
    multiparts: int
    expiring: tuple[str, ...]
    mirrors: tuple[str, ...]


class RestoredFolder:
    """Whatever lies at ``path`` is replaced.  Raises DiskError, StoreError, RaftError."""

    def __init__(self, disk: IDisk, path: str, cluster_id: bytes, open_tables: OpenTables, engine: str) -> None:
        self._disk, self._path, self._cluster_id = disk, path, cluster_id
        disk.remove_tree(path)
        make_folder_for_reserves(disk, path)
        self._machine = MetadataMachine(open_tables(disk, f"{path}/tables", engine), cluster_id)

    def receive(self) -> ISnapshotSink:
        """A sink for the snapshot stream of a backup.  Its commit compares the records with the state hash."""
        return self._machine.receive_snapshot()

    @property
    def mark(self) -> SnapshotMark:
        """The last entry that the backup covers."""
        return self._machine.applied()

    def chunk_servers(self) -> dict[str, str]:
        """The addresses that the backup has, by name."""
        return {node.name: node.address for _, node in schema.NODES.page(self._machine.store, NODE_LEAP)}

    def finish(self, member: str, held: Held, epoch: int, entropy: Callable[[int], bytes]) -> Restored:
        """Make the folder that of the only voter.  All of it is durable when this returns."""
        store = self._machine.store
        tables = _Tables(store, self._machine.head)
        known_below = first_unfinished(store) if tables.state.head.index else 0
        unknown = _unknown(tables.state.get(schema.REBUILD))
        _keep_copies(tables, held.copies)
        _forget_places(tables)
        multiparts, expiring = _stop_ends(tables)
        mirrors = tuple(name for (name,) in tables.keys(schema.MIRRORS))
        _begin_history(tables.state, held, known_below, unknown, entropy)
        tables.write()
        store.sync()
        head = tables.state.head
        alone = Configuration((member,), cluster=self._cluster_id, level=FEATURE_LEVEL)
        start = Write(HardState(head.term), SnapshotMark(head.index, head.term))
        log, identity = f"{self._path}/raft", Identity(member, self._cluster_id, entropy(16), b"")
        with closing(open_storage(self._disk, log, identity)) as storage:
            storage.write(evolve(start, reset_configuration=encode_configuration(alone)))
        epoch = max(epoch, epoch_of(head.term) + 1)
        epoch = go_on_alone(self._disk, log, member, encode_command(0, draw_skip(entropy, epoch)), epoch)
        last_id = head.incarnation << 48 | head.file_counter
        return Restored(epoch, known_below, unknown, last_id, multiparts, expiring, mirrors)

    def close(self) -> None:
        self._machine.close()


class _Tables:
    """Changes a store as `apply` would, with its hash, a page at a time."""

    def __init__(self, store: IKeyValueStore, head: Head) -> None:
        self._store, self._overlay = store, Overlay(store)
        self.state = Transaction(self._overlay, head)

    def keys(self, table: Table[Any]) -> Iterator[tuple[Any, ...]]:
        """Yield all keys of a table.  Changes are written after each page, which replaces ``state``."""
        start = table.letter
        while pairs := self._store.scan(start, prefix_end(table.letter), PAGE):
            yield from (table.parse(key) for key, _ in pairs)
            self.write()
            start = pairs[-1][0] + b"\0"

    def write(self) -> None:
        head, batch = self.state.head, self._overlay.batch()
        head.hash = updated(head.hash, self._overlay.originals, batch.changes)
        batch.put(schema.HEAD.letter, schema.HEAD.codec.encode(head))
        self._store.apply(batch)
        self._overlay = Overlay(self._store)
        self.state = Transaction(self._overlay, head)


def _unknown(former: RebuildRecord | None) -> tuple[int, int]:
    """The ids whose files all earlier rebuilds may have missed.  One range covers them."""
    if former is None:
        return 0, 0
    first = min(former.known_below, former.unknown_from) if former.unknown_below else former.known_below
    return first, former.file_id + 1


def _keep_copies(tables: _Tables, copies: Mapping[int, int]) -> None:
    """Raise each file's replication to the copies found, or repair would trim those added since the backup."""
    for (file_id,) in tables.keys(schema.FILES):
        if (file := tables.state.file(file_id)) is not None and file.replication < copies.get(file_id, 0):
            tables.state.put_file(file_id, evolve(file, replication=copies[file_id]))


def _forget_places(tables: _Tables) -> None:
    """The older backups go too.  They may have ended since, and the rebuild finds those that have not."""
    for (file_id,) in tables.keys(schema.BACKUPS):
        for table in (schema.BACKUPS, schema.REFERENCES, schema.FILES):
            tables.state.put(table, file_id, None)
    for each in (*FORGOTTEN, schema.WALKS):  # the first leader walks over all files and chunks
        for key in tables.keys(each):
            tables.state.put(each, *key, None)
    tables.state.head.uploads = 0
    for file_id, index in tables.keys(schema.CHUNKS):
        state = tables.state
        chunk, count = state.chunk(file_id, index), wanted(state, file_id, index)
        assert chunk is not None
        if count is None and state.garbage(file_id) is None:
            state.put_chunk(file_id, index, None)
            state.head.chunks -= chunk.committed and not is_shard(index)
        else:
            state.put_chunk(file_id, index, evolve(chunk, nodes=(), tried=()))
        state.put_short(file_id, index, 0, (count or 0) if chunk.committed or is_shard(index) else 0)


def _stop_ends(tables: _Tables) -> tuple[int, tuple[str, ...]]:
    """A file may have been restored since, an upload completed, a rule removed.  See Restored for the result."""
    for _, file_id in tables.keys(schema.WAITING):
        past.spare_in_trash(tables.state, file_id)
    multiparts, expiring = 0, []
    for (upload_id,) in tables.keys(schema.MULTIPARTS):
        if (upload := tables.state.get(schema.MULTIPARTS, upload_id)) is not None and upload.is_open:
            tables.state.put_multipart(upload_id, evolve(upload, active_ms=UNENDING_MS))
            multiparts += 1
    for (folder,) in tables.keys(schema.EXPIRY):
        record = tables.state.get(schema.EXPIRY, folder)
        if record is not None and any(rule.enabled for rule in record.expiry.rules):
            rules = tuple(evolve(rule, enabled=False) for rule in record.expiry.rules)
            tables.state.put(schema.EXPIRY, folder, evolve(record, expiry=Expiry(rules)))
            expiring.append(folder)
    return multiparts, tuple(expiring)


def _begin_history(
    state: Transaction, held: Held, known_below: int, unknown: tuple[int, int], entropy: Callable[[int], bytes]
) -> None:
    """Ids go on above all that the backup and the chunk servers know.  SkipIds then leaps once more."""
    head = state.head
    if is_new := not head.index:
        founding.begin(state, founding.draw(entropy, protected=True))
        head.index = head.term = 1
    issued = head.incarnation << 48 | max(head.file_counter, head.reserved), head.generation
    if is_new and held.file_id:
        issued = 0, 0  # it goes on in the history of the replicas, so that it may delete them
    file_id, generation = max(issued[0], held.file_id) + LEAP, max(issued[1], held.generation) + LEAP
    state.put(schema.REBUILD, RebuildRecord(file_id, generation, known_below, head.stamp, True, *unknown))
    head.incarnation, head.file_counter = divmod(file_id, 1 << 48)
    head.generation, head.reserved = generation, 0
    head.node += NODE_LEAP
    if held.founding or is_new:
        state.put(schema.MEMBERS, FOUNDING, MemberRecord(held.founding or entropy(16)))
