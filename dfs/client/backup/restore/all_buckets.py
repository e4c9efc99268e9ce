"""Restores all buckets from the target of a mirror, and into a new cluster also the users and the public access.

A cluster that has users or buckets of its own is *in use*.  What it lacks of the backup's rights may have been taken
away on purpose, so it gets only files.  If the rights are asked for, each is named before anything changes.

The order keeps everybody within their former rights, wherever it is interrupted: first the cluster is closed to
guests; each bucket gets its denials, its files, their locks, and then its public access; the keys of users come last.
If some buckets are wanted first, the keys follow those, and restore_gate.py keeps them out of the others.

Each step looks at what is there, so the command can be repeated.  The cluster notes that a restore began while it was
new, that the users are back, and which buckets still lack settings.  Once a run has come to its end, the cluster is in
use like any other.  Only the users may still come later, as long as it has none.
"""

import hashlib
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import suppress

from attrs import evolve

from dfs.client.backup.options import Setup
from dfs.client.backup.restore.address import Placement
from dfs.client.backup.restore.dating import no_time, unfinished_round
from dfs.client.backup.restore.folder import fetch
from dfs.client.backup.restore.gate import Gate, without_gate
from dfs.client.backup.restore.lost_files import LOCK_MARGIN_MS
from dfs.client.backup.restore.moment import Forgotten, OneMoment, gone_since, mixed_with
from dfs.client.backup.restore.repositories import Backup, open_backup
from dfs.client.backup.restore.snapshot import Readable, SnapshotLocation
from dfs.client.backup.restore.users import (
    UserRestore,
    has_users,
    lacking_keys,
    lacking_rights,
    without_ended_keys,
)
from dfs.client.backup.source import exact_settings
from dfs.client.backup.source.settings import NotApplied, check_exposure
from dfs.client.backup.source.views import BucketView, may_have_lost_lock, saved_lock
from dfs.client.backup.target import census, past
from dfs.client.backup.target.catalog import Catalog, path_of, title_of
from dfs.client.backup.target.keys import load_with
from dfs.client.backup.target.locations import BucketLocation, Location, open_location, stored_entry
from dfs.client.backup.target.marker import restore_marker
from dfs.client.backup.target.past import Earlier
from dfs.client.backup.target.state import State
from dfs.client.backup.target.take_over import note_restored
from dfs.client.base import BaseClient
from dfs.client.errors import (
    BadRequest,
    ClusterFull,
    DFSError,
    FileExists,
    FileNotFound,
    HistoryGone,
    PermissionDenied,
    Unavailable,
)
from dfs.client.progress import Meter, Progress
from dfs.client.results import RestoreResult
from dfs.client.sync.bucket_settings import Stored
from dfs.client.sync.compare import Change
from dfs.health.words import count, shell_word
from dfs.protocol import messages as m
from dfs.protocol.security.backup_keys import BackupKey, SavedUsers
from dfs.protocol.values import Lock, LockMode
from dfs.runtime.concurrency import for_each
from dfs.runtime.errors import CommandFailed, UsageError

BUCKETS_AT_ONCE = 4
NOTE = "restored "  # and the id of the former cluster: the subject of the note that the users are back
BEGUN = "restoring "  # and that id: of the note that a restore found this cluster new, and has not finished
AWAITS_USERS = "users"  # the value of that note once a run has ended without the users
UNFINISHED = "unrestored "  # and that id, and a hash of a bucket's name: of the note that the bucket lacks settings
WITH_RIGHTS = "yes"  # the value of the last note if the bucket is to get its public access too
PRIVATE = "private"  # and if not
EVENTS = "events"  # and if it lacks only its event rules, which come with the users

type Approve = Callable[[Sequence[str]], Awaitable[None]]
"""Is awaited with the name of each right that a restore would add, before anything changes.  It raises to prevent that.
"""

type Ready = Callable[[Sequence[str]], None]
"""Is called with the buckets that applications can use, once the first ones and the users are back."""


async def restore_all(
    setup: Setup,
    copy: str,
    key: BackupKey | None,
    force: bool = False,
    at: str | None = None,
    rights: Approve | None = None,
    old_keys: bool = False,
    first: Sequence[str] = (),
    ready: Ready | None = None,
) -> RestoreResult:
    """Fetch all buckets.  A new cluster gets their settings too, and with the key the users.  It deletes nothing.  A
    failure of one name, bucket or user is reported only to the observer.  Raises DFSError, CommandFailed, UsageError.

    :param force: replace files that differ from the copy.
    :param at: take the copy as it was at this time, or in this snapshot.
    :param rights: give the users and the settings also to a cluster that is in use, if this approves.
    :param old_keys: with ``at``, also bring the keys that the newest backup does not have.
    :param first: the top folders to restore before the users and all other buckets.
    """
    if old_keys and (at is None or key is None or rights is None):
        raise UsageError("--old-keys works only with --at, --backup-key and --rights", "")
    setup = setup.with_shared_budget()

    async def load(top: Location) -> State | None:
        return await top.load() if at is None else (await past.as_of(top, at))[1]

    async with (
        setup.folder_cluster() as client,
        open_location(setup, copy) as opened,
        open_backup(opened, key, client, at is not None) as backup,
    ):
        top: Readable
        if backup:
            top = await backup.named_by(opened, at)
            state = await top.load()
        else:
            top, state = await load_with(opened, key, client, load)
        if state is None:
            raise FileNotFound(f"no mirror has written to {top.title}", "give the name of a mirror, or its target")
        if state.folder != m.ALL_BUCKETS:
            hint = f"restore it with `dfs mirror restore {shell_word(copy)} dfs:FOLDER`"
            raise UsageError(f"{top.title} is the copy of one bucket, {title_of(state.folder)}", hint)
        moment = await OneMoment.of(top, state, Catalog.of(state, top.title))
        work = _Restore(setup, BucketView.of(client), top, state, moment, force, at, backup)
        return await work.run(key, rights, old_keys, first, ready or (lambda buckets: None))


class _Restore:
    def __init__(
        self,
        setup: Setup,
        client: BaseClient,
        top: Readable,
        state: State,
        moment: OneMoment,
        force: bool,
        at: str | None,
        backup: Backup | None,
    ) -> None:
        self._backup = backup
        self._setup = setup
        self._observer = setup.observer
        self._client = client
        self._top = top
        self._state = state
        self._force = force
        self._at = at
        self._catalog = Catalog.of(state, top.title)
        self._moment = moment
        self._dating = moment.dating(state, self._catalog, is_past=at is not None)
        self._meter = Meter(setup.runtime.reactor.seconds, self._catalog.size, setup.observer.progress)
        self._gate = Gate(client)
        self._copy_lies_in: str | None = None  # the bucket of this cluster that holds the copy
        self._is_new = False  # the cluster was, when the first run began, and no run has come to its end
        self._awaits_users = False  # it was new, and has no users yet
        self._gives_rights = self._gives_users = self._has_targets = False
        self._unfinished: dict[str, str] = {}  # those notes, by subject
        self._buckets = self._versioned = self._failures = self._missing = self._keys_left_out = 0

    async def run(
        self, key: BackupKey | None, approve: Approve | None, old_keys: bool, first: Sequence[str], ready: Ready
    ) -> RestoreResult:
        client = self._client
        if unknown := [folder for folder in first if folder not in self._catalog.buckets]:
            raise FileNotFound(f"{self._top.title} has no bucket {unknown[0]}", "check the name after --first")
        saved = None if key is None else await self._open_users(key)  # a wrong key ends it before anything changes
        await self._look()
        self._gives_rights = self._is_new or approve is not None
        self._gives_users = self._awaits_users or approve is not None
        self._has_targets = key is not None or not self._awaits_users
        await self._gate.load()
        if self._gate.is_up and not (key and self._gives_users):
            flags = "--backup-key FILE" if self._is_new else "--backup-key FILE and --rights"
            raise UsageError("a restore with --first was interrupted", f"finish it with {flags}")
        if key and saved and self._gives_users and self._at is not None and not old_keys:
            saved = await self._without_ended_keys(saved, key)
        if approve is not None and not self._is_new:
            await approve(await self._lacking_rights(saved))

        await self._prepare()
        users = UserRestore(client, saved, self._observer) if saved and self._gives_users else None
        if users is not None:
            await users.bring_targets()

        await self._bring_in_order(first, ready, users, saved)
        self._dating.name_lagging(self._observer)
        if self._versioned:
            have = "has" if self._versioned == 1 else "have"
            self._observer.warn(
                f"{count(self._versioned, 'bucket')} {have} versioning, but a backup holds no older versions"
            )

        if users is not None and saved is not None:
            await self._end_with_users(users, saved)
        else:
            await self._end_without_users()
        return RestoreResult(
            self._dating.oldest_ms,
            self._buckets,
            users.users if users else 0,
            self._failures,
            self._missing,
            self._gives_users,
            self._keys_left_out,
            self._dating.lagging,
        )

    async def _bring_in_order(
        self, first: Sequence[str], ready: Ready, users: UserRestore | None, saved: SavedUsers | None
    ) -> None:
        """Restore the first buckets, the users, and the other buckets.  Without first ones, the users come last."""
        gate = self._gate
        in_use = {*gate.opened}
        if in_use:  # applications may have changed or deleted their files since
            message = f"leaving {count(len(in_use), 'bucket')} alone that the interrupted restore has put to use"
            self._observer.warn(message, "if it named files that failed there, restore those by their names")
            self._buckets += len(in_use)
            for folder in sorted(in_use):
                with suppress(CommandFailed):  # the interrupted restore has said why
                    self._dating.add((await self._copy_of(folder))[1])

        wanted = [folder for folder in dict.fromkeys(first) if folder not in in_use]
        others = [folder for folder in self._catalog.buckets if folder not in in_use and folder not in first]
        if first or gate.is_up:
            await self._bring_buckets(wanted)
            if users and saved:
                await users.bring_users([await gate.put_up(saved)])
            ready(tuple(gate.opened))
        await self._bring_buckets(others)

        if gate.is_up:
            await gate.take_down()
        elif users:
            await users.bring_users()

    async def _bring_buckets(self, folders: Sequence[str]) -> None:
        async def each_folder() -> AsyncIterator[str]:
            for folder in folders:
                yield folder

        await for_each(self._setup.runtime.reactor, each_folder(), self._try_bucket, BUCKETS_AT_ONCE)

    async def _end_with_users(self, users: UserRestore, saved: SavedUsers) -> None:
        await users.bring_providers()  # the people who sign in there are in no group, so no gate holds them
        self._failures += users.failures
        if users.failures:
            return await self._note_awaited_users()
        if revoked := await lacking_keys(self._client, saved):
            self._keys_left_out += len(revoked)
            names = ", ".join(sorted({name for name, _ in revoked}))
            message = f"a key that was revoked in this cluster stays revoked; that concerns {names}"
            self._observer.warn(message, "`dfs user key NAME` makes a new one")
        await self._note_done()

    async def _end_without_users(self) -> None:
        if not self._gives_users:
            message = "this cluster is in use, so it gets only files, and no users, keys or public access"
            self._observer.warn(message, "to restore those too, add --rights, which lists them and asks first")
        elif self._awaits_users and (self._catalog.has_users or self._catalog.has_keys):
            hint = "run the same command with --backup-key FILE, or add them again with `dfs user add`"
            self._fail("the users and their keys", DFSError("they cannot be read without the backup key", hint))
            await self._note_awaited_users()
        elif self._failures:
            await self._note_awaited_users()
        else:
            await self._client.users.set_import_note(BEGUN + self._state.cluster, "")

    async def _note_awaited_users(self) -> None:
        if self._is_new:
            await self._client.users.set_import_note(BEGUN + self._state.cluster, AWAITS_USERS)

    async def _note_done(self) -> None:
        await self._client.users.set_import_note(NOTE + self._state.cluster, "done")
        await self._client.users.set_import_note(BEGUN + self._state.cluster, "")

    def _fail(self, name: str, error: DFSError) -> None:
        self._failures += 1
        self._observer.failed(name, error)

    async def _open_users(self, key: BackupKey, state: State | None = None) -> SavedUsers:
        """Decrypt the users that are saved in a state, by default in the one that is restored."""
        catalog = Catalog.of(state, self._top.title) if state else self._catalog
        saved: SavedUsers = await self._setup.runtime.threads.run(key.open, catalog.sealed_users)
        return without_gate(saved)

    async def _without_ended_keys(self, saved: SavedUsers, key: BackupKey) -> SavedUsers:
        """Take each key that has ended since out of the users of an earlier time.  If the newest state is gone or
        damaged, the last good one tells.
        """
        newest = None
        with suppress(CommandFailed, BadRequest, PermissionDenied, HistoryGone):  # then no key is known to be good
            newest = await self._open_users(key, await self._newest_state())
        saved, self._keys_left_out = without_ended_keys(saved, newest)
        if self._keys_left_out:
            message = f"leaving out {count(self._keys_left_out, 'key')} that the newest backup does not have as it was"
            self._observer.warn(
                message, "--rights --old-keys brings them back, and `dfs user key NAME` makes a new one"
            )
        return saved

    async def _newest_state(self) -> State:
        if isinstance(self._top, SnapshotLocation):
            assert self._backup is not None
            return (await self._backup.as_of("now")).manifest.top_state()
        return await past.of_a_round(self._top.load()) or (await past.as_of(self._top, "now"))[1]

    async def _look(self) -> None:
        """Find out whether the cluster is new, and what earlier runs have left.  This changes nothing."""
        client = self._client
        user = (await client.users.whoami()).user
        if not user.admin or user.name == m.GUEST.name:
            raise PermissionDenied("only an admin with a login may restore all buckets", "run `dfs login` as admin")
        site = await self._top.site()
        if site.cluster == (await client.status()).cluster_id.hex()[:16]:
            self._copy_lies_in = site.top_folder

        notes = await client.users.import_notes(UNFINISHED)
        self._unfinished = {UNFINISHED + subject: value for subject, value in notes.items()}
        if self._state.cluster in await client.users.import_notes(NOTE):
            return
        stage = (await client.users.import_notes(BEGUN)).get(self._state.cluster)
        lacks_users = not await has_users(client, self._copy_lies_in)
        if stage == AWAITS_USERS:
            self._awaits_users = lacks_users
        else:
            self._is_new = self._awaits_users = stage is not None or (lacks_users and not await self._has_buckets())

    async def _has_buckets(self) -> bool:
        async for usage in self._client.folders.usage():
            if usage.files and usage.folder != self._copy_lies_in:
                return True
        return False

    async def _lacking_rights(self, saved: SavedUsers | None) -> list[str]:
        """Name each right of the backup that the cluster does not give."""
        found = await lacking_rights(self._client, saved) if saved else []
        for folder in self._catalog.buckets:
            with suppress(CommandFailed, BadRequest):  # the bucket then gets no settings, and its restore says why
                stored = exact_settings.stored_in((await self._copy_of(folder))[1].settings) or Stored()
                for row in await exact_settings.risky_rows(self._client, folder, stored):
                    found.append(f"the {row.title} of {title_of(folder)}")
        return found

    async def _prepare(self) -> None:
        client = self._client
        catalog = self._catalog
        if self._is_new:
            await client.users.set_import_note(BEGUN + self._state.cluster, "yes")
        if self._state.cluster in await client.users.import_notes(NOTE):
            return  # what an admin has opened since stays open

        access = await client.users.whoami()
        if catalog.is_protected and not access.protected:
            await client.users.protect()
        if catalog.is_encrypted and not access.at_rest:
            hint = "to encrypt them, begin again with `dfs serve --disk-key-file`"
            self._observer.warn("the former cluster had encrypted disks, but this one does not require them", hint)

    # ---- one bucket

    async def _try_bucket(self, folder: str) -> None:
        try:
            await self._bring_bucket(folder)
        except Unavailable, ClusterFull:
            raise
        except DFSError as error:
            self._fail(title_of(folder), error)
        except CommandFailed as error:
            self._fail(title_of(folder), DFSError(error.message, error.hint))
        else:
            return
        if self._is_new:
            await self._note_unfinished(folder, WITH_RIGHTS)

    def _subject_of(self, folder: str) -> str:
        return f"{UNFINISHED}{self._state.cluster} {hashlib.sha256(ascii(folder).encode()).hexdigest()}"

    async def _note_unfinished(self, folder: str, value: str) -> None:
        """Store which settings a later run must give the bucket: WITH_RIGHTS, PRIVATE, EVENTS, or with "" none."""
        subject = self._subject_of(folder)
        if value != self._unfinished.get(subject, ""):
            await self._client.users.set_import_note(subject, value)
            if value:
                self._unfinished[subject] = value
            else:
                del self._unfinished[subject]

    async def _copy_of(self, folder: str) -> tuple[Readable, State]:
        """The location and the state of one bucket's copy.  Raises CommandFailed if the target has no usable copy of
        the bucket.
        """
        location = self._top.below(path_of(folder))
        if self._at is not None and not isinstance(location, SnapshotLocation):
            try:
                location, state = await past.as_of(location, self._at)
            except HistoryGone as error:
                raise CommandFailed(error.message, error.hint) from None
        elif (found := await location.load()) and found.folder == folder:
            state = found
        else:
            hint = f"if {location.title} has files, `dfs sync` fetches them"
            if isinstance(location, BucketLocation) and location.encryption:
                hint = "take an earlier copy with --at; `age` opens the files that are there"
            raise CommandFailed("the mirror has not copied it, or its record at the target is gone", hint)
        self._catalog.check_is_recent(state)
        return location, state

    async def _bring_bucket(self, folder: str) -> None:
        client = self._client
        if self._at is not None and await self._moment.lacks(self._top.below(path_of(folder)), folder):
            return
        location, state = await self._copy_of(folder)
        earlier = await self._copy_at_moment(folder, location, state)
        is_newest = True
        if earlier and (self._at is not None or not state.settings):
            location, state, is_newest = earlier.location, earlier.state, earlier.is_exact
            earlier = None
        if not state.settings:  # it was deleted, and the catalog does not say so yet
            return
        if folder == self._copy_lies_in:
            raise CommandFailed("the copy lies in a bucket of this name", "restore it alone, into another folder")
        saved = exact_settings.stored_in(state.settings) or Stored()
        self._dating.add(state, is_newest)

        is_new = bool(folder) and not await client.folders.exists(folder)
        if is_new and not self._is_new and self._unfinished.get(self._subject_of(folder)) in (None, EVENTS):
            await self._note_unfinished(folder, PRIVATE)
        owed = self._unfinished.get(self._subject_of(folder))
        gets_settings = self._gives_rights or owed in (WITH_RIGHTS, PRIVATE)
        if owed == PRIVATE and not self._gives_rights:
            saved = self._without_rights(folder, saved)
        await check_exposure(client, folder, state.settings)
        await restore_marker(client, folder, state.marker)
        if is_new:
            with suppress(FileExists):
                await client.folders.make(folder)
        if gets_settings:
            self._name_rest(folder, await exact_settings.set_first(client, folder, saved))

        done = 0

        def progress(now: Progress) -> None:
            nonlocal done
            self._meter.advance(now.done - done)
            done = now.done

        fetched = await fetch(client, location, Placement("", folder), state, self._force, progress)
        self._failures += fetched.failures
        self._buckets += bool(folder)
        self._versioned += saved.settings.versioning is not m.Versioning.OFF
        self._name_gaps(location, folder, state, fetched.missing)
        await self._name_leftovers(location, folder, state)
        if fetched.is_torn:
            self._fail(title_of(folder), unfinished_round(location))
        if earlier:
            await self._bring_gone_files(folder, earlier, location, was_ahead=True)
        elif not location.is_past and (later := await past.of_a_round(location.load())) and later != state:
            with suppress(Forgotten):  # a round has run meanwhile, and its target keeps no history
                if earlier := await self._moment.copy_of(location, later):
                    await self._bring_gone_files(folder, earlier, location, was_ahead=False)
        if not fetched.failures:
            await note_restored(client, folder, state, self._dating.time_of(folder))

        unlocked = 0 if saved.settings.locking is None else await self._lock_files(folder)
        if gets_settings:
            await self._finish_settings(folder, saved, fetched.others, unlocked)
        elif owed == EVENTS and self._awaits_users:
            await self._finish_settings(folder, Stored(notifications=saved.notifications), 0, 0)
        if not unlocked:
            await self._gate.open(folder)

    async def _copy_at_moment(self, folder: str, location: Readable, state: State) -> Earlier | None:
        try:
            return await self._moment.copy_of(location, state)
        except Forgotten as error:  # its newer files come back all the same
            self._fail(title_of(folder), error)
            return None

    async def _bring_gone_files(self, folder: str, earlier: Earlier, location: Readable, was_ahead: bool) -> None:
        """Add the files that a bucket has lost since the moment.  They may have moved to one that lags.

        :param was_ahead: when its restore began.  Otherwise the files that have come in time are no mix.
        """
        files = 0

        async def missing() -> AsyncIterator[Change]:
            nonlocal files
            async for path, entry in gone_since(earlier, location):
                is_missing = await stored_entry(self._client, folder, path) is None
                files += is_missing or was_ahead
                if is_missing:
                    yield Change("copy", path, entry)

        route = earlier.location.route_to(self._client, folder)
        await route.transfer(missing(), self._observer.ended, lambda progress: None)
        if files:
            self._fail(title_of(folder), mixed_with(files))

    def _without_rights(self, folder: str, saved: Stored) -> Stored:
        """The settings for a bucket that comes back into a cluster in use.  They show its files to nobody."""
        if saved.settings.public.rules(folder):
            self._observer.warn(f"{title_of(folder)} comes back private", "open it with `dfs public`")
        if saved.notifications:
            self._observer.warn(f"{title_of(folder)} comes back without its event rules", "see `dfs notify events`")
        return exact_settings.closed(saved)

    async def _finish_settings(self, folder: str, saved: Stored, others: int, unlocked: int) -> None:
        """Give a bucket its last settings.  Nothing opens or expires files that are not the backup's, or lack a lock.
        Raises DFSError, also if a setting was left out for that reason."""
        lacks_events = bool(saved.notifications) and not self._has_targets
        if lacks_events:
            saved = evolve(saved, notifications=())
            self._fail(f"the event rules of {folder}", DFSError("their targets are saved under the backup key"))
        left_out = await exact_settings.risky_rows(self._client, folder, saved) if others or unlocked else []
        self._name_rest(folder, await exact_settings.set_last(self._client, folder, saved, left_out))

        lacks = f"it does not get its {' and '.join(row.title for row in left_out)}"
        if left_out and others:
            message = f"{lacks}, because it has {count(others, 'file')} that the backup does not have"
            raise FileExists(message, "move those files away and restore again, or change the settings yourself")
        if left_out:
            raise DFSError(f"{lacks}, because the lock of {count(unlocked, 'file')} is missing", "restore again")
        await self._note_unfinished(folder, EVENTS if lacks_events else "")

    async def _lock_files(self, folder: str) -> int:
        """Give the files of a bucket their locks.  Returns for how many that failed."""
        failures = 0

        async def lock(info: m.FileInfo) -> None:
            nonlocal failures
            try:
                await self._lock(info)
            except Unavailable:
                raise
            except DFSError as error:
                failures += 1
                self._fail(f"the lock of {info.name}", error)

        await for_each(self._setup.runtime.reactor, self._client.list(folder), lock, self._setup.transfer.at_once)
        return failures

    async def _lock(self, info: m.FileInfo) -> None:
        """Give a file the lock that it had, unless that has ended or its own is as strong.  Raises DFSError."""
        try:
            saved = saved_lock(info) or Lock()
        except ValueError:
            raise DFSError("it is damaged in the copy", "set it with `dfs lock`") from None
        if may_have_lost_lock(info):
            message = f"{info.name} may have lost a lock, because its properties leave no space to save one"
            self._observer.warn(message, "if it had one, set it with `dfs lock`")

        # A file that comes in a later run has got the bucket's default lock.
        present = info.lock or Lock()
        is_running = saved.mode and saved.until_ms > self._setup.runtime.wall_time() * 1000 + LOCK_MARGIN_MS
        is_stronger = saved.mode > present.mode or saved.until_ms > present.until_ms
        retention = m.Retention(saved.mode, saved.until_ms) if is_running and is_stronger else None
        legal_hold = True if saved.legal_hold and not present.legal_hold else None
        if retention or legal_hold:
            bypass = retention is not None and present.mode is LockMode.GOVERNANCE
            await self._client.versions.set_lock(info.name, retention=retention, legal_hold=legal_hold, bypass=bypass)

    def _name_gaps(self, location: Readable, folder: str, state: State, missing: int) -> None:
        title = title_of(folder)
        warn = self._observer.warn
        self._missing += missing
        if not state.position:
            self._fail(title, DFSError(no_time(location)))
        for path in (path for path, size in state.owed.items() if size >= 0):
            warn(f"{folder}{path} could not be copied, so it is missing or outdated")
        if missing:
            warn(f"the copy of {title} lacks at least {count(missing, 'file')}", "try `dfs mirror restore --at TIME`")
        if state.is_holding:
            warn(f"{title} has files again that were deleted, because nobody had confirmed those deletes")
        if state.settings.get(exact_settings.NARROWED):
            warn(f"{title} is private, because its public access had just changed", "open it with `dfs public`")

    async def _name_leftovers(self, location: Readable, folder: str, state: State) -> None:
        """Warn of what only an earlier mirror has copied (see rounds/leftovers.py)."""
        hint = "they may have been deleted on purpose. `dfs mirror prune` deletes them from the backup"
        if state.cluster != self._state.cluster or state.added < self._state.added:
            self._observer.warn(f"all files of {title_of(folder)} are from an earlier mirror at this target", hint)
        elif state.is_inherited and state.position and not (state.is_holding or state.is_torn):
            if (extra := (await census.take(location.listing())).total() - state.files) > 0:
                self._observer.warn(
                    f"{title_of(folder)} has {count(extra, 'file')} that the source no longer had", hint
                )

    def _name_rest(self, folder: str, rest: NotApplied) -> None:
        if rest.left:
            self._observer.warn(f"this cluster cannot give {title_of(folder)} its former {', '.join(rest.left)}")
        if rest.own:
            self._observer.warn(f"{title_of(folder)} keeps its own {', '.join(rest.own)}")
