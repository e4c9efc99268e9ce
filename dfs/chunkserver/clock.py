"""What time it is in the cluster: estimated, as the leader tells it."""

from __future__ import annotations

MAX_FREE_RUN_MS = 30_000
"""How far the estimate runs on after the last word: while nobody leads, the leaders' time stands still too."""


class ClusterClock:
    """Pure.  Cluster time in ms as last told by metadata, plus what our monotonic clock counted since.

    The leader is followed up and down: an estimate that only rose would be ahead for ever after an outage, and refuse
    each new grant as expired.  The others lag the leader, so their word counts only where it is higher.
    """

    def __init__(self) -> None:
        self.known = False
        """Whether metadata has told a time at all."""
        self._reported_ms = 0
        self._at = 0.0

    def observe(self, reported_ms: int, now: float, leads: bool) -> None:
        """Metadata said ``reported_ms`` just now, 0 says nothing; ``leads``: it was the leader's word."""
        if reported_ms and (not self.known or leads or reported_ms > self.now_ms(now)):
            self.known = True
            self._reported_ms = reported_ms
            self._at = now

    def now_ms(self, now: float) -> int:
        """The estimate, 0 while nothing is known."""
        if not self.known:
            return 0
        return self._reported_ms + min(int((now - self._at) * 1000), MAX_FREE_RUN_MS)

    def latest_ms(self, now: float) -> int:
        """
        The latest that cluster time can be, if a leader went on without us.  Tickets expire by this, even on a server
        that hears no revocation.
        """
        return self._reported_ms + int((now - self._at) * 1000) if self.known else 0
