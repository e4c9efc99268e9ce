"""Copies files from this cluster to a folder of another cluster, as a mirror does."""

from collections import deque
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from functools import partial
from itertools import islice

from attrs import field, frozen
from twisted.internet.defer import CancelledError, Deferred

from dfs.client.base import BaseClient
from dfs.client.errors import DFSError, FileNotFound, Unavailable
from dfs.client.remote_file import RemoteFile
from dfs.client.s3_formats.s3_metadata import properties_of
from dfs.client.sync import objects
from dfs.client.sync.compare import Change, Entry
from dfs.client.sync.identity import UploadTimes
from dfs.client.sync.long_files import LONG_FILE, Paused
from dfs.client.sync.route import READ_LENGTH, FlatRoute
from dfs.client.upload.begin import LARGE_CHUNK_SIZE
from dfs.client.upload.resumable import Kept, ResumableStream
from dfs.client.upload_route import Uploadable
from dfs.protocol.messages import FileInfo
from dfs.runtime.cleanup import Afterwards

READ_AHEAD_BYTES = 12 << 20
"""Bytes of a large file that are read while the target takes the ones before.  That keeps a far link busy."""

LARGE_CHUNKS = 64 << 20
"""Bytes of one chunk each of the files with large chunks that are copied at once.  A copy holds about three chunks."""


@frozen
class ToCluster(FlatRoute):
    """Copies files to ``target_prefix`` in the cluster of ``target``.  A copy of a plain file is cut into the same
    chunks, so it has the same digest.  Its redundancy is that of its own folder.

    :ivar upload_times: is given for a restore, whose files get the times of upload that their copies have saved.
    """

    target: BaseClient
    target_prefix: str
    repairs: bool = False
    upload_times: UploadTimes | None = field(default=None, kw_only=True)

    async def remove(self, change: Change) -> bool:
        with suppress(FileNotFound):
            await self.target.delete(self.target_prefix + change.path)
        return True

    async def is_same(self, path: str, one: Entry, other: Entry) -> bool:
        assert one.info is not None
        assert other.info is not None
        copy = other.info
        if self.upload_times is not None:  # it is a restore
            copy = objects.with_saved_lock(copy, properties_of(one.info).get(objects.LOCK))
        if _described(one.info) != _described(copy):
            return False
        if not self.options.checksum:
            return objects.has_bytes_of(other.info, one.info)
        try:
            ours = await self.client.open(one.info.name)
            theirs = await self.target.open(other.info.name)
            for offset in range(0, ours.size, READ_LENGTH):
                if await ours.read_range(offset, READ_LENGTH) != await theirs.read_range(offset, READ_LENGTH):
                    return False
        except Unavailable:
            raise
        except DFSError:
            return False
        return ours.size == theirs.size

    async def _copy(self, change: Change, advance: Callable[[int], None]) -> int:
        info = change.entry.info
        copy = partial(self._copy_now, change, advance)
        if info is None or info.chunk_size <= LARGE_CHUNK_SIZE:
            return await copy()
        return await self.budget.memory(LARGE_CHUNKS).holding(min(info.size, info.chunk_size), copy)

    async def _copy_now(self, change: Change, advance: Callable[[int], None]) -> int:
        async with await self.client.open(self.prefix + change.path) as file:
            info = file.info
            name = self.target_prefix + change.path
            properties = objects.for_other_cluster(info)
            former = change.former and change.former.info
            properties = objects.as_repaired(properties) if self.repairs else properties
            provenance = None
            if self.upload_times is None:
                properties = objects.with_upload_time(properties, info)
            else:
                provenance = await self.upload_times.provenance(objects.saved_upload_ms(info))

            if former and not self.options.checksum and objects.has_bytes_of(former, info):
                await self.target.set_properties(name, properties, if_version=former.file_id)
                return 0
            reads: deque[Deferred[bytes]] = deque()
            pieces = partial(self._pieces, file, reads, advance)
            with Afterwards(lambda: _drop(reads)):
                source: Uploadable
                if file.size > LONG_FILE:
                    source = ResumableStream(info.digest.hex(), file.size, pieces, (Paused,))
                elif file.size > READ_LENGTH:
                    source = pieces()
                else:
                    source = b"".join([piece async for piece in pieces()])
                await self.target.upload(
                    source,
                    name,
                    replace=True,
                    properties=lambda: properties,  # from a function, so that the ETag is kept
                    replication=self.options.replication,
                    chunk_size=info.chunk_size if info.count else None,
                    provenance=provenance,
                )
            return file.size

    async def _pieces(
        self, file: RemoteFile, reads: deque[Deferred[bytes]], advance: Callable[[int], None], kept: Kept | None = None
    ) -> AsyncIterator[bytes]:
        """Yield the bytes of a file in order, reading ahead.

        :param reads: holds the reads that are under way and not yet waited for.
        :param kept: what the target has of a long file, which is left out.
        """
        start = 0
        if kept is not None:
            start = kept.length
            advance(start)
        length = max(READ_LENGTH, file.info.chunk_size)
        offsets = iter(range(start, file.size, length))
        ahead = 1 if length > LARGE_CHUNK_SIZE else max(2, READ_AHEAD_BYTES // length)  # the upload holds one more
        while True:
            for offset in islice(offsets, ahead - len(reads)):
                reads.append(Deferred.fromCoroutine(self.read(file, offset, length)))
            if not reads:
                return
            if kept is not None and kept.is_resumable and self.long_files.is_paused:
                raise Paused
            piece = await reads.popleft()
            advance(len(piece))
            yield piece

    def _small_at_once(self) -> int:
        return self.options.small_files


def _described(info: FileInfo) -> object:
    properties = objects.for_other_cluster(info)
    return properties.modified_ns, objects.essence(properties)


def _drop(reads: deque[Deferred[bytes]]) -> None:
    """Cancel the reads whose bytes nobody will take."""
    for unwanted in list(reads):
        unwanted.addErrback(lambda failure: failure.trap(DFSError, CancelledError)).cancel()
