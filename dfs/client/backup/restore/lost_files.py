"""Brings the files that a working cluster cannot read back from a mirror's copy.

Only the bytes come from the copy, and they must have the hashes that the cluster has recorded.  All else is taken from
the lost file: its properties, its time and its lock.  The new file replaces exactly the lost one, in one step, so a
file that somebody has written meanwhile stays.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial

from dfs.client.backup.options import Setup, prefix_of
from dfs.client.backup.repository.nodes import digest_of
from dfs.client.backup.restore.address import Copy, Placement, entry_of, listing_of, open_copy, placement
from dfs.client.backup.restore.pieces import TRY_EARLIER, file_of
from dfs.client.backup.restore.snapshot import Readable, SnapshotLocation
from dfs.client.backup.source.lost import CHECKS_AT_ONCE, OtherBytes, Read, lost_file, verified
from dfs.client.backup.source.views import BucketView, ReplacingView, with_lock_property
from dfs.client.backup.target import past
from dfs.client.backup.target.catalog import path_of
from dfs.client.backup.target.locations import FolderLocation
from dfs.client.base import BaseClient
from dfs.client.errors import ChunkUnreadable, ClusterFull, DFSError, HistoryGone, Unavailable
from dfs.client.many_files.many import Ended, OnFileDone
from dfs.client.progress import Meter
from dfs.client.results import LostResult
from dfs.client.s3_formats.s3_metadata import properties_of
from dfs.client.sync.compare import Change, Entry, Step
from dfs.client.sync.route import READ_LENGTH
from dfs.protocol.messages import ALL_BUCKETS, FileInfo
from dfs.protocol.security.backup_keys import BackupKey
from dfs.protocol.values import CopiesChosenBy, Lock, Provenance
from dfs.runtime.concurrency import batches, for_each, gather
from dfs.runtime.errors import UsageError
from dfs.runtime.locks import locked

LOCK_MARGIN_MS = 5000  # a retention that ends sooner might have ended when the cluster gets it
CHUNKS_AT_ONCE = 2  # of one file; the line to the copy is slower than the cluster

NOT_THERE = "it cannot be read, and the copy does not have it"


async def restore_lost(
    setup: Setup,
    copy: str,
    folder: str | None = None,
    force: bool = False,
    at: str | None = None,
    key: BackupKey | None = None,
) -> LostResult:
    """Restore exactly the files that cannot be read, from the copy of one bucket or of all.  Each file is reported to
    the observer.  Raises DFSError, CommandFailed, UsageError.

    :param folder: ``dfs:FOLDER`` in which the copy's files lie, if that is not where they were mirrored from.
    :param force: where the copy has another version, take that.
    :param at: take the copy as it was at this time, or in this snapshot.
    :param key: opens an encrypted copy.
    """
    setup = setup.with_shared_budget()
    restored = failed = 0

    def ended(end: Ended) -> None:
        nonlocal restored, failed
        restored += end.error is None
        failed += end.error is not None
        setup.observer.ended(end)

    async with setup.folder_cluster() as own, open_copy(setup, copy, at, key, own) as found:
        client = BucketView.of(own)
        meter = Meter(setup.runtime.reactor.seconds, None, setup.observer.progress)
        if found.state.folder != ALL_BUCKETS:
            place = (
                placement(found.path, prefix_of(folder)) if folder else Placement("", found.state.folder, found.path)
            )
            repair = Repair(found.location.within(place.base), client, place.prefix, force, ended, meter.advance)
            await repair.run(_lost_files(setup, client, place.prefix, place.only))
        elif folder:
            hint = "leave the folder out, or add the name of one bucket to the address"
            raise UsageError(f"{found.present.title} is a copy of all buckets", hint)
        else:
            async for usage in client.folders.usage():
                lost = _lost_files(setup, client, usage.folder, "")
                try:
                    location = await _bucket_in(found, usage.folder, at)
                except HistoryGone as error:
                    async for info in lost:
                        ended(Ended(info.name, "", 0, False, ChunkUnreadable(NOT_THERE, error.message)))
                else:
                    await Repair(location, client, usage.folder, force, ended, meter.advance).run(lost)
    return LostResult(restored, failed)


async def _bucket_in(top: Copy, folder: str, at: str | None) -> Readable:
    """The copy of one bucket within that of all.  Raises HistoryGone."""
    if isinstance(top.location, SnapshotLocation):
        return top.location.below(path_of(folder))
    location = top.present.below(path_of(folder))
    return location if at is None else (await past.as_of(location, at))[0]


async def _lost_files(setup: Setup, client: BaseClient, prefix: str, only: str) -> AsyncIterator[FileInfo]:
    checked = 0
    async for batch in batches(listing_of(FolderLocation(setup, client, prefix, ""), only), CHECKS_AT_ONCE):
        checks = (lost_file(client, prefix + path) for path, entry in batch if entry.size)
        for info in filter(None, await gather(setup.runtime.reactor, checks)):
            yield info
        checked += len(batch)
        setup.observer.compared(checked)


class Repair:
    """Replaces the lost files below ``prefix`` with those of a copy.

    :param force: where the copy has another version, take that.
    :param ended: hears of each file.
    :param advance: hears of the bytes that have arrived.
    """

    def __init__(
        self,
        location: Readable,
        client: BaseClient,
        prefix: str,
        force: bool,
        ended: OnFileDone,
        advance: Callable[[int], None] = lambda length: None,
    ) -> None:
        self._setup = location.setup
        self._location = location
        self._client = client
        self._prefix = prefix
        self._force = force
        self._ended = ended
        self._advance = advance
        self._turns = self._setup.route_budget().large_files

    async def run(self, lost: AsyncIterator[FileInfo]) -> None:
        await for_each(self._setup.runtime.reactor, lost, self.restore, self._setup.transfer.at_once)

    async def without_lost(self, steps: AsyncIterator[Step]) -> AsyncIterator[Change]:
        """Restore each lost file that a comparison of the copy with the cluster meets, and yield the other steps.  The
        comparison itself takes a lost file for a good one.
        """
        async for batch in batches(steps, CHECKS_AT_ONCE):
            changes = [step for step in batch if isinstance(step, Change)]
            were_lost = await gather(self._setup.runtime.reactor, map(self._restore_if_lost, changes))
            for change, was_lost in zip(changes, were_lost, strict=True):
                if not was_lost:
                    yield change

    async def _restore_if_lost(self, change: Change) -> bool:
        has_bytes = change.former is not None and change.former.size > 0
        if info := has_bytes and await lost_file(self._client, self._prefix + change.path):
            await self.restore(info)
        return bool(info)

    async def restore(self, info: FileInfo) -> None:
        """Restore one lost file, and report it.  Raises only what would stop all others too."""
        path = info.name.removeprefix(self._prefix)
        try:
            if (listed := await entry_of(self._location, path)) is None:
                raise ChunkUnreadable(NOT_THERE, TRY_EARLIER)
            try:
                await locked(self._turns, partial(self._replace, info, path, listed))
            except OtherBytes as error:
                if not self._force:
                    message = f"it cannot be read, and the copy has another version: {error.message}"
                    raise ChunkUnreadable(message, f"to take that version, add --force. Or, {TRY_EARLIER}") from None
                return await self._take_other_version(info, path, listed)
        except Unavailable, ClusterFull:
            raise
        except DFSError as error:
            return self._ended(Ended(info.name, "", 0, False, error))
        self._ended(Ended(info.name, "", info.size, False, None))

    async def _take_other_version(self, info: FileInfo, path: str, listed: Entry) -> None:
        async def change() -> AsyncIterator[Change]:
            yield Change("copy", path, listed)

        self._setup.observer.warn(f"{self._prefix}{path} cannot be read, and gets the other version that the copy has")
        route = self._location.route_to(ReplacingView.of_file(self._client, info), self._prefix)
        await route.transfer(change(), self._ended, lambda _: None)

    async def _replace(self, info: FileInfo, path: str, listed: Entry) -> None:
        now_ms = round(self._setup.runtime.wall_time() * 1000)
        may_set_time = (await self._client.users.whoami()).user.admin
        provenance = Provenance(max(1, info.created_ms), max(0, now_ms - info.aged_from_ms))

        async with self._reading(path, listed) as read:  # this comes first, because it tells if an object was cut
            if listed.size != info.size:
                raise OtherBytes(f"it has {listed.size} bytes, not {info.size}")
            pieces = verified(self._client, info, read, partial(self._is_copy_of, info, path, listed))
            await self._client.upload(
                b"".join([piece async for piece in pieces]) if info.size <= READ_LENGTH else pieces,
                info.name,
                if_version=info.file_id,
                properties=partial(properties_of, info),  # from a function, so that the ETag is kept
                replication=self._setup.transfer.replication or _chosen_copies(info),
                chunk_size=info.chunk_size if info.count else None,  # the same chunks give the same digest
                parallel=CHUNKS_AT_ONCE,
                lock=_running_lock(info, now_ms),
                provenance=provenance if may_set_time else None,
            )

    async def _is_copy_of(self, info: FileInfo, path: str, listed: Entry) -> bool:
        """Whether the mirror has recorded that it made this copy from this file.  A mirror of all buckets adds the
        lock to a file's properties.
        """
        if isinstance(self._location, SnapshotLocation):
            return file_of(listed).digest == digest_of(info)
        route = self._location.route_from(self._client, self._prefix)
        for mirrored in (info, with_lock_property(info)):
            if await route.is_same(path, Entry(info.size, info=mirrored), listed):
                return True
        return False

    @asynccontextmanager
    async def _reading(self, path: str, listed: Entry) -> AsyncIterator[Read]:
        async with self._location.reading(path, listed) as read:

            async def counted(length: int) -> bytes:
                piece = await read(length)
                self._advance(len(piece))
                return piece

            yield counted


def _chosen_copies(info: FileInfo) -> int | None:
    """The number of copies that a file's writer asked for.  None if the file follows its folder."""
    return info.replication if info.spec and info.spec.copies is CopiesChosenBy.WRITER else None


def _running_lock(info: FileInfo, now_ms: int) -> Lock | None:
    """The lock of a file, without a retention that has ended.  A new file cannot be given one of those."""
    lock = info.lock or Lock()
    if lock.until_ms <= now_ms + LOCK_MARGIN_MS:
        lock = Lock(legal_hold=lock.legal_hold)
    return None if lock == Lock() else lock
