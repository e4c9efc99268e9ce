"""Open files: read from the cluster, changed in a local copy, stored in one step by ``close`` and ``fsync``.

| what was done to the file | how it is stored |
|---|---|
| only writes with O_APPEND | as an append, so that several machines can write one log |
| a large file was edited or copied, or a file has holes | as an edit: only the changed ranges are sent |
| anything else | whole |

A long run of writes is sent beside the writing (dfs.mount.early_upload).  Writes wait while too much is not sent.

Every store but that of a ``close`` is a draft (doc/adr/drafts.md).  Changes that wait for long are stored unasked
(dfs.mount.pace).  With write-back, the ``close`` of a small file leaves the store to dfs.mount.write_back.

An edit and a whole file replace only the version that was opened.  A store waits while the cluster is away, as on NFS,
because a shell ignores the errors of ``close``.  What a failure leaves after that:

| failure | then |
|---|---|
| the cluster is away during an append | the bytes, stored or not, are left to the user; later appends go on |
| the cluster is away during another ``fsync`` | the changes stay, and the next ``fsync`` or ``close`` tries again |
| an unasked store is refused for space or rights | the changes stay, and it is tried again |
| a write does not fit | nothing has changed |
| an early upload fails whose bytes were freed | they are lost, and every later call on the open file fails |
| any other | the local copy is left to the user, and every later call on the open file fails |
"""

import errno
import os
import stat as modes
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any

from twisted.internet.defer import CancelledError, Deferred

from dfs.client.api import Client, ClientOptions, watched_names_of
from dfs.client.errors import (
    DFSError,
    Fenced,
    FileExists,
    FileGone,
    FileNotFound,
    Forbidden,
    PreconditionFailed,
    Unavailable,
)
from dfs.client.remote_file import RemoteFile
from dfs.disk.errors import DiskError
from dfs.mount.callers import UNKNOWN, process_of
from dfs.mount.early_upload import EarlyUpload
from dfs.mount.fences import FENCE
from dfs.mount.folder_cache import FolderCache
from dfs.mount.holes import find_data, find_hole, hole_bytes
from dfs.mount.inodes import Holding, Inode, Inodes, refusal
from dfs.mount.local_copy import RANGES, CopyFolder, LocalCopy, LocalDiskFull, StoredRange
from dfs.mount.names import type_of
from dfs.mount.open_file import Handle, OpenFile, Unwanted
from dfs.mount.pace import Pace
from dfs.mount.sending import STORE_PATIENCE, Sender, WriteOptions, read_copy
from dfs.mount.small_files import SmallFiles
from dfs.mount.space import Space
from dfs.mount.waiting import Change, Kind
from dfs.mount.write_back import MAX_SIZE, GivenUp, WriteBack
from dfs.protocol.messages import ADMIN, FileInfo, Right
from dfs.protocol.rights.evaluation import Principal
from dfs.protocol.values import Properties, StoreReason
from dfs.runtime.interfaces import IThreads

MAX_FILE_SIZE = 1 << 43
MAX_WRITERS = 64  # processes that are told apart for one file
MAX_UNSHARED = 256 << 10  # so many stored bytes are fetched and sent again, which costs less than sharing them
MAX_RANGES = 4096  # unchanged ranges that are told apart in one file
MAX_GIVEN_UP = 64 << 10  # bytes of such a range that are rather sent again than that the file is stored for it
MAX_WAITING = 64 << 20  # changed bytes outside an early upload, beyond which a write first stores its file
MIN_WAITING = 1 << 20  # the same while the local disk is short
MAX_COPIED = 1 << 30  # bytes of one copy_file_range, whose answer has 32 bits
PASSED_ON = (errno.ENOSPC, errno.EDQUOT, errno.EACCES)
"""Failures of storing that programs are told as they are."""


def store_patience(patience: float) -> float:
    """How long a store waits if other calls wait for ``patience`` seconds.  A user who has lowered that wants all calls
    to fail soon.
    """
    return patience if patience < ClientOptions().patience else max(patience, STORE_PATIENCE)


class Files:
    """Opens, reads, changes and stores the files of a mount.  Calls raise OSError, DiskError and DFSError.

    :param warn: takes a message for the user.
    :ivar on_created: called when a new file has been stored for the first time, or its late store has failed.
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
        self.sender = Sender(self._storing, inodes, self._copies, options, self._may_edit)
        obstacle = partial(client.obstacle, min(options.patience, ClientOptions().patience))
        self.write_back = WriteBack(options.writes_back, inodes, self._copies, obstacle, warn)
        self.space = Space(client, inodes, self.opened, self._copies, self.write_back, options.replication)
        self.cache = FolderCache(watched_names_of(client, inodes.root.name), inodes)
        self._small = SmallFiles(client, inodes, self.cache)
        self._leaving: list[str] = []  # see names_leaving
        self._user: Principal | None = None
        self.on_created: Callable[[Inode], None] = lambda inode: None

    async def check_writable(self, name: str) -> None:
        """Raises EACCES if the user may not write this name.  The cluster would refuse only the ``close``, whose errors
        many programs ignore.
        """
        if self._user is None or not self._user.may(Right.WRITE, name):
            user = await self._load_user()
            if not (user.may(Right.WRITE, name) or user.uses_tags):
                raise refusal(errno.EACCES)

    async def surely_may(self, right: Right, name: str) -> bool:
        """Whether the user has a right on a name, as far as was last heard, and whatever tags it has."""
        if self._user is None:
            await self._load_user()
        return self._user is not None and self._user.may(right, name) and not self._user.uses_tags

    async def _load_user(self) -> Principal:
        access = await self._client.users.whoami()
        self._user = Principal.of(access) if access.protected else Principal(ADMIN)
        return self._user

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
        if not (is_fresh or inode.is_dirty or inode.is_removed or (not writes and await self._small.may_open(inode))):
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
            file.fence = FENCE.get()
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

    async def follow_name(self, file: OpenFile) -> None:
        """Let a file that was just opened for writing become what its name has now.

        Samba opens files through /proc, where the kernel cannot look the name up after ESTALE.  It would write to a
        version that is gone, and hear of that only at its ``close``.
        """
        if await self.refresh(file):
            self._inodes.make_current(file.inode)
        else:
            file.is_nameless = True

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

    async def refresh(self, file: OpenFile, only_if_empty: bool = False) -> bool:
        """Let an open file become the version that has its name now, as a lock demands.  Returns False if there is
        none.  Changes of an older version are stored first, which fails unless they are appends.

        :param only_if_empty: do nothing unless that version is empty.
        """
        inode = file.inode
        await self._outlast_delete(inode)
        while not file.error:
            async with self._inodes.locked(inode.dentry):
                try:
                    info = await self._client.stat(inode.name)
                except FileNotFound:
                    return inode.is_dirty
                if type_of(info.properties or Properties()) != modes.S_IFREG:
                    return False
                if info.file_id == inode.version or (only_if_empty and info.size):
                    return True
                if file.is_blank or not inode.is_dirty:
                    await self._adopt(file, info)
                    return True
            await self.store(file, StoreReason.UNASKED)
        raise refusal(file.error)

    async def _adopt(self, file: OpenFile, info: FileInfo) -> None:
        inode = file.inode
        await self._discard(file)
        self._inodes.update(inode, info)
        self._inodes.invalidate(inode, 0)
        inode.is_dirty = inode.is_draft = file.is_emptied = False
        inode.edited_at = file.checked_at = self._inodes.reactor.seconds()
        file.stored = info.size
        file.is_appended = True
        file.is_nameless = False
        file.writers = set()
        file.drafters = set()
        file.thread = file.pace = None
        file.early_from = file.fence = 0

    async def read(self, handle: Handle, offset: int, length: int) -> bytes:
        file = handle.file
        file.inode.cache(offset + length)
        self.write_back.note_read(file.inode)
        if file.copy is None and not file.error:
            return await self._read_stored(handle, offset, length)

        def read_missing(missing: StoredRange) -> Awaitable[bytes]:
            return self._read_stored(handle, missing.offset, missing.end - missing.start, missing.file)

        while True:
            async with self._inodes.locked(file.inode.dentry):
                if file.error:
                    raise refusal(file.error)
                if file.copy is None:
                    return await self._read_stored(handle, offset, length)
                if not file.copy.is_freed_within(offset, offset + length) or file.inode.is_removed:
                    return await read_copy(file.copy, offset, offset + length, read_missing)
            await self.store(file, StoreReason.UNASKED)  # the cluster lets nobody read an unfinished upload

    async def _read_stored(self, handle: Handle, offset: int, length: int, other: FileInfo | None = None) -> bytes:
        """Read from the stored version of the handle's file, or from an ``other`` file that was copied into it."""
        inode = handle.file.inode
        if not (other or inode.version):
            return b""
        if not other and (content := await self._small.take(inode.version, offset + length)) is not None:
            return content[offset : offset + length]
        async with Holding(self._inodes.reactor, handle.lock.acquire(), handle.lock.release):
            reader = await self._reader_of(handle, other)
            reader.seek(offset)
            return await reader.read(length)

    async def _reader_of(self, handle: Handle, other: FileInfo | None) -> RemoteFile:
        """The handle's reader, for its own or an ``other`` file.  The caller holds the handle's lock."""
        inode = handle.file.inode
        if handle.reader is None or handle.reader.info.file_id != (other.file_id if other else inode.version):
            handle.reader = await self.sender.reader(self._client, inode, other)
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

    # ---- changing --------------------------------------------------------------------------

    def must_store(self, file: OpenFile, offset: int | None, length: int) -> bool:
        """Whether a file should be stored as a draft before a write.  An ``offset`` of None appends."""
        if file.copy is None or file.inode.is_removed:
            return False
        early = file.early
        if early and offset is not None and early.has_taken(offset, offset + length) and early.is_worth_storing:
            return True
        waiting = file.copy.changed_length - (early.front - early.start if early else 0)
        is_much = waiting > MAX_WAITING or (waiting > MIN_WAITING and waiting + length > self._copies.room())
        return is_much and file.inode.is_dirty and (file.is_appended or self._may_edit(file.inode.name))

    async def admit_write(self, file: OpenFile, offset: int | None, length: int) -> None:
        """Wait until the cluster has caught up with the writer.  Raises ENOSPC or EDQUOT if the write does not fit."""
        inode = file.inode
        if inode.size + length > MAX_SIZE:  # an early upload needs the name
            await self._outlast_delete(inode)
        if self.must_store(file, offset, length) and await self.until_stopped(self._storing.takes_drafts(inode.name)):
            await self.store(file, StoreReason.UNASKED)
        if file.early is not None and file.early.is_behind(self._copies.room()):
            await self._catch_up(file, file.early)

        while True:
            size = max(inode.size, (inode.size if offset is None else offset) + length)
            try:
                return await self.space.admit(inode, size, length)
            except OSError as error:
                # Chunks that are under way hold local space, and the leader counts them once more.
                if error.errno != errno.ENOSPC or file.early is None or not file.early.is_busy:
                    raise
                await self._catch_up(file, file.early)

    async def _catch_up(self, file: OpenFile, early: EarlyUpload) -> None:
        await self.until_stopped(early.progress())
        async with self._changing(file):
            await self._free_front(file)

    async def write(self, file: OpenFile, offset: int | None, data: memoryview, thread: int, is_direct: bool) -> None:
        """Write bytes into the file's local copy.

        :param offset: None appends.
        :param is_direct: the bytes are not in the kernel's cache, so the pages that it has there are wrong now.
        """
        if (offset or 0) + len(data) > MAX_FILE_SIZE:
            raise refusal(errno.EFBIG)
        async with self._changing(file):
            inode = file.inode
            start = self._copy(file).size if offset is None else offset
            end = start + len(data)
            await self._prepare(file, start, end, appends=offset is None)
            await self._limit_ranges(file)
            await self._copy(file).write(start, data)
            self._modified(file, thread).wrote(start, end)

            if not is_direct:
                inode.cache(end)
            elif start < inode.cached:
                self._inodes.invalidate(inode, start)
            if file.early is None:
                self.sender.begin_early(file, end)
            await self._free_front(file)

    async def truncate(self, file: OpenFile, size: int, thread: int) -> None:
        """Set a file's size.  What it gains is a hole, so it need not fit as long as anything does."""
        if size > MAX_FILE_SIZE:
            raise refusal(errno.EFBIG)
        if size < file.inode.size and self.write_back.has(file):  # or the closed state would never be stored
            await self.write_back.store_all()
        await self.space.check_free(file.inode, int(size > file.inode.size))
        await self.space.admit(file.inode, size)
        async with self._changing(file):
            if size:
                await self._prepare(file, size, MAX_FILE_SIZE)
                await self._copy(file).truncate(size)
            else:
                file.is_appended = False
                await self._discard(file)
                file.stored = file.inode.holes = file.early_from = 0
            is_new = file.is_nameless and not size
            self._modified(file, thread)
            if is_new:
                self._make_anew(file.inode)

    def _make_anew(self, inode: Inode) -> None:
        """Let an emptied file whose name is gone be stored as a new one."""
        inode.version = inode.replaced_size = 0
        self._inodes.make_current(inode)
        self._inodes.names_changed(inode.dentry.parent or self._inodes.root)

    async def allocate(self, file: OpenFile, start: int, end: int, grows: bool, clears: bool, thread: int) -> None:
        """Do what ``fallocate`` asks for a range.  What it adds to the file must fit now.  But no space is set aside,
        because each write takes new space.

        :param grows: the file is to reach the range's end.
        :param clears: the range is to be a hole.
        """
        if grows and end > MAX_FILE_SIZE:
            raise refusal(errno.EFBIG)
        if not clears:
            await self.space.check_free(file.inode, max(0, end - max(start, file.inode.size)))
        if grows and end > file.inode.size:
            await self.truncate(file, end, thread)
        if not clears or start >= file.inode.size:
            return
        await self.space.admit(file.inode, file.inode.size)
        async with self._changing(file):
            await self._prepare(file, start, end)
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
        self.write_back.note_read(origin)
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
            copies = self.sender.replication(file.inode)
            may_share = is_stored and await self._client.may_share(info, offset, length, file.inode.name, copies)
        except FileNotFound, FileGone, Forbidden:
            raise refusal(errno.EOPNOTSUPP) from None
        if not may_share or origin.is_dirty:
            raise refusal(errno.EOPNOTSUPP)

        await self.space.admit(file.inode, max(file.inode.size, start + length))
        async with self._changing(file):
            await self._clear_early(file, start, start + length)
            file.is_appended = False
            await self._copy(file).share(start, start + length, info, offset)
            self._modified(file, thread).wrote(start, start + length)
        return length

    def _copy(self, file: OpenFile) -> LocalCopy:
        return file.local_copy(self._copies)

    async def _prepare(self, file: OpenFile, offset: int, end: int, appends: bool = False) -> None:
        """Prepare for a change from ``offset`` to ``end``.  A small file is fetched, since it will be sent whole.  So
        is a removed one, which the cluster keeps only for a while.
        """
        await self._clear_early(file, offset, end)
        file.is_appended &= appends
        if offset < file.stored and (file.stored <= MAX_UNSHARED or file.inode.is_removed):
            await self.sender.fetch(self._client, file, 0, file.stored)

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
            await self.sender.fetch(self._client, file, shortest.start, shortest.end)
            copy.unshare(shortest.start, shortest.end)

    def _modified(self, file: OpenFile, thread: int) -> Pace:
        """Note a change of a file, and return the file's pace."""
        if not file.inode.is_dirty:
            file.inode.replaced_size = file.inode.size
            file.fence = 0
        file.fence = file.fence or FENCE.get()
        file.inode.size = self._copy(file).size
        file.inode.is_dirty = True
        file.is_emptied = file.is_nameless = False
        self._inodes.edited(file.inode, modified=True)
        if file.early is not None:
            file.early.follow()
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
            except LocalDiskFull:
                raise
            except Exception as error:
                is_refused = isinstance(error, DFSError) and getattr(error, "errno", 0) in PASSED_ON
                if file.is_freed and file.early is not None and file.early.failure is not None:
                    await self._fail(file, error)
                elif isinstance(error, Unavailable) and file.is_appended:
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
            reason = error.message if isinstance(error, Fenced) else "it was changed elsewhere meanwhile"
            missing = sum(each.length for each in self._copy(file).missing())
            if file.inode.is_dirty and not (file.is_appended or file.is_freed) and missing <= self._copies.room() // 2:
                # The user's changes are of little use without the version that they were made to.
                with suppress(DFSError, DiskError, OSError):  # then the warning says which bytes the copy has
                    await self.sender.fetch_all(self._client, file)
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
        await self.sender.cancel_early(file)
        missing = sum(each.end - each.start for each in copy.missing())
        if was_dirty and copy.size > missing and not inode.is_removed:
            file.copy = None
            which = f" from offset {missing} on" if missing else ""
            if copy.has_list:
                which = f" in the changed ranges (see the {RANGES} file beside the copy)"
            if copy.is_freed:
                which = f" from offset {copy.freed.start} to {copy.freed.stop} are lost, and the other written ones"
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
        if not file.error and (file.is_emptied or not (is_writer or process_of(thread) in (UNKNOWN, *authors))):
            return
        if handle.losses == file.losses and self._put_off(file):
            await self.write_back.wait_for_room(is_patient=True)
        else:
            await self.sync(handle, StoreReason.CLOSED)

    async def sync(self, handle: Handle, reason: StoreReason = StoreReason.SYNCED) -> None:
        """Store the file, as for ``fsync``.  Each handle gets EIO once for appends that were given up, whoever tried to
        store them.  So does the first ``fsync`` after a failed late store of that name.
        """
        inode = handle.file.inode
        try:
            await self.store(handle.file, reason, may_retry=reason is not StoreReason.CLOSED)
            if handle.losses != handle.file.losses:
                raise refusal(errno.EIO)
        finally:
            handle.losses = handle.file.losses
            has_failed = reason is StoreReason.SYNCED and self.write_back.take_failure(inode.name)
        if has_failed:
            raise refusal(errno.EIO)

    async def release(self, handle: Handle) -> None:
        """Release a handle after its last ``close`` or ``munmap``.  No program hears of an error here."""
        file = self._remove(handle)
        others_write = any(each.writes for each in file.handles)
        will_be_closed = others_write and file.authors and UNKNOWN not in file.authors
        try:
            if (not file.handles or (handle.writes and not will_be_closed)) and not self._put_off(file):
                await self.store(file, StoreReason.CLOSED, may_retry=others_write)
        finally:
            await self._drop_if_unused(file)

    def release_idle(self, handle: Handle) -> None:
        """Like :meth:`release`, for a handle that ``is_idle``."""
        file = self._remove(handle)
        if self._is_unused(file):
            del self.opened[file.inode]

    def _remove(self, handle: Handle) -> OpenFile:
        if handle.reader is not None:
            handle.reader.close()
        handle.file.handles.remove(handle)
        handle.file.inode.readers -= handle.reads
        return handle.file

    def _is_unused(self, file: OpenFile) -> bool:
        return not (file.handles or self.write_back.has(file)) and self.opened.get(file.inode) is file

    async def _drop_if_unused(self, file: OpenFile) -> None:
        if self._is_unused(file):
            del self.opened[file.inode]
            await self._discard(file)

    async def store(self, file: OpenFile, reason: StoreReason, may_retry: bool = True) -> None:
        """Store a file.  When this returns, the cluster has acknowledged all changes, or the file was removed."""
        inode = file.inode
        replaces = inode.is_dirty and not file.is_appended and self.write_back.replaces_read(inode)
        if replaces or reason is StoreReason.SYNCED or (self.write_back.has(file) and not inode.is_removed):
            await self.write_back.store_all(is_patient=True)
        await self._outlast_delete(inode)
        await self._store_now(file, reason, may_retry)

    async def _store_now(self, file: OpenFile, reason: StoreReason, may_retry: bool) -> None:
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
        is_new = not inode.version
        inode.is_draft = await self.until_stopped(self._send(file, reason))
        self.write_back.take_failure(inode.name)  # an earlier one is made good

        if is_new and inode.dentry.parent is not None and not self.write_back.has(file):  # the cluster has a new name
            self._inodes.names_changed(inode.dentry.parent)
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
        file.early_from = file.fence = 0
        if is_new:
            self.on_created(inode)
        if copy.missing() or copy.is_freed or file.is_appended or not self._may_keep(file):
            await self._discard(file)
            if not file.is_appended:
                with suppress(DFSError):  # the file is stored all the same, and its next read asks again
                    await self.until_stopped(self.sender.info(self._client, inode))
        else:
            await copy.mark_stored()
        file.is_appended = True

    def _may_keep(self, file: OpenFile) -> bool:
        """Whether the local copy of a file that was just stored stays, so that reads and edits need not fetch."""
        length = file.inode.size - file.inode.holes
        return length <= MAX_UNSHARED or self._copies.may_keep(length) or not self._may_edit(file.inode.name)

    async def _close_draft(self, file: OpenFile) -> None:
        """Make the stored draft an ordinary version.  Its bytes are safe, so the program hears of no failure, and does
        not wait for the end of an outage.
        """
        inode = file.inode
        file.drafters = set()
        inode.is_draft = False
        try:
            await self.until_stopped(self._client.close_draft(inode.name, inode.version))
        except DFSError as error:
            self._warn(f"{inode.name!r} is stored, but stays a draft for up to an hour: {error.message}")

    async def until_stopped[T](self, work: Coroutine[Any, Any, T]) -> T:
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
            await self._check_answers(file.inode.name)
            return await self._client.takes_drafts(file.inode.name)
        except Unavailable:
            return False

    async def _check_answers(self, name: str) -> None:
        """Raises Unavailable if the cluster is away, much sooner than a store would."""
        with suppress(FileNotFound, Forbidden):
            await self._client.stat(name)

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
        await self.sender.drop_spoiled_early(file)
        if (early := file.early) is not None:
            early.follow()
            is_whole = not early.is_part and early.front == self._copy(file).size
            if is_whole or early.is_part or (early.is_worth_storing and self._may_edit(early.name)):
                await self.sender.finish_early(file, early)
                return True
            await self.sender.cancel_early(file)

        if file.is_appended:
            await self.sender.append(file, file.draft(reason))
        elif self._is_edit(file):
            await self.sender.edit(file, file.draft(reason))
        else:
            await self.sender.replace(file, file.draft(reason))
        return reason is not StoreReason.CLOSED

    def _is_edit(self, file: OpenFile) -> bool:
        """Whether a file has holes to keep, or enough bytes that need not be sent, and may be edited."""
        copy = self._copy(file)
        if file.inode.version and not self._may_edit(file.inode.name):
            return False
        has_holes = any((each.file or file.inode).holes for each in copy.stored) or bool(copy.holes())
        return has_holes or sum(each.length for each in copy.stored) > MAX_UNSHARED

    # ---- write-back ------------------------------------------------------------------------

    def _put_off(self, file: OpenFile) -> bool:
        """Leave the store of a closed file to write-back, if that takes it.  Returns whether it has."""
        inode = file.inode
        if not inode.is_dirty or inode.is_removed or file.error:
            return False
        if file.pace is None and not file.is_emptied and self.write_back.has(file):  # unchanged since its last close
            return True
        is_plain = not (file.is_appended or file.early or file.drafters or inode.dentry.was_locked)
        if not (self.write_back.takes_changes and is_plain and inode.size <= MAX_SIZE) or self._copy(file).missing():
            return False

        async def store() -> None:
            is_rewritten = file.pace is not None
            is_redirected = is_rewritten and not change.size and inode.size  # by a shell, for `command > file`
            if not is_redirected:
                await self._store_now(file, StoreReason.UNASKED if is_rewritten else StoreReason.CLOSED, is_rewritten)

        file.pace = None
        if (folder := inode.dentry.parent) is not None:
            self.write_back.take_over(inode, folder, inode.dentry.part)
        change = Change(Kind.FILE, file, inode, store, partial(self._end_late_store, file), inode.size)
        change.destroys = self.write_back.replaces_read(inode)
        self.write_back.add(change)
        return True

    async def _outlast_delete(self, inode: Inode) -> None:
        """Wait until the cluster has deleted the file that had a new file's name before."""
        folder = inode.dentry.parent
        if folder is not None and inode.dentry.part in folder.leaving and not inode.is_removed:
            await self.write_back.store_all(is_patient=True)

    async def _end_late_store(self, file: OpenFile, error: Exception | None) -> None:
        if isinstance(error, GivenUp):
            async with self._inodes.locked(file.inode.dentry):
                if file.inode.is_dirty and not file.inode.is_removed:
                    await self._fail(file, error)
        if error is not None:
            self.on_created(file.inode)
        if file.inode.is_removed or not file.inode.is_dirty:  # otherwise its release is about to store it
            await self._drop_if_unused(file)

    # ---- the early upload ------------------------------------------------------------------

    async def _free_front(self, file: OpenFile) -> None:
        """Free what the early upload has sent, once that is much.  To read or change it then takes a draft and an edit,
        so a user who may not edit keeps it all.
        """
        early = file.early
        if early is None or file.pace is None or early.failure is not None:
            return
        copy = self._copy(file)
        if early.sent == max(early.start, copy.freed.stop):
            return
        is_much = copy.is_freed or not self._copies.may_keep(early.sent - early.start)
        has_name = early.name == file.inode.name and not file.inode.is_removed
        is_leaving = any(_is_within(early.name, name) for name in self._leaving)
        if is_much and has_name and not is_leaving and self._may_edit(early.name):
            await copy.free(early.start, early.sent)
            if copy.is_freed:
                file.pace.freed(self._inodes.reactor.seconds())

    async def _clear_early(self, file: OpenFile, start: int, end: int) -> None:
        """Get the early upload out of the way of a change from ``start`` to ``end``."""
        await self.sender.drop_spoiled_early(file)
        if (early := file.early) is None:
            return
        is_first_under_lock = FENCE.get() and not file.fence  # the upload's commit would not check that lock
        if not (early.has_taken(start, end) or is_first_under_lock):
            early.hold(start, end)
            return
        if early.is_worth_storing and self._may_edit(early.name):
            with suppress(Unwanted):
                await self._store(file, StoreReason.UNASKED)
        await self.sender.drop_spoiled_early(file)
        if file.early is not None:
            await self.sender.cancel_early(file)
            if not is_first_under_lock:  # a program that goes back to a header will do so again
                file.early_from = min(end, file.inode.size)

    @asynccontextmanager
    async def names_leaving(self, *names: str) -> AsyncIterator[None]:
        """A context for the removal of files, or the rename of folders, whose names end in ``/``.

        An upload is bound to its name.  So this first stores the open files whose early uploads should not be lost, and
        meanwhile frees none of them.
        """
        self._leaving += names
        try:
            for file in list(self.opened.values()):
                early = file.early
                if early is None or not any(_is_within(early.name, name) for name in names):
                    continue
                if file.is_freed or (early.is_worth_storing and early.name not in names):
                    await self._check_answers(early.name)
                    try:
                        await self.store(file, StoreReason.UNASKED)
                    except OSError:
                        if not file.error:  # otherwise its writer is told, and the name is free to go
                            raise
            yield
        finally:
            for name in names:
                self._leaving.remove(name)

    async def _discard(self, file: OpenFile) -> None:
        await self.sender.cancel_early(file)
        copy = file.copy
        file.copy = None
        if copy is not None:
            await copy.discard()


def _is_within(name: str, place: str) -> bool:
    """Whether a file has the name ``place``, or lies below that folder."""
    return name.startswith(place) if place.endswith("/") else name == place
