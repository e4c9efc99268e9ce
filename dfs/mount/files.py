"""Open files: read from the cluster, changed in a local copy, stored in one step by ``close`` and ``fsync``.

| what was done to the file | how it is stored |
|---|---|
| only writes with O_APPEND | as an append, so that several machines can write one log |
| a large file was edited or copied, or a file has holes | as an edit: only the changed ranges are sent |
| anything else | whole; if it is written from start to end, the upload runs beside the writing |

Every store but that of a ``close`` is a draft (doc/adr/drafts.md).  Changes that wait for long are stored unasked
(dfs.mount.pace).

The last two ways replace only the version that was opened.  A store waits while the cluster is away, as on NFS,
because a shell ignores the errors of ``close``.  What a failure leaves after that:

| failure | then |
|---|---|
| the cluster is away during an append | the bytes, stored or not, are left to the user; later appends go on |
| the cluster is away during another ``fsync`` | the changes stay, and the next ``fsync`` or ``close`` tries again |
| an unasked store is refused for space or rights | the changes stay, and it is tried again |
| any other | the local copy is left to the user, and every later call on the open file fails |
"""

import errno
import os
import stat as modes
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any

from attrs import Factory, define, evolve, frozen
from twisted.internet.defer import CancelledError, Deferred

from dfs.client.api import Client, ClientOptions
from dfs.client.download.download import DOWNLOAD_PARALLEL
from dfs.client.errors import (
    DFSError,
    FileExists,
    FileGone,
    FileNotFound,
    Forbidden,
    LocalFileError,
    NoSpace,
    PreconditionFailed,
    Unavailable,
)
from dfs.client.parts.edits import MAX_SLICE, Edit, Shared
from dfs.client.remote_file import RemoteFile
from dfs.client.results import UploadResult
from dfs.client.upload.begin import LateProperties
from dfs.client.upload_route import Uploadable
from dfs.disk.errors import DiskError
from dfs.mount.callers import UNKNOWN, process_of
from dfs.mount.holes import find_data, find_hole, hole_bytes
from dfs.mount.inodes import CACHE_SECONDS, Holding, Inode, Inodes, refusal, type_of
from dfs.mount.local_copy import RANGES, TAIL_BYTES, CopyFolder, CopySource, LocalCopy, StoredRange
from dfs.mount.pace import Pace
from dfs.mount.quotas import Quotas
from dfs.protocol.messages import ADMIN, FileInfo, Right
from dfs.protocol.redundancy import follows_policy
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.values import CHUNK_SIZE, S3_TIME, Draft, Properties, StoreReason, for_other_bytes
from dfs.runtime.interfaces import IThreads
from dfs.runtime.locks import Lock

MAX_FILE_SIZE = 1 << 43
MAX_WRITERS = 64  # processes that are told apart for one file
MAX_IN_MEMORY = 256 << 10  # bytes that are read at once and uploaded from memory
MAX_UNSHARED = 256 << 10  # so many stored bytes are fetched and sent again, which costs less than sharing them
MAX_RANGES = 4096  # unchanged ranges that are told apart in one file
MAX_GIVEN_UP = 64 << 10  # bytes of such a range that are rather sent again than that the file is stored for it
MAX_COPIED = 1 << 30  # bytes of one copy_file_range, whose answer has 32 bits
STORE_PATIENCE = 3600.0  # seconds that a store waits for the cluster: enough for a reboot
PASSED_ON = (errno.ENOSPC, errno.EDQUOT, errno.EACCES)
"""Failures of storing that programs are told as they are."""


def store_patience(patience: float) -> float:
    """How long a store waits if other calls wait for ``patience`` seconds.  A user who has lowered that wants all calls
    to fail soon.
    """
    return patience if patience < ClientOptions().patience else max(patience, STORE_PATIENCE)


class Unwanted(LocalFileError):
    """A store has stopped before its commit, because the file is being removed."""


@frozen
class WriteOptions:
    """The options with which a mount stores files.  ``folder`` holds the local copies.

    :ivar patience: seconds without progress after which a store fails.
    """

    folder: str
    replication: int | None
    chunk_size: int | None
    patience: float = STORE_PATIENCE


@frozen
class EarlyUpload:
    """An upload that runs while the file is still being written.  A failure is returned as its result."""

    name: str
    source: CopySource
    result: Deferred[UploadResult | Exception]


@define(eq=False)
class OpenFile:
    """The state that all open handles of one inode share.  The flags describe the changes since the file was last
    stored.

    :ivar stored: the size of the stored version.
    :ivar checked_at: when its name was last seen to be that of a regular file, by the reactor's clock.
    :ivar writers: the processes that changed it; ``thread`` is the thread that did so last.
    :ivar drafters: the processes that wrote the stored version, if that is a draft of this open file.
    :ivar changers: how many handles have changed it so far.  ``stored_changers`` is that number at the last store.
    :ivar pace: None while there is nothing to store unasked.
    :ivar is_refused: the user was told that an unasked store was refused.
    :ivar is_emptied: O_TRUNC is the only change.
    :ivar error: the number with which it failed for good.
    :ivar losses: how many appends were given up.
    """

    inode: Inode
    stored: int
    checked_at: float
    handles: set[Handle] = Factory(set)
    copy: LocalCopy | None = None
    early: EarlyUpload | None = None
    writers: set[int] = Factory(set)
    thread: int | None = None
    drafters: set[int] = Factory(set)
    changers: int = 0
    stored_changers: int = 0
    pace: Pace | None = None
    is_refused: bool = False
    is_appended: bool = True
    is_sequential: bool = True
    is_emptied: bool = False
    error: int = 0
    losses: int = 0

    @property
    def authors(self) -> set[int]:
        """The processes whose ``close`` makes an ordinary version of the file."""
        return self.writers or self.drafters

    def draft(self, reason: StoreReason) -> Draft | None:
        """How the next store is marked.  After the first change through another ``open`` it supersedes no draft, so
        that the past keeps the state from before that.
        """
        continues = bool(self.drafters) and self.changers == self.stored_changers
        return Draft(reason, continues) if continues or reason is not StoreReason.CLOSED else None

    def check_wanted(self) -> None:
        """Raises Unwanted if the file is being removed.  A commit is never cancelled: it might arrive all the same."""
        if self.inode.dentry.removals or self.inode.is_removed:
            raise Unwanted(f"{self.inode.name!r} is being removed")


@define(eq=False)
class Handle:
    """
    The handle of one ``open`` call, with its own read-ahead.

    :ivar is_direct: its reads and writes go past the kernel's cache.
    :ivar is_synced: it was opened with O_SYNC or O_DSYNC.
    :ivar losses: those of the file that this handle was told of.
    """

    file: OpenFile
    reads: bool
    writes: bool
    is_direct: bool
    reader: RemoteFile | None
    losses: int
    is_synced: bool = False
    has_changed: bool = False
    lock: Lock = Factory(Lock)

    def for_change(self) -> OpenFile:
        """Note that the file is about to be changed through this handle, and return it."""
        self.file.changers += not self.has_changed
        self.has_changed = True
        return self.file


class Files:
    """Opens, reads, changes and stores the files of a mount.  Calls raise OSError, DiskError and DFSError.

    :param warn: takes a message for the user.
    """

    def __init__(
        self, client: Client, threads: IThreads, inodes: Inodes, options: WriteOptions, warn: Callable[[str], None]
    ) -> None:
        self._client = client
        self._storing = client.with_patience(options.patience)
        self._stores: set[Deferred[Any]] = set()
        self._inodes = inodes
        self._warn = warn
        self._copies = CopyFolder(threads, options.folder)
        self.options = options
        self.opened: dict[Inode, OpenFile] = {}
        self.quotas = Quotas(client, inodes, self.opened)
        self._user: Principal | None = None

    async def check_writable(self, name: str) -> None:
        """Raises EACCES if the user may not write this name.  The cluster would refuse only the ``close``, whose errors
        many programs ignore.
        """
        if self._user is None or not self._user.may(Right.WRITE, name):
            access = await self._client.users.whoami()
            self._user = Principal.of(access) if access.protected else Principal(ADMIN)
            if not (self._user.may(Right.WRITE, name) or self._user.uses_tags):
                raise refusal(errno.EACCES)

    def _may_edit(self, name: str) -> bool:
        """Whether the user may edit a stored file.  That takes the right to read it, as a copy does."""
        return self._user is None or self._user.may(Right.READ, name) or self._user.uses_tags

    async def open(self, inode: Inode, flags: int, is_fresh: bool = False) -> Handle:
        """
        Open a file.  Raises ESTALE where the name has another version now: the kernel then looks it up and opens that.

        :param is_fresh: the inode was made or looked up for this very call.
        """
        reader = None
        writes = flags & os.O_ACCMODE != os.O_RDONLY
        if writes or flags & os.O_TRUNC:
            inode.check_changeable()
        if writes and inode.version:
            await self.check_writable(inode.name)
        if inode in self.opened and self.opened[inode].error:
            raise refusal(errno.ESTALE)
        if not (is_fresh or inode.is_dirty or inode.is_removed):
            reader = await self._check(inode)

        file = self.opened.setdefault(inode, OpenFile(inode, inode.size, self._inodes.reactor.seconds()))
        reads = flags & os.O_ACCMODE != os.O_WRONLY
        is_direct = writes and (not reads or bool(flags & os.O_APPEND))
        handle = Handle(file, reads, writes, is_direct, reader, file.losses, bool(flags & os.O_DSYNC))
        file.handles.add(handle)
        inode.readers += reads

        if not inode.version and file.copy is None:
            file.is_appended = bool(flags & os.O_APPEND) and not flags & os.O_EXCL
            self._copy(file)
            inode.is_dirty = True
            file.pace = Pace(self._inodes.reactor.seconds(), is_from_start=True)
        return handle

    async def empty(self, file: OpenFile) -> None:
        """Truncate a file for O_TRUNC.  A new file that has no bytes yet stays as it is."""
        if file.inode.version or file.inode.size:
            await self.truncate(file, 0, UNKNOWN)
            file.is_emptied = True
            file.pace = None
            file.writers = set()
            file.drafters = set()  # or the store would wait for their close
            file.thread = None

    async def _check(self, inode: Inode) -> RemoteFile | None:
        asked_at = self._inodes.reactor.seconds()
        reader = None
        with suppress(FileNotFound):
            reader = await (inode.view.client if inode.view else self._client).open(inode.name)
        if reader is not None and reader.info.file_id == inode.version:
            inode.info = reader.info
            return reader
        if self._inodes.is_ahead(inode, asked_at):
            return None
        inode.is_outdated = True
        raise refusal(errno.ESTALE)

    async def read(self, handle: Handle, offset: int, length: int) -> bytes:
        file = handle.file
        file.inode.cache(offset + length)
        if file.copy is None and not file.error:
            return await self._read_stored(handle, offset, length)
        async with self._inodes.locked(file.inode.dentry):
            if file.error:
                raise refusal(file.error)
            if file.copy is None:
                return await self._read_stored(handle, offset, length)

            def read_missing(missing: StoredRange) -> Awaitable[bytes]:
                return self._read_stored(handle, missing.offset, missing.end - missing.start, missing.file)

            return await _read_copy(file.copy, offset, offset + length, read_missing)

    async def _read_stored(self, handle: Handle, offset: int, length: int, other: FileInfo | None = None) -> bytes:
        """Read from the stored version of the handle's file, or from an ``other`` file that was copied into it."""
        inode = handle.file.inode
        if not (other or inode.version):
            return b""
        async with Holding(self._inodes.reactor, handle.lock.acquire(), handle.lock.release):
            reader = await self._reader_of(handle, other)
            reader.seek(offset)
            return await reader.read(length)

    async def _reader_of(self, handle: Handle, other: FileInfo | None) -> RemoteFile:
        """The handle's reader, for its own or an ``other`` file.  The caller holds the handle's lock."""
        inode = handle.file.inode
        if handle.reader is None or handle.reader.info.file_id != (other.file_id if other else inode.version):
            handle.reader = await self._reader(self._client, inode, other)
        return handle.reader

    def hole_bytes(self, inode: Inode) -> int:
        """The bytes of a file that lie in holes.  While it has changes, this may be too few."""
        file = self.opened.get(inode) if inode.is_dirty else None
        return inode.holes if file is None or file.copy is None else hole_bytes(file.copy, file.stored, inode.holes)

    async def seek(self, handle: Handle, offset: int, to_hole: bool) -> int:
        """The next offset in a hole, or else outside one, as for ``lseek``.  Raises ENXIO."""
        file = handle.file
        inode = file.inode

        async def in_stored(other: FileInfo | None, at: int, to_hole: bool) -> int:
            is_only_local = inode.is_removed and inode.is_dirty  # the cluster may have let go of it
            if is_only_local or not (other.holes if other else inode.holes):
                return (other.size if other else file.stored) if to_hole else at
            async with Holding(self._inodes.reactor, handle.lock.acquire(), handle.lock.release):
                reader = await self._reader_of(handle, other)
                return await (reader.seek_hole(at) if to_hole else reader.seek_data(at))

        async with self._inodes.locked(inode.dentry):
            if file.error:
                raise refusal(file.error)
            copy = file.copy or LocalCopy(self._copies, inode.name, inode.size)
            if offset >= copy.size:
                raise refusal(errno.ENXIO)
            found = await (find_hole if to_hole else find_data)(copy, offset, in_stored)
            if found == copy.size and not to_hole:
                raise refusal(errno.ENXIO)
            return found

    async def _reader(self, client: Client, inode: Inode, other: FileInfo | None = None) -> RemoteFile:
        client = inode.view.client if inode.view else client
        return await client.reopen((other or await self._info(client, inode), DOWNLOAD_PARALLEL, None, 0))

    async def _info(self, client: Client, inode: Inode) -> FileInfo:
        if inode.info is None or inode.info.file_id != inode.version:
            inode.info = await client.stat(file_id=inode.version)
        return inode.info

    # ---- changing --------------------------------------------------------------------------

    async def write(self, file: OpenFile, offset: int | None, data: memoryview, thread: int, is_direct: bool) -> None:
        """Write bytes into the file's local copy.

        :param offset: None appends.
        :param is_direct: the bytes are not in the kernel's cache, so the pages that it has there are wrong now.
        """
        if (offset or 0) + len(data) > MAX_FILE_SIZE:
            raise refusal(errno.EFBIG)
        async with self._changing(file):
            if file.early and file.early.result.called:
                outcome = await file.early.result
                if isinstance(outcome, NoSpace):
                    raise outcome

            copy = self._copy(file)
            inode = file.inode
            file.is_appended &= offset is None
            offset = copy.size if offset is None else offset
            await self._prepare(file, offset)
            await self._limit_ranges(file)
            await copy.write(offset, data)
            self._modified(file, thread).wrote(offset, offset + len(data))

            if not is_direct:
                inode.cache(offset + len(data))
            elif offset < inode.cached:
                self._inodes.invalidate(inode, offset)
            if file.early is not None:
                file.early.source.grown.open()
            elif file.is_sequential and not (file.stored or file.is_appended or inode.is_removed):
                if copy.size > (self.options.chunk_size or CHUNK_SIZE):
                    self._begin_early(file)

    async def truncate(self, file: OpenFile, size: int, thread: int) -> None:
        if size > MAX_FILE_SIZE:
            raise refusal(errno.EFBIG)
        await self.quotas.admit(file.inode, size)
        async with self._changing(file):
            file.is_appended = False
            if size:
                await self._prepare(file, size)
                await self._copy(file).truncate(size)
            else:
                await self._discard(file)
                file.stored = file.inode.holes = 0
                file.is_sequential = True
            self._modified(file, thread)

    async def allocate(self, file: OpenFile, start: int, end: int, grows: bool, clears: bool, thread: int) -> None:
        """Do what ``fallocate`` asks for a range.  No space is set aside, because each write takes new space.

        :param grows: the file is to reach the range's end.
        :param clears: the range is to be a hole.
        """
        if grows and end > MAX_FILE_SIZE:
            raise refusal(errno.EFBIG)
        if grows and end > file.inode.size:
            await self.truncate(file, end, thread)
        if not clears or start >= file.inode.size:
            return
        await self.quotas.admit(file.inode, file.inode.size)
        async with self._changing(file):
            file.is_appended = file.is_sequential = False
            await self._cancel_early(file)
            await self._prepare(file, start)
            await self._limit_ranges(file)
            await self._copy(file).punch(start, min(end, file.inode.size))
            self._modified(file, thread)

    async def copy_range(
        self, source: Handle, offset: int, target: Handle, start: int, length: int, thread: int
    ) -> int:
        """Let a range of the target share the stored bytes of the source, and return its length.

        Raises EOPNOTSUPP where that is not possible, gains nothing, or would give the target other redundancy than a
        written file gets.  The kernel then reads and writes the bytes.
        """
        origin = source.file.inode
        file = target.for_change()
        length = min(length, origin.size - offset, MAX_COPIED)
        is_crowded = file.copy is not None and len(file.copy.stored) >= MAX_RANGES
        if length <= MAX_UNSHARED or target.is_synced or is_crowded or file.inode.is_removed or origin.is_dirty:
            raise refusal(errno.EOPNOTSUPP)
        if start + length > MAX_FILE_SIZE:
            raise refusal(errno.EFBIG)

        # The cluster shares only what it finds by name.
        try:
            info = await self._client.stat(origin.name)
            is_stored = info.file_id == origin.version and offset + length <= info.size
            copies = self._replication(file.inode)
            may_share = is_stored and await self._client.may_share(info, offset, length, file.inode.name, copies)
        except FileNotFound, FileGone, Forbidden:
            raise refusal(errno.EOPNOTSUPP) from None
        if not may_share or origin.is_dirty:
            raise refusal(errno.EOPNOTSUPP)

        await self.quotas.admit(file.inode, max(file.inode.size, start + length))
        async with self._changing(file):
            file.is_appended = file.is_sequential = False
            await self._cancel_early(file)
            await self._copy(file).share(start, start + length, info, offset)
            self._modified(file, thread).wrote(start, start + length)
        return length

    def _copy(self, file: OpenFile) -> LocalCopy:
        if file.copy is None:
            file.copy = LocalCopy(self._copies, file.inode.name, file.stored)
        return file.copy

    async def _prepare(self, file: OpenFile, offset: int) -> None:
        """Prepare the local copy for a change at ``offset``.  A small file is fetched, since it will be sent whole.  So
        is a removed one, which the cluster keeps only for a while.
        """
        copy = self._copy(file)
        if abs(offset - copy.size) > TAIL_BYTES or (file.early is not None and offset <= file.early.source.taken):
            file.is_sequential = False
            await self._cancel_early(file)
        if offset < file.stored and (file.stored <= MAX_UNSHARED or file.inode.is_removed):
            await self._fetch(self._client, file, 0, file.stored)

    def is_crowded(self, file: OpenFile) -> bool:
        """Whether a file has so many ranges, all of them long, that it should be stored before its next change."""
        if file.copy is None or len(file.copy.stored) < MAX_RANGES or file.inode.is_removed or file.is_refused:
            return False
        return all(each.length > MAX_GIVEN_UP for each in file.copy.stored)

    async def _limit_ranges(self, file: OpenFile) -> None:
        """Give up the shortest unchanged range if there are too many.  Each write can add one."""
        copy = self._copy(file)
        if len(copy.stored) >= MAX_RANGES:
            shortest = min(copy.stored, key=lambda each: each.end - each.start)
            await self._fetch(self._client, file, shortest.start, shortest.end)
            copy.unshare(shortest.start, shortest.end)

    async def _fetch_all(self, client: Client, file: OpenFile) -> None:
        await self._fetch(client, file, 0, self._copy(file).size)

    async def _fetch(self, client: Client, file: OpenFile, start: int, end: int) -> None:
        """Fetch what the local copy lacks between ``start`` and ``end``."""
        copy = self._copy(file)
        at = 0

        async def fill(data: bytearray) -> None:
            nonlocal at
            await copy.fill(at, memoryview(data))
            at += len(data)

        for missing in copy.missing(start, end):
            at = missing.start
            shift = missing.offset - missing.start
            reader = await self._reader(client, file.inode, missing.file)
            while at < missing.end:
                data_at = min(await reader.seek_data(at + shift) - shift, missing.end)
                if data_at > at:
                    await copy.fill_hole(at, data_at)
                    at = data_at
                else:
                    data_end = min(await reader.seek_hole(at + shift) - shift, missing.end)
                    await reader.stream(fill, at + shift, data_end - at)
        if start == 0 and not copy.missing(end):
            await copy.mark_whole()

    def _modified(self, file: OpenFile, thread: int) -> Pace:
        """Note a change of a file, and return the file's pace."""
        if not file.inode.is_dirty:
            file.inode.replaced_size = file.inode.size
        file.inode.size = self._copy(file).size
        file.inode.is_dirty = True
        file.is_emptied = False
        self._inodes.edited(file.inode, modified=True)
        if thread != file.thread and thread not in file.writers:
            file.thread = thread
            file.writers.add(process_of(thread) if thread and len(file.writers) < MAX_WRITERS else UNKNOWN)
        file.pace = file.pace or Pace(self._inodes.reactor.seconds(), is_from_start=not file.stored)
        return file.pace

    @asynccontextmanager
    async def _changing(self, file: OpenFile, may_retry: bool = True, is_asked: bool = True) -> AsyncIterator[None]:
        """
        A context that locks a file for a change, and turns failures into OSError.

        :param may_retry: the program can repeat the call if the cluster is away.
        :param is_asked: a program waits for the result.
        """
        async with self._inodes.locked(file.inode.dentry):
            if file.error:
                raise refusal(file.error)
            try:
                yield
            except Exception as error:
                is_refused = isinstance(error, DFSError) and getattr(error, "errno", 0) in PASSED_ON
                if isinstance(error, Unavailable) and file.is_appended:
                    await self._give_up_append(file, error)
                elif (isinstance(error, Unavailable) and may_retry) or (is_refused and not is_asked):
                    raise
                else:
                    await self._fail(file, error)
                raise refusal(file.error or errno.EIO) from error

    async def _give_up_append(self, file: OpenFile, error: Unavailable) -> None:
        """Give up an append that the cluster has not answered, and leave its bytes to the user.  A second try could
        store them twice.
        """
        file.losses += 1
        await self._leave_copy(file, error.message)
        await self._discard(file)
        file.inode.size = file.stored
        file.writers = set()
        file.thread = None
        self._inodes.invalidate(file.inode, file.stored)

    async def _fail(self, file: OpenFile, error: Exception) -> None:
        number = getattr(error, "errno", 0)
        file.error = number if number in PASSED_ON else errno.EIO
        reason = getattr(error, "message", str(error))
        if isinstance(error, PreconditionFailed | FileExists | FileNotFound | FileGone):
            file.error = errno.ESTALE
            reason = "it was changed elsewhere meanwhile"
            if file.inode.is_dirty and not file.is_appended:
                # The user's changes are of little use without the version that they were made to.
                with suppress(DFSError, DiskError, OSError):  # then the warning says which bytes the copy has
                    await self._fetch_all(self._client, file)
        file.inode.version = file.inode.holes = 0
        file.inode.is_outdated = True
        await self._leave_copy(file, reason)

    async def _leave_copy(self, file: OpenFile, reason: str) -> None:
        inode = file.inode
        copy = self._copy(file)
        where = ""
        was_dirty = inode.is_dirty
        inode.is_dirty = False
        file.pace = None
        await self._cancel_early(file)
        missing = sum(each.end - each.start for each in copy.missing())
        if was_dirty and copy.size > missing and not inode.is_removed:
            file.copy = None
            which = f" from offset {missing} on" if missing else ""
            if copy.has_list:
                which = f" in the changed ranges (see the {RANGES} file beside the copy)"
            try:
                where = f"; its bytes{which} are in {await copy.keep()}"
            except (DiskError, OSError) as failure:
                where = f"; its local copy is incomplete: {failure}"
        self._warn(f"cannot store {inode.name!r}: {reason}{where}")

    # ---- storing ---------------------------------------------------------------------------

    async def flush(self, handle: Handle, thread: int) -> None:
        """Store the file at a ``close``.  Two kinds of ``close`` store nothing, because they would put half a file in
        place of a whole one: that of a shell before the command of ``command > file`` has written, and that of a
        process that wrote none of the changes, such as a child that only inherited the descriptor.
        """
        file = handle.file
        if not handle.writes:
            return
        authors = file.authors
        is_writer = not authors or UNKNOWN in authors or thread in authors
        if file.error or (not file.is_emptied and (is_writer or process_of(thread) in (UNKNOWN, *authors))):
            await self.sync(handle, StoreReason.CLOSED)

    async def sync(self, handle: Handle, reason: StoreReason = StoreReason.SYNCED) -> None:
        """Store the file, as for ``fsync``.  Each handle gets EIO once for appends that were given up, whoever tried to
        store them.
        """
        try:
            await self.store(handle.file, reason, may_retry=reason is not StoreReason.CLOSED)
            if handle.losses != handle.file.losses:
                raise refusal(errno.EIO)
        finally:
            handle.losses = handle.file.losses

    async def release(self, handle: Handle) -> None:
        """Release a handle after its last ``close`` or ``munmap``.  No program hears of an error here."""
        file = handle.file
        if handle.reader is not None:
            handle.reader.close()
        file.handles.remove(handle)
        file.inode.readers -= handle.reads
        others_write = any(each.writes for each in file.handles)
        will_be_closed = others_write and file.authors and UNKNOWN not in file.authors
        try:
            if not file.handles or (handle.writes and not will_be_closed):
                await self.store(file, StoreReason.CLOSED, may_retry=others_write)
        finally:
            if not file.handles and self.opened.get(file.inode) is file:
                del self.opened[file.inode]
                await self._discard(file)

    async def store(self, file: OpenFile, reason: StoreReason, may_retry: bool = True) -> None:
        """Store a file.  When this returns, the cluster has acknowledged all changes, or the file was removed."""
        inode = file.inode
        ends_draft = reason is StoreReason.CLOSED and file.drafters
        if not (inode.is_dirty or file.error or inode.dentry.lock.locked or ends_draft):
            return
        while True:  # a removal that has stopped the store gets the lock next, and may fail
            async with self._changing(file, may_retry, reason is not StoreReason.UNASKED):
                with suppress(Unwanted):
                    if inode.is_dirty and not inode.is_removed:
                        await self._store(file, reason)
                    if reason is StoreReason.CLOSED and file.drafters and not inode.is_removed:
                        await self._close_draft(file)
                    return

    async def _store(self, file: OpenFile, reason: StoreReason) -> None:
        inode = file.inode
        copy = self._copy(file)
        changers = file.changers
        inode.is_draft = await self._until_stopped(self._send(file, reason))

        inode.is_dirty = False
        inode.edited_at = self._inodes.reactor.seconds()
        file.stored = inode.size
        file.checked_at = inode.edited_at
        file.is_emptied = file.is_refused = False
        file.drafters = (file.writers or {UNKNOWN}) if inode.is_draft else set()
        file.stored_changers = changers
        file.writers = set()
        file.thread = None
        file.pace = None
        if copy.missing() or file.is_appended:
            await self._discard(file)
        else:
            await copy.mark_stored()
        file.is_appended = True

    async def _close_draft(self, file: OpenFile) -> None:
        """Make the stored draft an ordinary version.  Its bytes are safe, so the program hears of no failure, and does
        not wait for the end of an outage.
        """
        inode = file.inode
        file.drafters = set()
        inode.is_draft = False
        try:
            await self._until_stopped(self._client.close_draft(inode.name, inode.version))
        except DFSError as error:
            self._warn(f"{inode.name!r} is stored, but stays a draft for up to an hour: {error.message}")

    async def _until_stopped[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a call that waits for the cluster, so that :meth:`give_up` can end it."""
        running = Deferred.fromCoroutine(work)
        self._stores.add(running)
        try:
            return await running
        except CancelledError as error:
            raise Unavailable("the mount was stopped while the cluster did not answer") from error
        finally:
            self._stores.remove(running)

    def due(self) -> list[OpenFile]:
        """The files whose changes have waited long enough to be stored unasked.  Call it every second."""
        now = self._inodes.reactor.seconds()
        waiting = (file for file in self.opened.values() if not file.inode.is_removed)
        return [file for file in waiting if file.pace is not None and file.pace.is_due(now)]

    async def can_store_unasked(self, file: OpenFile) -> bool:
        """Whether the cluster answers, and knows drafts.  A store would hold up the program's writes while the cluster
        is away.  A user who may not edit would send the whole file each time, so only its appends are stored.
        """
        if not (file.is_appended or self._may_edit(file.inode.name)):
            return False
        try:
            with suppress(FileNotFound, Forbidden):
                await self._client.stat(file.inode.name)
            return await self._client.takes_drafts(file.inode.name)
        except Unavailable:
            return False

    async def store_unasked(self, file: OpenFile) -> None:
        """Store a file's changes as a draft.  If the cluster refuses it for now, the user is told once."""
        if file.pace is None:
            return
        try:
            await self.store(file, StoreReason.UNASKED)
        except DFSError as error:
            if not file.is_refused:
                self._warn(f"cannot store {file.inode.name!r} yet: {error.message}")
            file.is_refused = True

    def is_held_up(self, seconds: float) -> bool:
        """Whether a store is under way, and the cluster has not answered for so long."""
        return bool(self._stores and self._storing.obstacle(seconds))

    def give_up(self) -> None:
        """Fail the stores that are under way, as if their patience had ended."""
        for sending in list(self._stores):
            sending.cancel()

    async def _send(self, file: OpenFile, reason: StoreReason) -> bool:
        """Send the changes.  Returns whether they were stored as a draft."""
        inode = file.inode
        early = file.early
        if file.is_appended:
            await self._append(file, file.draft(reason))
        elif self._is_edit(file):
            await self._cancel_early(file)
            await self._edit(file, file.draft(reason))
        elif early is not None and early.name == inode.name and not early.result.called:
            await self._finish_early(file, early)
            return True
        else:
            await self._replace(file, file.draft(reason))
        return reason is not StoreReason.CLOSED

    def _is_edit(self, file: OpenFile) -> bool:
        """Whether a file has holes to keep, or enough bytes that need not be sent, and may be edited."""
        copy = self._copy(file)
        if file.inode.version and not self._may_edit(file.inode.name):
            return False
        has_holes = any((each.file or file.inode).holes for each in copy.stored) or bool(copy.holes())
        return has_holes or sum(each.length for each in copy.stored) > MAX_UNSHARED

    async def _finish_early(self, file: OpenFile, early: EarlyUpload) -> None:
        early.source.end(self._copy(file).size)
        file.early = None
        if isinstance(result := await early.result, Exception):
            raise result
        self._replaced(file.inode, result)

    async def _replace(self, file: OpenFile, draft: Draft | None) -> None:
        await self._cancel_early(file)  # its folder was renamed, or it failed some time ago
        await self._fetch_all(self._storing, file)
        source = await self._source(file, 0, self._copy(file).size)
        self._replaced(file.inode, await self._upload(file.inode, source, draft))

    def _replaced(self, inode: Inode, result: UploadResult) -> None:
        inode.version = result.file_id
        inode.holes = 0
        inode.properties = self._properties(inode)

    async def _append(self, file: OpenFile, draft: Draft | None) -> None:
        """Store the new bytes as an append.  The bytes go to whatever regular file has the name now, and the inode
        becomes that file.
        """
        inode = file.inode
        client = self._storing
        if self._inodes.reactor.seconds() - file.checked_at > CACHE_SECONDS:
            with suppress(FileNotFound):
                if type_of((await client.stat(inode.name)).properties or Properties()) != modes.S_IFREG:
                    raise PreconditionFailed(f"{inode.name!r} is no longer a regular file")
        await self._upload(inode, await self._source(file, file.stored, self._copy(file).size), draft, True)
        size = inode.size
        try:
            self._inodes.update(inode, await client.stat(inode.name))
        except DFSError:  # the bytes are stored all the same
            inode.size = file.stored
            inode.is_outdated = True
        if inode.cached or inode.size != size:  # others may have written too
            self._inodes.invalidate(inode, 0)

    async def _edit(self, file: OpenFile, draft: Draft | None) -> None:
        inode = file.inode
        copy = self._copy(file)
        client = self._storing
        readers: dict[int, RemoteFile] = {}

        async def read_missing(missing: StoredRange) -> bytes:
            file_id = missing.file.file_id if missing.file else inode.version
            if file_id not in readers:
                readers[file_id] = await self._reader(client, inode, missing.file)
            return await readers[file_id].read_range(missing.offset, missing.end - missing.start)

        read = partial(_read_copy, copy, read_missing=read_missing)

        async def stream(start: int, end: int) -> AsyncIterator[bytes]:
            for offset in range(start, end, CHUNK_SIZE):
                file.check_wanted()
                yield await read(offset, min(end, offset + CHUNK_SIZE))

        async def source(start: int, end: int) -> Uploadable:
            file.check_wanted()
            if end - start > MAX_SLICE and not copy.missing(start, end):
                return await self._source(file, start, end)
            return await read(start, end) if end - start <= CHUNK_SIZE else stream(start, end)

        shared = [
            Shared(each.start, each.end, each.file or await self._info(client, inode), each.offset)
            for each in copy.stored
            if not each.is_hole
        ]
        properties = self._properties(inode)
        options = self._replication(inode), self.options.chunk_size
        edit = Edit(inode.name, inode.version, copy.size, shared, source, properties, *options)
        info = await client.store_edit(evolve(edit, holes=copy.holes(), draft=draft))
        inode.properties = properties
        self._inodes.update(inode, info)

    async def _source(self, file: OpenFile, start: int, end: int) -> bytes | CopySource:
        copy = self._copy(file)
        if end - start <= MAX_IN_MEMORY:
            return await copy.read(start, end - start)
        source = CopySource(copy, start, self.options.chunk_size, file.check_wanted)
        source.end(end)
        return source

    async def _upload(
        self, inode: Inode, source: bytes | CopySource, draft: Draft | None, append: bool = False
    ) -> UploadResult:
        properties = LateProperties(self._properties(inode), lambda _: self._properties(inode))
        return await self._storing.upload(
            source,
            inode.name,
            replication=self._replication(inode),
            chunk_size=self.options.chunk_size,
            append=append,
            if_version=None if append else inode.version or None,
            properties=properties,
            draft=draft,
        )

    def _properties(self, inode: Inode) -> Properties:
        return evolve(for_other_bytes(inode.properties).changed({S3_TIME: None}), modified_ns=inode.modified_ns)

    def _replication(self, inode: Inode) -> int | None:
        """The number of copies to store a file with: those that its writer asked for, or else the mount's option."""
        info = inode.info
        is_own = info is not None and not follows_policy(info.replication, info.spec)
        return info.replication if info and is_own else self.options.replication

    def _begin_early(self, file: OpenFile) -> None:
        """Begin to upload a file that is being written.  It is a draft, because an ``fsync`` may end it."""
        source = CopySource(self._copy(file), 0, self.options.chunk_size, file.check_wanted)

        async def upload() -> UploadResult | Exception:
            try:
                return await self._upload(file.inode, source, file.draft(StoreReason.SYNCED))
            except (DFSError, CancelledError) as error:
                return error

        file.early = EarlyUpload(file.inode.name, source, Deferred.fromCoroutine(upload()))

    async def _cancel_early(self, file: OpenFile) -> None:
        early = file.early
        file.early = None
        if early is not None:
            early.result.cancel()
            await early.result

    async def _discard(self, file: OpenFile) -> None:
        await self._cancel_early(file)
        copy = file.copy
        file.copy = None
        if copy is not None:
            await copy.discard()


async def _read_copy(
    copy: LocalCopy, start: int, end: int, read_missing: Callable[[StoredRange], Awaitable[bytes]]
) -> bytes:
    """Read a range of a local copy.  What the copy lacks comes from ``read_missing``."""
    pieces = []
    for missing in copy.missing(start, end):
        if start < missing.start:
            pieces.append(await copy.read(start, missing.start - start))
        pieces.append(await read_missing(missing))
        start = missing.end
    if start < end:
        pieces.append(await copy.read(start, end - start))
    return b"".join(pieces)
