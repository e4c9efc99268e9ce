"""A cache of recently written or read records, so that a lookup needs neither the store nor the tables' thread.

Invariant: a key that is known here has the value that the store has, None for none.  ``apply`` notes every change.

Nothing here has a lock.  The tables' thread uses it, and the reactor only while that thread has no work.
"""

from collections.abc import Mapping

from dfs.kv.interfaces import IKeyValueStore

GENERATION_BYTES = 2 << 20
"""Bytes after which the young records become the old ones, and the old ones are forgotten."""

ENTRY_OVERHEAD = 128  # bytes that Python needs for a record, beside its key and value


class NotRecent(Exception):
    """A query cannot be answered from the recent records in memory, and needs the store."""


class Recent:
    """A cache of recent records that can stand in for the store in queries by key.  It never blocks: a miss or a scan
    raises NotRecent.
    """

    def __init__(self) -> None:
        self._young: dict[bytes, bytes | None] = {}
        self._old: dict[bytes, bytes | None] = {}
        self._size = 0

    def note(self, records: Mapping[bytes, bytes | None]) -> None:
        """Cache the present values of these keys.  None stands for an absent key."""
        self._young.update(records)
        self._size += (
            ENTRY_OVERHEAD * len(records) + sum(map(len, records)) + sum(map(len, filter(None, records.values())))
        )
        if self._size > GENERATION_BYTES:
            self._old = self._young if self._size <= 2 * GENERATION_BYTES else {}
            self._young = {}
            self._size = 0

    def get(self, key: bytes) -> bytes | None:
        if key in self._young:
            return self._young[key]
        if key in self._old:
            return self._old[key]
        raise NotRecent

    def scan(self, *_: object, **__: object) -> list[tuple[bytes, bytes]]:
        raise NotRecent


class Noting:
    """Wraps a store, and adds the result of each ``get`` to the cache of recent records."""

    def __init__(self, store: IKeyValueStore, recent: Recent) -> None:
        self._store = store
        self._recent = recent
        self.scan = store.scan

    def get(self, key: bytes) -> bytes | None:
        value = self._store.get(key)
        self._recent.note({key: value})
        return value
