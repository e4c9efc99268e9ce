"""Small replicas in segments: the shell between the reactor thread and dfs.chunkserver.files.segment_writer.

The invariants of the store (dfs.chunkserver.store.store) hold here too: a replica is in the index only after it is
durable, each add and remove has its number, one publish or removal of a generation runs at a time.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Any

from attrs import define
from twisted.internet.defer import Deferred
from twisted.logger import Logger

from dfs.chunkserver.files import (
    footer,
    identity,
    quarantine,
    segment_format,
    segment_reader,
    segment_scan,
    segment_summary,
    segment_writer,
)
from dfs.chunkserver.files.footer import BadFooter
from dfs.chunkserver.files.index_block import RECORD
from dfs.chunkserver.files.paths import Layout
from dfs.chunkserver.files.quarantine import Entry, Quarantine
from dfs.chunkserver.files.saved_index import KnownSegment
from dfs.chunkserver.files.segment_format import ASIDE, BODY, REMOVED, Place, RecordHead
from dfs.chunkserver.files.segment_scan import SegmentContent
from dfs.chunkserver.files.segment_writer import Exclusive, Mark, NewRecord, SegmentWriter, SmallPut, Work
from dfs.chunkserver.files.writer import WriteRules
from dfs.chunkserver.store.disk import StoreDisk
from dfs.chunkserver.store.group_sync import GroupSync
from dfs.chunkserver.store.index import ListedReplica, ReplicaIndex, packed_outside
from dfs.chunkserver.store.locks import RefLocks
from dfs.chunkserver.store.numbers import Numbers
from dfs.chunkserver.store.saved import SavedIndex
from dfs.disk.errors import MEDIA_ERRORS, DiskError
from dfs.disk.interfaces import IDisk, Space
from dfs.erasing import gate
from dfs.erasing.gate import ErasurePermit
from dfs.erasing.proofs import DuplicatePiece
from dfs.protocol.errors import DFSError, NoSpace, StaleGeneration
from dfs.protocol.messages import HeldReplica
from dfs.protocol.values import ChunkRef, FileId, Generation, may_delete

_log = Logger()


@define
class Usage:
    """
    The state of a segment: its length, the bytes of removed records, whether it is intact, and whether it has a summary
    or can have none.  ``is_converted``: a conversion has removed one of its records since the start.
    """

    length: int
    gone: int
    whole: bool
    summarised: bool
    is_converted: bool = False


class PackedReplicas:
    """The packed replicas of a store.  :meth:`open` comes first.

    :ivar usage: by number of the segment.
    :ivar unreadable: what the disk did not read and is set aside in its place: the chunk, and its length.
    :ivar duplicates: what :meth:`open` found in two places: the older place, and what it has.
    :ivar groups: what shares syncs.
    :ivar removals: how many records were removed since the start.
    :ivar doubted: segments that may hold other replicas than the index lists, and that the next start has to read.
    """

    def __init__(
        self,
        disk: StoreDisk,
        index: ReplicaIndex,
        numbers: Numbers,
        locks: RefLocks,
        quarantine: Quarantine,
        rules: WriteRules,
        saved: SavedIndex,
        held: Callable[[ListedReplica], Awaitable[HeldReplica]],
    ) -> None:
        self.usage: dict[int, Usage] = {}
        self.removals = 0
        self.unreadable: dict[Place, tuple[ChunkRef, int]] = {}
        self.duplicates: list[tuple[Place, HeldReplica | ListedReplica]] = []
        self.doubted: set[int] = set()
        self._disk, self._index, self._numbers, self._locks = disk, index, numbers, locks
        self._quarantine, self._rules, self._saved, self._held = quarantine, rules, saved, held
        self._appends: list[int] = []  # of each append under way, the lowest segment that it may go to
        saved.known_segments = self._known
        self._writer: SegmentWriter | None = None
        self._marking: Counter[int] = Counter()  # marks under way, by segment
        self.groups = GroupSync[Work](self._perform, disk.translate)

    # ---- start ----------------------------------------------------------------------------------

    async def open(self, known: Mapping[int, KnownSegment]) -> tuple[int, int]:
        """List what the segments hold; the index has that already for the ``known`` ones.  The highest number of an add
        among the others, and how many records are bad and kept.  Raises DFSError, RefusedStart."""
        disk = self._disk
        numbers: Sequence[int] = await disk.with_files(segment_scan.numbers_of)
        if numbers or self._rules.segments:
            await disk.with_files(_make_folder)
        highest = bad = 0
        former: dict[int, bytearray] = {}
        if len(self._index) > self._index.files:
            former = await disk.run(packed_outside, self._index.snapshot().blocks, known.keys() & numbers)
        last = max((*numbers, *known, *former), default=0)
        for number in sorted(former.keys() - numbers):
            await disk.run(self._list_all, SegmentContent(number), former.pop(number))
        for number in numbers:
            if (each := known.get(number)) is not None:
                self.usage[number] = Usage(each.length, each.gone, True, each.is_summarised)
                continue
            found: SegmentContent = await disk.with_files(segment_summary.read_segment, number, self._rules.durable)
            self.usage[number] = Usage(found.length, found.gone, found.whole, True)
            bad += self._tell(found)
            self.unreadable |= {head.place: (head.ref, head.held.length) for head in found.aside}
            highest = max((highest, *(head.held.number for head in found.replicas)))
            await disk.run(self._list_all, found, former.pop(number, b""))
        self._writer = SegmentWriter(disk.files, disk.layout, self._rules, disk.entropy, last, disk.room)
        return highest, bad

    def _tell(self, found: SegmentContent) -> int:
        """How many places of a segment are bad."""
        name = segment_writer.name_of(found.number)
        if not found.length and found.whole:
            _log.warn("{name} is empty: nothing was written to it", name=name)
        for offset in found.damaged:
            _log.error(
                "{name} is damaged at offset {offset}; that part is kept but not served", name=name, offset=offset
            )
        for offset in found.torn:
            _log.warn(
                "{name} has an unfinished write at offset {offset}; it is kept but not served", name=name, offset=offset
            )
        for offset, reason in found.unreadable:
            _log.error("{name} cannot be read at {offset}: {reason}", name=name, offset=offset, reason=reason)
        return len(found.damaged) + len(found.unreadable)

    def _list_all(self, found: SegmentContent, former: bytes) -> None:
        """Make the index agree with a segment, for which it had the ``former`` records.  On a thread: nobody else uses
        the index before the store is open."""
        new = {(head.place.offset, head.held.number): head for head in found.replicas}
        for *key, _, number, segment, offset in RECORD.iter_unpack(former):
            ref = ChunkRef(*key)
            if self._index.place(ref) == Place(segment, offset) and not new.pop((offset, number), None):
                self._index.remove(ref)
        for head in new.values():
            self._list(head)

    def _known(self) -> dict[int, KnownSegment]:
        """The segments that a start need not read, if none has a marker by then."""
        below = min((*self._appends, self._next_segment()))
        doubted = self.doubted | {place.segment for place in self.unreadable}
        return {
            number: KnownSegment(each.length, each.gone, each.summarised)
            for number, each in self.usage.items()
            if number < below and each.whole and number not in doubted
        }

    def _list(self, head: RecordHead) -> None:
        """Into the index; a replica that is there twice is listed where it is newer."""
        index, ref = self._index, head.ref
        there, former = index.get(ref), index.place(ref)
        if there is not None and (former is None or there.number > head.held.number):
            self.duplicates.append((head.place, head.held))
            return
        if there is not None and former is not None:
            self.duplicates.append((former, there))
        index.add(head.held, head.place)

    # ---- writing --------------------------------------------------------------------------------

    def _next_segment(self) -> int:
        return 0 if self._writer is None else self._writer.lowest_open

    @contextmanager
    def appending(self) -> Iterator[None]:
        """A context in which a record may be in its segment, but not yet in the index."""
        self._appends.append(lowest := self._next_segment())
        try:
            yield
        finally:
            self._appends.remove(lowest)

    def _perform(self, work: Sequence[Work]) -> Deferred[Any]:
        assert self._writer is not None, "the store is not open"
        self._disk.check_writable()  # what waits when a sync fails is not written any more
        return self._disk.run(segment_writer.perform, self._writer, self._disk.layout.cluster, work)

    async def put(self, puts: Sequence[SmallPut]) -> list[HeldReplica | DFSError]:
        """Make different small replicas durable, or find that the very same ones are there already; an outcome for
        each, in order.  Each that has a HeldReplica is durable when this returns; nothing is left of the
        others."""
        async with self._locks.hold(*[each.ref for each in puts]):
            held = [self._index.get(each.ref) for each in puts]
            try:
                self._disk.check_writable()
                if not any(held):
                    with self.appending():
                        return await self._store(puts)
                again = [(each, await self._held(there)) for each, there in zip(puts, held, strict=True) if there]
                new = [each for each, there in zip(puts, held, strict=True) if there is None]
                compared = iter(await self._disk.run(_compare, again, self._disk.node))
                with self.appending():
                    stored = iter(await self._store(new))
                return [next(stored if there is None else compared) for there in held]
            except DFSError as error:
                return [error] * len(puts)

    async def _store(self, puts: Sequence[SmallPut]) -> list[HeldReplica | DFSError]:
        """Append replicas that are not stored yet."""
        work: list[NewRecord] = []
        outcomes: list[Place | DFSError] = []
        try:
            for small in puts:
                work.append(NewRecord(small, await self._numbers.take()))  # noqa: PERF401 - those before a failure are settled
            for done in self.groups.add_all(work):
                try:
                    outcomes.append(await done)
                except DFSError as error:
                    outcomes.append(error)
            self._disk.check_writable()  # a sync that failed beside ours may have been ours: errors are told once
            return [
                place if isinstance(place, DFSError) else self._stored(each.put, each.number, place)
                for each, place in zip(work, outcomes, strict=True)
            ]
        except DFSError:
            self.doubted.update(place.segment for place in outcomes if not isinstance(place, DFSError))
            raise
        finally:
            for each in work:
                self._numbers.settle(each.number)

    def _stored(self, small: SmallPut, number: int, place: Place) -> HeldReplica:
        """Add a replica to the index, now that it is durable at ``place``."""
        held = small.held(number)
        self._index.add(held, place)
        self.grown(place, len(small.content) + footer.footer_length(len(small.content), small.description))
        return held

    def grown(self, place: Place, body: int) -> None:
        """A record with a body of that length was appended there."""
        usage = self.usage.setdefault(place.segment, Usage(segment_format.PAGE, 0, True, False))
        usage.length = max(usage.length, place.offset + segment_format.record_size(body))

    @property
    def size(self) -> int:
        """Bytes at which a segment is full."""
        return self._rules.segment_size

    @property
    def current(self) -> int:
        """The segment that is written, 0 for none."""
        return 0 if self._writer is None else self._writer.current

    def note_converted(self, ref: ChunkRef) -> None:
        """This replica is about to go, because its chunk has got another scheme."""
        if (place := self._index.place(ref)) is not None and place.segment in self.usage:
            self.usage[place.segment].is_converted = True

    async def abandon(self, number: int) -> None:
        """If this segment is being written, new replicas go to another one.  Raises DiskFailed."""
        if self._writer is not None and number == self.current:
            await self.groups.add(Exclusive(self._writer.close))

    # ---- taking away ----------------------------------------------------------------------------

    async def erase(self, place: Place, ref: ChunkRef, permit: ErasurePermit) -> None:
        """Mark a record as removed, durably, so that compaction drops its bytes.  Raises DiskFailed."""
        assert permit.verdict.is_allowed
        await self._mark(place, ref, REMOVED)

    async def _mark(self, place: Place, ref: ChunkRef, kind: int) -> None:
        """Change the kind of a record, durably.  Raises DiskFailed."""
        number = place.segment
        self._marking[number] += 1
        try:
            with self._saved.changing(number) as marker:
                await self._saved.before_removal(marker)
                freed: int = await self.groups.add(Mark(place, ref, kind))
        except BaseException:
            self.doubted.add(number)
            raise
        finally:
            self._marking -= Counter((number,))  # keeps no zeros
            usage = self.usage.get(number)
            if usage is not None:
                usage.summarised = False
        if usage is not None:
            self.removals += kind == REMOVED
            usage.gone += freed if kind == REMOVED else 0
            usage.whole &= kind == REMOVED

    async def summarise(self) -> int:
        """Write the summary of one segment that has none and is not appended to any more; its number, 0 for none.  It
        is read beside puts and removals; where one of these marked it meanwhile, what was read is forgotten.  Raises
        DFSError."""
        disk = self._disk
        for number, usage in self.usage.items():
            if usage.summarised or not usage.whole or number == self.current or self._marking[number]:
                continue
            usage.summarised = True
            found: SegmentContent = await disk.with_files(segment_scan.scan, number, False)
            if usage.summarised and not self._marking[number]:
                await self.groups.add(Exclusive(partial(segment_summary.save_if_whole, disk.files, disk.layout, found)))
                return number
            self.usage[number] = self.usage.pop(number)  # behind the others: it is busy
            return 0
        return 0

    async def check_room(self) -> None:
        """What is trimmed is copied into the quarantine.  That is a step to free space, so it may borrow from the part
        of the metadata member.  Raises NoSpace, DiskFailed."""
        disk = self._disk
        space: Space = await disk.run(disk.room.measure)
        if space.writable < 2 * disk.room.marks.log:
            raise NoSpace(f"{disk.node} has no room to quarantine a small replica", nodes=(disk.node,))

    async def set_aside(self, ref: ChunkRef, place: Place, length: int, reason: str) -> None:
        """Into the quarantine, then away from its segment; what the disk does not read is set aside in its place.
        Whoever asks holds the lock.  Raises NoSpace, DiskFailed."""
        if (entry := await self._copy_aside(ref, place, length, reason)) is None:
            await self._mark(place, ref, ASIDE)
            self.unreadable[place] = (ref, length)
        else:
            await self.erase(place, ref, gate.permit(DuplicatePiece(ref, entry.ref)))

    async def _copy_aside(self, ref: ChunkRef, place: Place, length: int, reason: str) -> Entry | None:
        """A copy of the record in the quarantine, listed there before the record is marked: where that fails the copy
        is there all the same.  None where the disk does not read the record."""
        disk, at_ms = self._disk, self._quarantine.time_ms()
        entry: Entry | None = await disk.with_files(_copy_aside, ref, place, length, reason, at_ms, disk.entropy(8))
        if entry is not None:
            self._quarantine.add(entry)
        return entry

    async def forget_unreadable(
        self, file_id: FileId, index: int, bound: Generation, permit: Callable[[], ErasurePermit]
    ) -> None:
        """The file has ended: its chunk's records that were set aside in their place go, generations of ``bound``'s
        history up to it.  Raises DiskFailed, and what ``permit`` raises."""
        for place, (ref, _) in list(self.unreadable.items()):
            if (ref.file_id, ref.index) == (file_id, index) and may_delete(bound, ref.generation):
                granted = permit()
                del self.unreadable[place]
                await self.erase(place, ref, granted)

    async def retry(self, place: Place) -> Entry | None:
        """Move what was set aside in its place into the quarantine, if the disk reads it by now: what it is there.
        Raises NoSpace, DiskFailed."""
        if place not in self.unreadable:
            return None
        ref, length = self.unreadable[place]
        self.unreadable[place] = self.unreadable.pop(place)  # behind the others, should it fail
        async with self._locks.hold(ref):
            self._disk.check_writable()
            entry = await self._copy_aside(ref, place, length, "unreadable")
            if entry is not None:
                self.unreadable.pop(place, None)  # its file may have ended meanwhile
                await self.erase(place, ref, gate.permit(DuplicatePiece(ref, entry.ref)))
        return entry


def _compare(again: Sequence[tuple[SmallPut, HeldReplica]], node: str) -> list[HeldReplica | DFSError]:
    """Puts of replicas that are there already: the same bytes are answered as they were, others are refused."""
    outcomes: list[HeldReplica | DFSError] = []
    for small, there in again:
        try:
            small.check()
        except DFSError as error:
            outcomes.append(error)
            continue
        same = there.sha256 == small.sha256
        other = StaleGeneration(f"{node} already holds different bytes for this generation", nodes=(node,))
        outcomes.append(there if same else other)
    return outcomes


def _make_folder(disk: IDisk, layout: Layout) -> None:
    """The folder of segments, durably; before there is one, the identity says so, so that a program that knows none
    does not start here and miss replicas.  Raises DiskError, RefusedStart."""
    identity.mark_segments(disk, layout.root)
    disk.make_folders(layout.segments)
    disk.sync_folder(layout.segments)


def _copy_aside(
    disk: IDisk, layout: Layout, ref: ChunkRef, place: Place, length: int, reason: str, at_ms: int, nonce: bytes
) -> Entry | None:
    """The body of a record as a file in the quarantine; None where the disk does not read it."""
    try:
        body = _raw_body(disk, layout, ref, place, length)
    except DiskError as error:
        if error.errno not in MEDIA_ERRORS:
            raise
        return None
    return quarantine.set_bytes_aside(disk, layout, ref, body, reason, at_ms, nonce)


def _raw_body(disk: IDisk, layout: Layout, ref: ChunkRef, place: Place, length: int) -> bytes:
    """What is there of chunk and footer, right or wrong."""
    try:
        record = segment_reader.open_record(disk, layout, ref, place, aside=True)
    except BadFooter:
        return _without_head(disk, layout, place, length)
    try:
        return record.pread(record.size(), 0)
    finally:
        record.close()


def _without_head(disk: IDisk, layout: Layout, place: Place, length: int) -> bytes:
    """Read a packed replica and its footer, when no record header gives the footer's length."""
    most = length + footer.footer_length(length) + footer.MAX_DESCRIPTION
    file = disk.open(layout.segment(segment_writer.name_of(place.segment)), writable=False)
    try:
        found = file.pread(most, place.offset + BODY)
    finally:
        file.close()
    return found[: length + footer.told_length(found, length)]
