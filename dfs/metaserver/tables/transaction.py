"""Typed reading and writing of the tables for the commands of one apply.

The rules (uploads, chunks, files, nodes, garbage, sessions) see nothing of keys and bytes; they get, change and put
records here, and raise a DFSError to refuse: then everything that the command did is undone.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

from attrs import evolve, frozen

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import keys as tables
from dfs.metaserver.tables.accounts import AccessRecord, AccountRecord, access_codec, account_codec
from dfs.metaserver.tables.overlay import Overlay
from dfs.metaserver.tables.records import (
    CareRecord,
    ChunkRecord,
    EventRecord,
    ExpiryRecord,
    ExtentList,
    ExtentRecord,
    FileRecord,
    GarbageRecord,
    Head,
    LifeRecord,
    MemberRecord,
    MultipartRecord,
    NodeRecord,
    NumberRecord,
    PartRecord,
    RangeRecord,
    RebuildRecord,
    RenameRecord,
    ReplicaRecord,
    RetiredRecord,
    ShortRecord,
    Standing,
    UploadRecord,
    UsageRecord,
    care_codec,
    chunk_codec,
    event_codec,
    expiry_codec,
    extent_codec,
    extent_list_codec,
    file_codec,
    garbage_codec,
    head_codec,
    life_codec,
    member_codec,
    multipart_codec,
    node_codec,
    number_codec,
    part_codec,
    range_codec,
    rebuild_codec,
    rename_codec,
    replica_codec,
    retired_codec,
    short_codec,
    upload_codec,
    usage_codec,
)
from dfs.protocol.errors import QuotaExceeded
from dfs.protocol.messages import DurableReplica
from dfs.protocol.messages.folders import top_folder

MAX_EVENTS = 10_000


@frozen
class ShortChunk:
    """A chunk has fewer replicas than wanted now, or may have, as some are recorded at dead nodes."""

    file_id: int
    index: int


@frozen
class NodeChanged:
    """A node's record is another one, or gone."""

    node: int


@frozen
class UploadBegan:
    """An upload was begun, or taken over by a writer with this epoch."""

    file_id: int
    epoch: int


@frozen
class UploadCommitted:
    """An upload has become a file."""

    file_id: int


@frozen
class FileEnded:
    """There is new garbage."""

    file_id: int


Event = ShortChunk | NodeChanged | UploadBegan | UploadCommitted | FileEnded


class Transaction:
    """The state as the current command sees it.  ``index`` is that of its log entry."""

    def __init__(self, overlay: Overlay, head: Head) -> None:
        self._overlay = overlay
        self.head = head
        self.index = 0
        self.events: deque[Event] = deque()
        self.accounts_changed = False
        self._saved = head
        self._saved_events = 0

    @classmethod
    def for_reading(cls, store: IKeyValueStore) -> Transaction:
        """For asking a rule beforehand, once an entry was applied.  Nothing of it reaches the store."""
        overlay = Overlay(store)
        head = overlay.read(tables.HEAD, head_codec)
        assert head is not None
        return cls(overlay, head)

    def begin(self, index: int) -> None:
        """A command begins: what follows can be undone up to here."""
        self.index = index
        self._overlay.mark()
        self._saved = self.head.copied()
        self._saved_events = len(self.events)

    def roll_back(self) -> None:
        """Undo the command."""
        self._overlay.roll_back()
        self.head = self._saved
        while len(self.events) > self._saved_events:
            self.events.pop()

    def tell(self, event: Event) -> None:
        """Note for the leader's planner; no part of the state."""
        self.events.append(event)

    def _number(self, key: bytes) -> int | None:
        record = self._overlay.read(key, number_codec)
        return None if record is None else record.number

    # ---- names, files, uploads, garbage

    def name(self, name: str) -> int | None:
        record = self._overlay.read(tables.name_key(name), number_codec)
        return None if record is None else record.number

    def names(self, prefix: str, after: str, limit: int) -> list[str]:
        """The first names with a prefix; behind ``after``, which has it too, unless that is ""."""
        begin = tables.name_key(prefix)
        start = tables.name_key(after) + b"\x00" if after else begin
        return [key[1:].decode() for key in self._overlay.keys(begin, start, limit)]

    def link(self, file_id: int, file: FileRecord, within_folder: bool = False) -> None:
        """The file's name, which is free, appears and is counted.  Raises QuotaExceeded.

        :param within_folder: the file only moves within its top folder, which no quota forbids.
        """
        if self.count_usage(file.name, 1, file.size) and file.size and not within_folder:
            self.check_quota(file.name, 0)
        self._overlay.write(tables.name_key(file.name), number_codec, NumberRecord(file_id))
        self.head.files += 1
        self.head.file_bytes += file.size

    def unlink(self, file: FileRecord) -> None:
        """The file's name goes."""
        self.count_usage(file.name, -1, -file.size)
        self._overlay.put(tables.name_key(file.name), None)
        self.head.files -= 1
        self.head.file_bytes -= file.size

    def file(self, file_id: int) -> FileRecord | None:
        return self._overlay.read(tables.file_key(file_id), file_codec)

    def put_file(self, file_id: int, record: FileRecord | None) -> None:
        self._overlay.write(tables.file_key(file_id), file_codec, record)

    def upload(self, file_id: int) -> UploadRecord | None:
        return self._overlay.read(tables.upload_key(file_id), upload_codec)

    def put_upload(self, file_id: int, record: UploadRecord | None) -> None:
        self._overlay.write(tables.upload_key(file_id), upload_codec, record)

    def range(self, table: bytes, first: int) -> RangeRecord | None:
        return self._overlay.read(tables.range_key(table, first), range_codec)

    def put_range(self, table: bytes, first: int, record: RangeRecord | None) -> None:
        self._overlay.write(tables.range_key(table, first), range_codec, record)

    def put_waiting(self, file_id: int, record: FileRecord, is_waiting: bool) -> None:
        """A deleted file begins to wait until ``record.ends_ms``, or does no more."""
        self._overlay.put(tables.waiting_key(record.ends_ms, file_id), b"\x01" if is_waiting else None)
        self.head.waiting += 1 if is_waiting else -1
        self.head.waiting_bytes += record.size if is_waiting else -record.size

    def extent(self, extents: int, row: int) -> ExtentRecord | None:
        return self._overlay.read(tables.extent_key(extents, row), extent_codec)

    def put_extent(self, extents: int, row: int, record: ExtentRecord | None) -> None:
        self._overlay.write(tables.extent_key(extents, row), extent_codec, record)

    def extent_list(self, extents: int) -> ExtentList:
        return self._overlay.read(tables.extent_list_key(extents), extent_list_codec) or ExtentList(0, 0, 0)

    def put_extent_list(self, extents: int, record: ExtentList | None) -> None:
        self._overlay.write(tables.extent_list_key(extents), extent_list_codec, record)

    def references(self, file_id: int) -> int:
        """How many rows refer to this content."""
        record = self._overlay.read(tables.references_key(file_id), number_codec)
        return 0 if record is None else record.number

    def put_references(self, file_id: int, count: int) -> None:
        self._overlay.write(tables.references_key(file_id), number_codec, NumberRecord(count) if count else None)

    def has_ended_list(self, extents: int) -> bool:
        """Whether it waits to be taken apart."""
        return self._overlay.has(tables.ended_list_key(extents))

    def put_ended_list(self, extents: int, is_waiting: bool) -> None:
        self._overlay.put(tables.ended_list_key(extents), b"\x01" if is_waiting else None)

    def garbage(self, file_id: int) -> GarbageRecord | None:
        return self._overlay.read(tables.garbage_key(file_id), garbage_codec)

    def put_garbage(self, file_id: int, record: GarbageRecord | None) -> None:
        self._overlay.write(tables.garbage_key(file_id), garbage_codec, record)

    def rebuild(self) -> RebuildRecord | None:
        return self._overlay.read(tables.REBUILD, rebuild_codec)

    def put_rebuild(self, record: RebuildRecord) -> None:
        self._overlay.write(tables.REBUILD, rebuild_codec, record)

    def deleted(self, file_id: int) -> bool:
        """Whether it is a recovered file that was deleted."""
        return self._overlay.has(tables.deleted_key(file_id))

    def put_deleted(self, file_id: int) -> None:
        self._overlay.write(tables.deleted_key(file_id), number_codec, NumberRecord(self.index))

    # ---- folders

    def usage(self, folder: str) -> UsageRecord:
        return self._overlay.read(tables.USAGE + folder.encode(), usage_codec) or UsageRecord()

    def put_usage(self, folder: str, record: UsageRecord) -> None:
        is_needed = record.files or record.quota is not None
        self._overlay.write(tables.USAGE + folder.encode(), usage_codec, record if is_needed else None)

    def count_usage(self, name: str, files: int, size: int) -> bool:
        """Add to the usage of the name's top folder, if that covers the name yet; whether a quota applies."""
        if name.encode() > (self._overlay.get(tables.COUNTED) or b""):
            return False
        folder = top_folder(name)
        usage = self.usage(folder)
        self.put_usage(folder, UsageRecord(usage.files + files, usage.bytes + size, usage.quota))
        return usage.quota is not None

    def fits(self, name: str, size: int) -> bool:
        """Whether the quota of the name's top folder allows so many bytes more."""
        usage = self.usage(top_folder(name))
        return usage.quota is None or usage.bytes + size <= usage.quota

    def check_quota(self, name: str, size: int) -> None:
        """Raises QuotaExceeded unless so many bytes more fit."""
        if not self.fits(name, size):
            usage = self.usage(top_folder(name))
            raise QuotaExceeded(
                f"with this file its folder would hold {usage.bytes + size:,} bytes, and the quota is {usage.quota:,}",
                hint="delete files there, or raise the quota with `dfs quota set`",
            )

    def renames(self, limit: int) -> dict[int, RenameRecord]:
        """By number."""
        found = self._overlay.keys(tables.RENAMES, tables.RENAMES, limit)
        return {tables.sequence_of(key): record for key in found if (record := self._overlay.read(key, rename_codec))}

    def put_rename(self, number: int, record: RenameRecord | None) -> None:
        self._overlay.write(tables.rename_key(number), rename_codec, record)

    def expiry(self, folder: str) -> ExpiryRecord | None:
        return self._overlay.read(tables.EXPIRY + folder.encode(), expiry_codec)

    def put_expiry(self, folder: str, record: ExpiryRecord | None) -> None:
        self._overlay.write(tables.EXPIRY + folder.encode(), expiry_codec, record)

    # ---- multipart uploads

    def multipart(self, upload_id: int) -> MultipartRecord | None:
        return self._overlay.read(tables.multipart_key(upload_id), multipart_codec)

    def put_multipart(self, upload_id: int, record: MultipartRecord | None) -> None:
        """With its entries by name and by last use."""
        for each, mark in ((self.multipart(upload_id), None), (record, b"\x01")):
            if each is not None:
                self._overlay.put(tables.multipart_activity_key(each.active_ms, upload_id), mark)
                self._overlay.put(tables.open_multipart_key(each.name, upload_id), mark if each.is_open else None)
        self._overlay.write(tables.multipart_key(upload_id), multipart_codec, record)

    def part(self, upload_id: int, number: int) -> PartRecord | None:
        return self._overlay.read(tables.part_key(upload_id, number), part_codec)

    def put_part(self, upload_id: int, number: int, record: PartRecord | None) -> None:
        self._overlay.write(tables.part_key(upload_id, number), part_codec, record)

    def part_numbers(self, upload_id: int, limit: int) -> list[int]:
        """The lowest ones."""
        found = self._overlay.keys(tables.parts_of(upload_id), tables.part_key(upload_id, 0), limit)
        return [tables.place_of(key)[1] for key in found]

    # ---- chunks and replicas

    def add_upload(self, file_id: int, record: UploadRecord) -> None:
        """Under an id that was just issued."""
        self._overlay.add(tables.upload_key(file_id), upload_codec, record)

    def add_file(self, file_id: int, file: FileRecord, chunk: ChunkRecord, replicas: Sequence[DurableReplica]) -> None:
        """A file of one chunk, under a free name and an id that has no records.  The caller counts the replicas."""
        overlay = self._overlay
        overlay.add(tables.chunk_key(file_id, 0), chunk_codec, chunk)
        for replica in replicas:
            record = ReplicaRecord(replica.number, chunk.length)
            overlay.add(tables.replica_key(replica.node, file_id, 0), replica_codec, record)
        overlay.add(tables.file_key(file_id), file_codec, file)
        self.link(file_id, file)
        self.head.chunks += 1

    def chunk(self, file_id: int, index: int) -> ChunkRecord | None:
        return self._overlay.read(tables.chunk_key(file_id, index), chunk_codec)

    def put_chunk(self, file_id: int, index: int, record: ChunkRecord | None) -> None:
        self._overlay.write(tables.chunk_key(file_id, index), chunk_codec, record)

    def has_chunks(self, file_id: int) -> bool:
        return self._overlay.first(tables.chunks_of(file_id)) is not None

    def replica(self, node: int, file_id: int, index: int) -> ReplicaRecord | None:
        return self._overlay.read(tables.replica_key(node, file_id, index), replica_codec)

    def put_replica(self, node: int, file_id: int, index: int, record: ReplicaRecord) -> None:
        """Record it and count it at its node (once)."""
        former = self.replica(node, file_id, index)
        if former == record:
            return
        self._overlay.write(tables.replica_key(node, file_id, index), replica_codec, record)
        if former is None:
            self.count_replicas(node, 1, record.length, record.number)
        else:
            self.count_replicas(node, 0, record.length - former.length, record.number)

    def remove_replica(self, node: int, file_id: int, index: int) -> bool:
        """Whether it was recorded."""
        former = self.replica(node, file_id, index)
        if former is None:
            return False
        self._overlay.put(tables.replica_key(node, file_id, index), None)
        self.count_replicas(node, -1, -former.length)
        return True

    def count_replicas(self, node: int, chunks: int, length: int, number: int = 0) -> None:
        record = self.node(node)
        if record is not None:
            self.put_node(node, record.counted(chunks, length, number))

    def put_short(self, file_id: int, index: int, recorded: int, wanted: int, may_be_dead: bool = False) -> None:
        """Keep the table of short chunks true: a record where ``recorded`` is below ``wanted``, none else.

        :param may_be_dead: some of those recorded, and nobody would look for its sake: it is told of all the same.
        """
        key = tables.short_key(file_id, index)
        if recorded < wanted:
            self._overlay.write(key, short_codec, ShortRecord(recorded, wanted))
        elif self._overlay.has(key):
            self._overlay.put(key, None)
        if recorded < wanted or may_be_dead:
            self.tell(ShortChunk(file_id, index))

    def is_dead(self, node: int) -> bool:
        """Whether its replicas do not count now."""
        record = self.node(node)
        return record is not None and record.standing == Standing.DEAD

    # ---- nodes and members

    def has_node(self, number: int) -> bool:
        return self._overlay.has(tables.node_key(number))

    def node(self, number: int) -> NodeRecord | None:
        return self._overlay.read(tables.node_key(number), node_codec)

    def put_node(self, number: int, record: NodeRecord) -> None:
        self._overlay.write(tables.node_key(number), node_codec, record)

    def node_of_name(self, name: str) -> int | None:
        return self._number(tables.node_name_key(name))

    def node_of_incarnation(self, incarnation: bytes) -> int | None:
        return self._number(tables.incarnation_key(incarnation))

    def name_node(self, name: str, number: int) -> None:
        self._overlay.write(tables.node_name_key(name), number_codec, NumberRecord(number))

    def pin_node(self, incarnation: bytes, number: int) -> None:
        self._overlay.write(tables.incarnation_key(incarnation), number_codec, NumberRecord(number))

    def remove_node(self, number: int, record: NodeRecord) -> None:
        """Every trace of it, but its number and its folder's incarnation, which never return."""
        self._overlay.put(tables.node_key(number), None)
        self._overlay.put(tables.life_key(number), None)
        if self.node_of_name(record.name) == number:
            self._overlay.put(tables.node_name_key(record.name), None)

    # ---- nodes' lives, moves, events

    def life(self, number: int) -> LifeRecord:
        return self._overlay.read(tables.life_key(number), life_codec) or LifeRecord()

    def put_life(self, number: int, record: LifeRecord) -> None:
        self._overlay.write(tables.life_key(number), life_codec, record)

    def disturb(self, nodes: tuple[int, ...]) -> None:
        """A chunk that these nodes hold changed its replicas: whoever found one of them drained must look again.  One
        that was drained already is draining anew."""
        for number in nodes:
            record = self.node(number)
            if record is None or record.standing not in (Standing.DRAINING, Standing.DRAINED):
                continue
            self.put_life(number, evolve(self.life(number), disturbed=self.index))
            if record.standing == Standing.DRAINED:
                self.put_node(number, evolve(record, standing=int(Standing.DRAINING)))
                self.tell(NodeChanged(number))

    def retired(self, node: int, file_id: int, index: int) -> RetiredRecord | None:
        return self._overlay.read(tables.retired_key(node, file_id, index), retired_codec)

    def put_retired(self, node: int, file_id: int, index: int, record: RetiredRecord | None) -> None:
        key = tables.retired_key(node, file_id, index)
        if record is not None:
            self._overlay.write(key, retired_codec, record)
        elif self._overlay.has(key):
            self._overlay.put(key, None)

    def first_retired(self, node: int) -> tuple[int, int] | None:
        """(file id, index) of one of the node's retired replicas."""
        key = self._overlay.first(tables.retired_of(node))
        return None if key is None else tables.place_of(key)

    def care(self) -> CareRecord:
        return self._overlay.read(tables.CARE, care_codec) or CareRecord()

    def put_care(self, record: CareRecord) -> None:
        self._overlay.write(tables.CARE, care_codec, record)

    def put_event(self, sequence: int, record: EventRecord | None) -> None:
        self._overlay.write(tables.event_key(sequence), event_codec, record)

    def member(self, name: str) -> MemberRecord | None:
        return self._overlay.read(tables.member_key(name), member_codec)

    def has_level(self, level: int) -> bool:
        """Whether all members understand this level (dfs.metaserver.cluster.feature_level)."""
        pins = tables.member_key("/commands-")
        return bool(self._overlay.keys(pins, pins + b"%d" % level, 1))

    def put_member(self, name: str, record: MemberRecord) -> None:
        self._overlay.write(tables.member_key(name), member_codec, record)

    # ---- users

    def account(self, name: str) -> AccountRecord | None:
        return self._overlay.read(tables.USERS + name.encode(), account_codec)

    def put_account(self, name: str, record: AccountRecord | None) -> None:
        self._overlay.write(tables.USERS + name.encode(), account_codec, record)
        self.accounts_changed = True

    def access(self) -> AccessRecord:
        return self._overlay.read(tables.ACCESS, access_codec) or AccessRecord()

    def put_access(self, record: AccessRecord) -> None:
        self._overlay.write(tables.ACCESS, access_codec, record)
        self.accounts_changed = True

    # ---- raw, for sessions

    def raw(self, key: bytes) -> bytes | None:
        return self._overlay.get(key)

    def put_raw(self, key: bytes, value: bytes | None) -> None:
        self._overlay.put(key, value)

    def first(self, prefix: bytes) -> bytes | None:
        """The first key under a prefix."""
        return self._overlay.first(prefix)
