"""Hides a folder from readers while it is half moved.

A large folder takes many log entries to rename.  Until the last one, a read whose answer depends on a name in that
folder or in its target is refused with Busy, and clients repeat it.  All other reads go on.  A listing of the parent
has the new name only.
"""

from dfs.codec.record import evolve
from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.folders import MAX_RENAMES
from dfs.metaserver.tables.queries import AFTER_ALL
from dfs.metaserver.tables.records import RenameRecord
from dfs.protocol.errors import Busy
from dfs.protocol.messages import FilePage, ListFiles
from dfs.protocol.messages.history import ListVersions, VersionPage


def _renames(store: IKeyValueStore) -> list[RenameRecord]:
    if store.get(schema.MOVING.letter) is None:
        return []
    return [each for _, each in schema.RENAMES.page(store, MAX_RENAMES) if each.is_moving_whole]


def folders(store: IKeyValueStore) -> list[str]:
    """The old and the new name of each folder that is half moved."""
    return [name for rename in _renames(store) for name in (rename.folder, rename.target)]


def _busy() -> Busy:
    return Busy("a folder with these files is being renamed", hint="try again when that is over")


def check_name(store: IKeyValueStore, name: str) -> None:
    """Raises Busy for a name in a folder that is half moved."""
    if store.get(schema.MOVING.letter) is None:  # each read of a file asks, so this saves a call
        return
    for rename in _renames(store):
        if name.startswith((rename.folder, rename.target)):
            raise _busy()


def checked_files(store: IKeyValueStore, request: ListFiles, page: FilePage) -> FilePage:
    """The page as its reader may see it.  Raises Busy."""
    for rename in _renames(store):
        asks_if_there = (request.prefix, request.token, request.limit) == (rename.target, b"", 1)
        if not asks_if_there:
            _check_range(rename, request.prefix, request.delimiter, request.token, page.token)
        page = evolve(page, folders=_without_source(rename, request.prefix, page.folders))
    return page


def check_versions(store: IKeyValueStore, request: ListVersions, page: VersionPage) -> None:
    """Raises Busy if the page has a part of a folder that is half moved."""
    last = page.after.encode() if page.more else b""
    for rename in _renames(store):
        _check_range(rename, request.prefix, request.delimiter, request.after.encode(), last)


def _check_range(rename: RenameRecord, prefix: str, delimiter: str, after: bytes, last: bytes) -> None:
    """Check a page that begins behind ``after`` and ends with ``last``, which is b"" if no other page follows."""
    for folder in (rename.folder, rename.target):
        if prefix.startswith(folder):
            raise _busy()
        is_one_entry = bool(delimiter) and delimiter in folder[len(prefix) :]
        is_in_range = after < folder.encode() + AFTER_ALL and (not last or last >= folder.encode())
        if folder.startswith(prefix) and is_in_range and not is_one_entry:
            raise _busy()


def _without_source(rename: RenameRecord, prefix: str, folders: tuple[str, ...]) -> tuple[str, ...]:
    """Leave the old name out of its parent's listing.  A look-up of that very name still finds it, and then waits.  So
    nobody makes a new folder there whose files the rename would take along.
    """
    is_parent = prefix[-1:] in ("", "/")
    return tuple(each for each in folders if each != rename.folder) if is_parent else folders
