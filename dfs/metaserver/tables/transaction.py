"""Typed reading and writing of the tables for the commands of one apply.

The rules see nothing of keys and bytes.  They get, change and put records here, and raise a DFSError to refuse: then
everything that the command did is undone.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any

from attrs import evolve

from dfs.codec.record import record
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.name_row import NameRow, copy_of
from dfs.metaserver.tables.overlay import Overlay
from dfs.metaserver.tables.records import (
    AccessRecord,
    EventsAndBalance,
    ExtentList,
    ExtentRecord,
    FileRecord,
    FolderRecord,
    Head,
    MultipartRecord,
    NodeAdminRecord,
    NumberRecord,
    PartRecord,
    ReplicaRecord,
    Standing,
    UnderReplicated,
)
from dfs.metaserver.tables.table import MARK, Table
from dfs.protocol.levels import LEVEL, LEVEL_6, LEVEL_11
from dfs.protocol.messages.audit import AuditedName
from dfs.protocol.messages.folders import SCRATCH, HistorySettings, top_folder
from dfs.protocol.messages.users import MAX_GROUPS, Group
from dfs.protocol.redundancy import Policy
from dfs.protocol.tally import Effect

MAX_EVENTS = 10_000
MAX_TIME_MS = 1 << 62  # of a time that others are added to
_NO_SETTINGS = FolderRecord()


@record
class ShortChunk:
    """An event for the repair planner: a chunk has fewer replicas than wanted, or may have because some are at dead
    nodes.  It is also sent for a shard that has too many.
    """

    file_id: int
    index: int


@record
class NodeChanged:
    """An event: a node's record has changed or was deleted."""

    node: int


@record
class UploadBegan:
    """An event: an upload was begun, or taken over by a writer with this epoch."""

    file_id: int
    epoch: int


@record
class UploadCommitted:
    """An event: an upload has become a file."""

    file_id: int


@record
class FileStored:
    """An event: a file was stored or named that may differ from its folder's redundancy policy."""

    file_id: int


@record
class FileEnded:
    """An event: a file has ended, so its chunks are garbage."""

    file_id: int


@record
class SparePiece:
    """An event: a copy or shard of this chunk was recorded that does not belong to the scheme in force."""

    file_id: int
    index: int


@record
class FileMoved:
    """An event: the bytes of this file may have to follow another folder's redundancy policy now."""

    file_id: int


Event = ShortChunk | SparePiece | FileMoved | FileStored | NodeChanged | UploadBegan | UploadCommitted | FileEnded


def _putter(table: Table[Any]) -> Callable[..., None]:
    """Build the Transaction method that puts the records of one much-used table."""
    key = table.key
    codec = table.codec

    def put(state: Transaction, *parts: Any) -> None:
        state._overlay.put(key(*parts[:-1]), parts[-1], codec)

    return put


class Transaction:
    """Typed access to the tables for the command being applied, with rollback.  ``index`` is that of its log entry.

    :param level: a feature level that is known to be pinned in these tables, which saves looking it up.
    :ivar audited: what the entry has done to names.  A rule adds to it, and dfs.metaserver.apply.audit records it.
    :ivar audit_fields: who asked for the entry, or b"" if it does not say so.
    :ivar former_files, former_rows, former_parts: the records that the entry has replaced, None for one that it has
        added.  dfs.metaserver.apply.files.stored_bytes counts by them.
    """

    def __init__(self, overlay: Overlay, head: Head, level: int = 0) -> None:
        self._overlay = overlay
        self.head = head
        self.index = 0
        self.events: deque[Event] = deque()
        self.audited: list[AuditedName] = []
        self.audit_fields = b""
        self.effects: list[Effect] = []  # of the present entry; no part of the state
        self.has_begun_run = False  # the same
        self.floors: dict[str, int] = {}  # of folders that this command has emptied, and may fill again
        self.former_files: dict[int, FileRecord | None] = {}
        self.former_rows: dict[tuple[int, int], ExtentRecord | None] = {}
        self.former_parts: dict[tuple[int, int], PartRecord | None] = {}
        self._stamp = 0
        self.level = level  # the highest that was found pinned
        self._folder_of: str | None = None
        self._folder = _NO_SETTINGS
        self._default: FolderRecord | None = None
        self._saved = head
        self._saved_events = 0
        self._saved_audited = 0
        self._saved_effects = 0

        # The most frequent calls of all rules go straight to the overlay.
        self.get = overlay.read
        self.file = partial(overlay.read, schema.FILES)
        self.upload = partial(overlay.read, schema.UPLOADS)
        self.garbage = partial(overlay.read, schema.GARBAGE)
        self.extent = partial(overlay.read, schema.EXTENTS)
        self.part = partial(overlay.read, schema.PARTS)
        self.chunk = partial(overlay.read, schema.CHUNKS)
        self.retired = partial(overlay.read, schema.RETIRED)
        self.node = partial(overlay.read, schema.NODES)
        self.account = partial(overlay.read, schema.USERS)

    @classmethod
    def for_reading(cls, store: IKeyValueStore) -> Transaction:
        """
        A transaction for trying a rule before proposing it.  At least one entry must have been applied.  Nothing of it
        reaches the store.
        """
        head = schema.HEAD.get(store)
        assert head is not None
        return cls(Overlay(store), head)

    def begin(self, index: int) -> None:
        """Begin a command of the log entry ``index``: set the savepoint to which :meth:`roll_back` returns."""
        self.index = index
        self._stamp = 0
        self.floors.clear()
        self._overlay.mark()
        self._saved = self.head.copied()
        self._saved_events = len(self.events)
        self._saved_audited = len(self.audited)
        self._saved_effects = len(self.effects)

    def roll_back(self) -> None:
        """Undo the command."""
        self._overlay.roll_back()
        self._folder_of = self._default = None
        self.head = self._saved
        self._stamp = 0
        self.floors.clear()
        del self.effects[self._saved_effects :]
        while len(self.events) > self._saved_events:
            self.events.pop()
        del self.audited[self._saved_audited :]

    def stamp(self) -> int:
        """The stamp (logical timestamp) of the change being made, issued on first use.  Each :meth:`begin` and
        :meth:`next_change` starts another change.
        """
        if not self._stamp:
            head = self.head
            self._stamp = head.stamp = max(head.stamp + 1, head.time_ms * 1000)
            head.first_stamp = head.first_stamp or self._stamp
        return self._stamp

    def next_change(self) -> None:
        self._stamp = 0

    def notify(self, event: Event) -> None:
        """Queue an event for the leader's planners.  Events are not part of the replicated state."""
        self.events.append(event)

    # ---- any table

    def has(self, table: Table[Any], *key: Any) -> bool:
        return self._overlay.has(table.key(*key))

    def put(self, table: Table[Any], *key_and_record: Any) -> None:
        """Store a record.  The arguments are the parts of its key and then the record, or None to delete it."""
        self._overlay.put(table.key(*key_and_record[:-1]), key_and_record[-1], table.codec)

    def add(self, table: Table[Any], *key_and_record: Any) -> None:
        """Like :meth:`put`, but faster, for a key that is known not to be in the table."""
        self._overlay.add(table.key(*key_and_record[:-1]), table.codec, key_and_record[-1])

    def first(self, table: Table[Any], *prefix: Any) -> tuple[Any, ...] | None:
        """The parts of the first key under a prefix."""
        key = self._overlay.first(table.prefix(*prefix))
        return None if key is None else table.parse(key)

    def keys(self, table: Table[Any], limit: int, *prefix: Any, after: tuple[Any, ...] = ()) -> list[tuple[Any, ...]]:
        """The parts of the first keys under a prefix, behind the key ``after`` if that is given."""
        begin = table.prefix(*prefix)
        start = table.key(*after) + b"\0" if after else begin
        return [table.parse(key) for key in self._overlay.keys(begin, start, limit)]

    _write_file = _putter(schema.FILES)
    put_upload = _putter(schema.UPLOADS)
    put_garbage = _putter(schema.GARBAGE)
    _write_extent = _putter(schema.EXTENTS)
    _write_part = _putter(schema.PARTS)
    put_chunk = _putter(schema.CHUNKS)
    put_retired = _putter(schema.RETIRED)
    put_node = _putter(schema.NODES)
    put_account = _putter(schema.USERS)

    # ---- tables that have a default, or that change together

    def groups(self) -> list[Group]:
        return [group for key in self.keys(schema.GROUPS, MAX_GROUPS) if (group := self.get(schema.GROUPS, *key))]

    def number(self, table: Table[NumberRecord], *key: Any) -> int | None:
        record = self.get(table, *key)
        return None if record is None else record.number

    def name(self, name: str) -> int | None:
        """The id of the file that has the name."""
        row = self.get(schema.NAMES, name)
        return None if row is None else row.number

    def put_file(self, file_id: int, file: FileRecord | None) -> None:
        """Store a file's record, and update the copy in its name's row if it has that name."""
        if file is not None and not file.ends_ms and self.name(file.name) == file_id:
            self.put_named_file(file_id, file)
        else:
            self._put_file(file_id, file)

    def _put_file(self, file_id: int, file: FileRecord | None) -> None:
        if self.head.counted_to and file_id not in self.former_files:
            self.former_files[file_id] = self.file(file_id)
        self._write_file(file_id, file)

    def add_file(self, file_id: int, file: FileRecord) -> None:
        """Store the record of a file whose id is known to be new.  This saves a read."""
        if self.head.counted_to:
            self.former_files.setdefault(file_id, None)
        self.add(schema.FILES, file_id, file)

    def put_extent(self, extents: int, number: int, row: ExtentRecord | None) -> None:
        if self.head.counted_to and (extents, number) not in self.former_rows:
            self.former_rows[extents, number] = self.extent(extents, number)
        self._write_extent(extents, number, row)

    def put_part(self, owner: int, number: int, part: PartRecord | None) -> None:
        if self.head.counted_to and (owner, number) not in self.former_parts:
            self.former_parts[owner, number] = self.part(owner, number)
        self._write_part(owner, number, part)

    def put_named_file(self, file_id: int, file: FileRecord) -> None:
        """Store a file, and give it its name."""
        self._put_file(file_id, file)
        self.put(schema.NAMES, file.name, NameRow(file_id, copy_of(file) if self.has_level(LEVEL_6) else b""))

    def names(self, prefix: str, after: str, limit: int) -> list[str]:
        """The first ``limit`` names with a prefix.  Unless ``after`` is "", they follow that name, which must have the
        prefix too.
        """
        return [name for (name,) in self.keys(schema.NAMES, limit, prefix, after=(after,) if after else ())]

    def named_file(self, name: str) -> tuple[int, FileRecord] | None:
        """The file that has the name, with its id."""
        file_id = self.name(name)
        file = None if file_id is None else self.file(file_id)
        return None if file_id is None or file is None else (file_id, file)

    def folder(self, name: str) -> FolderRecord:
        """The record of the top folder that a name lies in."""
        if name != self._folder_of:  # one change of a name asks about six times
            self._folder = self.get(schema.FOLDERS, top_folder(name)) or _NO_SETTINGS
            self._folder_of = name
        return self._folder

    def defaults(self) -> FolderRecord:
        """The record of the folder "", whose redundancy and history settings the buckets inherit."""
        if self._default is None:
            self._default = self.get(schema.FOLDERS, "") or _NO_SETTINGS
        return self._default

    def default_policy(self) -> Policy | None:
        """The policy of the folders that have none of their own."""
        return self.defaults().settings.policy

    def default_history(self, name: str) -> HistorySettings:
        """The history settings that the top folder of a name may inherit.  The scratch folders of dfs inherit none."""
        return _NO_SETTINGS.settings.history if name.startswith(SCRATCH) else self.defaults().settings.history

    def history(self, name: str) -> HistorySettings:
        """The window and the schedules that are in force for a name.  Names outside buckets follow the default."""
        if "/" not in name:
            return (self.defaults() if self.has_level(LEVEL_11) else _NO_SETTINGS).settings.history
        own = self.folder(name).settings.history
        return own.in_force(self.default_history(name)) if self.defaults().default_stamp else own

    def put_folder(self, folder: str, record: FolderRecord) -> None:
        self._folder_of = self._default = None
        self.put(schema.FOLDERS, folder, None if record == _NO_SETTINGS else record)

    def wall_ms(self) -> int:
        """The wall time as the tables know it, for a command that carries none.  Until a leader has recorded its clock,
        this is far in the past.
        """
        return min(self.head.time_ms + self.head.wall_offset_ms, MAX_TIME_MS)

    def extent_list(self, extents: int) -> ExtentList:
        return self.get(schema.EXTENT_LISTS, extents) or ExtentList(0, 0, 0)

    def put_multipart(self, upload_id: int, record: MultipartRecord | None) -> None:
        """Store a multipart upload's record, and update the indexes by name and by last use."""
        for each, mark in ((self.get(schema.MULTIPARTS, upload_id), None), (record, MARK)):
            if each is not None:
                self.put(schema.MULTIPART_USE, each.active_ms, upload_id, mark)
                self.put(schema.OPEN_MULTIPARTS, each.name, upload_id, mark if each.is_open else None)
        self.put(schema.MULTIPARTS, upload_id, record)

    def shards(self, file_id: int, chunk: int) -> list[int]:
        """The indexes of the shards of a chunk that have a record, of any scheme."""
        prefix = schema.shards_of(file_id, chunk)
        return [schema.place_of(key)[1] for key in self._overlay.keys(prefix, prefix, 256)] if prefix else []

    def replica(self, node: int, file_id: int, index: int) -> ReplicaRecord | None:
        return self.get(schema.REPLICAS, node, file_id, index)

    def put_replica(self, node: int, file_id: int, index: int, record: ReplicaRecord) -> None:
        """Record a replica, and count it at its node exactly once."""
        former = self.replica(node, file_id, index)
        if former == record:
            return
        self.put(schema.REPLICAS, node, file_id, index, record)
        if former is None:
            self.count_replicas(node, 1, record.length, record.number)
        else:
            self.count_replicas(node, 0, record.length - former.length, record.number)

    def remove_replica(self, node: int, file_id: int, index: int) -> bool:
        """Remove a replica's record.  Returns whether there was one."""
        former = self.replica(node, file_id, index)
        if former is None:
            return False
        self.put(schema.REPLICAS, node, file_id, index, None)
        self.count_replicas(node, -1, -former.length)
        return True

    def count_replicas(self, node: int, chunks: int, length: int, number: int = 0) -> None:
        record = self.node(node)
        if record is not None:
            self.put_node(node, record.counted(chunks, length, number))

    def index_replica_count(
        self, file_id: int, index: int, recorded: int, wanted: int, may_be_dead: bool = False, had_none: bool = False
    ) -> None:
        """Update the tables of under-replicated and over-replicated chunks for a chunk's number of replicas, and notify
        the planner if it may be short.

        :param may_be_dead: some recorded replicas may be on dead nodes, so the planner is notified in any case.
        :param had_none: no replica was recorded until now, so the chunk was not over-replicated.
        """
        if recorded < wanted:
            self.put(schema.UNDER_REPLICATED, file_id, index, UnderReplicated(recorded, wanted))
        elif self.has(schema.UNDER_REPLICATED, file_id, index):
            self.put(schema.UNDER_REPLICATED, file_id, index, None)
        if 0 < wanted < recorded and self.has_level(LEVEL_6):
            self.put(schema.OVER_REPLICATED, file_id, index, MARK)
        elif not had_none and self.has(schema.OVER_REPLICATED, file_id, index):
            self.put(schema.OVER_REPLICATED, file_id, index, None)
        if recorded < wanted or may_be_dead:
            self.notify(ShortChunk(file_id, index))

    def is_dead(self, node: int) -> bool:
        """Whether a node is recorded as dead, so that its replicas do not count."""
        record = self.node(node)
        return record is not None and record.standing == Standing.DEAD

    def has_node(self, number: int) -> bool:
        return self.has(schema.NODES, number)

    def life(self, number: int) -> NodeAdminRecord:
        return self.get(schema.NODE_ADMIN, number) or NodeAdminRecord()

    def invalidate_drains(self, nodes: tuple[int, ...]) -> None:
        """
        Invalidate the drain checks of these nodes, because a chunk that they hold has changed its replicas.  A drained
        node becomes draining again.
        """
        for number in nodes:
            record = self.node(number)
            if record is None or record.standing not in (Standing.DRAINING, Standing.DRAINED):
                continue
            self.put(schema.NODE_ADMIN, number, evolve(self.life(number), disturbed=self.index))
            if record.standing == Standing.DRAINED:
                self.put_node(number, evolve(record, standing=int(Standing.DRAINING)))
                self.notify(NodeChanged(number))

    def events_and_balance(self) -> EventsAndBalance:
        return self.get(schema.EVENTS_AND_BALANCE) or EventsAndBalance()

    def access(self) -> AccessRecord:
        return self.get(schema.ACCESS) or AccessRecord()

    def has_level(self, level: int) -> bool:
        """Whether all members apply the rules of this level (dfs.metaserver.cluster.feature_level)."""
        if level > self.level:  # from the highest down: where that one is pinned, one lookup answers for all
            pinned = (at for at in range(LEVEL, level - 1, -1) if self.has(schema.MEMBERS, schema.pin_of(at)))
            self.level = next(pinned, self.level)
        return level <= self.level
