"""Follows the newest *moment* of a mirror of all buckets: a time as of which the target has every bucket.  Pure.

The buckets are copied at their own pace, and a file may move from one that is ahead to one that lags.  Only a moment
is sure to have that file.  The catalog names the newest one, and restore/moment.py reads it.

There are two ways to a moment.  The cluster takes the snapshots of all changed buckets at one stamp, and each of them
is copied.  Or no bucket has anything left to copy.  Buckets that are left out or hold deletes back do not count.
"""

from collections.abc import Iterable
from typing import NamedTuple

from dfs.protocol.messages import Mirror, MirrorBucket


class Instant(NamedTuple):
    """A stamp of the source, and its wall time."""

    stamp: int = 0
    wall_ms: int = 0


def instant_of(mirror: Mirror) -> Instant:
    """That of the round that is under way."""
    return Instant(mirror.round, mirror.round_ms)


def is_waiting_for_owner(bucket: MirrorBucket) -> bool:
    report = bucket.mirror.report
    return report.held_deletes > 0 and not report.problem


class Moments:
    """What one process knows of the moments at one target.

    :ivar newest: the last moment that it has seen completed.
    """

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        """Forget all, because the target may be another one."""
        self.newest = Instant()
        self._taken = Instant()
        self._uncopied = set[str]()
        self._last_copied = Instant()

    def note_snapshots(self, taken: Instant, buckets: Iterable[MirrorBucket]) -> None:
        """Begin a moment, unless a bucket could get no snapshot because it has not finished an earlier one.

        :param buckets: those that have work, just after the cluster has taken the snapshots.
        """
        counted = [each.mirror for each in buckets if not is_waiting_for_owner(each)]
        if not any(each.report.problem or each.round not in (0, taken.stamp) for each in counted):
            if folders := {each.folder for each in counted if each.round}:
                self._taken = taken
                self._uncopied = folders

    def note_copied(self, folder: str, snapshot: Instant) -> None:
        self._last_copied = max(self._last_copied, snapshot)
        if snapshot == self._taken:
            self._uncopied.discard(folder)
            if not self._uncopied:
                self.newest = max(self.newest, snapshot)

    def note_calm(self, now: Instant, buckets: Iterable[MirrorBucket]) -> None:
        """Take the present for a moment, unless one of the buckets that have work has changes to copy."""
        if not any(each.has_changed or (each.mirror.round and not is_waiting_for_owner(each)) for each in buckets):
            self.newest = max(self.newest, now, self._last_copied)
