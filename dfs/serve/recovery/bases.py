"""Chooses the state from which a recovery goes on: a member's folder or a backup, which is called the recovery's
*base*.  Pure.
"""

import enum
from collections.abc import Iterable, Sequence

from attrs import frozen

from dfs.metaserver.lineage_file import MemberLineage
from dfs.protocol.lineage import Lineage, Order, compare, parting
from dfs.raft.survivor import LogEnd, epoch_of
from dfs.serve.forks.rollback import lacks


class Reason(enum.Enum):
    """Why a base is chosen."""

    PREFERRED = "it comes first, and no other one is known to have more"
    HAS_WHAT_WAS_SERVED = "the ones before it lack changes that this machine has served"
    AHEAD = "it has all changes of the one that would be chosen otherwise, and more"


@frozen
class ChosenBase:
    index: int
    reason: Reason


def choose_base(lineages: Sequence[Lineage | None], served: Lineage) -> ChosenBase:
    """Choose the state to recover from: the first base that has every change which this machine has served, or else the
    first one that has the most of them.  If another base descends from the chosen one and has more changes, it is taken
    instead.

    :param lineages: of the bases, in the order in which they are preferred; None where one is not known.
    :param served: the position that this machine remembers.
    """
    known = {index: lineage for index, lineage in enumerate(lineages) if lineage is not None}

    complete = [index for index, lineage in known.items() if served.changes and not lacks(lineage, served)]
    shared = {index: parting(lineage, served).changes for index, lineage in known.items()}
    closest = max(shared, key=shared.__getitem__) if 0 in known else 0
    first = min(complete, default=closest)
    chosen = ChosenBase(first, Reason.HAS_WHAT_WAS_SERVED if first else Reason.PREFERRED)

    for index, lineage in known.items():
        if chosen.index in known and compare(known[chosen.index], lineage) is Order.AHEAD:
            chosen = ChosenBase(index, Reason.AHEAD)
    return chosen


def lineage_beside(member: MemberLineage, backups: Iterable[Lineage], served: Lineage) -> Lineage:
    """Return the lineage by which a member is compared with these backups.

    That is its whole log, unless a backup shows that the member's epoch has gone on without the uncommitted end.  A
    proposal that was never acknowledged would otherwise make the member look forked, and so outrank the newer backup.
    """
    end = member.end
    if end is None or parting(member.logged, served).changes > member.committed.changes:
        return member.logged

    for backup in backups:
        has_gone_on = _outranks(backup, end) and compare(member.committed, backup) is Order.AHEAD
        if has_gone_on and compare(member.logged, backup) is Order.FORKED:
            return member.committed
    return member.logged


def _outranks(backup: Lineage, end: LogEnd) -> bool:
    """Whether a backup's changes count for more than the uncommitted end of a log.

    All changes in a backup of the same epoch were committed there, whatever their terms.  A recovery may have left out
    an acknowledged change, so a backup of a later epoch must show a leader that came after that end.
    """
    if backup.has_runs and epoch_of(backup.runs[-1].term) == end.epoch:
        return True
    return any(epoch_of(run.term) == end.epoch and run.term > end.term for run in backup.runs)


def first_id_after_backup(position: Lineage | None, file_id: int) -> int:
    """Return the lowest file id that a newer backup can have, one with all changes of this backup and more.

    Ids rise, but a run skips some.  So if this backup is of runs without changes, another branch may have gone on
    below them.
    """
    idle_runs = [run for run in position.runs if run.changes >= position.changes] if position else []
    return min([file_id, *(run.first_id for run in idle_runs[:1])])


def first_id_of_better_backups(lineage: Lineage | None, first_later_id: int, served: Lineage) -> int:
    """Return the lowest file id of a backup that has all changes of the base with this lineage, or all that were
    served.  The search for backups reads a footer of each file from there on.

    :param first_later_id: the lowest id of a backup that has all changes of that base, and more.
    """
    may_have_parted = lineage is not None and lacks(lineage, served) and not {*lineage.runs[-1:]} & {*served.runs}
    if may_have_parted:  # the branch that was served may have lower ids
        return min(first_later_id, served.changed_run.first_id if served.changed_run else 0)
    return first_later_id
