"""Adds blobs and a snapshot to a repository.

Packs are durable before an index file names them, and the index before the snapshot.  So a writer may be killed at any
point, and leaves at worst packs that nothing names.
"""

from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from itertools import batched

from attrs import Factory, define, evolve
from twisted.internet.defer import CancelledError, Deferred

from dfs.client.backup.repository.backend import INDEX, PACKS, SNAPSHOTS, SPARE, id_of, path_of
from dfs.client.backup.repository.crypto import NONCE_LENGTH, MasterKey
from dfs.client.backup.repository.errors import Damaged
from dfs.client.backup.repository.index import Index, index_document
from dfs.client.backup.repository.locks import RepositoryLock, holding
from dfs.client.backup.repository.packs import BlobType, Pack, Sealed, make_pack, open_blob, seal_blobs
from dfs.client.backup.repository.snapshots import Snapshot
from dfs.client.backup.repository.store import Repository
from dfs.client.errors import DFSError
from dfs.client.sync.bucket import Full
from dfs.runtime.cleanup import AsyncAfterwards
from dfs.runtime.concurrency import after, cancel_all
from dfs.runtime.locks import Lock, locked

PACK_SIZE = 12 << 20
"""A pack is sent once it has so many bytes.  With a last piece of 4 MiB it is no longer than a mirror's parts."""

MAX_PACK_BLOBS = 4096
PACKS_AT_ONCE = 3
INDEX_INTERVAL = 30.0
"""Seconds between two index files of a long round.  A killed round sends so much again."""


@asynccontextmanager
async def writing(repository: Repository, uses_reserve: bool = False) -> AsyncIterator[Writer]:
    """Hold a shared lock, and read what has changed in the index.  Raises RepositoryLocked.

    :param uses_reserve: even the packs may take the space that is kept free for pruning.
    """
    try:
        async with holding(repository, is_exclusive=False) as lock:
            await repository.all_snapshots()
            await repository.refresh()
            # A pruning may have deleted packs and left the index files as they were: packs that an interrupted writer
            # has sent, and on a full target any unused ones.
            unlisted = await repository.ask(Index.unlisted)
            if unlisted or repository.was_full or not repository.has_listed_packs:
                await repository.list_packs()
            async with packing(repository, lock, uses_reserve) as writer:
                yield writer
    except Full:
        repository.was_full = True
        raise


@asynccontextmanager
async def packing(repository: Repository, lock: RepositoryLock, uses_reserve: bool = False) -> AsyncIterator[Writer]:
    """A writer for the holder of a lock.  What was not flushed is dropped at the end."""
    writer = Writer(repository, lock, uses_reserve)
    async with AsyncAfterwards(writer.stop):
        try:
            yield writer
        except Full:
            await writer.stop()
            with suppress(DFSError):  # the first error is the one to tell
                await writer.write_index()
            raise


@define
class _OpenPack:
    """The blobs that wait for a pack, which is written ``copies`` times."""

    kind: BlobType
    copies: int
    blobs: list[Sealed] = Factory(list)
    size: int = 0


class Writer:
    """Several coroutines may add at once.  After an error, every later call fails too.

    :ivar added_bytes: of the packs that were sent.
    """

    def __init__(self, repository: Repository, lock: RepositoryLock, uses_reserve: bool) -> None:
        self.repository = repository
        self.added_bytes = 0
        self._lock = lock
        self._uses_reserve = uses_reserve
        self._unsent: dict[tuple[BlobType, bytes], Sealed] = {}
        self._open: dict[tuple[BlobType, int], _OpenPack] = {}
        self._sending: list[Deferred[None]] = []
        self._error: Exception | None = None
        self._turn = Lock()
        self._indexing = Lock()
        self._indexed_at: float = repository.runtime.reactor.seconds()

    # ---- blobs

    async def add(self, kind: BlobType, content: bytes, twice: bool = False) -> bytes:
        """Store a blob unless it is there, and return its id.  It waits while too many packs are being sent.

        :param twice: store it in two packs, as a tree always is.  That is for the backup's own files.
        """
        [blob_id] = await self.add_many(kind, [content], twice)
        return blob_id

    async def add_many(self, kind: BlobType, contents: Sequence[bytes], twice: bool = False) -> list[bytes]:
        """Like :meth:`add`, for blobs of a few MiB in all."""
        ids: list[bytes] = await self.repository.runtime.threads.run(lambda: list(map(id_of, contents)))
        lacking = await self.lacking(kind, ids)
        new = {each: content for each, content in zip(ids, contents, strict=True) if each in lacking}
        await self.store(kind, new, twice)
        return ids

    async def store(self, kind: BlobType, blobs: Mapping[bytes, bytes], twice: bool = False) -> None:
        """Store blobs under ids that the caller has verified, whether or not the repository has them."""
        if not blobs:
            return
        runtime = self.repository.runtime
        nonces = map(bytes, batched(runtime.entropy(NONCE_LENGTH * len(blobs)), NONCE_LENGTH, strict=True))
        sealed = await runtime.threads.run(seal_blobs, self.repository.key, nonces, blobs)
        await locked(self._turn, partial(self._append, kind, 2 if twice or kind is BlobType.TREE else 1, sealed))

    async def lacking(self, kind: BlobType, ids: Iterable[bytes]) -> set[bytes]:
        """Those of the blobs that must be added before a snapshot names them."""
        self._check()
        asked = [each for each in ids if (kind, each) not in self._unsent]
        return await self.repository.lacking(kind, asked) if asked else set()

    async def read(self, kind: BlobType, blob_id: bytes) -> bytes:
        """The verified bytes of a blob, also of one that is not sent yet.  Raises Damaged."""
        if (sealed := self._unsent.get((kind, blob_id))) is None:
            return await self.repository.read(kind, blob_id)
        plain: bytes | None = await self.repository.runtime.threads.run(open_blob, self.repository.key, *sealed)
        if plain is None:
            raise Damaged("a blob has changed in this machine's memory", "test the memory")
        return plain

    async def _append(self, kind: BlobType, copies: int, blobs: Iterable[Sealed]) -> None:
        for blob in blobs:
            if (kind, blob.id) in self._unsent:
                continue
            self._unsent[kind, blob.id] = blob
            pack = self._open.setdefault((kind, copies), _OpenPack(kind, copies))
            pack.blobs.append(blob)
            pack.size += len(blob.content)
            if pack.size >= PACK_SIZE or len(pack.blobs) >= MAX_PACK_BLOBS:
                await self._close_pack(pack)

    # ---- packs

    async def _close_pack(self, pack: _OpenPack) -> None:
        await self._wait_for_packs(PACKS_AT_ONCE - 1)
        del self._open[pack.kind, pack.copies]
        self._sending.append(Deferred.fromCoroutine(self._send(pack)))

    async def _wait_for_packs(self, at_most: int) -> None:
        while len(self._sending) > at_most:
            await after(self._sending[0])
            del self._sending[:1]
        self._check()

    def _check(self) -> None:
        if self._error is not None:
            raise self._error

    async def _send(self, closed: _OpenPack) -> None:
        repository = self.repository
        kind = closed.kind
        blobs = closed.blobs
        try:
            packs = []
            for _ in range(closed.copies):
                pack, content = await repository.runtime.threads.run(
                    make_pack, repository.key, repository.nonce(), kind, blobs
                )
                blobs[:] = _within(content, pack)  # so that memory holds their bytes only once
                self._unsent.update(((kind, blob.id), blob) for blob in blobs)
                await repository.backend.put(path_of(PACKS, pack.id), content, self._uses_reserve)
                self.added_bytes += len(content)
                packs.append(pack)
            await repository.ask(Index.add, packs)
            for blob in blobs:
                del self._unsent[kind, blob.id]

            if repository.runtime.reactor.seconds() - self._indexed_at >= INDEX_INTERVAL:
                await self.write_index()
        except Exception as error:  # noqa: BLE001 - the caller's next call raises it
            self._error = self._error or error

    async def send_packs(self) -> None:
        """Send all blobs that were added."""

        async def send() -> None:
            for pack in list(self._open.values()):
                await self._close_pack(pack)
            await self._wait_for_packs(0)

        await locked(self._turn, send)

    async def stop(self) -> None:
        """Give up the packs that are being sent."""
        sending, self._sending = self._sending, []
        self._error = self._error or CancelledError()
        await cancel_all(self.repository.runtime.reactor, sending)

    # ---- the index and the snapshot

    async def write_index(self) -> None:
        """Write index files for all packs that none names yet."""

        async def write() -> None:
            self._indexed_at = self.repository.runtime.reactor.seconds()
            if unlisted := await self.repository.ask(Index.unlisted):
                await self._lock.confirm()
                await write_index_files(self.repository, unlisted)

        await locked(self._indexing, write)

    async def flush(self) -> None:
        """Make all blobs that were added durable, and findable by others."""
        await self.send_packs()
        await self.write_index()

    async def commit(self, snapshot: Snapshot) -> Snapshot:
        """Flush, and then write a snapshot.  Returns it with its id.  Raises RepositoryLocked if the lock was lost."""
        repository = self.repository
        await self.flush()
        content = repository.key.seal_document(repository.nonce(), snapshot.document())
        snapshot = evolve(snapshot, id=id_of(content))
        path = path_of(SNAPSHOTS, snapshot.id)

        await repository.backend.put(f"{SPARE}/{path}", content, self._uses_reserve)
        await self._lock.confirm()
        await repository.backend.put(path, content, uses_reserve=True)
        repository.note_snapshot(snapshot)
        if not snapshot.is_partial:
            repository.was_full = False
        return snapshot


def _within(content: bytes, pack: Pack) -> list[Sealed]:
    """The blobs of a pack, as views of its file."""
    view = memoryview(content)
    return [Sealed(each.id, view[each.offset : each.offset + each.length], each.plain_length) for each in pack.blobs]


async def write_index_files(repository: Repository, ids: Sequence[bytes]) -> list[bytes]:
    """Write index files that name these packs, and return the files' ids.  The caller holds a lock."""
    files = []
    done = 0
    while packs := await repository.ask(Index.for_one_file, ids, done):
        content = await repository.runtime.threads.run(_index_file, repository.key, repository.nonce(), packs)
        file = id_of(content)
        await repository.backend.put(path_of(INDEX, file), content, uses_reserve=True)
        await repository.ask(Index.add, packs, file)
        repository.index_files[file] = sum(len(pack.blobs) for pack in packs)
        files.append(file)
        done += len(packs)
    return files


def _index_file(key: MasterKey, nonce: bytes, packs: Iterable[Pack]) -> bytes:
    return key.seal_document(nonce, index_document(packs))
