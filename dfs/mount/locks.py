"""``flock`` and ``fcntl`` locks among the programs that use one mount.  dfs.mount.cluster_locks adds the other mounts.

The kernel could keep them, but only for each inode, and a file gets a new inode when another machine changes it.  Here
they belong to the file's name, whatever its version.  The rules are those of flock(2) and fcntl(2): the two kinds do
not see each other, and a new lock replaces what its owner held in that range.
"""

import errno
from collections.abc import Callable, Hashable, Iterator, Sequence

from attrs import evolve, frozen
from twisted.internet.defer import Deferred

from dfs.mount.inodes import refusal

MAX_LOCKS = 4096  # ranges of one file


@frozen
class Lock:
    """
    An ``fcntl`` or ``flock`` lock.

    :ivar owner: the kernel's number for a process, or for an open file.
    :ivar handle: the open file through which it was taken.
    :ivar last: the last byte, not the one behind it.
    """

    owner: int
    handle: int
    is_flock: bool
    first: int
    last: int
    is_exclusive: bool
    process: int = 0

    def meets(self, other: Lock, gap: int = 0) -> bool:
        """Whether two locks are of one kind and overlap.  With a ``gap`` of 1, adjacent ranges count too."""
        return self.is_flock == other.is_flock and self.first <= other.last + gap and other.first <= self.last + gap


class Locks:
    """The locks of all files.  A file is any value that identifies it."""

    def __init__(self) -> None:
        self._held: dict[Hashable, list[Lock]] = {}
        self._waiting: dict[Deferred[None], tuple[Hashable, Lock]] = {}  # each is a thread that waits in the kernel

    def conflicts(self, file: Hashable, lock: Lock) -> Iterator[Lock]:
        """Yield the locks of other owners that conflict with this one."""
        for held in self._held.get(file, ()):
            if held.owner != lock.owner and held.meets(lock) and (held.is_exclusive or lock.is_exclusive):
                yield held

    def held(self, file: Hashable) -> Sequence[Lock]:
        return self._held.get(file, ())

    def take(self, file: Hashable, lock: Lock) -> None:
        """Take a lock.  Raises EAGAIN or ENOLCK."""
        if len(self.held(file)) >= MAX_LOCKS:
            raise refusal(errno.ENOLCK)
        if any(self.conflicts(file, lock)):
            raise refusal(errno.EAGAIN)
        self._add(file, lock)
        self._wake(file)  # an exclusive lock may have become a shared one

    def until_free(self, file: Hashable, lock: Lock) -> Deferred[None]:
        """Wait for the end of the locks that conflict with this one now.  Waiters are woken in their order, and may be
        cancelled.  Raises EDEADLK.
        """
        if not lock.is_flock and self._would_deadlock(file, lock):
            raise refusal(errno.EDEADLK)
        waiter: Deferred[None] = Deferred(self._give_up)
        self._waiting[waiter] = file, lock
        return waiter

    def unlock(self, file: Hashable, lock: Lock) -> None:
        """Release what the lock's owner holds in its range."""
        self._keep(file, self._without(file, lock))
        self._wake(file)

    def release(self, file: Hashable, ends: Callable[[Lock], bool]) -> None:
        """Release each lock on the file for which ``ends`` is true, as when the file is closed."""
        if file in self._held:
            self._keep(file, [held for held in self._held[file] if not ends(held)])
            self._wake(file)

    def _give_up(self, waiter: Deferred[None]) -> None:
        del self._waiting[waiter]

    def _without(self, file: Hashable, lock: Lock) -> list[Lock]:
        left = []
        for held in self._held.get(file, ()):
            if held.owner != lock.owner or not held.meets(lock):
                left.append(held)
                continue
            if held.first < lock.first:
                left.append(evolve(held, last=lock.first - 1))
            if held.last > lock.last:
                left.append(evolve(held, first=lock.last + 1))
        return left

    def _add(self, file: Hashable, lock: Lock) -> None:
        for held in self._held.get(file, ()):
            if (held.owner, held.is_exclusive) == (lock.owner, lock.is_exclusive) and held.meets(lock, gap=1):
                lock = evolve(lock, first=min(held.first, lock.first), last=max(held.last, lock.last))
        self._keep(file, [*self._without(file, lock), lock])

    def _keep(self, file: Hashable, locks: list[Lock]) -> None:
        self._held[file] = locks
        if not locks:
            del self._held[file]

    def _wake(self, file: Hashable) -> None:
        for waiter, (wanted, lock) in list(self._waiting.items()):
            if wanted == file and waiter in self._waiting and not any(self.conflicts(file, lock)):
                del self._waiting[waiter]
                waiter.callback(None)

    def _would_deadlock(self, file: Hashable, lock: Lock) -> bool:
        """Whether waiting for this lock would close a cycle of owners that wait for one another."""
        awaited: set[int] = set()
        wishes = [(file, lock)]
        while wishes:
            owners = {held.owner for held in self.conflicts(*wishes.pop())} - awaited
            awaited |= owners
            wishes += [wish for wish in self._waiting.values() if wish[1].owner in owners and not wish[1].is_flock]
        return lock.owner in awaited
