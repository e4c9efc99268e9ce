"""The interface of the key-value stores: an ordered map of bytes to bytes with atomic batches.

All calls block and come from one thread (the store's executor).  A key is 1 to
8,192 bytes, a value at most 1 MiB, a batch at most 128 MiB.  Order is that of unsigned bytes.
"""

from collections.abc import Iterator, Mapping

from attrs import define, field
from zope.interface import Attribute, Interface

MAX_KEY = 8192
KEYS_END = b"\xff" * 8  # every key is less; an engine may keep records of its own from here on
MAX_VALUE = 1 << 20
MAX_BATCH = 128 << 20  # keys and values of one batch together


@define
class Batch:
    """Changes that take effect together.  ``changes`` maps a key to its new value, or to None to delete it.  ``stored``
    is an optional hint that saves the store a lookup: whether it holds a key now.
    """

    changes: dict[bytes, bytes | None] = field(factory=dict)
    stored: Mapping[bytes, bool] = field(factory=dict)

    def put(self, key: bytes, value: bytes) -> None:
        self.changes[key] = value

    def delete(self, key: bytes) -> None:
        self.changes[key] = None


class IStoreSnapshot(Interface):
    """The store as it was at one moment, read in slices while writes go on."""

    is_too_old = Attribute("Whether it has given up, because its before-images outgrew their memory.")
    has_paused = Attribute("Whether the last read ended early, after many keys that are newer than the snapshot.")

    def read(limit: int) -> list[tuple[bytes, bytes]]:
        """Read the next pairs in key order: at most ``limit`` bytes of keys and values, but at least one pair.  Returns
        [] at the end, and possibly also when ``has_paused`` is set.  Raises SnapshotTooOld.
        """

    def close() -> None:
        """Close the snapshot, so that the store stops saving former values for it.  Idempotent."""


class IKeyValueStore(Interface):
    """An ordered key-value store.  One contract test runs against every provider (dfs.kv.test.contract)."""

    engine = Attribute("'berkeleydb', 'sqlite', 'semidbm' or 'memory'.")
    reserved = Attribute("How many bytes it can still write on a disk without free space.  Any thread may read this.")
    file = Attribute("The open IDiskFile that look-ups read, for dfs.kv.warming.  None if they read no file.")

    def get(key: bytes) -> bytes | None:
        """The value of a key, or None if it is absent."""

    def scan(
        start: bytes, end: bytes | None = None, limit: int = 1000, reverse: bool = False
    ) -> list[tuple[bytes, bytes]]:
        """At most ``limit`` pairs with start <= key < end in key order (in reverse: from the end down);
        ``end`` None means no upper end."""

    def apply(batch: Batch) -> None:
        """Apply all changes of a batch or none.  They are visible at once, but survive a crash, even of the process,
        only after :meth:`sync`.  After a crash the store holds a prefix of the applied batches that includes every
        synced one.
        """

    def sync() -> None:
        """Make every batch that was applied so far durable."""

    def snapshot() -> IStoreSnapshot:
        """Open a consistent view of the store as it is now.  At most one may be open at a time."""

    def count() -> int:
        """How many keys there are, exactly or (berkeleydb) as the engine estimates it."""

    def length() -> int:
        """About how many bytes of the disk a second copy of the store would take."""

    def reserve(length: int) -> None:
        """Preallocate disk space until ``reserved`` reaches ``length``, as far as free space allows.  A DiskError from
        here does not fail the store.
        """

    def close() -> None:
        """Sync the store and close its files.  Idempotent."""


def prefix_end(prefix: bytes) -> bytes | None:
    """The smallest key above every key that starts with ``prefix``; None if there is none."""
    trimmed = prefix.rstrip(b"\xff")
    return trimmed[:-1] + bytes([trimmed[-1] + 1]) if trimmed else None


def scan_all(store: IKeyValueStore, prefix: bytes, page: int = 1000) -> Iterator[tuple[bytes, bytes]]:
    """Yield every pair under a prefix, reading a page at a time.  This is for tests, tools and start-up, never for
    applying a log entry.
    """
    start = prefix
    end = prefix_end(prefix)
    while pairs := store.scan(start, end, page):
        yield from pairs
        start = pairs[-1][0] + b"\x00"
