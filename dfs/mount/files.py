"""Open files: read from the cluster, changed in a local copy, stored in one step by ``close`` and ``fsync``.

| what was done to the file | how it is stored |
|---|---|
| only writes with O_APPEND | as an append, so that several machines can write one log |
| bytes added to a large file | as two parts: the stored bytes, which do not move, and the new ones |
| anything else | whole; if it is written from start to end, the upload runs beside the writing |

The last two replace only the version that was opened.  After a failure nothing more of the open file is stored: every
later call on it fails, and its local copy is left to the user.
"""

from __future__ import annotations

import errno
import os
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

from attrs import Factory, define, evolve, frozen
from twisted.internet.defer import CancelledError, Deferred, DeferredLock

from dfs.client.api import Client
from dfs.client.download.download import DOWNLOAD_PARALLEL
from dfs.client.errors import DFSError, FileExists, FileNotFound, PreconditionFailed
from dfs.client.remote_file import RemoteFile
from dfs.client.results import UploadResult
from dfs.disk.errors import DiskError
from dfs.mount.inodes import Inode, Inodes, holding, refusal
from dfs.mount.local_copy import BUFFER, CopySource, LocalCopy
from dfs.protocol.messages import Access, Right, Source
from dfs.protocol.values import CHUNK_SIZE, S3_TIME, Properties, for_other_bytes
from dfs.runtime.interfaces import IThreads

LARGEST_FILE = 1 << 43
PASSED_ON = (errno.ENOSPC, errno.EDQUOT, errno.EACCES)
"""Failures of storing that programs are told as they are."""


@frozen
class WriteOptions:
    """``folder`` holds the local copies."""

    folder: str
    replication: int
    chunk_size: int


@frozen
class EarlyUpload:
    """It runs while the file is written.  Its failure is its result."""

    name: str
    source: CopySource
    result: Deferred[UploadResult | Exception]


@define(eq=False)
class OpenFile:
    """What the handles of an inode share.  The flags tell of the changes since it was last stored.

    :ivar stored: the size of the stored version.
    :ivar is_emptied: O_TRUNC is the only change.
    :ivar error: the number with which it failed.
    """

    inode: Inode
    stored: int
    handles: int = 0
    copy: LocalCopy | None = None
    early: EarlyUpload | None = None
    is_appended: bool = True
    is_extended: bool = True
    is_sequential: bool = True
    is_emptied: bool = False
    error: int = 0


@define(eq=False)
class Handle:
    """One ``open``.  Each reads ahead for itself.

    :ivar writer: the one process that wrote since the last ``close``; 0 for several or an unknown one.
    """

    file: OpenFile
    writes: bool
    reader: RemoteFile | None
    writer: int | None = None
    lock: DeferredLock = Factory(DeferredLock)

    def written_by(self, process: int) -> OpenFile:
        self.writer = process if self.writer in (None, process) else 0
        return self.file


class Files:
    """Calls raise OSError, DiskError and DFSError.

    :param warn: takes a sentence for the user.
    """

    def __init__(
        self, client: Client, threads: IThreads, inodes: Inodes, options: WriteOptions, warn: Callable[[str], None]
    ) -> None:
        self._client, self._threads, self._inodes, self._warn = client, threads, inodes, warn
        self.options = options
        self.opened: dict[Inode, OpenFile] = {}
        self._access: Access | None = None

    async def check_writable(self, name: str) -> None:
        """The cluster would refuse only the ``close``, whose errors many programs ignore.  Raises EACCES."""

        def may(access: Access | None) -> bool:
            return access is not None and (not access.protected or access.user.may(Right.WRITE, name))

        if not may(self._access):
            self._access = await self._client.users.whoami()
            if not may(self._access):
                raise refusal(errno.EACCES)

    async def open(self, inode: Inode, flags: int, is_fresh: bool = False) -> Handle:
        """Raises ESTALE where the name has another version now: the kernel then looks it up and opens that.

        :param is_fresh: the inode was made or looked up for this very call.
        """
        reader, writes = None, flags & os.O_ACCMODE != os.O_RDONLY
        if writes and inode.version:
            await self.check_writable(inode.name)
        if inode in self.opened and self.opened[inode].error:
            raise refusal(errno.ESTALE)
        if not (is_fresh or inode.is_dirty or inode.is_removed):
            reader = await self._check(inode)
        file = self.opened.setdefault(inode, OpenFile(inode, inode.size))
        file.handles += 1
        if not inode.version and file.copy is None:
            file.is_appended = bool(flags & os.O_APPEND) and not flags & os.O_EXCL
            self._copy(file)
            inode.is_dirty = True
        elif flags & os.O_TRUNC:
            await self.truncate(file, 0)
            file.is_emptied = True
        return Handle(file, writes, reader)

    async def _check(self, inode: Inode) -> RemoteFile | None:
        asked_at, reader = self._inodes.reactor.seconds(), None
        with suppress(FileNotFound):
            reader = await self._client.open(inode.name)
        if reader is not None and reader.info.file_id == inode.version:
            inode.info = reader.info
            return reader
        if self._inodes.is_ahead(inode, asked_at):
            return None
        inode.detach()
        raise refusal(errno.ESTALE)

    async def read(self, handle: Handle, offset: int, length: int) -> bytes:
        file = handle.file
        if file.copy is None and not file.error:
            return await self._read_stored(handle, offset, length)
        async with self._inodes.locked(file.inode):
            if file.error:
                raise refusal(file.error)
            if file.copy is None or offset + length <= file.copy.missing:
                return await self._read_stored(handle, offset, length)
            missing = max(0, file.copy.missing - offset)
            front = await self._read_stored(handle, offset, missing) if missing else b""
            return front + await file.copy.read(offset + missing, length - missing)

    async def _read_stored(self, handle: Handle, offset: int, length: int) -> bytes:
        async with holding(self._inodes.reactor, handle.lock.acquire(), handle.lock.release):
            if handle.reader is None or handle.reader.info.file_id != handle.file.inode.version:
                handle.reader = await self._reader(handle.file.inode)
            handle.reader.seek(offset)
            return await handle.reader.read(length)

    async def _reader(self, inode: Inode) -> RemoteFile:
        if inode.info is None or inode.info.file_id != inode.version:
            inode.info = await self._client.stat(file_id=inode.version)
        return await self._client.reopen((inode.info, DOWNLOAD_PARALLEL, None, 0))

    # ---- changing --------------------------------------------------------------------------

    async def write(self, file: OpenFile, offset: int | None, data: memoryview) -> None:
        """:param offset: None appends."""
        if (offset or 0) + len(data) > LARGEST_FILE:
            raise refusal(errno.EFBIG)
        async with self._changing(file):
            copy = self._copy(file)
            file.is_appended &= offset is None
            offset = copy.size if offset is None else offset
            await self._prepare(file, offset, copy.missing)
            await copy.write(offset, data)
            self._modified(file)
            if file.early is not None:
                file.early.source.grown.open()
            elif file.is_sequential and not (file.stored or file.is_appended or file.inode.is_removed):
                if copy.written > self.options.chunk_size:
                    self._begin_early(file)

    async def truncate(self, file: OpenFile, size: int) -> None:
        if size > LARGEST_FILE:
            raise refusal(errno.EFBIG)
        async with self._changing(file):
            file.is_appended = False
            if size:
                await self._prepare(file, size, size)
                await self._copy(file).truncate(size)
            else:
                await self._discard(file)
                file.stored, file.is_sequential = 0, True
            self._modified(file)

    def _copy(self, file: OpenFile) -> LocalCopy:
        if file.copy is None:
            file.copy = LocalCopy(self._threads, self.options.folder, file.inode.part, file.stored)
        return file.copy

    async def _prepare(self, file: OpenFile, offset: int, needed: int) -> None:
        """For a change at ``offset``, after which ``needed`` of the stored bytes are still in use."""
        copy = self._copy(file)
        file.is_extended &= offset >= file.stored
        if offset < copy.written:
            file.is_sequential = False
            await self._cancel_early(file)
        if offset < copy.missing:
            await self._fetch(file, needed)

    async def _fetch(self, file: OpenFile, length: int) -> None:
        copy, offset = self._copy(file), 0

        async def write(data: bytearray) -> None:
            nonlocal offset
            await copy.write(offset, memoryview(data))
            offset += len(data)

        await (await self._reader(file.inode)).stream(write, 0, length)
        copy.missing = 0

    def _modified(self, file: OpenFile) -> None:
        file.inode.size, file.inode.is_dirty, file.is_emptied = self._copy(file).size, True, False
        self._inodes.edited(file.inode, modified=True)

    @asynccontextmanager
    async def _changing(self, file: OpenFile) -> AsyncIterator[None]:
        async with self._inodes.locked(file.inode):
            if file.error:
                raise refusal(file.error)
            try:
                yield
            except Exception as error:
                await self._fail(file, error)
                raise refusal(file.error) from error

    async def _fail(self, file: OpenFile, error: Exception) -> None:
        inode, copy, number = file.inode, self._copy(file), getattr(error, "errno", 0)
        file.error, reason = number if number in PASSED_ON else errno.EIO, getattr(error, "message", str(error))
        if isinstance(error, PreconditionFailed | FileExists | FileNotFound):
            file.error, reason = errno.ESTALE, "it was changed elsewhere meanwhile"
        was_dirty, inode.is_dirty, inode.version = inode.is_dirty, False, 0
        inode.detach()
        await self._cancel_early(file)
        where = ""
        if was_dirty and copy.size and not inode.is_removed:
            file.copy, which = None, f" from offset {copy.missing} on" if copy.missing else ""
            try:
                where = f"; its bytes{which} are in {await copy.keep()}"
            except (DiskError, OSError) as failure:
                where = f"; its local copy is incomplete: {failure}"
        self._warn(f"cannot store {inode.name!r}: {reason}{where}")

    # ---- storing ---------------------------------------------------------------------------

    async def flush(self, handle: Handle, process: int) -> None:
        """At each ``close``, but two would put half a file in place of a whole one: a shell's before the command of
        ``command > file`` has written, and that of a child that only inherited the descriptor."""
        is_early = handle.file.is_emptied or handle.writer not in (None, 0, process)
        if handle.writes and (handle.file.error or not is_early):
            handle.writer = None
            await self.store(handle.file)

    async def release(self, handle: Handle) -> None:
        """After the last ``close`` or ``munmap`` of a handle.  No program hears of an error here."""
        file = handle.file
        if handle.reader is not None:
            handle.reader.close()
        file.handles -= 1
        try:
            if handle.writes or not file.handles:
                await self.store(file)
        finally:
            if not file.handles and self.opened.get(file.inode) is file:
                del self.opened[file.inode]
                await self._discard(file)

    async def store(self, file: OpenFile) -> None:
        """When this returns, the cluster has acknowledged all changes."""
        inode = file.inode
        async with self._changing(file):
            if not inode.is_dirty or inode.is_removed:
                return
            copy = self._copy(file)
            if file.is_appended:
                await self._append(file)
            elif file.is_extended and CHUNK_SIZE <= file.stored < copy.size:
                await self._extend(file)
            else:
                inode.version = (await self._replace(file)).file_id
                inode.properties = self._properties(inode)
            inode.is_dirty, inode.edited_at = False, self._inodes.reactor.seconds()
            file.stored, file.is_emptied = inode.size, False
            if copy.missing or file.is_appended:
                await self._discard(file)
            file.is_appended = file.is_extended = True

    async def _replace(self, file: OpenFile) -> UploadResult:
        early, copy = file.early, self._copy(file)
        if early is not None and early.name == file.inode.name and not early.result.called:
            await early.source.end()
            file.early = None
            if isinstance(result := await early.result, Exception):
                raise result
            return result
        await self._cancel_early(file)  # its folder was renamed, or it failed some time ago
        if copy.missing:
            await self._fetch(file, copy.missing)
        return await self._upload(file.inode, await self._source(copy, 0, self.options.chunk_size))

    async def _append(self, file: OpenFile) -> None:
        inode, client = file.inode, self._client
        await self._upload(inode, await self._source(self._copy(file), file.stored, self.options.chunk_size), True)
        try:
            info = await client.stat(inode.name)
        except DFSError:  # the bytes are stored all the same
            inode.size = file.stored
            inode.detach()
            return
        if info.size != inode.size:  # others wrote too: the kernel's size and pages are wrong
            inode.detach()
        self._inodes.update(inode, info)

    async def _extend(self, file: OpenFile) -> None:
        inode, multipart = file.inode, self._client.multipart
        source = await self._source(self._copy(file), file.stored, CHUNK_SIZE)
        upload = await multipart.begin(inode.name, self._properties(inode), self._replication(inode))
        try:
            old = await multipart.copy_part(upload, 1, Source(inode.name, inode.version))
            new = await multipart.upload_part(upload, 2, source)
            self._inodes.update(inode, await multipart.complete(upload, [old, new], if_version=inode.version))
        except DFSError:
            with suppress(DFSError):  # then it expires
                await multipart.abort(upload)
            raise

    async def _source(self, copy: LocalCopy, start: int, chunk_size: int) -> bytes | CopySource:
        if copy.size - start <= BUFFER:
            return await copy.read(start, BUFFER)
        source = CopySource(copy, start, chunk_size)
        await source.end()
        return source

    async def _upload(self, inode: Inode, source: bytes | CopySource, append: bool = False) -> UploadResult:
        return await self._client.upload(
            source, inode.name, replication=self._replication(inode), chunk_size=self.options.chunk_size, append=append,
            if_version=None if append else inode.version or None, properties=lambda: self._properties(inode),
        )  # fmt: skip

    def _properties(self, inode: Inode) -> Properties:
        return evolve(for_other_bytes(inode.properties).changed({S3_TIME: None}), modified_ns=inode.modified_ns)

    def _replication(self, inode: Inode) -> int:
        return inode.info.replication if inode.info else self.options.replication

    def _begin_early(self, file: OpenFile) -> None:
        source = CopySource(self._copy(file), 0, self.options.chunk_size)

        async def upload() -> UploadResult | Exception:
            try:
                return await self._upload(file.inode, source)
            except (DFSError, CancelledError) as error:
                return error

        file.early = EarlyUpload(file.inode.name, source, Deferred.fromCoroutine(upload()))

    async def _cancel_early(self, file: OpenFile) -> None:
        early, file.early = file.early, None
        if early is not None:
            early.result.cancel()
            await early.result

    async def _discard(self, file: OpenFile) -> None:
        await self._cancel_early(file)
        copy, file.copy = file.copy, None
        if copy is not None:
            await copy.discard()
