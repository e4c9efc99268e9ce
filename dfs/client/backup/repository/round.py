"""One round: gives a repository a snapshot of one moment of the cluster.

1. Survey what the buckets have lost, and raise the alarm if that is due (holds.py).
2. Copy the short files that differ, and then the long ones.
3. Remove the names that are gone, and write the snapshot.

A long round writes partial snapshots on its way, and its next try builds on the newest.  They come before step 3, so
they have every name of the last whole snapshot.  Each step can be repeated.

A file that the cluster has lost keeps its former node, and the snapshot names it.  If its servers are only away, the
round ends with a partial snapshot, because a whole one would claim a time whose changes it lacks.
"""

from collections import Counter
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from contextlib import suppress
from typing import Protocol

from attrs import Factory, define, evolve, frozen

from dfs.client.backup.options import Setup
from dfs.client.backup.repository.base import Base, load_base
from dfs.client.backup.repository.changes import NAMES_AT_ONCE, Pair, SourceBucket
from dfs.client.backup.repository.copying import Copied, Copier, Job
from dfs.client.backup.repository.draft import MAX_PENDING, Draft
from dfs.client.backup.repository.holds import Losses
from dfs.client.backup.repository.ledger import Ledger, digest_mark, fingerprint
from dfs.client.backup.repository.manifest import Manifest, SavedBucket
from dfs.client.backup.repository.packs import BlobType
from dfs.client.backup.repository.store import Repository
from dfs.client.backup.repository.trees import TreeReader
from dfs.client.backup.repository.writer import writing
from dfs.client.backup.source import exact_settings
from dfs.client.errors import ChunkUnreachable, DFSError
from dfs.client.progress import Meter
from dfs.client.sync.bucket import Full
from dfs.client.sync.long_files import LONG_FILE
from dfs.protocol.messages import HistorySettings
from dfs.runtime.concurrency import batches

FIRST_CHECKPOINT = 60.0
"""Seconds until a round's first partial snapshot.  Each further one comes after twice as long, up to a limit."""

REST_FACTOR = 4
MAX_REST = 3600.0
"""A round that gives way compares the short files again.  So the long files first go on for REST_FACTOR times as long
as those took, and at most this many seconds."""

MAX_UNREAD = 1000  # names of one bucket in a manifest
MAX_GROWING = 10  # files in a manifest's ``growth``
GROWTH_HALF_LIFE_MS = 7 * 86_400_000


class Supervisor(Protocol):
    """What a round asks of its runner."""

    async def check(self, manifest: Manifest) -> None:
        """Is awaited before each snapshot.  Raises unless the cluster still has the round's moment."""

    async def report_holds(self, bucket: SourceBucket, held_files: int) -> None:
        """Is awaited as soon as the holds of a bucket are known."""

    async def should_give_way(self, copied_bytes: int) -> bool:
        """Whether the round should stop between two pieces of its long files, so that newer changes can pass."""


@frozen
class Plan:
    """What a round is to save.

    :ivar manifest: that of the base, with the round's lineage, users and ``begun_ms``.
    :ivar stamp: the round's moment.
    :ivar buckets: those that may have changed, in order.
    :ivar left_out: those that stay as they are, whatever has changed.
    :ivar refills: look for every blob of every file, and store those again that are lacking.
    :ivar max_checkpoint: the most seconds between two partial snapshots.
    """

    base: Base
    manifest: Manifest
    stamp: int
    buckets: Sequence[SourceBucket]
    left_out: Collection[str]
    refills: bool
    max_checkpoint: float


@frozen
class Outcome:
    """
    :ivar manifest: that of the round's last snapshot.  A full target may not have taken it.
    :ivar obstacle: why the round could not write a whole snapshot.  Without one it has, unless it ``has_given_way``.
    :ivar counts: of the ``files`` that were copied, the ``bytes`` that were read, and the names that were ``deleted``.
    :ivar has_compared_all: the feed of some bucket could not be used.
    :ivar awaits_confirmation: a bucket has a hold, and is not left out.
    """

    manifest: Manifest
    counts: Counter[str] = Factory(Counter)
    obstacle: DFSError | None = None
    has_given_way: bool = False
    has_compared_all: bool = False
    awaits_confirmation: bool = False

    @property
    def is_whole(self) -> bool:
        return self.obstacle is None and not self.has_given_way

    def after(self, earlier: Outcome) -> Outcome:
        """This outcome, with the counts of an earlier try added."""
        has_compared_all = self.has_compared_all or earlier.has_compared_all
        return evolve(self, counts=self.counts + earlier.counts, has_compared_all=has_compared_all)


@define
class _Unread:
    """The files of one bucket that the cluster could not read."""

    names: list[str] = Factory(list)
    count: int = 0


class Round:
    def __init__(
        self, setup: Setup, repository: Repository, ledger: Ledger, plan: Plan, supervisor: Supervisor
    ) -> None:
        self._setup = setup
        self._repository = repository
        self._ledger = ledger
        self._plan = plan
        self._supervisor = supervisor
        self._latest = TreeReader(repository, setup.runtime.threads, plan.base.latest.root)
        self._losses = Losses(repository, ledger, plan.base, self._latest, plan.buckets)
        self._tally = _Tally(setup, plan)

    async def run(self) -> Outcome:
        """Raises DFSError in an outage, and Damaged if a folder of the base cannot be read."""
        draft = None
        try:
            async with writing(self._repository) as writer:
                await self._losses.survey()
                await self._raise_alarms()
                draft = Draft(writer, self._plan.base.latest.root, self._plan.base.newest)
                await draft.load_unfinished()
                return await self._write(draft)
        except Full as error:
            if draft is None:
                raise
            return self._outcome(await self._end_on_full_target(draft), error)

    def _outcome(self, manifest: Manifest, obstacle: DFSError | None = None, has_given_way: bool = False) -> Outcome:
        has_compared_all = any(bucket.has_compared_all for bucket in self._plan.buckets)
        held = {folder for folder, saved in manifest.buckets.items() if saved.holds}.difference(self._plan.left_out)
        return Outcome(manifest, self._tally.counts, obstacle, has_given_way, has_compared_all, bool(held))

    async def _raise_alarms(self) -> None:
        """Tell of the losses before the copying.  Not so in a bucket that another mirror has saved, perhaps of another
        cluster: only the copying shows which of its files have the same bytes.
        """
        for bucket in self._plan.buckets:
            if bucket.saved.stamp:
                holds = (await self._losses.verdict(bucket)).holds
                await self._supervisor.report_holds(bucket, sum(hold.files for hold in holds))

    async def _write(self, draft: Draft) -> Outcome:
        tally = self._tally
        with_long_files: dict[SourceBucket, None] = {}
        with_deletes: dict[SourceBucket, None] = {}

        async def short_files() -> AsyncIterator[Job]:
            async for bucket, pair in self._differences(self._plan.buckets):
                if pair.info is None:
                    with_deletes[bucket] = None
                elif pair.info.size > LONG_FILE:
                    with_long_files[bucket] = None
                else:
                    yield bucket, pair

        checkpoints = _Checkpoints(self._seconds, self._plan.max_checkpoint)
        async for _ in self._copy(draft, short_files(), checkpoints):
            pass

        now = self._seconds()
        rested_at = now + min(REST_FACTOR * (now - checkpoints.began), MAX_REST)
        long_files = (job async for job in self._differences(with_long_files) if _is_long(job[1]))
        async for manifest in self._copy(draft, long_files, checkpoints):
            if self._seconds() >= rested_at and await self._supervisor.should_give_way(tally.counts["bytes"]):
                return self._outcome(manifest, has_given_way=True)
        if tally.unreachable is not None:
            return self._outcome(await self._commit_partial(draft), tally.unreachable)

        async for _, pair in self._differences(with_deletes):
            if pair.info is None:
                tally.counts["deleted"] += 1
                await _remove(draft, pair.key)
        await draft.apply()
        manifest = await self._whole_manifest(draft.tree())
        await self._supervisor.check(manifest)
        await draft.commit(manifest, is_partial=False)
        return self._outcome(manifest)

    def _seconds(self) -> float:
        seconds: float = self._setup.runtime.reactor.seconds()
        return seconds

    # ---- the files

    async def _differences(self, buckets: Collection[SourceBucket]) -> AsyncIterator[Job]:
        """The names in which some buckets differ from the newest snapshot."""
        for bucket in buckets:
            async for pairs in batches(bucket.pairs(self._latest), NAMES_AT_ONCE):
                lacking = await self._lacking_blobs(pairs) if self._plan.refills else set()
                for pair in pairs:
                    if not pair.is_same or (lacking and pair.former and not lacking.isdisjoint(pair.former.content)):
                        yield bucket, pair

    async def _lacking_blobs(self, pairs: Sequence[Pair]) -> set[bytes]:
        blobs = (blob for pair in pairs if pair.former for blob in pair.former.content)
        return await self._repository.lacking(BlobType.DATA, blobs)

    async def _copy(self, draft: Draft, jobs: AsyncIterator[Job], checkpoints: _Checkpoints) -> AsyncIterator[Manifest]:
        """Copy files into the draft.  Yields the manifest of each partial snapshot that it writes meanwhile."""
        tally = self._tally
        arrived: list[bytes] = []

        def ended(copied: Copied) -> None:
            tally.note(copied)
            if copied.file is not None:
                draft.put(copied.info.name, copied.file)
            if self._losses.needs_arrivals and (saved := copied.file or copied.former):
                arrived.append(fingerprint(saved))

        def should_pause() -> bool:
            return draft.is_due or checkpoints.is_due or len(arrived) >= MAX_PENDING

        copier = Copier(self._setup.runtime, draft, self._ledger, tally.advance, ended, not self._plan.refills)
        async for has_more in copier.copy(jobs, should_pause):
            await self._ledger.note_arrived(arrived)
            arrived.clear()
            if has_more and checkpoints.is_due:
                await draft.keep_unfinished(copier.unfinished())
                manifest = await self._commit_partial(draft)
                checkpoints.note()
                yield manifest
            elif draft.is_due:
                await draft.apply()

    async def _end_on_full_target(self, failed: Draft) -> Manifest:
        """Record the holds in a partial snapshot, and leave out of it the files that were deleted and are not held.
        The owner can then erase those, to make room for the new ones.
        """
        manifest = await self._partial_manifest()
        newest = failed.newest
        root = self._plan.base.latest.root if newest is self._plan.base.newest or newest is None else newest.tree
        unheld = [bucket for bucket in self._plan.buckets if not manifest.buckets[bucket.folder].holds]

        with suppress(Full):  # as in a bucket at its quota, which has no reserve
            async with writing(self._repository, uses_reserve=True) as writer:
                draft = Draft(writer, root, newest)
                async for key in self._deleted_for_good(unheld):
                    await _remove(draft, key)
                await draft.apply()
                if newest is not None and (draft.root, manifest.held_snapshots) != (root, newest.holds):
                    await self._supervisor.check(manifest)
                    await draft.commit(manifest, is_partial=True)
        return manifest

    async def _deleted_for_good(self, buckets: Collection[SourceBucket]) -> AsyncIterator[str]:
        """The names that were deleted, and whose files were not moved."""
        deleted = (pair async for _, pair in self._differences(buckets if self._latest.root else ()) if not pair.info)
        async for pairs in batches(deleted, NAMES_AT_ONCE):
            marks = {pair.key: digest_mark(pair.former.digest) for pair in pairs if pair.former}
            moved = await self._ledger.arrived(list(marks.values()))
            for key, mark in marks.items():
                if mark not in moved:
                    yield key

    # ---- the manifest

    async def _commit_partial(self, draft: Draft) -> Manifest:
        manifest = await self._partial_manifest()
        await self._supervisor.check(manifest)
        await draft.commit(manifest, is_partial=True)
        return manifest

    async def _partial_manifest(self) -> Manifest:
        """The manifest of a snapshot that has files of two moments.  Its settings are safe for both."""
        buckets = dict(self._plan.manifest.buckets)
        for bucket in self._plan.buckets:
            settings = bucket.saved.settings
            if _exists(bucket):
                former = exact_settings.stored_in(settings)
                settings = exact_settings.for_mixed_copy(former or bucket.settings, bucket.settings, bucket.folder)
            holds = (await self._losses.verdict(bucket)).holds
            buckets[bucket.folder] = evolve(bucket.saved, settings=settings, holds=holds)
        return _with_buckets(evolve(self._plan.manifest, growth=self._tally.growth()), buckets)

    async def _whole_manifest(self, tree: TreeReader) -> Manifest:
        plan = self._plan
        former = plan.manifest
        buckets = dict(former.buckets)
        for bucket in plan.buckets:
            files, size = await _totals(tree, bucket.folder)
            settings = exact_settings.document_of(bucket.settings, bucket.folder) if _exists(bucket) else {}
            unread = self._tally.unread.get(bucket.folder, _Unread())
            holds, recent = await self._losses.verdict(bucket)
            saved = SavedBucket(bucket.record.round, former.begun_ms, files, size, settings, holds=holds, recent=recent)
            buckets[bucket.folder] = evolve(saved, unread=tuple(sorted(unread.names)), unread_count=unread.count)
        buckets = {folder: saved for folder, saved in buckets.items() if saved.settings or saved.holds}

        # A bucket that is no longer left out lags until it has had a round.
        behind = {*plan.left_out, *(former.catalog.lagging or {})} - {bucket.folder for bucket in plan.buckets}
        lagging = {folder: buckets[folder].time_ms and former.time_of(folder) for folder in sorted(behind & {*buckets})}
        catalog = evolve(former.catalog, lagging=lagging, size=(await tree.totals()).size)
        manifest = evolve(former, stamp=plan.stamp, time_ms=former.begun_ms, catalog=catalog)
        return _with_buckets(evolve(manifest, growth=self._tally.growth()), buckets)


class _Checkpoints:
    """Says when a partial snapshot is due."""

    def __init__(self, seconds: Callable[[], float], max_interval: float) -> None:
        self.began = seconds()
        self._seconds = seconds
        self._interval = FIRST_CHECKPOINT
        self._max_interval = max(FIRST_CHECKPOINT, max_interval)
        self._due_at = self.began + self._interval

    @property
    def is_due(self) -> bool:
        return self._seconds() >= self._due_at

    def note(self) -> None:
        self._interval = min(2 * self._interval, self._max_interval)
        self._due_at = self._seconds() + self._interval


class _Tally:
    """Counts the ends of a round's copies, and tells the observer.

    :ivar unreachable: the first error of a file whose servers are away.
    """

    def __init__(self, setup: Setup, plan: Plan) -> None:
        self.counts = Counter[str]()
        self.unread: dict[str, _Unread] = {}
        self.unreachable: DFSError | None = None
        self._observer = setup.observer
        self._meter = Meter(setup.runtime.reactor.seconds, None, setup.observer.progress)
        age_ms = max(0, plan.manifest.begun_ms - plan.base.manifest.begun_ms)
        left = 0.5 ** (age_ms / GROWTH_HALF_LIFE_MS)
        self._growth = Counter({key: int(size * left) for key, size in plan.manifest.growth.items()})

    def advance(self, size: int) -> None:
        self.counts["bytes"] += size
        self._meter.advance(size)

    def note(self, copied: Copied) -> None:
        key = copied.info.name
        if copied.error is None:
            self.counts["files"] += 1
            if copied.former is not None and copied.read:
                self._growth[key] += copied.read
                if len(self._growth) > 100 * MAX_GROWING:
                    self._growth = Counter(self.growth())
            return

        self._observer.failed(key, copied.error)
        if isinstance(copied.error, ChunkUnreachable):
            self.unreachable = self.unreachable or copied.error
            return
        unread = self.unread.setdefault(copied.bucket.folder, _Unread())
        unread.count += 1
        if unread.count <= MAX_UNREAD:
            unread.names.append(key)

    def growth(self) -> dict[str, int]:
        return {key: size for key, size in self._growth.most_common(MAX_GROWING) if size}


def _is_long(pair: Pair) -> bool:
    return pair.info is not None and pair.info.size > LONG_FILE


def _exists(bucket: SourceBucket) -> bool:
    """Whether a bucket has anything to restore.  The folder "" holds the default history, also without any file."""
    has_defaults = not bucket.folder and bucket.settings.settings.history != HistorySettings()
    return bucket.record.round_files > 0 or has_defaults


def _with_buckets(manifest: Manifest, buckets: dict[str, SavedBucket]) -> Manifest:
    present = sorted(folder for folder, saved in buckets.items() if saved.settings)
    return evolve(manifest, buckets=dict(sorted(buckets.items())), catalog=evolve(manifest.catalog, buckets=present))


async def _remove(draft: Draft, key: str) -> None:
    draft.put(key, None)
    if draft.is_due:
        await draft.apply()


async def _totals(tree: TreeReader, folder: str) -> tuple[int, int]:
    """The files and the bytes of a bucket, or with "" of the files outside buckets."""
    files, size = await tree.totals(folder)
    for top in () if folder else await tree.top_folders():
        below = await tree.totals(top)
        files -= below.files
        size -= below.size
    return files, size


async def drop_bucket(repository: Repository, folder: str) -> int:
    """Write a snapshot that lacks a bucket which is left out, and has no hold for it.  The earlier snapshots keep its
    files until they are pruned.  Returns the number of those files.  Raises DFSError.
    """
    async with writing(repository, uses_reserve=True) as writer:
        base = await load_base(repository, Manifest("", "", 0))
        if folder not in base.manifest.buckets:
            return 0
        draft = Draft(writer, base.latest.root, base.newest)
        tree = draft.tree()
        async for key, _ in tree.walk(folder, is_deep=bool(folder)):
            await _remove(draft, key)

        manifest = base.manifest
        lagging = {key: time_ms for key, time_ms in (manifest.catalog.lagging or {}).items() if key != folder}
        manifest = evolve(manifest, catalog=evolve(manifest.catalog, lagging=lagging))
        buckets = {key: saved for key, saved in manifest.buckets.items() if key != folder}
        await draft.commit(_with_buckets(manifest, buckets), is_partial=base.is_partial)
        return (await _totals(tree, folder))[0]
