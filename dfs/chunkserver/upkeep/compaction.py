"""Garbage collection of segments: the live replicas of a wasteful segment are moved, and then it is deleted.

A removal punches a hole, so little is left: the first page of each record, and all of it on a file system without
holes.  A segment is compacted when half of it is wasted, or when it holds little.  On a disk that runs short a
sixteenth is enough, the most wasteful segment first.  That is why such waste is reported as free space.

No healthy byte goes before its replacement is proven: a record is read and compared with its checksums, appended
elsewhere with the same number, synced, read back and compared again; only then is it listed in its new place, and the
old one marked as removed, so that it does not come back.  A crash in between leaves replicas in two places, which the
next start settles (dfs.chunkserver.store.packed).  A segment goes when nothing but removed records is left in it.

A replica that turns out to be bad is set aside and told, as if a reader had met it.  A segment with a bad place
where no record begins is left alone: what is damaged there is kept as it is.
"""

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Any

from twisted.internet.defer import Deferred, DeferredList
from twisted.logger import Logger

from dfs.chunkserver.errors import Unreadable
from dfs.chunkserver.files import reader, segment_reader, segment_writer
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.segment_format import RecordHead, RecordLocation
from dfs.chunkserver.files.segment_table import EMPTY, NOT_DUE, SHORT, SPARSE
from dfs.chunkserver.files.segment_writer import Record
from dfs.chunkserver.store import copies
from dfs.chunkserver.store.store import ChunkStore
from dfs.chunkserver.upkeep import index_check
from dfs.disk.interfaces import IDisk
from dfs.erasing import gate
from dfs.erasing.gate import ErasurePermit
from dfs.erasing.proofs import Copy, EmptySegment
from dfs.erasing.unlink import erase_file
from dfs.protocol.errors import DFSError, ReplicaCorrupt, ReplicaNotFound
from dfs.protocol.values import ChunkRef
from dfs.runtime.interfaces import Runtime
from dfs.runtime.periodic import Rounds

_log = Logger()

ROUND_INTERVAL = 30.0
"""Seconds between two rounds."""

TIME_SHARE_DIVISOR = 3
"""Rounds take a third of the time: a store from which much is removed gets its space back at the disk's speed."""

BATCH_RECORDS = 64
BATCH_BYTES = 4 << 20
"""Records moved at once, and the bytes of their chunks."""

MIN_WASTED_BYTES = 1 << 20
"""The segment that is written is closed once so much of it is wasted, if that is all or the space is needed."""

MAX_CANDIDATES = 64
"""Segments that are looked at to find one whose replicas fit into the free space."""


def batches(heads: Sequence[RecordHead]) -> Iterator[list[RecordHead]]:
    """Split records, in order, into batches of at most BATCH_RECORDS records and BATCH_BYTES bytes."""
    batch: list[RecordHead] = []
    length = 0
    for head in heads:
        if len(batch) == BATCH_RECORDS or length + head.held.length > BATCH_BYTES:
            yield batch
            batch = []
            length = 0
        batch.append(head)
        length += head.held.length
    if batch:
        yield batch


class Compactor:
    """Reclaims the space of removed replicas: it moves the live records out of wasteful segments, and deletes those.

    :param interval: seconds between two rounds.
    :ivar moved: records that got another place, since the start.
    :ivar removed: segments that went.
    """

    def __init__(self, runtime: Runtime, store: ChunkStore, interval: float = ROUND_INTERVAL) -> None:
        self.moved = self.removed = 0
        self._store = store
        self._seconds = runtime.reactor.seconds
        self._interval = interval
        self._removals: int | None = None  # of the store, when a round last found nothing to do on a short disk
        self._rests_until = 0.0
        self._rounds = Rounds(runtime.reactor, interval, self._round, "compaction", expected=(DFSError,))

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
        """Whether free space is so low that even slightly wasteful segments are compacted.  This begins later than for
        the quarantine, because freeing a byte may then cost fifteen written ones.
        """
        disk = self._store.disk
        watermarks = disk.free_space.watermarks
        return disk.is_below(min(watermarks.quarantine, watermarks.trash + 2 * watermarks.step))

    @property
    def _is_full(self) -> bool:
        disk = self._store.disk
        return disk.is_below(disk.free_space.watermarks.uploads + 16 * disk.free_space.watermarks.step)

    def reclaim_space(self) -> None:
        """Start compacting now, without waiting for the next round, if the disk is short of space.  It exceeds its
        usual share of the time only when uploads are about to be refused.
        """
        if self.is_freeing and (self._is_full or self._seconds() >= self._rests_until):
            self._rounds.extra(self._reclaim_space)

    async def _reclaim_space(self) -> None:
        store = self._store
        began = self._seconds()
        try:
            while (
                self._is_short
                and not self._rounds.stopped
                and self._seconds() < began + self._interval / TIME_SHARE_DIVISOR
            ):
                removals = store.packed.removals
                if not await self.round():
                    self._removals = removals
                    return
        except DFSError:
            self._removals = store.packed.removals  # the next regular round tries again
            raise
        finally:
            self._rests_until = began + TIME_SHARE_DIVISOR * (self._seconds() - began)

    async def _round(self) -> None:
        packing = self._store.packed
        end = self._seconds() + self._interval / TIME_SHARE_DIVISOR
        for step in (self._check_next, self.round, packing.summarise, self.punch_next):
            while await step() and self._seconds() < end and not self._rounds.stopped:
                pass

    async def _check_next(self) -> int:
        """As index_check.check_next.  An error is only logged, so that one bad segment does not stop all compaction."""
        try:
            return await index_check.check_next(self._store)
        except DFSError as error:
            _log.info("the check of the index was interrupted and will continue later: {error}", error=error)
            return 0

    async def punch_next(self) -> int:
        """Punch holes in the oldest segment that is due.  Returns its number, or 0 if it is still due or there is none.
        Raises DFSError."""
        packing = self._store.packed
        number = next(packing.usage.unpunched(), 0)
        if not packing.may_punch(number):
            return 0
        await self._punch(number)
        return 0 if packing.may_punch(number) else number

    async def _punch(self, number: int) -> None:
        await index_check.check(self._store, number)
        await self._store.packed.punch(number)

    async def round(self) -> int:
        """Free the space of the segment that is most worth it, if one is due.  Returns its number, or 0 for none.
        Raises DFSError."""
        packing = self._store.packed
        await self._store.disk.measure()
        await self._close_if_wasteful()
        number = self._choose()
        if not number:
            return 0

        if packing.may_punch(number) and packing.usage.rank(number) != EMPTY:  # holes cost less than copies
            await self._punch(number)
            if packing.may_punch(number) or not self._is_due(number):
                return number
        await self._compact(number)
        return number

    async def _close_if_wasteful(self) -> None:
        """Close the open segment if much of it is wasted, so that it can be compacted."""
        usage = self._store.packed.usage
        current = self._store.packed.current
        is_wasteful = usage.rank(current) >= (SPARSE if self._is_short else EMPTY)
        if is_wasteful and usage[current].gone >= MIN_WASTED_BYTES:
            await self._store.packed.abandon(current)

    @property
    def _lowest_rank(self) -> int:
        return NOT_DUE + 1 if self._is_short else SHORT

    def _choose(self) -> int:
        """Pick the most wasteful segment that can be compacted or have holes punched.  Returns its number, or 0."""
        packing = self._store.packed
        candidates = islice(packing.usage.ranked(self._lowest_rank), MAX_CANDIDATES)
        return next((number for number in candidates if packing.may_punch(number) or self._is_due(number)), 0)

    def _is_due(self, number: int) -> bool:
        """Whether a segment should be compacted now, and its replicas fit into the free space."""
        packing = self._store.packed
        free_space = self._store.disk.free_space
        if number == packing.current or packing.usage.rank(number) < self._lowest_rank:
            return False
        scratch = free_space.watermarks.scratch(free_space.space.writable if free_space.space else 0)
        return packing.usage[number].live <= scratch and not self._is_alone(number)

    def _is_alone(self, number: int) -> bool:
        """Whether this is the only short segment, so that compacting it would merge nothing and only change its
        number."""
        packing = self._store.packed
        if packing.current or packing.usage.rank(number) != SHORT:
            return False
        if self._is_short and packing.usage[number].gone >= MIN_WASTED_BYTES:
            return False
        return list(islice(packing.usage.ranked(SHORT), 2)) == [number]

    async def _compact(self, number: int) -> None:
        store = self._store
        packing = self._store.packed
        store.disk.check_writable()
        found = await packing.scan(number)
        for batch in batches(found.replicas):
            if self._rounds.stopped:
                return
            with packing.groups.together():
                moves = [Deferred.fromCoroutine(self._move(head)) for head in batch]
            outcomes: list[tuple[bool, Any]] = await DeferredList(moves, consumeErrors=True)
            for failure in (outcome for ok, outcome in outcomes if not ok):
                failure.raiseException()

        # Only a scan after the moves proves that the segment is empty.
        left = await packing.scan(number) if found.replicas else found
        listed = await index_check.drop_removed(store, left)
        permit = gate.try_permit(EmptySegment(left.whole, len(left.replicas), listed))
        if permit is not None:
            await store.disk.with_files(remove_segment, number, permit)
            packing.forget(number)
            self.removed += 1
        else:
            packing.keep(number)

    async def _move(self, head: RecordHead) -> None:
        """
        Move a record to another segment if the index still points to it.  A damaged one is quarantined and reported.
        Raises DFSError.
        """
        with self._store.packed.appending():
            why = await self._moved(head)
        if why:
            await self._store.damage.recheck(head.ref, why)

    async def _moved(self, head: RecordHead) -> str:
        """Copy a record to the open segment, verify the copy, and remove the old record.  Returns "", or what is wrong
        with the record if it had to stay.
        """
        store = self._store
        packing = self._store.packed
        ref = head.ref
        async with store.locks.hold(ref):
            store.disk.check_writable()
            if store.index.location(ref) != head.location:
                await self._mark_moved(head)
                return ""

            try:
                body: bytes = await store.disk.with_files(read_body, ref, head.location)
            except (ReplicaCorrupt, ReplicaNotFound, Unreadable) as error:
                return str(error)

            location: RecordLocation = await packing.groups.add(Record(head.held, body))
            packing.grown(location, len(body))
            try:
                moved: Copy = await store.disk.with_files(copies.verified, ref, location)
            except DFSError:  # the new record goes, or it would come back after the removal of the old one
                source = Copy(ref, copies.place_of(store.disk.layout, ref, head.location), head.held.sha256)
                await packing.erase_duplicate(ref, location, None, kept=source)
                raise

            store.index.add(head.held, location)
            self.moved += 1
            await packing.erase_duplicate(ref, head.location, head.held.sha256, moved, punches=False)
            return ""

    async def _mark_moved(self, head: RecordHead) -> None:
        """
        Mark a record as removed that an earlier round moved but could not mark.  It stays unless its new copy is
        indexed and intact.  The caller holds the lock.
        """
        store = self._store
        ref = head.ref
        if store.index.get(ref) is None:
            return
        try:
            kept: Copy = await store.disk.with_files(copies.verified, ref, store.index.location(ref))
        except DFSError as error:
            _log.warn("{ref} is left in two segments: {error}", ref=ref, error=error)
            return
        if kept.sha256 == head.held.sha256:
            await store.packed.erase_duplicate(ref, head.location, head.held.sha256, kept, punches=False)


def read_body(disk: IDisk, layout: Layout, ref: ChunkRef, location: RecordLocation) -> bytes:
    """Verify a packed replica, and return its chunk and footer.  Blocks.  Raises ReplicaCorrupt, Unreadable, NotFound,
    DiskError.
    """
    reader.verify(disk, layout, ref, location)
    record = segment_reader.open_record(disk, layout, ref, location)
    try:
        return record.pread(record.size(), 0)
    finally:
        record.close()


def remove_segment(disk: IDisk, layout: Layout, number: int, permit: ErasurePermit) -> None:
    """Unlink a segment, durably; blocking.  Raises DiskError."""
    segment_writer.forget_summary(disk, layout, number)
    erase_file(disk, layout.segment(segment_writer.name_of(number)), permit)
