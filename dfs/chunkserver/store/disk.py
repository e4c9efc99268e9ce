"""Runs a store's disk calls on threads, stops all writes when the disk fails, and tracks its free space.

Everything here is called on the reactor thread; the disk is touched on threads only.  A call on a thread is never
cancelled, so a file is never used by two threads.

After a failed sync nothing more is written, and the sync is never tried again: the server goes on to serve reads and
says so.  A mark in the folder makes the next start refuse until the machine was restarted (see
dfs.disk.failed_sync).  Nothing is written either while the probe finds the disk read-only or failed (dfs.disk.probe);
that ends when the disk works again.
"""

import errno
from collections.abc import Callable
from typing import Any

from attrs import evolve
from twisted.internet.defer import Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from dfs.chunkserver.errors import Unreadable, dfs_error
from dfs.chunkserver.files.free_space import FreeSpace
from dfs.chunkserver.files.paths import Layout
from dfs.disk import failed_sync
from dfs.disk.errors import MEDIA_ERRORS, DiskError, DiskFull, NotFound, SyncFailed
from dfs.disk.interfaces import IDisk, Space
from dfs.disk.probe import SOUND, SPIN_DOWN_INTERVAL, Condition, DiskState, DiskWatch, describe
from dfs.disk.read_ahead import RecordReadAhead
from dfs.disk.speed import LONG_SYNC, DiskSpeed
from dfs.disk.watermarks import WatermarksOf
from dfs.protocol.errors import DFSError, DiskFailed, ReplicaNotFound
from dfs.runtime.interfaces import Runtime

_log = Logger()

REFUSAL_SECONDS = 60.0
"""Seconds for which a disk that refused a file counts as full."""


class StoreDisk:
    """The store's access to its disk: it runs blocking calls on threads, and tracks failures and free space.

    :ivar files: the file system; its calls block.
    :ivar read_ahead: follows the reads of packed replicas.
    :ivar watch: probes the disk while the server runs.
    :ivar speed: takes the times of these probes.
    :ivar on_failure: called with the reason when a call shows that the disk takes no more writes.
    :ivar on_error: called for each call that failed with an I/O error.
    :ivar on_full: called when a write did not fit.
    :ivar on_short: called each time that the disk is measured, and its file system is below the quarantine's watermark.
    :ivar reclaimable: returns the bytes that compaction could free.
    :ivar is_space_known: whether the disk told its free space when it was last asked.
    """

    def __init__(self, runtime: Runtime, files: IDisk, layout: Layout, node: str, watermarks: WatermarksOf) -> None:
        self.files = files
        self.layout = layout
        self.node = node
        self.read_ahead = RecordReadAhead()
        self.watch: DiskWatch | None = None
        self.speed: DiskSpeed | None = None
        self._failed_sync = self._read_only = ""
        self.on_failure: Callable[[str], None] = lambda reason: None
        self.on_error: Callable[[], None] = lambda: None
        self.on_full: Callable[[], None] = lambda: None
        self.on_short: list[Callable[[], None]] = []
        self.reclaimable: Callable[[], int] = int
        self.free_space = FreeSpace(files, layout.quarantine, watermarks)
        self.is_space_known = True
        self._runtime = runtime
        self._calls: dict[object, float] = {}  # when each began that has not ended
        self._idle: list[Deferred[None]] = []
        self._refused = ("", 0.0)  # why there was no space for a file, and when
        self._measuring: Deferred[None] | None = None

    # ---- threads --------------------------------------------------------------------------------

    def run(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        """Call ``function`` on a thread.  Disk errors become DFSError, and a failed sync stops all writes."""
        call = object()
        self._calls[call] = self._runtime.reactor.seconds()
        return self._runtime.threads.run(self._guarded, function, arguments).addBoth(self._ended, call)

    def with_files(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        """Call ``function`` on a thread like :meth:`run`, with the file system and the folder's layout as its first
        arguments.
        """
        return self.run(function, self.files, self.layout, *arguments)

    def _guarded(self, function: Callable[..., Any], arguments: tuple[Any, ...]) -> Any:
        """
        Call ``function`` on the thread.  A failed sync marks the folder, since what the kernel still shows may not be
        durable.
        """
        try:
            return function(*arguments)
        except SyncFailed:
            failed_sync.leave_mark(self.files, self.layout.root)
            raise
        except NotFound as error:  # without the folder every file seems to be missing
            if self.watch is not None and (gone := self.watch.probe.gone()):
                raise DiskError(error.path, gone.reason, errno.ENODEV) from error
            raise

    def _ended(self, result: Any, call: object) -> Any:
        """Account for a finished disk call, and pass on its result.  A disk error is raised as a DFSError."""
        del self._calls[call]
        error = result.value if isinstance(result, Failure) else None
        if self.free_space.has_refused:
            self.free_space.has_refused = False
            self.on_full()
        if self._idle and not self._calls:
            self._runtime.reactor.callLater(0, self._notify_idle)
        if isinstance(error, Unreadable):
            self.on_error()
        if isinstance(error, NotFound):
            raise ReplicaNotFound(f"{self.node} does not hold this replica", nodes=(self.node,)) from error
        if isinstance(error, DiskError):
            raise self.translate(error) from error
        return result

    def idle(self) -> Deferred[None]:
        """Fires when no disk call is running, so that the folder may be given to another process."""
        waiting: Deferred[None] = Deferred()
        if self._calls:
            self._idle.append(waiting)
        else:
            waiting.callback(None)
        return waiting

    def _notify_idle(self) -> None:
        """
        Wake those waiting for idleness.  This runs a turn after the last call, whose caller may have begun another.
        """
        if self._calls:
            return
        waiting = self._idle
        self._idle = []
        for each in waiting:
            each.callback(None)

    @property
    def waited(self) -> float:
        """For how many seconds the oldest call on a thread has waited for the disk."""
        oldest = next(iter(self._calls.values()), None)
        return 0.0 if oldest is None else float(self._runtime.reactor.seconds() - oldest)

    @property
    def may_sleep(self) -> bool:
        return self.watch is not None and self.watch.interval >= SPIN_DOWN_INTERVAL

    @property
    def has_long_syncs(self) -> bool:
        return self.speed is not None and self.speed.sync_time >= LONG_SYNC

    def entropy(self, length: int) -> bytes:
        """Random bytes, for names that no other file has."""
        return self._runtime.entropy(length)

    # ---- failure --------------------------------------------------------------------------------

    def translate(self, error: DiskError) -> DFSError:
        """Translate a disk error into the error for a peer.  A failed sync or a read-only file system also stops all
        writes.
        """
        if isinstance(error, DiskFull):
            self._refused = (error.reason, self._runtime.reactor.seconds())
        before = self.failure
        if isinstance(error, SyncFailed):
            self._failed_sync = "a sync failed, and what it covered may be lost"
        elif error.errno == errno.EROFS:
            self._read_only = "its file system is mounted read-only"
        if self.failure != before:
            _log.critical("no more writes on this disk: {reason}: {error}", reason=self.failure, error=error)
            self.on_failure(self.failure)
        if error.errno in MEDIA_ERRORS:
            self.on_error()
        return dfs_error(error, self.node)

    @property
    def condition(self) -> Condition:
        """The disk's condition: the worse of what the probe and ordinary calls have found."""
        probed = SOUND if self.watch is None else self.watch.condition
        reason = self._failed_sync or self._read_only
        return Condition(DiskState.READ_ONLY, reason) if reason and probed.state is not DiskState.FAILED else probed

    @property
    def failure(self) -> str:
        """The reason why the disk takes no more writes, or "" if it works."""
        return self.condition.reason

    def probed(self, found: Condition) -> None:
        """Take the result of a probe.  If it could write, the file system no longer counts as read-only."""
        if found.state is DiskState.SOUND:
            self._read_only = ""

    async def check_readable(self) -> None:
        """Probe the disk now.  Raises DiskFailed if it has failed as a whole."""
        if self.watch is not None and (found := await self.watch.check()).state is DiskState.FAILED:
            raise DiskFailed(f"{self.node}: the disk {describe(found)}", nodes=(self.node,))

    def check_writable(self) -> None:
        """Raises DiskFailed once the disk takes no more writes."""
        if self.condition.reason:
            raise DiskFailed(f"{self.node} takes no more writes: its disk failed ({self.failure})", nodes=(self.node,))

    def check_syncs(self) -> None:
        """Raises DiskFailed if a sync has failed.  Unlike what a probe finds, that lasts until the next start."""
        if self._failed_sync:
            self.check_writable()

    # ---- free space -----------------------------------------------------------------------------

    async def space(self) -> Space:
        """The total and free space to report to metadata.  ``free`` includes what compaction could reclaim.  It is 0 if
        the disk has failed, cannot be measured, or takes no new files.

        After the first call this returns the last measurement at once, and starts a new one: a report must not wait for
        threads that a slow disk holds.
        """
        if self._measuring is None or self._measuring.called:
            self._measuring = Deferred.fromCoroutine(self._measure_and_notify())
        if self.free_space.space is None:
            await self.measure()
        space = self.free_space.space
        assert space is not None
        if self.failure or self.refusal:
            return Space(space.total, 0)
        return evolve(space, free=space.free + self._counted_as_free())

    def _counted_as_free(self) -> int:
        """The reclaimable bytes that are reported as free.  They are 0 once compaction falls behind the uploads or
        lacks the space to work, because the leader has to know that this disk is about to refuse uploads.
        """
        space = self.free_space.space
        watermarks = self.free_space.watermarks
        return self.reclaimable() if space is not None and space.free >= watermarks.uploads + watermarks.step else 0

    @property
    def is_short(self) -> bool:
        """Whether free space is so low that the quarantine should be emptied early."""
        return self.is_below(self.free_space.watermarks.quarantine - self._counted_as_free())

    def is_below(self, mark: int) -> bool:
        """Whether the disk works, and had fewer than ``mark`` free bytes when it was last measured."""
        space = self.free_space.space
        return space is not None and space.free < mark and self.is_space_known and not self.failure

    @property
    def refusal(self) -> str:
        """The reason why the disk refuses new files although it has free bytes, such as exhausted inodes or a quota.
        It is "" if the disk has not done so lately.
        """
        space = self.free_space.space
        if space is not None and not space.has_inodes:
            return "no inodes are left"
        reason, at = self._refused
        if not reason or self._runtime.reactor.seconds() - at > REFUSAL_SECONDS:
            return ""
        is_full = space is not None and space.free <= self.free_space.watermarks.uploads
        return "" if is_full else reason

    async def _measure_and_notify(self) -> None:
        await self.measure()
        if self.is_below(self.free_space.watermarks.quarantine):
            for listener in self.on_short:
                listener()

    async def measure(self) -> None:
        free_space = self.free_space
        try:
            if (await self.run(free_space.measure)).free <= free_space.watermarks.uploads:
                self._refused = ("", 0.0)  # the disk was simply full
            self.is_space_known = True
        except DFSError as error:
            if self.is_space_known:
                _log.warn("the free space is not known: {error}", error=error)
            free_space.space = Space(0 if free_space.space is None else free_space.space.total, 0)
            self.is_space_known = False
