"""What becomes of a file that has lost its name.  Only this module ends such a file."""

from __future__ import annotations

from attrs import evolve

from dfs.metaserver.apply import extents
from dfs.metaserver.tables.records import FileRecord
from dfs.metaserver.tables.schema import WAITING
from dfs.metaserver.tables.table import MARK
from dfs.metaserver.tables.transaction import Transaction


def keep(state: Transaction, file_id: int, file: FileRecord) -> None:
    """The file has just lost its name.  It waits in the trash, or ends at once where there is none."""
    if not state.head.keep_ms:
        extents.release(state, file_id, file)
        return
    file = evolve(file, ends_ms=state.head.time_ms + state.head.keep_ms)
    state.put_file(file_id, file)
    _count(state, file_id, file, 1)


def leave_trash(state: Transaction, file_id: int, file: FileRecord) -> None:
    _count(state, file_id, file, -1)


def purge(state: Transaction, file_id: int, file: FileRecord) -> None:
    """Its time in the trash is over."""
    leave_trash(state, file_id, file)
    extents.release(state, file_id, file)


def _count(state: Transaction, file_id: int, file: FileRecord, step: int) -> None:
    state.put(WAITING, file.ends_ms, file_id, MARK if step > 0 else None)
    state.head.waiting += step
    state.head.waiting_bytes += step * file.size
