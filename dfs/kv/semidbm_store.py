"""The key-value store on semidbm, which needs no compiler.  It uses semidbm's file format, index and checked reads, and
adds atomic batches.

What semidbm 0.5.1 does not do, and how it is done here: no batch is atomic (each batch is one
record of :mod:`dfs.kv.batch_file`); its loader verifies no checksum and stops silently or misreads
after a torn tail (:class:`_BatchLoader` replaces it: everything is verified and the tail is cut
before semidbm opens the file); a short write is not noticed (writes go through
:meth:`IDiskFile.pwrite <dfs.disk.interfaces.IDiskFile.pwrite>`, which writes all or raises);
``compact()`` reuses a left-over folder and syncs no directory (ours writes beside, syncs, renames,
syncs the folder).  What it does: keep the index from key to place, and read values with their
checksum verified each time.

The index is in RAM at about 300 bytes a key: good to about a million keys.
"""

import os
from collections.abc import Generator, Iterator
from itertools import islice

from semidbm.db import _Renamer, _SemiDBM
from semidbm.exceptions import DBMError
from semidbm.loaders import DBMLoader
from sortedcontainers import SortedList
from zope.interface import implementer

from dfs.disk.errors import MEDIA_ERRORS, DiskError
from dfs.disk.interfaces import IDisk, IDiskFile
from dfs.kv.batch_file import DELETED, BatchFile, ValueLocation, change_cost
from dfs.kv.errors import StoreCorrupt
from dfs.kv.guard import Guard, check_batch
from dfs.kv.interfaces import Batch, IKeyValueStore
from dfs.kv.snapshot import Pair, SnapshotSlot, StoreSnapshot


class _BatchLoader(DBMLoader):  # type: ignore[misc]  # semidbm has no types
    """A loader that gives semidbm the location of each value inside our batch records."""

    def __init__(self, file: BatchFile) -> None:
        self._file = file

    def iter_keys(self, filename: str) -> Iterator[ValueLocation]:
        try:
            yield from self._file.load()
        except DiskError as error:
            if type(error) is DiskError and error.errno in MEDIA_ERRORS:  # a failed sync has a class of its own
                raise StoreCorrupt(str(error)) from error
            raise


class _BatchDBM(_SemiDBM):  # type: ignore[misc]
    """A semidbm database whose index follows what the batch file writes."""

    _index: dict[bytes, tuple[int, int]]

    def __init__(self, folder: str, file: BatchFile) -> None:
        super().__init__(folder, _Renamer(), _BatchLoader(file), verify_checksums=True)

    def length_of(self, key: bytes) -> int | None:
        """The length of a key's value, or None if the key is absent."""
        place = self._index.get(key)
        return None if place is None else place[1]

    def place(self, place: ValueLocation) -> None:
        """Update the index for one put or delete."""
        key, offset, length = place
        if length == DELETED:
            del self._index[key]
        else:
            self._index[key] = (offset, length)

    def reopen(self, places: list[ValueLocation]) -> None:
        """Reopen the data file after a compaction has replaced it, and rebuild the index from the new locations."""
        self.release()
        self._index = {key: (offset, length) for key, offset, length in places}
        self._data_fd = os.open(self._data_filename, os.O_RDONLY | os.O_CLOEXEC)

    def release(self) -> None:
        """Close the descriptor without semidbm's own sync: the batch file did that, or failed."""
        os.close(self._data_fd)


@implementer(IKeyValueStore)
class SemidbmStore:
    """
    A key-value store on semidbm.

    :param disk: must be a real disk, because semidbm opens the same path itself.
    """

    engine = "semidbm"

    def __init__(self, disk: IDisk, folder: str) -> None:
        self._guard = Guard(f"semidbm store {folder}", disk, folder)
        self._slot = SnapshotSlot()
        self._folder = folder
        try:
            self._file = BatchFile(disk, folder)
            self._db = _BatchDBM(folder, self._file)
        except (DBMError, KeyError) as error:
            raise self._guard.fail(StoreCorrupt(f"{folder}/data: {error!r}")) from error
        except (DiskError, StoreCorrupt, OSError) as error:
            raise self._guard.fail(error) from error
        self._keys = SortedList(self._db)
        self._file.live = sum(change_cost(len(key), length) for key, (_, length) in self._db._index.items())

    @property
    def file(self) -> IDiskFile:
        return self._file.file

    def get(self, key: bytes) -> bytes | None:
        self._guard.check()
        return self._get(key)

    def _get(self, key: bytes) -> bytes | None:
        return None if self._db.length_of(key) is None else self._read(key)

    def _read(self, key: bytes) -> bytes:
        try:
            value: bytes = self._db[key]
            return value
        except OSError as error:
            if error.errno in MEDIA_ERRORS:
                raise self._guard.fail(StoreCorrupt(f"{self._file.path}: a value cannot be read: {error}")) from error
            raise self._guard.fail(error) from error
        except Exception as error:  # semidbm lets struct.error out where the file is cut
            damage = StoreCorrupt(f"{self._file.path}: offset {self._db._index[key][0]}: a value fails its check")
            raise self._guard.fail(damage) from error

    def scan(self, start: bytes, end: bytes | None = None, limit: int = 1000, reverse: bool = False) -> list[Pair]:
        self._guard.check()
        keys = self._keys.irange(start, end, inclusive=(True, False), reverse=reverse)
        return [(key, self._read(key)) for key in islice(keys, max(limit, 0))]

    def apply(self, batch: Batch) -> None:
        self._guard.check()
        check_batch(batch)
        self._slot.before_change(batch.changes)
        lengths = {key: self._db.length_of(key) for key in batch.changes}
        # semidbm's loader trips over the deletion of a key that is not there
        changes = [(k, v) for k, v in batch.changes.items() if v is not None or lengths[k] is not None]
        try:
            places = self._file.append(changes)
            for place in places:
                self._db.place(place)
                self._count(place, lengths[place[0]])
            if self._file.wants_compaction():
                self._compact()
        except (DiskError, OSError) as error:
            raise self._guard.fail(error) from error

    def _count(self, place: ValueLocation, before: int | None) -> None:
        key, _offset, length = place
        if before is not None:
            self._file.live -= change_cost(len(key), before)
        if length == DELETED:
            self._keys.remove(key)
            return
        self._file.live += change_cost(len(key), length)
        if before is None:
            self._keys.add(key)

    def _compact(self) -> None:
        places = list(self._file.rewrite(self._walk(b"")))
        self._db.reopen(places)

    def sync(self) -> None:
        self._guard.check()
        try:
            self._file.sync()
        except DiskError as error:
            raise self._guard.fail(error) from error

    def snapshot(self) -> StoreSnapshot:
        self._guard.check()
        return self._slot.open(self._walk, self._get, self._guard.check)

    def _walk(self, start: bytes) -> Generator[Pair]:
        for key in self._keys.irange(start):
            yield key, self._read(key)

    def count(self) -> int:
        self._guard.check()
        return len(self._keys)

    def length(self) -> int:
        self._guard.check()
        return self._file.live

    @property
    def reserved(self) -> int:
        return self._file.reserved

    def reserve(self, length: int) -> None:
        self._guard.check()
        self._file.reserve(length)

    def close(self) -> None:
        if self._guard.is_closed:
            return
        self._slot.close()
        try:
            if self._guard.failure is None:
                self._file.close()
            else:
                self._file.release()
            self._db.release()
        except (DiskError, OSError) as error:
            raise self._guard.fail(error) from error
        finally:
            self._guard.is_closed = True
