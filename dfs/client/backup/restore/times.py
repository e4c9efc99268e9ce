"""Lists the earlier states of a mirror's copy, as the times that a restore can take.

A busy mirror leaves thousands, and each costs a request to read.  So the list is thinned out first: it has the newest
few, then one for each hour of the last day, and one for each day before.  Snapshots are always listed.
"""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, suppress

from attrs import evolve

from dfs.client.backup.options import Setup
from dfs.client.backup.restore.address import open_copy
from dfs.client.backup.restore.repositories import UNFINISHED, Backup, open_backup
from dfs.client.backup.target.catalog import Catalog
from dfs.client.backup.target.locations import BucketLocation, FolderLocation, open_location
from dfs.client.backup.target.past import HOUR_MS, of_a_round
from dfs.client.backup.target.state import STATE, NotEncrypted, OtherKey, State, StateDamaged, StateEncrypted
from dfs.client.errors import FileNotFound, HistoryGone
from dfs.client.past.times import show_time
from dfs.client.results import CopyTime
from dfs.protocol.messages import ALL_BUCKETS, Moment
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.security.backup_keys import BackupKey

DAY_MS = 24 * HOUR_MS
NEWEST = 10
"""So many of the newest states are listed however close they are."""


class Thinning:
    """Chooses among times that come newest first.  With ``every`` it takes all."""

    def __init__(self, every: bool) -> None:
        self._every = every
        self._newest_ms = self._last_ms = self._taken = 0

    def wants(self, time_ms: int) -> bool:
        if self._every or self._taken < NEWEST:
            return True
        period = HOUR_MS if time_ms > self._newest_ms - DAY_MS else DAY_MS
        return time_ms // period < self._last_ms // period

    def take(self, time_ms: int) -> None:
        self._newest_ms = self._newest_ms or time_ms
        self._last_ms = time_ms
        self._taken += 1


async def copy_times(setup: Setup, copy: str, every: bool = False, key: BackupKey | None = None) -> list[CopyTime]:
    """The states of a copy that its target keeps, oldest first.  Raises DFSError, CommandFailed, UsageError.

    :param every: do not thin the list out.
    :param key: opens an encrypted copy.
    """
    async with open_location(setup, copy) as location, open_backup(location, key, looks_back=True) as backup:
        if backup:
            return await _of_repository(backup, every)
    try:
        times = await _listed_times(setup, copy, every, key)
    except NotEncrypted:  # somebody may have put a plain state over the encrypted ones
        if not (times := await _hidden_times(setup, copy, every, key)):
            raise
    return sorted(times, key=lambda each: (each.time_ms, each.at))


async def _of_repository(backup: Backup, every: bool) -> list[CopyTime]:
    """The whole snapshots, also the deleted ones that a bucket still has as versions, and last an unfinished one.  One
    that is held until the owner confirms is always listed.
    """
    held = backup.snapshots[-1].holds if backup.snapshots else ()
    wanted = []
    thinning = Thinning(every)
    for snapshot in sorted(backup.snapshots, key=lambda each: (each.time_ms, each.number), reverse=True):
        if not snapshot.is_partial and (thinning.wants(snapshot.time_ms) or snapshot.number in held):
            thinning.take(snapshot.time_ms)
            wanted.append(snapshot)

    thinning = Thinning(every)
    for file in reversed(backup.deleted_files()):
        if thinning.wants(file.time_ms) and (deleted := await backup.read_deleted(file)):
            thinning.take(file.time_ms)
            wanted.append(deleted)

    times = {}
    for snapshot in sorted(wanted, key=lambda each: (each.time_ms, each.number)):
        try:
            state = await backup.top_state_of(snapshot)
        except StateDamaged as error:
            backup.place.setup.observer.warn(error.message)
        else:
            times[backup.at_of(snapshot.time_ms)] = _time_of(state) if state else snapshot.time_ms
    if backup.unfinished:
        times[UNFINISHED] = 0
    return [CopyTime(at, time_ms) for at, time_ms in times.items()]


async def _listed_times(setup: Setup, copy: str, every: bool, key: BackupKey | None) -> list[CopyTime]:
    async with AsyncExitStack() as stack:
        try:
            found = await stack.enter_async_context(open_copy(setup, copy, None, key))
        except (FileNotFound, StateDamaged) as error:  # as after an attack, when the past is needed most
            try:
                found = await stack.enter_async_context(open_copy(setup, copy, "now", key))
            except HistoryGone:
                raise error from None
        location = found.present
        thinning = Thinning(every)
        if isinstance(location, BucketLocation):
            return [each async for each in _of_bucket(location, thinning)]
        return [each async for each in _of_folder(location, thinning)]


async def _hidden_times(setup: Setup, copy: str, every: bool, key: BackupKey | None) -> list[CopyTime]:
    """The times of an encrypted copy that begins exactly at this address, whatever its newest state says."""
    mirror_key = key.mirror_key if key else setup.key
    assert mirror_key is not None
    async with open_location(setup, copy) as location:
        if isinstance(location, BucketLocation):
            for is_top in (True, False):
                encrypted = location.encrypted(mirror_key, is_top)
                if times := [each async for each in _of_bucket(encrypted, Thinning(every))]:
                    return times
    return []


def _time_of(state: State) -> int:
    """The time of a copy.  That of all buckets is as old as the oldest that lags, and 0 if one has no copy yet."""
    lagging = None
    if state.folder == ALL_BUCKETS:
        with suppress(StateDamaged):  # a restore of that state says so, and the other states must be listed
            lagging = Catalog.of(state, "").lagging
    return min([state.position_ms, *(lagging or {}).values()])


def _saved_at(saved_ms: int, state: State) -> CopyTime:
    return CopyTime(show_time(saved_ms + 999), _time_of(state))  # rounded up, or it would name the state before


async def _of_bucket(location: BucketLocation, thinning: Thinning) -> AsyncIterator[CopyTime]:
    async for saved in location.bucket.versions(STATE):
        saved_ms = saved.modified_ns // 10**6
        if thinning.wants(saved_ms):
            try:
                state = await of_a_round(location.load(saved.version))
            except OtherKey, StateEncrypted:  # another backup has lain here
                continue
            if state and not state.ended_ms:
                thinning.take(saved_ms)
                yield _saved_at(saved_ms, state)


async def _of_folder(location: FolderLocation, thinning: Thinning) -> AsyncIterator[CopyTime]:
    """The rounds within the window of history, and the snapshots."""
    folder = top_folder(location.prefix)
    history = location.client.history
    now = await history.moment(folder, partial=True)

    async def state_at(stamp: int) -> State | None:
        then = location.client.at(Moment(folder, stamp, 0, False, 0))
        return await of_a_round(evolve(location, client=then).load())

    rounds = [
        (each.info.last_change_ms, each.until - 1)
        async for each in history.former(location.prefix + STATE)
        if each.info.last_change_ms >= now.exact_from_ms
    ]
    if present := await state_at(now.stamp):
        is_in_window = not present.ended_ms and present.saved_ms >= now.exact_from_ms
        yield _saved_at(present.saved_ms, present) if is_in_window else CopyTime("now", _time_of(present))
    for saved_ms, stamp in reversed(rounds):
        if thinning.wants(saved_ms) and (state := await state_at(stamp)) and not state.ended_ms:
            thinning.take(saved_ms)
            yield _saved_at(saved_ms, state)

    for snapshot in reversed(await history.snapshots(folder)):
        if not snapshot.mirror and (state := await state_at(snapshot.stamp)):
            yield CopyTime(snapshot.label, _time_of(state))
