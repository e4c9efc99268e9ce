"""Counts the rows that questions read, since tests are never timed."""

from collections import Counter

from dfs.kv.interfaces import IKeyValueStore


class Counting:
    """The reads of a store.  ``rows`` counts by the letter of the table; a read that finds nothing counts as one."""

    def __init__(self, store: IKeyValueStore, rows: Counter[bytes] | None = None) -> None:
        self._store = store
        self.rows: Counter[bytes] = Counter() if rows is None else rows

    def __getattr__(self, name: str) -> object:
        return getattr(self._store, name)

    def get(self, key: bytes) -> bytes | None:
        self.rows[key[:1]] += 1
        return self._store.get(key)

    def scan(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        pairs = self._store.scan(start, end, limit)
        self.rows[start[:1]] += max(1, len(pairs))
        return pairs
