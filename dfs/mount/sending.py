"""Moves bytes between a local copy and the cluster: whole, as an append, as an edit, or by an early upload.

dfs.mount.files chooses the way, holds the file's lock meanwhile, and deals with failures.
"""

import stat as modes
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from functools import partial

from attrs import evolve, frozen

from dfs.client.api import Client
from dfs.client.download.download import DOWNLOAD_PARALLEL
from dfs.client.errors import (
    DFSError,
    FileNotFound,
    LocalFileError,
    PreconditionFailed,
)
from dfs.client.parts.edits import MAX_SLICE, Edit, SentAhead, Shared
from dfs.client.remote_file import RemoteFile
from dfs.client.results import UploadResult
from dfs.client.upload.begin import LateProperties
from dfs.client.upload_route import Uploadable
from dfs.mount.callers import UNKNOWN
from dfs.mount.early_upload import CopySource, EarlyUpload
from dfs.mount.fences import fenced
from dfs.mount.inodes import CACHE_SECONDS, Inode, Inodes
from dfs.mount.local_copy import CopyFolder, LocalCopy, StoredRange
from dfs.mount.names import type_of
from dfs.mount.open_file import OpenFile, Unwanted
from dfs.protocol.messages import FileInfo, MultipartUpload
from dfs.protocol.redundancy import follows_policy
from dfs.protocol.values import CHUNK_SIZE, S3_TIME, Draft, Properties, StoreReason, for_other_bytes, with_time

MAX_IN_MEMORY = 256 << 10  # bytes that are read at once and uploaded from memory
MIN_PART_CHUNKS = 4  # of a run from which an edit is sent early
STORE_PATIENCE = 3600.0  # seconds that a store waits for the cluster: enough for a reboot


@frozen
class WriteOptions:
    """The options with which a mount stores files.  ``folder`` holds the local copies.

    :ivar patience: seconds without progress after which a store fails.
    :ivar writes_back: small changes are stored after their calls have returned (dfs.mount.write_back).
    """

    folder: str
    replication: int | None
    chunk_size: int | None
    patience: float = STORE_PATIENCE
    writes_back: bool = False


class Sender:
    """Sends the changes of open files, and fetches what their local copies lack.  Calls raise DFSError and DiskError.

    :param storing: the client whose calls wait for as long as a store does.
    :param may_edit: whether the user may edit the file of a name.
    """

    def __init__(
        self,
        storing: Client,
        inodes: Inodes,
        copies: CopyFolder,
        options: WriteOptions,
        may_edit: Callable[[str], bool],
    ) -> None:
        self._storing = storing
        self._inodes = inodes
        self._reactor = inodes.reactor
        self._copies = copies
        self._may_edit = may_edit
        self.options = options

    # ---- what the local copy lacks ---------------------------------------------------------

    async def reader(self, client: Client, inode: Inode, other: FileInfo | None = None) -> RemoteFile:
        """A reader of the inode's stored version, or of an ``other`` file."""
        client = inode.view.client if inode.view else client
        return await client.reopen((other or await self.info(client, inode), DOWNLOAD_PARALLEL, None, 0))

    async def info(self, client: Client, inode: Inode) -> FileInfo:
        """The inode's stored version.  The cluster tells it only until that is deleted or replaced."""
        if inode.info is None or inode.info.file_id != inode.version:
            inode.info = await client.stat(file_id=inode.version)
        return inode.info

    async def fetch_all(self, client: Client, file: OpenFile) -> None:
        await self.fetch(client, file, 0, file.local_copy(self._copies).size)

    async def fetch(self, client: Client, file: OpenFile, start: int, end: int) -> None:
        """Fetch what the local copy lacks between ``start`` and ``end``."""
        copy = file.local_copy(self._copies)
        at = 0

        async def fill(data: bytearray) -> None:
            nonlocal at
            await copy.fill(at, memoryview(data))
            at += len(data)

        for missing in copy.missing(start, end):
            at = missing.start
            shift = missing.offset - missing.start
            reader = await self.reader(client, file.inode, missing.file)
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

    # ---- a file that is written ------------------------------------------------------------

    async def replace(self, file: OpenFile, draft: Draft | None) -> None:
        """Store the whole file, in the place of the version that was opened."""
        await self.fetch_all(self._storing, file)
        source = await self._source(file, 0, file.local_copy(self._copies).size)
        self._replaced(file.inode, await self._upload(file, source, draft))

    def _replaced(self, inode: Inode, result: UploadResult) -> None:
        inode.version = result.file_id
        inode.holes = 0
        inode.properties = self._properties(inode)

    async def append(self, file: OpenFile, draft: Draft | None) -> None:
        """Store the new bytes as an append.  The bytes go to whatever regular file has the name now, and the inode
        becomes that file.
        """
        inode = file.inode
        client = self._storing
        if self._reactor.seconds() - file.checked_at > CACHE_SECONDS:
            with suppress(FileNotFound):
                if type_of((await client.stat(inode.name)).properties or Properties()) != modes.S_IFREG:
                    raise PreconditionFailed(f"{inode.name!r} is no longer a regular file")
        await self._upload(file, await self._source(file, file.stored, file.local_copy(self._copies).size), draft, True)
        size = inode.size
        try:
            self._inodes.update(inode, await client.stat(inode.name))
        except DFSError:  # the bytes are stored all the same
            inode.size = file.stored
            inode.is_outdated = True
        if inode.cached or inode.size != size:  # others may have written too
            self._inodes.invalidate(inode, 0)

    async def edit(self, file: OpenFile, draft: Draft | None, ahead: SentAhead | None = None) -> None:
        """Store the changed ranges, and share the others with the version that was opened."""
        inode = file.inode
        copy = file.local_copy(self._copies)
        client = self._storing
        readers: dict[int, RemoteFile] = {}

        async def read_missing(missing: StoredRange) -> bytes:
            file_id = missing.file.file_id if missing.file else inode.version
            if file_id not in readers:
                readers[file_id] = await self.reader(client, inode, missing.file)
            return await readers[file_id].read_range(missing.offset, missing.end - missing.start)

        read = partial(read_copy, copy, read_missing=read_missing)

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
            Shared(each.start, each.end, each.file or await self.info(client, inode), each.offset)
            for each in copy.stored
            if not each.is_hole
        ]
        properties = self._properties(inode)
        options = self.replication(inode), self.options.chunk_size
        edit = Edit(inode.name, inode.version, copy.size, shared, source, properties, *options)
        info = await self._committing(file).store_edit(evolve(edit, holes=copy.holes(), draft=draft, ahead=ahead))
        inode.properties = properties
        self._inodes.update(inode, info)

    async def _source(self, file: OpenFile, start: int, end: int) -> bytes | CopySource:
        copy = file.local_copy(self._copies)
        if end - start <= MAX_IN_MEMORY:
            return await copy.read(start, end - start)
        source = CopySource(copy, start, self.options.chunk_size, file.check_wanted)
        source.end(end)
        return source

    async def _upload(
        self, file: OpenFile, source: bytes | CopySource, draft: Draft | None, append: bool = False
    ) -> UploadResult:
        inode = file.inode
        properties = LateProperties(self._properties(inode), lambda _: self._properties(inode))
        return await self._committing(file).upload(
            source,
            inode.name,
            replication=self.replication(inode),
            chunk_size=self.options.chunk_size,
            append=append,
            if_version=None if append else inode.version or None,
            properties=properties,
            draft=draft,
        )

    def _committing(self, file: OpenFile) -> Client:
        """The client for the calls that commit a file."""
        return fenced(self._storing, file.fence)

    def _properties(self, inode: Inode) -> Properties:
        return with_time(for_other_bytes(inode.properties).changed({S3_TIME: None}), inode.modified_ns)

    def replication(self, inode: Inode) -> int | None:
        """The number of copies to store a file with: those that its writer asked for, or else the mount's option."""
        info = inode.info
        is_own = info is not None and not follows_policy(info.replication, info.spec)
        return info.replication if info and is_own else self.options.replication

    # ---- a file that is being written ------------------------------------------------------

    def begin_early(self, file: OpenFile, offset: int) -> None:
        """Begin to upload the run of written bytes around ``offset``, if it is long enough.  The upload is a draft,
        because an ``fsync`` may end it.
        """
        inode = file.inode
        copy = file.local_copy(self._copies)
        chunk_size = self.options.chunk_size or CHUNK_SIZE
        if copy.changed_length <= chunk_size or file.early_from is None or file.is_appended or inode.is_removed:
            return
        start, end = copy.change_around(offset)
        start = max(start, file.early_from)
        is_part = bool(start or file.stored)
        if end - start <= (MIN_PART_CHUNKS if is_part else 1) * chunk_size or (
            is_part and not self._may_edit(inode.name)
        ):
            return

        draft = file.draft(StoreReason.SYNCED)
        client = self._committing(file)

        async def begin() -> MultipartUpload:
            if not await client.takes_drafts(early.name):
                raise Unwanted("a metadata server of 0.8.0 takes no ranges of parts")
            return await client.multipart.begin(
                early.name, self._properties(inode), self.replication(inode), draft=draft
            )

        reactor = self._reactor
        early = file.early = EarlyUpload(reactor, copy, inode.name, start, self.options.chunk_size, file.check_wanted)
        if is_part:
            early.send_part(client, begin, self.options.chunk_size)
        else:
            early.send_file(lambda source: self._upload(file, source, draft))

    async def drop_spoiled_early(self, file: OpenFile) -> None:
        """Forget an early upload that has failed, or whose folder was renamed.  Raises if freed bytes go with it."""
        early = file.early
        if early is None or (early.failure is None and early.name == file.inode.name):
            return
        if file.is_freed:
            raise early.failure or LocalFileError("it was renamed during its upload")
        await self.cancel_early(file)
        if early.name == file.inode.name:
            file.early_from = None

    async def finish_early(self, file: OpenFile, early: EarlyUpload) -> None:
        """Store a file by its early upload.  What lies outside that run follows as an edit."""
        inode = file.inode
        copy = file.local_copy(self._copies)
        result = await early.finish()
        if isinstance(result, SentAhead):
            await self.edit(file, None, result)
            file.early = None
            return

        file.early = None
        self._replaced(inode, result)
        if result.size < copy.size:
            copy.mark_front_stored(result.size)
            file.stored = inode.replaced_size = result.size
            file.drafters = file.writers or {UNKNOWN}
            file.stored_changers = file.changers
            inode.is_draft = True
            await self.edit(file, file.draft(StoreReason.SYNCED))

    async def cancel_early(self, file: OpenFile) -> None:
        """End a file's early upload, if it has one."""
        early = file.early
        file.early = None
        if early is not None:
            await early.cancel()


async def read_copy(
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
