"""Keeps the saved index (dfs.chunkserver.files.saved_index) recent, and never wrong.

Invariant: while an index lies on the disk that a start would believe, no file gets a name that it lists.  Such a name
is free only after its replica was removed, so the removals since the last save are remembered.
"""

from __future__ import annotations

from dfs.chunkserver.files import saved_index
from dfs.chunkserver.files.saved_index import Block
from dfs.chunkserver.store.disk import StoreDisk
from dfs.chunkserver.store.index import ReplicaIndex, unpacked
from dfs.chunkserver.store.locks import RefLocks
from dfs.protocol.values import ChunkRef, FileId, Generation

LEAST = 5000  # fewer files are read within moments, and are checked by that
INTERVAL = 60.0  # seconds between two looks whether a save is due
PART = 20  # it is due when one in so many files has changed
MOST_REMOVED = 200_000  # with more, any name may be a listed one
_WHOLE = ChunkRef(FileId(0), 0, Generation(0))  # its lock is held while the file is replaced or deleted


class SavedIndex:
    def __init__(self, disk: StoreDisk, index: ReplicaIndex) -> None:
        self._disk, self._index, self._locks = disk, index, RefLocks()
        self._removed: list[set[ChunkRef]] = []  # since each save whose file may be on the disk
        self._is_ours = False  # the file on the disk is certainly one of these
        self._changes = 0  # of the index at the latest save
        index.on_file_removed = self._file_removed

    async def load(self) -> list[Block] | None:
        """Fill the empty index, if a saved one can be believed."""
        blocks: list[Block] | None = await self._disk.with_files(saved_index.load)
        if blocks is not None:
            self._index.restore(blocks)
            self._removed, self._is_ours = [set()], True
        return blocks

    async def save_if_due(self) -> None:
        if PART * (self._index.file_changes - self._changes) >= self._index.files or not self._is_ours:
            await self.save()

    async def save(self) -> None:
        """Does nothing for few files, or if none has changed.  Raises DFSError."""
        index, disk = self._index, self._disk
        if index.files < LEAST or disk.failure or (self._is_ours and index.file_changes == self._changes):
            return
        async with self._locks.hold(_WHOLE):
            blocks, self._changes, self._is_ours = index.copied(), index.file_changes, False
            self._removed = [*self._removed[:1], set()]  # the oldest set has all that a later one has
            await disk.with_files(saved_index.save, await disk.run(unpacked, blocks))
            self._removed, self._is_ours = self._removed[-1:], True
        await self.reserved()

    async def reserved(self) -> None:
        """A new reservation of numbers is durable."""
        if self._is_ours:
            await self._disk.with_files(saved_index.follow)

    async def before_publish(self, ref: ChunkRef) -> None:
        """A file is about to get this replica's name.  Raises DFSError."""
        if not self._may_list(ref):
            return
        async with self._locks.hold(_WHOLE):
            if self._may_list(ref):
                self._is_ours = False
                await self._disk.with_files(saved_index.delete)
                self._removed = []

    def _may_list(self, ref: ChunkRef) -> bool:
        return any(ref in each or len(each) >= MOST_REMOVED for each in self._removed)

    def _file_removed(self, ref: ChunkRef) -> None:
        for each in self._removed:
            if len(each) < MOST_REMOVED:
                each.add(ref)
