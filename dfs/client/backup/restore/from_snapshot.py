"""The route by which the files of a snapshot come into a cluster."""

from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack
from functools import partial

from attrs import Factory, evolve, field, frozen

from dfs.client.backup.repository.nodes import BackedUpFile, digest_of
from dfs.client.backup.restore.pieces import GROUP_FILES, Blobs, file_of, grouped, has_content, reading
from dfs.client.backup.source.views import lock_text
from dfs.client.errors import DFSError, Unavailable
from dfs.client.many_files.many import OnFileDone
from dfs.client.progress import Observer
from dfs.client.s3_formats.s3_metadata import properties_of
from dfs.client.sync.compare import Change, Entry
from dfs.client.sync.identity import UploadTimes, if_it_fits
from dfs.client.sync.long_files import LONG_FILE
from dfs.client.sync.objects import LOCK
from dfs.client.sync.route import READ_LENGTH, FlatRoute
from dfs.client.upload.resumable import Kept, ResumableStream
from dfs.client.upload_route import Uploadable
from dfs.protocol.values import ETAG, Properties, file_digest
from dfs.runtime.concurrency import batches


@frozen
class FromSnapshot(FlatRoute):
    """Stores files with their former properties and identity.  A file gets its name only after all of its pieces were
    verified.
    """

    blobs: Blobs
    upload_times: UploadTimes = field(
        default=Factory(lambda self: UploadTimes(self.client), takes_self=True), kw_only=True
    )

    async def remove(self, change: Change) -> bool:
        return await self.remove_stored(change)

    async def is_same(self, path: str, one: Entry, other: Entry) -> bool:
        file = file_of(one)
        info = other.info
        assert info is not None
        if BackedUpFile.of(info, ()).properties != file.properties or info.replication < self.options.min_copies:
            return False

        # A restored file has the saved ETag as a property, and a change of its bytes removes that.
        has_saved_etag = bool(file.identity.etag) and properties_of(info).get(ETAG) == file.identity.etag
        if (has_saved_etag or digest_of(info) == file.digest) and not self.options.checksum:
            return True
        try:
            return await has_content(self.client, info, file)
        except Unavailable:
            raise
        except DFSError:
            return False

    async def transfer(self, changes: AsyncIterator[Change], on_file_done: OnFileDone, progress: Observer) -> None:
        async def in_groups() -> AsyncIterator[Change]:
            async for batch in batches(changes, GROUP_FILES):
                for change, entry in zip(batch, grouped(each.entry for each in batch), strict=True):
                    yield evolve(change, entry=entry)

        await super().transfer(in_groups(), on_file_done, progress)

    def _small_at_once(self) -> int:
        return self.options.small_files

    async def _copy(self, change: Change, advance: Callable[[int], None]) -> int:
        file = file_of(change.entry)
        async with AsyncExitStack() as readers:

            async def pieces(kept: Kept | None = None) -> AsyncIterator[bytes]:
                start = kept.length if kept else 0
                advance(start)
                read = await readers.enter_async_context(reading(self.blobs, change.entry, start))
                while piece := await read(READ_LENGTH):
                    advance(len(piece))
                    yield piece

            source: Uploadable
            if file.size > LONG_FILE:
                source = ResumableStream(file_digest(b"".join(file.content)).hex(), file.size, pieces)
            elif file.size > READ_LENGTH:
                source = pieces()
            else:
                source = b"".join([piece async for piece in pieces()])
            await self.client.upload(
                source,
                self.prefix + change.path,
                replace=True,
                properties=partial(_restored_properties, file),  # from a function, so that the ETag is kept
                replication=self.options.replication,
                chunk_size=self.options.chunk_size,
                provenance=await self.upload_times.provenance(file.identity.uploaded_ms),
            )
        return file.size


def _restored_properties(file: BackedUpFile) -> Properties:
    """The lock is among them, because a restore sets the locks only when all files of a bucket are back."""
    properties = if_it_fits(file.properties, {LOCK: lock_text(file.lock)}) if file.lock else file.properties
    return file.identity.added_to(properties)
