"""A write buffer on top of a store.  Reads see its changes, and the changes of one command can be rolled back.

One overlay lives for one ``apply`` of the state machine: later commands of the batch see what earlier ones wrote, a
command that is refused leaves nothing, and at the end all of it is one Batch.

Records are values here, bytes only at the edge: each is decoded when it is first asked for and encoded when the batch
is made, once, however often the commands between read and change it.
"""

from bisect import bisect_left
from collections.abc import Iterable
from heapq import heapify, heappop, heappush
from operator import itemgetter
from typing import Any

from dfs.codec.compile import Codec
from dfs.kv.interfaces import Batch, IKeyValueStore, prefix_end
from dfs.metaserver.tables.table import Table

GROUP_PREFIX_LENGTH = 9  # bytes of a key by which changed keys are kept together: a table's letter and a file id
SCAN_KEYS = 64  # keys that a walk reads from the store at once
_ABSENT = sentinel("_ABSENT")


class _Walk:
    """Finds the first key under a prefix repeatedly, while keys are added and deleted.  It passes each stored key and
    each change only once, whatever the size of the batch.

    ``_position``: every key of the store before it is among the changes.  ``_fresh``: changed keys, a heap; those that
    are gone meanwhile are dropped when they come up.
    """

    def __init__(self, store: IKeyValueStore, changes: dict[bytes, object], prefix: bytes, fresh: list[bytes]) -> None:
        self._store = store
        self._changes = changes
        self._prefix = prefix
        self._fresh = fresh
        heapify(self._fresh)
        self._position = prefix
        self._page: list[bytes] = []

    def changed(self, key: bytes) -> None:
        """Note that a key was put, or that its delete was undone."""
        heappush(self._fresh, key)

    def forgotten(self, key: bytes) -> None:
        """Note that a key's change was rolled back, so that the store's value counts again."""
        if key < self._position:
            self._position = key
            self._page = []

    def first(self) -> bytes | None:
        while self._fresh and self._changes.get(self._fresh[0]) is None:
            heappop(self._fresh)
        stored = self._stored()
        if not self._fresh or (stored is not None and stored < self._fresh[0]):
            return stored
        return self._fresh[0]

    def _stored(self) -> bytes | None:
        while True:
            for key in self._page[bisect_left(self._page, self._position) :]:
                self._position = key
                if key not in self._changes:
                    return key
            start = self._page[-1] + b"\x00" if self._page else self._position
            self._page = [key for key, _ in self._store.scan(start, prefix_end(self._prefix), SCAN_KEYS)]
            self._position = start
            if not self._page:
                return None


class _Originals(dict[bytes, bytes | None]):
    """A cache of the values in the store, each of which is read on first use."""

    def __init__(self, store: IKeyValueStore) -> None:
        self._store = store

    def __missing__(self, key: bytes) -> bytes | None:
        value = self[key] = self._store.get(key)
        return value


class Overlay:
    """Buffers writes in memory, and reads through to ``store``.  ``originals`` has the stored value of each changed
    key.  A value is a record or plain bytes, depending on its table.
    """

    def __init__(self, store: IKeyValueStore) -> None:
        self._store = store
        self.originals = _Originals(store)
        self.changes: dict[bytes, object] = {}  # records, bytes, None for what is deleted
        self._codecs: dict[int, Codec[Any]] = {}  # of the records among them, by the letter of their table
        self._decoded: dict[bytes, Any] = {}  # of the originals
        self._undo: list[tuple[bytes, Any]] = []  # what each put replaced, _ABSENT for nothing
        self._walks: dict[bytes, _Walk] = {}  # by prefix
        self._lengths: dict[int, None] = {}  # of those prefixes
        self._near: dict[bytes, dict[bytes, None]] | None = None  # once wanted: changed keys by their first bytes

    def has(self, key: bytes) -> bool:
        """Whether a key has a value, counting the buffered changes."""
        return (self.changes[key] if key in self.changes else self.originals[key]) is not None

    def get(self, key: bytes) -> bytes | None:
        """The raw bytes stored under a key, or None."""
        value = self.changes.get(key, _ABSENT)
        if value is _ABSENT:
            return self.originals[key]
        assert value is None or isinstance(value, bytes)
        return value

    def read[Record](self, table: Table[Record], *parts: Any) -> Record | None:
        """The decoded record of a table whose key has these parts, or None."""
        key = table.key(*parts)
        found: Any = self.changes.get(key, _ABSENT)
        if found is _ABSENT:
            found = self._decoded.get(key, _ABSENT)
        if found is _ABSENT:
            originals = self.originals
            raw = originals[key] if key in originals else originals.setdefault(key, self._store.get(key))
            found = self._decoded[key] = None if raw is None else table.codec.decode(raw)
        record: Record | None = found
        return record

    def add[Record](self, key: bytes, codec: Codec[Record], record: Record) -> None:
        """Set a record under a key that the caller knows is not in the store.  This saves a read."""
        self.originals.setdefault(key, None)
        self.put(key, record, codec)

    def put(self, key: bytes, value: object, codec: Codec[Any] | None = None) -> None:
        """Set a record of this codec or plain bytes, or with None delete."""
        changes = self.changes
        if codec is not None:
            self._codecs[key[0]] = codec
        self._undo.append((key, changes.get(key, _ABSENT)))
        if key not in self.originals:
            self.originals[key] = self._store.get(key)
        changes[key] = value
        if self._near is not None:
            self._near.setdefault(key[:GROUP_PREFIX_LENGTH], {})[key] = None
        if value is not None and self._walks:
            for walk in self._walks_at(key):
                walk.changed(key)

    def _walks_at(self, key: bytes) -> list[_Walk]:
        found = (self._walks.get(key[:length]) for length in self._lengths)
        return [walk for walk in found if walk is not None]

    def first(self, prefix: bytes) -> bytes | None:
        """The first key under a prefix, counting the buffered changes, or None.  Repeated calls pass each key once, so
        the cost grows neither with the table nor with the batch.
        """
        walk = self._walks.get(prefix)
        if walk is None:
            near = self._changed_near(prefix) if len(prefix) == GROUP_PREFIX_LENGTH else self.changes
            fresh = [key for key in near if key.startswith(prefix)]
            walk = self._walks[prefix] = _Walk(self._store, self.changes, prefix, fresh)
            self._lengths[len(prefix)] = None
        return walk.first()

    def keys(self, prefix: bytes, start: bytes, limit: int) -> list[bytes]:
        """The first ``limit`` keys under a prefix from ``start`` on, counting the buffered changes.  It goes through
        every buffered change.
        """
        changed = {key: value for key, value in self.changes.items() if key.startswith(prefix) and key >= start}
        stored = self._store.scan(start, prefix_end(prefix), limit + len(changed))
        return sorted(key for key, value in {**dict(stored), **changed}.items() if value is not None)[:limit]

    def _changed_near(self, prefix: bytes) -> Iterable[bytes]:
        """The changed keys with this prefix.  The index is built on first use, and maintained from then on."""
        if self._near is None:
            self._near = {}
            for key in self.changes:
                self._near.setdefault(key[:GROUP_PREFIX_LENGTH], {})[key] = None
        return self._near.get(prefix, {})

    def mark(self) -> None:
        """Set the point to which :meth:`roll_back` returns."""
        self._undo.clear()

    def roll_back(self) -> None:
        """Undo every put since the mark."""
        for key, value in reversed(self._undo):
            if value is _ABSENT:
                del self.changes[key]
            else:
                self.changes[key] = value
            for walk in self._walks_at(key):
                if value is _ABSENT:
                    walk.forgotten(key)
                elif value is not None:
                    walk.changed(key)
        self._undo.clear()

    def batch(self) -> Batch:
        """The buffered changes as a Batch, in key order, so that it does not depend on the order of the puts.  A key
        that was set back to its stored value is left out.
        """
        originals = self.originals
        codecs = self._codecs
        changes: dict[bytes, bytes | None] = {}
        stored: dict[bytes, bool] = {}
        for key, value in sorted(self.changes.items(), key=itemgetter(0)):
            raw = value if value is None or isinstance(value, bytes) else codecs[key[0]].encode(value)
            original = originals[key]
            if raw != original:
                changes[key] = raw
                stored[key] = original is not None
        return Batch(changes, stored)
