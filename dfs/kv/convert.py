"""Online conversion of a store to another engine: copy it, compare the copy, then switch to it.

A conversion goes a slice at a time, and the store stays in use between the slices: each batch that it takes is applied
to the copy too.  The first pass copies all records.  The second reads both stores and compares them.
A crash before the switch leaves the former store in use, after it the new one.
"""

from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress

from dfs.disk.errors import DiskError, DiskFull
from dfs.disk.interfaces import IDisk
from dfs.disk.real import RealDisk
from dfs.kv.engines import AUTO, CACHE
from dfs.kv.errors import NotConverted, StoreError
from dfs.kv.folder import IStoreFolder, StoreFolder
from dfs.kv.interfaces import Batch, IKeyValueStore

SLICE_RECORDS = 1000  # records


class Conversion:
    """Converts a store that stays in use to another engine, a slice at a time.  All methods block.

    A failure of the copy removes it and raises NotConverted, and the store goes on as it was.  Any other error is the
    store's own.

    :param source: the store that ``folder`` has in use.
    """

    def __init__(self, folder: IStoreFolder, source: IKeyValueStore, engine: str) -> None:
        self._folder = folder
        self._source = source
        self._failure = ""
        self._copied: bytes | None = b""  # the next key of each pass; None after its end
        self._compared: bytes | None = b""
        with self._on_copy():
            self._copy = folder.begin(engine)

    @contextmanager
    def _on_copy(self) -> Iterator[None]:
        if self._failure:
            raise NotConverted(self._failure)
        try:
            yield
        except (StoreError, DiskError) as error:
            raise self._give_up(str(error)) from error

    def _give_up(self, reason: str) -> NotConverted:
        self._failure = reason
        with suppress(StoreError, DiskError):  # the next opening or conversion removes what is left
            self._folder.abandon()
        return NotConverted(reason)

    def follow(self, batch: Batch) -> None:
        """Apply to the copy a batch that the store has just taken.  A failure is raised by the next :meth:`step`."""
        with suppress(NotConverted), self._on_copy():
            self._copy.apply(Batch(batch.changes))

    def step(self) -> bool:
        """Copy or compare one slice.  Returns whether more are left."""
        position = self._compared if self._copied is None else self._copied
        if position is None:
            return False
        pairs = self._source.scan(position, None, SLICE_RECORDS)
        following = pairs[-1][0] + b"\x00" if len(pairs) == SLICE_RECORDS else None
        with self._on_copy():
            if self._copied is not None:
                self._copy.apply(Batch(dict(pairs)))
                self._copied = following
                if following is None:
                    self._copy.sync()
            elif self._copy.scan(position, None, SLICE_RECORDS) == pairs:
                self._compared = following
            else:
                raise StoreError("the copy differs from its source")
        return self._compared is not None

    def finish(self, reserve: int = 0) -> IKeyValueStore:
        """Switch to the copy after the last step, and return it.  The former store is closed.

        :param reserve: what the copy must have reserved first.
        """
        count = self._source.count()
        with self._on_copy():
            if self._compared is not None or self._copy.count() != count:
                raise StoreError("the copy is not complete")
            self._copy.sync()
            if reserve:
                self._copy.reserve(reserve)
            if self._copy.reserved < reserve:
                raise StoreError("the disk has no room for the reserve of the copy")
        try:
            return self._folder.switch()
        except DiskFull as error:
            raise self._give_up(str(error)) from error


def convert(folder: str, engine: str, disk: IDisk | None = None, cache: int = CACHE) -> int:
    """Convert the store in ``folder`` to ``engine``, for ``dfs store convert``.  Returns how many records it has.

    Raises StoreError where there is nothing to convert, Locked while a node runs on the folder.
    """
    with closing(StoreFolder(disk or RealDisk(), folder, AUTO, cache)) as place:
        if place.marker is None:
            raise StoreError(f"{folder}: there is no store here; give the data folder of a metadata server")
        if place.marker.engine == engine:
            raise StoreError(f"{folder} is already a {engine} store")
        conversion = Conversion(place, place.open(), engine)
        while conversion.step():
            pass
        return conversion.finish().count()
