"""The restore of a whole mirror's target into a new cluster.

The order keeps everybody within their former rights, wherever it is interrupted: first the cluster is closed to
guests; each bucket gets its policy before its files, and its locks after them; the keys of the users come last.

Each step looks at what is there, so the command can be repeated.  Once all settings and users are back, the cluster
notes that.  Later runs then only fetch files, and so never undo what an admin has changed since.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import suppress

from attrs import evolve

from dfs.client.base import BaseClient
from dfs.client.concurrency import for_each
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
from dfs.client.health.words import count
from dfs.client.progress import Meter, Progress
from dfs.client.results import RestoreResult
from dfs.client.sync.bucket_settings import Stored
from dfs.client.sync.mirror import exact_settings, past
from dfs.client.sync.mirror.catalog import Catalog, path_of, title_of
from dfs.client.sync.mirror.options import Setup
from dfs.client.sync.mirror.places import Place, open_place
from dfs.client.sync.mirror.recover import fetch
from dfs.client.sync.mirror.restore_users import UserRestore, without_ended_keys
from dfs.client.sync.mirror.settings import NotApplied, check_exposure
from dfs.client.sync.mirror.state import State
from dfs.client.sync.mirror.views import BucketView, saved_lock
from dfs.protocol import messages as m
from dfs.protocol.security.backup_keys import BackupKey, SavedUsers
from dfs.protocol.values import Lock
from dfs.runtime.errors import CommandFailed, UsageError

BUCKETS_AT_ONCE = 4
LOCK_MARGIN_MS = 5000  # a retention that ends sooner might have ended when the cluster gets it
NOTE = "restored "  # and the id of the former cluster: the subject of the note that settings and users are back


async def restore_all(
    setup: Setup, copy: str, key: BackupKey | None, force: bool = False, at: str | None = None
) -> RestoreResult:
    """Fetch all buckets with their settings, and with the key also the users.  It deletes nothing.  What fails for
    one name, bucket or user is only told to the observer.  Raises DFSError, CommandFailed, UsageError.

    :param force: replace files that differ from the copy.
    :param at: take the copy as it was at this time, or in this snapshot.
    """
    setup = setup.with_shared_budget()
    async with setup.folder_cluster() as client, open_place(setup, copy) as top:
        state = await top.load() if at is None else (await past.as_of(top, at))[1]
        if state is None:
            raise FileNotFound(f"no mirror has written to {top.title}", "give the target of `dfs mirror run`")
        if state.folder != m.ALL_BUCKETS:
            hint = f"restore it with `dfs mirror restore {copy} dfs:FOLDER`"
            raise UsageError(f"{top.title} is the copy of one bucket, {title_of(state.folder)}", hint)
        return await _Restore(setup, BucketView.of(client), top, state, force, at).run(key)


class _Restore:
    def __init__(self, setup: Setup, client: BaseClient, top: Place, state: State, force: bool, at: str | None) -> None:
        self._setup, self._observer, self._client = setup, setup.observer, client
        self._top, self._state, self._force, self._at = top, state, force, at
        self._catalog = Catalog.of(state, top.title)
        self._meter = Meter(setup.runtime.reactor.seconds, self._catalog.size, setup.observer.progress)
        self._copy_lies_in: str | None = None  # the bucket of this cluster that holds the copy
        self._was_configured = self._has_targets = False
        self._lacks_settings = False
        self._buckets = self._versioned = self._failures = self._missing = 0

    async def run(self, key: BackupKey | None) -> RestoreResult:
        client, catalog = self._client, self._catalog
        saved = None if key is None else await self._open_users(key)  # a wrong key ends it before anything changes
        await self._prepare()
        users = None if saved is None or self._was_configured else UserRestore(client, saved, self._observer)
        if users is not None:
            await users.bring_targets()
        self._has_targets = key is not None

        async def folders() -> AsyncIterator[str]:
            for folder in catalog.buckets:
                yield folder

        await for_each(self._setup.runtime.reactor, folders(), self._try_bucket, BUCKETS_AT_ONCE)
        if self._versioned:
            have = "has" if self._versioned == 1 else "have"
            self._observer.warn(
                f"{count(self._versioned, 'bucket')} {have} versioning; a backup holds no older versions"
            )

        if users is not None:
            await users.bring_users()
            self._failures += users.failures
            if not users.failures and not self._lacks_settings:
                await client.users.set_import_note(NOTE + self._state.cluster, "done")
        elif not self._was_configured and (catalog.has_users or catalog.has_keys):
            hint = "run the same command with --backup-key FILE, or add them again with `dfs user add`"
            self._fail("the users and their keys", DFSError("they cannot be read without the backup key", hint))

        time_ms = self._state.position_ms if self._state.position else None
        return RestoreResult(time_ms, self._buckets, users.users if users else 0, self._failures, self._missing)

    def _fail(self, name: str, error: DFSError) -> None:
        self._failures += 1
        self._observer.failed(name, error)

    async def _open_users(self, key: BackupKey) -> SavedUsers:
        """The users of an earlier time get no key that has ended since."""
        threads = self._setup.runtime.threads
        saved: SavedUsers = await threads.run(key.open, self._catalog.sealed_users)
        if self._at is None:
            return saved

        present = None
        with suppress(CommandFailed, BadRequest, PermissionDenied):  # then no key is known to be still good
            if (state := await self._top.load()) is not None:
                present = await threads.run(key.open, Catalog.of(state, self._top.title).sealed_users)
        saved, left_out = without_ended_keys(saved, present)
        if left_out:
            message = f"leaving out {count(left_out, 'key')} that the newest backup does not have as it was"
            self._observer.warn(message, "`dfs user key NAME` makes a new one")
        return saved

    async def _prepare(self) -> None:
        client, catalog = self._client, self._catalog
        access = await client.users.whoami()
        if not access.user.admin or access.user.name == m.GUEST.name:
            raise PermissionDenied("only an admin with a login may restore all buckets", "run `dfs login` as admin")
        site = await self._top.site()
        if site.cluster == (await client.status()).cluster_id.hex()[:16]:
            self._copy_lies_in = site.top_folder

        self._was_configured = self._state.cluster in await client.users.import_notes(NOTE)
        if self._was_configured:
            self._observer.warn(
                "an earlier run has restored the settings and the users, so this one fetches only files"
            )
            return
        if catalog.is_protected and not access.protected:
            await client.users.protect()
        if catalog.is_encrypted and not access.at_rest:
            hint = "to encrypt them, begin again with `dfs serve --disk-key-file`"
            self._observer.warn("the former cluster had encrypted disks, and this one does not promise that", hint)

    # ---- one bucket

    async def _try_bucket(self, folder: str) -> None:
        try:
            await self._bring_bucket(folder)
        except (Unavailable, ClusterFull):
            raise
        except DFSError as error:
            self._lacks_settings = True
            self._fail(title_of(folder), error)
        except CommandFailed as error:
            self._fail(title_of(folder), DFSError(error.message, error.hint))

    async def _copy_of(self, folder: str) -> tuple[Place, State]:
        """Raises CommandFailed if the target has no usable copy of the bucket."""
        place = self._top.below(path_of(folder))
        if self._at is not None:
            try:
                return await past.as_of(place, self._at)
            except HistoryGone as error:
                raise CommandFailed(error.message, error.hint) from None
        state = await place.load()
        if state is None or state.folder != folder:
            hint = f"if {place.title} has files, `dfs sync` fetches them"
            raise CommandFailed("the mirror has not copied it, or its record at the target is gone", hint)
        return place, state

    async def _bring_bucket(self, folder: str) -> None:
        client = self._client
        place, state = await self._copy_of(folder)
        if not state.settings:  # it was deleted, and the mirror was stopped before the catalog said so
            return
        if folder == self._copy_lies_in:
            raise CommandFailed("the copy lies in a bucket of this name", "restore it alone, into another folder")
        saved = exact_settings.stored_in(state.settings) or Stored()

        is_new = bool(folder) and not await client.folders.exists(folder)
        gets_settings = is_new or not self._was_configured
        await check_exposure(client, folder, state.settings)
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

        failures, missing = await fetch(client, place, folder, state, self._force, progress)
        self._failures += failures
        self._buckets += bool(folder)
        self._versioned += saved.settings.versioning is not m.Versioning.OFF
        self._name_gaps(folder, state, missing)

        if saved.settings.locking is not None:
            await for_each(self._setup.runtime.reactor, client.list(folder), self._lock, self._setup.transfer.at_once)
        if gets_settings:
            if saved.notifications and not self._has_targets:
                saved = evolve(saved, notifications=())
                self._fail(f"the event rules of {folder}", DFSError("their targets are saved under the backup key"))
            self._name_rest(folder, await exact_settings.set_last(client, folder, saved))

    async def _lock(self, info: m.FileInfo) -> None:
        """Give a file the lock that it had, as far as that has not ended and the file has none."""
        try:
            saved, present = saved_lock(info) or Lock(), info.lock or Lock()
            is_running = saved.mode and saved.until_ms > self._setup.runtime.wall_time() * 1000 + LOCK_MARGIN_MS
            retention = m.Retention(saved.mode, saved.until_ms) if is_running and not present.mode else None
            legal_hold = True if saved.legal_hold and not present.legal_hold else None
            if retention or legal_hold:
                await self._client.versions.set_lock(info.name, retention=retention, legal_hold=legal_hold)
        except Unavailable:
            raise
        except DFSError as error:
            self._fail(f"the lock of {info.name}", error)
        except ValueError:
            self._fail(f"the lock of {info.name}", DFSError("it is damaged in the copy", "set it with `dfs lock`"))

    def _name_gaps(self, folder: str, state: State, missing: int) -> None:
        title, warn = title_of(folder), self._observer.warn
        self._missing += missing
        if not state.position:
            self._fail(title, DFSError("the mirror never finished its first round, so files are missing"))
        for path in (path for path, size in state.owed.items() if size >= 0):
            warn(f"{folder}{path} could not be copied, so it is missing or outdated")
        if missing:
            warn(f"the copy of {title} lacks at least {count(missing, 'file')}", "try `dfs mirror restore --at TIME`")
        if state.is_holding:
            warn(f"{title} has files again that were deleted, because nobody had confirmed those deletes")
        if state.settings.get(exact_settings.NARROWED):
            warn(f"{title} is private, because its public access had just changed", "open it with `dfs public`")

    def _name_rest(self, folder: str, rest: NotApplied) -> None:
        if rest.left:
            self._observer.warn(f"this cluster cannot give {title_of(folder)} its former {', '.join(rest.left)}")
        if rest.own:
            self._observer.warn(f"{title_of(folder)} keeps its own {', '.join(rest.own)}")
