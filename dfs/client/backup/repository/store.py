"""An open repository: its snapshots, and the verified bytes of its blobs.  Reading takes no lock, and writes nothing.

No single damaged file costs more than its own pieces of files:

==============================  ==================================================================
damaged                         what takes its place
==============================  ==================================================================
a tree                          its copy in a second pack
an index file                   the headers of the packs that no other index file names
the config, a snapshot's file   its spare copy
==============================  ==================================================================

A pack that fails a read is distrusted from then on, so no later snapshot builds on it.
"""

import json
import sqlite3
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from itertools import batched
from typing import Any

from dfs.client.backup.repository.backend import (
    CONFIG,
    INDEX,
    KEYS,
    PACKS,
    SNAPSHOTS,
    SPARE,
    Backend,
    Listed,
    files_in,
    id_of,
    path_of,
)
from dfs.client.backup.repository.crypto import NONCE_LENGTH, OVERHEAD, Ciphers, Inauthentic, MasterKey
from dfs.client.backup.repository.errors import Damaged, RepositoryLocked, WrongKey
from dfs.client.backup.repository.index import Copy, Index, State, packs_of_document
from dfs.client.backup.repository.packs import TRAILER, BlobType, Pack, open_blob, read_header
from dfs.client.backup.repository.snapshots import Snapshot
from dfs.client.errors import ChunkUnreadable, FileNotFound, LocalFileError
from dfs.runtime.cleanup import Afterwards
from dfs.runtime.concurrency import batches, for_each
from dfs.runtime.errors import CommandFailed, ThreadsStopped
from dfs.runtime.interfaces import Runtime
from dfs.runtime.locks import Lock, locked

VERSION = 2
POLYNOMIAL = "25b468838dcb75"
"""Is irreducible.  Only restic's own backups are cut by it."""

REQUESTS_AT_ONCE = 8
INDEX_FILES_AT_ONCE = 4
MAX_LISTINGS = 10
WINDOW = 16 << 20
"""Bytes of blobs that are read together."""

MAX_GAP = 64 << 10
"""Two blobs of a pack share a request if at most so many bytes lie between them."""

PAGE = 1024  # ids in one question to the index


async def create_repository(backend: Backend, key: MasterKey, key_file: bytes, runtime: Runtime) -> None:
    """Make an empty repository.  The config comes last, so that an interrupted creation can be repeated."""
    document = {"version": VERSION, "id": runtime.entropy(32).hex(), "chunker_polynomial": POLYNOMIAL}
    config = key.seal(runtime.entropy(NONCE_LENGTH), json.dumps(document).encode())
    for path, content in ((path_of(KEYS, id_of(key_file)), key_file), (CONFIG, config)):
        await backend.put(f"{SPARE}/{path}", content)
        await backend.put(path, content)


async def is_repository(backend: Backend) -> bool:
    """Whether a config lies there, even a damaged one, or the spare copy of one whose repository has snapshots."""
    if await _exists(backend, CONFIG):
        return True
    return await _exists(backend, f"{SPARE}/{CONFIG}") and bool([each async for each in files_in(backend, SNAPSHOTS)])


async def _exists(backend: Backend, path: str) -> bool:
    try:
        with suppress(ChunkUnreadable):
            await backend.get(path, 0, OVERHEAD)
    except FileNotFound:
        return False
    return True


@asynccontextmanager
async def open_repository(backend: Backend, key: MasterKey, runtime: Runtime) -> AsyncIterator[Repository]:
    """Raises WrongKey, FileNotFound if there is no repository, and the backend's errors."""
    repository = Repository(backend, key, runtime)
    with Afterwards(repository.close):
        await repository.check_config()
        yield repository


class Repository:
    """Only :func:`open_repository` makes it.  Its calls raise the backend's errors.

    :ivar backend: may be replaced by another connection to the same place.
    :ivar id: that of the config.
    :ivar index_files: those that were read, each with the number of its blobs.  That is None if the file is damaged.
    :ivar damaged_snapshots: the ids of those that cannot be read, as of the last listing.
    :ivar has_listed_packs: the packs were listed, and nothing has shown since that one may have gone.
    :ivar was_full: a writer has found the target full, and no whole snapshot was written since.
    :ivar own_locks: the lock files that this may have left.
    """

    def __init__(self, backend: Backend, key: MasterKey, runtime: Runtime) -> None:
        self.backend = backend
        self.key = key
        self.runtime = runtime
        self.id = ""
        self.index_files: dict[bytes, int | None] = {}
        self.damaged_snapshots: set[bytes] = set()
        self.has_listed_packs = False
        self.was_full = False
        self.own_locks: set[bytes] = set()
        self.one_holder = Lock()
        self._index = Index()
        self._executor = runtime.threads.serial_executor("backup index")
        self._snapshots: dict[bytes, Snapshot] = {}
        self._deleted_snapshots: set[bytes] = set()  # since the last listing
        self._begun_files: set[bytes] = set()  # index files whose reading has begun, and perhaps was cancelled
        self._refreshing = Lock()
        self._listing = Lock()
        self._has_refreshed = False
        self._has_searched = False  # for blobs that the index lacks

    @property
    def title(self) -> str:
        return self.backend.title

    def nonce(self) -> bytes:
        return self.runtime.entropy(NONCE_LENGTH)

    def close(self) -> None:
        closing = self._executor.run(self._index.close)
        _ = closing.addErrback(lambda failure: failure.trap(ThreadsStopped))  # the process is ending
        _ = self._executor.stop()

    async def ask[T](self, function: Callable[..., T], *arguments: Any) -> T:
        """Call ``function(index, *arguments)`` on the thread of the index.  Raises LocalFileError."""
        try:
            result: T = await self._executor.run(function, self._index, *arguments)
        except sqlite3.OperationalError as error:
            hint = "make room in /var/tmp, or name another folder in TMPDIR"
            raise LocalFileError(f"the temporary index of {self.title} cannot be written: {error}", hint) from error
        return result

    # ---- the config and the snapshots

    async def check_config(self) -> None:
        """Raises WrongKey, FileNotFound, CommandFailed."""
        if (config := await self.read_document(CONFIG)) is None:
            hint = "give the key that was saved when the backup was added"
            raise WrongKey(f"the backup key does not open {self.title}", hint)
        if config["version"] != VERSION:
            raise CommandFailed(f"{self.title} has the format {config['version']} of restic", "upgrade dfs")
        self.id = config["id"]

    def document_in(self, path: str, content: bytes) -> Any:
        """The JSON in the bytes of a file.  Raises Inauthentic, also for the sound bytes of another file."""
        document = self.key.unseal_document(content)
        name = path.rpartition("/")[2]
        is_this_file = "version" in document if name == CONFIG else id_of(content).hex() == name
        if not is_this_file:
            raise Inauthentic(f"{path} has the bytes of another file")
        return document

    async def read_document(self, path: str) -> Any:
        """The JSON of a file or of its spare copy.  None if neither opens.  Raises FileNotFound if neither is there."""
        missing = []
        for each in (path, f"{SPARE}/{path}"):
            try:
                return self.document_in(each, await self.backend.get(each))
            except FileNotFound as error:
                missing.append(error)
            except Inauthentic, ChunkUnreadable:
                continue
        if len(missing) == 2:
            raise missing[0]
        return None

    async def snapshots(self) -> list[Snapshot]:
        """The snapshots of dfs, oldest first."""
        return [each for each in await self.all_snapshots() if each.number]

    async def all_snapshots(self) -> list[Snapshot]:
        """Those that restic has made, and then those of dfs, oldest first."""
        found: dict[bytes, Snapshot] = {}
        damaged = set()

        async def load(file: tuple[bytes, Listed]) -> None:
            snapshot_id, listed = file
            if snapshot_id in self._snapshots:
                found[snapshot_id] = self._snapshots[snapshot_id]
                return
            with suppress(FileNotFound):  # it was pruned since the listing
                if (document := await self.read_document(listed.path)) is None:
                    damaged.add(snapshot_id)
                else:
                    found[snapshot_id] = Snapshot.of_document(snapshot_id, document)

        await for_each(self.runtime.reactor, files_in(self.backend, SNAPSHOTS), load, REQUESTS_AT_ONCE)
        if self._snapshots.keys() - found.keys():
            self.has_listed_packs = False
        if found.keys() - self._snapshots.keys():
            self._has_refreshed = self._has_searched = False
        self._snapshots = found
        self._deleted_snapshots = set()
        self.damaged_snapshots = damaged
        return sorted(found.values(), key=lambda each: (each.number, each.time_ms, each.id))

    def note_snapshot(self, snapshot: Snapshot) -> None:
        """Remember a snapshot that this has written, so that it need not be read."""
        self._snapshots[snapshot.id] = snapshot

    def note_deleted_snapshots(self, ids: Iterable[bytes]) -> None:
        """Remember that this has deleted some snapshots."""
        self._deleted_snapshots.update(ids)

    def known_snapshots(self) -> list[Snapshot]:
        """The snapshots of dfs as of the last listing, with the changes that this has made since.  Oldest first."""
        left = (each for each in self._snapshots.values() if each.number and each.id not in self._deleted_snapshots)
        return sorted(left, key=lambda each: each.number)

    # ---- the index

    async def refresh(self) -> None:
        """Read the index files that are new, and forget those that have gone."""
        await locked(self._refreshing, self._refresh)

    async def _refresh(self) -> None:
        for _ in range(MAX_LISTINGS):
            known = set(self.index_files)
            listed = {file async for file, _ in files_in(self.backend, INDEX)}
            with suppress(FileNotFound):  # a pruning has replaced it since the listing
                new = _each(sorted(listed - known))
                await for_each(self.runtime.reactor, new, self._load_index_file, INDEX_FILES_AT_ONCE)
                break
        else:
            raise RepositoryLocked(f"{self.title} is being pruned", "try again when that has ended")

        if gone := (known | self._begun_files) - listed:
            await self.forget_index_files(gone)
            self.has_listed_packs = False
        self._has_refreshed = True

    async def _load_index_file(self, file: bytes) -> None:
        path = path_of(INDEX, file)

        def load(index: Index, content: bytes) -> int:
            packs = packs_of_document(self.document_in(path, content))
            index.add(packs, file)
            return sum(len(pack.blobs) for pack in packs)

        self._begun_files.add(file)
        try:
            self.index_files[file] = await self.ask(load, await self.backend.get(path))
        except Inauthentic, ChunkUnreadable:
            self.index_files[file] = None
        self._begun_files.discard(file)

    async def forget_index_files(self, files: Collection[bytes]) -> None:
        for file in files:
            self.index_files.pop(file, None)
            self._begun_files.discard(file)
        await self.ask(Index.drop_files, sorted(files))

    async def list_packs(self) -> None:
        """List the packs, and distrust those that are missing or have another size.  Call it after a refresh."""
        await locked(self._listing, self._list_packs)

    async def _list_packs(self) -> None:
        newest = await self.ask(Index.begin_listing)
        async for page in batches(files_in(self.backend, PACKS), PAGE):
            await self.ask(Index.note_present, [(pack, listed.size) for pack, listed in page])
        await self.ask(Index.end_listing, newest)
        self.has_listed_packs = True

    async def read_unlisted_packs(self) -> None:
        """Read the header of each pack of the last listing that no index file names."""
        after = b""
        while page := await self.ask(Index.unknown_packs, after, PAGE):
            await for_each(self.runtime.reactor, _each(page), self._read_unlisted_pack, REQUESTS_AT_ONCE)
            after = page[-1][0]

    async def _read_unlisted_pack(self, listed: tuple[bytes, int]) -> None:
        pack_id, size = listed
        path = path_of(PACKS, pack_id)
        if (end := size - TRAILER.size) < OVERHEAD:
            return
        with suppress(FileNotFound, ChunkUnreadable, Inauthentic):  # then nothing can be known of its blobs
            length = int.from_bytes(await self.backend.get(path, end, TRAILER.size), "little")
            if OVERHEAD <= length <= min(end, WINDOW):
                header = await self.backend.get(path, end - length, length)
                blobs = await self.runtime.threads.run(read_header, self.key, header)
                await self.ask(Index.add, [Pack(pack_id, blobs)], b"", State.UNLISTED)

    async def lacking(self, kind: BlobType, ids: Iterable[bytes]) -> set[bytes]:
        """Those of the blobs on which a snapshot must not build, as of the last refresh."""
        return await self.ask(Index.lacking, kind, list(ids))

    # ---- blobs

    async def read(self, kind: BlobType, blob_id: bytes) -> bytes:
        """The verified bytes of a blob.  Raises Damaged."""
        [content] = [each async for each in self.read_many(kind, [blob_id])]
        return content

    async def read_many(self, kind: BlobType, ids: Iterable[bytes]) -> AsyncIterator[bytes]:
        """The verified bytes of blobs, in order.  Raises Damaged in the place of one that cannot be read."""
        async for content in self.try_many(kind, ids):
            if content is None:
                raise Damaged(f"{self.title} is damaged: a {'folder' if kind else 'piece of a file'} cannot be read")
            yield content

    async def try_many(self, kind: BlobType, ids: Iterable[bytes]) -> AsyncIterator[bytes | None]:
        """The verified bytes of blobs, in order, with None for each that cannot be read."""
        if not self._has_refreshed:
            await self.refresh()
        for page in batched(ids, PAGE, strict=False):
            copies = await self.ask(Index.copies, kind, page)
            for window in _windows(zip(page, copies, strict=True)):
                found = await self.read_copies([each[0] for _, each in window if each])
                for blob_id, _ in window:
                    if blob_id not in found:
                        found[blob_id] = await self._read_any_copy(kind, blob_id)
                    yield found[blob_id]

    async def _read_any_copy(self, kind: BlobType, blob_id: bytes) -> bytes | None:
        """Try each copy by itself.  If none is left, look for packs that a pruning has made, or that no index names."""
        tried = set()
        for is_last in (False, True):
            [copies] = await self.ask(Index.copies, kind, [blob_id])
            for copy in copies:
                if copy.pack not in tried:
                    tried.add(copy.pack)
                    if found := await self.read_copies([copy]):
                        return found[blob_id]
            if not is_last:
                await locked(self._refreshing, self._search)
        return None

    async def _search(self) -> None:
        if not self._has_searched:
            await self._refresh()
            await self.list_packs()
            await self.read_unlisted_packs()
            self._has_searched = True

    async def read_copies(self, copies: Iterable[Copy]) -> dict[bytes, bytes | None]:
        """The verified bytes of these copies by their ids, without those that fail.  Neighbours share a request."""
        found: dict[bytes, bytes | None] = {}

        async def read_run(run: list[Copy]) -> None:
            start = run[0].blob.offset
            end = run[-1].blob.offset + run[-1].blob.length
            try:
                content = await self.backend.get(path_of(PACKS, run[0].pack), start, end - start)
            except (FileNotFound, ChunkUnreadable) as error:
                content = b""
                if isinstance(error, FileNotFound) and run[0].state is not State.DAMAGED:
                    self._has_searched = False
            opened = await self.runtime.threads.run(_open_run, self.key, run, content)
            found.update(opened)
            if len(opened) < len(run):
                await self.ask(Index.set_state, run[0].pack, State.DAMAGED)

        runs = _runs(copies)
        await for_each(self.runtime.reactor, _each(runs), read_run, min(len(runs), REQUESTS_AT_ONCE))
        return found


def _windows(blobs: Iterable[tuple[bytes, list[Copy]]]) -> Iterator[list[tuple[bytes, list[Copy]]]]:
    window: list[tuple[bytes, list[Copy]]] = []
    size = 0
    for blob_id, copies in blobs:
        window.append((blob_id, copies))
        size += max(copies[0].blob.length, copies[0].blob.plain_length) if copies else 0
        if size >= WINDOW:
            yield window
            window = []
            size = 0
    if window:
        yield window


def _runs(copies: Iterable[Copy]) -> list[list[Copy]]:
    """Group copies into runs of neighbours."""
    runs: list[list[Copy]] = []
    for copy in sorted(set(copies), key=lambda each: (each.pack, each.blob.offset)):
        last = runs[-1][-1] if runs else None
        if last and last.pack == copy.pack and copy.blob.offset - last.blob.offset - last.blob.length <= MAX_GAP:
            runs[-1].append(copy)
        else:
            runs.append([copy])
    return runs


def _open_run(key: MasterKey, run: Sequence[Copy], content: bytes) -> dict[bytes, bytes]:
    view = memoryview(content)
    ciphers = Ciphers(key)
    opened = {}
    for _, blob, _ in run:
        start = blob.offset - run[0].blob.offset
        if (plain := open_blob(ciphers, blob.id, view[start : start + blob.length], blob.plain_length)) is not None:
            opened[blob.id] = plain
    return opened


async def _each[T](items: Iterable[T]) -> AsyncIterator[T]:
    for item in items:
        yield item
