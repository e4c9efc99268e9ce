"""Decides when the changes of an open file are stored although no program has asked for it.  Pure."""

import math

from attrs import define

STORE_AFTER = 20.0
"""Seconds.  A change waits for at most twice as long.  A change through a map waits in the kernel for 35 s first."""

MIN_SPEED = 1 << 20  # bytes a second

MAX_AT_RISK = 600.0
"""Seconds for which an unfinished upload may be the only copy of written bytes.  A kill or a power cut loses those."""


@define
class Pace:
    """How a file was written since it was last stored.

    A file that is being written from start to end at speed waits for its ``close``, so that it appears in one step.

    :ivar since: when the present period began.
    :ivar end: the highest offset that was written.
    :ivar gained: the bytes of this period that were written beyond ``end``.
    :ivar deadline: from then on the file is due at any speed.
    """

    since: float
    is_from_start: bool = False
    end: int = 0
    gained: int = 0
    deadline: float = math.inf

    def wrote(self, start: int, end: int) -> None:
        if not self.end:
            self.is_from_start |= start == 0
        self.gained += max(0, end - max(start, self.end))
        self.end = max(self.end, end)

    def freed(self, now: float) -> None:
        """Note that written bytes have left the local copy."""
        self.deadline = min(self.deadline, now + MAX_AT_RISK)

    def is_due(self, now: float) -> bool:
        """Whether to store the file now.  At the end of a period this begins the next one."""
        seconds = now - self.since
        if seconds < STORE_AFTER:
            return False
        is_at_speed = self.is_from_start and self.gained >= MIN_SPEED * seconds and now < self.deadline
        self.since = now
        self.gained = 0
        return not is_at_speed
