"""Give the space of removed records back: the replicas left in a segment move to another one, then it is deleted.

No healthy byte goes before its replacement is proven: a record is read and compared with its checksums, appended
elsewhere with the same number, synced, read back and compared again; only then is it listed in its new place, and the
old one marked as removed, so that it does not come back.  A crash in between leaves replicas in two places, which the
next start settles (dfs.chunkserver.store.packed).  A segment goes when nothing but removed records is left in it.

Copies that are converted soon after they were written leave gaps between their shards.  Such a segment is compacted
for far less than half, once its conversions are over.  What is moved then gets a segment without new copies, so that it
need not move again.

A replica that turns out to be bad is set aside and told, as if a reader had met it.  A segment with a bad place
where no record begins is left alone: what is damaged there is kept as it is.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from twisted.internet.defer import Deferred, DeferredList
from twisted.logger import Logger

from dfs.chunkserver.errors import Unreadable
from dfs.chunkserver.files import reader, segment_reader, segment_scan, segment_writer
from dfs.chunkserver.files.footer import Footer
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.segment_format import PAGE, Place, RecordHead
from dfs.chunkserver.files.segment_scan import SegmentContent
from dfs.chunkserver.files.segment_writer import Record
from dfs.chunkserver.store.packed import Usage
from dfs.chunkserver.store.store import ChunkStore
from dfs.chunkserver.upkeep.rounds import Rounds
from dfs.disk.interfaces import IDisk
from dfs.erasing import gate
from dfs.erasing.gate import ErasurePermit
from dfs.erasing.proofs import DuplicatePiece, EmptySegment
from dfs.erasing.unlink import erase_file
from dfs.protocol.errors import DFSError, ReplicaCorrupt, ReplicaNotFound
from dfs.protocol.values import ChunkRef
from dfs.runtime.interfaces import Runtime

_log = Logger()

INTERVAL = 30.0
"""Seconds between two rounds."""

PART = 3
"""Rounds take this part of the time: a store from which much is removed gets its space back at the disk's speed."""

BATCH = 64
BATCH_BYTES = 4 << 20
"""Records moved at once, and the bytes of their chunks."""

SPARSE = 2
"""Half of a segment is removed before the rest of it is worth a copy."""

SPARSE_IF_FULL = 16
"""A sixteenth, on a disk that is about to end the trash: what is removed then must make room."""

WORTH_FREEING = 1 << 20
"""The segment that is written is closed once so much of it is removed, if that is all or the space is needed."""

SPARSE_IF_CONVERTED = 16
WORTH_CLOSING = 8
"""The segment that is written is closed for the gaps of conversions once these are an eighth of a full one."""

SHORT = 64
"""A segment that nobody writes to any more is moved to another, however full, if it has less than this part of what a
segment may have."""


def is_empty(usage: Usage) -> bool:
    """Whether all of a segment is removed."""
    return usage.gone >= usage.length - PAGE


def is_sparse(usage: Usage, part: int = SPARSE) -> bool:
    """Whether that part of a segment is removed."""
    return part * usage.gone >= usage.length - PAGE


def is_due(usage: Usage, size: int, part: int) -> bool:
    """Whether a segment that is not written any more should go: that part of it is removed, or it is short."""
    return usage.whole and (is_sparse(usage, part) or usage.length * SHORT < size)


def batches(heads: Sequence[RecordHead]) -> Iterator[list[RecordHead]]:
    """The records in order, as many together as are moved at once."""
    batch: list[RecordHead] = []
    length = 0
    for head in heads:
        if len(batch) == BATCH or length + head.held.length > BATCH_BYTES:
            yield batch
            batch, length = [], 0
        batch.append(head)
        length += head.held.length
    if batch:
        yield batch


class Compactor:
    """Compacts the segments of a store.

    :param interval: seconds between two rounds.
    :ivar moved: records that got another place, since the start.
    :ivar removed: segments that went.
    """

    def __init__(self, runtime: Runtime, store: ChunkStore, interval: float = INTERVAL) -> None:
        self.moved = self.removed = 0
        self._store, self._seconds = store, runtime.reactor.seconds
        self._interval = interval
        self._converted: dict[int, int] = {}  # by segment, the bytes that were gone a round ago
        self._settled: set[int] = set()
        self._removals: int | None = None  # of the store, when a round last found nothing to do on a short disk
        self._rests_until = 0.0
        self._rounds = Rounds(runtime, interval, self._round, "compaction")

    def start(self) -> None:
        self._rounds.start()

    async def stop(self) -> None:
        """Stop compacting, and wait for the step in progress."""
        await self._rounds.stop()

    @property
    def is_freeing(self) -> bool:
        """Whether the disk is short of space, and records were removed since a round last found nothing to do."""
        return self._is_short and self._removals != self._store.packed.removals

    @property
    def _is_short(self) -> bool:
        """Later than for the quarantine, because a byte that is freed may now cost fifteen that are written."""
        disk = self._store.disk
        space = disk.room.space
        if space is None or not disk.is_short:
            return False
        marks = disk.room.marks
        return space.free < marks.trash + 2 * marks.step

    @property
    def _is_full(self) -> bool:
        room = self._store.disk.room
        return room.space is not None and room.space.free < room.marks.uploads + 16 * room.marks.step

    def make_room(self) -> None:
        """The disk is short of space, so what was removed does not wait for the next round.  It takes more than
        the rounds' part of the time only when uploads are about to be refused."""
        if self.is_freeing and (self._is_full or self._seconds() >= self._rests_until):
            self._rounds.extra(self._make_room)

    async def _make_room(self) -> None:
        store, began = self._store, self._seconds()
        try:
            while self._is_short and not self._rounds.stopped and self._seconds() < began + self._interval / PART:
                removals = store.packed.removals
                if not await self.round():
                    self._removals = removals
                    return
        except DFSError:
            self._removals = store.packed.removals  # the next regular round tries again
            raise
        finally:
            self._rests_until = began + PART * (self._seconds() - began)

    async def _round(self) -> None:
        packing, end = self._store.packed, self._seconds() + self._interval / PART
        self._find_settled()
        if packing.current in self._settled and packing.usage[packing.current].gone * WORTH_CLOSING >= packing.size:
            await packing.abandon(packing.current)
        for step in (self.round, self._store.packed.summarise):
            while await step() and self._seconds() < end and not self._rounds.stopped:
                pass
        if packing.current and self._settled - packing.usage.keys():
            await packing.abandon(packing.current)

    def _find_settled(self) -> None:
        """The segments in which conversions have left gaps, and have removed nothing for a whole round."""
        before, usage = self._converted, self._store.packed.usage
        self._converted = {number: each.gone for number, each in usage.items() if each.is_converted}
        quiet = (number for number, gone in self._converted.items() if before.get(number) == gone)
        self._settled = {number for number in quiet if is_sparse(usage[number], SPARSE_IF_CONVERTED)}

    async def round(self) -> int:
        """Compact the segment that gives back most, if one is due, those first that need no room; its number, 0
        for none.  Raises DFSError."""
        packing, disk = self._store.packed, self._store.disk
        await disk.measure()
        part = SPARSE_IF_FULL if self._is_short else SPARSE
        room = disk.room.marks.scratch(disk.room.space.writable if disk.room.space else 0)
        current = packing.usage.get(packing.current)
        if current and current.gone >= WORTH_FREEING and (is_empty(current) or (self._is_short and is_sparse(current))):
            await packing.abandon(packing.current)
        due = [
            number
            for number, usage in packing.usage.items()
            if is_due(usage, packing.size, SPARSE_IF_CONVERTED if number in self._settled else part)
            and number != packing.current
            and usage.length - PAGE - usage.gone <= room
        ]
        if not due or self._alone(due):
            return 0
        number = max(due, key=lambda each: (is_empty(packing.usage[each]), packing.usage[each].gone, -each))
        await self._compact(number)
        return number

    def _alone(self, due: list[int]) -> bool:
        """Whether there is only one short segment, which would just get another number."""
        packing = self._store.packed
        has_gaps = due[0] in self._settled or is_sparse(packing.usage[due[0]])
        return len(due) == 1 and not packing.current and not has_gaps

    async def _compact(self, number: int) -> None:
        store, packing = self._store, self._store.packed
        store.disk.check_writable()
        found = await self._scan(number)
        for batch in batches(found.replicas):
            if self._rounds.stopped:
                return
            with packing.groups.together():
                moves = [Deferred.fromCoroutine(self._move(head)) for head in batch]
            outcomes: list[tuple[bool, Any]] = await DeferredList(moves, consumeErrors=True)
            for failure in (outcome for ok, outcome in outcomes if not ok):
                failure.raiseException()
        left = await self._scan(number) if found.replicas else found
        if permit := gate.try_permit(EmptySegment(left.whole, len(left.replicas))):
            await store.disk.with_files(remove_segment, number, permit)
            del packing.usage[number]
            self.removed += 1
        else:  # something in it is bad or kept: not before the next start
            packing.usage[number].whole = False

    async def _scan(self, number: int) -> SegmentContent:
        store = self._store
        try:
            found: SegmentContent = await store.disk.with_files(segment_scan.scan, number, False, False)
        except ReplicaNotFound:
            del store.packed.usage[number]  # gone without our doing: whoever reads of it is told
            raise
        self._store.packed.usage[number] = Usage(found.length, found.gone, found.whole, False)
        return found

    async def _move(self, head: RecordHead) -> None:
        """
        Move a record to another segment if the index still points to it.  A damaged one is quarantined and reported.
        Raises DFSError.
        """
        with self._store.packed.appending():
            why = await self._moved(head)
        if why:
            await self._store.damage.look_again(head.ref, why)

    async def _moved(self, head: RecordHead) -> str:
        """What is wrong with the bytes of a record that had to stay; "" if nothing is."""
        store, packing, ref = self._store, self._store.packed, head.ref
        async with store.locks.hold(ref):
            store.disk.check_writable()
            if store.index.place(ref) != head.place:
                await self._mark_moved(head)
                return ""
            try:
                body: bytes = await store.disk.with_files(read_body, ref, head.place)
            except (ReplicaCorrupt, ReplicaNotFound, Unreadable) as error:
                return str(error)
            place: Place = await packing.groups.add(Record(head.held, body))
            packing.grown(place, len(body))
            try:
                moved: Footer = await store.disk.with_files(reader.verify, ref, place)
            except DFSError:  # the new record goes, or it would come back after the removal of the old one
                await packing.erase(place, ref, gate.permit(DuplicatePiece(ref, kept=head.ref)))
                raise
            store.index.add(head.held, place)
            self.moved += 1
            await packing.erase(head.place, ref, gate.permit(DuplicatePiece(ref, moved.ref)))
            return ""

    async def _mark_moved(self, head: RecordHead) -> None:
        """
        Mark a record as removed that an earlier round moved but could not mark.  It stays unless its new copy is
        indexed and intact.  The caller holds the lock.
        """
        store, ref = self._store, head.ref
        if store.index.get(ref) is None:
            return
        try:
            footer: Footer = await store.disk.with_files(reader.verify, ref, store.index.place(ref))
        except DFSError as error:
            _log.warn("{ref} is left in two segments: {error}", ref=ref, error=error)
            return
        if footer.sha256 == head.held.sha256:
            await store.packed.erase(head.place, ref, gate.permit(DuplicatePiece(ref, footer.ref)))


def read_body(disk: IDisk, layout: Layout, ref: ChunkRef, place: Place) -> bytes:
    """Chunk and footer of a record, compared with its checksums; blocking.  Raises ReplicaCorrupt, Unreadable,
    NotFound, DiskError."""
    reader.verify(disk, layout, ref, place)
    record = segment_reader.open_record(disk, layout, ref, place)
    try:
        return record.pread(record.size(), 0)
    finally:
        record.close()


def remove_segment(disk: IDisk, layout: Layout, number: int, permit: ErasurePermit) -> None:
    """Unlink a segment, durably; blocking.  Raises DiskError."""
    segment_writer.forget_summary(disk, layout, number)
    erase_file(disk, layout.segment(segment_writer.name_of(number)), permit)
