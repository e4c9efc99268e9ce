"""Judges whether a bucket has lost most of its contents, as it does to ransomware.  Pure.

A file is *lost* if no name in any bucket of the backup has its bytes any more.  So an overwrite loses a file, and a
rename does not.  New files never make up for lost ones.

An attack may span many rounds.  So each round opens a *window* at the state before it, and for a day that window counts
which files of that state are lost.  A file that is rewritten in every round therefore counts once.

    windows = open_window(saved_windows, Window(...), now_ms)
    windows = with_lost(windows, lost_files)  # any number of times
    alarm = mass_loss_in(windows)
"""

from collections.abc import Iterable, Sequence
from heapq import nlargest
from itertools import pairwise
from typing import NamedTuple

from attrs import astuple, evolve, frozen

MIN_FILES = 20
"""A bucket that loses fewer files raises no alarm.  So one with a few databases or disk images never does."""

LARGEST = 5
"""The share of the bytes leaves out so many of the largest lost files.  They may be busy ones among many small ones."""

WINDOW_MS = 86_400_000
MAX_WINDOWS = 24


class LostFile(NamedTuple):
    """A file whose bytes are gone under every name.  It was written at the wall time ``written_ms``."""

    size: int
    written_ms: int


@frozen
class Window:
    """A state of a bucket, and how much of it has been lost since.

    :ivar mark: names the state for the caller, which must keep it after an alarm.
    :ivar time_ms: the wall time of the state.  It had ``had_files`` files with ``had_bytes`` bytes.
    :ivar opened_ms: when the first round after that state ran.
    :ivar largest: the sizes of the largest lost files.
    """

    mark: int
    time_ms: int
    had_files: int
    had_bytes: int
    opened_ms: int = 0
    lost_files: int = 0
    lost_bytes: int = 0
    largest: tuple[int, ...] = ()

    @property
    def is_mass_loss(self) -> bool:
        """Whether most of the files are lost, or most of the bytes."""
        left_out = sum(self.largest)
        has_lost_most_files = 2 * self.lost_files > self.had_files
        has_lost_most_bytes = 2 * (self.lost_bytes - left_out) > self.had_bytes - left_out
        return self.lost_files >= MIN_FILES and (has_lost_most_files or has_lost_most_bytes)


def open_window(windows: Sequence[Window], previous: Window, now_ms: int) -> list[Window]:
    """The windows of a new round, oldest first.

    :param windows: those of the last round.  After a confirmation there are none.
    :param previous: the state that the last round has left.
    """
    kept = [each for each in windows if each.opened_ms > now_ms - WINDOW_MS]
    if len(kept) >= MAX_WINDOWS:
        _, closest = min(pairwise(kept), key=lambda pair: pair[1].opened_ms - pair[0].opened_ms)
        kept.remove(closest)
    return [*kept, evolve(previous, opened_ms=now_ms)]


def with_lost(windows: Sequence[Window], lost: Iterable[LostFile]) -> list[Window]:
    """Count files of the newest window's state as lost.  An older window counts those that its own state had."""
    files = [each for each in lost if each.size]
    counted = []
    for window in windows:
        sizes = [each.size for each in files if window is windows[-1] or each.written_ms <= window.time_ms]
        window = evolve(window, lost_files=window.lost_files + len(sizes), lost_bytes=window.lost_bytes + sum(sizes))
        counted.append(evolve(window, largest=tuple(nlargest(LARGEST, [*window.largest, *sizes]))))
    return counted


def mass_loss_in(windows: Iterable[Window]) -> Window | None:
    """The oldest window that has lost most of its state, or None.  That state must stay until the owner confirms."""
    return next((each for each in windows if each.is_mass_loss), None)


def encode(windows: Iterable[Window]) -> str:
    return ";".join(" ".join(map(str, (*astuple(each)[:-1], *each.largest))) for each in windows)


def decode(text: str) -> list[Window]:
    """Parse what ``encode`` has made.  Raises ValueError."""
    windows = []
    for row in filter(None, text.split(";")):
        mark, time_ms, had_files, had_bytes, opened_ms, lost_files, lost_bytes, *largest = map(int, row.split())
        windows.append(Window(mark, time_ms, had_files, had_bytes, opened_ms, lost_files, lost_bytes, tuple(largest)))
    return windows
