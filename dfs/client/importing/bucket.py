"""The import of one bucket: its folder, its settings, and the passes over its versions."""

import hashlib
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from attrs import evolve

from dfs.client.errors import ClusterFull, DFSError, FileExists, PermissionDenied, Unavailable
from dfs.client.importing import settings
from dfs.client.importing.abandon import MAX_NOTED_URL
from dfs.client.importing.eraser import Eraser
from dfs.client.importing.free_space import Reclaimable
from dfs.client.importing.move import BucketMove
from dfs.client.importing.options import FORCE_HINT, ImportObserver, ImportOptions
from dfs.client.importing.plan import Planner
from dfs.client.importing.proxies import NAME_THE_PROXY, asks_for_address
from dfs.client.importing.record import ImportRecord
from dfs.client.importing.settings import Setting
from dfs.client.importing.source import SourceBucket
from dfs.client.importing.versions import Totals, VersionImport, stays_encrypted
from dfs.client.names import is_bucket_name
from dfs.client.sync import bucket_settings as table
from dfs.client.sync.exposure import Exposure
from dfs.client.sync.s3 import FromBucket
from dfs.health.words import count
from dfs.protocol.messages import MOVE_NOTE, Public, Versioning
from dfs.protocol.redundancy import Scheme
from dfs.protocol.values import Provenance
from dfs.runtime.units import format_size


def _digest(value: object) -> str:
    return hashlib.sha256(ascii(value).encode()).hexdigest()[:12]


class BucketImport:
    """Imports one bucket.  Call ``survey``, ``decide_on_deletions``, ``copy`` and ``compare``, in this order.  They
    raise DFSError if the whole bucket fails.

    :param made_ms: when the bucket was made at the source, or 0.
    :param deployment: the id of the MinIO that has it, or "".
    :ivar totals: of the survey, and later of the comparison.
    :ivar echoes: the source's settings by which erasing there would reach others.
    :ivar erased: how many versions a move has erased at the source.
    """

    def __init__(
        self, route: FromBucket, made_ms: int, deployment: str, options: ImportOptions, observer: ImportObserver
    ) -> None:
        self._route = route
        self._options = options
        self._observer = observer
        self._client = route.client
        self._folder = route.prefix
        self.name = route.bucket.name
        self._record = ImportRecord(int.from_bytes(route.runtime.entropy(8)) or 1, made_ms)
        self._source = SourceBucket(route.bucket, False, False)
        self._wanted: list[tuple[Setting[Any], Any]] = []
        self._surveyed = self._record  # as it was when this run began
        self._identity = _digest((deployment, made_ms))
        self._new_policy: tuple[settings.PolicySetting, table.Granted] | None = None  # with a Deny, set by this run
        self._mode: Versioning | None = None  # at the source, or before its move
        self._exists = self._follows = self._may_decrypt = False
        self.scheme = Scheme.copies(1)
        self.totals = Totals()
        self.erased = 0
        self.echoes: list[str] = []

    @property
    def is_moved(self) -> bool:
        """Whether a move into the bucket's folder has ever begun, from any source."""
        return self._record.moved is not None

    @property
    def is_half_moved(self) -> bool:
        """Whether a move of this very bucket has begun, and has not ended."""
        return self._record.moving == self._identity

    async def survey(self, default: Scheme) -> None:
        """Read both sides, and report how much is to be copied.  ``default`` is the scheme of a folder that has
        none."""
        folder = await self._client.folders.info(self._folder)
        made_ms = self._record.made_ms
        self._exists = folder.exists
        record = ImportRecord.of(folder.settings.properties) or self._record
        policy = None if self._options.transfer.replication else folder.settings.policy
        self.scheme = policy.scheme if policy else default

        is_other_source = bool(made_ms) and record.made_ms not in (0, made_ms)
        joins_moved_files = is_other_source and record.moved is not None
        if is_other_source and not self._options.force:
            message = "it was imported from another bucket of this name, or the source has made it anew"
            raise FileExists(message, f"check the address; {FORCE_HINT}")
        if not is_bucket_name(self.name):
            self._observer.warn(f"S3 clients will not see {self.name} among the buckets", "`dfs mv` can rename it")
        self._record = evolve(record, made_ms=made_ms or record.made_ms, is_mixed=record.is_mixed or joins_moved_files)
        self._surveyed = record

        await self._check_encryption()
        await self._read_settings()
        exposure = Exposure.of(Public(table.policy_of(self._at_source(table.POLICY))), self._folder)
        if self._record.is_mixed:
            await self._withhold_harmful_settings()
        self.totals = found = await (await self._pass()).survey()
        self._keep_versioning_unless_needed()

        is_first = ImportRecord.of(folder.settings.properties) is None
        if is_first or is_other_source:
            self._check_exposure(exposure, folder.settings.public)
        if is_first:
            await self._check_own_lifecycle()
        if self._record.is_mixed and found.overwritten:  # an object does not tell which source it came from
            message = f"it would replace {count(found.overwritten, 'object')} in a folder with files of an earlier move"
            raise FileExists(f"{message}, so nothing is copied", "rename the folder with `dfs mv`, and import again")
        self._report_steps()

    async def _check_encryption(self) -> None:
        """Decide whether what the source encrypts may be stored.  If not, refuse a bucket that is encrypted by default.

        Only MinIO counts, because Amazon encrypts every object whether its owner wants that or not.
        """
        bucket = self._route.bucket
        is_free = self._options.decrypt or not bucket.service.is_minio
        self._may_decrypt = is_free or (await self._client.users.whoami()).at_rest
        if self._may_decrypt:
            return
        if table.ENCRYPTION.title in [title async for title in bucket.settings([table.ENCRYPTION])]:
            raise stays_encrypted()

    def _report_steps(self) -> None:
        found = self.totals
        steps = [f"{count(found.missing, 'version')} with {format_size(found.missing_bytes)} to copy"]
        others = {"to update": found.outdated, "to delete": found.gone, "here already": found.same}
        steps += [f"{number:,} {text}" for text, number in others.items() if number]
        if self._options.move:
            steps.append(f"{found.movable:,} with {format_size(found.movable_bytes)} to erase at the source")
            if found.dropped:
                key, _ = min(found.dropped)
                steps.append(f"of which dfs does not keep {len(found.dropped):,} (the first is of {key!r})")
            if found.locked:
                steps.append(f"{found.locked:,} stay there because of locks")
        self._observer.report(f"{self.name}: {', '.join(steps)}")

    def _keep_versioning_unless_needed(self) -> None:
        """After a move, leave the folder's versioning as it is, unless versions would be lost without it.  The source's
        setting says nothing then, because a move leaves versioning on there.
        """
        was_moved = self._surveyed.moved is not None and self._surveyed.made_ms == self._record.made_ms
        is_needed = self._mode is not None and self.totals.needs_versioning
        if was_moved and not is_needed:
            self._wanted = [(setting, value) for setting, value in self._wanted if setting.row is not table.VERSIONING]

    async def reclaimable(self) -> Reclaimable:
        """The space that MinIO is sure to free on its drives when this bucket is moved."""
        return await (await self._pass()).reclaimable()

    def decide_on_deletions(self, keeps_trash: bool) -> None:
        """Decide whether the source's deletions are repeated in dfs, and warn if they are not.  They are not if they
        are many, or if the trash has no free space: the owner may have deleted at the source only to free space.
        """
        found = self.totals
        self._follows = keeps_trash and not found.is_mass_delete
        if found.gone and not (self._follows or self._options.delete):
            gone = f"{count(found.gone, 'version')} with {format_size(found.gone_bytes)}"
            message = f"{self.name}: the source has deleted {gone}. That may be a mistake, so they stay here"
            hint = "add --delete to delete them here too" + "; no later import can" * self._options.move
            self._observer.warn(message, hint)

    async def copy(self, advance: Callable[[int], None]) -> None:
        """Import the bucket.  A dry run only reports the settings that it would make."""
        is_real = not self._options.dry_run
        known = set(self._record.settings)
        if is_real:
            made = Provenance(self._record.made_ms) if self._record.made_ms else None
            with suppress(FileExists):
                await self._client.upload(b"", self._folder, provenance=made)
            self._exists = True
            await self._store_record(self._record)
        await self._make_settings(lambda setting: not setting.is_late or setting.name in known)

        if is_real and self._options.move:
            await self._move(advance)
        elif is_real and self.totals.has_work:
            await (await self._pass()).copy(advance, self._may_delete)

        await self._make_settings(lambda setting: setting.is_late and setting.name not in known)
        await self._bind_denials()
        if (unverified := self._route.counts["unverified"]) and not self._is_read_twice:
            message = f"only the length of {count(unverified, 'version')} of {self.name} was checked, not an MD5"
            self._observer.warn(message, "--checksum reads both sides again and compares them")

    async def compare(self) -> None:
        """Compare both sides after the copy, and end a move that has nothing left to erase.  Versioning or locks may
        have been enabled during a long copy, so the source is asked again.
        """
        await self._read_modes(lambda message: None)
        self.totals = found = await (await self._pass()).compare()
        if self._options.move and not self._options.dry_run and not (found.differing or found.conflicts):
            found.differing = found.movable  # they are here, but were not erased
            if not found.movable:
                await self._store_record(evolve(self._record, moving=""))
                await self._client.users.set_import_note(MOVE_NOTE + self._folder, "")

    async def _move(self, advance: Callable[[int], None]) -> None:
        """Move the bucket's versions.  The folder is marked as moved after the last deletions were followed, and before
        anything is erased.

        Versioning is turned on first.  A mark without that would claim that the owner's later versions are the move's.
        """
        has_work = self.totals.movable or self.totals.has_work
        if self.is_moved and not has_work:
            return
        if not self.is_moved and self.totals.gone:
            await (await self._pass()).copy(None, self._may_delete)

        await Eraser(self._route.bucket).begin()
        await self._store_record(evolve(self._record, moved=self._mode or Versioning.OFF, moving=self._identity))
        if has_work:
            source = self._route.bucket.service.url[:MAX_NOTED_URL]
            await self._client.users.set_import_note(MOVE_NOTE + self._folder, source)

        self._source = evolve(self._source, has_versions=True)
        may_expire = await self._client.folders.expiry(self._folder) == self._at_source(table.LIFECYCLE)
        versions = await self._pass()
        may_delete = self._follows or self._options.delete
        move = BucketMove(
            self._source, self._route, versions, self._observer, may_expire, may_delete, self.totals.dropped, advance
        )
        await move.run(has_copies=bool(self.totals.here_bytes))
        self.erased = move.erased

    async def _store_record(self, record: ImportRecord) -> None:
        self._record = await record.store(self._client, self._folder, self._record)
        if self._record.mark != record.mark:
            raise FileExists("another import of it has just begun", "run only one at a time")

    @property
    def _is_read_twice(self) -> bool:
        return self._options.transfer.checksum or self._options.move

    def report_unlisted(self) -> None:
        if self.totals.unlisted:
            self._left_out(
                f"changes to {count(self.totals.unlisted, 'object')} that the source has but no longer lists, such as "
                f"{self.totals.an_unlisted_key!r}; the earlier copies stay. MinIO hides a/b while it has an object a"
            )

    async def _may_delete(self, so_far: Totals) -> bool:
        """Whether a version that the source lacks may be deleted in dfs.  Call it after the source was seen to lack it,
        because a move may have begun since this import did.
        """
        if not (self._options.delete or (self._follows and not so_far.has_many_gone)):
            return False
        record = ImportRecord.of((await self._client.folders.info(self._folder)).settings.properties)
        return record is not None and record.mark == self._surveyed.mark

    async def _pass(self) -> VersionImport:
        """Set up a new pass over the bucket's versions, with the folder's present rules."""
        source = self._source
        folders = self._client.folders
        past = (await folders.info(self._folder)).past
        rules = await folders.expiry(self._folder)
        planner = Planner(
            self._folder,
            self._record.import_id,
            self._mode is not None,
            source.has_locks,
            rules,
            self._options.force,
            self.is_moved,
            self._options.move,
            (self._at_source(table.LIFECYCLE) or ()) if self._options.move else (),
        )
        has_past = bool(past.trashed or past.held)
        return VersionImport(source, self._route, planner, self._observer, has_past, self.scheme, self._may_decrypt)

    # ---- settings

    def _at_source(self, row: table.BucketSetting) -> Any:
        """The value of a setting that the survey has read, or None."""
        return next((value for setting, value in self._wanted if setting.row is row), None)

    def _left_out(self, what: str) -> None:
        self._observer.left_out(f"{self.name}: {what}")

    async def _read_modes(self, left_out: Callable[[str], None]) -> list[tuple[Setting[Any], Any]]:
        """Read the source's versioning and object lock, without which versions cannot be copied faithfully."""
        shared = self._route.bucket, self._client, left_out
        versioning = settings.VersioningSetting(*shared)
        locking = settings.LockSetting(*shared)
        mode = await versioning.there()
        locks = await locking.there()
        self._source = SourceBucket(self._route.bucket, mode is not None, locks is not None)
        self._mode = (self._record.moved or None) if self.is_half_moved else mode
        return [(versioning, self._mode), (locking, locks)]

    async def _read_settings(self) -> None:
        self._wanted = await self._read_modes(self._left_out)
        for kind in settings.OPTIONAL:
            setting = kind(self._route.bucket, self._client, self._left_out)
            if self._options.move and isinstance(setting, settings.NotificationSetting):
                # An error fails the whole bucket: a rule that cannot be read may pass the erasing on too.
                if await setting.notifies_of_deletes():
                    self.echoes.append("notifications of deletes")
            try:
                self._wanted.append((setting, await setting.there()))
            except PermissionDenied:
                self._left_out(f"{setting.name}, which these keys may not read")
            except Unavailable:
                raise
            except DFSError as error:
                self._observer.failed(f"{self.name}, {setting.name}", error)

        for row in table.SETTINGS:
            if row.imports is table.Fate.NAMED:
                async for title in self._route.bucket.settings([row]):
                    self._left_out(f"{title}; {row.instead}")
                    if row is table.REPLICATION:
                        self.echoes.append(row.title)

    async def _withhold_harmful_settings(self) -> None:
        """Leave out the settings that would publish or delete the files of an earlier source. --force does not change
        that, because a second source needs it anyway.
        """
        for index, (setting, wanted) in enumerate(self._wanted):
            if setting.is_harmful and wanted is not None and wanted != await setting.here():
                self._wanted[index] = setting, None
                self._left_out(f"its {setting.row.title}, which would also apply to files moved from another bucket")

    def _check_exposure(self, at_source: Exposure, public: Public) -> None:
        """Raises FileExists if the folder, which was here before the first import from this source, would publish the
        files that arrive.
        """
        if self.totals.missing and at_source.is_exceeded_by(public, self._folder):
            message = "it is more public in dfs than at the source, so nothing is copied into it"
            raise FileExists(message, "make it private with `dfs public`, and import again")

    async def _check_own_lifecycle(self) -> None:
        """Raises FileExists if the folder, which was here before the first import, has rules that would delete the
        files that arrive.
        """
        if self.totals.expired and await self._client.folders.expiry(self._folder) != self._at_source(table.LIFECYCLE):
            message = f"its lifecycle rules in dfs would delete {count(self.totals.expired, 'version')} of the source"
            raise FileExists(f"{message}, so nothing is copied", "remove them with `dfs expire`, and import again")

    async def _make_settings(self, is_due: Callable[[Setting[Any]], bool]) -> None:
        for setting, wanted in self._wanted:
            try:
                if is_due(setting):
                    await self._make(setting, wanted)
            except Unavailable, ClusterFull:
                raise
            except DFSError as error:
                self._observer.failed(f"{self.name}, {setting.name}", error)

    async def _make(self, setting: Setting[Any], wanted: Any) -> None:
        """Apply a setting if it has changed at the source.  Otherwise what the owner has set here stays."""
        options = self._options
        last = self._record.settings.get(setting.name, _digest(None))
        is_forced = options.force and wanted is not None
        if _digest(wanted) == last and not is_forced:
            return

        present = await setting.here() if self._exists else None
        if present != wanted:
            if present is not None and setting.is_implied(wanted):
                return
            if not options.force:
                self._check_may_set(setting, present, last)
            if not options.dry_run:
                await setting.set(wanted)
                if isinstance(setting, settings.PolicySetting) and table.policy_of(wanted).denials:
                    self._new_policy = setting, wanted
            self._report_setting(setting, wanted)

        if not options.dry_run:
            record = evolve(self._record, settings={**self._record.settings, setting.name: _digest(wanted)})
            await self._store_record(record)

    async def _bind_denials(self) -> None:
        """Put the Deny of a policy that this run has set into force, or say that it holds for no key.  This comes last,
        because a Deny holds for the import too.
        """
        if self._new_policy is None:
            return
        setting, wanted = self._new_policy
        if not await setting.bind_denials(wanted):
            labels = ", ".join(dict.fromkeys(each.label for each in table.policy_of(wanted).denials if each.label))
            denial = f"the Deny of {labels}" if labels else "its Deny"
            self._observer.report(f"{self.name}, {setting.name}: {denial} limits only what is public, and no key")

    def _check_may_set(self, setting: Setting[Any], present: Any, last_imported: str) -> None:
        """Raises FileExists if the owner has changed the setting in dfs, or it would harm names that only dfs has."""
        if _digest(present) != last_imported:
            raise FileExists("it was set otherwise in dfs, so it is left as it is", FORCE_HINT)
        if setting.is_harmful and present is None and self.totals.own:
            raise FileExists(f"it would also apply to {count(self.totals.own, 'name')} that only dfs has", FORCE_HINT)

    def _report_setting(self, setting: Setting[Any], value: Any) -> None:
        shown = "none" if value is None else setting.describe(value)
        self._observer.report(f"{self.name}, {setting.name}: {shown}")
        if setting.row is table.POLICY and asks_for_address(table.policy_of(value).statements):
            message = f"check the policy of {self.name}. {NAME_THE_PROXY}"
            self._observer.warn(message, "let the proxy send X-Forwarded-For, or all clients have its address")
