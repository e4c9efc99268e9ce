"""Cluster time: milliseconds since the founding, as the leaders' monotonic clocks added them up.

The leader adds its own monotonic clock to the applied time, and each proposal carries the sum.  The state machine lets
one entry move time by MAX_STEP_MS at most; if the leader's clock ran further ahead (the process was stopped for an
hour), it goes back to the applied time.  While nobody leads time stands still, so nothing expires because of an outage.
"""

from __future__ import annotations

from dfs.metaserver.apply.machine import MAX_STEP_MS


class ClusterClock:
    """The leader's clock.  ``now`` is always monotonic seconds.

    :param applied_ms: cluster time in the state when leadership began.
    """

    def __init__(self, applied_ms: int, now: float) -> None:
        self._base_ms = applied_ms
        self._since = now
        self._last_ms = applied_ms

    def now_ms(self, now: float) -> int:
        """Never goes back."""
        self._last_ms = max(self._last_ms, self._base_ms + int((now - self._since) * 1000))
        return self._last_ms

    def applied(self, applied_ms: int, now: float) -> None:
        """An entry was applied: where the clock is behind it, or ahead by more than a step, it is set to it."""
        if not applied_ms <= self.now_ms(now) <= applied_ms + MAX_STEP_MS:
            self._base_ms, self._since, self._last_ms = applied_ms, now, applied_ms
