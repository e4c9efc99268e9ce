"""Finds the *leftovers* of a copy: its names that the source lacks, and whose deletion no round has seen.

They were deleted while the mirror was removed, or before it took the target over.  But a source that was restored only
in part lacks them in just the same way, and so does a wrong one.  So a first round deletes only those that the source
still has in its trash or history.  The owner decides about the others (prune.py).
"""

from functools import partial

from attrs import Factory, define, evolve

from dfs.client.backup.target import census
from dfs.client.backup.target.locations import Location, comparison
from dfs.client.base import BaseClient
from dfs.client.sync.compare import Change, Entry, stored_listing
from dfs.client.sync.route import FlatRoute

MAX_LEFTOVERS = 100_000
"""So many of one folder are kept in memory, and so deleted in one go."""

PRUNE_HINT = "a restore would bring these files back. If you deleted them on purpose, run `dfs mirror prune`"


@define
class Leftovers:
    """The leftovers of one folder's copy.

    :ivar entries: the first of them, by path.
    :ivar files: how many there are, without the markers of folders.
    :ivar shared: how many files both sides have.
    """

    entries: dict[str, Entry] = Factory(dict)
    files: int = 0
    shared: int = 0

    def discard(self, path: str) -> None:
        if self.entries.pop(path, None) is not None:
            self.files -= census.is_file(path)


async def find_leftovers(route: FlatRoute, source: BaseClient, folder: str, location: Location) -> Leftovers:
    """Compare the names of a folder and its copy.  This only lists."""

    async def is_same(path: str, one: Entry, other: Entry) -> bool:
        return True

    names = comparison(route, partial(stored_listing, source, folder), location.listing, delete=True)
    found = Leftovers()
    async for step in evolve(names, is_same=is_same).changes():
        assert isinstance(step, Change)
        if step.action == "delete":
            found.files += census.is_file(step.path)
            if len(found.entries) < MAX_LEFTOVERS:
                found.entries[step.path] = step.entry
        elif step.former is not None:
            found.shared += census.is_file(step.path)
    return found


async def was_deleted(route: FlatRoute, source: BaseClient, folder: str, path: str, entry: Entry) -> bool:
    """Whether the source keeps a deleted file of which this leftover is a copy."""
    async for former in source.history.former(folder + path):
        if former.info.size == entry.size and await route.is_same(path, Entry(entry.size, info=former.info), entry):
            return True
    return False
