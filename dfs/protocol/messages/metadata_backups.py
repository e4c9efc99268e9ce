"""Backups of the metadata, which a client stores on the chunk servers (doc/adr/metadata-backup.md)."""

from typing import Annotated

from dfs.codec.fields import U32, U64, AtMost, Blob, Bytes16, Bytes32, Since
from dfs.codec.record import record
from dfs.protocol.levels import LEVEL_6, LEVEL_7
from dfs.protocol.lineage import Lineage
from dfs.protocol.messages.safety import SupersededFolders
from dfs.protocol.values import FileId, PartKey

BACKUP_PART = PartKey(0, 1)
"""A backup is uploaded as this part.  No multipart upload has the id 0."""

BACKUP_NAME = "(metadata backup)"
"""For its labels and for `dfs fsck`.  It never takes this name, so a file may have it too."""

BACKUPS_KEPT = 3
MAX_LOST = 16
TABLES_PIECE = 60_000


@record
class OpenTables:
    """Begin to read the leader's tables as they are now.  Busy while somebody else reads them."""

    reader: Bytes16


@record
class TablesMoment:
    """The point in time of a metadata backup (log index, cluster time and wall time), and the cluster key that it
    needs.
    """

    index: U64
    time_ms: U64
    wall_ms: U64
    key_number: U32


@record
class TablesOpened:
    """The answer to OpenTables.  ``key`` encrypts the backup.  It follows from the cluster's key and ``salt``."""

    moment: TablesMoment
    state_hash: Bytes32
    salt: Bytes16
    key: Bytes32
    position: Annotated[Lineage | None, Since(LEVEL_7)] = None


@record
class ReadTables:
    """Read the next piece of the tables' snapshot stream, or the last one again.  It fails with PreconditionFailed once
    the leader has given this reader up.
    """

    reader: Bytes16
    offset: U64


@record
class TablesPiece:
    """A piece of the tables' snapshot stream.  An empty piece marks the end."""

    data: Annotated[bytes, Blob(TABLES_PIECE)]


@record
class KeepBackup:
    """Record a backup of the metadata as valid, after it was read back and had the right state hash.  The oldest ones
    end.

    ``length`` is that of the snapshot stream.  The leader fills in ``lost``: backups that cannot be read end too.
    """

    file_id: FileId
    moment: TablesMoment
    length: U64
    lost: Annotated[tuple[FileId, ...], AtMost(MAX_LOST), Since(LEVEL_6)] = ()


@record
class GetBackups:
    """Ask the leader for the state of the metadata's backups.  It answers with Backups."""


@record
class Backups:
    """The state of the metadata's backups: how many there are, how old the newest is, and whether one is due.

    :ivar count: of the backups that are kept.
    :ivar age_ms: of the newest one that was read back, by the wall clock.  None if there is none.
    :ivar size: its bytes.
    :ivar is_current: names, users and settings are known to be as it has them.
    :ivar has_files: some chunks are not those of backups.
    :ivar due_ms: for how long this leader has said that one is due, without the time of one that is making progress.
        It also counts, though none is due yet, while the newest backup lacks a change of users or of redundancy.
    :ivar superseded: the folders of former members that `dfs serve` has left on the disks.
    """

    count: U32
    age_ms: U64 | None
    size: U64
    is_current: bool
    is_due: bool
    has_files: bool
    due_ms: U64 = 0
    superseded: SupersededFolders = ()
