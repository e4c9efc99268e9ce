"""Runs a mirror of all buckets, which the code calls a *whole* mirror.

The cluster notes which buckets have changed, so a round without changes asks two questions.  Any other round:

1. checks whose the target is, that the source descends from what it was given, and that it is as it was left;
2. saves the users, and the names of new buckets, in the catalog;
3. gives each bucket that has work a round of its own, BUCKETS_AT_ONCE at a time;
4. saves the catalog again, with its moment (moments.py) and the buckets that lag, and lets the target take snapshots.

A bucket that fails rests for a while, and one that takes long goes on beside the next rounds.  So neither holds up the
others, or the saving of the users.  Each step can be repeated.

Within a period (see pace.py), changes wait.  A further round runs only to end what the first one has left over,
or for a bucket that has no copy yet.
"""

import re
from collections import Counter
from collections.abc import AsyncIterator, Callable, Collection
from contextlib import suppress
from functools import partial
from math import inf

from attrs import evolve
from twisted.internet.defer import CancelledError, Deferred

from dfs.client.backup.options import MirrorOptions, Setup
from dfs.client.backup.rounds.bucket_run import BucketRunner, has_files
from dfs.client.backup.rounds.leftovers import PRUNE_HINT
from dfs.client.backup.rounds.moments import Instant, Moments, instant_of
from dfs.client.backup.rounds.run import MAX_REST, Runner, check_owner, cut_text
from dfs.client.backup.rounds.users import USERS_KEPT, with_users
from dfs.client.backup.target import past
from dfs.client.backup.target.catalog import Catalog, owner_of, path_of, title_of
from dfs.client.backup.target.descent import check_descent, lineage_of
from dfs.client.backup.target.locations import FolderLocation, Location
from dfs.client.backup.target.state import State, StateDamaged, source_of
from dfs.client.base import BaseClient
from dfs.client.errors import ClusterFull, DFSError, Unavailable
from dfs.client.folders import under
from dfs.client.results import RoundResult
from dfs.client.sync.options import S3, SCHEME
from dfs.health.words import count
from dfs.protocol.lineage import supersedes
from dfs.protocol.messages import Mirror, MirrorBucket, MirrorBucketPage, MirrorStep
from dfs.protocol.messages.mirrors import ALL_BUCKETS, RESTORED
from dfs.runtime.concurrency import after, cancel_all
from dfs.runtime.errors import CommandFailed, UsageError
from dfs.runtime.timeout import wait_at_most

BUCKETS_AT_ONCE = 8
MAX_RESTING = 1000  # buckets of which it is remembered when they are tried again
MAX_FORMER_OWNERS = 16
SLOT_TIMEOUT = 60.0  # seconds for which a round waits while all its slots are taken
MAX_TEST_WAIT = 86_400.0  # seconds for which the weekly test waits for the buckets that are being copied


class MirrorRunner(Runner):
    """Runs any mirror.  For one of all buckets, ``run`` returns the sums of their rounds."""

    def __init__(self, setup: Setup, options: MirrorOptions) -> None:
        super().__init__(setup, options)
        self._running: dict[str, Deferred[None]] = {}
        self._resting: dict[str, BucketRunner] = {}
        self._one_ended: Deferred[None] = Deferred()
        self._gone: dict[str, int] = {}  # buckets that the catalog is to forget, once its moment has this stamp
        self._moments = Moments()
        self._of_period = set[str]()  # the buckets that had work when the present period began
        self._round_stamp = 0
        self._stamps: dict[str, int] = {}  # for the catalog, of the buckets that this process has copied
        self._counts: Counter[str] = Counter()  # of the buckets that have ended since the catalog was saved
        self._crash: Exception | None = None
        self._may_be_away = False
        self._lacked_slots = False  # the last round could not start all buckets that had work
        self._test_due_since = inf

    async def _rounds(self, client: BaseClient, location: Location) -> RoundResult:
        whole, _ = await self._find(client)
        if not whole.is_whole:
            return await super()._rounds(client, location)
        await self._check_target(location)
        location = evolve(location, setup=location.setup.with_shared_budget())
        try:
            result = await self._whole_round(client, whole, location)
            if self._options.once:
                self._observer.round_ended(result)
                await self._test_if_due(client, location)
                return result
            while True:
                if self._may_test():
                    await self._test_if_due(client, location)
                if not self._running:
                    await self._disk.rest(client, whole, location)
                await self._disk.pause(location, self._options.poll_interval)
                whole, _ = await self._find(client)
                page = await client.mirrors.buckets(whole.name)
                if await self._wants_round(client, whole, page):
                    await self._whole_round(client, whole, location)
        except Exception:
            await cancel_all(self._reactor, self._running.values())
            raise

    def _may_test(self) -> bool:
        """Whether the weekly test is due, and need not wait.  It cannot judge a bucket that is being compared in full,
        as all are after a change of disks.
        """
        now = self._reactor.seconds()
        self._test_due_since = min(self._test_due_since, now) if self._is_test_due else inf
        return self._is_test_due and (not self._running or now >= self._test_due_since + MAX_TEST_WAIT)

    async def _check_target(self, location: Location) -> None:
        """Raises UsageError if the target lies within a bucket of a dfs cluster.  In a dfs cluster the copy needs a
        bucket of its own.  Only there does that cluster's own mirror know it for a copy, and two clusters that back
        each other up must not copy their copies without end.
        """
        site = await location.site()
        path = under(self._options.target.removeprefix(SCHEME).removeprefix(S3))
        if re.fullmatch("[0-9a-f]{16}", site.cluster) and path != site.top_folder:
            hint = f"name a whole bucket there, such as {SCHEME}backup"
            raise UsageError(f"{location.title} lies within a bucket, and a copy of all buckets needs its own", hint)

    async def _wants_round(self, client: BaseClient, whole: Mirror, page: MirrorBucketPage) -> bool:
        if not self._pace.is_in_period:
            is_time = self._reactor.seconds() >= min(self._round_at + MAX_REST, self._unkept_at)
            return is_time or await self._has_work(client, whole, page)

        have_all_ended = bool(self._counts) and not self._running
        has_got_slot = self._lacked_slots and len(self._running) < BUCKETS_AT_ONCE
        if have_all_ended or has_got_slot or self._crash or whole.doubted == RESTORED:
            return True
        if await self._has_bucket(client, whole, page, self._is_urgent):
            return True
        if self._pace.early_rounds and await self._has_bucket(client, whole, page, self._is_new):
            self._pace.early_rounds -= 1
            return True
        return False

    async def _has_work(self, client: BaseClient, whole: Mirror, page: MirrorBucketPage) -> bool:
        is_open = whole.round > 0 or whole.doubted == RESTORED or not page.is_listed
        if is_open or page.users_changed or self._counts or self._crash:
            return True
        return await self._has_bucket(client, whole, page, self._is_wanted)

    async def _has_bucket(
        self, client: BaseClient, whole: Mirror, page: MirrorBucketPage, is_sought: Callable[[MirrorBucket], bool]
    ) -> bool:
        while not any(map(is_sought, page.buckets)):
            if page.next is None:
                return False
            page = await client.mirrors.buckets(whole.name, page.next)
        return True

    def _is_wanted(self, bucket: MirrorBucket) -> bool:
        folder = bucket.mirror.folder
        mirror = bucket.mirror
        may_wait = self._pace.is_in_period and mirror.position and not (mirror.round or mirror.report.problem)
        if may_wait and folder not in self._of_period:  # so it gets its snapshot together with the others
            return False
        return folder not in self._running and self._runner_of(folder).is_due(bucket)

    def _is_urgent(self, bucket: MirrorBucket) -> bool:
        return self._is_wanted(bucket) and self._runner_of(bucket.mirror.folder).is_urgent(bucket)

    def _is_new(self, bucket: MirrorBucket) -> bool:
        return not (bucket.mirror.position or bucket.mirror.round) and self._is_wanted(bucket)

    def _runner_of(self, folder: str) -> BucketRunner:
        if known := self._resting.get(folder):
            return known
        on_copied = partial(self._moments.note_copied, folder)
        return BucketRunner(self._setup, self._options, folder, self._cluster, self._number, self._pace, on_copied)

    # ---- one round

    async def _whole_round(self, client: BaseClient, whole: Mirror, location: Location) -> RoundResult:
        began = self._reactor.seconds()
        owes_snapshot = began >= self._unkept_at
        self._round_at = began
        self._lacked_slots = False
        target_run = await location.run_id()
        found = await self._load_top(whole, location)
        state, catalog = await self._own_state(client, whole, location, found)
        page = await client.mirrors.buckets(whole.name)

        is_in_step = state is found and state.position >= page.saved and catalog.target_run == target_run
        has_work = not is_in_step or await self._has_work(client, whole, page)
        if not is_in_step:
            self._stamps.clear()  # they may be those of another disk
            self._moments.clear()
            await self._report(client, whole, MirrorStep.DOUBT)
        elif not (owes_snapshot or self._is_reported_wrongly(whole) or has_work):
            return self._sums(whole, state.position_ms, False, began)

        await self._disk.begin_round(client, whole)
        begins_period = has_work and not self._pace.is_in_period
        was_calm = not self._running
        whole = await self._report(client, whole, MirrorStep.RENEW if begins_period else MirrorStep.BEGIN, problem="")
        self._has_begun = True
        self._round_stamp = whole.round
        if has_work:
            self._pace.note_round(evolve(whole, round=whole.round - 1))  # the buckets' snapshots lie in the period
        try:
            while not (page := await client.mirrors.buckets(whole.name)).is_listed:
                whole = await self._report(client, whole, MirrorStep.BEGIN)
            if state is not found:  # the buckets' states begin anew too
                self._stamps.clear()
                catalog = evolve(catalog, stamps={}, moment=0, moment_ms=0)
                await past.begin(location)
                await self._warn_of_former_buckets(client, location, catalog)
            buckets = [each async for each in _buckets_with_work(client, whole)]
            due = {each.mirror.folder for each in buckets}
            if begins_period or not is_in_step:
                self._of_period = due
            if begins_period and was_calm:
                self._moments.note_snapshots(instant_of(whole), _copied_among(buckets, catalog))
            catalog = await with_users(client, whole.name, evolve(catalog, target_run=target_run), self._observer)
            state = await self._copy_buckets(client, location, page, state, catalog, is_saved=state is found)
            counts = await self._finish(client, whole, location, state, is_in_step, due)
        except CommandFailed, DFSError:
            with suppress(DFSError):  # a process that has lost the mirror may have saved older users
                if (await client.mirrors.find(whole.name)).mirror.runner != self._number:
                    await client.mirrors.move(whole, self._number, MirrorStep.DOUBT)
            raise
        self._backoff = 0.0
        return self._sums((await self._find(client))[0], whole.round_ms, not is_in_step, began, counts)

    def _is_reported_wrongly(self, whole: Mirror) -> bool:
        """Whether the cluster's report on the mirror is outdated: it shows another target, or a problem that may have
        ended.
        """
        return whole.report.target != cut_text(self._target.encode()) or bool(whole.report.problem)

    async def _finish(
        self, client: BaseClient, whole: Mirror, location: Location, state: State, is_in_step: bool, due: set[str]
    ) -> Counter[str]:
        """Save the catalog and end the round.  Returns the counts of the buckets that have ended.

        :param due: the buckets that had work when the round began.
        """
        counts = self._counts
        self._counts = Counter()
        catalog = Catalog.of(state, location.title)
        left_out = (await client.mirrors.find(whole.name)).details.left_out
        for folder in left_out:
            await past.keep_from(location.below(path_of(folder)), None)  # its alarm has ended
            if folder in catalog.buckets and not await has_files(location.below(path_of(folder))):
                self._gone[folder] = 0

        was_calm = not self._running
        buckets = _copied_among([each async for each in _buckets_with_work(client, whole)], catalog, self._gone)
        if was_calm:
            self._moments.note_calm(instant_of(whole), buckets)
        moment = max(self._moments.newest, Instant(catalog.moment, catalog.moment_ms))
        catalog = evolve(catalog, moment=moment.stamp, moment_ms=moment.wall_ms)

        gone = {folder for folder, stamp in self._gone.items() if stamp <= moment.stamp}
        catalog = evolve(catalog, buckets=[each for each in catalog.buckets if each not in gone])
        self._gone = {folder: stamp for folder, stamp in self._gone.items() if folder not in gone}
        known = catalog.stamps | self._stamps
        self._stamps = {each: known[each] for each in catalog.buckets if each in known}
        times = {folder: catalog.time_of(folder, state) for folder in left_out if folder in catalog.buckets}
        for bucket in buckets:
            if (folder := bucket.mirror.folder) in due and bucket.mirror.position < whole.round:
                known_ms = 0 if bucket.mirror.report.held_deletes else moment.wall_ms
                times[folder] = max(known_ms, catalog.time_of(folder, state))
        catalog = evolve(catalog, stamps=dict(self._stamps), lagging=times)

        state = evolve(state, position=whole.round, position_ms=whole.round_ms, own_stamp=await location.own_stamp())
        await self._save(client, location, evolve(state, own_epoch=await location.epoch()), catalog)
        if await location.run_id() != catalog.target_run:  # it may have been put back, and have lost what was copied
            raise Unavailable(f"{location.title} was started again during the round", "run the mirror again")

        kept = await past.keep(location, not await _needs_old_snapshots(client, whole, location))
        keeps_past = self._note_past(kept, location, counts["ended"] > 0, not is_in_step)
        problem = USERS_KEPT if catalog.are_users_inherited else ""
        await self._report(client, whole, MirrorStep.FINISH, problem=problem, keeps_past=keeps_past)
        return counts

    def _sums(
        self, whole: Mirror, time_ms: int, is_full: bool, began: float, counts: Counter[str] | None = None
    ) -> RoundResult:
        counts = counts or Counter()
        report = whole.report
        return RoundResult(
            ALL_BUCKETS,
            time_ms,
            counts["files"],
            counts["bytes"],
            counts["deleted"],
            report.refused,
            report.held_deletes,
            is_full,
            not (counts["unfinished"] or report.held_deletes),
            self._reactor.seconds() - began,
        )

    # ---- the catalog

    async def _load_top(self, whole: Mirror, location: Location) -> State | None:
        """The state at the top of the target.  Raises CommandFailed unless it is this mirror's, or is taken over."""
        if self._takes_over and not self._has_begun:
            with suppress(StateDamaged):
                return await location.load()
            return None
        return await self._load(whole, location)

    async def _own_state(
        self, client: BaseClient, whole: Mirror, location: Location, found: State | None
    ) -> tuple[State, Catalog]:
        """Choose the state and the catalog to go on with.  The state is ``found`` itself unless the mirror begins anew
        at this target.  A new one inherits the catalog, so the buckets and the users that the source lacks can still be
        restored.
        """
        new = State(self._cluster, ALL_BUCKETS, whole.name, whole.added, 0, version=found.version if found else "")
        if found is None or found.folder != ALL_BUCKETS:
            return new, Catalog()

        catalog = Catalog.of(found, location.title)
        if owner_of(found) != owner_of(new):
            owners = [*catalog.former_owners, owner_of(found)][-MAX_FORMER_OWNERS:]
            return new, evolve(catalog, former_owners=owners, are_users_inherited=True)

        check_owner(found, self._cluster, whole, location)
        served = await check_descent(client, whole.name, found)
        if found.added == whole.added:
            return found, catalog
        given = found.source_position
        descends = served is not None and given is not None and supersedes(served, given)
        return new, evolve(catalog, are_users_inherited=catalog.are_users_inherited or not descends)

    async def _warn_of_former_buckets(self, client: BaseClient, location: Location, catalog: Catalog) -> None:
        """Warn of the buckets in an inherited catalog that the source lacks.  They get no round, so their copies
        stay."""
        former = set(catalog.buckets)
        if former:
            former -= {usage.folder async for usage in client.folders.usage() if usage.files}
        if former:
            message = f"{location.title} has {count(len(former), 'bucket')} that the source lacks"
            self._observer.warn(message, PRUNE_HINT)

    async def _save(self, client: BaseClient, location: Location, state: State, catalog: Catalog) -> State:
        """Save the catalog at the target.  The position of the source is taken last, so it covers all that the catalog
        says.
        """
        catalog = evolve(catalog, size=(await client.status()).bytes)
        served = await check_descent(client, state.name, state) if state.source else await lineage_of(client)
        return await location.save(evolve(state, settings=catalog.document(), source=source_of(served)))

    # ---- the buckets

    async def _copy_buckets(
        self,
        client: BaseClient,
        location: Location,
        page: MirrorBucketPage,
        state: State,
        catalog: Catalog,
        is_saved: bool,
    ) -> State:
        """Start the buckets that have work, and wait for them as long as the round may.  The catalog names a bucket
        before anything of it is written.  Returns the state as it is saved."""
        while True:
            wanted = [each.mirror.folder for each in page.buckets if self._is_wanted(each)]
            for folder in wanted:
                self._gone.pop(folder, None)
            catalog = evolve(catalog, buckets=sorted({*catalog.buckets, *wanted}))
            if not is_saved or catalog.document() | {"size": 0} != state.settings | {"size": 0}:
                state = await self._save(client, location, state, catalog)
                is_saved = True

            for folder in wanted:
                if not await self._wait_for_fewer(location, BUCKETS_AT_ONCE, SLOT_TIMEOUT):
                    self._lacked_slots = True
                    return state
                self._start(client, location.below(path_of(folder)), folder, catalog)
            if page.next is None:
                await self._wait_for_fewer(location, 1, self._options.poll_interval)
                return state
            page = await client.mirrors.buckets(state.name, page.next)

    async def _wait_for_fewer(self, location: Location, limit: int, timeout: float) -> bool:
        """Wait until fewer than ``limit`` buckets are being copied.  Returns False after the timeout, which a run with
        ``once`` does not have.
        """
        end = self._reactor.seconds() + timeout
        while True:
            if self._crash is not None:
                raise self._crash
            if self._may_be_away:
                self._may_be_away = False
                await location.load()  # in an outage this raises, so that the other buckets are not tried in vain
            if len(self._running) < limit:
                return True
            left = MAX_REST if self._options.once else end - self._reactor.seconds()
            if left <= 0:
                return False
            self._one_ended = Deferred()
            await wait_at_most(self._reactor, left, after(self._one_ended))

    def _start(self, client: BaseClient, location: Location, folder: str, catalog: Catalog) -> None:
        def ended(_: None) -> None:
            del self._running[folder]
            if not self._one_ended.called:
                self._one_ended.callback(None)

        self._running[folder] = work = Deferred.fromCoroutine(self._run_bucket(client, location, folder, catalog))
        work.addCallback(ended)  # type: ignore[unused-awaitable]

    async def _run_bucket(self, client: BaseClient, location: Location, folder: str, catalog: Catalog) -> None:
        runner = self._runner_of(folder)
        is_finished = False
        is_complete = False
        try:
            for result in await runner.catch_up(client, location, catalog.former_owners, self._round_stamp):
                self._counts.update(files=result.files, bytes=result.bytes, deleted=result.deleted)
                is_finished = result.finished
                is_complete = result.is_complete
        except CancelledError:
            return
        except DFSError as error:
            self._may_be_away |= isinstance(error, Unavailable | ClusterFull)
            self._observer.failed(title_of(folder), error)
        except (CommandFailed, UsageError) as error:
            self._observer.failed(title_of(folder), DFSError(str(error), error.hint))
        except Exception as error:  # noqa: BLE001 - nobody waits for this coroutine, so the round raises it
            self._crash = error

        self._counts.update(ended=1, unfinished=not is_finished)
        if runner.saved_stamp is not None and location.setup.key is not None:
            self._stamps[folder] = runner.saved_stamp
        if runner.is_gone:
            self._gone[folder] = runner.saved_stamp or 0
        self._resting.pop(folder, None)
        if not is_complete and len(self._resting) < MAX_RESTING:
            self._resting[folder] = runner


async def _buckets_with_work(client: BaseClient, whole: Mirror) -> AsyncIterator[MirrorBucket]:
    start: str | None = ""
    while start is not None:
        page = await client.mirrors.buckets(whole.name, start)
        for bucket in page.buckets:
            yield bucket
        start = page.next


async def _needs_old_snapshots(client: BaseClient, whole: Mirror, location: Location) -> bool:
    """Whether a mass loss had begun before the round that noticed it, so that only the snapshots of the target's
    cluster have the state before it.
    """
    if not isinstance(location, FolderLocation):
        return False
    async for bucket in _buckets_with_work(client, whole):
        if bucket.mirror.report.held_deletes:
            state = await past.of_a_round(location.below(path_of(bucket.mirror.folder)).load())
            if state and state.watch.alarm_at and state.watch.kept_from_ms < state.watch.ended_ms:
                return True
    return False


def _copied_among(buckets: list[MirrorBucket], catalog: Catalog, gone: Collection[str] = ()) -> list[MirrorBucket]:
    """Leave out the buckets that are never copied, because they hold another backup."""
    named = set(catalog.buckets).difference(gone)
    return [each for each in buckets if each.mirror.folder in named or not each.mirror.report.problem]
