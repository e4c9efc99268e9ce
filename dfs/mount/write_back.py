"""Stores the changes of ``dfs mount --write-back`` a moment after their calls have returned (doc/adr/mount.md).

The changes wait in one queue.  A round takes them and begins many at once, so that the client puts them into batches.
Only one round runs at a time.  dfs.mount.waiting has the order within it.

Invariants:

- a change that destroys stored bytes follows all earlier files, and is given up if a file cannot be stored;
- a call that changes the cluster itself, and must not pass what waits, first calls :meth:`WriteBack.store_all`;
- a round takes neither a turn nor the rename gate, so any request may wait for it, unless that holds a file's lock;
- the inode of a waiting change is dirty or removed.  It stays known, with the folders above it.

A change that fails leaves a file among the local copies, which status reports (dfs.mount.kept_copies).  That is its
bytes, or else a note.  For a while the calls then wait for the cluster again, so that programs hear of their errors.
"""

import errno
import math
import stat as modes
import time
from collections import OrderedDict, deque
from collections.abc import Callable, Hashable, Sequence
from itertools import batched, count

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall

from dfs.client.errors import DFSError, FileExists, FileNotFound, LocalFileError, PreconditionFailed, Unavailable
from dfs.disk.errors import DiskError
from dfs.mount.inodes import Inode, Inodes, refusal
from dfs.mount.local_copy import CopyFolder, LocalCopy
from dfs.mount.waiting import Change, Kind, folders_above, ripe, stages, succeed
from dfs.protocol.limits import MAX_TOGETHER
from dfs.runtime.concurrency import pause
from dfs.runtime.timeout import result_within

DELAY = 0.25  # seconds that the oldest change waits for others
MIN_AGE = 0.1  # seconds in which a file may still get its attributes and its last name
MAX_AGE = 2.0  # seconds of the oldest change, from which calls wait again
MAX_CHANGES = 1024  # each file has a descriptor, and may have a claim
MAX_BYTES = 64 << 20
MAX_SIZE = 4 << 20  # bytes of a file whose ``close`` does not wait
MAX_READ = 1 << 16  # names of which it is remembered that they were read
SUSPENSION = 60.0  # seconds after a failure in which no change is put off
OUTAGE_POLL_INTERVAL = 1.0
NOTE = "not-stored.txt"  # the beginning of a note's name


class GivenUp(LocalFileError):
    """A change was not tried, because a file before it could not be stored."""


class WriteBack:
    """The waiting changes of a mount.  Without the flag there never are any.

    :param obstacle: gives the reason if the cluster has been away for longer than a call waits, and otherwise "".
    :param warn: takes a message for the user.
    """

    def __init__(
        self, is_on: bool, inodes: Inodes, copies: CopyFolder, obstacle: Callable[[], str], warn: Callable[[str], None]
    ) -> None:
        self._inodes = inodes
        self._reactor = inodes.reactor
        self._copies = copies
        self._obstacle = obstacle
        self._warn = warn
        self._is_on = is_on
        self._suspended_until = -math.inf
        self._read = OrderedDict[int, None]()  # hashes of the names that programs have read, the latest last

        self._queue: dict[Hashable, Change] = {}
        self._round: dict[Hashable, Change] = {}  # those of the running round that have not ended
        self._is_storing = False
        self._timer: IDelayedCall | None = None
        self._numbers = count(1)
        self._last = 0  # the number of the newest change
        self._wanted = 0  # the number up to which somebody waits for the changes
        self._oldest: Change | None = None  # as of the last round's end
        self._bytes = 0

        self._waiters: dict[Deferred[None], None] = {}  # for the end of a round
        self._afterwards: deque[tuple[int, Callable[[], None]]] = deque()
        self._failures = 0
        self._unreported: deque[str] = deque(maxlen=MAX_CHANGES)  # failed names, until a folder's ``fsync`` tells
        self._failed_files: deque[str] = deque(maxlen=MAX_CHANGES)  # and until the file's own ``fsync`` does

    @property
    def takes_changes(self) -> bool:
        return self._is_on and self._reactor.seconds() >= self._suspended_until

    @property
    def is_idle(self) -> bool:
        return self._oldest is None

    @property
    def has_deletes(self) -> bool:
        return any(each.kind is Kind.DELETE for each in (*self._queue.values(), *self._round.values()))

    def has(self, key: Hashable) -> bool:
        """Whether a change of this key waits, or is being stored."""
        return key in self._queue or key in self._round

    def queued(self, key: Hashable) -> Change | None:
        """The change of this key, if it may still be altered: no round has taken one."""
        return None if key in self._round else self._queue.get(key)

    def deleted(self, folder: Inode, part: str) -> Inode | None:
        """The inode whose delete under this name has not ended."""
        change = self._queue.get((folder, part)) or self._round.get((folder, part))
        return None if change is None else change.inode

    def note_read(self, inode: Inode) -> None:
        """Note that a program reads a file, and so may copy it."""
        if self._is_on:
            self._read[key := hash(inode.name)] = None
            self._read.move_to_end(key)
            if len(self._read) > MAX_READ:
                self._read.popitem(last=False)

    def would_miss_read(self, inode: Inode) -> bool:
        """Whether the kernel has pages of a file that does not count as read.  It must drop them at an ``open``."""
        return self._is_on and inode.cached > 0 and hash(inode.name) not in self._read

    def replaces_read(self, inode: Inode) -> bool:
        """Whether the store of a file would replace bytes of which a waiting file may be the copy."""
        return bool(inode.version and self._read) and hash(inode.name) in self._read

    # ---- adding

    def add(self, change: Change) -> None:
        """Put a change off.  It is joined with one of its key in the queue.  Also call :meth:`wait_for_room`."""
        if (former := self._queue.get(change.key)) is not None:
            self._bytes += change.size - former.size
            former.size = change.size
            former.destroys |= change.destroys
            if change.needs_earlier or change.destroys:
                self.move_to_end(former)
            return

        change.needs_earlier |= change.destroys
        change.number = self._last = next(self._numbers)
        change.added_at = self._reactor.seconds()
        self._queue[change.key] = change
        self._oldest = self._oldest or change
        self._bytes += change.size
        self.pin(change)
        self._schedule()

    def move_to_end(self, change: Change) -> None:
        """Let a change in the queue follow all others."""
        change.needs_earlier = True
        self._queue[change.key] = self._queue.pop(change.key)

    def pin(self, change: Change) -> None:
        """Keep a change's inode and the folders above it known, as if the kernel had looked them up once more."""
        inodes = [change.inode, *folders_above(change.inode)]
        for inode in inodes:
            inode.lookups += 1
        self._unpin(change)
        change.pinned = inodes

    def _unpin(self, change: Change) -> None:
        for inode in change.pinned:
            if inode.number in self._inodes.known:  # a look-up may have replaced a folder above it
                self._inodes.forget(inode.number, 1)

    def replaceable(self, folder: Inode, part: str) -> Change | None:
        """The delete under this name, if a new file can do its work.  A large file's space may be needed first."""
        if (change := self._queue.get((folder, part))) is None:
            return None
        inode = change.inode
        is_plain = inode.type == modes.S_IFREG and inode.dentry.stored_part is None
        return change if is_plain and inode.size <= MAX_SIZE else None

    def take_over(self, inode: Inode, folder: Inode, part: str) -> None:
        """Let a new file replace the one whose delete waits under this name, if there is one."""
        if (change := self.replaceable(folder, part)) is not None:
            succeed(inode, change.inode)
            folder.leaving.remove(part)
            del self._queue[change.key]
            self._unpin(change)

    def afterwards(self, action: Callable[[], None]) -> None:
        """Call ``action`` when all changes up to now have ended."""
        if self.is_idle:
            action()
        else:
            self._afterwards.append((self._last, action))

    # ---- waiting

    async def wait_for_room(self, is_patient: bool = False) -> None:
        """Wait while too much is put off, or for too long.  Raises Unavailable, unless the caller ``is_patient``."""
        while (oldest := self._oldest) and (self._is_full(1.0) or self._reactor.seconds() - oldest.added_at >= MAX_AGE):
            await self._next_end(is_patient)

    async def store_all(self, is_patient: bool = False) -> None:
        """Store the changes up to now.  Raises Unavailable, unless the caller ``is_patient``."""
        wanted = self._wanted = self._last
        while self._oldest is not None and self._oldest.number <= wanted:
            self._schedule()
            await self._next_end(is_patient)

    async def store_before(self) -> None:
        """Store the changes up to now, before a call that takes a name away.  Raises EIO if one fails, because the call
        may rely on it.  Raises Unavailable.
        """
        failures = self._failures
        await self.store_all()
        if self._failures != failures:
            raise refusal(errno.EIO)

    async def sync(self, folder: str) -> None:
        """Store all changes.  Raises EIO, once, if one below this folder has failed."""
        await self.store_all(is_patient=True)
        if failed := [name for name in self._unreported if name.startswith(folder)]:
            for name in failed:
                self._unreported.remove(name)
            raise refusal(errno.EIO)

    def take_failure(self, name: str) -> bool:
        """Whether a late store of this file has failed since the last call."""
        has_failed = name in self._failed_files
        if has_failed:
            self._failed_files.remove(name)
        return has_failed

    async def _next_end(self, is_patient: bool) -> None:
        """Wait for the end of a round, or for a moment."""
        if not is_patient and (reason := self._obstacle()):
            raise Unavailable(f"earlier changes still wait: {reason}", "check `dfs status`")
        waiter = Deferred[None](self._waiters.pop)
        self._waiters[waiter] = None
        await result_within(self._reactor, OUTAGE_POLL_INTERVAL, waiter)

    def _is_full(self, share: float) -> bool:
        changes = len(self._queue) + len(self._round) + len(self._afterwards)
        return changes >= MAX_CHANGES * share or self._bytes >= MAX_BYTES * share

    # ---- storing

    def _schedule(self) -> None:
        """Have the next round begin when it is due."""
        if self._is_storing or self._oldest is None:
            return
        is_urgent = self._oldest.number <= self._wanted or self._is_full(0.5)
        if self._timer is None:
            delay = max(0.0, self._oldest.added_at + DELAY - self._reactor.seconds())
            self._timer = self._reactor.callLater(delay, lambda: Deferred.fromCoroutine(self._store_round()))
        if is_urgent:
            self._timer.reset(0)

    async def _store_round(self) -> None:
        self._timer = None
        self._is_storing = True
        queue = list(self._queue.values())
        is_wanted = any(each.number <= self._wanted for each in queue)
        changes = queue if is_wanted else ripe(queue, self._reactor.seconds() - MIN_AGE) or queue
        self._round = {each.key: self._queue.pop(each.key) for each in changes}
        try:
            notes = []
            for stage in stages(changes):
                notes += await self._store_stage([each for each in stage if each.key in self._round])
            await self._keep_note(notes)
        finally:
            self._end_round()

    async def _store_stage(self, stage: Sequence[Change]) -> list[str]:
        """Store changes at once.  Returns a line for each failure that has left no bytes."""
        running = []
        for changes in batched(stage, MAX_TOGETHER, strict=False):
            running += [Deferred.fromCoroutine(_attempt(each)) for each in changes]
            await pause(self._reactor, 0)  # for the kernel's requests
        outcomes = [(change, await attempt) for change, attempt in zip(stage, running, strict=True)]

        if any(error is not None and change.kind is Kind.FILE for change, error in outcomes):
            outcomes += self._give_up(stage)
        notes = []
        for change, error in outcomes:
            name = change.inode.name
            if self._round.get(change.key) is change:
                del self._round[change.key]
            await self._end(change, error)
            if error is not None:
                notes += self._note_failure(change, name, error)
        return notes

    def _give_up(self, ended: Sequence[Change]) -> list[tuple[Change, Exception]]:
        """Give up all changes that would destroy something.  The failed file may have been meant to replace it."""
        doomed = [each for each in self._round.values() if each.destroys and each not in ended]
        doomed += [self._queue.pop(each.key) for each in list(self._queue.values()) if each.destroys]
        self._suspend()
        return [(each, GivenUp("a file that was written before could not be stored")) for each in doomed]

    async def _end(self, change: Change, error: Exception | None) -> None:
        if (folder := change.inode.dentry.parent) is not None:
            folder.edited_at = self._reactor.seconds()
            folder.own_change_ns = time.time_ns()  # its time shows this change already
        try:
            await change.end(error)
        except (DiskError, OSError) as failure:
            self._warn(f"cannot remove the local copy of {change.inode.name!r}: {failure}")
        self._bytes -= change.size
        self._unpin(change)

    def _end_round(self) -> None:
        self._is_storing = False
        self._oldest = min(self._queue.values(), key=lambda each: each.number, default=None)
        self._schedule()
        while self._afterwards and (self._oldest is None or self._afterwards[0][0] < self._oldest.number):
            self._afterwards.popleft()[1]()
        waiters = self._waiters
        self._waiters = {}
        for waiter in waiters:
            waiter.callback(None)

    # ---- failures

    def _suspend(self) -> None:
        self._suspended_until = self._reactor.seconds() + SUSPENSION

    def _note_failure(self, change: Change, name: str, error: Exception) -> list[str]:
        """Tell the user of a failure.  Returns a line for the note, unless the change has left bytes."""
        self._failures += 1
        self._unreported.append(name)
        self._suspend()
        line = f"cannot store {change.kind.value} {name!r}: {_reason(error)}"
        if change.kind is not Kind.FILE:  # dfs.mount.files tells of a file, and keeps its bytes
            self._warn(line)
        elif name not in self._failed_files:
            self._failed_files.append(name)
        return [] if change.size else [line]

    async def _keep_note(self, lines: Sequence[str]) -> None:
        if not lines:
            return
        note = LocalCopy(self._copies, NOTE, 0)
        try:
            await note.write(0, memoryview("".join(f"{line}\n" for line in lines).encode()))
            await note.keep()
        except (DiskError, OSError) as error:
            self._warn(f"cannot leave a note of the changes that were not stored: {error}")


async def _attempt(change: Change) -> Exception | None:
    """Store a change, and return its error if it fails."""
    try:
        await change.store()
    except Exception as error:  # noqa: BLE001 - no program waits for it, so the user is told
        return error
    return None


def _reason(error: Exception) -> str:
    cause = error.__cause__ if isinstance(error.__cause__, DFSError) else error
    if isinstance(cause, PreconditionFailed | FileExists | FileNotFound):
        return "it was changed elsewhere meanwhile"
    return cause.message if isinstance(cause, DFSError) else str(cause)
