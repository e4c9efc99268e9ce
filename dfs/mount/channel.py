"""/dev/fuse on the reactor: each request of the kernel runs as a coroutine, and fails alone."""

from __future__ import annotations

import errno
import os
import traceback
from collections.abc import Callable
from contextlib import suppress
from itertools import islice
from struct import Struct, iter_unpack, pack

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReadDescriptor
from twisted.python.failure import Failure
from zope.interface import implementer

from dfs.client.concurrency import ByteSemaphore
from dfs.client.errors import DFSError
from dfs.mount.files import PASSED_ON
from dfs.mount.inodes import holding
from dfs.mount.operations import AT_ONCE, BLOCK, LARGEST_WRITE, OPERATIONS, RENAME, RENAME2, Operations, Request
from dfs.runtime.interfaces import IThreads

REQUEST = Struct("=4xIQQIII4x")  # fuse_in_header: operation, its number, inode, uid, gid, pid
ANSWER = Struct("=IiQ")  # fuse_out_header: length, -errno, the request's number
FORGET, BATCH_FORGET = 2, 42  # these get no answer
INVALIDATE_ENTRY = 3
MOST_INODES = 200_000  # beyond these the kernel is asked to forget files


@implementer(IReadDescriptor)
class Channel:
    """The descriptor of one mount.

    :param warn: told why a program got EIO.
    """

    def __init__(self, descriptor: int, operations: Operations, threads: IThreads, warn: Callable[[str], None]) -> None:
        self._descriptor, self._operations, self._threads, self._warn = descriptor, operations, threads, warn
        self._inodes, self._reactor = operations.inodes, operations.inodes.reactor
        self._turns = ByteSemaphore(AT_ONCE)
        self._buffer: memoryview | None = None
        self._evict_at = MOST_INODES
        self._unmounted: Deferred[None] = Deferred()

    async def serve(self) -> None:
        """Until the folder is unmounted and every file is stored."""
        self._reactor.addReader(self)
        await self._unmounted
        await self._turns.acquire(AT_ONCE)
        await self._operations.release_all()
        os.close(self._descriptor)

    def fileno(self) -> int:
        return self._descriptor

    def logPrefix(self) -> str:
        return "mount"

    def connectionLost(self, reason: Failure) -> None:
        if not self._unmounted.called:
            self._unmounted.callback(None)

    def doRead(self) -> Failure | None:
        buffer = self._buffer = self._buffer or memoryview(bytearray(LARGEST_WRITE + BLOCK))
        try:
            length = os.readv(self._descriptor, [buffer])
        except (BlockingIOError, FileNotFoundError):  # the request was taken back
            return None
        operation, number, inode, uid, gid, thread = REQUEST.unpack_from(buffer)
        body = buffer[REQUEST.size : length]
        if operation in (FORGET, BATCH_FORGET):
            for forgotten in iter_unpack("=QQ", pack("=Q", inode) + body if operation == FORGET else body[8:]):
                self._inodes.forget(*forgotten)
        elif operation not in OPERATIONS:
            self._send(number, -errno.ENOSYS)
        else:
            lent = buffer if length > LARGEST_WRITE // 4 else None  # a large write is not copied
            self._buffer = None if lent else buffer
            layout = OPERATIONS[operation][1]
            rest = body[layout.size :] if lent else memoryview(bytes(body[layout.size :]))
            request = Request(self._inodes.known.get(inode, self._inodes.root), (uid, gid), thread, rest)
            answer = self._answer(operation, number, request, layout.unpack_from(body), lent)
            Deferred.fromCoroutine(answer)  # type: ignore[unused-awaitable]  # it tells its own errors
        return None

    async def _answer(
        self, operation: int, number: int, request: Request, fields: tuple[int, ...], lent: memoryview | None
    ) -> None:
        try:
            moved = request.inode.children.get(request.names[0]) if operation in (RENAME, RENAME2) else None
            turns = AT_ONCE if moved and moved.is_folder else 1
            async with holding(self._reactor, self._turns.acquire(turns), lambda: self._turns.release(turns)):
                self._send(number, 0, await OPERATIONS[operation][0](self._operations, request, *fields) or b"")
        except Exception as error:  # noqa: BLE001 - the calling program is told
            self._send(number, -self._number_of(error, request))
        self._buffer = self._buffer or lent
        if len(self._inodes.known) > self._evict_at:
            await self._evict()

    def _number_of(self, error: Exception, request: Request) -> int:
        number: int | None = getattr(error, "errno", None)
        is_plain = number in (errno.ENOENT, errno.EEXIST, errno.ENOTEMPTY, *PASSED_ON)
        if number and (is_plain or not isinstance(error, DFSError)):
            return number
        reason = error.message if isinstance(error, DFSError) else "".join(traceback.format_exception(error))
        self._warn(f"{request.inode.name or '/'!r}: {reason}")
        return errno.EIO

    def _send(self, number: int, code: int, body: bytes = b"") -> None:
        if not self._unmounted.called:
            with suppress(FileNotFoundError):  # the kernel no longer knows the request, or the name
                os.writev(self._descriptor, [ANSWER.pack(ANSWER.size + len(body), code, number), body])

    async def _evict(self) -> None:
        """Have the kernel forget the oldest files.  On a thread: it may first wait for our answer to a request."""
        known, notices = self._inodes.known, []
        self._evict_at = 1 << 64
        for inode in list(islice(known.values(), 1000)):
            known[inode.number] = known.pop(inode.number)
            if inode.parent and not inode.is_folder and inode not in self._operations.files.opened:
                name = inode.part.encode()
                notices.append(pack("=QI4x", inode.parent.number, len(name)) + name + b"\0")

        def notify() -> None:
            for notice in notices:
                self._send(0, INVALIDATE_ENTRY, notice)

        await self._threads.run(notify)
        self._evict_at = MOST_INODES if notices else len(known) + 100
