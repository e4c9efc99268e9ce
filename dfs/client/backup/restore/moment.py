"""Reads a mirror of all buckets as of one moment (see rounds/moments.py).

A bucket is *ahead* if a round has changed its copy since that moment.  The round may have deleted files that the source
has moved to a bucket that lags.  The target's past still has them.  So ``--at`` reads each bucket as of the moment.  A
restore or a test of the present reads the newest files, and adds those of the moment whose names are gone.

The catalogs of 0.8.0 and older name no moment.  Theirs is the last round of all buckets that none lags behind.
"""

from contextlib import suppress
from functools import partial
from typing import Self

from attrs import evolve, frozen

from dfs.client.backup.restore.dating import Dating
from dfs.client.backup.restore.snapshot import Readable, SnapshotLocation
from dfs.client.backup.target import census, past
from dfs.client.backup.target.catalog import Catalog, path_of
from dfs.client.backup.target.locations import Location
from dfs.client.backup.target.past import Earlier
from dfs.client.backup.target.state import State
from dfs.client.errors import DFSError
from dfs.client.sync.compare import Listing
from dfs.health.words import count
from dfs.runtime.concurrency import next_or
from dfs.runtime.errors import CommandFailed

IDLE_MS = 86_400_000
"""In a catalog without a moment, a bucket that lags for longer and has begun no round is taken to be left out."""


@frozen
class OneMoment:
    """The moment of a copy of all buckets.

    :ivar top: the state whose ``position_ms`` is the moment, with its ``catalog``.  Without a moment it is 0.
    :ivar stamp: the states of buckets up to this position belong to the moment.
    :ivar saved_ms: so do those that were saved by this time of the target.
    """

    top: State
    catalog: Catalog
    stamp: int = 0
    saved_ms: int = 0

    @classmethod
    async def of(cls, location: Readable, top: State, catalog: Catalog) -> Self:
        """Find the moment of the copy whose top has this state.  Raises DFSError."""
        unknown = cls(evolve(top, position_ms=0), catalog)
        if isinstance(location, SnapshotLocation) or not top.position or catalog.lagging is None:
            return unknown
        if catalog.moment:
            return cls(evolve(top, position_ms=catalog.moment_ms), catalog, catalog.moment)

        oldest_ms = await _oldest_ms(location, top, catalog)
        if oldest_ms >= top.position_ms:
            return cls(top, catalog, top.position, top.saved_ms)
        next_stamp = top.position

        def has_begun_by_then(state: State) -> bool:
            nonlocal next_stamp
            if state.position_ms > oldest_ms:
                next_stamp = state.position
            return state.position_ms <= oldest_ms

        if not oldest_ms or (found := await past.newest_earlier(location, top, has_begun_by_then)) is None:
            return unknown
        return cls(found.state, Catalog.of(found.state, location.title), next_stamp - 1, found.state.saved_ms)

    @property
    def time_ms(self) -> int:
        return self.top.position_ms

    def dating(self, top: State, catalog: Catalog, is_past: bool) -> Dating:
        """What dates a restore or a test of the copy that has this state and this catalog."""
        if is_past and self.time_ms:
            return Dating(self.top, self.catalog, self.time_ms)
        return Dating(top, catalog, self.time_ms)

    def _has(self, state: State) -> bool:
        is_inherited = state.cluster != self.top.cluster  # so its stamps say nothing
        return is_inherited or state.position <= self.stamp or state.saved_ms <= self.saved_ms

    def _is_before(self, state: State) -> bool:
        """Whether the mirror has begun to copy the bucket of this state only after the moment."""
        return bool(self.time_ms) and state.first > self.stamp and state.saved_ms > self.saved_ms

    async def lacks(self, location: Readable, folder: str) -> bool:
        """Whether a bucket came only after the moment.  Raises DFSError."""
        if isinstance(location, SnapshotLocation) or not self.time_ms:
            return False
        try:
            present = await location.load()
        except CommandFailed:  # then only the past can tell
            return False
        if present is None:
            is_new = folder not in self.catalog.buckets or (self.catalog.lagging or {}).get(folder, 0) >= self.time_ms
        else:
            is_new = self._is_before(present)
        return is_new and await past.newest_earlier(location, present or self.top, self._has) is None

    async def copy_of(self, location: Readable, state: State) -> Earlier | None:
        """A bucket's copy as of the moment.  None if it is not ahead, or had no copy then.  Raises DFSError, also if
        the target has forgotten that copy while another bucket lags.
        """
        is_ahead = state.is_torn or not (self._has(state) or state.is_holding)
        if isinstance(location, SnapshotLocation) or not self.time_ms or not is_ahead:
            return None
        found = await past.newest_earlier(location, state, self._has)
        if found is None and self.catalog.lagging and not (state.is_torn or self._is_before(state)):
            raise Forgotten(
                "files that were moved from it to a bucket that lags may be missing, as the target has no older copy",
                "let the mirror finish",
            )
        return found


class Forgotten(DFSError):
    """The target has a bucket only as of a later time than the moment."""


async def _oldest_ms(location: Location, top: State, catalog: Catalog) -> int:
    """The time of the bucket that lags most, apart from those that wait for their owner."""
    times = [top.position_ms]
    for folder in catalog.lagging or {}:
        time_ms = catalog.time_of(folder, top)
        with suppress(CommandFailed):  # the restore of that bucket says why
            copy = location.below(path_of(folder))
            present = await copy.load()
            if present is not None and present.saved_ms <= top.saved_ms and present.position:
                time_ms = max(time_ms, present.position_ms)
                if not present.is_torn and (present.is_holding or time_ms < top.position_ms - IDLE_MS):
                    continue
        times.append(time_ms)
    return min(times)


async def gone_since(earlier: Earlier, present: Readable) -> Listing:
    """The files of a bucket's earlier copy whose names its present copy lacks."""
    names = present.listing()
    following = partial(next_or, names, None)
    found = await following()
    async for path, entry in earlier.location.listing():
        while found is not None and found[0] < path:
            found = await following()
        if census.is_file(path) and (found is None or found[0] != path):
            yield path, entry


def mixed_with(files: int) -> DFSError:
    """The error for a bucket to whose newest files so many of the moment were added."""
    message = f"it is newer than another bucket, so {count(files, 'file')} that it has lost since must come back too"
    return DFSError(message, "add `--at now` to restore all buckets as of one time, or let the mirror finish first")
