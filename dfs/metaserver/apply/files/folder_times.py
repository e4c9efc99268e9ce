"""The rules that note when a folder last gained or lost a name.  The mount shows that as the folder's time.

A folder's marker has the time that somebody has set.  Rewriting the marker for each upload would fill the history and
the change feed, so the time of the last change is a row of its own.  Uploads of one batch into one folder share that
row's write.  A row lasts for as long as its folder has a name, so a missing row also tells that a folder is new.

A row also counts the files that the folder has at least, so that most deletes need not look whether it is empty.  The
count lacks the files of older releases.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from dfs.metaserver.tables.folders import FOLDER_TIME
from dfs.metaserver.tables.schema import FOLDER_TIMES, NAMES
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.levels import LEVEL_11
from dfs.protocol.values import Properties

UNCHANGED = 0
"""The time in the row of a folder whose names have not changed since its marker's time was set."""

# These bound what one name can add to a batch.  A change further down counts as one of the deepest folder with a row.
MAX_DEPTH = 32
MAX_LENGTH = 512  # characters


def _innermost(name: str) -> str:
    """The deepest folder with a row that holds this name.  A marker lies in its own folder."""
    folder = name[: name.rfind("/", 0, MAX_LENGTH) + 1]
    if folder.count("/") > MAX_DEPTH:
        folder = folder.removesuffix(folder.split("/", MAX_DEPTH)[-1])
    return folder


def _parent(folder: str) -> str:
    return folder[: folder.rfind("/", 0, -1) + 1]


def _set_time(state: Transaction, folder: str, time_ms: int) -> None:
    """Change the time of a folder that has a row."""
    if (row := state.get(FOLDER_TIMES, folder)) is not None:
        state.put(FOLDER_TIMES, folder, FOLDER_TIME.pack(time_ms, FOLDER_TIME.unpack(row)[1]))


def name_came(state: Transaction, name: str) -> None:
    """Note that a name has a file, which it had not.  Each new folder above it is a new name of its parent."""
    if not state.has_level(LEVEL_11):
        return
    folder = _innermost(name)
    added = 1
    while True:
        row = state.get(FOLDER_TIMES, folder)
        time_ms, files = FOLDER_TIME.unpack(row) if row else (UNCHANGED, 0)
        is_marker = folder == name
        state.put(FOLDER_TIMES, folder, FOLDER_TIME.pack(time_ms if is_marker else state.wall_ms(), files + added))

        if row or not folder or (not is_marker and state.has(NAMES, folder)):  # a marker of an older release
            return
        folder = _parent(folder)
        added = 0


def name_left(state: Transaction, name: str) -> None:
    """Note that a name has lost its file.  Each folder that ends with it is a lost name of its parent."""
    if not state.has_level(LEVEL_11):
        return
    folder = _innermost(name)
    removed = 1
    while True:
        row = state.get(FOLDER_TIMES, folder)
        time_ms, files = FOLDER_TIME.unpack(row) if row else (UNCHANGED, 0)
        files = max(0, files - removed)
        if files or not folder or state.has(NAMES, folder) or state.first(NAMES, folder) is not None:
            state.put(FOLDER_TIMES, folder, FOLDER_TIME.pack(time_ms if folder == name else state.wall_ms(), files))
            return

        state.put(FOLDER_TIMES, folder, None)
        folder = _parent(folder)
        removed = 0


def marker_stored(state: Transaction, marker: str, properties: Properties | None) -> None:
    """Let the time of a marker count again, if it has one."""
    if properties is not None and properties.modified_ns:
        _set_time(state, marker, UNCHANGED)


@contextmanager
def carried(state: Transaction, name: str, folder: str, target: str) -> Iterator[None]:
    """Surround the move of one name in the rename of ``folder`` to ``target``.  The renamed folders keep their
    times.
    """
    times = {}
    inner = _innermost(name)
    while inner.startswith(folder):
        row = state.get(FOLDER_TIMES, inner)
        times[inner] = FOLDER_TIME.unpack(row)[0] if row else UNCHANGED
        inner = _parent(inner)

    yield

    for inner, time_ms in times.items():
        _set_time(state, inner, time_ms)
        _set_time(state, target + inner.removeprefix(folder), time_ms)
