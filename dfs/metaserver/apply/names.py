"""The one place where names change.  Every rule that gives a file a name or takes it away comes through here."""

from __future__ import annotations

from dfs.metaserver.apply import quota
from dfs.metaserver.tables.records import FileRecord, NumberRecord
from dfs.metaserver.tables.schema import NAMES
from dfs.metaserver.tables.transaction import Transaction


def link(state: Transaction, file_id: int, file: FileRecord, within_folder: bool = False) -> None:
    """The file's name, which is free, appears and is counted.  Raises QuotaExceeded.

    :param within_folder: the file only moves within its top folder, which no quota forbids.
    """
    if quota.count(state, file.name, 1, file.size) and file.size and not within_folder:
        quota.check(state, file.name, 0)
    state.put(NAMES, file.name, NumberRecord(file_id))
    state.head.files += 1
    state.head.file_bytes += file.size


def unlink(state: Transaction, file: FileRecord) -> None:
    """The file's name goes."""
    quota.count(state, file.name, -1, -file.size)
    state.put(NAMES, file.name, None)
    state.head.files -= 1
    state.head.file_bytes -= file.size
