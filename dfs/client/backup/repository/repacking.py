"""Takes packs out of use: copies the blobs that are still needed into new packs, and replaces the index files.

Pruning and mending share these steps.  The caller holds the exclusive lock.  Each step writes the new file before it
deletes the old one, and an index file is all that is deleted here: the headers of the packs say the same.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from itertools import groupby

from attrs import frozen

from dfs.client.backup.repository.backend import INDEX, PACKS, id_of, path_of
from dfs.client.backup.repository.index import MAX_FILE_BLOBS, Copy, Index, State
from dfs.client.backup.repository.locks import RepositoryLock
from dfs.client.backup.repository.packs import Blob, BlobType
from dfs.client.backup.repository.store import Repository
from dfs.client.backup.repository.usage import Usage
from dfs.client.backup.repository.writer import Writer, packing, write_index_files
from dfs.client.errors import ChunkUnreadable, FileNotFound
from dfs.runtime.concurrency import next_or

MAX_SMALL_INDEX_FILES = 16


async def verify_pack(repository: Repository, pack: bytes) -> int | None:
    """Read a pack whole, and note whether it can be trusted.  Returns its size, or None if it is damaged."""
    try:
        content = await repository.backend.get(path_of(PACKS, pack))
    except FileNotFound, ChunkUnreadable:
        content = b""
    is_sound = await repository.runtime.threads.run(id_of, content) == pack
    await repository.ask(Index.set_state, pack, State.TRUSTED if is_sound else State.DAMAGED)
    return len(content) if is_sound else None


@frozen
class Repacking:
    """The steps, for the holder of ``lock``.  ``usage`` says which blobs are still needed."""

    repository: Repository
    lock: RepositoryLock
    usage: Usage

    async def copy_out(self, packs: Sequence[bytes]) -> None:
        """Give the blobs in use of these packs enough copies elsewhere, as far as they can be read.  Each of those
        copies is read before it counts.
        """
        repository = self.repository
        newest = await repository.ask(Index.newest_pack)
        leaving = set(packs)
        async with packing(repository, self.lock, uses_reserve=True) as writer:
            for pack in packs:
                in_use = await self.usage.in_pack(pack)
                for (kind, copies), group in groupby(in_use, lambda each: (each[0].type, each[1])):
                    await self._copy(writer, kind, copies, [blob for blob, _ in group], leaving)
            await writer.flush()

        for pack in await repository.ask(Index.packs_after, newest):
            await verify_pack(repository, pack)

    async def _copy(
        self, writer: Writer, kind: BlobType, copies: int, blobs: Sequence[Blob], leaving: Collection[bytes]
    ) -> None:
        """Store those of the blobs again of which fewer than ``copies`` can be read outside the ``leaving`` packs."""
        repository = self.repository
        known = await repository.ask(Index.copies, kind, [blob.id for blob in blobs])
        staying = [[each for each in places if _stays(each, leaving)] for places in known]
        proven: Counter[bytes] = Counter()
        for turn in range(copies):
            found = await repository.read_copies(places[turn] for places in staying if len(places) >= copies)
            proven.update(found.keys())

        wanted = [blob.id for blob in blobs if proven[blob.id] < copies]
        contents = repository.try_many(kind, wanted)
        for blob_id in wanted:
            if (content := await anext(contents)) is not None:
                await writer.store(kind, {blob_id: content}, twice=copies == 2)
        await next_or(contents, None)

    async def add_second_copies(self) -> int:
        """Store the blobs again that should have two copies and have one.  Returns how many they were."""
        count = 0
        async with packing(self.repository, self.lock, uses_reserve=True) as writer:
            for kind in BlobType:
                ids = await self.usage.short_of_copies(kind)
                async for content in self.repository.try_many(kind, ids):
                    if content is not None:
                        await writer.store(kind, {id_of(content): content}, twice=True)
                        count += 1
            await writer.flush()
        return count

    async def unlist(self, packs: Collection[bytes]) -> None:
        """Replace the index files that name these packs or are damaged, and join the small ones if they are many."""
        repository = self.repository
        counts = repository.index_files
        files = await repository.ask(Index.files_naming, packs)
        files |= {file for file, count in counts.items() if count is None}
        small = {file for file, count in counts.items() if (count or 0) < MAX_FILE_BLOBS // 2}
        if len(small) > MAX_SMALL_INDEX_FILES:
            files |= small

        leaving = set(packs)
        for group in list(_groups({file: counts[file] or 0 for file in sorted(files)})):
            named = await repository.ask(Index.named_only_by, group)
            await self.lock.confirm()
            await write_index_files(repository, [pack for pack in named if pack not in leaving])
            for file in group:
                await repository.backend.delete(path_of(INDEX, file))
                await repository.forget_index_files([file])
        await repository.ask(Index.drop_packs, packs)


def _stays(copy: Copy, leaving: Collection[bytes]) -> bool:
    return copy.state is State.TRUSTED and copy.pack not in leaving


def _groups(counts: dict[bytes, int]) -> Iterator[list[bytes]]:
    """Index files in groups of about one file's blobs.  Replacing one group at a time needs little space."""
    group = []
    total = 0
    for file, count in counts.items():
        group.append(file)
        total += count
        if total >= MAX_FILE_BLOBS // 2:
            yield group
            group = []
            total = 0
    if group:
        yield group
