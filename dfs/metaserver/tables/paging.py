"""Pagination: decides when a page of a listing ends, by its entries, its bytes and the time taken.

One thread serves the tables, so all other requests wait while a page is read.  A page therefore ends after some time,
too.  Its token says that more follows.
"""

from collections.abc import Callable

from dfs.codec.record import record

PAGE_BYTES = 512 << 10  # about where a page ends, well below the largest frame
MIN_PAGE_ENTRIES = 4
"""Entries of a page that ends for time.  A client may take an empty page of the present for the end, and its
mount also takes one that has only the folder's marker."""


@record
class TimeLimit:
    """How long one page may take.  ``now`` is called on the thread of the tables."""

    seconds: float
    now: Callable[[], float]


NO_LIMIT = TimeLimit(float("inf"), float)


class PageBudget:
    """Tracks the entries, bytes and time that one page of a listing has used.  The caller adds each entry, with its
    bytes.
    """

    def __init__(self, limit: int, time: TimeLimit) -> None:
        self.count = self.size = 0
        self._limit = limit
        self._now = time.now
        self._end = time.now() + time.seconds

    def add(self, size: int) -> None:
        self.count += 1
        self.size += size

    @property
    def left(self) -> int:
        """How many more entries the page may take."""
        return self._limit - self.count

    @property
    def is_late(self) -> bool:
        return self._now() >= self._end

    @property
    def is_full(self) -> bool:
        count = self.count
        return (
            count == self._limit or self.size > PAGE_BYTES or (count >= MIN_PAGE_ENTRIES and self._now() >= self._end)
        )
