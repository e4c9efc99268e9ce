"""Log compaction: decides when the state machine is synced (a checkpoint), and how much of the log is then discarded.

Of what is durable in the state machine, the log keeps:

- its last ``trailing_length`` bytes, so that any new leader can feed a member that is a little behind;
- on the leader, what a lagging or absent member needs, up to :attr:`Compactor.backlog` bytes;
- on every member, what follows the newest backup of the state machine, as far as :class:`IBackupLog` allows;
- whatever a snapshot transfer will need, however long that takes.

It keeps no more, because a start reads the whole log.  A log that falls idle gets a commit marker, so that damage to
its last entries is seen.
"""

from collections.abc import Callable
from typing import Any, Protocol

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from dfs.raft.apply import Applier
from dfs.raft.config import NodeConfig
from dfs.raft.core import RaftCore
from dfs.raft.core.types import SnapshotMark
from dfs.raft.snapshot_sender import SnapshotSender
from dfs.raft.storage.queue import StorageQueue
from dfs.raft.storage.segment import NoSpace
from dfs.raft.storage.storage import LogStorage
from dfs.runtime.concurrency import when

IDLE_TIME = 1.0
"""Seconds without a new commit after which the log is idle."""


class IBackupLog(Protocol):
    """Tells the compactor how much log to keep, so that a lost state machine can be rebuilt from its backup."""

    def index(self) -> int:
        """The last entry that the newest backup covers; 0 without one.  Called on the executor of the state machine."""

    def max_length(self) -> int:
        """How many bytes of log may be kept for the backup now."""

    def due_length(self) -> int:
        """The bytes of log after which a new backup is wanted.  If that exceeds :meth:`max_length`, a log that has
        outrun the backup keeps nothing for it.
        """


class Compactor:
    """Decides when the log is compacted.  Used on the reactor thread.

    :ivar backlog: returns how many bytes of log the disk can spare for lagging members.
    :ivar backup: None if nobody makes backups.
    """

    def __init__(
        self,
        core: RaftCore,
        storage: LogStorage,
        executor: StorageQueue,
        applier: Applier,
        sender: SnapshotSender,
        config: NodeConfig,
        seconds: Callable[[], float],
        durable_index: int,
        failed: Callable[[Failure], None],
    ) -> None:
        self._core = core
        self._storage = storage
        self._executor = executor
        self._applier = applier
        self._sender = sender
        self.backlog: Callable[[], int] = int
        self.backup: IBackupLog | None = None
        self._allowed = 0  # bytes, at the last compaction; 0 if that kept nothing for the backup
        self._stale_index = 0
        self._config = config
        self._seconds = seconds
        self._failed = failed
        self._durable_index = durable_index
        self._boundary = storage.base.index
        self._applied_since = 0
        self._synced_at = self._applied_at = seconds()
        self._busy = False
        self._marked = core.commit_index
        self._seen_commit = core.commit_index
        self._seen_at = seconds()

    def applied(self, count: int) -> None:
        """Record that ``count`` more entries were applied."""
        self._applied_since += count
        self._applied_at = self._seconds()

    def installed(self, index: int) -> None:
        """Record that a snapshot at ``index`` was installed, so that the state machine is durable and the log begins
        there.
        """
        self._durable_index = max(self._durable_index, index)
        self._boundary = max(self._boundary, index)

    @property
    def reach(self) -> tuple[int, int]:
        """Two log indexes that tell how far back the log serves backups; see RaftNode.reach."""
        if self.backup is None:
            return 0, 0
        return self._boundary, self._stale_index if self._stale_index > self._boundary else 0

    def tick(self) -> None:
        """Sync the state machine and compact the log, or write a commit marker, if that is due."""
        now = self._seconds()
        if self._core.commit_index != self._seen_commit:
            self._seen_commit = self._core.commit_index
            self._seen_at = now
        elif self._seen_commit > self._marked and now - self._seen_at >= IDLE_TIME and self._executor.idle:
            self._marked = self._seen_commit
            self._watch(self._executor.run(self._storage.mark_commit, self._marked))

        interval = self._config.sync_interval
        due = now - self._synced_at >= interval or now - self._applied_at >= interval / 2  # so that disks rest sooner
        if not self._busy and self._applied_since and (due or self._applied_since >= self._config.sync_entries):
            self._begin(has_free_space=True)
        elif self._allowed and self.backup and not self._busy and self.backup.max_length() < self._allowed // 2:
            self._begin(has_free_space=True)  # another program fills the disk of an idle member

    def disk_full(self) -> None:
        """Free space for a log whose disk is full: sync the state machine, and discard all entries that may go."""
        if not self._busy:
            self._begin(has_free_space=False)

    def _begin(self, has_free_space: bool) -> None:
        self._busy = True
        self._applied_since = self._allowed = 0
        self._synced_at = self._seconds()
        self._watch(Deferred.fromCoroutine(self._sync_and_compact(has_free_space)))

    async def _sync_and_compact(self, has_free_space: bool) -> None:
        try:
            self._durable_index = max(self._durable_index, await self._applier.run(self._applier.machine.sync))
            index = await self._last_unneeded() if has_free_space else self._durable_index
            index = min(index, self._core.keep_from(for_late=has_free_space) - 1, self._core.applied_index)
            term = self._core.term_at(index) if index > self._boundary else None
            if term is None or self._executor.stopped:
                return
            mark = SnapshotMark(index, term)
            self._boundary = index
            await self._executor.run(self._storage.compact, mark, self._core.configuration_at(index))
            if not self._executor.stopped:
                self._core.compacted(mark)
        finally:
            self._busy = False

    async def _last_unneeded(self) -> int:
        """The last entry that can be discarded, given what lagging members, the backup and a parked transfer need.
        Transfers in progress are not considered.
        """
        config = self._config
        backup = self.backup
        backed_up: int = await self._applier.run(backup.index) if backup and not self._executor.stopped else 0
        if self._executor.stopped:
            return 0

        spared = self.backlog() if self._core.lagging_from() <= self._durable_index else 0
        lengths = (backup.max_length(), max(backup.due_length(), config.trailing_length)) if backup else ()
        ends: list[int] = await self._executor.run(self._before_last, config.trailing_length, spared, *lengths)

        trailing, backlog = ends[:2]
        index = min(self._durable_index, trailing, max(backlog, self._core.lagging_from() - 1))
        if lengths:
            max_length, due = lengths
            oldest, self._stale_index = ends[2:]
            covered = max(0, backed_up - 1)  # the backup's last entry stays, to prove that it fits the log
            if (oldest <= covered or due <= max_length) and max(oldest, covered) < index:
                index = max(oldest, covered)
                self._allowed = max_length

        if config.trailing_entries is not None:
            index = max(index, self._durable_index - config.trailing_entries)
        parked = self._sender.parked_index
        return index if parked is None else min(index, parked)

    def _before_last(self, *lengths: int) -> list[int]:
        """Call the storage's ``before_last`` for each length.  Runs on the executor."""
        return [self._storage.before_last(length) for length in lengths]

    def _watch(self, done: Deferred[Any]) -> None:
        when(done, lambda _: None, self._ended)

    def _ended(self, failure: Failure) -> None:
        """Handle a failed compaction or commit marker.  A full disk is not fatal, and the marker is written once there
        is space.
        """
        if failure.check(NoSpace) is not None:
            self._marked = self._storage.commit_index
        elif not self._executor.stopped:
            self._failed(failure)
