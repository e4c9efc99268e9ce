"""The one rule for routine jobs: each rests at least twenty times as long as it ran (doc/adr/walks.md).

A fixed period suits one size only.  A job that takes a second in a small cluster takes hours in a large one, and would
then never end.  So each job has a usual period, and this rule stretches it.  Pure.
"""

from __future__ import annotations

REST_RATIO = 20
MAX_CREDIT = 60.0
"""Seconds of rest that can be saved up, so that a few short runs may follow each other at once."""


def rest_after(worked: float) -> float:
    """How long a routine job rests after it has worked for so long, in the same unit."""
    return REST_RATIO * worked


class Rest:
    """The rest that one job owes.  Times are monotonic seconds.

    :ivar until: no routine run begins before.
    """

    def __init__(self) -> None:
        self.until = float("-inf")

    def add(self, worked: float, now: float) -> None:
        """The job has worked for so many seconds."""
        self.until = max(self.until, now - MAX_CREDIT) + rest_after(worked)

    def left(self, now: float) -> float:
        """The seconds that are still owed; 0 once the rest is over."""
        return max(0.0, self.until - now)
