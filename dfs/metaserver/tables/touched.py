"""The top folders whose due times may have changed, for the leader's agenda (dfs.metaserver.leader.agenda)."""

from __future__ import annotations

from collections.abc import Iterable

from dfs.metaserver.tables import schema
from dfs.protocol.messages.folders import top_folder

MAX_TOUCHED = 20_000

_TABLES = (
    schema.FOLDERS,  # also with each row of the feed, which it counts
    schema.IN_WINDOW,
    schema.REMOVALS,
    schema.VERSIONS,  # they keep a removal
    schema.EXPIRY,
    schema.OPEN_MULTIPARTS,
)
"""A folder's due times follow from its rows in these.  Each key begins with the folder, or with a name in it."""
_LETTERS = frozenset(table.letter[0] for table in _TABLES)


class TouchedFolders:
    """No part of the replicated state.  Only the tables' thread uses it.

    It notes nothing before the first :meth:`take`, nor after an overflow.  So it costs a follower nothing.
    """

    def __init__(self) -> None:
        self._folders: set[str] | None = None

    def note(self, keys: Iterable[bytes]) -> None:
        """A batch has changed these keys."""
        if self._folders is None:
            return
        for key in keys:
            if key[0] in _LETTERS:
                self._folders.add(top_folder(key[1:].partition(b"\0")[0].decode()))
        if len(self._folders) > MAX_TOUCHED:
            self._folders = None

    def take(self) -> set[str] | None:
        """The folders that were touched since the last call.  None stands for any folder."""
        folders = self._folders
        self._folders = set()
        return folders
