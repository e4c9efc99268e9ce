"""The rules for backups of the metadata.  A backup is stored like a file without a name, and kept by its row in
BACKUPS.
"""

from dfs.metaserver.apply.answers import Changed
from dfs.metaserver.apply.files import extents
from dfs.metaserver.tables import schema
from dfs.metaserver.tables.metadata_backups import MAX_ROWS
from dfs.metaserver.tables.records import BackupRecord
from dfs.metaserver.tables.transaction import Transaction
from dfs.protocol.errors import FileNotFound
from dfs.protocol.messages.metadata_backups import BACKUPS_KEPT, KeepBackup

MAX_UNCHECKED = 2
"""Backups that may wait to be read back.  So repeated failures neither fill the disks nor displace good backups."""


def stored(state: Transaction, file_id: int, is_recovered: bool) -> None:
    """Record a backup whose upload was committed, or that a rebuild has found."""
    state.put(schema.BACKUPS, file_id, BackupRecord(None, is_recovered))
    extents.refer(state, file_id, 1)
    _end(state, _ids(state, counting=False)[:-MAX_UNCHECKED])


def keep(state: Transaction, command: KeepBackup) -> Changed:
    if not state.has(schema.BACKUPS, command.file_id):
        raise FileNotFound("a newer backup has taken the place of this one")
    state.put(schema.BACKUPS, command.file_id, BackupRecord(command))
    _end(state, [each for each in _ids(state, counting=False) if each < command.file_id])
    _end(state, [each for each in _ids(state, counting=True) if each < command.file_id and each in command.lost])
    _end(state, _ids(state, counting=True)[:-BACKUPS_KEPT])
    return Changed(1)


def _ids(state: Transaction, counting: bool) -> list[int]:
    """The ids of the backups that are verified or recovered, oldest first.  With ``counting`` False, those of the
    others.
    """
    rows = ((each, state.get(schema.BACKUPS, each)) for (each,) in state.keys(schema.BACKUPS, MAX_ROWS))
    return [each for each, row in rows if row is not None and row.counts == counting]


def _end(state: Transaction, ids: list[int]) -> None:
    for file_id in ids:
        state.put(schema.BACKUPS, file_id, None)
        extents.refer(state, file_id, -1)
