"""Tables that live in memory only."""

from collections.abc import Callable

from dfs.kv.interfaces import IKeyValueStore


class MemoryFolder:
    """Stores that live as long as the process.

    :param make: gives an empty store.
    """

    is_provisional = False

    def __init__(self, make: Callable[[], IKeyValueStore]) -> None:
        self._make = make
        self._current: IKeyValueStore | None = None
        self._next: IKeyValueStore | None = None

    def open(self) -> IKeyValueStore:
        if self._current is None:
            self._current = self._make()
        return self._current

    def successor(self) -> str | None:
        return None

    def begin(self, engine: str | None = None) -> IKeyValueStore:
        self.abandon()
        self._next = self._make()
        return self._next

    def switch(self) -> IKeyValueStore:
        if self._next is None:
            raise RuntimeError("no replacement was begun")
        former, self._current, self._next = self._current, self._next, None
        if former is not None:
            former.close()
        return self._current

    def abandon(self) -> None:
        if self._next is not None:
            self._next.close()
            self._next = None

    def close(self) -> None:
        self.abandon()
        if self._current is not None:
            self._current.close()
