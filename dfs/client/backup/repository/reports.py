"""A round as the cluster knows it: its moment, its buckets, and what it reports of them.

The cluster hears of a round's end only once its snapshot is durable.  The mirror's own end comes first, and then those
of its buckets.  So the cluster never takes a bucket for copied without knowing which snapshot the target must have.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import suppress
from typing import Protocol

from twisted.internet.defer import Deferred

from dfs.client.backup.options import Setup
from dfs.client.backup.repository.changes import SourceBucket, changes_in
from dfs.client.backup.repository.manifest import Manifest, SavedBucket
from dfs.client.backup.rounds.other_backups import holds_a_backup, not_copied
from dfs.client.backup.rounds.run import WATCH_INTERVAL
from dfs.client.backup.target.catalog import title_of
from dfs.client.backup.target.descent import check_descent
from dfs.client.base import BaseClient
from dfs.client.errors import DFSError, HistoryGone, Unavailable
from dfs.client.sync.bucket_settings import Stored
from dfs.protocol.messages import ChangeKind, Mirror, MirrorBucket, MirrorStep
from dfs.runtime.concurrency import after, for_each, gather, next_or
from dfs.runtime.timeout import wait_at_most

BUCKETS_AT_ONCE = 8
END_OF_TIME = (1 << 64) - 1


class Outdated(Exception):
    """The owner has left out a bucket of the round that is under way, or has confirmed its loss."""


class Report(Protocol):
    async def __call__(self, mirror: Mirror, step: MirrorStep, **changes: object) -> Mirror:
        """Record a step of the mirror or of one bucket, with these changes of its report."""


async def buckets_with_work(client: BaseClient, name: str) -> AsyncIterator[MirrorBucket]:
    """The buckets of a mirror that have changes, a hold or unread files, in order."""
    start: str | None = ""
    while start is not None:
        page = await client.mirrors.buckets(name, start)
        for bucket in page.buckets:
            yield bucket
        start = page.next


class OpenRound:
    """The round that the cluster has begun for a mirror.  It is the Supervisor of a Round.

    :param whole: the mirror's record, with the round's moment.
    :param may_give_way: the runner goes on after this round.
    :ivar buckets: those that have a snapshot of that moment, once ``load`` has found them.
    :ivar skipped: those that the round does not copy, so they keep their former time.  They hold another cluster's
        backup, or the mirror has taken them on since that moment.
    """

    def __init__(self, setup: Setup, client: BaseClient, whole: Mirror, report: Report, may_give_way: bool) -> None:
        self.whole = whole
        self.buckets: list[SourceBucket] = []
        self.skipped: list[str] = []
        self._setup = setup
        self._client = client
        self._report = report
        self._may_give_way = may_give_way

    async def _for_each[T](self, items: Iterable[T], work: Callable[[T], Awaitable[None]]) -> None:
        async def each() -> AsyncIterator[T]:
            for item in items:
                yield item

        await for_each(self._setup.runtime.reactor, each(), work, BUCKETS_AT_ONCE)

    async def load(self, manifest: Manifest) -> None:
        """Find the round's buckets, and read their settings.  A later change of those is work for the next round."""
        client = self._client

        async def add(record: Mirror) -> None:
            if record.runner != self.whole.runner:
                record = await self._report(record, MirrorStep.BEGIN)
            folder = record.folder
            settings = await Stored.read(client, folder)
            bucket = SourceBucket(client, record, manifest.buckets.get(folder, SavedBucket()), settings)
            if await holds_a_backup(self._setup, bucket.files, folder):
                self.skipped.append(folder)
                self._setup.observer.failed(title_of(folder), DFSError(not_copied(folder)))
                await self._report(record, MirrorStep.REPORT, problem=not_copied(folder))
            else:
                self.buckets.append(bucket)

        records = [each.mirror async for each in buckets_with_work(client, self.whole.name)]
        self.skipped += [each.folder for each in records if not (each.round or each.position)]
        await self._for_each([each for each in records if each.round], add)
        self.buckets.sort(key=lambda bucket: bucket.folder)

    async def check(self, manifest: Manifest) -> None:
        await check_descent(self._client, self.whole.name, manifest.top_state())
        self._check_is_open((await self._client.mirrors.find(self.whole.name)).mirror)

    def _check_is_open(self, now: Mirror) -> None:
        if (now.added, now.round, now.runner) != (self.whole.added, self.whole.round, self.whole.runner):
            raise Unavailable(f"the cluster has ended the round of the mirror {now.name}", "try again")

    async def watched[T](self, work: Awaitable[T]) -> T:
        """Await the round's work.  Stops it, and raises Outdated or Unavailable, as soon as it is of no use."""
        reactor = self._setup.runtime.reactor
        ended: Deferred[None] = Deferred()
        results: list[T] = []

        async def run() -> None:
            results.append(await work)
            ended.callback(None)

        async def watch() -> None:
            while True:
                await wait_at_most(reactor, WATCH_INTERVAL, after(ended))
                if results:
                    return
                if await self._is_outdated() and not results:
                    raise Outdated

        await gather(reactor, (run(), watch()))
        return results[0]

    async def _is_outdated(self) -> bool:
        found = await self._client.mirrors.find(self.whole.name)
        self._check_is_open(found.mirror)
        confirmed = {bucket.folder: bucket.record.confirmed for bucket in self.buckets}
        if not confirmed.keys().isdisjoint(found.details.left_out):
            return True
        if found.mirror.report.held_deletes:
            async for each in buckets_with_work(self._client, self.whole.name):
                if each.mirror.confirmed != confirmed.get(each.mirror.folder, each.mirror.confirmed):
                    return True
        return False

    async def report_holds(self, bucket: SourceBucket, held_files: int) -> None:
        if held_files != bucket.record.report.held_deletes:
            await self._report(bucket.record, MirrorStep.REPORT, problem="", held_deletes=held_files)

    async def should_give_way(self, copied_bytes: int) -> bool:
        """A round gives way if the files that were written meanwhile have less than half of the bytes that it has
        copied.  So each try leaves less to do, and a long file that is replaced again and again still arrives.
        """
        if not self._may_give_way:
            return False
        changed = [each.mirror async for each in buckets_with_work(self._client, self.whole.name) if each.has_changed]
        written = 0
        with suppress(HistoryGone):  # then too much has changed
            for record in changed:
                written += await self._written_since(record)
            return bool(changed) and 2 * written < copied_bytes
        return False

    async def _written_since(self, record: Mirror) -> int:
        if not record.added:  # a new bucket has no feed yet
            usage = await next_or(self._client.folders.usage(record.folder), None)
            return usage.bytes if usage is not None and usage.folder == record.folder else 0
        changes = changes_in(self._client, record.folder, record.round or record.position, END_OF_TIME)
        return sum({each.name: each.size async for each in changes if each.kind is ChangeKind.PUT}.values())

    async def end(self, manifest: Manifest, is_whole: bool, problem: str) -> None:
        """Report the round's last snapshot, or why it has no whole one."""
        step = MirrorStep.FINISH if is_whole else MirrorStep.REPORT
        left_out = (await self._client.mirrors.find(self.whole.name)).details.left_out

        async def end_bucket(bucket: SourceBucket) -> None:
            saved = manifest.buckets.get(bucket.folder, SavedBucket())
            await self._report(
                bucket.record, step, problem="", refused=saved.unread_count, held_deletes=saved.held_files
            )

        buckets = [bucket for bucket in self.buckets if bucket.folder not in left_out]
        if is_whole:
            await self._report(self.whole, step, problem=problem, keeps_past=True)
        await self._for_each(buckets, end_bucket)
        if not is_whole:  # now, so that nobody sees that the target is full before the alarm
            await self._report(self.whole, step, problem=problem, keeps_past=True)
