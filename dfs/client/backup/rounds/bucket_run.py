"""Mirrors one bucket for a mirror of all buckets.  Its rounds are those of any mirror; whole.py says when they run."""

from collections.abc import Callable, Collection
from contextlib import suppress
from math import inf
from typing import Any

from attrs import evolve

from dfs.client.admin.mirror_records import MirrorRecords
from dfs.client.backup.options import MirrorOptions, Setup
from dfs.client.backup.rounds.moments import Instant, instant_of
from dfs.client.backup.rounds.other_backups import holds_a_backup, not_copied
from dfs.client.backup.rounds.pace import Pace
from dfs.client.backup.rounds.rounds import Round
from dfs.client.backup.rounds.run import MAX_BACKOFF, MAX_REST, Runner, check_owner, cut_text
from dfs.client.backup.source import exact_settings
from dfs.client.backup.source.views import SourceView
from dfs.client.backup.target.catalog import owner_of
from dfs.client.backup.target.locations import Location
from dfs.client.backup.target.removable import DiskNotes
from dfs.client.backup.target.state import OWN_FILES, State
from dfs.client.base import BaseClient
from dfs.client.errors import BadRequest, DFSError
from dfs.client.results import RoundResult
from dfs.client.sync.bucket_settings import Stored
from dfs.health.words import shell_word
from dfs.protocol.messages import HistorySettings, Mirror, MirrorBucket, MirrorStep
from dfs.runtime.errors import CommandFailed, UsageError


class BucketRunner(Runner):
    """Runs the rounds of one bucket, for a mirror of all buckets.

    :param setup: has the rate limit that all buckets share.
    :param number: that of the process.
    :param pace: that of the mirror of all buckets.
    :param on_copied: is called with the snapshot of each round that has saved its state.
    :ivar is_gone: the bucket is gone or is left out, and the target has no file of it.
    """

    def __init__(
        self,
        setup: Setup,
        options: MirrorOptions,
        folder: str,
        cluster: str,
        number: int,
        pace: Pace,
        on_copied: Callable[[Instant], None],
    ) -> None:
        super().__init__(setup, options)
        self._setup = setup
        self._folder = folder
        self._cluster = cluster
        self._number = number
        self._pace = pace
        self._on_copied = on_copied
        self._disk = DiskNotes(False)  # the mirror of all buckets tells of its disk
        self._retry_pause = 0.0  # after the last of some failed tries in a row, or 0
        self._former_owners: Collection[str] = ()
        self._settings: dict[str, Any] = {}
        self._has_defaults = False  # the folder "" holds the default history, also without any file
        self._rest_until = 0.0
        self._recheck_at = 0.0  # when held deletes are judged again, because the disks of a lost file may be back
        self.is_gone = False
        self.saved_stamp: int | None = None  # of the state that a round has last saved at its end

    def is_due(self, bucket: MirrorBucket) -> bool:
        """Whether the bucket needs a round now: it has work that a round could do, and is not resting after a
        failure."""
        mirror = bucket.mirror
        now = self._reactor.seconds()
        if now < self._rest_until or not self._may_begin(mirror):
            return False
        if bucket.has_changed or mirror.report.problem:
            return True
        if mirror.report.held_deletes:
            return mirror.confirmed > 0 or (mirror.round_files > 0 and now >= self._recheck_at)
        return mirror.round > 0 or now >= self._retry_at

    def is_urgent(self, bucket: MirrorBucket) -> bool:
        """Whether a round that is due should not wait for the next period.  Each round of the whole mirror adds a
        version at the target, so a bucket that has failed for long waits.
        """
        return self._is_newly_confirmed(bucket.mirror) or 0 < self._retry_pause < self._max_retry_pause()

    def _max_retry_pause(self) -> float:
        return max(MAX_BACKOFF, self._pace.period / 2)

    def _rest_after_failure(self) -> None:
        self._retry_pause = min(max(2 * self._retry_pause, 1.0), self._max_retry_pause())
        self._rest_until = self._reactor.seconds() + self._retry_pause

    async def catch_up(
        self, client: BaseClient, location: Location, former_owners: Collection[str], since: int
    ) -> list[RoundResult]:
        """Run a round, and one more if that had a snapshot from before the stamp ``since``.  An error is reported to
        the cluster, and raised.
        """
        source = SourceView.of_bucket(client, self._folder)
        began = self._reactor.seconds()
        self._former_owners = former_owners
        self.is_gone = False
        results = []
        try:
            await self._check_not_a_backup(source, location)
            mirror, _ = await self._find(source)
            is_resumed = 0 < mirror.round < since and not self._renews
            done, result = await self._round(source, mirror, location, {})
            results.append(result)
            if is_resumed:
                mirror, is_behind = await self._find(source)
                if is_behind and self._pace.allows_snapshot(mirror):
                    done, result = await self._round(source, mirror, location, {})
                    results.append(result)
        except (DFSError, CommandFailed, UsageError) as error:
            self._rest_after_failure()
            with suppress(DFSError, CommandFailed):  # the source may be what is away
                mirror, _ = await self._find(source)
                await self._report(source, mirror, MirrorStep.REPORT, problem=cut_text(str(error)))
            raise

        self._recheck_at = inf if done.is_mass_delete else self._reactor.seconds() + MAX_REST
        if done.obstacle is None:
            self._retry_pause = 0.0
        else:
            self._rest_after_failure()
        if self._renews:  # the next round does the same work again
            now = self._reactor.seconds()
            self._rest_until = max(self._rest_until, now + min(2 * (now - began), MAX_REST))
        return results

    async def _check_not_a_backup(self, source: BaseClient, location: Location) -> None:
        """Raises CommandFailed if the bucket holds the backup of another cluster."""
        if await holds_a_backup(self._setup, source, self._folder):
            self.is_gone = not await has_files(location)
            raise CommandFailed(not_copied(self._folder))

    async def _find(self, client: BaseClient) -> tuple[Mirror, bool]:
        """Fetch the bucket's mirror record, and whether the bucket has changed.  No process number is compared here:
        the cluster refuses each step of a process that another has replaced.
        """
        found = await client.mirrors.find(self._options.name)
        return found.mirror, found.lag_ms is not None

    async def _other_folders(self, client: BaseClient) -> list[str]:
        left_out = (await MirrorRecords(client._context).find(self._options.name)).details.left_out
        return [each.folder async for each in client.folders.usage() if each.folder not in (self._folder, *left_out)]

    async def _load(self, mirror: Mirror, location: Location) -> State | None:
        """Load the state of the bucket's copy from the target, or None if it has none.  A state that is taken over
        counts as that of a mirror which was added earlier.  It keeps its settings.
        """
        if (state := await location.load()) is None:
            return None
        is_own = (state.cluster, state.folder, state.name) == (self._cluster, mirror.folder, mirror.name)
        if is_own and not state.is_promoted:
            return state
        is_inherited = owner_of(state) in self._former_owners and not state.is_promoted
        if not is_inherited and not self._options.take_over:
            check_owner(state, self._cluster, mirror, location)
        taken = State(self._cluster, mirror.folder, mirror.name, 0, 0, settings=state.settings, version=state.version)
        return evolve(taken, is_holding=state.is_holding)

    async def _begin_at_target(
        self, client: BaseClient, mirror: Mirror, location: Location, state: State | None, settings: dict[str, Any]
    ) -> State:
        """Save the state for the beginning of a round, with settings that are safe for both the old and the new files.
        The settings are read after the snapshot, so a later change of them is work for the next round.
        """
        present = await Stored.read(client, mirror.folder)
        self._has_defaults = not mirror.folder and present.settings.history != HistorySettings()
        self._settings = meanwhile = exact_settings.document_of(present, mirror.folder)

        former = None
        with suppress(BadRequest):  # damaged ones are replaced
            former = exact_settings.stored_in(state.settings) if state else None
        if state is not None and former is not None:
            is_removed = not mirror.round_files
            meanwhile = state.settings if is_removed else exact_settings.for_mixed_copy(former, present, mirror.folder)
        state = state and evolve(state, settings=meanwhile)
        return await super()._begin_at_target(client, mirror, location, state, meanwhile)

    async def _ending_state(self, work: Round, mirror: Mirror, location: Location, settings: dict[str, Any]) -> State:
        """The state to save at the end of a round.  While the copy has files that the source has lost, it keeps the
        settings that protected them.
        """
        state = work.next_state()
        if work.is_finished and (mirror.round_files or self._has_defaults):
            return evolve(state, settings=self._settings)
        self.is_gone = work.is_finished and not await has_files(location)
        return evolve(state, settings={}) if self.is_gone else state

    async def _keep(self, work: Round, location: Location) -> bool | None:
        """Only note what was saved.  The mirror of all buckets has the target take its snapshots, once for all."""
        self.saved_stamp = work.next_state().stamp
        if not work.lack_of_room:
            self._on_copied(instant_of(work.mirror))
        return None

    def _confirmation(self, mirror: Mirror) -> str:
        return f"{super()._confirmation(mirror)} --bucket {shell_word(mirror.folder or '/')}"


async def has_files(location: Location) -> bool:
    """Whether a bucket's copy has anything besides the mirror's own files."""
    async for path, entry in location.listing():
        if path not in OWN_FILES and (path or entry.size):
            return True
    return False
