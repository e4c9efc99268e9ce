"""The folder of a node's tables: it records their engine and generation, and switches atomically to a replacement.

::

    FOLDER/LOCK             held while the folder is in use
    FOLDER/STORE            the marker, one line: dfs-store 1 ENGINE GENERATION CRC-32C
    FOLDER/STORE.copy       the same again (see dfs.disk.small_files)
    FOLDER/STORE.first      while a server that has had tables makes empty ones
    FOLDER/tables-000001/   the engine's files of that generation

The marker is the truth.  A replacement (an installed snapshot, a conversion) is built in the
folder of the next generation, made durable, and comes into force when the marker is replaced
by a rename: a crash at any moment leaves the former or the new state, whole.
A process killed after the rename leaves a marker that is read and not yet durable, so the folder is synced before
it is read.
Folders of other generations are left-overs and go at the next opening.
"""

import re
import shlex
from contextlib import suppress
from typing import Protocol

from attrs import frozen
from crc32c import crc32c

from dfs.disk import failed_sync, small_files
from dfs.disk.errors import DiskFull
from dfs.disk.interfaces import IDisk
from dfs.kv.engines import AUTO, BERKELEYDB, CACHE, SEMIDBM, is_installed, large_engine, open_engine
from dfs.kv.errors import MarkerLost, StoreCorrupt, StoreError, StoreFailed, WrongStore
from dfs.kv.interfaces import IKeyValueStore

MARKER = "STORE"
FIRST_MARKER = "STORE.first"
LOCK = "LOCK"
_LINE = re.compile(rb"(dfs-store 1 ([a-z]+) ([0-9]{1,9})) ([0-9a-f]{8})\n\Z")


@frozen
class Marker:
    """The content of the marker file: the engine and the generation of the tables in use."""

    engine: str
    generation: int

    def encode(self) -> bytes:
        """Encode the marker as one line with a checksum."""
        text = f"dfs-store 1 {self.engine} {self.generation}".encode()
        return text + f" {crc32c(text):08x}\n".encode()

    @property
    def folder_name(self) -> str:
        """The name of the subfolder that holds this generation of the tables."""
        return f"tables-{self.generation:06d}"


def _parse(content: bytes) -> Marker | None:
    match = _LINE.match(content)
    return Marker(match[2].decode(), int(match[3])) if match and crc32c(match[1]) == int(match[4], 16) else None


def decode_marker(content: bytes, path: str) -> Marker:
    """Parse the store's marker.  Raises StoreCorrupt, naming ``path``."""
    if (marker := _parse(content)) is None:
        raise StoreCorrupt(f"{path}: offset 0: the marker of the store fails its check")
    return marker


def read_marker(disk: IDisk, folder: str) -> Marker | None:
    """Read the store's marker or its copy.  Returns None if no store has been created yet."""
    path = f"{folder}/{MARKER}"
    if not small_files.exists(disk, path):
        return None
    marker = decode_marker(small_files.read_either(disk, path, lambda content: bool(_parse(content))), path)
    generations = [name for name in disk.list_folder(folder) if name.startswith("tables-")]
    if generations and marker.folder_name not in generations:  # such as a copy that an earlier release has not updated
        raise StoreCorrupt(f"{path}: the marker names {marker.folder_name}, but only other tables are there")
    return marker


def has_begun_replacement(disk: IDisk, folder: str) -> bool:
    """Whether the folder has tables of a later generation than the first, finished or not.  Raises DiskError."""
    first = Marker(AUTO, 1).folder_name
    names = disk.list_folder(folder) if disk.exists(folder) else ()
    return any(name.startswith("tables-") and name != first for name in names)


def write_marker(disk: IDisk, folder: str, marker: Marker) -> None:
    """Write the store's marker and its copy durably."""
    with failed_sync.marked(disk, folder):
        small_files.write_both(disk, f"{folder}/{MARKER}", marker.encode())


def choose(engine: str, marker: Marker | None, folder: str) -> str:
    """Choose the engine for a folder.  ``auto`` takes the one that the folder has, else berkeleydb if it is installed,
    else semidbm.

    Raises WrongStore where the folder was made by another engine than the one asked for.
    """
    if marker is not None:
        if engine not in (AUTO, marker.engine):
            raise WrongStore(
                f"{folder} was made by {marker.engine}, not {engine}; convert it with: "
                f"dfs store convert --data DIR --to {shlex.quote(engine)}"
            )
        return marker.engine
    if engine != AUTO:
        return engine
    return BERKELEYDB if is_installed(BERKELEYDB) else SEMIDBM


class IStoreFolder(Protocol):
    """Holds the store in use, and builds its replacement beside it.  StoreFolder provides this, and tests have one in
    memory.
    """

    @property
    def is_provisional(self) -> bool:
        """Whether the engine in use was picked automatically and suits only small tables.  Any thread may read this."""

    def successor(self) -> str | None:
        """The engine that takes over from a provisional one, if any is installed."""

    def open(self) -> IKeyValueStore:
        """Open the store in use, or create an empty one if there is none."""

    def begin(self, engine: str | None = None) -> IKeyValueStore:
        """
        Create an empty store beside the one in use, by default of the same engine.  An earlier unfinished one is
        discarded.
        """

    def switch(self) -> IKeyValueStore:
        """Durably make the store from :meth:`begin` the one in use, then close and remove the former.  After DiskFull
        the former is still in use.  After any other error only the next opening shows which is.
        """

    def abandon(self) -> None:
        """Discard the store from :meth:`begin`, if there is one."""

    def close(self) -> None:
        """Close all open stores.  Idempotent."""


class StoreFolder:
    """A folder on disk with the store in use and its replacement.  It holds the folder's lock from construction (raises
    Locked) to :meth:`close`.

    :param proof_of_use: a path that exists only once the store was in use: tables without a marker are then not left
        over from a founding that was cut off, unless FIRST_MARKER says so.
    """

    def __init__(self, disk: IDisk, path: str, engine: str = AUTO, cache: int = CACHE, proof_of_use: str = "") -> None:
        self._disk = disk
        self._path = path
        self._cache = cache
        self._proof_of_use = proof_of_use
        self._is_chosen = engine != AUTO
        with failed_sync.marked(disk, path):
            disk.make_folders(path)
        self._lock = disk.lock(f"{path}/{LOCK}")
        try:
            if doubt := failed_sync.reason_to_refuse(disk, path):
                raise StoreFailed(doubt)
            with failed_sync.marked(disk, path):
                disk.sync_folder(path)
            self.marker = read_marker(disk, path)
            if self.marker is not None:
                with failed_sync.marked(disk, path):
                    small_files.mend(disk, f"{path}/{MARKER}", self.marker.encode())
            self._engine = choose(engine, self.marker, path)
        except BaseException:
            self._lock.release()
            raise
        self._current: IKeyValueStore | None = None
        self._next: tuple[Marker, IKeyValueStore] | None = None

    @property
    def is_provisional(self) -> bool:
        return not self._is_chosen and self.marker is not None and self.marker.engine == SEMIDBM

    def successor(self) -> str | None:
        return large_engine()

    def open(self) -> IKeyValueStore:
        """Open the store in use, or create an empty one if there is none.  Raises StoreCorrupt if the marker file is
        lost.
        """
        marker = self.marker or Marker(self._engine, 1)
        self._remove_others(self.marker)
        if self.marker is None and self._was_in_use():
            self._disk.open(f"{self._path}/{FIRST_MARKER}", create=True).close()
            with failed_sync.marked(self._disk, self._path):
                self._disk.sync_folder(self._path)
        self._current = self._open(marker)
        if self.marker is None:
            self._current.sync()
            write_marker(self._disk, self._path, marker)
            self.marker = marker
        if self._disk.exists(f"{self._path}/{FIRST_MARKER}"):
            self._disk.unlink(f"{self._path}/{FIRST_MARKER}")
            with failed_sync.marked(self._disk, self._path):
                self._disk.sync_folder(self._path)
        return self._current

    def begin(self, engine: str | None = None) -> IKeyValueStore:
        """Create an empty store of the next generation.  An earlier unfinished one is discarded."""
        self.abandon()
        if self.marker is None:
            raise StoreError(f"{self._path}: open the store before its replacement")
        marker = Marker(engine or self.marker.engine, self.marker.generation + 1)
        self._remove_others(self.marker)
        try:
            store = self._open(marker)
        except StoreError:
            self._remove_others(self.marker)
            raise
        self._next = (marker, store)
        return store

    def switch(self) -> IKeyValueStore:
        """Durably make the store from :meth:`begin` the one in use, then close and remove the former."""
        if self._next is None:
            raise StoreError(f"{self._path}: no replacement was begun")
        marker, store = self._next
        store.sync()
        try:
            write_marker(self._disk, self._path, marker)
        except DiskFull:  # never the error of a sync, so the marker's rename has not happened
            raise
        except BaseException:  # the marker may name either generation, so both stay
            self._next = None
            store.close()
            raise
        self._next = None
        former = self._current
        self._current = store
        self.marker = marker
        if former is not None:
            former.close()
        with suppress(DiskFull):  # btrfs needs space to delete; the next opening removes it
            self._remove_others(marker)
        return store

    def abandon(self) -> None:
        """Discard the store from :meth:`begin`, if there is one."""
        if self._next is not None:
            marker, store = self._next
            self._next = None
            with suppress(StoreError):  # it need not become durable, and the disk may be full
                store.close()
            self._disk.remove_tree(f"{self._path}/{marker.folder_name}")

    def close(self) -> None:
        """Close all open stores, and release the lock.  Idempotent."""
        try:
            self.abandon()
            if self._current is not None:
                self._current.close()
        finally:
            self._lock.release()

    def _was_in_use(self) -> bool:
        return bool(self._proof_of_use) and self._disk.exists(self._proof_of_use)

    def _open(self, marker: Marker) -> IKeyValueStore:
        return open_engine(marker.engine, self._disk, f"{self._path}/{marker.folder_name}", self._cache)

    def _remove_others(self, marker: Marker | None) -> None:
        keep = None if marker is None else marker.folder_name
        for name in self._disk.list_folder(self._path):
            if name.startswith("tables-") and name != keep:
                if marker is None and self._was_in_use() and not self._disk.exists(f"{self._path}/{FIRST_MARKER}"):
                    raise MarkerLost(
                        f"{self._path}/{MARKER} is missing beside {name}: restore the file; or, if other metadata "
                        f"servers are running, move {self._path} away so that this one fetches its tables from them"
                    )
                self._disk.remove_tree(f"{self._path}/{name}")
