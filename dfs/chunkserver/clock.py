"""Estimates the cluster's time from what the metadata leader reports."""

MAX_FREE_RUN_MS = 30_000
"""How far the estimate runs on after the last word: while nobody leads, the leaders' time stands still too."""


class ClusterClock:
    """Estimates cluster time in ms: the last time that metadata reported, plus the monotonic time since.  Pure.

    The leader is followed up and down: an estimate that only rose would be ahead for ever after an outage, and refuse
    each new grant as expired.  Followers lag the leader, so their reports count only if they are higher.
    """

    def __init__(self) -> None:
        self.known = False
        """Whether metadata has told a time at all."""
        self._reported_ms = 0
        self._at = 0.0

    def observe(self, reported_ms: int, now: float, leads: bool) -> None:
        """Record a cluster time that metadata has just reported. 0 is ignored.  ``leads`` is true if the leader sent
        it.
        """
        if reported_ms and (not self.known or leads or reported_ms > self.now_ms(now)):
            self.known = True
            self._reported_ms = reported_ms
            self._at = now

    def now_ms(self, now: float) -> int:
        """The estimated cluster time in ms, or 0 until metadata has reported one."""
        if not self.known:
            return 0
        return self._reported_ms + min(int((now - self._at) * 1000), MAX_FREE_RUN_MS)

    def latest_ms(self, now: float) -> int:
        """The upper bound of cluster time, assuming that a leader kept running while this server was cut off.  Tickets
        expire by this time, even on a server that hears no revocation.
        """
        return self._reported_ms + int((now - self._at) * 1000) if self.known else 0
