"""Compares files with those of a snapshot, and stores lost pieces again, for `dfs mirror check`.

A repair changes no snapshot.  A piece that is stored again has its former id, so it mends every snapshot that names it.
"""

from collections.abc import Callable
from itertools import batched

from attrs import frozen

from dfs.client.backup.repository.index import Index, State
from dfs.client.backup.repository.mending import verify_packs
from dfs.client.backup.repository.nodes import PIECE_LENGTH, BackedUpFile
from dfs.client.backup.repository.packs import BlobType
from dfs.client.backup.repository.store import Repository
from dfs.client.backup.repository.writer import Writer
from dfs.client.backup.restore.pieces import SnapshotEntry, file_of, has_content
from dfs.client.errors import DFSError, Unavailable
from dfs.client.sync.compare import Change, Entry
from dfs.client.sync.route import FlatRoute
from dfs.protocol.messages import FileInfo
from dfs.protocol.values import file_digest

NEXT_ROUND = "the backup has another version, or none", "the next round compares all files, and copies this one"


async def find_damage(repository: Repository, reads_all: bool) -> int:
    """Distrust the packs that are missing or damaged.  Returns the number of damaged files in the repository.

    :param reads_all: read every pack.  Otherwise only their sizes are compared.
    """
    await repository.refresh()
    await repository.list_packs()
    if reads_all:
        await verify_packs(repository)
    await repository.refresh()  # a pack that a pruning has deleted meanwhile is no damage
    packs = await repository.ask(Index.pack_ids, [State.DAMAGED], b"", -1)
    index_files = sum(blobs is None for blobs in repository.index_files.values())
    return len(packs) + index_files + len(repository.damaged_snapshots)


def _describes(file: BackedUpFile, info: FileInfo) -> bool:
    return BackedUpFile.of(info, file.content, file.sources) == file


@frozen
class ToSnapshot(FlatRoute):
    """Compares files of the cluster with those of a snapshot, after :func:`find_damage`.  With a ``writer``, a copy
    stores the pieces that the repository has lost.
    """

    repository: Repository
    writer: Writer | None

    async def remove(self, change: Change) -> bool:
        return False  # a snapshot never changes

    async def is_same(self, path: str, one: Entry, other: Entry) -> bool:
        file = file_of(other)
        assert one.info is not None
        if not _describes(file, one.info) or not await self._is_readable(file):
            return False
        has_ids_of_chunks = file.digest == file_digest(b"".join(file.content))
        if has_ids_of_chunks or not self.options.checksum:
            return True
        try:
            return await has_content(self.client, one.info, file)
        except Unavailable:
            raise
        except DFSError:
            return False

    async def _is_readable(self, file: BackedUpFile) -> bool:
        """Whether all pieces of a file are sound.  Most pieces of a damaged pack are."""
        doubted = await self.repository.lacking(BlobType.DATA, file.content)
        if self.writer is not None:  # the mending has saved what it could
            return not doubted
        for some in batched(sorted(doubted), 4, strict=False):
            if None in [each async for each in self.repository.try_many(BlobType.DATA, some)]:
                return False
        return True

    async def _copy(self, change: Change, advance: Callable[[int], None]) -> int:
        assert self.writer is not None
        if not isinstance(change.former, SnapshotEntry):
            raise DFSError(*NEXT_ROUND)
        file = change.former.file
        async with await self.client.open(self.prefix + change.path) as stored:
            if not _describes(file, stored.info):
                raise DFSError(*NEXT_ROUND)
            lacking = await self.writer.lacking(BlobType.DATA, file.content)
            for number, blob_id in enumerate(file.content):
                if blob_id in lacking:
                    piece = await self.read(stored, number * PIECE_LENGTH, PIECE_LENGTH)
                    if await self.writer.add(BlobType.DATA, piece) != blob_id:
                        raise DFSError(*NEXT_ROUND)
                    advance(len(piece))
        if self.options.checksum and not lacking and not await has_content(self.client, stored.info, file):
            raise DFSError("the backup has other bytes than the cluster", "upload the file again")
        return file.size
