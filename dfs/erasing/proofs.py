"""The facts that each kind of erasure must show.  Callers only observe them; dfs.erasing.rule decides.  Pure."""

import enum

from attrs import frozen

from dfs.protocol.lineage import Lineage
from dfs.protocol.values import ChunkRef


class Cause(enum.Enum):
    """The reason why a leader orders a replica or shard to be removed."""

    FILE_ENDED = enum.auto()
    REPLACED = enum.auto()  # by pieces that were read and verified
    NEVER_COMMITTED = enum.auto()  # another generation of its chunk was
    QUARANTINE_OVER = enum.auto()  # its chunk is whole elsewhere, or its file has ended


@frozen
class Order:
    """A leader's order to remove a replica or shard.

    :ivar issuer: the position of that leader when it gave the order.
    """

    cause: Cause
    issuer: Lineage


@frozen
class OrderedPiece:
    """The facts that decide whether a chunk server may obey an order to erase a replica or shard.  All but the order is
    as of that moment.

    :ivar served: the position of the leader that the folder has heard last.
    :ivar is_forked: that leader has an open fork.
    :ivar positions: the folder's own, one for each branch that it has served.
    """

    order: Order
    served: Lineage
    is_forked: bool
    positions: tuple[Lineage, ...]


@frozen
class Place:
    """Where a copy of a replica or shard lies: a file, and in a segment the offset of the record."""

    path: str
    offset: int = 0


@frozen
class Copy:
    """One copy of a replica or shard in a chunk folder.

    :ivar sha256: the hash of its bytes.  None if it was found damaged.
    """

    ref: ChunkRef
    place: Place
    sha256: bytes | None


@frozen
class DuplicatePiece:
    """The facts that decide whether a chunk server may delete one of its two copies of the same replica or shard.

    :ivar kept: the copy that stays.  It is durable, and has just been read from the disk.
    :ivar listed: the place from which the index serves the piece.  None if the index does not list it.
    """

    erased: Copy
    kept: Copy
    listed: Place | None


@frozen
class EmptySegment:
    """The facts that decide whether a chunk server may delete a segment file that it has just scanned.

    :ivar is_whole: the scan could account for every byte.
    :ivar replica_count: the records that are not marked as removed.
    :ivar listed_count: the records that are so marked, and that the index lists all the same.
    """

    is_whole: bool
    replica_count: int
    listed_count: int


@frozen
class RemovedRecords:
    """The facts that decide whether a chunk server may punch holes over a segment's removed records.

    :ivar is_whole: the scan could account for every byte of the segment.
    :ivar are_marks_durable: the segment was synced before the scan, and no record was marked meanwhile.
    """

    is_whole: bool
    are_marks_durable: bool


@frozen
class LeaderStep:
    """The facts that decide whether a leader may propose a command or send an order that might erase something."""

    is_forked: bool


@frozen
class MemberFolder:
    """The facts that decide whether the folder of a stopped metadata member may be deleted.

    :ivar has_entries: the member has ever received a log entry or a snapshot.
    :ivar has_applied_removal: it has applied the entry that removed it from its group.
    :ivar logged: its lineage up to the end of its log.  None if that is unknown, or the log is damaged.
    :ivar served: the lineage of the leader.
    :ivar is_forked: that leader has an open fork.
    """

    has_entries: bool
    has_applied_removal: bool
    logged: Lineage | None
    served: Lineage
    is_forked: bool


@frozen
class DiscardedFolder:
    """The facts that decide whether the set-aside folder of a former member may be deleted, as the owner has asked.

    :ivar acknowledged: its lineage as far as a client may have been told of it.  None if that cannot be read.
    :ivar served: the lineage of the leader.
    :ivar is_forked: that leader has an open fork.
    :ivar is_given_up: the owner has ended a fork, and chosen against a branch that has all these changes.
    """

    acknowledged: Lineage | None
    served: Lineage
    is_forked: bool
    is_given_up: bool


@frozen
class DiskKey:
    """The facts that decide whether the cluster's key may be deleted from a disk, which shuts that disk out for good.

    :ivar has_chunk_server: False for a disk that holds only metadata.
    :ivar is_refused_as_removed: the cluster has refused the disk's chunk server as removed.  A leader does that only
        if it contains the folder's position, and the folder has no replica that it does not know.
    :ivar members: :attr:`MemberFolder.logged` of each member's folder on the disk, also of those that are set aside.
    :ivar served: the lineage of the leader.
    """

    has_chunk_server: bool
    is_refused_as_removed: bool
    members: tuple[Lineage | None, ...]
    served: Lineage


@frozen
class BackupFiles:
    """The facts that decide whether a pruning may delete snapshots or packs of a backup.  The trees of all snapshots
    that stay have been read under the exclusive lock.

    :ivar lacking_count: the blobs that those snapshots name, and that were not found.
    :ivar sole_count: the blobs that they name, and that lie in no other packs than those to be deleted.
    """

    lacking_count: int
    sole_count: int


Proof = (
    OrderedPiece
    | DuplicatePiece
    | EmptySegment
    | RemovedRecords
    | LeaderStep
    | MemberFolder
    | DiscardedFolder
    | DiskKey
    | BackupFiles
)
