"""What the check of rights asks of the tables: the names behind file ids, and listings that see only some prefixes."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from dfs.kv.interfaces import IKeyValueStore, prefix_end
from dfs.metaserver.tables import queries, schema
from dfs.metaserver.tables.records import FileRecord, FileState
from dfs.protocol.errors import FileNotFound
from dfs.protocol.messages import Right, User
from dfs.protocol.messages.rights import Chunks, Need

Found = TypeVar("Found")


def by_name(store: IKeyValueStore, needs: list[Need]) -> tuple[list[Need], set[int]]:
    """Resolve the file ids in ``needs`` to names.  Also returns the ids that have no name."""
    unknown: set[int] = set()
    found: list[Need] = []
    for need in needs:
        right, subject = _owner(store, need[1]) if isinstance(need[1], Chunks) else need
        if not isinstance(subject, int):
            found.append(need)
        elif (name := _name(store, subject, right)) is not None:
            found.append((right, name))
        else:
            unknown.add(subject)
    return found, unknown


def _name(store: IKeyValueStore, file_id: int, right: Right) -> str | None:
    """Content keeps the name under which it was stored, wherever the files that show it have moved.  So that name gives
    no right to read it, except to the version that a reader opened before an append."""
    record = schema.FILES.get(store, file_id) or queries.upload(store, file_id)
    if isinstance(record, FileRecord) and record.state is FileState.CONTENT and right is Right.READ:
        return record.name if _begins_with(store, record.name, file_id) else None
    return None if record is None else record.name


def _begins_with(store: IKeyValueStore, name: str, content: int) -> bool:
    file = schema.FILES.get(store, queries.named(store, name) or 0)
    if file is None or not (file.extents and file.size):
        return False
    return queries.extent(store, file.extents, 0).content == content


def _owner(store: IKeyValueStore, chunks: Chunks) -> Need:
    """The file whose name decides about these chunks.  Raises FileNotFound, BadRequest."""
    if chunks.shown_by is None:
        return Right.READ if queries.upload(store, chunks.file_id) is None else Right.WRITE, chunks.file_id
    page = queries.list_extents(store, chunks.shown_by.file_id, chunks.shown_by.offset, 1)
    if [extent.content.file_id for extent in page.extents] != [chunks.file_id]:
        raise FileNotFound(f"file {chunks.shown_by.file_id} does not show file {chunks.file_id} there")
    return Right.READ, chunks.shown_by.file_id


def within(store: IKeyValueStore, user: User, question: Callable[..., Found], *arguments: Any) -> Found:
    """Ask a question that scans a table by names as if only those that the user may list were there.  So neither an
    entry nor a page's token shows another name, and hidden names cost no time."""
    prefixes = user.prefixes(Right.LIST)
    if hidden := [each.prefix.encode() for each in user.denied if each.actions & Right.LIST.value]:
        return question(_Visible(_Without(store, hidden), prefixes), *arguments)
    return question(store if "" in prefixes else _Visible(store, prefixes), *arguments)


class _Visible:
    """The two calls of a store that listings use."""

    def __init__(self, store: IKeyValueStore | _Without, prefixes: tuple[str, ...]) -> None:
        self._store, self.get = store, store.get
        self._prefixes = sorted(prefix.encode() for prefix in prefixes)

    def scan(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        table = start[:1]
        pairs: list[tuple[bytes, bytes]] = []
        for prefix in self._prefixes:
            low, high = max(start, table + prefix), min(end, prefix_end(table + prefix) or end)
            if low < high and len(pairs) < limit:
                pairs += self._store.scan(low, high, limit - len(pairs))
                start = high  # the next prefix may lie within this one
        return pairs


class _Without:
    """A view of the store that hides the names with these prefixes."""

    def __init__(self, store: IKeyValueStore, prefixes: list[bytes]) -> None:
        self._store, self.get, self._prefixes = store, store.get, sorted(prefixes)

    def scan(self, start: bytes, end: bytes, limit: int) -> list[tuple[bytes, bytes]]:
        gaps = [(start[:1] + prefix, prefix_end(start[:1] + prefix) or end) for prefix in self._prefixes]
        pairs: list[tuple[bytes, bytes]] = []
        for low, high in (*gaps, (end, end)):
            if start < min(low, end) and len(pairs) < limit:
                pairs += self._store.scan(start, min(low, end), limit - len(pairs))
            start = max(start, high)
        return pairs
