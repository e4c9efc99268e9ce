"""Idempotency: gives each change an id, so that the metadata applies it exactly once despite retries (R44).

A session is 8 bytes of cluster time, by which an expired one can be told from a
new one, and 8 random bytes.  Every mutating request takes a sequence number and
keeps it over all its retries; the floor tells the metadata which answers no one
will ask for again.

Metadata remembers 64 answers above the floor.  One slow operation keeps the floor low, and would be refused
once 64 later ones have answers: so beyond SEQUENCE_WINDOW numbers above the floor another session is used.
"""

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
    """Whether the operation's session has a plausible birth time: not 0, and not in the future of ``time_ms``.

    It is 0 before the first Hello, and may lie in the future after an outage.  The metadata refuses such a session, so
    it has applied none of its operations.
    """
    return 0 < int.from_bytes(operation.session[:8]) <= time_ms + FUTURE_MS


@define
class _Numbers:
    """One session and the sequence numbers that it has issued."""

    session: bytes
    used_ms: int = 0
    last: int = 0
    open: dict[int, None] = Factory(dict)  # ascending, as they were given out

    @property
    def floor(self) -> int:
        """The sequence number of the oldest operation that has not ended."""
        return next(iter(self.open))

    @property
    def is_within_window(self) -> bool:
        """Whether the next sequence number would be less than SEQUENCE_WINDOW above the floor."""
        return not self.open or self.last + 1 - self.floor < SEQUENCE_WINDOW


class Session:
    """Issues the operation ids of one client's changes.  ``cluster_time_ms`` is not called before the first
    operation."""

    def __init__(self, entropy: Callable[[int], bytes], cluster_time_ms: Callable[[], int]) -> None:
        self._entropy = entropy
        self._cluster_time_ms = cluster_time_ms
        self._ahead_ms = 0
        self._sessions: list[_Numbers] = []

    @contextmanager
    def operation(self, fence: int = 0) -> Iterator[Operation]:
        """Issue the operation id for one request and all its retries.  The operation ends with the ``with`` block."""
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
        """Make the next operation begin a new session, after the metadata has refused the former one as expired.

        The new session is dated by the leader's ``time_ms``.  Cluster time stands still while nobody leads, so the
        client's estimate may have run further ahead than the metadata accepts.
        """
        self._ahead_ms = max(0, self._cluster_time_ms() - time_ms)
        self._sessions.clear()
