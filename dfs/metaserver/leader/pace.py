"""The jobs of an idle leader run seldom (doc/adr/idle-servers.md).

Most jobs have work only after a command, after a change of a chunk server's state, or when a request wakes one.  Each
of these restores the usual intervals at once.  What falls due by time alone is at most IDLE_INTERVAL late.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from dfs.metaserver.leader.periodic import Periodic

IDLE_AFTER = 5.0  # seconds without activity
IDLE_INTERVAL = 4.0
"""Seconds between the rounds of an idle leader.  One must fall into own_disk.AWAKE after each probe."""


class Pace:
    """:ivar jobs: those that slow down.
    :ivar is_slow: they have done so.
    """

    def __init__(self, seconds: Callable[[], float]) -> None:
        self.jobs: Sequence[Periodic] = ()
        self._seconds = seconds
        self._active_at = seconds()
        self.is_slow = False

    def note_activity(self) -> None:
        """The jobs may have work, so they run at their usual intervals."""
        self._active_at = self._seconds()
        if self.is_slow:
            self.is_slow = False
            for job in self.jobs:
                job.speed_up()

    def slow_down_if_idle(self) -> None:
        if not self.is_slow and self._seconds() - self._active_at >= IDLE_AFTER:
            self.is_slow = True
            for job in self.jobs:
                job.slow_down(IDLE_INTERVAL)
