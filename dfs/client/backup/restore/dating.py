"""Dates what a restore or a test has read: every change of the source before that time is in it.

Each bucket has a time of its own (see ``Catalog.time_of``), and the time of a whole copy is the oldest of them.
It is never later than the moment of all buckets (see moment.py).
"""

from datetime import UTC, datetime

from dfs.client.backup.restore.snapshot import Readable, SnapshotLocation
from dfs.client.backup.target.catalog import Catalog, title_of
from dfs.client.backup.target.state import State
from dfs.client.errors import DFSError
from dfs.client.sync.observer import SyncObserver


def no_time(copy: Readable) -> str:
    """Say why a copy is of no moment at all."""
    if isinstance(copy, SnapshotLocation) and copy.snapshot.is_partial and copy.manifest.time_ms:
        return "the round did not finish, so older and newer files are mixed, and files may be missing"
    return "the mirror never finished its first copy, so files are missing"


def unfinished_round(copy: Readable) -> DFSError:
    """The error for the copy of a bucket that is of no single moment."""
    message = "the mirror has not finished its last update, so the backup may mix older and newer files"
    if copy.is_past:
        return DFSError(message, "let the mirror finish and restore again, or choose another time for --at")
    return DFSError(message, "add `--at now` to restore the last complete backup, or let the mirror finish first")


class Dating:
    """Collects the times of the buckets in a copy of all buckets.

    :param top: the state that holds the ``catalog``.
    :param moment_ms: the time of the copy's moment, or 0.
    """

    def __init__(self, top: State, catalog: Catalog, moment_ms: int = 0) -> None:
        self._moment_ms = moment_ms
        self._top = top
        self._catalog = catalog
        self._times = dict(catalog.lagging or {})  # the mirror may not have reached a new bucket at all

    def add(self, bucket: State, is_newest: bool = True) -> None:
        """Take the state of a bucket's copy into account.

        :param is_newest: no later round of that bucket had ended when the catalog was saved.
        """
        known_ms = self._catalog.time_of(bucket.folder, self._top) if is_newest else 0
        self._times[bucket.folder] = max(bucket.position_ms, known_ms) if bucket.position else 0

    def time_of(self, folder: str) -> int:
        return self._times[folder]

    @property
    def oldest_ms(self) -> int | None:
        """The time of the whole copy.  None if it, or a bucket, has had no finished round."""
        return (
            min([self._moment_ms or self._top.position_ms, *self.lagging.values()]) or None
            if self._top.position
            else None
        )

    @property
    def lagging(self) -> dict[str, int]:
        """The buckets that are older than the mirror's last round, with their times.  0 stands for none."""
        return {folder: time_ms for folder, time_ms in sorted(self._times.items()) if time_ms < self._top.position_ms}

    def name_lagging(self, observer: SyncObserver) -> None:
        for folder, time_ms in self.lagging.items():
            time = datetime.fromtimestamp(time_ms // 1000, UTC)  # the zone in which the commands print the oldest
            missing = f"its changes after {time:%Y-%m-%dT%H:%M:%SZ}" if time_ms else "any of its files"
            observer.warn(f"the copy of {title_of(folder)} lags: {missing} may be missing")
