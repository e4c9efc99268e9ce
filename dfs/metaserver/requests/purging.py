"""Purges a file's stand-ins when the file leaves the trash early.  Stand-ins are its former states, and hold the same
bytes.

The log entry that purges the file ends only the newest MAX_CHAIN of them.  The leader ends the others in further
entries.  If it dies before that, or a fork is open, they stay until their time in the trash is over.
"""

from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager

from dfs.kv.interfaces import IKeyValueStore
from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.commands import PurgeTrash
from dfs.metaserver.apply.files.past import MAX_CHAIN
from dfs.metaserver.database import Database
from dfs.metaserver.tables.records import FileState
from dfs.metaserver.tables.schema import FILES

MAX_STAND_INS = 256  # stand-ins in one log entry


@asynccontextmanager
async def with_stand_ins(database: Database, file_ids: Iterable[int | None]) -> AsyncIterator[None]:
    """Wrap the proposal that deletes these files, and afterwards purge the stand-ins that it has left.  Raises
    DFSError.
    """
    by_id = [file_id for file_id in file_ids if file_id]
    left = await database.read_stale(_beyond_chain, by_id) if by_id else {}
    yield
    for file_id, older in left.items():
        if await database.read_stale(_is_purged, file_id):  # a batch can refuse one of its files
            while older and not database.is_forked:
                files, older = await database.read_stale(_stand_ins, older, MAX_STAND_INS)
                await database.propose(PurgeTrash(files, True), Changed)


def _beyond_chain(store: IKeyValueStore, file_ids: list[int]) -> dict[int, int]:
    """The newest stand-in that the purge of a file in the trash would leave, by the id of that file."""
    found: dict[int, int] = {}
    for file_id in file_ids:
        file = FILES.get(store, file_id)
        if not file or file.state is not FileState.TRASHED:
            continue
        _, older = _stand_ins(store, file.past.stand_in, MAX_CHAIN)
        if older:
            found[file_id] = older
    return found


def _is_purged(store: IKeyValueStore, file_id: int) -> bool:
    file = FILES.get(store, file_id)
    return file is None or file.state not in (FileState.LIVE, FileState.TRASHED)


def _stand_ins(store: IKeyValueStore, file_id: int, limit: int) -> tuple[tuple[int, ...], int]:
    """Follow a chain of stand-ins from this one to older ones.  Returns at most ``limit`` ids, and the next id after
    them, or 0.
    """
    found: list[int] = []
    while file_id and (file := FILES.get(store, file_id)) and file.past.is_stand_in:
        if len(found) == limit:
            return tuple(found), file_id
        found.append(file_id)
        file_id = file.past.stand_in
    return tuple(found), 0
