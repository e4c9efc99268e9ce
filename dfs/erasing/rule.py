"""Decides whether a proof allows an erasure.  Pure.

Each branch has a verdict of its own, so that the simulator can count which ones its seeds reach.  Every erasure calls
:func:`decide` through this module, exactly once.
"""

import enum

from dfs.erasing.proofs import (
    BackupFiles,
    Cause,
    DiscardedFolder,
    DiskKey,
    DuplicatePiece,
    EmptySegment,
    LeaderStep,
    MemberFolder,
    OrderedPiece,
    Proof,
    RemovedRecords,
)
from dfs.protocol.lineage import Lineage, contains, supersedes


class Verdict(enum.Enum):
    """Whether something may be erased.  The value is the reason, for messages."""

    PIECE_OF_ENDED_FILE = "its file has ended"
    PIECE_REPLACED = "verified pieces replace it"
    PIECE_NEVER_COMMITTED = "another generation of its chunk was committed"
    PIECE_QUARANTINE_OVER = "its time in the quarantine is over, and nothing needs it"
    PIECE_DUPLICATE = "the same folder holds it in another place"
    SEGMENT_EMPTY = "all records of the segment are removed"
    RECORDS_REMOVED = "the records are durably marked as removed"
    STEP_WITHOUT_FORK = "no fork is open"
    MEMBER_REMOVED = "the member has applied its own removal"
    MEMBER_UNUSED = "the member has never received an entry"
    DISCARD_BY_OWNER = "the owner has asked for it, and no choice between two states depends on it"
    KEY_OF_REMOVED_DISK = "the disk was removed, and holds nothing that the cluster lacks"
    BACKUP_UNUSED = "the snapshots that stay are whole without it"

    PIECE_KEPT_IN_FORK = "the leader has an open fork"
    PIECE_KEPT_FOR_OTHER_BRANCH = "the folder knows of changes that the leader lacks"
    PIECE_KEPT_FROM_OTHER_ISSUER = "another leader has taken over since the order was given"
    PIECE_KEPT_AS_ONLY_COPY = "the folder has no other intact copy of it"
    PIECE_KEPT_AS_LISTED = "the index lists this copy"
    PIECE_KEPT_WITH_OTHER_BYTES = "the folder's other copy has other bytes"
    SEGMENT_KEPT_IN_USE = "the segment holds replicas"
    SEGMENT_KEPT_DAMAGED = "a part of the segment cannot be read"
    RECORDS_KEPT_UNSYNCED = "a power cut could undo the removal of a record"
    STEP_HELD_IN_FORK = "the cluster's history has forked"
    MEMBER_KEPT_IN_FORK = "a fork is open"
    MEMBER_KEPT_UNREADABLE = "the member's log is damaged or cannot be read"
    MEMBER_KEPT_WITH_CHANGES = "the member has changes that the served state lacks"
    MEMBER_KEPT_NOT_REMOVED = "the member has not applied its own removal"
    DISCARD_HELD_IN_FORK = "the cluster has two states, and you have not chosen one yet"
    DISCARD_HELD_WITH_CHANGES = "it has changes that the cluster lacks, and you have not chosen against them"
    KEY_KEPT_NOT_REMOVED = "the cluster has not refused the disk as removed"
    KEY_KEPT_UNREADABLE = "a member's folder on the disk cannot be read"
    KEY_KEPT_WITH_CHANGES = "a member's folder on the disk has changes that the served state lacks"
    BACKUP_KEPT_DAMAGED = "a snapshot that stays is damaged"
    BACKUP_KEPT_IN_USE = "a snapshot that stays needs it"

    @property
    def is_allowed(self) -> bool:
        return self in _ALLOWED


_OF_CAUSE = {
    Cause.FILE_ENDED: Verdict.PIECE_OF_ENDED_FILE,
    Cause.REPLACED: Verdict.PIECE_REPLACED,
    Cause.NEVER_COMMITTED: Verdict.PIECE_NEVER_COMMITTED,
    Cause.QUARANTINE_OVER: Verdict.PIECE_QUARANTINE_OVER,
}

_ALLOWED = (
    *_OF_CAUSE.values(),
    Verdict.PIECE_DUPLICATE,
    Verdict.SEGMENT_EMPTY,
    Verdict.RECORDS_REMOVED,
    Verdict.STEP_WITHOUT_FORK,
    Verdict.MEMBER_REMOVED,
    Verdict.MEMBER_UNUSED,
    Verdict.DISCARD_BY_OWNER,
    Verdict.KEY_OF_REMOVED_DISK,
    Verdict.BACKUP_UNUSED,
)


def decide(proof: Proof) -> Verdict:
    """Whether the proof allows its erasure, and why or why not."""
    match proof:
        case OrderedPiece():
            return _decide_ordered_piece(proof)
        case DuplicatePiece():
            return _decide_duplicate(proof)
        case EmptySegment():
            return _decide_segment(proof)
        case RemovedRecords():
            return _decide_records(proof)
        case LeaderStep():
            return Verdict.STEP_HELD_IN_FORK if proof.is_forked else Verdict.STEP_WITHOUT_FORK
        case MemberFolder():
            return _decide_member_folder(proof)
        case DiscardedFolder():
            return _decide_discarded_folder(proof)
        case DiskKey():
            return _decide_disk_key(proof)
        case BackupFiles():
            return _decide_backup_files(proof)


def _decide_ordered_piece(proof: OrderedPiece) -> Verdict:
    if proof.is_forked:
        return Verdict.PIECE_KEPT_IN_FORK
    for position in proof.positions:
        if _lacks(proof.served, position):
            return Verdict.PIECE_KEPT_FOR_OTHER_BRANCH

    # A state that was put back ends files without making a change.  So containing its changes is not enough.
    issuer = proof.order.issuer
    if issuer.runs[-1:] != proof.served.runs[-1:] or _lacks(proof.served, issuer):
        return Verdict.PIECE_KEPT_FROM_OTHER_ISSUER
    return _OF_CAUSE[proof.order.cause]


def _decide_duplicate(proof: DuplicatePiece) -> Verdict:
    erased = proof.erased
    kept = proof.kept
    if kept.place == erased.place or kept.ref != erased.ref or kept.sha256 is None:
        return Verdict.PIECE_KEPT_AS_ONLY_COPY
    if erased.place == proof.listed:
        return Verdict.PIECE_KEPT_AS_LISTED
    if erased.sha256 not in (None, kept.sha256):
        return Verdict.PIECE_KEPT_WITH_OTHER_BYTES
    return Verdict.PIECE_DUPLICATE


def _decide_segment(proof: EmptySegment) -> Verdict:
    if proof.replica_count or proof.listed_count:
        return Verdict.SEGMENT_KEPT_IN_USE
    if not proof.is_whole:
        return Verdict.SEGMENT_KEPT_DAMAGED
    return Verdict.SEGMENT_EMPTY


def _decide_records(proof: RemovedRecords) -> Verdict:
    if not proof.are_marks_durable:
        return Verdict.RECORDS_KEPT_UNSYNCED
    if not proof.is_whole:
        return Verdict.SEGMENT_KEPT_DAMAGED
    return Verdict.RECORDS_REMOVED


def _decide_member_folder(proof: MemberFolder) -> Verdict:
    if proof.is_forked:
        return Verdict.MEMBER_KEPT_IN_FORK
    if proof.logged is None:
        return Verdict.MEMBER_KEPT_UNREADABLE
    if _lacks(proof.served, proof.logged):
        return Verdict.MEMBER_KEPT_WITH_CHANGES
    if not proof.has_entries:
        return Verdict.MEMBER_UNUSED
    if not proof.has_applied_removal:
        return Verdict.MEMBER_KEPT_NOT_REMOVED
    return Verdict.MEMBER_REMOVED


def _decide_discarded_folder(proof: DiscardedFolder) -> Verdict:
    """Decide on the owner's request to delete a former member's folder.  Only the owner can give up a folder that
    cannot be read, or whose log ends in changes that nobody was told of.
    """
    if proof.is_forked:
        return Verdict.DISCARD_HELD_IN_FORK
    has_own_changes = proof.acknowledged is not None and not supersedes(proof.served, proof.acknowledged)
    if has_own_changes and not proof.is_given_up:
        return Verdict.DISCARD_HELD_WITH_CHANGES
    return Verdict.DISCARD_BY_OWNER


def _decide_disk_key(proof: DiskKey) -> Verdict:
    if proof.has_chunk_server and not proof.is_refused_as_removed:
        return Verdict.KEY_KEPT_NOT_REMOVED
    for logged in proof.members:
        if logged is None:
            return Verdict.KEY_KEPT_UNREADABLE
        if not supersedes(proof.served, logged):
            return Verdict.KEY_KEPT_WITH_CHANGES
    return Verdict.KEY_OF_REMOVED_DISK


def _decide_backup_files(proof: BackupFiles) -> Verdict:
    if proof.lacking_count:
        return Verdict.BACKUP_KEPT_DAMAGED
    return Verdict.BACKUP_KEPT_IN_USE if proof.sole_count else Verdict.BACKUP_UNUSED


def _lacks(served: Lineage, other: Lineage) -> bool:
    """Whether the lineage ``other`` has changes that ``served`` lacks.  Usually both are the same object, which is
    checked first.
    """
    return other is not served and not contains(served, other)
