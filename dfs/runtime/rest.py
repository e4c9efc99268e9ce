"""Limits the duty cycle of routine jobs: each rests at least twenty times as long as it ran (doc/adr/walks.md).

A fixed period suits one size only.  A job that takes a second in a small cluster takes hours in a large one, and would
then never end.  So each job has a usual period, and this rule stretches it.  Pure.
"""

REST_RATIO = 20
MAX_CREDIT = 60.0
"""Seconds of rest that can be saved up, so that a few short runs may follow each other at once."""


def rest_after(worked: float) -> float:
    """How long a routine job rests after it has worked for so long, in the same unit."""
    return REST_RATIO * worked


class Rest:
    """Tracks how long one routine job must still rest before its next run.  Times are monotonic seconds.

    :ivar until: no routine run begins before.
    """

    def __init__(self) -> None:
        self.until = float("-inf")

    def add(self, worked: float, now: float) -> None:
        """Record that the job has worked for ``worked`` seconds, which lengthens its rest."""
        self.until = max(self.until, now - MAX_CREDIT) + rest_after(worked)

    def left(self, now: float) -> float:
        """The seconds that the job must still rest; 0 once the rest is over."""
        return max(0.0, self.until - now)
