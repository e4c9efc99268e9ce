"""Maps between stamps (logical timestamps) and the wall clock, and decides how far that clock is trusted
(doc/adr/history.md).

Cluster time never runs fast, but it stands still in an outage.  The wall clock knows of outages, but it can be wrong in
either direction.  So whatever ends with age counts in cluster time, and the wall clock only gives moments their names.

The table CLOCKS divides the stamps into *spans*, each with the offset of the leader's wall clock from cluster time.
With right clocks the offset only grows, by the length of each outage.  Where it falls, one of the clocks was wrong.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from itertools import accumulate, pairwise

from dfs.codec.record import record
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.records import MAX_CLOCKS, FileRecord, NumberRecord
from dfs.protocol.values import LAST_DATE_MS

type Clocks = Sequence[tuple[int, NumberRecord]]
"""The rows of CLOCKS: the first stamp of each span, and its offset."""

MINUTE_MS = 60_000
DAY_MS = 86_400_000
YEAR_MS = 365 * DAY_MS
LAG_MS = 10_000  # by which the tables' cluster time may be behind the leader's
EARLIEST_MS = 1_577_836_800_000  # 2020
"""A clock that shows less has never been set."""


@record
class Span:
    """The stamps from ``first`` to ``last``, during which the wall clock was ``offset_ms`` ahead of cluster time."""

    first: int
    last: int
    offset_ms: int

    @property
    def first_ms(self) -> int:
        return self.first // 1000 + self.offset_ms

    @property
    def last_ms(self) -> int:
        return self.last // 1000 + self.offset_ms

    @property
    def length_ms(self) -> int:
        return self.last_ms - self.first_ms

    def stamp(self, wall_ms: int) -> int:
        """The last stamp of the millisecond ``wall_ms`` by this span's offset, even if it lies outside the span."""
        return (wall_ms - self.offset_ms) * 1000 + 999

    def is_ahead_of(self, later: Span) -> bool:
        """Whether the wall clock went back between this span and a later one, by more than a routine correction."""
        return self.offset_ms > later.offset_ms + MINUTE_MS


def read(store: IKeyValueStore) -> Clocks:
    return schema.CLOCKS.page(store, MAX_CLOCKS)


def _spans(clocks: Clocks, present: int) -> list[Span]:
    ends = [first - 1 for first, _ in clocks[1:]] + [present]
    return [Span(first, last, row.number) for (first, row), last in zip(clocks, ends, strict=True)]


def date_of(wall_ms: int) -> datetime:
    """Convert a wall time to a date in UTC.  The result is clamped, and is the same on every platform."""
    return datetime(1970, 1, 1, tzinfo=UTC) + timedelta(milliseconds=min(wall_ms, LAST_DATE_MS))


# ---- moments


def wall_time(clocks: Clocks, stamp: int) -> int:
    """The time in ms that the leader's wall clock showed at a stamp."""
    at = max(0, bisect_right(clocks, stamp, key=lambda row: row[0]) - 1)
    return stamp // 1000 + (clocks[at][1].number if clocks else 0)


def has_shown(clocks: Clocks, wall_ms: int, present: int) -> bool:
    return any(span.first_ms <= wall_ms <= span.last_ms for span in _spans(clocks, present))


def stamp_at(clocks: Clocks, wall_ms: int, present: int) -> int:
    """The stamp at which the leader's wall clock showed this time.

    If it did so twice, a span that the present clock contradicts loses, and otherwise the shorter one.  If it never
    did, the cluster was down or its clock was wrong, and the spans that showed the nearest times tell the moment.
    """
    spans = _spans(clocks, present)
    now = spans[-1]
    is_within_lag = wall_ms <= now.last_ms + LAG_MS
    if now.last_ms < wall_ms and (is_within_lag or not has_shown(clocks, wall_ms, present)):
        return present
    if shown := [span for span in spans if span.first_ms <= wall_ms <= span.last_ms]:
        best = max(shown, key=lambda span: (not span.is_ahead_of(now), span.length_ms))
        best = [span for span in shown if abs(span.offset_ms - best.offset_ms) <= MINUTE_MS][-1]
        return min(best.stamp(wall_ms), best.last)

    # The clock never showed this time, so find the gap between two spans in which it lies.
    credible = [span for span in spans if not span.is_ahead_of(now)]
    if ended := [span for span in credible if 0 < wall_ms - span.last_ms <= LAG_MS]:  # its last seconds are in no entry
        credible = credible[credible.index(ended[0]) :]
    else:
        credible = _without_corrected(credible)

    after = min((span for span in credible if span.first_ms > wall_ms), key=lambda span: span.first_ms)
    earlier = [span for span in credible if span.last_ms < wall_ms and span.last < after.first]
    before = max(earlier, key=lambda span: span.last_ms).last if earlier else 0
    return max(before, after.stamp(wall_ms))


def _without_corrected(spans: list[Span]) -> list[Span]:
    """
    Drop the spans of clocks that were later corrected.  After a long outage the present clock no longer contradicts one
    that was ahead.  The clock that corrected it still does, if that has run for longer and was not behind the first
    one.
    """
    by_offset = sorted(spans, key=lambda span: span.offset_ms)
    offsets = [span.offset_ms for span in by_offset]
    sums = [0, *accumulate(span.length_ms for span in by_offset)]

    def run_ms(span: Span) -> int:
        low = span.offset_ms - MINUTE_MS
        high = span.offset_ms + MINUTE_MS
        return sums[bisect_right(offsets, high)] - sums[bisect_left(offsets, low)]

    kept = []
    backs: list[tuple[int, int]] = []  # offset and run of the later corrections that no other outdoes; both ascend
    for at in reversed(range(len(spans))):
        span = spans[at]
        behind = bisect_left(backs, (span.offset_ms - MINUTE_MS,))
        if not behind or backs[behind - 1][1] <= run_ms(span):
            kept.append(span)
        if at and spans[at - 1].is_ahead_of(span) and not spans[0].is_ahead_of(span):
            _add_correction(backs, span.offset_ms, run_ms(span))
    return kept[::-1]


def _add_correction(backs: list[tuple[int, int]], offset_ms: int, run_ms: int) -> None:
    """
    Add a clock correction to ``backs``, unless another outdoes it.  One correction outdoes another if its offset is no
    higher and it has run at least as long.
    """
    start = end = bisect_right(backs, (offset_ms, run_ms))
    if start and backs[start - 1][1] >= run_ms:
        return
    while end < len(backs) and backs[end][1] <= run_ms:
        end += 1
    backs[start:end] = [(offset_ms, run_ms)]


# ---- ages


def age_ms(stamp: int, time_ms: int) -> int:
    """How long the cluster has run from a stamp until this cluster time.  At least so much time has really passed."""
    return time_ms - stamp // 1000


def file_age_ms(file: FileRecord, time_ms: int, first_offset_ms: int) -> int:
    """The age of a file at the cluster time ``time_ms``.  A file from before there were stamps has only a wall time.
    Its age is reckoned by the first clock that was recorded, so no later clock makes it older.

    :param first_offset_ms: of the first row of CLOCKS, or 0 without one.
    """
    if file.aged_from:
        return age_ms(file.aged_from, time_ms) + (file.past.former_age_ms or 0)
    return time_ms + first_offset_ms - file.created_ms


# ---- locks


def is_date_void(until_ms: int, deadline_ms: int, offset_ms: int, allowed_ms: int) -> bool:
    """Whether a lock got its date from a clock that was more than ``allowed_ms`` ahead of the present one.

    :param deadline_ms: the cluster time that the date stood for when the lock was set.
    :param offset_ms: of the present clock.
    """
    return until_ms - deadline_ms - offset_ms > allowed_ms


# ---- health


def describe_problem(clocks: Clocks, present: int, wall_ms: int) -> str:
    """Describe what is plainly wrong with the leader's clock, which shows ``wall_ms``.  Returns "" if nothing is.

    Only the owner knows whether the time before or after a jump is right, so a jump is reported for a day.  No jump is
    reported that looks like the correction of a wrong clock.
    """
    if wall_ms < EARLIEST_MS:
        return f"shows the year {date_of(max(0, wall_ms)).year}"
    spans = [span for span in _spans(clocks, present) if span.first_ms >= EARLIEST_MS] if clocks else []
    if not spans:
        return ""
    now = spans[-1]
    if ahead := [span for span in spans if span.is_ahead_of(now)]:
        last = ahead[-1]
        was_brief = sum(span.length_ms for span in ahead) < last.offset_ms - now.offset_ms
        is_correction = was_brief and not spans[0].is_ahead_of(now)
        is_recent = present - last.last < DAY_MS * 1000
        if is_recent and not is_correction:
            return f"went back from {_minute(last.last_ms)} to {_minute(last.last // 1000 + now.offset_ms)}"

    highest_ms = 0
    for earlier, later in pairwise(span for span in spans if not span.is_ahead_of(now)):
        highest_ms = max(highest_ms, earlier.offset_ms)
        if later.offset_ms - highest_ms > YEAR_MS and present - earlier.last < DAY_MS * 1000:
            return f"jumped ahead from {_minute(earlier.last_ms)} to {_minute(later.first_ms)}"
    return ""


def _minute(wall_ms: int) -> str:
    return f"{date_of(wall_ms):%Y-%m-%d %H:%M} UTC"
