"""Filters listings by access rights: views of the store that show only the names which a user may list."""

from collections.abc import Callable
from typing import Any

from dfs.kv.interfaces import IKeyValueStore, prefix_end
from dfs.protocol.rights.evaluation import Principal


def within[Found](store: IKeyValueStore, user: Principal, question: Callable[..., Found], *arguments: Any) -> Found:
    """Run the query ``question`` on a view of the store that has only the names which the user may list.  So neither an
    entry nor a page's token reveals another name, and hidden names cost no time.
    """
    shown, hidden = user.visible
    if hidden:
        return question(_Visible(_Without(store, [each.encode() for each in hidden]), shown), *arguments)
    return question(store if "" in shown else _Visible(store, shown), *arguments)


class _Visible:
    """A view of the store whose scans show only the names with these prefixes.  It has the two methods that listings
    use.
    """

    def __init__(self, store: IKeyValueStore | _Without, prefixes: tuple[str, ...]) -> None:
        self._store = store
        self.get = store.get
        self._prefixes = sorted(prefix.encode() for prefix in prefixes)

    def scan(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        table = start[:1]
        pairs: list[tuple[bytes, bytes]] = []
        for prefix in self._prefixes:
            low = max(start, table + prefix)
            high = min(end, prefix_end(table + prefix) or end)
            if low < high and len(pairs) < limit:
                pairs += self._store.scan(low, high, limit - len(pairs))
                start = high  # the next prefix may lie within this one
        return pairs


class _Without:
    """A view of the store that hides the names with these prefixes."""

    def __init__(self, store: IKeyValueStore, prefixes: list[bytes]) -> None:
        self._store = store
        self.get = store.get
        self._prefixes = sorted(prefixes)

    def scan(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        gaps = [(start[:1] + prefix, prefix_end(start[:1] + prefix) or end) for prefix in self._prefixes]
        pairs: list[tuple[bytes, bytes]] = []
        for low, high in (*gaps, (end, end)):
            if start < min(low, end) and len(pairs) < limit:
                pairs += self._store.scan(start, min(low, end), limit - len(pairs))
            start = max(start, high)
        return pairs
