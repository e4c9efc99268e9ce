"""Keeps and finds the earlier states of a mirror's copy.  A mirror also copies overwritten files, so only that past
helps against ransomware.

The target keeps it, and thins it out, by rules that the mirror's key cannot change: a cluster by the schedules and the
window of its top folder, a bucket by its versions, a folder of this machine by its mark.
The mirror only tells a cluster when a round is finished.

A time is looked up by the target's clock.  The source's may be wrong, or in the hands of whoever damaged the files.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import UTC, datetime

from attrs import evolve, frozen

from dfs.client.backup.target.locations import BucketLocation, FolderLocation, Location, directory_of
from dfs.client.backup.target.state import OWN_FILES, STATE, State, StateDamaged
from dfs.client.base import BaseClient
from dfs.client.errors import BadTime, HistoryGone, PermissionDenied
from dfs.client.past.times import parse_time, show_time
from dfs.client.sync.objects import is_repaired
from dfs.health.words import count
from dfs.protocol.messages import HistorySettings, Moment, Schedule
from dfs.protocol.messages.folders import top_folder
lazy from dfs.client.sync.bucket import Refused

HOUR_MS = 3_600_000
TIMES = "`dfs mirror times` lists the times that it keeps"
SCHEDULES = (
    Schedule(HOUR_MS // 12, 12, True), Schedule(HOUR_MS, 24, True), Schedule(24 * HOUR_MS, 30, True),
    Schedule(7 * 24 * HOUR_MS, 12, True),
)  # fmt: skip
"""What a new copy in a cluster gets."""


@frozen
class Past:
    """
    Whether and how a mirror's target keeps its history.

    :ivar is_kept: None if the keys may not ask.
    :ivar period: the shortest of the schedules that wait for rounds, in seconds, or None.
    """

    is_kept: bool | None
    period: float | None = None


@frozen
class Earlier:
    """The copy of a finished round.  Unless it ``is_exact``, the target may have forgotten one that was asked for."""

    location: Location
    state: State
    is_exact: bool = True


async def _history(location: FolderLocation) -> HistorySettings:
    return (await location.client.folders.info(top_folder(location.prefix))).settings.history


async def begin(location: Location) -> None:
    """Give a new copy the snapshot SCHEDULES, if it is a top folder without any, and the mirror runs as an admin
    there."""
    if not isinstance(location, FolderLocation) or location.prefix != top_folder(location.prefix):
        return
    if not (await _history(location)).schedules and (await location.client.users.whoami()).user.admin:
        await location.client.history.configure(location.prefix, schedules=SCHEDULES)


async def will_be_kept(location: FolderLocation) -> bool:
    """Whether a folder of a cluster has a history, or gets one from :func:`begin`."""
    top = top_folder(location.prefix)
    history = (await location.client.folders.info(top)).history
    if history.schedules or history.window_ms:
        return True
    return location.prefix == top and (await location.client.users.whoami()).user.admin


async def keep(location: Location, is_finished: bool) -> Past:
    """
    Have the target keep its past, after a round has saved its state.  Only a finished round gets snapshots, so none are
    thinned out while deletes are held.
    """
    if directory := directory_of(location):
        await directory.end_round()
    if isinstance(location, BucketLocation):
        return Past(await location.bucket.has_versions(STATE))
    history = (await location.client.folders.info(top_folder(location.prefix))).history
    periods = [each.every_ms / 1000 for each in history.schedules if each.after_rounds]
    if periods and is_finished:
        await location.client.mirrors.finish_round(location.prefix)
    return Past(bool(history.schedules or history.window_ms), min(periods, default=None))


async def keep_from(location: Location, time_ms: int | None) -> None:
    """Have a disk keep all that this copy has had since a time, however old it gets.  None ends that.

    A cluster thins its snapshots out only after a finished round.  A service's rules are not the mirror's to change.
    """
    if isinstance(location, BucketLocation) and (directory := directory_of(location)):
        await directory.call("pin_past", Prefix=location.bucket.prefix, TimeMs=time_ms)


async def end(location: FolderLocation) -> None:
    """
    Detach the target's snapshot schedules from the mirror's rounds.  No round follows a promotion, so the schedules go
    by the clock from now on.
    """
    schedules = (await _history(location)).schedules
    if location.prefix == top_folder(location.prefix) and schedules != _by_clock(schedules):
        await location.client.history.configure(location.prefix, schedules=_by_clock(schedules))


def _by_clock(schedules: tuple[Schedule, ...]) -> tuple[Schedule, ...]:
    return tuple(evolve(each, after_rounds=False) for each in schedules)


async def as_of(location: Location, when: str) -> tuple[Location, State]:
    """The newest copy that the target had by a time and still keeps.  Raises BadTime, HistoryGone, CommandFailed.

    :param when: a time as people type it, or in a cluster the label of a snapshot.
    """
    return await (
        _bucket_as_of(location, when) if isinstance(location, BucketLocation) else _folder_as_of(location, when)
    )


async def _bucket_as_of(location: BucketLocation, when: str) -> tuple[Location, State]:
    """Find the newest copy that a bucket had by a time, from the versions of its state.  A round saves its state last,
    so the time of that version is the end of the round.  Those that were saved at the beginning of one are passed over.
    """
    now = datetime.fromtimestamp(location.setup.runtime.wall_time(), UTC)
    bucket = location.bucket
    if (time := parse_time(when, now)) > now:
        raise BadTime(f"{time.isoformat()} lies in the future", "check the date and the time zone")
    until_ms = round(time.timestamp() * 1000)
    async for saved in bucket.versions(STATE):
        saved_ms = saved.modified_ns // 10**6
        if saved_ms > until_ms:
            continue
        state = await of_a_round(location.load(saved.version))
        if state and not state.ended_ms:
            return evolve(location, bucket=evolve(bucket, until_ms=saved_ms)), state

    is_unversioned = await bucket.has_versions() is False
    hint = "the bucket has no versioning, so it keeps no past" if is_unversioned else TIMES
    raise HistoryGone(f"{location.title} keeps no copy from {show_time(until_ms)}", hint)


async def _folder_as_of(location: FolderLocation, when: str) -> tuple[Location, State]:
    """Find the newest copy that a folder had by a time.  A snapshot from within a round is taken only if ``when`` is
    its label, or if the history has no finished round.
    """
    folder = top_folder(location.prefix)
    history = location.client.history
    wanted = await history.moment(folder, when, partial=True)
    snapshots = [each for each in reversed(await history.snapshots(folder)) if each.stamp <= wanted.stamp]
    earlier = [Moment(folder, each.stamp, each.wall_ms, True, 0) for each in snapshots]
    is_label = any(each.label == when for each in snapshots)
    mixed: tuple[FolderLocation, State, int] | None = None  # a copy with files that are newer than its last round
    for moment in [wanted] * wanted.is_exact + earlier:
        then = evolve(location, client=location.client.at(moment))
        if (state := await of_a_round(then.load())) is None:
            continue
        if ended := await _end_of_round(location, state, moment):
            return evolve(location, client=location.client.at(ended)), evolve(state, ended_ms=0)
        if not (newer := await count_newer(then, state.round_end_ms)):
            return then, evolve(state, ended_ms=0)
        is_snapshot = bool(earlier) and moment.stamp <= earlier[0].stamp
        if is_label or (is_snapshot and not state.is_torn):
            mixed = then, state, newer
            break
        mixed = mixed or (then, state, newer)
    if mixed:
        then, state, newer = mixed
        warn_of_newer(location, newer, "the history is too short")
        return then, state
    message = f"{location.title} keeps no copy from {show_time(wanted.wall_ms)} or before"
    raise HistoryGone(message, TIMES)


async def newest_earlier(location: Location, since: State, is_wanted: Callable[[State], bool]) -> Earlier | None:
    """Find the newest of the wanted copies that the target had by the time of a state, if it keeps one."""
    if isinstance(location, FolderLocation):
        return await _newest_earlier_in_folder(location, since, is_wanted)
    with suppress(Refused, PermissionDenied):  # it lists no versions
        async for saved in location.bucket.versions(STATE):
            saved_ms = saved.modified_ns // 10**6
            state = await of_a_round(location.load(saved.version)) if saved_ms <= since.saved_ms else None
            if state and not state.ended_ms and is_wanted(state):
                return Earlier(evolve(location, bucket=evolve(location.bucket, until_ms=saved_ms)), state)
    return None


async def _newest_earlier_in_folder(
    location: FolderLocation, since: State, is_wanted: Callable[[State], bool]
) -> Earlier | None:
    """Look at the former state files, and then at the snapshots."""
    folder = top_folder(location.prefix)
    present = evolve(location, client=BaseClient(evolve(location.client._context, when=None)))
    history = present.client.history
    formers = [each async for each in history.former(location.prefix + STATE)]
    candidates = [(each.until - 1, _exact_time(each.info.last_change_ms)) for each in reversed(formers)]
    candidates += [(each.stamp, each.label) for each in reversed(await history.snapshots(folder))]

    for stamp, when in candidates:
        then = evolve(location, client=present.client.at(Moment(folder, stamp, 0, False, 0)))
        state = await of_a_round(then.load())
        if state and not state.ended_ms and state.saved_ms <= since.saved_ms and is_wanted(state):
            with suppress(HistoryGone):
                copy, found = await _folder_as_of(present, when)
                return Earlier(copy, found, found.position == state.position and await _is_exact(present, stamp))
    return None


async def _is_exact(location: FolderLocation, stamp: int) -> bool:
    """Whether the history has every change since a stamp."""
    now = await location.client.history.moment(top_folder(location.prefix), partial=True)
    state = await location.client.at(evolve(now, stamp=stamp, is_exact=False)).stat(location.prefix + STATE)
    return state.last_change_ms >= now.exact_from_ms


def _exact_time(time_ms: int) -> str:
    return datetime.fromtimestamp((time_ms + 1) / 1000, UTC).isoformat()


async def of_a_round(loading: Awaitable[State | None]) -> State | None:
    """The loaded state, or None if it is missing, damaged or not that of a finished round."""
    try:
        state = await loading
    except StateDamaged:
        return None
    return state if state and state.position else None


async def _end_of_round(location: FolderLocation, state: State, moment: Moment) -> Moment | None:
    """The last moment up to ``moment`` at which the copy was that of a finished round.  None if the history cannot
    tell.
    """
    own = [location.prefix + name for name in OWN_FILES]
    ended = evolve(moment, stamp=state.own_stamp)
    if not state.own_stamp or not state.is_of(await location.epoch()):
        return moment if state.is_promoted else None
    try:
        async for each in location.client.history.diff(location.prefix, ended, moment):
            if each.name not in own and not is_repaired(each.after):
                return ended
    except HistoryGone:
        return None
    return moment


async def count_newer(location: FolderLocation, saved_ms: int) -> int:
    """Count the files of the copy that were written after ``saved_ms``, when the last round saved its state."""
    own = [location.prefix + name for name in OWN_FILES]
    newer = 0
    async for info in location.client.list(location.prefix):
        newer += info.last_change_ms > saved_ms and info.name not in own and not is_repaired(info)
    return newer


def warn_of_newer(location: FolderLocation, newer: int, reason: str) -> None:
    if newer:
        message = f"the copy keeps {count(newer, 'file')} of a round that did not finish, because {reason}"
        location.setup.observer.warn(message, "each file is whole")
