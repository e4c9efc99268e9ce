"""Exactly once: the client's half (R44).

A session is 8 bytes of cluster time, by which an expired one can be told from a
new one, and 8 random bytes.  Every mutating request takes a sequence number and
keeps it over all its retries; the floor tells the metadata which answers no one
will ask for again.

Metadata remembers 64 answers above the floor.  One slow operation keeps the floor low, and would be refused
once 64 later ones have answers: so beyond SEQUENCE_WINDOW numbers above the floor another session is used.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from attrs import Factory, define

from dfs.protocol.limits import FUTURE_MS
from dfs.protocol.messages import Operation

SEQUENCE_WINDOW = 64
"""Numbers of one session from its oldest open operation on."""

IDLE_MS = 3_600_000
"""A session that rested for so long is left: metadata forgets it after a day, and a delete would fail."""


def is_dated(operation: Operation, time_ms: int) -> bool:
    """Whether its session was born after the first Hello, and not in the future of this cluster time, as it is after
    an outage.  Metadata takes no other, so it has applied nothing of it."""
    return 0 < int.from_bytes(operation.session[:8]) <= time_ms + FUTURE_MS


@define
class _Numbers:
    """One session and the numbers that it gave out."""

    session: bytes
    used_ms: int = 0
    last: int = 0
    open: dict[int, None] = Factory(dict)  # ascending, as they were given out

    @property
    def floor(self) -> int:
        """The oldest open one."""
        return next(iter(self.open))

    @property
    def is_within_window(self) -> bool:
        """The next operation would be within the window."""
        return not self.open or self.last + 1 - self.floor < SEQUENCE_WINDOW


class Session:
    """Issues operations.  ``cluster_time_ms`` is read when the first one is asked for."""

    def __init__(self, entropy: Callable[[int], bytes], cluster_time_ms: Callable[[], int]) -> None:
        self._entropy = entropy
        self._cluster_time_ms = cluster_time_ms
        self._ahead_ms = 0
        self._sessions: list[_Numbers] = []

    @contextmanager
    def operation(self, fence: int = 0) -> Iterator[Operation]:
        """An operation to carry in one request and all its retries; ended with the block."""
        now = self._cluster_time_ms()
        self._sessions = [each for each in self._sessions if each.open or now - each.used_ms < IDLE_MS]
        numbers = next((each for each in self._sessions if each.is_within_window), None)
        if numbers is None:
            numbers = _Numbers(max(0, now - self._ahead_ms).to_bytes(8, "big") + self._entropy(8))
            self._sessions.append(numbers)
        numbers.used_ms = now
        numbers.last += 1
        sequence = numbers.last
        numbers.open[sequence] = None
        try:
            yield Operation(numbers.session, sequence, numbers.floor, fence)
        finally:
            del numbers.open[sequence]

    def expire(self, time_ms: int) -> None:
        """Begin a new session with the next operation (the former one was refused as expired), born by the leader's
        reckoning: cluster time stands while nobody leads, and ours went on, perhaps beyond what metadata takes."""
        self._ahead_ms = max(0, self._cluster_time_ms() - time_ms)
        self._sessions.clear()
