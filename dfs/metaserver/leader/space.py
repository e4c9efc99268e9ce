"""What a leader remembers of the disks' space: whether some is on its way back, and when the trash last yielded."""

from __future__ import annotations

from attrs import define

SETTLE = 3.0
"""Seconds from the end of work that frees space until the heartbeats have certainly told of it."""


@define
class ReturningSpace:
    """Times are monotonic seconds.

    :ivar trash_ended: when deleted files last ended early.
    :ivar trash_waits_since: since when the trash waits for other space to come back first.
    """

    trash_ended: float | None = None
    trash_waits_since: float | None = None
    _until: float = 0.0

    def expect(self, now: float) -> None:
        """Something is being deleted, or is about to be."""
        self._until = now + SETTLE

    def is_expected(self, now: float) -> bool:
        return now < self._until
