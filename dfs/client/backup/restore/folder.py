"""Disaster recovery from a mirror's copy: a promotion puts the copy to use where it is (failover), and a restore
fetches it.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from functools import partial

from attrs import evolve, frozen

from dfs.client.backup.options import Setup, prefix_of
from dfs.client.backup.restore.address import Copy, Placement, listing_of, open_copy, placement
from dfs.client.backup.restore.dating import no_time, unfinished_round
from dfs.client.backup.restore.lost_files import Repair
from dfs.client.backup.restore.snapshot import Gap, Readable
from dfs.client.backup.rounds.run import WATCH_INTERVAL
from dfs.client.backup.source.settings import apply_settings, check_default_lock, check_exposure, had_locks
from dfs.client.backup.target import census, past
from dfs.client.backup.target.locations import FolderLocation, comparison
from dfs.client.backup.target.marker import reset_folder_time, restore_marker
from dfs.client.backup.target.state import FENCE, OWN_FILES, State
from dfs.client.backup.target.take_over import note_restored
from dfs.client.base import BaseClient
from dfs.client.errors import DFSError, FileExists, FileNotFound, HistoryGone, PreconditionFailed, Unavailable
from dfs.client.folders import under
from dfs.client.many_files.many import Ended
from dfs.client.past.history import Difference
from dfs.client.progress import Observer
from dfs.client.sync.compare import Change, Entry, Listing
from dfs.client.sync.objects import is_repaired
from dfs.health.words import count
from dfs.protocol.messages import ALL_BUCKETS, Moment
from dfs.protocol.messages.folders import top_folder
from dfs.protocol.security.backup_keys import BackupKey
from dfs.runtime.concurrency import for_each, pause
from dfs.runtime.errors import CommandFailed, UsageError

PROMOTION_NOTICED_WITHIN = 2 * WATCH_INTERVAL
"""Seconds within which a mirror that writes through S3 sees the promotion, unless it or its link hangs."""

MAX_DATED_FOLDERS = 200_000
"""Further folders of one bucket keep the time of the restore."""


type Ask = Callable[[int], Awaitable[None]]
"""Is awaited before so many names are undone.  It raises to prevent that."""


@frozen
class Recovered:
    """The outcome of a promotion or a restore.  The copy holds ``folder`` as of ``time_ms``, which is None if no round
    was finished.

    :ivar missing: the copy lacks at least so many of the files that the mirror recorded, or has them outdated.
    :ivar undone: how many names of an unfinished round were put back.
    :ivar is_torn: the files are of no single moment, because a later round has begun.
    """

    folder: str
    time_ms: int | None
    missing: int
    undone: int = 0
    is_torn: bool = False

    @property
    def is_complete(self) -> bool:
        return self.time_ms is not None and not self.missing and not self.is_torn


@frozen
class Fetched:
    """The outcome of fetching the files of a copy into a folder.

    :ivar failures: how many files could not be copied.
    :ivar missing: the copy lacks at least so many files.
    :ivar others: how many files of the folder are not those of the copy.
    :ivar is_torn: the files are of no single moment.
    """

    failures: int
    missing: int
    others: int
    is_torn: bool


class Inventory:
    """Compares a copy with what its mirror recorded."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._found = census.Census()
        self._names = self._hidden = 0

    async def count(self, listing: Listing) -> Listing:
        """Pass a listing through, and count its names."""
        async for path, entry in listing:
            if isinstance(entry, Gap):
                self._hidden += entry.files
                continue
            self._names += path not in OWN_FILES
            self._found[census.slot(path)] += census.is_file(path)
            yield path, entry

    def missing(self) -> int:
        state = self._state
        short = (census.decode(state.census) - self._found).total()
        if not state.census and state.position:  # it counts names, of which the top folder's marker is never copied
            short = state.files - self._names - 1
        return max(short, self._hidden, sum(size >= 0 for size in state.owed.values()))


def _recovered(location: Readable, state: State, missing: int, undone: int = 0) -> Recovered:
    if missing:
        message = f"{location.title} lacks at least {count(missing, 'file')} that the mirror recorded"
        hint = "they could not be copied, or were deleted at the target. Try `dfs mirror restore --at TIME`"
        location.setup.observer.warn(message, hint)
    return Recovered(state.folder, state.position_ms if state.position else None, missing, undone)


async def _state_of(location: Readable, state: State | None = None) -> State:
    """Load the mirror's state, and warn of what the copy lacks.  Raises FileNotFound."""
    warn = location.setup.observer.warn
    if (state := state or await location.load()) is None:
        raise FileNotFound(f"no mirror has written to {location.title}", "check the name; `dfs sync` copies any folder")
    if state.folder == ALL_BUCKETS:
        hint = "restore it with `dfs mirror restore --all`, or add the name of one bucket to the address"
        raise UsageError(f"{location.title} is a copy of all buckets", hint)
    if not state.position:
        warn(no_time(location))
    for path in (path for path, size in state.owed.items() if size >= 0):
        warn(f"{state.folder}{path} could not be copied, so it is missing or outdated")
    return state


async def _put_to_use(client: BaseClient, prefix: str, state: State, warn: Callable[[str], None]) -> None:
    with suppress(FileExists):
        await client.folders.make(prefix)  # a bucket stays while it is empty
    if prefix != top_folder(prefix):
        warn(f"{prefix} is not a bucket, so it does not get the settings of {state.folder}")
        return
    rest = await apply_settings(client, prefix, state.settings)
    if rest.left:
        warn(f"{state.folder} had settings that you must set yourself: {', '.join(rest.left)}")
    if rest.own:
        warn(f"{prefix} keeps its own {', '.join(rest.own)}, and does not get those of {state.folder}")


def _last_round(location: FolderLocation, state: State) -> Moment:
    return Moment(top_folder(location.prefix), state.own_stamp, state.position_ms, True, 0)


async def _torn_round(location: FolderLocation, state: State) -> list[Difference] | None:
    """List the changes that an unfinished round has made to the copy.  None if the history does not reach back to the
    last finished round.

    A repair belongs to that round: it is kept, and where a later round has replaced it, it is what comes back.
    """
    if not state.is_of(await location.epoch()):
        return None
    own = [location.prefix + name for name in OWN_FILES]
    history = location.client.history
    torn = []
    try:
        async for each in history.diff(location.prefix, _last_round(location, state)):
            if each.name not in own and not is_repaired(each.after):
                later = [former.info async for former in history.former(each.name) if former.until > state.own_stamp]
                torn.append(evolve(each, before=next(filter(is_repaired, reversed(later)), each.before)))
    except HistoryGone:
        return None
    return torn


async def _shut_out_mirror(location: FolderLocation, state: State) -> State:
    """Mark the copy as promoted, and delete its fence.  Returns the state, which may be of a later round by now."""
    was_promoted = state.is_promoted
    warn = location.setup.observer.warn
    while not state.is_promoted:
        try:
            state = await location.save(evolve(state, is_promoted=True))
        except PreconditionFailed:  # the mirror has finished another round
            state = await location.load() or evolve(state, version="")
    try:
        await location.client.delete(location.prefix + FENCE)
    except FileNotFound:
        if not was_promoted and not state.own_stamp:
            seconds = PROMOTION_NOTICED_WITHIN
            message = f"the mirror wrote through S3, so it cannot be shut out; waiting {seconds:.0f} s for it to stop"
            warn(message, "to be sure that it writes no more, run `dfs user revoke` for its user")
            await pause(location.setup.runtime.reactor, seconds)
    return state


async def _undo_torn_round(location: FolderLocation, state: State, saved_ms: int, ask: Ask | None) -> int:
    """
    Undo the changes of an unfinished round.  Returns the number of names restored.

    :param saved_ms: when the last finished round saved its state.
    """
    client = location.client
    prefix = location.prefix
    if (torn := await _torn_round(location, state)) is None:
        past.warn_of_newer(location, await past.count_newer(location, saved_ms), "the history is too short")
        return 0
    if torn:
        if ask:
            await ask(len(torn))
        result = await client.history.undo(prefix, _last_round(location, state), delete=True, differences=torn)
        if failed := result.failed:
            raise CommandFailed(f"{failed[0][0].name}: {failed[0][1].message}", "run the same command again")
    return len(torn)


async def promote(setup: Setup, copy: str, keep_newer: bool = False, ask: Ask | None = None) -> Recovered:
    """Put the copy ``dfs:FOLDER`` to use.  It can be repeated.  Raises DFSError, CommandFailed, UsageError.

    It asks before it changes anything.  What it undoes is found once more after the mirror is shut out, because that
    may have gone on writing until then.

    :param keep_newer: do not undo what changed after the last finished round.
    """
    prefix = prefix_of(copy)
    async with setup.copy_cluster() as client:
        location = FolderLocation(setup, client, prefix, copy)
        state = await _state_of(location)
        undone = 0
        saved_ms = state.round_end_ms
        if ask and state.own_stamp and not keep_newer:
            if torn := await _torn_round(location, state):
                await ask(len(torn))
                ask = None

        was_promoted = state.is_promoted
        state = await _shut_out_mirror(location, state)
        if state.own_stamp and not keep_newer:
            undone = await _undo_torn_round(location, state, saved_ms, ask)
        elif state.position and not (keep_newer or was_promoted):
            past.warn_of_newer(location, await past.count_newer(location, saved_ms), "it was written through S3")

        missing = state.missing
        if missing < 0:
            inventory = Inventory(state)
            async for _ in inventory.count(location.listing()):
                pass
            missing = inventory.missing()

        promoted = evolve(state, own_stamp=0, missing=missing)
        if promoted != state:  # the folder may be at its quota by now
            await location.save(promoted)  # from now on, changes are those of users
        await past.end(location)
        await restore_marker(client, prefix, state.marker)
        await _put_to_use(client, prefix, state, setup.observer.warn)
    return _recovered(location, state, missing, undone)


async def restore(
    setup: Setup,
    copy: str,
    folder: str,
    force: bool = False,
    at: str | None = None,
    without_locks: bool = False,
    key: BackupKey | None = None,
) -> Recovered:
    """Fetch a copy, or one file or folder of it, into ``dfs:FOLDER``.  It can be repeated, and deletes nothing.  What
    fails for single names is only told to the observer.  Raises DFSError, CommandFailed, UsageError.

    :param force: replace files that differ from the copy.
    :param at: take the copy as it was at this time, or in this snapshot.
    :param without_locks: go on although the mirrored folder had object lock, and this one does not lock new files.
    :param key: opens an encrypted copy.
    """
    prefix = prefix_of(folder)
    observer = setup.observer
    async with setup.folder_cluster() as client, open_copy(setup, copy, at, key, client) as found:
        place = placement(found.path, prefix)
        state = await state_of_part(found)
        site = await found.present.site()
        if (site.cluster, site.top_folder) == ((await client.status()).cluster_id.hex()[:16], top_folder(prefix)):
            raise UsageError(f"{site.title} lies in the same top folder", "`dfs mirror promote` uses a copy in place")
        await check_exposure(client, place.prefix, state.settings, place.base, place.only)
        if had_locks(state.settings) and not without_locks:
            await check_default_lock(client, prefix)
            observer.warn(
                f"the files get the default lock of {top_folder(prefix)}, and not their former locks or holds"
            )

        fetched = await fetch(client, found.location, place, state, force, observer.progress)
        if not fetched.failures and not found.path:  # a quota or a rule of expiry could hinder the next try
            await _put_to_use(client, prefix, state, observer.warn)
            await note_restored(client, prefix, state, state.position_ms)
    return outcome(found, state, fetched)


async def state_of_part(found: Copy) -> State:
    """The state as it concerns the part of a copy that an address names.  It warns of what that lacks."""
    return await _state_of(found.location, _limited_to(found.state, found.path))


def outcome(found: Copy, state: State, fetched: Fetched) -> Recovered:
    """Sum up the restore of a part of a copy, and tell the observer what is wrong with it."""
    name = state.folder + found.path
    is_one_file = bool(found.path) and not found.path.endswith("/")
    is_torn = fetched.is_torn and not is_one_file
    if is_torn:
        error = unfinished_round(found.location)
        found.location.setup.observer.warn(f"{name}: {error.message}", error.hint)
    return evolve(_recovered(found.location, state, fetched.missing), folder=name, is_torn=is_torn)


def _limited_to(state: State, path: str) -> State:
    """The state as it concerns one file or folder of the copy.  The counts of files cannot tell what that lacks."""
    if not path:
        return state
    owed = {each: size for each, size in state.owed.items() if each == path or each.startswith(under(path))}
    return evolve(state, owed=owed, census="", files=0, marker={})


async def fetch(
    client: BaseClient, copy: Readable, place: Placement, state: State, force: bool, progress: Observer
) -> Fetched:
    """Copy into a folder those files of a mirror's copy that it lacks or cannot read.  This deletes nothing."""
    location = copy.within(place.base)
    prefix = place.prefix
    only = place.only
    setup = location.setup
    failures = others = newest_ms = 0
    was_empty = True
    new_folders: list[str] = []

    def ended(end: Ended) -> None:
        nonlocal failures
        failures += end.error is not None
        setup.observer.ended(end)

    repair = Repair(location, client, prefix, force, ended)

    async def wanted(steps: AsyncIterator[Change]) -> AsyncIterator[Change]:
        nonlocal others, newest_ms, was_empty
        async for step in steps:
            was_empty &= step.action == "copy" and not step.former
            if step.action == "delete":
                others += census.is_file(step.path)
            elif step.action == "same":
                ended(Ended(prefix + step.path, "", step.entry.size, True, None))
            elif step.former and not force:
                others += census.is_file(step.path)
                ended(Ended(prefix + step.path, "", 0, False, name_is_taken()))
            else:
                newest_ms = max(newest_ms, written_ms(step.entry))
                if step.path.endswith("/") and not step.former and len(new_folders) < MAX_DATED_FOLDERS:
                    new_folders.append(prefix + step.path)
                yield step

    await restore_marker(client, prefix, state.marker)  # its mode guards the files while they come
    route = location.route_to(client, prefix)
    inventory = Inventory(state)
    stored = partial(listing_of, FolderLocation(setup, client, prefix, ""), only)
    steps = comparison(route, lambda: inventory.count(listing_of(location, only)), stored, delete=True).changes()
    await route.transfer(wanted(repair.without_lost(steps)), ended, progress)
    await _date_folders(setup, client, new_folders + [prefix] * (was_empty and bool(state.marker)))
    return Fetched(failures, inventory.missing(), others, await is_torn(copy, state, newest_ms))


async def _date_folders(setup: Setup, client: BaseClient, folders: list[str]) -> None:
    """Give new folders their saved times, which each file that came into them has hidden."""

    async def each_folder() -> AsyncIterator[str]:
        for folder in folders:
            yield folder

    try:
        await for_each(setup.runtime.reactor, each_folder(), partial(reset_folder_time, client), setup.transfer.at_once)
    except Unavailable:
        raise
    except DFSError as error:
        setup.observer.warn(f"some folders have the time of the restore: {error.message}")


def name_is_taken() -> FileExists:
    return FileExists("another file has this name", "to replace it, add --force. To keep both, name another folder")


def written_ms(entry: Entry) -> int:
    """When a file of a copy was written there, by the target's clock."""
    return entry.info.last_change_ms if entry.info else entry.modified_ns // 10**6


async def is_torn(copy: Readable, state: State, newest_ms: int) -> bool:
    """Whether the files that were fetched are of no single moment: a round was unfinished when ``state`` was loaded, or
    one has written some of them since.  A round alone does not count, because a restore into the source causes some.

    :param newest_ms: when the last of them was written to the copy.
    """
    if state.is_torn:
        return True
    if copy.is_past or newest_ms < state.saved_ms - 999:  # a bucket's times have whole seconds
        return False
    present = await past.of_a_round(copy.load())
    return present is not None and present.saved_ms != state.saved_ms and not present.is_promoted
