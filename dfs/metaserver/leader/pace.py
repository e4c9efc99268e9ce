"""Slows the periodic jobs down while the leader is idle (doc/adr/idle-servers.md).

Most jobs have work only after a command, after a change of a chunk server's state, or when a request wakes one.  Each
of these restores the usual intervals at once.  What falls due by time alone waits for the next round.
"""

from collections.abc import Callable, Mapping

from dfs.runtime.periodic import IDLE_TEMPO, Periodic

IDLE_AFTER = 5.0
"""Seconds without activity after which the jobs slow down to IDLE_TEMPO."""

LONG_IDLE_AFTER = 30.0
LONG_IDLE_INTERVAL = 4 * IDLE_TEMPO
"""Seconds between the rounds after LONG_IDLE_AFTER without activity."""


class Pace:
    """Slows the leader's periodic jobs down while it is idle, and speeds them up at any activity.

    :ivar jobs: the jobs that slow down, each with the longest interval that it allows.
    :ivar is_slow: whether they are slowed down now.
    """

    def __init__(self, seconds: Callable[[], float]) -> None:
        self.jobs: Mapping[Periodic, float] = {}
        self._seconds = seconds
        self._active_at = seconds()
        self.is_slow = False

    def note_activity(self) -> None:
        """Return the jobs to their usual intervals, because they may have work."""
        self._active_at = self._seconds()
        if self.is_slow:
            self.is_slow = False
            for job in self.jobs:
                job.speed_up()

    def slow_down_if_idle(self) -> None:
        idle_for = self._seconds() - self._active_at
        if idle_for < IDLE_AFTER:
            return

        self.is_slow = True
        interval = LONG_IDLE_INTERVAL if idle_for >= LONG_IDLE_AFTER else IDLE_TEMPO
        for job, longest in self.jobs.items():
            job.slow_down(min(interval, longest))
