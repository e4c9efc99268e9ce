"""The queue of one disk for the writes and syncs of replica files, of uploads and of healing alike.

A sync beside long writes waits behind them all, and so does every read.  So a disk with slow syncs does one thing at a
time: it writes to one file, or it syncs the *group* of replicas that are whole.  A disk with fast syncs does several
things at once, because there the processor is the limit.  See doc/adr/write-queue.md.

A group is *due* when one of its replicas has waited as long as it may (:class:`Wait`).  Writes that are waiting then
still go first for a short time, so that their replicas join the group.  A full group goes at once.

Invariants:

- One group is published at a time (dfs.chunkserver.store.publishing).
- A replica waits for others only if two of its kind have overlapped lately.  So one that comes alone never waits.
- After a wait in vain, no upload waits for further chunks for a minute.
- A replica has at most one entry at a time, and the server bounds its puts and jobs.  Nobody cancels an entry.
- A wait in this queue is no call on a thread, so it never makes the disk seem to hang.
"""

import math
from collections import Counter, deque
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from enum import Enum, auto
from functools import partial
from typing import Any

from attrs import field, frozen
from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.python.failure import Failure

from dfs.chunkserver.files.writer import ChunkWriter, NewFile
from dfs.chunkserver.store.disk import StoreDisk
from dfs.chunkserver.store.publishing import Publisher
from dfs.protocol.errors import DFSError
from dfs.protocol.interfaces import Block

MAX_GROUP_SIZE = 32  # replicas at which a group is full
MAX_GROUP_BYTES = 32 << 20  # a spinning disk takes several times as long to write these as to sync them
MAX_WRITES = 4  # at once, on a disk with fast syncs

SLOW_SYNC = 0.008
"""Seconds from which a disk's syncs are slow.  A spinning disk needs a rotation at least."""

SAMPLE_COUNT = 5
"""The quickest of so many groups tells how long a sync takes.  A busy processor makes single ones seem slow."""

UPLOAD_DELAY_SYNCS = 8
"""A chunk of an upload waits for its successors as long as so many syncs take.  Writes pass a due group for as long."""

MAX_UPLOAD_DELAY = 0.25  # seconds of either wait, however slow the syncs are
MAX_HEALING_DELAY = 3.0  # seconds
IDLE_TIMEOUT = 1.0  # seconds without a further replica after which a group is due
OVERLAP_WINDOW_SECONDS = 6.0  # after the last overlap, replicas of that kind wait for so long

HOLD_OFF_SECONDS = 60.0
"""Seconds for which no upload waits for further chunks, after one has waited in vain.  Its successors went to other
disks, or its writer could send no more.  The next chunks would fare the same."""


class Wait(Enum):
    """How long a whole replica may wait for others, to share their sync."""

    NONE = auto()  # somebody waits for it, as a client does for the last chunk of its file
    SHORT = auto()  # further chunks of its upload are on their way, but the writer has only a few in flight
    LONG = auto()  # it was healed


@frozen
class _Write:
    """An append that waits for its turn.

    :ivar blocks: those that are still to be verified.
    :ivar verified: fires when the others are.
    """

    writer: ChunkWriter
    blocks: Sequence[Block]
    verified: Deferred[None]
    written: Deferred[None] = field(factory=Deferred)


class WriteQueue:
    """Decides when each write of a replica file runs, and which replicas share a sync.

    :param hold_segments: a context in which small replicas that are added to a segment share one sync.
    """

    def __init__(
        self,
        clock: IReactorTime,
        disk: StoreDisk,
        is_durable: bool,
        hold_segments: Callable[[], AbstractContextManager[None]],
    ) -> None:
        self._clock = clock
        self._disk = disk
        self._hold_segments = hold_segments
        self._sync_times: deque[float] = deque(maxlen=SAMPLE_COUNT)
        self._publisher = Publisher(clock, disk, is_durable, self._sync_times.append)

        self._writes: deque[_Write] = deque()
        self._running_writes = 0
        self._is_publishing = False

        self._group: list[Deferred[Any]] = []
        self._group_bytes = 0
        self._is_awaited = False  # the group has more than healed replicas
        self._deadline = math.inf
        self._last_joined = -math.inf
        self._due_since: float | None = None
        self._files: dict[NewFile, Deferred[None]] = {}  # of replicas whose turn has come

        self._finishing = Counter[Wait]()
        self._overlap_until = dict.fromkeys(Wait, -math.inf)
        self._held_off_until = -math.inf
        self._timer: IDelayedCall | None = None
        self._is_advancing = self._is_stopped = False

    # ---- for writers ------------------------------------------------------------------------------

    def append(self, writer: ChunkWriter, blocks: Sequence[Block]) -> Deferred[None]:
        """Verify blocks, and write them in their turn.  Fails with DFSError."""
        if self._writes or not self._can_write():  # so that the disk need not wait for the hash
            write = _Write(writer, (), self._disk.run(writer.verify, blocks))
        else:
            write = _Write(writer, blocks, succeed(None))
        self._writes.append(write)
        self._advance()
        return write.written

    @contextmanager
    def finishing(self, wait: Wait) -> Iterator[None]:
        """A context from a replica's last write until it is durable.  It shows the queue that replicas overlap."""
        if self._finishing[wait]:
            self._overlap_until[wait] = self._clock.seconds() + OVERLAP_WINDOW_SECONDS
        self._finishing[wait] += 1
        try:
            yield
        finally:
            self._finishing[wait] -= 1

    def join_group[T](
        self, store: Callable[[], Coroutine[Deferred[Any], Any, T]], length: int, wait: Wait
    ) -> Deferred[T]:
        """Add a whole replica of ``length`` bytes to the next group, and call ``store`` when the group's turn has come.

        ``store`` takes its lock and its change number only then, and calls :meth:`publish` or appends to a segment.
        """
        stored: Deferred[T] = Deferred().addCallback(lambda _: Deferred.fromCoroutine(store()))
        now = self._clock.seconds()
        self._group.append(stored)
        self._group_bytes += length
        self._is_awaited |= wait is not Wait.LONG
        self._deadline = min(self._deadline, now + self._delay(wait))
        self._last_joined = now
        self._advance()
        return stored

    def publish(self, file: NewFile) -> Deferred[None]:
        """Make a file durable under its name, with its group, or with the next one if it has missed that.  Fails with
        DFSError.
        """
        published = self._files[file] = Deferred[None]()
        self._advance()
        return published

    def stop(self) -> None:
        """Let no replica wait for others any more.  One that waits uses no thread, so a stopping server would take the
        disk for idle.
        """
        self._is_stopped = True
        self._advance()

    # ---- the rules --------------------------------------------------------------------------------

    @property
    def _sync_time(self) -> float:
        return min(self._sync_times, default=0.0)

    @property
    def _is_slow(self) -> bool:
        return self._sync_time >= SLOW_SYNC

    def _delay(self, wait: Wait) -> float:
        """The seconds for which a replica may wait for others now."""
        now = self._clock.seconds()
        if wait is Wait.NONE or now >= self._overlap_until[wait]:
            return 0.0
        if wait is Wait.LONG:
            return MAX_HEALING_DELAY
        return 0.0 if now < self._held_off_until else self._upload_delay

    def _has_waited_in_vain(self) -> bool:
        """Whether an upload waits at an idle disk, and no replica has come in the second half of its delay."""
        is_idle = not (self._running_writes or self._is_publishing)
        return self._is_awaited and is_idle and self._clock.seconds() >= self._last_joined + self._upload_delay / 2

    @property
    def _upload_delay(self) -> float:
        """The seconds for which an upload may be delayed to save syncs.  Fast ones are not worth saving."""
        return min(MAX_UPLOAD_DELAY, UPLOAD_DELAY_SYNCS * self._sync_time) if self._is_slow else 0.0

    @property
    def _is_full(self) -> bool:
        return len(self._group) >= MAX_GROUP_SIZE or self._group_bytes >= MAX_GROUP_BYTES

    def _is_sync_next(self) -> bool:
        """Whether the group is due, and no write may pass it."""
        if self._is_full or self._files or (self._is_stopped and self._group):
            return True
        if self._due_since is None:
            return False
        return not self._writes or self._clock.seconds() >= self._due_since + self._upload_delay

    def _can_write(self) -> bool:
        if self._is_slow:
            return not (self._running_writes or self._is_publishing)
        return self._running_writes < MAX_WRITES

    def _can_sync(self) -> bool:
        return self._is_sync_next() and not self._is_publishing and not (self._running_writes and self._is_slow)

    # ---- running ----------------------------------------------------------------------------------

    def _advance(self, deliver: Callable[[], None] = lambda: None) -> None:
        """Start whatever may start now.  A call from within is left to the outer one, so that the stack stays flat.

        :param deliver: hands over the result of what has just ended.  It is called first, so that a replica which is
            whole now joins the group before its sync begins.
        """
        was_advancing = self._is_advancing
        self._is_advancing = True
        try:
            deliver()
            while not was_advancing and self._start_next():
                pass
        finally:
            self._is_advancing = was_advancing
        if not was_advancing:
            self._set_timer()

    def _start_next(self) -> bool:
        """Start a sync or a write.  Returns False if neither may start."""
        if self._deadline <= self._clock.seconds():
            self._make_due()
        if self._can_sync():
            self._start_sync()
        elif self._writes and self._can_write():
            self._start_write()
        else:
            return False
        return True

    def _make_due(self) -> None:
        if self._due_since is None:
            self._due_since = self._clock.seconds()

    def _set_timer(self) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        if self._group and self._due_since is None and not self._is_stopped:
            seconds = min(self._deadline, self._last_joined + IDLE_TIMEOUT) - self._clock.seconds()
            self._timer = self._clock.callLater(max(0.0, seconds), self._time_is_over)

    def _time_is_over(self) -> None:
        if self._has_waited_in_vain():
            self._held_off_until = self._clock.seconds() + HOLD_OFF_SECONDS
        self._make_due()
        self._advance()

    def _start_write(self) -> None:
        write = self._writes.popleft()
        self._running_writes += 1
        writing = Deferred.fromCoroutine(self._write(write))
        writing.addBoth(self._write_ended, write.written)  # type: ignore[unused-awaitable]

    async def _write(self, write: _Write) -> None:
        await write.verified
        self._disk.check_writable()  # what waits when a sync fails is not written any more
        await self._disk.run(write.writer.append, write.blocks)

    def _write_ended(self, result: Failure | None, written: Deferred[None]) -> None:
        self._running_writes -= 1
        self._advance(partial(written.callback, result))

    def _start_sync(self) -> None:
        group = self._group
        self._group = []
        self._group_bytes = 0
        self._is_awaited = False
        self._deadline = math.inf
        self._due_since = None
        with self._hold_segments():
            for stored in group:
                stored.callback(None)

        files = self._files
        self._files = {}
        if files:
            self._is_publishing = True
            publishing = Deferred.fromCoroutine(self._publisher.publish(list(files)))
            publishing.addBoth(self._sync_ended, files)  # type: ignore[unused-awaitable]

    def _sync_ended(self, result: dict[NewFile, DFSError] | Failure, files: dict[NewFile, Deferred[None]]) -> None:
        def deliver() -> None:
            for file, published in files.items():
                if (error := result if isinstance(result, Failure) else result.get(file)) is None:
                    published.callback(None)
                else:
                    published.errback(error)

        self._is_publishing = False
        self._advance(deliver)
