"""Builds the data folder of the one member with which a recovery goes on: from another member, from a backup, or from
nothing (doc/adr/lineage.md).

The chunk servers may know more than that base.  So its tables lose all that the lost history may have overtaken:

- of a backup, each replica that its chunk server does not list any more, and the chunk servers that do not answer.  So
  no replica is counted on that is gone, and the inventories have to list only what is new.  No order to trim or to
  drain is left;
- uploads and open ranges of ids.  They would expire, and take the files along that they have become since;
- the ends of the trash, of open multipart uploads, and of files by expiry rules;
- numbers of copies that are lower than those found.

The first entry of its log is SkipIds, which also stops the mirrors.

Garbage stays, because a file that has ended never returns.  Everything here blocks, and memory holds one page.
"""

import enum
from collections import Counter
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from functools import cached_property
from itertools import islice
from typing import Any

from attrs import evolve

from dfs.codec.record import record
from dfs.disk.interfaces import IDisk
from dfs.disk.preallocation import make_folder_for_reserves
from dfs.kv.engines import AUTO
from dfs.kv.interfaces import IKeyValueStore, prefix_end
from dfs.kv.state_hash import updated
from dfs.metaserver import lineage_file
from dfs.metaserver.apply.chunks import garbage
from dfs.metaserver.apply.chunks.chunks import wanted
from dfs.metaserver.apply.cluster import founding, lineage
from dfs.metaserver.apply.cluster.rebuild import draw_skip, unknown_ids
from dfs.metaserver.apply.files import past
from dfs.metaserver.apply.files.uploads import LEAP
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.apply.table import encode_command
from dfs.metaserver.cluster.feature_level import UNDERSTOOD
from dfs.metaserver.cluster.identity import FOUNDING
from dfs.metaserver.config import OpenTables
from dfs.metaserver.damaged_tables import can_be_opened
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.overlay import Overlay
from dfs.metaserver.tables.records import UNENDING_MS, Head, MemberRecord, RebuildRecord, Standing
from dfs.metaserver.tables.table import Table
from dfs.metaserver.tables.transaction import Transaction
from dfs.metaserver.tables.walks import first_unfinished
from dfs.protocol.levels import LEVEL, OLDEST_LEVEL
from dfs.protocol.lineage import Lineage
from dfs.protocol.messages.folders import Expiry
from dfs.protocol.redundancy import DEFAULT_COPIES, is_shard
from dfs.raft.config import FEATURE_LEVEL
from dfs.raft.core.types import HardState, SnapshotMark
from dfs.raft.interfaces import Command, ISnapshotSink
from dfs.raft.membership import Configuration, encode_configuration
from dfs.raft.messages import EntryKind
from dfs.raft.storage.identity import Identity
from dfs.raft.storage.storage import LogStorage, Write, open_storage
from dfs.raft.survivor import entries_after, epoch_of, go_on_alone, open_log
from dfs.runtime.interfaces import Runtime

PAGE = 512
PIECE = 1 << 20
NODE_LEAP = 1 << 16
"""Node numbers that are skipped.  A chunk server that has not restarted yet may still use those of the lost history."""

FORGOTTEN: tuple[Table[Any], ...] = (schema.NODE_ADMIN, schema.LABELS, schema.RETIRED, schema.WALKS)
"""Of a backup.  Without the places of the walks, the first leader goes over all files and chunks."""


@record
class Held:
    """What the chunk servers report for a recovery: their founding id, and the highest file id and generation of their
    replicas.

    :ivar incarnations: of those that have answered.
    """

    founding: bytes
    file_id: int
    generation: int
    incarnations: Container[bytes]


type Replicas = Mapping[bytes, Sequence[tuple[int, int, int, int, int]]]
"""By the incarnation of a chunk server: file id, index, generation, length and number of each of some replicas."""


class Choice(enum.Enum):
    """Whether and why a recovery goes on without a member's folder that has more changes.  That counts as a change
    itself, so that the other branch is never taken for being ahead.
    """

    NONE = "there is no such folder"
    FORCED = "such a folder cannot be used"
    OF_THE_OWNER = "the owner has named the base, so its files keep their names"


@record
class Restored:
    """The outcome of a restore: its new epoch and lineage, which files the tables know, and what was switched off.

    :ivar known_below: the tables know all about the files with lower ids, but for those from the first of
        ``unknown`` on and below the second.
    :ivar last_id: files with higher ids were stored after the restore.
    :ivar multiparts: how many open ones no longer end by themselves.
    :ivar expiring: the top folders whose expiry rules were turned off.
    :ivar mirrors: the names of those that now wait for an admin.
    """

    epoch: int
    lineage: Lineage
    known_below: int
    unknown: tuple[int, int]
    last_id: int
    multiparts: int
    expiring: tuple[str, ...]
    mirrors: tuple[str, ...]


def newest_file_id(disk: IDisk, folder: str, open_tables: OpenTables) -> int:
    """The highest id of a file in the tables of a stopped member, or 0.  Its backups do not count.

    Raises DiskError, StoreError."""
    with ExitStack() as exits:
        exits.callback(disk.lock(f"{folder}/LOCK").release)
        if not can_be_opened(disk, folder):
            return 0
        store = exits.enter_context(closing(open_tables(disk, f"{folder}/tables", AUTO))).open()
        newest = store.scan(schema.FILES.letter, prefix_end(schema.FILES.letter), PAGE, reverse=True)
        ids = (schema.file_id_of(key) for key, _ in newest)
        return next((file_id for file_id in ids if schema.BACKUPS.get(store, file_id) is None), 0)


class RestoredFolder:
    """Builds a member's data folder at ``path`` for a recovery, and replaces whatever lies there.  Raises DiskError,
    StoreError, RaftError.
    """

    def __init__(self, disk: IDisk, path: str, cluster_id: bytes, open_tables: OpenTables, engine: str) -> None:
        self._disk = disk
        self._path = path
        self._cluster_id = cluster_id
        self._open_tables = open_tables
        self._is_of_member = False
        disk.remove_tree(path)
        make_folder_for_reserves(disk, path)
        self._machine = MetadataMachine(open_tables(disk, f"{path}/tables", engine), cluster_id)

    def receive(self) -> ISnapshotSink:
        """A sink for the snapshot stream of a backup.  Its commit compares the records with the state hash."""
        return self._machine.receive_snapshot()

    @property
    def mark(self) -> SnapshotMark:
        """The index and term of the last log entry that the loaded tables cover."""
        return self._machine.applied()

    def chunk_servers(self) -> dict[str, str]:
        """The addresses of the chunk servers in the loaded tables, by name."""
        return {node.name: node.address for _, node in schema.NODES.page(self._machine.store, NODE_LEAP)}

    def copy_member(self, disk: IDisk, folder: str) -> None:
        """Take the tables of a stopped member, and apply the rest of its log.  Raises ValueError too."""
        self._is_of_member = True
        with ExitStack() as exits:
            exits.callback(disk.lock(f"{folder}/LOCK").release)
            log = exits.enter_context(closing(open_log(disk, f"{folder}/raft")))
            if can_be_opened(disk, folder):
                self._copy_tables(disk, f"{folder}/tables")
            mark = self.mark
            if mark.index < log.base.index:
                raise ValueError("its tables end before its log begins")
            is_logged = log.base.index < mark.index <= log.last_index
            if is_logged and log.read(mark.index, mark.index, 0)[0].term != mark.term:
                return  # it was stopped right after it had got these tables from a leader
            self._apply_rest(log)

    def apply_log(self, disk: IDisk, folder: str) -> None:
        """Apply the rest of a stopped member's log, which must go on from the loaded tables.  The result is the state
        of that member, although its own tables are not used.
        """
        self._is_of_member = True
        with ExitStack() as exits:
            exits.callback(disk.lock(f"{folder}/LOCK").release)
            self._apply_rest(exits.enter_context(closing(open_log(disk, f"{folder}/raft"))))

    def _apply_rest(self, log: LogStorage) -> None:
        entries = (each for each in entries_after(log, self.mark.index) if each.kind is not EntryKind.CONFIGURATION)
        while batch := [Command(each.index, each.term, each.payload) for each in islice(entries, PAGE)]:
            self._machine.apply(batch)

    def _copy_tables(self, disk: IDisk, path: str) -> None:
        with closing(self._open_tables(disk, path, AUTO)) as tables:
            original = MetadataMachine(tables, self._cluster_id)
            if original.applied().index:
                with closing(original.open_snapshot()) as source:
                    sink = self.receive()
                    while piece := source.read(PIECE):
                        sink.write(piece)
                    sink.commit()

    @property
    def lineage(self) -> Lineage:
        return self._machine.lineage

    @property
    def wall_ms(self) -> int:
        """The wall time of the last entry, or 0 if the tables do not know it."""
        head = self._machine.head
        return head.wall_offset_ms and head.wall_offset_ms + head.time_ms

    @cached_property
    def _tables(self) -> _Tables:
        """The loaded tables, for changing them.  Use this only once the backup or member is loaded."""
        return _Tables(self._machine.store, self._machine.head)

    def compare(self, after: bytes, upto: bytes, replicas: Replicas) -> None:
        """Correct the loaded tables by the replicas that the chunk servers hold after the position ``after`` and up to
        ``upto``.  Call it for all positions before :meth:`finish`.
        """
        tables = self._tables
        _keep_copies(tables, replicas)
        if not self._is_of_member:
            for incarnation, rows in replicas.items():
                if (node := tables.state.number(schema.INCARNATIONS, incarnation)) is not None:
                    held = {(file_id, index, number) for file_id, index, _, _, number in rows}
                    _forget_replicas(tables, node, after, upto, held)
        tables.write()

    def finish(self, member: str, held: Held, epoch: int, choice: Choice, runtime: Runtime) -> Restored:
        """Turn the folder into that of the cluster's only voter.  All of it is durable when this returns."""
        store = self._machine.store
        entropy = runtime.entropy
        tables = self._tables
        known_below = first_unfinished(store) if tables.state.head.index else 0
        unknown = unknown_ids(tables.state.get(schema.REBUILD))

        _forget_uploads(tables)
        if not self._is_of_member:
            _forget_backups(tables)
            _forget_nodes(tables, held.incarnations)
        multiparts, expiring = _stop_ends(tables)
        for (name,) in tables.keys(schema.MEMBERS):
            if not name.startswith("/"):  # a disk that was put back gives its members these names again
                tables.state.put(schema.MEMBERS, name, None)
        mirrors = tuple(name for (name,) in tables.keys(schema.MIRRORS))

        _begin_history(tables.state, held, known_below, unknown, choice is Choice.OF_THE_OWNER, entropy)
        descent = _begin_run(tables.state, known_below or 1, choice, runtime)
        tables.write()
        store.sync()
        head = tables.state.head

        alone = Configuration((member,), cluster=self._cluster_id, level=FEATURE_LEVEL)
        start = Write(HardState(head.term), SnapshotMark(head.index, head.term))
        log = f"{self._path}/raft"
        identity = Identity(member, self._cluster_id, entropy(16), b"")
        with closing(open_storage(self._disk, log, identity)) as storage:
            storage.write(evolve(start, reset_configuration=encode_configuration(alone)))

        epoch = max(epoch, epoch_of(head.term) + 1)
        epoch = go_on_alone(self._disk, log, member, encode_command(0, draw_skip(entropy, runtime.wall_time())), epoch)
        lineage_file.write_file(self._disk, self._path, descent)
        last_id = head.incarnation << 48 | head.file_counter
        return Restored(epoch, descent, known_below, unknown, last_id, multiparts, expiring, mirrors)

    def close(self) -> None:
        self._machine.close()


class _Tables:
    """Changes a store outside of Raft, a page at a time, and keeps its state hash right as `apply` would."""

    def __init__(self, store: IKeyValueStore, head: Head) -> None:
        self.store = store
        self._overlay = Overlay(store)
        self.state = Transaction(self._overlay, head)

    def keys(self, table: Table[Any], *prefix: Any) -> Iterator[tuple[Any, ...]]:
        """Yield the keys of a table under a prefix.  Changes are written after each page, which replaces ``state``."""
        begin = table.prefix(*prefix)
        return (table.parse(key) for key, _ in self.rows(begin, prefix_end(begin)))

    def rows(self, start: bytes, end: bytes | None) -> Iterator[tuple[bytes, bytes]]:
        """Yield the keys and values of a range, as they were last written.  Changes are written after each page."""
        while pairs := self.store.scan(start, end, PAGE):
            yield from pairs
            self.write()
            start = pairs[-1][0] + b"\0"

    def write(self) -> None:
        head = self.state.head
        batch = self._overlay.batch()
        head.hash = updated(head.hash, self._overlay.originals, batch.changes)
        encoded = schema.HEAD.codec.encode(head)
        if batch.changes or encoded != self.store.get(schema.HEAD.letter):
            batch.put(schema.HEAD.letter, encoded)
            self.store.apply(batch)
        self._overlay = Overlay(self.store)
        self.state = Transaction(self._overlay, head)


def _keep_copies(tables: _Tables, replicas: Replicas) -> None:
    """Raise each file's replication to the copies found, or repair would trim those added since the base."""
    counts = Counter(row[:3] for rows in replicas.values() for row in rows if not is_shard(row[1]))
    copies = {file_id: min(count, DEFAULT_COPIES) for (file_id, _, _), count in reversed(counts.most_common())}
    for file_id, count in sorted(copies.items()):
        file = tables.state.file(file_id) if count > 1 else None
        if file is not None and file.replication < count:
            tables.state.put_file(file_id, evolve(file, replication=count))
            for _, index in tables.keys(schema.CHUNKS, file_id):
                _recount(tables.state, file_id, index)


def _recount(state: Transaction, file_id: int, index: int) -> None:
    """Note whether a chunk has fewer or more replicas than it wants now."""
    if (chunk := state.chunk(file_id, index)) is not None and chunk.committed:
        state.index_replica_count(file_id, index, len(chunk.nodes), wanted(state, file_id, index) or 0)


def _forget_chunks(tables: _Tables, file_id: int) -> None:
    while key := tables.state.first(schema.CHUNKS, file_id):
        chunk = tables.state.chunk(*key)
        assert chunk is not None
        for node in (*chunk.nodes, *chunk.tried, 0):  # a chunk at no node goes too
            garbage.free(tables.state, file_id, key[1], node)


def _forget_uploads(tables: _Tables) -> None:
    """Forget all open uploads.  Their bytes stay on the chunk servers, where the rebuild finds those that have become
    files.
    """
    for (file_id,) in tables.keys(schema.UPLOADS):
        _forget_chunks(tables, file_id)
        tables.state.put(schema.UPLOADS, file_id, None)
    for key in tables.keys(schema.OPEN_RANGES):
        tables.state.put(schema.OPEN_RANGES, *key, None)
    tables.state.head.uploads = 0


def _forget_backups(tables: _Tables) -> None:
    """Forget the older backups.  They may have ended since, and the rebuild finds those that have not."""
    for (file_id,) in tables.keys(schema.BACKUPS):
        _forget_chunks(tables, file_id)
        for table in (schema.BACKUPS, schema.REFERENCES, schema.FILES):
            tables.state.put(table, file_id, None)


def _forget_replicas(
    tables: _Tables, node: int, after: bytes, upto: bytes, held: Container[tuple[int, int, int]]
) -> None:
    """Forget a node's replicas above one position and up to another.

    :param held: file id, index and number of those that stay.
    """
    prefix = schema.REPLICAS.prefix(node)
    for key, value in tables.rows(prefix + after + b"\0", prefix + upto + b"\0"):
        file_id, index = schema.place_of(key)
        if (file_id, index, schema.REPLICAS.codec.decode(value).number) in held:
            continue
        state = tables.state
        state.remove_replica(node, file_id, index)
        if (chunk := state.chunk(file_id, index)) is not None:
            state.put_chunk(file_id, index, evolve(chunk, nodes=tuple(each for each in chunk.nodes if each != node)))
            _recount(state, file_id, index)


def _forget_nodes(tables: _Tables, answering: Container[bytes]) -> None:
    """Forget the chunk servers that do not answer; one that returns registers anew.  The others are recorded as
    alive."""
    for (number,) in tables.keys(schema.NODES):
        node = tables.state.node(number)
        assert node is not None
        if node.incarnation in answering and tables.state.number(schema.NODE_NAMES, node.name) == number:
            tables.state.put_node(number, evolve(node, standing=int(Standing.ALIVE)))
        else:
            _forget_replicas(tables, number, b"", schema.LAST_PLACE, ())
            tables.state.put_node(number, None)

    for table in (schema.NODE_NAMES, schema.INCARNATIONS):
        for key in tables.keys(table):
            if not tables.state.has_node(tables.state.number(table, *key) or 0):
                tables.state.put(table, *key, None)
    for each in FORGOTTEN:
        for key in tables.keys(each):
            tables.state.put(each, *key, None)


def _stop_ends(tables: _Tables) -> tuple[int, tuple[str, ...]]:
    """Stop all automatic deletion: of the trash, of open multipart uploads, and by expiry rules.  In the lost history a
    file may have been restored, an upload completed, or a rule removed.  Returns ``multiparts`` and ``expiring`` of
    Restored.
    """
    for _, file_id in tables.keys(schema.WAITING):
        past.spare_in_trash(tables.state, file_id)
    multiparts = 0
    expiring = []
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


def _begin_run(state: Transaction, first_id: int, choice: Choice, runtime: Runtime) -> Lineage:
    """Begin the recovery's run in the lineage, and pin this release's feature level.  The only member is of this
    release, whatever made the tables.
    """
    head = state.head
    for level in (OLDEST_LEVEL, LEVEL):  # a learner of the previous release sees no pin above its own level
        state.put(schema.MEMBERS, schema.pin_of(level), MemberRecord(UNDERSTOOD))
    state.begin(head.index)
    lineage.begin_run(state, lineage.draw(runtime.entropy, head.time_ms, int(1000 * runtime.wall_time()), first_id))
    if choice is not Choice.NONE:
        head.changes += 1
        head.changed_ms = head.time_ms
    return lineage.lineage_of(head, lineage.read(state).runs)


def _begin_history(
    state: Transaction,
    held: Held,
    known_below: int,
    unknown: tuple[int, int],
    keeps_names: bool,
    entropy: Callable[[int], bytes],
) -> None:
    """Move the counters of ids above all that the backup and the chunk servers know.  SkipIds then leaps once more."""
    head = state.head
    is_new = not head.index
    if is_new:
        founding.begin(state, founding.draw(entropy, protected=True))
        head.index = head.term = 1

    issued = head.incarnation << 48 | max(head.file_counter, head.reserved), head.generation
    if is_new and held.file_id:
        issued = 0, 0  # it goes on in the history of the replicas, so that it may delete them
    file_id = max(issued[0], held.file_id) + LEAP
    generation = max(issued[1], held.generation) + LEAP

    stamp = 0 if keeps_names or not known_below else max(1, head.stamp)
    state.put(schema.REBUILD, RebuildRecord(file_id, generation, known_below, stamp, True, *unknown))
    head.incarnation, head.file_counter = divmod(file_id, 1 << 48)
    head.generation = generation
    head.reserved = 0
    head.node += NODE_LEAP
    if held.founding or is_new:
        state.put(schema.MEMBERS, FOUNDING, MemberRecord(held.founding or entropy(16)))
