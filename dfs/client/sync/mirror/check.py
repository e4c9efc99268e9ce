"""The check of a mirror: read both sides and compare them, while the mirror and the folder's users go on."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator
from functools import partial

from attrs import fields

from dfs.client.base import BaseClient
from dfs.client.errors import DFSError, FileNotFound, HistoryGone, PermissionDenied
from dfs.client.many import Ended
from dfs.client.results import CheckResult, Mismatch
from dfs.client.sync.compare import BATCH_NAMES, Change, Step, stored_listing
from dfs.client.sync.mirror.catalog import path_of, title_of
from dfs.client.sync.mirror.changed import ChangedNames
from dfs.client.sync.mirror.descent import check_descent
from dfs.client.sync.mirror.keys import with_key_of
from dfs.client.sync.mirror.locations import Location, comparison, open_location
from dfs.client.sync.mirror.options import Setup
from dfs.client.sync.mirror.run import check_apart, check_owner
from dfs.client.sync.mirror.state import State
from dfs.client.sync.mirror.views import SourceView
from dfs.client.sync.observer import SyncObserver
from dfs.protocol.messages import BackupTest, Mirror, MirrorStep
from dfs.protocol.messages.mirrors import RESTORED, split_target, waiting
from dfs.runtime.errors import CommandFailed


class Check:
    """Compares the present folder with the target.  A name that has changed since the last round is only *pending*."""

    def __init__(self, client: BaseClient, mirror: Mirror, observer: SyncObserver) -> None:
        self._folder = mirror.folder
        self._observer = observer
        self._changed = ChangedNames(client, mirror)
        self.counts: Counter[str] = Counter()

    async def wrong(self, steps: AsyncIterator[Step]) -> AsyncIterator[Change]:
        """Report each difference to the observer, and yield those that a copy would mend."""
        batch: list[Change] = []
        while True:
            step = await anext(steps, None)
            if isinstance(step, Change) and step.action != "same":
                batch.append(step)
            elif step is not None:
                self.counts["same"] += 1
            self._observer.compared(self.counts.total())
            if batch and (step is None or len(batch) == BATCH_NAMES):
                await self._read_feed()
                for change in batch:
                    if self._classify(change) in ("missing", "different"):
                        yield change
                batch = []
            if step is None:
                return

    async def _read_feed(self) -> None:
        try:
            await self._changed.read_on()
        except HistoryGone:
            hint = "let it catch up, then check again"
            raise CommandFailed("the mirror is too far behind to be checked", hint) from None

    def _classify(self, change: Change) -> str:
        name = self._folder + change.path
        kind = "pending" if name in self._changed else change.kind
        self.counts[kind] += 1
        if kind != "pending":
            self._observer.differs(Mismatch(change.kind, name, change.entry.size))
        return kind

    def repaired(self, end: Ended) -> None:
        self.counts["repaired"] += end.error is None
        self._observer.ended(end)


async def check(setup: Setup, name: str, target: str, repair: bool = False) -> CheckResult:
    """Compare a mirrored folder with its copy.  Bytes are read if the transfer options ask for a ``checksum``.  Raises
    DFSError, CommandFailed, UsageError.

    :param repair: copy what is missing or different.  Nothing is deleted.
    """
    setup, target = await setup.for_target(name, target)
    async with setup.folder_cluster() as client:
        mirror = (await client.mirrors.find(name)).mirror
        if not mirror.position and not mirror.is_whole:
            raise CommandFailed(f"the mirror {mirror.name} has not finished a round yet", "see `dfs mirror list`")
        if repair and mirror.doubted == RESTORED:
            raise CommandFailed((refusal := waiting(name)).message, refusal.hint)
        async with open_location(await with_key_of(setup, client, name), target) as location:
            cluster, title = await check_apart(client, mirror, location, setup.observer)
            if (state := await location.load()) is None:
                raise FileNotFound(f"no mirror has written to {location.title}", "check the target")
            check_owner(state, cluster, mirror, location)
            if repair:
                await check_descent(client, name, state)
            if mirror.is_whole:
                counts = await _check_buckets(setup, client, cluster, name, location, repair)
            else:
                counts = await _check_folder(setup, client, mirror, location, state, repair)
        result = CheckResult(**{each.name: counts[each.name] for each in fields(CheckResult)})
        if setup.transfer.checksum and split_target(title)[0] == split_target(mirror.report.target)[0]:
            await _end_finding(client, mirror, result, setup.observer)
    return result


async def _end_finding(client: BaseClient, mirror: Mirror, result: CheckResult, observer: SyncObserver) -> None:
    """End the alarm of the weekly test, if reading all files has left none that is missing or different."""
    test = (await client.mirrors.find(mirror.name)).details.test
    if test and test.wrong and result.missing + result.different <= result.repaired:
        try:
            await client.mirrors.note(mirror, test=BackupTest(result.same + result.repaired, is_of_all=True))
        except PermissionDenied as error:
            observer.warn(f"the alarm of the weekly test stays: {error.message}", error.hint)


async def _check_folder(
    setup: Setup, client: BaseClient, mirror: Mirror, location: Location, state: State, repair: bool
) -> Counter[str]:
    route = (await location.fenced(state) if repair else location).route_from(client, mirror.folder, repair)
    found = Check(client, mirror, setup.observer)
    source = partial(stored_listing, client, mirror.folder)
    wrong = found.wrong(comparison(route, source, location.listing, True).changes())
    if not repair:
        async for _ in wrong:
            pass
    else:
        try:
            await route.transfer(wrong, found.repaired, lambda _: None)
        finally:
            if found.counts["repaired"]:  # a round may have written a newer file just before
                await client.mirrors.move(mirror, 0, MirrorStep.DOUBT)
    return found.counts


async def _check_buckets(
    setup: Setup, client: BaseClient, cluster: str, name: str, top: Location, repair: bool
) -> Counter[str]:
    """Check each bucket of a whole mirror.  One that cannot be checked counts as missing, and the others go on."""
    counts: Counter[str] = Counter()
    left_out = (await client.mirrors.find(name)).details.left_out
    async for usage in client.folders.usage():
        if usage.folder in left_out:
            continue
        source = SourceView.of_bucket(client, usage.folder)
        location = top.below(path_of(usage.folder))
        mirror = (await source.mirrors.find(name)).mirror
        if not mirror.position:
            counts["pending"] += usage.files
            continue
        try:
            if (state := await location.load()) is None:
                if repair:
                    await source.mirrors.move(mirror, 0, MirrorStep.DOUBT)
                raise CommandFailed(f"{location.title} has no copy", "after --repair, the next round makes it again")
            check_owner(state, cluster, mirror, location)
            if repair:
                await check_descent(source, name, state)
            counts += await _check_folder(setup, source, mirror, location, state, repair)
        except CommandFailed as error:
            setup.observer.failed(title_of(usage.folder), DFSError(error.message, error.hint))
            counts["missing"] += max(1, usage.files)
    return counts
