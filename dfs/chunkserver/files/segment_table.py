"""Tracks each segment's used and wasted space, and ranks the segments for compaction (garbage collection).

A disk of 12 TB may have 186,000 segments, and one process serves twelve disks.  So the table is five arrays in the
order of the segments' numbers, and has no object for a segment.  Each change sets the *rank* of its segment and adjusts
the total of wasted space.  The next segment to work on is found by a search for one byte, which takes microseconds.

Pure; used on the reactor thread only, once the store is open.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator
from typing import NamedTuple

from dfs.chunkserver.files.segment_format import PAGE

BYTES_PER_SEGMENT = 16
"""The memory that a segment takes: 14 bytes, and what the arrays allocate ahead."""

MAX_LENGTH = (1 << 32) - 1  # only a damaged segment can be longer

PARTS = 16
"""Waste is ranked in sixteenths.  Less than one is never compacted, because a freed byte would cost more than fifteen
that are written."""

# The ranks, from the lowest.  Those below SHORT count the sixteenths that are wasted.
NOT_DUE = 0
SHORT = PARTS // 2  # its replicas would fill less than a sixteenth of a new segment
SPARSE = SHORT + 1  # half of it is wasted; each further sixteenth adds one
EMPTY = PARTS + 1  # it holds no replica

_DAMAGED, _WHOLE, _UNPUNCHED = range(3)


class Usage(NamedTuple):
    """The space that a segment takes, and how much of it is wasted.

    :ivar length: the bytes that it takes on the disk, so without its holes.
    :ivar gone: those of them that are wasted: what is left of removed records, and filler.
    :ivar whole: nothing in it is damaged or set aside.
    :ivar is_unpunched: holes might free some of what is wasted.
    """

    length: int
    gone: int
    whole: bool = True
    is_unpunched: bool = False

    @property
    def live(self) -> int:
        """The bytes that a compaction would copy."""
        return max(0, self.length - PAGE - self.gone)


def rank_of(usage: Usage, segment_size: int) -> int:
    """How much a segment is worth compacting.  The higher, the less is copied for each byte that is freed."""
    if not usage.whole:
        return NOT_DUE
    live = usage.live
    if not live:
        return EMPTY
    wasted = PARTS * usage.gone // (usage.gone + live)
    if wasted >= PARTS // 2:
        return SPARSE + wasted - PARTS // 2
    return SHORT if live * PARTS < segment_size else wasted


class SegmentTable:
    """A map from the number of a segment to its Usage.

    :ivar segment_size: the bytes at which a segment is full.
    :ivar reclaimable: the wasted bytes of all segments that have a rank.
    :ivar on_change: called with the number of each segment that changes, comes or goes.
    """

    def __init__(self, segment_size: int) -> None:
        self.segment_size = segment_size
        self.reclaimable = 0
        self.on_change: Callable[[int], None] = lambda number: None
        self._numbers = array("I")
        self._lengths = array("I")
        self._gone = array("I")
        self._states = bytearray()
        self._ranks = bytearray()

    def __len__(self) -> int:
        return len(self._numbers)

    def __contains__(self, number: int) -> bool:
        return self._find(number) is not None

    def __iter__(self) -> Iterator[int]:
        return iter(self._numbers)

    def __getitem__(self, number: int) -> Usage:
        if (usage := self.get(number)) is None:
            raise KeyError(number)
        return usage

    def get(self, number: int) -> Usage | None:
        at = self._find(number)
        return None if at is None else self._usage(at)

    def items(self) -> Iterator[tuple[int, Usage]]:
        """Iterate over (number, usage) of all segments.  This is too slow for the reactor, so give a :meth:`copy` to a
        thread.
        """
        return ((number, self._usage(at)) for at, number in enumerate(self._numbers))

    def __setitem__(self, number: int, usage: Usage) -> None:
        at = self._find(number)
        if at is None:
            at = bisect_left(self._numbers, number)
            for column in self._columns():
                column.insert(at, 0)
            self._numbers[at] = number
        self._set(at, usage)

    def grow(self, number: int, length: int) -> bool:
        """Count ``length`` more bytes of replicas in a segment.  Returns False if it is not in the table."""
        at = self._find(number)
        if at is None:
            return False
        self._lengths[at] = min(self._lengths[at] + length, MAX_LENGTH)
        # More replicas only lower a rank.  So this is all for most appends.
        if self._ranks[at] == NOT_DUE:
            self.on_change(number)
        else:
            self._set(at, self._usage(at))
        return True

    def _set(self, at: int, usage: Usage) -> None:
        if self._ranks[at] != NOT_DUE:
            self.reclaimable -= self._gone[at]

        self._lengths[at] = min(usage.length, MAX_LENGTH)
        self._gone[at] = min(usage.gone, MAX_LENGTH)
        if usage.whole:
            self._states[at] = _UNPUNCHED if usage.is_unpunched else _WHOLE
        else:
            self._states[at] = _DAMAGED
        self._ranks[at] = rank_of(usage, self.segment_size)

        if self._ranks[at] != NOT_DUE:
            self.reclaimable += self._gone[at]
        self.on_change(self._numbers[at])

    def discard(self, number: int) -> None:
        """Forget a segment, if it is there."""
        if (at := self._find(number)) is not None:
            if self._ranks[at] != NOT_DUE:
                self.reclaimable -= self._gone[at]
            for column in self._columns():
                del column[at]
            self.on_change(number)

    def copy(self) -> SegmentTable:
        """A snapshot of the table, for another thread to read."""
        other = SegmentTable(self.segment_size)
        other.reclaimable = self.reclaimable
        other._numbers = self._numbers[:]
        other._lengths = self._lengths[:]
        other._gone = self._gone[:]
        other._states = self._states[:]
        other._ranks = self._ranks[:]
        return other

    def numbers_from(self, lowest: int) -> list[int]:
        """The numbers of all segments from ``lowest`` on."""
        return self._numbers[bisect_left(self._numbers, lowest) :].tolist()

    def last_upto(self, highest: int) -> int:
        """The number of the last segment up to ``highest``, or 0 if there is none."""
        at = bisect_right(self._numbers, highest)
        return self._numbers[at - 1] if at else 0

    def rank(self, number: int) -> int:
        at = self._find(number)
        return NOT_DUE if at is None else self._ranks[at]

    def ranked(self, lowest: int) -> Iterator[int]:
        """The numbers of the segments of at least this compaction rank: the highest rank first, and within a rank the
        oldest.  The table must not change meanwhile.
        """
        for rank in range(EMPTY, lowest - 1, -1):
            yield from self._having(self._ranks, rank)

    def unpunched(self) -> Iterator[int]:
        """The segments in which holes might free space, the oldest first.  The table must not change meanwhile."""
        return self._having(self._states, _UNPUNCHED)

    def _having(self, column: bytearray, value: int) -> Iterator[int]:
        at = column.find(value)
        while at >= 0:
            yield self._numbers[at]
            at = column.find(value, at + 1)

    def _find(self, number: int) -> int | None:
        at = bisect_left(self._numbers, number)
        return at if at < len(self._numbers) and self._numbers[at] == number else None

    def _usage(self, at: int) -> Usage:
        state = self._states[at]
        return Usage(self._lengths[at], self._gone[at], state != _DAMAGED, state == _UNPUNCHED)

    def _columns(self) -> tuple[array[int] | bytearray, ...]:
        return self._numbers, self._lengths, self._gone, self._states, self._ranks
