"""Uploads and downloads many files side by side.  Those of one chunk up to MAX_MEDIUM share their requests.

Files are taken as they are found and reported as they end; no list of them is kept.  A file that fails is reported and
the others go on, unless the cluster itself does not answer any more.

At most ``parallel`` files are in flight, and :mod:`dfs.client.many_files.in_flight` bounds the larger ones further.
Small files that are downloaded leave their place to others while they wait for the sync of their group.
"""

import hashlib
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial

from attrs import evolve

from dfs.client.download.chunk_map import is_composed, retry_if_replaced
from dfs.client.download.download import FileDownload
from dfs.client.errors import ClusterFull, LocalFileChanged, LocalFileError
from dfs.client.folders import is_marker
from dfs.client.many_files.in_flight import READ_AHEAD, Budget, Window
from dfs.client.progress import Meter
from dfs.client.results import Ended as Ended  # programs import these two from here
from dfs.client.results import Pair as Pair
from dfs.client.small.coalesce import Coalescer
from dfs.client.small.requests import SharedRequests
from dfs.client.small.transfer import get_small, open_small, read_local
from dfs.client.small.write_files import GROUP_SECONDS, MAX_GROUP, Write, sync_file, write_files
from dfs.client.upload.begin import (
    REPLACE,
    UploadOptions,
    has_copies,
    has_same_bytes,
    is_readable,
    is_stored,
    verify_finished,
)
from dfs.client.upload.sources import BufferedBody, PathSource, properties_of
from dfs.client.upload_route import upload_any
from dfs.codec.record import record
from dfs.disk.errors import DiskError
from dfs.disk.interfaces import IDisk
from dfs.protocol.errors import DFSError, FileExists, FileNotFound, Unavailable
from dfs.protocol.limits import MAX_MEDIUM, MAX_SMALL, MAX_TOGETHER
from dfs.protocol.messages import ChunkInfo, FileInfo, GetFile, OpenedFile
from dfs.protocol.values import NOTHING, Properties, file_digest
from dfs.runtime.concurrency import gather
from dfs.runtime.locks import Lock, Semaphore, locked

type OnFileDone = Callable[[Ended], None]
type PathOf = Callable[[FileInfo], Awaitable[str]]
"""Gives the path for a file of the cluster, its folder made.  Raises LocalFileError where it has none."""


@record
class LocalFile:
    """A local file to upload, with its ``content`` if that was read, or the ``error`` that reading it gave."""

    pair: Pair
    content: bytes | None
    error: DFSError | None
    properties: Properties | None = None
    size: int = 0


async def next_of(infos: AsyncIterator[FileInfo]) -> FileInfo | None:
    """The next file of the iterator, or None at its end."""
    async for info in infos:
        return info
    return None


def read_files(disk: IDisk, pairs: Sequence[Pair]) -> list[LocalFile]:
    """Read these local files whole if they are small.  Larger ones get no content.  Blocks."""
    return [_read(disk, pair, MAX_SMALL) for pair in pairs]


def read_medium_files(disk: IDisk, files: Sequence[LocalFile]) -> list[LocalFile]:
    """Read these local files whole.  One that has outgrown its share of the budget gets no content.  Blocks."""
    return [_read(disk, file.pair, file.size) for file in files]


def _read(disk: IDisk, pair: Pair, max_size: int) -> LocalFile:
    try:
        before = disk.stat(pair.path)
        if before.length > max_size:
            return LocalFile(pair, None, None, size=before.length)
        file = disk.open(pair.path, writable=False)
        try:
            content = file.pread(before.length + 1, 0)
        finally:
            file.close()
        after = disk.stat(pair.path)
    except DiskError as error:
        return LocalFile(pair, None, LocalFileError(f"cannot read {error}", "check the path and its permissions"))
    if (before.length, before.modified) != (after.length, after.modified) or len(content) != before.length:  # S40
        return LocalFile(pair, None, LocalFileChanged(f"{pair.path} changed while it was read", "upload it again"))
    return LocalFile(pair, bytes(content), None, properties_of(before), before.length)


def _part(content: bytes, start: int, length: int) -> BufferedBody:
    return BufferedBody(0, length, [content[start : start + length]], True)


class UploadMany:
    """
    Uploads many local files concurrently.

    :param options_for: gives the upload options for a name.
    :param skip_same: a file that is there with the same bytes is as good as uploaded.
    """

    def __init__(
        self,
        requests: SharedRequests,
        pairs: AsyncIterator[Pair],
        options_for: Callable[[str], Awaitable[UploadOptions]],
        skip_same: bool,
        on_done: OnFileDone,
        meter: Meter,
    ) -> None:
        self._requests = requests
        self._context = requests.context
        self._pairs = pairs
        self._options_for = options_for
        self._skip_same = skip_same
        self._on_done = on_done
        self._meter = meter
        self._ready: deque[LocalFile] = deque()
        self._feeding = Lock()
        self._reads: Coalescer[LocalFile, LocalFile] = Coalescer(  # one after the other, which spares a disk seeks
            requests.context.runtime.reactor,
            self._read_all,
            lambda file: None,
            lambda file: file.size,
            READ_AHEAD,
            MAX_MEDIUM,
        )

    async def run(self, parallel: int) -> None:
        """Upload all files.  Returns when the outcome of each has been reported."""
        budget = Budget(parallel)
        await gather(self._context.runtime.reactor, (self._work(budget) for _ in range(parallel)))

    async def _work(self, budget: Budget) -> None:
        while (found := await locked(self._feeding, self._next)) is not None:
            try:
                skipped, size = await self._upload(found, budget)
            except Unavailable, ClusterFull:
                raise
            except DFSError as error:
                self._on_done(Ended(found.pair.name, found.pair.path, 0, False, error))
            else:
                if skipped:
                    self._meter.skip(size)
                self._on_done(Ended(found.pair.name, found.pair.path, size, skipped, None))

    async def _next(self) -> LocalFile | None:
        if not self._ready:
            pairs: list[Pair] = []
            async for pair in self._pairs:
                pairs.append(pair)
                if len(pairs) == READ_AHEAD:
                    break
            self._ready.extend(await self._context.runtime.threads.run(read_files, self._context.disk, pairs))
        return self._ready.popleft() if self._ready else None

    async def _upload(self, found: LocalFile, budget: Budget) -> tuple[bool, int]:
        """Upload one file.  Returns whether it was already stored, and its size.  Raises DFSError."""
        if found.error is not None:
            raise found.error
        options = await self._options_for(found.pair.name)
        chunk_size = options.chunk_size_for(found.size)
        if found.content is not None and found.size <= chunk_size:
            return await self._upload_held(found, found.content, options)
        if found.size <= min(chunk_size, MAX_MEDIUM):
            return await budget.holding(found.size, chunk_size, partial(self._upload_medium, found, options))
        return await budget.holding(found.size, chunk_size, partial(self._upload_large, found.pair, options))

    async def _upload_medium(self, found: LocalFile, options: UploadOptions) -> tuple[bool, int]:
        read = await self._reads.add(found)
        if read.error is not None:
            raise read.error
        if read.content is None:
            return await self._upload_large(read.pair, options)
        return await self._upload_held(read, read.content, options)

    async def _read_all(self, files: Sequence[LocalFile]) -> Sequence[LocalFile]:
        read: list[LocalFile] = await self._context.runtime.threads.run(read_medium_files, self._context.disk, files)
        return read

    async def _upload_held(self, found: LocalFile, content: bytes, options: UploadOptions) -> tuple[bool, int]:
        options = evolve(options, properties=found.properties)
        size = found.size
        if self._skip_same and await self._is_there(found.pair, options, content):
            return True, size
        try:
            await upload_any(self._requests, content, options)
        except FileExists:  # perhaps by another run, since we looked
            if self._skip_same and await self._is_there(found.pair, options, content):
                return True, size
            with suppress(LocalFileChanged):  # the same command may be run again, as for a file that can be resumed
                if size > MAX_SMALL and await self._is_there(found.pair, options, content):
                    self._meter.advance(size)
                    return False, size
            raise
        self._meter.advance(size)
        return False, size

    async def _is_there(self, pair: Pair, options: UploadOptions, content: bytes) -> bool:
        """
        Whether the file is already stored with the same bytes.  Raises DFSError if it has other bytes and must not be
        replaced.
        """
        if len(content) > MAX_SMALL:  # it may be stored in several chunks
            return await self._stored_size(pair, options) is not None
        opened = await self._find(options.name)
        if (info := opened.info) is None:
            return False
        if info.size == len(content) and is_composed(info):
            same = await has_same_bytes(self._context, info, partial(_part, content), 1)
        else:
            digest = file_digest(hashlib.sha256(content).digest() if content else b"")
            same = (info.size, info.digest) == (len(content), digest)
        if not same:
            if options.replaces != NOTHING:
                return False
            raise FileExists(f"{options.name!r} exists with other bytes", REPLACE)
        return has_copies(info, options) and await is_readable(self._context, info, options, opened.chunk)

    async def _find(self, name: str) -> OpenedFile:
        try:
            return await open_small(self._requests, GetFile(name, None))
        except FileNotFound:
            return OpenedFile(None, None)

    async def _upload_large(self, pair: Pair, options: UploadOptions) -> tuple[bool, int]:
        if self._skip_same and (size := await self._stored_size(pair, options)) is not None:
            return True, size
        counted = 0

        def count(done: int) -> None:
            nonlocal counted
            self._meter.advance(done - counted)
            counted = done

        try:
            result = await upload_any(self._requests, pair.path, options, lambda progress: count(progress.done))
            count(result.size)
            return False, result.size
        except FileExists:  # as above
            if self._skip_same and (size := await self._stored_size(pair, options)) is not None:
                return True, size
            raise

    async def _stored_size(self, pair: Pair, options: UploadOptions) -> int | None:
        """
        The size of the stored file if it has the same bytes, or None if an upload is needed.  Raises DFSError if it has
        other bytes and must not be replaced.
        """
        info = (await self._find(options.name)).info
        if info is None:
            return None
        source = PathSource(self._context.disk, self._context.runtime.threads, pair.path, info.chunk_size)
        try:
            await source.open()
            return info.size if await is_stored(self._context, source, info, options) else None
        finally:
            source.close()


class DownloadMany:
    """
    Downloads many files concurrently.

    :param skip_same: a file that is there with the same bytes is as good as downloaded.
    :param sync: each file is durable before it is reported.
    """

    def __init__(
        self,
        requests: SharedRequests,
        infos: AsyncIterator[FileInfo],
        path_of: PathOf,
        force: bool,
        skip_same: bool,
        sync: bool,
        on_done: OnFileDone,
        meter: Meter,
        parallel: int,
    ) -> None:
        self._requests = requests
        self._context = requests.context
        self._infos = infos
        self._path_of = path_of
        self._force = force
        self._skip_same = skip_same
        self._sync = sync
        self._on_done = on_done
        self._meter = meter
        self._feeding = Lock()
        self._parallel = parallel
        self._budget = Budget(parallel)
        self._window = Window(requests.context.runtime.reactor, parallel)
        self._small_turns = Semaphore(parallel)
        self._fetching = 0  # small files that have a turn, or wait for one
        self._is_beside = False  # a file came from this machine's disks, so no link limits the others
        self._ready: deque[tuple[FileInfo, str]] = deque()
        self._writes: Coalescer[Write, bool | DFSError] = Coalescer(
            requests.context.runtime.reactor,
            self._write_all,
            lambda write: None,
            lambda write: len(write.content),
            MAX_GROUP,
            MAX_GROUP * MAX_SMALL,
            ahead=lambda: 2 * MAX_GROUP if sync and self._fetching else 0,
            linger=GROUP_SECONDS,
        )

    async def run(self) -> None:
        """Download all files.  Returns when the outcome of each has been reported."""
        workers = self._parallel + (2 * MAX_GROUP if self._sync else 0)  # one group gathers while another is synced
        await gather(self._context.runtime.reactor, (self._work() for _ in range(workers)))

    async def _work(self) -> None:
        while (found := await locked(self._feeding, self._next)) is not None:
            info, path = found
            try:
                skipped = await retry_if_replaced(self._context, info, partial(self._download, path=path), lambda: True)
            except Unavailable:
                raise
            except DFSError as error:
                self._on_done(Ended(info.name, path, info.size, False, error))
            else:
                self._on_done(Ended(info.name, path, info.size, skipped, None))

    async def _next(self) -> tuple[FileInfo, str] | None:
        """The next file to download and its local path, or None at the end.

        Folders are made ahead, for many files at a time.  Workers that each waited for a folder would fall out of step,
        and share fewer requests.
        """
        if not self._ready:
            while len(self._ready) < MAX_TOGETHER and (info := await next_of(self._infos)) is not None:
                try:
                    path = await self._path_of(info)
                except DFSError as error:
                    self._on_done(Ended(info.name, "", info.size, False, error))
                else:
                    if not is_marker(info):  # its folder is made now
                        self._ready.append((info, path))
        return self._ready.popleft() if self._ready else None

    async def _download(self, info: FileInfo, path: str) -> bool:
        """Download one file.  Returns whether it was skipped as already present.  Raises DFSError."""
        if info.size > MAX_SMALL:
            download = self._download_medium if info.size <= MAX_MEDIUM else self._download_large
            return await self._budget.holding(info.size, info.chunk_size, partial(download, info, path))
        self._fetching += 1
        try:
            content = await locked(self._small_turns, partial(self._content, info))
        finally:
            self._fetching -= 1
        if content is None:
            return await locked(self._small_turns, partial(self._download_large, info, path))
        return await self._write(info, path, content)

    async def _download_medium(self, info: FileInfo, path: str) -> bool:
        """Download a file of up to MAX_MEDIUM.  Only from this machine's disks it is read whole, because a batch on a
        slow link would be given up as late.
        """
        context = self._context
        if await context.runtime.threads.run(context.disk.exists, path):  # it may be skipped or refused unread
            return await self._download_large(info, path)
        chunk = (await open_small(self._requests, GetFile(None, info.file_id))).chunk
        if chunk is None or not (pieces := await read_local(context, info, chunk)):
            return await self._download_large(info, path, chunk)
        self._is_beside = True
        content = b"".join(pieces)[: info.size]
        del pieces  # the budget counts the file once
        return await self._write(info, path, content)

    async def _write(self, info: FileInfo, path: str, content: bytes) -> bool:
        write = Write(path, content, info.file_id, self._force, self._skip_same, info.properties)
        outcome = await self._writes.add(write)
        if isinstance(outcome, DFSError):
            raise outcome
        if outcome:
            self._meter.skip(info.size)
        else:
            self._meter.advance(info.size)
        return outcome

    async def _content(self, info: FileInfo) -> bytes | None:
        """Fetch a small file's bytes in a batch with others.  Returns None if the file needs a download of its own."""
        if not info.size:
            return b""
        opened = await open_small(self._requests, GetFile(None, info.file_id))
        if opened.chunk is None:
            return None
        if pieces := await read_local(self._context, info, opened.chunk):
            return b"".join(pieces)[: info.size]
        return await get_small(self._requests, info, opened.chunk)

    async def _write_all(self, writes: Sequence[Write]) -> Sequence[bool | DFSError]:
        context = self._context
        done: list[bool | DFSError] = await context.runtime.threads.run(write_files, context.disk, writes, self._sync)
        return done

    async def _download_large(self, info: FileInfo, path: str, only: ChunkInfo | None = None) -> bool:
        if self._skip_same and await self._has_all(info, path):
            if self._sync:
                await self._context.runtime.threads.run(sync_file, self._context.disk, path)
            self._meter.skip(info.size)
            return True
        read_small = partial(get_small, self._requests)
        download = FileDownload(self._context, info, path, self._force, self._sync, self._meter, only, read_small)
        if info.size <= MAX_SMALL:
            await download.run(1)
        elif self._is_beside:
            await download.run(self._parallel)
        else:
            await self._window.holding(partial(download.run, self._parallel))
        return False

    async def _has_all(self, info: FileInfo, path: str) -> bool:
        """Whether the local file at ``path`` already has the stored file's bytes."""
        source = PathSource(self._context.disk, self._context.runtime.threads, path, info.chunk_size)
        try:
            await source.open()
            await verify_finished(self._context, source, info, 1)
        except LocalFileError:
            return False
        finally:
            source.close()
        return True
