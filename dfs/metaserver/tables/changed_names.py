"""Remembers the names that were changed last, so that mounts can keep folders in memory (doc/adr/folder-cache.md)."""

from collections import deque
from collections.abc import Callable, Mapping
from itertools import islice

from dfs.metaserver.tables import schema
from dfs.metaserver.tables.name_row import MAX_COPY

MAX_NAMES = 20_000


class ChangedNames:
    """A ring of changed names.  It is not part of the replicated state, and only the tables' thread uses it.

    It notes nothing before :meth:`begin`, so it costs a cluster without mounts nothing.

    :ivar identity: tells this ring from all others; b"" before it has begun.
    :ivar position: how many names it has noted.
    """

    def __init__(self) -> None:
        self.identity = b""
        self.position = 0
        self._names = deque[bytes](maxlen=MAX_NAMES)
        self._on_batch: Callable[[], None] = lambda: None

    def begin(self, identity: bytes, on_batch: Callable[[], None]) -> None:
        """Begin to note names.  ``on_batch`` is called for each batch of log entries, before they are answered."""
        self.identity = identity
        self._on_batch = on_batch

    def note(self, changes: Mapping[bytes, bytes | None]) -> None:
        """Add the names of the rows that a batch has changed."""
        names = []
        for key, value in changes.items():
            if key.startswith(schema.NAMES.letter):
                names.append(key.removeprefix(schema.NAMES.letter))
            elif key.startswith(schema.FOLDER_TIMES.letter):
                names.append(key.removeprefix(schema.FOLDER_TIMES.letter))
            elif key.startswith(schema.FILES.letter) and value and len(value) > MAX_COPY:  # its name's row has no copy
                names.append(schema.FILES.codec.decode(value).name.encode())
        self._names += names
        self.position += len(names)
        self._on_batch()

    def after(self, position: int) -> list[bytes] | None:
        """The names after a position, the oldest first.  None if the ring does not reach back so far."""
        count = self.position - position
        return [*islice(reversed(self._names), count)][::-1] if 0 <= count <= len(self._names) else None
