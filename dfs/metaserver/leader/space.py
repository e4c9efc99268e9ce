"""What a leader remembers of the disks' space: whether some is on its way back, and when the trash last yielded."""

from __future__ import annotations

from collections.abc import Iterable

from attrs import define

from dfs.metaserver.cluster.roster import Roster
from dfs.metaserver.placement.policy import NodeView
from dfs.protocol.values import NodeState

SETTLE = 3.0
"""Seconds from the end of work that frees space until the heartbeats have certainly told of it."""

ASKING = 10.0
"""Seconds for which the need of a writer that waits is remembered.  It asks again sooner."""


def margins(roster: Roster, views: Iterable[NodeView]) -> tuple[list[int], list[int]]:
    """By how much each disk that works is above the mark of the trash, and above that of uploads."""
    above_trash, above_uploads = [], []
    for view in views:
        entry = roster.entry(view.number)
        if view.state is NodeState.ALIVE and entry is not None and entry.total:
            above_trash.append(entry.available - roster.marks(entry).trash)
            above_uploads.append(roster.room(entry) - 1)
    return above_trash, above_uploads


@define
class ReturningSpace:
    """Times are monotonic seconds.

    :ivar trash_ended: when deleted files last ended early.
    :ivar trash_waits_since: since when the trash waits for other space to come back first.
    """

    trash_ended: float | None = None
    trash_waits_since: float | None = None
    _until: float = 0.0
    _needed: tuple[int, float] = 0, 0.0

    def expect(self, now: float) -> None:
        """Something is being deleted, or is about to be."""
        self._until = now + SETTLE

    def is_expected(self, now: float) -> bool:
        return now < self._until

    def need(self, disks: int, now: float) -> None:
        """A writer waits for room on so many disks."""
        if disks >= self.needed(now):
            self._needed = disks, now + ASKING

    def needed(self, now: float) -> int:
        disks, until = self._needed
        return disks if now < until else 0
