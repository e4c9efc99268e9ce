"""Decides how much Raft log a member keeps, so that it can be replayed onto the newest backup
(doc/adr/damaged-tables.md).
"""

from attrs import frozen

from dfs.disk.watermarks import MIB
from dfs.metaserver.apply.machine import MetadataMachine
from dfs.metaserver.cluster.disk_space import DiskSpace
from dfs.metaserver.tables import metadata_backups

DUE_LENGTH = 32 * MIB
"""So much log makes a backup due.  Longer tables wait for their own length, because their backup costs more."""

REPLICATED_LENGTH = 64 * MIB
"""The bound with three voters or more.  They rarely all lose their tables, and each start reads all their logs."""


@frozen
class BackupLog:
    """Tells Raft's compaction how much log to keep for the newest backup; see
    :class:`dfs.raft.compaction.IBackupLog`."""

    _machine: MetadataMachine
    _disk_space: DiskSpace

    def index(self) -> int:
        return metadata_backups.newest_index(self._machine.store)

    def max_length(self) -> int:
        spare = self._disk_space.spare_for_log
        return min(spare, REPLICATED_LENGTH) if len(self._disk_space.voters) > 2 else spare

    def due_length(self) -> int:
        return min(self._disk_space.spare_for_log // 2, max(DUE_LENGTH, self._disk_space.tables))
