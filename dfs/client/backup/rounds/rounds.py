"""One round of a mirror: the target gets the folder as it was at the round's snapshot.

Each step can be repeated, so a round that was cut short simply runs again.

- The feed tells which names have changed.  Everything is compared only in the first round, after a gap in the feed,
  and when the target is not where the mirror left it, or was recovered.
- A name is deleted only if the source has a record that it was: a row of the feed, or a difference of two snapshots.
  That a listing lacks it is never enough.  A record from before the target's first round counts only for the very file
  that an earlier mirror has copied (leftovers.py).
- On a disk and at a service, the copies of renamed files are reused first (renames.py).  So is that of a file whose
  bytes have not changed.
- Deletes come last, and not at all while a file is missing for a reason that may pass, such as a full target.
  Only a full disk gets them, because it keeps deleted files in its past, where the owner can erase them (room.py).
- A name that the target refuses or fails on is *owed*: the state remembers it, and the round goes on.  A target that is
  down as a whole does not take that state, so its round does not finish.
- The copy of a file that the source has lost is neither deleted nor replaced without a confirmation (last_copies.py).
- Mass deletes are held back.  A confirmation covers those up to its stamp, and later ones are counted by themselves.
  Meanwhile the mirror's position stays, but the state's moves on.  So a round copies only what changed since the last.
- If most of the folder's bytes are gone under every name, the overwrites are held back too (losses.py).
- A held delete ends only by its own file's return or by a confirmation.  It is never judged again.
"""

from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from functools import partial
from typing import Any, cast

from attrs import evolve

from dfs.client.backup import mass_loss
from dfs.client.backup.options import Setup
from dfs.client.backup.rounds import replay
from dfs.client.backup.rounds.last_copies import LastCopies
from dfs.client.backup.rounds.leftovers import PRUNE_HINT, find_leftovers, was_deleted
from dfs.client.backup.rounds.losses import Losses, count_found
from dfs.client.backup.rounds.renames import needing_bytes, reuse_renamed
from dfs.client.backup.target import census, past
from dfs.client.backup.target.locations import (
    BucketLocation,
    FolderLocation,
    Location,
    comparison,
    directory_of,
    stored_entry,
)
from dfs.client.backup.target.marker import saved_marker
from dfs.client.backup.target.state import DELETE, OWN_FILES, STATE, State, StateDamaged, Watch
from dfs.client.base import BaseClient
from dfs.client.errors import (
    BadRequest,
    ChunkUnreachable,
    ChunkUnreadable,
    DFSError,
    Fenced,
    Forbidden,
    HistoryGone,
    Unavailable,
)
from dfs.client.folders import is_marker
from dfs.client.many_files.many import Ended
from dfs.client.past.undo import Difference, compare_listings
from dfs.client.results import RoundResult
from dfs.client.sync.bucket import Full
from dfs.client.sync.compare import BATCH_NAMES, Change, Entry, Listing, Step, stored_listing
from dfs.client.sync.route import RequestFailed
from dfs.health.words import count
from dfs.protocol.messages import Cause, ChangeKind, FileInfo, Mirror, Moment
from dfs.runtime.concurrency import batches, gather, next_or
from dfs.runtime.errors import CommandFailed
from dfs.runtime.locks import Semaphore, locked
lazy from dfs.client.sync.s3 import ToMirror

MAX_OWED = 1000
"""With more refused names than this something is wrong with the target, and the round does not finish."""

MASS_DELETE = 100
"""Deletes are held back when the folder has lost at least so many files, and more than half of them, within a day."""

DAY_MS = 86_400_000

type Lookup = Callable[[str], Coroutine[Any, Any, Entry | None]]
type Paths = Callable[[], AsyncIterator[str]]
"""Gives paths in order."""


class Round:
    """
    One round of a mirror.

    :param retries: also try the owed names again.
    :param other_folders: gives the other buckets that the mirror copies.
    :ivar obstacle: why the round could not finish, apart from ``held`` deletes.
    :ivar lack_of_room: in its place, why some files did not fit on the disk in a round that holds deletes.
    """

    def __init__(
        self,
        setup: Setup,
        client: BaseClient,
        mirror: Mirror,
        location: Location,
        state: State,
        retries: bool,
        other_folders: Callable[[], Awaitable[list[str]]],
    ) -> None:
        self._setup = setup
        self._client = client
        self._mirror = mirror
        self._location = location
        self._state = state
        self._folder = mirror.folder
        self._retries = retries
        self._source = client.at(self._moment(mirror.round))
        self._route = location.route_from(self._source, mirror.folder)
        self.long_files = self._route.long_files
        self._sizes: dict[str, int] = {}  # of the files under way
        self._census = census.Census()
        self._has_missed_rounds = 0 < state.position < mirror.position  # as when the target was put back
        missed = state if self._has_missed_rounds else None
        self._last_copies = LastCopies(setup, client, self._source, mirror, location, missed)
        self._former = client.at(self._moment(mirror.position))
        self._other_folders = other_folders
        self._losses = Losses(self._former, self._source, self._all_files)
        self._watch = state.watch
        self._formers = set[str]()  # the changed paths that had a file at the position
        self._harmless = set[str]()  # the changed paths that neither had a file then, nor can have got one of those
        self._moved_away = 0  # files that other buckets have got, if the guard has asked for them
        self._bytes = 0  # of the round's snapshot
        self._marker: dict[str, Any] = {}
        self._later: dict[str, ChangeKind] | None = None  # the changes after a confirmation that counts
        self._lost = 0  # files that those deleted
        self._moved = set[str]()  # the former paths of the copies that were renamed
        self._is_guarding = False  # a mass delete is held, or was in the last round
        self.owed = {} if retries else dict(state.owed)
        self.counts: Counter[str] = Counter()
        self.held = 0
        self.is_full = False
        self.obstacle: DFSError | None = None
        self.lack_of_room: DFSError | None = None

    @property
    def mirror(self) -> Mirror:
        """The cluster's record as it was when the round began."""
        return self._mirror

    @property
    def is_finished(self) -> bool:
        return self.obstacle is None and not self.held

    @property
    def is_mass_delete(self) -> bool:
        """Whether a mass delete is held back, and not only the changes of lost files."""
        return self._is_guarding and self.held > self._last_copies.held_as_lost

    @property
    def mass_loss(self) -> int:
        """How many files the folder has lost, if that raises the alarm.  It is known before anything is copied."""
        return self._losses.files if self._losses.alarm else 0

    @property
    def has_given_way(self) -> bool:
        """Whether the round has left long files to the next try (see giving_way.py)."""
        return bool(self.long_files.paths)

    def result(self, seconds: float) -> RoundResult:
        counts = self.counts
        return RoundResult(
            self._folder,
            self._mirror.round_ms,
            counts["files"],
            counts["bytes"],
            counts["deleted"],
            len(self.owed),
            self.held,
            self.is_full,
            self.is_finished,
            seconds,
        )

    def _moment(self, stamp: int) -> Moment:
        return Moment(self._folder, stamp, 0, True, 0)

    async def run(self) -> None:
        """Run the round.  Raises DFSError if either side cannot be used."""
        mirror = self._mirror
        state = self._state
        events = await self._events(0)
        changes = None if events is None else replay.last_changes(events)
        retried = state.owed if self._retries else {}
        is_in_step = 0 < mirror.position <= state.position <= mirror.round and mirror.doubted <= state.position
        uncopied = await self._changes(state.position) if is_in_step and state.is_holding else changes
        self.is_full = uncopied is None or not is_in_step
        for path in uncopied or ():
            self.owed.pop(path, None)

        def copies() -> AsyncIterator[Step]:
            if uncopied is None or self.is_full:
                listing = partial(stored_listing, self._source, self._folder)
                return comparison(self._route, listing, self._location.listing, False).changes()
            changed = _paths(uncopied, ChangeKind.PUT)
            return self._compared(partial(_sorted, changed | retried.keys()), delete=False)

        vanished = self._vanished_in_gap if changes is None else partial(_sorted, _paths(changes, ChangeKind.DELETED))
        if isinstance(self._location, BucketLocation):
            await self._reuse_renamed(vanished, copies())
            vanished = partial(_without, vanished, self._moved)
        await self._count(events)
        await self._judge_losses(events)
        held, allowed = await self._guard(vanished, events)

        allowed_copies = self._last_copies.allowed(self._only("copy", copies()))
        if isinstance(self._location, BucketLocation):
            allowed_copies = needing_bytes(cast("ToMirror", self._route), allowed_copies, self.counts)
        allowed_copies = self._noting_sizes(allowed_copies)
        try:
            await self._route.transfer(allowed_copies, self._ended, self._setup.observer.progress)
        except Full as error:  # a disk has no room even for a short file
            self.obstacle = error
        if self.has_given_way:
            return
        await self._route.clean_up(self._setup.observer.warn)
        is_disk_full = isinstance(self.obstacle, Full) and directory_of(self._location) is not None
        if self.obstacle is not None and not is_disk_full:
            return

        await self._owe_own_names()
        self._marker = await saved_marker(self._source, self._folder)
        self.held = held
        if allowed:
            await self._delete(allowed)
        if self.held:
            self.owed = retried | self.owed
        else:
            await self._delete(partial(_sorted, set(retried)))
            if (state.is_inherited and not mirror.position) or self._has_missed_rounds:
                await self._delete_leftovers()
        self.held += self._last_copies.held
        if is_disk_full and self.held:  # the deletes may make room, and only a round that has ended can be confirmed
            self.lack_of_room = self.obstacle
            self.obstacle = None
        if self.obstacle is not None:
            self.held = 0  # a count that is reported is that of a round which ran to its end

    def next_state(self) -> State:
        """The state to save at the target after a round that met no obstacle."""
        mirror = self._mirror
        found = self._census
        peak = self._peak()
        if self.held:  # the next round counts those files again
            peak = peak[0] + self._moved_away, peak[1]
        state = evolve(self._state, position=mirror.round, position_ms=mirror.round_ms, owed=self.owed, ended_ms=0)
        state = evolve(state, mass_delete_at=mirror.round if self.is_mass_delete else 0)
        state = evolve(state, watch=self._next_watch())
        if self._marker or not self.held:  # the copy of a removed folder keeps its mode
            state = evolve(state, marker=self._marker)
        is_met_again = self.lack_of_room or self._last_copies.holds_a_copy or (self.held and self._has_missed_rounds)
        if is_met_again:
            state = evolve(state, position=self._state.position, position_ms=self._state.position_ms)
        if self.lack_of_room:  # the copy is of no single moment
            state = evolve(state, ended_ms=self._state.round_end_ms)
        if self.held:
            moved = census.Census(map(census.slot, self._moved))
            has_deleted = self._later is not None or not self.is_mass_delete
            kept = found if has_deleted else found | (census.decode(state.census) - moved)
            if self.lack_of_room:  # the new files may never arrive
                kept = kept & census.decode(state.census)
            state = evolve(state, census=census.encode(kept), census_at=0)
            return evolve(state, is_holding=True, peak=peak[0], peak_ms=peak[1])
        if self._later is not None:
            peak = found.total() + self._lost, mirror.round // 1000
        files, at_ms = max(peak, (found.total(), mirror.round // 1000))
        state = evolve(state, census=census.encode(found), census_at=mirror.round)
        return evolve(state, is_holding=False, files=found.total(), peak=files, peak_ms=at_ms)

    def _next_watch(self) -> Watch:
        mirror = self._mirror
        alarm = self._losses.alarm
        if self.held:
            return evolve(self._watch, alarm_at=mirror.round if alarm else 0, kept_from_ms=alarm.mark if alarm else 0)
        windows = "" if alarm else mass_loss.encode(self._losses.windows)  # the target had none of the lost files
        ended_ms = int(self._setup.runtime.wall_time() * 1000)
        return Watch(mirror.round, mirror.round_ms, ended_ms, self._census.total(), self._bytes, windows)

    # ---- what has changed

    async def _changes(self, since: int) -> dict[str, ChangeKind] | None:
        """The last change of each path since the position, or a later stamp.  None if the feed does not reach back."""
        events = await self._events(since)
        return None if events is None else replay.last_changes(events)

    async def _events(self, since: int) -> list[replay.Event] | None:
        """All changes since the position, or a later stamp, in order.  None if the feed does not reach back."""
        after = max(since, self._mirror.position, self._state.first)
        found = list[replay.Event]()
        while after < self._mirror.round:
            try:
                page = await self._client.history.changes(self._folder, after)
            except HistoryGone:
                return None
            for each in page.changes:
                if each.stamp <= self._mirror.round and each.kind is not ChangeKind.ERASED:  # of an older version
                    path = each.name.removeprefix(self._folder)
                    found.append(replay.Event(each.stamp, path, each.kind, each.size, each.cause))
            after = page.position
        return found

    async def _count(self, events: list[replay.Event] | None) -> None:
        """Count the files of the round's snapshot: from the last census and the changes, or else from a listing."""
        mirror = self._mirror
        state = self._state
        changes = None if events is None else replay.last_changes(events)
        is_counted = state.census_at == state.watch.stamp == mirror.position
        if changes is None or self.is_full or not is_counted:
            self._census, self._bytes = await census.take_with_bytes(stored_listing(self._source, self._folder))
        else:
            before = partial(stored_entry, self._former, self._folder)
            formers = self._noting_formers(self._looked_up(partial(_sorted, set(changes)), before))
            gone, gone_bytes = await census.take_with_bytes(formers)
            put = list(filter(census.is_file, _paths(changes, ChangeKind.PUT)))
            self._census = census.decode(state.census)
            self._census.update(map(census.slot, put))
            self._census.subtract(gone)
            sizes = {each.path: each.size for each in events or ()}
            self._bytes = state.watch.bytes - gone_bytes + sum(sizes[path] for path in put)
            renamed = {each.path for each in events or () if each.cause is Cause.COPY}.intersection(put)
            self._harmless = changes.keys() - self._formers - (renamed if self._formers else set())
        if not state.census:  # its numbers count markers too
            markers = max(0, mirror.round_files - self._census.total())
            self._state = evolve(state, files=max(0, state.files - markers), peak=max(0, state.peak - markers))

    async def _noting_formers(self, formers: Listing) -> Listing:
        async for path, entry in formers:
            self._formers.add(path)
            yield path, entry

    async def _vanished_in_gap(self) -> AsyncIterator[str]:
        if self._mirror.position >= self._state.first:
            moments = self._moment(self._mirror.position), self._moment(self._mirror.round)
            async for each in self._client.history.diff(self._folder, *moments):
                if each.after is None:
                    yield each.name.removeprefix(self._folder)

    async def _count_replaced(self) -> int:
        """Count the files of the position whose names have got a file again since, even an equal one."""

        async def is_same(path: str, one: Entry, other: Entry) -> bool:
            assert one.info is not None and other.info is not None
            return one.info.last_change_ms == other.info.last_change_ms

        now, before = (partial(stored_listing, client, self._folder) for client in (self._source, self._former))
        replaced = 0
        async for step in evolve(comparison(self._route, now, before, False), is_same=is_same).changes():
            assert isinstance(step, Change)
            replaced += step.action == "copy" and step.former is not None and census.is_file(step.path)
        return replaced

    def _compared(self, paths: Paths, delete: bool) -> AsyncIterator[Step]:
        """Compare source and target at these paths only."""
        source = partial(self._looked_up, paths, partial(stored_entry, self._source, self._folder))
        target = partial(self._looked_up, paths, self._location.lookup)
        return comparison(self._route, source, target, delete).changes()

    async def _looked_up(self, paths: Paths, lookup: Lookup) -> Listing:
        turns = Semaphore(2 * self._setup.transfer.at_once)
        async for batch in batches(paths(), BATCH_NAMES):
            found = await gather(self._setup.runtime.reactor, (locked(turns, partial(lookup, path)) for path in batch))
            for path, entry in zip(batch, found, strict=True):
                if entry is not None:
                    yield path, entry

    async def _only(self, action: str, steps: AsyncIterator[Step]) -> AsyncIterator[Change]:
        async for step in steps:
            if isinstance(step, Change) and step.action == action:
                yield step

    async def _noting_sizes(self, copies: AsyncIterator[Change]) -> AsyncIterator[Change]:
        async for change in copies:
            self._sizes[change.path] = change.entry.size
            yield change

    # ---- copies and deletes

    async def _reuse_renamed(self, vanished: Paths, copies: AsyncIterator[Step]) -> None:
        """Reuse the copies of renamed files.  One whose delete is held is left alone, because it must keep its name."""
        if self._state.mass_delete_at > self._mirror.confirmed:
            since = await self._changes(self._state.mass_delete_at)
            vanished = partial(_sorted, _paths(since or {}, ChangeKind.DELETED))
        route = cast("ToMirror", self._route)
        reused = await reuse_renamed(route, self._looked_up(vanished, self._location.lookup), copies)
        if directory_of(self._location):
            self._moved = set(reused)
        self.counts.update(files=len(reused), deleted=len(self._moved))

    def _ended(self, end: Ended) -> None:
        path = end.name.removeprefix(self._folder)
        size = self._sizes.pop(path)
        if end.error is not None:
            self._fail(path, size, end.error)
        else:
            self.owed.pop(path, None)
            self.counts.update(files=1, bytes=end.size)

    def _fail(self, path: str, size: int, error: DFSError) -> None:
        if isinstance(error, Fenced):  # all further changes would be refused too
            raise error
        self._setup.observer.failed(self._folder + path, error)
        concerns_the_name = isinstance(error, BadRequest | Forbidden | ChunkUnreadable | RequestFailed)
        if concerns_the_name and not isinstance(error, ChunkUnreachable):
            self._owe(path, size)
        else:
            self.obstacle = self.obstacle or error

    async def _owe_own_names(self) -> None:
        """Report a user's file that has the name of one of the mirror's own.  That of another mirror is left out."""
        for path in OWN_FILES:
            self.owed.pop(path, None)
            entry = await stored_entry(self._source, self._folder, path)
            if entry is not None and entry.size and not (path == STATE and await self._source_has_state()):
                self._fail(path, 0, BadRequest("it is not copied, because a mirror needs this name", "rename it"))

    async def _source_has_state(self) -> bool:
        try:
            await FolderLocation(self._setup, self._source, self._folder, self._folder).load()
        except ChunkUnreadable, StateDamaged:
            return False
        except CommandFailed:  # it is encrypted, or of a newer dfs
            return True
        return True

    def _owe(self, path: str, size: int) -> None:
        if len(self.owed) < MAX_OWED or path in self.owed:
            self.owed[path] = size
        else:
            self.obstacle = DFSError(f"more than {MAX_OWED} names were refused", "see the log of `dfs mirror run`")

    async def _delete(self, paths: Paths) -> None:
        """Delete these paths from the target.  A file that is as large as an owed one may be that file under its former
        name, so it stays until then.
        """
        owed_sizes = {size for size in self.owed.values() if size > 0}

        async def remove(change: Change) -> None:
            if change.entry.size in owed_sizes:
                return self._owe(change.path, DELETE)
            try:
                await self._route.remove(change)
                self.counts["deleted"] += 1
            except Unavailable:
                raise
            except DFSError as error:
                self._fail(change.path, DELETE, error)

        changes = self._last_copies.allowed(self._only("delete", self._compared(paths, delete=True)))
        async for batch in batches(changes, self._route.removals_at_once):
            await gather(self._setup.runtime.reactor, map(remove, batch))

    async def _delete_leftovers(self) -> None:
        """Delete the leftovers of an earlier mirror that the source is known to have deleted, and warn of the others.
        None is deleted if they are most of the former copy, if that mirror held deletes, or if the source was put back.
        """
        found = await find_leftovers(self._route, self._source, self._folder, self._location)
        kept = found.shared - self.counts["files"]  # new files do not make up for lost ones
        were_held = self._state.is_holding and not self._mirror.position
        if found.files <= kept and not (self._mirror.is_confirmed_anew or were_held):

            async def if_deleted(path: str) -> Entry | None:
                entry = found.entries[path]
                return entry if await was_deleted(self._route, self._client, self._folder, path, entry) else None

            deleted = {path async for path, _ in self._looked_up(partial(_sorted, set(found.entries)), if_deleted)}
            await self._delete(partial(_sorted, deleted))
            for path in deleted:
                found.discard(path)
        if found.files:
            message = f"{self._location.title} has {count(found.files, 'file')} that the source lacks"
            self._setup.observer.warn(message, PRUNE_HINT)

    # ---- the guard against a source that has lost its bytes

    async def _judge_losses(self, events: list[replay.Event] | None) -> None:
        """Decide on the alarm, and have the target keep its past while that lasts."""
        mirror = self._mirror
        if self._watch.stamp == mirror.round:  # this round has ended before, and the cluster has not heard of it
            self._losses.windows = mass_loss.decode(self._watch.windows)
        elif mirror.position:
            if self._watch.stamp != mirror.position:
                found, size = await census.take_with_bytes(stored_listing(self._former, self._folder))
                self._watch = Watch(mirror.position, mirror.position_ms, self._state.round_end_ms, found.total(), size)

            paths = None if events is None else {each.path for each in events}
            if mirror.confirmed and (later := await self._events(mirror.confirmed)) is not None:
                covered = {each.path for each in events or () if each.stamp <= mirror.confirmed}
                paths = {each.path for each in later} - covered
                self._watch = evolve(self._watch, windows="")
                if self._watch.alarm_at <= mirror.confirmed or not paths:
                    self._watch = evolve(self._watch, alarm_at=0)
            await self._losses.judge(self._watch, partial(self._differences, paths), mirror.round // 1000)

        alarm = self._losses.alarm
        await past.keep_from(self._location, alarm.mark if alarm else None)

    async def _differences(self, paths: set[str] | None) -> AsyncIterator[Difference]:
        """The files at the position and now, for these paths.  With None, for all that differ."""
        if paths is None:
            async for each in compare_listings(self._former.list(self._folder), self._source.list(self._folder)):
                if census.is_file(each.name.removeprefix(self._folder)):
                    yield each
            return

        async def infos(client: BaseClient) -> AsyncIterator[FileInfo]:
            files = partial(_sorted, set(filter(census.is_file, paths - self._harmless)))
            async for _, entry in self._looked_up(files, partial(stored_entry, client, self._folder)):
                assert entry.info is not None
                yield entry.info

        async for each in compare_listings(infos(self._former), infos(self._source)):
            yield each

    async def _all_files(self) -> AsyncIterator[FileInfo]:
        """The files of the round's snapshot, and those that the mirror's other buckets have now."""
        for listing in self._source.list(self._folder), self._files_of(await self._other_folders()):
            async for info in listing:
                yield info

    async def _files_of(self, folders: list[str]) -> AsyncIterator[FileInfo]:
        for folder in folders:
            async for info in self._client.list(folder):
                yield info

    # ---- the guard against a source that was emptied

    async def _guard(self, vanished: Paths, events: list[replay.Event] | None) -> tuple[int, Paths | None]:
        """Decide whether a mass delete is held back.  Returns the number of held deletes, and the paths that may be
        deleted, if any.
        """
        state = self._state
        confirmed = self._mirror.confirmed
        if confirmed and (later := await self._events(confirmed)) is not None:
            events = later
            self._later = replay.last_changes(later)
        was_held = state.mass_delete_at > (0 if self._later is None else confirmed)

        allowed: Paths | None = None
        if self._later is None:
            held = await self._count_if_copied(vanished)
            self._is_guarding = was_held or (held > 0 and await self._has_lost_most(events))
        else:
            deleted, put = (_paths(self._later, kind) for kind in (ChangeKind.DELETED, ChangeKind.PUT))
            held = self._lost = await _count_files(self._looked_up(partial(_sorted, deleted), self._location.lookup))
            left = self._census.total() - sum(map(census.is_file, put))  # new files do not make up for lost ones
            mass_delete = max(MASS_DELETE, left + 1) if left else 1  # an emptied folder is one, however small it was
            self._is_guarding = was_held or held >= mass_delete
            allowed = partial(_without, vanished, deleted)
        self._is_guarding |= self._losses.alarm is not None
        if not self._is_guarding:
            return 0, vanished

        held_until = state.mass_delete_at if was_held else self._mirror.round
        if events is not None:
            self._last_copies.awaited = replay.awaited(events, held_until, state.position)
        elif self._mirror.position:
            self._last_copies.gap_until = held_until
        if self._losses.alarm:
            self._last_copies.overwritten = {name.removeprefix(self._folder) for name in self._losses.overwritten}
        return held, allowed if held else vanished

    async def _count_if_copied(self, vanished: Paths) -> int:
        """Count the vanished files.  The count is 0 if the target has none of them, so that nothing is at stake."""
        async for path, _ in self._looked_up(vanished, self._location.lookup):
            if census.is_file(path):
                return sum([census.is_file(each) async for each in vanished()])
        return 0

    async def _has_lost_most(self, events: list[replay.Event] | None) -> bool:
        """Whether the folder had lost most or all of its files at any time since the last finished round."""
        if events is None:  # a file that was deleted and has come back then looks like one that was replaced
            if self._has_shrunk(replaced := await self._count_replaced()) and self._mirror.position:
                await self._count_moved_away(None)
            return self._has_shrunk(replaced) or await self._is_emptied(self._vanished_in_gap)

        events = [each for each in events if census.is_file(each.path)]
        former = self._client.at(self._moment(self._mirror.position))
        changed = partial(_sorted, {each.path for each in events} if self._mirror.position else set())
        existed = {path async for path, _ in self._looked_up(changed, partial(stored_entry, former, self._folder))}
        low = replay.low_of(events, existed)
        regained = low.regained if self._mirror.position else 0
        if self._has_shrunk(regained) and self._mirror.position:
            await self._count_moved_away({each.path for each in events})
        return self._has_shrunk(regained) or await self._is_emptied(partial(_sorted, low.gone))

    async def _count_moved_away(self, paths: set[str] | None) -> None:
        """Count the deleted files whose bytes the mirror's other buckets have.  They are no loss."""
        if folders := await self._other_folders():
            elsewhere = partial(self._files_of, folders)
            self._moved_away = await count_found(partial(self._differences, paths), elsewhere)

    def _peak(self) -> tuple[int, int]:
        """The most files that the folder had within a day, and when.  A slow `rm -r` spans several rounds."""
        state = self._state
        now_ms = self._mirror.round // 1000
        is_valid = state.is_holding or 0 < state.peak_ms > now_ms - DAY_MS
        files, at_ms = (state.peak, min(state.peak_ms, now_ms)) if is_valid else (state.files, now_ms)
        return files - self._moved_away, at_ms

    def _has_shrunk(self, regained: int) -> bool:
        """Whether the folder had lost so many files that deletes must be held, before it regained some."""
        left = self._census.total() - regained
        return self._peak()[0] - left >= max(MASS_DELETE, left + 1)

    async def _is_emptied(self, vanished: Paths) -> bool:
        """Whether the folder has lost every file that it had at the last round.  That is so too if it was removed and
        made again.
        """
        former = self._client.at(self._moment(self._mirror.position or self._mirror.round))
        gone = vanished()
        after = ""
        had_any = not self._mirror.position
        path = await next_or(gone, None)
        own = [self._folder + name for name in OWN_FILES]
        delimiter = "" if self._folder else "/"  # the folder "" has only the files outside buckets
        while True:
            page = await former.folders.page(self._folder, delimiter=delimiter, after=after, limit=100)
            if not page.files and not page.folders:
                return had_any
            for name in (each.name for each in page.files if not is_marker(each) and each.name not in own):
                while path is not None and self._folder + path < name:
                    path = await next_or(gone, None)
                if path is None or self._folder + path != name or not self._mirror.position:
                    return False
                had_any = True
            after = max((*(each.name for each in page.files), *page.folders), key=str.encode)


def _paths(changes: dict[str, ChangeKind], kind: ChangeKind) -> set[str]:
    return {path for path, found in changes.items() if found is kind}


async def _count_files(listing: Listing) -> int:
    return (await census.take(listing)).total()


async def _without(paths: Paths, spared: set[str]) -> AsyncIterator[str]:
    async for path in paths():
        if path not in spared:
            yield path


async def _sorted(paths: set[str]) -> AsyncIterator[str]:
    for path in sorted(paths):
        yield path
