"""Reads the bytes of a snapshot's files.

A request to a service takes long, and one to a spinning disk costs a seek.  So small files are fetched together, which
takes one request where they are neighbours in a pack.  The pieces of a large file are fetched ahead of its reader.
"""

import hashlib
from collections import deque
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager
from functools import cache
from typing import Self

from attrs import define, evolve, field, frozen
from twisted.internet.defer import Deferred

from dfs.client.backup.repository.errors import Damaged
from dfs.client.backup.repository.nodes import PIECE_LENGTH, BackedUpFile
from dfs.client.backup.repository.packs import BlobType
from dfs.client.backup.repository.store import Repository
from dfs.client.backup.source.lost import Read
from dfs.client.base import BaseClient
from dfs.client.sync.compare import Entry
from dfs.protocol.messages import FileInfo
from dfs.runtime.concurrency import cancel_all
from dfs.runtime.interfaces import Runtime
from dfs.runtime.locks import Lock

PIECES_AHEAD = 4
"""Pieces that are fetched at once, shared among the large files that are open.  Each of those gets at least one."""

MAX_GROUPED = 1 << 20  # bytes of a file that is fetched with others
GROUP_BYTES = 4 << 20
GROUP_FILES = 1024

TRY_EARLIER = "to try an earlier copy, give --at a time from `dfs mirror times`"


@cache
def _zeros_id() -> bytes:
    return hashlib.sha256(bytes(PIECE_LENGTH)).digest()


@define
class Blobs:
    """The blobs of a repository.  What its first view cannot give is asked of the next.

    :ivar large_readers: how many files of several pieces are open.
    """

    runtime: Runtime
    views: Sequence[Repository]
    large_readers: int = 0

    async def fetch(self, kind: BlobType, ids: Sequence[bytes]) -> dict[bytes, bytes]:
        """The verified bytes of those blobs that can be read."""
        found: dict[bytes, bytes] = {}
        for view in self.views:
            if wanted := [each for each in dict.fromkeys(ids) if each not in found]:
                contents = [each async for each in view.try_many(kind, wanted)]
                found |= {each: content for each, content in zip(wanted, contents, strict=True) if content is not None}
        return found

    async def read(self, kind: BlobType, blob_id: bytes) -> bytes:
        """The verified bytes of a blob.  Raises Damaged."""
        return _taken(await self.fetch(kind, [blob_id]), blob_id)


def _taken(found: dict[bytes, bytes], blob_id: bytes) -> bytes:
    if blob_id not in found:
        raise Damaged("its copy in the backup is damaged or missing", TRY_EARLIER)
    return found[blob_id]


class _Group:
    """The blobs of some small files.  The first that is read brings all."""

    def __init__(self, ids: list[bytes]) -> None:
        self._ids = ids
        self._fetching = Lock()
        self._found: dict[bytes, bytes] | None = None

    async def read(self, blobs: Blobs, blob_id: bytes) -> bytes:
        if self._found is None:
            async with self._fetching:
                if self._found is None:
                    self._found = await blobs.fetch(BlobType.DATA, self._ids)
        return _taken(self._found, blob_id)


@frozen
class SnapshotEntry(Entry):
    """A file of a snapshot in a listing."""

    file: BackedUpFile = field(kw_only=True)
    group: _Group | None = field(default=None, kw_only=True, eq=False)

    @classmethod
    def of(cls, file: BackedUpFile) -> Self:
        return cls(file.size, file=file)


def file_of(listed: Entry) -> BackedUpFile:
    assert isinstance(listed, SnapshotEntry)
    return listed.file


def grouped(entries: Iterable[Entry]) -> Iterator[Entry]:
    """Prepare entries that will all be read, in this order.  The small files of a snapshot are then fetched together.
    Their bytes stay in memory until the last entry of their group is dropped.
    """
    for run in _runs(entries):
        group = _Group([blob for each in run if _is_small(each) for blob in file_of(each).content])
        for each in run:
            yield evolve(each, group=group) if isinstance(each, SnapshotEntry) and _is_small(each) else each


def _is_small(entry: Entry) -> bool:
    return isinstance(entry, SnapshotEntry) and entry.size <= MAX_GROUPED


def _runs(entries: Iterable[Entry]) -> Iterator[list[Entry]]:
    run: list[Entry] = []
    size = 0
    for entry in entries:
        run.append(entry)
        size += entry.size if _is_small(entry) else 0
        if size >= GROUP_BYTES:
            yield run
            run = []
            size = 0
    yield run


class _Reader:
    def __init__(self, blobs: Blobs, entry: SnapshotEntry, offset: int) -> None:
        self.ahead: deque[Deferred[bytes]] = deque()
        self._blobs = blobs
        self._entry = entry
        self._next, self._skipped = divmod(offset, PIECE_LENGTH)
        self._unread = entry.file.inline[offset:]
        self._left = entry.size - offset

    async def read(self, length: int) -> bytes:
        """The next bytes, fewer only at the end.  Raises Damaged."""
        parts = []
        wanted = min(length, self._left)
        while wanted > 0:
            self._unread = self._unread or await self._next_piece()
            parts.append(self._unread[:wanted])
            self._unread = self._unread[wanted:]
            self._left -= len(parts[-1])
            wanted -= len(parts[-1])
        return b"".join(parts)

    async def _next_piece(self) -> bytes:
        share = max(1, PIECES_AHEAD // max(1, self._blobs.large_readers))
        for blob_id in self._entry.file.content[self._next : self._next + share - len(self.ahead)]:
            self.ahead.append(Deferred.fromCoroutine(self._fetch(blob_id)))
            self._next += 1
        piece = (await self.ahead.popleft())[self._skipped :] if self.ahead else b""
        if len(piece) != min(self._left, PIECE_LENGTH - self._skipped):
            raise Damaged("its pieces in the backup do not add up to its size", TRY_EARLIER)
        self._skipped = 0
        return piece

    async def _fetch(self, blob_id: bytes) -> bytes:
        if self._entry.group is not None:
            return await self._entry.group.read(self._blobs, blob_id)
        if self._entry.size >= PIECE_LENGTH and blob_id == _zeros_id():
            return bytes(PIECE_LENGTH)
        return await self._blobs.read(BlobType.DATA, blob_id)


@asynccontextmanager
async def reading(blobs: Blobs, listed: Entry, offset: int = 0) -> AsyncIterator[Read]:
    """Open a file of a snapshot, to read it from ``offset`` on."""
    assert isinstance(listed, SnapshotEntry)
    reader = _Reader(blobs, listed, offset)
    is_large = listed.size > PIECE_LENGTH
    blobs.large_readers += is_large
    try:
        yield reader.read
    finally:
        blobs.large_readers -= is_large
        await cancel_all(blobs.runtime.reactor, reader.ahead)


async def has_content(client: BaseClient, info: FileInfo, file: BackedUpFile) -> bool:
    """Whether a file of the cluster has the bytes of a backup.  This reads only the cluster.  Raises DFSError."""
    async with await client.open(info.name) as stored:
        if stored.size != file.size or not file.content:
            return stored.size == file.size and await stored.read(file.size) == file.inline
        for blob_id in file.content:
            hashed = await client._context.runtime.threads.run(hashlib.sha256, await stored.read(PIECE_LENGTH))
            if hashed.digest() != blob_id:
                return False
    return True
