"""Limits how often a mirror takes a new snapshot, so that a busy bucket does not flood the target with versions.

A round writes the state twice, and each changed file once.  A target with versioning keeps all of that for months, and
MinIO rewrites all versions of a name at each PUT.  So time is cut into *periods*.  A period begins with a round that
has changes to copy, and a folder gets one snapshot in it.  So a change after a quiet time is copied at once.
"""

from math import inf

from twisted.internet.interfaces import IReactorTime

from dfs.client.backup.options import MirrorOptions
from dfs.protocol.messages import Mirror

MAX_PERIOD = 1800.0
"""Seconds.  That gives 48 rounds a day, and 96 versions of the state."""

MAX_EARLY_ROUNDS = 3
"""So many more rounds of a period may give new buckets their first copy."""


def period_of(mirror: Mirror) -> float:
    """The seconds of a period.  That is at most half the lag that raises an alarm, which leaves the other half for the
    copying.
    """
    return min(MAX_PERIOD, mirror.alarm_ms / 2000)


class Pace:
    """The periods of one mirror.  All buckets of a mirror of all buckets share them.

    :ivar period: the length of the present one in seconds.  It is 0 if the owner has chosen when rounds run.
    :ivar early_rounds: how many rounds the present period still allows for new buckets.
    """

    def __init__(self, clock: IReactorTime, options: MirrorOptions) -> None:
        self._clock = clock
        self._is_on = options.interval is None and not options.once
        self._last_stamp = 0  # later snapshots belong to the present period
        self._ends_at = -inf
        self.period = 0.0
        self.early_rounds = 0

    @property
    def is_in_period(self) -> bool:
        return self._clock.seconds() < self._ends_at

    def note_round(self, mirror: Mirror) -> None:
        """Begin a period for a round that has changes to copy, unless one is running."""
        if self._is_on and not self.is_in_period:
            self.period = period_of(mirror)
            self.early_rounds = MAX_EARLY_ROUNDS
            self._last_stamp = max(mirror.position, mirror.round)
            self._ends_at = self._clock.seconds() + self.period

    def end_period(self) -> None:
        self._ends_at = -inf

    def allows_snapshot(self, mirror: Mirror) -> bool:
        """Whether this folder has had no snapshot in the present period."""
        return not self.is_in_period or max(mirror.position, mirror.round) <= self._last_stamp
