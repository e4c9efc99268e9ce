"""A sparse index in memory that finds where the log's entries are on disk.

A span is a run of batches in one segment without a cut between them, about 64
KiB long.  So the index needs one small object for each 64 KiB of log on disk,
however short the entries are.  A cut shortens or drops the spans above it and
the next batch begins a new one: what a span still covers is never superseded.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator

from attrs import define

SPAN_LENGTH = 64 << 10


@define
class Span:
    """A run of log entries on disk: ``first`` to ``last`` are in segment ``sequence``, between the offsets ``start``
    and ``end``.

    ``cut`` is that of the first batch; entries above ``last`` in these bytes are superseded.
    """

    sequence: int
    start: int
    end: int
    first: int
    last: int


class LogIndex:
    """Maps log indexes to the spans of segment files that hold them."""

    def __init__(self) -> None:
        self._spans: list[Span] = []
        self._firsts: list[int] = []

    def __len__(self) -> int:
        return len(self._spans)

    def __iter__(self) -> Iterator[Span]:
        return iter(self._spans)

    def append(self, sequence: int, start: int, end: int, cut: int, count: int) -> None:
        """Record a batch of ``count`` entries after index ``cut``, written from ``start`` to ``end``.  It supersedes
        all entries above ``cut``.
        """
        was_cut = self.cut(cut)
        tail = self._spans[-1] if self._spans else None
        if not count:
            if tail is not None and not was_cut and (tail.sequence, tail.end) == (sequence, start):
                tail.end = end  # a commit marker, which follows each entry of a quiet log
            return
        if (
            tail is None
            or was_cut
            or tail.sequence != sequence
            or tail.end != start
            or start - tail.start >= SPAN_LENGTH
        ):
            self._spans.append(Span(sequence, start, end, cut + 1, cut + count))
            self._firsts.append(cut + 1)
        else:
            assert tail.last == cut, (tail, cut)
            tail.last = cut + count
            tail.end = end

    def cut(self, index: int) -> bool:
        """Forget the entries above ``index``, and return whether there were any."""
        was_cut = False
        while self._spans and self._spans[-1].last > index:
            was_cut = True
            if self._spans[-1].first > index:
                self._spans.pop()
                self._firsts.pop()
            else:
                self._spans[-1].last = index
        return was_cut

    def drop_through(self, index: int) -> None:
        """Forget the spans that lie wholly at or below ``index``: the log was compacted."""
        keep = 0
        while keep < len(self._spans) and self._spans[keep].last <= index:
            keep += 1
        del self._spans[:keep]
        del self._firsts[:keep]

    def clear(self) -> None:
        """Forget everything: the log was replaced by a snapshot."""
        self._spans.clear()
        self._firsts.clear()

    def find(self, index: int) -> Span | None:
        """The span that holds entry ``index``, or None."""
        position = bisect_right(self._firsts, index) - 1
        if position < 0 or self._spans[position].last < index:
            return None
        return self._spans[position]

    def first_in(self, sequence: int) -> Span | None:
        """The first span in the segment ``sequence`` or a later one, or None."""
        position = bisect_left(self._spans, sequence, key=lambda span: span.sequence)
        return self._spans[position] if position < len(self._spans) else None
