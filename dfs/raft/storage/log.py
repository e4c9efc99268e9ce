"""The write-ahead log: an append-only chain of segments (formats: :mod:`dfs.raft.storage.log_format`).

Invariants, asserted: batches are numbered without a gap; a batch's first entry
follows its cut; nothing is appended before the former batch is durable; the
base only grows; a segment is removed only after the boundary record that makes
it unneeded is durable.

The log's reserve is allocated behind its end, in the last segment.  On a disk without space for a new segment the last
one grows into it, beyond its usual length.

The boundary record (file ``boundary``, two copies, kind 2) tells where the log
begins, big endian::

    offset size
       0     8   base index: the last entry that was compacted away or replaced by a snapshot
       8     8   base term: its term
      16     8   sequence of the first segment that counts
      24     n   payload of the latest configuration at or below the base; none: the founders'
"""

import math
import struct
from collections.abc import Sequence

from dfs.disk.errors import DiskFull
from dfs.disk.interfaces import IDisk
from dfs.disk.preallocation import preallocate, release
from dfs.disk.watermarks import LOG_SEGMENT
from dfs.raft.core.types import SnapshotMark
from dfs.raft.errors import StorageCorrupt
from dfs.raft.messages import Entry
from dfs.raft.storage.log_format import HEADER_LENGTH, SECTOR, encode_batch, sectors
from dfs.raft.storage.mirrored_record import MirroredRecord, peek
from dfs.raft.storage.recovery import Recovered, recover
from dfs.raft.storage.segment import NoSpace, Segment, corrupt, segment_name

BOUNDARY_NAME = "boundary"
BOUNDARY_KIND = 2
SEGMENT_LENGTH = LOG_SEGMENT
_BOUNDARY = struct.Struct(">QQQ")


def known_base(disk: IDisk, folder: str) -> int:
    """A lower bound of the index up to which a closed log has been compacted, or 0.  It reads no segment."""
    payload = peek(disk, f"{folder}/{BOUNDARY_NAME}", BOUNDARY_KIND)
    return int(_BOUNDARY.unpack_from(payload)[0]) if payload else 0


class Log:
    """A Raft log that is open on disk.  Every method blocks; one thread at a time.  After any error but NoSpace it is
    not used again.
    """

    def __init__(
        self,
        disk: IDisk,
        folder: str,
        incarnation: bytes,
        boundary: MirroredRecord,
        found: Recovered,
        segment_length: int,
    ) -> None:
        self._disk = disk
        self._folder = folder
        self._incarnation = incarnation
        self._boundary = boundary
        self._segment_length = segment_length
        self._segments = found.segments
        self._spans = found.spans
        self._end = found.end
        self._link = found.link
        self._next_batch = found.next_batch
        base_index, base_term, _first = _BOUNDARY.unpack_from(boundary.payload)
        self.base = SnapshotMark(base_index, base_term)
        self.configuration = boundary.payload[_BOUNDARY.size :]
        self.last_index = found.last_index
        self.commit_index = found.commit_index
        self.found = found
        self._allocated = disk.stat(self._tail().file.path).allocated

    @classmethod
    def create(cls, disk: IDisk, folder: str, incarnation: bytes, segment_length: int = SEGMENT_LENGTH) -> None:
        """Create an empty log in an existing folder.  The caller syncs the folder, to make the boundary file's name
        durable.
        """
        Segment.create(disk, folder, 1, 0, incarnation, 1, segment_length).file.close()
        MirroredRecord.create(disk, f"{folder}/{BOUNDARY_NAME}", BOUNDARY_KIND, _BOUNDARY.pack(0, 0, 1)).close()

    @classmethod
    def open(cls, disk: IDisk, folder: str, incarnation: bytes, segment_length: int = SEGMENT_LENGTH) -> Log:
        """Open and recover the log: see :mod:`dfs.raft.storage.recovery`.  Raises NotFound, StorageCorrupt."""
        boundary = MirroredRecord.open(disk, f"{folder}/{BOUNDARY_NAME}", BOUNDARY_KIND)
        base_index, _base_term, first_segment = _BOUNDARY.unpack_from(boundary.payload)
        found = recover(disk, folder, first_segment, base_index)
        for segment in found.segments.values():
            if segment.header.incarnation != incarnation:
                raise corrupt(segment.file.path, 0, "the segment belongs to another folder")
        return cls(disk, folder, incarnation, boundary, found, segment_length)

    def append(self, cut: int, entries: Sequence[Entry], commit: int) -> None:
        """Discard the entries after index ``cut`` and append ``entries``, durably, with one write and one sync.

        ``commit`` rides along, clamped to what is durable already.  Raises NoSpace with nothing changed.
        """
        assert self.base.index <= cut <= self.last_index, (self.base, cut, self.last_index)
        assert cut >= min(self.commit_index, self.last_index), (cut, self.commit_index)
        known = max(self.commit_index, min(commit, cut))
        length = sectors(HEADER_LENGTH + sum(len(entry.encoded) for entry in entries))
        if self._end > SECTOR and self._end + length > self._segment_length and not self._needs_reserve(length):
            self._rotate(max(self._segment_length, SECTOR + length))

        segment = self._tail()
        seed = segment.header.checksum
        pieces, link = encode_batch(seed, self._link, self._next_batch, cut, known, entries)
        segment.append(pieces, self._end, self._allocated)

        end = self._end + length
        self._spans.append(segment.header.sequence, self._end, end, cut, len(entries))
        self._end = end
        self._link = link
        self._next_batch += 1
        self.last_index = cut + len(entries)
        self.commit_index = known

    @property
    def reserved(self) -> int:
        """How many bytes can be appended on a disk without free space."""
        return max(0, self._allocated - self._end)

    def reserve(self, length: int) -> None:
        """Preallocate space so that ``length`` bytes can be appended on a full disk, if that much is free now."""
        self._allocated = preallocate(self._disk, self._tail().file, self._end + length)

    def _needs_reserve(self, length: int) -> bool:
        return length <= self.reserved and self._disk.space(self._folder).writable < self._segment_length

    def mark_commit(self, commit: int) -> None:
        """Append an empty batch that records this commit index, unless the log records it already."""
        if min(commit, self.last_index) > self.commit_index:
            self.append(self.last_index, (), commit)

    def read(self, first: int, last: int, limit: int) -> list[Entry]:
        """Read the entries from ``first`` to at most ``last``: at least one, then as many as fit into ``limit`` encoded
        bytes.

        The range must lie within the log (asserted).  Raises StorageCorrupt.
        """
        assert self.base.index < first <= last <= self.last_index, (self.base, first, last, self.last_index)
        found: list[Entry] = []
        size = 0
        while first <= last:
            span = self._spans.find(first)
            if span is None:
                raise StorageCorrupt(f"{self._folder}: entry {first} is not in the index of the log")
            for entry in self._segments[span.sequence].entries(span.start, span.end):
                if not first <= entry.index <= min(last, span.last):
                    continue
                size += len(entry.encoded)
                if found and size > limit:
                    return found
                found.append(entry)
            if not found or found[-1].index < first:
                raise StorageCorrupt(f"{self._folder}: entry {first} is not where the index says")
            first = found[-1].index + 1
        return found

    def term(self, index: int) -> int:
        """The term of an entry, or of the base."""
        if index == self.base.index:
            return self.base.term
        return self.read(index, index, 0)[0].term

    def tail(self) -> list[Entry]:
        """Read some of the newest entries, up to the last one, to fill the core's cache.  Empty for an empty log."""
        span = self._spans.find(self.last_index)
        if span is None:
            return []
        return self.read(max(span.first, self.base.index + 1), self.last_index, span.end - span.start)

    def fresh_at(self) -> SnapshotMark | None:
        """The log's base if the log has no entries, as just after a reset; else None."""
        return self.base if self.last_index == self.base.index and not len(self._spans) else None

    def before_last(self, length: int) -> int:
        """The last entry before the segments that hold the last ``length`` bytes."""
        earlier = math.ceil(max(0, length - self._end) / self._segment_length)
        span = self._spans.first_in(max(self._segments) - earlier)
        return self.last_index if span is None else max(self.base.index, span.first - 1)

    def compact(self, mark: SnapshotMark, configuration: bytes) -> None:
        """Discard the entries up to ``mark``, at which ``configuration`` was active.  The boundary record, which stores
        both, is durable before any segment is deleted.
        """
        if mark.index <= self.base.index:
            return
        assert mark.index <= self.last_index, (mark, self.last_index)
        span = self._spans.find(mark.index + 1) if mark.index < self.last_index else None
        self._begin_at(mark, span.sequence if span else max(self._segments), configuration)
        self._spans.drop_through(mark.index)

    def reset(self, mark: SnapshotMark, configuration: bytes) -> None:
        """Discard all entries: a snapshot that ends at ``mark`` and brought ``configuration`` replaced them.
        Durable when it returns."""
        assert mark.index >= self.base.index, (mark, self.base)
        self._rotate(self._segment_length)
        self._begin_at(mark, max(self._segments), configuration)
        self._spans.clear()
        self.last_index = self.commit_index = mark.index

    def close(self) -> None:
        """Close the log's files."""
        for segment in self._segments.values():
            segment.file.close()
        self._boundary.close()

    def _tail(self) -> Segment:
        return self._segments[max(self._segments)]

    def _rotate(self, length: int) -> None:
        """Begin a new segment; the former one is durable to its end.  The reserve moves to the new one."""
        former = self._tail().file
        reserved = self.reserved
        sequence = max(self._segments) + 1
        try:
            if self._allocated > max(self._end, self._segment_length) or former.size() > self._end:
                release(former, self._end)  # only the last segment may have anything behind its batches
            segment = Segment.create(
                self._disk, self._folder, sequence, self._link, self._incarnation, self._next_batch, length
            )
        except (DiskFull, NoSpace) as error:
            self.reserve(reserved)
            raise NoSpace(str(error)) from error
        self._segments[sequence] = segment
        self._end = SECTOR
        self._link = segment.header.checksum
        self.reserve(reserved)

    def _begin_at(self, mark: SnapshotMark, first_segment: int, configuration: bytes) -> None:
        self._boundary.write(_BOUNDARY.pack(mark.index, mark.term, first_segment) + configuration)
        self.base = mark
        self.configuration = configuration
        old = [sequence for sequence in self._segments if sequence < first_segment]
        for sequence in old:
            self._segments.pop(sequence).file.close()
            self._disk.unlink(f"{self._folder}/{segment_name(sequence)}")
        if old:
            self._disk.sync_folder(self._folder)
