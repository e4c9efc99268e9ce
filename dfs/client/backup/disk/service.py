"""A directory as a service: it runs the operations on a thread of its own, so a disk that hangs stops nothing else.

The directory is held, and a writer has its lock, only while calls keep coming.  So `umount` works between rounds, and
says that the disk is busy during one.  Each time that it is taken hold of again, its mark must be the same.

The past expires only when the directory is written to.  A mirror reads first whose copy it is, so that of another
mirror stays as it is.

A repository has neither indexes nor a past.  It reaches its plain files through :meth:`DirectoryService.use`.
"""

import errno
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from functools import partial
from typing import Any

from twisted.internet.defer import CancelledError

from dfs.client.backup.disk import names, volume
from dfs.client.backup.disk.drives import Drives, Held, nearest_owner, rights_hint
from dfs.client.backup.disk.operations import DAMAGED, Operations, Session, Unreadable
from dfs.client.backup.disk.store import BAD_NAME, MAX_BATCH, Batch, Store
from dfs.client.backup.disk.uploads import Uploads
from dfs.client.backup.disk.volume import DiskAway, Mark, Unplugged
from dfs.client.errors import ChunkUnreadable, DFSError, Unavailable
from dfs.client.small.coalesce import Coalescer
from dfs.client.sync.bucket import Full, Refused, Service
from dfs.client.sync.long_files import LONG_FILE
from dfs.client.sync.retries import RetryLimits
from dfs.disk.errors import DiskError, DiskFull, Locked, NotFound, ReadOnly
from dfs.health.words import shell_word
from dfs.runtime.concurrency import pause
from dfs.runtime.errors import CommandFailed, OtherUsersFolder, ThreadsStopped
from dfs.runtime.interfaces import Runtime
from dfs.runtime.units import format_size

LINGER = 2.0
"""Seconds after the last call at which the directory is let go."""

LOCK_PATIENCE = 10
"""Seconds for which another writer is waited for."""

HANG = 120.0
"""Seconds without an answer after which the user is told that the disk hangs."""

GATHER_SECONDS = 1.0
"""How long a staged change waits at most for those that are expected, so that they share one commit."""

RESERVE = 4 << 20
"""Bytes that files leave free for the indexes and the states."""


class InUse(Unavailable):
    """Another process writes to the directory."""


class NoRoom(Unavailable, Full):
    """The disk has no room even for a short file, so the round ends at once."""


class DirectoryService(Service):
    """A directory of this machine, or a path within one.  Only :func:`open_directory` makes it.

    :ivar url: the top of the directory, which has the mark.
    :ivar mirror_name: stands in the commands that its errors advise.
    :ivar runs_mirror: the caller runs the mirror, so the directory should belong to this process's user.
    """

    is_directory = True
    mirror_name = "NAME"

    def __init__(
        self,
        runtime: Runtime,
        drives: Drives,
        path: str,
        writes: bool,
        keep: int | None,
        warn: Callable[[str], None],
        runs_mirror: bool,
    ) -> None:
        super().__init__(runtime.reactor, RetryLimits(0, 0), warn)
        self.url = path
        self.runs_mirror = runs_mirror
        self.client = Operations(self._open_session)
        self._runtime = runtime
        self._keep = keep
        self._executor = runtime.threads.serial_executor("backup disk")
        self._is_open = True
        self._calls = 0
        self._timer: Any = None
        self._expected = 0  # small files that are being read, staged or committed
        self._commits: Coalescer[tuple[Store, Batch], DFSError | CommandFailed | None] = Coalescer(
            runtime.reactor,
            self._commit_all,
            key=lambda staged: None,
            weigh=lambda staged: 0,
            max_parts=MAX_BATCH,
            max_weight=1,
            ahead=lambda: 2 * self._expected,  # it gathers until half of that number waits
            linger=GATHER_SECONDS,
        )

        # These belong to the thread.
        self._drives = drives
        self._writes = writes
        self._mark: Mark | None = None
        self._held: Held | None = None
        self._has_lock = False
        self._session: Session | None = None
        self._has_expired = False  # in this session
        self._holding = ExitStack()

    # ---- the calls of a service

    async def run[T](self, function: Callable[..., T], *arguments: Any) -> T:
        self.now_ms = int(self._runtime.wall_time() * 1000)
        with self._calling():
            result: T = await self._executor.run(self._explained, function, *arguments)
        return result

    async def request[T](self, function: Callable[..., T], *arguments: Any) -> T:
        """Run a function.  Only another writer is waited for: the mirror tries again by itself after other errors."""
        for _ in range(LOCK_PATIENCE):
            with suppress(InUse):
                return await self.run(function, *arguments)
            await pause(self._reactor, 1.0)
        return await self.run(function, *arguments)

    async def write[T](self, at: Mapping[str, str], function: Callable[[], T]) -> T:
        """Stage a change, and commit it with all that were staged or expected meanwhile."""
        staged: list[tuple[Store, Batch]] = []

        def stage() -> T:
            store = self._store_to_change()
            result = function()
            staged.append((store, store.batch))
            return result

        with self._calling():
            try:
                result = await self.request(stage)
                error = await self._commits.add(staged[0])
            except CancelledError:
                self._commit_later(staged)
                raise
        if error is not None:
            raise error
        return result

    @contextmanager
    def expecting_write(self) -> Iterator[None]:
        self._expected += 1
        try:
            yield
        finally:
            self._expected -= 1
            self._commits.schedule_flush()

    def _commit_later(self, staged: list[tuple[Store, Batch]]) -> None:
        """Commit a change whose writer has given up, before any further call.  So no later round overlooks it, and a
        disk that has become full keeps what has fitted.  Nobody waits for the outcome.

        :param staged: the thread may still have to fill it.
        """

        def commit() -> None:
            for store, batch in staged:
                if batch.error is None:
                    store.commit(batch)

        ending = self._executor.run(self._explained, commit)
        unheard = DFSError, CommandFailed, ThreadsStopped
        ending.addErrback(lambda failure: failure.trap(*unheard))  # type: ignore[unused-awaitable]

    async def _commit_all(self, staged: Sequence[tuple[Store, Batch]]) -> list[DFSError | CommandFailed | None]:
        """Commit the batches of these changes.  Returns for each change the error of its own batch, if any."""
        errors: dict[Batch, DFSError | CommandFailed] = {}
        for store, batch in dict.fromkeys(staged):
            try:
                await self.run(store.commit, batch)
            except (DFSError, CommandFailed) as error:
                errors[batch] = error
        return [errors.get(batch) for _, batch in staged]

    def note_age(self, at: Mapping[str, str], answer: Mapping[str, Any]) -> None:
        """Do nothing: a disk takes two writes of one name at any pace."""

    async def host_id(self, bucket: str) -> str:
        return ""

    async def identity(self, bucket: str) -> str:
        return ""

    async def check_room(self, size: int) -> None:
        def free() -> int:
            held = self._store_to_change().held
            return held.disk.space(held.path).free

        if size and size + RESERVE > await self.request(free):
            raise self._full(size)

    # ---- the calls of a directory

    async def prepare(self, is_trial: bool = False) -> bool:
        """Make the directory ready for a mirror.  Returns whether it was ready.  Raises CommandFailed.

        :param is_trial: only test that this could be done.
        """
        mark = None if is_trial else Mark(self._runtime.entropy(8).hex(), self._keep or volume.DEFAULT_KEEP)
        return await self.run(volume.prepare, self._drives, self.url, mark)

    async def use[T](self, function: Callable[[Held], T], writes: bool = False) -> T:
        """Run a blocking function on the held directory.  Its DiskErrors are explained as those of any call."""
        return await self.request(lambda: function(self._hold(writes)))

    async def mark(self) -> Mark:
        await self.request(self._hold, False)
        assert self._mark is not None
        return self._mark

    def expect(self, mark: Mark) -> None:
        """Use no other disk than the one with this mark.  Call it before the directory is read."""
        self._mark = mark

    async def present_mark(self) -> Mark:
        """The mark of the disk that is there now.  Raises DiskAway if there is none.  It takes no lock, and the kernel
        answers from its cache, so a disk that sleeps is not woken.
        """

        def read() -> Mark:
            if not volume.is_marked(self._drives, self.url):
                absence = self._absence()
                raise Unplugged(absence.message, absence.hint)
            with volume.holding(self._drives, self.url) as held:
                return volume.read_mark(held, self.url, from_cache=True)

        return await self.run(read)

    async def check_present(self) -> None:
        """Raises DiskAway if the directory has gone, or another disk has taken its place."""
        await self.run(self._check_same, await self.present_mark())

    async def free_bytes(self) -> int:
        return await self.use(lambda held: held.disk.space(held.path).free)

    async def find_top(self) -> str:
        """Move ``url`` up to the top of the directory that it lies in, and return the rest of the path."""
        top = await self.run(volume.find_top, self._drives, self.url)
        if top is None or (self._writes and top != self.url):
            raise await self.run(self._absence)
        rest = self.url.removeprefix(top).removeprefix("/")
        self.url = top
        return rest

    async def end_round(self) -> None:
        """Note for how long the past is to be kept, and remove what is older.  Only the copy's owner calls this."""

        def note() -> None:
            self._renew_mark(volume.FORMAT, self._open_session(True).store.held)
            self._expire()

        await self.request(note)

    async def renew_mark(self) -> None:
        """Give the directory the mark of a repository, unless it has a sound one with the right time to keep files."""
        await self.use(partial(self._renew_mark, volume.REPOSITORY_FORMAT), writes=True)

    async def space(self) -> tuple[int, dict[str, int]]:
        """The free bytes of the disk, and the bytes of each day of its past."""

        def measure() -> tuple[int, dict[str, int]]:
            store = self._open_session(False).store
            return store.held.disk.space(store.held.path).free, store.past_sizes()

        return await self.request(measure)

    async def erase_past(self, days: list[str]) -> None:
        """Erase the oldest days of the past before their time."""
        await self.request(lambda: self._open_session(True).store.erase_past(days))

    async def let_go(self) -> None:
        """Close all that is open on the disk, unless a call is under way."""
        if not self._calls:
            await self._executor.run(self._end_session)

    def close(self) -> None:
        """End the thread once it has let go of the directory.  That is not waited for, because the disk may hang."""
        self._set_timer(None)
        self._is_open = False
        self._let_go_later()
        self._executor.stop()  # type: ignore[unused-awaitable]

    # ---- timers

    @contextmanager
    def _calling(self) -> Iterator[None]:
        self._calls += 1
        if self._calls == 1 and self._is_open:
            self._set_timer(HANG, self._warn_of_hang)
        try:
            yield
        finally:
            self._calls -= 1
            if self._is_open:
                self._set_timer(*((HANG, self._warn_of_hang) if self._calls else (LINGER, self._let_go_later)))

    def _set_timer(self, seconds: float | None, act: Callable[[], None] | None = None) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = None if seconds is None else self._reactor.callLater(seconds, act)

    def _warn_of_hang(self) -> None:
        self.warn(f"the disk of {self.url} has not answered for {HANG:g} s; dfs waits for it")

    def _let_go_later(self) -> None:
        ending = self._executor.run(self._end_session)
        ending.addErrback(lambda failure: failure.trap(ThreadsStopped))  # type: ignore[unused-awaitable]

    # ---- on the thread

    def _hold(self, writes: bool) -> Held:
        self._writes |= writes
        if self._held is not None and self._has_lock == self._writes:
            return self._held
        self._end_session()

        with ExitStack() as holding:
            held = holding.enter_context(volume.holding(self._drives, self.url))
            mark = volume.read_mark(held, self.url)
            self._check_same(mark)
            self._mark = mark
            if self._writes:
                if owner := self._drives.rightful_writer(f"{held.path}/{names.MARK}"):
                    raise OtherUsersFolder(self.url, owner)
                holding.callback(held.disk.lock(f"{held.path}/{names.LOCK}").release)
            self._held = held
            self._has_lock = self._writes
            self._holding = holding.pop_all()
        return held

    def _open_session(self, writes: bool) -> Session:
        held = self._hold(writes)
        if self._session is None:
            store = Store(held, self._runtime.wall_time, self._has_lock)
            self._session = Session(store, Uploads(store))
            self._has_expired = False
        return self._session

    def _renew_mark(self, format: int, held: Held) -> None:
        assert self._mark is not None
        mark = Mark(self._mark.id or self._runtime.entropy(8).hex(), self._keep or self._mark.keep_seconds, format)
        if mark != self._mark:
            volume.write_mark(held, mark)
            self._mark = mark

    def _store_to_change(self) -> Store:
        store = self._open_session(True).store
        if not self._has_expired:
            self._expire()  # first, because a full disk never gets to the end of a round
        return store

    def _check_same(self, mark: Mark) -> None:
        if self._mark is not None and self._mark.id not in (mark.id, ""):
            raise Unplugged(f"{self.url} is on another disk than before", "run the same command again")

    def _expire(self) -> None:
        assert self._session is not None and self._mark is not None
        if self._mark.id:  # a damaged mark does not tell for how long the past is kept
            self._session.store.expire(max(self._keep or 0, self._mark.keep_seconds))
        self._session.uploads.expire(int(self._runtime.wall_time() * 10**6))
        self._has_expired = True

    def _end_session(self, error: DiskError | None = None) -> None:
        if self._session is not None:
            self._session.store.abandon(error or DiskError(self.url, "it was let go during a write"))
            self._session = None
        self._held = None
        with suppress(DiskError, OSError):  # the descriptors are closed all the same, and all that counts was synced
            self._holding.close()

    def _explained[T](self, function: Callable[..., T], *arguments: Any) -> T:
        """Call a function, and turn an error of the disk into one that says what to do."""
        try:
            return function(*arguments)
        except DiskError as error:
            raise self._explanation(error) from error

    def _explanation(self, error: DiskError) -> DFSError | CommandFailed:
        if isinstance(error, DiskFull):
            return self._full(0)
        if isinstance(error, Locked):
            return InUse(f"another process is writing to {self.url}", "try again when its round has ended")
        if error.errno == errno.EFBIG:
            return Refused(f"it is too large for the file system of {self.url}", "format the disk as ext4 or exFAT")
        if error.errno == errno.EMLINK:
            return Refused(error.reason, "spread the files over more folders, or back them up to an S3 service")
        if error.errno in BAD_NAME:
            return Refused(f"the disk does not take it: {error.reason}")

        self._end_session(error)  # after a failed write, what is cached may not be on the disk
        if isinstance(error, ReadOnly):
            return self._lack_of_rights(error)
        try:
            with volume.holding(self._drives, self.url) as held:
                volume.read_mark(held, self.url)
        except (DiskError, CommandFailed) as failure:
            if isinstance(absence := self._absence(), Unplugged) or isinstance(failure, NotFound):
                return absence
            message = f"the disk of {self.url} was pulled or has failed ({error.reason}); unmount it and mount it again"
            return DiskAway(message)
        if isinstance(error, Unreadable):
            return ChunkUnreadable(f"the disk cannot read it: {error.reason}", DAMAGED)
        return Unavailable(f"the disk of {self.url} has failed: {error.reason}", "check its file system with `fsck`")

    def _lack_of_rights(self, error: ReadOnly) -> Unavailable | OtherUsersFolder:
        """Only the user who runs the mirror is advised to take the folder.  If another did, the backup would stop."""
        owner_of = self._drives.rightful_writer if self.runs_mirror else self._drives.other_owner
        if error.errno != errno.EROFS and (owner := nearest_owner(owner_of, f"{self.url}/{names.MARK}")):
            return OtherUsersFolder(self.url, owner)
        return Unavailable(f"dfs may not use {self.url}: {error.reason}", rights_hint(self.url, error))

    def _absence(self) -> DiskAway:
        with suppress(DiskError):
            if self._drives.lacks_its_disk(self.url):
                return Unplugged(f"no disk is mounted at {self.url}", "plug it in and mount it")
        return DiskAway(f"{self.url} has no backup of dfs", "mount the disk that has it, or check the path")

    def _full(self, size: int) -> Full:
        # A mirror's report has no hint, so the message has the advice.
        mirror = shell_word(self.mirror_name)
        todo = f"use a larger disk, or run `dfs mirror prune {mirror} --force`, which asks before it makes room"
        if size > LONG_FILE:  # shorter files may still fit
            return Full(f"the disk of {self.url} has no room for a file of {format_size(size)}; {todo}")
        return NoRoom(f"the disk of {self.url} is full; {todo}")


@asynccontextmanager
async def open_directory(
    runtime: Runtime,
    drives: Drives,
    path: str,
    writes: bool,
    keep: int | None,
    warn: Callable[[str], None],
    runs_mirror: bool,
) -> AsyncIterator[DirectoryService]:
    """Start the thread for a directory.  Nothing is read yet.

    :param writes: take the lock also for reading, and so finish what a pulled disk has torn.
    :param keep: seconds for which replaced and deleted files stay.  With None, the mark decides.
    """
    service = DirectoryService(runtime, drives, path, writes, keep, warn, runs_mirror)
    try:
        yield service
        await service.let_go()
    finally:
        service.close()
