"""Runs the backup to a repository: says when a round begins and what it builds on, and when to prune and to test.

The retries through outages, the pace and the watch on a disk are those of every mirror (rounds/run.py).  The process
keeps nothing that it could not read again from the cluster and the repository.
"""

from contextlib import AsyncExitStack, closing
from functools import partial
from math import inf

from attrs import evolve

from dfs.client.backup.disk.volume import DEFAULT_KEEP
from dfs.client.backup.options import MirrorOptions, Setup
from dfs.client.backup.repository.base import Base, load_base
from dfs.client.backup.repository.errors import Damaged, RepositoryLocked, WrongKey
from dfs.client.backup.repository.keys import master_key
from dfs.client.backup.repository.ledger import Ledger
from dfs.client.backup.repository.manifest import Manifest
from dfs.client.backup.repository.mending import mend, verify_packs
from dfs.client.backup.repository.opening import backend_of, make_ready
from dfs.client.backup.repository.owner import holding_of
from dfs.client.backup.repository.pruning import prune
from dfs.client.backup.repository.reports import OpenRound, Outdated, buckets_with_work
from dfs.client.backup.repository.retention import DAY_MS
from dfs.client.backup.repository.round import Outcome, Plan, Round
from dfs.client.backup.repository.store import Repository, open_repository
from dfs.client.backup.repository.summary import note_history
from dfs.client.backup.rounds.pace import MAX_PERIOD, period_of
from dfs.client.backup.rounds.run import MAX_REST, Runner, check_owner, cut_text
from dfs.client.backup.rounds.spot_check import MAX_STRETCH_TIME
from dfs.client.backup.rounds.users import USERS_KEPT, with_users
from dfs.client.backup.target.catalog import title_of
from dfs.client.backup.target.descent import check_descent, lineage_of
from dfs.client.backup.target.locations import Location, directory_of
from dfs.client.backup.target.state import State, source_of
from dfs.client.backup.target.take_over import check_copies_not_newer
from dfs.client.base import BaseClient
from dfs.client.errors import DFSError
from dfs.client.results import RoundResult
from dfs.client.sync.bucket import Full
from dfs.health.words import count, shell_word
from dfs.protocol.lineage import supersedes
from dfs.protocol.messages import ALL_BUCKETS, BackupTest, Mirror, MirrorBucket, MirrorLag, MirrorStep
from dfs.protocol.messages.mirrors import RESTORED
from dfs.runtime.cleanup import AsyncAfterwards
from dfs.runtime.units import format_size

FIRST_RETRY = 10.0
"""Seconds after which a round that met an obstacle is tried again.  That doubles, up to half a period."""

NAMED_FILES = 3  # of those that have added the most, when the target is full
FULL_AFTER_LOSS = "the target is full, and keeps the files from before that loss until you confirm it"


class RepositoryRunner(Runner):
    """Runs a mirror of all buckets whose stored target is a repository."""

    def __init__(self, setup: Setup, options: MirrorOptions) -> None:
        super().__init__(setup, options)
        self._closing = AsyncExitStack()
        self._opened: Repository | None = None  # it stays open through outages, because its index takes long to read
        self._seen_confirmations: dict[str, int] = {}  # by bucket
        self._seen_test = 0  # the stamp of the last test whose findings were mended
        self._is_damaged = False  # a read or a pruning has met damage since the last mend
        self._full_pruning: int | None = None  # the stamp of the whole snapshot after which a full target was pruned
        self._retry_pause = 0.0  # after the last of some rounds in a row that met an obstacle
        self._rest_until = -inf
        self._obstacle = ""  # the problem of the last round, which status shows until another has ended

    async def run(self) -> RoundResult:
        async with AsyncAfterwards(self._closing.aclose):
            return await super().run()

    async def _state_at(self, location: Location) -> State | None:
        try:
            holding = await holding_of(location)
        except WrongKey:
            return None
        return holding.state if holding.is_repository else None

    async def _may_take_over(self, client: BaseClient, location: Location) -> bool:
        return False  # only a snapshot tells whose the repository is, so _base decides

    @property
    def _repository(self) -> Repository:
        assert self._opened is not None
        return self._opened

    async def _open(self, location: Location) -> None:
        """Open the repository, or go on with the open one if it is still the same.  An empty target gets a new one."""
        setup = location.setup
        assert setup.key is not None and setup.stored is not None
        await make_ready(location, setup.key, setup.stored.key_file)
        backend = backend_of(location)
        if self._opened is not None:
            known = self._opened.id
            self._opened.backend = backend
            await self._opened.check_config()
            if self._opened.id == known:
                return
            self._opened = None
            await self._closing.aclose()
        opening = open_repository(backend, master_key(setup.key), self._setup.runtime)
        self._opened = await self._closing.enter_async_context(opening)

    # ---- when rounds run

    async def _rounds(self, client: BaseClient, location: Location) -> RoundResult:
        result = await self._catch_up(client, location)
        await self._look_after(client, location)
        if self._options.once:
            return result
        while True:
            whole, _ = await self._find(client)
            await self._disk.rest(client, whole, location)
            await self._disk.pause(location, self._options.poll_interval)
            if await self._wants_round(client):
                await self._catch_up(client, location)
            await self._look_after(client, location)

    async def _wants_round(self, client: BaseClient) -> bool:
        whole, _ = await self._find(client)
        buckets = [each async for each in buckets_with_work(client, whole.name)]
        now: float = self._reactor.seconds()
        if whole.doubted == RESTORED or any(map(self._is_newly_confirmed_in, buckets)):
            return True
        if self._retry_pause:
            return now >= self._rest_until
        if not self._pace.is_in_period:
            return now >= self._round_at + MAX_REST or await self._has_work(client, whole)

        has_new_bucket = any(not (each.mirror.position or each.mirror.round) for each in buckets)
        if has_new_bucket and self._pace.early_rounds:
            self._pace.early_rounds -= 1
            return True
        return False

    def _is_newly_confirmed_in(self, bucket: MirrorBucket) -> bool:
        record = bucket.mirror
        return record.report.held_deletes > 0 and record.confirmed != self._seen_confirmations.get(record.folder, 0)

    async def _has_work(self, client: BaseClient, whole: Mirror) -> bool:
        page = await client.mirrors.buckets(whole.name)
        if whole.round or whole.doubted == RESTORED or page.users_changed or not page.is_listed:
            return True
        is_retry_due = self._reactor.seconds() >= self._retry_at
        async for bucket in buckets_with_work(client, whole.name):
            report = bucket.mirror.report
            is_interrupted = bucket.mirror.round and not report.problem  # one that holds another backup never ends
            is_open = bucket.has_changed or is_interrupted or (report.refused and is_retry_due)
            if is_open or self._is_newly_confirmed_in(bucket):
                return True
        return False

    async def _catch_up(self, client: BaseClient, location: Location, refills: bool = False) -> RoundResult:
        """Look at the repository, and run rounds until one has had a recent moment.  With ``once`` this raises what
        has kept the last one from its end.
        """
        began = self._round_at = self._reactor.seconds()
        await self._open(location)  # each time, because a bucket may be emptied while the connection lasts
        whole, _ = await self._find(client)
        is_resumed = bool(whole.round) and not self._renews
        base = await self._base(client, location)
        is_in_step = await self._is_in_step(client, whole, base)
        if is_in_step and not refills and not await self._has_work(client, whole):
            problem = USERS_KEPT if base.manifest.catalog.are_users_inherited else ""
            if (whole.report.problem, whole.report.target) != (problem, cut_text(self._target.encode())):
                await self._report(client, whole, MirrorStep.REPORT, problem=problem)
            await note_history(client, whole.name, self._repository)
            self._backoff = self._retry_pause = 0.0
            return self._ended(Outcome(base.manifest), began, is_quiet=True)

        await self._disk.begin_round(client, whole)
        if refills or not is_in_step:
            await self._doubt_all(client, whole, base)
        outcome = await self._run_round(client, base, refills)
        while outcome.has_given_way or (is_resumed and await self._has_work(client, (await self._find(client))[0])):
            is_resumed = False  # its moment was old
            outcome = (await self._run_round(client, await self._base(client, location), refills)).after(outcome)
        if isinstance(outcome.obstacle, Full) and await self._make_room(outcome):
            outcome = (await self._run_round(client, await self._base(client, location), refills)).after(outcome)

        if directory := directory_of(location):
            await directory.renew_mark()
        await note_history(client, whole.name, self._repository)
        self._schedule(outcome, began)
        result = self._ended(outcome, began)
        if outcome.obstacle is None and _is_first_of_day(outcome.manifest, base.whole.manifest):
            await self._prune(outcome.manifest)
            await note_history(client, whole.name, self._repository)
        return result

    def _schedule(self, outcome: Outcome, began: float) -> None:
        """Set when an obstacle and the unread files are tried again."""
        now = self._reactor.seconds()
        self._backoff = 0.0
        if outcome.obstacle is None:
            self._retry_pause = 0.0
        else:
            self._retry_pause = min(max(2 * self._retry_pause, FIRST_RETRY), MAX_PERIOD / 2)
            self._rest_until = now + max(self._retry_pause, min(2 * (now - began), MAX_REST))
        self._schedule_retry(has_refused=any(each.unread_count for each in outcome.manifest.buckets.values()))

    def _ended(self, outcome: Outcome, began: float, is_quiet: bool = False) -> RoundResult:
        """Tell the observer how a round has ended, or that none was needed."""
        manifest = outcome.manifest
        lagging = manifest.catalog.lagging or {}
        buckets = {folder: saved for folder, saved in manifest.buckets.items() if folder not in lagging}
        held = {folder: saved.held_files for folder, saved in buckets.items() if saved.holds}
        result = RoundResult(
            ALL_BUCKETS,
            manifest.time_ms,
            outcome.counts["files"],
            outcome.counts["bytes"],
            outcome.counts["deleted"],
            sum(each.unread_count for each in buckets.values()),
            sum(held.values()),
            outcome.has_compared_all,
            outcome.obstacle is None and not held,
            self._reactor.seconds() - began,
        )
        if is_quiet and not self._options.once:
            return result

        for folder, files in held.items():
            message = f"{title_of(folder)} has lost {count(files, 'file')}, so the backup keeps the state before that"
            words = f"{shell_word(self._options.name)} --bucket {shell_word(folder or '/')} --count {files:d}"
            self._observer.problem(DFSError(message), f"if you meant it, run `dfs mirror confirm {words}`")
        if outcome.obstacle is not None:
            if self._options.once:
                raise type(outcome.obstacle)(_problem_of(outcome), outcome.obstacle.hint)
            self._observer.problem(DFSError(_problem_of(outcome)), "the mirror keeps trying")
        self._observer.round_ended(result)
        return result

    # ---- what a round builds on

    async def _base(self, client: BaseClient, location: Location) -> Base:
        """Read the newest snapshots.  Raises CommandFailed if they are another mirror's, or may be newer than the
        cluster.
        """
        found = await client.mirrors.find(self._options.name)
        whole = found.mirror
        own = Manifest(self._cluster, whole.name, whole.added)
        base = await load_base(self._repository, own)
        manifest = base.manifest
        if manifest.owner != own.owner and self._may_inherit(found, manifest):
            copies = [(folder, manifest.state_of(folder)) for folder in manifest.catalog.buckets]
            begun = [(folder, evolve(state, position_ms=manifest.newest_ms_of(folder))) for folder, state in copies]
            needed = {folder for folder, state in copies if state.files}.difference(found.details.left_out)
            await check_copies_not_newer(client, self._cluster, whole, location.title, begun, needed)
            return base.inherited_by(own, keeps_users=False)

        state = manifest.top_state()
        check_owner(state, self._cluster, whole, location)
        served = await check_descent(client, whole.name, state)
        given = state.source_position
        return base.inherited_by(
            own, keeps_users=served is not None and given is not None and supersedes(served, given)
        )

    def _may_inherit(self, found: MirrorLag, manifest: Manifest) -> bool:
        """Whether an admin has let this mirror take the repository over.  That consent ends with the first finished
        round, so that two clusters never take it from each other without end.
        """
        stored = self._setup.stored
        is_stored = stored is not None and stored.former_owner == manifest.owner
        is_typed = self._options.take_over and not self._has_begun
        return is_typed or (is_stored and found.mirror.position <= found.details.edition)

    async def _is_in_step(self, client: BaseClient, whole: Mirror, base: Base) -> bool:
        """Whether the repository has all that the cluster takes for copied, and no bucket that it has not heard of."""
        saved = (await client.mirrors.buckets(whole.name)).saved
        return base.manifest.stamp >= saved and not base.is_inherited

    async def _doubt_all(self, client: BaseClient, whole: Mirror, base: Base) -> None:
        """Give every bucket a round, also those that only the repository has."""
        await client.mirrors.move(whole, self._number, MirrorStep.DOUBT)
        for folder in base.manifest.buckets:
            await client.mirrors.move(evolve(whole, folder=folder), self._number, MirrorStep.DOUBT)

    # ---- one round

    async def _run_round(self, client: BaseClient, base: Base, refills: bool) -> Outcome:
        """Take a moment, or go on with that of an interrupted round.  Write its snapshot, and report the end."""
        whole, _ = await self._find(client)
        step = MirrorStep.RENEW if self._renews else MirrorStep.BEGIN
        self._pace.note_round(whole)
        while not (whole := await self._report(client, whole, step, problem=self._obstacle)).round:
            step = MirrorStep.BEGIN
        self._has_begun = True
        self._renews = False

        opened = OpenRound(self._setup, client, whole, partial(self._report, client), not self._options.once)
        base = base.without_stamps() if refills else base
        try:
            outcome = await self._write(client, opened, base, refills)
        except Outdated:
            return Outcome(base.manifest, has_given_way=True)
        except Damaged as error:
            self._is_damaged = True
            if base.latest.root is None:
                raise
            self._observer.warn(f"{error.message}, so all folders are written anew")
            await self._doubt_all(client, whole, base)
            return await self._run_round(client, base.without_files(), refills)

        self._renews = not outcome.is_whole
        self._obstacle = cut_text(_problem_of(outcome))
        problem = USERS_KEPT if outcome.manifest.catalog.are_users_inherited else ""
        await opened.end(outcome.manifest, outcome.is_whole, self._obstacle or problem)
        held = (each.record for each in opened.buckets)
        self._seen_confirmations = {each.folder: each.confirmed for each in held if each.confirmed}
        return outcome

    async def _write(self, client: BaseClient, opened: OpenRound, base: Base, refills: bool) -> Outcome:
        whole = opened.whole
        manifest = base.manifest
        await opened.load(manifest)
        catalog = await with_users(client, whole.name, manifest.catalog, self._observer)
        left_out = (await client.mirrors.find(whole.name)).details.left_out
        source = source_of(await lineage_of(client))  # last, so that it covers all that was read
        keep = self._setup.keep or manifest.keep or DEFAULT_KEEP
        manifest = evolve(manifest, begun_ms=whole.round_ms, source=source, keep=keep, catalog=catalog)

        interval = period_of(whole) if self._options.interval is None else min(self._options.interval, MAX_PERIOD)
        plan = Plan(base, manifest, whole.round, opened.buckets, {*left_out, *opened.skipped}, refills, interval)
        with closing(Ledger(self._setup.runtime.threads)) as ledger:
            return await opened.watched(Round(self._setup, self._repository, ledger, plan, opened).run())

    # ---- pruning and the weekly test

    async def _make_room(self, outcome: Outcome) -> bool:
        """Prune a full target.  Returns whether that has freed anything."""
        newest = (await self._repository.snapshots())[-1:]
        released = {number for each in newest for number in each.holds} - {*outcome.manifest.held_snapshots}
        return await self._prune(outcome.manifest, released, is_full=True) > 0

    async def _prune(self, manifest: Manifest, released: set[int] | None = None, is_full: bool = False) -> int:
        """Prune the repository, and return the bytes that were freed.  What stands in the way stops no round.

        A pruning also deletes what the unfinished round has sent, and the next try sends that again.  So a target that
        stays full is pruned once, and then only when a snapshot has expired.
        """
        is_repeated = is_full and self._full_pruning == manifest.stamp
        freed = 0
        try:
            pruned = await prune(
                self._repository, manifest.keep, released or (), only_if_expired=is_repeated, is_full=is_full
            )
            freed = pruned.freed
        except (Damaged, RepositoryLocked, Full) as error:
            self._is_damaged |= isinstance(error, Damaged)
            self._observer.warn(f"the backup was not pruned: {error.message}", error.hint)
            if isinstance(error, RepositoryLocked):
                return 0
        if is_full:
            self._full_pruning = manifest.stamp
        return freed

    async def _look_after(self, client: BaseClient, location: Location) -> None:
        """Run the weekly test if it is due.  Mend the damage that it, a check or a read has found, and store again what
        is lacking.  The cluster hears of the test only afterwards, so an interrupted one is repeated.
        """
        began = self._reactor.seconds()
        found = await client.mirrors.find(self._options.name)
        former = found.details.test or BackupTest()
        has_finding = bool(former.wrong) and former.stamp != self._seen_test
        if began < self._test_at or not (found.is_test_due or has_finding or self._is_damaged):
            return

        await self._disk.begin_round(client, found.mirror)
        try:
            test = await self._test_and_mend(client, location, former, found.is_test_due)
        except (RepositoryLocked, Full) as error:
            self._observer.warn(f"the backup was not tested: {error.message}", error.hint)
            self._test_at = self._reactor.seconds() + MAX_REST
            return
        finally:
            now = self._reactor.seconds()
            self._test_at = max(self._test_at, now + min(2 * (now - began), MAX_REST))

        self._is_damaged = False
        if test is not None:
            await client.mirrors.note(found.mirror, test=test)
        noted = (await client.mirrors.find(self._options.name)).details.test
        self._seen_test = noted.stamp if noted else 0

    async def _test_and_mend(
        self, client: BaseClient, location: Location, former: BackupTest, is_due: bool
    ) -> BackupTest | None:
        """Returns the test to store, or None if there is nothing new to tell."""
        repository = self._repository
        test = evolve(former, wrong=0, example="", is_of_all=False)
        if is_due:
            verified = await verify_packs(repository, MAX_STRETCH_TIME, bytes.fromhex(former.next_name))
            test = evolve(test, files=verified.packs + verified.damaged, next_name=verified.last.hex())

        found = left = await mend(repository)
        if found.lacking_in_newest:
            await self._catch_up(client, location, refills=True)
            left = await mend(self._repository)
        if found.repaired or found.lacking > left.lacking:
            hint = "if that happens again, replace its disk"
            self._observer.warn(f"{repository.title} was damaged, and dfs has mended what it could", hint)

        if left.lacking:
            return evolve(test, files=max(test.files, left.lacking), wrong=left.lacking)
        if found.lacking and former.wrong:  # the finding is mended
            return evolve(test, is_of_all=True)
        return test if is_due else None


def _is_first_of_day(manifest: Manifest, former: Manifest) -> bool:
    """Whether the whole snapshot before this one is of another day."""
    return former.time_ms > 0 and former.time_ms // DAY_MS != manifest.time_ms // DAY_MS


def _problem_of(outcome: Outcome) -> str:
    """Why a round has not ended, or "".  For a full target it names the files whose changes have added the most."""
    if not isinstance(outcome.obstacle, Full):
        return outcome.obstacle.message if outcome.obstacle else ""
    if outcome.awaits_confirmation:
        return FULL_AFTER_LOSS
    growing = [f"{key!r} ({format_size(size)})" for key, size in [*outcome.manifest.growth.items()][:NAMED_FILES]]
    named = f". Lately the changes of these files have added the most: {', '.join(growing)}" if growing else ""
    return outcome.obstacle.message + named
