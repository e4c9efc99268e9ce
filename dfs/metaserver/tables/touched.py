"""Tracks the top folders whose rows have changed, so that the leader reads only those again."""

from collections.abc import Iterable
from typing import Any

from dfs.metaserver.tables import schema
from dfs.metaserver.tables.table import Table
from dfs.protocol.messages.folders import top_folder

MAX_TOUCHED = 20_000

OF_DUE_TIMES = (
    schema.FOLDERS,  # also with each row of the feed, which it counts
    schema.IN_WINDOW,
    schema.REMOVALS,
    schema.VERSIONS,  # they keep a removal
    schema.EXPIRY,
    schema.OPEN_MULTIPARTS,
)
"""A folder's due times follow from its rows in these (dfs.metaserver.leader.agenda)."""


class TouchedFolders:
    """The set of top folders whose rows in some tables have changed.  It is not part of the replicated state, and only
    the tables' thread uses it.

    It notes nothing before the first :meth:`take`, nor after an overflow.  So it costs a follower nothing.

    :param tables: those that count.  Each of their keys begins with the folder, or with a name in it.
    """

    def __init__(self, tables: Iterable[Table[Any]]) -> None:
        self._letters = frozenset(table.letter[0] for table in tables)
        self._folders: set[str] | None = None

    def note(self, keys: Iterable[bytes]) -> None:
        """Add the folders of the keys that a batch has changed."""
        if self._folders is None:
            return
        for key in keys:
            if key[0] in self._letters:
                self._folders.add(top_folder(key[1:].partition(b"\0")[0].decode()))
        if len(self._folders) > MAX_TOUCHED:
            self._folders = None

    def take(self) -> set[str] | None:
        """The folders that were touched since the last call.  None stands for any folder."""
        folders = self._folders
        self._folders = set()
        return folders
