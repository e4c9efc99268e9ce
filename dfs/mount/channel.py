"""Reads the kernel's requests from /dev/fuse on the reactor.  Each request runs as a coroutine, and fails alone."""

import errno
import os
import traceback
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from itertools import batched, islice
from struct import Struct, iter_unpack, pack, unpack_from
from time import perf_counter

from twisted.internet.defer import CancelledError, Deferred, succeed
from twisted.internet.interfaces import IReadDescriptor
from twisted.python.failure import Failure
from zope.interface import implementer

from dfs.client.errors import DFSError, Unavailable
from dfs.mount.callers import KILLED, TERMINATING_SIGNALS, UNKNOWN, has_signal, process_of
from dfs.mount.files import PASSED_ON
from dfs.mount.inodes import Dentry, Holding, Inode
from dfs.mount.loans import POLL_INTERVAL
from dfs.mount.open_file import OpenFile
from dfs.mount.operations import (
    AT_ONCE,
    BLOCK,
    FLUSH,
    LSEEK,
    MAX_WRITE,
    OPERATIONS,
    RELEASE,
    WRITE,
    Operations,
    Request,
)
from dfs.mount.rename_gate import NameUse
from dfs.protocol.values import StoreReason
from dfs.runtime.byte_semaphore import ByteSemaphore
from dfs.runtime.concurrency import gather, pause
from dfs.runtime.interfaces import IThreads
from dfs.runtime.locks import Lock
from dfs.runtime.periodic import call_every

REQUEST = Struct("=4xIQQIII4x")  # fuse_in_header: operation, its number, inode, uid, gid, pid
ANSWER = Struct("=IiQ")  # fuse_out_header: length, -errno, the request's number
FORGET = 2  # these three requests get no answer
INTERRUPT = 36
BATCH_FORGET = 42
INVALIDATE_INODE = 2
INVALIDATE_ENTRY = 3
EXPIRE_ONLY = 1
NOTICES_AT_ONCE = 1000
TURN_SECONDS = 0.002  # after which the reactor gets its turn
AWAKE_SECONDS = 60e-6 if (os.process_cpu_count() or 1) > 1 else 0.0  # with one core the program could not run meanwhile
MAX_INODES = 200_000  # beyond these the kernel is asked to forget files
STORE_INTERVAL = 1.0  # seconds between two rounds of what is stored without a request
STORES_AT_ONCE = 32  # of such a round, at once
SIGNAL_POLL_INTERVAL = 0.25  # seconds between two polls of the signals of an interrupted caller
OUTAGE_SECONDS = 2.0  # after so long without an answer, a signal ends a program's wait for a store
STOP_PATIENCE = 10.0  # seconds that a mount which was told to stop still waits for a cluster that is away


@implementer(IReadDescriptor)
class Channel:
    """Serves one mount: it reads requests from the FUSE descriptor, runs them, and writes the answers.

    :param warn: told why a program got EIO.
    """

    def __init__(self, descriptor: int, operations: Operations, threads: IThreads, warn: Callable[[str], None]) -> None:
        self._descriptor = descriptor
        self._operations = operations
        self._threads = threads
        self._warn = warn
        self._inodes = operations.inodes
        self._reactor = operations.inodes.reactor
        self._gate = operations.gate
        self._turns = ByteSemaphore(AT_ONCE)
        self._drafting: set[OpenFile] = set()
        self._draft_turns = ByteSemaphore(STORES_AT_ONCE)
        self._running: dict[int, Request] = {}
        self._invalidating = Lock()
        self._buffer: memoryview | None = None
        self._evict_at = MAX_INODES
        self._is_stopping = self._is_unmounted = False
        self._rest: Deferred[None] = succeed(None)
        self._recalling = Lock()
        self._earlier: set[int] = set()  # the requests that were running at the last poll
        operations.locks.kernel = self

    async def serve(self) -> None:
        """Serve the kernel's requests, until the folder is unmounted and every file is stored."""
        self._reactor.addReader(self)
        with (
            call_every(self._reactor, STORE_INTERVAL, self._end_waits),
            call_every(self._reactor, POLL_INTERVAL, self._poll),
        ):
            while not self._is_unmounted:
                self._rest = pause(self._reactor, STORE_INTERVAL)
                with suppress(CancelledError):
                    await self._rest
                self._begin_drafts()
                await self._store_unasked()
            async with self._turn(AT_ONCE):
                await self._operations.release_all()
            await self._store_unasked()
        await self._recalling.acquire()
        os.close(self._descriptor)

    def _poll(self) -> None:
        """Look for changes, and tell the kernel of those that were found.

        A notice needs the lock of its folder.  So it is put off while a slow request may hold that: a thread that waits
        there would hold up the other notices, and could not be killed.
        """
        self._operations.namespace.lookup.loans.poll()
        slow = (request.use for number, request in self._running.items() if number in self._earlier)
        busy = {inode for use in slow if use is not None for inode, _ in use.names}
        self._earlier = set(self._running)
        if self._recalling.locked or self._is_unmounted:
            return
        due = [each for each in self._inodes.recalled if each.parent not in busy and not each.lock.locked]
        if due or self._inodes.stale:
            Deferred.fromCoroutine(self._recall(due))  # type: ignore[unused-awaitable]

    async def _recall(self, dentries: list[Dentry]) -> None:
        """Have the kernel look these names up again.  A rename can overtake a notice, and the new name is then due."""
        opened = {inode.dentry for inode in self._operations.files.opened}
        async with Holding(self._reactor, self._recalling.acquire(), self._recalling.release):
            for some in batched(dentries, NOTICES_AT_ONCE, strict=False):
                places = {each: (each.parent, each.part) for each in some if each.parent}
                notices = [_entry_notice(*place, each in opened) for each, place in places.items()]
                await self._notify(INVALIDATE_ENTRY, notices)
                renamed = {each for each, place in places.items() if place != (each.parent, each.part)}
                self._inodes.recalled -= set(some) - renamed
            await self.drop_stale()

    def _end_waits(self) -> None:
        """Let signals end the long wait of stores for a cluster that is away: those of a program, and our own.

        The kernel tells of no signal for a process that closes its files as it dies, so each caller is looked at.  The
        store of a program that has left goes on.
        """
        files = self._operations.files
        if self._is_stopping and files.is_held_up(STOP_PATIENCE):
            files.give_up()
        if files.is_held_up(OUTAGE_SECONDS):
            for number, request in list(self._running.items()):
                is_store = request.signals == KILLED
                if (
                    is_store
                    and process_of(request.thread) != UNKNOWN
                    and has_signal(request.thread, TERMINATING_SIGNALS)
                ):
                    request.is_abandoned = True
                    self._finish(number, errno.EINTR)

    def stop(self) -> None:
        """Prepare for the end of the process.  The process may be killed soon, so from now on open files are stored
        every second.
        """
        self._is_stopping = True
        self._rest.cancel()

    def _begin_drafts(self) -> None:
        """Begin to store the open files that are due.  Each goes its own way, so a long store delays no other."""
        for file in self._operations.files.due():
            if file not in self._drafting and not self._is_unmounted:
                self._drafting.add(file)
                Deferred.fromCoroutine(self._store_draft(file))  # type: ignore[unused-awaitable]  # it tells its errors

    async def _store_draft(self, file: OpenFile) -> None:
        files = self._operations.files
        try:
            async with Holding(self._reactor, self._draft_turns.acquire(1), lambda: self._draft_turns.release(1)):
                if await files.can_store_unasked(file):
                    async with self.using(file.inode):
                        await files.store_unasked(file)
        except Exception as error:  # noqa: BLE001 - the user is warned
            self._number_of(error, file.inode)
        finally:
            self._drafting.remove(file)

    async def _store_unasked(self) -> None:
        """After :meth:`stop`, store the changes of open files."""
        if not self._is_stopping:
            return
        files = self._operations.files
        changed = [file for file in files.opened.values() if file.inode.is_dirty and not file.is_emptied]
        waiting = iter(changed)

        async def work() -> None:
            for file in waiting:
                try:
                    async with self.using(file.inode):
                        await files.store(file, StoreReason.UNASKED)
                except Exception as error:  # noqa: BLE001 - the user is warned
                    self._number_of(error, file.inode)
                    if isinstance(error, Unavailable):
                        return

        if changed:
            await gather(self._reactor, (work() for _ in changed[:STORES_AT_ONCE]))

    def _turn(self, turns: int) -> Holding:
        return Holding(self._reactor, self._turns.acquire(turns), lambda: self._turns.release(turns))

    def fileno(self) -> int:
        return self._descriptor

    def logPrefix(self) -> str:
        return "mount"

    def connectionLost(self, reason: Failure) -> None:
        self._is_unmounted = True
        self._rest.cancel()

    def doRead(self) -> Failure | None:
        """Serve the waiting requests.  A program that was answered often sends the next within microseconds, and to
        wait for that awake costs less than to sleep and be woken.
        """
        now = awake_until = perf_counter()
        end = now + TURN_SECONDS
        while now < end:
            has_read = self._read()
            now = perf_counter()
            if has_read:
                awake_until = now + (0.0 if self._running else AWAKE_SECONDS)
            elif now >= awake_until:
                break
        return None

    def _read(self) -> bool:
        """Read a request and begin it.  Returns whether there was one."""
        buffer = self._buffer = self._buffer or memoryview(bytearray(MAX_WRITE + BLOCK))
        try:
            length = os.readv(self._descriptor, [buffer])
        except BlockingIOError, FileNotFoundError:  # or it was taken back
            return False
        operation, number, inode, uid, gid, thread = REQUEST.unpack_from(buffer)
        body = buffer[REQUEST.size : length]

        if operation in (FORGET, BATCH_FORGET):
            for forgotten in iter_unpack("=QQ", pack("=Q", inode) + body if operation == FORGET else body[8:]):
                self._inodes.forget(*forgotten)
        elif operation == INTERRUPT:
            self._interrupt(*unpack_from("=Q", body))
        elif operation in (FLUSH, RELEASE) and self._operations.close_at_once(operation, *unpack_from("=Q", body)):
            self._send(number, 0)
        elif operation not in OPERATIONS:
            self._send(number, -errno.ENOSYS)
        else:
            lent = buffer if length > MAX_WRITE // 4 else None  # a large write is not copied
            self._buffer = None if lent else buffer
            _, layout, signals = OPERATIONS[operation]
            rest = body[layout.size :] if lent else memoryview(bytes(body[layout.size :]))
            request = Request(self._inodes.known.get(inode, self._inodes.root), (uid, gid), thread, rest, signals)
            answer = self._answer(operation, number, request, layout.unpack_from(body), lent)
            Deferred.fromCoroutine(answer)  # type: ignore[unused-awaitable]  # it tells its own errors
        return True

    async def _answer(
        self, operation: int, number: int, request: Request, fields: tuple[int, ...], lent: memoryview | None
    ) -> None:
        """Run one request of the kernel and answer it.  ``lent`` is the read buffer, if the request still uses it."""
        self._running[number] = request
        code = 0
        body = None
        try:
            if operation == WRITE and self._operations.before_write(request, *fields):
                await self._invalidate()
            if operation == LSEEK and self._operations.before_seek(request, *fields):
                await self._invalidate()
            if operation == WRITE and not self._operations.write_stores(*fields):  # it needs no turn
                body = await self._operations.write(request, *fields)
            else:
                request.use = use = self._operations.names_used(operation, request, fields)
                async with self._gate.holding(use), self._turn(1):
                    if not request.is_abandoned:
                        body = await OPERATIONS[operation].run(self._operations, request, *fields)
                    if request.rest_of_work is None and not request.needs_fresh_pages:
                        self._finish(number, 0, body)  # before the next turn begins, which may change what it says
            if request.rest_of_work is not None:
                body = await request.rest_of_work
        except CancelledError:
            code = errno.EINTR
        except Exception as error:  # noqa: BLE001 - the calling program is told
            code = errno.EINTR if request.is_abandoned else self._number_of(error, request.inode)

        if request.needs_fresh_pages:
            await self.drop_stale()
        self._finish(number, code, body)

        self._buffer = self._buffer or lent
        if self._inodes.stale:
            await self._invalidate()
        if len(self._inodes.known) > self._evict_at:
            await self._evict()

    def _finish(self, number: int, code: int, body: bytes | None = None) -> None:
        """Send the answer to a request, unless it was answered already."""
        if self._running.pop(number, None) is not None:
            self._send(number, -code, b"" if code else body or b"")

    def _interrupt(self, number: int) -> None:
        """Handle the kernel's notice that a signal waits for the caller of a request.  The kernel says so once, for any
        signal.

        Any signal ends the wait for a lock.  Other calls on files are not expected to fail with EINTR, so they go on
        unless they take long and the signal is meant to end the program.
        """
        request = self._running.get(number)
        if request is not None and request.wait is not None:
            request.wait.interrupt()
        elif request is not None:
            self._reactor.callLater(SIGNAL_POLL_INTERVAL, self._poll_signals, number)

    def _poll_signals(self, number: int) -> None:
        request = self._running.get(number)
        if request is not None and request.signals and has_signal(request.thread, request.signals):
            request.is_abandoned = True
            self._finish(number, errno.EINTR)
        else:
            self._interrupt(number)

    def _number_of(self, error: Exception, inode: Inode) -> int:
        """The errno that the calling program gets for an error.  Where EIO hides the reason, the user is warned."""
        number: int | None = getattr(error, "errno", None)
        is_plain = number in (errno.ENOENT, errno.EEXIST, errno.ENOTEMPTY, *PASSED_ON)
        if number and (is_plain or not isinstance(error, DFSError)):
            return number
        reason = error.message if isinstance(error, DFSError) else "".join(traceback.format_exception(error))
        self._warn(f"{inode.name or '/'!r}: {reason}")
        return errno.EIO

    def _send(self, number: int, code: int, body: bytes = b"") -> None:
        if not self._is_unmounted:
            with suppress(FileNotFoundError):  # the kernel no longer knows the request, or the name
                os.writev(self._descriptor, [ANSWER.pack(ANSWER.size + len(body), code, number), body])

    async def _notify(self, kind: int, notices: list[bytes]) -> None:
        """
        Send notices to the kernel, on a thread and without taking a turn: it may first wait for another answer of ours.
        """

        def notify() -> None:
            try:
                for notice in notices:
                    self._send(0, kind, notice)
            except OSError as error:
                if error.errno != errno.EINVAL:  # so Linux refuses notices after the unmount
                    raise

        await self._threads.run(notify)

    async def _invalidate(self) -> None:
        """Have the kernel drop all stale pages, and wait until it has.  No request that holds a page may wait for
        this."""
        stale = self._inodes.stale
        lock = self._invalidating
        async with Holding(self._reactor, lock.acquire(), lock.release):
            notices = [pack("=Qq8x", inode.number, offset) for inode, offset in stale.items()]
            stale.clear()
            if notices:
                await self._notify(INVALIDATE_INODE, notices)

    @asynccontextmanager
    async def using(self, inode: Inode) -> AsyncIterator[None]:
        """A turn, in which no folder above the inode is renamed."""
        async with self._gate.holding(NameUse.of(inode)), self._turn(1):
            yield

    async def drop_stale(self) -> None:
        """Have the kernel drop the stale pages, if there are any."""
        if self._inodes.stale or self._invalidating.locked:
            await self._invalidate()

    async def drop_name(self, dentry: Dentry) -> None:
        """Have the kernel look a name up again."""
        if dentry.parent is not None:
            await self._notify(INVALIDATE_ENTRY, [_entry_notice(dentry.parent, dentry.part)])

    async def _evict(self) -> None:
        """Have the kernel forget the oldest files."""
        known = self._inodes.known
        notices = []
        self._evict_at = 1 << 64
        oldest = list(islice(known.values(), 1000))
        for inode in oldest:
            known[inode.number] = known.pop(inode.number)
        for inode in oldest:
            if inode.dentry.parent and not inode.is_folder and inode not in self._operations.files.opened:
                notices.append(_entry_notice(inode.dentry.parent, inode.dentry.part))
                self._inodes.stop_retaining(inode.dentry)
        await self._notify(INVALIDATE_ENTRY, notices)
        self._evict_at = MAX_INODES if notices else len(known) + 100


def _entry_notice(folder: Inode, part: str, is_open: bool = False) -> bytes:
    """The notice that a name must be looked up again.  An open file keeps its path in /proc, from Linux 6.2 on."""
    name = part.encode()
    return pack("=QII", folder.number, len(name), EXPIRE_ONLY * is_open) + name + b"\0"
