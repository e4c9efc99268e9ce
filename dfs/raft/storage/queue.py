"""Group commit for the log: while one sync runs, the next Readys gather and become one batch.

Order is everything here: Readys are made durable in their order, and their
``messages_after`` leave in their order, each only when it and all before it are
durable.  Memory is bounded by the core's limits: it takes no more
proposals than ``uncommitted_bytes``, and a follower's leader no more than its window.

A full disk is treated as a write that hangs.  The batch is kept and retried every second while space is freed.  A
leader hands over unless too many of the others are full too.  Any other error is fatal.
"""

from collections import deque
from collections.abc import Callable, Sequence
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from dfs.raft.core.types import Ready
from dfs.raft.messages import Entry
from dfs.raft.storage.segment import NoSpace
from dfs.raft.storage.storage import LogStorage, Write
from dfs.runtime.concurrency import when
from dfs.runtime.interfaces import ISerialExecutor

_log = Logger()

BATCH_LENGTH = 16 << 20
"""Bytes of entries that end a batch: the next Readys go into the next one."""
RETRY_DELAY = 1.0
MAX_WAITING_READYS = 256  # Readys
_NOT_WRITTEN = sentinel("_NOT_WRITTEN")


def merge(readys: Sequence[Ready]) -> Write:
    """Merge the writes of successive Readys into one transaction."""
    hard = None
    reset = None
    configuration = b""
    cut = None
    entries: list[Entry] = []
    for ready in readys:
        hard = ready.hard_state or hard
        if ready.reset_to is not None:
            reset = ready.reset_to
            configuration = ready.reset_configuration
            cut = None
            entries = []
        if ready.truncate_from is not None:
            while entries and entries[-1].index >= ready.truncate_from:
                entries.pop()
            if not entries:
                cut = ready.truncate_from if cut is None else min(cut, ready.truncate_from)
        entries.extend(ready.entries)
    return Write(hard, reset, cut, tuple(entries), readys[-1].commit_index, configuration)


class StorageQueue:
    """Writes Readys to the storage in order, and batches those that arrive during a sync.  Used on the reactor thread;
    the storage is called on the executor.

    :param durable: called with each Ready, in order, when it is durable.
    :param failed: called once with the Failure that ends the storage.
    :param full: called at each attempt that found the disk full.
    :ivar is_full: the present write waits for space.
    :ivar rested: for how many seconds nothing had been written when the present write began.
    """

    def __init__(
        self,
        executor: ISerialExecutor,
        storage: LogStorage,
        clock: IReactorTime,
        durable: Callable[[Ready], None],
        failed: Callable[[Failure], None],
        full: Callable[[], None],
    ) -> None:
        self._executor = executor
        self._storage = storage
        self._clock = clock
        self._durable = durable
        self._failed = failed
        self._full = full
        self._waiting: list[Ready] = []
        self._writing: list[Ready] = []
        self._since: float | None = None
        self._retry: IDelayedCall | None = None
        self.is_full = False
        self.rested = 0.0
        self._written_at = clock.seconds()
        self._idle_waiters: list[Deferred[None]] = []
        self._submitted = 0
        self._reported = 0
        self._barriers: deque[tuple[int, Callable[[], None]]] = deque()
        self.stopped = False

    @property
    def idle(self) -> bool:
        """Whether no write is running or queued."""
        return not self._writing and not self._waiting

    def outstanding(self) -> float:
        """For how many seconds the current write has been waiting for the disk, or 0 if there is none."""
        return self._clock.seconds() - self._since if self._since is not None else 0.0

    def submit(self, ready: Ready) -> None:
        """
        Persist a Ready after all earlier ones, then report it.  If a hung or full disk has filled the queue, a Ready
        with only messages is dropped, as the network might drop them.
        """
        if not ready.writes and len(self._waiting) >= MAX_WAITING_READYS:
            return
        self._submitted += 1
        self._waiting.append(ready)
        self._begin()

    def after_all(self, call: Callable[[], None]) -> None:
        """Call ``call`` once every Ready submitted so far is durable.  It is never called if the queue stops first."""
        if self._reported == self._submitted and not self.stopped:
            call()
        else:
            self._barriers.append((self._submitted, call))

    def run(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        """Call ``function`` on the storage's executor, after the write in progress.  A failure of the storage there is
        final too.
        """
        return self._executor.run(function, *arguments)

    def when_idle(self) -> Deferred[None]:
        """Fires when nothing is being written any more."""
        waiter: Deferred[None] = Deferred()
        self._idle_waiters.append(waiter)
        self._notify_idle()
        return waiter

    def stop(self) -> None:
        """Drop the queued writes.  A write in progress runs to its end."""
        self.stopped = True
        self._waiting.clear()
        self._barriers.clear()
        if self._retry is not None:
            self._retry.cancel()
            self._retry = None
            self._writing.clear()
        self._notify_idle()

    def _begin(self) -> None:
        while self._waiting and not self._writing and not self.stopped:
            self._writing = self._take()
            if any(ready.writes for ready in self._writing):
                self._since = self._clock.seconds()
                self.rested = self._since - self._written_at
                self._write()
            else:
                self._report()

    def _take(self) -> list[Ready]:
        """Take the queued Readys for the next batch.  A Ready that resets the log always starts a new batch."""
        length = 0
        for count, ready in enumerate(self._waiting):
            if count and (length >= BATCH_LENGTH or ready.reset_to is not None):
                break
            length += sum(len(entry.encoded) for entry in ready.entries)
        else:
            count = len(self._waiting)
        taken = self._waiting[:count]
        self._waiting = self._waiting[count:]
        return taken

    def _write(self) -> None:
        self._retry = None
        done = self._executor.run(self._storage.write, merge(self._writing)).addErrback(self._not_written)
        when(done, self._written, self._failed)

    def _written(self, result: object) -> None:
        if result is _NOT_WRITTEN:
            return
        self._since = None
        self.is_full = False
        self._written_at = self._clock.seconds()
        self._report()
        self._begin()

    def _report(self) -> None:
        """Report each Ready of the finished batch as durable, in order, and make the calls that waited for them."""
        written = self._writing
        self._writing = []
        for ready in written:
            if self.stopped:
                break
            self._reported += 1
            self._durable(ready)
        while self._barriers and self._barriers[0][0] <= self._reported:
            self._barriers.popleft()[1]()
        self._notify_idle()

    def _not_written(self, failure: Failure) -> object:
        if failure.check(NoSpace) is None or self.stopped:
            self._writing.clear()
            self._notify_idle()
            self._failed(failure)
            return _NOT_WRITTEN
        if not self.is_full:
            _log.error("the disk is full; nothing is acknowledged until there is room: {reason}", reason=failure.value)
        self.is_full = True
        self._retry = self._clock.callLater(RETRY_DELAY, self._write)
        self._full()
        return _NOT_WRITTEN

    def _notify_idle(self) -> None:
        if not self._writing:
            waiters = self._idle_waiters
            self._idle_waiters = []
            for waiter in waiters:
                waiter.callback(None)
