"""restic's locks: files that keep pruning, which takes an exclusive one, apart from all other writing.

A holder writes its lock and then looks for others, so of two that exclude each other at least one gives up.  A lock
that is not renewed becomes *stale*, and whoever finds it so deletes it before going on.  So a holder that still finds
its lock knows that nobody has passed it, whatever the clocks say.  It looks before each step that depends on that.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress

from twisted.internet.defer import Deferred
from twisted.internet.defer import TimeoutError as TimedOut

from dfs.client.backup.repository.backend import LOCKS, Listed, files_in, id_of, path_of
from dfs.client.backup.repository.crypto import Inauthentic
from dfs.client.backup.repository.errors import RepositoryLocked
from dfs.client.backup.repository.snapshots import time_ms_of, time_text
from dfs.client.backup.repository.store import Repository
from dfs.client.errors import ChunkUnreadable, DFSError, FileNotFound
from dfs.client.sync.bucket import Full
from dfs.runtime.cleanup import AsyncAfterwards
from dfs.runtime.concurrency import cancel_all, pause
from dfs.runtime.errors import CommandFailed
from dfs.runtime.locks import Lock, locked

RENEWAL = 60.0
STALE = 300.0
"""Seconds after which a lock of dfs is stale.  A killed pruning holds the backup up for so long."""

STALE_OF_RESTIC = 1800.0
RELEASE_TIMEOUT = 5.0
HOLDER = "dfs"
PID = 1  # always runs, so restic goes by the age of the lock alone
MAX_LOOKS = 5


class RepositoryLock:
    """A lock that is held.  Only :func:`holding` makes it."""

    def __init__(self, repository: Repository, is_exclusive: bool) -> None:
        self._repository = repository
        self._is_exclusive = is_exclusive
        self._id: bytes | None = None
        self._written_at = 0.0
        self._turn = Lock()

    @property
    def is_written(self) -> bool:
        """Whether the lock has a file.  An exclusive one goes without for as long as the target is too full."""
        return self._id is not None

    async def confirm(self) -> None:
        """Check that the lock has been held without a gap, and renew it if that is due.  Raises RepositoryLocked."""
        await locked(self._turn, self._confirm)

    async def _confirm(self) -> None:
        former = self._id
        is_due = former is None or self._repository.runtime.reactor.seconds() - self._written_at >= RENEWAL
        newest = await self._write() if is_due else former

        for _ in range(MAX_LOOKS):
            with suppress(FileNotFound):  # a lock has gone since the listing.  Its holder may have renewed it
                await self._look(former)
                break
        else:
            raise RepositoryLocked(f"other programs keep locking {self._repository.title}", "wait until they end")
        self._id = newest
        await _delete_own(self._repository, but=newest)

    async def _look(self, former: bytes | None) -> None:
        found = {each: listed async for each, listed in files_in(self._repository.backend, LOCKS)}
        if former is not None and former not in found:
            raise RepositoryLocked(f"another program has removed the lock of dfs in {self._repository.title}")
        for lock_id, listed in found.items():
            if lock_id not in self._repository.own_locks:
                await self._pass(listed)

    async def _write(self) -> bytes | None:
        repository = self._repository
        runtime = repository.runtime
        time = time_text(int(runtime.wall_time() * 1000))
        document = {"time": time, "exclusive": self._is_exclusive, "hostname": HOLDER, "username": HOLDER, "pid": PID}
        content = repository.key.seal_document(repository.nonce(), document)
        lock_id = id_of(content)

        began = runtime.reactor.seconds()
        repository.own_locks.add(lock_id)  # a put that fails may have stored it
        try:
            await repository.backend.put(path_of(LOCKS, lock_id), content, uses_reserve=True)
        except Full:
            if not self._is_exclusive:
                raise
            return self._id  # pruning must go on.  Nobody else can take a lock either, until it has made room
        self._written_at = began
        return lock_id

    async def _pass(self, listed: Listed) -> None:
        """Delete another holder's lock if it is stale.  Raises RepositoryLocked if it excludes this one, and
        FileNotFound if it has gone.
        """
        repository = self._repository
        try:
            document = repository.document_in(listed.path, await repository.backend.get(listed.path))
        except Inauthentic, ChunkUnreadable:
            document = {"time": time_text(listed.modified_ms), "exclusive": True}

        is_of_dfs = document.get("hostname") == document.get("username") == HOLDER and document.get("pid") == PID
        stale = STALE if is_of_dfs else STALE_OF_RESTIC
        if abs(repository.runtime.wall_time() - time_ms_of(document["time"]) / 1000) > stale:
            await repository.backend.delete(listed.path)
        elif document["exclusive"] or self._is_exclusive:
            hint = f"wait until it ends. The lock of a program that was killed ends within {stale / 60:.0f} minutes"
            raise RepositoryLocked(f"{'another dfs' if is_of_dfs else 'restic'} has locked {repository.title}", hint)

    async def keep_renewing(self) -> None:
        while True:
            await pause(self._repository.runtime.reactor, RENEWAL)
            with suppress(DFSError, CommandFailed):  # the holder's own next look meets the error too, if it lasts
                await self.confirm()


@asynccontextmanager
async def holding(repository: Repository, is_exclusive: bool) -> AsyncIterator[RepositoryLock]:
    """Hold a lock.  One open repository holds one at a time.  Raises RepositoryLocked, and the backend's errors."""
    reactor = repository.runtime.reactor
    lock = RepositoryLock(repository, is_exclusive)

    async def release() -> None:
        await cancel_all(reactor, [renewing])
        with suppress(DFSError, CommandFailed, TimedOut):  # the next holder deletes a lock that is left
            await Deferred.fromCoroutine(_delete_own(repository)).addTimeout(RELEASE_TIMEOUT, reactor)

    async with repository.one_holder:
        renewing = Deferred.fromCoroutine(lock.keep_renewing())
        async with AsyncAfterwards(release):
            await lock.confirm()
            yield lock


async def _delete_own(repository: Repository, but: bytes | None = None) -> None:
    for lock_id in sorted(repository.own_locks - {but}):
        await repository.backend.delete(path_of(LOCKS, lock_id))
        repository.own_locks.discard(lock_id)
