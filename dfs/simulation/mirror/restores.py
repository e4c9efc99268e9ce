"""Restores and tests a backup on USB disks, beside its running mirrors, and checks two promises of doc/backups.md.

1. Every change before the printed time is in the backup, each file that existed then comes back, and what passes
   is of one moment (timeline.py).
2. No round gives up a last copy.  A held delete stays until its file is back or the owner confirms.  What a disk has
   given once, it gives again by ``--at`` until it has been plugged in on more days than it keeps its past.
   After ransomware it does so until the owner confirms.

A repository holds nothing back, so each of its snapshots is of one moment.  It gives a held file by ``--at``.

Both are judged by what the owner has done and got back, and never by the records of the mirror.
"""

from collections.abc import Mapping
from contextlib import nullcontext
from datetime import UTC, datetime

from attrs import Factory, define, frozen

from dfs.client.api import Client
from dfs.client.backup.options import Setup
from dfs.client.backup.restore.all_buckets import restore_all
from dfs.client.backup.restore.times import copy_times
from dfs.client.backup.restore.trial import try_restore
from dfs.client.errors import DFSError, HistoryGone
from dfs.client.many_files.many import Ended
from dfs.client.results import RestoreResult, TrialResult
from dfs.client.sync.observer import SyncObserver
from dfs.protocol.security.backup_keys import BackupKey
from dfs.runtime.concurrency import gather
from dfs.runtime.errors import CommandFailed
from dfs.simulation.mirror.folder import Tree, paths_of
from dfs.simulation.mirror.sites import DAY, TRANSFER, Sites
from dfs.simulation.mirror.timeline import Claim, Timeline
from dfs.simulation.mirror.usb import MOUNT_POINT, UsbSocket
from dfs.simulation.world.disk import SimulatedDisk

BUCKETS = ("a/", "b/", "")


@frozen
class Proof:
    """A restore that ended at the time ``at``, and had every change until then.

    :ivar changed_at: when the last of those changes was acknowledged.
    :ivar holding: as the disk had them.
    """

    at: float
    changed_at: float
    holding: frozenset[str]


@define(eq=False)
class BackupDisk:
    """A disk, and what its owner knows of it.

    :ivar name: of its mirror.
    :ivar days: those on which it was plugged in.
    :ivar held: the files of a mass delete that it must keep.  They were there at the time ``held_at``.
    :ivar holding: the buckets whose deletes it may hold back.
    """

    name: str
    disk: SimulatedDisk
    days: set[int] = Factory(set)
    held: dict[str, bytes] = Factory(dict)
    held_at: float = 0.0
    holding: set[str] = Factory(set)
    proofs: list[Proof] = Factory(list)


class _Failures(SyncObserver):
    """Collects what a restore names as failed."""

    def __init__(self) -> None:
        self.errors: dict[str, DFSError] = {}

    def ended(self, end: Ended) -> None:
        if end.error is not None:
            self.failed(end.name, end.error)

    def failed(self, name: str, error: DFSError) -> None:
        self.errors[name] = error


class Restores:
    """Restores into the target cluster of the sites, which is emptied each time.

    :param socket: that of the mirrors.  A disk that is not in it is read at another machine.
    :param kept_days: for how many days of use a disk keeps its past.
    """

    def __init__(
        self, sites: Sites, timeline: Timeline, socket: UsbSocket, key: BackupKey, kept_days: int, is_repository: bool
    ) -> None:
        self._is_repository = is_repository
        self._sites = sites
        self._timeline = timeline
        self._socket = socket
        self._key = key
        self._kept_days = kept_days
        self._now = sites.laptop.wall_time

    def setup(self, client: Client, disk: BackupDisk, observer: SyncObserver | None = None) -> Setup:
        """The setup of a command that works with this cluster and this disk."""
        socket = self._socket
        if socket.disk is not disk.disk:
            socket = UsbSocket(self._sites.world.random("other machine"), self._now)
            socket.plug_in(disk.disk)
        clients = (lambda: nullcontext(client),) * 2
        runtime = self._sites.laptop.runtime
        return Setup(runtime, *clients, transfer=TRANSFER, observer=observer or SyncObserver(), drives=socket)

    def _holding(self, disk: BackupDisk) -> frozenset[str]:
        return frozenset(() if self._is_repository else disk.holding)

    async def check_present(self, disk: BackupDisk, is_current: bool = False) -> None:
        """Restore the disk as it is.

        :param is_current: the status has said so, and the restore must pass with every change.
        """
        sites = self._sites
        what = f"a restore from {disk.name}"
        result, restored, failed = await self._restore(disk, None)
        claim = _claim_of(result, self._now(), result.is_complete, self._holding(disk))
        sites.operations["restore from a disk" if result.is_complete else "restore that fails"] += 1
        for fault in self._timeline.faults_of_restore(claim, restored, failed):
            sites.check(False, f"{what} {fault}")

        if disk.held:
            _, kept, named = (
                await self._restore(disk, disk.held_at) if self._is_repository else (result, restored, failed)
            )
            lost = sorted(name for name, content in disk.held.items() if kept.get(name) != content)
            sites.operations["held"] += 1
            sites.check(set(lost) <= set(named), f"{what} lacks {lost}, whose delete nobody has confirmed")

        if is_current:
            sites.check(result.is_complete, f"{what}, which is current, fails: {result} {failed}")
            sites.check(restored == self._timeline.tree, f"{what}, which is current, gives {sorted(restored)}")
        if result.is_complete and min(claim.times.values()) > self._timeline.changed_at:
            disk.proofs.append(Proof(self._now(), self._timeline.changed_at, self._holding(disk)))

    async def check_last_moment(self, disk: BackupDisk) -> None:
        """Restore with ``--at now``, as a restore that has failed advises."""
        result, restored, failed = await self._restore(disk, self._now())
        self._sites.operations["restore of the last moment"] += 1
        self._sites.check(result.is_complete, f"--at now fails on {disk.name}: {result} {failed}")
        claim = _claim_of(result, self._now(), result.is_complete, self._holding(disk))
        for fault in self._timeline.faults_of_restore(claim, restored, failed):
            self._sites.check(False, f"--at now on {disk.name} {fault}")

    async def check_past(self, disk: BackupDisk, proof: Proof, is_pinned: bool = False) -> None:
        """Restore the disk as it was.  Once its time is over that may fail, but must not pass with other files.

        :param is_pinned: ransomware has come since, and nobody has confirmed that.  So its time is never over.
        """
        sites = self._sites
        what = f"a restore from {disk.name} at {proof.at:.3f}"
        days = sum(day > proof.at // DAY for day in disk.days)
        try:
            result, restored, failed = await self._restore(disk, proof.at)
        except HistoryGone as error:
            reason = str(error)
        else:
            reason = "" if result.is_complete else f"{result} {failed}"
            if self._is_repository and (result.time_ms or 0) / 1000 < proof.changed_at:
                reason = f"it gives an earlier snapshot, which is held, and says so: {result}"

        if reason:
            sites.operations["expired"] += 1
            is_over = days > self._kept_days
            if self._is_repository:  # it goes by the hour, and a mirror by whole days
                is_over = days >= self._kept_days and self._now() >= proof.at + self._kept_days * DAY
            sites.check(
                is_over and not is_pinned, f"{what} fails after {days} of {self._kept_days} days of use: {reason}"
            )
            return
        sites.operations["restore of the past"] += 1
        claim = Claim(dict.fromkeys(BUCKETS, proof.changed_at + 1e-6), proof.at, True, proof.holding)
        for fault in self._timeline.faults_of_restore(claim, restored):
            sites.check(False, f"{what} {fault}")

    async def check_every_snapshot(self, disk: BackupDisk) -> None:
        """Restore each time that a repository lists.  Call it while the mirror is current, so that none is pruned."""
        sites = self._sites
        for listed in await copy_times(self.setup(sites.copies, disk), MOUNT_POINT, True, self._key):
            at = datetime.fromisoformat(listed.at).timestamp()
            result, restored, failed = await self._restore(disk, at)
            sites.operations["restore of a snapshot"] += 1
            what = f"the snapshot of {disk.name} at {listed.at}"
            sites.check(result.is_complete, f"{what} fails: {result} {failed}")
            for fault in self._timeline.faults_of_restore(_claim_of(result, at, True), restored):
                sites.check(False, f"{what} {fault}")

    async def check_test(self, disk: BackupDisk) -> None:
        """Test the disk while the mirrors stand still, so that the counts of the test are of one state of the disk."""
        sites = self._sites
        sites.mirror.host.pause(0.5)
        renames, pluggings = self._socket.renames, self._socket.pluggings
        try:
            result = await try_restore(self.setup(sites.copies, disk), MOUNT_POINT, self._key)
        except DFSError, CommandFailed:
            if pluggings == self._socket.pluggings:
                raise
            return
        sites.operations["test of a disk" if result.has_passed else "test that fails"] += 1
        is_undisturbed = (renames, pluggings) == (self._socket.renames, self._socket.pluggings)
        if result.has_passed and is_undisturbed and not self._holding(disk):
            is_true = self._timeline.explains_test(_claim_of(result, self._now(), True), result.files, result.bytes)
            sites.check(is_true, f"a test of {disk.name} passes with files of no moment since its time: {result}")

    async def _restore(self, disk: BackupDisk, at: float | None) -> tuple[RestoreResult, Tree, Mapping[str, DFSError]]:
        """Returns the result, the files, and the errors by name.  It begins anew if the disk's machine went down."""
        copies = self._sites.copies
        reactor = self._sites.laptop.reactor
        when = None if at is None else time_text(at)
        while True:
            pluggings = self._socket.pluggings
            observer = _Failures()
            try:
                result = await restore_all(self.setup(copies, disk, observer), MOUNT_POINT, self._key, at=when)
            except DFSError, CommandFailed:
                if pluggings == self._socket.pluggings:
                    raise
            is_undisturbed = pluggings == self._socket.pluggings

            names = await paths_of(copies, "")
            contents = await gather(reactor, map(copies.read, names))
            await gather(reactor, map(copies.delete, names))
            if is_undisturbed:
                self._sites.world.note(f"restored {disk.name} at {when}: {result} {names} {list(observer.errors)}")
                return result, dict(zip(names, contents, strict=True)), observer.errors


def time_text(time: float) -> str:
    """A wall time as ``--at`` takes it."""
    return datetime.fromtimestamp(time, UTC).isoformat()


def _claim_of(
    result: RestoreResult | TrialResult, until: float, is_complete: bool, holding: frozenset[str] = frozenset()
) -> Claim:
    """A bucket that is not named as lagging is at least as new as all that are."""
    newest_ms = max([result.time_ms or 0, *result.lagging.values()])
    times = {each: result.lagging.get(each, newest_ms) / 1000 for each in BUCKETS}
    return Claim(times, until, is_complete, holding, result.time_ms / 1000 if result.time_ms else None)
