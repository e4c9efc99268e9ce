"""Runs a mirror: round after round, with retries through the outages of both sides."""

from collections import Counter
from contextlib import suppress
from functools import partial
from math import inf
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred

from dfs.client.backup.disk.volume import DiskAway, Unplugged
from dfs.client.backup.options import MirrorOptions, Setup, is_directory
from dfs.client.backup.rounds.giving_way import GivingWay
from dfs.client.backup.rounds.pace import Pace, period_of
from dfs.client.backup.rounds.rounds import Round
from dfs.client.backup.rounds.spot_check import spot_check
from dfs.client.backup.source.settings import settings_of
from dfs.client.backup.target import past, removable, safeguards
from dfs.client.backup.target.catalog import owner_of
from dfs.client.backup.target.descent import check_descent
from dfs.client.backup.target.keys import with_key_of
from dfs.client.backup.target.locations import FolderLocation, Location, directory_of
from dfs.client.backup.target.state import State, source_of
from dfs.client.backup.target.take_over import check_not_newer
from dfs.client.base import BaseClient
from dfs.client.errors import DFSError, FileNotFound, PermissionDenied, PreconditionFailed, Unavailable
from dfs.client.folders import under
from dfs.client.results import RoundResult
from dfs.client.sync.observer import SyncObserver
from dfs.client.sync.route import RateLimit
from dfs.health.words import shell_word
from dfs.protocol.messages import MAX_MIRROR_TEXT, Mirror, MirrorReport, MirrorStep
from dfs.protocol.reported_target import ReportedTarget
from dfs.runtime.concurrency import after, gather, pause
from dfs.runtime.errors import CommandFailed, UsageError
from dfs.runtime.timeout import wait_at_most

MAX_REST = 3600.0
"""Seconds between two rounds, and between two tries of the owed names, at most."""

MAX_BACKOFF = 60.0
WATCH_INTERVAL = 5.0
"""Seconds after which a long round checks whether it may still write.  In a bucket nothing else stops it."""

FULL_AFTER_LOSS = "the disk is full, and keeps the files from before that loss until you confirm it"
TAKE_OVER = "choose another target; to overwrite this one, run the command once with --once --take-over"


async def check_apart(
    client: BaseClient, mirror: Mirror, location: Location, observer: SyncObserver
) -> tuple[str, ReportedTarget]:
    """Raises UsageError if the target lies within the mirrored folder.  Returns the id of the source cluster, and the
    target as the mirror reports it.
    """
    cluster = (await client.status()).cluster_id.hex()
    site = await location.site()
    if site.cluster == cluster[:16]:
        if mirror.is_whole or site.top_folder == mirror.folder:
            raise UsageError(f"{site.title} lies in the mirrored folder itself", "name the other cluster or service")
        observer.warn(f"{site.title} is in the same cluster as {mirror.folder}, so it is no backup")
    return cluster, location.setup.reported(site.title)


def check_owner(state: State, cluster: str, mirror: Mirror, location: Location) -> None:
    """Raises CommandFailed unless this mirror may write to the location.  A mirror that was removed and added again
    may.
    """
    if state.is_promoted:
        raise CommandFailed(f"{location.title} was promoted and is in use, so the mirror leaves it alone", TAKE_OVER)
    if (state.cluster, state.folder, state.name) != (cluster, mirror.folder, mirror.name):
        whose = "this cluster" if state.cluster == cluster else f"another cluster ({state.cluster})"
        raise CommandFailed(f"{location.title} holds the mirror {state.name} of {state.folder} in {whose}", TAKE_OVER)


class Runner:
    """Runs the mirror of one folder.  whole.py builds the mirror of all buckets on it.

    A DFSError is an outage, and is tried again.  A CommandFailed or UsageError ends the run.
    """

    def __init__(self, setup: Setup, options: MirrorOptions) -> None:
        self._options = options
        self._observer = setup.observer
        self._reactor = setup.runtime.reactor
        setup = evolve(setup, transfer=evolve(setup.transfer, waits_for_line=False), runs_mirror=True)
        self._setup = evolve(setup, limit=RateLimit(self._reactor, options.limit) if options.limit else None)
        self._number = int.from_bytes(setup.runtime.entropy(8)) | 1
        self._pace = Pace(self._reactor, options)
        self._disk = removable.DiskNotes(is_directory(options.target))
        self._has_begun = self._renews = False
        self._lacks_room = False  # the last round ran to its end, and its problem is only that the disk is full
        self._takes_over = options.take_over
        self._confirmed = 0  # the confirmation that the last round has seen
        self._announced = 0, ""  # the last round for which the state got a position of the source, and that position
        self._cluster = ""
        self._target = ReportedTarget()
        self._backoff = self._round_at = self._retry_at = self._retry_after = 0.0
        self._unkept_at = inf  # when a snapshot of the last changes will be due at the latest
        self._gave_way_at = -inf
        self._encrypts_since: int | None = None  # the ``added`` of the mirror whose key is in use, or 0 for none
        self._is_test_due = False  # as the cluster last said
        self._test_at = 0.0  # the earliest time for a test
        self._saved_settings: dict[str, Any] | None = None

    async def run(self) -> RoundResult:
        """
        Run rounds forever, retrying after outages.  With ``once`` it returns, or raises the DFSError of an outage.
        """
        while True:
            try:
                async with self._setup.folder_cluster() as client:
                    return await self._with_source(client)
            except DFSError as error:
                if self._options.once or (isinstance(error, PermissionDenied) and not self._target.title):
                    raise
                self._observer.problem(error, "; ".join(filter(None, (error.hint, "the mirror keeps trying"))))
                if isinstance(error, DiskAway):
                    await removable.wait_for_disk(self._setup, self._options.target, error, MAX_REST)
                    self._pace.end_period()  # whoever has plugged it in waits for the round
                    self._saved_settings = None  # the disk may lack anything, so it gets a round
                    self._backoff = 0.0 if isinstance(error, Unplugged) else self._backoff
            self._backoff = min(max(2 * self._backoff, 1.0), MAX_BACKOFF)
            await pause(self._reactor, self._backoff)

    async def _with_source(self, client: BaseClient) -> RoundResult:
        self._encrypts_since = None
        mirror = (await self._find(client))[0]
        await client.mirrors.move(mirror, self._number, MirrorStep.REPORT)  # may this user run it?
        await safeguards.check_encryption(client, self._options, self._setup.stored)
        if not self._target.title:
            self._target = self._setup.reported(under(self._options.target))
        try:
            setup = await with_key_of(self._setup, client, mirror.name)
            self._encrypts_since = mirror.added if setup.key else 0
            await self._prepare_directory(client, mirror)
            async with removable.open_target(setup, client, mirror, self._options.target, self._state_at) as location:
                if disk := directory_of(location):
                    disk.mirror_name = mirror.name
                self._cluster, self._target = await check_apart(client, mirror, location, self._observer)
                await safeguards.check_history(client, self._options, location)
                await removable.note_shared_disk(client, mirror.name, location)
                self._takes_over = self._options.take_over or await self._may_take_over(client, location)
                if self._takes_over and not self._has_begun:
                    await check_not_newer(client, self._cluster, mirror, location)
                result = await self._rounds(client, location)
                await self._disk.rest(client, mirror, location)
                return result
        except (DFSError, CommandFailed) as error:
            with suppress(DFSError, CommandFailed):  # the source may be what is away
                mirror, _ = await self._find(client)
                if mirror.runner == self._number or not self._options.once or self._is_usual_target(mirror):
                    problem = "" if isinstance(error, Unplugged) else cut_text(error.message)
                    await self._report(client, mirror, MirrorStep.REPORT, problem=problem)
                    await self._disk.fail(self._setup, client, mirror, self._options.target, error)
            raise

    async def _prepare_directory(self, client: BaseClient, mirror: Mirror) -> None:
        """Prepare a folder for the mirror's first round.  Later an empty folder is more likely a mount point."""
        is_first = self._options.take_over or not (mirror.position or mirror.round or self._has_begun)
        if is_directory(self._options.target) and is_first and self._setup.stored is None:
            _, warning = await removable.prepare(self._setup, client, self._options.target)
            if warning:
                self._observer.warn(warning)

    async def _state_at(self, location: Location) -> State | None:
        """Read whose backup lies on a disk that may be another mirror's."""
        return await location.load()

    async def _may_take_over(self, client: BaseClient, location: Location) -> bool:
        """Whether a stored target still holds the copy that an admin has let this mirror take over.  The consent ends
        with the first finished round, so that two clusters never take a target from each other without end.
        """
        stored = self._setup.stored
        if stored is None or not stored.former_owner:
            return False
        found = await client.mirrors.find(self._options.name)
        mirror = found.mirror
        state = await location.load()
        if state is None or state.is_promoted or mirror.position > found.details.edition:
            return False
        is_own = (state.cluster, state.folder, state.name) == (self._cluster, mirror.folder, mirror.name)
        return owner_of(state) == stored.former_owner and not is_own

    def _is_usual_target(self, mirror: Mirror) -> bool:
        """Whether the mirror last ran to this target.  A single run to another one may be a typing error, which is no
        problem of the mirror.
        """
        return ReportedTarget.decode(mirror.report.target).address == under(self._options.target)

    async def _rounds(self, client: BaseClient, location: Location) -> RoundResult:
        # The target's position may be too old to compare.  Its stamps tell then, but only before a round's snapshot.
        mirror, _ = await self._find(client)
        await check_descent(client, mirror.name, await self._load(mirror, location))

        while True:
            mirror, is_behind = await self._find(client)
            began = self._reactor.seconds()
            settings = await settings_of(client, mirror.folder)
            has_changed = is_behind or settings != self._saved_settings
            if (has_changed or self._options.once or self._is_due(mirror)) and self._may_begin(mirror):
                if has_changed:
                    self._pace.note_round(mirror)
                is_resumed = bool(mirror.round) and not self._renews
                done, result = await self._round(client, mirror, location, settings)
                if is_resumed and (await self._find(client))[1]:
                    continue  # its snapshot was old
                if self._options.once:
                    if done.obstacle is not None:
                        raise done.obstacle
                    await self._test_if_due(client, location)
                    return result
                if self._renews:  # the next round does the same work again
                    await self._disk.rest(client, mirror, location)
                    await self._disk.pause(location, min(2 * (self._reactor.seconds() - began), MAX_REST))
            if self._is_test_due:
                await self._test_if_due(client, location)
            await self._disk.rest(client, mirror, location)
            await self._disk.pause(location, self._options.poll_interval)

    async def _test_if_due(self, client: BaseClient, location: Location) -> None:
        """Run the weekly test if the cluster asks for it.  One that an outage has ended is tried again after a rest."""
        began = self._reactor.seconds()
        if began < self._test_at or not (found := await client.mirrors.find(self._options.name)).is_test_due:
            return
        await self._disk.begin_round(client, found.mirror)
        try:
            test = await spot_check(client, found, location)
        finally:
            now = self._reactor.seconds()
            self._test_at = now + min(2 * (now - began), MAX_REST)
        await client.mirrors.note(found.mirror, test=test)
        if test.wrong:
            message = f"the weekly test has found {test.wrong} of {test.files} files missing or damaged at the target"
            hint = "`dfs status` gives the command that mends them"
            self._observer.warn(f"{message}, such as {test.example}", hint)

    def _may_begin(self, mirror: Mirror) -> bool:
        """Whether the pace lets a round begin.  One that has failed is tried again with its snapshot at any time, and a
        confirmation is carried out at once.
        """
        has_problem = bool(mirror.report.problem) and not self._lacks_room
        has_failed = mirror.round > 0 and (has_problem or not self._renews)
        return self._pace.allows_snapshot(mirror) or has_failed or self._is_newly_confirmed(mirror)

    def _is_newly_confirmed(self, mirror: Mirror) -> bool:
        return mirror.report.held_deletes > 0 and mirror.confirmed not in (0, self._confirmed)

    def _is_due(self, mirror: Mirror) -> bool:
        """Whether a round is needed although the folder has not changed."""
        now = self._reactor.seconds()
        report = mirror.report
        is_open = mirror.round or mirror.doubted > mirror.position or report.problem or now >= self._unkept_at
        is_retry_due = report.refused and now >= self._retry_at
        has_rested_long = now > self._round_at + MAX_REST
        return bool(is_open or is_retry_due or has_rested_long)

    async def _find(self, client: BaseClient) -> tuple[Mirror, bool]:
        """Fetch the mirror's record, and whether its folder has changed.  Raises CommandFailed if this process may not
        go on.
        """
        try:
            found = await client.mirrors.find(self._options.name)
        except FileNotFound as error:
            raise CommandFailed(error.message, error.hint, error.exit_code) from None
        if self._has_begun and found.mirror.runner not in (0, self._number):
            raise CommandFailed(f"another process has taken over the mirror {found.mirror.name}", "run only one")
        if self._encrypts_since not in (None, found.mirror.added if found.details.is_encrypted else 0):
            raise Unavailable(
                f"the mirror {found.mirror.name} was added anew, and its encryption may differ", "run it again"
            )
        self._is_test_due = found.is_test_due
        return found.mirror, found.lag_ms is not None

    async def _load(self, mirror: Mirror, location: Location) -> State | None:
        """
        Load the mirror's state from the target.  None if the target has no state, or is taken over.  Raises
        CommandFailed if it is not this mirror's.
        """
        if self._takes_over and not self._has_begun:
            return None
        if (state := await location.load()) is not None:
            check_owner(state, self._cluster, mirror, location)
        return state

    async def _round(
        self, client: BaseClient, mirror: Mirror, location: Location, settings: dict[str, Any]
    ) -> tuple[Round, RoundResult]:
        """Run one round: take a snapshot, copy it, save the state at the target, and report to the cluster."""
        counts: Counter[str] = Counter()
        while (ended := await self._try_round(client, mirror, location, settings, counts)) is None:
            self._gave_way_at = self._reactor.seconds()
            self._renews = True
            mirror, _ = await self._find(client)
        return ended

    async def _try_round(
        self, client: BaseClient, mirror: Mirror, location: Location, settings: dict[str, Any], counts: Counter[str]
    ) -> tuple[Round, RoundResult] | None:
        """Run a round with one snapshot, and add to its ``counts``.  Returns None if it has given way."""
        run_id = await location.run_id()
        state = await self._load(mirror, location)
        began = self._reactor.seconds()
        if state is not None and not state.source:  # its stamps are all that can tell, and a new snapshot hides that
            await check_descent(client, mirror.name, state)

        await self._disk.begin_round(client, mirror)
        is_renewed = self._renews and mirror.round and self._pace.allows_snapshot(mirror)
        step = MirrorStep.RENEW if is_renewed else MirrorStep.BEGIN
        mirror = await self._report(client, mirror, step, problem=mirror.report.problem if self._renews else "")
        self._has_begun = True
        self._renews = self._lacks_room = False
        retries = began >= self._retry_at

        try:
            state = await self._begin_at_target(client, mirror, location, state, settings)
            epoch = await location.epoch()
            state = evolve(state, position=state.position if state.is_of(epoch) else 0, own_epoch=epoch)
            others = partial(self._other_folders, client)
            work = Round(self._setup, client, mirror, await location.fenced(state), state, retries, others)
            work.counts = counts
            await self._watched(work, client, mirror, location)
            if work.has_given_way:
                return None
            if await location.run_id() != run_id:  # the target may have been put back, and have lost what was copied
                return await self._round(client, mirror, location, settings)

            keeps_past = mirror.report.keeps_past
            if work.obstacle is None:
                latest = await self._load(mirror, location)
                version = latest.version if latest else ""
                ended = await self._ending_state(work, mirror, location, settings)
                await location.save(evolve(ended, own_stamp=await location.own_stamp(), version=version))
                keeps_past = await self._keep(work, location)

            renews = not work.is_finished
            await self._report_end(client, mirror, work, keeps_past)
        except (CommandFailed, DFSError) as error:
            with suppress(DFSError):
                if (await client.mirrors.find(mirror.name)).mirror.runner != self._number:
                    await client.mirrors.move(mirror, self._number, MirrorStep.DOUBT)
            if isinstance(error, PreconditionFailed):
                await self._load(mirror, location)  # it raises the better message if the target was promoted
            raise

        self._renews = renews
        self._lacks_room = work.lack_of_room is not None
        self._confirmed = mirror.confirmed
        self._saved_settings = settings
        self._round_at = began
        self._backoff = 0.0
        if retries:
            self._schedule_retry(has_refused=bool(work.owed))
        if work.held:
            reason = "a file that cannot be read was deleted or replaced"
            reason = f"most of {mirror.folder or '/'} is gone or was overwritten" if work.is_mass_delete else reason
            held = DFSError(f"{reason}, so those changes are held back")
            hint = f"if you mean them, run `{self._confirmation(mirror)} --count {work.held:d}`"
            self._observer.problem(held, hint)

        result = work.result(self._reactor.seconds() - began)
        self._observer.round_ended(result)
        return work, result

    async def _report_end(self, client: BaseClient, mirror: Mirror, work: Round, keeps_past: bool | None) -> None:
        """Tell the cluster how a round has ended.  Only a report without a problem fixes what a confirmation covers, so
        what is held comes first, and a problem afterwards.
        """
        held = work.held or (work.mass_loss if work.obstacle else 0)
        failure = work.obstacle or work.lack_of_room
        problem = cut_text(failure.message) if failure else ""
        if work.mass_loss and work.lack_of_room:
            problem = FULL_AFTER_LOSS

        step = MirrorStep.FINISH if work.is_finished else MirrorStep.REPORT
        counts = {"refused": len(work.owed), "held_deletes": held, "keeps_past": keeps_past}
        reported = await self._report(client, mirror, step, problem="" if held else problem, **counts)
        if held and problem:
            await self._report(client, reported, MirrorStep.REPORT, problem=problem)

    async def _other_folders(self, client: BaseClient) -> list[str]:
        """The other buckets that this mirror copies."""
        return []

    def _schedule_retry(self, has_refused: bool) -> None:
        """Set when the names that the target has refused are tried again.  The wait doubles with each try."""
        if has_refused:
            self._retry_after = min(max(2 * self._retry_after, self._options.poll_interval), MAX_REST)
        else:
            self._retry_after = 0.0
        self._retry_at = self._reactor.seconds() + self._retry_after

    def _confirmation(self, mirror: Mirror) -> str:
        return f"dfs mirror confirm {shell_word(mirror.name)}"

    async def _ending_state(self, work: Round, mirror: Mirror, location: Location, settings: dict[str, Any]) -> State:
        """The state that a round saves when it has run to its end."""
        return evolve(work.next_state(), settings=settings)

    async def _begin_at_target(
        self, client: BaseClient, mirror: Mirror, location: Location, state: State | None, settings: dict[str, Any]
    ) -> State:
        """Save a state at the target before the round writes, with a position of the source that covers the round's
        snapshot.  Raises CommandFailed if the target may be newer than the source.
        """
        source = source_of(await check_descent(client, mirror.name, state))
        if state is None or state.added != mirror.added:
            new = State(self._cluster, mirror.folder, mirror.name, mirror.added, mirror.round, settings=settings)
            new = evolve(new, files=mirror.round_files, source=source, version=state.version if state else "")
            new = evolve(new, is_inherited=state is not None or self._takes_over)
            new = evolve(new, is_holding=state is not None and state.is_holding)
            await past.begin(location)
            return await location.save(new)
        is_covered = source == state.source or self._announced == (mirror.round, state.source)
        if not is_covered:
            state = evolve(state, source=source, ended_ms=state.round_end_ms)
            try:
                state = await location.save(state)
                self._announced = mirror.round, source
            except PreconditionFailed, Unavailable:
                raise
            except DFSError:
                pass  # the target may be full, and only the round's deletes can free space
        return state

    async def _keep(self, work: Round, location: Location) -> bool | None:
        """Have the target take its snapshots, and return whether it keeps a past.  A round may end just after a
        snapshot, so one more round follows it.
        """
        found = await past.keep(location, work.is_finished)
        has_changed = work.counts["files"] or work.counts["deleted"]
        return self._note_past(found, location, bool(has_changed), work.is_full)

    def _note_past(self, found: past.Past, location: Location, has_changed: bool, is_full: bool) -> bool | None:
        self._unkept_at = self._reactor.seconds() + found.period if found.period and has_changed else inf
        if found.is_kept is False and is_full:
            schedule = "an admin there sets one with `dfs snapshot schedule --after-rounds`"
            hint = schedule if isinstance(location, FolderLocation) else "turn on the bucket's versioning"
            self._observer.warn(
                f"{location.title} keeps no past, so a file that is overwritten is lost there too", hint
            )
        return found.is_kept

    async def _watched(self, work: Round, client: BaseClient, mirror: Mirror, location: Location) -> None:
        """Run the round, unless the mirror is removed or taken over, the target promoted or the source put back."""
        ended: Deferred[None] = Deferred()
        giving_way = GivingWay(self._reactor, client, mirror, work.long_files)

        async def copy() -> None:
            await work.run()
            ended.callback(None)

        async def watch() -> None:
            is_alarm_raised = mirror.report.held_deletes > 0
            while True:
                await wait_at_most(self._reactor, WATCH_INTERVAL, after(ended))
                if ended.called:
                    return
                with suppress(DFSError):  # the round finds an outage by itself
                    await self._find(client)
                    await check_descent(client, mirror.name, await self._load(mirror, location))
                    if work.mass_loss and not is_alarm_raised:  # copying what ransomware has written may take days
                        await self._report(client, mirror, MirrorStep.REPORT, problem="", held_deletes=work.mass_loss)
                        is_alarm_raised = True
                    if await giving_way.is_due(self._options.poll_interval) and self._may_give_way(mirror):
                        work.long_files.pause()

        await gather(self._reactor, (copy(), watch()))

    def _may_give_way(self, mirror: Mirror) -> bool:
        """Whether the pace allows a new snapshot within a round.  Each adds a version of the state at the target."""
        period = period_of(mirror) if self._options.interval is None else 0.0
        is_spaced = self._reactor.seconds() >= self._gave_way_at + period
        return is_spaced and self._pace.allows_snapshot(mirror) and not self._options.once

    async def _report(self, client: BaseClient, mirror: Mirror, step: MirrorStep, **changes: Any) -> Mirror:
        report: MirrorReport = evolve(mirror.report, target=cut_text(self._target.encode()), **changes)
        try:
            return await client.mirrors.move(mirror, self._number, step, report)
        except PreconditionFailed as error:
            raise CommandFailed(error.message, error.hint) from None


def cut_text(text: str) -> str:
    """Cut a text to the length that a mirror's report may have."""
    return text.encode(errors="replace")[:MAX_MIRROR_TEXT].decode(errors="ignore")
