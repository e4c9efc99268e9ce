"""The check of a mirror: read both sides and compare them, while the mirror and the folder's users go on.

A check that reads all files also gives the cluster its outcome, as the weekly test does.  So status tells of damage
until a later check finds none.
"""

from collections import Counter
from collections.abc import AsyncIterator
from contextlib import nullcontext
from functools import partial

from attrs import define, fields

from dfs.client.backup.check_snapshot import ToSnapshot, find_damage
from dfs.client.backup.options import Setup
from dfs.client.backup.repository.mending import mend
from dfs.client.backup.repository.writer import Writer, writing
from dfs.client.backup.restore.repositories import Backup, open_backup
from dfs.client.backup.restore.snapshot import Gap, SnapshotLocation
from dfs.client.backup.rounds.run import check_apart, check_owner
from dfs.client.backup.source.changed import ChangedNames
from dfs.client.backup.source.lost import lost_file
from dfs.client.backup.source.views import SourceView
from dfs.client.backup.target.catalog import path_of, title_of
from dfs.client.backup.target.descent import check_descent
from dfs.client.backup.target.keys import with_key_of
from dfs.client.backup.target.locations import Location, comparison, open_location
from dfs.client.backup.target.removable import check_turn
from dfs.client.backup.target.state import STATE, State
from dfs.client.base import BaseClient
from dfs.client.errors import ChunkUnreadable, DFSError, FileNotFound, HistoryGone
from dfs.client.many_files.many import Ended
from dfs.client.results import CheckResult, Mismatch
from dfs.client.sync.compare import BATCH_NAMES, Change, Listing, Step, stored_listing
from dfs.client.sync.observer import SyncObserver
from dfs.health.words import count
from dfs.protocol.messages import BackupTest, Mirror, MirrorStep
from dfs.protocol.messages.mirrors import RESTORED, waiting
from dfs.protocol.reported_target import ReportedTarget
from dfs.runtime.concurrency import next_or
from dfs.runtime.errors import CommandFailed


@define
class Damage:
    """Counts the files that the target should have, and has lost or changed.  ``example`` is the first."""

    files: int = 0
    example: str = ""

    def add(self, name: str) -> None:
        self.files += 1
        self.example = self.example or name


class Check:
    """Compares the present folder with the target.  A name that has changed since the last round is only *pending*."""

    def __init__(
        self, client: BaseClient, mirror: Mirror, state: State, observer: SyncObserver, damage: Damage | None
    ) -> None:
        self._client = client
        self._folder = mirror.folder
        self._owed = state.owed
        is_copy_complete = state.position >= mirror.position > mirror.doubted  # else a round is yet to compare it all
        self._damage = damage if is_copy_complete else None
        self._observer = observer
        self._changed = ChangedNames(client, mirror)
        self.counts: Counter[str] = Counter()

    async def wrong(self, steps: AsyncIterator[Step]) -> AsyncIterator[Change]:
        """Report each difference to the observer, and yield those that a copy would mend."""
        batch: list[Change] = []
        while True:
            step = await next_or(steps, None)
            if isinstance(step, Change) and step.action != "same":
                batch.append(step)
            elif step is not None:
                self.counts["same"] += 1
            self._observer.compared(self.counts.total())
            if batch and (step is None or len(batch) == BATCH_NAMES):
                await self._read_feed()
                for change in batch:
                    if self._classify(change) in ("missing", "different"):
                        await self._count_damage(change)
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

    async def _count_damage(self, change: Change) -> None:
        """Count a wrong file as damage, unless the mirror has reported it as refused or the source cannot read it."""
        name = self._folder + change.path
        if self._damage is None or change.path in self._owed:
            return
        if change.kind == "missing" or not await lost_file(self._client, name):
            self._damage.add(name)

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
            raise CommandFailed(f"the mirror {mirror.name} has not finished its first copy", "see `dfs mirror list`")
        if repair and mirror.doubted == RESTORED:
            raise CommandFailed((refusal := waiting(name)).message, refusal.hint)
        async with (
            open_location(await with_key_of(setup, client, name), target) as location,
            open_backup(location, None) as backup,
        ):
            cluster, reached = await check_apart(client, mirror, location, setup.observer)
            await check_turn(location, client, name)
            if (state := await (await backup.as_of(None) if backup else location).load()) is None:
                raise FileNotFound(f"no mirror has written to {location.title}", "check the target")
            check_owner(state, cluster, mirror, location)
            if repair:
                await check_descent(client, name, state)
            is_own_target = reached.title == ReportedTarget.decode(mirror.report.target).title
            damage = Damage() if setup.transfer.checksum and is_own_target else None
            if backup:
                counts = await _check_repository(setup, client, name, backup, repair, damage)
            elif mirror.is_whole:
                counts = await _check_buckets(setup, client, cluster, name, location, repair, damage)
            else:
                counts = await _check_folder(setup, client, mirror, location, state, repair, damage)
        result = CheckResult(**{each.name: counts[each.name] for each in fields(CheckResult)})
        if damage is not None:
            await _note_outcome(client, mirror, result, damage, setup.observer)
    return result


async def _note_outcome(
    client: BaseClient, mirror: Mirror, result: CheckResult, damage: Damage, observer: SyncObserver
) -> None:
    """After all files were read: raise the alarm of a damaged copy, or end it if no file is left wrong."""
    details = (await client.mirrors.find(mirror.name)).details
    if details.target is None and details.test is None:  # the cluster's level may be too low to store an outcome
        return

    wrong = result.missing + result.different
    if damage.files and not result.repaired:  # after a repair, the example may be sound
        test = BackupTest(result.same + wrong, damage.files, damage.example, is_of_all=True)
    elif details.test and details.test.wrong and wrong <= result.repaired:
        test = BackupTest(result.same + result.repaired, is_of_all=True)
    else:
        return

    try:
        await client.mirrors.note(mirror, test=test)
    except DFSError as error:
        observer.warn(f"`dfs status` will not show the result of this check: {error.message}", error.hint)


async def _check_folder(
    setup: Setup,
    client: BaseClient,
    mirror: Mirror,
    location: Location,
    state: State,
    repair: bool,
    damage: Damage | None,
) -> Counter[str]:
    route = (await location.fenced(state) if repair else location).route_from(client, mirror.folder, repair)
    found = Check(client, mirror, state, setup.observer, damage)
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
    setup: Setup, client: BaseClient, cluster: str, name: str, top: Location, repair: bool, damage: Damage | None
) -> Counter[str]:
    """Check each bucket of a whole mirror.  One that cannot be checked counts as missing, and the others go on."""
    counts: Counter[str] = Counter()
    left_out = (await client.mirrors.find(name)).details.left_out
    async for usage in client.folders.usage():
        if usage.folder in left_out:
            continue
        source = SourceView.of_bucket(client, usage.folder)
        location = top.below(path_of(usage.folder))
        found = await source.mirrors.find(name)
        mirror = found.mirror
        if not mirror.position:
            counts["pending"] += usage.files
            continue
        try:
            if (state := await location.load()) is None:
                if repair:
                    await source.mirrors.move(mirror, 0, MirrorStep.DOUBT)
                elif damage is not None and found.lag_ms is None and not mirror.round:  # else a round is due
                    damage.add(usage.folder + STATE)
                raise CommandFailed(f"{location.title} has no copy", "after --repair, the next round makes it again")
            check_owner(state, cluster, mirror, location)
            if repair:
                await check_descent(source, name, state)
            counts += await _check_folder(setup, source, mirror, location, state, repair, damage)
        except CommandFailed as error:
            setup.observer.failed(title_of(usage.folder), DFSError(error.message, error.hint))
            counts["missing"] += max(1, usage.files)
    return counts


async def _check_repository(
    setup: Setup, client: BaseClient, name: str, backup: Backup, repair: bool, damage: Damage | None
) -> Counter[str]:
    """Check the files of a repository, and then each bucket against its newest whole snapshot."""
    repository = backup.present
    assert repository is not None
    damaged = await find_damage(repository, setup.transfer.checksum)
    mended = await mend(repository) if repair else None

    counts: Counter[str] = Counter()
    left_out = (await client.mirrors.find(name)).details.left_out
    # A repair may use the reserve, because a full target is not pruned while its newest snapshot lacks a piece.
    async with writing(repository, uses_reserve=True) if repair else nullcontext() as writer:
        async for usage in client.folders.usage():
            if usage.folder not in left_out:
                source = SourceView.of_bucket(client, usage.folder)
                checked = await _check_in_snapshot(setup, source, name, backup, writer, damage)
                counts += Counter(pending=usage.files) if checked is None else checked
        if writer:
            await writer.flush()

    if damaged and not counts["missing"] + counts["different"]:  # no present file shows it
        counts["different"] += damaged
        counts["repaired"] += damaged if mended else 0
        if not mended:
            message = f"it has {count(damaged, 'damaged file')}, which costs none of the present files yet"
            setup.observer.failed(repository.title, ChunkUnreadable(message, "run this again with --repair"))
        if damage is not None:
            damage.add(repository.title)
    if mended and mended.lacking > mended.lacking_in_newest:
        setup.observer.warn("earlier versions of some files are lost, and a restore with --at names them")
    return counts


async def _check_in_snapshot(
    setup: Setup, source: SourceView, name: str, backup: Backup, writer: Writer | None, damage: Damage | None
) -> Counter[str] | None:
    """Check one bucket, and with a writer repair it.  Returns None if it has had no round yet."""
    assert backup.present is not None
    mirror = (await source.mirrors.find(name)).mirror
    await backup.list_snapshots()  # only now, so that the snapshot is no older than the position in the feed
    location = (await backup.as_of(None)).below(path_of(mirror.folder))
    if not mirror.position or (state := await location.load()) is None:
        return None

    route = ToSnapshot(source, setup.transfer, setup.runtime, mirror.folder, backup.present, writer)
    found = Check(source, mirror, state, setup.observer, damage)
    steps = comparison(route, partial(stored_listing, source, mirror.folder), partial(_readable, location), True)
    wrong = found.wrong(steps.changes())
    if writer is None:
        async for _ in wrong:
            pass
        return found.counts

    await route.transfer(wrong, found.repaired, lambda _: None)
    if sum(found.counts[kind] for kind in ("missing", "different", "extra")) > found.counts["repaired"]:
        await source.mirrors.move(mirror, 0, MirrorStep.DOUBT)
    return found.counts


async def _readable(location: SnapshotLocation) -> Listing:
    async for path, entry in location.listing():
        if not isinstance(entry, Gap):
            yield path, entry
