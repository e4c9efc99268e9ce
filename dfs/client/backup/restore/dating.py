"""Dates what a restore or a test has read: every change of the source before that time is in it.

Each bucket has a time of its own (see ``Catalog.time_of``), and the time of a whole copy is the oldest of them.
"""

from datetime import UTC, datetime

from dfs.client.backup.target.catalog import Catalog, title_of
from dfs.client.backup.target.locations import Location
from dfs.client.backup.target.state import State
from dfs.client.errors import DFSError
from dfs.client.sync.observer import SyncObserver


def unfinished_round(copy: Location) -> DFSError:
    """The error for the copy of a bucket that is of no single moment."""
    message = "the mirror has not finished its last update, so the backup may mix older and newer files"
    if copy.is_past:
        return DFSError(message, "let the mirror finish and restore again, or choose another time for --at")
    return DFSError(message, "add `--at now` to restore the last complete backup, or let the mirror finish first")


class Dating:
    """Collects the times of the buckets in a copy of all buckets.

    :param top: the state that holds the ``catalog``.
    """

    def __init__(self, top: State, catalog: Catalog) -> None:
        self._top = top
        self._catalog = catalog
        self._times = dict(catalog.lagging or {})  # the mirror may not have reached a new bucket at all

    def add(self, bucket: State) -> None:
        """Take the state of a bucket's copy into account."""
        known_ms = self._catalog.time_of(bucket.folder, self._top)
        self._times[bucket.folder] = max(bucket.position_ms, known_ms) if bucket.position else 0

    def time_of(self, folder: str) -> int:
        return self._times[folder]

    @property
    def oldest_ms(self) -> int | None:
        """The time of the whole copy.  None if it, or a bucket, has had no finished round."""
        return min([self._top.position_ms, *self._times.values()]) or None if self._top.position else None

    @property
    def lagging(self) -> dict[str, int]:
        """The buckets that are older than the mirror's last round, with their times.  0 stands for none."""
        return {folder: time_ms for folder, time_ms in sorted(self._times.items()) if time_ms < self._top.position_ms}

    def name_lagging(self, observer: SyncObserver) -> None:
        for folder, time_ms in self.lagging.items():
            time = datetime.fromtimestamp(time_ms // 1000, UTC)  # the zone in which the commands print the oldest
            missing = f"its changes after {time:%Y-%m-%dT%H:%M:%SZ}" if time_ms else "any of its files"
            observer.warn(f"the copy of {title_of(folder)} lags: {missing} may be missing")
